//! Refuses the credentials whose revocation a restore or recovery may have undone.

use {
    super::{Access, Holder, Refused, certificate::Presented},
    crate::peer::PeerEntry,
    chrono::DateTime,
    mosaik_state::cluster::grants::option,
};

impl Access {
    /// Returns a time in Unix milliseconds. This server may have lost the revocations of files
    /// issued before it.
    pub fn doubted_before(&self) -> Option<u64> {
        self.ledger.registry.get()?.borrow().doubted_before()
    }

    /// Fails if the ticket's file is older than a restore or recovery that nobody has confirmed. Servers'
    /// files pass, because the cluster could not form without them.
    pub(super) fn check_issued(&self, ticket: &Presented) -> Result<(), Refused> {
        let certificate = &ticket.certificate;
        let restored_at = self
            .doubted_before()
            .and_then(|time| DateTime::from_timestamp_millis(time.cast_signed()));
        let Some(restored_at) = restored_at
            .filter(|time| certificate.holder != Holder::Server && certificate.issued < *time)
        else {
            return Ok(());
        };
        let detail = format!(
            "the cluster was restored or recovered at {}, and may have lost the revocation of the older credentials {} of {}",
            restored_at.format("%F %T UTC"),
            certificate.id(),
            certificate.holder
        );
        let remedy = format!(
            "With a server's file or a newly issued admin's, repeat the missing revocations, and then run `mosaik grants --confirm {}`.",
            option("network", &self.network)
        );
        // Services wait for the confirmation, whereas an admin has to act.
        Err(match certificate.holder {
            Holder::Service(_) => Refused::Restored(format!("{detail}. {remedy}")),
            _ => Refused::denied(detail, &remedy),
        })
    }

    /// Like `Self::check_issued`, for a request that needs no grant.
    pub fn check_file_of(&self, peer: &PeerEntry) -> Result<(), Refused> {
        self.presented(peer)
            .map_err(|why| Refused::stranger(peer, &why))
            .and_then(|ticket| self.check_issued(&ticket))
            .or_else(|why| self.refuse_request(peer, why))
    }
}
