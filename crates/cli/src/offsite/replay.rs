//! Downloads the machines' entries after a backup, and adds them to the restored store.

use {
    super::{
        CONCURRENT, blocking,
        pieces::{self, Mark, Piece},
        rewind::{Limit, Plan, shown},
        sealing,
    },
    crate::failure::Failure,
    mosaik::{
        futures::{StreamExt, stream},
        machines::archive::{Build, Step, Stored, StoredShard, cut, first_unmatched},
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        path::Path,
    },
};

/// The shards' uploads usually end within this time of each other.
const MAX_LAG_MS: u64 = 10_000;

/// How far one machine has come beyond the backup.
pub(crate) struct Replayed {
    pub(crate) name: String,
    pub(crate) entries: usize,
    /// The time up to which no shard has had to leave out an entry.
    pub(crate) time: String,
    /// The versions that a build needs for those entries.
    pub(crate) versions: BTreeSet<u32>,
}

impl Plan<'_> {
    pub(super) async fn fetch(
        &self,
        folder: &str,
        piece: Piece,
        bytes: u64,
    ) -> Result<Vec<Step>, Failure> {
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

    fn unusable(&self, stored: &StoredShard, why: &str, good_ms: u64) -> Failure {
        Failure::new(format!(
            "the history of {:?} {why}. Restore up to there with --at {}, or only the backup with --backup {}",
            pieces::label(stored),
            shown(good_ms),
            self.backup
        ))
    }

    /// Returns the shard's last entry in the backup and the later ones up to the limit, or nothing if
    /// the location has none of those. Also returns whether the limit has been reached.
    async fn steps(
        &self,
        stored: &StoredShard,
        marks: &[Mark],
        limit: &Limit,
    ) -> Result<(Vec<Step>, bool), Failure> {
        let (Mark { folder, .. }, base) = (Mark::of(stored), stored.progress.head);
        let mut pieces = self.backup.epoch.pieces(self.location, &folder).await?;
        pieces.retain(|piece, _| stored.progress.has_history && piece.last >= base.index);
        let fetches = stream::iter(pieces).map(|(piece, bytes)| self.fetch(&folder, piece, bytes));
        let (mut fetched, mut steps) = (fetches.buffered(CONCURRENT), Vec::<Step>::new());
        let next = |steps: &[Step]| steps.last().map_or(base.index, |last| last.head.index + 1);
        let failure = 'pieces: loop {
            let piece = match fetched.next().await {
                Some(Ok(piece)) => piece,
                Some(Err(why)) => break Some(why.to_string()),
                None => {
                    let was_there =
                        |mark: &Mark| mark.folder == folder && mark.shipped >= Some(next(&steps));
                    break marks
                        .iter()
                        .any(was_there)
                        .then(|| "the location has lost the next entries".to_owned());
                }
            };
            for step in piece {
                let index = step.head.index;
                if index > next(&steps) {
                    break 'pieces Some(format!("the location lacks the entries before {index}"));
                } else if index < next(&steps) {
                    continue;
                } else if !steps
                    .last()
                    .map_or(step.head == base, |last| step.follows(last.head))
                {
                    break 'pieces Some(
                        "the next entry does not fit the chain of hashes".to_owned(),
                    );
                } else if !limit.admits(&folder, index, step.head.time_ms) {
                    return Ok((steps, true));
                }
                steps.push(step);
            }
        };
        let last = steps.last().map_or(base, |last| last.head);
        // Any further entry that the limit admits would be from the same millisecond.
        let is_complete = !limit.admits(&folder, last.index + 1, last.time_ms + 1);
        match failure.filter(|_| !is_complete) {
            Some(why) => {
                let why = format!("is unusable after index {}, because {why}", last.index);
                Err(self.unusable(stored, &why, last.time_ms))
            }
            None => Ok((steps, is_complete)),
        }
    }

    /// Returns the steps of a machine's shards by their indices, up to one cut through all.
    async fn machine(
        &self,
        shards: &[StoredShard],
        marks: &[Mark],
        limit: &Limit,
    ) -> Result<(Vec<Vec<Step>>, Replayed), Failure> {
        let (mut all, mut ended) = (vec![Vec::new(); shards[0].shard.count as usize], Vec::new());
        for stored in shards {
            let (steps, is_complete) = self.steps(stored, marks, limit).await?;
            all[stored.shard.index as usize] = steps;
            ended.extend((!is_complete).then_some(stored));
        }
        let times = all
            .iter()
            .filter_map(|steps| Some(steps.last()?.head.time_ms));
        let newest_ms = times
            .chain(shards.iter().map(|stored| stored.progress.head.time_ms))
            .max()
            .unwrap_or(0);
        for stored in ended {
            let needed_ms = first_unmatched(&all, stored.shard.index as usize);
            if let Some(time_ms) = needed_ms.filter(|time_ms| time_ms + MAX_LAG_MS < newest_ms) {
                let why = format!(
                    "ends before that of the other shards, which go on until {}",
                    shown(newest_ms)
                );
                return Err(self.unusable(stored, &why, time_ms.saturating_sub(1)));
            }
        }
        let whole_ms = cut(&mut all).map_or(newest_ms, |first_ms| first_ms.saturating_sub(1));
        let new = || all.iter().flat_map(|steps| steps.iter().skip(1));
        let saved = shards.iter().map(|stored| stored.progress.first_version);
        let versions = new().map(|step| step.version).chain(saved);
        let replayed = Replayed {
            name: shards[0].name.clone(),
            entries: new().count(),
            time: shown(whole_ms),
            versions: versions.filter(|version| *version > 0).collect(),
        };
        Ok((all, replayed))
    }

    /// Extends the machines in the restored `store`. Also returns the names of the other objects.
    pub(super) async fn replay(
        &self,
        store: &Path,
        marks: &[Mark],
        builds: &BTreeMap<String, Build>,
    ) -> Result<(Vec<Replayed>, Vec<String>), Failure> {
        let (Some(limit), path) = (&self.limit, store.to_owned()) else {
            return Ok(Default::default());
        };
        let (shards, others) = blocking(move || Ok(Stored::open(&path)?.shards()?)).await?;
        let (mut report, mut additions) = (Vec::new(), Vec::new());
        let is_same = |one: &StoredShard, other: &StoredShard| {
            one.name == other.name && one.shard.count == other.shard.count
        };
        for machine in shards.chunk_by(is_same) {
            let (mut all, replayed) = self.machine(machine, marks, limit).await?;
            if let Some(build) = builds.get(&replayed.name) {
                check_versions(build, &replayed, &all)?;
            }
            report.push(replayed);
            additions.extend(machine.iter().filter_map(|stored| {
                let steps = &mut all[stored.shard.index as usize];
                (steps.len() > 1).then(|| (stored.clone(), steps.split_off(1)))
            }));
        }
        if !additions.is_empty() {
            let path = store.to_owned();
            blocking(move || {
                let (mut store, mut all) = (Stored::open_restored(&path)?, additions.into_iter());
                Ok(all.try_for_each(|(shard, steps)| store.append(&shard, steps))?)
            })
            .await?;
        }
        Ok((report, others))
    }
}

fn check_versions(build: &Build, machine: &Replayed, all: &[Vec<Step>]) -> Result<(), Failure> {
    machine.versions.iter().try_for_each(|version| {
        build.check_runs(*version).map_err(|why| {
            let pairs = all.iter().flat_map(|steps| steps.array_windows());
            let activations = pairs
                .filter(|[before, step]| before.version != *version && step.version == *version);
            let first_ms = activations.map(|[_, step]| step.head.time_ms).min();
            let advice = first_ms.map(|time_ms| {
                format!(
                    ", or restore to before its activation with --at {}",
                    shown(time_ms.saturating_sub(1))
                )
            });
            Failure::new(format!(
                "in {:?}, {why}{}",
                machine.name,
                advice.unwrap_or_default()
            ))
        })
    })
}
