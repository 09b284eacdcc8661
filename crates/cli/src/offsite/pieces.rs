//! The machines' histories at a location: [`Piece`]s, and the [`Mark`]s that tie them to backups.

use {
    super::{catalog::Epoch, location::Location},
    crate::failure::Failure,
    mosaik::{Digest, machines::archive::StoredShard},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// The pieces of a machine that no backup has stay for this long after the oldest backup's start,
/// because the servers' clocks differ.
const MARGIN_MS: u64 = 600_000;

/// Returns the folder of one shard's history. A machine that is dropped or recovered gets another.
pub(super) fn folder(group: &Digest, lineage: &Digest) -> String {
    format!("{:.16}-{:.16}", group.to_string(), lineage.to_string())
}

/// Returns `NAME`, or `NAME/SHARD`.
pub(super) fn label(stored: &StoredShard) -> String {
    match stored.shard.count {
        1 => stored.name.clone(),
        _ => format!("{}/{}", stored.name, stored.shard.index),
    }
}

/// Where a backup ends in one shard's history.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Mark {
    pub(super) folder: String,
    /// The hash of the [`label`], because manifests are not encrypted.
    label: Digest,
    pub(super) index: u64,
    pub(super) time_ms: u64,
    /// The last entry that the location had when the backup was stored.
    pub(super) shipped: Option<u64>,
}

impl Mark {
    pub(super) fn of(stored: &StoredShard) -> Self {
        Self {
            folder: folder(&stored.group, &stored.lineage),
            label: Digest::hash(label(stored).as_bytes()),
            index: stored.progress.head.index,
            time_ms: stored.progress.head.time_ms,
            shipped: None,
        }
    }

    pub(super) fn is_of(&self, label: &str) -> bool {
        self.label == Digest::hash(label.as_bytes())
    }
}

/// Consecutive entries of one shard. The pieces of two leaders may overlap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Piece {
    pub(super) first: u64,
    pub(super) last: u64,
    /// The time of the last entry.
    pub(super) time_ms: u64,
}

impl Piece {
    fn parse(name: &str) -> Option<Self> {
        let numbers: Option<Vec<u64>> = name.split('-').map(|part| part.parse().ok()).collect();
        let [first, last, time_ms] = numbers?.try_into().ok()?;
        Some(Self {
            first,
            last,
            time_ms,
        })
    }

    pub(super) fn name(self, epoch: Epoch, folder: &str) -> String {
        let Self {
            first,
            last,
            time_ms,
        } = self;
        format!("{}/{folder}/{first}-{last}-{time_ms}", epoch.history())
    }
}

impl Epoch {
    /// Returns a shard's pieces with their sizes.
    pub(super) async fn pieces(
        self,
        location: &Location,
        folder: &str,
    ) -> Result<BTreeMap<Piece, u64>, Failure> {
        let listed = location
            .list(&format!("{}/{folder}", self.history()))
            .await?;
        let objects = listed.objects.into_iter();
        Ok(objects
            .filter_map(|(name, bytes)| Some((Piece::parse(&name)?, bytes)))
            .collect())
    }

    /// Returns the index of the last entry that the location has of a shard.
    pub(super) async fn last_shipped(
        self,
        location: &Location,
        folder: &str,
    ) -> Result<Option<u64>, Failure> {
        let pieces = self.pieces(location, folder).await?.into_keys();
        Ok(pieces.map(|piece| piece.last).max())
    }

    /// Returns the pieces that continue none of the backups with these `marks`, of which the oldest
    /// has begun at `oldest_ms`.
    pub(super) async fn unused_pieces(
        self,
        location: &Location,
        marks: &[Mark],
        oldest_ms: u64,
    ) -> Result<Vec<String>, Failure> {
        let mut names = Vec::new();
        for folder in location.list(&self.history()).await?.folders {
            let own = marks.iter().filter(|mark| mark.folder == folder);
            let needed = own.map(|mark| mark.index).min();
            let is_unused = |piece: &Piece| {
                needed.map_or(
                    piece.time_ms.saturating_add(MARGIN_MS) < oldest_ms,
                    |first| piece.last < first,
                )
            };
            let pieces = self.pieces(location, &folder).await?.into_keys();
            names.extend(
                pieces
                    .filter(is_unused)
                    .map(|piece| piece.name(self, &folder)),
            );
        }
        Ok(names)
    }
}
