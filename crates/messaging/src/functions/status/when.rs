//! [`When`]: waiting for handlers.

use {
    super::{candidate::CandidatesMap, conditions::HandlerConditions},
    core::future::Future,
    mosaik_peers::discovery::conditions::becomes,
    std::sync::Arc,
    tokio::sync::watch,
};

/// Waits until a caller is online, or has handlers that it can call. Cheap to clone.
///
/// # Cancel safety
/// All these futures are cancel safe.
#[derive(Clone, Debug)]
pub struct When {
    online: watch::Receiver<bool>,
    candidates: watch::Receiver<Arc<CandidatesMap>>,
}

impl When {
    pub(in crate::functions) const fn new(
        online: watch::Receiver<bool>,
        candidates: watch::Receiver<Arc<CandidatesMap>>,
    ) -> Self {
        Self { online, candidates }
    }

    /// Resolves when the condition set with `online_when` is met.
    pub fn online(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        becomes(&self.online, true)
    }

    /// Whether the condition set with `online_when` is met.
    pub fn is_online(&self) -> bool {
        *self.online.borrow()
    }

    /// Resolves when the condition set with `online_when` is not met.
    pub fn offline(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<> {
        becomes(&self.online, false)
    }

    /// Returns a condition that is met while a handler can be called. Its methods add requirements.
    pub fn available(&self) -> HandlerConditions {
        HandlerConditions::new(self.candidates.clone(), 1)
    }

    /// Returns a condition that is met while no handler can be called: the inverse of `available`.
    pub fn unavailable(&self) -> HandlerConditions {
        self.available().unmet()
    }
}
