//! A simulated node: its process, clock, disk and state machine.

use {
    crate::{
        disk::{Disk, Image, Snapshot},
        history::{OperationId, Reply},
        invariants::Subject,
        machine::Machine,
        queue::Nanos,
        rng::Rng,
        setup::GROUP,
    },
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{
        Config, Core, Input, Lineage, LogIndex, Member, Membership, PeerKey, Position, Preference,
        ProposalId, ReadId, RoleName, SnapshotMeta, Term, Token,
    },
    std::collections::{BTreeMap, VecDeque},
};

/// A clock that runs at its own rate and may jump forward.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    true_at: Nanos,
    shown_at: Nanos,
    per_mille: u32,
}

impl Clock {
    /// Creates a clock that runs at the true rate and reads `offset` at the start of the run.
    pub fn new(offset: Nanos) -> Self {
        Self {
            true_at: 0,
            shown_at: offset,
            per_mille: 1_000,
        }
    }

    /// Returns the clock's reading at the true time `at`.
    pub fn shown(&self, at: Nanos) -> Instant {
        let passed = u128::from(at.saturating_sub(self.true_at)) * u128::from(self.per_mille);
        Instant::from_nanos(self.shown_at + (passed / 1_000) as Nanos)
    }

    /// Returns the earliest true time at which the clock reads at least `instant`.
    pub fn true_time(&self, instant: Instant) -> Nanos {
        let ahead = u128::from(instant.as_nanos().saturating_sub(self.shown_at)) * 1_000;
        let wait = ahead.div_ceil(u128::from(self.per_mille.max(1)));
        self.true_at
            .saturating_add(Nanos::try_from(wait).unwrap_or(Nanos::MAX))
    }

    /// Sets the clock's rate from `at` on. A `per_mille` of 1,000 is the true rate.
    pub fn set_rate(&mut self, at: Nanos, per_mille: u32) {
        self.shown_at = self.shown(at).as_nanos();
        self.true_at = at;
        self.per_mille = per_mille.max(1);
    }

    /// Moves the clock forward.
    pub fn jump(&mut self, by: Nanos) {
        self.shown_at += by;
    }
}

/// The state of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Process {
    /// Never started, or left for good.
    Absent,
    /// Ended by a crash; may start again.
    Down,
    /// Running.
    Running,
    /// Suspended until resumed.
    Paused,
}

/// The status that a node's core reports.
#[derive(Clone, Debug, Default)]
pub struct View {
    /// The node's lineage.
    pub lineage: Lineage,
    /// The current term.
    pub term: Term,
    /// The commit index.
    pub commit: LogIndex,
    /// Whether the node considers itself leader.
    pub leading: bool,
    /// The leader that the node follows.
    pub leader: Option<Member>,
    /// The current membership.
    pub membership: Membership,
}

/// A command that a client waits for.
#[derive(Clone, Copy, Debug)]
pub struct Waiting {
    /// The operation's id in the recorded history of client operations.
    pub operation: OperationId,
    /// The command's id, which is unique within a run.
    pub tag: u64,
    /// The reply, once the state machine has applied the command.
    pub reply: Option<Reply>,
    /// The client to notify, if any.
    pub client: Option<usize>,
}

/// A strong read that a client waits for.
#[derive(Clone, Copy, Debug)]
pub struct WaitingRead {
    /// The operation's id in the recorded history of client operations.
    pub operation: OperationId,
    /// The key of the register to read.
    pub key: u8,
    /// The node's lineage, and the highest index committed in that lineage when the read began.
    /// The read must not return an older state.
    pub floor: (Lineage, LogIndex),
    /// The client to notify, if any.
    pub client: Option<usize>,
}

/// A disk sync in progress.
#[derive(Clone, Debug)]
pub struct Sync {
    /// The number of the last disk record that the sync covers.
    pub record: u64,
    /// The data that this sync makes durable, which is reported to the core on completion.
    pub confirms: Confirms,
}

