//! Chooses the encoding of a value. The bytes depend only on the value and on its [`Audience`].

use {
    super::{
        MARKER,
        compact::{self, Written},
        named::{Named, canonical},
        read,
        reader::{Form, Unreadable},
        tree::{Order, Tree},
    },
    crate::{
        codec::{self, EncodeError},
        digest::Digest,
        shape::{Node, Probed, Shape, probe},
    },
    bytes::{Bytes, BytesMut},
    core::{any::TypeId, cell::Cell},
    serde::{Serialize, de::DeserializeOwned},
    std::{
        collections::HashMap,
        panic::{AssertUnwindSafe, catch_unwind},
        sync::{
            Arc, OnceLock, PoisonError, RwLock,
            atomic::{AtomicU32, Ordering},
        },
    },
};

/// How many conforming values of a type are decoded again, to refuse a type that cannot read its own values.
const CHECKED_VALUES: u32 = 64;
/// A value of `Plan::checked` that means that every value of the type is decoded again.
const NEVER_TRUSTED: u32 = u32::MAX;

/// Who reads an encoded value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Audience {
    /// Any type of any release, which may go by the writer's released shape.
    Anyone,
    /// The same type, which reads by position, as with a group's commands.
    SameType,
    /// The same type, and those who compare the bytes with an earlier release's, as with keys and in Byzantine groups.
    Bytewise,
}

impl Audience {
    /// Returns the nodes to which a compact value should keep.
    pub(super) fn nodes(self, shape: &Shape) -> &[Node] {
        match self {
            Self::Anyone => shape.agreed_nodes(),
            Self::SameType | Self::Bytewise => shape.nodes(),
        }
    }
}

/// Returns whether `T` is one of the standard types whose values are equal exactly if their encodings are.
pub fn has_one_encoding<T: 'static>() -> bool {
    macro_rules! ids {
        ($($type:ty),*) => { const { [$(TypeId::of::<$type>()),*] } };
    }
    ids!(
        String,
        u64,
        u32,
        u16,
        u8,
        i64,
        i32,
        u128,
        usize,
        Digest,
        [u8; 32],
        Vec<u8>,
        Bytes
    )
    .contains(&TypeId::of::<T>())
}

/// Cached information about how to encode a type.
struct Plan {
    probed: Probed,
    /// Whether to first try the compact encoding, which omits field names.
    is_compact: bool,
    /// The nodes for [`Audience::Anyone`].
    agreed: Box<[Node]>,
    checked: AtomicU32,
    positional: OnceLock<Probed>,
}

impl Plan {
    fn of<T: DeserializeOwned + 'static>() -> &'static Self {
        thread_local! {
            /// A machine's command may write rows of several types in turn.
            static RECENT: [Cell<Option<(TypeId, &'static Plan)>>; 8] =
                const { [const { Cell::new(None) }; 8] };
        }
        let id = TypeId::of::<T>();
        RECENT.with(|recent| {
            let mut known = recent.iter().map_while(Cell::get);
            if let Some((_, plan)) = known.find(|(known, _)| *known == id) {
                return plan;
            }
            let plan = Self::find(id, probe::<T>);
            let mut newer = Some((id, plan));
            for slot in recent {
                newer = slot.replace(newer);
            }
            plan
        })
    }

    #[cold]
    fn find(id: TypeId, probe: fn(bool) -> Probed) -> &'static Self {
        /// Caches how each type is encoded. Each `Plan` is leaked, but there is only one per type.
        static PLANS: RwLock<Option<HashMap<TypeId, &'static Plan>>> = RwLock::new(None);
        // Poisoning can be ignored: a panic cannot leave the map half updated.
        let plans = PLANS.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(plan) = plans.as_ref().and_then(|plans| plans.get(&id)) {
            return plan;
        }
        drop(plans);
        let probed = probe(false);
        let (is_compact, agreed) = match &probed {
            Probed::Shape(shape) => (!shape.needs_names(), shape.agreed_nodes().into()),
            Probed::Unknown | Probed::WriteOnly => (true, Box::default()),
        };
        let plan = Self {
            probed,
            is_compact,
            agreed,
            checked: AtomicU32::new(0),
            positional: OnceLock::new(),
        };
        let mut plans = PLANS.write().unwrap_or_else(PoisonError::into_inner);
        plans
            .get_or_insert_default()
            .entry(id)
            .or_insert_with(|| Box::leak(Box::new(plan)))
    }

    fn positional(&self, probe: fn(bool) -> Probed) -> Option<Arc<Shape>> {
        self.positional.get_or_init(|| probe(true)).shape()
    }

    fn exact(&self) -> &[Node] {
        match &self.probed {
            Probed::Shape(shape) => shape.nodes(),
            Probed::Unknown | Probed::WriteOnly => &[Node::Any],
        }
    }

    fn count_check(&self, is_readable: bool) -> bool {
        let next = |checked| match checked {
            NEVER_TRUSTED => None,
            _ if !is_readable => Some(NEVER_TRUSTED),
            CHECKED_VALUES => None,
            _ => Some(checked + 1),
        };
        // `Err` only means that the counter needed no update.
        let _ = self
            .checked
            .try_update(Ordering::Relaxed, Ordering::Relaxed, next);
        is_readable
    }
}

/// Returns a description of the serde structure of `T`, or `None` if it cannot be determined.
pub(crate) fn shape<T: DeserializeOwned + 'static>() -> Option<Arc<Shape>> {
    Plan::of::<T>().probed.shape()
}

