//! The saved form of a topic's state: the basic fields, and then, once a later command
//! has been applied, the [`Extension`] and the chunks of kept items. An empty chunk stands for
//! [`State::counts_exactly`], and a second one precedes the ids of leases.

use {
    super::{
        Closed, Consumers, Kept, State, consumers::Supplement, delays::Line, kept::Items,
        shelves::Shelves,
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

/// A state at one moment. The kept items are shared, and encoded only as they are written.
pub struct Frozen(Vec<u8>, Vec<Items>);

impl Frozen {
    pub fn write(&self, out: &mut dyn io::Write) -> io::Result<()> {
        out.write_all(&self.0)?;
        let mut chunks = self.1.iter();
        chunks.try_for_each(|items| out.write_all(&encode(&**items)))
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
        Frozen(head, self.kept.chunks().cloned().collect())
    }

    /// Returns the same bytes for states that have applied the same commands.
    pub fn encode(&self) -> Vec<u8> {
        let Frozen(mut bytes, chunks) = self.freeze();
        let items: Vec<_> = chunks.iter().flat_map(|chunk| chunk.iter()).collect();
        if !items.is_empty() {
            bytes.extend(encode(&items));
        }
        bytes
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, postcard::Error> {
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
