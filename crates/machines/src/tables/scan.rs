//! [`Scan`]: reads the latest record of each key in a range, from several sources.

use {
    super::{
        Shelf,
        guard::Lost,
        key::successor,
        layer::{Lane, first_from},
        memtable::Memtable,
        page::{Page, Record, Window},
    },
    core::cmp::Ordering,
    std::sync::Arc,
};

/// Pages grow from the first size to the second, so that short scans copy little.
const FIRST_PAGE_BYTES: usize = 128;
const MAX_PAGE_BYTES: usize = 256 << 10;

pub(super) enum Source {
    /// The memtable that each call passes. A reference would make the next write copy it.
    Open,
    /// Has the number of its generation.
    Sealed(Arc<Memtable>, u64),
    Lane(Lane),
}

struct Cursor {
    source: Source,
    /// The keys that no page has had yet.
    start: Vec<u8>,
    end: Vec<u8>,
    page: Page,
    position: usize,
    page_bytes: usize,
    /// The generation of the page's rows.
    generation: u64,
}

impl Cursor {
    #[inline]
    fn record(&self) -> Option<Record<'_>> {
        self.page.get(self.position)
    }

    /// Replaces the page by the next one, which is empty at the end.
    fn turn(&mut self, is_backward: bool, open: &Memtable, shelf: &Shelf) -> Result<(), Lost> {
        let window = Window {
            start: &self.start,
            end: &self.end,
            is_backward,
            bytes: self.page_bytes,
        };
        self.page.clear();
        (self.position, self.page_bytes) = (0, MAX_PAGE_BYTES.min(4 * self.page_bytes));
        match &self.source {
            _ if window.start >= window.end => {}
            Source::Open => open.read(window, &mut self.page),
            Source::Sealed(memtable, _) => memtable.read(window, &mut self.page),
            Source::Lane(lane) => {
                let lane =
                    &lane[..lane.partition_point(|piece| *piece.summary.first < *window.end)];
                let piece = if is_backward {
                    lane.last()
                } else {
                    first_from(lane, window.start)
                };
                if let Some(piece) = piece.filter(|piece| *piece.summary.last >= *window.start) {
                    self.generation = piece.summary.generation;
                    piece.read(window, &mut self.page, shelf)?;
                }
            }
        }
        match self.page.records().next_back() {
            Some((last, _)) if is_backward => last.clone_into(&mut self.end),
            Some((last, _)) => self.start = successor(last),
            None => {}
        }
        Ok(())
    }

    /// Orders cursors by their keys, and those with the same key from the newest on.
    #[inline]
    fn compare(&self, other: &Self, is_backward: bool) -> Ordering {
        let keys = [self, other].map(|cursor| cursor.record().map(|(key, _)| key));
        let order = keys[usize::from(is_backward)].cmp(&keys[usize::from(!is_backward)]);
        order.then(other.generation.cmp(&self.generation))
    }
}

pub(super) struct Scan {
    /// The cursors that have a record, the next one last.
    #[expect(clippy::vec_box, reason = "cursors move at each record")]
    cursors: Vec<Box<Cursor>>,
    is_backward: bool,
    /// The key that has been returned last.
    last: Vec<u8>,
}

impl Scan {
    /// Begins to read from `start` up to `end`.
    pub(super) fn new(
        sources: impl Iterator<Item = Source>,
        (start, end): (&[u8], &[u8]),
        is_backward: bool,
        open: &Memtable,
        shelf: &Shelf,
    ) -> Result<Self, Lost> {
        let mut scan = Self {
            cursors: Vec::new(),
            is_backward,
            last: Vec::new(),
        };
        for source in sources {
            let mut cursor = Box::new(Cursor {
                generation: match source {
                    Source::Sealed(_, generation) => generation,
                    Source::Open | Source::Lane(_) => u64::MAX,
                },
                source,
                start: start.to_vec(),
                end: end.to_vec(),
                page: Page::default(),
                position: 0,
                page_bytes: FIRST_PAGE_BYTES,
            });
            cursor.turn(is_backward, open, shelf)?;
            scan.put_back(cursor);
        }
        Ok(scan)
    }

    #[inline]
    fn put_back(&mut self, cursor: Box<Cursor>) {
        if cursor.record().is_some() {
            let is_later = |other: &Cursor| other.compare(&cursor, self.is_backward).is_gt();
            let position = self.cursors.partition_point(|other| is_later(other));
            self.cursors.insert(position, cursor);
        }
    }

    /// Returns the record that [`Self::advance`] has moved to.
    #[inline]
    pub(super) fn current(&self) -> Option<Record<'_>> {
        self.cursors.last()?.record()
    }

    /// Moves to the first key, or to the next one.
    #[inline]
    pub(super) fn advance(&mut self, open: &Memtable, shelf: &Shelf) -> Result<(), Lost> {
        while self.current().is_some_and(|(key, _)| key == self.last)
            && let Some(mut cursor) = self.cursors.pop()
        {
            cursor.position += 1;
            if cursor.record().is_none() {
                cursor.turn(self.is_backward, open, shelf)?;
            }
            self.put_back(cursor);
        }
        if let Some((key, _)) = self.cursors.last().and_then(|cursor| cursor.record()) {
            key.clone_into(&mut self.last);
        }
        Ok(())
    }
}
