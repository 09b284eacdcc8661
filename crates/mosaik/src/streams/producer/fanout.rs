//! The queue between a producer and its subscriptions.
//!
//! Each item is encoded once, into a shared ring of chunks in which every unfiltered subscription
//! has a cursor. A chunk is freed when all cursors have passed it. Filtered and history items go
//! into per-subscription queues that reference the same bytes.
//!
//! A lossless queue retains sent items until they are confirmed, so that a consumer can reconnect
//! ([`Fanout::resume`]). Until [`Fanout::release_first`], all items are retained for expected
//! consumers ([`Fanout::begin_at_first`]).
//!
//! The queue is bounded in items and bytes. `super::keeper` decides which consumers are too slow.

use {
    crate::{
        streams::frame::{self, Parsed},
        transport::close::Reason,
    },
    bytes::{Bytes, BytesMut},
    core::task::Waker,
    std::{
        collections::{BTreeMap, VecDeque},
        sync::{
            Arc,
            atomic::{AtomicU64, Ordering},
        },
    },
    tokio::sync::Notify,
};

/// A chunk is sealed at this size; larger items are chunks of their own.
const CHUNK_BYTES: usize = 64 << 10;
/// Minimum limit on unconfirmed bytes. It exceeds both the data in flight on a connection and the
/// data between two reports.
const UNCONFIRMED_BYTES_MIN: usize = 2 << 20;
/// Frames at least this long become chunks without being copied.
pub(super) const LARGE_FRAME_BYTES: usize = 4 << 10;

/// Names a subscription within its producer, for the lifetime of the producer.
pub(crate) type SubscriptionId = u64;

#[derive(Debug)]
struct Chunk {
    bytes: Bytes,
    /// Size in bytes, excluding framing.
    payload: usize,
    first: u64,
    items: u64,
    /// Subscriptions that have not passed this chunk, plus one while the first items are retained.
    pending: usize,
}

impl Chunk {
    const fn end(&self) -> u64 {
        self.first + self.items
    }
}

#[derive(Debug)]
struct Subscription {
    /// Offset of the next item in the ring. Unused by filtered subscriptions.
    cursor: u64,
    /// The private queue of filtered or history frames.
    own: VecDeque<Bytes>,
    own_bytes: usize,
    /// Whether the subscription is filtered, and so bypasses the ring.
    selects: bool,
    /// The ring's head when the subscription began.
    joined: u64,
    /// Total frames added to `own`.
    own_offered: u64,
    waker: Option<Waker>,
    cut: Option<Reason>,
    /// Total bytes of completely written batches.
    passed_bytes: u64,
    line: Arc<Line>,
    /// The batch being written.
    handing: Option<Batch>,
    unconfirmed: Unconfirmed,
    /// Whether a writer is attached. If not, the subscription is waiting to be resumed.
    served: bool,
}

/// Tracks a subscription's sent and confirmed items.
#[derive(Debug, Default)]
struct Unconfirmed {
    /// Retained frames and their item counts, oldest first. Empty unless the queue is lossless.
    frames: VecDeque<(Bytes, u64)>,
    bytes: usize,
    /// Items given to the transport.
    given: u64,
    confirmed: u64,
    /// Confirmed items whose frames have been freed.
    gone: u64,
}

impl Unconfirmed {
    fn keep(&mut self, bytes: Bytes, items: u64) {
        self.bytes += bytes.len();
        self.frames.push_back((bytes, items));
    }

    /// Records that the consumer has received `items` items in total.
    fn confirm(&mut self, items: u64) {
        self.confirmed = self.confirmed.max(items.min(self.given));
        while let Some((bytes, items)) = self.frames.front()
            && self.gone + items <= self.confirmed
        {
            self.gone += items;
            self.bytes -= bytes.len();
            self.frames.pop_front();
        }
    }

    /// Returns the unconfirmed frames, one per item.
    fn rest(self) -> VecDeque<Bytes> {
        let mut skip = self.confirmed - self.gone;
        let mut rest = VecDeque::new();
        for (mut bytes, _) in self.frames {
            while let Ok(Parsed::Frame(_, len)) = frame::parse(&bytes, usize::MAX) {
                let item = bytes.split_to(len);
                if skip > 0 {
                    skip -= 1;
                } else {
                    rest.push_back(item);
                }
            }
        }
        rest
    }
}

/// State that a writer shares with the queue outside the queue's lock.
#[derive(Debug, Default)]
pub(super) struct Line {
    /// Wakes the writer out of a write that waits for the peer.
    pub(super) interrupt: Notify,
    written_bytes: AtomicU64,
    reports: AtomicU64,
}

