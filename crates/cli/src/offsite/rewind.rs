//! Chooses the backup and the last entries for the moment that an operator wants restored.

use {
    super::{
        catalog::{Backup, Catalog, Epoch},
        location::Location,
        manifest::Manifest,
        pieces::Mark,
        sealing::SecretKey,
    },
    crate::failure::Failure,
    chrono::{DateTime, SecondsFormat, Utc},
};

/// How far an operator wants the machines restored.
#[derive(Clone, Debug)]
pub(crate) enum Moment {
    /// To the end of the history.
    Latest,
    At(DateTime<Utc>),
    /// To just before the entry with this index, in the shard with this label.
    Before(String, u64),
}

/// The last entries that a restore applies.
#[derive(Clone, Debug)]
pub(super) struct Limit {
    time_ms: u64,
    /// A shard whose index decides instead.
    shard: Option<(String, u64)>,
}

impl Limit {
    pub(super) fn admits(&self, folder: &str, index: u64, time_ms: u64) -> bool {
        match &self.shard {
            Some((own, end)) if own == folder => index < *end,
            _ => time_ms <= self.time_ms,
        }
    }
}

pub(crate) struct Plan<'a> {
    pub(super) location: &'a Location,
    pub(super) key: Option<SecretKey>,
    pub(crate) backup: Backup,
    /// `None` if only the backup is restored.
    pub(super) limit: Option<Limit>,
}

pub(super) fn shown(time_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(time_ms.cast_signed()).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

fn millis(time: DateTime<Utc>) -> u64 {
    time.timestamp_millis().try_into().unwrap_or(0)
}

/// Returns the one epoch that has backups, or the one that has run at `time`.
async fn only_epoch(
    location: &Location,
    catalog: &Catalog,
    time: Option<DateTime<Utc>>,
) -> Result<Option<Epoch>, Failure> {
    let mut epochs: Vec<_> = catalog
        .0
        .iter()
        .filter(|(_, backups)| !backups.is_empty())
        .collect();
    if let Some(time) = time.filter(|_| epochs.len() > 1) {
        for (epoch, backups) in core::mem::take(&mut epochs) {
            if backups[0].time <= time
                && epoch
                    .last_seen(location)
                    .await?
                    .is_none_or(|end| time <= end)
            {
                epochs.push((epoch, backups));
            }
        }
    }
    Ok(epochs
        .pop()
        .filter(|_| epochs.is_empty())
        .map(|(epoch, _)| *epoch))
}

impl<'a> Plan<'a> {
    /// Returns whether the machines get no entries from after the backup.
    pub(crate) const fn is_only_backup(&self) -> bool {
        self.limit.is_none()
    }

    /// `name` is that of a backup or an epoch. Without a `moment`, a backup's name means its own time.
    pub(crate) async fn choose(
        location: &'a Location,
        catalog: &Catalog,
        name: Option<&str>,
        moment: Option<Moment>,
        key: Option<SecretKey>,
    ) -> Result<Self, Failure> {
        let is_exact = name.is_some_and(|name| name.contains('/'));
        // An earlier backup is chosen below, so the epoch's newest one may be doubtful.
        let epoch = match (name, &moment) {
            (None, Some(Moment::At(time))) => only_epoch(location, catalog, Some(*time)).await?,
            (None, Some(Moment::Before(..))) => only_epoch(location, catalog, None).await?,
            _ => None,
        };
        let epoch = epoch.map(|epoch| epoch.to_string());
        let mut plan = Self {
            location,
            key,
            backup: catalog.choose(name.or(epoch.as_deref()))?,
            limit: None,
        };
        let mut candidates = catalog.of(plan.backup.epoch).to_vec();
        candidates.retain(|backup| !is_exact || *backup == plan.backup);
        let limit = match moment {
            None if is_exact => return Ok(plan),
            None | Some(Moment::Latest) => {
                let (time_ms, shard) = (u64::MAX, None);
                plan.limit = Some(Limit { time_ms, shard });
                return Ok(plan);
            }
            Some(Moment::At(time)) => {
                let end = plan.backup.epoch.last_seen(location).await?;
                let end = end.map_or_else(Utc::now, |end| end.min(Utc::now()));
                if time > end {
                    let end = shown(millis(end));
                    return Err(Failure::new(format!(
                        "{location} knows nothing after {end}; for the latest state, use --at now"
                    )));
                }
                Limit {
                    time_ms: millis(time),
                    shard: None,
                }
            }
            Some(Moment::Before(label, index)) => plan.before(&label, index).await?,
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
            Failure::new(format!("the backup has no history of {label:?}. Name the machine, and after a slash the command's shard if there are several"))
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
}
