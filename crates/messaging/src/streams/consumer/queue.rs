//! The queue from a consumer's workers, which each read from one producer, to the application.
//!
//! Each producer has a sub-queue, called a lane. Lanes are read round-robin and have quotas, so a
//! fast producer cannot starve the others. The lanes and the receiver's buffer together exceed the
//! consumer's limits by at most one oversized item. A producer that reconnects reuses its non-empty
//! lane, which keeps its items in order and within the quota. A worker decodes only as many items
//! as its lane can take (at least one), so a blocked worker holds little memory.
//!
//! A gap comes after all queued items. No lane accepts more until the application has taken it.

use {
    super::gap::Gap,
    core::task::{Context, Poll, Waker},
    mosaik_peers::util::{
        PeerId,
        inspection::{millis, report::ConsumerReport},
        report,
    },
    parking_lot::Mutex,
    std::{collections::VecDeque, sync::Arc, time::Instant},
};

/// Minimum quota of a lane, in items.
const LANE_ITEMS_MIN: usize = 8;

type LaneId = u64;

pub(super) struct Queue<D>(Mutex<State<D>>);

struct State<D> {
    lanes: Vec<Lane<D>>,
    /// The index of the lane to read first in the next round-robin pass.
    first_lane: usize,
    next_id: LaneId,
    receiver: Option<Waker>,
    closed: bool,
    gap: Option<Gap>,
    /// The count and total size of the queued items. An oversized item (see `has_oversized`) is
    /// included in the count, but not in the size.
    held: Amount,
    /// Whether a lane holds an item that exceeded the byte limit.
    has_oversized: bool,
    max: Amount,
    backlog: Backlog,
}

/// How far the application is behind, for inspection. The clock is read once each time that the
/// receiver empties the queue, not once per item.
#[derive(Default)]
struct Backlog {
    /// The number of items that the receiver has moved into its buffer.
    moved: u64,
    /// When the oldest item in the queue arrived.
    queued_at: Option<Instant>,
    /// When the first item in the receiver's buffer arrived.
    moved_at: Option<Instant>,
    /// When the first item arrived after the receiver last found the queue empty.
    behind_since: Option<Instant>,
}

/// An item count and the items' total encoded size.
#[derive(Clone, Copy, Debug, Default)]
struct Amount {
    items: usize,
    bytes: usize,
}

impl Amount {
    const fn has_capacity_for(self, more: Self, max: Self) -> bool {
        self.items + more.items <= max.items && self.bytes + more.bytes <= max.bytes
    }

    const fn add(&mut self, more: Self) {
        self.items += more.items;
        self.bytes += more.bytes;
    }
}

struct Lane<D> {
    id: LaneId,
    producer: PeerId,
    items: VecDeque<D>,
    bytes: usize,
    waiting: Vec<Waker>,
    /// The number of tasks that feed this lane: two while a new task takes over from an old one.
    /// The lane is removed once it has no tasks and no items.
    workers: usize,
}

/// Decoded items on their way into a lane.
#[derive(Debug)]
pub(super) struct Batch<D> {
    items: VecDeque<D>,
    /// The items' encoded sizes, run-length encoded as `(count, size)`.
    sizes: VecDeque<(usize, usize)>,
    bytes: usize,
}

impl<D> Default for Batch<D> {
    fn default() -> Self {
        Self {
            items: VecDeque::new(),
            sizes: VecDeque::new(),
            bytes: 0,
        }
    }
}

