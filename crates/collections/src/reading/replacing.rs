//! Encodes the writes that replace a stored value, which another version of the program may have
//! written. They neither take an unreadable value for absent nor erase unknown fields.
//!
//! All of this happens in the handle, so commands and their effects are the same for every version.
//! Conditional writes carry the stored bytes, and so apply only to the value that was examined.
//! Other writes are checked against the value that the handle can see before it submits them.

use {
    super::{ContentAccess, unreadable::Place},
    crate::{
        MAX_VALUE_BYTES, Value,
        error::{WriteRejection, check_size},
        state::{Fingerprint, Item, State},
        value::Encoded,
    },
    bytes::Bytes,
    core::{fmt::Display, sync::atomic::Ordering},
    mosaik_peers::primitives::{
        Digest,
        shape::{Shape, Stored},
    },
    std::sync::Arc,
};

/// Why a write that does not derive from the stored value cannot keep its unknown fields.
const REPLACES_WHOLE: &str = "the write replaces the whole value. Use `update` or a compare-exchange \
    to keep them, or `lossy()` to discard them";

pub(crate) fn encode<V: Value>(value: &V) -> Result<Vec<u8>, WriteRejection> {
    Ok(Encoded::default().value(value)?.nth(0).to_vec())
}

/// The encoded arguments of a compare-exchange. `None` stands for no value.
pub(crate) struct Exchange {
    pub(crate) expected: Option<Vec<u8>>,
    pub(crate) new: Option<Vec<u8>>,
}

/// A stored value that may have unknown fields, and the same value as the program's type has read
/// it.
pub(crate) struct Original {
    place: Place,
    item: Item,
    writer: Arc<Shape>,
    as_read: Vec<u8>,
}

impl Original {
    pub(crate) fn stored(&self) -> &[u8] {
        self.item.value()
    }

    /// Returns the value without its unknown fields, encoded as the program's type.
    pub(crate) fn as_read(&self) -> &[u8] {
        &self.as_read
    }

    pub(crate) fn refusal(&self, why: impl Display) -> WriteRejection {
        let subject = self.place.subject(self.item.key());
        WriteRejection::UnknownFields(format!("{subject} has such fields, and {why}"))
    }
}

impl<S: State> ContentAccess<S> {
    /// Encodes the expected value of a compare-exchange, which compares bytes. If `stored` is the
    /// same value in another encoding, returns the stored bytes so that the two still match.
    pub(crate) fn expected<V: Value>(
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
    pub(crate) fn condition<V: Value>(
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

    pub(crate) fn exchange<V: Value>(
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

    /// Applies `change` to the value of `stored`. Returns the new value, and the exchange that
    /// writes it.
    pub(crate) fn changed<V: Value>(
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
    pub(crate) fn original<V: Value>(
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
    pub(crate) fn replacement<V: Value>(
        &self,
        original: Option<&Original>,
        new: &V,
    ) -> Result<Vec<u8>, WriteRejection> {
        let new = encode(new)?;
        let Some(original) = original else {
            return Ok(new);
        };
        let Some(merged) = self.with_unknown::<V>(original, &new)? else {
            return Ok(new);
        };
        check_size(merged.len(), MAX_VALUE_BYTES)?;
        Ok(merged.into())
    }

    /// Adds the unknown fields of `original` to the encoded `new`. Returns `None` if there are
    /// none.
    fn with_unknown<V: Value>(
        &self,
        original: &Original,
        new: &[u8],
    ) -> Result<Option<Bytes>, WriteRejection> {
        let versions: Vec<_> = {
            let content = self.store.read();
            let shapes = content.schemas.iter().filter_map(|schema| schema.shape());
            shapes.cloned().collect()
        };
        let stored = Stored {
            bytes: original.stored(),
            writer: &original.writer,
        };
        let merged = stored.keep_unknown::<V>(&original.as_read, new, &versions);
        merged.map_err(|why| original.refusal(why))
    }

    /// Returns whether a write must examine the values that it replaces, because they may have
    /// something that `V` lacks. This is cheap while they cannot.
    pub(crate) fn may_erase<V: Value>(&self) -> bool {
        if self.is_lossy {
            return false;
        }
        let is_covered =
            !self.reader.has_read_foreign.load(Ordering::Relaxed) && self.covers_all::<V>();
        // A write of an incompatible type fails anyway, with a better error.
        !is_covered && self.mismatch_of_values().is_none()
    }

    /// Returns whether `V` has every field and variant of all declared types.
    fn covers_all<V: Value>(&self) -> bool {
        let schemas = &self.store.read().schemas;
        let stamp = schemas.stamp();
        if self.reader.covered.load(Ordering::Relaxed) == stamp {
            return true;
        }
        let others = schemas
            .iter()
            .filter(|schema| schema.fingerprint != self.schema());
        let mut shapes = others.filter_map(|schema| schemas.exact(schema).shape());
        let is_covered =
            !shapes.any(|writer| Stored { bytes: &[], writer }.may_have_unknown::<V>());
        if is_covered {
            self.reader.covered.store(stamp, Ordering::Relaxed);
        }
        is_covered
    }

    /// Fails if replacing the value of `item` as a whole would erase what `V` cannot hold.
    pub(crate) fn check_replaceable<V: Value>(
        &self,
        place: Place,
        item: &Item,
    ) -> Result<(), WriteRejection> {
        let read = self
            .try_value::<V>(place, item)
            .map_err(WriteRejection::Unreadable)?;
        match self.original(place, item, &read)? {
            Some(original)
                if self
                    .with_unknown::<V>(&original, &original.as_read)?
                    .is_some() =>
            {
                Err(original.refusal(REPLACES_WHOLE))
            }
            _ => Ok(()),
        }
    }

    /// Returns the item that a write to this replica replaces, if it must be examined.
    pub(crate) fn replaced_item<V: Value>(
        &self,
        stored: impl FnOnce(&S) -> Option<&Item>,
    ) -> Option<Item> {
        self.may_erase::<V>()
            .then(|| stored(&self.store.read().state).cloned())?
    }

    /// Checks an unconditional write to this replica. `stored` looks up the item that it replaces.
    pub(crate) fn check_overwrite<V: Value>(
        &self,
        place: Place,
        stored: impl FnOnce(&S) -> Option<&Item>,
    ) -> Result<(), WriteRejection> {
        self.replaced_item::<V>(stored)
            .map_or(Ok(()), |item| self.check_replaceable::<V>(place, &item))
    }
}
