//! Access to a peer's individual connections, for checks such as attestation.

use {
    super::{
        conn::{Conn, LinkUse},
        error::LinkError,
        header::Protocol,
        table::{Links, OpenError, Opened, close},
    },
    crate::{transport::close::Reason, util::PeerId},
    bytes::Bytes,
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::sync::{Arc, Weak},
};

/// A callback for every new connection, run before anything is served. It must not block.
///
/// If the peer has other connections, the callback gets a [`Hold`] to pause the new connection.
pub type Watcher = dyn Fn(&PeerId, Option<&Hold>) + Send + Sync;

/// A guard that pauses a connection, except for attestation requests. Incoming sub-streams wait,
/// and outgoing ones use other connections.
#[derive(Debug)]
pub struct Hold(Arc<Conn>);

impl Hold {
    pub(super) fn new(conn: Arc<Conn>) -> Self {
        conn.holds.send_modify(|holds| *holds += 1);
        Self(conn)
    }

    pub fn link(&self) -> LinkUse {
        LinkUse::new(Arc::clone(&self.0))
    }
}

impl Clone for Hold {
    fn clone(&self) -> Self {
        Self::new(Arc::clone(&self.0))
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.0.holds.send_modify(|holds| *holds -= 1);
    }
}

impl Conn {
    pub(super) fn is_held(&self) -> bool {
        *self.holds.borrow() > 0
    }

    /// Waits until no `Hold` pauses the connection, and returns whether it is still open.
    pub(super) async fn wait_released(&self) -> bool {
        if !self.is_held() {
            return true;
        }
        let mut holds = self.holds.subscribe();
        let released = holds.wait_for(|holds| *holds == 0).await.is_ok();
        released && self.is_open()
    }
}

#[derive(Default)]
pub(super) struct Watchers(Mutex<Vec<Weak<Watcher>>>);

impl Watchers {
    pub(super) fn notify(&self, peer: &PeerId, hold: Option<&Hold>) {
        // Called without the lock: a watcher may take locks of its own.
        let all = self.0.lock().clone();
        for watcher in all.iter().filter_map(Weak::upgrade) {
            watcher(peer, hold);
        }
    }

    fn add(&self, watcher: &Arc<Watcher>) {
        let mut all = self.0.lock();
        all.retain(|one| one.strong_count() > 0);
        all.push(Arc::downgrade(watcher));
    }
}

impl LinkUse {
    /// Closes the connection and all its sub-streams.
    pub fn cut(&self, reason: impl Into<Reason>) {
        close(self.connection(), reason.into());
    }
}

impl Links {
    /// Calls `watcher` for every new connection until the watcher is dropped.
    pub fn watch(&self, watcher: &Arc<Watcher>) {
        self.0.watchers.add(watcher);
    }

    /// Returns the open connections to `peer`, except those paused by a `Hold`.
    pub fn each(&self, peer: &PeerId) -> Vec<LinkUse> {
        let table = self.0.table.lock();
        let theirs = table.links.get(peer).into_iter().flatten();
        let open = theirs.filter(|conn| conn.is_open() && !conn.is_held());
        open.map(|conn| LinkUse::new(Arc::clone(conn))).collect()
    }

    /// Opens a sub-stream like [`Links::open`], but only on the given connection.
    pub async fn open_over(
        &self,
        link: LinkUse,
        protocol: Protocol,
        resource: Digest,
    ) -> Result<Opened, LinkError> {
        let header = self.header_for(protocol, resource, Bytes::new());
        let opened = self.open_on(link, &header).await;
        opened.map_err(|error| match error {
            OpenError::ConnectionEnded(error) | OpenError::Failed(error) => error,
        })
    }
}
