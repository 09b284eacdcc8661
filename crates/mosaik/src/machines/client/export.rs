//! [`Export`]: reads a machine's state and its tables as dynamic values.

use {
    super::{Client, connection::Connection},
    crate::machines::{
        Error, Types,
        wire::{self, Answer, Request},
    },
    mosaik_machines::{Content, Part, PartName},
    mosaik_peers::{dynamic::Value, util::impl_debug},
    mosaik_primitives::shape::Shape,
    std::{collections::VecDeque, sync::Arc},
};

/// Turns the parts of one shard's export into lines.
#[derive(Debug, Default)]
pub(in crate::machines) struct Lines {
    state: Vec<u8>,
}

impl Lines {
    pub(in crate::machines) fn of(&mut self, shard: u32, part: &Part) -> Result<Vec<Value>, Error> {
        let decode = |shape: &Shape, bytes: &[u8]| {
            let decoded = shape.decode(bytes);
            decoded.map_err(|why| Error::Unreadable(why.to_string()))
        };
        let line = |fields: [(&str, Value); 3]| {
            let fields = [("shard", Value::Unsigned(shard.into()))]
                .into_iter()
                .chain(fields);
            Value::Struct(
                fields
                    .map(|(name, value)| (name.to_owned(), value))
                    .collect(),
            )
        };
        match &part.content {
            Content::State(bytes) => {
                self.state.extend_from_slice(bytes);
                if matches!(part.next, Some(PartName::State(_))) {
                    return Ok(Vec::new());
                }
                let state = decode(part.types.state(), &core::mem::take(&mut self.state))?;
                Ok(vec![line([
                    ("index", Value::Unsigned(part.index.into())),
                    ("version", Value::Unsigned(part.types.version().into())),
                    ("state", state),
                ])])
            }
            Content::Rows(nth, rows) => {
                let (name, keys, values) =
                    part.types.nth_table(*nth).ok_or_else(wire::unexpected)?;
                let row = |(key, value): &(bytes::Bytes, bytes::Bytes)| {
                    Ok(line([
                        ("table", Value::Text(name.to_owned())),
                        ("key", decode(keys, key)?),
                        ("value", decode(values, value)?),
                    ]))
                };
                rows.iter().map(row).collect()
            }
        }
    }
}

/// Reads a machine's state. [`Client::export`] returns one.
///
/// For each shard in turn, the first value has the fields `shard`, `index`, `version` and `state`,
/// in which the tables are empty. Each row then has `shard`, `table`, `key` and `value`. All values
/// of a shard are from one moment. With credentials, this needs the right `audit`.
#[must_use = "an export does nothing until `next` is called"]
pub struct Export {
    client: Client,
    /// The shards that are not complete, once they are known.
    shards: Option<VecDeque<Arc<Connection>>>,
    /// The number of the member's copy, and its next part.
    next: Option<(u64, PartName)>,
    decoder: Lines,
    lines: VecDeque<Value>,
}

impl_debug! { Export { name: .client.name(), .. } }

impl Export {
    pub(super) fn new(client: Client) -> Self {
        Self {
            client,
            shards: None,
            next: None,
            decoder: Lines::default(),
            lines: VecDeque::new(),
        }
    }

    /// Returns the next value, or `None` after the last one.
    ///
    /// # Errors
    /// The export must begin again if the member that has a shard's copy fails, or if this is not
    /// called for a minute.
    #[mosaik_macros::precompiled]
    pub async fn next(&mut self) -> Result<Option<Value>, Error> {
        while self.lines.is_empty() {
            let shards = match &mut self.shards {
                Some(shards) => shards,
                unknown => unknown.insert(self.client.connections().await?.into()),
            };
            let Some(shard) = shards.front() else {
                break;
            };
            let next = self.next.clone();
            let request = Box::new(move |_: &Types| Ok(Request::Export(next.clone())));
            let answered = shard.request_patiently(self.client.timeout, request);
            let Answer::Part(copy, part) = answered.await?.1 else {
                return Err(wire::unexpected().uncertain(false).into());
            };
            let index = shard.shard.unwrap_or_default().index;
            self.lines = self.decoder.of(index, &part)?.into();
            self.next = part.next.map(|name| (copy, name));
            if self.next.is_none() {
                shards.pop_front();
            }
        }
        Ok(self.lines.pop_front())
    }
}
