//! The saved form of a topic's state: the basic fields, and then, once a later command
//! has been applied, the [`Extension`] and the chunks of kept items. An empty chunk stands for
//! [`State::counts_exactly`], and a second one precedes the ids of leases.
//!
//! A state with timed ids starts with [`TIMED_IDS`], and is streamed in parts: all of the above,
//! the retention with the delayed items' checksums and any writers, and the ids of items and of
//! leases.

use {
    super::{
        Closed, Consumers, Kept, Original, State,
        consumers::Supplement,
        delays::Line,
        kept::{Items, checksums},
        known_ids::{Lease, Packed, Timed},
        shelves::Shelves,
        writers::Writers,
    },
    crate::{
        ids::{Ids, Queue},
        parts,
        stored::TIMED_IDS,
    },
    serde::{Deserialize, Serialize},
    std::{borrow::Cow, collections::BTreeMap, io},
};

#[derive(Serialize, Deserialize)]
struct Extension<'a> {
    line: Cow<'a, Line>,
    shelves: Cow<'a, Shelves>,
    letters: Cow<'a, BTreeMap<String, Closed>>,
    /// In the order of the groups.
    groups: Vec<Supplement>,
}

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    postcard::to_allocvec(value).expect("the state has only numbers, text and bytes")
}

/// A state at one moment. The kept items and the ids are shared, and encoded only as they are written.
pub struct Frozen {
    head: Vec<u8>,
    kept: Vec<Items>,
    spared_from: Option<u64>,
    writers: Writers,
    ids: Option<(Queue<Packed>, Queue<Lease>)>,
}

impl Frozen {
    /// Returns whether [`State::read`] reads this state, and so finds its end in a stream.
    pub const fn is_streamed(&self) -> bool {
        self.ids.is_some()
    }

    pub fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        let Some((items, leases)) = &self.ids else {
            out.write_all(&self.head)?;
            let mut chunks = self.kept.iter();
            return chunks.try_for_each(|items| out.write_all(&encode(&**items)));
        };
        out.write_all(&TIMED_IDS)?;
        parts::write(out, &self.without_ids())?;
        let mut retention = encode(&(self.spared_from, checksums(self.kept())));
        if !self.writers.is_empty() {
            retention.extend(encode(&self.writers));
        }
        parts::write(out, &retention)?;
        items.write(out)?;
        leases.write(out)
    }

    fn kept(&self) -> impl Iterator<Item = &Kept> {
        self.kept.iter().flat_map(|chunk| chunk.iter())
    }

    /// Encodes the kept items as one chunk, so that the bytes do not depend on the table's history.
    fn without_ids(&self) -> Vec<u8> {
        let (mut bytes, items) = (self.head.clone(), Vec::from_iter(self.kept()));
        if !items.is_empty() {
            bytes.extend(encode(&items));
        }
        bytes
    }
}

impl State {
    pub fn freeze(&self) -> Frozen {
        let mut head = encode(self);
        if self.is_extended {
            head.extend(encode(&Extension {
                line: Cow::Borrowed(&self.line),
                shelves: Cow::Borrowed(&self.shelves),
                letters: Cow::Borrowed(&self.letters),
                groups: self.groups.values().map(Consumers::supplement).collect(),
            }));
        }
        if self.counts_exactly {
            head.extend(encode(&Vec::<Kept>::new()));
        }
        if !self.lease_ids.latest.is_empty() {
            head.extend(encode(&(Vec::<Kept>::new(), &self.lease_ids)));
        }
        let timed = self.timed.as_ref();
        Frozen {
            head,
            kept: self.kept.chunks().cloned().collect(),
            spared_from: self.spared_from,
            writers: self.writers.clone(),
            ids: timed.map(|ids| (ids.items.queue().clone(), ids.leases.queue().clone())),
        }
    }

    /// Returns the same bytes for states that have applied the same commands.
    pub fn encode(&self) -> Vec<u8> {
        let (frozen, mut bytes) = (self.freeze(), Vec::new());
        if !frozen.is_streamed() {
            return frozen.without_ids();
        }
        frozen.write(&mut bytes).expect("a vector takes any bytes");
        bytes
    }

    pub fn decode(mut bytes: &[u8]) -> io::Result<Self> {
        if bytes.starts_with(&TIMED_IDS) {
            return Self::read(&mut bytes);
        }
        Self::decode_without_ids(bytes).map_err(parts::malformed)
    }

    /// Reads a [streamed](Frozen::is_streamed) state, and nothing beyond it.
    pub fn read(from: &mut dyn io::Read) -> io::Result<Self> {
        let mut start = [0; TIMED_IDS.len()];
        from.read_exact(&mut start)?;
        if start != TIMED_IDS {
            return Err(parts::malformed("the saved topic lacks its ids"));
        }
        let mut state = Self::decode_without_ids(&parts::read(from)?).map_err(parts::malformed)?;
        let retention = parts::read(from)?;
        let ((spared_from, delayed), writers): ((_, Vec<Original>), _) =
            postcard::take_from_bytes(&retention).map_err(parts::malformed)?;
        state.spared_from = spared_from;
        if !writers.is_empty() {
            state.writers = postcard::from_bytes(writers).map_err(parts::malformed)?;
        }
        for original in delayed {
            let restored = state.kept.restore_checksum(original);
            restored.ok_or_else(|| parts::malformed("a saved checksum has no delayed item"))?;
        }
        state.timed = Some(Box::new(Timed {
            items: Ids::read(from)?,
            leases: Ids::read(from)?,
        }));
        Ok(state)
    }

    fn decode_without_ids(bytes: &[u8]) -> Result<Self, postcard::Error> {
        let (mut state, mut rest): (Self, _) = postcard::take_from_bytes(bytes)?;
        let mut supplements = Vec::new();
        if !rest.is_empty() {
            let extension: Extension<'_>;
            (extension, rest) = postcard::take_from_bytes(rest)?;
            (state.is_extended, supplements) = (true, extension.groups);
            state.line = extension.line.into_owned();
            state.shelves = extension.shelves.into_owned();
            state.letters = extension.letters.into_owned();
        }
        while !rest.is_empty() {
            let items: Vec<Kept>;
            (items, rest) = postcard::take_from_bytes(rest)?;
            if items.is_empty() && state.counts_exactly {
                (state.lease_ids, rest) = postcard::take_from_bytes(rest)?;
            }
            state.counts_exactly |= items.is_empty();
            for item in items {
                state.shelves.occupy(&item);
                state.kept.put(item);
            }
        }
        state.ids.reindex();
        state.lease_ids.reindex();
        let mut supplements = supplements.into_iter();
        for group in state.groups.values_mut() {
            group.complete(supplements.next().unwrap_or_default());
        }
        Ok(state)
    }
}
