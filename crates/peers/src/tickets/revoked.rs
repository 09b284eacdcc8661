//! [`NotRevoked`]: applies [`Revocations`] to any validator.

use {
    super::{Changes, Denial, Expiration, InvalidTicket, Revocations, Revoked, TicketValidator},
    crate::peer::{PeerEntry, Ticket, TicketClass},
    mosaik_primitives::UniqueId,
};

/// Wraps any validator to also reject revoked peers and tickets.
///
/// Tickets are matched by their [id](Ticket::id) as text. Their issue time is unknown, so `issued
/// before` is ignored. [`Jwt::with_revocations`](super::Jwt::with_revocations) supports more kinds
/// of revocation, because it can parse tickets.
#[derive(Clone, Debug)]
pub struct NotRevoked<V> {
    validator: V,
    list: Revocations,
}

impl<V: TicketValidator> NotRevoked<V> {
    /// Wraps `validator` so that it also rejects the peers and tickets that `list` revokes.
    pub const fn new(validator: V, list: Revocations) -> Self {
        Self { validator, list }
    }
}

impl<V: TicketValidator> TicketValidator for NotRevoked<V> {
    fn class(&self) -> TicketClass {
        self.validator.class()
    }

    /// Returns the inner validator's signature. The revocation list is left out, because nodes must
    /// agree on the signature but learn of revocations at different times.
    fn signature(&self) -> UniqueId {
        self.validator.signature()
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(ticket, peer).map_err(|_| InvalidTicket)
    }

    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        let until = self.validator.judge(ticket, peer)?;
        self.list
            .check(&Revoked::Peer(*peer.id().as_bytes()), None)?;
        let id = Ticket::new(self.class(), ticket.to_vec().into()).id();
        self.list.check(&Revoked::Token(id.to_string()), None)?;
        Ok(until)
    }

    fn changes(&self) -> Option<Changes> {
        Some(self.validator.changes()?.and(self.list.changes()))
    }
}
