//! [`Piece`]: an immutable part of a table, in a file or in memory.

use {
    super::{
        File, Shelf,
        guard::Lost,
        page::{Page, Window},
    },
    bytes::Bytes,
    serde::{Deserialize, Serialize},
    std::{io, sync::Arc},
};

/// What is known about a piece without reading it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Summary {
    pub(super) first: Bytes,
    pub(super) last: Bytes,
    /// The latest generation that has contributed. Of two pieces, the later one has the newer row.
    pub(super) generation: u64,
    pub(super) has_removals: bool,
}

#[derive(Clone)]
pub(super) enum Place {
    Memory(Arc<Page>),
    File(u128, Arc<dyn File>),
}

#[derive(Clone)]
pub(super) struct Piece {
    pub(super) summary: Summary,
    pub(super) place: Place,
}

impl Place {
    /// Writes a file, unless the store keeps none, or the page is small and the layer's `only` one.
    pub(super) fn of(mut page: Page, is_only: bool, shelf: &Shelf) -> io::Result<Self> {
        if !is_only || !shelf.is_small(&page) {
            let id = page.id();
            if let Some(file) = shelf.store.write(id, &page)? {
                return Ok(Self::File(id, file));
            }
        }
        page.shrink();
        Ok(Self::Memory(Arc::new(page)))
    }
}

impl Piece {
    /// Returns `None` if the page is empty.
    pub(super) fn new(
        page: Page,
        generation: u64,
        is_only: bool,
        shelf: &Shelf,
    ) -> io::Result<Option<Self>> {
        let ends = page.records().next().zip(page.records().next_back());
        let Some(((first, _), (last, _))) = ends else {
            return Ok(None);
        };
        let summary = Summary {
            first: Bytes::copy_from_slice(first),
            last: Bytes::copy_from_slice(last),
            generation,
            has_removals: page.records().any(|(_, row)| row.is_none()),
        };
        let place = Place::of(page, is_only, shelf)?;
        Ok(Some(Self { summary, place }))
    }

    pub(super) const fn file(&self) -> Option<u128> {
        match self.place {
            Place::Memory(_) => None,
            Place::File(id, _) => Some(id),
        }
    }

    fn with_file<T>(
        &self,
        shelf: &Shelf,
        mut read: impl FnMut(&dyn File) -> io::Result<T>,
    ) -> Result<T, Lost> {
        match &self.place {
            Place::Memory(page) => Ok(read(&**page).expect("reading memory does not fail")),
            Place::File(id, file) => shelf.read(*id, || read(&**file)),
        }
    }

    pub(super) fn get(
        &self,
        key: &[u8],
        row: &mut Vec<u8>,
        shelf: &Shelf,
    ) -> Result<Option<bool>, Lost> {
        self.with_file(shelf, |file| file.get(key, row))
    }

    pub(super) fn read(
        &self,
        window: Window<'_>,
        out: &mut Page,
        shelf: &Shelf,
    ) -> Result<(), Lost> {
        self.with_file(shelf, |file| {
            out.clear();
            file.read(window, out)
        })
    }
}
