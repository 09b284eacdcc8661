//! The applier: the task that runs a group's replica, and its work queue.
//!
//! The driver queues committed entries, outcomes and reads without waiting. The state
//! machine runs only in this task, and a panic in it only halts this group on this node.
//! For a machine's shard, the task has a thread of its own. The `watchdog` times the calls of
//! programs' state machines.
//!
//! Each kind of work is bounded separately. The consensus core's flow control limits the
//! entries, and proposals and reads are limited when they are submitted. The queue itself
//! limits weak queries by count, and drops state sync messages beyond a total size.

mod runner;
#[cfg(test)]
mod tests;
mod watchdog;

pub(super) use watchdog::{Calls, Watchdog};
use {
    super::{
        carrier::Carrier,
        driver::{
            ErasedQuery, Inbox, Reply, Slot,
            proposing::results::Awaited,
            setup::{Machine, SaveRequest, Shared, StoredState},
        },
        error::QueryError,
        index::Index,
        machine::StateMachine,
        query::QueryResultAt,
        replica::Replica,
    },
    bytes::Bytes,
    mosaik_peers::{transport::tasks::Tasks, util::PeerId},
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{
        self, CommittedEntry, LogIndex, Outcome, ReadOutcome, SnapshotMeta,
    },
    parking_lot::Mutex,
    runner::Runner,
    std::{
        collections::VecDeque,
        io,
        sync::{
            Arc,
            atomic::{AtomicBool, Ordering},
        },
    },
    tokio::sync::{Notify, oneshot},
};

const MAX_QUERIES: usize = 65_536;
/// Maximum total size of queued state sync messages.
const MAX_SYNC_BYTES: usize = 64 << 20;
/// Overhead counted for each queued state sync message, in bytes.
const SYNC_OVERHEAD: usize = 128;

pub(super) type Answer<M> = Result<QueryResultAt<M>, QueryError<M>>;

pub(super) struct PendingQuery<M: StateMachine> {
    pub(super) query: M::Query,
    pub(super) reply: oneshot::Sender<Answer<M>>,
}

impl<M: StateMachine> PendingQuery<M> {
    pub(super) fn fail(self, error: impl FnOnce(M::Query) -> QueryError<M>) {
        // The caller may have stopped waiting.
        let _ = self.reply.send(Err(error(self.query)));
    }
}

enum Work<M: StateMachine> {
    Apply(Vec<CommittedEntry>, Awaited),
    StartOver,
    Resolve(Reply, Outcome),
    Query(PendingQuery<M>),
    /// A strong query, queued after all entries that it must reflect.
    Answer(PendingQuery<M>),
    Refuse(PendingQuery<M>, ReadOutcome),
    Receive(PeerId, Bytes),
    Synchronise(Box<SnapshotMeta>, consensus::Member),
    ChangeLineage(Digest),
    ContinueLineage(Digest),
    CheckCompaction(u64),
    Compact(Index),
    Save(SaveRequest),
    Restore(StoredState),
    Close,
}

struct Queue<M: StateMachine> {
    work: VecDeque<Work<M>>,
    queries: usize,
    sync_bytes: usize,
    closed: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Applied {
    upto: LogIndex,
    /// How many times the state machine has been reset.
    epoch: u64,
    /// The number of bytes applied since the driver last read the applied index.
    unseen: usize,
    notified: bool,
}

pub(super) struct Applier<M: StateMachine> {
    slot: Slot,
    inbox: Arc<Inbox>,
    shared: Arc<Shared>,
    queue: Mutex<Queue<M>>,
    wake: Notify,
    applied: Mutex<Applied>,
    /// Set when the applier closes, so that work in progress can stop early.
    is_cancelled: AtomicBool,
    tasks: Tasks,
    carrier: Option<Arc<dyn Carrier>>,
    /// Set if the state machine is a program's own.
    calls: Option<Arc<Calls>>,
}

impl<M: StateMachine> Applier<M> {
    pub(super) fn new(slot: Slot, inbox: Arc<Inbox>, shared: Arc<Shared>, tasks: Tasks) -> Self {
        Self {
            slot,
            inbox,
            shared,
            queue: Mutex::new(Queue {
                work: VecDeque::new(),
                queries: 0,
                sync_bytes: 0,
                closed: false,
            }),
            wake: Notify::new(),
            applied: Mutex::default(),
            is_cancelled: AtomicBool::new(false),
            tasks,
            carrier: None,
            calls: None,
        }
    }

    /// Sets the hook that rewrites the state machine's commands when two forks of the group
    /// merge.
    pub(super) fn with_carrier(mut self, carrier: Option<Arc<dyn Carrier>>) -> Self {
        self.carrier = carrier;
        self
    }

    /// Has the watchdog time the state machine's calls.
    pub(super) fn with_calls(mut self, calls: Option<Arc<Calls>>) -> Self {
        self.calls = calls;
        self
    }

    /// Has the watchdog time a call of a frozen copy, until the returned guard is dropped.
    pub(super) fn watch_copy(&self) -> impl Send + use<M> {
        self.calls.as_ref().map(|calls| calls.begin_on_copy())
    }

