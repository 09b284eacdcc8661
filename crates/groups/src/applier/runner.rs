//! [`Runner`]: processes the applier's queue in order, and polls the state sync in between.
//!
//! While a sync session has partially updated the state, weak queries are rejected and other work
//! that needs the state is deferred.

use {
    super::{
        super::{
            driver::{Command, Reply},
            error::{Halted, QueryError},
            event::Event,
            index::Index,
            machine::StateMachine,
            replica::{CaughtUp, Replica},
        },
        Applied, Applier, MAX_QUERIES, PendingQuery, Work,
        watchdog::Call,
    },
    crate::driver::{
        proposing::results::Awaited,
        setup::{SaveRequest, StoredState},
    },
    core::{future::poll_fn, task::Poll},
    mosaik_peers::util::warn_while_slow,
    mosaik_protocol::consensus::{CommittedEntry, Outcome, ReadOutcome},
    std::{
        collections::VecDeque,
        sync::{Arc, atomic::Ordering},
    },
    tokio::sync::oneshot,
};

/// Progress is reported to the group's driver task each time this many bytes have been applied.
const REPORT_BYTES: usize = 1 << 20;

pub(super) struct Runner<M: StateMachine> {
    applier: Arc<Applier<M>>,
    /// `None` while the replica is on a blocking thread.
    replica: Option<Replica<M>>,
    halted: Option<Halted>,
    /// Work deferred until the sync session finishes.
    deferred: VecDeque<Work<M>>,
    deferred_queries: usize,
    /// Resolves when the background save finishes.
    saving: Option<oneshot::Receiver<()>>,
}

impl<M: StateMachine> Runner<M> {
    pub(super) const fn new(applier: Arc<Applier<M>>, replica: Replica<M>) -> Self {
        Self {
            applier,
            replica: Some(replica),
            halted: None,
            deferred: VecDeque::new(),
            deferred_queries: 0,
            saving: None,
        }
    }

    fn replica(&mut self) -> &mut Replica<M> {
        self.replica
            .as_mut()
            .expect("blocking work has returned the replica")
    }

    pub(super) async fn run(mut self) {
        self.with_replica(Replica::save_initial);
        let mut work = VecDeque::new();
        loop {
            {
                let mut queue = self.applier.queue.lock();
                (queue.queries, queue.sync_bytes) = (0, 0);
                std::mem::swap(&mut queue.work, &mut work);
            }
            for work in work.drain(..) {
                if matches!(work, Work::Close) {
                    return;
                }
                if let Some(work) = self.defer(work) {
                    self.work(work).await;
                }
                tokio::task::coop::consume_budget().await;
            }
            work.shrink_to(16);
            self.idle().await;
        }
    }

    /// Polls the state sync until other work arrives.
    async fn idle(&mut self) {
        let applier = Arc::clone(&self.applier);
        let mut woken = std::pin::pin!(applier.wake.notified());
        poll_fn(|cx| {
            loop {
                if self.halted.is_none() {
                    let call = self.begin_sync_call();
                    let polled = self.replica().poll(cx);
                    drop(call);
                    match polled {
                        Ok(None) => {}
                        Ok(Some(end)) => {
                            self.caught_up(end);
                            continue;
                        }
                        Err(why) => self.halt(why),
                    }
                    self.publish();
                }
                let is_idle = applier.queue.lock().work.is_empty() && !self.can_run_deferred();
                return match woken.as_mut().poll(cx) {
                    Poll::Pending if is_idle => Poll::Pending,
                    _ => Poll::Ready(()),
                };
            }
        })
        .await;
        while self.can_run_deferred()
            && let Some(work) = self.deferred.pop_front()
        {
            self.work(work).await;
        }
    }

    /// Returns whether deferred work can run now.
    fn can_run_deferred(&mut self) -> bool {
        !self.deferred.is_empty() && !self.is_torn()
    }

    fn is_torn(&mut self) -> bool {
        self.halted.is_none() && self.replica().is_torn()
    }

    /// Defers `work` if it must wait for the sync session, and returns it otherwise.
    fn defer(&mut self, work: Work<M>) -> Option<Work<M>> {
        let is_torn = self.is_torn();
        if self.deferred.is_empty() && !is_torn {
            self.deferred_queries = 0;
            return Some(work);
        }
        match work {
            Work::Answer(asked) if self.deferred_queries >= MAX_QUERIES => {
                asked.fail(QueryError::Overloaded);
            }
            Work::Query(asked) if is_torn => asked.fail(QueryError::Offline),
            // Only a `Committed` outcome must wait until its command is applied. Report others now.
            Work::Resolve(reply, outcome) if !matches!(outcome, Outcome::Committed { .. }) => {
                return Some(Work::Resolve(reply, outcome));
            }
            Work::Apply(..) | Work::Resolve(..) | Work::Answer(_) => {
                self.deferred_queries += usize::from(matches!(work, Work::Answer(_)));
                self.deferred.push_back(work);
            }
            Work::StartOver => {
                self.discard_deferred();
                return Some(work);
            }
            other => return Some(other),
        }
        None
    }

