//! [`Rows`]: one table's keys and rows as bytes. Cheap to clone, but the next write then copies the
//! open generation.
//!
//! A read that fails [unwinds](super::guard).

use {
    super::{
        Shelf,
        gaps::Gaps,
        key::{END, successor},
        layer::{Body, Layer},
        memtable::Memtable,
        merge::{Failure, Merge},
        piece::Piece,
        plan::Plan,
        scan::{Scan, Source},
    },
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// Writes wait while more generations than this are not written, or a table has more layers.
const MAX_SEALED: usize = 2;
const MAX_LAYERS: usize = 64;
/// A scan notes a gap once it has passed this many removed keys in a row.
const MIN_GAP_KEYS: usize = 8;

/// What the writes have added up to. This is the same on all members.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(super) struct Totals {
    pub(super) len: u64,
    /// The sum of the rows' fingerprints.
    pub(super) sum: u64,
    /// The size of the keys and their rows.
    pub(super) bytes: u64,
    /// The size of the rows that have been replaced or removed since the last thorough merge.
    stale_bytes: u64,
    /// The size of the open generation's writes.
    written_bytes: u64,
    /// The latest purge is done once one layer has all generations before this one.
    purged_generations: u64,
    /// The open generation when a migration was last tried.
    pub(super) marked_generation: u64,
}

#[derive(Clone)]
pub(crate) struct Rows {
    pub(super) shelf: Arc<Shelf>,
    pub(super) totals: Totals,
    pub(super) open: Arc<Memtable>,
    /// The oldest first.
    pub(super) layers: Vec<Layer>,
    pub(super) plan: Plan,
    /// No layer has a greater key, so that looking for a new greatest key is quick.
    pub(super) greatest: Vec<u8>,
    merges: Vec<Arc<Merge>>,
    gaps: Gaps,
}

impl core::fmt::Debug for Rows {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_tuple("Rows").field(&self.totals).finish()
    }
}

impl Default for Rows {
    fn default() -> Self {
        Self::new(Shelf::memory())
    }
}

/// A position in a range of a table. The table must not change while a reader is in use.
pub(super) struct Reader {
    pub(super) is_backward: bool,
    pub(super) scan: Option<Scan>,
}

impl Rows {
    pub(crate) fn new(shelf: Arc<Shelf>) -> Self {
        Self {
            shelf,
            totals: Totals::default(),
            open: Arc::default(),
            layers: Vec::new(),
            plan: Plan::default(),
            greatest: Vec::new(),
            merges: Vec::new(),
            gaps: Gaps::default(),
        }
    }

    /// Removes all rows, and returns them.
    pub(crate) fn take(&mut self) -> Self {
        core::mem::replace(self, Self::new(Arc::clone(&self.shelf)))
    }

    pub(crate) const fn len(&self) -> u64 {
        self.totals.len
    }

    pub(crate) const fn bytes(&self) -> u64 {
        self.totals.bytes
    }

    /// Returns how much the first write after a clone copies.
    pub(crate) fn open_bytes(&self) -> u64 {
        self.open.bytes() as u64
    }

    /// Returns the ids of the files that have the rows.
    pub(crate) fn files(&self) -> impl Iterator<Item = u128> {
        let pieces = self.layers.iter().flat_map(Layer::pieces);
        pieces.filter_map(Piece::file)
    }

    /// Returns a key's row, which may have been read into `buffer`.
    #[inline]
    pub(crate) fn get<'a>(&'a self, key: &[u8], buffer: &'a mut Vec<u8>) -> Option<&'a [u8]> {
        if let Some(row) = self.open.get(key) {
            return row;
        }
        (key <= &*self.greatest && self.get_older(key, buffer)).then_some(buffer)
    }

    fn get_older(&self, key: &[u8], row: &mut Vec<u8>) -> bool {
        self.layers.iter().rev().find_map(|layer| {
            let found = layer.get(key, row, &self.shelf);
            found.unwrap_or_else(|lost| lost.unwind())
        }) == Some(true)
    }