impl Line {
    /// Counts a consumer's report as progress.
    pub(super) fn heard(&self) {
        self.reports.fetch_add(1, Ordering::Relaxed);
    }

    /// A number that changes whenever the consumer takes something.
    pub(super) fn moves(&self) -> u64 {
        let reports = self.reports.load(Ordering::Relaxed);
        reports.wrapping_add(self.written_bytes.load(Ordering::Relaxed))
    }

    /// Counts written bytes as progress, even within an item.
    pub(super) fn wrote(&self, bytes: usize) {
        self.written_bytes
            .fetch_add(bytes as u64, Ordering::Relaxed);
    }
}

impl Subscription {
    /// Returns the total items offered to this subscription, given the ring's `head`.
    const fn offered(&self, head: u64) -> u64 {
        let shared = if self.selects { 0 } else { head - self.joined };
        self.own_offered + shared
    }

    /// Items that its consumer has not confirmed.
    const fn lacks(&self, head: u64) -> u64 {
        self.offered(head)
            .saturating_sub(self.unconfirmed.confirmed)
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Capacity {
    pub(super) items: usize,
    pub(super) bytes: usize,
}

impl Capacity {
    /// Returns the limit on a consumer's unconfirmed bytes, which one item may exceed.
    fn unconfirmed_bytes(self) -> usize {
        self.bytes.max(UNCONFIRMED_BYTES_MIN)
    }
}

/// The queue. Callers hold it in a mutex; wakers it returns are woken outside of it.
#[derive(Debug)]
pub(super) struct Fanout {
    capacity: Capacity,
    /// Whether the queue is lossless, retaining sent items until they are confirmed.
    keeps: bool,
    ring: VecDeque<Chunk>,
    ring_bytes: usize,
    open: BytesMut,
    open_items: u64,
    /// Size of the open chunk in bytes, excluding framing.
    open_payload: usize,
    /// Whether all items are still retained for expected consumers.
    holds_first: bool,
    /// Whether those items are released as soon as the queue is full.
    first_gives_way: bool,
    /// Items ever offered to the ring's subscriptions.
    head: u64,
    next_id: SubscriptionId,
    subscriptions: BTreeMap<SubscriptionId, Subscription>,
    /// Number of unfiltered subscriptions.
    sharing: usize,
    /// Number of filtered subscriptions.
    selecting: usize,
    /// Subscriptions whose writers may wait for an item.
    parked: usize,
    /// Whether a sender found the queue full since the keeper's last check.
    refused: bool,
    closed: bool,
}

/// A snapshot of a subscription's progress, for detecting slow consumers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Standing {
    pub(super) id: SubscriptionId,
    /// Number of items not yet completely written.
    pub(super) lag: usize,
    /// The size of those items.
    pub(super) lag_bytes: usize,
    /// The part of `lag_bytes` that is already written.
    pub(super) part_bytes: usize,
    /// Changes whenever the consumer makes progress, even within an item.
    pub(super) moves: u64,
}

impl Fanout {
    /// Creates a queue that retains all items until [`Fanout::release_first`].
    pub(super) fn new(capacity: Capacity, keeps: bool) -> Self {
        Self {
            capacity,
            keeps,
            ring: VecDeque::new(),
            ring_bytes: 0,
            open: BytesMut::new(),
            open_items: 0,
            open_payload: 0,
            holds_first: true,
            first_gives_way: false,
            head: 0,
            next_id: 1,
            subscriptions: BTreeMap::new(),
            sharing: 0,
            selecting: 0,
            parked: 0,
            refused: false,
            closed: false,
        }
    }

    fn ring_start(&self) -> u64 {
        self.ring
            .front()
            .map_or(self.head - self.open_items, |chunk| chunk.first)
    }

    /// Like [`Fanout::room`], but records a full queue for the keeper.
    pub(super) fn has_room(&mut self) -> bool {
        let mut room = self.room();
        if !room && self.first_gives_way && self.holds_first {
            self.release_first();
            room = self.room();
        }
        self.refused |= !room;
        room
    }

    /// Whether one more item may be pushed.
    pub(super) fn room(&self) -> bool {
        let shared = (self.head - self.ring_start()) as usize;
        let fits = |items: usize, bytes: usize| {
            items == 0 || (items < self.capacity.items && bytes < self.capacity.bytes)
        };
        fits(shared, self.ring_bytes + self.open.len())
            && (self.selecting == 0
                || self
                    .subscriptions
                    .values()
                    .all(|one| fits(one.own.len(), one.own_bytes)))
    }

