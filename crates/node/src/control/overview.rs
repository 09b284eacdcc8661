//! Status reports on a node and its groups, built from a running node or from its store.

use {
    super::OtherSettings,
    core::time::Duration,
    mosaik_groups::{GroupMember, GroupStatus, Overview, Standing, Stored},
    mosaik_peers::{
        discovery::Discovery,
        transport::IncompatiblePeer,
        util::{
            GroupId, NetworkId, PeerId,
            inspection::{
                node,
                report::{GroupReport, LocksReport, Problem, QueueReport, Subject},
            },
        },
    },
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::{fs, path::Path},
};

/// A voter must be silent for at least this long to count as lost, because a node that has just
/// started can need this long to discover it.
const MIN_SILENCE: Duration = Duration::from_secs(10);

/// A status report on a node and its groups, for the node's operator.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeOverview {
    /// Whether the node is running.
    pub running: bool,
    /// The node's id, where it is known.
    pub node: Option<Digest>,
    /// The node's network, or `None` if the node is stopped.
    pub network: Option<NetworkId>,
    /// The size of the node's store, in bytes.
    pub disk_bytes: u64,
    /// The node's groups, ordered by id.
    pub groups: Vec<GroupOverview>,
    /// Whether the node runs without a data directory.
    #[serde(default)]
    pub in_memory: bool,
    /// The node's process id, if it is running.
    #[serde(default)]
    pub process: Option<u32>,
}

/// A status report on a group, from the point of view of one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupOverview {
    /// The group.
    pub id: GroupId,
    /// Whether the program has joined the group. If not, the other fields come from the store.
    pub joined: bool,
    /// The member's role, as one word.
    pub role: String,
    /// See [`GroupStatus::lineage`].
    pub lineage: Option<Digest>,
    /// See [`GroupStatus::term`].
    pub term: u64,
    /// See [`GroupStatus::leader`].
    pub leader: Option<Digest>,
    /// See [`GroupStatus::can_lose`].
    pub can_lose: Option<u32>,
    /// Number of commands in the log. `None` if the node is running but has not joined the group.
    pub last: Option<u64>,
    /// Number of commands known to be committed. `None` if the program has not joined the group,
    /// because the stored count may be stale.
    pub committed: Option<u64>,
    /// Number of commands applied on this node, or `None` if it runs no state machine.
    pub applied: Option<u64>,
    /// See [`GroupStatus::log_entries`].
    pub log_entries: u64,
    /// See [`GroupStatus::snapshot`].
    pub snapshot: u64,
    /// The members, voters first.
    pub members: Vec<MemberOverview>,
    /// Why the group has stopped on this node, or `None` if it has not stopped.
    pub halted: Option<String>,
    /// Why recovering the group from this member would be refused, or `None` if recovery is allowed
    /// because a majority of the voters is lost.
    pub not_alone: Option<String>,
    /// Whether the node has joined the group only as an observer.
    #[serde(default)]
    pub is_observer: bool,
    /// See [`GroupStatus::stall`].
    #[serde(default)]
    pub stall: Option<StallOverview>,
    /// Stored groups that differ from this one only in their settings.
    #[serde(default)]
    pub other_settings: Vec<OtherSettings>,
    /// The group's `min_voters`, or zero if the program has not joined the group.
    #[serde(default)]
    pub min_voters: u32,
    /// See [`GroupStatus::problems`].
    #[serde(default)]
    pub problems: Vec<Problem>,
    /// See [`GroupReport::failed_writes`].
    #[serde(default)]
    pub failed_writes: u64,
    /// See [`GroupReport::queue`].
    #[serde(default)]
    pub queue: Option<QueueReport>,
    /// See [`GroupReport::locks`].
    #[serde(default)]
    pub locks: Option<LocksReport>,
    /// The group's name, if the program has joined it.
    #[serde(default)]
    pub name: String,
    /// The topics that the group holds, if it is a shared log.
    #[serde(default)]
    pub topics: Vec<Subject>,
}

/// See [`Stall`](mosaik_groups::Stall).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StallOverview {
    /// The missing voters.
    pub missing: Vec<Digest>,
    /// The number of voters, including the missing ones.
    pub voters: u64,
    /// How many more writers must join as voters before the group can continue. Zero if adding
    /// writers would not end the stall.
    pub writers_needed: u64,
    /// The cause and the remedy, in words.
    pub message: String,
}

