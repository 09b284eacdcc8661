//! The relay's HTTP routes and the WebSocket upgrade.

use {
    crate::{
        access::Access,
        handshake::{HandshakeError, Version, handshake},
        server::{Shared, SharedPermit},
        session::{self, Client, MESSAGE_BYTES, Socket},
        tickets,
    },
    bytes::Bytes,
    chrono::Utc,
    core::time::Duration,
    data_encoding::BASE64,
    http_body_util::Full,
    hyper::{
        Method, Request, Response, StatusCode,
        body::Incoming,
        header::{
            ACCESS_CONTROL_ALLOW_ORIGIN, AUTHORIZATION, CONNECTION, HeaderMap, HeaderName,
            SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION,
            UPGRADE,
        },
        http::response::Builder,
    },
    hyper_util::rt::TokioIo,
    mosaik_primitives::relay::{TICKET_PATH, TICKET_PROOF},
    ring::digest,
    std::sync::Arc,
    tokio_websockets::{Limits, ServerBuilder},
};

pub(crate) type Body = Full<Bytes>;

/// Timeout for each stage of connection set-up: TLS, HTTP and client authentication.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// GUID appended to `Sec-WebSocket-Key` before hashing (RFC 6455, section 1.3).
const WEBSOCKET: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/// Headers of the challenge with which clients detect captive portals.
const CHALLENGE: &str = "x-iroh-challenge";
const RESPONSE: &str = "x-iroh-response";

pub(crate) fn answer(
    request: Request<Incoming>,
    shared: &Arc<Shared>,
    permit: &SharedPermit,
) -> Response<Body> {
    let is_get = request.method() == Method::GET;
    let response = match request.uri().path() {
        "/relay" if is_get => return upgrade(request, shared, permit),
        TICKET_PATH if request.method() == Method::POST => {
            return match renew_ticket(request.headers(), shared) {
                Ok(()) => with(text(StatusCode::NO_CONTENT, ""), ""),
                Err((status, why)) => with(text(status, "text/plain"), why),
            };
        }
        "/ping" if is_get => text(StatusCode::OK, "").header(ACCESS_CONTROL_ALLOW_ORIGIN, "*"),
        "/generate_204" if is_get => no_content(request.headers()),
        "/healthz" if is_get => text(StatusCode::OK, ""),
        "/" if is_get => return with(text(StatusCode::OK, "text/plain"), "A relay of mosaik.\n"),
        _ => text(StatusCode::NOT_FOUND, ""),
    };
    with(response, "")
}

pub(crate) fn text(status: StatusCode, kind: &'static str) -> Builder {
    let response = Response::builder().status(status);
    if kind.is_empty() {
        response
    } else {
        response.header("content-type", kind)
    }
}

pub(crate) fn with(response: Builder, body: impl Into<Bytes>) -> Response<Body> {
    let response = response.body(Full::new(body.into()));
    response.expect("header values from requests are already validated")
}

/// Echoes the client's challenge to show that no captive portal intercepted the request.
fn no_content(headers: &HeaderMap) -> Builder {
    let response = text(StatusCode::NO_CONTENT, "");
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    match headers.get(CHALLENGE).map(|value| value.to_str()) {
        Some(Ok(challenge)) if challenge.len() < 64 && challenge.bytes().all(is_plain) => {
            response.header(RESPONSE, format!("response {challenge}"))
        }
        _ => response,
    }
}

struct UpgradeRequest {
    accept: String,
    version: Version,
    token: Option<String>,
}