    /// Whether every subscription's consumer has confirmed everything.
    pub(super) fn is_confirmed(&self) -> bool {
        self.subscriptions
            .values()
            .all(|one| one.lacks(self.head) == 0)
    }

    /// Returns the initial `pending` count of a new chunk.
    fn followers(&self) -> usize {
        self.sharing + usize::from(self.holds_first)
    }

    pub(super) const fn holds_first(&self) -> bool {
        self.holds_first
    }

    /// Returns whether the first items must be retained even if the queue is full.
    pub(super) const fn awaits_first(&self) -> bool {
        self.holds_first && !self.first_gives_way
    }

    /// Stops retaining items for consumers that have not subscribed yet.
    pub(super) fn release_first(&mut self) {
        if self.holds_first {
            self.seal();
            self.holds_first = false;
            self.pass(0, self.head);
        }
    }

    /// Allows the first items to be released as soon as the queue is full.
    pub(super) const fn let_first_give_way(&mut self) {
        self.first_gives_way = true;
    }

    /// Rewinds an unstarted subscription to the first item, applying `select` if it is filtered.
    /// Returns `false` if the first items are no longer retained.
    pub(super) fn begin_at_first(
        &mut self,
        id: SubscriptionId,
        mut select: impl FnMut(&[u8]) -> bool,
    ) -> bool {
        self.seal();
        let Some(one) = self.subscriptions.get_mut(&id).filter(|_| self.holds_first) else {
            return false;
        };
        one.own.clear();
        if one.selects {
            for chunk in &self.ring {
                let mut bytes = chunk.bytes.clone();
                while let Ok(Parsed::Frame(_, len)) = frame::parse(&bytes, usize::MAX) {
                    let item = bytes.split_to(len);
                    if select(&item) {
                        one.own.push_back(item);
                    }
                }
            }
        } else {
            let joined = std::mem::take(&mut one.cursor);
            one.joined = 0;
            for chunk in self
                .ring
                .iter_mut()
                .take_while(|chunk| chunk.first < joined)
            {
                chunk.pending += 1;
            }
        }
        one.own_offered = one.own.len() as u64;
        one.own_bytes = one.own.iter().map(Bytes::len).sum();
        true
    }

    /// Offers a frame to all unfiltered subscriptions. Only small frames are copied.
    pub(super) fn push(&mut self, frame: &mut FrameSource<'_>, wake: &mut Vec<Waker>) {
        if self.followers() == 0 {
            // Count the item anyway, so that returning consumers learn how many they missed.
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
                self.open.reserve(
                    CHUNK_BYTES
                        .min(self.capacity.items * frame.len())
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
            self.wake_sharing(wake);
        }
    }

    fn wake_sharing(&mut self, wake: &mut Vec<Waker>) {
        for subscription in self.subscriptions.values_mut().filter(|one| !one.selects) {
            if let Some(waker) = subscription.waker.take() {
                self.parked -= 1;
                wake.push(waker);
            }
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
            if let Some(waker) = subscription.waker.take() {
                self.parked -= 1;
                wake.push(waker);
            }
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
            pending: self.followers(),
        });
    }

    /// Adds a subscription that gets `history` first, then what is pushed from now on.
    pub(super) fn subscribe(
        &mut self,
        selects: bool,
        history: VecDeque<Bytes>,
    ) -> (SubscriptionId, Arc<Line>) {
        self.seal();
        let id = self.next_id;
        self.next_id += 1;
        let line = Arc::<Line>::default();
        if selects {
            self.selecting += 1;
        } else {
            self.sharing += 1;
        }
        let subscription = Subscription {
            cursor: self.head,
            joined: self.head,
            own_offered: history.len() as u64,
            own_bytes: history.iter().map(Bytes::len).sum(),
            own: history,
            selects,
            waker: None,
            cut: None,
            passed_bytes: 0,
            line: Arc::clone(&line),
            handing: None,
            unconfirmed: Unconfirmed::default(),
            served: true,
        };
        self.subscriptions.insert(id, subscription);
        (id, line)
    }

    /// Detaches a subscription's writer. Returns whether the subscription is retained for resuming.
    pub(super) fn detach(&mut self, id: SubscriptionId) -> bool {
        let handing = self.subscriptions.get_mut(&id).and_then(|one| {
            one.served = false;
            one.handing.take()
        });
        // Part of the batch in progress may have arrived.
        if let Some(batch) = handing {
            self.taken(id, &batch);
        }
        self.keeps && self.subscriptions.contains_key(&id)
    }

