//! [`Revocable`]: a list of revocations for policies that go by evidence.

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

/// What a policy knows of a peer that it admits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Machine {
    /// The processor's own id, in hexadecimal digits.
    pub processor: String,
    /// When its evidence was made.
    pub quoted: DateTime<Utc>,
    /// Until when the peer is admitted.
    pub until: DateTime<Utc>,
}

/// A policy that goes by evidence: `Tdx` or [`Snp`](super::snp::Snp).
pub trait Attests: TicketValidator {
    /// Whether a ticket admits a peer, and on which machine it runs.
    fn machine(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Machine, Denial>;
}

/// Accepts what a policy accepts, except for processors, peers and tickets on a list of revocations.
///
/// The list can be one that [nodes share](crate::tickets::revocations_from_set). It can change while the
/// policy is in use; whoever is revoked is dropped within a few seconds. Unlike
/// [`deny_processor`](super::snp::Snp::deny_processor), it is no part of the policy's identity, so that
/// nodes can learn of revocations each at its own time.
///
/// A revocation of a processor, `processor ID issued before TIME`, spares evidence that was made later.
#[derive(Clone, Debug)]
pub struct Revocable<P> {
    policy: P,
    list: Revocations,
}

impl<P: Attests> Revocable<P> {
    /// Has the list count for this policy.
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
        // A policy that does not tell of its changes is asked every few seconds, and so is this one.
        Some(self.policy.changes()?.and(self.list.changes()))
    }
}
