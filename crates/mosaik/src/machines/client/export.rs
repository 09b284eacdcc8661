//! [`Export`]: reads a machine's state and its tables as dynamic values.

use {
    super::{Client, connection::Connection},
    crate::machines::{
        Error, Types,
        wire::{self, Answer, Request},
    },
    mosaik_machines::{Content, Part, PartName},
    mosaik_peers::{
        dynamic::Value,
        util::{PeerId, impl_debug},
    },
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
    /// The member that has the shard's copy, that copy's number, and its next part.
    next: Option<(PeerId, u64, PartName)>,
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
            let index = shard.shard.unwrap_or_default().index;
            let answer = if let Some((member, copy, name)) = self.next.clone() {
                // Other requests move to the leader, but only this member has the copy.
                let asked = shard.ask(member, None, Request::Export(Some((copy, name))));
                let response = asked.await.map_err(|why| {
                    Error::Invalid(format!(
                        "the export of shard {index} must begin again: {why}"
                    ))
                });
                response?.answer
            } else {
                let request = Box::new(|_: &Types| Ok(Request::Export(None)));
                shard
                    .request_patiently(self.client.timeout, request)
                    .await?
                    .1
            };
            let Answer::Part(member, copy, part) = answer else {
                return Err(wire::unexpected().uncertain(false).into());
            };
            let member = PeerId::from_bytes(member.as_bytes()).map_err(|_| wire::unexpected())?;
            self.lines = self.decoder.of(index, &part)?.into();
            self.next = part.next.map(|name| (member, copy, name));
            if self.next.is_none() {
                shards.pop_front();
            }
        }
        Ok(self.lines.pop_front())
    }
}
