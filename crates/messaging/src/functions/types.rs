//! Type compatibility checks between callers and handlers.
//!
//! Each call carries a fingerprint of the caller's types. If it differs from the handler's,
//! the handler requests the types' shapes (schemas) and refuses an incompatible call before
//! running it. Types without a shape always match.

use {
    bytes::Bytes,
    core::error::Error,
    mosaik_peers::{
        dynamic::{Node, Value, ValueError},
        primitives::Datum,
        util::prefix,
    },
    mosaik_primitives::{
        Digest,
        codec::Versioned,
        shape::{Mismatch, Reading, Shape},
    },
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// Maximum size of the encoded type descriptions. Larger ones are left out of the handshake.
const MAX_BYTES: usize = 40 << 10;

/// The shapes of a function's types, for callers and handlers of [`Value`](mosaik_peers::dynamic::Value).
///
/// A shape is `None` if it is unknown, such as that of a type with its own encoding.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Shapes {
    /// The shape of requests.
    pub request: Option<Arc<Shape>>,
    /// The shape of responses.
    pub response: Option<Arc<Shape>>,
    /// The shape of application errors.
    pub error: Option<Arc<Shape>>,
    /// Whether the handler answers with a stream. Builders ignore this.
    pub is_streaming: bool,
}

impl Shapes {
    /// Combines the shapes of requests, responses and application errors.
    pub fn new(
        request: impl Into<Arc<Shape>>,
        response: impl Into<Arc<Shape>>,
        error: impl Into<Arc<Shape>>,
    ) -> Self {
        Self {
            request: Some(request.into()),
            response: Some(response.into()),
            error: Some(error.into()),
            is_streaming: false,
        }
    }

    /// Decodes the output of [`Types::to_wire`].
    pub(super) fn from_wire(bytes: &[u8]) -> Self {
        let Ok(described) = Described::from_versioned(bytes, MAX_BYTES) else {
            return Self::default();
        };
        let shape = |wire: &[u8]| Shape::from_wire(wire).ok().map(Arc::new);
        Self {
            request: shape(&described.request),
            response: shape(&described.answer)
                .inspect(|shape| mosaik_peers::util::warn_if_doubtful(shape)),
            error: shape(&described.error),
            is_streaming: false,
        }
    }
}

/// Encodes a message, for the shape that was chosen at run time if there is one.
pub(super) fn encode<D: Datum>(
    message: &D,
    chosen: Option<&Arc<Shape>>,
) -> Result<Bytes, Box<dyn Error + Send + Sync>> {
    Ok(match chosen {
        Some(shape) => message.encode_as(shape)?,
        None => message.encode()?,
    })
}

/// The schemas of a function's request, response and error types, as defined on this node.
#[derive(Clone, Debug)]
pub(super) struct Types {
    request: Option<Arc<Shape>>,
    answer: Option<Arc<Shape>>,
    error: Option<Arc<Shape>>,
    /// The shapes that were given at run time, and replace those of the Rust types.
    pub(super) chosen: Shapes,
    wire: Bytes,
    fingerprint: u64,
}

/// The encoded schemas of a function's types. A field is empty if its type has no known schema.
#[derive(Serialize, Deserialize)]
struct Described {
    request: Bytes,
    answer: Bytes,
    error: Bytes,
}

impl Versioned for Described {
    const VERSION: u16 = 1;
}

/// How a caller decodes a handler's responses and errors.
#[derive(Clone, Debug, Default)]
pub(super) struct Readings {
    pub(super) answer: Reading,
    pub(super) error: Reading,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Peer {
    Caller,
    Handler,
}

/// Converts an encoded message to `form`, if that nests unions.
pub(super) fn nest(message: Bytes, form: Option<&Arc<Shape>>) -> Result<Bytes, ValueError> {
    match form {
        Some(form) => form.nest(message),
        None => Ok(message),
    }
}

/// Encodes a function's types. If they are too large, leaves out their notes. If they are still too
/// large, returns no bytes.
fn describe(shapes: [&Option<Arc<Shape>>; 3], to_wire: fn(&Shape) -> Bytes) -> Bytes {
    let encode = |to_wire: fn(&Shape) -> Bytes| {
        let [request, answer, error] = shapes.map(|shape| shape.as_deref().map_or_default(to_wire));
        let wire = Described {
            request,
            answer,
            error,
        }
        .to_versioned()
        .ok();
        wire.filter(|wire| wire.len() <= MAX_BYTES)
    };
    encode(to_wire)
        .or_else(|| encode(Shape::to_wire))
        .unwrap_or_default()
}

impl Types {
    pub(super) fn of<Req: Datum, Res: Datum, E: Datum>(chosen: Shapes) -> Self {
        let shapes = [
            chosen.request.clone().or_else(Shape::of::<Req>),
            chosen.response.clone().or_else(Shape::of::<Res>),
            chosen.error.clone().or_else(Shape::of::<E>),
        ];
        Self::new(shapes, chosen)
    }

    fn new(shapes: [Option<Arc<Shape>>; 3], chosen: Shapes) -> Self {
        let wire = describe(shapes.each_ref(), Shape::to_exact_wire);
        let [request, answer, error] = shapes;
        Self {
            request,
            answer,
            error,
            chosen,
            fingerprint: u64::from_le_bytes(prefix(&Digest::hash(&wire))),
            wire,
        }
    }

    pub(super) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    pub(super) fn to_wire(&self) -> Bytes {
        self.wire.clone()
    }

