//! [`Rpc`]: calls NEAR's JSON-RPC on one of several servers.
//!
//! Every call that this service makes can be repeated without harm, including `send_tx` with the
//! same bytes. So a slow attempt is not cancelled: another one starts beside it, on the next server.

use {
    super::answers::{RpcError, quoted, retry_after},
    crate::{market::now_ms, meter},
    mosaik::{
        UniqueId,
        futures::{StreamExt, stream::FuturesUnordered},
    },
    parking_lot::Mutex,
    reqwest::{
        Client, StatusCode, Url,
        header::{self, HeaderValue},
        redirect,
    },
    serde_json::{Value, json},
    std::{
        error::Error,
        net::IpAddr,
        ops::Range,
        sync::atomic::{AtomicUsize, Ordering},
        time::Duration,
    },
    tokio::{
        sync::OnceCell,
        time::{Instant, sleep_until},
    },
};

/// How many failed attempts end a call. Five that meet a rate limit count as one.
const MAX_ATTEMPTS: u32 = 6;
const RATE_LIMITED_PER_ATTEMPT: u32 = 5;
const MIN_RETRY_DELAY: Duration = Duration::from_millis(25);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Waiting for a transaction may take this many times as long as other calls.
const WAIT_FACTOR: u32 = 5;
const MAX_RESPONSE_BYTES: usize = 8 << 20;
/// The longest `Retry-After` that is honoured, so that one wrong header cannot stop a relayer for good.
const MAX_PAUSE: Duration = Duration::from_hours(1);
/// A call fails at once if every server has asked for a longer pause than this.
const MAX_AWAITED_PAUSE: Duration = Duration::from_secs(5);

/// Where and how to reach the chain.
#[derive(Clone)]
pub(crate) struct Endpoints {
    pub(crate) urls: Vec<Url>,
    /// The chain that every server must serve.
    pub(crate) chain_id: String,
    pub(crate) timeout: Duration,
}

impl Endpoints {
    pub(crate) fn parse(
        urls: &[String],
        chain_id: String,
        timeout: Duration,
    ) -> Result<Self, String> {
        let urls = urls.iter().zip(1..).map(|(url, number)| {
            let url = Url::parse(url.trim()).ok();
            url.filter(|url| matches!(url.scheme(), "http" | "https"))
                .ok_or_else(|| format!("address {number} in `rpc` is not an http or https URL"))
        });
        Ok(Self {
            urls: urls.collect::<Result<_, _>>()?,
            chain_id,
            timeout,
        })
    }
}

struct Server {
    url: Url,
    /// The URL's origin. The rest of the URL often contains an API key, so it is never shown.
    name: String,
    client: Client,
    /// Set once the server has shown that it serves the right chain.
    verified: OnceCell<()>,
    /// The end of the pause that the server has asked for.
    resumes: Mutex<Instant>,
}

pub(crate) struct Rpc {
    servers: Vec<Server>,
    /// The preferred server, which changes when another answers in its place.
    current: AtomicUsize,
    chain_id: String,
    timeout: Duration,
}

