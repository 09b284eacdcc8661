//! [`Merge`]: writes a generation, or combines layers, on another thread.

use {
    super::{
        Shelf,
        guard::Lost,
        key::END,
        layer::{self, Lane, Layer},
        memtable::Memtable,
        page::Page,
        piece::{Piece, Place},
        scan::{Scan, Source},
    },
    crate::planted,
    core::ops::Range,
    std::{
        io,
        sync::{Arc, OnceLock},
    },
};

/// Pieces stay as they are if they need at most this many lanes. Keys that mostly ascend are then
/// written only once, even if neighbouring generations overlap a little.
const MAX_LANES: usize = 3;

#[derive(Debug)]
pub(super) enum Failure {
    Lost,
    Write(io::Error),
}

impl From<Lost> for Failure {
    fn from(Lost: Lost) -> Self {
        Self::Lost
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Write(error)
    }
}

pub(super) struct Merge {
    pub(super) generations: Range<u64>,
    /// One sealed layer, or several written ones.
    inputs: Vec<Layer>,
    is_thorough: bool,
    shelf: Arc<Shelf>,
    /// How many attempts have failed before this one, and why the latest has.
    pub(super) failures: Option<(u32, String)>,
    pub(super) result: OnceLock<Result<Vec<Lane>, Failure>>,
}

impl Merge {
    /// Starts to replace consecutive layers by one.
    pub(super) fn start(
        inputs: &[Layer],
        is_thorough: bool,
        shelf: &Arc<Shelf>,
        failures: Option<(u32, String)>,
    ) -> Arc<Self> {
        let count = failures.as_ref().map_or(0, |(count, _)| *count);
        let merge = Arc::new(Self {
            generations: inputs[0].generations.start..inputs[inputs.len() - 1].generations.end,
            inputs: inputs.to_vec(),
            is_thorough,
            shelf: Arc::clone(shelf),
            failures,
            result: OnceLock::new(),
        });
        let wanted = Arc::downgrade(&merge);
        let job = move || wanted.upgrade().into_iter().for_each(|merge| merge.run());
        shelf.store.spawn(count, Box::new(job));
        merge
    }

    /// Starts the next attempt.
    pub(super) fn retry(&self, error: &io::Error) -> Arc<Self> {
        let count = self.failures.as_ref().map_or(0, |(count, _)| *count);
        let failures = Some((count.saturating_add(1), error.to_string()));
        Self::start(&self.inputs, self.is_thorough, &self.shelf, failures)
    }

    /// Returns whether this writes a generation, which takes memory until then.
    pub(super) fn is_flush(&self) -> bool {
        self.inputs[0].sealed().is_some()
    }

    /// Does the work, or waits for the thread that has begun it.
    pub(super) fn run(&self) {
        self.result.get_or_init(|| {
            let pieces = match self.inputs[0].sealed() {
                Some(memtable) => {
                    let page = memtable.sorted(self.keeps_removals());
                    Vec::from_iter(Piece::new(page, self.generations.start, true, &self.shelf)?)
                }
                None => self.combine()?,
            };
            Ok(layer::lanes(pieces))
        });
    }

    /// A removal hides the rows of earlier generations.
    fn keeps_removals(&self) -> bool {
        self.generations.start > 0 && !planted("forgets-removals")
    }

    fn combine(&self) -> Result<Vec<Piece>, Failure> {
        let inputs = self.inputs.iter().flat_map(Layer::pieces);
        let mut rest: Vec<_> = inputs.cloned().collect();
        rest.sort_by(|one, other| other.summary.first.cmp(&one.summary.first));
        let (mut done, mut waiting) = (Vec::new(), Vec::new());
        while let Some(cluster) = take_overlapping(&mut rest) {
            if self.must_rewrite(&cluster) {
                waiting.extend(cluster);
            } else {
                self.rewrite(core::mem::take(&mut waiting), false, &mut done)?;
                done.extend(cluster);
            }
        }
        self.rewrite(waiting, done.is_empty(), &mut done)?;
        Ok(done)
    }

    fn must_rewrite(&self, cluster: &[Piece]) -> bool {
        let is_small = |piece: &Piece| match &piece.place {
            Place::Memory(page) => self.shelf.is_small(page),
            Place::File(..) => false,
        };
        let has_garbage = cluster.len() > 1 || cluster[0].summary.has_removals;
        self.is_thorough && has_garbage && !planted("keeps-purged-rows")
            || cluster.iter().any(is_small)
            || layer::lanes(cluster.to_vec()).len() > MAX_LANES
    }

    /// Adds pieces with the latest records of `inputs` to `done`. No other piece may be among them.
    fn rewrite(
        &self,
        inputs: Vec<Piece>,
        mut is_all: bool,
        done: &mut Vec<Piece>,
    ) -> Result<(), Failure> {
        let Some(generation) = inputs.iter().map(|piece| piece.summary.generation).max() else {
            return Ok(());
        };
        let (shelf, no_writes) = (&*self.shelf, Memtable::default());
        let sources = layer::lanes(inputs).into_iter().map(Source::Lane);
        let mut scan = Scan::new(sources, (&[], END), false, &no_writes, shelf)?;
        let (mut page, keeps_removals) = (Page::default(), self.keeps_removals());
        loop {
            scan.advance(&no_writes, shelf)?;
            let Some((key, row)) = scan.current() else {
                done.extend(Piece::new(page, generation, is_all, shelf)?);
                return Ok(());
            };
            if row.is_some() || keeps_removals {
                page.push(key, row);
            }
            if page.bytes().len() >= shelf.generation_bytes {
                is_all = false;
                let full = core::mem::take(&mut page);
                done.extend(Piece::new(full, generation, is_all, shelf)?);
            }
        }
    }
}

/// Takes the last piece, and all that overlap with it directly or through others.
fn take_overlapping(descending: &mut Vec<Piece>) -> Option<Vec<Piece>> {
    let mut cluster = vec![descending.pop()?];
    let mut last = cluster[0].summary.last.clone();
    while let Some(piece) = descending.pop_if(|piece| piece.summary.first <= last) {
        last = last.max(piece.summary.last.clone());
        cluster.push(piece);
    }
    Some(cluster)
}
