//! The layout of a location. Names say enough that no manifest has to be read to know which backups exist.
//!
//! ```text
//! cluster                       the id of the cluster that owns the location
//! probe                         written twice, to test conditional writes
//! EPOCH/running                 the time until which the epoch counts as running
//! EPOCH/recent                  the names of the latest manifests, for stores that list them late
//! EPOCH/chunks/HASH             a piece of a file
//! EPOCH/manifests/NUMBER-TIME   a backup
//! EPOCH/revocations/REVISION    what had been revoked at that revision of the grants
//! EPOCH/history/SHARD/FIRST-LAST-TIME   consecutive entries of a machine's shard
//! EPOCH/wishes/SHARD-INDEX      asks for a backup that has this entry
//! ```

use {
    super::{
        CONCURRENT,
        location::{Location, Mode},
    },
    crate::failure::Failure,
    chrono::{DateTime, NaiveDateTime, Utc},
    core::fmt,
    mosaik::futures::{StreamExt, TryStreamExt, stream},
    std::collections::{BTreeMap, BTreeSet},
};

const TIME: &str = "%Y%m%dT%H%M%SZ";
const DOUBTFUL: &str = "-doubtful";
const MAX_RECENT: usize = 16;
const MAX_RECENT_BYTES: u64 = 4 << 10;

fn parse_time(text: &str) -> Option<DateTime<Utc>> {
    Some(NaiveDateTime::parse_from_str(text, TIME).ok()?.and_utc())
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Epoch {
    pub(super) start: DateTime<Utc>,
    pub(super) id: u64,
}

impl Epoch {
    pub(super) fn new((start_ms, id): (u64, u64)) -> Self {
        Self {
            start: DateTime::from_timestamp((start_ms / 1_000).cast_signed(), 0)
                .unwrap_or_default(),
            id,
        }
    }

    fn parse(name: &str) -> Option<Self> {
        let (start, id) = name.split_once('-')?;
        Some(Self {
            start: parse_time(start)?,
            id: u64::from_str_radix(id, 16).ok()?,
        })
        .filter(|epoch| epoch.to_string() == name)
    }

    pub(super) fn chunks(self) -> String {
        format!("{self}/chunks")
    }

    pub(super) fn chunk(self, hash: &str) -> String {
        format!("{}/{hash}", self.chunks())
    }

    fn manifests(self) -> String {
        format!("{self}/manifests")
    }

    pub(super) fn revocations(self) -> String {
        format!("{self}/revocations")
    }

    pub(super) fn history(self) -> String {
        format!("{self}/history")
    }

    pub(super) fn wishes(self) -> String {
        format!("{self}/wishes")
    }

    pub(super) fn running(self) -> String {
        format!("{self}/running")
    }

    fn recent(self) -> String {
        format!("{self}/recent")
    }

    /// Returns the epoch's backups, oldest first.
    pub(crate) async fn backups(self, location: &Location) -> Result<Vec<Backup>, Failure> {
        let names = location.list(&self.manifests()).await?.objects;
        let parse = |name: &str| Backup::parse(self, name);
        let mut backups: BTreeSet<_> = names.keys().filter_map(|name| parse(name)).collect();
        // An unreadable list is like a damaged one, which the next backup replaces.
        let recent = location.get(&self.recent(), MAX_RECENT_BYTES).await;
        let recent = recent.ok().flatten().unwrap_or_default();
        for backup in String::from_utf8_lossy(&recent).lines().filter_map(parse) {
            if !backups.contains(&backup) && location.has(&backup.manifest()).await? {
                backups.insert(backup);
            }
        }
        Ok(Vec::from_iter(backups))
    }

    /// Deletes the manifests first, so that an interruption leaves no backup without its chunks.
    pub(crate) async fn delete(self, location: &Location) -> Result<(), Failure> {
        for backup in self.backups(location).await? {
            location.delete(&backup.manifest()).await?;
        }
        let shards = location.list(&self.history()).await?.folders.into_iter();
        let shards = shards.map(|shard| format!("{}/{shard}", self.history()));
        for folder in shards.chain([
            self.history(),
            self.wishes(),
            self.manifests(),
            self.chunks(),
            self.revocations(),
            self.to_string(),
        ]) {
            let names = location.list(&folder).await?.objects.into_keys();
            let deleted = stream::iter(names)
                .map(async |name| location.delete(&format!("{folder}/{name}")).await);
            deleted
                .buffer_unordered(CONCURRENT)
                .try_collect::<()>()
                .await?;
            location.delete(&folder).await?;
        }
        Ok(())
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:016x}", self.start.format(TIME), self.id)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Backup {
    pub(crate) epoch: Epoch,
    /// Orders an epoch's backups, whatever the servers' clocks say.
    pub(super) number: u64,
    pub(crate) time: DateTime<Utc>,
    /// Whether it may lack writes that were acknowledged before `time`.
    pub(crate) is_doubtful: bool,
}

impl Backup {
    fn parse(epoch: Epoch, name: &str) -> Option<Self> {
        let (number, time) = name.trim_end_matches(DOUBTFUL).split_once('-')?;
        Some(Self {
            epoch,
            number: number.parse().ok()?,
            time: parse_time(time)?,
            is_doubtful: name.ends_with(DOUBTFUL),
        })
    }

    fn name(&self) -> String {
        let mark = if self.is_doubtful { DOUBTFUL } else { "" };
        format!("{}-{}{mark}", self.number, self.time.format(TIME))
    }

    pub(super) fn manifest(&self) -> String {
        format!("{}/{}", self.epoch.manifests(), self.name())
    }

    /// Makes [`Epoch::backups`] return this backup from the moment that its manifest is written.
    pub(super) async fn announce(self, location: &Location) -> Result<(), Failure> {
        let known = self.epoch.backups(location).await?;
        let latest = known.iter().chain([&self]).rev().take(MAX_RECENT);
        let names = Vec::from_iter(latest.map(Self::name)).join("\n");
        location
            .put(&self.epoch.recent(), names.into(), Mode::Replace)
            .await?;
        Ok(())
    }
}

impl fmt::Display for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.epoch, self.number)
    }
}