    /// Resumes a subscription under a new id, first resending the items that did not arrive. The
    /// old subscription is removed, which stops its writer.
    pub(super) fn resume(
        &mut self,
        old: SubscriptionId,
        received: u64,
        wake: &mut Vec<Waker>,
    ) -> Option<(SubscriptionId, Arc<Line>)> {
        if !self.keeps || !self.detach(old) {
            return None;
        }
        let mut one = self.subscriptions.remove(&old)?;
        if let Some(waker) = one.waker.take() {
            self.parked -= 1;
            wake.push(waker);
        }
        one.line.interrupt.notify_one();
        one.unconfirmed.confirm(received);
        let mut own = std::mem::take(&mut one.unconfirmed).rest();
        own.append(&mut one.own);
        let line = Arc::<Line>::default();
        let id = self.next_id;
        self.next_id += 1;
        let continued = Subscription {
            cursor: one.cursor,
            joined: one.cursor,
            own_offered: own.len() as u64,
            own_bytes: own.iter().map(Bytes::len).sum(),
            own,
            selects: one.selects,
            waker: None,
            cut: None,
            passed_bytes: 0,
            line: Arc::clone(&line),
            handing: None,
            unconfirmed: Unconfirmed::default(),
            served: true,
        };
        self.subscriptions.insert(id, continued);
        Some((id, line))
    }

    /// Records a consumer's confirmed item count, and returns whether it has every item.
    pub(super) fn confirm(
        &mut self,
        id: SubscriptionId,
        items: u64,
        wake: &mut Vec<Waker>,
    ) -> bool {
        let head = self.head;
        let Some(one) = self.subscriptions.get_mut(&id) else {
            return false;
        };
        let was_full = one.unconfirmed.bytes >= self.capacity.unconfirmed_bytes();
        one.unconfirmed.confirm(items);
        if was_full && let Some(waker) = one.waker.take() {
            self.parked -= 1;
            wake.push(waker);
        }
        one.lacks(head) == 0
    }

    /// Returns whether a subscription has reached its limit on unconfirmed bytes.
    pub(super) fn awaits_confirmation(&self, id: SubscriptionId) -> bool {
        let one = self.subscriptions.get(&id);
        one.is_some_and(|one| one.unconfirmed.bytes >= self.capacity.unconfirmed_bytes())
    }

    /// Items that a subscription's consumer has not confirmed.
    pub(super) fn lacks(&self, id: SubscriptionId) -> u64 {
        let one = self.subscriptions.get(&id);
        one.map_or(0, |one| one.lacks(self.head))
    }

    /// Removes a subscription; returns how many items were ever offered to it.
    pub(super) fn unsubscribe(&mut self, id: SubscriptionId) -> Option<u64> {
        self.seal();
        let subscription = self.subscriptions.remove(&id)?;
        self.parked -= usize::from(subscription.waker.is_some());
        let offered = subscription.offered(self.head);
        if subscription.selects {
            self.selecting -= 1;
        } else {
            self.sharing -= 1;
            self.pass(subscription.cursor, self.head);
        }
        Some(offered)
    }

    /// Marks the chunks between two cursors as passed by one subscription, and drops those that
    /// all have passed.
    fn pass(&mut self, from: u64, to: u64) {
        let at = self.ring.partition_point(|chunk| chunk.first < from);
        for chunk in self
            .ring
            .iter_mut()
            .skip(at)
            .take_while(|chunk| chunk.end() <= to)
        {
            chunk.pending -= 1;
        }
        while self.ring.front().is_some_and(|chunk| chunk.pending == 0) {
            if let Some(chunk) = self.ring.pop_front() {
                self.ring_bytes -= chunk.bytes.len();
            }
        }
    }

    /// Collects unsent frames: at least one, and up to about `max_bytes`. The cursor advances only
    /// in [`Fanout::taken`].
    pub(super) fn collect(
        &mut self,
        id: SubscriptionId,
        max_bytes: usize,
        out: &mut Vec<Bytes>,
    ) -> Batch {
        let batch = self.next_batch(id, max_bytes, out);
        if let Some(one) = self.subscriptions.get_mut(&id) {
            one.handing = Some(batch);
        }
        batch
    }

