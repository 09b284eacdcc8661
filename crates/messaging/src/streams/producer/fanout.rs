//! The queue between a producer and its subscriptions.
//!
//! Each item is encoded once, into a shared ring of chunks in which every unfiltered subscription
//! has a cursor. A chunk is freed when all cursors have passed it. Filtered and history items go
//! into per-subscription queues that reference the same bytes.
//!
//! A lossless queue retains sent items until they are confirmed, so that a consumer can reconnect
//! ([`Fanout::resume`]). A new queue also keeps every item until [`Fanout::release_first`], so that
//! consumers that are still connecting can start at the first item ([`Fanout::begin_at_first`]).
//!
//! The queue is bounded in items and bytes. `super::eviction` decides which consumers are too slow.

mod first_items;
mod progress;
mod resuming;
mod source;

use {
    crate::streams::frame,
    bytes::{Bytes, BytesMut},
    core::task::Waker,
    mosaik_peers::transport::close::Reason,
    resuming::Unconfirmed,
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
    },
};
pub(super) use {
    progress::{Progress, WriterState},
    source::FrameSource,
};

/// Items are appended to a chunk until it reaches this size. A larger item gets its own chunk.
const CHUNK_BYTES: usize = 64 << 10;
/// The minimum for the limit on how many bytes a consumer may leave unconfirmed. To avoid
/// throttling a healthy consumer, it is larger than both the data in flight on a connection
/// and the data sent between two of the consumer's confirmations.
const UNCONFIRMED_BYTES_MIN: usize = 2 << 20;
/// Frames at least this long become chunks without being copied.
pub(super) const LARGE_FRAME_BYTES: usize = 4 << 10;

/// Identifies a subscription within its producer. A producer never reuses an id.
pub(crate) type SubscriptionId = u64;

#[derive(Debug)]
struct Chunk {
    bytes: Bytes,
    /// Size in bytes, excluding framing.
    payload: usize,
    first: u64,
    items: u64,
    /// The number of subscriptions that still need this chunk. While the queue keeps items for
    /// consumers that have yet to subscribe, those consumers together count as one more.
    pending: usize,
}

impl Chunk {
    const fn end(&self) -> u64 {
        self.first + self.items
    }
}

#[derive(Debug, Default)]
struct Subscription {
    /// Offset of the next item in the ring. Unused by filtered subscriptions.
    cursor: u64,
    /// Frames for this subscription only: items that passed its filter, and replayed past items.
    own: VecDeque<Bytes>,
    own_bytes: usize,
    /// Whether the subscription has a filter. If so, it reads from `own`, not the shared queue.
    is_filtered: bool,
    /// Whether the consumer shares its items with others. If so, its pool's queue can block
    /// senders, but its own queue cannot.
    is_worker: bool,
    /// How many items had been pushed to the shared queue when this subscription began.
    joined: u64,
    /// The number of frames ever added to this subscription's private queue, `own`.
    own_offered: u64,
    waker: Option<Waker>,
    disconnect: Option<Reason>,
    /// The total size in bytes of the batches that were completely written to the consumer.
    passed_bytes: u64,
    writer_state: Arc<WriterState>,
    in_flight: Option<Batch>,
    unconfirmed: Unconfirmed,
    /// Whether a task is sending to the consumer. If not, the subscription waits to be resumed.
    served: bool,
}

impl Subscription {
    const fn offered(&self, head: u64) -> u64 {
        let shared = if self.is_filtered {
            0
        } else {
            head - self.joined
        };
        self.own_offered + shared
    }

    /// Returns the number of items that the consumer has not confirmed.
    const fn outstanding(&self, head: u64) -> u64 {
        self.offered(head)
            .saturating_sub(self.unconfirmed.confirmed)
    }

