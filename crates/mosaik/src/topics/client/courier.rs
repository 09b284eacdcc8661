//! [`Courier`]: makes the calls of all of a node's topic handles, and bundles concurrent requests to one server (ADR 51).
//!
//! A session has one request in flight, so a bundle promises no order.

use {
    super::connection::{ATTEMPT_TIMEOUT, SILENT},
    crate::{
        functions::{CallError, Caller},
        groups::naming::BUNDLES,
        network::{Network, keepers::Obstacle},
        topics::{
            envelope::Envelope,
            wire::{self, Call, Calls, Fault, MAX_BUNDLED, Replies, Reply},
        },
        transport::tasks::Tasks,
        util::PeerId,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::Datum,
    mosaik_state::cluster::Stamp,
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

/// How long requests wait for the calls in flight, whose callers are likely to join them.
const MAX_DELAY: Duration = Duration::from_millis(2);
const MAX_YIELDS: usize = 8;

pub(super) type Delivered = Result<(Option<Stamp>, Reply), Fault>;

/// An encoded request, and where its answer goes. `None` tells the sender to make a call of its own.
type Parcel = (Bytes, oneshot::Sender<Option<Result<Bytes, Fault>>>);

/// The requests to one server.
#[derive(Default)]
struct Route {
    /// While this is not empty, a task gathers the next bundle. Each session has at most one request here.
    waiting: VecDeque<Parcel>,
    in_flight: usize,
    /// How many sessions were active when a call last ended.
    expected: usize,
    landed: Arc<Notify>,
}

pub(super) struct Courier {
    pub(super) calls: Calls,
    bundles: Caller<Vec<Bytes>, Replies, Fault>,
    tasks: Tasks,
    routes: Mutex<HashMap<PeerId, Route>>,
}

/// A call in flight, with this number of requests.
struct Flight<'c>(&'c Courier, PeerId, usize);

impl Drop for Flight<'_> {
    fn drop(&mut self) {
        let Self(courier, server, requests) = *self;
        let mut routes = courier.routes.lock();
        let route = routes.get_mut(&server).expect("a route outlasts its calls");
        route.in_flight -= 1;
        route.expected = requests + route.waiting.len();
        route.landed.notify_waiters();
        if route.in_flight == 0 && route.expected == 1 {
            routes.remove(&server);
        }
    }
}

pub(super) fn fault(error: CallError<Fault>) -> Fault {
    match error {
        CallError::Application(fault) => fault,
        error if error.has_run() == Some(false) => {
            Fault::Offline(Obstacle::of_call(&error).map_or_else(
                || format!("{SILENT} ({error})"),
                |why| format!("{SILENT}: {why}"),
            ))
        }
        error => Fault::Unknown(format!("{SILENT} ({error})")),
    }
}

impl Courier {
    /// Returns the node's courier, which lasts as long as any handle.
    pub(super) fn of(network: &Network) -> Arc<Self> {
        let shared = network
            .topics
            .get_or_init(|| Arc::new(Mutex::<Weak<Self>>::default()));
        let shared: &Mutex<Weak<Self>> = shared
            .downcast_ref()
            .expect("only this function sets the field");
        let mut shared = shared.lock();
        let courier = shared.upgrade().unwrap_or_else(|| {
            let bundles = network.functions().caller().with_function_id(BUNDLES);
            Arc::new(Self {
                calls: wire::caller(network.functions()),
                bundles: bundles
                    .include_local(true)
                    .with_call_timeout(ATTEMPT_TIMEOUT.delay())
                    .online_when(|when| when.minimum_of(0))
                    .build(),
                tasks: network.discovery().tasks().clone(),
                routes: Mutex::default(),
            })
        });
        *shared = Arc::downgrade(&courier);
        courier
    }

    pub(super) async fn send_alone(
        &self,
        server: PeerId,
        stamp: Option<Stamp>,
        call: Call,
    ) -> Delivered {
        Box::pin(wire::call(&self.calls, &server, stamp, call))
            .await
            .map_err(fault)
    }