/// A group member, as seen by the queried node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberOverview {
    /// The node.
    pub node: Digest,
    /// See [`GroupMember::incarnation`].
    pub incarnation: u64,
    /// `voter`, `learner` or `observer`.
    pub standing: String,
    /// Whether this member is the queried node.
    pub is_self: bool,
    /// How long the queried node has been disconnected from this member, in milliseconds. `None` if
    /// the two are connected or are the same node, or if the queried node is stopped.
    pub silent_ms: Option<u64>,
    /// Whether the member's node has restarted and lost its data for this group.
    pub is_lost: bool,
}

impl MemberOverview {
    /// Returns whether this member is connected, or is the queried node, and still has its data.
    fn answers(&self) -> bool {
        self.silent_ms.is_none() && !self.is_lost
    }

    fn is_voter(&self) -> bool {
        self.standing == "voter"
    }
}

const fn standing(standing: Standing) -> &'static str {
    match standing {
        Standing::Voter => "voter",
        Standing::Learner => "learner",
        Standing::Observer => "observer",
    }
}

impl GroupOverview {
    /// Describes a group that is in the node's store but that the running program has not joined.
    pub(super) fn unused(id: GroupId, log_entries: u64) -> Self {
        Self {
            log_entries,
            last: None,
            ..Self::new(id, &GroupStatus::default(), MemberOverview::of)
        }
    }

    fn new(id: GroupId, status: &GroupStatus, of: impl Fn(&GroupMember) -> MemberOverview) -> Self {
        Self {
            id,
            role: "stored".to_owned(),
            lineage: status.lineage,
            term: status.term.as_u64(),
            leader: status.leader.as_ref().map(node),
            can_lose: status.can_lose,
            last: Some(status.last.as_u64()),
            log_entries: status.log_entries,
            snapshot: status.snapshot.as_u64(),
            members: status.members.iter().map(of).collect(),
            halted: status.halted.as_ref().map(ToString::to_string),
            not_alone: Some("no program has joined the group here".to_owned()),
            stall: status.stall.as_ref().map(|stall| StallOverview {
                missing: stall.missing.iter().map(node).collect(),
                voters: stall.voters as u64,
                writers_needed: stall.writers_needed as u64,
                message: stall.to_string(),
            }),
            problems: status.problems.clone(),
            ..Self::default()
        }
    }

    pub(crate) fn joined(group: &Overview, local: &PeerId) -> Self {
        Self::joined_after(group, local, Duration::ZERO)
    }

    /// Like [`Self::joined`], if the silent voters are known to have been absent for at least
    /// `absence`.
    pub(super) fn joined_after(group: &Overview, local: &PeerId, absence: Duration) -> Self {
        let status = group.shared.status.lock().clone();
        let id = *group.id();
        let member = |member: &GroupMember| {
            let is_self = member.peer == *local;
            let silence = group.shared.bonds.silence(&member.peer);
            MemberOverview {
                is_self,
                silent_ms: silence
                    .filter(|_| !is_self)
                    .map(|silence| silence.max(absence).as_millis() as u64),
                is_lost: status.lost_voters.contains(&member.peer)
                    || is_self && member.incarnation != status.incarnation,
                ..MemberOverview::of(member)
            }
        };
        let mut content = GroupReport::default();
        if let Some(describe) = group.shared.describe.get() {
            describe(&mut content);
        }
        let mut shown = Self {
            failed_writes: group.shared.writes.total(),
            queue: content.queue,
            locks: content.locks,
            joined: true,
            name: group.config.subject().name,
            min_voters: group.config.consensus().min_voters,
            is_observer: group.is_observer,
            role: status.role.name().to_owned(),
            committed: Some(status.committed.as_u64()),
            applied: Some(group.shared.progress.borrow().committed.as_u64()),
            ..Self::new(id, &status, member)
        };
        let consensus = group.config.consensus();
        let failure_timeout = consensus
            .heartbeat_interval
            .saturating_mul(consensus.max_missed_heartbeats);
        let has_other_remedy = status.stall.as_ref().filter(|stall| {
            stall.needed_bytes.is_some()
                || stall.restore_conflict.is_some() && stall.missing.is_empty()
        });
        shown.not_alone = has_other_remedy
            .map(ToString::to_string)
            .or_else(|| shown.objection(failure_timeout));
        shown
    }

    pub(super) fn stored(id: GroupId, stored: &Stored) -> Self {
        Self::new(id, &stored.status, |member| MemberOverview {
            is_self: Some(member.peer) == stored.node,
            ..MemberOverview::of(member)
        })
    }

    /// Returns a voter that is missing only because it has another release or key. That voter is
    /// still running, so a recovery would fork the group.
    pub(super) fn incompatible_voter(&self, discovery: &Discovery) -> Option<IncompatiblePeer> {
        let peer = |voter: &MemberOverview| PeerId::from_bytes(voter.node.as_bytes()).ok();
        discovery.incompatible_among(self.voters().filter_map(peer))
    }