impl Rpc {
    pub(crate) fn new(endpoints: &Endpoints) -> Result<Self, String> {
        if endpoints.urls.is_empty() {
            return Err("a relayer needs at least one address in the configuration's `rpc`".into());
        }
        // This fails only if a provider is installed already, which serves as well.
        #[allow(
            deprecated,
            reason = "the post-quantum provider is another large C library"
        )]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let servers = endpoints.urls.iter().map(Server::new);
        Ok(Self {
            servers: servers.collect::<Result<_, _>>()?,
            current: AtomicUsize::new(0),
            chain_id: endpoints.chain_id.clone(),
            timeout: endpoints.timeout,
        })
    }

    /// Fails if a server that answers now serves another chain. The others are checked before use.
    pub(crate) async fn check_chain(&self) -> Result<(), RpcError> {
        let mut checks: FuturesUnordered<_> =
            (self.servers.iter().map(|one| self.verify(one))).collect();
        while let Some(checked) = checks.next().await {
            if let Err(why @ RpcError::WrongChain { .. }) = checked {
                return Err(why);
            }
        }
        Ok(())
    }

    /// Makes later calls start with another server.
    pub(super) fn prefer_next(&self) {
        self.current.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) async fn call(
        &self,
        method: &'static str,
        params: Value,
    ) -> Result<Value, RpcError> {
        self.persist(self.preferred(), method, &params, self.timeout)
            .await
    }

    /// Returns the index of each server, beginning with the preferred one.
    pub(super) fn servers(&self) -> Range<usize> {
        let first = self.preferred();
        first..first + self.servers.len()
    }

    fn preferred(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// Like [`Self::call`], but begins with the given server.
    pub(super) async fn call_at(
        &self,
        server: usize,
        method: &'static str,
        params: Value,
    ) -> Result<Value, RpcError> {
        self.persist(server, method, &params, self.timeout).await
    }

    /// Calls a method that answers only once a transaction has made progress.
    pub(super) async fn wait(
        &self,
        method: &'static str,
        params: Value,
    ) -> Result<Value, RpcError> {
        let timeout = self.timeout * WAIT_FACTOR;
        self.persist(self.preferred(), method, &params, timeout)
            .await
    }

    async fn persist(
        &self,
        mut at: usize,
        method: &'static str,
        params: &Value,
        timeout: Duration,
    ) -> Result<Value, RpcError> {
        let first = at;
        let mut running = FuturesUnordered::new();
        let (mut started, mut limited) = (0, 0);
        let (mut next, mut delay) = (Instant::now(), MIN_RETRY_DELAY);
        let may_start = |started: u32, limited: u32| {
            started - limited + limited / RATE_LIMITED_PER_ATTEMPT < MAX_ATTEMPTS
        };
        loop {
            tokio::select! {
                biased;
                Some((server, answer)) = running.next() => {
                    use RpcError::{RateLimited, Unavailable, WrongChain};
                    let failed = matches!(answer, Err(Unavailable(_) | RateLimited(_) | WrongChain { .. }));
                    meter::rpc_attempt(method, failed);
                    if !failed {
                        // Asking a server for a second opinion does not make it the preferred one.
                        if server != first % self.servers.len() {
                            self.current.store(server, Ordering::Relaxed);
                        }
                        return answer;
                    }
                    limited += u32::from(matches!(answer, Err(RateLimited(_))));
                    if running.is_empty() && !may_start(started, limited) {
                        return answer;
                    }
                    // Jitter keeps calls that met a rate limit together from retrying together.
                    let jitter = delay * u32::from(UniqueId::random().as_bytes()[0]) / 256;
                    next = Instant::now() + delay + jitter;
                    delay = MAX_RETRY_DELAY.min(delay * 2);
                }
                () = sleep_until(next), if may_start(started, limited) => {
                    let (server, pause) = self.soonest(at);
                    if pause > MAX_AWAITED_PAUSE && running.is_empty() {
                        return Err(RpcError::RateLimited(self.servers[server].name.clone()));
                    }
                    if !pause.is_zero() {
                        next = Instant::now() + pause;
                        continue;
                    }
                    running.push(async move {
                        (server, self.attempt(&self.servers[server], method, params, timeout).await)
                    });
                    (at, started, next) = (server + 1, started + 1, Instant::now() + timeout / 4);
                }
            }
        }
    }

    /// Returns the first server from `at` on with the shortest pause left, and that pause.
    fn soonest(&self, at: usize) -> (usize, Duration) {
        let (count, now) = (self.servers.len(), Instant::now());
        let pause = |server: usize| {
            (
                server,
                self.servers[server].resumes.lock().duration_since(now),
            )
        };
        let pauses = (at..at + count).map(|index| pause(index % count));
        pauses
            .min_by_key(|(_, pause)| *pause)
            .expect("there is a server")
    }

    async fn attempt(
        &self,
        server: &Server,
        method: &str,
        params: &Value,
        timeout: Duration,
    ) -> Result<Value, RpcError> {
        self.verify(server).await?;
        server.post(method, params, timeout).await
    }

    async fn verify(&self, server: &Server) -> Result<(), RpcError> {
        if server.verified.initialized() {
            return Ok(());
        }
        let status = server.post("status", &json!([]), self.timeout).await?;
        match status["chain_id"].as_str() {
            Some(found) if found == self.chain_id => {
                // A concurrent call may have set it first.
                let _ = server.verified.set(());
                Ok(())
            }
            Some(found) => Err(RpcError::WrongChain {
                server: server.name.clone(),
                found: quoted(found),
                expected: self.chain_id.clone(),
            }),
            None => Err(server.unavailable("the status has no `chain_id`")),
        }
    }
}

