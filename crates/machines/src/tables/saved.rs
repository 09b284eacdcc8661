//! [`Saved`]: a table in a snapshot. Whatever is in memory is included, and files are named.

use {
    super::{
        Rows, Shelf,
        guard::Lost,
        layer::{self, Body, Layer},
        memtable::Memtable,
        page::Page,
        piece::{Piece, Place, Summary},
        plan::Plan,
        rows::Totals,
    },
    bytes::Bytes,
    core::ops::Range,
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

// These are stored, so add variants only at the end.
#[derive(Serialize, Deserialize)]
enum SavedPlace {
    Records(Bytes),
    File(u128),
}

#[derive(Serialize, Deserialize)]
enum SavedBody {
    Sealed(Bytes),
    Written(Vec<(Summary, SavedPlace)>),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Saved {
    totals: Totals,
    plan: Plan,
    layers: Vec<(Range<u64>, SavedBody)>,
    open: Bytes,
}

/// Lends the records of a piece in memory to a snapshot.
struct Shared(Arc<Page>);

impl AsRef<[u8]> for Shared {
    fn as_ref(&self) -> &[u8] {
        self.0.bytes()
    }
}

fn records(memtable: &Memtable) -> Bytes {
    memtable.sorted(true).into_bytes().into()
}

impl Rows {
    pub(crate) fn save(&self) -> Saved {
        let save_piece = |piece: &Piece| {
            let place = match &piece.place {
                Place::Memory(page) => {
                    SavedPlace::Records(Bytes::from_owner(Shared(Arc::clone(page))))
                }
                Place::File(id, _) => SavedPlace::File(*id),
            };
            (piece.summary.clone(), place)
        };
        let layers = self.layers.iter().map(|layer| {
            let body = match layer.sealed() {
                Some(memtable) => SavedBody::Sealed(records(memtable)),
                None => SavedBody::Written(layer.pieces().map(save_piece).collect()),
            };
            (layer.generations.clone(), body)
        });
        Saved {
            totals: self.totals,
            plan: self.plan.clone(),
            layers: layers.collect(),
            open: records(&self.open),
        }
    }
}

/// Returns where consecutive ranges from 0 end, unless one is empty or misplaced.
fn ends<'a>(ranges: impl Iterator<Item = &'a Range<u64>>) -> Option<Vec<u64>> {
    let mut ends = vec![0];
    for range in ranges {
        (ends.last() == Some(&range.start) && !range.is_empty()).then(|| ends.push(range.end))?;
    }
    Some(ends)
}

impl Saved {
    /// Opens the files, and fetches those that the store lacks. Returns `None` if this is malformed.
    pub(crate) fn open(self, shelf: &Arc<Shelf>) -> Result<Option<Rows>, Lost> {
        let of_layers = ends(self.layers.iter().map(|(generations, _)| generations));
        let of_spans = ends(self.plan.0.iter().map(|span| &span.generations));
        let is_planned = of_layers.zip(of_spans).is_some_and(|(layers, spans)| {
            layers.last() == spans.last() && spans.iter().all(|end| layers.contains(end))
        });
        let memtable = |bytes: Bytes| Some(Arc::new(Memtable::of(&Page::parse(bytes.into())?)));
        let Some(open) = memtable(self.open).filter(|_| is_planned) else {
            return Ok(None);
        };
        let mut rows = Rows::new(Arc::clone(shelf));
        (rows.totals, rows.plan, rows.open) = (self.totals, self.plan, open);
        for (generations, body) in self.layers {
            let body = match body {
                SavedBody::Sealed(bytes) => memtable(bytes).map(Body::Sealed),
                SavedBody::Written(saved) => {
                    let is_only = saved.len() == 1;
                    let pieces = saved.into_iter().map(|(summary, place)| {
                        let place = place.open(is_only, shelf)?;
                        Ok(place.map(|place| Piece { summary, place }))
                    });
                    let pieces: Option<_> = pieces.collect::<Result<_, Lost>>()?;
                    pieces.map(layer::lanes).map(Body::Written)
                }
            };
            let Some(body) = body else {
                return Ok(None);
            };
            rows.push_layer(Layer { generations, body });
        }
        Ok(Some(rows))
    }
}

impl SavedPlace {
    fn open(self, is_only: bool, shelf: &Shelf) -> Result<Option<Place>, Lost> {
        match self {
            Self::Records(bytes) => {
                let place = Page::parse(bytes.into()).map(|page| Place::of(page, is_only, shelf));
                let unwritten = |why| shelf.lose(format!("a file cannot be written: {why}"));
                place.transpose().map_err(unwritten)
            }
            Self::File(id) => Ok(Some(match shelf.store.open(id) {
                Some(file) => Place::File(id, file),
                None => match shelf.repair(id) {
                    Ok((_, Some(file))) => Place::File(id, file),
                    Ok((page, None)) => Place::Memory(Arc::new(page)),
                    Err(why) => {
                        let why = format!("the file {id:032x} is missing or damaged, and {why}");
                        return Err(shelf.lose(why));
                    }
                },
            })),
        }
    }
}
