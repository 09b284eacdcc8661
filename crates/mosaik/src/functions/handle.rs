//! [`Functions`]: the functions of one node.

use {
    super::{
        config::Config,
        handler::{BuilderError, CallQuota, Serving, server},
        metrics::Meter,
    },
    crate::{
        discovery::Discovery,
        transport::links::{Links, Protocol},
        util::FunctionId,
    },
    core::fmt,
    parking_lot::RwLock,
    std::{collections::HashMap, sync::Arc},
};

/// Creates the handlers and callers of one node. Cheap to clone.
#[derive(Clone)]
pub struct Functions(pub(super) Arc<Inner>);

pub(super) struct Inner {
    pub(super) links: Links,
    pub(super) discovery: Discovery,
    pub(super) config: Config,
    pub(super) quota: CallQuota,
    pub(super) meter: Meter,
    handlers: RwLock<Handlers>,
}

#[derive(Default)]
struct Handlers {
    serving: HashMap<FunctionId, Arc<Serving>>,
    /// Set when the network shuts down.
    closed: bool,
}

impl fmt::Debug for Functions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Functions").finish_non_exhaustive()
    }
}

impl Functions {
    pub(crate) fn start(links: &Links, discovery: &Discovery, config: Config) -> Self {
        let functions = Self(Arc::new(Inner {
            links: links.clone(),
            discovery: discovery.clone(),
            config,
            quota: CallQuota::new(links.limits()),
            meter: Meter::new(links.network_id()),
            handlers: RwLock::default(),
        }));
        // `Functions` owns `links`, so a strong reference in this callback would form a cycle.
        let weak = Arc::downgrade(&functions.0);
        links.serve(Protocol::Function, move |incoming| {
            let functions = weak.upgrade().map(Self);
            async move {
                if let Some(functions) = functions {
                    server::answer(functions, incoming).await;
                }
            }
        });
        functions
    }

    pub(super) fn serving(&self, id: &FunctionId) -> Option<Arc<Serving>> {
        self.0.handlers.read().serving.get(id).cloned()
    }

    /// Registers and advertises a handler.
    pub(super) fn offer(&self, serving: &Arc<Serving>) -> Result<(), BuilderError> {
        let mut handlers = self.0.handlers.write();
        self.0.meter.handlers.increment(1.0);
        if handlers.closed {
            serving.end();
            return Ok(());
        }
        if handlers.serving.contains_key(serving.id()) {
            self.0.meter.handlers.decrement(1.0);
            return Err(BuilderError::AlreadyExists);
        }
        handlers.serving.insert(*serving.id(), Arc::clone(serving));
        // Hold the lock while advertising, so that discovery sees concurrent registrations and
        // removals in the order in which they happened.
        let id = *serving.id();
        self.0
            .discovery
            .update_local(|entry| entry.add_functions(id));
        drop(handlers);
        Ok(())
    }

    /// Unregisters a handler and stops advertising it. Running calls continue.
    pub(super) fn withdraw(&self, serving: &Arc<Serving>) {
        let mut handlers = self.0.handlers.write();
        let id = *serving.id();
        let is_served = handlers.serving.get(&id);
        if is_served.is_some_and(|served| Arc::ptr_eq(served, serving)) {
            handlers.serving.remove(&id);
            self.0
                .discovery
                .update_local(|entry| entry.remove_functions(id));
        }
    }

    /// Stops accepting calls and cancels the running ones.
    pub(crate) fn close(&self) {
        let serving = {
            let mut handlers = self.0.handlers.write();
            handlers.closed = true;
            std::mem::take(&mut handlers.serving)
        };
        for serving in serving.values() {
            serving.end();
        }
    }
}
