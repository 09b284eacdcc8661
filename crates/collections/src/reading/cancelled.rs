//! [`ParkedSearches`]: where a handle parks the searches for a job whose calls were cancelled.

use {
    crate::{Token, state::Policy},
    core::{any::Any, time::Duration},
    mosaik_peers::transport::tasks::CLEANUP_TIMEOUT,
    parking_lot::Mutex,
    std::sync::Weak,
    tokio::sync::watch,
};

/// The arguments that two calls must share for one to use the other's claim.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Terms {
    pub(crate) lease: Duration,
    pub(crate) policy: Policy,
    pub(crate) token: Option<Token>,
}

/// The searches of the cancelled calls of a handle and its clones.
#[derive(Default)]
pub(crate) struct ParkedSearches {
    /// Each is a `claims::search::Parked`, which its task owns.
    pub(crate) parked: Mutex<Vec<(Terms, Weak<dyn Any + Send + Sync>)>>,
    /// The task of each parked search holds a receiver.
    pub(crate) tasks: watch::Sender<()>,
}

impl ParkedSearches {
    /// Waits until every search has been resumed or undone, for up to [`CLEANUP_TIMEOUT`].
    pub(crate) async fn settled(&self) {
        let settled = tokio::time::timeout(CLEANUP_TIMEOUT, self.tasks.closed());
        if settled.await.is_err() {
            warn!("leaving before a cancelled claim was released; its lease will expire");
        }
    }
}
