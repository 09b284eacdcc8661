//! Detects system sleep and address changes, and triggers reconnection.
//!
//! On some systems the monotonic clock stops during sleep, so only the wall clock reveals it.
//!
//! After waking, peers are pinged to find dead connections, and retry delays are cut short
//! ([`Links::connectivity`]). Tickets need no handling, because they expire by the wall clock.

use {
    super::{endpoint::IDLE_TIMEOUT, links::Links, relay},
    core::time::Duration,
    futures::StreamExt,
    iroh::{EndpointAddr, Watcher},
    std::{
        collections::BTreeSet,
        net::SocketAddr,
        time::{Instant, SystemTime},
    },
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A process that was suspended this long retries its connections on waking, because
/// peers may have timed them out.
const PAUSE_THRESHOLD: Duration = Duration::from_secs(2);

/// After the process was suspended for this long, connections that do not answer a ping within
/// [`PING_TIMEOUT`] are closed.
const LONG_PAUSE_THRESHOLD: Duration = Duration::from_secs(5);
const PING_TIMEOUT: Duration = Duration::from_millis(700);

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

    /// Returns how long the process was paused beyond the intended sleep, `wanted`. A forward jump
    /// of the wall clock looks like a pause too, but only causes a few needless packets.
    fn paused_for(&self, now: &Self, wanted: Duration) -> Duration {
        let monotonic = now.monotonic.saturating_duration_since(self.monotonic);
        // Ignore a wall clock that was set back.
        let wall = now.wall.duration_since(self.wall).unwrap_or_default();
        monotonic.max(wall).saturating_sub(wanted)
    }

    /// Returns whether QUIC's idle timeout, which follows the monotonic clock, has passed.
    fn idle_timeout_passed(&self, now: &Self) -> bool {
        now.monotonic.saturating_duration_since(self.monotonic) >= IDLE_TIMEOUT
    }
}

/// Watches for system sleep and new local addresses until the network closes.
pub async fn watch(links: Links) {
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    let mut known = sockets(&endpoint.addr());
    let mut addresses = endpoint.watch_addr().stream();
    drop(endpoint);
    let mut clocks = Clocks::now();
    loop {
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {
                let now = Clocks::now();
                let slept = clocks.paused_for(&now, CHECK_INTERVAL);
                if clocks.idle_timeout_passed(&now) {
                    // A packet that was queued during the pause can keep our end of a connection
                    // open after the peer's end has timed out without notice.
                    links.end_all();
                }
                clocks = now;
                if slept >= PAUSE_THRESHOLD {
                    info!(?slept, "woke up, connecting again");
                    wake(&links, slept).await;
                }
            }
            Some(address) = addresses.next() => {
                let now = sockets(&address);
                let is_new = !now.is_subset(&known);
                known = now;
                if is_new {
                    // Retry our own links, but do not make iroh recheck its relays, which it does
                    // by itself. Some routers report a new address on every check, so forcing one
                    // here could loop forever.
                    debug!(?known, "local address changed");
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
    if slept >= LONG_PAUSE_THRESHOLD {
        links.end_dead(PING_TIMEOUT).await;
    }
    links.try_again();
    let Some(endpoint) = links.endpoint() else {
        return;
    };
    endpoint.network_change().await;
    relay::reselect_home(links).await;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sleep_is_detected_from_either_clock() {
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
            before.paused_for(&now, CHECK_INTERVAL).as_secs()
        };
        assert_eq!(after(1, 1), 0);
        assert_eq!(after(1, 3_600), 3_599, "the machine slept");
        assert_eq!(after(61, 61), 60, "the process was stopped");
        assert_eq!(after(1, -3_600), 0, "the clock was set back");
    }

    #[test]
    fn only_a_stopped_process_outlasts_the_idle_timeout() {
        let before = Clocks::now();
        let passed = |monotonic, wall| {
            before.idle_timeout_passed(&Clocks {
                monotonic: before.monotonic + monotonic,
                wall: before.wall + wall,
            })
        };
        assert!(passed(IDLE_TIMEOUT, IDLE_TIMEOUT));
        assert!(!passed(IDLE_TIMEOUT / 2, IDLE_TIMEOUT / 2));
        assert!(
            !passed(CHECK_INTERVAL, 100 * IDLE_TIMEOUT),
            "connections within a machine that slept stay open"
        );
    }
}