    /// Sends a request that [fits a bundle](wire::Request::fits_a_bundle), together with any that are made meanwhile.
    pub(super) async fn send(
        self: &Arc<Self>,
        server: PeerId,
        stamp: Option<Stamp>,
        call: Call,
    ) -> Delivered {
        // Servers of 0.6.0 take no bundles.
        if !self.bundles.candidates().borrow().contains_key(&server) {
            return self.send_alone(server, stamp, call).await;
        }
        // A claim may wait for items, and must then hold up no other request.
        let may_wait = call.request.waits();
        if !may_wait && let Some(_flight) = self.start_alone(server) {
            return self.send_alone(server, stamp, call).await;
        }
        let malformed = |error: postcard::Error| Fault::Unknown(error.to_string());
        let request = Envelope::Stamped(stamp, call.clone())
            .encode()
            .map_err(malformed)?;
        match self.enqueue(server, request).await {
            Ok(Some(reply)) => Ok(Envelope::<Reply>::decode(&reply?)
                .map_err(malformed)?
                .open()),
            Ok(None) => self.send_alone(server, stamp, call).await,
            Err(_) => Err(Fault::Unknown(format!("{SILENT} for this request"))),
        }
    }

    /// Starts a call if no other session is using the server.
    fn start_alone(&self, server: PeerId) -> Option<Flight<'_>> {
        let mut routes = self.routes.lock();
        let route = routes.entry(server).or_default();
        (route.in_flight == 0 && route.waiting.is_empty() && route.expected <= 1).then(|| {
            route.in_flight += 1;
            Flight(self, server, 1)
        })
    }

    fn enqueue(
        self: &Arc<Self>,
        server: PeerId,
        request: Bytes,
    ) -> oneshot::Receiver<Option<Result<Bytes, Fault>>> {
        let ((answer, answered), mut routes) = (oneshot::channel(), self.routes.lock());
        let route = routes.entry(server).or_default();
        route.waiting.push_back((request, answer));
        if route.waiting.len() == 1 {
            self.spawn_bundle(server, route);
        }
        answered
    }

    fn spawn_bundle(self: &Arc<Self>, server: PeerId, route: &Route) {
        let (courier, landed) = (Arc::clone(self), Arc::clone(&route.landed));
        self.tasks.spawn(async move {
            let bundle = courier.gather(server, &landed).await;
            courier.deliver(server, bundle).await;
        });
    }

    fn with_route<T>(&self, server: PeerId, look: impl FnOnce(&mut Route) -> T) -> T {
        look(
            self.routes
                .lock()
                .get_mut(&server)
                .expect("a route outlasts its requests"),
        )
    }

    async fn gather(self: &Arc<Self>, server: PeerId, landed: &Notify) -> Vec<Parcel> {
        let landed = landed.notified();
        if self.with_route(server, |it| {
            it.in_flight > 0 && it.waiting.len() < MAX_BUNDLED
        }) {
            // The bundle leaves in either case.
            let _ = timeout(MAX_DELAY, landed).await;
        }
        for _ in 0..MAX_YIELDS {
            if self.with_route(server, |it| {
                it.waiting.len() >= it.expected.min(MAX_BUNDLED)
            }) {
                break;
            }
            tokio::task::yield_now().await;
        }
        self.with_route(server, |route| {
            let bundle = route
                .waiting
                .drain(..route.waiting.len().min(MAX_BUNDLED))
                .collect();
            route.in_flight += 1;
            if !route.waiting.is_empty() {
                self.spawn_bundle(server, route);
            }
            bundle
        })
    }

    async fn deliver(&self, server: PeerId, bundle: Vec<Parcel>) {
        let flight = Flight(self, server, bundle.len());
        let (requests, senders): (Vec<_>, Vec<_>) = bundle.into_iter().unzip();
        let replies = Box::pin(self.bundles.call_peer(&server, requests)).await;
        drop(flight);
        let replies = match replies.map_err(fault) {
            Ok(replies) => replies.into_iter().map(Some).collect(),
            Err(Fault::Offline(_)) => vec![None; senders.len()],
            Err(fault) => vec![Some(Err(fault)); senders.len()],
        };
        for (sender, reply) in senders.into_iter().zip(replies) {
            // The session may have stopped waiting.
            drop(sender.send(reply));
        }
    }
}
