//! [`Snp`] as a validator of tickets.

use {
    super::Snp,
    crate::{
        peer::{PeerEntry, TicketClass},
        tee::{Attests, Machine},
        tickets::{Denial, Expiration, InvalidTicket, TicketValidator},
    },
    chrono::Utc,
    mosaik_primitives::UniqueId,
};

impl TicketValidator for Snp {
    fn class(&self) -> TicketClass {
        Self::CLASS
    }

    fn signature(&self) -> UniqueId {
        Self::signature(self)
    }

    fn validate(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, InvalidTicket> {
        self.judge(ticket, peer).map_err(|_| InvalidTicket)
    }

    fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
        Ok(Expiration::At(self.machine(ticket, peer)?.until))
    }
}

impl Attests for Snp {
    fn machine(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Machine, Denial> {
        let admission = self.check(ticket, peer.id().as_bytes(), peer.network_id(), Utc::now())?;
        Ok(Machine {
            processor: admission.claims.processor,
            quoted: *admission.statement.quoted(),
            until: admission.until,
        })
    }
}
