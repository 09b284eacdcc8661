//! [`Buffer`]: a memory budget for queued messages, with a quota per peer.
//!
//! A peer that floods or stops reading cannot block other peers' messages. Only bytes that have
//! arrived are charged, not lengths that a peer announces.

use {
    crate::util::{PeerId, Permit, Quota},
    std::sync::Arc,
    tokio::sync::{OwnedSemaphorePermit, Semaphore},
};

/// The memory, in KiB, that one peer's queued messages may use. The quota is raised if the
/// maximum size of a single message exceeds it.
const QUOTA_KIB: u32 = 8 << 10;
/// Total capacity, as a multiple of the per-peer quota.
const TOTAL_QUOTAS: u32 = 4;
/// Extra KiB charged to a peer's quota for each message. This caps the number of small
/// messages per peer, so that one peer can fill at most half of the driver's input queue.
const ITEM_KIB: u32 = 16;

/// Tracks the memory used by queued messages. Cheap to clone.
#[derive(Clone, Debug)]
pub(in crate::discovery) struct Buffer(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    quota_kib: u32,
    /// One permit per KiB of total capacity. [`Buffer::emptied`] waits until all permits are free.
    total: Arc<Semaphore>,
    /// Enforces each peer's share, in KiB.
    per_peer: Arc<Quota<1>>,
}

/// A permit for one item's memory, released on drop.
#[derive(Debug)]
pub(in crate::discovery) struct Reservation {
    peer_permit: Permit<1>,
    permit: OwnedSemaphorePermit,
}

impl Buffer {
    pub(in crate::discovery) fn new(max_message_bytes: usize) -> Self {
        let quota_kib = QUOTA_KIB.max(kib(max_message_bytes));
        let total = quota_kib.saturating_mul(TOTAL_QUOTAS) as usize;
        Self(Arc::new(Inner {
            quota_kib,
            total: Arc::new(Semaphore::new(total.min(Semaphore::MAX_PERMITS))),
            per_peer: Quota::new([quota_kib as usize], [usize::MAX]),
        }))
    }

    /// Charges `bytes` to `peer`. Returns `None` if that would exceed a limit.
    pub(in crate::discovery) fn take(&self, peer: PeerId, bytes: usize) -> Option<Reservation> {
        let kib = kib(bytes);
        let peer_permit = self.0.per_peer.try_acquire(peer, [kib as usize])?;
        let permit = Arc::clone(&self.0.total).try_acquire_many_owned(kib).ok()?;
        Some(Reservation {
            peer_permit,
            permit,
        })
    }

    /// Waits until all permits are released. No new permits are granted meanwhile.
    pub(super) async fn emptied(&self) {
        let all = self.0.quota_kib.saturating_mul(TOTAL_QUOTAS);
        // Acquiring cannot fail, because the semaphore is never closed.
        let _ = self.0.total.acquire_many(all).await;
    }
}

impl Reservation {
    /// Grows this reservation to `bytes` in total. Returns `false` if that would exceed a limit.
    #[must_use]
    pub(super) fn grow_to(&mut self, bytes: usize) -> bool {
        let held = self.permit.num_permits();
        let lacking = (kib(bytes) as usize).saturating_sub(held);
        if !self.peer_permit.try_grow([lacking]) {
            return false;
        }
        let total = Arc::clone(self.permit.semaphore());
        let Ok(more) = total.try_acquire_many_owned(lacking as u32) else {
            self.peer_permit.resize([held]);
            return false;
        };
        self.permit.merge(more);
        true
    }
}

fn kib(bytes: usize) -> u32 {
    let kib = u32::try_from(bytes.div_ceil(1 << 10)).unwrap_or(u32::MAX);
    kib.saturating_add(ITEM_KIB)
}

#[cfg(test)]
mod tests {
    use {super::*, futures::FutureExt, iroh::SecretKey};

    fn peer(n: u8) -> PeerId {
        SecretKey::from_bytes(&[n; 32]).public()
    }

    const MIB: usize = 1 << 20;

    // Guarantees: D1
    #[test]
    fn peer_cannot_exceed_its_quota() {
        let buffer = Buffer::new(MIB);
        let held: Vec<_> = core::iter::from_fn(|| buffer.take(peer(1), MIB)).collect();
        assert_eq!(held.len(), 7);
        let reservation = buffer.take(peer(2), MIB);
        assert!(reservation.is_some());
        drop(held);
        assert!(buffer.take(peer(1), MIB).is_some());
        drop(reservation);
        assert!(buffer.0.per_peer.is_unused());
    }

    #[test]
    fn reservations_grow_within_the_peer_quota() {
        let buffer = Buffer::new(MIB);
        let mut reservations: Vec<_> = (0..64).filter_map(|_| buffer.take(peer(1), 0)).collect();
        assert_eq!(reservations.len(), 64);
        let grown = reservations
            .iter_mut()
            .filter_map(|reservation| reservation.grow_to(MIB).then_some(()));
        assert_eq!(grown.count(), 7);
        assert!(
            buffer
                .take(peer(2), MIB)
                .is_some_and(|mut reservation| reservation.grow_to(7 * MIB))
        );
        drop(reservations);
        assert!(buffer.0.per_peer.is_unused());
    }

    #[test]
    fn largest_message_fits_under_any_limits() {
        let buffer = Buffer::new(100 * MIB);
        assert!(buffer.take(peer(1), 100 * MIB).is_some());
    }

    #[test]
    fn emptied_resolves_when_the_last_reservation_is_dropped() {
        let buffer = Buffer::new(MIB);
        let mut reservation = buffer.take(peer(1), 10).unwrap();
        assert!(reservation.grow_to(MIB));
        assert!(buffer.emptied().now_or_never().is_none());
        drop(reservation);
        assert!(buffer.emptied().now_or_never().is_some());
    }
}