impl<D> Batch<D> {
    pub(super) fn push(&mut self, item: D, bytes: usize) {
        self.items.push_back(item);
        self.bytes += bytes;
        match self.sizes.back_mut() {
            Some((count, size)) if *size == bytes => *count += 1,
            _ => self.sizes.push_back((1, bytes)),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }

    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    fn amount(&self) -> Amount {
        Amount {
            items: self.items.len(),
            bytes: self.bytes,
        }
    }

    fn first_bytes(&self) -> Option<usize> {
        self.sizes.front().map(|(_, size)| *size)
    }

    fn pop(&mut self) -> Option<D> {
        let (count, size) = self.sizes.front_mut()?;
        self.bytes -= *size;
        *count -= 1;
        if *count == 0 {
            self.sizes.pop_front();
        }
        self.items.pop_front()
    }

    fn append_to(&mut self, into: &mut VecDeque<D>) {
        if into.is_empty() {
            std::mem::swap(into, &mut self.items);
        } else {
            into.append(&mut self.items);
        }
        self.sizes.clear();
        self.bytes = 0;
    }
}

impl<D> Queue<D> {
    /// Creates a queue. The limits include the items buffered by the receiver.
    pub(super) fn new(max_items: usize, max_bytes: usize) -> Self {
        Self(Mutex::new(State {
            lanes: Vec::new(),
            first_lane: 0,
            next_id: 0,
            receiver: None,
            closed: false,
            gap: None,
            held: Amount::default(),
            has_oversized: false,
            backlog: Backlog::default(),
            // The queue gets only half of each limit, because the receiver moves the whole queue
            // into its own buffer, which counts towards the same limits.
            max: Amount {
                items: (max_items / 2).max(1),
                bytes: (max_bytes / 2).max(1),
            },
        }))
    }

    /// Attaches a worker to the producer's lane, creating the lane if needed.
    pub(super) fn lane(self: &Arc<Self>, producer: PeerId) -> LaneGuard<D> {
        let mut state = self.0.lock();
        let known = state.lanes.iter_mut().find(|one| one.producer == producer);
        let id = if let Some(lane) = known {
            lane.workers += 1;
            lane.id
        } else {
            state.open(producer)
        };
        LaneGuard {
            queue: Arc::clone(self),
            id,
        }
    }

    /// Drains all lanes round-robin into `taken`. Yields `None` if the queue is empty, and closed
    /// or at a gap.
    pub(super) fn poll_take(
        &self,
        taken: &mut VecDeque<D>,
        cx: Option<&mut Context<'_>>,
    ) -> Poll<Option<()>> {
        let mut workers = Vec::new();
        {
            let mut state = self.0.lock();
            state.take(taken, &mut workers);
            let backlog = &mut state.backlog;
            backlog.moved += taken.len() as u64;
            backlog.moved_at = backlog.queued_at.take();
            backlog.behind_since = backlog.behind_since.or(backlog.moved_at);
            if taken.is_empty() {
                backlog.behind_since = None;
                if state.closed || state.gap.is_some() {
                    return Poll::Ready(None);
                }
                if let Some(cx) = cx {
                    match &mut state.receiver {
                        Some(known) => known.clone_from(cx.waker()),
                        none => *none = Some(cx.waker().clone()),
                    }
                }
                return Poll::Pending;
            }
        }
        workers.into_iter().for_each(Waker::wake);
        Poll::Ready(Some(()))
    }

    /// Describes the unread items, given how many the application has `taken` in total.
    pub(super) fn report(&self, taken: u64) -> ConsumerReport {
        let state = self.0.lock();
        let backlog = &state.backlog;
        let buffered = backlog.moved.saturating_sub(taken);
        let oldest = backlog.moved_at.filter(|_| buffered > 0);
        let oldest = oldest.or(backlog.queued_at);
        let behind = oldest.map(|oldest| backlog.behind_since.unwrap_or(oldest));
        let age = |since: Option<Instant>| since.map_or(0, |since| millis(since.elapsed()));
        report!(ConsumerReport {
            unread: buffered + state.held.items as u64,
            delay_ms: age(oldest),
            behind_ms: age(behind),
            is_full: state.lanes.iter().any(|lane| !lane.waiting.is_empty()),
            ..ConsumerReport::default()
        })
    }

