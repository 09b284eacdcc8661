//! Carries a command's result from the state machine to the call that waits for it.
//!
//! The consensus core reports a proposal's index together with the entries that contain it. The
//! driver pairs the two before the entries are applied, so only results that somebody waits for are
//! kept, and each goes straight to its caller. Results are neither stored nor replicated.

use {
    crate::index::Index,
    core::any::Any,
    mosaik_peers::util::impl_debug,
    parking_lot::Mutex,
    std::{collections::BTreeMap, sync::Arc},
};

/// The commands among some entries whose results are awaited, by index.
pub(crate) type Awaited = BTreeMap<Index, ResultSlot>;

/// The slot for one command's result. Clones share it.
#[doc(hidden)]
#[derive(Clone, Default)]
pub struct ResultSlot(Arc<Mutex<Filled>>);

#[derive(Default)]
pub(crate) enum Filled<R = Box<dyn Any + Send>> {
    /// This member has not applied the command.
    #[default]
    Missed,
    Applied(Option<R>),
}

impl ResultSlot {
    pub(crate) fn set(&self, filled: Filled) {
        *self.0.lock() = filled;
    }

    /// Takes the result, for `mosaik-bft`, which applies commands itself.
    pub fn take_result<R: 'static>(&self) -> Option<R> {
        match self.take() {
            Filled::Applied(result) => result,
            Filled::Missed => None,
        }
    }

    pub(crate) fn take<R: 'static>(&self) -> Filled<R> {
        let Filled::Applied(result) = core::mem::take(&mut *self.0.lock()) else {
            return Filled::Missed;
        };
        Filled::Applied(result.and_then(|result| {
            let typed = result.downcast().ok();
            if typed.is_none() {
                error!("`set_result` was not given the state machine's `QueryResult`");
            }
            typed.map(|result| *result)
        }))
    }
}

impl_debug! { ResultSlot {} }