impl UpgradeRequest {
    fn read(headers: &HeaderMap, has_urls: bool) -> Result<Self, (StatusCode, &'static str)> {
        let get = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
        let bad = |why| (StatusCode::BAD_REQUEST, why);
        if !get(UPGRADE).is_some_and(|what| what.eq_ignore_ascii_case("websocket")) {
            return Err(bad("expected a WebSocket upgrade"));
        }
        if get(SEC_WEBSOCKET_VERSION) != Some("13") {
            return Err(bad("the WebSocket version must be 13"));
        }
        let key = get(SEC_WEBSOCKET_KEY).ok_or(bad("missing Sec-WebSocket-Key header"))?;
        let offered: Vec<&str> = headers
            .get_all(SEC_WEBSOCKET_PROTOCOL)
            .iter()
            .filter_map(|value| value.to_str().ok())
            .collect();
        let version = Version::choose(&offered.join(","), has_urls).ok_or((
            StatusCode::UPGRADE_REQUIRED,
            "unsupported relay protocol version",
        ))?;
        let mut hash = digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY);
        hash.update(key.as_bytes());
        hash.update(WEBSOCKET.as_bytes());
        Ok(Self {
            accept: BASE64.encode(hash.finish().as_ref()),
            version,
            token: bearer(headers).map(str::to_owned),
        })
    }
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// Validates and stores a client's renewed ticket.
fn renew_ticket(headers: &HeaderMap, shared: &Shared) -> Result<(), (StatusCode, String)> {
    let bad = |why: &str| (StatusCode::BAD_REQUEST, why.to_owned());
    let ticket = bearer(headers).ok_or(bad("missing bearer ticket"))?;
    let proof = headers
        .get(TICKET_PROOF)
        .and_then(|value| value.to_str().ok());
    let client = proof.and_then(|proof| tickets::owner(ticket, proof));
    let client = client.ok_or(bad("missing or invalid proof of ticket ownership"))?;
    let now = Utc::now();
    let admitted = shared.access.admit(Some(ticket), &client, now);
    let admission = admitted.map_err(|why| (StatusCode::FORBIDDEN, why))?;
    // Under the other access policies, admission never expires and there is nothing to store.
    if matches!(shared.access, Access::Tickets { .. }) {
        let ticket = ticket.to_owned();
        shared.tickets.keep(client, ticket, admission.until, now);
    }
    shared.metrics.renewed_tickets_total.add(1);
    Ok(())
}

/// Accepts a WebSocket upgrade and spawns a task to serve the client.
fn upgrade(
    request: Request<Incoming>,
    shared: &Arc<Shared>,
    permit: &SharedPermit,
) -> Response<Body> {
    let asked = match UpgradeRequest::read(request.headers(), !shared.urls.is_empty()) {
        Ok(asked) => asked,
        Err((status, why)) => return with(text(status, "text/plain"), why),
    };
    let response = text(StatusCode::SWITCHING_PROTOCOLS, "")
        .header(UPGRADE, "websocket")
        .header(CONNECTION, "upgrade")
        .header(SEC_WEBSOCKET_ACCEPT, &asked.accept)
        .header(SEC_WEBSOCKET_PROTOCOL, asked.version.name());
    let (shared, permit) = (Arc::clone(shared), permit.clone());
    let tasks = shared.tasks.clone();
    tasks.spawn(async move {
        let entering = tokio::time::timeout(HANDSHAKE_TIMEOUT, enter(request, asked, &shared));
        match shared.closing.run_until_cancelled(entering).await {
            Some(Ok(Ok((socket, client)))) => session::serve(socket, client, shared).await,
            Some(Ok(Err(HandshakeError::Refused))) => shared.metrics.refused_clients_total.add(1),
            Some(_) => shared.metrics.failed_handshakes_total.add(1),
            None => {}
        }
        drop(permit);
    });
    with(response, "")
}

async fn enter(
    request: Request<Incoming>,
    asked: UpgradeRequest,
    shared: &Shared,
) -> Result<(Socket, Client), HandshakeError> {
    let upgraded = hyper::upgrade::on(request).await;
    let upgraded = TokioIo::new(upgraded.map_err(|_| HandshakeError::Failed)?);
    let limits = Limits::default().max_payload_len(Some(MESSAGE_BYTES));
    let mut socket = ServerBuilder::new().limits(limits).serve(upgraded);
    let client = handshake(&mut socket, shared, asked.token, asked.version).await?;
    Ok((socket, client))
}
