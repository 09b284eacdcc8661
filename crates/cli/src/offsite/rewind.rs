//! Chooses the backup for a moment, and adds the machines' later entries to the restored store.

use {
    super::{
        CONCURRENT, blocking,
        catalog::{Backup, Catalog},
        location::Location,
        manifest::Manifest,
        pieces::{self, Mark, Piece},
        sealing::{self, SecretKey},
    },
    crate::failure::Failure,
    chrono::{DateTime, SecondsFormat, Utc},
    mosaik::{
        futures::{StreamExt, TryStreamExt, stream},
        machines::archive::{Build, Step, Stored, StoredShard, cut},
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        path::Path,
    },
};

/// How far an operator wants the machines restored.
#[derive(Clone, Debug)]
pub(crate) enum Moment {
    /// To the end of the history, unless one backup is named.
    Latest,
    At(DateTime<Utc>),
    /// To just before the entry with this index, in the shard with this label.
    Before(String, u64),
}

/// The last entries that a restore applies.
#[derive(Clone, Debug)]
struct Limit {
    time_ms: u64,
    /// A shard whose index decides instead.
    shard: Option<(String, u64)>,
}

impl Limit {
    fn admits(&self, folder: &str, index: u64, time_ms: u64) -> bool {
        match &self.shard {
            Some((own, end)) if own == folder => index < *end,
            _ => time_ms <= self.time_ms,
        }
    }
}

pub(crate) struct Plan<'a> {
    location: &'a Location,
    pub(super) key: Option<SecretKey>,
    pub(crate) backup: Backup,
    /// `None` if only the backup is restored.
    limit: Option<Limit>,
}

/// How far one machine has come beyond the backup.
pub(crate) struct Replayed {
    pub(crate) name: String,
    pub(crate) entries: usize,
    /// The time of the last one.
    pub(crate) time: String,
    /// The versions that a build needs for those entries.
    pub(crate) versions: BTreeSet<u32>,
}

