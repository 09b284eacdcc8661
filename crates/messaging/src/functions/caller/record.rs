//! [`Record`]: a caller's load and failure tracking for one handler.

use {
    super::health::Health,
    crate::functions::types::Types,
    core::time::Duration,
    mosaik_peers::{transport::links::RequestStream, util::Backoff},
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{sync::Notify, time::Instant},
};

const LOAD_TTL: Duration = Duration::from_secs(2);
/// Initial and maximum delay before retrying a handler that is at capacity.
const FULL_DELAY_MIN: Duration = Duration::from_millis(10);
const FULL_DELAY_MAX: Duration = Duration::from_millis(500);

/// Maximum number of idle sub-streams pooled per handler.
const MAX_IDLE_STREAMS: usize = 128;
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

pub(in crate::functions) struct Record(Mutex<State>);

struct State {
    /// Calls in flight.
    open: usize,
    /// An estimate of how many concurrent calls the handler accepts from this caller. `None`
    /// until the handler first refuses a call for lack of capacity.
    window: Option<usize>,
    /// Counts the responses received while `open` was at the `window` limit. When the count
    /// reaches `window`, the limit grows by one.
    answered: usize,
    /// When one call may next exceed `window`, to test whether the handler has more capacity.
    next_probe: Instant,
    pause: Backoff,
    /// When the handler last reported its load, and how much of it came from other callers.
    others: Option<(Instant, usize)>,
    health: Health,
    /// The sequence number of the caller's most recent choice of this handler. Among equally
    /// ranked handlers, the one chosen least recently goes first.
    choice_number: u64,
    /// Whether requests must include the caller's type descriptions.
    needs_types: bool,
    /// The caller's types in the form that this handler needs. Set only if they have several forms.
    form: Option<Arc<Types>>,
    /// Idle sub-streams and when they became idle, oldest first.
    idle_streams: Vec<(Instant, RequestStream)>,
}

/// The handler is at capacity and should not be tried before this time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FullUntil(pub(super) Instant);

/// Counts one call as open at a handler until it is dropped.
pub(super) struct Slot {
    pub(super) record: Arc<Record>,
    slot_freed: Arc<Notify>,
}

/// An attempt whose outcome has not been added to the handler's [`Health`] yet. Dropping it records
/// that the caller stopped waiting, because both timeouts and cancellation drop the attempt.
pub(super) struct Pending {
    /// `None` once the outcome is recorded.
    record: Option<Arc<Record>>,
    begun: Instant,
    deadline: Instant,
}

impl Record {
    pub(super) fn new() -> Arc<Self> {
        let now = Instant::now();
        Arc::new(Self(Mutex::new(State {
            open: 0,
            window: None,
            answered: 0,
            next_probe: now,
            pause: Backoff::new(FULL_DELAY_MIN, FULL_DELAY_MAX),
            others: None,
            health: Health::new(now),
            choice_number: 0,
            needs_types: false,
            form: None,
            idle_streams: Vec::new(),
        })))
    }

    pub(in crate::functions) fn open(&self) -> usize {
        self.0.lock().open
    }

    pub(in crate::functions) fn load(&self) -> usize {
        let state = self.0.lock();
        let others = state
            .others
            .filter(|(reported_at, _)| reported_at.elapsed() < LOAD_TTL);
        state.open + others.map_or(0, |(_, others)| others)
    }

    /// Returns two inputs for ranking this handler: whether it has been failing repeatedly, and
    /// the sequence number of the last time it was chosen. If the handler is at capacity,
    /// returns the time at which to try it again as the error.
    pub(super) fn standing(&self, now: Instant) -> Result<(bool, u64), FullUntil> {
        let state = self.0.lock();
        let is_full = state.window.is_some_and(|window| state.open >= window);
        if is_full && now < state.next_probe {
            return Err(FullUntil(state.next_probe));
        }
        Ok((state.health.is_broken(now), state.choice_number))
    }

    pub(super) fn take(
        self: &Arc<Self>,
        now: Instant,
        choice_number: u64,
        slot_freed: &Arc<Notify>,
    ) -> Slot {
        let mut state = self.0.lock();
        if state.window.is_some_and(|window| state.open >= window) {
            // This call exceeds the estimated limit on purpose, to test whether the handler has
            // more capacity. Schedule the next such test.
            state.next_probe = now + state.pause.delay();
        }
        state.open += 1;
        state.choice_number = choice_number;
        state.health.chosen(now);
        drop(state);
        Slot {
            record: Arc::clone(self),
            slot_freed: Arc::clone(slot_freed),
        }
    }

    pub(super) fn full(&self) {
        let mut state = self.0.lock();
        state.window = Some(state.open.saturating_sub(1));
        state.answered = 0;
        // Jitter keeps refused callers from retrying together.
        let random = f64::from(Digest::random().as_bytes()[0]) / 255.0;
        state.next_probe = Instant::now() + state.pause.delay().mul_f64(0.5 + random);
        state.pause.double();
    }

