//! Serves the WebSocket connections of solvers.

use {
    super::{
        desk::Desk,
        guard::{Client, Guard},
    },
    data_encoding::BASE64,
    hyper::{
        HeaderMap,
        header::{self, HeaderName},
    },
    mosaik::futures::{SinkExt, StreamExt},
    near_intents_core::relay::{Reply, Session, Shapes, Step},
    std::{
        future::Future,
        io,
        time::{Duration, Instant},
    },
    tokio::{
        io::{AsyncRead, AsyncReadExt, AsyncWrite},
        sync::broadcast::error::RecvError,
        task::JoinSet,
    },
    tokio_websockets::{CloseCode, Error, Limits, Message, ServerBuilder, WebSocketStream},
};

/// The maximum size of a message from a solver, in bytes.
const MAX_MESSAGE: usize = 64 * 1024;
/// The maximum number of bytes read and discarded while closing a connection.
const MAX_UNREAD: u64 = 1024 * 1024;
/// How long closing a connection may take, which gives the solver time to read the reason.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of quotes in flight per connection. Reading pauses at this limit.
const MAX_QUOTES: usize = 100;
const PING_INTERVAL: Duration = Duration::from_secs(20);
/// A solver is disconnected if it sends nothing, or blocks a write, for this long.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);

/// Returns the `sec-websocket-accept` value ([RFC 6455](https://www.rfc-editor.org/rfc/rfc6455),
/// section 4.2), or `None` if the headers are not a valid version 13 handshake.
pub(super) fn accept(headers: &HeaderMap) -> Option<String> {
    let has = |name: HeaderName, wanted: &str| {
        let values = headers.get_all(name).into_iter();
        let mut words = values
            .filter_map(|value| value.to_str().ok())
            .flat_map(|value| value.split(','));
        words.any(|word| word.trim().eq_ignore_ascii_case(wanted))
    };
    let key = headers.get(header::SEC_WEBSOCKET_KEY)?;
    let is_client = has(header::CONNECTION, "upgrade")
        && has(header::UPGRADE, "websocket")
        && has(header::SEC_WEBSOCKET_VERSION, "13")
        && BASE64
            .decode(key.as_bytes())
            .is_ok_and(|key| key.len() == 16);
    is_client.then(|| {
        let mut hash = sha1_smol::Sha1::new();
        hash.update(key.as_bytes());
        hash.update(b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11");
        BASE64.encode(&hash.digest().bytes())
    })
}

enum End {
    Gone,
    Close(CloseCode, &'static str),
}

impl From<Error> for End {
    fn from(_: Error) -> Self {
        Self::Gone
    }
}

/// Serves a solver until it leaves.
pub(super) async fn serve<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    desk: &Desk,
    guard: &Guard,
    client: Client,
    shapes: Shapes,
) {
    let limits = Limits::default().max_payload_len(Some(MAX_MESSAGE));
    let mut socket = ServerBuilder::new().limits(limits).serve(stream);
    if let Err(End::Close(code, why)) =
        run_session(&mut socket, desk, guard, client, Session::new(shapes)).await
    {
        // The close frame is best effort; the connection is closed regardless.
        let _ = with_timeout(socket.send(Message::close(Some(code), why))).await;
    }
    hang_up(socket).await;
}

/// Closes the connection and drains its input. Closing a TCP socket with unread data resets it,
/// which could keep the client from reading the close reason.
async fn hang_up<S: AsyncRead + AsyncWrite + Unpin>(mut socket: WebSocketStream<S>) {
    let end = async {
        socket.close().await.map_err(io::Error::other)?;
        let mut unread = socket.into_inner().take(MAX_UNREAD);
        tokio::io::copy(&mut unread, &mut tokio::io::sink()).await
    };
    // Ignore errors and timeouts, because the connection is dropped either way.
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, end).await;
}

