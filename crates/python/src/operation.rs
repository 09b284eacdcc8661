//! [`Operation`]: a Rust future that the Python thread which awaits it polls.
//!
//! A result therefore exists only when its caller is there to take it, and cancelling drops the future.

#[cfg(not(unix))]
use std::net::UdpSocket as Socket;
#[cfg(unix)]
use std::os::unix::net::UnixDatagram as Socket;
use {
    crate::{
        failure::{Failure, Kind, Result},
        runtime::{self, Owned},
    },
    core::pin::Pin,
    core::{
        cell::Cell,
        task::{Context, Poll, Waker},
        time::Duration,
    },
    futures::{FutureExt, future::BoxFuture},
    parking_lot::Mutex,
    pyo3::{IntoPyObjectExt, prelude::*},
    std::{
        io,
        sync::Arc,
        task::Wake,
        thread::{self, Thread},
        time::Instant,
    },
    tokio::time::Sleep,
};

const SIGNAL_INTERVAL: Duration = Duration::from_millis(100);
/// How long operations that never wait may keep an event loop from its other tasks.
const TIME_SLICE: Duration = Duration::from_millis(2);
/// Keeps deadlines from overflowing, also with `math.inf`.
const MAX_SECONDS: f64 = 1e9;

thread_local! {
    static UNPARKER: Waker = Arc::new(Unparker(thread::current())).into();
    static SLICE_START: Cell<Instant> = Cell::new(Instant::now());
}

/// Returns whether this thread's event loop should run other tasks before the next operation.
pub(crate) fn should_yield() -> bool {
    SLICE_START.get().elapsed() > TIME_SLICE
}

/// A duration that Python gives as a number.
#[derive(Clone, Copy)]
pub(crate) struct Seconds(pub(crate) Duration);

impl Seconds {
    /// Returns whether the program has given infinity, or nearly so.
    pub(crate) fn is_endless(&self) -> bool {
        self.0.as_secs_f64() >= MAX_SECONDS
    }
}

impl FromPyObject<'_, '_> for Seconds {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        match object.extract::<f64>() {
            Ok(seconds) if seconds >= 0.0 => {
                Ok(Self(Duration::from_secs_f64(seconds.min(MAX_SECONDS))))
            }
            _ => Err(Failure::invalid(format_args!(
                "expected a number of seconds that is not negative, found {}",
                object.repr()?
            ))
            .into()),
        }
    }
}

pub(crate) trait Output: for<'py> IntoPyObject<'py> + Send + 'static {}
impl<T: for<'py> IntoPyObject<'py> + Send + 'static> Output for T {}

type Converter = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

struct Running {
    future: BoxFuture<'static, Result<Converter>>,
    timeout: Option<Pin<Box<Sleep>>>,
}

#[pyclass]
pub(crate) struct Operation {
    /// The mutex only makes the class `Sync`.
    running: Option<Owned<Mutex<Running>>>,
    /// Completes "timed out waiting for".
    awaited: &'static str,
    /// The exception's `has_run` after a timeout.
    has_run: Option<bool>,
}

