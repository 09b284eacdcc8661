//! [`Server`]: the gateway's HTTP server.
//!
//! | request | response |
//! |---|---|
//! | `POST /rpc` | JSON-RPC: `quote`, `publish_intent`, `publish_intents`, `get_status` |
//! | `GET /ws` | the solvers' WebSocket |
//! | `GET /settlements/<id>` | a settlement's signed messages, as an array |
//! | `GET /settlements/<id>/arguments` | the arguments for the verifier contract's `execute_intents` |
//! | `GET /`, `GET /state` | the status page, and its data as JSON |

use {
    super::{
        connections::{Connections, Slot},
        desk::{self, Desk},
        guard::{Client, Denied, Guard},
        page::{self, Page},
        socket,
    },
    crate::meter,
    bytes::Bytes,
    http_body_util::{BodyExt, Full},
    hyper::{
        HeaderMap, Method, Request, Response, StatusCode,
        body::Incoming as Body,
        header::{self, HeaderName, HeaderValue},
        server::conn::http1,
        service::service_fn,
    },
    hyper_util::rt::{TokioIo, TokioTimer},
    mosaik::futures::future::join_all,
    mosaik_toolkit::loopback,
    near_intents_core::relay::{
        Basis, Call, Shapes,
        rpc::{self, Incoming, Problem},
    },
    serde_json::Value,
    std::{
        convert::Infallible,
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::{
        net::{TcpListener, TcpStream},
        sync::{OwnedSemaphorePermit, Semaphore},
    },
};

const MAX_CONNECTIONS: usize = 1000;
/// How many connections that are refused get a response at once. Any more are just closed.
const MAX_REFUSALS: usize = 100;
/// The maximum size of a request body, in bytes.
const MAX_BODY: usize = 512 * 1024;
/// How many bytes of an oversized body are read before responding.
const MAX_DRAINED_BYTES: usize = 16 * MAX_BODY;
/// The maximum size of the request line and headers, in bytes.
const MAX_HEADER_BYTES: usize = 16 * 1024;
/// How long a client may stay idle or take to send its headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a client may take to send a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after `accept` fails, for example because the process has too many open files.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
const OTHER_USER: &str =
    "this gateway serves only the user who runs it: start it with --api-keys or --http-open";

type Answer = Response<Full<Bytes>>;

pub(super) struct Server {
    pub(super) desk: Desk,
    pub(super) guard: Guard,
    pub(super) page: Page,
}

impl Server {
    /// With `is_for_own_user`, refuses the connections of this machine's other users.
    pub(super) async fn serve(self: Arc<Self>, listener: TcpListener, is_for_own_user: bool) {
        let mut connections = Connections::new(MAX_CONNECTIONS, &self.guard.clients());
        let refusals = Arc::new(Semaphore::new(MAX_REFUSALS));
        loop {
            let stream = match listener.accept().await {
                Ok((stream, _)) => stream,
                Err(why) => {
                    eprintln!("failed to accept a connection: {why}");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    continue;
                }
            };
            let answer: fn() -> Answer = if is_for_own_user && !is_own_user(&stream) {
                || forbidden(OTHER_USER)
            } else if let Some(slot) = connections.reserve().await {
                connections.spawn(slot, |slot| self.clone().connection(stream, slot));
                continue;
            } else {
                || unavailable("too many clients are connected")
            };
            if let Ok(permit) = Arc::clone(&refusals).try_acquire_owned() {
                tokio::spawn(refuse(stream, permit, answer));
            }
        }
    }

    async fn connection(self: Arc<Self>, stream: TcpStream, slot: Arc<Slot>) {
        let service = service_fn(|request| {
            let (server, slot) = (self.clone(), Arc::clone(&slot));
            async move { Ok::<_, Infallible>(server.answer(request, slot).await) }
        });
        let connection = builder().serve_connection(TokioIo::new(stream), service);
        // A connection error affects only this client, so it is not reported.
        let _ = connection.with_upgrades().await;
    }

    async fn answer(self: Arc<Self>, request: Request<Body>, slot: Arc<Slot>) -> Answer {
        let serves = |host: &HeaderValue| self.guard.serves(host.to_str().unwrap_or_default());
        if !request.headers().get_all(header::HOST).iter().all(serves) {
            return forbidden("unknown Host: start the gateway with --allow-host or --api-keys");
        }
        let origin = request.headers().get(header::ORIGIN).cloned();
        if let Some(origin) = &origin
            && !origin.to_str().is_ok_and(|text| self.guard.trusts(text))
        {
            return forbidden("web pages of this origin may not use this gateway");
        }
        let mut answer = self.route(request, slot).await;
        meter::answered(answer.status().as_u16());
        answer = with_header(answer, header::X_CONTENT_TYPE_OPTIONS, "nosniff");
        if let Some(origin) = origin {
            let headers = answer.headers_mut();
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            headers.insert(header::VARY, HeaderValue::from_static("origin"));
        }
        answer
    }

    async fn route(self: Arc<Self>, request: Request<Body>, slot: Arc<Slot>) -> Answer {
        let path = request.uri().path().to_owned();
        let settlement = path.strip_prefix("/settlements/");
        let expected = match path.as_str() {
            "/rpc" => Method::POST,
            "/ws" | "/state" => Method::GET,
            _ if settlement.is_some() || page::file(&path).is_some() => Method::GET,
            _ => {
                let why = "not found: the relay API is at /rpc and /ws";
                return invalid(StatusCode::NOT_FOUND, why);
            }
        };
        if request.method() == Method::OPTIONS {
            return preflight(&expected);
        }
        // Allow HEAD wherever GET is allowed, except for the WebSocket upgrade.
        let is_head = request.method() == Method::HEAD && expected == Method::GET && path != "/ws";
        if *request.method() != expected && !is_head {
            let why = format!("{path} requires {expected}");
            let answer = invalid(StatusCode::METHOD_NOT_ALLOWED, &why);
            return with_header(answer, header::ALLOW, expected.as_str());
        }
        // The status page's static files need no API key.
        if let Some(file) = page::file(&path) {
            return file;
        }
        let key = key(request.headers());
        let client = match self.guard.admit(key, Instant::now()) {
            Ok(client) => client,
            Err(denied) => return deny(denied),
        };
        if !slot.claim(&client) {
            return unavailable("this client has too many connections");
        }
        match path.as_str() {
            "/rpc" => self.rpc(client, request).await,
            "/ws" => self.upgrade(client, request, slot),
            "/state" => match self.page.state().await {
                Ok(state) => json(StatusCode::OK, state),
                Err(why) => unavailable(&why.to_string()),
            },
            _ => self.settlement(settlement.unwrap_or_default()).await,
        }
    }

    async fn rpc(&self, client: Client, request: Request<Body>) -> Answer {
        if !is_json(request.headers()) {
            let why = "the content type has to be application/json";
            return invalid(StatusCode::UNSUPPORTED_MEDIA_TYPE, why);
        }
        let basis = match parameter(&request, "amounts") {
            None | Some("user") => Basis::User,
            Some("solver") => Basis::Solver,
            Some(_) => {
                let why = "`amounts` must be `user` or `solver`";
                return invalid(StatusCode::BAD_REQUEST, why);
            }
        };
        let body = match tokio::time::timeout(BODY_TIMEOUT, read(request.into_body())).await {
            Ok(Ok(Some(body))) => body,
            Ok(Ok(None)) => {
                let why = format!("the request exceeds {MAX_BODY} bytes");
                return refusal(StatusCode::PAYLOAD_TOO_LARGE, Problem::LIMIT, &why);
            }
            Ok(Err(why)) => {
                let why = format!("the request is incomplete: {why}");
                return refusal(StatusCode::BAD_REQUEST, Problem::PARSE, &why);
            }
            Err(_) => {
                let why = "the request took too long";
                return refusal(StatusCode::REQUEST_TIMEOUT, Problem::LIMIT, why);
            }
        };
        let answers = match rpc::read(&body) {
            Incoming::One(request) => self.call(client, request, basis).await,
            Incoming::Batch(requests) => {
                let mut admitted = Vec::new();
                for (index, request) in requests.into_iter().enumerate() {
                    // `route` has already counted the batch's first request against the rate limit.
                    let paid =
                        index == 0 || self.guard.admit_again(&client, Instant::now()).is_ok();
                    admitted.push(if paid { request } else { request.too_many() });
                }
                let calls = admitted
                    .into_iter()
                    .map(|one| self.call(client, one, basis));
                let answers: Vec<_> = join_all(calls).await.into_iter().flatten().collect();
                (!answers.is_empty()).then(|| answers.into())
            }
        };
        match answers {
            Some(answers) => {
                // The SDK repeats a call after HTTP 503, but not after a JSON-RPC error with 200.
                let status = if desk::is_temporary(&answers) {
                    StatusCode::SERVICE_UNAVAILABLE
                } else {
                    StatusCode::OK
                };
                json(status, answers.to_string())
            }
            None => Response::builder()
                .status(StatusCode::NO_CONTENT)
                .body(Full::default())
                .expect("a valid answer"),
        }
    }

    /// Executes one JSON-RPC request and returns its response, or `None` for a notification.
    async fn call(&self, client: Client, request: rpc::Request, basis: Basis) -> Option<Value> {
        let result = match request.method.and_then(Call::try_from) {
            Ok(call) => self.desk.serve(client, call, basis).await,
            Err(problem) => Err(problem),
        };
        if let Err(problem) = &result {
            meter::failed(problem.code);
        }
        request.id.map(|id| rpc::answer(&id, result))
    }

    fn upgrade(
        self: Arc<Self>,
        client: Client,
        mut request: Request<Body>,
        slot: Arc<Slot>,
    ) -> Answer {
        let shapes = match parameter(&request, "events") {
            None => Shapes::Both,
            Some("subscribe") => Shapes::Subscribe,
            Some("event") => Shapes::Event,
            Some(_) => {
                let why = "`events` must be `subscribe` or `event`";
                return invalid(StatusCode::BAD_REQUEST, why);
            }
        };
        let Some(accept) = socket::accept(request.headers()) else {
            let why = "expected a WebSocket version 13 upgrade";
            let answer = invalid(StatusCode::UPGRADE_REQUIRED, why);
            let answer = with_header(answer, header::UPGRADE, "websocket");
            return with_header(answer, header::SEC_WEBSOCKET_VERSION, "13");
        };
        let upgrade = hyper::upgrade::on(&mut request);
        tokio::spawn(async move {
            // The upgrade fails if the client has already disconnected.
            if let Ok(stream) = upgrade.await {
                let Self { desk, guard, .. } = &*self;
                socket::serve(TokioIo::new(stream), desk, guard, client, shapes).await;
            }
            drop(slot);
        });
        Response::builder()
            .status(StatusCode::SWITCHING_PROTOCOLS)
            .header(header::UPGRADE, "websocket")
            .header(header::CONNECTION, "upgrade")
            .header(header::SEC_WEBSOCKET_ACCEPT, accept)
            .body(Full::default())
            .expect("a valid answer")
    }

    async fn settlement(&self, path: &str) -> Answer {
        let wrapped = path.strip_suffix("/arguments");
        let settlement = match wrapped.unwrap_or(path).parse() {
            Ok(id) => self.desk.settlement(id).await,
            Err(_) => Ok(None),
        };
        match settlement {
            Ok(Some(settlement)) if wrapped.is_some() => {
                json(StatusCode::OK, settlement.to_arguments())
            }
            Ok(Some(settlement)) => json(StatusCode::OK, settlement.to_json()),
            Ok(None) => {
                let why = "unknown or pruned settlement";
                refusal(StatusCode::NOT_FOUND, Problem::INVALID_PARAMS, why)
            }
            Err(why) => unavailable(&why.to_string()),
        }
    }
}

fn builder() -> http1::Builder {
    let mut builder = http1::Builder::new();
    builder
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(MAX_HEADER_BYTES);
    builder
}

/// Reads a request body. Returns `None` if it exceeds `MAX_BODY`.
///
/// An oversized body is drained up to `MAX_DRAINED_BYTES`, because most clients read the response
/// only after sending the whole request.
async fn read(mut body: Body) -> Result<Option<Vec<u8>>, hyper::Error> {
    let (mut read, mut len) = (Vec::new(), 0);
    while let Some(frame) = body.frame().await {
        let Ok(data) = frame?.into_data() else {
            continue;
        };
        len += data.len();
        if len <= MAX_BODY {
            read.extend_from_slice(&data);
        } else if len > MAX_DRAINED_BYTES {
            break;
        }
    }
    Ok((len <= MAX_BODY).then_some(read))
}

/// Sends `answer` and closes the connection: 403 to another user of this machine, or 503 to a client that
/// exceeds the connection limit.
async fn refuse(stream: TcpStream, permit: OwnedSemaphorePermit, answer: fn() -> Answer) {
    let service = service_fn(move |_: Request<Body>| async move {
        Ok::<_, Infallible>(with_header(answer(), header::CONNECTION, "close"))
    });
    let connection = builder().serve_connection(TokioIo::new(stream), service);
    // The response is best effort; the connection is closed regardless.
    let _ = tokio::time::timeout(BODY_TIMEOUT, connection).await;
    drop(permit);
}

/// A connection whose owner cannot be found, such as one that has ended, counts as another user's.
fn is_own_user(stream: &TcpStream) -> bool {
    let ends = stream.local_addr().ok().zip(stream.peer_addr().ok());
    ends.is_some_and(|(local, peer)| loopback::is_own_user(local, peer).unwrap_or(false))
}

/// Returns the API key from `x-api-key`, which the central relay uses, or from a bearer token.
fn key(headers: &HeaderMap) -> Option<&str> {
    if let Some(key) = headers.get("x-api-key") {
        return key.to_str().ok();
    }
    let authorization = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, key) = authorization.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| key.trim())
}