    /// The voters.
    pub fn voters(&self) -> impl Iterator<Item = &MemberOverview> {
        self.members.iter().filter(|member| member.is_voter())
    }

    /// Returns why a request to recover the group must be refused, or `None` if it is allowed.
    /// `failure_timeout` is how long a voter must be silent before the group considers it dead.
    fn objection(&self, failure_timeout: Duration) -> Option<String> {
        let max_wait = failure_timeout.max(MIN_SILENCE);
        let voters = self.voters().count();
        let is_stalled = self.stall.is_some();
        let majority = voters / 2 + 1;
        let answering = self.voters().filter(|voter| voter.answers()).count();
        // Voters that fell silent too recently to count as lost.
        let recent = self.voters().filter_map(|voter| {
            let silence = Duration::from_millis(voter.silent_ms?);
            (!voter.is_lost && silence < max_wait).then_some(max_wait.checked_sub(silence)?)
        });
        let recent: Vec<_> = recent.collect();
        Some(if let Some(why) = &self.halted {
            format!("the group has stopped on this node: {why}")
        } else if let Some(leader) = self.leader.filter(|_| !is_stalled) {
            format!("the group has a leader, {leader}, so a majority of its voters answers")
        } else if self.is_observer {
            "this node is an observer, which cannot lead. Start a writer that votes (such as `mosaik map \
             keep`) and recover from that; keep this node running, so that the writer can copy its data".into()
        } else if (self.role == "joining" || voters == 0) && !is_stalled {
            "this node has not found the group yet, and has no data of it to continue from".into()
        } else if answering >= majority && !is_stalled {
            format!("{answering} of its {voters} voters answer, and will elect a leader")
        } else if !recent.is_empty() && answering + recent.len() >= majority {
            let wait = recent.iter().max().map_or(0, |wait| wait.as_secs() + 1);
            format!(
                "some voters have been silent for less than {} s and may only be late; try again in \
                 {wait} s",
                max_wait.as_secs()
            )
        } else {
            return None;
        })
    }
}

impl MemberOverview {
    fn of(member: &GroupMember) -> Self {
        Self {
            node: node(&member.peer),
            incarnation: member.incarnation,
            standing: standing(member.standing).to_owned(),
            is_self: false,
            silent_ms: None,
            is_lost: false,
        }
    }
}

/// Sums the sizes of the files directly in `directory` and of the topics' and tables' files,
/// skipping any that vanish during the scan.
pub(super) fn disk_bytes(directory: &Path) -> u64 {
    let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
    let items = [
        mosaik_storage::segments::DIRECTORY,
        mosaik_storage::tables::DIRECTORY,
    ]
    .into_iter()
    .flat_map(|name| entries(&directory.join(name)))
    .flat_map(|folder| entries(&folder.path()));
    let files = entries(directory)
        .chain(items)
        .filter_map(|entry| entry.metadata().ok().filter(fs::Metadata::is_file));
    files.map(|file| file.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn voter(silent_s: Option<u64>, is_lost: bool) -> MemberOverview {
        MemberOverview {
            standing: "voter".to_owned(),
            silent_ms: silent_s.map(|seconds| seconds * 1_000),
            is_lost,
            node: Digest::hash(b"node"),
            incarnation: 1,
            is_self: false,
        }
    }

    #[test]
    fn recovery_is_allowed_only_if_the_majority_is_lost() {
        let me = || voter(None, false);
        let cases = [
            (
                vec![me(), voter(Some(60), false), voter(Some(60), false)],
                None,
            ),
            // Both peers are connected but have lost their data.
            (vec![me(), voter(None, true), voter(None, true)], None),
            (
                vec![me(), voter(None, false), voter(Some(60), false)],
                Some("2 of its 3"),
            ),
            (
                vec![me(), voter(Some(3), false), voter(Some(60), false)],
                Some("again in 8 s"),
            ),
            (vec![me()], Some("1 of its 1")),
            (vec![], Some("no data")),
        ];
        for (members, expected) in cases {
            let mut group = GroupOverview::unused(GroupId::hash(b"group"), 0);
            group.members = members;
            let objection = group.objection(Duration::from_secs(5));
            match expected {
                None => assert_eq!(objection, None),
                Some(text) => assert!(objection.expect(text).contains(text)),
            }
            group.leader = Some(Digest::hash(b"leader"));
            let objection = group.objection(Duration::from_secs(5));
            assert!(objection.expect("an objection").contains("has a leader"));
        }
    }
}
