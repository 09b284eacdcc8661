//! Accepts and closes connections. Unlike the library's server for metrics, this one has TLS, and answers the clients
//! that it has no room for.

use {
    crate::{
        caller::Shared,
        deadlines::{Phase, Timed},
        dispatch, http2,
        limits::{CLIENT_TIMEOUT, MAX_CONNECTIONS, MAX_HEAD_BYTES},
        metrics,
        problem::{Kind, MEDIA_TYPE, Problem},
    },
    core::{convert::Infallible, pin::pin, time::Duration},
    hyper::{StatusCode, server::conn::http1, service::service_fn},
    hyper_util::rt::{TokioIo, TokioTimer},
    mosaik_toolkit::loopback,
    std::{io, net::SocketAddr, sync::Arc},
    tokio::{
        io::{AsyncRead, AsyncWrite, AsyncWriteExt},
        net::{TcpListener, TcpSocket, TcpStream},
        task::JoinSet,
        time::{sleep, timeout},
    },
    tokio_rustls::TlsAcceptor,
};

/// All readers of a failed gateway arrive at once.
const BACKLOG: u32 = 4_096;
/// How many clients beyond the limit are being told so. Further ones wait.
const MAX_REFUSALS: usize = 64;
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(250);
const LINGER: Duration = Duration::from_secs(5);
/// How long a refused client may take for its handshake, its request and reading the refusal.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(2);

/// What the gateway has found out about a connection, for all its requests.
#[derive(Clone)]
pub(crate) struct Client {
    /// Whether a process of the gateway's user has connected on loopback.
    pub(crate) is_own_user: bool,
    /// The answer to every request, if the gateway does not serve the connection.
    pub(crate) refusal: Option<Problem>,
}

impl Client {
    fn identify(stream: &TcpStream, shared: &Shared, mut refusal: Option<Problem>) -> Self {
        let ask = || loopback::is_own_user(stream.local_addr()?, stream.peer_addr()?);
        let found = if shared.is_on_loopback && !shared.config.is_open {
            ask()
        } else {
            Ok(false)
        };
        if shared.is_local_only() && refusal.is_none() {
            refusal = match &found {
                Ok(true) => None,
                Ok(false) => Some(Kind::Denied.because(
                    "without --credentials or --http-open, the gateway serves only the user who runs it",
                )),
                Err(why) => Some(Kind::Unavailable.because(format_args!(
                    "the gateway cannot tell which user has connected: {why}"
                ))),
            };
        }
        Self {
            // With credentials, a client whose user is unknown needs a token like any other.
            is_own_user: found.unwrap_or(false),
            refusal,
        }
    }
}

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(crate) fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    // On Windows, this would let another program take the port.
    socket.set_reuseaddr(cfg!(unix))?;
    socket.bind(address)?;
    socket.listen(BACKLOG)
}

/// Leaves half of the file descriptors to the node, whose store must not run out of them.
pub(crate) fn max_connections() -> usize {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
        let (limit, wanted) = (getrlimit(Resource::Nofile), 2 * MAX_CONNECTIONS as u64);
        let current = limit.maximum.map_or(wanted, |it| it.min(wanted));
        if limit.current.is_some_and(|it| it < current) {
            // The result shows in the limit.
            let _ = setrlimit(
                Resource::Nofile,
                Rlimit {
                    current: Some(current),
                    ..limit
                },
            );
        }
        if let Some(files) = getrlimit(Resource::Nofile)
            .current
            .filter(|it| *it < wanted)
        {
            tracing::info!(
                "the limit on open files leaves room for {} HTTP connections",
                files / 2
            );
            return files as usize / 2;
        }
    }
    MAX_CONNECTIONS
}

pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
    shared: &Arc<Shared>,
    max: usize,
    stop: impl Future<Output = ()>,
) {
    let (mut served, mut refused) = (JoinSet::new(), JoinSet::new());
    let mut stop = pin!(stop);
    loop {
        let accepted = tokio::select! {
            biased;
            () = &mut stop => break,
            Some(_) = served.join_next() => continue,
            Some(_) = refused.join_next() => continue,
            accepted = listener.accept(), if refused.len() < MAX_REFUSALS => accepted,
        };
        let (stream, tls, shared) = match accepted {
            Ok((stream, _)) => (stream, tls.clone(), Arc::clone(shared)),
            Err(error) => {
                tracing::warn!(%error, "failed to accept an HTTP connection");
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            }
        };
        if served.len() < max {
            served.spawn(async move {
                let _open = metrics::Open::connection();
                connection(stream, tls, shared, None).await;
            });
        } else {
            let why = format!("the gateway has reached its limit of {max} connections");
            let refusing = connection(stream, tls, shared, Some(Kind::Unavailable.because(why)));
            refused.spawn(timeout(REFUSAL_TIMEOUT, refusing));
        }
    }
    drop(listener);
    shared.stopping.cancel();
    if timeout(shared.config.finish_timeout, async {
        while served.join_next().await.is_some() {}
    })
    .await
    .is_err()
    {
        tracing::warn!("some HTTP requests have not finished in time; their outcome is unknown");
    }
}

/// Serves a connection. With a `refusal`, that is the answer to its requests.
async fn connection(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    shared: Arc<Shared>,
    refusal: Option<Problem>,
) {
    let client = Client::identify(&stream, &shared, refusal);
    let opening = async {
        stream.set_nodelay(true)?;
        Ok::<(Box<dyn Stream>, _), io::Error>(match tls {
            Some(tls) => {
                let stream =
                    Box::new(timeout(CLIENT_TIMEOUT, Box::pin(tls.accept(stream))).await??);
                let is_http2 = stream.get_ref().1.alpn_protocol() == Some(http2::ALPN);
                (stream, is_http2)
            }
            None => (Box::new(stream), false),
        })
    };
    match opening.await {
        Ok((stream, true)) => Box::pin(http2::serve(stream, shared, client)).await,
        Ok((stream, false)) => serve_http1(stream, shared, client).await,
        Err(error) => tracing::debug!(%error, "an HTTP client's handshake failed"),
    }
}

async fn serve_http1(stream: Box<dyn Stream>, shared: Arc<Shared>, client: Client) {
    let phase = Arc::new(Phase::default());
    let mut stream = Timed::new(stream, Arc::clone(&phase));
    let service = service_fn(|request| {
        let (shared, phase, client) = (Arc::clone(&shared), Arc::clone(&phase), client.clone());
        phase.advance();
        async move {
            // Boxed, so that an idle connection does not carry the size of this future.
            let response = Box::pin(dispatch::respond(&shared, request, client)).await;
            phase.advance();
            Ok::<_, Infallible>(response)
        }
    });
    let outcome = {
        let mut serving = pin!(
            http1::Builder::new()
                .timer(TokioTimer::new())
                .keep_alive(client.refusal.is_none())
                .header_read_timeout(shared.config.idle_timeout)
                .max_header_size(MAX_HEAD_BYTES)
                .max_buf_size(2 * MAX_HEAD_BYTES)
                .serve_connection(TokioIo::new(&mut stream), service)
        );
        if let Some(outcome) = shared.stopping.run_until_cancelled(&mut serving).await {
            outcome
        } else {
            serving.as_mut().graceful_shutdown();
            serving.await
        }
    };
    if let Err(error) = outcome {
        tracing::debug!(%error, "an HTTP connection failed");
    }
    if !stream.is_stalled {
        let late = || {
            Kind::Slow.because(format_args!(
                "the request's head has taken more than {CLIENT_TIMEOUT:?}"
            ))
        };
        let closing = Box::pin(close(stream.stream, stream.is_head_late.then(late)));
        shared.stopping.run_until_cancelled(closing).await;
    }
}

/// Reads on for a moment. Closing with unread input would reset the connection, and the client could lose the response.
async fn close(mut stream: Box<dyn Stream>, last: Option<Problem>) {
    let closing = async {
        if let Some(problem) = last {
            let (status, body) = (
                StatusCode::from_u16(problem.kind.status()),
                problem.to_json(),
            );
            let response = format!(
                "HTTP/1.1 {}\r\ncontent-type: {MEDIA_TYPE}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
                status.map_err(io::Error::other)?,
                body.len()
            );
            stream.write_all(response.as_bytes()).await?;
        }
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    // The connection ends in any case.
    let _ = timeout(LINGER, closing).await;
}
