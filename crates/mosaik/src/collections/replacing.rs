//! Encodes the writes that replace a stored value, which another version of the program may have
//! written. They neither take an unreadable value for absent nor erase unknown fields.
//!
//! All of this happens in the handle, so commands and their effects are the same for every version.
//! Conditional writes carry the stored bytes, and so apply only to the value that was examined.

use {
    super::{
        MAX_VALUE_BYTES, Value,
        error::WriteRejection,
        reading::{ContentAccess, unreadable::Place},
        state::{Fingerprint, Item, State},
        value::Encoded,
    },
    crate::primitives::{
        Digest,
        shape::{Shape, Stored},
    },
    core::fmt::Display,
    std::sync::Arc,
};

pub(super) fn encode<V: Value>(value: &V) -> Result<Vec<u8>, WriteRejection> {
    Ok(Encoded::default().value(value)?.nth(0).to_vec())
}

/// The encoded arguments of a compare-exchange. `None` stands for no value.
pub(super) struct Exchange {
    pub(super) expected: Option<Vec<u8>>,
    pub(super) new: Option<Vec<u8>>,
}

/// A stored value that may have unknown fields, and what the program's type made of it.
pub(super) struct Original {
    place: Place,
    item: Item,
    writer: Arc<Shape>,
    as_read: Vec<u8>,
}

impl Original {
    pub(super) fn stored(&self) -> &[u8] {
        self.item.value()
    }

    /// Returns the value without its unknown fields, encoded as the program's type.
    pub(super) fn as_read(&self) -> &[u8] {
        &self.as_read
    }

    pub(super) fn refusal(&self, why: impl Display) -> WriteRejection {
        let subject = self.place.subject(self.item.key());
        WriteRejection::UnknownFields(format!("{subject} has such fields, and {why}"))
    }
}

impl<S: State> ContentAccess<S> {
    /// Encodes the expected value of a compare-exchange, which compares bytes. If `stored` is the
    /// same value in another encoding, returns the stored bytes so that the two still match.
    pub(super) fn expected<V: Value>(
        &self,
        stored: Option<(Fingerprint, &[u8])>,
        value: Option<&V>,
    ) -> Result<Option<Vec<u8>>, WriteRejection> {
        let Some(mut expected) = value.map(encode).transpose()? else {
            return Ok(None);
        };
        let is_direct = stored == Some((self.schema(), &expected[..]));
        if let Some((written_as, bytes)) = stored.filter(|_| !is_direct) {
            let read = self.decode::<V>(written_as, bytes);
            if read.is_ok_and(|read| value.is_some_and(|value| read.is_same_datum(value))) {
                return Ok(Some(bytes.to_vec()));
            }
            if bytes == expected {
                // The other type means another value by the same bytes, so they must not match.
                expected.extend(Digest::random().as_bytes());
            }
        }
        Ok(Some(expected))
    }

    /// Encodes the condition that `stored` is `value`. If it holds on this replica, also returns
    /// the original for [`ContentAccess::replacement`].
    ///
    /// Fails if `stored` is unreadable, because a program that retries could never match it.
    pub(super) fn condition<V: Value>(
        &self,
        place: Place,
        stored: Option<&Item>,
        value: Option<&V>,
    ) -> Result<(Option<Vec<u8>>, Option<Original>), WriteRejection> {
        let expected = self.expected(stored.map(|item| (item.schema(), item.value())), value)?;
        let original = match (stored, value) {
            (Some(item), Some(value)) if expected.as_deref() == Some(item.value()) => {
                self.original(place, item, value)?
            }
            (Some(item), _) => {
                self.try_value::<V>(place, item)
                    .map_err(WriteRejection::Unreadable)?;
                None
            }
            (None, _) => None,
        };
        Ok((expected, original))
    }

