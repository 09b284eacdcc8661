//! The deduplication window, which keeps a retried operation from being applied twice.
//!
//! The window is derived from the log, so it is the same on all members, and snapshots
//! include it. The log accepts the operations of one origin (proposer) only in increasing
//! order. For each origin, the window therefore needs only the highest sequence number,
//! plus a few runs (ranges of consecutive operations) to find a retried operation's index.
//!
//! A run is pruned only after it has been applied. Until then, its proposer still needs the
//! index, and the log may be truncated. The number of unapplied runs is bounded by the
//! number of log entries held.

use {
    crate::consensus::{
        config::limits,
        entry::{get_origin, put_origin},
        ids::{Index, OpRun, Origin},
        wire::{Reader, WireError, put_varint},
    },
    bytes::BytesMut,
    std::collections::{BTreeMap, BTreeSet, VecDeque},
};

/// The result of looking up an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Seen {
    /// Not in the log, and may still be appended.
    New,
    /// In the log at this command index.
    At(Index),
    /// Not in the log and never will be, because a later operation of its origin was appended.
    Skipped,
    /// Too old to tell whether it was appended or skipped.
    Forgotten,
}

/// Operations that are consecutive both in sequence number and in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Run {
    seq: u64,
    index: Index,
    count: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Track {
    /// The highest sequence number that was pruned from `runs`. Operations with this or a lower
    /// number can no longer be appended.
    forgotten: u64,
    runs: VecDeque<Run>,
}

impl Track {
    fn last(&self) -> u64 {
        self.runs
            .back()
            .map_or(self.forgotten, |run| run.seq + run.count - 1)
    }

    fn latest_index(&self) -> Index {
        self.runs
            .back()
            .map_or(Index::ZERO, |run| run.index.plus(run.count - 1))
    }

    /// Drops the oldest runs until at most [`limits::WINDOW_RUNS`] start within the first `applied`
    /// commands. Returns `true` if the total, including unapplied runs, is now within that limit.
    fn forget(&mut self, applied: Index) -> bool {
        while let Some(next) = self.runs.get(limits::WINDOW_RUNS) {
            if next.index > applied {
                return false;
            }
            if let Some(oldest) = self.runs.pop_front() {
                self.forgotten = oldest.seq + oldest.count - 1;
            }
        }
        true
    }

    fn truncate(&mut self, last: Index) {
        while let Some(run) = self.runs.back_mut() {
            if run.index <= last {
                run.count = run.count.min(last.distance(run.index) + 1);
                return;
            }
            self.runs.pop_back();
        }
    }
}

/// Tracks which operations are in the log, so that a retried operation is not appended twice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Window {
    origins: BTreeMap<Origin, Track>,
    /// The origins (proposers) that have more than [`limits::WINDOW_RUNS`] runs of consecutive
    /// operations. Their excess runs are pruned once they have been applied.
    crowded: BTreeSet<Origin>,
}

impl Window {
    /// Looks up operation `seq` of `origin`.
    pub fn seen(&self, origin: &Origin, seq: u64) -> Seen {
        let Some(track) = self.origins.get(origin) else {
            return Seen::New;
        };
        if seq > track.last() {
            return Seen::New;
        }
        if seq <= track.forgotten {
            return Seen::Forgotten;
        }
        let at = track.runs.partition_point(|run| run.seq + run.count <= seq);
        match track.runs.get(at) {
            Some(run) if run.seq <= seq => Seen::At(run.index.plus(seq - run.seq)),
            _ => Seen::Skipped,
        }
    }

    /// Returns the highest sequence number of `origin` in the log; 0 when there is none.
    pub fn last(&self, origin: &Origin) -> u64 {
        self.origins.get(origin).map_or(0, Track::last)
    }

    /// Returns the highest sequence number of `origin` among the first `committed` commands of the
    /// log.
    pub(crate) fn last_committed(&self, origin: &Origin, committed: Index) -> u64 {
        let Some(track) = self.origins.get(origin) else {
            return 0;
        };
        let run = track.runs.iter().rev().find(|run| run.index <= committed);
        run.map_or(track.forgotten, |run| {
            run.seq + (run.count - 1).min(committed.distance(run.index))
        })
    }

    /// Returns the latest operation of each origin among the first `commands` commands of the log.
    pub(crate) fn latest(&self, commands: Index) -> Vec<OpRun> {
        let latest = self.origins.keys().map(|origin| OpRun {
            origin: *origin,
            first: self.last_committed(origin, commands),
            count: 1,
        });
        latest.filter(|run| run.first > 0).collect()
    }

    /// Records that `run` is in the log, starting at command `index`.
    pub(crate) fn record(&mut self, run: &OpRun, index: Index) {
        if !self.origins.contains_key(&run.origin) {
            self.evict_stalest_origin();
        }
        let track = self.origins.entry(run.origin).or_default();
        let count = u64::from(run.count);
        if let Some(last) = track.runs.back_mut()
            && last.seq + last.count == run.first
            && last.index.plus(last.count) == index
        {
            last.count += count;
            return;
        }
        if run.first <= track.last() {
            // Ignore a repeated sequence number, which only a faulty leader would append.
            return;
        }
        track.runs.push_back(Run {
            seq: run.first,
            index,
            count,
        });
        if track.runs.len() > limits::WINDOW_RUNS {
            self.crowded.insert(run.origin);
        }
    }

    /// Drops each origin's oldest runs of operations beyond the limit. Only runs that start within
    /// the first `applied` commands are considered.
    pub(crate) fn forget(&mut self, applied: Index) {
        let origins = &mut self.origins;
        self.crowded.retain(|origin| {
            let track = origins.get_mut(origin);
            track.is_some_and(|track| !track.forget(applied))
        });
    }

