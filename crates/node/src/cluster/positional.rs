//! How the servers' protocols encode their requests, answers and refusals.
//!
//! A message is the newest feature level that its sender supports, followed by its fields in their
//! order. Messages have no shape, so callers and handlers compare none, and a later release can add
//! variants at the end of any enum. A server answers a request that it cannot decode with
//! [`Kind::Unsupported`](mosaik_state::request::Kind::Unsupported). Any other change needs a new
//! wire version.

use {
    super::refusals,
    bytes::{Bytes, BytesMut},
    core::{convert::Infallible, fmt::Debug},
    futures::FutureExt,
    mosaik_messaging::functions::{self, CallError, Functions, caller::Builder},
    mosaik_peers::util::{FunctionId, PeerId, level::newest},
    mosaik_primitives::{
        Datum,
        codec::{self, BoundedDecodeError, DecodeError, EncodeError},
    },
    mosaik_state::{
        cluster::Level,
        request::{NoObject, Refusal},
    },
    serde::{Serialize, de::DeserializeOwned},
};

/// Sends requests `Q`, which have answers `A`, to objects with errors `E`.
pub type Caller<Q, A, E = NoObject> = functions::Caller<Message<Q>, Message<A>, Refused<E>>;
pub type Handler<Q, A, E = NoObject, const MAX_BYTES: usize = { usize::MAX }> =
    functions::Handler<Received<Q, MAX_BYTES>, Message<A>, Refused<E>>;
pub type Refused<E = NoObject> = Message<Refusal<E>>;

/// Begins a caller that counts as online while no server offers the function.
pub fn caller<Q: Body, A: Body, E: Body>(
    functions: &Functions,
    function: impl Into<FunctionId>,
) -> Builder<'_, Message<Q>, Message<A>, Refused<E>> {
    let caller = functions.caller().with_function_id(function);
    caller.online_when(|when| when.minimum_of(0))
}

pub trait Body: Serialize + DeserializeOwned + Send + 'static {}

impl<T: Serialize + DeserializeOwned + Send + 'static> Body for T {}

/// A request on its way to a server, or a server's answer or refusal. Decoding ignores the fields
/// that a later release appends.
#[derive(Clone, Debug)]
pub struct Message<T>(pub T);

impl<T: Body> Datum for Message<T> {
    type DecodeError = DecodeError;
    type EncodeError = EncodeError;

    fn encode(&self) -> Result<Bytes, EncodeError> {
        codec::try_serialize(&(newest(), &self.0))
    }

    fn encode_into(&self, buffer: &mut BytesMut) -> Result<(), EncodeError> {
        codec::serialize_into(&(newest(), &self.0), buffer)
    }

    fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::deserialize(bytes).map(|(_, body): (Level, T)| Self(body))
    }
}

/// A request as a server receives it. Decoding never fails, so that the server can say why it
/// refuses the request. An appended field makes a request unknown, because it may change the
/// meaning.
pub struct Received<T, const MAX_BYTES: usize = { usize::MAX }>(Result<T, BoundedDecodeError>);

impl<T, const MAX_BYTES: usize> Received<T, MAX_BYTES> {
    pub fn known(self) -> Result<T, Refusal<NoObject>> {
        self.0.map_err(unknown)
    }
}

fn unknown(why: BoundedDecodeError) -> Refusal<NoObject> {
    match why {
        BoundedDecodeError::TooLarge { len, max } => Refusal::rejected(
            format!("the request has {len} bytes, and the limit is {max}"),
            "",
        ),
        why => {
            debug!(%why, "cannot decode a request");
            unknown_request()
        }
    }
}

pub(super) fn unknown_request() -> Refusal<NoObject> {
    Refusal::unsupported(format!(
        "the server does not know this request, and supports feature level {}",
        newest()
    ))
}

impl<T: Body, const MAX_BYTES: usize> Datum for Received<T, MAX_BYTES> {
    type DecodeError = Infallible;
    type EncodeError = EncodeError;

    /// Fails, because callers send a [`Message`].
    fn encode(&self) -> Result<Bytes, EncodeError> {
        Err(EncodeError::WontImplement)
    }

    fn decode(bytes: &[u8]) -> Result<Self, Infallible> {
        let decoded = codec::decode_bounded(bytes, MAX_BYTES);
        Ok(Self(decoded.map(|(_, body): (Level, T)| body)))
    }
}

/// Turns the outcome of a request into what a handler returns.
pub fn pack<A, E>(outcome: Result<A, Refusal<E>>) -> Result<Message<A>, Refused<E>> {
    outcome.map(Message).map_err(Message)
}

/// Like [`pack`], for the future of an outcome.
pub fn reply<A, E>(
    outcome: impl Future<Output = Result<A, Refusal<E>>>,
) -> impl Future<Output = Result<Message<A>, Refused<E>>> {
    outcome.map(pack)
}

/// Sends a request once.
pub async fn ask<Q: Body + Clone + Sync, A: Body, E: Body + Debug>(
    caller: &Caller<Q, A, E>,
    server: &PeerId,
    request: Q,
) -> Result<A, Refusal<E>> {
    let answer = caller.call_peer(server, Message(request)).await;
    answer.map(|Message(answer)| answer).map_err(refusal)
}

/// Returns the refusal that a server has sent, or else why the call has failed.
pub fn refusal<E: Debug>(error: CallError<Refused<E>>) -> Refusal<E> {
    if let CallError::Application(Message(refusal)) = error {
        return refusal;
    }
    let detail = refusals::not_admitted(&error).map_or_else(
        || format!("no server answers ({error})"),
        |why| format!("no server answers: {why}"),
    );
    Refusal::unreachable(detail).uncertain(error.has_run() != Some(false))
}

#[test]
fn an_appended_field_is_ignored_in_an_answer_and_makes_a_request_unsupported() {
    use mosaik_state::request::Kind;

    let later = Message((7_u8, "appended".to_owned())).encode().unwrap();
    assert_eq!(Message::<u8>::decode(&later).unwrap().0, 7);
    let Ok(unknown) = Received::<u8>::decode(&later);
    assert_eq!(unknown.known().unwrap_err().kind, Kind::Unsupported);
    let Ok(too_large) = Received::<(u8, String), 4>::decode(&later);
    assert_eq!(too_large.known().unwrap_err().kind, Kind::Rejected);
}