    pub(super) fn answered(&self, load: usize) {
        let mut state = self.0.lock();
        state.pause.reset();
        // `load` counts all calls at the handler except the one just answered. Subtract our other
        // open calls to get the load from other callers.
        let others = load.saturating_sub(state.open - 1);
        state.others = Some((Instant::now(), others));
        let Some(window) = state.window else {
            return;
        };
        if state.open >= window {
            state.answered += 1;
            if state.answered >= window {
                state.answered = 0;
                state.window = Some(window + 1);
            }
        }
    }

    pub(super) fn take_idle_stream(&self) -> Option<RequestStream> {
        let mut state = self.0.lock();
        state.idle_streams.pop().map(|(_, substream)| substream)
    }

    /// Pools a sub-stream. Returns `true` if the pool was empty.
    pub(super) fn keep(&self, substream: RequestStream) -> bool {
        let mut state = self.0.lock();
        let count = state.idle_streams.len();
        if count < MAX_IDLE_STREAMS {
            state.idle_streams.push((Instant::now(), substream));
        }
        count == 0
    }

    /// Drops the sub-streams that have been idle for `timeout`. Returns `true` if any remain.
    pub(super) fn release_idle(&self, timeout: Duration) -> bool {
        let mut state = self.0.lock();
        let old = |(since, _): &(Instant, RequestStream)| since.elapsed() >= timeout;
        let count = state.idle_streams.partition_point(old);
        let gone: Vec<_> = state.idle_streams.drain(..count).collect();
        let has_more = !state.idle_streams.is_empty();
        // Unlock first, because closing a sub-stream takes iroh's locks.
        drop(state);
        drop(gone);
        has_more
    }

    pub(super) fn set_needs_types(&self) {
        self.0.lock().needs_types = true;
    }

    pub(super) fn form(&self) -> Option<Arc<Types>> {
        self.0.lock().form.clone()
    }

    pub(super) fn set_form(&self, form: Option<Arc<Types>>) {
        self.0.lock().form = form;
    }

    pub(super) fn needs_types(&self) -> bool {
        self.0.lock().needs_types
    }
}

impl Pending {
    pub(super) fn new(slot: &Slot, deadline: Instant) -> Self {
        Self {
            record: Some(Arc::clone(&slot.record)),
            begun: Instant::now(),
            deadline,
        }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    /// Records that the function returned a value or an error.
    pub(super) fn answered(mut self) {
        self.settle(Health::answered);
    }

    pub(super) fn failed(mut self) {
        self.settle(Health::failed);
    }

    /// Records nothing, because a refusal does not show whether the function works.
    pub(super) fn refused(mut self) {
        self.record = None;
    }

    fn settle(&mut self, outcome: impl FnOnce(&mut Health, Instant, Instant)) {
        if let Some(record) = self.record.take() {
            outcome(&mut record.0.lock().health, self.begun, Instant::now());
        }
    }
}

impl Drop for Pending {
    fn drop(&mut self) {
        let deadline = self.deadline;
        self.settle(|health, begun, now| health.abandoned(begun, deadline, now));
    }
}

/// Each clone counts as one more open call. A clone can thus keep a call counted after the
/// attempt that started it has returned.
impl Clone for Slot {
    fn clone(&self) -> Self {
        self.record.0.lock().open += 1;
        Self {
            record: Arc::clone(&self.record),
            slot_freed: Arc::clone(&self.slot_freed),
        }
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.record.0.lock().open -= 1;
        self.slot_freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn full_handler_is_throttled_and_probed_again() {
        let record = Record::new();
        let slot_freed = Arc::new(Notify::new());
        let take = || record.take(Instant::now(), 0, &slot_freed);
        let is_full = || record.standing(Instant::now()).err();
        let mut open: Vec<Slot> = (0..5).map(|_| take()).collect();
        // The handler accepts three calls and refuses two.
        for _ in 0..2 {
            record.full();
            open.pop();
        }
        let until = is_full().expect("the handler is full");
        drop(open.pop());
        assert_eq!(is_full(), None, "a finished call frees a slot");
        open.push(take());
        tokio::time::sleep_until(until.0).await;
        assert_eq!(is_full(), None, "the handler is probed again");
        open.push(take());
        assert!(is_full().is_some(), "only one call probes");
        open.clear();
        record.full();
        assert_eq!(
            record.0.lock().window,
            Some(0),
            "other callers fill the handler"
        );
        tokio::time::sleep(FULL_DELAY_MAX * 2).await;
        let slot = take();
        record.answered(1);
        drop(slot);
        assert_eq!(record.0.lock().window, Some(1));
        assert_eq!(is_full(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn reported_load_includes_other_callers_until_it_expires() {
        let record = Record::new();
        let slot_freed = Arc::new(Notify::new());
        let slots =
            [0, 1].map(|choice_number| record.take(Instant::now(), choice_number, &slot_freed));
        record.answered(7);
        assert_eq!((record.open(), record.load()), (2, 8));
        drop(slots);
        assert_eq!(record.load(), 6);
        tokio::time::sleep(LOAD_TTL).await;
        assert_eq!(record.load(), 0);
    }
}
