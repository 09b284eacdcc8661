//! Incarnations: a node that may have lost acknowledged entries becomes a different member.
//!
//! Commits rely on a member keeping what it acknowledged, and restoring an older copy of its store
//! breaks that promise. Peers cannot always notice: in a group of three, the only other member that
//! stored a command may be down.
//!
//! A store is therefore trusted only in the location where it was written (`Restored::place`).
//! Elsewhere, the node takes a new incarnation. It keeps the log, but its votes and
//! acknowledgements do not count until it is readmitted and has caught up. A leader that detects
//! lost entries triggers the same with [`Body::Forgot`].
//!
//! A copy may also run beside the original. The original keeps its membership while it responds,
//! and the copy is not admitted. The core stops neither, because it cannot know which one should
//! survive.
//!
//! If every voter runs from a copied store, none can admit the others. The one with the latest log
//! then starts a new lineage, as after [`Input::Recover`](crate::consensus::Input::Recover). That
//! log has every committed command found in any copy, by leader completeness (Raft §5.4). If a
//! majority, but not all, run from copies, the remaining voters may hold more commands, so the
//! group reports a stall and waits for an operator.

use {
    crate::consensus::{
        config::Config,
        core::{Core, Role},
        ids::{Lineage, LogIndex, Member},
        input::{Event, Output, Outputs},
        message::Body,
        mutants::mutant,
        replication::progress::Progress,
        state::HardState,
    },
    mosaik_primitives::prng::Prng,
};

/// Picks an incarnation number above `before`. The number is partly random, because the
/// same backup may be restored several times and each restore needs a different number.
///
/// The result is normally the start time, `config.incarnation`, plus up to a second. If the
/// start time is not above `before`, the result is `before` plus a large random step.
fn next_incarnation(config: &Config, before: u64, rng: &mut Prng) -> u64 {
    if config.incarnation > before {
        config.incarnation.saturating_add(rng.next() >> 54)
    } else {
        before.saturating_add(1 + (rng.next() >> 32))
    }
}

/// Records the store's location id, `place`, in `hard`. If the location has changed, gives the
/// member a new incarnation and returns its previous identity.
pub(crate) fn record_location(
    hard: &mut HardState,
    (place, backup): (u64, u64),
    config: &Config,
    rng: &mut Prng,
) -> Option<Member> {
    if config.guarded {
        // The host can forge the location. The node key tells whether this process wrote the store.
        return None;
    }
    let moved = ![0, hard.place].contains(&place) && hard.place != 0;
    if place != 0 {
        hard.place = place;
    }
    let is_restored = core::mem::replace(&mut hard.history.backup, backup) != backup;
    if !moved || mutant!("copy-counts-as-original") {
        return None;
    }
    let was = hard.member;
    hard.member.incarnation = next_incarnation(config, was.incarnation, rng);
    hard.history.outvotes = None;
    if is_restored && !hard.lineage.is_none() {
        hard.history.restored_at = config.incarnation.max(1);
    }
    hard.vote = None;
    Some(was)
}

impl Core {
    /// Reports the new incarnation of a member that starts from a copied store.
    pub(crate) fn start_as_another(&mut self, was: Member, out: &mut Outputs) {
        let now = self.me();
        out.push(Output::Event(Event::Reborn { was, now }));
        let empty = self.log.last_index().is_zero() || self.has_only_genesis();
        if !self.lineage().is_none() && empty {
            // Leave the lineage. The log holds at most the genesis entry, which names this node's
            // old incarnation rather than the new one, so nothing in the log is worth keeping.
            self.forget_lineage(out);
        }
    }

    /// Gives this member a new incarnation number greater than `before`, and keeps its log.
    /// `before` may be higher than the member's current incarnation.
    pub(crate) fn renew_incarnation(&mut self, before: u64, out: &mut Outputs) {
        if matches!(self.role, Role::Leader(_)) {
            self.step_down(out);
        }
        let was = self.me();
        let incarnation = next_incarnation(&self.config, before, &mut self.rng);
        self.storing.change().vote = None;
        let now = Member::new(was.peer, incarnation);
        out.push(Output::Event(Event::Reborn { was, now }));
        self.continue_as(incarnation, out);
    }

