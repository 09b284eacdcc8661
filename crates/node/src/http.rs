//! A bounded HTTP/1 server, for the metrics exporter and this project's programs.
//!
//! All clients share one limit. The relay and the market's gateway face the public, so they admit
//! connections by address or API key instead.

use {
    core::{convert::Infallible, time::Duration},
    hyper::{
        Request, Response,
        body::{Body, Incoming},
        server::conn::http1,
        service::service_fn,
    },
    hyper_util::rt::{TokioIo, TokioTimer},
    std::io,
    tokio::{
        io::{AsyncRead, AsyncWrite},
        net::TcpListener,
        task::JoinSet,
        time::{sleep, timeout},
    },
};

/// The maximum size of a request line and its headers. Browsers send along the cookies of all other
/// servers on `localhost`.
pub(super) const MAX_HEADER_BYTES: usize = 64 << 10;
/// The delay after `accept` fails, usually for lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(250);

/// The limits of a server.
#[derive(Clone, Copy, Debug)]
pub struct HttpServer {
    /// Further clients wait until a connection closes.
    pub max_connections: usize,
    /// How long a client may stay idle, or take to send its headers.
    pub header_timeout: Duration,
    /// If set, a connection serves one request within this time. Otherwise it is kept alive.
    pub connection_timeout: Option<Duration>,
}

impl HttpServer {
    /// Serves until the future is dropped, which closes all connections.
    pub async fn serve<F, B>(
        self,
        listener: &TcpListener,
        handler: impl Fn(Request<Incoming>) -> F + Clone + Send + 'static,
    ) -> Infallible
    where
        F: Future<Output = io::Result<Response<B>>> + Send + 'static,
        B: Body<Data: Send, Error = Infallible> + Send + 'static,
    {
        let mut connections = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                accepted = listener.accept(), if connections.len() < self.max_connections => accepted,
                Some(_) = connections.join_next() => continue,
            };
            match accepted {
                Ok((stream, _)) => {
                    connections.spawn(self.connection(stream, handler.clone()));
                }
                Err(error) => {
                    warn!(%error, "failed to accept an HTTP connection");
                    sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    }

    /// Serves one connection, and returns whether it ended without an error.
    pub(super) async fn connection<F, B>(
        self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        handler: impl Fn(Request<Incoming>) -> F,
    ) -> bool
    where
        F: Future<Output = io::Result<Response<B>>>,
        B: Body<Error = Infallible> + 'static,
    {
        let connection = http1::Builder::new()
            .keep_alive(self.connection_timeout.is_none())
            // Without a timeout, only the client's departure ends a handler that hangs.
            .half_close(self.connection_timeout.is_some())
            .timer(TokioTimer::new())
            .header_read_timeout(self.header_timeout)
            .max_buf_size(MAX_HEADER_BYTES)
            .serve_connection(TokioIo::new(stream), service_fn(handler));
        match timeout(self.connection_timeout.unwrap_or(Duration::MAX), connection).await {
            Ok(Ok(())) => return true,
            Ok(Err(error)) => debug!(%error, "HTTP request failed"),
            Err(_) => debug!("HTTP request timed out"),
        }
        false
    }
}