    fn next_batch(&mut self, id: SubscriptionId, max_bytes: usize, out: &mut Vec<Bytes>) -> Batch {
        let mut batch = Batch::default();
        {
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
            if subscription.selects {
                return batch;
            }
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
        if subscription.selects {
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
        subscription.handing = None;
        subscription.passed_bytes += batch.bytes as u64;
        subscription.unconfirmed.given += batch.items();
        for frame in subscription.own.drain(..batch.own) {
            subscription.own_bytes -= frame.len();
            if self.keeps {
                subscription.unconfirmed.keep(frame, 1);
            }
        }
        if batch.shared > 0 {
            let from = subscription.cursor;
            if self.keeps {
                let at = self.ring.partition_point(|chunk| chunk.first < from);
                let given = self.ring.iter().skip(at);
                for chunk in given.take_while(|chunk| chunk.end() <= batch.upto) {
                    let unconfirmed = &mut subscription.unconfirmed;
                    unconfirmed.keep(chunk.bytes.clone(), chunk.items);
                }
            }
            subscription.cursor = batch.upto;
            self.pass(from, batch.upto);
        }
    }

    /// Registers the waker of a subscription's writer, woken at the next item, cut or close.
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

    /// Ends a subscription for a reason; its writer finds it in [`Fanout::cut_reason`].
    pub(super) fn cut(&mut self, id: SubscriptionId, reason: Reason, wake: &mut Vec<Waker>) {
        if let Some(subscription) = self.subscriptions.get_mut(&id) {
            subscription.cut.get_or_insert(reason);
            if let Some(waker) = subscription.waker.take() {
                self.parked -= 1;
                wake.push(waker);
            }
            subscription.line.interrupt.notify_one();
        }
    }

    /// Why a subscription was ended, if it was.
    pub(super) fn cut_reason(&self, id: SubscriptionId) -> Option<Reason> {
        self.subscriptions.get(&id)?.cut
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

    /// Returns whether there is an unfiltered subscription.
    pub(super) const fn has_sharing(&self) -> bool {
        self.sharing > 0
    }

    /// Returns the total items offered to unfiltered subscriptions.
    pub(super) const fn head(&self) -> u64 {
        self.head
    }

    /// Items a subscription was ever offered.
    pub(super) fn offered(&self, id: SubscriptionId) -> Option<u64> {
        let subscription = self.subscriptions.get(&id)?;
        Some(subscription.offered(self.head))
    }

    /// Returns the number of subscriptions, including detached ones.
    pub(super) fn len(&self) -> usize {
        self.subscriptions.len()
    }

    /// Returns the number of subscriptions that have a writer.
    pub(super) fn served(&self) -> usize {
        let served = self.subscriptions.values().filter(|one| one.served);
        served.count()
    }

    /// Returns whether a sender found the queue full since the last call.
    pub(super) fn take_refused(&mut self) -> bool {
        std::mem::take(&mut self.refused)
    }

    /// Returns the progress of each subscription.
    pub(super) fn standings(&self) -> Vec<Standing> {
        let standing = |(id, one): (&SubscriptionId, &Subscription)| {
            let shared = if one.selects {
                0
            } else {
                self.head - one.cursor
            };
            let taken_bytes = one.line.written_bytes.load(Ordering::Relaxed);
            Standing {
                id: *id,
                lag: shared as usize + one.own.len(),
                lag_bytes: self.waiting_bytes(*id),
                part_bytes: taken_bytes.saturating_sub(one.passed_bytes) as usize,
                moves: one.line.moves(),
            }
        };
        let served = self.subscriptions.iter().filter(|(_, one)| one.served);
        served.map(standing).collect()
    }
}

/// Part of the queue that a writer is handing to the transport.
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

/// An encoded frame in a buffer that is copied from or, at most once, turned into shared bytes.
pub(super) struct FrameSource<'b> {
    buffer: &'b mut BytesMut,
    start: usize,
    /// Size in bytes, excluding framing.
    payload: usize,
    shared: Option<Bytes>,
}

impl<'b> FrameSource<'b> {
    /// The frame that begins at `start` and ends with the buffer.
    pub(super) fn new(buffer: &'b mut BytesMut, start: usize) -> Self {
        Self {
            payload: buffer.len() - frame::MAX_PREFIX,
            buffer,
            start,
            shared: None,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.bytes().len()
    }

    pub(super) fn bytes(&self) -> &[u8] {
        match &self.shared {
            Some(bytes) => bytes,
            None => &self.buffer[self.start..],
        }
    }

    /// The frame as shared bytes; all callers get the same ones.
    pub(super) fn shared(&mut self) -> Bytes {
        if self.shared.is_none() {
            let frame = if self.buffer.len() - self.start >= LARGE_FRAME_BYTES {
                self.buffer.split().freeze().slice(self.start..)
            } else {
                Bytes::copy_from_slice(&self.buffer[self.start..])
            };
            self.shared = Some(frame);
        }
        self.shared.clone().unwrap_or_default()
    }
}
