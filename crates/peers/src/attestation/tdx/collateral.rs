//! Shares collateral (Intel's data for verifying quotes) with peers, and saves it to disk.

use {
    crate::{
        discovery::Discovery,
        peer::{PeerEntry, Ticket, TicketClass},
        util::replace_file,
    },
    chrono::Utc,
    core::time::Duration,
    mosaik_attest::tdx::CollateralStore,
    mosaik_primitives::Digest,
    std::{
        fs, io,
        path::{Path, PathBuf},
    },
};

/// The ticket class under which peers publish collateral, as `Collateral::to_json` writes it.
pub(crate) const OFFER_CLASS: TicketClass = Digest::from_bytes([
    0x4c, 0x82, 0x5c, 0xd9, 0x3b, 0x62, 0x7d, 0xcd, 0x6e, 0x83, 0x7f, 0x3b, 0xda, 0xa0, 0xc9, 0x11,
    0x74, 0x9a, 0xc0, 0x9b, 0x1b, 0x7a, 0x13, 0x27, 0x1b, 0x6d, 0x2d, 0xa6, 0x96, 0x07, 0xba, 0xad,
]);

/// How often to check the store for changes. A short delay is harmless, because collateral
/// stays valid for weeks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Publishes the store's collateral whenever it changes.
pub async fn share(store: CollateralStore, discovery: Discovery) {
    let mut published = None;
    loop {
        let version = store.version();
        if published != Some(version) {
            let offers = store.all();
            let offers = offers.iter().map(|one| one.to_json().into());
            let offers: Vec<_> = offers.map(|json| Ticket::new(OFFER_CLASS, json)).collect();
            discovery.update_local(|entry| {
                let entry = entry.remove_tickets_of(OFFER_CLASS);
                offers.into_iter().fold(entry, PeerEntry::add_ticket)
            });
            published = Some(version);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Loads the file written by [`keep`], if it exists.
pub fn restore(store: &CollateralStore, file: &Path) -> io::Result<()> {
    let saved = match fs::read_to_string(file) {
        Ok(saved) => saved,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    store.restore(&saved, Utc::now()).map_err(io::Error::other)
}

/// Saves the store's collateral (Intel's data for verifying quotes) to `file` after each change.
pub async fn keep(store: CollateralStore, file: PathBuf) {
    let mut written = None;
    loop {
        let version = store.version();
        if written != Some(version) {
            let (saved, path) = (store.save(), file.clone());
            let done =
                crate::util::spawn_blocking(move || replace_file(&path, saved.as_bytes())).await;
            match done {
                Ok(Ok(())) => written = Some(version),
                Ok(Err(why)) => {
                    warn!(file = %file.display(), %why, "collateral was not saved");
                    tokio::time::sleep(60 * POLL_INTERVAL).await;
                }
                // The runtime is shutting down.
                Err(_) => return,
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
