//! Converts the entries of maps and queues whose types are known only at run time. The steps of
//! such a migration are those of a typed one.

use {
    super::{
        CollectionType, Kind,
        codec::{Codec, encode_as, within},
        queue,
    },
    crate::{
        CollectionConfig, Error, MAX_VALUE_BYTES, Map, Migratable, PriorityQueue, StoreId,
        error::invalid,
        machine::{Store, export::Moved},
        migration::{self, Converter, Migration},
        reading::{ContentAccess, Reader},
        replicated::{Blueprint, Opening, Replicated, priority::Priority},
        site::Site,
        state::{Item, Keyed, MapKind, Queued, Schema, State},
        value::RawKey,
    },
    bytes::Bytes,
    core::any::Any,
    futures::future::BoxFuture,
    mosaik_peers::{dynamic::Value, primitives::Datum, util::GroupId},
    std::sync::Arc,
};

type Convert = dyn Fn(Value, Value) -> Result<(Value, Value), String> + Send + Sync;
type Open<S> = fn(StoreId, &CollectionType, CollectionConfig) -> Result<Blueprint<S>, Error<()>>;
type Running = BoxFuture<'static, Result<(), String>>;

impl CollectionConfig {
    /// Like [`migrating_from`](Self::migrating_from), for a dynamic map or queue of the type `new`.
    /// Priorities stay.
    ///
    /// `convert` takes and returns a key and a value. Without it, entries must fit as they are,
    /// except that the type `text` may hold JSON. Values keep their types if `new` supplies none.
    #[doc(hidden)]
    #[must_use]
    pub fn migrating_dynamically(
        mut self,
        old: &CollectionType,
        old_config: Self,
        new: &CollectionType,
        convert: Option<Box<Convert>>,
    ) -> Self {
        self.migration = Some(Arc::new(Conversion {
            old: Codec::new(old),
            old_config,
            new: Codec::new(new),
            convert,
        }));
        self
    }
}

struct Conversion {
    old: Codec,
    old_config: CollectionConfig,
    new: Codec,
    convert: Option<Box<Convert>>,
}

/// Encodes entries for the new collection.
struct Destination<S> {
    /// Its store stays empty, so that every node encodes alike.
    access: ContentAccess<S>,
    /// `None` if the values keep their types.
    schema: Option<Arc<Schema>>,
    keeps_keys: bool,
}

impl Migration for Conversion {
    fn predecessors(&self, store: StoreId) -> Vec<GroupId> {
        let mut all = Opening::new(store, self.old_config.clone()).predecessors();
        all.push(self.old.of.group_id(store, &self.old_config));
        all
    }

    fn run(
        self: Arc<Self>,
        site: Arc<Site>,
        opening: Opening,
        new: Box<dyn Any + Send>,
    ) -> Running {
        let running = if self.new.of.kind() == Some(Kind::Queue) {
            self.start::<PriorityQueue<Priority, RawKey, Value>>(
                site,
                opening,
                new,
                queue::blueprint,
            )
        } else {
            self.start::<Map<RawKey, Value>>(site, opening, new, |store, of, config| {
                of.blueprint(Kind::Map, store, config, Keyed::<MapKind>::new)
            })
        };
        let running = running.map_err(|why| why.to_string());
        Box::pin(async move { running?.await })
    }
}

impl Conversion {
    /// `H` is any handle of the collection's kind.
    fn start<H: Migratable>(
        self: Arc<Self>,
        site: Arc<Site>,
        opening: Opening,
        new: Box<dyn Any + Send>,
        open: Open<H::State>,
    ) -> Result<Running, Error<()>> {
        let old = open(opening.store, &self.old.of, self.old_config.clone())?;
        let expected = open(opening.store, &self.new.of, opening.config.clone())?;
        let new = new.downcast::<Replicated<H::State>>().ok();
        let Some(new) = new.filter(|new| new.reader.description == expected.description) else {
            return Err(invalid(format_args!(
                "it leads to a {}, which is not the handle's type",
                self.new.of
            )));
        };
        let (before, after) = (self.old.of.outlines(), self.new.of.outlines());
        if before.priority != after.priority {
            return Err(invalid(
                "only a Rust program can change the type of the priorities",
            ));
        }
        let reader = Reader::new(expected.description, expected.schema, String::new());
        let access = ContentAccess::new(Arc::new(Store::new(expected.empty)), reader);
        let keeps_values =
            self.convert.is_none() && self.new.of.value.is_none() && before.value == after.value;
        let schema = if keeps_values {
            None
        } else {
            self.new.types(&access)?.pop()
        };
        let target = Destination {
            access,
            schema: schema.clone(),
            keeps_keys: self.convert.is_none() && before.key == after.key,
        };
        let converter = Converter::<H::State> {
            capacity: after.capacity.unwrap_or(u64::MAX),
            schema,
            place: Some(self.old.place()),
            convert: Box::new(move |access, place, item| {
                self.entry(access, &target, item).map_err(|why| {
                    let subject = match self.old.decode_key(item.key()) {
                        Ok(key) => format!("the entry with key {:.200}", key.to_json()),
                        Err(_) => place.subject(item.key()),
                    };
                    format!("cannot convert {subject}: {why}")
                })
            }),
        };
        Ok(Box::pin(migration::run::<H, H>(
            converter, site, opening, old, *new,
        )))
    }

    fn entry<S: State>(
        &self,
        old: &ContentAccess<S>,
        new: &Destination<S>,
        item: &Item,
    ) -> Result<Moved, Error<()>> {
        let (priority, stored) = if self.old.of.kind() == Some(Kind::Queue) {
            let job = Queued::of(item).ok_or_else(|| invalid("the job is malformed"))?;
            (job.priority, job.value)
        } else {
            (&[][..], item.value())
        };
        let read_key = || self.old.decode_key(item.key()).map_err(invalid);
        let read_value = || old.decode::<Value>(item.schema(), stored).map_err(invalid);
        let encode_key = |key: &Value| self.new.encode_key(&new.access, key);
        let encode_value = |value: &Value| match &new.schema {
            Some(schema) => encode_as(schema, value),
            // With its field names, a value of an earlier type can be stored under the latest.
            None => within(value.encode().map_err(invalid)?, MAX_VALUE_BYTES),
        };
        if let Some(convert) = &self.convert {
            let (key, value) = convert(read_key()?, read_value()?).map_err(invalid)?;
            return Ok(Moved::new(
                priority,
                &encode_key(&key)?,
                &encode_value(&value)?,
            ));
        }
        let key = if new.keeps_keys {
            Bytes::copy_from_slice(item.key())
        } else {
            or_as_json(&read_key()?, self.old.of.key_outline(), encode_key)?
        };
        let latest = old
            .store
            .read()
            .schemas
            .iter()
            .next_back()
            .map(|schema| schema.fingerprint);
        if new.schema.is_none() && latest.is_none_or(|latest| latest == item.schema()) {
            return Ok(Moved::new(priority, &key, stored));
        }
        let value = or_as_json(&read_value()?, self.old.of.value_outline(), encode_value)?;
        Ok(Moved::new(priority, &key, &value))
    }
}

/// Encodes `value`, whose type has this outline. Text that does not fit is tried as JSON: without a
/// type, the tool stores keys and jobs as text, even if they are JSON.
fn or_as_json(
    value: &Value,
    outline: &str,
    encode: impl Fn(&Value) -> Result<Bytes, Error<()>>,
) -> Result<Bytes, Error<()>> {
    encode(value).or_else(|why| match value {
        Value::Text(text) if outline == "text" => encode(&Value::from_json(text).map_err(|_| why)?),
        _ => Err(why),
    })
}
