//! [`Codec`]: converts between dynamic values and the bytes that a collection stores.

use {
    super::CollectionType,
    crate::{
        Error, MAX_KEY_BYTES, MAX_VALUE_BYTES, Unreadable,
        error::{check_size, invalid},
        reading::{ContentAccess, unreadable::Place},
        state::{Item, Schema, State},
        value::RawKey,
    },
    bytes::Bytes,
    core::any::type_name,
    mosaik_peers::{
        dynamic::{Node, Shape, Value},
        primitives::{Datum, numbers},
        util::{anything, texts::MissingType},
    },
    std::sync::Arc,
};

/// An encoded key and value.
pub(super) type Pair = [Bytes; 2];

pub(super) fn within(bytes: Bytes, max: usize) -> Result<Bytes, Error<()>> {
    check_size(bytes.len(), max)?;
    Ok(bytes)
}

/// The types of a collection, as far as a handle knows them without the content.
#[derive(Debug)]
pub(super) struct Codec {
    pub(super) of: CollectionType,
    key: Option<Shape>,
    /// The type of a queue's priorities.
    priority: Option<Shape>,
    /// The values' type, if the collection's description spells all of it out.
    described: Option<Arc<Schema>>,
}

impl Codec {
    pub(super) fn new(of: &CollectionType) -> Self {
        of.key
            .iter()
            .for_each(mosaik_peers::util::warn_of_doubtful_keys);
        let described = match of.value_outline().parse::<Shape>() {
            Ok(shape) if shape == *anything() => Some(Schema::of::<serde_json::Value>()),
            Ok(shape) => Some(Schema::of_shape(shape)),
            Err(_) => None,
        };
        Self {
            key: of
                .exact_key()
                .cloned()
                .or_else(|| of.key_outline().parse().ok())
                .or_else(|| of.key.clone()),
            priority: of.outlines().priority.parse().ok(),
            described: described.map(Arc::new),
            of: of.clone(),
        }
    }

    /// Returns whether the values describe themselves, as `serde_json::Value` does.
    pub(super) fn is_json(&self) -> bool {
        self.of.value_outline() == anything().outline()
    }

    fn key_shape(&self) -> Result<&Shape, String> {
        let unknown = || MissingType::Key.message(&self.of);
        self.key.as_ref().ok_or_else(unknown)
    }

    /// Returns the shape of the keys, and those of [`types`](Self::types), as far as they are
    /// known.
    pub(super) fn shapes<S: State>(
        &self,
        access: &ContentAccess<S>,
    ) -> (Option<Shape>, Vec<Arc<Shape>>) {
        let types = self.types(access).unwrap_or_default();
        let values: Vec<_> = types
            .iter()
            .filter_map(|schema| schema.shape().cloned())
            .collect();
        let key = self.key.clone().map(|key| match key.nodes() {
            [Node::Bytes] if values.iter().any(|shape| shape.has_uuid_keys()) => {
                key.with_uuids(&[0])
            }
            _ => key,
        });
        (key, values)
    }

    /// Returns how messages name an entry.
    pub(super) fn place(&self) -> Place {
        match self.of.key_outline() {
            "" => Place::Only,
            "text" => Place::key::<String>(),
            "u16" | "u32" | "u64" => Place::key::<u64>(),
            "i16" | "i32" | "i64" => Place::key::<i64>(),
            _ => Place::key::<RawKey>(),
        }
    }

    pub(super) fn decode_key(&self, bytes: &[u8]) -> Result<Value, Unreadable> {
        let decode = |shape: &Shape| {
            let key = shape.decode(bytes);
            key.map_err(|why| format!("the key itself cannot be decoded: {why}"))
        };
        let key = self.key_shape().and_then(decode);
        key.map_err(|why| Unreadable::new(self.place(), bytes, None, why))
    }

    pub(super) fn encode_key<S: State>(
        &self,
        shared: &ContentAccess<S>,
        key: &Value,
    ) -> Result<Bytes, Error<()>> {
        let shape = self.key_shape().map_err(invalid)?;
        // Keys carry no type, so a stored one is the only check of a shape that the caller
        // supplied.
        let stored = shared.store.read().state.items().next().cloned();
        if let Some(Err(why)) = stored.map(|item| shape.decode(item.key())) {
            return Err(invalid(format_args!(
                "the stored keys are not of the type {shape}: {why}"
            )));
        }
        let is_marked =
            |schema: &Arc<Schema>| schema.shape().is_some_and(|shape| shape.has_uuid_keys());
        let is_uuid = matches!((key, shape.nodes()), (Value::Text(_), [Node::Bytes]))
            && shared.store.read().schemas.iter().any(is_marked);
        let encoded = if is_uuid {
            shape.clone().with_uuids(&[0]).encode_key(key)
        } else {
            shape.encode_key(key)
        };
        let encoded = encoded.map_err(|why| invalid(format_args!("the key does not fit: {why}")));
        within(encoded?, MAX_KEY_BYTES)
    }

    pub(super) fn encode_priority(&self, priority: i128) -> Result<Bytes, Error<()>> {
        let shape = self.priority.as_ref();
        let shape = shape.ok_or_else(|| invalid("the priorities are not integers"))?;
        let priority = Value::from_json(&priority.to_string()).map_err(invalid)?;
        let encoded = shape.encode_key(&priority);
        encoded.map_err(|why| invalid(format_args!("the priority does not fit: {why}")))
    }

