//! [`LocalEntry`]: the local peer's entry and its cached signature.

use {
    crate::peer::{PeerEntry, PeerEntryVersion, SignedPeerEntry, version::unix_micros},
    iroh::SecretKey,
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
};

/// The local peer's entry, signed lazily so that changes are cheap.
#[derive(Debug)]
pub(super) struct LocalEntry {
    secret: SecretKey,
    began: Instant,
    /// The unsigned entry. It is `None` only while an update has temporarily taken it out.
    entry: Option<PeerEntry>,
    signed: Arc<SignedPeerEntry>,
}

impl LocalEntry {
    pub(super) fn new(secret: SecretKey, entry: PeerEntry) -> Self {
        let signed = sign(&secret, &entry);
        Self {
            secret,
            began: Instant::now(),
            entry: Some(entry),
            signed,
        }
    }

    /// Applies `change`, and returns whether the entry changed.
    ///
    /// # Panics
    /// Panics if `change` alters the entry's peer id or network id.
    pub(super) fn update(&mut self, change: impl FnOnce(PeerEntry) -> PeerEntry) -> bool {
        let before = self
            .entry
            .take()
            .expect("the entry is only absent during an update");
        let (version, id, network) = (before.update_version(), *before.id(), *before.network_id());
        let after = change(before);
        assert!(
            *after.id() == id && *after.network_id() == network,
            "an update must not change the local entry's peer or network"
        );
        let changed = after.update_version() != version;
        self.entry = Some(after);
        changed
    }

    /// Raises the entry's version above `version`, which another process signed with the same key.
    pub(super) fn supersede(&mut self, version: PeerEntryVersion) {
        self.update(|entry| {
            let newest = entry.update_version().max(version);
            entry.succeeding(newest)
        });
    }

    pub(super) fn uptime(&self) -> Duration {
        self.began.elapsed()
    }

    /// Updates the entry's timestamps after a clock jump, as peers may have rejected the old ones.
    pub(super) fn redate(&mut self) {
        let uptime_ms = u64::try_from(self.uptime().as_millis()).unwrap_or(u64::MAX);
        let started_ms = (unix_micros() / 1_000).saturating_sub(uptime_ms);
        self.update(|entry| entry.redated(started_ms));
    }

    pub(super) fn signed(&mut self) -> &Arc<SignedPeerEntry> {
        let entry = self
            .entry
            .as_ref()
            .expect("the entry is only absent during an update");
        if entry.update_version() != self.signed.update_version() {
            self.signed = sign(&self.secret, entry);
        }
        &self.signed
    }
}

fn sign(secret: &SecretKey, entry: &PeerEntry) -> Arc<SignedPeerEntry> {
    let signed = entry
        .clone()
        .sign(secret)
        .expect("the local entry carries the local key's id");
    Arc::new(signed)
}

#[cfg(test)]
mod tests {
    use {super::*, crate::util::NetworkId, iroh::EndpointAddr};

    fn local() -> LocalEntry {
        let secret = SecretKey::from_bytes(&[1; 32]);
        let address = EndpointAddr::new(secret.public());
        LocalEntry::new(
            secret,
            PeerEntry::starting_now(NetworkId::from("net"), address),
        )
    }

    #[test]
    fn entry_is_signed_again_only_after_a_change() {
        let mut local = local();
        let first = Arc::clone(local.signed());
        assert!(!local.update(|entry| entry.remove_tags("absent")));
        assert!(Arc::ptr_eq(&first, local.signed()));
        assert!(local.update(|entry| entry.add_tags("tag")));
        let second = Arc::clone(local.signed());
        assert!(second.is_newer_than(&first) && second.tags().len() == 1);
    }

    #[test]
    fn supersede_raises_the_version_above_the_given_one() {
        let mut local = local();
        let ahead_us = unix_micros() + 1_000_000_000_000;
        let ahead = PeerEntryVersion::from_parts(ahead_us / 1_000, ahead_us);
        local.supersede(ahead);
        assert!(local.signed().update_version() > ahead);
        assert!(local.signed().updated_ms() < ahead.started_ms());
        let current = local.signed().update_version();
        local.supersede(PeerEntryVersion::default());
        assert!(local.signed().update_version() > current);
    }
}
