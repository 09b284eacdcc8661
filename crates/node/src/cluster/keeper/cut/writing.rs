//! Writes the chosen copies into one backup directory, as if the coordinator had stored them all.

use {
    super::{super::Keeper, choice::Choice},
    crate::cluster::copies::Notes,
    bytes::Bytes,
    mosaik_groups::{naming::GENERATIONS_FILE, records},
    mosaik_peers::util::space::free_bytes,
    mosaik_protocol::consensus::{HardState, PeerKey},
    mosaik_storage::{BackUp, DiskOptions, Parts},
    std::{
        io::{self, Read},
        path::{Path, PathBuf},
    },
    tokio::sync::mpsc,
};

/// The sources' exports. `None` follows the last page, so that a cancelled backup does not look
/// complete.
struct Pages {
    queue: mpsc::Receiver<Option<Bytes>>,
    current: Option<Bytes>,
}

impl Read for Pages {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.current.as_ref().is_some_and(Bytes::is_empty) {
            let next = self.queue.blocking_recv();
            self.current = next.ok_or_else(|| io::Error::other("the backup was cancelled"))?;
        }
        let Some(page) = &mut self.current else {
            return Ok(0);
        };
        let part = page.split_to(out.len().min(page.len()));
        out[..part.len()].copy_from_slice(&part);
        Ok(part.len())
    }
}

/// Rewrites another server's hard state so that `owner` may open the group. Like every member that
/// starts from a backup, the owner takes a new incarnation, and so inherits no vote (ADR 8).
fn adopt(stored: Bytes, owner: PeerKey) -> io::Result<Bytes> {
    let hard = HardState::decode(stored);
    let mut hard = hard.map_err(|error| io::Error::other(error.to_string()))?;
    hard.member.peer = owner;
    Ok(hard.encode())
}

/// Fails if the backup would fill the target's disk, which may be the server's own. Blocks.
fn check_free_space(to: &Path, content_bytes: u64) -> io::Result<()> {
    let needed = (content_bytes / 4)
        .saturating_mul(5)
        .saturating_add(2 * DiskOptions::DEFAULT.journal_bytes);
    match free_bytes(to) {
        Some(free) if free < needed => Err(io::Error::other(format!(
            "the backup of all servers' data needs {} MiB in {}, but only {} MiB are free",
            needed.div_ceil(1 << 20),
            to.display(),
            free >> 20
        ))),
        _ => Ok(()),
    }
}

impl Keeper {
    /// Returns the files that describe the stored groups, with each group as its source describes
    /// it.
    fn describe_copies(&self, choice: &Choice) -> io::Result<[(&'static str, Vec<u8>); 2]> {
        let mut notes = Notes {
            groups: self.copies.notes.lock().groups.clone(),
            ..Notes::default()
        };
        for (id, chosen) in &choice.groups {
            notes.groups.remove(id);
            notes
                .groups
                .extend(chosen.copy.note.map(|note| (*id, note)));
        }
        let files = choice.offers.iter().map(|(server, offer)| {
            let supplied = choice.groups.iter();
            let supplied = supplied.filter(|(_, chosen)| chosen.server == *server);
            (&offer.records[..], supplied.map(|(id, _)| *id).collect())
        });
        Ok([
            (GENERATIONS_FILE, notes.encode()?),
            (records::FILE, records::merge(files)?),
        ])
    }

    /// Writes the backup from the pages in `queue`. A failure leaves no files.
    pub(super) async fn assemble(
        &self,
        choice: &Choice,
        queue: mpsc::Receiver<Option<Bytes>>,
        to: PathBuf,
        copied: &'static [&'static str],
    ) -> io::Result<BackUp> {
        let (written, bytes) = (self.describe_copies(choice)?, choice.bytes());
        let groups = choice.groups.keys().copied().collect();
        let owner = PeerKey(*self.id.as_bytes());
        let assembled = self.node.groups.with_store(move |store| {
            check_free_space(&to, bytes)?;
            let current = Some(Bytes::new());
            let parts = Parts {
                exports: &mut Pages { queue, current },
                groups,
                adopt: &|stored| adopt(stored, owner),
                copied,
                written: &written,
            };
            store.assemble(&to, parts).map_err(io::Error::other)
        });
        assembled.await
    }
}
