//! [`DisplacedWrite`]: the write that is to fail with [`Error::Displaced`].

use {
    super::Replicated,
    crate::{Error, machine::Packed, state::State},
};

/// A write that has taken the node's notice of displaced writes. If its future is dropped unpolled,
/// nobody sees the error. The write then runs like any other that is not awaited, and the next
/// operation gets the notice.
pub(super) struct DisplacedWrite<S: State> {
    replica: Replicated<S>,
    /// The commands that dropping submits. `None` once the error has been returned.
    commands: Option<Vec<Packed>>,
}

impl<S: State> DisplacedWrite<S> {
    pub(super) fn new(replica: &Replicated<S>, commands: Vec<Packed>) -> Self {
        Self {
            replica: replica.clone(),
            commands: Some(commands),
        }
    }

    pub(super) fn into_error(mut self) -> Error<()> {
        self.commands = None;
        Error::Displaced(())
    }
}

impl<S: State> Drop for DisplacedWrite<S> {
    fn drop(&mut self) {
        if let Some(commands) = self.commands.take() {
            self.replica.store.notice.raise();
            drop(self.replica.group.execute_many(commands));
        }
    }
}