    fn push(&self, work: Work<M>) {
        let mut queue = self.queue.lock();
        if queue.closed {
            // Unlock before `work` is dropped, because dropping it wakes the waiting caller.
            drop(queue);
            return;
        }
        queue.work.push_back(work);
        let first = queue.work.len() == 1;
        drop(queue);
        if first {
            self.wake.notify_one();
        }
    }

    pub(super) fn query(&self, asked: PendingQuery<M>) {
        let mut queue = self.queue.lock();
        if queue.closed {
            drop(queue);
            asked.fail(|_| QueryError::GroupTerminated);
        } else if queue.queries >= MAX_QUERIES {
            drop(queue);
            asked.fail(QueryError::Overloaded);
        } else {
            queue.queries += 1;
            drop(queue);
            self.push(Work::Query(asked));
        }
    }

    /// Runs the replica until the group ends. The queue is then closed, even if the future is
    /// dropped without being polled.
    pub(super) fn run(
        self: Arc<Self>,
        replica: Replica<M>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let replica = replica.with_audit(self.carrier.clone());
        Runner::new(self, replica).run()
    }

    /// Spawns [`Self::run`] on a thread of its own, so that the state machine cannot block the
    /// runtime.
    pub(super) fn run_on_thread(self: Arc<Self>, replica: Replica<M>) -> io::Result<()> {
        let (running, abandoned) = (Arc::clone(&self).run(replica), self.abandoned());
        self.tasks
            .spawn_on_thread("mosaik-machine", Box::pin(running), Box::pin(abandoned))
    }

    /// Resolves when a closing node should stop waiting for the state machine. That happens only
    /// if the state machine has a thread of its own.
    fn abandoned(self: &Arc<Self>) -> impl Future<Output = ()> + Send + use<M> {
        let applier = Arc::clone(self);
        async move {
            applier.tasks.cancelled().await;
            match applier.calls.as_ref().and_then(|calls| calls.patience()) {
                Some(patience) => tokio::time::sleep(patience).await,
                None => core::future::pending().await,
            }
            warn!("closing without waiting for a machine's call, which has not returned");
            // Fail the waiting callers, and release the store.
            Self::close(&applier);
        }
    }

    fn close(&self) {
        let rest = {
            let mut queue = self.queue.lock();
            queue.closed = true;
            std::mem::take(&mut queue.work)
        };
        drop(rest);
    }
}

impl<M: StateMachine> Machine for Applier<M> {
    fn apply(&self, entries: Vec<CommittedEntry>, awaited: Awaited) {
        self.push(Work::Apply(entries, awaited));
    }

    fn carrier(&self) -> Option<Arc<dyn Carrier>> {
        self.carrier.clone()
    }

    fn start_over(&self) {
        self.push(Work::StartOver);
    }

    fn resolve(&self, reply: Reply, outcome: Outcome) {
        self.push(Work::Resolve(reply, outcome));
    }

    fn answer(&self, question: ErasedQuery) {
        if let Ok(asked) = question.downcast::<PendingQuery<M>>() {
            self.push(Work::Answer(*asked));
        }
    }

    fn refuse(&self, question: ErasedQuery, outcome: ReadOutcome) {
        if let Ok(asked) = question.downcast::<PendingQuery<M>>() {
            self.push(Work::Refuse(*asked, outcome));
        }
    }

    fn applied(&self, epoch: u64) -> LogIndex {
        let mut applied = self.applied.lock();
        (applied.unseen, applied.notified) = (0, false);
        if applied.epoch == epoch {
            applied.upto
        } else {
            LogIndex::ZERO
        }
    }

    fn receive(&self, peer: PeerId, message: Bytes) {
        let fits = {
            let mut queue = self.queue.lock();
            queue.sync_bytes += message.len() + SYNC_OVERHEAD;
            queue.sync_bytes <= MAX_SYNC_BYTES
        };
        if fits {
            self.push(Work::Receive(peer, message));
        } else {
            self.shared.metrics.messages_dropped.increment(1);
        }
    }

    fn synchronise(&self, meta: SnapshotMeta, source: consensus::Member) {
        self.push(Work::Synchronise(Box::new(meta), source));
    }

    fn change_lineage(&self, lineage: Digest) {
        self.push(Work::ChangeLineage(lineage));
    }

    fn continue_lineage(&self, lineage: Digest) {
        self.push(Work::ContinueLineage(lineage));
    }

    fn check_compaction(&self, epoch: u64) {
        self.push(Work::CheckCompaction(epoch));
    }

    fn compact(&self, upto: Index) {
        self.push(Work::Compact(upto));
    }

    fn save(&self, request: SaveRequest) {
        self.push(Work::Save(request));
    }

    fn restore(&self, state: StoredState) {
        self.applied.lock().upto = state.last;
        self.push(Work::Restore(state));
    }

    fn close(&self) {
        self.is_cancelled.store(true, Ordering::Release);
        self.push(Work::Close);
    }
}