    /// Changes the incarnation of a member that does not lead, and keeps its log and its vote.
    pub(crate) fn continue_as(&mut self, incarnation: u64, out: &mut Outputs) {
        let hard = self.storing.change();
        hard.member.incarnation = incarnation;
        hard.history.outvotes = None;
        self.storing.drop_held();
        self.ask_at = self.now;
        self.reads.requeue();
        // Pending proposals were numbered under the old incarnation. Renumber the unsent ones, and
        // report the outcome of the others as unknown.
        self.proposals.change_lineage(out);
        if let Role::Fresh(fresh) = &mut self.role {
            fresh.say_hello_at(self.now);
            return;
        }
        self.role = Role::Follower;
        self.following.reset(None, self.now);
        self.reset_election_timer();
        let term = self.storing.hard().term;
        out.push(Output::Event(Event::Leader { leader: None, term }));
        self.seek(out);
    }

    /// Handles the leader's report that this member has lost acknowledged entries.
    pub(crate) fn on_forgot(&mut self, from: Member, had: LogIndex, out: &mut Outputs) {
        let follows = matches!(self.role, Role::Follower) && self.following.leader == Some(from);
        if follows && self.storing.durable() < had {
            self.renew_incarnation(self.me().incarnation, out);
        }
    }

    /// Handles a peer's report that it knows this node under a higher incarnation number. The
    /// numbers derive from start times, so either a clock was wrong or another process has our key.
    pub(crate) fn on_outlived(&mut self, incarnation: u64, surely: bool, out: &mut Outputs) {
        if incarnation < self.me().incarnation
            || incarnation > u64::MAX / 4
            || self.may_get_seat(incarnation)
        {
            return;
        }
        let is_member = self.log.membership().standing(&self.me()).is_some();
        if is_member && !surely && !mutant!("member-believes-those-behind") {
            // The sender's membership may be outdated. A member that is still listed in its own log
            // therefore ignores the report unless `surely` is set, which means that the sender is
            // the leader and its committed membership excludes this member.
            return;
        }
        if !matches!(self.role, Role::Retired(_)) {
            self.renew_incarnation(incarnation, out);
        }
    }

    /// Returns whether the node key of the joining `member` is already used by this process, or by
    /// another incarnation that still responds. Always `false` unless this member is the leader.
    pub(crate) fn is_taken(&self, member: &Member) -> bool {
        let Role::Leader(leader) = &self.role else {
            return false;
        };
        if member.peer == self.me().peer {
            return !mutant!("copy-ousts-leader");
        }
        let within = self.config.answers_within();
        let answers = |progress: &Progress| {
            progress.forgot.is_none() && self.now.since(progress.heard) < within
        };
        let mut others = leader.peers.iter();
        others.any(|(other, progress)| {
            other.peer == member.peer && other != member && answers(progress)
        }) && !mutant!("copy-ousts-original")
    }

    /// Compares the incarnation of the sender `from` with the one that the membership records for
    /// the same node, and tells the sender if its incarnation is outdated.
    pub(crate) fn compare_incarnations(
        &mut self,
        from: Member,
        lineage: Lineage,
        out: &mut Outputs,
    ) {
        let membership = self.log.membership();
        let known = membership.member_on(from.peer);
        let Some(known) = known.map(|member| member.incarnation) else {
            return;
        };
        let own = lineage == self.lineage();
        if from.incarnation == known {
            self.later.remove(&from.peer);
        } else if from.incarnation > known {
            self.later
                .retain(|peer, _| membership.member_on(*peer).is_some());
            self.later.insert(from.peer, from.incarnation);
        } else if (own || lineage.is_none()) && !mutant!("slow-clock-shuts-out") {
            let body = Body::Outlived {
                incarnation: known,
                surely: self.surely_no_member(&from),
            };
            self.send(from, body, out);
        }
    }

    /// Returns whether an earlier incarnation of this node is listed as a voter.
    pub(crate) fn is_outlived(&self) -> bool {
        let me = self.me();
        let mut voters = self.log.membership().voters().iter();
        voters.any(|voter| voter.peer == me.peer && voter.incarnation < me.incarnation)
    }

    /// Returns the voters whose nodes came back in a new incarnation, so that their votes are lost.
    pub fn lost_voters(&self) -> impl Iterator<Item = &Member> {
        self.log.membership().voters().iter().filter(|voter| {
            let later = self.later.get(&voter.peer);
            later.is_some_and(|later| *later > voter.incarnation)
        })
    }
}
