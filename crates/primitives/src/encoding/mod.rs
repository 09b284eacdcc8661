//! Encodes values compactly where possible, and with field and variant names otherwise.
//!
//! The compact encoding is postcard's: values in the order in which their types declare them,
//! without names. It cannot represent types that need self-describing data, or values that leave
//! out fields. Such values are written with names, after a [`MARKER`] that tells the decoder which
//! encoding follows. A compact encoding that happens to begin with the marker is replaced by one
//! with names.
//!
//! Whether a type needs names is determined once, see [`crate::shape`]. This only covers what the
//! type's `Deserialize` implementation asks for. What its `Serialize` implementation writes can
//! only be seen in actual values. Therefore the first values of a type, and all values written with
//! names, are decoded again before they are sent. A value that the receiver could not decode is
//! rejected by the sender.

mod byte;
mod compact;
pub(crate) mod dynamic;
mod named;
mod reader;
#[cfg(test)]
mod tests;
mod tree;
mod unknown;

pub(crate) use reader::MAX_DEPTH;
use {
    crate::{
        codec::{self, DecodeError, EncodeError},
        shape::{Probed, Shape, probe},
    },
    bytes::BytesMut,
    core::{any::TypeId, cell::Cell},
    named::Named,
    reader::{Form, Input, Value},
    serde::{Serialize, de::DeserializeOwned},
    std::{
        collections::HashMap,
        panic::{AssertUnwindSafe, catch_unwind},
        sync::{
            Arc, PoisonError, RwLock,
            atomic::{AtomicU32, Ordering},
        },
    },
};
pub use {
    reader::Unreadable,
    unknown::{Stored, WouldErase},
};

/// The prefix that marks a value as encoded with its field names. Part of the on-disk format.
pub(crate) const MARKER: [u8; 8] = [0xd3, 0x9a, 0x5e, 0xc7, 0x1b, 0xf4, 0x82, 0x6d];

/// How many values of a type must pass a decoding test before further values are sent in
/// the compact encoding without that test.
const READ_BACK: u32 = 64;
/// A value of `Plan::read_back` that means that every value of the type is test-decoded.
const NEVER_TRUSTED: u32 = u32::MAX;

/// Cached information about how to encode a type.
struct Plan {
    probed: Probed,
    /// Whether to first try the compact encoding, which omits field names.
    is_compact: bool,
    read_back: AtomicU32,
}

impl Plan {
    fn of<T: DeserializeOwned + 'static>() -> &'static Self {
        thread_local! {
            static LAST: Cell<Option<(TypeId, &'static Plan)>> = const { Cell::new(None) };
        }
        let id = TypeId::of::<T>();
        match LAST.get() {
            Some((last, plan)) if last == id => plan,
            _ => {
                let plan = Self::find(id, probe::<T>);
                LAST.set(Some((id, plan)));
                plan
            }
        }
    }

    #[cold]
    fn find(id: TypeId, probe: fn() -> Probed) -> &'static Self {
        /// Caches how each type is encoded. Each `Plan` is leaked, but there is only one per type.
        static PLANS: RwLock<Option<HashMap<TypeId, &'static Plan>>> = RwLock::new(None);
        // Poisoning can be ignored: a panic cannot leave the map half updated.
        let plans = PLANS.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(plan) = plans.as_ref().and_then(|plans| plans.get(&id)) {
            return plan;
        }
        drop(plans);
        let probed = probe();
        let plan = Self {
            is_compact: match &probed {
                Probed::Shape(shape) => !shape.needs_names(),
                Probed::TooLarge | Probed::Nothing => true,
            },
            read_back: AtomicU32::new(match &probed {
                Probed::Shape(_) => 0,
                Probed::TooLarge => NEVER_TRUSTED,
                // The type cannot be deserialized at all, so test-decoding its values is pointless.
                // Start the counter at the value at which the tests stop.
                Probed::Nothing => READ_BACK,
            }),
            probed,
        };
        let mut plans = PLANS.write().unwrap_or_else(PoisonError::into_inner);
        plans
            .get_or_insert_default()
            .entry(id)
            .or_insert_with(|| Box::leak(Box::new(plan)))
    }

    /// Returns whether `bytes` survive decoding and re-encoding. Once `READ_BACK` values have
    /// passed this check, returns `true` without checking.
    #[inline]
    fn is_readable<T: Serialize + DeserializeOwned + 'static>(&self, bytes: &[u8]) -> bool {
        self.read_back.load(Ordering::Relaxed) == READ_BACK
            || self.count_check(is_written_back::<T>(bytes))
    }

    #[cold]
    fn count_check(&self, is_same: bool) -> bool {
        let next = |read_back| match read_back {
            NEVER_TRUSTED => None,
            _ if !is_same => Some(NEVER_TRUSTED),
            READ_BACK => None,
            _ => Some(read_back + 1),
        };
        // `Err` only means that the counter needed no update.
        let _ = self
            .read_back
            .fetch_update(Ordering::Relaxed, Ordering::Relaxed, next);
        is_same
    }
}

/// Returns whether decoding `bytes` as `T` and encoding the result gives the same length
/// and the same checksum (the sum of all bytes). An exact comparison would fail for maps,
/// whose entries may be reordered.
#[inline(never)]
fn is_written_back<T: Serialize + DeserializeOwned + 'static>(bytes: &[u8]) -> bool {
    // User serde code may panic. Unwinding is safe because partial results are discarded.
    let again = catch_unwind(AssertUnwindSafe(|| {
        let (value, rest) = codec::take_from_bytes::<T>(bytes).ok()?;
        let mut again = BytesMut::with_capacity(bytes.len());
        compact::write(&value, &mut again).ok()?;
        rest.is_empty().then_some(again)
    }));
    matches!(again, Ok(Some(again)) if is_similar(&again, bytes))
}