    /// Adds a gap after the queued items.
    pub(super) fn push_gap(&self, gap: Gap) {
        self.stop_receiver(|state| state.gap = Some(state.gap.map_or(gap, |first| first.and(gap))));
    }

    /// Removes the gap, unless items are queued before it.
    pub(super) fn take_gap(&self) -> Option<Gap> {
        let mut workers = Vec::new();
        let gap = {
            let mut state = self.0.lock();
            if state.held.items > 0 {
                return None;
            }
            let gap = state.gap.take()?;
            for lane in &mut state.lanes {
                workers.append(&mut lane.waiting);
            }
            gap
        };
        workers.into_iter().for_each(Waker::wake);
        Some(gap)
    }

    /// Closes the queue. Queued items can still be taken.
    pub(super) fn close(&self) {
        self.stop_receiver(|state| state.closed = true);
    }

    /// Records with `mark` why no more items follow, and wakes the receiver.
    fn stop_receiver(&self, mark: impl FnOnce(&mut State<D>)) {
        let receiver = {
            let mut state = self.0.lock();
            mark(&mut state);
            state.receiver.take()
        };
        if let Some(receiver) = receiver {
            receiver.wake();
        }
    }
}

impl<D> State<D> {
    fn open(&mut self, producer: PeerId) -> LaneId {
        let id = self.next_id;
        self.next_id += 1;
        self.lanes.push(Lane {
            id,
            producer,
            items: VecDeque::new(),
            bytes: 0,
            waiting: Vec::new(),
            workers: 1,
        });
        id
    }

    fn take(&mut self, taken: &mut VecDeque<D>, workers: &mut Vec<Waker>) {
        let lanes = self.lanes.len();
        for i in 0..lanes {
            let lane = &mut self.lanes[(self.first_lane + i) % lanes];
            if taken.is_empty() {
                std::mem::swap(taken, &mut lane.items);
            } else {
                taken.append(&mut lane.items);
            }
            lane.bytes = 0;
            workers.append(&mut lane.waiting);
        }
        self.held = Amount::default();
        self.has_oversized = false;
        self.lanes.retain(|lane| lane.workers > 0);
        self.first_lane = self.first_lane.wrapping_add(1);
    }

    fn position(&self, id: LaneId) -> Option<usize> {
        self.lanes.iter().position(|lane| lane.id == id)
    }

    fn quota(&self) -> Amount {
        let lanes = self.lanes.len().max(1);
        Amount {
            items: (self.max.items / lanes).max(LANE_ITEMS_MIN),
            bytes: self.max.bytes / lanes,
        }
    }

    fn fill(&mut self, at: usize, batch: &mut Batch<D>) -> bool {
        let quota = self.quota();
        let lane = &mut self.lanes[at];
        let all = batch.amount();
        if lane.held().has_capacity_for(all, quota) && self.held.has_capacity_for(all, self.max) {
            batch.append_to(&mut lane.items);
            lane.bytes += all.bytes;
            self.held.add(all);
            return all.items > 0;
        }
        let mut moved = false;
        while let Some(bytes) = batch.first_bytes() {
            let one = Amount { items: 1, bytes };
            // An empty lane accepts an item of any size. Otherwise an item larger than the lane's
            // quota could never be queued.
            let by_lane = lane.items.is_empty() || lane.held().has_capacity_for(one, quota);
            if !by_lane || self.held.items >= self.max.items {
                break;
            }
            if self.held.has_capacity_for(one, self.max) {
                self.held.add(one);
            } else if lane.items.is_empty() && !self.has_oversized {
                // Let one item at a time exceed the byte limit, or a large item might never fit.
                self.has_oversized = true;
                self.held.items += 1;
            } else {
                break;
            }
            lane.items.extend(batch.pop());
            lane.bytes += bytes;
            moved = true;
        }
        moved
    }
}

/// One worker's end of the queue.
pub(super) struct LaneGuard<D> {
    queue: Arc<Queue<D>>,
    id: LaneId,
}

impl<D> LaneGuard<D> {
    /// Returns how many more items this producer may queue. Returns 1 even if the queue is full.
    pub(super) fn capacity(&self) -> usize {
        let state = self.queue.0.lock();
        let of_lane = state.position(self.id).map_or(0, |at| {
            let held = state.lanes[at].items.len();
            state.quota().items.saturating_sub(held)
        });
        let of_all = state.max.items.saturating_sub(state.held.items);
        of_lane.min(of_all).max(1)
    }

