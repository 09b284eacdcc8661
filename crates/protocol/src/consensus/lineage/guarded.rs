//! Guarded groups, whose hosts may roll back disks, copy them, and start any number of members.
//!
//! Every process has a new node key, so a disk never brings back a vote, and Raft's quorums hold
//! among running processes. What remains is to control who starts a lineage. A tie-breaker may,
//! because its role ends with its process. Every other member needs a [`Permit`] from an authority
//! outside the group, or the owner's order ([`Input::Recover`](crate::consensus::Input::Recover)).

use {
    crate::consensus::{
        config::limits,
        core::{Core, Role},
        ids::Member,
        input::{Output, Outputs},
        lineage::{leaderless::Stall, survey::Report},
        mutants::mutant,
    },
    mosaik_primitives::time::Instant,
};

/// What a guarded member asks permission for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Permit {
    /// To start the group with an empty log.
    Bootstrap,
    /// To continue the group from the disks of a majority of its voters.
    Resume,
}

/// A guarded member's attempt to start a lineage. It ends when the member changes its lineage or
/// has a leader, so that neither a permit nor an order can be saved for later.
#[derive(Debug, Default)]
pub(crate) struct Attempt {
    /// Identifies the request for a permit, once one has been made.
    token: Option<u64>,
    ask_at: Instant,
    is_permitted: bool,
    /// Whether the owner has ordered this member to bootstrap.
    is_ordered: bool,
    /// Since when some member should have bootstrapped the group.
    due_since: Option<Instant>,
}

impl Attempt {
    /// Returns whether a permit was requested. The member must then keep asking even if a peer has
    /// become the better choice, because the only permit may already be recorded for its token.
    pub(crate) const fn has_asked(&self) -> bool {
        self.token.is_some()
    }
}

impl Core {
    /// Turns the state that another process has stored into that of a new member.
    pub(crate) fn inherit(&mut self, out: &mut Outputs) {
        let membership = self.log.membership();
        let hard = self.storing.change();
        let me = Member::new(self.config.peer, self.config.incarnation);
        let former = &mut hard.history.former;
        former.push(core::mem::replace(&mut hard.member, me));
        if former.len() > limits::FORMER {
            // Restarts during an outage must not push out the identity that has a vote.
            let spare = former.iter().position(|was| !membership.is_voter(was));
            former.remove(spare.unwrap_or(0));
        }
        hard.vote = None;
        hard.continued = None;
        hard.history.restored_at = 0;
        if !mutant!("guarded-disk-breaks-ties") {
            hard.history.outvotes = None;
        }
        if self.log.last_index().is_zero() || self.has_only_genesis() {
            self.forget_lineage(out);
        }
    }

    /// Returns whether this is a guarded member that its own log does not name. Such a log came
    /// from a disk or from a leaderless peer, so the host may have chosen it.
    pub(crate) fn is_stranger(&self) -> bool {
        self.config.guarded
            && self.log.membership().standing(&self.me()).is_none()
            && !mutant!("guarded-disk-is-resubmitted")
    }

    /// Returns whether the members in reach are, or have the disks of, a quorum of the voters.
    /// Unless those disks were rolled back, the best of their logs has every committed entry, for
    /// the same reason that an elected leader's log does.
    pub(crate) fn is_accounted_for(&self) -> bool {
        let own = &self.storing.hard().history.former;
        let stands_for = |report: &Report, voter: &Member| {
            let profile = report.trusted();
            profile.is_some_and(|it| report.member == *voter || it.former.contains(voter))
        };
        self.log.membership().is_quorum(|voter| {
            *voter == self.me()
                || own.contains(voter)
                || self.fellows().any(|report| stands_for(report, voter))
                || mutant!("guarded-resumes-without-quorum")
        })
    }

    /// Returns whether a member in reach has another lineage that should be resumed instead: a
    /// descendant of this one, or a fork with more commands.
    pub(crate) fn is_superseded(&self) -> bool {
        let ancestry = &self.storing.hard().history.ancestry;
        let own = (self.log.end().commands, self.lineage());
        self.in_reach()
            .filter(|report| report.has_state() && report.lineage != own.1)
            .filter(|report| ancestry.branch_of(report.lineage).is_none())
            .filter_map(|report| Some((report.lineage, report.trusted()?)))
            .any(|(lineage, profile)| {
                profile.ancestry.branch_of(own.1).is_some() || (profile.commands, lineage) > own
            })
    }

