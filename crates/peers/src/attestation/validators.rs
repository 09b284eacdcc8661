//! Implements [`TicketValidator`] for the policy of each platform.

use {
    crate::{
        attestation::revocable::{Attests, Machine},
        peer::{PeerEntry, TicketClass},
        tickets::{Denial, Expiration, InvalidTicket, TicketValidator},
    },
    chrono::Utc,
    mosaik_attest::{cca::Cca, snp::Snp},
    mosaik_primitives::UniqueId,
};

macro_rules! validator {
    ($policy:ty) => {
        impl TicketValidator for $policy {
            fn class(&self) -> TicketClass {
                Self::CLASS
            }

            fn signature(&self) -> UniqueId {
                Self::signature(self)
            }

            fn validate(
                &self,
                ticket: &[u8],
                peer: &PeerEntry,
            ) -> Result<Expiration, InvalidTicket> {
                self.judge(ticket, peer).map_err(|_| InvalidTicket)
            }

            fn judge(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Expiration, Denial> {
                Ok(Expiration::At(self.machine(ticket, peer)?.until))
            }
        }
    };
    // For policies whose tickets contain all that a check needs.
    ($policy:ty, self_contained) => {
        validator!($policy);

        impl Attests for $policy {
            fn machine(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Machine, Denial> {
                let admission =
                    self.check(ticket, peer.id().as_bytes(), peer.network_id(), Utc::now())?;
                Ok(Machine {
                    processor: admission.claims.processor,
                    quoted: *admission.statement.quoted(),
                    until: admission.until,
                })
            }
        }
    };
}

validator!(Cca, self_contained);
validator!(Snp, self_contained);
#[cfg(feature = "tdx")]
validator!(mosaik_attest::tdx::Tdx);