/// Returns whether the content type is JSON. Requiring it forces cross-origin requests through a
/// CORS preflight.
fn is_json(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    let kind = kind.and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let kind = kind.split(';').next().unwrap_or_default().trim();
    kind.eq_ignore_ascii_case("application/json")
        || kind.eq_ignore_ascii_case("application/json-rpc")
}

fn parameter<'r>(request: &'r Request<Body>, name: &str) -> Option<&'r str> {
    let query = request.uri().query()?;
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
}

fn preflight(expected: &Method) -> Answer {
    Response::builder()
        .status(StatusCode::NO_CONTENT)
        .header(header::ACCESS_CONTROL_ALLOW_METHODS, expected.as_str())
        .header(
            header::ACCESS_CONTROL_ALLOW_HEADERS,
            "content-type, x-api-key, authorization",
        )
        .header(header::ACCESS_CONTROL_MAX_AGE, "3600")
        .body(Full::default())
        .expect("a valid answer")
}

fn deny(denied: Denied) -> Answer {
    match denied {
        Denied::Key => {
            let why = "a valid API key is needed, in the header x-api-key";
            refusal(StatusCode::UNAUTHORIZED, Problem::UNAUTHORIZED, why)
        }
        Denied::Rate => {
            let why = "too many requests: wait a second";
            let answer = refusal(StatusCode::TOO_MANY_REQUESTS, Problem::LIMIT, why);
            with_header(answer, header::RETRY_AFTER, "1")
        }
    }
}

fn forbidden(why: &str) -> Answer {
    refusal(StatusCode::FORBIDDEN, Problem::UNAUTHORIZED, why)
}

fn invalid(status: StatusCode, why: &str) -> Answer {
    refusal(status, Problem::INVALID_REQUEST, why)
}

fn unavailable(why: &str) -> Answer {
    refusal(StatusCode::SERVICE_UNAVAILABLE, Problem::INTERNAL, why)
}

/// Builds a JSON-RPC error response with a null id, for a request whose id is unknown.
fn refusal(status: StatusCode, code: i32, why: &str) -> Answer {
    let answer = rpc::answer(&Value::Null, Err(Problem::new(code, why)));
    json(status, answer.to_string())
}

fn json(status: StatusCode, body: impl Into<Bytes>) -> Answer {
    Response::builder()
        .status(status)
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::CACHE_CONTROL, "no-store")
        .body(Full::new(body.into()))
        .expect("a valid answer")
}

fn with_header(mut answer: Answer, name: HeaderName, text: &str) -> Answer {
    let value = HeaderValue::from_str(text).expect("plain text");
    answer.headers_mut().insert(name, value);
    answer
}
