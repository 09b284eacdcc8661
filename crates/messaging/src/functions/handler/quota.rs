//! [`CallQuota`]: quotas for incoming calls.

use {
    mosaik_peers::util::{PeerId, Permit, Quota},
    mosaik_primitives::Limits,
    std::sync::Arc,
};

/// The total call limit, as a multiple of the per-peer limit.
const TOTAL_CALLS_FACTOR: usize = 16;
/// The total byte limit, as a multiple of the per-peer limit.
const TOTAL_BYTES_FACTOR: usize = 4;

/// `QuotaPermit::resize` ignores size changes below this many bytes. The total error stays
/// small, because the number of concurrent calls is limited too.
const SMALL_BYTES: usize = 4 << 10;

/// Limits each peer's concurrent calls to half the number of QUIC streams that the peer may
/// open, and the calls' total size to twice `Limits::frame_bytes`. A response counts until
/// it is written, so a peer that does not read its responses exhausts its quota.
pub(in crate::functions) struct CallQuota(Arc<Quota<2>>);

/// A call's permit, held from reading the request until the response is delivered.
pub(super) struct QuotaPermit(Permit<2>);

impl CallQuota {
    pub(in crate::functions) fn new(limits: &Limits) -> Self {
        let calls = (limits.substreams_per_peer as usize / 2).max(1);
        let bytes = limits.frame_bytes.saturating_mul(2);
        let total = [
            calls.saturating_mul(TOTAL_CALLS_FACTOR),
            bytes.saturating_mul(TOTAL_BYTES_FACTOR),
        ];
        Self(Quota::new([calls, bytes], total))
    }

    pub(super) fn try_acquire(&self, peer: PeerId, bytes: usize) -> Option<QuotaPermit> {
        self.0.try_acquire(peer, [1, bytes]).map(QuotaPermit)
    }
}

impl QuotaPermit {
    /// Sets the call's share of the byte quota to `bytes`. This may exceed the quota, because
    /// the data is already in memory.
    pub(super) fn resize(&mut self, bytes: usize) {
        let [calls, held] = self.0.amount();
        if bytes.abs_diff(held) >= SMALL_BYTES {
            self.0.resize([calls, bytes]);
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    #[test]
    fn quota_is_per_peer_and_released_on_drop() {
        let mut limits = Limits::default();
        limits.substreams_per_peer = 4;
        limits.frame_bytes = 50_000;
        let quota = CallQuota::new(&limits);
        let [one, other] = [1, 2].map(|n| SecretKey::from_bytes(&[n; 32]).public());
        let large = quota.try_acquire(one, 60_000).unwrap();
        assert!(quota.try_acquire(one, 41_000).is_none(), "too many bytes");
        let small = quota.try_acquire(one, 40_000).unwrap();
        assert!(quota.try_acquire(one, 0).is_none(), "too many calls");
        assert!(quota.try_acquire(other, 100_000).is_some());
        let mut small = small;
        small.resize(300_000);
        drop(large);
        assert!(
            quota.try_acquire(one, 0).is_none(),
            "the response is unread"
        );
        drop(small);
        assert!(quota.try_acquire(one, 100_000).is_some());
        assert!(quota.0.is_unused());
    }
}
