//! Keeps sent items until they are confirmed, so that a consumer can resume.

use {
    super::{Fanout, SubscriptionId, progress::WriterState},
    crate::streams::frame,
    bytes::Bytes,
    core::task::Waker,
    std::{collections::VecDeque, sync::Arc},
};

#[derive(Debug, Default)]
pub(super) struct Unconfirmed {
    /// Retained frames and their item counts, oldest first. Empty unless the queue is lossless.
    frames: VecDeque<(Bytes, u64)>,
    bytes: usize,
    /// The number of items written to the QUIC stream.
    pub(super) sent: u64,
    pub(super) confirmed: u64,
    /// The number of confirmed items that have been removed from `frames`.
    freed: u64,
}

impl Unconfirmed {
    pub(super) fn keep(&mut self, bytes: Bytes, items: u64) {
        self.bytes += bytes.len();
        self.frames.push_back((bytes, items));
    }

    /// Records that the consumer has received `items` items in total.
    fn confirm(&mut self, items: u64) {
        self.confirmed = self.confirmed.max(items.min(self.sent));
        while let Some((bytes, items)) = self.frames.front()
            && self.freed + items <= self.confirmed
        {
            self.freed += items;
            self.bytes -= bytes.len();
            self.frames.pop_front();
        }
    }

    /// Returns the unconfirmed frames, one per item.
    fn rest(self) -> VecDeque<Bytes> {
        let all = self
            .frames
            .into_iter()
            .flat_map(|(bytes, _)| frame::split(bytes));
        all.skip((self.confirmed - self.freed) as usize).collect()
    }
}

impl Fanout {
    pub(in crate::streams::producer) fn is_confirmed(&self) -> bool {
        self.subscriptions
            .values()
            .all(|one| one.outstanding(self.head) == 0)
    }

    /// Records that no task is sending a subscription's items any more. Returns whether the
    /// subscription is kept so that its consumer can resume it.
    pub(in crate::streams::producer) fn detach(&mut self, id: SubscriptionId) -> bool {
        let in_flight = self.subscriptions.get_mut(&id).and_then(|one| {
            one.served = false;
            one.in_flight.take()
        });
        // Count the interrupted batch as sent, because the consumer may have received part of it.
        if let Some(batch) = in_flight {
            self.taken(id, &batch);
        }
        self.is_lossless && self.subscriptions.contains_key(&id)
    }

    /// Resumes a subscription under a new id, first resending the items that did not arrive. The
    /// old subscription is removed, which stops its writer.
    pub(in crate::streams::producer) fn resume(
        &mut self,
        old: SubscriptionId,
        received: u64,
        wake: &mut Vec<Waker>,
    ) -> Option<(SubscriptionId, Arc<WriterState>)> {
        if !self.is_lossless || !self.detach(old) {
            return None;
        }
        let mut one = self.subscriptions.remove(&old)?;
        one.unpark(&mut self.parked, wake);
        one.writer_state.interrupt.notify_one();
        one.unconfirmed.confirm(received);
        let mut own = std::mem::take(&mut one.unconfirmed).rest();
        own.append(&mut one.own);
        Some(self.add(one.cursor, one.is_filtered, own))
    }

    /// Records a consumer's confirmed item count, and returns whether it has every item.
    pub(in crate::streams::producer) fn confirm(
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
        if was_full {
            one.unpark(&mut self.parked, wake);
        }
        one.outstanding(head) == 0
    }

    /// Returns whether a subscription has reached its limit on unconfirmed bytes.
    pub(in crate::streams::producer) fn awaits_confirmation(&self, id: SubscriptionId) -> bool {
        let one = self.subscriptions.get(&id);
        one.is_some_and(|one| one.unconfirmed.bytes >= self.capacity.unconfirmed_bytes())
    }

    /// Items that a subscription's consumer has not confirmed.
    pub(in crate::streams::producer) fn outstanding(&self, id: SubscriptionId) -> u64 {
        let one = self.subscriptions.get(&id);
        one.map_or(0, |one| one.outstanding(self.head))
    }
}
