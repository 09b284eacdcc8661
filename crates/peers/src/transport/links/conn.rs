//! A connection and its usage count.

use {
    super::{
        share::Share,
        substream::{RecvStream, Routes, SendStream},
        table::close,
        window::{ReceiveWindow, Reservation},
    },
    crate::{
        transport::{
            PeerPath,
            close::{
                DifferentKey, DifferentNetwork, DifferentUser, DifferentVersion, Reason,
                UnexpectedClose,
            },
        },
        util::PeerId,
    },
    core::time::Duration,
    iroh::endpoint::{self as quic, Connection, ConnectionError},
    parking_lot::Mutex,
    std::sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    tokio::{
        sync::{SetOnce, watch},
        time::Instant,
    },
};

/// A flag bit in `Conn::users` that marks an idle connection as closing.
const RETIRED: usize = 1 << (usize::BITS - 1);

/// The close reasons that mean that nothing can ever be served on a connection.
const FOREIGN: [Reason; 4] = [
    DifferentNetwork::REASON,
    DifferentVersion::REASON,
    DifferentKey::REASON,
    DifferentUser::REASON,
];

#[derive(Debug)]
pub(crate) struct Conn {
    pub(super) connection: Connection,
    peer: PeerId,
    dialled: bool,
    /// The peer's quotas, shared with its other connections.
    share: Arc<Share>,
    window: Arc<ReceiveWindow>,
    pub(super) routes: Arc<Routes>,
    /// Number of [`LinkUse`] guards, combined with the [`RETIRED`] flag.
    users: AtomicUsize,
    idle_since: Mutex<Instant>,
    /// Set when the peer has stopped responding to pings.
    lost: AtomicBool,
    /// Set when the other end turns out to have another network, wire version or key.
    foreign: OnceLock<Reason>,
    /// Set before the connection is closed because the peer is no longer admitted.
    expelled: AtomicBool,
    /// Set when the peer's first valid sub-stream header arrives. Set from the start if this
    /// node dialled the connection.
    greeted: AtomicBool,
    /// Set once both sides have given the proofs that the other demands.
    pub(super) proven: SetOnce<()>,
    /// Number of [`Hold`](super::each::Hold)s pausing the connection.
    pub(super) holds: watch::Sender<usize>,
    /// Bytes sent and received that were already added to the metrics.
    counted: Mutex<(u64, u64)>,
}

impl Conn {
    pub(super) fn new(
        connection: Connection,
        dialled: bool,
        share: Arc<Share>,
        window: Arc<ReceiveWindow>,
        routes: Arc<Routes>,
    ) -> Arc<Self> {
        Arc::new(Self {
            peer: connection.remote_id(),
            connection,
            dialled,
            share,
            window,
            routes,
            users: AtomicUsize::new(0),
            idle_since: Mutex::new(Instant::now()),
            lost: AtomicBool::new(false),
            foreign: OnceLock::new(),
            expelled: AtomicBool::new(false),
            greeted: AtomicBool::new(dialled),
            proven: SetOnce::new(),
            holds: watch::Sender::new(0),
            counted: Mutex::default(),
        })
    }

    pub(super) const fn peer(&self) -> PeerId {
        self.peer
    }

    pub(super) async fn open_substream(&self) -> Result<(SendStream, RecvStream), ConnectionError> {
        let (send, mut recv) = self.substream(self.connection.open_bi().await?);
        recv.trust();
        Ok((send, recv))
    }

    /// Wraps one of this connection's QUIC streams as a sub-stream.
    pub(super) fn substream(
        &self,
        (send, recv): (quic::SendStream, quic::RecvStream),
    ) -> (SendStream, RecvStream) {
        let routes = &self.routes;
        (SendStream::new(send, routes), RecvStream::new(recv, routes))
    }

    pub(super) fn share(&self) -> &Share {
        &self.share
    }

    /// Returns whether the node with the lower id opened this connection. If two nodes dial each
    /// other, both prefer the connection for which this is true.
    pub(super) fn is_preferred(&self, local: PeerId) -> bool {
        self.dialled == (local < self.peer)
    }

    pub(super) fn is_open(&self) -> bool {
        self.connection.close_reason().is_none()
    }

    pub(super) fn in_use(&self) -> bool {
        self.users.load(Ordering::Acquire) & !RETIRED > 0
    }

