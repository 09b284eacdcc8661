//! Detects unresponsive peers and closes unused connections.
//!
//! UDP gives no notice when a peer's process is killed. A connection in use is therefore
//! pinged after [`PING_AFTER`] without traffic, and counts as lost after
//! [`SILENCE_TIMEOUT`] and one round trip. Time during which this process was paused does not count,
//! and scheduling delays extend the timeout, so a CPU-starved process does not drop its peers.
//!
//! An unused connection is not pinged, but is reported if QUIC's keep-alive packets stop.

use {
    super::{
        conn::Conn,
        table::{DatagramKind, LinkEvent, Links, close},
    },
    crate::{
        transport::{PeerPath, close::Success},
        util::PeerId,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::{lag::Lag, time as clock},
    std::{collections::HashMap, sync::Arc},
    tokio::time::Instant,
};

const TICK: Duration = Duration::from_millis(250);
/// The tick while no connection has been used for [`RECENT_USE_WINDOW`].
const IDLE_TICK: Duration = Duration::from_secs(1);
const RECENT_USE_WINDOW: Duration = Duration::from_millis(600);
/// iroh sends a keep-alive packet after 5 s without traffic.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_millis(5_500);
/// A peer is pinged after this long without a packet from it.
const PING_AFTER: Duration = Duration::from_millis(450);
/// A connection counts as lost after this long without a packet from the peer.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_millis(1_700);
/// The most that a connection's round-trip time adds to a timeout, because the peer can inflate it.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Consecutive polls without traffic after which [`Links::silence`] resolves on a short path.
const SILENT_POLLS: u32 = 4;
/// A connection that nothing uses is closed after this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Idle timeout for the redundant connection that is left when both sides dial at once.
const DUPLICATE_IDLE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Watched {
    received: u64,
    /// Whether the connection was in use. `silent` restarts from zero when that changes.
    was_used: bool,
    /// Time since the last received packet, excluding pauses of this process.
    silent: Duration,
}

pub(super) async fn watch(links: Links) {
    let mut watched: HashMap<usize, Watched> = HashMap::new();
    let start = Instant::now();
    let (mut last, mut tick) = (start, TICK);
    let mut lag = Lag::default();
    loop {
        tokio::time::sleep_until(last + tick).await;
        let now = Instant::now();
        let on_clock = |at: Instant| clock::Instant::ZERO + at.duration_since(start);
        lag.woke(on_clock(last + tick), on_clock(now));
        let grace = lag.grace(on_clock(now));
        // Only the planned time counts, so that peers are not blamed for this process's pauses.
        let ran = core::mem::replace(&mut tick, IDLE_TICK);
        last = now;
        let conns = links.connections();
        let mut next = HashMap::with_capacity(watched.len());
        for conn in &conns {
            links.0.meter.bytes(conn);
            conn.routes.drop_abandoned_segments();
            let (id, is_used) = (conn.connection.stable_id(), conn.in_use());
            let received = conn.connection.stats().udp_rx.datagrams;
            let before = watched.remove(&id).unwrap_or_default();
            let mut silent = if (before.received, before.was_used) == (received, is_used) {
                before.silent + ran
            } else {
                Duration::ZERO
            };
            if is_used || now.saturating_duration_since(conn.idle_since()) < RECENT_USE_WINDOW {
                tick = TICK;
            }
            if !is_used {
                if is_overdue(conn, silent, KEEP_ALIVE_TIMEOUT + grace) {
                    silent = Duration::ZERO;
                    links.announce(LinkEvent::Silent(conn.peer()), &links.0.table.lock());
                }
                close_if_unused(&links, conn, now);
            } else if links.owes_proof(conn) {
                silent = Duration::ZERO;
            } else if is_overdue(conn, silent, SILENCE_TIMEOUT + grace) {
                debug!(peer = %conn.peer().fmt_short(), "peer is silent, link lost");
                conn.close_as_lost();
                links.0.meter.lost.increment(1);
                // Also close the peer's newer connections if iroh has no path for them.
                links.close_unroutable(&conn.peer(), |_| false);
                continue;
            } else if silent >= PING_AFTER + grace / 2 {
                send_ping(conn);
            }
            next.insert(
                id,
                Watched {
                    received,
                    was_used: is_used,
                    silent,
                },
            );
        }
        watched = next;
    }
}

impl Links {
    /// Returns whether the peer has dialled this node and has not given its proof yet. Such a peer
    /// gets no ping, and the handshake timeout ends its connection.
    fn owes_proof(&self, conn: &Conn) -> bool {
        conn.connection.side().is_server() && !self.has_proof(conn)
    }

    /// Pings all peers after a long local pause, and closes the connections that are unresponsive
    /// or whose round-trip time is above `max_wait`.
    ///
    /// A packet that is acknowledged across the pause counts as one long round trip. QUIC then
    /// waits as long to resend a lost packet, so a new connection recovers much sooner.
    pub(crate) async fn end_dead(&self, max_wait: Duration) {
        let received = |conn: &Conn| conn.connection.stats().udp_rx.datagrams;
        let before: Vec<_> = self
            .connections()
            .into_iter()
            .filter(|conn| !self.owes_proof(conn))
            .map(|conn| (received(&conn), conn))
            .collect();
        for (_, conn) in &before {
            send_ping(conn);
        }
        tokio::time::sleep(max_wait).await;
        for (before, conn) in before {
            if received(&conn) == before || conn.path().1 > max_wait {
                conn.close_as_lost();
            }
        }
    }

    /// Closes every connection as lost.
    pub(crate) fn end_all(&self) {
        for conn in self.connections() {
            conn.close_as_lost();
        }
    }

    /// Closes all connections to a peer if each has either no network path or one that
    /// `is_dead` rejects, such as a path through a dead relay.
    ///
    /// iroh keeps using a peer's last network path for as long as any connection to the peer is
    /// open, even for new connections. Closing all of them lets iroh select a working path.
    pub(crate) fn close_unroutable(&self, peer: &PeerId, is_dead: impl Fn(&PeerPath) -> bool) {
        let mut conns = self.connections();
        conns.retain(|conn| conn.peer() == *peer && !conn.is_lost());
        let mut paths = conns.iter().map(|conn| conn.path().0);
        if paths.all(|path| path == PeerPath::Unknown || is_dead(&path)) {
            for conn in &conns {
                conn.close_as_lost();
            }
            self.0.others.end(peer);
        }
    }

    /// Resolves when a peer has ignored pings for nearly half a second and a round trip. The link may
    /// still recover until `SILENCE_TIMEOUT` has passed.
    pub async fn silence(&self, peer: &PeerId) {
        let (mut heard, mut silent) = (None, 0);
        loop {
            let before = Instant::now();
            tokio::time::sleep(POLL_INTERVAL).await;
            let Some(conn) = self.best(peer) else {
                // There is no connection to watch, so wait forever. The caller's request to the
                // peer will fail by itself.
                return std::future::pending().await;
            };
            let received = Some(conn.connection.stats().udp_rx.datagrams);
            // Restart the count on traffic, or if a late poll shows that this process was paused.
            if heard != received || before.elapsed() > 2 * POLL_INTERVAL {
                (heard, silent) = (received, 0);
                continue;
            }
            silent += 1;
            if silent >= SILENT_POLLS + round_trip(&conn).div_duration_f64(POLL_INTERVAL) as u32 {
                return;
            }
            self.send_datagram(peer, DatagramKind::Ping, &[]);
        }
    }
}

fn is_overdue(conn: &Conn, silent: Duration, timeout: Duration) -> bool {
    silent >= timeout && silent >= timeout + round_trip(conn)
}

/// Returns how long the answer to a ping takes.
fn round_trip(conn: &Conn) -> Duration {
    conn.path().1.min(MAX_ROUND_TRIP)
}

pub(super) fn send_ping(conn: &Conn) {
    let ping = Bytes::from_static(&[DatagramKind::Ping as u8]);
    // Ignore a failure. If the send buffer is full, the queued packets serve as the ping,
    // because the peer will acknowledge them.
    let _ = conn.connection.send_datagram(ping);
}

fn close_if_unused(links: &Links, conn: &Arc<Conn>, now: Instant) {
    let is_duplicate = links.connections_with(&conn.peer()) > 1
        && links
            .best(&conn.peer())
            .is_some_and(|best| !Arc::ptr_eq(&best, conn));
    let max_wait = if is_duplicate {
        DUPLICATE_IDLE_TIMEOUT
    } else {
        IDLE_TIMEOUT
    };
    if now.saturating_duration_since(conn.idle_since()) >= max_wait && conn.retire() {
        close(&conn.connection, Success::REASON);
    }
}
