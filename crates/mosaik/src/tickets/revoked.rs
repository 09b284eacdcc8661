//! [`NotRevoked`]: applies [`Revocations`] to any validator.

use {
    super::{Changes, Denial, Expiration, InvalidTicket, Revocations, Revoked, TicketValidator},
    crate::peer::{PeerEntry, Ticket, TicketClass},
    mosaik_primitives::UniqueId,
};

/// Accepts what a validator accepts, except for what is on a list of revocations.
///
/// [`Jwt::with_revocations`](super::Jwt::with_revocations) does more, since it can read tickets. This works
/// with any validator. It heeds revocations of peers and of single tickets, by their [id](Ticket::id) as
/// text. When a ticket was issued is not known, so `issued before` makes no difference.
#[derive(Clone, Debug)]
pub struct NotRevoked<V> {
    validator: V,
    list: Revocations,
}

impl<V: TicketValidator> NotRevoked<V> {
    /// Has the list count for this validator.
    pub const fn new(validator: V, list: Revocations) -> Self {
        Self { validator, list }
    }
}

impl<V: TicketValidator> TicketValidator for NotRevoked<V> {
    fn class(&self) -> TicketClass {
        self.validator.class()
    }

    /// That of the validator, so that each node can learn of revocations at its own time.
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
