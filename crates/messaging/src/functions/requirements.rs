//! [`Requirements`]: the tickets that one side of a function requires, in a form that peers can
//! compare.
//!
//! A function's id is a hash that includes its validators, so a caller with other validators does
//! not recognize the handler in the catalog. It asks the node instead, with an *inquiry*:
//!
//! ```text
//! caller     resource: `INQUIRY` │ greeting: the function's id without validators
//! handler    reply:    `Variants`
//! ```
//!
//! A node that predates inquiries refuses them as calls of an unknown function. The reply is used
//! only for messages, and never to admit a peer.

use {
    super::admission::Validators,
    mosaik_peers::util::{FunctionId, prefix},
    mosaik_primitives::codec::{BoundedDecodeError, Versioned},
    serde::{Deserialize, Serialize},
};

/// The resource that an inquiry names in place of a function.
pub(super) const INQUIRY: FunctionId = FunctionId::from_bytes(*b"mosaik.functions.ticket-inquiry1");

/// Maximum number of handlers that a reply describes.
const MAX_VARIANTS: usize = 8;
/// Maximum number of validators that are described for each side.
const MAX_VALIDATORS: usize = 16;
const MAX_REPLY_BYTES: usize = 2 << 10;

/// A truncated hash of a validator's signature, which may be derived from a secret.
type Fingerprint = [u8; 4];

/// The validators of the callers' and of the handlers' tickets, in the order in which they were
/// added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Requirements {
    callers: Vec<Fingerprint>,
    handlers: Vec<Fingerprint>,
}

impl Requirements {
    pub(super) fn of(caller_auth: &Validators, handler_auth: &Validators) -> Self {
        let fingerprints = |validators: &Validators| {
            let described = validators.iter().take(MAX_VALIDATORS);
            let hashes = described.map(|validator| validator.signature().derive("fingerprint"));
            hashes.map(|hash| prefix(&hash)).collect()
        };
        Self {
            callers: fingerprints(caller_auth),
            handlers: fingerprints(handler_auth),
        }
    }

    /// Describes how a handler's requirements differ from this caller's, if they do.
    pub(super) fn difference(&self, handler: &Self) -> Option<String> {
        let sides = [
            ("callers", &handler.callers, &self.callers),
            ("handlers", &handler.handlers, &self.handlers),
        ];
        let different = sides.iter().filter(|(_, theirs, ours)| theirs != ours);
        let texts: Vec<String> = different
            .map(|(side, theirs, ours)| {
                let hint = if theirs.is_empty() || ours.is_empty() {
                    ""
                } else {
                    " (compare the validators' keys, rules and order)"
                };
                let (theirs, ours) = (describe(theirs), describe(ours));
                format!("of {side}, the handler requires {theirs} and this caller {ours}{hint}")
            })
            .collect();
        (!texts.is_empty()).then(|| texts.join("; "))
    }
}

fn describe(validators: &[Fingerprint]) -> String {
    let hex = |fingerprint: &Fingerprint| format!("{:08x}", u32::from_be_bytes(*fingerprint));
    let names: Vec<String> = validators.iter().map(hex).collect();
    match &names[..] {
        [] => "no ticket".to_owned(),
        [one] => format!("a ticket for validator {one}"),
        several => format!("tickets for validators {}", several.join(", ")),
    }
}

/// A node's handlers of one function: the id that each advertises, and its requirements.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Variants(pub(super) Vec<(FunctionId, Requirements)>);

impl Versioned for Variants {
    const VERSION: u16 = 1;
}

impl Variants {
    pub(super) fn new(handlers: impl Iterator<Item = (FunctionId, Requirements)>) -> Self {
        Self(handlers.take(MAX_VARIANTS).collect())
    }

    pub(super) fn decode(reply: &[u8]) -> Result<Self, BoundedDecodeError> {
        Self::from_versioned(reply, MAX_REPLY_BYTES)
    }
}

mosaik_peers::util::pinned::shapes!("call requirements": Variants);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_reply_can_be_decoded() {
        let requirements = Requirements {
            callers: vec![[0xff; 4]; MAX_VALIDATORS],
            handlers: vec![[0xff; 4]; MAX_VALIDATORS],
        };
        let reply = Variants::new(core::iter::repeat((INQUIRY, requirements)));
        let decoded = Variants::decode(&reply.to_versioned().unwrap()).unwrap();
        assert_eq!(decoded.0, reply.0);
    }
}
