//! [`Queue`]: virtual time, and the events that wait for it.

use {
    core::{cmp::Reverse, time::Duration},
    std::collections::BinaryHeap,
};

/// Events of the same time keep their order.
pub(super) struct Queue<E> {
    now: Duration,
    /// The time in nanoseconds, the order and the slot of each event. Events are too large to sift.
    due: BinaryHeap<Reverse<(u64, u64, usize)>>,
    slots: Vec<Option<E>>,
    free: Vec<usize>,
    count: u64,
}

impl<E> Queue<E> {
    pub(super) const fn new() -> Self {
        Self {
            now: Duration::ZERO,
            due: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            count: 0,
        }
    }

    pub(super) const fn now(&self) -> Duration {
        self.now
    }

    pub(super) fn after(&mut self, delay: Duration, event: E) {
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            self.slots.len() - 1
        });
        self.slots[slot] = Some(event);
        self.count += 1;
        let at = u64::try_from(self.now.saturating_add(delay).as_nanos()).unwrap_or(u64::MAX);
        self.due.push(Reverse((at, self.count, slot)));
    }

    /// Advances the time to the next event, or to `end` if that is earlier.
    pub(super) fn pop_until(&mut self, end: Duration) -> Option<E> {
        let next = self.due.peek();
        if next.is_none_or(|Reverse((at, ..))| Duration::from_nanos(*at) > end) {
            self.now = end;
            return None;
        }
        let Reverse((at, _, slot)) = self.due.pop()?;
        self.now = Duration::from_nanos(at);
        self.free.push(slot);
        self.slots[slot].take()
    }
}
