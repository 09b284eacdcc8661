//! [`Functions`]: the functions of one node.

use {
    super::{
        caller::KeyRoutes,
        config::Config,
        handler::{
            BuilderError, CallQuota, Serving, Shutdown,
            description::{self, DESCRIBE},
            server,
        },
        metrics::Meter,
        requirements::{INQUIRY, Variants},
    },
    core::time::Duration,
    mosaik_peers::{
        credentials::{Owner, guest::Guest},
        discovery::Discovery,
        peer::PeerInfo,
        transport::links::{Links, Protocol},
        util::{
            FunctionId, PeerId, impl_debug,
            inspection::{
                Cause,
                report::{Report, Subject},
            },
            label,
        },
    },
    parking_lot::RwLock,
    std::{collections::HashMap, sync::Arc},
    tokio::time::timeout,
};

/// How long running calls may continue once the network closes. It leaves time for the rest of the
/// shutdown within the 5 s for which dropping a network blocks.
const CLOSE_GRACE: Duration = Duration::from_secs(3);
/// How long a closing network waits for callers to receive their answers.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// A node that has had calls closes its links only after no call has arrived for this long. A call
/// that is in transit when the link closes gets no refusal, so its caller could not safely retry
/// it.
const QUIET_PERIOD: Duration = Duration::from_millis(100);

/// Creates the handlers and callers of one node. Cheap to clone.
#[derive(Clone)]
pub struct Functions(pub(super) Arc<Inner>, Option<Arc<Guest>>);

pub(super) struct Inner {
    pub(super) links: Links,
    pub(super) discovery: Discovery,
    pub(super) config: Config,
    pub(super) quota: CallQuota,
    pub(super) key_routes: KeyRoutes,
    pub(super) meter: Meter,
    pub(super) shutdown: Shutdown,
    handlers: RwLock<HashMap<FunctionId, Arc<Serving>>>,
}

impl_debug! { Functions { .. } }

#[doc(hidden)]
impl Functions {
    pub fn start(links: &Links, discovery: &Discovery, config: Config) -> Self {
        let functions = Self(
            Arc::new(Inner {
                links: links.clone(),
                discovery: discovery.clone(),
                config,
                quota: CallQuota::new(links.limits()),
                key_routes: KeyRoutes::default(),
                meter: Meter::new(&[label("network", links.network_id())]),
                shutdown: Shutdown::default(),
                handlers: RwLock::default(),
            }),
            None,
        );
        links.serve_for(
            &functions.0,
            Protocol::Function,
            |inner, incoming| async move {
                let functions = Self(inner, None);
                if incoming.resource == INQUIRY {
                    server::answer_inquiry(functions, incoming).await;
                } else if incoming.resource == DESCRIBE {
                    description::answer(functions, incoming).await;
                } else {
                    server::answer(functions, incoming).await;
                }
            },
        );
        functions
    }

