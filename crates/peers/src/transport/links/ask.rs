//! At-most-once requests, for callers that must know whether a request was executed.
//!
//! [`Links::open`] retries if the answer is lost, which is unsafe for requests with side effects.
//! Here the server starts only once it has the whole request ([`Incoming::begin`]), so the client
//! can distinguish the three failures in [`Unanswered`].
//!
//! A sub-stream carries one request at a time. After the response, it can be reused as a
//! [`RequestStream`], which avoids opening a new sub-stream.
//!
//! ```text
//! first request     header, see `header`                      │ body
//! further ones      length u32 BE │ greeting                  │ body
//! answer            length u32 BE │ 0 │ reply                 │ whatever the protocol says
//! ```
//!
//! Dropping the future or the [`Answering`] stops the sub-stream, which signals cancellation.
//!
//! [`Incoming::begin`]: super::Incoming::begin

use {
    super::{
        accept::Begun,
        conn::LinkUse,
        error::LinkError,
        header::{Answer, Protocol, ReadBodyError},
        pipe::{Writer, pipe},
        reader::Reader,
        table::Links,
    },
    crate::transport::close::{
        self, HandshakeTimeout, InvalidAlpn, Reason, Success, TooManyConnections,
    },
    bytes::{Buf, BufMut, Bytes, BytesMut},
    core::{
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    iroh::{
        EndpointAddr,
        endpoint::{ConnectionError, ReadError, ReadExactError, VarInt, WriteError},
    },
    mosaik_primitives::Digest,
};

/// A reused sub-stream checks, once per this many requests, whether its connection is still
/// the preferred one for the peer.
const REQUESTS_PER_CHECK: u32 = 64;

#[derive(Clone, Debug)]
pub struct Request<'c> {
    pub protocol: Protocol,
    pub resource: Digest,
    /// Data sent ahead of the body. The peer uses it to decide whether to accept the request.
    pub greeting: Bytes,
    /// The payload, which is sent without waiting for the peer to accept the request.
    pub body: Bytes,
    /// Set once the peer may have received the whole request, and so may be executing it.
    pub is_sent: &'c AtomicBool,
}

#[derive(Clone, Debug, thiserror::Error)]
pub enum Unanswered {
    /// The peer has certainly not started the request.
    #[error("not sent: {0}")]
    NotSent(LinkError),
    /// The peer refused the request without starting it.
    #[error("refused: {0:?}")]
    Refused(Reason),
    /// The peer may have started or even completed the request.
    #[error("no answer: {0}")]
    Unknown(LinkError),
}

/// Why a peer reset a sub-stream, and how many requests it had started on it. Both values are
/// packed into QUIC's 62-bit reset code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ended {
    code: u32,
    /// Number of requests started on the sub-stream, modulo 2^30.
    requests: u32,
}

impl Ended {
    const MODULUS: u32 = 1 << 30;

    pub(super) const fn new(reason: Reason, requests: u32) -> Self {
        Self {
            code: reason.code,
            requests: requests % Self::MODULUS,
        }
    }

    pub(super) fn to_code(self) -> VarInt {
        let code = u64::from(self.requests) << 32 | u64::from(self.code);
        VarInt::from_u64(code).unwrap_or(VarInt::MAX)
    }

    const fn from_code(code: VarInt) -> Self {
        let code = code.into_inner();
        Self {
            code: code as u32,
            requests: (code >> 32) as u32,
        }
    }

    /// Returns whether this reset proves that the peer never started request number `request`.
    /// That holds if the peer reset the sub-stream as idle before reaching that request, or
    /// with `HandshakeTimeout`, which it sends when it cannot deliver a refusal in time.
    const fn is_before(self, request: u32) -> bool {
        let is_unused =
            self.code == Success::REASON.code && self.requests != request % Self::MODULUS;
        is_unused || self.code == HandshakeTimeout::REASON.code
    }
}

/// A sub-stream that is reused for consecutive requests.
#[derive(Debug)]
pub struct RequestStream {
    send: Writer,
    recv: Reader,
    /// `None` if the sub-stream leads to this node.
    link: Option<LinkUse>,
    /// Number of requests sent on this sub-stream.
    requests: u32,
}

/// A response whose first part has arrived.
#[derive(Debug)]
pub struct Answering {
    pub reply: Bytes,
    line: RequestStream,
}

impl Answering {
    pub const fn rest(&mut self) -> &mut Reader {
        &mut self.line.recv
    }

