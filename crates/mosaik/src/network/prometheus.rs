//! Serves the process's metrics over HTTP, in the Prometheus text format.
//!
//! The first network that exports metrics installs a global recorder and starts its upkeep thread.
//! Both last until the process exits. Each network has its own listener, which closes with it.

mod recorder;

use {
    self::recorder::Recorder,
    crate::{transport::tasks::Tasks, util::late},
    core::time::Duration,
    hyper::{
        Method, Request, Response, StatusCode, body::Incoming, server::conn::http1,
        service::service_fn,
    },
    hyper_util::rt::TokioIo,
    mosaik_primitives::{Digest, ShortFmtExt},
    parking_lot::Mutex,
    std::{
        io,
        net::SocketAddr,
        sync::{Arc, mpsc},
        thread,
    },
    tokio::{
        io::{AsyncRead, AsyncWrite},
        net::{TcpListener, TcpStream},
        sync::{OwnedSemaphorePermit, Semaphore},
    },
};

/// Maximum number of concurrent scrapes. Further connections wait.
const MAX_CONNECTIONS: usize = 16;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of a request line and its headers.
const HEAD_BYTES: usize = 16 << 10;
/// Interval at which histogram samples are aggregated and ended series are removed.
const UPKEEP_INTERVAL: Duration = Duration::from_secs(5);
/// Delay after `accept` fails, usually for lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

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
        let answering = tasks.clone();
        tasks.spawn(async move { self.run(&answering).await });
    }

    async fn run(self, tasks: &Tasks) {
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            match self.accept(&permits).await {
                Ok((stream, permit)) => {
                    let answer = answer(stream, self.metrics.clone());
                    tasks.spawn(async move {
                        match tokio::time::timeout(REQUEST_TIMEOUT, answer).await {
                            Ok(Ok(())) => {}
                            Ok(Err(error)) => tracing::debug!(%error, "metrics request failed"),
                            Err(_) => tracing::debug!("metrics request timed out"),
                        }
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a metrics connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    async fn accept(
        &self,
        permits: &Arc<Semaphore>,
    ) -> io::Result<(TcpStream, OwnedSemaphorePermit)> {
        let permit = Arc::clone(permits).acquire_owned().await;
        let permit = permit.expect("never closed");
        Ok((self.listener.accept().await?.0, permit))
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

/// Serves one request and closes the connection.
async fn answer(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    metrics: Arc<Recorder>,
) -> hyper::Result<()> {
    let service = service_fn(move |request| respond(request, metrics.clone()));
    http1::Builder::new()
        .keep_alive(false)
        .half_close(true)
        // No separate header timeout is needed: `REQUEST_TIMEOUT` limits the whole request.
        .header_read_timeout(None)
        .max_buf_size(HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), service)
        .await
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
        let rendering = tokio::task::spawn_blocking(move || metrics.render());
        (StatusCode::OK, rendering.await?)
    };
    let response = Response::builder().header("content-type", "text/plain; version=0.0.4");
    response.status(status).body(body).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*};

    /// Returns the response to `request`, and whether the request was well-formed.
    #[tokio::main(flavor = "current_thread")]
    async fn exchange(request: &[u8]) -> (String, bool) {
        let recorder = Arc::new(Recorder::new(String::new()));
        metrics::with_local_recorder(&recorder, || metrics::counter!("hits").increment(1));
        let mut response = Vec::new();
        let served = answer(tokio::io::join(request, &mut response), recorder).await;
        (String::from_utf8(response).unwrap(), served.is_ok())
    }

    #[test]
    fn valid_and_invalid_requests_get_the_right_response() {
        let oversized = format!("GET / HTTP/1.1\r\nx: {}", "x".repeat(4 * HEAD_BYTES));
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
