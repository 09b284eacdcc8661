//! [`Handler`]: queues a function's requests until Python pulls them.

use {
    super::{Signature, identify},
    crate::{
        codec::{Data, Payload, Raw},
        failure::{Failure, Result},
        node::Node,
        operation::{Operation, Seconds},
        runtime::{self, Owned},
        tickets::require,
    },
    core::{
        pin::pin,
        sync::atomic::{AtomicU64, Ordering},
        time::Duration,
    },
    futures::{FutureExt, future::BoxFuture, stream},
    mosaik::{CallContext, dynamic::Value, functions::handler::Builder},
    parking_lot::Mutex,
    pyo3::prelude::*,
    std::{collections::VecDeque, panic::resume_unwind, sync::Arc},
    tokio::sync::{Notify, mpsc},
    tokio_util::sync::CancellationToken,
};

enum Reply {
    Response(Value),
    Error(Value),
    End,
}

#[pyclass(frozen)]
pub(crate) struct Request {
    #[pyo3(get)]
    id: u64,
    #[pyo3(get)]
    data: Data,
    call: Owned<(CallContext, Mutex<Option<mpsc::Sender<Reply>>>)>,
}

impl Request {
    fn sender(&self) -> Result<Option<mpsc::Sender<Reply>>> {
        let (_runtime, (_, replies)) = (runtime::enter()?, &*self.call);
        Ok(replies.lock().clone())
    }
}

#[pymethods]
impl Request {
    fn caller(&self) -> String {
        let (context, _) = &*self.call;
        context.caller().id().to_string()
    }

    /// Sends one response of a stream. The result tells whether the caller is still there.
    fn send(&self, response: Data) -> Result<Operation> {
        let replies = self.sender()?.ok_or_else(|| Failure::closed("call"))?;
        Ok(Operation::new("the caller", None, async move {
            // The second slot stays free for `finish`, which cannot wait.
            let slot = replies
                .reserve_many(2)
                .await
                .ok()
                .and_then(|mut it| it.next());
            Ok(slot
                .map(|slot| slot.send(Reply::Response(response.0)))
                .is_some())
        }))
    }

    /// Ends the call with a response or the function's error. Without a value, ends a stream or fails the call.
    fn finish(&self, is_ok: bool, value: Option<Data>) -> Result<()> {
        let (_runtime, (_, replies)) = (runtime::enter()?, &*self.call);
        let reply = match value {
            Some(Data(value)) if is_ok => Some(Reply::Response(value)),
            Some(Data(error)) => Some(Reply::Error(error)),
            None => is_ok.then_some(Reply::End),
        };
        if let Some((replies, reply)) = replies.lock().take().zip(reply) {
            // The caller may have cancelled.
            let _ = replies.try_send(reply);
        }
        Ok(())
    }
}

#[derive(IntoPyObject)]
enum Event {
    Request(Request),
    /// The caller of this request, which Python has pulled, is gone.
    Cancelled(u64),
}

/// Bounded by the handler's limit on concurrent calls.
#[derive(Default)]
struct Inbox {
    events: Mutex<VecDeque<Event>>,
    calls: AtomicU64,
    arrived: Notify,
    stopped: CancellationToken,
}

impl Inbox {
    fn push(&self, event: Event) {
        self.events.lock().push_back(event);
        self.arrived.notify_one();
    }

    async fn pull(&self) -> Event {
        loop {
            let mut arrived = pin!(self.arrived.notified());
            arrived.as_mut().enable();
            if let Some(event) = self.events.lock().pop_front() {
                return event;
            }
            arrived.await;
        }
    }
}

/// The library's side of a request.
struct Call {
    inbox: Arc<Inbox>,
    id: u64,
    replies: mpsc::Receiver<Reply>,
    is_answered: bool,
}

impl Call {
    fn begin(inbox: &Arc<Inbox>, request: impl Payload, context: CallContext) -> Self {
        let ((sender, replies), id) = (
            mpsc::channel(2),
            inbox.calls.fetch_add(1, Ordering::Relaxed),
        );
        inbox.push(Event::Request(Request {
            id,
            data: Data(request.into_value()),
            call: Owned::new((context, Mutex::new(Some(sender)))),
        }));
        Self {
            inbox: Arc::clone(inbox),
            id,
            replies,
            is_answered: false,
        }
    }