impl Server {
    fn new(url: &Url) -> Result<Self, String> {
        let name = url.origin().ascii_serialization();
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let mut client = Client::builder().redirect(redirect::Policy::none());
        if host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) {
            client = client.no_proxy();
        }
        if url.scheme() == "http" {
            // Loading the system's certificates fails on a machine that has none.
            client = client.tls_certs_only([]);
        }
        Ok(Self {
            client: (client.build()).map_err(|why| format!("{name}: {}", root_cause(why)))?,
            url: url.clone(),
            name,
            verified: OnceCell::new(),
            resumes: Mutex::new(Instant::now()),
        })
    }

    fn unavailable(&self, why: &str) -> RpcError {
        RpcError::Unavailable(format!("{}: {}", self.name, quoted(why)))
    }

    async fn post(
        &self,
        method: &str,
        params: &Value,
        timeout: Duration,
    ) -> Result<Value, RpcError> {
        let failed = |why: reqwest::Error| {
            if why.is_timeout() {
                self.unavailable(&format!("no answer to `{method}` within {timeout:?}"))
            } else {
                self.unavailable(&root_cause(why))
            }
        };
        let body =
            json!({ "jsonrpc": "2.0", "id": "near-intents", "method": method, "params": params });
        let request = self.client.post(self.url.clone()).timeout(timeout);
        let request = request.header(header::CONTENT_TYPE, "application/json");
        let mut response = request
            .body(body.to_string())
            .send()
            .await
            .map_err(failed)?;
        let (status, mut body) = (response.status(), Vec::new());
        if !status.is_success()
            && let Some(Ok(value)) =
                (response.headers().get(header::RETRY_AFTER)).map(HeaderValue::to_str)
            && let Some(pause) = retry_after(value, now_ms())
        {
            let mut resumes = self.resumes.lock();
            *resumes = (Instant::now() + pause.min(MAX_PAUSE)).max(*resumes);
        }
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            if body.len() + chunk.len() > MAX_RESPONSE_BYTES {
                return Err(self.unavailable("the response is too large"));
            }
            body.extend_from_slice(&chunk);
        }
        if status == StatusCode::TOO_MANY_REQUESTS {
            return Err(RpcError::RateLimited(self.name.clone()));
        }
        // Nodes send JSON-RPC errors with various HTTP statuses, so the body decides.
        let mut body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if let Some(error) = body.get("error").filter(|error| !error.is_null()) {
            let cause = error.get("cause").unwrap_or(error);
            return Err(
                RpcError::read(error).unwrap_or_else(|| self.unavailable(&cause.to_string()))
            );
        }
        let Some(result) = body.get_mut("result").map(Value::take) else {
            return Err(self.unavailable(&format!("HTTP {status}, without a JSON-RPC response")));
        };
        // The older form of a failed query.
        match result["error"].as_str() {
            Some(text) => Err(RpcError::from_text(text).unwrap_or_else(|| self.unavailable(text))),
            None => Ok(result),
        }
    }
}

/// Returns the root cause, because reqwest's own text says only that the request failed.
fn root_cause(error: reqwest::Error) -> String {
    let error = error.without_url();
    let chain = std::iter::successors(Some(&error as &dyn Error), |one| (*one).source());
    chain.last().map_or_default(ToString::to_string)
}
