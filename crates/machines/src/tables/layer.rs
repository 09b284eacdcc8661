//! [`Layer`]: the rows that consecutive generations have written.

use {
    super::{Shelf, guard::Lost, memtable::Memtable, piece::Piece},
    core::ops::Range,
    std::sync::Arc,
};

/// Pieces in the order of their keys, which do not overlap.
pub(super) type Lane = Arc<[Piece]>;

#[derive(Clone)]
pub(super) enum Body {
    /// One generation, which has not been written yet.
    Sealed(Arc<Memtable>),
    /// Has few lanes, and usually one.
    Written(Vec<Lane>),
}

#[derive(Clone)]
pub(super) struct Layer {
    pub(super) generations: Range<u64>,
    pub(super) body: Body,
}

/// Distributes pieces over as few lanes as possible.
pub(super) fn lanes(mut pieces: Vec<Piece>) -> Vec<Lane> {
    pieces.sort_by(|one, other| one.summary.first.cmp(&other.summary.first));
    let mut lanes: Vec<Vec<Piece>> = Vec::new();
    for piece in pieces {
        let ends_before = |last: &Piece| last.summary.last < piece.summary.first;
        let mut all = lanes.iter_mut();
        match all.find(|lane| lane.last().is_some_and(ends_before)) {
            Some(lane) => lane.push(piece),
            None => lanes.push(vec![piece]),
        }
    }
    lanes.into_iter().map(Lane::from).collect()
}

/// Returns the first piece that has a key from `start` on.
pub(super) fn first_from<'a>(lane: &'a [Piece], start: &[u8]) -> Option<&'a Piece> {
    lane.get(lane.partition_point(|piece| *piece.summary.last < *start))
}

impl Layer {
    pub(super) fn pieces(&self) -> impl Iterator<Item = &Piece> {
        let lanes = match &self.body {
            Body::Sealed(_) => &[][..],
            Body::Written(lanes) => lanes,
        };
        lanes.iter().flat_map(|lane| &**lane)
    }

    pub(super) const fn sealed(&self) -> Option<&Arc<Memtable>> {
        match &self.body {
            Body::Sealed(memtable) => Some(memtable),
            Body::Written(_) => None,
        }
    }

    pub(super) fn greatest(&self) -> Option<&[u8]> {
        match &self.body {
            Body::Sealed(memtable) => memtable.greatest(),
            Body::Written(lanes) => {
                let lasts = lanes.iter().filter_map(|lane| lane.last());
                lasts.map(|piece| &*piece.summary.last).max()
            }
        }
    }

    /// Looks a key up, as [`File::get`](super::File::get) does.
    pub(super) fn get(
        &self,
        key: &[u8],
        row: &mut Vec<u8>,
        shelf: &Shelf,
    ) -> Result<Option<bool>, Lost> {
        let lanes = match &self.body {
            Body::Sealed(memtable) => {
                let copy = |found: &&[u8]| (*found).clone_into(row);
                return Ok(memtable.get(key).map(|found| found.inspect(copy).is_some()));
            }
            Body::Written(lanes) => lanes,
        };
        // Ask the newest piece first. Any later read could overwrite the row, even one that fails.
        let mut before = u64::MAX;
        loop {
            let pieces = lanes.iter().filter_map(|lane| first_from(lane, key));
            let pieces = pieces.filter(|Piece { summary, .. }| {
                summary.generation < before && *summary.first <= *key
            });
            let Some(piece) = pieces.max_by_key(|piece| piece.summary.generation) else {
                return Ok(None);
            };
            let found = piece.get(key, row, shelf)?;
            if found.is_some() || lanes.len() == 1 {
                return Ok(found);
            }
            before = piece.summary.generation;
        }
    }
}
