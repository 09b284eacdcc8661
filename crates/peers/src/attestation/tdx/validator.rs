//! [`Tdx`] as a validator of tickets.

use {
    super::{collateral::OFFER_CLASS, supply::Supply},
    crate::{
        attestation::revocable::{Attests, Machine},
        peer::PeerEntry,
        tickets::Denial,
    },
    chrono::Utc,
    mosaik_attest::{
        Refusal, Ticket,
        tdx::{Quote, Tdx},
    },
};

impl Attests for Tdx {
    fn machine(&self, ticket: &[u8], peer: &PeerEntry) -> Result<Machine, Denial> {
        let supply = Supply::start(self.collateral(), peer.network_id());
        let now = Utc::now();
        // Collateral (Intel's data for verifying quotes) is signed, so any peer may supply it.
        for offer in peer.tickets_of(OFFER_CLASS) {
            if let Err(why) = self.collateral().offer(offer.data(), now) {
                debug!(peer = %peer.id().fmt_short(), %why, "collateral rejected");
            }
        }
        let version = self.collateral().version();
        let admission = self.check(ticket, peer.id().as_bytes(), peer.network_id(), now);
        let needs_collateral = match &admission {
            // If the family is already scheduled, avoid parsing the certificates each time that an
            // admitted peer is checked again.
            Ok(admitted) => {
                !(admitted.claims.family.parse()).is_ok_and(|family| supply.touch(family))
            }
            Err(why) => matches!(
                why,
                Refusal::NoCollateral(_)
                    | Refusal::CollateralExpired(_)
                    | Refusal::CollateralFromTheFuture(_)
            ),
        };
        if needs_collateral {
            let quote = Quote::parse(Ticket::decode(ticket)?.evidence())?;
            let is_awaited = supply.want(&quote, self.collateral().anchor());
            // The collateral may have arrived since the check.
            let has_arrived = || self.collateral().version() != version;
            if admission.is_err() && (is_awaited || has_arrived()) {
                return Err(Denial::UNDECIDED);
            }
        }
        let admission = admission?;
        Ok(Machine {
            processor: admission.claims.processor,
            quoted: *admission.statement.quoted(),
            until: admission.until,
        })
    }
}
