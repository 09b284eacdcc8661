//! Decides when a group that has lost its majority continues, and from whose log (ADR 12).
//!
//! A timeout alone never lets a minority of the voters continue. The `recovery` module starts the
//! new lineage, and `descent` moves the other members to it.

use {
    crate::consensus::{
        core::{Core, Role},
        ids::{Member, PeerKey},
        input::Outputs,
        lineage::{guarded::Permit, leaderless::Stall, survey::Report},
        membership::Standing,
        mutants::mutant,
        profile::Fate,
    },
    mosaik_primitives::time::Instant,
};

/// Why a member may continue without the missing voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grounds {
    /// The group has two voters, and this one may continue alone because it was the last leader.
    TieBreaker,
    /// Every missing voter kept its state in memory, and its process is known to have exited.
    Ended,
    /// All remaining voters were started from copies of their data directories, such as backups.
    Copies,
    /// Only read-only members still hold the state. A new voter starts from their copy of it.
    Readers,
    /// The group is guarded, and the disks of a quorum are in reach. This takes a permit.
    Disks,
    /// The group was founded without some keepers, and half of its voters have lost their data before those joined.
    Founders,
}

/// The peers that must join a recovered group before it accepts commands. Otherwise, the new leader
/// could acknowledge writes that only it holds, and lose them by exiting.
#[derive(Debug)]
pub(crate) struct Gathering {
    peers: Vec<PeerKey>,
    /// When to stop waiting for `peers`. Commands still wait until there are `min_voters` voters.
    pub(crate) until: Instant,
}

impl Core {
    /// Returns whether `peer` is neither a voter nor a learner.
    pub(crate) fn is_outsider(&self, peer: PeerKey) -> bool {
        let mut members = self.log.membership().members();
        members.all(|(member, standing)| member.peer != peer || standing == Standing::Observer)
    }

    pub(crate) fn writers_in_reach(&self) -> usize {
        usize::from(!self.is_observer()) + self.fellows().filter(|report| report.votes()).count()
    }

    pub(crate) fn only_readers_are_left(&self) -> bool {
        let may_be_gone = |voter: &Member| {
            self.has_ended(voter)
                || self.fate(voter).is_some()
                    && !self.lineages.survey.running.contains(voter)
                    && !self.links.contains(&voter.peer)
                || mutant!("continue-without-disk")
        };
        !self.config.guarded
            && self.log.membership().counted().all(may_be_gone)
            && self.is_outsider(self.me().peer)
            && self
                .fellows()
                .all(|report| self.is_outsider(report.member.peer))
    }

    pub(crate) fn grounds(&self) -> Option<Grounds> {
        let (history, membership) = (&self.storing.hard().history, self.log.membership());
        if membership.is_empty() || self.is_in_doubt() || self.misses_a_keeper() {
            return None;
        }
        if history.outvotes.is_some() {
            return Some(Grounds::TieBreaker);
        }
        if self.config.guarded {
            return self.is_accounted_for().then_some(Grounds::Disks);
        }
        if membership
            .counted()
            .all(|voter| self.has_ended(voter) || self.is_present(voter))
        {
            return Some(Grounds::Ended);
        }
        // A member that was restored from a backup does not wait for voters that keep their
        // state only in memory.
        let is_overruled = |voter: &Member| history.restored_at != 0 && self.fate(voter).is_some();
        if membership.voters().len() >= self.config.min_voters as usize
            && membership.voters().iter().all(|voter| {
                self.has_restarted(voter) || self.has_ended(voter) || is_overruled(voter)
            })
        {
            return Some(Grounds::Copies);
        }
        if self.is_surviving_founder() {
            return Some(Grounds::Founders);
        }
        self.only_readers_are_left().then_some(Grounds::Readers)
    }

    /// Returns whether this member is the one to continue on [`Grounds::Founders`]. Only a minority of the keepers is
    /// lost, and those could commit nothing alone, so the best log in reach has every committed entry.
    fn is_surviving_founder(&self) -> bool {
        let membership = self.log.membership();
        let Some(keeping) = &self.keeping else {
            return false;
        };
        let present = membership.voters().iter().filter(|it| self.is_present(it));
        // Until a voter's removal is committed, the earlier voters may commit without this member.
        let settled = self.commit.max(self.log.membership_index().prev());
        let is_shrinking = self
            .log
            .membership_at(settled)
            .is_some_and(|earlier| earlier.counted().count() > membership.counted().count());
        membership.voters().len() < keeping.keepers.len()
            && !is_shrinking
            && membership
                .counted()
                .all(|it| keeping.lists(it) && (self.is_present(it) || self.has_restarted(it)))
            && 2 * present.clone().count() == membership.counted().count()
            && present.max() == Some(&self.me())
    }

