//! [`Routes`]: what the sub-streams of one connection share.

use {
    super::{
        schedule::Schedule,
        segment::{Arrivals, Budget},
        socket::Sockets,
    },
    crate::transport::{congestion, links::window::ReceiveWindow, tasks::Tasks},
    core::net::IpAddr,
    iroh::{
        TransportAddr,
        endpoint::{self as quic, Connection, LocalTransportAddr},
    },
    mosaik_primitives::Limits,
    std::sync::Arc,
};

/// The kind of path that a connection uses.
#[derive(Clone, Copy, Debug)]
pub(super) enum Distance {
    /// A short, direct path from this local address.
    Near(IpAddr),
    /// A long path, on which congestion control allows this many bytes in flight.
    Far { congestion_window: u64 },
}

#[derive(Debug)]
pub(crate) struct Routes {
    pub(super) connection: Connection,
    pub(super) tasks: Tasks,
    pub(super) schedule: Schedule,
    pub(super) budget: Arc<Budget>,
    pub(super) arrivals: Arrivals,
    pub(super) sockets: Arc<Sockets>,
    /// The addresses to which the node's UDP sockets are bound.
    bound: Arc<[IpAddr]>,
    /// Replaces the connection's real distance.
    #[cfg(test)]
    pub(super) pretended: parking_lot::Mutex<Option<Distance>>,
}

impl Routes {
    pub(in crate::transport::links) fn new(
        connection: Connection,
        window: Arc<ReceiveWindow>,
        bound: Arc<[IpAddr]>,
        sockets_opened: metrics::Counter,
        limits: &Limits,
        tasks: &Tasks,
    ) -> Arc<Self> {
        Arc::new(Self {
            connection,
            tasks: tasks.clone(),
            schedule: Schedule::default(),
            budget: Budget::new(limits),
            arrivals: Arrivals::new(window, limits),
            sockets: Sockets::new(limits, sockets_opened),
            bound,
            #[cfg(test)]
            pretended: parking_lot::Mutex::default(),
        })
    }

    pub(crate) const fn intake(&self) -> Intake<'_> {
        Intake(&self.arrivals)
    }

    /// Frees the segments of sub-streams that ended before reading them. Call this regularly.
    pub(crate) fn drop_abandoned_segments(&self) {
        self.arrivals.drop_abandoned();
    }

    /// Returns the bytes that sockets have sent and received.
    pub(crate) fn socket_bytes(&self) -> (u64, u64) {
        self.sockets.bytes()
    }

    /// Returns `None` if there is no path yet, or a short one through a relay.
    pub(super) fn distance(&self) -> Option<Distance> {
        #[cfg(test)]
        if let Some(distance) = *self.pretended.lock() {
            return Some(distance);
        }
        let paths = self.connection.paths();
        let path = paths.iter().find(quic::Path::is_selected)?;
        let stats = path.stats();
        let remote = ip_of(path.remote_addr());
        // On a busy machine, even loopback can take milliseconds.
        if !congestion::is_short(&stats) && !remote.is_some_and(|ip| ip.is_loopback()) {
            let congestion_window = stats.cwnd;
            return Some(Distance::Far { congestion_window });
        }
        let is_ipv4 = remote?.is_ipv4();
        let local = match path.local_addr() {
            LocalTransportAddr::Ip(Some(ip)) => ip,
            _ => self.bound.iter().find(|ip| ip.is_ipv4() == is_ipv4)?,
        };
        Some(Distance::Near(local.to_canonical()))
    }

    /// Returns the peer's address, if the connection's path is direct.
    pub(super) fn peer_address(&self) -> Option<core::net::SocketAddr> {
        let paths = self.connection.paths();
        match paths.iter().find(quic::Path::is_selected)?.remote_addr() {
            TransportAddr::Ip(address) => Some(*address),
            _ => None,
        }
    }
}

/// Passes the peer's unidirectional streams to the sub-streams whose segments they are. Dropping it
/// tells them that no more will come.
pub(crate) struct Intake<'r>(&'r Arrivals);

impl Intake<'_> {
    pub(crate) fn add(&self, stream: quic::RecvStream) {
        self.0.add(stream);
    }
}

impl Drop for Intake<'_> {
    fn drop(&mut self) {
        self.0.close();
    }
}

const fn ip_of(address: &TransportAddr) -> Option<IpAddr> {
    match address {
        TransportAddr::Ip(address) => Some(address.ip().to_canonical()),
        _ => None,
    }
}
