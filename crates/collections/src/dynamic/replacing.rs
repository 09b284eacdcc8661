//! Keeps a handle that states its value type, as Python's do, from erasing what that type lacks.
//!
//! A handle without a type sees every field, so its writes replace a value as they are told to.

use {
    super::{codec::Codec, edits::Writer},
    crate::{
        Error,
        reading::ContentAccess,
        remote::Remote,
        state::{Item, State},
    },
    core::sync::atomic::Ordering,
    mosaik_peers::{dynamic::Value, util::undeclared},
    std::sync::Arc,
};

/// Returns whether a write must examine the values that it replaces.
pub(super) fn may_erase<S: State>(access: &ContentAccess<S>) -> bool {
    let reader = &access.reader;
    !access.is_lossy
        && reader.schema.can_evolve()
        && (access.has_other_types() || reader.has_read_foreign.load(Ordering::Relaxed))
        && access.mismatch_of_values().is_none()
}

/// Fails if a client would erase something by replacing the values of `keys`. Otherwise returns a
/// handle that writes as `writer`, and checks again if the server finds its types out of date.
/// `value_of` returns an item in the form that a map stores.
pub(super) async fn check_replaced(
    remote: &Remote,
    codec: &Arc<Codec>,
    writer: Writer,
    keys: &[&[u8]],
    value_of: fn(&Item) -> Option<Item>,
) -> Result<Remote, Error<()>> {
    let replacing = remote.describe_replacing(keys, {
        let codec = Arc::clone(codec);
        move |remote, item| codec.check_replaceable(remote, value_of(item))
    });
    if may_erase(remote) {
        let stored = remote.get_all(keys).await?;
        codec.check_replaceable(remote, stored.iter().filter_map(value_of))?;
    }
    let writer = remote.with(writer);
    Ok(match replacing {
        Some(replacing) => writer.with_replacing(replacing),
        None => writer,
    })
}

impl Codec {
    /// Fails if replacing these items would erase what the handle's type cannot hold.
    pub(super) fn check_replaceable<S: State>(
        &self,
        access: &ContentAccess<S>,
        items: impl IntoIterator<Item = Item>,
    ) -> Result<(), Error<()>> {
        for item in items {
            if let Some(current) = self.decode_value(access, Some(&item))? {
                self.check_known(access, &item, &current)?;
            }
        }
        Ok(())
    }

    /// Fails if `current`, which the handle has read from `item`, lacks some of the stored fields.
    pub(super) fn check_known<S: State>(
        &self,
        access: &ContentAccess<S>,
        item: &Item,
        current: &Value,
    ) -> Result<(), Error<()>> {
        if access.is_lossy || access.reader.schema.is_undeclared() {
            return Ok(());
        }
        let whole = self.decode_value(&access.writing_as(undeclared()), Some(item))?;
        // The stored value may nest unions that `current` has flat.
        let nested = access
            .value_type()
            .shape()
            .and_then(|shape| shape.fit(current).ok());
        let current = nested.as_ref().unwrap_or(current);
        match whole
            .as_ref()
            .and_then(|whole| dropped_field(whole, current))
        {
            Some(name) => Err(Error::UnknownFields {
                item: (),
                reason: format!(
                    "the stored value has the field {name:?}. Add it to this program's type, or discard it with `lossy()`"
                ),
            }),
            None => Ok(()),
        }
    }
}

/// Returns a field of `whole` that was dropped in its conversion to `read`.
fn dropped_field<'v>(whole: &'v Value, read: &Value) -> Option<&'v str> {
    let look_up = |fields: &[(String, Value)], name: &'v str, whole| match fields
        .iter()
        .find(|field| field.0 == name)
    {
        Some((_, read)) => dropped_field(whole, read),
        None => Some(name),
    };
    match (whole, read) {
        (Value::Some(whole), _) => dropped_field(whole, read),
        (_, Value::Some(read)) => dropped_field(whole, read),
        (Value::Variant(_, Some(whole)), Value::Variant(_, Some(read))) => {
            dropped_field(whole, read)
        }
        (Value::Seq(whole), Value::Seq(read)) => whole
            .iter()
            .zip(read)
            .find_map(|(whole, read)| dropped_field(whole, read)),
        (Value::Map(whole), Value::Map(read)) => whole
            .iter()
            .zip(read)
            .find_map(|(whole, read)| dropped_field(&whole.1, &read.1)),
        (Value::Struct(whole), Value::Struct(read)) => whole
            .iter()
            .find_map(|(name, whole)| look_up(read, name, whole)),
        (Value::Map(whole), Value::Struct(read)) => whole.iter().find_map(|entry| match entry {
            (Value::Text(name), whole) => look_up(read, name, whole),
            _ => None,
        }),
        _ => None,
    }
}
