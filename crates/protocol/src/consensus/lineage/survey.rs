//! Tracks the latest hello of each peer, and which in-memory voters have exited.
//!
//! This information never affects quorums. It only decides whether a new log history may start.

use {
    crate::consensus::{
        config::limits,
        core::{Core, Role},
        ids::{Lineage, LogIndex, Member, PeerKey, Position, Term},
        input::{Horizon, Output, Outputs},
        membership::{Membership, Preference, Standing},
        message::Hello,
        mutants::mutant,
        profile::{Fate, Profile, Volatile},
    },
    mosaik_primitives::time::Instant,
    std::collections::{BTreeMap, BTreeSet},
};

/// The latest hello message, in which a connected peer describes its state.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    pub(crate) member: Member,
    pub(crate) lineage: Lineage,
    pub(crate) hello: Hello,
    pub(crate) term: Term,
    pub(crate) heard: Instant,
}

impl Report {
    /// Returns the profile from the peer's hello, but only if the peer has write permission.
    /// Profiles from read-only peers are not trusted.
    pub(crate) fn trusted(&self) -> Option<&Profile> {
        Some(&self.hello.profile).filter(|profile| profile.trusted)
    }

    pub(crate) fn votes(&self) -> bool {
        self.hello.preference != Preference::Observer
    }

    /// Returns whether the peer's lineage has ever had a leader. A restart can reset the peer's
    /// `formed` flag, so a log with more than one entry also counts as evidence of a leader.
    pub(crate) fn has_state(&self) -> bool {
        !self.lineage.is_none() && (self.hello.formed || self.hello.last.index > LogIndex(1))
    }
}

#[derive(Debug, Default)]
pub(crate) struct Survey {
    pub(crate) reports: BTreeMap<PeerKey, Box<Report>>,
    /// In-memory learners whose link went down. Such a learner may still become a voter. Without
    /// this record, the group would assume that the voter has a disk, and wait for its restart.
    unlinked_learners: BTreeMap<Member, Fate>,
    /// Unresponsive voters whose process was still running on this machine at the last check.
    pub(crate) running: BTreeSet<Member>,
    /// The log index of the membership that `update_survey` last processed. `None` forces
    /// `update_survey` to run again.
    noted: Option<LogIndex>,
    ask_at: Instant,
    /// Whether a peer is connected that has neither sent a hello message nor been rejected yet.
    pub(crate) connecting: bool,
    /// See `Input::LocalHolders`.
    pub(crate) local_holders: Vec<PeerKey>,
    pub(crate) horizon: Horizon,
}

impl Core {
    pub(crate) fn profile(&self) -> Profile {
        let history = &self.storing.hard().history;
        Profile {
            process: self.config.process,
            trusted: true,
            cut_off: self.is_cut_off(),
            restored: history.restored_at != 0,
            commit: self.commit,
            commands: self.log.end().commands,
            compacted: self.log.base().commands,
            ancestry: history.ancestry.clone(),
            volatile: history.volatile.clone(),
            former: history.former.clone(),
        }
    }

    pub(crate) fn note_hello(
        &mut self,
        member: Member,
        (lineage, term): (Lineage, Term),
        hello: &Hello,
    ) {
        if !self.links.contains(&member.peer) {
            return;
        }
        let hello = Hello {
            sees: Vec::new(),
            ..hello.clone()
        };
        let report = Report {
            member,
            lineage,
            hello,
            term,
            heard: self.now,
        };
        self.lineages
            .survey
            .reports
            .insert(member.peer, Box::new(report));
        self.lineages.survey.noted = None;
    }

    /// Drops the hello of a peer whose link went down.
    pub(crate) fn forget_hello(&mut self, peer: &PeerKey) {
        if let Some(report) = self.lineages.survey.reports.remove(peer)
            && self.log.membership().standing(&report.member) == Some(Standing::Learner)
            && let Some(process) = report.trusted().and_then(|profile| profile.process)
        {
            let learners = &mut self.lineages.survey.unlinked_learners;
            learners.insert(report.member, Fate::Open(process));
        }
    }

    /// Returns the latest hello of each linked peer, however old.
    pub(super) fn reports(&self) -> impl Iterator<Item = &Report> {
        self.lineages.survey.reports.values().map(Box::as_ref)
    }