/// The backups of each epoch, oldest first. An epoch without any may have the chunks of an unfinished one.
pub(crate) struct Catalog(pub(crate) BTreeMap<Epoch, Vec<Backup>>);

impl Catalog {
    pub(crate) async fn read(location: &Location) -> Result<Self, Failure> {
        let mut epochs = BTreeMap::new();
        for epoch in location
            .list("")
            .await?
            .folders
            .iter()
            .filter_map(|name| Epoch::parse(name))
        {
            epochs.insert(epoch, epoch.backups(location).await?);
        }
        Ok(Self(epochs))
    }

    pub(super) fn of(&self, epoch: Epoch) -> &[Backup] {
        self.0.get(&epoch).map_or(&[], Vec::as_slice)
    }

    fn last_of_each(&self) -> impl Iterator<Item = Backup> {
        self.0
            .values()
            .filter_map(|backups| backups.last().copied())
    }

    pub(crate) fn newest(&self) -> Option<Backup> {
        self.last_of_each().max_by_key(|backup| backup.time)
    }

    /// Returns the named backup, the newest of the named epoch, or the newest of all if no other could be meant.
    pub(crate) fn choose(&self, name: Option<&str>) -> Result<Backup, Failure> {
        if let Some(name) = name.map(str::trim) {
            let is_named = |backup: &Backup| {
                [backup.to_string(), backup.epoch.to_string()]
                    .iter()
                    .any(|own| own.eq_ignore_ascii_case(name))
            };
            return self
                .0
                .values()
                .flatten()
                .copied()
                .rfind(is_named)
                .ok_or_else(|| {
                    Failure::new(format!(
                        "there is no backup {name:?}; see `mosaik backup list`"
                    ))
                });
        }
        // Nothing tells a drill's epoch from the real cluster's.
        let mut choices: BTreeSet<_> = self.last_of_each().collect();
        let why = match choices.len() {
            0 => return Err(Failure::new("the location has no backup")),
            1 => "the newest backup is doubtful",
            _ => "several epochs have backups, as after a restore or a drill",
        };
        for backups in self.0.values() {
            choices.extend(backups.iter().rfind(|backup| !backup.is_doubtful));
        }
        if let (1, Some(only)) = (choices.len(), choices.first()) {
            return Ok(*only);
        }
        let options = choices.iter().rev().map(|backup| {
            let mark = if backup.is_doubtful { ", doubtful" } else { "" };
            // Without `--at`, a backup's name would leave out the machines' later commands.
            let name = if self.of(backup.epoch).last() == Some(backup) {
                backup.epoch.to_string()
            } else {
                format!("{backup} --at now")
            };
            format!("--backup {name} (of {}{mark})", backup.time)
        });
        let options: Vec<_> = options.collect();
        Err(Failure::new(format!(
            "{why}; choose {}",
            options.join(" or ")
        )))
    }
}
