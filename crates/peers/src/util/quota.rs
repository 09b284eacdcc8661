//! [`Quota`]: per-peer and total limits on the use of a resource.

use {
    super::PeerId,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
};

/// Limits on `N` resources that are acquired together, such as calls and their bytes.
#[derive(Debug)]
pub struct Quota<const N: usize> {
    per_peer: [usize; N],
    total: [usize; N],
    used: Mutex<Used<N>>,
}

#[derive(Debug)]
struct Used<const N: usize> {
    total: [usize; N],
    /// The amount that each peer is using. Peers that use nothing have no entry.
    by_peer: HashMap<PeerId, [usize; N]>,
}

/// A part of a [`Quota`], released when dropped.
#[derive(Debug)]
pub struct Permit<const N: usize> {
    quota: Arc<Quota<N>>,
    peer: PeerId,
    amount: [usize; N],
}

impl<const N: usize> Quota<N> {
    pub fn new(per_peer: [usize; N], total: [usize; N]) -> Arc<Self> {
        let used = Mutex::new(Used {
            total: [0; N],
            by_peer: HashMap::new(),
        });
        Arc::new(Self {
            per_peer,
            total,
            used,
        })
    }

    /// Reserves `amount` for `peer`, or returns `None` if that would exceed a limit.
    pub fn try_acquire(self: &Arc<Self>, peer: PeerId, amount: [usize; N]) -> Option<Permit<N>> {
        self.charge(peer, amount).then(|| Permit {
            quota: Arc::clone(self),
            peer,
            amount,
        })
    }

    fn charge(&self, peer: PeerId, amount: [usize; N]) -> bool {
        let mut used = self.used.lock();
        let held = used.by_peer.get(&peer).copied().unwrap_or([0; N]);
        let fits = (0..N).all(|i| {
            held[i].saturating_add(amount[i]) <= self.per_peer[i]
                && used.total[i].saturating_add(amount[i]) <= self.total[i]
        });
        if fits {
            used.replace(peer, [0; N], amount);
        }
        fits
    }

    #[cfg(any(test, feature = "testing"))]
    pub fn is_unused(&self) -> bool {
        let used = self.used.lock();
        used.by_peer.is_empty() && used.total == [0; N]
    }
}

impl<const N: usize> Used<N> {
    fn replace(&mut self, peer: PeerId, old: [usize; N], new: [usize; N]) {
        let held = self.by_peer.entry(peer).or_insert([0; N]);
        for sum in [&mut self.total, &mut *held] {
            *sum = core::array::from_fn(|i| sum[i] - old[i] + new[i]);
        }
        if *held == [0; N] {
            self.by_peer.remove(&peer);
        }
    }
}

impl<const N: usize> Permit<N> {
    pub const fn amount(&self) -> [usize; N] {
        self.amount
    }

    /// Adds `more`, or returns `false` if that would exceed a limit.
    pub(crate) fn try_grow(&mut self, more: [usize; N]) -> bool {
        let fits = self.quota.charge(self.peer, more);
        if fits {
            self.amount = core::array::from_fn(|i| self.amount[i] + more[i]);
        }
        fits
    }

    /// Sets the amount that this permit holds, without checking the quota's limits.
    pub fn resize(&mut self, amount: [usize; N]) {
        self.quota
            .used
            .lock()
            .replace(self.peer, self.amount, amount);
        self.amount = amount;
    }
}

impl<const N: usize> Drop for Permit<N> {
    fn drop(&mut self) {
        self.resize([0; N]);
    }
}