    /// Returns the reader for a long response, and a guard that keeps the link open.
    pub fn into_rest(self) -> (Reader, Option<LinkUse>) {
        (self.line.recv, self.line.link.map(LinkUse::with_window))
    }

    /// Returns the sub-stream for reuse. The whole response must have been read.
    pub fn into_line(self) -> RequestStream {
        self.line
    }
}

impl Links {
    /// Sends a request, and resolves when the peer begins to answer it.
    ///
    /// If there is no link to the peer, dials it for up to `connect_within`. Waiting for the
    /// response has no timeout.
    pub async fn ask(
        &self,
        addr: &EndpointAddr,
        connect_within: Duration,
        request: &Request<'_>,
    ) -> Result<Answering, Unanswered> {
        if let Some(link) = self.hold(&addr.id) {
            match self.ask_on(link, request).await {
                // The link may just have been closed for being idle, so retry on a new one.
                Err(Unanswered::NotSent(_)) => {}
                other => return other,
            }
        }
        let link = tokio::time::timeout(connect_within, self.dial(addr.clone()))
            .await
            .unwrap_or(Err(LinkError::Timeout))
            .map_err(Unanswered::NotSent)?;
        self.ask_on(link, request).await
    }

    /// Like [`Links::ask`], for a request to this node. Spawns `server` with the greeting and the
    /// other end of an in-memory sub-stream.
    pub async fn ask_self<F: Future<Output = ()> + Send + 'static>(
        &self,
        request: &Request<'_>,
        server: impl FnOnce(Bytes, Begun) -> F,
    ) -> Result<Answering, Unanswered> {
        self.check_greeting(&request.greeting)
            .map_err(Unanswered::NotSent)?;
        if self.tasks().is_cancelled() {
            return Err(Unanswered::NotSent(LinkError::Shutdown));
        }
        let limits = self.limits();
        let one_way = || {
            let (writer, reader) = pipe(limits.substream_window_bytes as usize);
            (Writer::Pipe(writer), Reader::of_pipe(reader))
        };
        let ((send, requests), (responses, recv)) = (one_way(), one_way());
        let begun = Begun::local(responses, requests, limits.handshake_timeout);
        self.tasks().spawn(server(request.greeting.clone(), begun));
        let line = RequestStream {
            send,
            recv,
            link: None,
            requests: 0,
        };
        line.exchange(Bytes::new(), request, limits.reply_bytes)
            .await
    }

    async fn ask_on(&self, link: LinkUse, request: &Request<'_>) -> Result<Answering, Unanswered> {
        self.check_greeting(&request.greeting)
            .map_err(Unanswered::NotSent)?;
        let limits = self.limits();
        if !self.await_proof(link.conn()).await {
            return Err(match link.conn().foreign() {
                Some(reason) => Unanswered::Refused(reason),
                None => Unanswered::NotSent(link.connection().closed().await.into()),
            });
        }
        let admitted = self.admit(&link, request.protocol).await;
        admitted.map_err(Unanswered::Refused)?;
        let header = self.header_for(request.protocol, request.resource, request.greeting.clone());
        let opened = link.conn().open_substream().await;
        let (send, recv) = opened.map_err(|error| Unanswered::NotSent(error.into()))?;
        let line = RequestStream {
            send: Writer::Remote(send),
            recv: Reader::new(recv),
            link: Some(link),
            requests: 0,
        };
        line.exchange(header.encode(), request, limits.reply_bytes)
            .await
    }

    /// Sends another request on a sub-stream whose last response is complete.
    pub async fn ask_again(
        &self,
        line: RequestStream,
        request: &Request<'_>,
    ) -> Result<Answering, Unanswered> {
        let mut greeting = BytesMut::with_capacity(4 + request.greeting.len());
        greeting.put_u32(request.greeting.len() as u32);
        greeting.put_slice(&request.greeting);
        let reply_bytes = self.limits().reply_bytes;
        line.exchange(greeting.freeze(), request, reply_bytes).await
    }

    /// Returns whether `line` is on the connection that new sub-streams to its peer would use.
    /// Checks once every `REQUESTS_PER_CHECK` requests, and returns `true` in between.
    pub fn is_current(&self, line: &RequestStream) -> bool {
        let is_due = line.requests.is_multiple_of(REQUESTS_PER_CHECK);
        let Some(link) = line.link.as_ref().filter(|_| is_due) else {
            return true;
        };
        let best = self.best(&link.peer());
        best.is_some_and(|best| std::sync::Arc::ptr_eq(&best, link.conn()))
    }
}