    /// Sets or removes a key's row. `old_bytes` is the size of the row that the key has now.
    #[inline]
    pub(crate) fn put(&mut self, key: &[u8], old_bytes: Option<usize>, row: Option<&[u8]>) {
        let (totals, size) = (&mut self.totals, |bytes| (2 + key.len() + bytes) as u64);
        if let Some(bytes) = old_bytes.map(size) {
            (totals.len, totals.bytes) = (totals.len - 1, totals.bytes - bytes);
            totals.stale_bytes += bytes;
        }
        let written = size(row.map_or(0, <[u8]>::len));
        totals.written_bytes += written;
        if row.is_some() {
            (totals.len, totals.bytes) = (totals.len + 1, totals.bytes + written);
            self.gaps.split(key);
        }
        Arc::make_mut(&mut self.open).put((key, row));
        if totals.written_bytes >= self.shelf.generation_bytes as u64 {
            let is_mostly_stale = totals.stale_bytes > totals.bytes;
            self.end_generation(is_mostly_stale);
        }
    }

    /// Moves the latest rows out of memory, because no more will follow.
    pub(crate) fn close(&mut self) {
        if self.open.bytes() > 0 {
            self.end_generation(false);
        }
        self.open = Arc::default();
    }

    #[cold]
    fn end_generation(&mut self, is_thorough: bool) {
        let (next, generation) = (Arc::new(self.open.successor()), self.plan.generation());
        let body = Body::Sealed(core::mem::replace(&mut self.open, next));
        let generations = generation..generation + 1;
        self.push_layer(Layer { generations, body });
        self.plan.push(is_thorough);
        self.totals.written_bytes = 0;
        if is_thorough {
            self.totals.stale_bytes = 0;
        }
        self.tend();
        while self.shelf.loss().is_none()
            && let Some(merge) = self.overdue()
        {
            merge.run();
            self.tend();
        }
        self.shelf.check();
    }

    pub(super) fn push_layer(&mut self, layer: Layer) {
        if let Some(greatest) = layer.greatest().filter(|key| **key > *self.greatest) {
            greatest.clone_into(&mut self.greatest);
        }
        self.layers.push(layer);
    }