    /// Discards the deferred work before the state is reset, and replies to the waiting callers.
    fn discard_deferred(&mut self) {
        for work in std::mem::take(&mut self.deferred) {
            match work {
                Work::Resolve(reply, Outcome::Committed { .. }) => reply.send(Outcome::Unknown),
                Work::Resolve(reply, outcome) => reply.send(outcome),
                Work::Answer(asked) => asked.fail(QueryError::Offline),
                _ => {}
            }
        }
    }

    /// Has the watchdog time a call of the state machine.
    fn begin_call(&self) -> Option<Call> {
        Some(self.applier.calls.as_ref()?.begin())
    }

    /// Like [`Self::begin_call`], unless a sync session runs, which may be loading a large state.
    fn begin_sync_call(&mut self) -> Option<Call> {
        if self.replica().is_catching_up() {
            return None;
        }
        self.begin_call()
    }

    async fn work(&mut self, work: Work<M>) {
        let _call = match work {
            // Replies do not call the state machine, and a starting member may take long to load or
            // save a large state.
            Work::Resolve(..) | Work::Refuse(..) | Work::Restore(_) => None,
            Work::Save(_) if !self.applier.shared.is_online() => None,
            Work::Receive(..) => self.begin_sync_call(),
            _ => self.begin_call(),
        };
        match work {
            Work::Apply(entries, awaited) => self.apply(&entries, awaited),
            Work::StartOver => self.start_over(),
            Work::Resolve(reply, outcome) => self.resolve(reply, outcome),
            Work::Query(asked) | Work::Answer(asked) => self.query(asked),
            Work::Refuse(asked, outcome) => asked.fail(|query| match outcome {
                ReadOutcome::Overloaded => QueryError::Overloaded(query),
                _ => QueryError::Offline(query),
            }),
            // Once halted, drop all other work. Dropping a save request sends its result to the
            // driver.
            _ if self.halted.is_some() => {}
            Work::Receive(peer, message) => {
                self.with_replica(|replica| replica.receive(peer, &message));
            }
            Work::Synchronise(meta, source) => {
                self.with_replica(|replica| replica.synchronise(&meta, source));
            }
            Work::ChangeLineage(lineage) => {
                self.with_replica(|replica| replica.change_lineage(lineage));
                self.publish();
            }
            Work::ContinueLineage(lineage) => {
                self.with_replica(|replica| replica.continue_lineage(lineage));
            }
            Work::CheckCompaction(epoch) => self.check_compaction(epoch),
            Work::Compact(upto) => {
                if let Some(carrier) = &self.applier.carrier {
                    carrier.forget(upto.as_u64());
                }
                self.with_replica(|replica| replica.compact(upto));
            }
            Work::Save(request) => self.save(request).await,
            Work::Restore(state) => self.restore(state).await,
            Work::Close => {}
        }
    }

    fn apply(&mut self, entries: &[CommittedEntry], awaited: Awaited) {
        if self.halted.is_some() {
            return;
        }
        let upto = entries
            .last()
            .map(|last| last.before.plus(u64::from(last.count)));
        let upto = upto.map_or(Index::zero(), Index::from);
        if let Some(end) = self.replica().abandon_before(upto) {
            self.caught_up(end);
        }
        match self.replica().apply_for(entries, awaited) {
            Ok(bytes) => self.report(entries, bytes),
            Err(why) => self.halt(why),
        }
    }

    fn start_over(&mut self) {
        self.with_replica(Replica::start_over);
        let mut applied = self.applier.applied.lock();
        *applied = Applied {
            epoch: applied.epoch + 1,
            ..Applied::default()
        };
        drop(applied);
        let progress = &self.applier.shared.progress;
        progress.send_modify(|shown| shown.committed = Index::zero());
    }

    fn resolve(&self, reply: Reply, outcome: Outcome) {
        match (&self.halted, outcome) {
            // This node has halted and will never apply the command, so do not report success.
            (Some(_), Outcome::Committed { .. }) => reply.send(Outcome::Unknown),
            (_, outcome) => reply.send(outcome),
        }
    }

    fn query(&mut self, PendingQuery { query, reply }: PendingQuery<M>) {
        let answer = match &self.halted {
            Some(why) => Err(QueryError::Halted(query, why.clone())),
            None if self.applier.shared.has_diverged() => {
                Err(QueryError::Halted(query, Halted::Diverged))
            }
            None => self.replica().query(query),
        };
        // The caller may have stopped waiting.
        let _ = reply.send(answer);
    }

    fn check_compaction(&mut self, epoch: u64) {
        let slot = self.applier.slot;
        match self.replica().safe_to_compact() {
            Ok(safe) => {
                self.applier
                    .inbox
                    .notify(Command::MayCompact { slot, epoch, safe });
            }
            Err(why) => self.halt(why),
        }
    }

