//! Finds the backups, chunks and pieces of histories that an epoch no longer needs.

use {
    super::{Backups, catalog::Epoch, manifest::Manifest},
    crate::failure::Failure,
    std::collections::BTreeSet,
};

pub(super) struct Garbage {
    /// The manifests come first, so that an interruption leaves no backup without its chunks.
    pub(super) names: Vec<String>,
    /// Why one of the backups that stay cannot be restored.
    pub(super) damage: Option<Failure>,
}

impl Backups {
    /// Spares the newest backups, and the newest intact one that is one cut through all groups.
    pub(super) async fn garbage(&self, epoch: Epoch) -> Result<Garbage, Failure> {
        let present = self.location.list(&epoch.chunks()).await?.objects;
        let mut unused: BTreeSet<_> = present.keys().collect();
        let backups = epoch.backups(&self.location).await?;
        let (mut names, mut damage, mut has_cut) = (Vec::new(), None, false);
        // `None` once a manifest is unreadable.
        let (mut marks, mut oldest_ms) = (Some(Vec::new()), 0);
        for (age, backup) in backups.iter().rev().enumerate() {
            if age >= usize::from(self.keep) && (has_cut || backup.is_doubtful) {
                names.push(backup.manifest());
                continue;
            }
            let checked = match Manifest::read(&self.location, *backup).await {
                Ok(manifest) => {
                    for hash in manifest.hashes() {
                        unused.remove(hash);
                    }
                    if let Some(marks) = &mut marks {
                        marks.extend_from_slice(&manifest.marks);
                    }
                    oldest_ms = backup.time.timestamp_millis().unsigned_abs();
                    self.check_chunks(epoch, &manifest, &present).await
                }
                Err(why) => {
                    // The backup may need any chunk, should its manifest be repaired.
                    unused.clear();
                    marks = None;
                    Err(why)
                }
            };
            match checked {
                Ok(()) => has_cut |= !backup.is_doubtful,
                Err(why) => {
                    damage = Some(Failure::new(format!(
                        "the backup {backup} is damaged: {why}"
                    )));
                }
            }
        }
        names.extend(unused.into_iter().map(|hash| epoch.chunk(hash)));
        if let Some(marks) = marks {
            names.extend(
                epoch
                    .unused_pieces(&self.location, &marks, oldest_ms)
                    .await?,
            );
        }
        Ok(Garbage { names, damage })
    }
}