    /// Ready once the receiver has taken all items of this lane.
    pub(super) fn poll_taken(&self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.queue.0.lock();
        let Some(lane) = state
            .lanes
            .iter_mut()
            .find(|lane| lane.id == self.id && !lane.items.is_empty())
        else {
            return Poll::Ready(());
        };
        lane.wait(cx.waker());
        Poll::Pending
    }

    /// Moves items from `batch` into this producer's queue as they fit. Ready once all have moved.
    pub(super) fn poll_push(&self, batch: &mut Batch<D>, cx: &Context<'_>) -> Poll<()> {
        let (receiver, done) = {
            let mut state = self.queue.0.lock();
            let Some(at) = state.position(self.id) else {
                return Poll::Ready(());
            };
            let moved = state.gap.is_none() && state.fill(at, batch);
            if moved {
                state.backlog.queued_at.get_or_insert_with(Instant::now);
            }
            let done = batch.is_empty();
            if !done {
                state.lanes[at].wait(cx.waker());
            }
            (if moved { state.receiver.take() } else { None }, done)
        };
        if let Some(receiver) = receiver {
            receiver.wake();
        }
        if done { Poll::Ready(()) } else { Poll::Pending }
    }
}

impl<D> Lane<D> {
    fn held(&self) -> Amount {
        Amount {
            items: self.items.len(),
            bytes: self.bytes,
        }
    }

