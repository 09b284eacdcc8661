//! Sends a renewed access token (ticket) to a relay. iroh cannot do this, because it only
//! ever sends the token that it was started with.

use {
    super::{health::HealthChecker, known::port},
    core::time::Duration,
    data_encoding::HEXLOWER,
    iroh::RelayUrl,
    mosaik_primitives::relay::{TICKET_PATH, TICKET_PROOF, ticket},
    std::io,
    tokio::{
        io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
        time::timeout,
    },
};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
const MAX_RESPONSE_BYTES: u64 = 8 << 10;

#[derive(Debug, thiserror::Error)]
pub(super) enum RenewalError {
    #[error("the relay refuses the ticket: {0}")]
    Refused(String),
    #[error("the relay does not support ticket renewal")]
    Unsupported,
    #[error("the relay does not respond: {0}")]
    Silent(#[from] io::Error),
}

/// Sends the access token `text` to a relay, signed with this node's key to prove which
/// node is presenting it.
pub(super) async fn show(
    checker: &HealthChecker,
    relay: &RelayUrl,
    text: &str,
) -> Result<(), RenewalError> {
    let endpoint = checker.links().endpoint();
    let endpoint = endpoint.ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected))?;
    let signature = endpoint.secret_key().sign(ticket(text).as_bytes());
    let proof = [&endpoint.id().as_bytes()[..], &signature.to_bytes()].concat();
    let host = relay.host_str().unwrap_or_default();
    let request = format!(
        "POST {TICKET_PATH} HTTP/1.1\r\nHost: {host}:{}\r\nContent-Length: 0\r\nConnection: close\r\n\
         Authorization: Bearer {text}\r\n{TICKET_PROOF}: {}\r\n\r\n",
        port(relay),
        HEXLOWER.encode(&proof),
    );
    drop(endpoint);
    let ask = async {
        let stream = checker.reach(relay).await?;
        if relay.scheme() == "http" {
            return ask(stream, &request).await;
        }
        ask(checker.secure(relay, stream).await?, &request).await
    };
    let answer = timeout(RESPONSE_TIMEOUT, ask)
        .await
        .map_err(io::Error::from)??;
    parse_response(&answer)
}

async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin, request: &str) -> io::Result<String> {
    stream.write_all(request.as_bytes()).await?;
    stream.flush().await?;
    let mut answer = Vec::new();
    let read = stream
        .take(MAX_RESPONSE_BYTES)
        .read_to_end(&mut answer)
        .await;
    // Ignore a read error after a response, because some servers omit the TLS `close_notify`.
    if answer.is_empty() {
        read?;
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

fn parse_response(answer: &str) -> Result<(), RenewalError> {
    let status = answer.split(' ').nth(1).unwrap_or_default();
    match status {
        "204" => Ok(()),
        "400" | "403" => {
            let why = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
            Err(RenewalError::Refused(why.trim().to_owned()))
        }
        "" => Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
        _ => Err(RenewalError::Unsupported),
    }
}