fn shown(time_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(time_ms.cast_signed()).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

fn millis(time: DateTime<Utc>) -> u64 {
    time.timestamp_millis().try_into().unwrap_or(0)
}

impl<'a> Plan<'a> {
    /// `name` is that of a backup or an epoch.
    pub(crate) async fn choose(
        location: &'a Location,
        catalog: &Catalog,
        name: Option<&str>,
        moment: Moment,
        key: Option<SecretKey>,
    ) -> Result<Self, Failure> {
        let is_exact = name.is_some_and(|name| name.contains('/'));
        let mut plan = Self {
            location,
            key,
            backup: match (name, catalog.only_epoch(), &moment) {
                // An earlier backup is chosen below, so the newest one may be doubtful.
                (None, Some(epoch), Moment::At(_) | Moment::Before(..)) => {
                    catalog.choose(Some(&epoch.to_string()))?
                }
                _ => catalog.choose(name)?,
            },
            limit: None,
        };
        let mut candidates = catalog.of(plan.backup.epoch).to_vec();
        candidates.retain(|backup| !is_exact || *backup == plan.backup);
        let limit = match moment {
            Moment::Latest => {
                let (time_ms, shard) = (u64::MAX, None);
                plan.limit = (!is_exact).then_some(Limit { time_ms, shard });
                return Ok(plan);
            }
            Moment::At(time) => {
                let end = plan.backup.epoch.last_seen(location).await?;
                let end = end.map_or_else(Utc::now, |end| end.min(Utc::now()));
                if time > end {
                    let end = shown(millis(end));
                    return Err(Failure::new(format!(
                        "{location} knows nothing after {end}; leave out --at for the latest state"
                    )));
                }
                Limit {
                    time_ms: millis(time),
                    shard: None,
                }
            }
            Moment::Before(label, index) => plan.before(&label, index).await?,
        };
        let mut doubtful = None;
        for backup in candidates
            .iter()
            .rev()
            .filter(|backup| millis(backup.time) <= limit.time_ms)
        {
            let is_admitted = |mark: &Mark| limit.admits(&mark.folder, mark.index, mark.time_ms);
            if Manifest::read(location, *backup)
                .await?
                .marks
                .iter()
                .all(is_admitted)
            {
                doubtful = doubtful.or(Some(*backup));
                if !backup.is_doubtful {
                    return Ok(Self {
                        backup: *backup,
                        limit: Some(limit),
                        ..plan
                    });
                }
            }
        }
        let backup = doubtful.ok_or_else(|| {
            let (time, oldest) = (shown(limit.time_ms), candidates[0]);
            Failure::new(format!(
                "no backup had ended by {time}; the earliest, {oldest}, began at {}",
                oldest.time
            ))
        })?;
        Ok(Self {
            backup,
            limit: Some(limit),
            ..plan
        })
    }

    async fn before(&self, label: &str, index: u64) -> Result<Limit, Failure> {
        let manifest = Manifest::read(self.location, self.backup).await?;
        manifest.check_key(self.key)?;
        let mark = manifest.marks.into_iter().find(|mark| mark.is_of(label));
        let Mark { folder, .. } = mark.ok_or_else(|| {
            Failure::new(format!("the backup has no history of {label:?}; a machine with shards needs NAME/SHARD:INDEX"))
        })?;
        let pieces = self.backup.epoch.pieces(self.location, &folder).await?;
        let Some((piece, bytes)) = pieces
            .iter()
            .find(|(piece, _)| (piece.first..=piece.last).contains(&index))
        else {
            let first = pieces.keys().map(|piece| piece.first).min().unwrap_or(0);
            let last = pieces.keys().map(|piece| piece.last).max().unwrap_or(0);
            return Err(Failure::new(format!(
                "{} lacks the index {index} of {label:?}; its history there reaches from {first} to {last}",
                self.location
            )));
        };
        let steps = self.fetch(&folder, *piece, *bytes).await?;
        Ok(Limit {
            time_ms: steps[(index - piece.first) as usize]
                .head
                .time_ms
                .saturating_sub(1),
            shard: Some((folder, index)),
        })
    }

    async fn fetch(&self, folder: &str, piece: Piece, bytes: u64) -> Result<Vec<Step>, Failure> {
        let (name, key) = (piece.name(self.backup.epoch, folder), self.key);
        let (stored, damaged) = (
            self.location.get(&name, bytes).await?,
            self.location.damaged(&name),
        );
        blocking(move || {
            let steps =
                stored.and_then(|stored| Step::decode_all(&sealing::open(&name, &stored, key)?));
            let is_whole = |steps: &Vec<Step>| {
                steps
                    .iter()
                    .map(|step| step.head.index)
                    .eq(piece.first..=piece.last)
            };
            steps.filter(is_whole).ok_or(damaged)
        })
        .await
    }

    /// Returns the shard's last entry in the backup and the later ones up to the limit, or nothing if
    /// the location has none of those.
    async fn steps(&self, stored: &StoredShard, limit: &Limit) -> Result<Vec<Step>, Failure> {
        let (Mark { folder, .. }, base) = (Mark::of(stored), stored.progress.head);
        let mut pieces = self.backup.epoch.pieces(self.location, &folder).await?;
        pieces.retain(|piece, _| stored.progress.has_history && piece.last >= base.index);
        let fetches = stream::iter(pieces).map(|(piece, bytes)| self.fetch(&folder, piece, bytes));
        let (mut fetched, mut steps) = (fetches.buffered(CONCURRENT), Vec::<Step>::new());
        let stop = |steps: &[Step], why: &str| {
            let last = steps.last().map_or(base, |last| last.head);
            Failure::new(format!(
                "the history of {:?} after index {} is unusable: {why}. Restore up to there with --at {}, or choose --backup {}",
                pieces::label(stored),
                last.index,
                shown(last.time_ms),
                self.backup
            ))
        };
        while let Some(piece) = fetched
            .try_next()
            .await
            .map_err(|why| stop(&steps, &why.to_string()))
            .transpose()
        {
            let last = steps.last().map_or(base, |last| last.head);
            // What follows is not needed, or is from the same millisecond.
            let is_complete = !limit.admits(&folder, last.index + 1, last.time_ms + 1);
            let piece = match piece {
                Err(_) if is_complete => break,
                piece => piece?,
            };
            for step in piece {
                let next = steps.last().map_or(base.index, |last| last.head.index + 1);
                if step.head.index < next {
                    continue;
                }
                if step.head.index > next && is_complete {
                    return Ok(steps);
                }
                if step.head.index > next {
                    return Err(stop(
                        &steps,
                        &format!("the location lacks the entries before {}", step.head.index),
                    ));
                }
                if !steps
                    .last()
                    .map_or(step.head == base, |last| step.follows(last.head))
                {
                    return Err(stop(
                        &steps,
                        "the next entry does not fit the chain of hashes",
                    ));
                }
                if !limit.admits(&folder, step.head.index, step.head.time_ms) {
                    return Ok(steps);
                }
                steps.push(step);
            }
        }
        Ok(steps)
    }

    /// Extends the machines in the restored `store`. Also returns the names of the other objects.
    pub(super) async fn replay(
        &self,
        store: &Path,
        builds: &BTreeMap<String, Build>,
    ) -> Result<(Vec<Replayed>, Vec<String>), Failure> {
        let (Some(limit), path) = (&self.limit, store.to_owned()) else {
            return Ok(Default::default());
        };
        let (shards, others) = blocking(move || Ok(Stored::open(&path)?.shards()?)).await?;
        let (mut report, mut additions) = (Vec::new(), Vec::new());
        for machine in shards.chunk_by(|one, other| one.name == other.name) {
            let (name, count) = (&machine[0].name, machine[0].shard.count as usize);
            let mut all = vec![Vec::new(); count];
            for stored in machine
                .iter()
                .filter(|stored| stored.shard.count as usize == count)
            {
                all[stored.shard.index as usize] = self.steps(stored, limit).await?;
            }
            cut(&mut all);
            let new = || all.iter().flat_map(|steps| steps.iter().skip(1));
            let saved = machine.iter().map(|stored| stored.progress.first_version);
            let mut versions: BTreeSet<_> = new().map(|step| step.version).chain(saved).collect();
            versions.remove(&0);
            if let Some(build) = builds.get(name) {
                let checked = versions
                    .iter()
                    .try_for_each(|version| build.check_runs(*version));
                checked.map_err(|why| Failure::new(format!("in {name:?}, {why}")))?;
            }
            let times = machine.iter().map(|stored| stored.progress.head.time_ms);
            report.push(Replayed {
                name: name.clone(),
                entries: new().count(),
                time: shown(
                    new()
                        .map(|step| step.head.time_ms)
                        .chain(times)
                        .max()
                        .unwrap_or(0),
                ),
                versions,
            });
            additions.extend(machine.iter().filter_map(|stored| {
                let steps = all
                    .get_mut(stored.shard.index as usize)
                    .filter(|steps| steps.len() > 1)?;
                Some((stored.clone(), steps.split_off(1)))
            }));
        }
        if !additions.is_empty() {
            let path = store.to_owned();
            blocking(move || {
                let mut store = Stored::open_restored(&path)?;
                Ok(additions
                    .into_iter()
                    .try_for_each(|(shard, steps)| store.append(&shard, steps))?)
            })
            .await?;
        }
        Ok((report, others))
    }
}
