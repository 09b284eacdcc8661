//! [`Multiplexer`]: makes the calls of all of a node's topic handles, and bundles concurrent
//! requests to one server (ADR 51).
//!
//! A bundle's requests need no order, because each session has only one request in flight.

use {
    super::connection::ATTEMPT_TIMEOUT,
    crate::{
        Error,
        wire::{self, Call, Calls, MAX_BUNDLED, Refusal, Replies, Reply},
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_groups::naming::BUNDLES,
    mosaik_node::{
        Network,
        cluster::positional::{Caller, Message, ask},
    },
    mosaik_peers::{transport::tasks::Tasks, util::PeerId},
    mosaik_primitives::Datum,
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::{Arc, Weak},
    },
    tokio::{
        sync::{Notify, oneshot},
        time::timeout,
    },
};

/// How long a bundle waits for a call in flight to end. That call's senders are likely to add their
/// next requests to the bundle.
const MAX_DELAY: Duration = Duration::from_millis(2);
const MAX_YIELDS: usize = 8;

/// An encoded request, and where its answer goes. `None` tells the sender to make a call of its
/// own.
type Queued = (Bytes, oneshot::Sender<Option<Result<Bytes, Refusal>>>);

/// The requests to one server.
#[derive(Default)]
struct Queue {
    /// While this is not empty, a task gathers the next bundle. Each session has at most one
    /// request here.
    waiting: VecDeque<Queued>,
    in_flight: usize,
    /// The number of requests to expect in the next bundle: one for each session that was active
    /// when a call last ended, or that is about to be.
    expected: usize,
    call_ended: Arc<Notify>,
}

pub(super) struct Multiplexer {
    pub(super) calls: Calls,
    bundles: Caller<Vec<Bytes>, Replies, Error>,
    tasks: Tasks,
    queues: Mutex<HashMap<PeerId, Queue>>,
    /// The leader that the latest search has found. Topics that share a log have the same one.
    pub(super) leader: Mutex<Option<PeerId>>,
}

/// Counts a call as in flight until dropped. Holds its server and its number of requests.
struct CallInFlight<'c>(&'c Multiplexer, PeerId, usize);

impl Drop for CallInFlight<'_> {
    fn drop(&mut self) {
        let Self(multiplexer, server, requests) = *self;
        let mut queues = multiplexer.queues.lock();
        let queue = queues.get_mut(&server).expect("a queue outlasts its calls");
        queue.in_flight -= 1;
        queue.expected = requests + queue.waiting.len();
        queue.call_ended.notify_waiters();
        if queue.in_flight == 0 && queue.expected == 1 {
            queues.remove(&server);
        }
    }
}

impl Multiplexer {
    /// Returns the node's multiplexer, which lasts as long as any handle.
    pub(super) fn of(network: &Network) -> Arc<Self> {
        let shared = network
            .topics
            .get_or_init(|| Arc::new(Mutex::<Weak<Self>>::default()));
        let shared: &Mutex<Weak<Self>> = shared
            .downcast_ref()
            .expect("only this function sets the field");
        let mut shared = shared.lock();
        let multiplexer = shared.upgrade().unwrap_or_else(|| {
            let bundles = network.functions().caller().with_function_id(BUNDLES);
            Arc::new(Self {
                calls: wire::caller(network.functions()),
                bundles: bundles
                    .include_local(true)
                    .with_call_timeout(ATTEMPT_TIMEOUT.delay())
                    .online_when(|when| when.minimum_of(0))
                    .build(),
                tasks: network.discovery().tasks().clone(),
                queues: Mutex::default(),
                leader: Mutex::default(),
            })
        });
        *shared = Arc::downgrade(&multiplexer);
        multiplexer
    }

    pub(super) async fn send_alone(&self, server: PeerId, call: Call) -> Result<Reply, Refusal> {
        Box::pin(ask(&self.calls, &server, call)).await
    }

