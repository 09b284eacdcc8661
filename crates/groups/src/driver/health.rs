//! Finds and describes the problems that a group can have while it still commits.

use {
    super::{io::Io, member::Member},
    crate::founding::directories::Origin,
    core::time::Duration,
    mosaik_peers::util::{
        inspection::{problem_kind, report::Problem},
        report,
    },
    mosaik_primitives::{Digest, ShortFmtExt, time::Instant},
    mosaik_protocol::consensus::{self, LogIndex, RoleName, Status},
    std::path::PathBuf,
};

/// How long a merge is reported, so that periodic health checks see it.
const MERGE_REPORT_DURATION: Duration = Duration::from_mins(10);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Finding {
    /// This member abstains until these members have answered.
    Damaged(Vec<consensus::Member>),
    Conflict {
        leader: consensus::Member,
        index: LogIndex,
        kept: Option<PathBuf>,
    },
    /// The leaders of both sides, in an order that both sides share.
    Forked([consensus::Member; 2]),
    Merged {
        resubmitted: u64,
        dropped: u64,
    },
    StuckStore,
    StuckVoters(Vec<consensus::Member>),
    /// The last writer with a data directory is gone.
    Volatile(consensus::Member),
}

#[derive(Debug, Default)]
pub(super) struct Health {
    /// The founding that was last noted, and whether the member could vote then.
    origin: Option<(Digest, bool)>,
    shown: Vec<Finding>,
    /// The last merge, and when it stops being reported.
    merged: Option<(Finding, Instant)>,
    /// The last known writer with a data directory.
    durable: Option<consensus::Member>,
    /// The leader and the index of a conflict, while the store is being set aside.
    pub(super) conflict: Option<(consensus::Member, LogIndex)>,
}

impl Health {
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.merged.as_ref().map(|(_, until)| *until)
    }
}

impl Member {
    pub(super) fn review_health(&mut self, status: &Status, now: Instant) {
        let (core, health) = (&self.core, &mut self.health);
        health.merged.take_if(|(_, until)| now >= *until);
        let durable = core.durable_writer();
        health.durable = durable.or(health.durable);
        let is_volatile = durable.is_none() && status.role == RoleName::Leader;
        let stuck = core.stuck_voters();
        let leaders = core.forked_from().zip(status.leader);
        let found = [
            core.abstains_for().map(Finding::Damaged),
            leaders.map(|(one, other)| Finding::Forked([one.min(other), one.max(other)])),
            health.merged.as_ref().map(|(merged, _)| merged.clone()),
            // A full disk is reported as a stall, with its own remedy.
            (core.is_store_stuck() && !self.log.lacks_space()).then_some(Finding::StuckStore),
            (!stuck.is_empty()).then_some(Finding::StuckVoters(stuck)),
            health
                .durable
                .filter(|_| is_volatile)
                .map(Finding::Volatile),
        ];
        let found: Vec<_> = found.into_iter().flatten().collect();
        if found == health.shown {
            return;
        }
        for old in std::mem::take(&mut health.shown) {
            if found.iter().all(|new| new.kind() != old.kind()) {
                self.shared.withdraw(old.kind());
            }
        }
        for finding in &found {
            self.report(finding);
        }
        self.health.shown = found;
    }

    /// Records from which founding the state descends. Groups under keepers or in a zone need no
    /// record, because those prevent a second founding.
    pub(super) fn review_origin(&mut self, status: &Status, io: &Io) {
        if self.shared.kept.is_some()
            || io.warden.is_some()
            || status.commit.is_zero()
            || !io.discovery.uses_runtime_directory()
        {
            return;
        }
        let founding = Digest::from_bytes(self.core.origin().0);
        // An observer's copy must not prevent a founding, because a writer does not always continue
        // from it.
        let noted = (founding, !self.membership.observes());
        if self.health.origin.replace(noted) == Some(noted) {
            return;
        }
        let origin = Origin {
            network: *io.links.network_id(),
            name: self.config.name_key(),
            group: *self.config.group_id(),
            founding,
        };
        if let Some(notes) = io
            .notes
            .as_ref()
            .filter(|_| noted.1 && self.log.is_durable())
        {
            notes.note(&origin);
        }
        *self.shared.origin.lock() = Some(origin);
    }

    pub(super) fn forget_origin(&self, io: &Io) {
        if let Some(notes) = &io.notes {
            notes.forget(&self.config.name_key(), self.config.group_id());
        }
    }

