//! [`Revocable`]: adds a revocation list to an attestation policy.

use {
    crate::{
        peer::{PeerEntry, Ticket, TicketClass},
        tickets::{
            Changes, Denial, Expiration, InvalidTicket, Revocations, Revoked, TicketValidator,
        },
    },
    chrono::{DateTime, Utc},
    mosaik_primitives::UniqueId,
};

/// The attested machine of an admitted peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The processor's id in hexadecimal.
    pub processor: String,
    /// When the evidence was generated.
    pub quoted: DateTime<Utc>,
    /// When the peer's admission expires.
    pub until: DateTime<Utc>,
}

/// An attestation policy: `Tdx`, [`Snp`](mosaik_attest::snp::Snp) or [`Cca`](mosaik_attest::cca::Cca).
pub trait Attests: TicketValidator {
    /// Validates a ticket, and returns the machine that the peer runs on.
    fn machine(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Machine, Denial>;
}

/// Wraps an attestation policy to also reject revoked processors, peers and tickets.
///
/// The list can be shared between nodes and can change at
/// any time. Revoked peers are dropped within a few seconds. Unlike
/// [`deny_processor`](mosaik_attest::snp::Snp::deny_processor), the list is not part of the policy's
/// identity, so nodes need not update it simultaneously.
///
/// A revocation of the form `processor ID issued before TIME` rejects only attestations made before
/// `TIME`, so that processor is accepted again with a newer attestation.
#[derive(Clone, Debug)]
pub struct Revocable<P> {
    policy: P,
    list: Revocations,
}

impl<P: Attests> Revocable<P> {
    /// Applies `list` to `policy`.
    pub const fn new(policy: P, list: Revocations) -> Self {
        Self { policy, list }
    }
}

impl<P: Attests> TicketValidator for Revocable<P> {
    fn class(&self) -> TicketClass {
        self.policy.class()
    }

    fn signature(&self) -> UniqueId {
        self.policy.signature()
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(ticket, peer).map_err(|_| InvalidTicket)
    }

    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        let machine = self.policy.machine(ticket, peer)?;
        let id = Ticket::new(self.class(), ticket.to_vec().into()).id();
        let revoked = [
            Revoked::Processor(machine.processor),
            Revoked::Peer(*peer.id().as_bytes()),
            Revoked::Token(id.to_string()),
        ];
        for what in &revoked {
            self.list.check(what, Some(machine.quoted))?;
        }
        Ok(Expiration::At(machine.until))
    }

    fn changes(&self) -> Option<Changes> {
        // If the wrapped policy cannot signal changes, return `None` so that the caller polls.
        Some(self.policy.changes()?.and(self.list.changes()))
    }
}