    /// Returns the latest hello of each peer that was heard from within the election timeout. A
    /// leaderless member polls its peers for hellos, so for such a member the result covers
    /// every reachable peer.
    pub(crate) fn in_reach(&self) -> impl Iterator<Item = &Report> {
        let since = self.lineages.leaderless.as_ref().map(|state| state.since);
        self.reports().filter(move |report| {
            Some(report.heard) >= since
                && self.now.since(report.heard) < self.config.election_timeout
                && !self.has_ended(&report.member)
        })
    }

    /// Returns whether a hello has come over the current link to this peer.
    pub fn has_heard(&self, peer: &PeerKey) -> bool {
        self.lineages.survey.reports.contains_key(peer)
    }

    /// Returns this member or a linked writer, if one of them keeps the log on disk.
    pub fn durable_writer(&self) -> Option<Member> {
        if self.config.process.is_none() {
            return Some(self.me());
        }
        let durable = self.reports().find(|report| {
            report.votes() && report.trusted().is_some_and(|it| it.process.is_none())
        });
        durable.map(|report| report.member)
    }

    /// Returns the latest hellos of the reachable peers that share this member's log history.
    pub(crate) fn fellows(&self) -> impl Iterator<Item = &Report> {
        self.in_reach()
            .filter(|report| report.lineage == self.lineage())
    }

    /// Returns whether every linked or discovered peer has either sent a hello or exited.
    pub(crate) fn has_heard_everyone(&self) -> bool {
        let volatile = self.storing.hard().history.volatile.iter();
        let ended = volatile
            .map(|voter| voter.member)
            .filter(|voter| self.has_ended(voter));
        let heard = self.in_reach().map(|report| report.member);
        let known: BTreeSet<_> = heard
            .chain(ended)
            .chain([self.me()])
            .map(|member| member.peer)
            .collect();
        self.links.is_subset(&known) && self.lineages.discovered.is_subset(&known)
    }

    /// Returns how long to wait for peers before starting a new lineage. The wait is longer if
    /// some peer has not sent its hello, and longer still if that peer is connected. It is
    /// bounded, so that a peer that never sends a hello cannot keep the group from forming.
    pub(crate) fn peer_wait(&self) -> core::time::Duration {
        let factor = if self.has_heard_everyone() {
            1
        } else if self.lineages.survey.connecting {
            10
        } else {
            2
        };
        self.config.bootstrap_delay.saturating_mul(factor)
    }

    /// Returns whether the process of `voter` has exited. Returns `None` unless `voter` is
    /// known to keep its state only in memory.
    pub(crate) fn fate(&self, voter: &Member) -> Option<Fate> {
        fate_in(&self.storing.hard().history.volatile, voter)
    }

    pub(crate) fn has_ended(&self, voter: &Member) -> bool {
        matches!(self.fate(voter), Some(Fate::Ended(_)))
    }

    /// Uses the peers' hellos to update two stored records: the lineages from which this one
    /// descends, and the voters that keep their state only in memory.
    pub(crate) fn update_survey(&mut self, out: &mut Outputs) {
        let index = Some(self.log.membership_index());
        if core::mem::replace(&mut self.lineages.survey.noted, index) == index
            || self.lineage().is_none()
        {
            return;
        }
        self.learn_ancestry();
        self.learn_age();
        // Include the committed membership, because the latest one may still be rolled back.
        let committed = self.log.membership_at(self.commit).into_iter();
        let memberships = committed.chain([self.log.membership()]);
        let voters: BTreeSet<_> = memberships.flat_map(Membership::counted).copied().collect();
        let volatile: Vec<_> = voters
            .into_iter()
            .filter_map(|member| {
                Some(Volatile {
                    member,
                    fate: self.reported_fate(&member)?,
                })
            })
            .take(limits::VOLATILE)
            .collect();
        self.lineages
            .survey
            .running
            .retain(|member| fate_in(&volatile, member).is_some());
        self.lineages
            .survey
            .unlinked_learners
            .retain(|member, _| self.log.membership().standing(member).is_some());
        if volatile != self.storing.hard().history.volatile {
            self.storing.change().history.volatile = volatile;
            if self.is_leader() {
                // Tell all peers now which voters keep their state only in memory, because such a
                // voter may exit before the other members connect to it.
                for peer in self.links.clone() {
                    self.say_hello(Member::new(peer, 0), false, out);
                }
            }
        }
    }

