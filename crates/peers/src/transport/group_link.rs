//! [`Link`]: the connection to a peer, as a group's handshake sees it.
//!
//! This module only binds a proof to one connection. The messages sent over the connection are
//! defined in `lanes`.

use {
    crate::{transport::links::LinkUse, util::PeerId},
    mosaik_primitives::Digest,
};

/// The TLS exporter label for all secrets that groups derive (RFC 5705, §4).
const EXPORTER_LABEL: &[u8] = b"EXPERIMENTAL mosaik groups";

/// An authenticated connection to a peer. Holding one keeps the connection open.
#[derive(Clone, Debug)]
pub struct Link(LinkUse);

impl Link {
    #[doc(hidden)]
    pub const fn new(link: LinkUse) -> Self {
        Self(link)
    }

    /// Returns the peer at the other end.
    pub fn remote_id(&self) -> PeerId {
        self.0.peer()
    }

    /// Returns a secret that only the two ends of this connection know, different for each `label`.
    /// It is keying material exported from the connection's TLS session (RFC 8446, §7.5).
    pub fn shared_random(&self, label: impl AsRef<[u8]>) -> Digest {
        let mut bytes = [0; Digest::LEN];
        self.0
            .connection()
            .export_keying_material(&mut bytes, EXPORTER_LABEL, label.as_ref())
            .expect("a 32-byte export of an established session cannot fail");
        Digest::from_bytes(bytes)
    }
}