    pub(super) fn exchange<V: Value>(
        &self,
        place: Place,
        stored: Option<&Item>,
        expected: Option<&V>,
        new: Option<&V>,
    ) -> Result<Exchange, WriteRejection> {
        let (expected, original) = self.condition(place, stored, expected)?;
        let new = new.map(|new| self.replacement(original.as_ref(), new));
        let new = new.transpose()?;
        Ok(Exchange { expected, new })
    }

    /// Applies `change` to the value of `stored`. Returns the new value, and the exchange that writes it.
    pub(super) fn changed<V: Value>(
        &self,
        place: Place,
        stored: Option<&Item>,
        change: impl FnOnce(Option<V>) -> Option<V>,
    ) -> Result<(Option<V>, Exchange), WriteRejection> {
        let (current, original) = match stored {
            Some(item) => {
                let current = self
                    .try_value(place, item)
                    .map_err(WriteRejection::Unreadable)?;
                let original = self.original(place, item, &current)?;
                (Some(current), original)
            }
            None => (None, None),
        };
        let new = change(current);
        let replace = |new: &V| self.replacement(original.as_ref(), new);
        let exchange = Exchange {
            expected: stored.map(|item| item.value().to_vec()),
            new: new.as_ref().map(replace).transpose()?,
        };
        Ok((new, exchange))
    }

    /// Returns what is needed to keep the unknown fields of `item`, which was decoded as `read`.
    /// Returns `None` if it can have none, or if this handle discards them.
    pub(super) fn original<V: Value>(
        &self,
        place: Place,
        item: &Item,
        read: &V,
    ) -> Result<Option<Original>, WriteRejection> {
        let writer = {
            let schemas = &self.store.read().schemas;
            let declared = schemas
                .get(item.schema())
                .map(|declared| schemas.exact(declared));
            declared.unwrap_or(&self.reader.schema).shape().cloned()
        };
        let Some(writer) = writer.as_ref().filter(|_| !self.is_lossy) else {
            return Ok(None);
        };
        let bytes = item.value();
        if !(Stored { bytes, writer }).may_have_unknown::<V>() {
            return Ok(None);
        }
        Ok(Some(Original {
            place,
            item: item.clone(),
            writer: Arc::clone(writer),
            as_read: encode(read)?,
        }))
    }

    /// Encodes `new` together with the unknown fields of the value that it replaces.
    pub(super) fn replacement<V: Value>(
        &self,
        original: Option<&Original>,
        new: &V,
    ) -> Result<Vec<u8>, WriteRejection> {
        let new = encode(new)?;
        let Some(original) = original else {
            return Ok(new);
        };
        let versions: Vec<_> = {
            let content = self.store.read();
            let shapes = content.schemas.iter().filter_map(|schema| schema.shape());
            shapes.cloned().collect()
        };
        let stored = Stored {
            bytes: original.stored(),
            writer: &original.writer,
        };
        match stored.keep_unknown::<V>(&original.as_read, &new, &versions) {
            Ok(None) => Ok(new),
            Ok(Some(merged)) if merged.len() > MAX_VALUE_BYTES => Err(WriteRejection::TooLarge {
                bytes: merged.len(),
                max: MAX_VALUE_BYTES,
            }),
            Ok(Some(merged)) => Ok(merged.into()),
            Err(why) => Err(original.refusal(why)),
        }
    }

    /// Refuses an unconditional write to `key` if this handle has presented its value as absent,
    /// and the value is still unreadable. `stored` looks it up.
    pub(super) fn check_overwrite<V: Value>(
        &self,
        place: Place,
        key: &[u8],
        stored: impl FnOnce(&S) -> Option<&Item>,
    ) -> Result<(), WriteRejection> {
        if self.is_lossy || !self.reader.hidden.contains(key) {
            return Ok(());
        }
        let stored = stored(&self.store.read().state).cloned();
        let read = stored.map(|item| self.try_value::<V>(place, &item));
        read.transpose()
            .map(drop)
            .map_err(WriteRejection::Unreadable)
    }
}
