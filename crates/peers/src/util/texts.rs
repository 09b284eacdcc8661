//! Writes and reads markers in texts. They carry facts for which a released type has only a string
//! field.
//!
//! These texts are formats and must not be reworded. No other module decides by a message's text.

use {
    core::fmt::Display,
    mosaik_primitives::{Digest, ShortFmtExt},
};

/// Starts the text of a refusal for lack of rights.
pub(crate) const DENIED: &str = "not allowed: ";
/// Starts the text with which a server refuses a collection whose name has content under another
/// id.
pub const STRANDED: &str = "stranded data: ";
/// The detail of a server's refusal of a queue.
pub const OTHER_ORDER: &str = "the servers keep this queue with another order of priorities";
/// The kind of rule that applies only to a collection's writers.
pub const WRITER_TICKET: &str = "writer ticket";
/// Part of a stall's first sentence, if that lists the missing voters.
pub const VOTERS_MISSING: &str = "voters missing";
const RESTART: &str = "; restart this node";
const KEY_TYPE: &str = "the key type of this";
const VALUE_TYPE: &str = "the value type of this";

/// Returns the text after [`DENIED`], if it starts with that.
#[doc(hidden)]
pub fn denial(text: &str) -> Option<&str> {
    text.strip_prefix(DENIED)
}

/// Returns whether a server has refused for lack of rights.
pub fn is_denial(text: &str) -> bool {
    denial(text).is_some()
}

/// Returns whether a server has refused a collection because its name has content under another id.
pub fn is_stranded(text: &str) -> bool {
    text.starts_with(STRANDED)
}

/// Returns whether an `InspectError::Failed` reports a missing or unusable answer.
pub fn is_unanswered(text: &str) -> bool {
    text.contains("answer")
}

#[doc(hidden)]
pub fn is_other_order(detail: &str) -> bool {
    detail == OTHER_ORDER
}

/// Returns the text for a `Halted::Other`, marked as a halt that a restart ends.
pub fn until_restart(why: &str) -> String {
    format!("{why}{RESTART}")
}

#[doc(hidden)]
pub fn needs_restart(why: &str) -> bool {
    why.ends_with(RESTART)
}

/// Returns the text for a `Halted::Other` after `what` has panicked with `message`.
pub fn panicked(what: &str, message: &str) -> String {
    format!("{what} panicked: {message}")
}

/// Splits a text of [`panicked`] into what has panicked and the panic's message.
pub fn split_panic(why: &str) -> Option<(&str, &str)> {
    why.split_once(" panicked: ")
}

/// Removes the first sentence of a stall's message, if it lists the missing voters.
pub fn without_missing_voters(message: &str) -> &str {
    match message.split_once(". ") {
        Some((first, rest)) if first.contains(VOTERS_MISSING) => rest,
        _ => message,
    }
}

/// Returns an entry of `Object::rules`.
pub fn rule(kind: &str, signature: &Digest) -> String {
    format!("{kind} {}", signature.short())
}

#[doc(hidden)]
pub fn rule_has_signature(rule: &str, signature: &Digest) -> bool {
    rule.ends_with(&format!(" {}", signature.short()))
}

#[doc(hidden)]
pub fn is_writer_rule(rule: &str) -> bool {
    rule.starts_with(WRITER_TICKET)
}

/// The type that a dynamic collection lacks, which its errors state only as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MissingType {
    /// The type of the keys.
    Key,
    /// The type of the values.
    Value,
}

impl MissingType {
    #[doc(hidden)]
    pub fn message(self, collection: &impl Display) -> String {
        match self {
            Self::Key => format!("{KEY_TYPE} {collection} is unknown"),
            Self::Value => format!(
                "{VALUE_TYPE} {collection} is unknown, because no program has written to it yet"
            ),
        }
    }

    /// Reads an error's message.
    pub fn of(message: &str) -> Option<Self> {
        if message.contains(KEY_TYPE) {
            Some(Self::Key)
        } else {
            message.contains(VALUE_TYPE).then_some(Self::Value)
        }
    }
}

/// Why a peer has rejected a call or a subscription. The close code alone is not enough: codes
/// differ between protocols, and this node's own refusal of a peer has the same code with a longer
/// text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// The peer does not admit this node.
    NotAllowed,
    /// An earlier call with this key had another argument.
    KeyReused,
    /// The request exceeds the handler's limit.
    RequestTooLarge,
    /// Any other reason.
    Other,
}

impl Rejection {
    /// Reads the reason of an `ApplicationClose`.
    pub const fn of(reason: &[u8]) -> Self {
        match reason {
            b"NotAllowed" => Self::NotAllowed,
            b"KeyReused" => Self::KeyReused,
            b"RequestTooLarge" => Self::RequestTooLarge,
            _ => Self::Other,
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::transport::close::{self, functions},
    };

    #[test]
    fn released_markers_are_pinned() {
        assert_eq!(denial("not allowed: x"), Some("x"));
        assert!(!is_denial("x: not allowed: y"));
        assert_eq!(STRANDED, "stranded data: ");
        assert!(is_stranded("stranded data: x") && !is_stranded("x"));
        assert!(is_other_order(
            "the servers keep this queue with another order of priorities"
        ));
        assert!(is_unanswered(
            &crate::transport::LinkError::Timeout.to_string()
        ));
        assert_eq!(until_restart("x"), "x; restart this node");
        assert!(needs_restart("x; restart this node") && !needs_restart("x"));
        assert_eq!(
            without_missing_voters("2 of 3 voters missing (a, b). X. Y"),
            "X. Y"
        );
        assert_eq!(without_missing_voters("X. Y"), "X. Y");
    }

    #[test]
    fn released_rules_are_pinned() {
        let (signature, text) = (Digest::from_bytes([0xab; 32]), "writer ticket ababababab");
        assert_eq!(rule(WRITER_TICKET, &signature), text);
        assert!(rule_has_signature(text, &signature) && !rule_has_signature(text, &Digest::zero()));
        assert!(is_writer_rule(text) && !is_writer_rule("ticket ababababab"));
    }

    #[test]
    fn missing_types_are_pinned() {
        for (missing, text) in [
            (MissingType::Key, "the key type of this map is unknown"),
            (
                MissingType::Value,
                "the value type of this map is unknown, because no program has written to it yet",
            ),
        ] {
            assert_eq!(missing.message(&"map"), text);
            assert_eq!(MissingType::of(text), Some(missing));
        }
    }

    #[test]
    fn close_reasons_keep_their_released_names() {
        for (reason, expected) in [
            (close::NotAllowed::REASON, Rejection::NotAllowed),
            (functions::NotAllowed::REASON, Rejection::NotAllowed),
            (functions::KeyReused::REASON, Rejection::KeyReused),
            (
                functions::RequestTooLarge::REASON,
                Rejection::RequestTooLarge,
            ),
            (close::Success::REASON, Rejection::Other),
        ] {
            assert_eq!(Rejection::of(reason.text.as_bytes()), expected);
        }
    }
}