/// The data that a completed sync has made durable.
#[derive(Clone, Debug)]
pub enum Confirms {
    /// All writes that the consensus core requested, up to the request with this token.
    Writes(Token),
    /// A local snapshot, and the index up to which the log may be compacted.
    Taken(Box<SnapshotMeta>, LogIndex),
    /// A snapshot that came from another member.
    Installed(Box<Snapshot>),
}

/// One simulated node.
#[derive(Debug)]
pub struct Node {
    /// The node's index in `World::nodes`.
    pub id: usize,
    /// The core's configuration. The incarnation is set at each start.
    pub config: Config,
    /// Whether the node's stored state survives the end of its process.
    pub durable: bool,
    /// The state of the node's process.
    pub process: Process,
    /// The core's status after its last step.
    pub view: View,
    /// The core, while the process runs.
    pub core: Option<Core>,
    /// Whether the last `Input::LocalHolders` for this node named any peer.
    pub knows_holders: bool,
    /// The number of process starts. Events scheduled by an earlier process are ignored.
    pub life: u32,
    /// The member id of the current or most recent process.
    pub member: Member,
    /// The node's local clock.
    pub clock: Clock,
    /// The node's disk.
    pub disk: Disk,
    /// Identifies the disk's location. Changes when the disk is replaced by a copy.
    pub place: u64,
    /// Identifies the latest restore by an operator, or is 0 if there was none.
    pub backup: u64,
    /// The node's host. A node can detect that another process on the same host has ended.
    pub host: usize,
    /// Backups of the disk.
    pub copies: Vec<Image>,
    /// The replicated state machine.
    pub machine: Machine,
    /// Index of the last entry that the machine has applied.
    pub applied: LogIndex,
    /// The lineage (history of the group) whose entries the state machine has applied.
    pub lineage: Lineage,
    /// The lineage and term in which the node was last leader, if ever.
    pub led: Option<(Lineage, Term)>,
    /// Whether the node was asked to leave the group.
    pub leaving: bool,
    /// Whether the disk has failed, in which case the core is allowed to stop.
    pub disk_failed: bool,
    /// The duration of a disk sync, or `None` while the disk is stalled.
    pub sync_time: Option<Nanos>,
    /// The completion times of the current sync and of the next one.
    pub sync_ends: (Nanos, Nanos),
    /// The syncs in progress, which complete oldest first.
    pub syncing: VecDeque<Sync>,
    /// The number of syncs delayed by a stalled disk or a paused process.
    pub overdue: usize,
    /// When the core's timer next fires, in simulation time rather than by the node's own clock.
    pub wake_at: Option<Nanos>,
    /// Used to detect busy loops. Holds the latest millisecond of simulation time in which the
    /// core set an already expired deadline, and how often it did so again in that millisecond.
    pub haste: (Nanos, u32),
    /// Inputs that arrived while the process was paused.
    pub backlog: Vec<Input>,
    /// Entries applied since the last snapshot.
    pub since_snapshot: u64,
    /// Whether a snapshot is being stored.
    pub snapshotting: bool,
    /// Commands that clients wait for, by proposal.
    pub waiting: BTreeMap<ProposalId, Vec<Waiting>>,
    /// Reads that clients wait for.
    pub reads: BTreeMap<ReadId, WaitingRead>,
}

impl Node {
    /// A node that has not started yet.
    pub fn new(id: usize, config: Config, offset: Nanos) -> Self {
        Self {
            id,
            config,
            durable: true,
            process: Process::Absent,
            view: View::default(),
            core: None,
            knows_holders: false,
            life: 0,
            member: Member::default(),
            clock: Clock::new(offset),
            disk: Disk::default(),
            place: 1,
            backup: 0,
            host: 0,
            copies: Vec::new(),
            machine: Machine::default(),
            applied: LogIndex::ZERO,
            lineage: Lineage::NONE,
            led: None,
            leaving: false,
            disk_failed: false,
            sync_time: Some(0),
            sync_ends: (0, 0),
            syncing: VecDeque::new(),
            overdue: 0,
            wake_at: None,
            haste: (0, 0),
            backlog: Vec::new(),
            since_snapshot: 0,
            snapshotting: false,
            waiting: BTreeMap::new(),
            reads: BTreeMap::new(),
        }
    }

