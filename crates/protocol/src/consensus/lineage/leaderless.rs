//! A member without a leader: it looks for a way to continue, and otherwise reports a [`Stall`].

use {
    crate::consensus::{
        core::{Core, Role},
        ids::{Member, PeerKey},
        input::{Event, Output, Outputs},
        lineage::{continuation::Grounds, copying::Copying, rival::Generations},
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
    /// How many more writer nodes must start before the group can resume, or 0 if none would help.
    pub writers_needed: usize,
    /// How many of the missing voters have restarted with empty storage or with a restored copy of
    /// their data, and therefore count as new members.
    pub restarted: usize,
    /// Set if some members stem from a restored backup and others from the data before it.
    pub generations: Option<Generations>,
    /// A peer on this machine that holds the group's state but does not answer this new member.
    pub silent_holder: Option<PeerKey>,
}

#[derive(Debug)]
pub(crate) struct Leaderless {
    pub(crate) since: Instant,
    pub(crate) look_at: Instant,
    hello_at: Instant,
    pub(crate) copying: Option<Copying>,
    /// Whether an operator has requested recovery, which first fetches the best surviving log.
    pub(crate) recovering: bool,
    /// Whether the store has been copied for safekeeping, which must happen before this member
    /// discards its data to join a restored group. `None` if no copy was requested.
    pub(crate) set_aside: Option<bool>,
}

impl Core {
    pub(crate) fn track_leader(&mut self) {
        let waits = matches!(self.role, Role::Follower | Role::Candidate(_));
        if !waits || self.following.leader.is_some() {
            self.lineages.leaderless = None;
        } else if self.lineages.leaderless.is_none() {
            // Give a normal election time to finish before checking whether the group is stalled.
            let look_at = self.now + self.retry_interval() / 4;
            self.lineages.leaderless = Some(Box::new(Leaderless {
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
        let state = self.lineages.leaderless.as_ref();
        state.map_or(Duration::ZERO, |state| self.now.since(state.since))
    }

    /// Returns whether `voter` is available to vote: it must be this member or a reachable peer
    /// that follows the same Raft history, and must not be an observer.
    pub(crate) fn is_present(&self, voter: &Member) -> bool {
        if *voter == self.me() {
            return !self.is_observer();
        }
        self.fellows()
            .any(|report| report.member == *voter && report.votes())
    }

    /// Returns whether the node that ran `voter` has rejoined the group as a newer incarnation.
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
            .lineages
            .leaderless
            .as_mut()
            .filter(|state| now >= state.look_at)
        else {
            return;
        };
        state.look_at = now + interval / 2;
        if now >= state.hello_at {
            state.hello_at = now + interval;
            self.send_hello_to_all(out);
        }
        self.update_survey(out);
        if self.storing.is_busy() {
            // This member cannot continue the group or move to another lineage until its pending
            // writes are on disk. Check again soon.
            if let Some(state) = &mut self.lineages.leaderless {
                state.look_at = now + interval / 32;
            }
        } else if !self.damage.has_conflict() && !self.follow_successor(out) {
            self.continue_if_allowed(out);
        }
        self.track_leader();
        self.report_stall(out);
    }

    pub(crate) fn send_hello_to_all(&mut self, out: &mut Outputs) {
        for peer in self.links.clone() {
            self.say_hello(Member::new(peer, 0), true, out);
        }
    }

    fn report_stall(&mut self, out: &mut Outputs) {
        let (waited, timeout) = (self.leaderless_for(), self.config.stall_timeout());
        if waited < timeout || self.damage.has_conflict() {
            return;
        }
        self.storing.save_commit();
        let voters = self.log.membership().voters();
        let missing = self.abstains_for().unwrap_or_else(|| {
            let absent = voters.iter().filter(|voter| !self.is_present(voter));
            absent.copied().collect()
        });
        let writers_help = self.grounds().is_some() || self.only_readers_are_left();
        let lacking = (self.config.min_voters as usize).saturating_sub(self.writers_in_reach());
        let is_electing = !self.is_cut_off() && !self.damage.abstains();
        // Do not update an already reported stall while an election or an automatic recovery is
        // in progress, because either may end the stall.
        let needs_permit = self.grounds() == Some(Grounds::Disks);
        let is_under_way = is_electing || writers_help && lacking == 0 && !needs_permit;
        if is_electing && waited < timeout * 2 || is_under_way && self.lineages.stall.is_some() {
            return;
        }
        let stall = Stall {
            restarted: missing
                .iter()
                .filter(|voter| self.has_restarted(voter))
                .count(),
            generations: self.earlier_generation().filter(|_| !missing.is_empty()),
            silent_holder: None,
            missing,
            voters: voters.len(),
            writers_needed: if writers_help { lacking } else { 0 },
        };
        self.set_stall(Some(stall), out);
    }

    pub(crate) fn set_stall(&mut self, stall: Option<Stall>, out: &mut Outputs) {
        if self.lineages.stall != stall && !mutant!("stall-untold") {
            self.lineages.stall.clone_from(&stall);
            out.push(Output::Event(Event::Stalled(stall)));
        }
    }

    /// Returns why the group cannot commit, or `None` if it is healthy or only briefly interrupted.
    pub const fn stall(&self) -> Option<&Stall> {
        self.lineages.stall.as_ref()
    }
}
