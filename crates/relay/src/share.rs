//! [`Quotas`]: per-network limits, so that one network cannot monopolize the relay.

use {
    crate::{config::Limits, rate::TokenBucket},
    core::time::Duration,
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
    tokio::time::Instant,
};

/// Tracks the client count and send rate of each connected network.
#[derive(Debug)]
pub(crate) struct Quotas {
    limits: Limits,
    networks: Mutex<HashMap<Digest, Network>>,
}

#[derive(Debug)]
struct Network {
    clients: usize,
    sends: Option<Arc<Mutex<TokenBucket>>>,
}

/// One client's slot in its network's quota, released on drop.
#[derive(Debug)]
pub(crate) struct QuotaPermit {
    quotas: Arc<Quotas>,
    network: Digest,
    sends: Option<Arc<Mutex<TokenBucket>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Forward the message, then pause reading for the given time, if any.
    Pass(Option<Duration>),
    /// Drop the message and pause reading, because the network is far over its limit.
    Drop(Duration),
}

impl Quotas {
    pub(crate) fn new(limits: Limits) -> Self {
        Self {
            limits,
            networks: Mutex::default(),
        }
    }

    /// Acquires a slot, or returns `None` if the network has reached its client limit.
    pub(crate) fn enter(self: &Arc<Self>, network: Digest) -> Option<QuotaPermit> {
        let mut networks = self.networks.lock();
        let used = networks.entry(network).or_insert_with(|| Network {
            clients: 0,
            sends: self.limits.bytes_per_second_per_network.map(|rate| {
                let bucket = TokenBucket::new(rate, Instant::now());
                Arc::new(Mutex::new(bucket))
            }),
        });
        let most = self.limits.connections_per_network;
        if most.is_some_and(|most| used.clients >= most.max(1)) {
            return None;
        }
        used.clients += 1;
        Some(QuotaPermit {
            quotas: Arc::clone(self),
            network,
            sends: used.sends.clone(),
        })
    }
}

impl QuotaPermit {
    /// Charges `bytes` against the network's rate limit.
    pub(crate) fn take(&self, bytes: usize, now: Instant) -> Verdict {
        let Some(sends) = &self.sends else {
            return Verdict::Pass(None);
        };
        let mut sends = sends.lock();
        // If the network is already 1 s or more in debt, drop the message. Forwarding it would
        // lengthen the pause in reading, and a long pause could trigger the idle timeout.
        match sends.owes(now) {
            Some(wait) if wait >= Duration::from_secs(1) => Verdict::Drop(wait),
            _ => Verdict::Pass(sends.take(bytes, now)),
        }
    }
}

impl Drop for QuotaPermit {
    fn drop(&mut self) {
        let mut networks = self.quotas.networks.lock();
        if let Some(used) = networks.get_mut(&self.network) {
            used.clients -= 1;
            if used.clients == 0 {
                networks.remove(&self.network);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, core::num::NonZeroU32};

    fn quotas() -> Arc<Quotas> {
        let limits = Limits {
            connections_per_network: Some(2),
            bytes_per_second_per_network: NonZeroU32::new(1_000),
            ..Limits::default()
        };
        Arc::new(Quotas::new(limits))
    }

    #[test]
    fn the_client_limit_applies_per_network() {
        let quotas = quotas();
        let (one, two) = (quotas.enter("a".into()), quotas.enter("a".into()));
        assert!(one.is_some() && quotas.enter("a".into()).is_none());
        assert!(quotas.enter("b".into()).is_some());
        drop(one);
        assert!(quotas.enter("a".into()).is_some(), "there is room again");
        drop(two);
        assert!(quotas.networks.lock().is_empty());
    }

    #[test]
    fn clients_of_a_network_share_its_rate_limit() {
        let quotas = quotas();
        let clients: Vec<_> = (0..2).filter_map(|_| quotas.enter("a".into())).collect();
        let start = Instant::now();
        let mut sent = 0;
        for step in 0..1_000 {
            let now = start + Duration::from_millis(10 * step);
            for client in &clients {
                if let Verdict::Pass(_) = client.take(100, now) {
                    sent += 100;
                }
            }
        }
        // Expect 10 s of traffic at the limit, plus the initial burst and up to 1 s of overshoot.
        assert!((11_000..=12_200).contains(&sent), "{sent}");
        let other = quotas.enter("b".into()).unwrap();
        assert_eq!(other.take(1_000, start), Verdict::Pass(None));
    }
}
