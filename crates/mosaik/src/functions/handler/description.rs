//! Tells a caller the shapes of a function, without running the function.
//!
//! ```text
//! caller     resource: `DESCRIBE` │ greeting: the function's id
//! handler    reply:    `Description`, or nothing if the node has no such handler
//! ```
//!
//! A node that predates this request refuses it as a call of an unknown function.

use {
    super::{server, serving::Serving},
    crate::{
        functions::Functions,
        transport::{
            close::{ProtocolViolation, Reason, UnknownPeer},
            links::Incoming,
        },
        util::{FunctionId, PeerId},
    },
    bytes::Bytes,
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

/// Answers a request from another node.
pub(in crate::functions) async fn answer(functions: Functions, incoming: Incoming) {
    let Ok(function) = incoming.greeting[..].try_into().map(FunctionId::from_bytes) else {
        return incoming.refuse(ProtocolViolation).await;
    };
    match describe(&functions, incoming.peer, &function).await {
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
    function: &FunctionId,
) -> Result<Bytes, Reason> {
    let Some(serving) = functions.serving(function) else {
        return Ok(Bytes::new());
    };
    let caller = if peer == functions.0.links.local_id() {
        functions.entry(&peer)
    } else {
        functions.0.discovery.resolve(peer).await
    };
    server::allow(functions, &serving, &caller.ok_or(UnknownPeer::REASON)?).await?;
    Ok(encode(&serving))
}

fn encode(serving: &Serving) -> Bytes {
    let description = Description {
        types: serving.types.to_marked_wire(),
        is_streaming: serving.many,
    };
    description.to_versioned().expect("bytes always encode")
}

crate::util::pinned::shapes!("handler descriptions": Description);