    /// Returns whether too many generations are in memory.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.layers.iter().filter_map(Layer::sealed).count() > MAX_SEALED
    }

    /// Returns the merge for which a write must wait. A write does not wait for a disk that fails.
    fn overdue(&self) -> Option<&Merge> {
        let is_awaited = |merge: &&Arc<Merge>| {
            let is_needed = merge.is_flush() && self.is_backlogged();
            (is_needed || self.layers.len() > MAX_LAYERS) && merge.failures.is_none()
        };
        let awaited = self.merges.iter().filter(is_awaited);
        let shortest = awaited.min_by_key(|merge| merge.generations.end - merge.generations.start);
        shortest.map(|merge| &**merge)
    }

    /// Begins to rewrite the table without the rows that have been replaced or removed.
    pub(crate) fn purge(&mut self) {
        if self.totals.stale_bytes > 0 {
            self.end_generation(true);
        }
        if let Some(first) = self.plan.0.first().filter(|span| span.is_thorough) {
            self.totals.purged_generations = first.generations.end;
        }
    }

    pub(crate) fn is_purging(&self) -> bool {
        let first = self.layers.first().filter(|first| first.sealed().is_none());
        first.map_or(0, |first| first.generations.end) < self.totals.purged_generations
    }

    /// Returns whether [`Self::tend`] has more to do.
    pub(crate) fn is_merging(&self) -> bool {
        self.layers.len() > self.plan.0.len()
            || self.layers.iter().any(|layer| layer.sealed().is_some())
    }

    /// Returns why a file cannot be written, and whether that keeps a generation in memory.
    pub(crate) fn write_failure(&self) -> Option<(bool, &str)> {
        let merges = self.merges.iter();
        let failures =
            merges.filter_map(|merge| Some((merge.is_flush(), &*merge.failures.as_ref()?.1)));
        failures.max_by_key(|(is_flush, _)| *is_flush)
    }

    /// Takes over the results of the merges that have ended, and starts those that are due.
    pub(crate) fn tend(&mut self) {
        while self.is_merging() && self.shelf.loss().is_none() {
            self.start_merges();
            if !self.finish_merges() {
                return;
            }
        }
    }

    fn layers_of(&self, generations: &core::ops::Range<u64>) -> core::ops::Range<usize> {
        let before = |end| (self.layers).partition_point(|layer| layer.generations.start < end);
        before(generations.start)..before(generations.end)
    }

    fn start_merges(&mut self) {
        let is_free = |layer: &Layer| {
            let mut merges = self.merges.iter();
            !merges.any(|merge| merge.generations.contains(&layer.generations.start))
        };
        let sealed = self.layers.chunks(1).map(|layer| (layer, false));
        let sealed = sealed.filter(|(layer, _)| layer[0].sealed().is_some());
        let spans = self.plan.0.iter().map(|span| {
            let layers = &self.layers[self.layers_of(&span.generations)];
            (layers, span.is_thorough)
        });
        let spans = spans.filter(|(layers, _)| {
            layers.len() > 1 && layers.iter().all(|layer| layer.sealed().is_none())
        });
        let due = sealed.chain(spans);
        let due = due.filter(|(layers, _)| layers.iter().all(is_free));
        let start = |(layers, is_thorough)| Merge::start(layers, is_thorough, &self.shelf, None);
        let started: Vec<_> = due.map(start).collect();
        self.merges.extend(started);
    }

    /// Returns whether the layers have changed.
    fn finish_merges(&mut self) -> bool {
        let mut has_changed = false;
        for merge in core::mem::take(&mut self.merges) {
            match merge.result.get() {
                None => self.merges.push(merge),
                Some(Ok(lanes)) => {
                    let merged = Layer {
                        generations: merge.generations.clone(),
                        body: Body::Written(lanes.clone()),
                    };
                    let replaced = self.layers_of(&merge.generations);
                    self.layers.splice(replaced, [merged]);
                    has_changed = true;
                }
                Some(Err(Failure::Write(error))) => self.merges.push(merge.retry(error)),
                // The shelf is marked.
                Some(Err(Failure::Lost)) => {}
            }
        }
        has_changed
    }

    fn scan(&self, range: (&[u8], &[u8]), is_backward: bool) -> Scan {
        let older = self.layers.iter().flat_map(|layer| match &layer.body {
            Body::Sealed(memtable) => {
                let generation = layer.generations.start;
                vec![Source::Sealed(Arc::clone(memtable), generation)]
            }
            Body::Written(lanes) => lanes.iter().cloned().map(Source::Lane).collect(),
        });
        let sources = older.chain([Source::Open]);
        let scan = Scan::new(sources, range, is_backward, &self.open, &self.shelf);
        scan.unwrap_or_else(|lost| lost.unwind())
    }

    /// Returns the reader's next key with its row, from `start` up to `end`. The caller may narrow
    /// that range between calls.
    pub(super) fn next<'r>(
        &mut self,
        reader: &'r mut Reader,
        (start, end): (&[u8], &[u8]),
    ) -> Option<(&'r [u8], &'r [u8])> {
        let is_backward = reader.is_backward;
        let scan = (reader.scan).get_or_insert_with(|| self.scan((start, end), is_backward));
        // The removed keys that this call has passed, and their number.
        let (mut passed, mut count) = (None::<(Vec<u8>, Vec<u8>)>, 0);
        loop {
            let advanced = scan.advance(&self.open, &self.shelf);
            advanced.unwrap_or_else(|lost| lost.unwind());
            let Some((key, None)) = scan.current().filter(|(key, _)| (start..end).contains(key))
            else {
                break;
            };
            let gap = self.gaps.around(key);
            let (from, to) = match gap {
                Some((from, to)) => (from.to_vec(), to.to_vec()),
                None => (key.to_vec(), successor(key)),
            };
            count += gap.map_or(1, |_| MIN_GAP_KEYS);
            if gap.is_some() {
                let rest = if is_backward {
                    (start, &*from)
                } else {
                    (&*to, end)
                };
                *scan = self.scan(rest, is_backward);
            }
            passed = Some(match passed {
                Some((first, last)) => (first.min(from), last.max(to)),
                None => (from, to),
            });
        }
        if let Some((from, to)) = passed.filter(|_| count >= MIN_GAP_KEYS) {
            self.gaps.add(from, to);
        }
        let (key, row) = scan
            .current()
            .filter(|(key, _)| (start..end).contains(key))?;
        Some((key, row?))
    }

    /// Returns the row of the least key after `key`.
    pub(crate) fn row_after(&mut self, key: &[u8]) -> Option<Vec<u8>> {
        let mut reader = Reader {
            is_backward: false,
            scan: None,
        };
        let found = self.next(&mut reader, (&successor(key), END));
        found.map(|(_, row)| row.to_vec())
    }
}