    /// Sends a request that [fits a bundle](wire::Request::fits_a_bundle), together with any that
    /// are made meanwhile.
    pub(super) async fn send(
        self: &Arc<Self>,
        server: PeerId,
        call: Call,
    ) -> Result<Reply, Refusal> {
        // A claim may wait for items. It skips `start_alone`, so that it delays no other request
        // meanwhile.
        let may_wait = call.request.waits();
        if !may_wait && let Some(_flight) = self.start_alone(server) {
            return self.send_alone(server, call).await;
        }
        let malformed = |error: postcard::Error| Refusal::unconfirmed(error.to_string());
        let request = Message(call.clone()).encode().map_err(malformed)?;
        match self.enqueue(server, request).await {
            Ok(Some(reply)) => Ok(Message::decode(&reply?).map_err(malformed)?.0),
            Ok(None) => self.send_alone(server, call).await,
            Err(_) => {
                Err(Refusal::unreachable("no server answers for this request").uncertain(true))
            }
        }
    }

    /// Makes the next request to `server` wait a moment for a second one.
    pub(super) fn expect_pair(&self, server: PeerId) {
        let mut queues = self.queues.lock();
        let queue = queues.entry(server).or_default();
        queue.expected = queue.expected.max(2);
    }

    /// Starts a call if no other session is using the server.
    fn start_alone(&self, server: PeerId) -> Option<CallInFlight<'_>> {
        let mut queues = self.queues.lock();
        let queue = queues.entry(server).or_default();
        (queue.in_flight == 0 && queue.waiting.is_empty() && queue.expected <= 1).then(|| {
            queue.in_flight += 1;
            CallInFlight(self, server, 1)
        })
    }

    fn enqueue(
        self: &Arc<Self>,
        server: PeerId,
        request: Bytes,
    ) -> oneshot::Receiver<Option<Result<Bytes, Refusal>>> {
        let ((answer, answered), mut queues) = (oneshot::channel(), self.queues.lock());
        let queue = queues.entry(server).or_default();
        queue.waiting.push_back((request, answer));
        if queue.waiting.len() == 1 {
            self.spawn_bundle(server, queue);
        }
        answered
    }

    fn spawn_bundle(self: &Arc<Self>, server: PeerId, queue: &Queue) {
        let (multiplexer, call_ended) = (Arc::clone(self), Arc::clone(&queue.call_ended));
        self.tasks.spawn(async move {
            let bundle = multiplexer.gather(server, &call_ended).await;
            multiplexer.deliver(server, bundle).await;
        });
    }

    fn with_queue<T>(&self, server: PeerId, look: impl FnOnce(&mut Queue) -> T) -> T {
        look(
            self.queues
                .lock()
                .get_mut(&server)
                .expect("a queue outlasts its requests"),
        )
    }

    async fn gather(self: &Arc<Self>, server: PeerId, call_ended: &Notify) -> Vec<Queued> {
        let call_ended = call_ended.notified();
        if self.with_queue(server, |queue| {
            queue.in_flight > 0 && queue.waiting.len() < MAX_BUNDLED
        }) {
            // Send the bundle whether the call has ended or the wait has timed out.
            let _ = timeout(MAX_DELAY, call_ended).await;
        }
        for _ in 0..MAX_YIELDS {
            if self.with_queue(server, |queue| {
                queue.waiting.len() >= queue.expected.min(MAX_BUNDLED)
            }) {
                break;
            }
            tokio::task::yield_now().await;
        }
        self.with_queue(server, |queue| {
            let bundle = queue
                .waiting
                .drain(..queue.waiting.len().min(MAX_BUNDLED))
                .collect();
            queue.in_flight += 1;
            if !queue.waiting.is_empty() {
                self.spawn_bundle(server, queue);
            }
            bundle
        })
    }

    async fn deliver(&self, server: PeerId, bundle: Vec<Queued>) {
        let flight = CallInFlight(self, server, bundle.len());
        let (requests, senders): (Vec<_>, Vec<_>) = bundle.into_iter().unzip();
        let replies = Box::pin(ask(&self.bundles, &server, requests)).await;
        drop(flight);
        let replies = match replies {
            Ok(replies) => replies.into_iter().map(Some).collect(),
            Err(refusal) if !refusal.is_final() && !refusal.may_have_run => {
                vec![None; senders.len()]
            }
            Err(refusal) => vec![Some(Err(refusal)); senders.len()],
        };
        for (sender, reply) in senders.into_iter().zip(replies) {
            // The session may have stopped waiting.
            drop(sender.send(reply));
        }
    }
}