    /// Like [`Self::seen`], but considers only the first `committed` commands.
    pub(crate) fn settled(&self, origin: &Origin, seq: u64, committed: Index) -> Seen {
        match self.seen(origin, seq) {
            Seen::At(index) if index > committed => Seen::New,
            Seen::Skipped => {
                // A later operation was appended ahead of `seq`. Until that operation is committed,
                // it may be truncated, and `seq` could still be appended.
                let track = &self.origins[origin];
                let at = track.runs.partition_point(|run| run.seq <= seq);
                match track.runs.get(at) {
                    Some(run) if run.index <= committed => Seen::Skipped,
                    _ => Seen::New,
                }
            }
            seen => seen,
        }
    }

    fn evict_stalest_origin(&mut self) {
        if self.origins.len() < limits::WINDOW_ORIGINS {
            return;
        }
        let stalest = self
            .origins
            .iter()
            .min_by_key(|(origin, track)| (track.latest_index(), **origin));
        if let Some(origin) = stalest.map(|(origin, _)| *origin) {
            self.origins.remove(&origin);
        }
    }

    /// Removes the operations after command `last`, when the log is truncated.
    pub(crate) fn truncate(&mut self, last: Index) {
        self.origins
            .values_mut()
            .for_each(|track| track.truncate(last));
        self.origins.retain(|_, track| track.last() > 0);
    }

    /// Returns a copy of the window as it was when the log ended at command `last`, which must not
    /// precede the last applied command.
    pub(crate) fn as_of(&self, last: Index) -> Self {
        let mut window = self.clone();
        window.truncate(last);
        window.forget(last);
        window
    }

    pub(crate) fn encode(&self, buf: &mut BytesMut) {
        put_varint(buf, self.origins.len() as u64);
        for (origin, track) in &self.origins {
            put_origin(buf, origin);
            put_varint(buf, track.forgotten);
            put_varint(buf, track.runs.len() as u64);
            for run in &track.runs {
                put_varint(buf, run.seq);
                put_varint(buf, run.index.0);
                put_varint(buf, run.count);
            }
        }
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        let mut origins = BTreeMap::new();
        for _ in 0..reader.count("origins", limits::WINDOW_ORIGINS, 43)? {
            let origin = get_origin(reader)?;
            let mut track = Track {
                forgotten: reader.varint()?,
                runs: VecDeque::new(),
            };
            if track.forgotten == u64::MAX {
                return Err(WireError::Invalid("operation ids do not wrap"));
            }
            for _ in 0..reader.count("runs", limits::WINDOW_RUNS, 3)? {
                let run = Run {
                    seq: reader.varint()?,
                    index: Index(reader.varint()?),
                    count: reader.varint()?,
                };
                let fits = run.seq.checked_add(run.count).is_some()
                    && run.index.0.checked_add(run.count).is_some();
                if run.seq <= track.last() || run.index <= track.latest_index() {
                    return Err(WireError::Invalid("runs of the window are out of order"));
                }
                if run.count == 0 || !fits {
                    return Err(WireError::Invalid(
                        "a run of the window has an impossible length",
                    ));
                }
                track.runs.push_back(run);
            }
            if origins.insert(origin, track).is_some() {
                return Err(WireError::Invalid("an origin is in the window twice"));
            }
        }
        Ok(Self {
            origins,
            crowded: BTreeSet::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::consensus::ids::{Member, PeerKey},
    };

    fn run(first: u64, count: u32) -> OpRun {
        OpRun {
            origin: origin(),
            first,
            count,
        }
    }

    fn origin() -> Origin {
        Origin::Member(Member::new(PeerKey([7; 32]), 1))
    }

    #[test]
    fn retries_return_their_index_and_gaps_are_skipped() {
        let mut window = Window::default();
        window.record(&run(1, 3), Index(10));
        window.record(&run(4, 2), Index(13));
        window.record(&run(9, 1), Index(20));
        assert_eq!(window.seen(&origin(), 5), Seen::At(Index(14)));
        assert_eq!(window.seen(&origin(), 7), Seen::Skipped);
        assert_eq!(window.seen(&origin(), 9), Seen::At(Index(20)));
        assert_eq!(window.seen(&origin(), 10), Seen::New);
    }

    #[test]
    fn truncation_forgets_the_removed_operations() {
        let mut window = Window::default();
        window.record(&run(1, 3), Index(1));
        let before = window.clone();
        window.record(&run(4, 2), Index(4));
        window.record(&run(9, 1), Index(9));
        assert_eq!(window.as_of(Index(3)), before);
        window.truncate(Index(4));
        assert_eq!(window.seen(&origin(), 4), Seen::At(Index(4)));
        assert_eq!(window.seen(&origin(), 5), Seen::New);
        window.truncate(Index::ZERO);
        assert_eq!(window, Window::default());
    }

    #[test]
    fn memory_of_one_origin_is_bounded() {
        let mut window = Window::default();
        for at in 1..=200u64 {
            window.record(&run(at * 2, 1), Index(at * 3));
        }
        assert_eq!(window.seen(&origin(), 2), Seen::At(Index(3)));
        window.forget(Index(600));
        assert_eq!(window.seen(&origin(), 2), Seen::Forgotten);
        assert_eq!(window.seen(&origin(), 400), Seen::At(Index(600)));
        let mut buf = BytesMut::new();
        window.encode(&mut buf);
        assert_eq!(Window::decode(&mut Reader::new(buf.freeze())), Ok(window));
    }
}
