//! Converts between a handle's item type and the types that a topic's publishers have declared.

use {
    super::{connection::TopicRef, item::Item},
    crate::{Error, state::Type},
    bytes::Bytes,
    core::any::TypeId,
    mosaik_peers::{
        dynamic::{Shape, Value},
        util::{reading_of, undeclared},
    },
    mosaik_primitives::{Datum, shape::Reading},
    mosaik_state::collections::{Schema, Schemas},
    mosaik_storage::segments::Record,
    std::{
        collections::{BTreeMap, btree_map::Entry},
        sync::Arc,
    },
};

pub(super) fn schema_of<T: Datum>(target: &TopicRef) -> Schema {
    if let Some(schema) = Schema::of_values(target.shape.iter().flat_map(|shape| shape.forms())) {
        schema
    } else if TypeId::of::<T>() == TypeId::of::<Value>() {
        undeclared()
    } else {
        Schema::of::<T>()
    }
}

/// One version of a topic's types.
#[derive(Default)]
pub(super) struct Types {
    pub(super) version: u64,
    pub(super) schemas: Schemas,
}

impl Types {
    pub(super) fn new(version: u64, types: &[Type]) -> Self {
        let mut schemas = Schemas::default();
        for one in types {
            schemas.declare(&one.declared());
        }
        Self { version, schemas }
    }

    /// Returns the shapes that an item may have, the latest first.
    pub(super) fn shapes(&self) -> Vec<Arc<Shape>> {
        let all = self.schemas.latest_first();
        all.filter_map(|schema| schema.shape().cloned()).collect()
    }

    /// Fails unless `ours` can read the items of all earlier publishers.
    pub(super) fn check_publisher(&self, ours: &Schema) -> Result<(), Error> {
        self.schemas.mismatch(ours).map_or(Ok(()), |(theirs, why)| {
            Err(Error::WrongType(format!(
                "the topic has items of the type {}, which this program's {} cannot read: {why}",
                theirs.name, ours.name
            )))
        })
    }

    /// Fails if `ours` can read none of the types, so that a wrong program does not make every item
    /// a dead letter.
    pub(super) fn check_reader(&self, ours: &Schema) -> Result<(), Error> {
        let is_readable = self
            .schemas
            .latest_first()
            .any(|theirs| ours.reads(theirs).is_ok() || ours.is_extended_by(theirs));
        if is_readable {
            Ok(())
        } else {
            self.check_publisher(ours)
        }
    }

    /// Encodes a dynamic value as the latest type that it fits, or with its field names if the
    /// topic has no type.
    pub(super) fn encode(&self, value: &Value) -> Result<(u32, Bytes), Error> {
        let mut refusal = None;
        for schema in self.schemas.latest_first() {
            refusal = refusal.or(Some(
                match schema.shape().map(|shape| shape.encode_value(value)) {
                    Some(Ok(bytes)) => return Ok((schema.fingerprint, bytes)),
                    Some(Err(why)) => format!("the item does not fit {}: {why}", schema.name),
                    None => format!("{} has an encoding of its own", schema.name),
                },
            ));
        }
        refusal.map_or_else(
            || Ok((0, value.encode().map_err(Error::invalid)?)),
            |why| Err(Error::WrongType(why)),
        )
    }
}

pub(super) struct Decoder {
    ours: Schema,
    types: Arc<Types>,
    /// The conversions that have been needed so far.
    readings: BTreeMap<u32, Result<Reading, String>>,
}

impl Decoder {
    pub(super) fn new<T: Datum>(target: &TopicRef) -> Self {
        Self {
            ours: schema_of::<T>(target),
            types: Arc::default(),
            readings: BTreeMap::new(),
        }
    }

    pub(super) fn update(&mut self, types: Arc<Types>) -> Result<(), Error> {
        if !Arc::ptr_eq(&types, &self.types) {
            types.check_reader(types.schemas.form_of(&self.ours))?;
            (self.types, self.readings) = (types, BTreeMap::new());
        }
        Ok(())
    }

    pub(super) fn decode<T: Datum>(&mut self, record: &Record<'_>) -> Result<Item<T>, String> {
        let reading = match self.readings.entry(record.schema) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => {
                let ours = self.types.schemas.form_of(&self.ours);
                let reading = if record.schema == 0 {
                    Some(Ok(Reading::default()))
                } else {
                    reading_of(&self.types.schemas, record.schema, ours)
                };
                let reading = reading.ok_or("the topic does not have the item's type")?;
                new.insert(reading.map(|reading| ours.complete(reading)))
            }
        };
        let value = reading.as_ref()?.decode::<T>(record.value);
        Ok(Item::new(record, value.map_err(|why| why.to_string())?))
    }
}
