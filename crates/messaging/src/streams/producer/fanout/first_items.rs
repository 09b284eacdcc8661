//! Keeps a stream's first items for consumers that are still connecting.

use {
    super::{Chunk, Fanout, SubscriptionId},
    crate::streams::frame,
    bytes::Bytes,
};

fn frames(chunk: &Chunk) -> impl Iterator<Item = Bytes> {
    frame::split(chunk.bytes.clone())
}

impl Fanout {
    /// Returns the stream's items from the first one up to the start of the latest subscription.
    /// Valid only while the first items are held.
    pub(in crate::streams::producer) fn first_items(&self) -> impl Iterator<Item = Bytes> {
        self.ring.iter().flat_map(frames)
    }

    pub(in crate::streams::producer) const fn holds_first(&self) -> bool {
        self.holds_first
    }

    /// Returns whether items must be kept for consumers yet to subscribe, even if the queue fills.
    pub(in crate::streams::producer) const fn awaits_first(&self) -> bool {
        self.holds_first && !self.may_release_first
    }

    /// Stops retaining items for consumers that have not subscribed yet.
    pub(in crate::streams::producer) fn release_first(&mut self) {
        if self.holds_first {
            self.seal();
            self.holds_first = false;
            self.release_range(0, self.head);
        }
    }

    /// Lets a full queue drop the items that it keeps for consumers that have not subscribed yet.
    pub(in crate::streams::producer) const fn allow_first_release(&mut self) {
        self.may_release_first = true;
    }

    /// Moves a subscription that has sent nothing yet back to the stream's first item. If it has a
    /// filter, `select` chooses its items. Returns `false` if the first item is no longer kept.
    pub(in crate::streams::producer) fn begin_at_first(
        &mut self,
        id: SubscriptionId,
        mut select: impl FnMut(&[u8]) -> bool,
    ) -> bool {
        self.seal();
        let Some(one) = self.subscriptions.get_mut(&id).filter(|_| self.holds_first) else {
            return false;
        };
        one.own.clear();
        if one.is_filtered {
            one.own.extend(
                self.ring
                    .iter()
                    .flat_map(frames)
                    .filter(|item| select(item)),
            );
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
}