    pub fn owner(&self) -> Owner<'_> {
        Owner {
            guest: self.guest().map(|guest| &*guest.entry),
            ..self.0.discovery.owner()
        }
    }

    /// Returns a handle whose callers act for `guest`.
    #[must_use]
    pub fn acting_for(&self, guest: Guest) -> Self {
        Self(Arc::clone(&self.0), Some(Arc::new(guest)))
    }

    pub fn guest(&self) -> Option<&Guest> {
        self.1.as_deref()
    }

    /// Returns the id under which handlers know this handle's callers.
    pub fn caller_id(&self) -> PeerId {
        self.guest()
            .map_or_else(|| self.0.links.local_id(), |guest| *guest.entry.id())
    }

    /// Resolves when the network begins to close, and waits for running calls.
    pub async fn closing(&self) {
        self.0.shutdown.begun.cancelled().await;
    }

    /// Resolves when the network has closed.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + 'static + use<> {
        let tasks = self.0.links.tasks().clone();
        async move { tasks.cancelled().await }
    }

    /// Returns a peer's entry in the catalog, or this node's latest entry with a round-trip time of
    /// zero.
    pub(super) fn entry(&self, peer: &PeerId) -> Option<PeerInfo> {
        self.0.discovery.measured_entry(peer)
    }

    pub(super) fn serving(&self, id: &FunctionId) -> Option<Arc<Serving>> {
        self.0.handlers.read().get(id).cloned()
    }

    /// Describes this node's handlers of the function whose id without validators is `base_id`.
    pub(super) fn variants(&self, base_id: &FunctionId) -> Variants {
        let handlers = self.0.handlers.read();
        let same = handlers.values().filter(|one| one.base_id == *base_id);
        Variants::new(same.map(|one| (one.id, one.requirements.clone())))
    }

    /// Adds the handlers to a report. Callers report through the node's probes.
    pub fn report(&self, report: &mut Report) {
        let handlers = self.0.handlers.read();
        report
            .handlers
            .extend(handlers.values().map(|one| one.report()));
    }

    /// Records that a handler or caller of the function `subject` has refused `peer`.
    pub(super) fn refused(&self, subject: &Subject, peer: &PeerId, cause: Cause, reason: &str) {
        let probes = self.0.links.probes();
        probes.refused(peer, ("function", subject), cause, reason);
    }

    /// Registers and advertises a handler.
    pub(super) fn offer(&self, serving: &Arc<Serving>) -> Result<(), BuilderError> {
        let mut handlers = self.0.handlers.write();
        self.0.meter.handlers.increment(1.0);
        if self.0.shutdown.has_begun() {
            return Ok(());
        }
        if handlers.contains_key(&serving.id) {
            self.0.meter.handlers.decrement(1.0);
            return Err(BuilderError::AlreadyExists);
        }
        handlers.insert(serving.id, Arc::clone(serving));
        // Hold the lock while advertising, so that discovery sees concurrent registrations and
        // removals in the order in which they happened.
        let id = serving.id;
        self.0
            .discovery
            .update_local(|entry| entry.add_functions(id));
        drop(handlers);
        Ok(())
    }

    /// Unregisters a handler and stops advertising it. Running calls continue.
    pub(super) fn withdraw(&self, serving: &Arc<Serving>) {
        let mut handlers = self.0.handlers.write();
        let id = serving.id;
        serving.shutdown.begin();
        let is_served = handlers.get(&id);
        if is_served.is_some_and(|served| Arc::ptr_eq(served, serving)) {
            handlers.remove(&id);
            self.0
                .discovery
                .update_local(|entry| entry.remove_functions(id));
        }
    }

    /// Stops accepting calls, lets the running ones finish, and cancels those that take too long.
    pub async fn close(&self) {
        let shutdown = &self.0.shutdown;
        let withdrawn = {
            let mut handlers = self.0.handlers.write();
            shutdown.begin();
            std::mem::take(&mut *handlers)
        };
        let ids: Vec<FunctionId> = withdrawn.into_keys().collect();
        self.0
            .discovery
            .update_local(|entry| entry.remove_functions(ids));
        if timeout(CLOSE_GRACE, shutdown.answered()).await.is_err() {
            warn!(
                calls = shutdown.unanswered(),
                "the network is closing, and cancels calls that have not finished within \
                 {CLOSE_GRACE:?}; `Handler::drain` can wait longer"
            );
        }
        shutdown.end();
    }

    /// Waits for callers to receive their answers after [`Functions::close`], with a timeout.
    pub async fn delivered(&self) {
        let shutdown = &self.0.shutdown;
        let delivered = async {
            shutdown.delivered().await;
            while shutdown.take_was_called() {
                tokio::time::sleep(QUIET_PERIOD).await;
                shutdown.delivered().await;
            }
        };
        if timeout(DELIVERY_TIMEOUT, delivered).await.is_err() {
            warn!("some callers did not confirm their answers before the network closed");
        }
    }

    /// Returns the number of calls that are running, or whose answer is still being sent.
    pub fn unanswered(&self) -> usize {
        self.0.shutdown.unanswered()
    }
}