    fn wait(&mut self, waker: &Waker) {
        if !self.waiting.iter().any(|known| known.will_wake(waker)) {
            self.waiting.push(waker.clone());
        }
    }
}

impl<D> Drop for LaneGuard<D> {
    fn drop(&mut self) {
        let mut state = self.queue.0.lock();
        if let Some(at) = state.position(self.id) {
            let lane = &mut state.lanes[at];
            lane.workers -= 1;
            if lane.workers == 0 && lane.items.is_empty() {
                state.lanes.remove(at);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, futures::task::noop_waker_ref, iroh::SecretKey};

    fn peer(n: u32) -> PeerId {
        let mut secret = [7; 32];
        secret[..4].copy_from_slice(&n.to_le_bytes());
        SecretKey::from_bytes(&secret).public()
    }

    fn take(queue: &Queue<u32>) -> VecDeque<u32> {
        let mut taken = VecDeque::new();
        assert!(queue.poll_take(&mut taken, None).is_ready());
        taken
    }

    fn push(
        lane: &LaneGuard<u32>,
        items: impl IntoIterator<Item = u32>,
        bytes: usize,
    ) -> Batch<u32> {
        let mut batch = Batch::default();
        items.into_iter().for_each(|item| batch.push(item, bytes));
        let _ = lane.poll_push(&mut batch, &Context::from_waker(noop_waker_ref()));
        batch
    }

    #[test]
    fn lane_is_bounded_but_accepts_one_item_of_any_size() {
        let queue = Arc::new(Queue::new(40, 200));
        let lane = queue.lane(peer(0));
        assert_eq!(
            push(&lane, 0..50, 1).len(),
            30,
            "20 of 50 fit: half of the limit"
        );
        let mut taken = VecDeque::new();
        assert!(queue.poll_take(&mut taken, None).is_ready());
        assert_eq!(taken, (0..20).collect::<VecDeque<_>>());
        assert!(push(&lane, [1], 1_000).is_empty(), "any first item fits");
        assert_eq!(push(&lane, [2], 1).len(), 1, "the lane is now full");
    }

    #[test]
    fn full_lane_does_not_block_other_lanes() {
        let queue = Arc::new(Queue::new(64, 1 << 20));
        let (first, second) = (queue.lane(peer(0)), queue.lane(peer(1)));
        assert!(!push(&first, 0..100, 1).is_empty());
        assert!(push(&second, 100..108, 1).is_empty());
        let mut taken = VecDeque::new();
        assert!(queue.poll_take(&mut taken, None).is_ready());
        assert!(taken.contains(&0) && taken.contains(&107));
    }

    #[test]
    fn closed_queue_drains_items_of_ended_workers() {
        let queue = Arc::new(Queue::new(64, 1 << 20));
        let lane = queue.lane(peer(0));
        assert!(push(&lane, [7], 1).is_empty());
        drop(lane);
        queue.close();
        let mut taken = VecDeque::new();
        assert_eq!(queue.poll_take(&mut taken, None), Poll::Ready(Some(())));
        assert_eq!(taken.pop_front(), Some(7));
        assert_eq!(queue.poll_take(&mut taken, None), Poll::Ready(None));
    }

    // Guarantees: N1
    #[test]
    fn items_of_ended_workers_count_against_the_limits() {
        let queue = Arc::new(Queue::new(40, 200));
        let mut held = 0;
        for n in 0..1_000 {
            // New and reconnecting producers each try to push one item.
            let bytes = if n % 2 == 0 { 1_000 } else { 30 };
            held += usize::from(push(&queue.lane(peer(n % 700)), [n], bytes).is_empty());
        }
        assert_eq!(held, 4, "three that fit in 100 bytes, and one of any size");
        assert_eq!(take(&queue).len(), held);
        held = 0;
        for n in 0..1_000 {
            held += usize::from(push(&queue.lane(peer(n)), [n], 0).is_empty());
        }
        assert_eq!(held, 20, "half of the limit");
        assert_eq!(take(&queue).len(), held);
        assert!(queue.0.lock().lanes.is_empty());
    }

    // Guarantees: S1
    #[test]
    fn reconnected_producer_keeps_item_order() {
        let queue = Arc::new(Queue::new(64, 1 << 20));
        for _ in 0..3 {
            for item in 0..5 {
                assert!(push(&queue.lane(peer(0)), [item], 1).is_empty());
            }
            assert_eq!(take(&queue), (0..5).collect::<VecDeque<_>>());
        }
    }

    #[test]
    fn large_and_small_items_do_not_starve_each_other() {
        let queue = Arc::new(Queue::new(40, 200));
        let lanes = [0, 1, 2].map(|n| queue.lane(peer(n)));
        for turn in 0..10 {
            let small = push(&lanes[1], 0..50, 30);
            let large = [push(&lanes[0], [100], 1_000), push(&lanes[2], [100], 1_000)];
            assert_eq!(small.len(), 49, "the lane's quota is 33 bytes");
            assert_eq!(large.map(|batch| batch.len()), [0, 1], "one at a time");
            let mut taken = VecDeque::new();
            assert!(queue.poll_take(&mut taken, None).is_ready(), "{turn}");
            taken.make_contiguous().sort_unstable();
            assert_eq!(taken, [0, 100]);
        }
    }

    #[test]
    fn lane_capacity_shrinks_with_queued_items() {
        let queue = Arc::new(Queue::new(40, 200));
        let (first, second) = (queue.lane(peer(0)), queue.lane(peer(1)));
        assert_eq!((first.capacity(), second.capacity()), (10, 10));
        assert!(push(&first, 0..9, 1).is_empty());
        assert_eq!((first.capacity(), second.capacity()), (1, 10));
        assert!(push(&first, [9], 1).is_empty());
        assert_eq!(first.capacity(), 1, "the capacity is at least one");
    }
}
