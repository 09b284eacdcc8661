//! [`Tdx`] as a validator of tickets.

use {
    super::{Tdx, collateral::OFFER_CLASS},
    crate::{
        peer::{PeerEntry, TicketClass},
        tee::{Attests, Machine},
        tickets::{Denial, Expiration, InvalidTicket, TicketValidator},
    },
    chrono::Utc,
    mosaik_primitives::UniqueId,
};

impl TicketValidator for Tdx {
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

impl Attests for Tdx {
    fn machine(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Machine, Denial> {
        let now = Utc::now();
        // Collateral (Intel's data for verifying quotes) is signed, so any peer may supply it.
        for offer in peer.tickets_of(OFFER_CLASS) {
            if let Err(why) = self.collateral().offer(offer.data(), now) {
                tracing::debug!(peer = %peer.id().fmt_short(), %why, "collateral rejected");
            }
        }
        let admission = self.check(ticket, peer.id().as_bytes(), peer.network_id(), now)?;
        Ok(Machine {
            processor: admission.claims.processor,
            quoted: *admission.statement.quoted(),
            until: admission.until,
        })
    }
}
