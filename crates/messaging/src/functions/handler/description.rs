//! Tells a caller the shapes of a function, without running the function.
//!
//! ```text
//! caller     resource: `DESCRIBE` │ greeting: the function's id │ the proof of a guest, if there is one
//! handler    reply:    `Description`, or nothing if the node has no such handler. A guest gets it in `Named`
//! ```
//!
//! A node that predates this request refuses it as a call of an unknown function.

use {
    super::{server, serving::Serving},
    crate::functions::Functions,
    bytes::Bytes,
    mosaik_peers::{
        transport::{
            close::{ProtocolViolation, Reason},
            links::Incoming,
        },
        util::{FunctionId, PeerId},
    },
    mosaik_primitives::codec::Versioned,
    serde::{Deserialize, Serialize},
};

/// The resource that the request names in place of a function.
pub(in crate::functions) const DESCRIBE: FunctionId =
    FunctionId::from_bytes(*b"mosaik.functions.describe-types1");

#[derive(Serialize, Deserialize)]
pub(in crate::functions) struct Description {
    /// The handler's types, as in the reply to a call.
    pub(in crate::functions) types: Bytes,
    pub(in crate::functions) is_streaming: bool,
}

impl Versioned for Description {
    const VERSION: u16 = 1;
}

/// The reply to a guest. Discovery has only the ids of functions, and a gateway lists them by name.
#[derive(Serialize, Deserialize)]
pub(in crate::functions) struct Named(
    pub(in crate::functions) Description,
    pub(in crate::functions) String,
);

impl Versioned for Named {
    const VERSION: u16 = 2;
}

/// Answers a request from another node.
pub(in crate::functions) async fn answer(functions: Functions, incoming: Incoming) {
    let Some((function, _)) = incoming.greeting.split_first_chunk() else {
        return incoming.refuse(ProtocolViolation).await;
    };
    let guest = Some(incoming.greeting.slice(function.len()..)).filter(|proof| !proof.is_empty());
    let function = FunctionId::from_bytes(*function);
    match describe(&functions, incoming.peer, guest.as_ref(), &function).await {
        // The reply is complete, so the sub-stream has no further use.
        Ok(reply) => drop(incoming.accept(reply).await),
        Err(reason) => {
            functions.0.meter.rejected.count(reason.text);
            incoming.refuse(reason).await;
        }
    }
}

/// Returns the reply for `peer`, if `peer` may call the function.
pub(in crate::functions) async fn describe(
    functions: &Functions,
    peer: PeerId,
    guest: Option<&Bytes>,
    function: &FunctionId,
) -> Result<Bytes, Reason> {
    let Some(serving) = functions.serving(function) else {
        return Ok(Bytes::new());
    };
    let mut node = server::Caller::new(peer, *function);
    let caller = node.identify(functions, guest).await?;
    server::allow(functions, &serving, &caller).await?;
    Ok(encode(&serving, guest.is_some()))
}

fn encode(serving: &Serving, has_name: bool) -> Bytes {
    let description = Description {
        types: serving.types.to_marked_wire(),
        is_streaming: serving.many,
    };
    let encoded = if has_name {
        Named(description, serving.subject.name.clone()).to_versioned()
    } else {
        description.to_versioned()
    };
    encoded.expect("bytes always encode")
}

mosaik_peers::util::pinned::shapes!("handler descriptions": Description);