    pub(super) fn decode_value<S: State>(
        &self,
        access: &ContentAccess<S>,
        item: Option<&Item>,
    ) -> Result<Option<Value>, Error<()>> {
        let value = item
            .map(|item| access.try_value(self.place(), item))
            .transpose();
        value.map_err(|why| Error::Unreadable((), why))
    }

    pub(super) fn decode_entry<S: State>(
        &self,
        access: &ContentAccess<S>,
        item: &Item,
    ) -> Result<(Value, Value), Unreadable> {
        Ok((
            self.decode_key(item.key())?,
            access.try_value(self.place(), item)?,
        ))
    }

    /// Like [`Codec::encode_values`], with a key for each value.
    pub(super) fn encode_entries<S: State>(
        &self,
        access: &ContentAccess<S>,
        entries: &[(Value, Value)],
    ) -> Result<(ContentAccess<S>, Vec<Pair>), Error<()>> {
        let keys = entries.iter().map(|(key, _)| self.encode_key(access, key));
        let keys = keys.collect::<Result<Vec<_>, _>>()?;
        let values: Vec<_> = entries.iter().map(|(_, value)| value).collect();
        let (writer, values) = self.encode_values(access, &values)?;
        Ok((
            writer,
            keys.into_iter().zip(values).map(Into::into).collect(),
        ))
    }

    /// Encodes the values of one write. Returns them with a handle that writes their type.
    pub(super) fn encode_values<S: State>(
        &self,
        shared: &ContentAccess<S>,
        values: &[&Value],
    ) -> Result<(ContentAccess<S>, Vec<Bytes>), Error<()>> {
        let types = self.types(shared)?;
        let mut fitted = Vec::with_capacity(values.len());
        for value in values {
            fitted.push(fit(&types, value)?);
        }
        let first = fitted.first().map(|(schema, _)| *schema);
        let is_first = |schema: &Schema| first.is_some_and(|first| core::ptr::eq(first, schema));
        let is_uniform = fitted.iter().all(|(schema, _)| is_first(schema));
        let writer = first.filter(|schema| is_uniform && !schema.is_undeclared());
        let encoded = fitted.into_iter().map(|(schema, bytes)| match writer {
            Some(_) => within(bytes, MAX_VALUE_BYTES),
            None => within(with_names(schema, &bytes)?, MAX_VALUE_BYTES),
        });
        let encoded = encoded.collect::<Result<_, _>>()?;
        let writer = writer.map_or_else(
            || shared.clone(),
            |schema| shared.writing_as(schema.clone()),
        );
        Ok((writer, encoded))
    }

    /// Returns the types as which values may be written, the latest first. There is at least one.
    pub(super) fn types<S: State>(
        &self,
        shared: &ContentAccess<S>,
    ) -> Result<Vec<Arc<Schema>>, Error<()>> {
        if !shared.reader.schema.is_undeclared() {
            return Ok(vec![Arc::new(shared.value_type().alone())]);
        }
        let mut types: Vec<_> = {
            let schemas = &shared.store.read().schemas;
            let writers = schemas
                .latest_first()
                .filter(|schema| schemas.mismatch(schema).is_none());
            writers.cloned().collect()
        };
        if types.is_empty() {
            // A type that the caller supplies is not declared. If it were wrong, the programs could
            // never write to the collection again.
            let supplied = |shape: &Shape| Arc::new(Schema::undeclared(Arc::new(shape.clone())));
            let supplied = self.of.value.as_ref().map(supplied);
            types.extend(self.described.clone().or(supplied));
        }
        if types.is_empty() {
            return Err(invalid(MissingType::Value.message(&self.of)));
        }
        Ok(types)
    }
}

/// Encodes `value` for a write of the type `schema`.
pub(super) fn encode_as(schema: &Arc<Schema>, value: &Value) -> Result<Bytes, Error<()>> {
    let (schema, mut bytes) = fit(core::slice::from_ref(schema), value)?;
    if schema.is_undeclared() {
        bytes = with_names(schema, &bytes)?;
    }
    within(bytes, MAX_VALUE_BYTES)
}

/// Encodes `value` as the first of `types` that it fits. The error is that of the first type.
fn fit<'t>(types: &'t [Arc<Schema>], value: &Value) -> Result<(&'t Schema, Bytes), Error<()>> {
    let mut refusal = None;
    for schema in types {
        let why = match schema.shape().map(|shape| shape.encode_value(value)) {
            Some(Ok(bytes)) => {
                if schema.name == type_name::<serde_json::Value>() {
                    numbers::check_value_64(value).map_err(invalid)?;
                }
                return Ok((schema, bytes));
            }
            Some(Err(why)) => why.to_string(),
            None => format!("the type {:?} has an encoding of its own", schema.name),
        };
        refusal.get_or_insert(why);
    }
    let why = refusal.unwrap_or_default();
    Err(invalid(format_args!("the value does not fit: {why}")))
}

/// Converts a value of the type `schema` to the encoding that needs no declared type.
fn with_names(schema: &Schema, bytes: &[u8]) -> Result<Bytes, Error<()>> {
    let value = Value::decode_from(schema.shape().map(AsRef::as_ref), bytes).map_err(invalid)?;
    value.encode().map_err(invalid)
}
