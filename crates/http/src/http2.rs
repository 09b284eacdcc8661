//! Serves an HTTP/2 connection. Its client can open many requests, and leave a response unread while it keeps reading the
//! socket. So the limits that HTTP/1 gets from its connections apply to requests here.

use {
    crate::{
        caller::Shared,
        connections::{Client, Stream},
        deadlines::{Phase, Timed},
        dispatch,
        limits::{CLIENT_TIMEOUT, MAX_CONNECTIONS, MAX_HEAD_BYTES},
        response::ResponseBody,
    },
    bytes::Bytes,
    core::{
        convert::Infallible,
        pin::{Pin, pin},
        task::{Context, Poll, ready},
        time::Duration,
    },
    futures::future::Either,
    hyper::{
        body::{Body, Frame, SizeHint},
        server::conn::http2::Builder,
        service::service_fn,
    },
    hyper_util::rt::{TokioExecutor, TokioIo},
    parking_lot::Mutex,
    std::sync::Arc,
    tokio::{
        sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit, TryAcquireError},
        time::{Instant, sleep_until},
    },
};

pub(crate) const ALPN: &[u8] = b"h2";
/// For one connection. A page may follow hundreds of objects.
const MAX_REQUESTS: u32 = 1_024;
/// What a client may send ahead of the handlers, for all its requests.
const WINDOW_BYTES: u32 = 256 << 10;
const PIECE_BYTES: usize = 16 << 10;

/// A connection always has this many places, so that a few clients cannot shut out the others.
const OWN_PLACES: usize = 6;

/// Bounds the further open requests of all connections.
static PLACES: Semaphore = Semaphore::const_new(MAX_CONNECTIONS);

/// Counts something that a connection has, and tells since when the count has stood still.
struct Count(Mutex<(usize, Instant)>);

struct Counted(Arc<Count>);

impl Count {
    fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new((0, Instant::now()))))
    }

    fn add(self: &Arc<Self>) -> Counted {
        let (count, since) = &mut *self.0.lock();
        if *count == 0 {
            *since = Instant::now();
        }
        *count += 1;
        Counted(Arc::clone(self))
    }

    /// Resolves once `holds` has been true of the count for `time`, during which nothing has ended.
    async fn stays(&self, holds: fn(usize) -> bool, time: Duration) {
        loop {
            let ((count, since), now) = (*self.0.lock(), Instant::now());
            let end = if holds(count) { since } else { now } + time;
            if end <= now {
                return;
            }
            sleep_until(end).await;
        }
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let (count, since) = &mut *self.0.0.lock();
        (*count, *since) = (*count - 1, Instant::now());
    }
}

/// A request's place, which lasts until the last piece of its response has been sent.
struct Place {
    _permit: Either<OwnedSemaphorePermit, SemaphorePermit<'static>>,
    _open: Counted,
}

/// A part of a response that hyper has yet to write.
struct Piece {
    bytes: Bytes,
    _unsent: Counted,
    _place: Arc<Place>,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// A response that counts as `unsent` unless it waits for its next event.
struct Watched {
    body: ResponseBody,
    rest: Bytes,
    unsent: Arc<Count>,
    /// Set until hyper asks for more.
    unasked: Option<Counted>,
    place: Arc<Place>,
}

impl Body for Watched {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.unasked = None;
        if self.rest.is_empty() {
            let Some(Ok(frame)) = ready!(Pin::new(&mut self.body).poll_frame(cx)) else {
                return Poll::Ready(None);
            };
            self.rest = frame.into_data().unwrap_or_default();
        }
        self.unasked = Some(self.unsent.add());
        let length = self.rest.len().min(PIECE_BYTES);
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(Piece {
            bytes: self.rest.split_to(length),
            _unsent: self.unsent.add(),
            _place: Arc::clone(&self.place),
        })))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let unread = self.body.size_hint().exact();
        unread.map_or_default(|it| SizeHint::with_exact(it + self.rest.len() as u64))
    }
}

pub(crate) async fn serve(stream: Box<dyn Stream>, shared: Arc<Shared>, client: Client) {
    let (open, unsent, phase) = (Count::new(), Count::new(), Arc::new(Phase::default()));
    // No deadline for heads: a connection that completes none is idle.
    phase.advance();
    let own = Arc::new(Semaphore::new(OWN_PLACES));
    let service = service_fn(|request| {
        let permit = Arc::clone(&own).try_acquire_owned().map(Either::Left);
        let permit = permit.or_else(|_| PLACES.try_acquire().map(Either::Right));
        let place = permit.map(|permit| Place {
            _permit: permit,
            _open: open.add(),
        });
        let (shared, unsent, client) = (Arc::clone(&shared), Arc::clone(&unsent), client.clone());
        async move {
            // The error resets the request's stream. Even a refusal would take memory until it is read.
            let place = Arc::new(place?);
            let response = Box::pin(dispatch::respond(&shared, request, client)).await;
            Ok::<_, TryAcquireError>(response.map(|body| Watched {
                body,
                rest: Bytes::new(),
                unasked: Some(unsent.add()),
                unsent,
                place,
            }))
        }
    });
    let mut serving = pin!(
        Builder::new(TokioExecutor::new())
            .max_concurrent_streams(MAX_REQUESTS)
            .max_header_list_size(MAX_HEAD_BYTES as u32)
            .initial_connection_window_size(WINDOW_BYTES)
            .initial_stream_window_size(WINDOW_BYTES)
            .max_send_buf_size(PIECE_BYTES)
            .serve_connection(TokioIo::new(Timed::new(stream, phase)), service)
    );
    let idle = shared.config.idle_timeout;
    let answering = async {
        tokio::select! {
            outcome = &mut serving => return outcome,
            () = shared.stopping.cancelled() => {}
            () = open.stays(|count| count == 0, idle) => {}
        }
        serving.as_mut().graceful_shutdown();
        serving.await
    };
    tokio::select! {
        outcome = answering => if let Err(error) = outcome {
            tracing::debug!(%error, "an HTTP connection failed");
        },
        () = unsent.stays(|count| count > 0, CLIENT_TIMEOUT) => {}
        // The client has not acknowledged the shutdown.
        () = open.stays(|count| count == 0, idle + CLIENT_TIMEOUT) => {}
    }
}
