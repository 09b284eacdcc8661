//! [`Batch`]: sends the reply to a catalog comparison only after the entries that belong to it.
//!
//! Each message has a sub-stream of its own, so a short reply would overtake the entries, and the
//! peer would consider its sync complete without them. All other messages are sent concurrently.

use {
    super::transport::{Delivery, Transport},
    crate::util::PeerId,
    bytes::Bytes,
    mosaik_primitives::codec::Versioned,
    mosaik_protocol::catalog::Message,
    std::collections::HashMap,
};

/// The messages that the driver dispatches together, by receiver.
#[derive(Default)]
pub(in crate::discovery) struct Batch(HashMap<PeerId, Vec<Delivery>>);

impl Batch {
    /// Sends a message in the background.
    pub(in crate::discovery) fn send(&mut self, transport: &Transport, peer: PeerId, bytes: Bytes) {
        let deliveries = self.0.entry(peer).or_default();
        let earlier = if !deliveries.is_empty() && is_reply(&bytes) {
            std::mem::take(deliveries)
        } else {
            Vec::new()
        };
        deliveries.push(transport.send_after(peer, bytes, earlier));
    }
}

/// Returns whether `message` can end a comparison that its receiver started.
fn is_reply(message: &Bytes) -> bool {
    matches!(
        Message::from_versioned(message, usize::MAX),
        Ok(Message::End { .. }
            | Message::Compare { opener: false, .. }
            | Message::CompareShared { opener: false, .. })
    )
}