/// Like [`shape`], for [`Shape::positional_conflict`].
pub(crate) fn positional_shape<T: DeserializeOwned + 'static>() -> Option<Arc<Shape>> {
    Plan::of::<T>().positional(probe::<T>)
}

/// A value behind a trait object, so that the rare choices are compiled once for all types.
trait Erased {
    fn compact(&self, out: &mut BytesMut) -> Result<Written, EncodeError>;

    fn named(&self, out: &mut Named<'_>) -> Result<(), EncodeError>;

    fn canonical(&self) -> Result<BytesMut, EncodeError>;

    /// Decodes all of `bytes` as this value's type.
    fn read(&self, bytes: &[u8]) -> Result<Box<dyn Erased>, Unreadable>;
}

impl<T: Serialize + DeserializeOwned + 'static> Erased for T {
    fn compact(&self, out: &mut BytesMut) -> Result<Written, EncodeError> {
        compact::write(self, &[], out)
    }

    fn named(&self, out: &mut Named<'_>) -> Result<(), EncodeError> {
        self.serialize(out)
    }

    fn canonical(&self) -> Result<BytesMut, EncodeError> {
        canonical(self)
    }

    fn read(&self, bytes: &[u8]) -> Result<Box<dyn Erased>, Unreadable> {
        let value: Self = match bytes.strip_prefix(&MARKER) {
            Some(named) => read(Form::Named, named)?,
            None => codec::decode_bounded(bytes, usize::MAX).map_err(Unreadable::new)?,
        };
        Ok(Box::new(value))
    }
}

/// Appends the encoding of `value` to `buffer`. On error, `buffer` is unchanged.
#[inline]
pub(crate) fn encode_into<T>(
    value: &T,
    audience: Audience,
    buffer: &mut BytesMut,
) -> Result<(), EncodeError>
where
    T: Serialize + DeserializeOwned + 'static,
{
    let (plan, start) = (Plan::of::<T>(), buffer.len());
    let mut written = Ok(Written::Incomplete);
    if plan.is_compact {
        let nodes = if audience == Audience::Anyone {
            &plan.agreed
        } else {
            plan.exact()
        };
        written = compact::write(value, nodes, buffer);
        let is_trusted = match audience {
            Audience::Bytewise => has_one_encoding::<T>(),
            _ => plan.checked.load(Ordering::Relaxed) == CHECKED_VALUES,
        };
        if is_trusted
            && matches!(written, Ok(Written::Conforming))
            && !buffer[start..].starts_with(&MARKER)
        {
            return Ok(());
        }
    }
    Choice {
        value,
        plan,
        audience,
        buffer,
        start,
    }
    .finish(written)
}

/// Why a value could not be encoded with its field names.
enum Refused {
    Written(EncodeError),
    /// The type cannot decode its own encoding.
    Read(Unreadable),
}

/// The encoding of a value that has to be decoded again. The current candidate is in `buffer` from `start` on.
struct Choice<'c> {
    value: &'c dyn Erased,
    plan: &'c Plan,
    audience: Audience,
    buffer: &'c mut BytesMut,
    start: usize,
}

