//! A member without a leader: it looks for a way to continue, and otherwise reports a [`Stall`].

use {
    crate::consensus::{
        core::{Core, Role},
        ids::Member,
        input::{Event, Output, Outputs},
        lineage::{copying::Copying, rival::Generations},
        mutants::mutant,
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
};

/// Why a group cannot commit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stall {
    /// The voters that are out of reach or have lost their state. Empty if they are not known.
    pub missing: Vec<Member>,
    /// The number of voters.
    pub voters: usize,
    /// How many more writers must start for the group to continue; 0 if new writers do not help.
    pub writers_needed: usize,
    /// How many of the missing voters run again as new members, from a copy or an empty store.
    pub restarted: usize,
    /// Set if the stall is a conflict with a side restored from a backup, not a lack of voters.
    pub generations: Option<Generations>,
}

#[derive(Debug)]
pub(crate) struct Leaderless {
    pub(crate) since: Instant,
    pub(crate) look_at: Instant,
    hello_at: Instant,
    pub(crate) copying: Option<Copying>,
    /// An operator has asked to recover, and the best copy is being fetched first.
    pub(crate) recovering: bool,
    /// Whether the driver has completed `Output::SetAside`, or `None` if that was not requested.
    pub(crate) set_aside: Option<bool>,
}

impl Core {
    /// Notes when a leader is lost or found.
    pub(crate) fn track_leader(&mut self) {
        let waits = matches!(self.role, Role::Follower | Role::Candidate(_));
        if !waits || self.following.leader.is_some() {
            self.leaderless = None;
        } else if self.leaderless.is_none() {
            // Let an ordinary election finish before the first check.
            let look_at = self.now + self.retry_interval() / 4;
            self.leaderless = Some(Box::new(Leaderless {
                since: self.now,
                look_at,
                hello_at: look_at,
                copying: None,
                recovering: false,
                set_aside: None,
            }));
        }
    }

    pub(crate) fn leaderless_for(&self) -> Duration {
        let state = self.leaderless.as_ref();
        state.map_or(Duration::ZERO, |state| self.now.since(state.since))
    }

    /// Returns whether this incarnation can vote and is either this member or a reachable peer in
    /// the same lineage.
    pub(crate) fn is_present(&self, voter: &Member) -> bool {
        if *voter == self.me() {
            return !self.is_observer();
        }
        self.fellows()
            .any(|report| report.member == *voter && report.votes())
    }

    /// Returns whether the voter's node is present in this lineage with a later incarnation.
    pub(crate) fn has_restarted(&self, voter: &Member) -> bool {
        let mut members = self
            .fellows()
            .map(|report| report.member)
            .chain([self.me()]);
        members.any(|now| now.peer == voter.peer && now.incarnation > voter.incarnation)
    }

    /// Returns whether there is no leader, and too few voters have answered to elect one.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.leaderless_for() >= self.retry_interval()
            && !self
                .log
                .membership()
                .is_quorum(|voter| self.is_present(voter))
    }

    pub(crate) fn leaderless_tick(&mut self, out: &mut Outputs) {
        self.track_leader();
        let (now, interval) = (self.now, self.config.heartbeat_interval);
        let Some(state) = self
            .leaderless
            .as_mut()
            .filter(|state| now >= state.look_at)
        else {
            return;
        };
        state.look_at = now + interval / 2;
        if now >= state.hello_at {
            state.hello_at = now + interval;
            self.greet_everyone(out);
        }
        self.update_survey(out);
        if self.storing.is_busy() {
            // Check again soon: the log must be fully stored before a new lineage builds on it.
            if let Some(state) = &mut self.leaderless {
                state.look_at = now + interval / 32;
            }
        } else if !self.follow_successor(out) {
            self.continue_if_allowed(out);
        }
        self.track_leader();
        self.report_stall(out);
    }

    pub(crate) fn greet_everyone(&mut self, out: &mut Outputs) {
        for peer in self.links.clone() {
            self.say_hello(Member::new(peer, 0), true, out);
        }
    }

    fn report_stall(&mut self, out: &mut Outputs) {
        let (waited, timeout) = (self.leaderless_for(), self.config.stall_timeout());
        if waited < timeout {
            return;
        }
        let voters = self.log.membership().voters();
        let missing: Vec<_> = voters
            .iter()
            .filter(|voter| !self.is_present(voter))
            .copied()
            .collect();
        let writers_help = self.grounds().is_some() || self.only_readers_are_left();
        let lacking = (self.config.min_voters as usize).saturating_sub(self.writers_in_reach());
        let is_electing = !self.is_cut_off();
        // Do not update the stall during an election or a continuation.
        let is_under_way = is_electing || writers_help && lacking == 0;
        if is_electing && waited < timeout * 2 || is_under_way && self.stall.is_some() {
            return;
        }
        let stall = Stall {
            restarted: missing
                .iter()
                .filter(|voter| self.has_restarted(voter))
                .count(),
            generations: None,
            missing,
            voters: voters.len(),
            writers_needed: if writers_help { lacking } else { 0 },
        };
        self.set_stall(Some(stall), out);
    }

    pub(crate) fn set_stall(&mut self, stall: Option<Stall>, out: &mut Outputs) {
        if self.stall != stall && !mutant!("stall-untold") {
            self.stall.clone_from(&stall);
            out.push(Output::Event(Event::Stalled(stall)));
        }
    }

    /// Returns why the group cannot commit, once that has lasted for a while.
    pub const fn stall(&self) -> Option<&Stall> {
        self.stall.as_ref()
    }
}