    async fn save(&mut self, mut request: SaveRequest) {
        // Wait for the previous save, because both would write to the store's staging area.
        self.wait_for_save().await;
        let Some(mut store) = request.take_store() else {
            return;
        };
        let (applier, group) = (Arc::clone(&self.applier), request.group);
        let is_cancelled =
            move || applier.is_cancelled.load(Ordering::Acquire) || applier.tasks.is_cancelled();
        match self.replica().freeze() {
            Ok(None) => {}
            Ok(Some(snapshot)) => {
                let (done, end) = oneshot::channel::<()>();
                self.saving = Some(end);
                self.spawn_blocking(move || {
                    let saved = snapshot.save(&mut store, group, is_cancelled);
                    drop((store, snapshot));
                    request.end(saved);
                    drop(done);
                });
                return;
            }
            Err(why) => {
                drop(store);
                return self.halt(why);
            }
        }
        let saving = self.with_replica_blocking(move |replica| {
            let saved = replica.save(&mut store, group, is_cancelled);
            drop(store);
            // If the replica halts, dropping `request` tells the driver that the save has ended.
            request.end(saved?);
            Ok(())
        });
        saving.await;
    }

    async fn wait_for_save(&mut self) {
        if let Some(end) = self.saving.take() {
            // The save signals completion by dropping the sender.
            drop(warn_while_slow("saving a group's state", end).await);
        }
    }

    async fn restore(&mut self, mut state: StoredState) {
        self.wait_for_save().await;
        let restoring = self.with_replica_blocking(move |replica| {
            replica.restore(&mut state.store, state.group, state.chunks)
        });
        restoring.await;
        self.publish();
    }

    /// Calls the replica, and halts if the call fails.
    fn with_replica(&mut self, what: impl FnOnce(&mut Replica<M>) -> Result<(), Halted>) {
        if let Err(why) = what(self.replica()) {
            self.halt(why);
        }
    }

    /// Does the same as [`Self::with_replica`], on a thread that may block.
    async fn with_replica_blocking(
        &mut self,
        what: impl FnOnce(&mut Replica<M>) -> Result<(), Halted> + Send + 'static,
    ) {
        let mut replica = self
            .replica
            .take()
            .expect("blocking work has returned the replica");
        let (done, end) = oneshot::channel();
        self.spawn_blocking(move || {
            let result = what(&mut replica);
            // The receiver is gone if the group has ended.
            drop(done.send((replica, result)));
        });
        let end = warn_while_slow("saving or restoring a group's state", end);
        let Ok((replica, result)) = end.await else {
            // The blocking task did not finish because the runtime is shutting down, so stop here.
            return std::future::pending().await;
        };
        self.replica = Some(replica);
        if let Err(why) = result {
            self.halt(why);
        }
    }

    /// Spawns blocking work. Network shutdown waits for it, unless it abandons the state machine.
    fn spawn_blocking(&self, what: impl FnOnce() + Send + 'static) {
        let running = mosaik_peers::util::spawn_blocking(what);
        let abandoned = self.applier.abandoned();
        self.applier.tasks.spawn_to_end(async move {
            tokio::select! {
                biased;
                // The join result can be ignored, because the work itself catches panics in user
                // code.
                _ = running => {}
                () = abandoned => {}
            }
        });
    }

    /// Tells the driver that a state sync session has ended, so that consensus can resume.
    fn caught_up(&mut self, end: CaughtUp) {
        let CaughtUp {
            position,
            installed,
        } = end;
        if installed {
            let mut applied = self.applier.applied.lock();
            applied.upto = applied.upto.max(position.index);
        }
        self.applier.inbox.notify(Command::Synced {
            slot: self.applier.slot,
            position,
            installed,
        });
    }

    /// Publishes the applied index, and emits `Event::Displaced` if writes conflicted in a merge.
    fn publish(&mut self) {
        let committed = self.replica().committed().index();
        let has_changed = self.applier.shared.progress.send_if_modified(|shown| {
            std::mem::replace(&mut shown.committed, committed) != committed
        });
        if has_changed
            && let Some(carrier) = &self.applier.carrier
            && let writes @ 1.. = carrier.report_displaced()
        {
            self.applier.shared.notify(Event::Displaced { writes });
        }
    }

    /// Tells the group's handles that `entries` were applied. The driver task is notified only once
    /// [`REPORT_BYTES`] of applied data have accumulated.
    fn report(&mut self, entries: &[CommittedEntry], bytes: usize) {
        let Some(last) = entries.last() else {
            return;
        };
        self.publish();
        let mut applied = self.applier.applied.lock();
        applied.upto = applied.upto.max(last.entry.index);
        applied.unseen += bytes;
        let notify = applied.unseen >= REPORT_BYTES && !applied.notified;
        applied.notified |= notify;
        drop(applied);
        if notify {
            self.applier
                .inbox
                .notify(Command::Applied(self.applier.slot));
        }
    }

    fn halt(&mut self, why: Halted) {
        self.halted = Some(why.clone());
        let slot = self.applier.slot;
        self.applier.inbox.notify(Command::Halted { slot, why });
    }
}

/// Closes the applier's queue on drop, so that callers stop waiting even if the task is cancelled.
impl<M: StateMachine> Drop for Runner<M> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let why = "the task that applies commands has panicked";
            self.halt(Halted::Other(why.into()));
        }
        self.applier.close();
    }
}