    async fn next<D: Payload>(&mut self, is_streaming: bool) -> Option<core::result::Result<D, D>> {
        let reply = self.replies.recv().await;
        self.is_answered = !(is_streaming && matches!(reply, Some(Reply::Response(_))));
        match reply.unwrap_or_else(|| fail()) {
            Reply::Response(value) => Some(Ok(D::from_value(value))),
            Reply::Error(error) => Some(Err(D::from_value(error))),
            Reply::End => None,
        }
    }
}

/// Makes the library answer `HandlerFailure`. Unlike `panic!`, this prints nothing.
fn fail() -> ! {
    resume_unwind(Box::new(mosaik::gateway::AlreadyLogged))
}

impl Drop for Call {
    fn drop(&mut self) {
        if self.is_answered {
            return;
        }
        let mut events = self.inbox.events.lock();
        if let Some(at) = events
            .iter()
            .position(|it| matches!(it, Event::Request(request) if request.id == self.id))
        {
            events.remove(at);
        } else {
            drop(events);
            self.inbox.push(Event::Cancelled(self.id));
        }
    }
}

type Drain = Box<dyn FnOnce(Duration) -> BoxFuture<'static, usize> + Send>;

fn serve<D: Payload>(
    builder: Builder<'_, D, D, D>,
    signature: &Signature,
    is_streaming: bool,
    concurrency: usize,
    inbox: Arc<Inbox>,
) -> Result<Drain> {
    let builder = identify!(builder.with_max_concurrent(concurrency), signature);
    let handler = if is_streaming {
        builder.serve_stream(move |request, context| {
            stream::unfold(Call::begin(&inbox, request, context), |mut call| async {
                Some((call.next(true).await?, call))
            })
        })
    } else {
        builder.serve(move |request, context| {
            let mut call = Call::begin(&inbox, request, context);
            async move { call.next(false).await.unwrap_or_else(|| fail()) }
        })
    };
    let handler = handler.map_err(|_| {
        Failure::invalid(format_args!(
            "this node already serves {:?}",
            signature.name
        ))
    })?;
    Ok(Box::new(|timeout| handler.drain(timeout).boxed()))
}

#[pyclass(frozen)]
pub(crate) struct Handler {
    inbox: Owned<Arc<Inbox>>,
    drain: Owned<Mutex<Option<Drain>>>,
}

#[pymethods]
impl Handler {
    #[new]
    fn new(
        node: &Node,
        signature: Signature,
        is_streaming: bool,
        concurrency: usize,
    ) -> Result<Self> {
        let inbox = Arc::<Inbox>::default();
        let drain = node.with(|network| {
            let (functions, inbox) = (network.functions(), Arc::clone(&inbox));
            match signature.shapes()? {
                Some(shapes) => {
                    let builder = functions.handler().with_shapes(shapes);
                    serve(builder, &signature, is_streaming, concurrency, inbox)
                }
                None => serve::<Raw>(
                    functions.handler(),
                    &signature,
                    is_streaming,
                    concurrency,
                    inbox,
                ),
            }
        })?;
        Ok(Self {
            inbox: Owned::new(inbox),
            drain: Owned::new(Mutex::new(Some(drain))),
        })
    }

    /// Waits for a request, or the id of a cancelled one. The result is `None` once the handler has stopped.
    fn next(&self) -> Operation {
        let inbox = Arc::clone(&self.inbox);
        Operation::new("a request", Some(false), async move {
            Ok(inbox.stopped.run_until_cancelled(inbox.pull()).await)
        })
    }

    /// Refuses new calls at once, and gives the running ones `timeout`. The operation only waits for that.
    fn stop(&self, timeout: Seconds) -> Result<Operation> {
        let (_runtime, stopped) = (runtime::enter()?, self.inbox.stopped.clone());
        if let Some(drain) = self.drain.lock().take() {
            let (mut drained, stopping) = (drain(timeout.0), stopped.clone().drop_guard());
            // The first poll withdraws the function, so that the program can serve it anew.
            if (&mut drained).now_or_never().is_none() {
                tokio::spawn(async move {
                    if let calls @ 1.. = drained.await {
                        tracing::warn!(
                            calls,
                            "a handler has stopped before it had answered all calls"
                        );
                    }
                    drop(stopping);
                });
            }
        }
        Ok(Operation::new(
            "running calls",
            None,
            stopped.cancelled_owned().map(Ok),
        ))
    }
}
