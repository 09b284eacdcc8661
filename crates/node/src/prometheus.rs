//! Serves the process's metrics over HTTP, in the Prometheus text format.
//!
//! The first network that exports metrics installs a global recorder and starts its upkeep thread.
//! Both last until the process exits. Each network has its own listener, which closes with it.

pub mod recorder;

use {
    self::recorder::Recorder,
    super::http::HttpServer,
    core::time::Duration,
    hyper::{Method, Request, Response, StatusCode, body::Incoming},
    mosaik_peers::{transport::tasks::Tasks, util::late},
    mosaik_primitives::{Digest, ShortFmtExt},
    parking_lot::Mutex,
    std::{
        io,
        net::SocketAddr,
        sync::{Arc, mpsc},
        thread,
    },
    tokio::net::TcpListener,
};

const HTTP: HttpServer = HttpServer {
    max_connections: 16,
    header_timeout: Duration::from_secs(30),
    connection_timeout: Some(Duration::from_secs(30)),
};
/// Interval at which histogram samples are aggregated and ended series are removed.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);

static RECORDER: Mutex<Option<Arc<Recorder>>> = Mutex::new(None);

/// A metrics endpoint that is bound but not yet serving.
#[derive(Debug)]
pub(crate) struct Exporter {
    listener: TcpListener,
    metrics: Arc<Recorder>,
}

impl Exporter {
    /// Binds the address, and installs the global recorder if necessary.
    pub(crate) async fn bind(address: SocketAddr, network_id: &Digest) -> Result<Self, String> {
        let listener = TcpListener::bind(address).await;
        let listener = listener.map_err(|error| format!("{address}: {error}"))?;
        let metrics = recorder(network_id)?;
        Ok(Self { listener, metrics })
    }

    /// Serves until the network closes.
    pub(crate) fn serve(self, tasks: &Tasks) {
        let Self { listener, metrics } = self;
        let handler = move |request| respond(request, metrics.clone());
        tasks.spawn(async move { match HTTP.serve(&listener, handler).await {} });
    }
}

/// Returns the global recorder's handle, installing the recorder on first use.
fn recorder(network_id: &Digest) -> Result<Arc<Recorder>, String> {
    let mut known = RECORDER.lock();
    if let Some(handle) = &*known {
        return Ok(handle.clone());
    }
    let recorder = Arc::new(Recorder::new(network_id.short().to_string()));
    let handle = Arc::clone(&recorder);
    // Spawn the thread before installing the recorder. If spawning failed afterwards, the
    // recorder could not be uninstalled and would be left without its upkeep thread.
    let upkeep =
        spawn_upkeep(handle.clone(), UPKEEP_INTERVAL).map_err(|error| error.to_string())?;
    metrics::set_global_recorder(recorder).map_err(|error| error.to_string())?;
    // Cannot fail: the thread is waiting for this message.
    let _ = upkeep.send(());
    late::hand_over();
    Ok(known.insert(handle).clone())
}

/// Spawns a thread that runs the recorder's upkeep until the process exits. The thread starts
/// work on a message from the returned sender, and ends if the sender is dropped without one.
fn spawn_upkeep(metrics: Arc<Recorder>, every: Duration) -> io::Result<mpsc::SyncSender<()>> {
    let (installed, wait) = mpsc::sync_channel(1);
    let upkeep = move || {
        if wait.recv().is_ok() {
            loop {
                thread::sleep(every);
                metrics.run_upkeep();
            }
        }
    };
    // Linux truncates thread names to 15 bytes.
    let thread = thread::Builder::new().name("mosaik-metrics".to_owned());
    thread.spawn(upkeep)?;
    Ok(installed)
}

async fn respond(
    request: Request<Incoming>,
    metrics: Arc<Recorder>,
) -> io::Result<Response<String>> {
    let (status, body) = if request.method() != Method::GET {
        (StatusCode::METHOD_NOT_ALLOWED, String::new())
    } else if request.uri().path() == "/health" {
        (StatusCode::OK, "OK".to_owned())
    } else {
        let rendering = mosaik_peers::util::spawn_blocking(move || metrics.render());
        (StatusCode::OK, rendering.await?)
    };
    let response = Response::builder().header("content-type", "text/plain; version=0.0.4");
    response.status(status).body(body).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use {super::*, crate::http::MAX_HEADER_BYTES, proptest::prelude::*};

    /// Returns the response to `request`, and whether the request was well-formed.
    #[tokio::main(flavor = "current_thread")]
    async fn exchange(request: &[u8]) -> (String, bool) {
        let recorder = Arc::new(Recorder::new(String::new()));
        metrics::with_local_recorder(&recorder, || metrics::counter!("hits").increment(1));
        let mut response = Vec::new();
        let stream = tokio::io::join(request, &mut response);
        let handler = |request| respond(request, recorder.clone());
        let served = HTTP.connection(stream, handler).await;
        (String::from_utf8(response).unwrap(), served)
    }

    #[test]
    fn valid_and_invalid_requests_get_the_right_response() {
        let oversized = format!("GET / HTTP/1.1\r\nx: {}", "x".repeat(4 * MAX_HEADER_BYTES));
        for (line, expected) in [
            ("GET /metrics HTTP/1.1", "\nhits 1\n"),
            ("GET /health HTTP/1.1", "\r\n\r\nOK"),
            ("POST /metrics HTTP/1.1", "HTTP/1.1 405"),
            ("junk", "HTTP/1.1 400"),
            (&oversized, "HTTP/1.1 431"),
        ] {
            let (response, _) = exchange(format!("{line}\r\nhost: here\r\n\r\n").as_bytes());
            assert!(response.contains(expected), "{expected}: {response}");
        }
        assert!(!exchange(b"GET /metrics HTTP/1.1\r\n").1);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            exchange(&bytes);
        }
    }
}