    /// Returns whether `permit` has been granted, and otherwise asks for it from time to time.
    pub(crate) fn obtain(&mut self, permit: Permit, out: &mut Outputs) -> bool {
        let attempt = &mut self.lineages.attempt;
        if !attempt.is_permitted && self.now >= attempt.ask_at {
            attempt.ask_at = self.now + self.config.heartbeat_interval * 2;
            let token = *attempt.token.get_or_insert_with(|| self.rng.next());
            out.push(Output::AskPermit { permit, token });
        }
        attempt.is_permitted
            || permit == Permit::Bootstrap && mutant!("guarded-founds-unasked")
            || permit == Permit::Resume && mutant!("guarded-resumes-unasked")
    }

    pub(crate) fn on_permitted(&mut self, token: u64) {
        if self.lineages.attempt.token == Some(token) {
            self.lineages.attempt.is_permitted = true;
            if let Some(state) = &mut self.lineages.leaderless {
                state.look_at = self.now;
            }
        }
    }

    /// Returns whether this member was permitted to bootstrap, and has not done so.
    pub fn has_unused_permit(&self) -> bool {
        self.lineages.attempt.is_permitted && self.lineage().is_none()
    }

    /// Ends the attempt to start a lineage if it has turned out to be unnecessary.
    pub(crate) fn review_attempt(&mut self) {
        if !self.config.guarded {
            return;
        }
        let sees_leader = self.sees_leader();
        let sees_state = self.holders().next().is_some();
        if let Some(state) = &mut self.lineages.leaderless {
            state.recovering &= !sees_leader;
        }
        let is_over = match &mut self.role {
            Role::Fresh(fresh) => {
                fresh.recovering &= !sees_leader;
                sees_state && !fresh.recovering
            }
            _ => self.following.leader.is_some() && !mutant!("guarded-saves-its-permit"),
        };
        if is_over {
            self.lineages.attempt = Attempt::default();
        }
    }

    /// Returns whether this member has no leader, but a peer in reach says that it leads.
    fn sees_leader(&self) -> bool {
        let leads = |report: &Report| report.hello.leader == Some(report.member);
        self.following.leader.is_none() && self.in_reach().any(|it| leads(it) && !it.hello.sealed)
    }

    /// Decides whether a fresh member bootstraps now, given that enough members are present.
    pub(crate) fn may_bootstrap(
        &mut self,
        is_due: bool,
        is_lowest: bool,
        out: &mut Outputs,
    ) -> bool {
        if self.lineages.attempt.is_ordered {
            // A peer that has not answered yet may hold the state, and would have to drop it.
            return is_due || self.has_heard_everyone();
        }
        let asks = is_due && is_lowest || self.lineages.attempt.has_asked();
        if asks && self.obtain(Permit::Bootstrap, out) {
            return true;
        }
        // A refusal is normal for a moment, while the members that have the state are connecting.
        if is_due || asks {
            let since = *self.lineages.attempt.due_since.get_or_insert(self.now);
            if self.now.since(since) >= self.config.stall_timeout() {
                self.set_stall(Some(Stall::default()), out);
            }
        }
        false
    }

    /// Handles the owner's order to start a lineage from whatever is in reach.
    pub(crate) fn on_order(&mut self, out: &mut Outputs) {
        if self.following.leader.is_some() || self.sees_leader() {
            return;
        }
        let overrides = self.lineages.stall.is_some() && self.must_not_bootstrap();
        match (&mut self.role, &mut self.lineages.leaderless) {
            (Role::Fresh(fresh), _) => {
                fresh.recovering |= overrides;
                self.lineages.attempt.is_ordered = true;
            }
            (Role::Retired(_), _) => self.continue_alone(false, out),
            (_, Some(state)) => {
                state.recovering = true;
                state.look_at = self.now;
            }
            (_, None) => {}
        }
    }

    /// Returns whether to carry out an order to continue: no election is about to succeed, and the
    /// peers have had time to show their logs.
    pub(crate) fn is_order_due(&self) -> bool {
        (self.is_cut_off() || self.lineages.stall.is_some())
            && (self.has_heard_everyone() || self.leaderless_for() >= self.peer_wait())
    }
}