impl Operation {
    pub(crate) fn new<T: Output>(
        awaited: &'static str,
        has_run: Option<bool>,
        future: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Self {
        let future = future
            .map(|output| {
                let output = output?;
                Ok(Box::new(move |py: Python<'_>| output.into_py_any(py)) as Converter)
            })
            .boxed();
        Self {
            running: Some(Owned::new(Mutex::new(Running {
                future,
                timeout: None,
            }))),
            awaited,
            has_run,
        }
    }

    fn step(&mut self, waker: &Waker, timeout: Option<Seconds>) -> Result<Option<Converter>> {
        let (_runtime, cx) = (runtime::enter()?, &mut Context::from_waker(waker));
        let mut owned = self
            .running
            .take()
            .ok_or_else(|| Failure::closed("operation"))?;
        let running = owned.get_mut();
        if let Poll::Ready(output) = running.future.poll_unpin(cx) {
            return output.map(Some);
        }
        if let Some(Seconds(limit)) = timeout {
            let sleep = running
                .timeout
                .get_or_insert_with(|| Box::pin(tokio::time::sleep(limit)));
            if sleep.poll_unpin(cx).is_ready() {
                return Err(Kind::Timeout
                    .of(format_args!(
                        "timed out after {limit:?} waiting for {}",
                        self.awaited
                    ))
                    .having_run(self.has_run));
            }
        }
        self.running = Some(owned);
        Ok(None)
    }
}

#[pymethods]
impl Operation {
    /// Returns the result, or `...` if `wakeups` will report `key` when the operation can continue.
    fn poll(
        &mut self,
        py: Python<'_>,
        wakeups: &Wakeups,
        key: usize,
        timeout: Option<Seconds>,
    ) -> PyResult<Py<PyAny>> {
        let waker = Arc::new(Wakeup(Arc::clone(&wakeups.0), key)).into();
        if should_yield() {
            let _runtime = runtime::enter()?;
            Waker::wake(waker);
            return Ok(py.Ellipsis());
        }
        self.step(&waker, timeout)?
            .map_or_else(|| Ok(py.Ellipsis()), |convert| convert(py))
    }

    /// Like `poll`, after the event loop has run.
    fn resume(
        &mut self,
        py: Python<'_>,
        wakeups: &Wakeups,
        key: usize,
        timeout: Option<Seconds>,
    ) -> PyResult<Py<PyAny>> {
        SLICE_START.set(Instant::now());
        self.poll(py, wakeups, key, timeout)
    }

    /// Blocks without the GIL until the result is ready, or a signal handler raises an exception.
    #[pyo3(signature = (timeout = None))]
    fn wait(&mut self, py: Python<'_>, timeout: Option<Seconds>) -> PyResult<Py<PyAny>> {
        loop {
            if let Some(convert) = UNPARKER.with(|waker| self.step(waker, timeout))? {
                return convert(py);
            }
            py.detach(|| thread::park_timeout(SIGNAL_INTERVAL));
            py.check_signals().inspect_err(|_| self.cancel())?;
        }
    }

    fn cancel(&mut self) {
        self.running = None;
    }
}

struct Unparker(Thread);

impl Wake for Unparker {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// The operations of one event loop that can continue. A socket is readable while there are any.
#[pyclass(frozen)]
pub(crate) struct Wakeups(Arc<Channel>);

struct Channel {
    keys: Mutex<Vec<usize>>,
    sender: Socket,
    receiver: Socket,
}

struct Wakeup(Arc<Channel>, usize);

impl Wake for Wakeup {
    fn wake(self: Arc<Self>) {
        let mut keys = self.0.keys.lock();
        keys.push(self.1);
        if keys.len() == 1 {
            drop(keys);
            if let Err(error) = self.0.sender.send(&[0]) {
                tracing::error!(%error, "failed to wake an event loop");
            }
        }
    }
}

#[pymethods]
impl Wakeups {
    #[new]
    fn new() -> io::Result<Self> {
        #[cfg(unix)]
        let (sender, receiver) = Socket::pair()?;
        #[cfg(not(unix))]
        let (sender, receiver) = {
            let socket = Socket::bind("127.0.0.1:0")?;
            socket.connect(socket.local_addr()?)?;
            (socket.try_clone()?, socket)
        };
        sender.set_nonblocking(true)?;
        receiver.set_nonblocking(true)?;
        Ok(Self(Arc::new(Channel {
            keys: Mutex::default(),
            sender,
            receiver,
        })))
    }

    fn fileno(&self) -> i128 {
        #[cfg(unix)]
        return std::os::fd::AsRawFd::as_raw_fd(&self.0.receiver).into();
        #[cfg(not(unix))]
        return std::os::windows::io::AsRawSocket::as_raw_socket(&self.0.receiver).into();
    }

    fn take(&self) -> PyResult<Vec<usize>> {
        drop(runtime::enter()?);
        match self.0.receiver.recv(&mut [0]) {
            Ok(_) => Ok(core::mem::take(&mut *self.0.keys.lock())),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(Vec::new()),
            Err(error) => Err(error.into()),
        }
    }
}
