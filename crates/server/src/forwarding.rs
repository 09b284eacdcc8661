//! [`Forwarder`]: sends an administrator's request on to the servers that hold its object (ADR 70).
//!
//! Clients send a listing, a drop or an import to any one server. That server checks the
//! client's rights, and then asks a holder in its own name. Reads and writes of objects are never
//! forwarded.

use {
    super::{
        calls::{Call, ObjectRef, Piece, caller},
        object::{Error, Object},
    },
    bytes::Bytes,
    core::time::Duration,
    futures::{Stream, StreamExt},
    mosaik_groups::naming::{ERRANDS, RELAYED_EXPORT},
    mosaik_messaging::functions::{CallError, Functions},
    mosaik_node::cluster::{
        Keeper,
        positional::{self, Caller, Message, Refused},
    },
    mosaik_peers::util::{GroupId, PeerId, inspection::report::TopicReport},
    mosaik_topics::state::Rules,
    serde::{Deserialize, Serialize},
    std::sync::Arc,
    tokio::time::timeout,
};

/// How long one holder may take to read, and to import.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const WRITE_TIMEOUT: Duration = Duration::from_secs(45);

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum ForwardedRequest {
    Describe(GroupId),
    /// Asks whether a collection may be dropped now, and for a bound on its fencing tokens.
    CheckDrop(GroupId),
    IsBlank(GroupId),
    /// Prepares a listed object for an import.
    Begin(GroupId),
    Import(ObjectRef, Vec<Bytes>),
    Rules(String),
    /// Asks for the reports of these topics of one log, each with the rules that apply to it.
    Topics(Vec<String>),
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Finding {
    Done,
    Object(Box<Object>),
    Token(u64),
    IsBlank(bool),
    Rules(Option<Rules>),
    Topics(Vec<(TopicReport, Rules)>),
}

pub(super) struct Forwarder {
    keeper: Arc<Keeper>,
    requests: Caller<Call<ForwardedRequest>, Finding, Error>,
    exports: Caller<Call<ObjectRef>, Piece, Error>,
}

pub(super) fn unexpected() -> Error {
    Error::Unavailable("another server has sent a malformed answer".to_owned())
}

/// Describes the failure of a call that has changed nothing.
pub(super) fn interrupted(error: CallError<Refused<Error>>) -> Error {
    positional::refusal(error).uncertain(false).into()
}

impl Forwarder {
    pub(super) fn new(keeper: &Arc<Keeper>, functions: &Functions) -> Self {
        Self {
            keeper: Arc::clone(keeper),
            requests: caller(functions, ERRANDS, WRITE_TIMEOUT).build(),
            exports: caller(functions, RELAYED_EXPORT, WRITE_TIMEOUT).build(),
        }
    }

    /// Adds this server's stamp, so that a holder in another epoch refuses.
    fn call<T>(&self, body: T) -> Result<Call<T>, Error> {
        Ok(Call {
            history: self.keeper.stamp(None, None, false)?,
            proof: None,
            body,
        })
    }

    /// Tries the holders of `object` in turn, for as long as they are unavailable.
    async fn with_holders<T, F: Future<Output = Result<T, Error>>>(
        &self,
        object: &GroupId,
        attempt: impl Fn(PeerId) -> F,
    ) -> Result<T, Error> {
        let names = self.keeper.holder_names(object).join(", ");
        let mut failure = Error::Unavailable(format!("none of its servers is connected: {names}"));
        for holder in self.keeper.connected_holders(object) {
            match attempt(holder).await {
                Err(error @ Error::Unavailable(_)) => failure = error,
                outcome => return outcome,
            }
        }
        Err(failure)
    }

    pub(super) async fn run(
        &self,
        object: &GroupId,
        request: ForwardedRequest,
    ) -> Result<Finding, Error> {
        let is_write = matches!(
            request,
            ForwardedRequest::Begin(_) | ForwardedRequest::Import(..)
        );
        let call = &self.call(request)?;
        let attempt = |holder| async move {
            let answer = Box::pin(positional::ask(&self.requests, &holder, call.clone()));
            if is_write {
                return Ok(answer.await?);
            }
            match timeout(READ_TIMEOUT, answer).await {
                Ok(answer) => answer.map_err(|refusal| refusal.uncertain(false).into()),
                Err(_) => Err(Error::Unavailable("its server does not answer".to_owned())),
            }
        };
        self.with_holders(object, attempt).await
    }

    /// Returns the pieces of an export that follow the object's description.
    pub(super) async fn export(
        &self,
        target: ObjectRef,
    ) -> Result<impl Stream<Item = Result<Piece, Error>> + Unpin + use<>, Error> {
        let call = &self.call(target)?;
        let attempt = |holder| async move {
            let pieces = self
                .exports
                .stream_peer(&holder, Message(call.clone()))
                .await;
            let mut pieces = Box::pin(pieces.map_err(interrupted)?);
            let first = pieces.next().await.unwrap_or(Err(CallError::Unavailable));
            first.map_err(interrupted)?;
            Ok(pieces.map(|piece| piece.map(|Message(piece)| piece).map_err(interrupted)))
        };
        self.with_holders(&target.0, attempt).await
    }
}

mosaik_peers::util::pinned::shapes!("errands between servers": Call<ForwardedRequest>, Finding);
