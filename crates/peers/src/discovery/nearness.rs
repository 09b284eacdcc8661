//! Measures the RTT of peers whose selection depends on it.
//!
//! Normally only connected peers are measured. A consumer that filters producers by RTT must
//! therefore probe the candidates that it has not subscribed to.

use {
    crate::{
        discovery::Discovery,
        peer::PeerInfo,
        util::{PeerId, sleep_until_some},
    },
    core::{convert::Infallible, time::Duration},
    futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered},
    std::collections::HashMap,
    tokio::time::Instant,
};

const MAX_CONCURRENT: usize = 4;
/// Lower bound on the configured measurement interval.
pub const INTERVAL_MIN: Duration = Duration::from_millis(100);

/// Returns whether the result of `wanted` depends on the peer's round-trip time (RTT).
///
/// Tests this by calling `wanted` with a series of RTTs from 16 us to 18 minutes, each four
/// times the previous one.
pub fn decides<T: PartialEq>(peer: &PeerInfo, wanted: impl Fn(&PeerInfo) -> T) -> bool {
    let now = wanted(peer);
    (2..16)
        .map(|step| Duration::from_micros(1 << (2 * step)))
        .any(|rtt| wanted(&peer.with_rtt(rtt)) != now)
}

pub struct Measuring {
    discovery: Discovery,
    interval: Duration,
    due: HashMap<PeerId, Instant>,
    in_flight: FuturesUnordered<BoxFuture<'static, ()>>,
}

impl Measuring {
    pub(crate) fn new(discovery: Discovery) -> Self {
        let interval = discovery.measure_interval().max(INTERVAL_MIN);
        // Cap the interval at an hour to avoid overflow.
        let interval = interval.min(Duration::from_hours(1));
        Self {
            discovery,
            interval,
            due: HashMap::new(),
            in_flight: FuturesUnordered::new(),
        }
    }

    /// Replaces the set of peers to measure. Unmeasured peers are due immediately.
    pub fn set(&mut self, peers: &[PeerInfo]) {
        let now = Instant::now();
        let mut before = std::mem::take(&mut self.due);
        for peer in peers {
            let first = || peer.rtt().map_or(now, |_| now + self.interval);
            let due = before.remove(peer.id()).unwrap_or_else(first);
            self.due.insert(*peer.id(), due);
        }
    }

    /// Runs the measurements. Cancel safe: pending ones resume on the next call.
    pub(crate) async fn run(&mut self) -> Infallible {
        loop {
            let next = self.start_due();
            tokio::select! {
                Some(()) = self.in_flight.next() => {}
                () = sleep_until_some(next) => {}
            }
        }
    }

    /// Starts due measurements, and returns the next deadline if there is spare capacity.
    fn start_due(&mut self) -> Option<Instant> {
        while self.in_flight.len() < MAX_CONCURRENT {
            let (peer, due) = self.due.iter_mut().min_by_key(|(_, due)| **due)?;
            let now = Instant::now();
            if *due > now {
                return Some(*due);
            }
            *due = now + self.interval;
            let (peer, discovery) = (*peer, self.discovery.clone());
            let measured = async move { discovery.measure(peer).await };
            self.in_flight.push(Box::pin(measured));
        }
        None
    }
}