    /// A node with default settings on a host of its own, whose clock has a random offset.
    pub(crate) fn random(id: usize, rng: &mut Rng) -> Self {
        let config = Config::new(GROUP, Self::key(id), 0, 0);
        Self {
            host: id,
            ..Self::new(id, config, rng.below(1 << 40))
        }
    }

    /// Returns the key of node `id`. Keys encode the node's letter for traces, and sort by `id`.
    pub fn key(id: usize) -> PeerKey {
        let mut bytes = [0; 32];
        bytes[..5].fill(b'a' + u8::try_from(id).expect("the node index fits in a byte"));
        PeerKey(bytes)
    }

    /// Returns the index of the node with this key.
    pub fn of_key(key: PeerKey) -> usize {
        usize::from(key.0[0] - b'a')
    }

    /// Returns whether this process uses another node's key.
    pub fn is_duplicate(&self) -> bool {
        Self::of_key(self.config.peer) != self.id
    }

    /// Returns when a write made `now` becomes durable, given the sync duration `takes`. All writes
    /// made during one sync share the next sync (group commit).
    pub fn next_sync(&mut self, now: Nanos, takes: Nanos) -> Nanos {
        let (running, next) = self.sync_ends;
        self.sync_ends = if now >= next {
            (now + takes, now + takes)
        } else if now >= running || next == running {
            (next, next + takes)
        } else {
            (running, next)
        };
        self.sync_ends.1
    }

    /// Returns whether the node's process is running or paused.
    pub fn is_up(&self) -> bool {
        matches!(self.process, Process::Running | Process::Paused)
    }

    /// Returns whether the node is up and considers itself leader.
    pub fn leads(&self) -> bool {
        self.is_up() && self.view.leading
    }

    /// Returns whether the node only reads, and so never votes.
    pub fn is_observer(&self) -> bool {
        self.config.preference == Preference::Observer
    }

    /// Returns whether the node's core reports a stall.
    pub fn is_stalled(&self) -> bool {
        self.core.as_ref().and_then(Core::stall).is_some()
    }

    /// Returns whether the node's core still needs the snapshot that ends at `last`.
    pub(crate) fn wants_snapshot(&self, last: Position) -> bool {
        let core = self.core.as_ref();
        core.is_some_and(|core| core.wants_snapshot(last))
    }

    /// Refreshes `view` from the core, or from the disk if the process is down.
    pub fn look(&mut self) {
        let Some(core) = &self.core else {
            let hard = &self.disk.durable().hard;
            let (lineage, term, commit) = (hard.lineage, hard.term, hard.commit);
            self.view = View {
                lineage,
                term,
                commit,
                ..View::default()
            };
            return;
        };
        let status = core.status();
        self.member = status.me;
        self.view = View {
            lineage: status.lineage,
            term: status.term,
            commit: status.commit,
            leading: status.role == RoleName::Leader,
            membership: status.membership,
            leader: status.leader,
        };
    }

    /// Returns the state that invariants may inspect.
    pub fn subject(&self) -> Subject<'_> {
        Subject {
            node: self.id,
            member: self.member,
            preference: self.config.preference,
            lineage: self.view.lineage,
            term: self.view.term,
            leading: self.view.leading,
            commit: self.view.commit,
            membership: &self.view.membership,
            written: self.disk.written(),
            durable: self.disk.durable(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_run_at_their_rate_and_jump_forward() {
        let mut clock = Clock::new(1_000);
        assert_eq!(clock.shown(50).as_nanos(), 1_050);
        clock.set_rate(100, 2_000);
        assert_eq!(clock.shown(150).as_nanos(), 1_200);
        clock.jump(1_000);
        assert_eq!(clock.shown(150).as_nanos(), 2_200);
        for target in [2_200, 2_201, 9_999] {
            let at = clock.true_time(Instant::from_nanos(target));
            assert!(clock.shown(at).as_nanos() >= target);
            assert!(at == 0 || clock.shown(at - 1).as_nanos() < target);
        }
    }
}
