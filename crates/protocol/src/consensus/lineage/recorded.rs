//! Founds a group under keepers from the one genesis that their registry has recorded.
//!
//! A genesis names incarnations, so a keeper that has lost its disk cannot use the record again.
//! Every voter takes the genesis from the registry, so the founder may die at any moment.

use {
    crate::consensus::{
        Founding,
        core::{Core, Role},
        entry::EntryBody,
        ids::{Member, PeerKey, Term},
        input::{Event, Output, Outputs},
        lineage::leaderless::Stall,
        membership::Membership,
        message::Body,
        mutants::mutant,
    },
    mosaik_primitives::time::Instant,
};

impl Core {
    /// Returns whether this group is under keepers, and is not their registry.
    pub(super) fn needs_record(&self) -> bool {
        self.keeping
            .as_ref()
            .is_some_and(|it| it.registry_of.is_none())
    }

    pub(super) fn may_found_unrecorded(&self) -> bool {
        self.keeping
            .as_ref()
            .is_none_or(|it| it.registry_of.is_some() && it.founding == Founding::Open)
    }

    pub(crate) fn forget(&mut self, out: &mut Outputs) {
        self.proposals.expire(Instant::FAR_FUTURE, out);
        self.forget_lineage(out);
        out.push(Output::Event(Event::Reset));
    }

    /// Proposes a genesis once most keepers are among `able`, which are fresh and connected. The other
    /// keepers get seats.
    pub(super) fn propose_genesis(&mut self, mut able: Vec<Member>, out: &mut Outputs) {
        let (Some(keeping), Role::Fresh(fresh)) = (&self.keeping, &self.role) else {
            return;
        };
        able.retain(|member| keeping.lists(member));
        let waited = self.now.since(fresh.since);
        // A seat costs a further write to the registry, so wait briefly for the other keepers.
        let is_enough = able.len() == keeping.keepers.len()
            || (2 * able.len() > keeping.keepers.len() || mutant!("kept-founds-with-few"))
                && waited >= self.config.heartbeat_interval * 2;
        let is_absent = |keeper: &&PeerKey| able.iter().all(|member| member.peer != **keeper);
        let absent = keeping.keepers.iter().filter(is_absent);
        let seats = Vec::from_iter(absent.filter_map(|keeper| keeping.seat_of(*keeper)));
        able.extend(seats);
        let voters = Membership::new(able, Vec::new(), Vec::new()).ok();
        let Some(voters) = voters.filter(|it| it.is_voter(&self.me()) && !self.is_in_doubt())
        else {
            return;
        };
        let is_lost = !matches!(keeping.founding, Founding::Open | Founding::Forbidden)
            && waited >= self.config.stall_timeout() * 2;
        if fresh.recovering || is_lost && is_enough && mutant!("kept-founds-again") {
            // The other keepers would refuse a genesis that is not recorded.
            let alone = Membership::default().with(self.me(), voters.standing(&self.me()));
            return self.bootstrap(alone, out);
        }
        let is_open = keeping.founding == Founding::Open
            || keeping.founding == Founding::Forbidden && mutant!("kept-founds-while-adopting");
        if is_open {
            if is_enough && self.now >= self.lineages.propose_at {
                self.lineages.propose_at = self.now + self.config.heartbeat_interval * 2;
                out.push(Output::RecordGenesis(self.new_genesis(voters).1));
            }
        } else if is_lost {
            self.set_stall(Some(Stall::default()), out);
        }
    }

    /// Takes the recorded genesis if it names this member, and starts the first election.
    pub(crate) fn follow_record(&mut self, out: &mut Outputs) {
        let Some(Founding::Recorded(body)) = self.keeping.as_ref().map(|it| &it.founding) else {
            return;
        };
        let is_empty = self.log.last_index().is_zero();
        if !is_empty && !self.has_only_genesis()
            || !matches!(self.role, Role::Fresh(_) | Role::Follower)
            || self.storing.is_busy()
            || self.installing.is_some()
            || self.following.leader.is_some()
            || self.is_in_doubt()
            || self.is_observer()
        {
            return;
        }
        let body = body.clone();
        let Ok(EntryBody::Genesis(genesis)) = EntryBody::decode(body.clone()) else {
            return;
        };
        let (me, lineage) = (self.me(), genesis.lineage());
        if genesis.group != self.config.group
            || !genesis.membership.is_voter(&me)
            || !self.lineage().is_none() && self.lineage() != lineage
            || self.holders().any(|report| report.lineage != lineage)
        {
            return;
        }
        let hard = self.storing.hard();
        if is_empty {
            // The vote follows in a write of its own. A founder that restarted with its vote but
            // without the entry would take a new incarnation, which the record does not name.
            let hard = self.storing.change();
            (hard.lineage, hard.term) = (lineage, hard.term.max(Term(1)));
            self.append_genesis(&genesis, body, out);
        } else if hard.term == Term(1) && hard.vote.is_none() {
            self.storing.change().vote = Some(genesis.founder);
            if genesis.founder == me {
                self.stand_as_founder(&genesis, &body, out);
            } else {
                self.send(genesis.founder, Body::GenesisAnswer { granted: true }, out);
            }
        }
    }
}