fn is_similar(one: &[u8], other: &[u8]) -> bool {
    let sum = |bytes: &[u8]| bytes.iter().map(|byte| u64::from(*byte)).sum::<u64>();
    one.len() == other.len() && sum(one) == sum(other)
}

/// Returns a description of the serde structure of `T`, or `None` if it cannot be determined.
pub(crate) fn shape<T: DeserializeOwned + 'static>() -> Option<Arc<Shape>> {
    match &Plan::of::<T>().probed {
        Probed::Shape(shape) => Some(Arc::clone(shape)),
        Probed::TooLarge | Probed::Nothing => None,
    }
}

/// Appends the encoding of `value` to `buffer`. On error, `buffer` is unchanged.
pub(crate) fn encode_into<T>(value: &T, buffer: &mut BytesMut) -> Result<(), EncodeError>
where
    T: Serialize + DeserializeOwned + 'static,
{
    let plan = Plan::of::<T>();
    let before = buffer.len();
    if plan.is_compact {
        let is_whole = compact::write(value, buffer).inspect_err(|_| buffer.truncate(before))?;
        if is_whole {
            let bytes = &buffer[before..];
            if !bytes.starts_with(&MARKER) && plan.is_readable::<T>(bytes) {
                return Ok(());
            }
        }
        buffer.truncate(before);
    }
    let Err(refused) = encode_with_names(value, buffer) else {
        return Ok(());
    };
    buffer.truncate(before);
    // Encoding with field names failed, so fall back to the compact encoding, which omits them.
    let is_whole = compact::write(value, buffer) == Ok(true);
    let bytes = &buffer[before..];
    if is_whole && !bytes.starts_with(&MARKER) && is_written_back::<T>(bytes) {
        return Ok(());
    }
    buffer.truncate(before);
    Err(match refused {
        Refused::Written(error) => error,
        Refused::Read(_) => EncodeError::SerdeSerCustom,
    })
}

/// Why a value could not be encoded with its field names.
enum Refused {
    Written(EncodeError),
    /// The type cannot decode its own encoding.
    Read(Unreadable),
}

#[inline(never)]
fn encode_with_names<T>(value: &T, buffer: &mut BytesMut) -> Result<(), Refused>
where
    T: Serialize + DeserializeOwned,
{
    let before = buffer.len();
    buffer.extend_from_slice(&MARKER);
    value
        .serialize(&mut Named::new(buffer))
        .map_err(Refused::Written)?;
    let bytes = &buffer[before + MARKER.len()..];
    // User serde code may panic. Unwinding is safe because partial results are discarded.
    let read = catch_unwind(AssertUnwindSafe(|| read::<T>(Form::Named, bytes)));
    match read {
        Ok(read) => read.map(drop).map_err(Refused::Read),
        Err(_) => Err(Refused::Read(Unreadable::new(
            "decoding the value panicked",
        ))),
    }
}

/// Returns a human-readable reason why [`encode_into`] rejects `value`.
pub(crate) fn why_refused<T: Serialize + DeserializeOwned>(value: &T) -> String {
    match encode_with_names(value, &mut BytesMut::new()) {
        Ok(()) => "the value is too large".to_owned(),
        Err(Refused::Written(error)) => error.to_string(),
        Err(Refused::Read(error)) => {
            format!("the type cannot read what it has written: {error}")
        }
    }
}

#[inline(never)]
fn read<T: DeserializeOwned>(form: Form<'_>, bytes: &[u8]) -> Result<T, Unreadable> {
    let mut input = Input::new(bytes);
    let value = T::deserialize(Value::read(&mut input, form)?)?;
    input.end().map(|()| value)
}

/// Decodes a value from either encoding.
pub(crate) fn decode<T: DeserializeOwned + 'static>(bytes: &[u8]) -> Result<T, DecodeError> {
    match bytes.strip_prefix(&MARKER) {
        Some(named) => read(Form::Named, named).map_err(|_| DecodeError::SerdeDeCustom),
        None => compact::read(bytes),
    }
}

/// Checks that `T` can decode `bytes`, which [`encode_into`] has just produced.
pub(crate) fn reads_back<T: DeserializeOwned>(bytes: &[u8]) -> Result<(), Unreadable> {
    if bytes.starts_with(&MARKER) {
        // Values encoded with field names were already test-decoded by `encode_into`.
        return Ok(());
    }
    codec::deserialize::<T>(bytes)
        .map(drop)
        .map_err(Unreadable::new)
}

/// Returns `true` if `bytes` use the compact encoding but `T` needs self-describing data.
pub(crate) fn lacks_names<T: DeserializeOwned>(bytes: &[u8]) -> bool {
    !bytes.starts_with(&MARKER)
        && codec::deserialize::<T>(bytes).is_err_and(|error| error == DecodeError::WontImplement)
}

/// Decodes bytes that another type may have encoded. `writer` describes the structure of that type,
/// or is `None` if the bytes were encoded from a `T`.
pub(crate) fn decode_from<T: DeserializeOwned + 'static>(
    writer: Option<&Shape>,
    bytes: &[u8],
) -> Result<T, Unreadable> {
    match (bytes.strip_prefix(&MARKER), writer) {
        (Some(named), _) => read(Form::Named, named),
        (None, Some(shape)) => read(Form::Shaped(shape, 0), bytes),
        (None, None) => compact::read(bytes).map_err(Unreadable::new),
    }
}
