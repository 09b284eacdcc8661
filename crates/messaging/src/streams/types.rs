//! Checks that the item types of a producer and a consumer are compatible.
//!
//! In the handshake, each side sends the schema ("shape") of its item type, and both run
//! the same check. If either schema is missing, the check passes. The
//! subscription then ends if an item cannot be decoded.

use {
    bytes::{Bytes, BytesMut},
    core::{
        any::TypeId,
        sync::atomic::{AtomicU32, Ordering},
        time::Duration,
    },
    mosaik_peers::{
        dynamic::{Node, Value},
        primitives::{Datum, encoding::EncodeError},
        util::{LogOnce, PeerId, warn_if_doubtful},
    },
    mosaik_primitives::shape::{Mismatch, Reading, Shape},
    parking_lot::Mutex,
    std::sync::{Arc, OnceLock},
    tokio::sync::watch,
    tokio_util::sync::CancellationToken,
};

/// How long a producer that is learning its shape makes untyped consumers wait, in case a consumer
/// with a definite type follows. An untyped consumer is one that reads any item.
const LEARNING_TIMEOUT: Duration = Duration::from_millis(500);

/// Where a producer's shape comes from.
#[derive(Clone, Debug, Default)]
pub(super) enum Typing {
    #[default]
    OfType,
    Given(Arc<Shape>),
    /// The shape is taken from the first consumers.
    Learned,
}

/// The schema of a producer's item type, against which consumers' types are checked.
pub(super) struct Offered {
    of_type: Option<Arc<Shape>>,
    /// The shape that replaces the item type's, if any. Unset while the producer is learning.
    chosen: OnceLock<Option<Arc<Shape>>>,
    /// Cancelled when learning ends.
    has_learned: CancellationToken,
    /// The number of untyped consumers that arrived during learning.
    untyped_consumers: AtomicU32,
    /// The shape of the latest admitted consumer that has a definite type.
    pub(super) requested: watch::Sender<Option<Arc<Shape>>>,
    /// Consumers whose type mismatch was already reported.
    logged: LogOnce,
}

impl Offered {
    pub(super) fn new<D: Datum>(typing: Typing) -> Self {
        Self {
            of_type: Shape::of::<D>(),
            chosen: match typing {
                Typing::OfType => None.into(),
                Typing::Given(shape) => Some(shape).into(),
                Typing::Learned => OnceLock::new(),
            },
            has_learned: CancellationToken::new(),
            untyped_consumers: AtomicU32::new(0),
            requested: watch::Sender::new(None),
            logged: LogOnce::default(),
        }
    }

    /// Returns the shape of the items. `None` if it is unknown or has not been learned yet.
    pub(super) fn shape(&self) -> Option<&Arc<Shape>> {
        self.chosen.get()?.as_ref().or(self.of_type.as_ref())
    }

    /// Ends learning with `shape`, unless it has ended, and returns the shape that was chosen.
    #[inline]
    fn choose(&self, shape: Option<Arc<Shape>>) -> Option<&Arc<Shape>> {
        if let Some(chosen) = self.chosen.get() {
            return chosen.as_ref();
        }
        let chosen = self.chosen.get_or_init(|| shape);
        self.has_learned.cancel();
        chosen.as_ref()
    }

    /// Notes the encoded schema of an admitted consumer, and resolves once the producer has a
    /// shape. `expected` returns the number of consumers that discovery knows of.
    pub(super) async fn learn(&self, wanted: &[u8], expected: impl FnOnce() -> u32) {
        let wanted = Shape::from_wire(wanted).ok();
        let wanted = wanted.filter(|shape| !is_anything(shape)).map(Arc::new);
        if let Some(wanted) = wanted {
            let own = self.of_type.as_ref().filter(|own| !is_anything(own));
            let is_readable =
                own.is_some_and(|own| wanted.reads(own).is_ok()) && !wanted.has_uuids();
            self.choose((!is_readable).then(|| Arc::clone(&wanted)));
            self.requested.send_replace(Some(wanted));
        } else if self.chosen.get().is_none() {
            if self.untyped_consumers.fetch_add(1, Ordering::Relaxed) + 1 < expected() {
                let learned = self.has_learned.cancelled();
                // After the timeout, the item type's own shape applies.
                let _ = tokio::time::timeout(LEARNING_TIMEOUT, learned).await;
            }
            self.choose(None);
        }
    }

    /// Appends the encoding of an item. The first item ends learning.
    #[inline]
    pub(super) fn encode<D: Datum>(&self, item: &D, out: &mut BytesMut) -> Result<(), EncodeError> {
        let Some(shape) = self.choose(None) else {
            return item.encode_into(out);
        };
        let bytes = item.encode_as(shape);
        out.extend_from_slice(&bytes.map_err(|_| EncodeError::SerdeSerCustom)?);
        Ok(())
    }

