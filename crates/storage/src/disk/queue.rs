//! Carries batches from a store's handles to its writer thread, and results back.

use {
    super::scrub::Done,
    core::task::Waker,
    mosaik_protocol::store::{Completion, GroupId, StoreError, StoreLimits, Token, WriteBatch},
    std::{
        collections::VecDeque,
        mem,
        sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
        time::{Duration, Instant},
    },
};

pub(super) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Poisoning can be ignored: no code panics halfway through an update under these locks.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Waits for a notification. Ignores poisoning, like [`lock`].
pub(super) fn wait<'m, T>(condvar: &Condvar, guard: MutexGuard<'m, T>) -> MutexGuard<'m, T> {
    condvar.wait(guard).unwrap_or_else(PoisonError::into_inner)
}

#[derive(Debug)]
pub(super) enum Reply {
    Later { handle: Arc<Mailbox>, token: Token },
    Waiting(Arc<Slot>),
}

impl Reply {
    /// Delivers the result. Returns the mailbox whose owner has to be woken, if any.
    fn put(self, group: GroupId, result: Result<(), StoreError>) -> Option<Arc<Mailbox>> {
        match self {
            Self::Later { handle, token } => {
                handle.put(Completion {
                    token,
                    group,
                    result,
                });
                Some(handle)
            }
            Self::Waiting(slot) => {
                slot.put(result);
                None
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct Pending {
    pub(super) batch: WriteBatch,
    pub(super) bytes: usize,
    /// See [`DiskStore::essential`](super::DiskStore::essential).
    pub(super) is_essential: bool,
    reply: Option<Reply>,
}

impl Pending {
    pub(super) const fn new(
        batch: WriteBatch,
        bytes: usize,
        is_essential: bool,
        reply: Reply,
    ) -> Self {
        Self {
            batch,
            bytes,
            is_essential,
            reply: Some(reply),
        }
    }

    /// Returns whether the batch waits for disk space instead of failing. One that blocks a thread
    /// never does, because that thread's handle would keep the store from closing.
    pub(super) const fn waits_for_space(&self) -> bool {
        self.is_essential && matches!(self.reply, Some(Reply::Later { .. }))
    }

    fn answer(&mut self, result: Result<(), StoreError>) -> Option<Arc<Mailbox>> {
        self.reply
            .take()
            .and_then(|reply| reply.put(self.batch.group, result))
    }
}

/// Fails a batch that has no result yet, so that callers do not hang if the writer panics.
impl Drop for Pending {
    fn drop(&mut self) {
        let reason = "the writer thread exited".to_owned();
        if let Some(mailbox) = self.answer(Err(StoreError::Stopped { reason })) {
            mailbox.wake();
        }
    }
}

/// Holds the results of one store handle's batches until the handle collects them.
#[derive(Debug, Default)]
pub(super) struct Mailbox(Mutex<MailboxState>);

#[derive(Debug, Default)]
struct MailboxState {
    /// The number of submitted batches whose completions have not been collected yet.
    outstanding: usize,
    completions: Vec<Completion>,
    waker: Option<Waker>,
}

impl Mailbox {
    /// Counts a batch as outstanding. Returns `false` if `limit` batches already are.
    pub(super) fn reserve(&self, limit: usize) -> bool {
        let mut state = lock(&self.0);
        let free = state.outstanding < limit;
        state.outstanding += usize::from(free);
        free
    }

    /// Undoes one call to [`Self::reserve`], for a batch that was not submitted after all.
    pub(super) fn release(&self) {
        lock(&self.0).outstanding -= 1;
    }

    pub(super) fn take(&self, out: &mut Vec<Completion>) {
        let mut state = lock(&self.0);
        state.outstanding -= state.completions.len();
        out.append(&mut state.completions);
    }

    pub(super) fn set_waker(&self, waker: &Waker) {
        lock(&self.0).waker = Some(waker.clone());
    }

    fn put(&self, completion: Completion) {
        lock(&self.0).completions.push(completion);
    }

    fn wake(&self) {
        let waker = lock(&self.0).waker.clone();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// Passes a batch's result to the thread that is blocked waiting for it.
#[derive(Debug, Default)]
pub(super) struct Slot {
    result: Mutex<Option<Result<(), StoreError>>>,
    ready: Condvar,
}

impl Slot {
    pub(super) fn wait(&self) -> Result<(), StoreError> {
        let mut result = lock(&self.result);
        loop {
            if let Some(result) = result.take() {
                return result;
            }
            result = wait(&self.ready, result);
        }
    }

    fn put(&self, result: Result<(), StoreError>) {
        *lock(&self.result) = Some(result);
        self.ready.notify_one();
    }
}

/// The write queue. A batch counts towards the [`StoreLimits`] until its result is delivered.
#[derive(Debug)]
pub(super) struct Queue {
    state: Mutex<QueueState>,
    arrived: Condvar,
    freed: Condvar,
    limits: StoreLimits,
}

#[derive(Debug, Default)]
struct QueueState {
    wipe: Option<Done>,
    waiting: VecDeque<Pending>,
    batches: usize,
    bytes: usize,
    closed: bool,
    /// While the writer sleeps, the number of batches that it waits for. Signalling a condition
    /// variable is a system call even if no thread waits.
    awaited: Option<usize>,
    /// The number of threads that wait for capacity.
    pushers: usize,
    /// While batches wait for disk space, how much they need beyond a whole reserve.
    blocked_bytes: Option<u64>,
}

pub(super) enum Taken {
    Batches(Vec<Pending>),
    Closed,
}

impl Queue {
    pub(super) fn new(limits: StoreLimits) -> Self {
        let (arrived, freed) = (Condvar::new(), Condvar::new());
        Self {
            state: Mutex::default(),
            arrived,
            freed,
            limits,
        }
    }

    pub(super) const fn limits(&self) -> &StoreLimits {
        &self.limits
    }

    fn has_capacity(&self, state: &QueueState, bytes: usize) -> bool {
        let limits = &self.limits;
        let fits = state.bytes.saturating_add(bytes) <= limits.queued_bytes;
        state.batches < limits.queued_batches && (fits || state.batches == 0)
    }

    /// Queues a batch, or returns it if the queue is full.
    pub(super) fn try_push(
        &self,
        batch: WriteBatch,
        bytes: usize,
        is_essential: bool,
        reply: Reply,
    ) -> Result<(), Box<WriteBatch>> {
        let state = lock(&self.state);
        if !self.has_capacity(&state, bytes) {
            return Err(Box::new(batch));
        }
        self.push_into(state, Pending::new(batch, bytes, is_essential, reply));
        Ok(())
    }

    /// Queues a batch, blocking while the queue is full. Returns `false` instead if the queue is
    /// full of batches that wait for disk space.
    pub(super) fn push(&self, pending: Pending) -> bool {
        let mut state = lock(&self.state);
        while !state.closed && !self.has_capacity(&state, pending.bytes) {
            if state.blocked_bytes.is_some() {
                return false;
            }
            state.pushers += 1;
            state = wait(&self.freed, state);
            state.pushers -= 1;
        }
        self.push_into(state, pending);
        true
    }

    pub(super) fn blocked_bytes(&self) -> Option<u64> {
        lock(&self.state).blocked_bytes
    }

    pub(super) fn set_blocked_bytes(&self, bytes: Option<u64>) {
        lock(&self.state).blocked_bytes = bytes;
        self.freed.notify_all();
    }

    fn push_into(&self, mut state: MutexGuard<'_, QueueState>, pending: Pending) {
        if state.closed {
            // Unlock first: dropping `pending` fails the batch and wakes its submitter.
            drop(state);
            return;
        }
        state.batches += 1;
        state.bytes += pending.bytes;
        state.waiting.push_back(pending);
        let count = state.waiting.len();
        let is_awaited = state.awaited.take_if(|it| *it <= count).is_some();
        drop(state);
        if is_awaited {
            self.arrived.notify_one();
        }
    }

    /// Takes all queued batches, in order. Blocks for the first batch, then waits up to `linger`
    /// for the queue to reach `wanted` batches. With `may_be_empty`, the first wait is skipped.
    pub(super) fn take(&self, wanted: usize, linger: Duration, may_be_empty: bool) -> Taken {
        let mut state = lock(&self.state);
        while state.waiting.is_empty() {
            if state.closed {
                return Taken::Closed;
            }
            if may_be_empty || state.wipe.is_some() {
                break;
            }
            state.awaited = Some(1);
            state = wait(&self.arrived, state);
        }
        let deadline = Instant::now() + linger;
        while state.waiting.len() < wanted && !state.closed {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            state.awaited = Some(wanted);
            let waited = self.arrived.wait_timeout(state, left);
            state = waited.unwrap_or_else(PoisonError::into_inner).0;
        }
        state.awaited = None;
        Taken::Batches(mem::take(&mut state.waiting).into())
    }

    /// Asks the writer to overwrite the journal's old commits.
    pub(super) fn wipe_journal(&self, done: Done) {
        lock(&self.state).wipe = Some(done);
        self.arrived.notify_all();
    }

    pub(super) fn take_wipe(&self) -> Option<Done> {
        lock(&self.state).wipe.take()
    }

    pub(super) fn waiting(&self) -> usize {
        lock(&self.state).waiting.len()
    }

    /// Releases the queue capacity of these batches and delivers their results in submission order.
    pub(super) fn answer(&self, ended: Vec<(Pending, Result<(), StoreError>)>) {
        let has_pushers = {
            let mut state = lock(&self.state);
            state.batches -= ended.len();
            state.bytes -= ended
                .iter()
                .map(|(pending, _)| pending.bytes)
                .sum::<usize>();
            state.pushers > 0
        };
        if has_pushers {
            self.freed.notify_all();
        }
        // If consecutive results go to the same mailbox, wake its owner once, after the last.
        let mut to_wake: Option<Arc<Mailbox>> = None;
        for (mut pending, result) in ended {
            let Some(mailbox) = pending.answer(result) else {
                continue;
            };
            if to_wake
                .as_ref()
                .is_some_and(|same| Arc::ptr_eq(same, &mailbox))
            {
                continue;
            }
            if let Some(other) = to_wake.replace(mailbox) {
                other.wake();
            }
        }
        if let Some(mailbox) = to_wake {
            mailbox.wake();
        }
    }

    /// Closes the queue to new batches. The writer exits after writing the queued batches.
    pub(super) fn close(&self) {
        lock(&self.state).closed = true;
        self.arrived.notify_all();
        self.freed.notify_all();
    }

    /// Closes the queue and fails all queued batches, because no writer will take them.
    pub(super) fn abandon(&self) {
        self.close();
        let waiting = mem::take(&mut lock(&self.state).waiting);
        drop(waiting);
    }
}
