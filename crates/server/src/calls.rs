//! The parts of an administrative call that `admin`, `collections` and `topics` share: its
//! envelope, its caller, its refusals and the pieces of an export.

use {
    super::object::Error,
    bytes::Bytes,
    core::time::Duration,
    mosaik_collections::wire::is_proof,
    mosaik_messaging::functions::{Functions, caller::Builder, handler},
    mosaik_node::cluster::positional::{self, Body, Message, Refused},
    mosaik_peers::{
        peer::PeerInfo,
        util::{GroupId, PeerId},
    },
    mosaik_primitives::{Datum, Digest},
    mosaik_state::{
        cluster::{Generation, Stamp},
        request::{self, Kind, NoObject, ObjectError},
    },
    serde::{Deserialize, Serialize},
    tokio::sync::mpsc,
};

/// How long a client may leave a part of an export unread.
const PIECE_TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Call<T> {
    pub(super) history: Option<Stamp>,
    /// Shows that the client knows a collection's secret.
    pub(super) proof: Option<Digest>,
    pub(super) body: T,
}

/// Returns a builder for a caller that names the server of each call, and so needs no handler to
/// be online.
pub(super) fn caller<'f, Q: Body, A: Body, E: Body>(
    functions: &'f Functions,
    function: &str,
    timeout: Duration,
) -> Builder<'f, Message<Q>, Message<A>, Refused<E>> {
    positional::caller(functions, function).with_call_timeout(timeout)
}

/// Returns a builder for a handler of `function` that runs at most `max_calls` calls at once.
pub(super) fn handler<'f, Q: Datum, A: Datum, E: Datum>(
    functions: &'f Functions,
    function: &str,
    max_calls: usize,
) -> handler::Builder<'f, Q, A, E> {
    let handler = functions.handler().with_function_id(function);
    handler.with_max_concurrent(max_calls)
}

/// Proves that `client` knows `secret`. Links authenticate the client's id, so no other node can
/// use the proof.
pub(super) fn proof(secret: &Digest, client: &PeerId) -> Digest {
    secret.derive("administration").derive(client.as_bytes())
}

/// One generation of an object.
pub(super) type ObjectRef = (GroupId, Generation);

/// A part of an export, on the wire and in the file.
#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Piece {
    Object(GroupId, Bytes),
    Command(Bytes),
    End,
}

pub(super) struct Asker {
    pub(super) peer: PeerInfo,
    proof: Option<Digest>,
}

impl Asker {
    pub(super) fn new<T>(call: &Call<T>, peer: &PeerInfo) -> Self {
        Self {
            peer: peer.clone(),
            proof: call.proof,
        }
    }

    pub(super) fn knows(&self, secret: &Digest) -> bool {
        self.proof
            .is_some_and(|shown| is_proof(&shown, &proof(secret, self.peer.id())))
    }
}

/// Where the commands of an export go.
pub(super) struct Outlet(pub(super) mpsc::Sender<Result<Piece, Refusal>>);

impl Outlet {
    pub(super) async fn send_piece(&self, piece: Piece) -> Result<(), Error> {
        self.0
            .send_timeout(Ok(piece), PIECE_TIMEOUT)
            .await
            .map_err(|_| Error::Unavailable("the export was read too slowly".to_owned()))
    }

    pub(super) async fn send(&self, command: Vec<u8>) -> Result<(), Error> {
        self.send_piece(Piece::Command(command.into())).await
    }
}

pub(super) type Refusal = request::Refusal<Error>;

#[doc(hidden)]
impl ObjectError for Error {}

#[doc(hidden)]
impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        match error {
            Error::Unavailable(why) => Self::offline(why),
            Error::Unknown(why) => Self::unconfirmed(why),
            error => Self::object(error),
        }
    }
}

#[doc(hidden)]
impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        let error = match refusal.kind {
            Kind::Unreachable | Kind::Unavailable => Self::Unavailable(refusal.to_string()),
            Kind::Rejected | Kind::Excluded | Kind::Unsupported => {
                Self::Invalid(refusal.to_string())
            }
            Kind::Denied | Kind::Untrusted => Self::NotAllowed(refusal.to_string()),
            Kind::Object(error) => error,
        };
        if refusal.may_have_run {
            Self::Unknown(error.to_string())
        } else {
            error
        }
    }
}

#[doc(hidden)]
impl From<request::Refusal<NoObject>> for Error {
    fn from(refusal: request::Refusal<NoObject>) -> Self {
        Refusal::from(refusal).into()
    }
}