    pub(crate) fn continue_if_allowed(&mut self, out: &mut Outputs) {
        let leaderless = self.lineages.leaderless.as_deref();
        let recovering = leaderless.is_some_and(|state| state.recovering);
        if self.damage.abstains() && !recovering {
            if let Some(source) = self.better_copy() {
                self.copy_from(source, out);
            }
            return;
        }
        if self.stopping.is_some() || !recovering && self.hears_of_a_leader() {
            return;
        }
        let grounds = self
            .grounds()
            .filter(|_| self.is_cut_off() && !self.is_observer());
        let is_new = self.log.membership().standing(&self.me()).is_none();
        // Once this member has started to copy a peer's log, it must finish. `grounds()` cannot
        // decide this, because it may return `None` while the log is only partly copied.
        let has_begun = leaderless.is_some_and(|state| state.copying.is_some());
        let needs_copy = is_new
            || has_begun
            || recovering
            || grounds.is_some_and(|grounds| grounds != Grounds::TieBreaker);
        let skips = mutant!("continue-from-own-log") && grounds.is_some();
        if let Some(source) = self.better_copy().filter(|_| needs_copy && !skips) {
            self.copy_from(source, out);
        } else if self.log.last_index().is_zero() {
            // The log is empty. If no peer is left to copy it from, leave the lineage. However, a
            // member with disk storage stays if a leader has ever contacted it, because that leader
            // may already count it as a voter.
            let may_forget = recovering
                || has_begun
                || self.config.process.is_some()
                || self.storing.hard().term.is_zero();
            if may_forget
                && !self.fellows().any(Report::has_state)
                && self.leaderless_for() >= self.config.death_timeout()
            {
                self.forget_lineage(out);
            }
        } else if recovering {
            if !self.config.guarded || self.is_order_due() {
                self.continue_alone(false, out);
            }
        } else if let Some(grounds) = grounds.filter(|grounds| self.is_due(*grounds))
            && (grounds != Grounds::Disks || self.obtain(Permit::Resume, out))
        {
            let peers = self
                .in_reach()
                .filter(|report| report.lineage.is_none() || report.lineage == self.lineage());
            let peers = peers.map(|report| report.member.peer).collect();
            self.continue_alone(
                grounds == Grounds::TieBreaker || self.holds_final_log(),
                out,
            );
            let until = self.now + self.config.election_timeout;
            self.lineages.gathering = Some(Gathering { peers, until });
        }
    }

    /// Returns whether the group's only voter has announced its exit, and this member's log ends at
    /// the same position as that voter's final log.
    fn holds_final_log(&self) -> bool {
        let last = self.log.last();
        // Until the log has an entry of the current lineage, its membership is still that of the
        // parent lineage, whose voters say nothing about this lineage's final log.
        let parent = self.storing.hard().history.ancestry.branches.first();
        parent.is_none_or(|parent| parent.last.index < last.index)
            && matches!(self.log.membership().voters(), [only] if self.fate(only) == Some(Fate::Ended(last)))
    }

    fn hears_of_a_leader(&self) -> bool {
        let mut leaders = self.fellows().filter_map(|report| report.hello.leader);
        leaders.any(|leader| leader.peer != self.me().peer && !self.has_ended(&leader))
    }

    fn is_due(&self, grounds: Grounds) -> bool {
        if self.writers_in_reach() < self.config.min_voters as usize {
            return false;
        }
        let waited = self.leaderless_for();
        // Wait for peers to connect: one may have a newer log, or may have recovered the group.
        let heard_all = self.has_heard_everyone();
        let looked_around = waited >= self.peer_wait();
        let mut profiles = self.fellows().filter_map(|report| report.trusted());
        let all_cut_off = looked_around && profiles.all(|profile| profile.cut_off);
        match grounds {
            Grounds::TieBreaker => {
                let partner = self.storing.hard().history.outvotes;
                waited >= self.config.death_timeout()
                    || partner.is_some_and(|partner| self.has_ended(&partner))
            }
            Grounds::Ended => {
                (looked_around || heard_all && self.fellows().next().is_some())
                    && self.has_best_log()
            }
            // This member has already copied any better log.
            Grounds::Founders => all_cut_off,
            Grounds::Copies | Grounds::Readers => all_cut_off && self.has_best_log(),
            Grounds::Disks => {
                all_cut_off
                    && !self.is_superseded()
                    && (self.has_best_log() || self.lineages.attempt.has_asked())
            }
        }
    }

    /// Returns whether this member is a better choice to continue the group than every
    /// reachable member that can vote. The criteria, in order, are: being restored from a
    /// backup, having the newest log, having disk storage, and having the highest key.
    fn has_best_log(&self) -> bool {
        let restored = self.storing.hard().history.restored_at != 0;
        let own = (
            restored,
            self.log.last(),
            Some(self.config.process.is_none()),
            self.me().peer,
        );
        self.fellows()
            .filter(|report| report.votes())
            .all(|report| {
                let profile = report.trusted();
                let restored = profile.is_some_and(|profile| profile.restored);
                let durable = profile.map(|profile| profile.process.is_none());
                (restored, report.hello.last, durable, report.member.peer) < own
            })
    }

    /// Lets a new lineage's first leader accept commands once the peers in `gathering` have joined.
    pub(crate) fn gather(&mut self, out: &mut Outputs) {
        let (Some(gathering), Role::Leader(leader)) = (&self.lineages.gathering, &self.role) else {
            return;
        };
        let has_joined = |peer: &PeerKey| {
            let mut members = leader.peers.iter();
            !self.links.contains(peer)
                || members.any(|(member, progress)| {
                    member.peer == *peer && progress.matched >= leader.term_start
                })
        };
        let is_late = self.now >= gathering.until;
        let voters = self.log.membership().voters().len();
        let writers_needed = (self.config.min_voters as usize).saturating_sub(voters);
        if writers_needed == 0 && (is_late || gathering.peers.iter().all(has_joined)) {
            self.lineages.gathering = None;
        } else if is_late && self.log.membership().learners().len() < writers_needed {
            self.set_stall(
                Some(Stall {
                    voters,
                    writers_needed,
                    ..Stall::default()
                }),
                out,
            );
        }
    }
}
