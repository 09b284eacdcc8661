//! Notices that the machine has slept or that its addresses have changed, and makes everybody try again.
//!
//! While a machine sleeps, the monotonic clock of some systems stands still. Timers then do not notice, and
//! afterwards the interfaces look as before, so nothing would happen until the next timeout. The wall clock
//! goes on, which tells.
//!
//! What is done then: peers are asked for a sign of life, so that dead connections end; and whoever waits
//! before another attempt stops waiting ([`Links::chances`]). Tickets need nothing: their end is judged by the wall
//! clock.

use {
    super::{links::Links, relay},
    core::time::Duration,
    futures::StreamExt,
    iroh::{EndpointAddr, Watcher},
    std::{
        collections::BTreeSet,
        net::SocketAddr,
        time::{Instant, SystemTime},
    },
};

/// How often the clocks are compared.
const LOOK: Duration = Duration::from_secs(1);
/// Peers give up a silent connection after less than this. A process that stood still for so long has to
/// look after its connections.
const SLEPT: Duration = Duration::from_secs(2);

/// Peers that are slow themselves have given up a connection by then as well. Whoever does not answer in
/// time then has.
const GIVEN_UP: Duration = Duration::from_secs(5);
const ANSWER: Duration = Duration::from_millis(700);

/// What both clocks said when they were looked at last.
struct Clocks {
    monotonic: Instant,
    wall: SystemTime,
}

impl Clocks {
    fn now() -> Self {
        Self {
            monotonic: Instant::now(),
            wall: SystemTime::now(),
        }
    }

    /// For how long the process stood still, if it wanted to look after `wanted`. A wall clock that was
    /// set forward looks the same, and costs a few packets.
    fn stood_still(&self, now: &Self, wanted: Duration) -> Duration {
        let monotonic = now.monotonic.saturating_duration_since(self.monotonic);
        // One that was set back says nothing.
        let wall = now.wall.duration_since(self.wall).unwrap_or_default();
        monotonic.max(wall).saturating_sub(wanted)
    }
}

/// Watches until the network closes.
pub(crate) async fn watch(links: Links) {
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    let mut known = sockets(&endpoint.addr());
    let mut addresses = endpoint.watch_addr().stream();
    drop(endpoint);
    let mut clocks = Clocks::now();
    loop {
        tokio::select! {
            () = tokio::time::sleep(LOOK) => {
                let now = Clocks::now();
                let slept = clocks.stood_still(&now, LOOK);
                clocks = now;
                if slept >= SLEPT {
                    tracing::info!(?slept, "woke up, connecting again");
                    wake(&links, slept).await;
                }
            }
            Some(address) = addresses.next() => {
                let now = sockets(&address);
                let is_new = !now.is_subset(&known);
                known = now;
                if is_new {
                    // The transport looks after its relays itself where interfaces change. Some routers
                    // show another address each time it looks, which must not make it look again.
                    tracing::debug!(?known, "has a new address");
                    links.try_again();
                }
            }
        }
    }
}

fn sockets(address: &EndpointAddr) -> BTreeSet<SocketAddr> {
    address.ip_addrs().copied().collect()
}

async fn wake(links: &Links, slept: Duration) {
    if slept >= GIVEN_UP {
        links.end_dead(ANSWER).await;
    }
    links.try_again();
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    endpoint.network_change().await;
    relay::look_again(links).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sleep_shows_in_one_clock_or_in_both() {
        let before = Clocks::now();
        let after = |monotonic, wall: i64| {
            let seconds = Duration::from_secs(wall.unsigned_abs());
            let now = Clocks {
                monotonic: before.monotonic + Duration::from_secs(monotonic),
                wall: if wall < 0 {
                    before.wall - seconds
                } else {
                    before.wall + seconds
                },
            };
            before.stood_still(&now, LOOK).as_secs()
        };
        assert_eq!(after(1, 1), 0);
        assert_eq!(after(1, 3_600), 3_599, "the machine slept");
        assert_eq!(after(61, 61), 60, "the process was stopped");
        assert_eq!(after(1, -3_600), 0, "the clock was set back");
    }
}
