//! [`Export`]: a copy of a shard's state, whose rows can be read while the replica goes on.

#![allow(missing_docs, reason = "these items are hidden")]

use {
    super::{DAMAGED, Replica},
    crate::{
        Error, Types,
        requests::for_request,
        tables::{Binding, catch_loss},
    },
    bytes::Bytes,
    core::fmt,
    serde::{Deserialize, Serialize},
};

const PART_BYTES: usize = 1 << 20;

/// Names a part of an export. The first is `State(0)`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PartName {
    /// From this byte on.
    State(usize),
    /// The rows of the version's table with this number, from an encoded key on.
    Rows(usize, Vec<u8>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Content {
    /// Some bytes of the state, in which the tables are empty.
    State(Bytes),
    /// A table's number, and some keys and values in the table's shapes.
    Rows(usize, Vec<(Bytes, Bytes)>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Part {
    /// The number of entries that the copy has applied.
    pub index: u64,
    pub types: Types,
    pub content: Content,
    pub next: Option<PartName>,
}

pub struct Export {
    index: u64,
    state: Bytes,
    tables: Binding,
}

impl fmt::Debug for Export {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Export").field(&self.index).finish()
    }
}

impl Export {
    /// May block.
    pub fn part(&self, name: &PartName) -> Result<Part, Error> {
        let types = self.tables.active().clone();
        let table = |nth| (nth < types.tables().len()).then(|| PartName::Rows(nth, Vec::new()));
        let unknown = || Error::Invalid("the export has no such part".to_owned());
        let (content, next) = match name {
            PartName::State(start) => {
                let rest = self.state.get(*start..).ok_or_else(unknown)?;
                let (bytes, end) = (&rest[..rest.len().min(PART_BYTES)], start + PART_BYTES);
                let next = (end < self.state.len()).then_some(PartName::State(end));
                let bytes = self.state.slice_ref(bytes);
                (Content::State(bytes), next.or_else(|| table(0)))
            }
            PartName::Rows(nth, start) => {
                let name = &types.tables().get(*nth).ok_or_else(unknown)?.name;
                let read = || self.tables.export(name, start).map_err(Error::Unreadable);
                let read = catch_loss(|| for_request(read));
                let (rows, next) = read.ok_or_else(|| Error::Unavailable(DAMAGED.to_owned()))??;
                let next = next.map(|key| PartName::Rows(*nth, key));
                (Content::Rows(*nth, rows), next.or_else(|| table(nth + 1)))
            }
        };
        Ok(Part {
            index: self.index,
            types,
            content,
            next,
        })
    }
}

impl Replica {
    pub fn export(&self) -> Result<Export, Error> {
        self.serving()?;
        let program = self.program.as_ref().expect("a version is active");
        let state = program.save();
        Ok(Export {
            index: self.ledger.index,
            state: state.map_err(|why| Error::Unreadable(why.to_string()))?,
            tables: program.tables().copy(),
        })
    }
}