    /// Reports a merge that this member's side has lost, if that side had accepted commands.
    pub(super) fn report_merge(&mut self, resubmitted: u64, dropped: u64, now: Instant) {
        if resubmitted > 0 || dropped > 0 {
            let merged = Finding::Merged {
                resubmitted,
                dropped,
            };
            self.health.merged = Some((merged, now + MERGE_REPORT_DURATION));
        }
    }

    pub(super) fn report(&self, finding: &Finding) {
        let (detail, remedy) = finding.describe();
        self.shared.raise(report!(Problem {
            is_error: !matches!(finding, Finding::StuckVoters(_)),
            kind: finding.kind().to_owned(),
            subject: self.config.subject(),
            peers: finding.peers().iter().map(node).collect(),
            detail,
            remedy,
        }));
    }
}

fn node(member: &consensus::Member) -> Digest {
    Digest::from_bytes(member.peer.0)
}

impl Finding {
    const fn kind(&self) -> &'static str {
        match self {
            Self::Damaged(_) => problem_kind::DAMAGED_LOG,
            Self::Conflict { .. } => problem_kind::CONFLICTING_LOG,
            Self::Forked(_) => problem_kind::FORKED_GROUP,
            Self::Merged { .. } => problem_kind::MERGED_FORK,
            Self::StuckStore => problem_kind::STALLED_DISK,
            Self::StuckVoters(_) => problem_kind::VOTER_NOT_STORING,
            Self::Volatile(_) => problem_kind::NO_DURABLE_VOTER,
        }
    }

    fn peers(&self) -> &[consensus::Member] {
        match self {
            Self::Damaged(peers) | Self::StuckVoters(peers) => peers,
            Self::Forked(leaders) => leaders,
            Self::Conflict { leader: peer, .. } | Self::Volatile(peer) => {
                core::slice::from_ref(peer)
            }
            Self::Merged { .. } | Self::StuckStore => &[],
        }
    }

    /// Returns the facts and the remedy.
    fn describe(&self) -> (String, String) {
        let names = self
            .peers()
            .iter()
            .map(|peer| node(peer).short().to_string());
        let names = names.collect::<Vec<_>>().join(", ");
        match self {
            Self::Damaged(unheard) if unheard.is_empty() => (
                "this node dropped a damaged end of its journal, and abstains until it has caught up".into(),
                "Check this node's disk, unless the power failed.".into(),
            ),
            Self::Damaged(_) => (
                format!(
                    "this node dropped a damaged end of its journal, and abstains until it has \
                     heard from {names}"
                ),
                "Start or reconnect those members, which may hold acknowledged writes.".into(),
            ),
            Self::Conflict { index, kept, .. } => (
                format!(
                    "this node had committed log entry {index}, which the leader {names} lacks: \
                     the leader or one of its voters has lost acknowledged writes"
                ),
                format!(
                    "This node now follows the leader. Its earlier data {}. Check the other \
                     voters' disks, repeat the lost writes, and restart this node to clear the error.",
                    kept.as_ref().map_or("was only in memory".into(), |path| {
                        format!("is set aside in {}", path.display())
                    })
                ),
            ),
            Self::Forked(_) => (
                format!("two sides accept writes and do not merge; their leaders are {names}"),
                "Choose the side to give up; `mosaik group status` shows each node's leader. Copy \
                 the data that you need from that side, stop all of its nodes, and restart them \
                 with empty data directories or with `MergePolicy::Discard`.".into(),
            ),
            Self::Merged { resubmitted, dropped } => (
                format!(
                    "the group had two histories, and this node's gave way: {resubmitted} commands \
                     were carried over and {dropped} dropped"
                ),
                "Check for displaced writes, and for locks or jobs that both sides held. This \
                 error ends after 10 minutes.".into(),
            ),
            Self::StuckStore => (
                "this node's disk has stopped completing writes".into(),
                "Check the volume of its data directory. Stop no other voter meanwhile.".into(),
            ),
            Self::StuckVoters(_) => (
                format!("new entries are not acknowledged by {names}"),
                "Check their disks, load and connections. Stop no other voter meanwhile.".into(),
            ),
            Self::Volatile(_) => (
                format!("writes are kept only in memory since {names}, which had a disk, is gone"),
                "Start a voting writer with a data directory.".into(),
            ),
        }
    }
}