    /// If the writer is parked, moves its waker to `wake`, and lowers the count of `parked` writers.
    fn unpark(&mut self, parked: &mut usize, wake: &mut Vec<Waker>) {
        if let Some(waker) = self.waker.take() {
            *parked -= 1;
            wake.push(waker);
        }
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Capacity {
    pub(super) items: usize,
    pub(super) bytes: usize,
}

impl Capacity {
    const fn accepts_more(self, items: usize, bytes: usize) -> bool {
        items == 0 || (items < self.items && bytes < self.bytes)
    }

    /// Returns how many bytes a consumer may leave unconfirmed. A single large item may exceed
    /// this limit.
    fn unconfirmed_bytes(self) -> usize {
        // With a long round trip, one lost confirmation would stall a smaller window for that long.
        self.bytes.saturating_mul(2).max(UNCONFIRMED_BYTES_MIN)
    }
}

/// A producer's queue, kept in a mutex. Methods collect wakers in their `wake` argument, and the
/// caller wakes them after releasing the mutex.
#[derive(Debug, Default)]
pub(super) struct Fanout {
    capacity: Capacity,
    /// Whether the queue is lossless, retaining sent items until they are confirmed.
    is_lossless: bool,
    ring: VecDeque<Chunk>,
    ring_bytes: usize,
    open: BytesMut,
    open_items: u64,
    /// Size in bytes, excluding framing, of the items in `open`, the chunk still being filled.
    open_payload: usize,
    /// Whether every item is still kept, so that consumers about to subscribe miss nothing.
    holds_first: bool,
    /// Whether a full queue may drop the items that it keeps for consumers about to subscribe.
    may_release_first: bool,
    /// The number of items ever pushed to the shared queue, and so the offset of the next one.
    head: u64,
    next_id: SubscriptionId,
    subscriptions: BTreeMap<SubscriptionId, Subscription>,
    unfiltered: usize,
    /// The number of writers that have registered a waker.
    parked: usize,
    /// Whether a sender found the queue full since the last check for slow consumers.
    refused: bool,
    has_full_pool: bool,
    closed: bool,
}

impl Fanout {
    /// Creates a queue that retains all items until [`Fanout::release_first`].
    pub(super) fn new(capacity: Capacity, is_lossless: bool) -> Self {
        Self {
            capacity,
            is_lossless,
            holds_first: true,
            next_id: 1,
            ..Self::default()
        }
    }

    fn ring_start(&self) -> u64 {
        self.ring
            .front()
            .map_or(self.head - self.open_items, |chunk| chunk.first)
    }

    /// Like [`Fanout::has_capacity`], but if the queue is full, also records that a sender was
    /// refused, which the check for slow consumers relies on.
    pub(super) fn check_capacity(&mut self) -> bool {
        let mut has_capacity = self.has_capacity();
        if !has_capacity && self.may_release_first && self.holds_first {
            self.release_first();
            has_capacity = self.has_capacity();
        }
        self.refused |= !has_capacity;
        has_capacity
    }

    pub(super) fn has_capacity(&self) -> bool {
        let shared = (self.head - self.ring_start()) as usize;
        !self.has_full_pool
            && self
                .capacity
                .accepts_more(shared, self.ring_bytes + self.open.len())
            && (self.unfiltered == self.subscriptions.len()
                || self.subscriptions.values().all(|one| {
                    one.is_worker || self.capacity.accepts_more(one.own.len(), one.own_bytes)
                }))
    }

    /// Returns how many readers need a new chunk: one per unfiltered subscription, and one more
    /// while items are kept for consumers that have yet to subscribe.
    fn reader_count(&self) -> usize {
        self.unfiltered + usize::from(self.holds_first)
    }

    /// Queues a frame for all unfiltered subscriptions. Large frames are shared instead of copied.
    pub(super) fn push(&mut self, frame: &mut FrameSource<'_>, wake: &mut Vec<Waker>) {
        if self.reader_count() == 0 {
            // Nobody needs the item, but advance the offset anyway, so that a consumer that
            // reconnects can learn how many items it missed.
            self.head += 1;
            return;
        }
        if frame.len() >= LARGE_FRAME_BYTES {
            self.seal();
            let bytes = frame.shared();
            self.add_chunk(bytes, frame.payload, 1);
            self.head += 1;
        } else {
            if self.open.capacity() - self.open.len() < frame.len() {
                // Otherwise growing the buffer would copy all of its items.
                self.seal();
                self.open.reserve(
                    CHUNK_BYTES
                        .min(self.capacity.items.saturating_mul(frame.len()))
                        .max(frame.len()),
                );
            }
            self.open.extend_from_slice(frame.bytes());
            self.open_payload += frame.payload;
            self.open_items += 1;
            self.head += 1;
            let enough = (self.capacity.items / 4).max(1) as u64;
            if self.open.len() >= CHUNK_BYTES || self.open_items >= enough {
                self.seal();
            }
        }
        if self.parked > 0 {
            self.wake_unfiltered(wake);
        }
    }

    fn wake_unfiltered(&mut self, wake: &mut Vec<Waker>) {
        for subscription in self
            .subscriptions
            .values_mut()
            .filter(|one| !one.is_filtered)
        {
            subscription.unpark(&mut self.parked, wake);
        }
    }

    /// Offers a frame to one filtered subscription.
    pub(super) fn push_selected(
        &mut self,
        id: SubscriptionId,
        frame: Bytes,
        wake: &mut Vec<Waker>,
    ) {
        if let Some(subscription) = self.subscriptions.get_mut(&id) {
            subscription.own_offered += 1;
            subscription.own_bytes += frame.len();
            subscription.own.push_back(frame);
            subscription.unpark(&mut self.parked, wake);
        }
    }

    fn seal(&mut self) {
        if self.open_items > 0 {
            let bytes = self.open.split().freeze();
            let items = std::mem::take(&mut self.open_items);
            let payload = std::mem::take(&mut self.open_payload);
            self.head -= items;
            self.add_chunk(bytes, payload, items);
            self.head += items;
        }
    }

    fn add_chunk(&mut self, bytes: Bytes, payload: usize, items: u64) {
        self.ring_bytes += bytes.len();
        self.ring.push_back(Chunk {
            bytes,
            payload,
            first: self.head,
            items,
            pending: self.reader_count(),
        });
    }

    /// Adds a subscription that gets `history` first, then what is pushed from now on.
    pub(super) fn subscribe(
        &mut self,
        is_filtered: bool,
        history: VecDeque<Bytes>,
    ) -> (SubscriptionId, Arc<WriterState>) {
        self.seal();
        self.unfiltered += usize::from(!is_filtered);
        self.add(self.head, is_filtered, history)
    }

    /// Adds a subscription that reads the frames in `own`, and then the ring from `cursor`.
    fn add(
        &mut self,
        cursor: u64,
        is_filtered: bool,
        own: VecDeque<Bytes>,
    ) -> (SubscriptionId, Arc<WriterState>) {
        let id = self.next_id;
        self.next_id += 1;
        let subscription = Subscription {
            cursor,
            joined: cursor,
            own_offered: own.len() as u64,
            own_bytes: own.iter().map(Bytes::len).sum(),
            own,
            is_filtered,
            served: true,
            ..Subscription::default()
        };
        let writer_state = Arc::clone(&subscription.writer_state);
        self.subscriptions.insert(id, subscription);
        (id, writer_state)
    }

    pub(super) fn subscribe_worker(&mut self) -> (SubscriptionId, Arc<WriterState>) {
        let (id, writer_state) = self.subscribe(true, VecDeque::new());
        self.subscriptions
            .entry(id)
            .and_modify(|one| one.is_worker = true);
        (id, writer_state)
    }

    /// Records whether any pool of workers is full, given the number and size of each pool's items.
    pub(super) fn set_pools(&mut self, mut pools: impl Iterator<Item = (usize, usize)>) {
        self.has_full_pool = pools.any(|(items, bytes)| !self.capacity.accepts_more(items, bytes));
    }

    /// Removes a subscription; returns how many items were ever offered to it.
    pub(super) fn unsubscribe(&mut self, id: SubscriptionId) -> Option<u64> {
        self.seal();
        let subscription = self.subscriptions.remove(&id)?;
        self.parked -= usize::from(subscription.waker.is_some());
        let offered = subscription.offered(self.head);
        if !subscription.is_filtered {
            self.unfiltered -= 1;
            self.release_range(subscription.cursor, self.head);
        }
        Some(offered)
    }

    /// Records that one reader is done with items `from..to`, and frees chunks that nobody needs.
    fn release_range(&mut self, from: u64, to: u64) {
        let at = self.ring.partition_point(|chunk| chunk.first < from);
        for chunk in self
            .ring
            .iter_mut()
            .skip(at)
            .take_while(|chunk| chunk.end() <= to)
        {
            chunk.pending -= 1;
        }
        while let Some(chunk) = self.ring.pop_front_if(|chunk| chunk.pending == 0) {
            self.ring_bytes -= chunk.bytes.len();
        }
    }

    /// Collects a subscription's unsent frames: at least one, and up to about `max_bytes`. They
    /// stay queued until the caller reports them as written with [`Fanout::taken`].
    pub(super) fn collect(
        &mut self,
        id: SubscriptionId,
        max_bytes: usize,
        out: &mut Vec<Bytes>,
    ) -> Batch {
        let batch = self.next_batch(id, max_bytes, out);
        if let Some(one) = self.subscriptions.get_mut(&id) {
            one.in_flight = Some(batch);
        }
        batch
    }

    fn next_batch(&mut self, id: SubscriptionId, max_bytes: usize, out: &mut Vec<Bytes>) -> Batch {
        let mut batch = Batch::default();
        let Some(subscription) = self.subscriptions.get(&id) else {
            return batch;
        };
        batch.upto = subscription.cursor;
        for frame in &subscription.own {
            if batch.bytes >= max_bytes {
                return batch;
            }
            batch.bytes += frame.len();
            batch.payload += frame.len() - frame::prefix_len(frame);
            batch.own += 1;
            out.push(frame.clone());
        }
        if subscription.is_filtered {
            return batch;
        }
        if self
            .ring
            .back()
            .is_none_or(|chunk| chunk.end() <= batch.upto)
        {
            self.seal();
        }
        let from = batch.upto;
        let at = self.ring.partition_point(|chunk| chunk.first < from);
        for chunk in self.ring.iter().skip(at) {
            if batch.bytes >= max_bytes {
                break;
            }
            batch.bytes += chunk.bytes.len();
            batch.payload += chunk.payload;
            batch.upto = chunk.end();
            out.push(chunk.bytes.clone());
        }
        batch.shared = batch.upto - from;
        batch
    }

    /// Returns a subscription's unsent bytes.
    pub(super) fn waiting_bytes(&self, id: SubscriptionId) -> usize {
        let Some(subscription) = self.subscriptions.get(&id) else {
            return 0;
        };
        if subscription.is_filtered {
            return subscription.own_bytes;
        }
        let at = self
            .ring
            .partition_point(|chunk| chunk.first < subscription.cursor);
        let sealed: usize = self
            .ring
            .iter()
            .skip(at)
            .map(|chunk| chunk.bytes.len())
            .sum();
        subscription.own_bytes + sealed + self.open.len()
    }

    /// Records that a collected batch has been written.
    pub(super) fn taken(&mut self, id: SubscriptionId, batch: &Batch) {
        let Some(subscription) = self.subscriptions.get_mut(&id) else {
            return;
        };
        subscription.in_flight = None;
        subscription.passed_bytes += batch.bytes as u64;
        subscription.unconfirmed.sent += batch.items();
        for frame in subscription.own.drain(..batch.own) {
            subscription.own_bytes -= frame.len();
            if self.is_lossless {
                subscription.unconfirmed.keep(frame, 1);
            }
        }
        if batch.shared > 0 {
            let from = subscription.cursor;
            if self.is_lossless {
                let at = self.ring.partition_point(|chunk| chunk.first < from);
                let sent = self.ring.iter().skip(at);
                for chunk in sent.take_while(|chunk| chunk.end() <= batch.upto) {
                    let unconfirmed = &mut subscription.unconfirmed;
                    unconfirmed.keep(chunk.bytes.clone(), chunk.items);
                }
            }
            subscription.cursor = batch.upto;
            self.release_range(from, batch.upto);
        }
    }

    /// Registers a writer's waker, to be woken by a new item, a disconnect or the queue closing.
    pub(super) fn park(&mut self, id: SubscriptionId, waker: &Waker) {
        if let Some(subscription) = self.subscriptions.get_mut(&id) {
            match &mut subscription.waker {
                Some(known) => known.clone_from(waker),
                none => {
                    self.parked += 1;
                    *none = Some(waker.clone());
                }
            }
        }
    }

    /// Ends a subscription and wakes its writer, which reads `reason` from
    /// [`Fanout::disconnect_reason`].
    pub(super) fn disconnect(&mut self, id: SubscriptionId, reason: Reason, wake: &mut Vec<Waker>) {
        if let Some(subscription) = self.subscriptions.get_mut(&id) {
            subscription.disconnect.get_or_insert(reason);
            subscription.unpark(&mut self.parked, wake);
            subscription.writer_state.interrupt.notify_one();
        }
    }

    /// Why a subscription was ended, if it was.
    pub(super) fn disconnect_reason(&self, id: SubscriptionId) -> Option<Reason> {
        self.subscriptions.get(&id)?.disconnect
    }

    pub(super) fn contains(&self, id: SubscriptionId) -> bool {
        self.subscriptions.contains_key(&id)
    }

    /// Closes the queue. Writers drain the remaining items.
    pub(super) fn close(&mut self, wake: &mut Vec<Waker>) {
        self.closed = true;
        self.parked = 0;
        wake.extend(
            self.subscriptions
                .values_mut()
                .filter_map(|one| one.waker.take()),
        );
    }

    pub(super) const fn is_closed(&self) -> bool {
        self.closed
    }

    pub(super) const fn has_unfiltered(&self) -> bool {
        self.unfiltered > 0
    }

    /// Returns the total items offered to unfiltered subscriptions.
    pub(super) const fn head(&self) -> u64 {
        self.head
    }

    /// Returns the total number of items offered to a subscription.
    pub(super) fn offered(&self, id: SubscriptionId) -> Option<u64> {
        let subscription = self.subscriptions.get(&id)?;
        Some(subscription.offered(self.head))
    }

    /// Returns the number of subscriptions, including those waiting for a consumer to reconnect.
    pub(super) fn len(&self) -> usize {
        self.subscriptions.len()
    }

    /// Returns the number of subscriptions, excluding those waiting for a consumer to reconnect.
    pub(super) fn served(&self) -> usize {
        let served = self.subscriptions.values().filter(|one| one.served);
        served.count()
    }

    /// Returns whether a sender found the queue full since the last call.
    pub(super) fn take_refused(&mut self) -> bool {
        std::mem::take(&mut self.refused)
    }
}

/// A range of the queue that a writer is sending.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Batch {
    own: usize,
    shared: u64,
    upto: u64,
    pub(super) bytes: usize,
    /// Size in bytes, excluding framing.
    pub(super) payload: usize,
}

impl Batch {
    pub(super) const fn items(&self) -> u64 {
        self.own as u64 + self.shared
    }
}