impl RequestStream {
    /// Sends the header bytes `front` and the request body, then waits for the response to start.
    async fn exchange(
        mut self,
        front: Bytes,
        request: &Request<'_>,
        reply_bytes: usize,
    ) -> Result<Answering, Unanswered> {
        self.requests = self.requests.wrapping_add(1);
        let mut chunks = [front, request.body.clone()];
        let is_whole = match self.send.write_all(&mut chunks).await {
            Ok(()) => {
                request.is_sent.store(true, Ordering::Relaxed);
                true
            }
            // The peer refused the request and stopped reading. Its answer will give the reason.
            Err(WriteError::Stopped(_)) => false,
            Err(error) => {
                let lost = LinkError::Lost(error.to_string().into());
                return Err(Unanswered::NotSent(lost));
            }
        };
        let conn = self.link.as_ref().map(LinkUse::conn);
        match answer(&mut self.recv, reply_bytes).await {
            Ok(Answer::Accepted(reply)) => Ok(Answering { reply, line: self }),
            Ok(Answer::Refused(reason)) => {
                if let Some(conn) = conn {
                    conn.note_refusal(reason);
                }
                Err(Unanswered::Refused(reason))
            }
            Err(_) if let Some(reason) = conn.and_then(|conn| conn.foreign()) => {
                Err(Unanswered::Refused(reason))
            }
            Err(error) if is_whole => Err(self.lost(&error)),
            Err(_) => Err(Unanswered::NotSent(LinkError::Malformed)),
        }
    }

    /// Classifies a failure to read the response to a sent request.
    fn lost(&self, error: &ReadBodyError) -> Unanswered {
        let closed = match error {
            ReadBodyError::Ended(ReadExactError::ReadError(ReadError::ConnectionLost(closed))) => {
                Some(closed.clone())
            }
            ReadBodyError::Ended(ReadExactError::ReadError(ReadError::Reset(code)))
                if Ended::from_code(*code).is_before(self.requests) =>
            {
                return Unanswered::NotSent(LinkError::refused(Success::REASON));
            }
            _ => match &self.link {
                Some(link) => link.connection().close_reason(),
                None => return Unanswered::Unknown(LinkError::Lost("the handler ended".into())),
            },
        };
        let Some(closed) = closed else {
            return Unanswered::Unknown(LinkError::Malformed);
        };
        if let ConnectionError::ApplicationClosed(close) = &closed {
            let reason = close::known(close.error_code.into_inner());
            // The request never started if the peer closed the link as idle or rejected the link.
            if reason == Success::REASON {
                return Unanswered::NotSent(closed.into());
            }
            let never_served = [
                TooManyConnections::REASON,
                InvalidAlpn::REASON,
                close::DifferentNetwork::REASON,
                close::DifferentVersion::REASON,
            ];
            if never_served.contains(&reason) {
                return Unanswered::Refused(reason);
            }
        }
        Unanswered::Unknown(closed.into())
    }
}

async fn answer(reader: &mut Reader, reply_bytes: usize) -> Result<Answer, ReadBodyError> {
    let len = reader.take(4).await?.get_u32() as usize;
    let max = 1 + reply_bytes;
    if len > max {
        return Err(ReadBodyError::TooLarge { len, max });
    }
    let body = reader.take(len).await?;
    Answer::decode(&body).ok_or(ReadBodyError::Ended(ReadExactError::FinishedEarly(0)))
}

#[cfg(test)]
mod tests {
    use {super::*, crate::transport::close::Cancelled};

    #[test]
    fn reset_code_identifies_the_requests_that_started() {
        for requests in [1, 7, u32::MAX] {
            let code = Ended::new(Success::REASON, requests).to_code();
            let ended = Ended::from_code(code);
            assert!(!ended.is_before(requests), "the request may have started");
            assert!(ended.is_before(requests.wrapping_add(1)));
        }
        let refused = Ended::from_code(VarInt::from_u32(HandshakeTimeout::REASON.code));
        assert!(refused.is_before(1) && refused.is_before(2));
        let cancelled = Ended::from_code(Ended::new(Cancelled::REASON, 1).to_code());
        assert!(!cancelled.is_before(2));
    }
}