    /// Bars new sub-streams so that the connection can close. Returns `false` if it is in use.
    pub(super) fn retire(&self) -> bool {
        let (success, failure) = (Ordering::AcqRel, Ordering::Acquire);
        self.users
            .compare_exchange(0, RETIRED, success, failure)
            .is_ok()
    }

    pub(super) fn is_retired(&self) -> bool {
        self.users.load(Ordering::Acquire) & RETIRED != 0
    }

    /// Returns when the connection became idle. Meaningless while [`Conn::in_use`].
    pub(super) fn idle_since(&self) -> Instant {
        *self.idle_since.lock()
    }

    /// Returns the bytes sent and received since the last call.
    pub(super) fn take_bytes(&self) -> (u64, u64) {
        let stats = self.connection.stats();
        let (sent, received) = self.routes.socket_bytes();
        let now = (stats.udp_tx.bytes + sent, stats.udp_rx.bytes + received);
        let before = std::mem::replace(&mut *self.counted.lock(), now);
        (
            now.0.saturating_sub(before.0),
            now.1.saturating_sub(before.1),
        )
    }

    pub(super) fn path(&self) -> (PeerPath, Duration) {
        let paths = self.connection.paths();
        let selected = paths.iter().find(iroh::endpoint::Path::is_selected);
        selected.map_or((PeerPath::Unknown, Duration::ZERO), |path| {
            (path.remote_addr().into(), path.rtt())
        })
    }

    pub(super) fn close_as_lost(&self) {
        self.lost.store(true, Ordering::Release);
        close(&self.connection, UnexpectedClose::REASON);
    }

    pub(super) fn is_lost(&self) -> bool {
        self.lost.load(Ordering::Acquire)
    }

    /// Closes the connection if `reason` says that the other end has another network, wire version or key.
    ///
    /// One key may be used on several networks, so a stale address can lead to a node that has the
    /// peer's id but is not the peer. While that connection is open, it hides the real peer.
    pub(super) fn note_refusal(&self, reason: Reason) {
        if FOREIGN.contains(&reason) {
            self.foreign.get_or_init(|| reason);
            close(&self.connection, reason);
        }
    }

    pub(super) fn foreign(&self) -> Option<Reason> {
        self.foreign.get().copied()
    }

    pub(super) fn set_expelled(&self) {
        self.expelled.store(true, Ordering::Release);
    }

    pub(super) fn is_expelled(&self) -> bool {
        self.expelled.load(Ordering::Acquire)
    }

    pub(super) fn is_proven(&self) -> bool {
        self.proven.initialized()
    }

    pub(super) fn set_greeted(&self) {
        self.greeted.store(true, Ordering::Release);
    }

    pub(super) fn is_greeted(&self) -> bool {
        self.greeted.load(Ordering::Acquire)
    }
}

/// A guard that keeps a connection open and enables its liveness checks.
#[derive(Debug)]
pub struct LinkUse {
    conn: Arc<Conn>,
    /// The receive window reservation, if this guard belongs to a sub-stream.
    window: Option<Arc<Reservation>>,
}

impl LinkUse {
    pub(super) fn new(conn: Arc<Conn>) -> Self {
        conn.users.fetch_add(1, Ordering::AcqRel);
        Self { conn, window: None }
    }

    /// Reserves receive window for a sub-stream, so that its unread data cannot block others.
    pub(crate) fn with_window(mut self) -> Self {
        self.window = Some(Arc::new(self.conn.window.reserve()));
        self
    }

    pub(super) fn conn(&self) -> &Arc<Conn> {
        &self.conn
    }

    pub fn peer(&self) -> PeerId {
        self.conn.peer()
    }

    /// Returns the iroh connection, for its statistics and keying material.
    pub fn connection(&self) -> &Connection {
        &self.conn.connection
    }
}

impl Clone for LinkUse {
    fn clone(&self) -> Self {
        let mut clone = Self::new(Arc::clone(&self.conn));
        clone.window.clone_from(&self.window);
        clone
    }
}

impl Drop for LinkUse {
    fn drop(&mut self) {
        *self.conn.idle_since.lock() = Instant::now();
        self.conn.users.fetch_sub(1, Ordering::AcqRel);
    }
}