    /// Like [`Types::to_wire`], with the marks of UUIDs, for a caller that takes its types from the
    /// handler.
    pub(super) fn to_marked_wire(&self) -> Bytes {
        describe(
            [&self.request, &self.answer, &self.error],
            Shape::to_marked_wire,
        )
    }

    pub(super) fn has_nested_forms(&self) -> bool {
        let shapes = [&self.request, &self.answer, &self.error];
        shapes
            .into_iter()
            .flatten()
            .any(|shape| shape.forms().count() > 1)
    }

    /// Returns these types with their unions nested like those in `theirs`, a peer's encoded types.
    /// Returns `None` if that changes nothing.
    pub(super) fn nested_for(&self, peer: Peer, theirs: &[u8]) -> Option<Self> {
        let theirs = self.has_nested_forms().then(|| Shapes::from_wire(theirs))?;
        let mut chosen = self.chosen.clone();
        for (ours, theirs, sender) in [
            (&mut chosen.request, theirs.request, Peer::Caller),
            (&mut chosen.response, theirs.response, Peer::Handler),
            (&mut chosen.error, theirs.error, Peer::Handler),
        ] {
            if let Some((ours, theirs)) = ours.as_mut().zip(theirs)
                && let Some(form) = ours.nested_form(|form| {
                    if sender == peer {
                        form.reads(&theirs)
                    } else {
                        theirs.reads(form)
                    }
                    .is_ok()
                })
            {
                *ours = form;
            }
        }
        (chosen != self.chosen).then(|| Self::of::<Value, Value, Value>(chosen))
    }

    /// Returns how to decode the requests of a caller that has the same types.
    pub(super) fn direct_request(&self) -> Reading {
        Reading::default().into_shape(self.chosen.request.clone())
    }

    /// Returns how to decode the responses of a handler that has the same types.
    pub(super) fn direct_readings(&self) -> Readings {
        self.chosen_readings(Reading::default(), Reading::default())
    }

    fn chosen_readings(&self, answer: Reading, error: Reading) -> Readings {
        Readings {
            answer: answer.into_shape(self.chosen.response.clone()),
            error: error.into_shape(self.chosen.error.clone()),
        }
    }

    /// Checks that each side can read the other's messages, and returns how to decode requests.
    pub(super) fn admit(&self, caller: &[u8]) -> Result<Reading, Mismatch> {
        let Ok(caller) = Described::from_versioned(caller, usize::MAX) else {
            return Ok(self.direct_request());
        };
        if let (Ok(reader), Some(writer)) = (Shape::from_wire(&caller.answer), &self.answer) {
            reader.reads(writer)?;
        }
        let request = reading(self.request.as_ref(), &caller.request)?;
        Ok(request.into_shape(self.chosen.request.clone()))
    }

    /// Returns how to decode the handler's responses. Incompatible error types are tolerated until
    /// the handler returns an error.
    pub(super) fn readings(&self, handler: &[u8]) -> Result<Readings, Mismatch> {
        let Ok(handler) = Described::from_versioned(handler, usize::MAX) else {
            return Ok(self.direct_readings());
        };
        Ok(self.chosen_readings(
            reading(self.answer.as_ref(), &handler.answer)?,
            match (&self.error, Shape::from_wire(&handler.error)) {
                // A caller with the error type `()` only wants to know that the call has failed.
                (Some(reader), _) if reader.nodes() == [Node::Unit] => Reading::default(),
                (Some(reader), Ok(writer)) => reader.lenient_reading(&Arc::new(writer)),
                _ => reading(None, &handler.error)?,
            },
        ))
    }
}

fn reading(reader: Option<&Arc<Shape>>, writer: &[u8]) -> Result<Reading, Mismatch> {
    match (reader, Shape::from_wire(writer)) {
        (Some(reader), Ok(writer)) => reader.reads(&Arc::new(writer)),
        (None, Ok(writer)) => Ok(Reading::by_name(Arc::new(writer))),
        (_, Err(_)) => Ok(Reading::default()),
    }
}

mosaik_peers::util::pinned::shapes!("call types": Described);

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Old {
        from: String,
    }

    #[derive(Serialize, Deserialize)]
    struct New {
        #[serde(default)]
        urgent: bool,
        from: String,
    }

    #[test]
    fn an_error_of_another_type_is_never_taken_for_another_value() {
        let handler = Types::of::<(), (), i64>(Shapes::default()).to_wire();
        let caller = Types::of::<(), (), u64>(Shapes::default());
        let reading = caller.readings(&handler).unwrap().error;
        let read = |error: i64| reading.decode::<u64>(&error.encode().unwrap()).ok();
        assert_eq!([read(100), read(-5)], [Some(100), None]);
    }

    #[test]
    fn compatible_types_are_converted_and_others_are_refused() {
        let old = Types::of::<Old, u32, ()>(Shapes::default());
        let new = Types::of::<New, u32, String>(Shapes::default());
        assert_ne!(old.fingerprint(), new.fingerprint());
        let reading = new.admit(&old.to_wire()).unwrap();
        assert!(!reading.is_direct());
        let request = Old { from: "a".into() }.encode().unwrap();
        let read: New = reading.decode(&request).unwrap();
        assert!(read.from == "a" && !read.urgent);
        assert!(old.readings(&new.to_wire()).is_ok());

        let other_answer = Types::of::<Old, String, ()>(Shapes::default());
        assert!(old.admit(&other_answer.to_wire()).is_err());
        let other_request = Types::of::<u64, u32, ()>(Shapes::default());
        assert!(old.admit(&other_request.to_wire()).is_err());
        // A malformed type description cannot be compared, so the types are assumed to match.
        assert!(old.admit(b"?").is_ok());
    }
}