async fn run_session<S: AsyncRead + AsyncWrite + Unpin>(
    socket: &mut WebSocketStream<S>,
    desk: &Desk,
    guard: &Guard,
    client: Client,
    mut session: Session,
) -> Result<(), End> {
    let mut events = desk.events();
    let mut quotes = JoinSet::new();
    let mut heard = Instant::now();
    let mut pings = tokio::time::interval_at((heard + PING_INTERVAL).into(), PING_INTERVAL);
    loop {
        let messages: Vec<String> = tokio::select! {
            message = socket.next(), if quotes.len() < MAX_QUOTES => {
                let message = message.ok_or(End::Gone)??;
                heard = Instant::now();
                if message.is_close() {
                    return Ok(());
                }
                if guard.admit_again(&client, heard).is_err() {
                    let why = "too many messages: wait a second";
                    return Err(End::Close(CloseCode::POLICY_VIOLATION, why));
                }
                if !message.is_text() && !message.is_binary() {
                    continue;
                }
                match session.take(message.as_payload()) {
                    Step::Answer(answer) => vec![answer],
                    Step::Done => continue,
                    Step::Quote { reply, request, signed } => {
                        let desk = desk.clone();
                        quotes.spawn(async move {
                            let others = reply.other_quotes().to_vec();
                            (reply, desk.bid(client, request, *signed, others).await)
                        });
                        continue;
                    }
                }
            }
            Some(quote) = quotes.join_next() => {
                let (reply, verdict): (Reply, _) = quote.map_err(|_| {
                    End::Close(CloseCode::INTERNAL_SERVER_ERROR, "failed to process a quote")
                })?;
                let answer = match verdict {
                    Ok(verdict) => reply.decided(verdict),
                    Err(problem) => reply.failed(problem),
                };
                answer.into_iter().collect()
            }
            event = events.recv() => match event {
                Ok(event) => session.tell(&event),
                Err(RecvError::Lagged(_)) => {
                    let why = "too slow: events were missed";
                    return Err(End::Close(CloseCode::POLICY_VIOLATION, why));
                }
                Err(RecvError::Closed) => {
                    return Err(End::Close(CloseCode::GOING_AWAY, "the gateway is shutting down"));
                }
            },
            _ = pings.tick() => {
                if heard.elapsed() > IDLE_TIMEOUT {
                    return Err(End::Close(CloseCode::POLICY_VIOLATION, "no answer"));
                }
                with_timeout(socket.send(Message::ping(""))).await?;
                continue;
            }
        };
        for message in messages {
            with_timeout(socket.feed(Message::text(message))).await?;
        }
        with_timeout(socket.flush()).await?;
    }
}

async fn with_timeout(sent: impl Future<Output = Result<(), Error>>) -> Result<(), End> {
    match tokio::time::timeout(IDLE_TIMEOUT, sent).await {
        Ok(sent) => Ok(sent?),
        Err(_) => Err(End::Gone),
    }
}

#[cfg(test)]
mod tests {
    use {super::*, hyper::header::HeaderValue};

    /// The example of RFC 6455, section 1.3.
    #[test]
    fn websocket_handshake_follows_rfc_6455() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            (header::CONNECTION, "keep-alive, Upgrade"),
            (header::UPGRADE, "websocket"),
            (header::SEC_WEBSOCKET_VERSION, "13"),
            (header::SEC_WEBSOCKET_KEY, "dGhlIHNhbXBsZSBub25jZQ=="),
        ] {
            headers.insert(name, HeaderValue::from_static(value));
        }
        let accepted = accept(&headers);
        assert_eq!(accepted.as_deref(), Some("s3pPLMBiTxaQ9kYGzzhZRbK+xOo="));
        for (name, wrong) in [
            (header::SEC_WEBSOCKET_VERSION, "8"),
            (header::SEC_WEBSOCKET_KEY, "c2hvcnQ="),
            (header::UPGRADE, "h2c"),
        ] {
            let mut headers = headers.clone();
            headers.insert(name, HeaderValue::from_static(wrong));
            assert_eq!(accept(&headers), None, "{wrong}");
        }
    }
}