    /// Returns why [`Offered::encode`] fails for an item.
    pub(super) fn why_refused<D: Datum>(&self, item: &D) -> String {
        match self.choose(None).map(|shape| item.encode_as(shape)) {
            Some(Err(misfit)) => misfit.to_string(),
            _ => item.why_refused(),
        }
    }

    /// Decodes the output of [`Offered::encode`].
    pub(super) fn decode<D: Datum>(&self, bytes: &[u8]) -> Option<D> {
        match self.choose(None) {
            Some(shape) => D::decode_as(shape, shape, bytes).ok(),
            None => D::decode(bytes).ok(),
        }
    }

    /// Returns the encoded schema of the item type, or empty bytes if the type has no schema.
    pub(super) fn to_wire(&self) -> Bytes {
        self.shape().map_or_default(|shape| shape.to_exact_wire())
    }

    /// Returns why a consumer with the encoded schema `wanted` cannot read the items, if it cannot.
    pub(super) fn differs(&self, wanted: &[u8]) -> Option<Mismatch> {
        let reader = Shape::from_wire(wanted).ok()?;
        reader.reads(self.shape()?).err()
    }

    /// Returns the form with nested unions in which a consumer with the encoded schema `wanted`
    /// needs the items.
    pub(super) fn nested_for(&self, wanted: &[u8]) -> Option<Arc<Shape>> {
        self.shape()?.nested_form(|form| {
            Shape::from_wire(wanted).is_ok_and(|reader| reader.reads(form).is_ok())
        })
    }

    /// Records that `consumer` has an incompatible type. Returns `true` if this has not been
    /// reported yet.
    pub(super) fn should_log(&self, consumer: PeerId) -> bool {
        self.logged.should_log(consumer)
    }
}

fn is_anything(shape: &Shape) -> bool {
    shape.nodes()[0] == Node::Any
}

/// The schema of a consumer's item type, against which producers' types are checked.
pub(super) struct Wanted {
    /// Returns the shape of the consumer's Rust type.
    of_type: fn() -> Option<Arc<Shape>>,
    is_dynamic: bool,
    /// The shape that replaces the item type's, if any.
    pub(super) chosen: Option<Arc<Shape>>,
    /// The shape of the latest producer. Only consumers of [`Value`] keep it.
    pub(super) offered: Mutex<Option<Arc<Shape>>>,
}

impl Wanted {
    pub(super) fn of<D: Datum>() -> Self {
        Self {
            of_type: Shape::of::<D>,
            is_dynamic: TypeId::of::<D>() == TypeId::of::<Value>(),
            chosen: None,
            offered: Mutex::default(),
        }
    }

    pub(super) fn shape(&self) -> Option<Arc<Shape>> {
        self.chosen.clone().or_else(self.of_type)
    }

    /// Returns the form with nested unions that a producer with the encoded schema `offered` sends.
    pub(super) fn nested_for(&self, offered: &[u8]) -> Option<Arc<Shape>> {
        let reads = |form: &Arc<Shape>| {
            Shape::from_wire(offered).is_ok_and(|writer| form.reads(&Arc::new(writer)).is_ok())
        };
        self.chosen.as_ref()?.nested_form(reads)
    }

    /// Returns the encoded schema, or its `nested` form. Returns no bytes if there is none or it
    /// exceeds `max` bytes.
    pub(super) fn to_wire(&self, nested: Option<Arc<Shape>>, max: usize) -> Bytes {
        let shape = nested.or_else(|| self.shape());
        let mut wires = shape
            .iter()
            .flat_map(|shape| [shape.to_marked_wire(), shape.to_wire()]);
        wires.find(|wire| wire.len() <= max).unwrap_or_default()
    }

    /// Returns how to decode a producer's items. `offered` is the producer's encoded schema.
    pub(super) fn reading(&self, offered: &[u8]) -> Result<Reading, Mismatch> {
        let writer = Shape::from_wire(offered).ok().map(Arc::new);
        if self.is_dynamic {
            self.offered.lock().clone_from(&writer);
        }
        let chosen = self.nested_for(offered).or_else(|| self.chosen.clone());
        if let Some(writer) = writer
            .as_ref()
            .filter(|_| self.is_dynamic && chosen.is_none())
        {
            warn_if_doubtful(writer);
        }
        let reading = match (chosen.clone().or_else(self.of_type), writer) {
            (Some(reader), Some(writer)) => reader.reads(&writer)?,
            (None, Some(writer)) => Reading::by_name(writer),
            (_, None) => Reading::default(),
        };
        Ok(reading.into_shape(chosen))
    }
}
