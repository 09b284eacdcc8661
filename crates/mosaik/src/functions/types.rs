//! Type compatibility checks between callers and handlers.
//!
//! Each call carries a fingerprint of the caller's types. If it differs from the handler's,
//! the handler requests the types' shapes (schemas) and refuses an incompatible call before
//! running it. Types without a shape always match.

use {
    crate::primitives::Datum,
    bytes::Bytes,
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

/// The schemas of a function's request, response and error types, as defined on this node.
#[derive(Debug)]
pub(super) struct Types {
    request: Option<Arc<Shape>>,
    answer: Option<Arc<Shape>>,
    error: Option<Arc<Shape>>,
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

impl Types {
    pub(super) fn of<Req: Datum, Res: Datum, E: Datum>() -> Self {
        let shapes = [Shape::of::<Req>(), Shape::of::<Res>(), Shape::of::<E>()];
        let [request, answer, error] = shapes.each_ref().map(|shape| {
            let wire = shape.as_ref().map(|shape| shape.to_wire());
            wire.unwrap_or_default()
        });
        let described = Described {
            request,
            answer,
            error,
        };
        let wire = described.to_versioned().unwrap_or_default();
        let wire = if wire.len() > MAX_BYTES {
            Bytes::new()
        } else {
            wire
        };
        let digest = Digest::hash(&wire);
        let (first, _) = digest.as_bytes().split_first_chunk().expect("32 bytes");
        let [request, answer, error] = shapes;
        Self {
            request,
            answer,
            error,
            fingerprint: u64::from_le_bytes(*first),
            wire,
        }
    }

    pub(super) const fn fingerprint(&self) -> u64 {
        self.fingerprint
    }

    pub(super) fn to_wire(&self) -> Bytes {
        self.wire.clone()
    }

    /// Checks that each side can read the other's messages, and returns how to decode requests.
    pub(super) fn admit(&self, caller: &[u8]) -> Result<Reading, Mismatch> {
        let Ok(caller) = Described::from_versioned(caller, usize::MAX) else {
            return Ok(Reading::default());
        };
        if let (Ok(reader), Some(writer)) = (Shape::from_wire(&caller.answer), &self.answer) {
            reader.reads(writer)?;
        }
        reading(self.request.as_ref(), &caller.request)
    }

    /// Returns how to decode the handler's responses. Incompatible error types are tolerated until
    /// the handler returns an error.
    pub(super) fn readings(&self, handler: &[u8]) -> Result<Readings, Mismatch> {
        let Ok(handler) = Described::from_versioned(handler, usize::MAX) else {
            return Ok(Readings::default());
        };
        Ok(Readings {
            answer: reading(self.answer.as_ref(), &handler.answer)?,
            error: reading(self.error.as_ref(), &handler.error).unwrap_or_default(),
        })
    }
}

fn reading(reader: Option<&Arc<Shape>>, writer: &[u8]) -> Result<Reading, Mismatch> {
    match (reader, Shape::from_wire(writer)) {
        (Some(reader), Ok(writer)) => reader.reads(&Arc::new(writer)),
        _ => Ok(Reading::default()),
    }
}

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
    fn compatible_types_are_converted_and_others_are_refused() {
        let old = Types::of::<Old, u32, ()>();
        let new = Types::of::<New, u32, String>();
        assert_ne!(old.fingerprint(), new.fingerprint());
        let reading = new.admit(&old.to_wire()).unwrap();
        assert!(!reading.is_direct());
        let request = Old { from: "a".into() }.encode().unwrap();
        let read: New = reading.decode(&request).unwrap();
        assert!(read.from == "a" && !read.urgent);
        assert!(old.readings(&new.to_wire()).is_ok());

        let other_answer = Types::of::<Old, String, ()>();
        assert!(old.admit(&other_answer.to_wire()).is_err());
        let other_request = Types::of::<u64, u32, ()>();
        assert!(old.admit(&other_request.to_wire()).is_err());
        // A malformed type description cannot be compared, so the types are assumed to match.
        assert!(old.admit(b"?").is_ok());
    }
}
