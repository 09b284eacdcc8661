//! Trace context propagation.

use {
    core::{fmt, str::FromStr},
    data_encoding::HEXLOWER,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// A call's position in a distributed trace: the W3C [Trace Context] `traceparent` header.
///
/// Mosaik carries it from the caller to the handler, and on to calls that the handler makes. It
/// does not collect traces.
///
/// [Trace Context]: https://www.w3.org/TR/trace-context/#traceparent-header
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct TraceContext {
    trace_id: [u8; 16],
    parent_id: [u8; 8],
    flags: u8,
}

/// The text is not a valid version 00 `traceparent`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "not a traceparent: expected 00-<32 hex digits>-<16 hex digits>-<2 hex digits>, not all zero"
)]
pub struct InvalidTrace;

impl TraceContext {
    /// Begins a trace.
    pub fn begin() -> Self {
        let random = Digest::random();
        let (trace_id, rest) = random.as_bytes().split_first_chunk().expect("32 bytes");
        let (parent_id, _) = rest.split_first_chunk().expect("16 bytes");
        Self {
            trace_id: *trace_id,
            parent_id: *parent_id,
            flags: 1,
        }
    }

    /// Returns a context for a new span in the same trace.
    #[must_use]
    pub fn next(self) -> Self {
        let Self { parent_id, .. } = Self::begin();
        Self { parent_id, ..self }
    }

    /// Identifies the whole trace.
    pub const fn trace_id(&self) -> [u8; 16] {
        self.trace_id
    }

    /// Identifies the calling span.
    pub const fn parent_id(&self) -> [u8; 8] {
        self.parent_id
    }

    /// Whether the caller may have recorded the trace.
    pub const fn is_sampled(&self) -> bool {
        self.flags & 1 == 1
    }
}

impl fmt::Display for TraceContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let trace_id = u128::from_be_bytes(self.trace_id);
        let parent_id = u64::from_be_bytes(self.parent_id);
        write!(f, "00-{trace_id:032x}-{parent_id:016x}-{:02x}", self.flags)
    }
}

impl FromStr for TraceContext {
    type Err = InvalidTrace;

    fn from_str(text: &str) -> Result<Self, InvalidTrace> {
        let parts: Vec<&str> = text.split('-').collect();
        let ["00", trace_id, parent_id, flags] = parts[..] else {
            return Err(InvalidTrace);
        };
        let context = Self {
            trace_id: from_hex(trace_id)?,
            parent_id: from_hex(parent_id)?,
            flags: from_hex::<1>(flags)?[0],
        };
        if context.trace_id == [0; 16] || context.parent_id == [0; 8] {
            return Err(InvalidTrace);
        }
        Ok(context)
    }
}

/// Parses exactly `LEN` bytes of lowercase hex.
fn from_hex<const LEN: usize>(text: &str) -> Result<[u8; LEN], InvalidTrace> {
    if text.len() != 2 * LEN {
        return Err(InvalidTrace);
    }
    let mut bytes = [0; LEN];
    let decoded = HEXLOWER.decode_mut(text.as_bytes(), &mut bytes);
    decoded.map(|_| bytes).map_err(|_| InvalidTrace)
}

/// The size of a `tracestate` that W3C asks to pass on.
pub(super) const MAX_STATE_BYTES: usize = 512;

/// Truncates a `tracestate` to the members that fit in the limit. Returns `None` if no member is
/// left, or if the text is not a valid header value.
pub(super) fn fitted_state(state: &str) -> Option<Arc<str>> {
    let fitted = match state.as_bytes().get(..=MAX_STATE_BYTES) {
        Some(start) => &state[..start.iter().rposition(|byte| *byte == b',')?],
        None => state,
    };
    let is_text = fitted
        .bytes()
        .all(|byte| matches!(byte, b'\t' | b' '..=b'~'));
    (is_text && !fitted.trim().is_empty()).then(|| fitted.trim().into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_tracestate_loses_its_last_members() {
        let full = format!("a={}", "x".repeat(MAX_STATE_BYTES - 2));
        for (given, kept) in [
            (" a=1,b=2 ".to_owned(), Some("a=1,b=2")),
            (full.clone(), Some(&full)),
            (format!("{full},b=é"), Some(&full)),
            (format!("b=2,{full}"), Some("b=2")),
            (format!("{full}é"), None),
            ("a=1\r\nCookie: 2".to_owned(), None),
            (String::new(), None),
        ] {
            assert_eq!(fitted_state(&given).as_deref(), kept, "{given}");
        }
    }

    #[test]
    fn traceparent_follows_the_w3c_format() {
        // The example from the W3C Trace Context specification.
        let text = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
        let context: TraceContext = text.parse().unwrap();
        assert_eq!(context.to_string(), text);
        assert!(context.is_sampled());
        let next = context.next();
        assert_eq!(next.trace_id(), context.trace_id());
        assert_ne!(next.parent_id(), context.parent_id());
        for wrong in [
            "",
            "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331",
            "01-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-0AF7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
            "00-00000000000000000000000000000000-b7ad6b7169203331-01",
            "00-0af7651916cd43dd8448eb211c80319c-0000000000000000-01",
            "00-0af7651916cd43dd8448eb211c8031é-b7ad6b7169203331-01",
        ] {
            assert_eq!(wrong.parse::<TraceContext>(), Err(InvalidTrace), "{wrong}");
        }
    }
}