    pub(crate) fn learn_ancestry(&mut self) {
        if !self.storing.hard().history.ancestry.branches.is_empty() {
            return;
        }
        let known = self
            .reports()
            .filter(|report| report.lineage == self.lineage())
            .filter_map(|report| Some(&report.trusted()?.ancestry))
            .find(|known| !known.branches.is_empty());
        if let Some(ancestry) = known.cloned() {
            self.storing.change().history.ancestry = ancestry;
        }
    }

    fn reported_fate(&self, voter: &Member) -> Option<Fate> {
        let me = self.me();
        if *voter == me {
            return self.config.process.map(Fate::Open);
        }
        let direct = self.lineages.survey.reports.get(&voter.peer);
        let own_word = direct
            .filter(|report| report.member == *voter)
            .and_then(|report| report.trusted()?.process.map(Fate::Open))
            .or_else(|| self.lineages.survey.unlinked_learners.get(voter).copied());
        let reports = self.reports();
        let hearsay = reports.filter_map(|report| fate_in(&report.trusted()?.volatile, voter));
        let fate = hearsay.chain(own_word).chain(self.fate(voter)).max()?;
        // If the node has restarted with a later incarnation, its in-memory state is gone.
        let mut current = direct.map(|report| report.member).into_iter().chain([me]);
        if current.any(|now| now.peer == voter.peer && now.incarnation > voter.incarnation) {
            return Some(fate.max(Fate::Ended(Position::ZERO)));
        }
        Some(fate)
    }

    /// Periodically asks connected voters for their hello message if it is missing, and asks the
    /// driver to check whether the processes of unresponsive voters are still running.
    pub(crate) fn survey_tick(&mut self, out: &mut Outputs) {
        if self.now < self.lineages.survey.ask_at || self.lineage().is_none() {
            return;
        }
        self.lineages.survey.ask_at = self.now + self.retry_interval();
        let me = self.me();
        let voters: Vec<_> = self.log.membership().counted().copied().collect();
        for member in voters.into_iter().filter(|voter| voter.peer != me.peer) {
            let linked = self.links.contains(&member.peer);
            let report = self.lineages.survey.reports.get(&member.peer);
            if linked && report.is_none_or(|known| known.member.incarnation < member.incarnation) {
                self.say_hello(member, true, out);
            }
            let silent = match &self.role {
                Role::Leader(leader) => leader.peers.get(&member).is_some_and(|progress| {
                    self.now.since(progress.heard) > self.config.answers_within()
                }),
                _ => self.following.leader.is_none() || self.following.pinged.is_some(),
            };
            if let Some(Fate::Open(process)) = self.fate(&member)
                && (silent || !linked)
            {
                out.push(Output::CheckProcess { member, process });
            }
        }
    }

    pub(crate) fn on_process(&mut self, member: Member, running: bool, out: &mut Outputs) {
        if !running || mutant!("paused-counts-as-ended") {
            self.on_ended(member, Position::ZERO, out);
        } else if self.fate(&member).is_some() {
            self.lineages.survey.running.insert(member);
        }
    }

    /// Handles proof that `member` has stopped and that its state is lost.
    pub(crate) fn on_ended(&mut self, member: Member, last: Position, out: &mut Outputs) {
        let fate = Fate::Ended(last);
        if self.log.membership().is_voter(&member) && self.fate(&member) < Some(fate) {
            let volatile = &mut self.storing.change().history.volatile;
            volatile.retain(|voter| voter.member != member);
            volatile.truncate(limits::VOLATILE - 1);
            volatile.push(Volatile { member, fate });
            volatile.sort_unstable_by_key(|voter| voter.member);
        }
        if self
            .log
            .membership()
            .is_quorum(|voter| !self.has_ended(voter))
        {
            return;
        }
        // The remaining voters cannot form a majority. Step down or stop following the exited
        // leader now, instead of waiting for a timeout.
        if self.is_leader() || self.following.leader == Some(member) {
            self.step_down(out);
        }
    }
}

pub(crate) fn fate_in(volatile: &[Volatile], member: &Member) -> Option<Fate> {
    let known = volatile.iter().find(|voter| voter.member == *member);
    known.map(|voter| voter.fate)
}
