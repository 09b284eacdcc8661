//! Restricts every protocol except discovery and the keys' proofs to the peers that a higher layer admits.
//!
//! Each sub-stream is checked as it opens, in either direction. Discovery is exempt because peers
//! present their credentials through it. The higher layer ends an admission with [`Links::expel`].

use {
    super::{
        conn::LinkUse,
        header::Protocol,
        table::{Links, close},
    },
    crate::{
        transport::close::{NotAllowed, Reason, functions, groups},
        util::PeerId,
    },
    futures::future::BoxFuture,
};

/// Decides whether a connected peer is admitted.
pub(super) type Admits = Box<dyn Fn(PeerId) -> BoxFuture<'static, bool> + Send + Sync>;

impl Links {
    /// Allows sub-streams only with peers that `admits` accepts. Call this at most once, and
    /// before any protocol other than discovery is served or used.
    pub(crate) fn restrict<F>(&self, admits: impl Fn(PeerId) -> F + Send + Sync + 'static)
    where
        F: Future<Output = bool> + Send + 'static,
    {
        let admits: Admits = Box::new(move |peer| Box::pin(admits(peer)));
        let is_first = self.0.admits.set(admits).is_ok();
        assert!(is_first, "the links are restricted only once");
    }

    /// Returns whether the whole network requires a ticket.
    pub fn is_restricted(&self) -> bool {
        self.0.admits.get().is_some()
    }

    /// Checks that `protocol` may be used on `link`. The error is that protocol's `NotAllowed`
    /// reason.
    pub(super) async fn admit(&self, link: &LinkUse, protocol: Protocol) -> Result<(), Reason> {
        let refusal = match protocol {
            Protocol::Discovery | Protocol::Proof => return Ok(()),
            Protocol::Stream | Protocol::Attestation | Protocol::Channel => NotAllowed::REASON,
            Protocol::Groups => groups::NotAllowed::REASON,
            Protocol::Function => functions::NotAllowed::REASON,
        };
        match self.0.admits.get() {
            Some(admits) if !admits(link.peer()).await => Err(refusal),
            _ => Ok(()),
        }
    }

    /// Closes every connection with `peer`, and with them everything that the two nodes share.
    pub(crate) fn expel(&self, peer: &PeerId) {
        let conns = self.0.table.lock().links.get(peer).cloned();
        for conn in conns.unwrap_or_default() {
            conn.set_expelled();
            close(&conn.connection, NotAllowed::REASON);
        }
        self.0.others.end(peer);
    }
}

impl LinkUse {
    /// Returns whether this node closed the connection because the peer lost its admission.
    pub fn is_expelled(&self) -> bool {
        self.conn().is_expelled()
    }

    /// Resolves once [`LinkUse::is_expelled`] holds.
    pub async fn expelled(&self) {
        self.connection().closed().await;
        if !self.is_expelled() {
            core::future::pending::<()>().await;
        }
    }
}