impl Choice<'_> {
    #[inline(never)]
    fn finish(mut self, written: Result<Written, EncodeError>) -> Result<(), EncodeError> {
        let chosen = written.and_then(|written| self.choose(written));
        chosen.inspect_err(|_| self.buffer.truncate(self.start))
    }

    fn choose(&mut self, written: Written) -> Result<(), EncodeError> {
        let is_whole = written != Written::Incomplete && !self.bytes().starts_with(&MARKER);
        match (self.audience, written) {
            _ if !is_whole => {}
            _ if matches!(self.plan.probed, Probed::WriteOnly) => return Ok(()),
            (Audience::Anyone | Audience::SameType, Written::Conforming) => {
                let is_readable = self.plan.count_check(self.read_back().is_ok());
                return is_readable.then_some(()).ok_or(EncodeError::SerdeSerCustom);
            }
            (Audience::SameType | Audience::Bytewise, _) if self.is_written_back() => return Ok(()),
            _ => {}
        }
        match self.write_named() {
            // Names lose a field that is written under another name than it is read by.
            Ok(read) if is_whole && self.audience == Audience::Anyone && !self.is_value(&*read) => {
                let named = self.bytes().to_vec();
                if !self.write_compact() {
                    self.buffer.truncate(self.start);
                    self.buffer.extend_from_slice(&named);
                }
                Ok(())
            }
            Ok(_) => Ok(()),
            Err(_) if self.write_compact() => Ok(()),
            Err(Refused::Written(error)) => Err(error),
            Err(Refused::Read(_)) => Err(EncodeError::SerdeSerCustom),
        }
    }

    fn bytes(&self) -> &[u8] {
        &self.buffer[self.start..]
    }

    fn read_back(&self) -> Result<Box<dyn Erased>, Unreadable> {
        // User serde code may panic. Unwinding is safe because partial results are discarded.
        let read = catch_unwind(AssertUnwindSafe(|| self.value.read(self.bytes())));
        read.unwrap_or_else(|_| Err(Unreadable::new("decoding the value panicked")))
    }

    fn is_value(&self, read: &dyn Erased) -> bool {
        let is_equal = || {
            read.canonical()
                .is_ok_and(|read| self.value.canonical() == Ok(read))
        };
        catch_unwind(AssertUnwindSafe(is_equal)).unwrap_or(false)
    }

    /// Writes the compact encoding, and returns whether the type reads it as the same value.
    fn write_compact(&mut self) -> bool {
        self.buffer.truncate(self.start);
        let written = self.value.compact(self.buffer);
        matches!(written, Ok(Written::Conforming | Written::Departing))
            && !self.bytes().starts_with(&MARKER)
            && self.is_written_back()
    }

    /// Returns whether decoding and encoding the compact candidate changes at most the order of maps and sets.
    fn is_written_back(&self) -> bool {
        let is_kept = |read: &dyn Erased| {
            let mut again = BytesMut::with_capacity(self.bytes().len());
            read.compact(&mut again).is_ok()
                && (again == self.bytes()
                    || is_similar(&again, self.bytes()) && !has_shifted(self.value, read))
        };
        let read = self.read_back();
        read.is_ok_and(|read| catch_unwind(AssertUnwindSafe(|| is_kept(&*read))).unwrap_or(false))
    }

    /// Writes the named encoding, and returns what the type reads from it.
    fn write_named(&mut self) -> Result<Box<dyn Erased>, Refused> {
        if self.audience != Audience::Bytewise {
            let (read, has_text_forms) = self.write_forms(self.plan.exact());
            if !has_text_forms || read.as_ref().is_ok_and(|read| self.is_value(&**read)) {
                return read;
            }
        }
        self.write_forms(&[]).0
    }

    /// Also returns whether a self-describing part of `nodes` has used a text form.
    fn write_forms(&mut self, nodes: &[Node]) -> (Result<Box<dyn Erased>, Refused>, bool) {
        self.buffer.truncate(self.start);
        self.buffer.extend_from_slice(&MARKER);
        let mut named = Named::with_text_forms(self.buffer, nodes);
        let written = self.value.named(&mut named).map_err(Refused::Written);
        let has_text_forms = named.has_text_forms();
        (
            written.and_then(|()| self.read_back().map_err(Refused::Read)),
            has_text_forms,
        )
    }
}

/// Returns whether the content of a field of `value` is in another field of `read`.
fn has_shifted(value: &dyn Erased, read: &dyn Erased) -> bool {
    let digest = |value: &dyn Erased| {
        Some(
            Tree::parse_as(Form::Named, &value.canonical().ok()?)
                .ok()?
                .digest(Order::Ignored),
        )
    };
    digest(value) != digest(read)
}

fn is_similar(one: &[u8], other: &[u8]) -> bool {
    let sum = |bytes: &[u8]| bytes.iter().map(|byte| u64::from(*byte)).sum::<u64>();
    one.len() == other.len() && sum(one) == sum(other)
}

/// Returns `false` if two encodings of one type are certainly not those of the same value.
pub fn may_be_same(one: &[u8], other: &[u8]) -> bool {
    is_similar(one, other) || one.starts_with(&MARKER) || other.starts_with(&MARKER)
}

/// Returns whether two values serialize alike, apart from the order of maps and hash sets.
pub(crate) fn is_same<T: Serialize>(one: &T, other: &T) -> bool {
    canonical(one).is_ok_and(|one| canonical(other) == Ok(one))
}

/// Returns a human-readable reason why [`encode_into`] rejects `value`.
pub(crate) fn why_refused<T: Serialize + DeserializeOwned + 'static>(value: &T) -> String {
    let mut choice = Choice {
        value,
        plan: Plan::of::<T>(),
        audience: Audience::Bytewise,
        buffer: &mut BytesMut::new(),
        start: 0,
    };
    match choice.write_named() {
        Ok(_) => "the value is too large".to_owned(),
        Err(Refused::Written(error)) => error.to_string(),
        Err(Refused::Read(error)) => format!("the type cannot read what it has written: {error}"),
    }
}
