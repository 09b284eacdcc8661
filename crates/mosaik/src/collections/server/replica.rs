//! [`Replica`]: a server's copy of a collection of any kind.

use {
    super::namesakes::Summary,
    crate::{
        collections::{
            Error,
            replicated::{
                Replicated,
                duties::{Finding, error},
            },
            state::{
                State,
                succession::{Phase, Seal, Transition},
            },
        },
        util::GroupId,
    },
    core::sync::atomic::Ordering,
    futures::future::BoxFuture,
    mosaik_primitives::Digest,
};

type Done = BoxFuture<'static, Result<(), Error<()>>>;

pub(super) trait Replica: Send + Sync {
    fn summary(&self) -> Summary;

    /// Returns the size of the keys and values. Blocks.
    fn bytes(&self) -> u64;

    fn set_superseded(&self, is_superseded: bool);

    fn is_leader(&self) -> bool;

    /// Waits for all acknowledged writes.
    fn refresh(&self) -> Done;

    fn set_full(&self, is_full: bool) -> Done;

    /// Seals a collection whose successor is open already, unless it has had other transitions meanwhile.
    fn seal_stray(&self, after: u64, successor: GroupId) -> Done;

    /// Raises or withdraws the error of this kind.
    fn show(&self, kind: &str, finding: Option<Finding>);
}

impl<S: State> Replica for Replicated<S> {
    fn summary(&self) -> Summary {
        Summary::of(*self.id(), &self.store.read())
    }

    fn bytes(&self) -> u64 {
        self.store.frozen().bytes() as u64
    }

    fn set_superseded(&self, is_superseded: bool) {
        if self
            .store
            .is_superseded
            .swap(is_superseded, Ordering::Relaxed)
            != is_superseded
        {
            self.store.standing.send_replace(());
        }
    }

    fn is_leader(&self) -> bool {
        self.group.is_leader()
    }

    fn refresh(&self) -> Done {
        Box::pin(self.gate.barrier())
    }

    fn set_full(&self, is_full: bool) -> Done {
        Box::pin(self.transition(Transition::Full(is_full)))
    }

    fn seal_stray(&self, after: u64, successor: GroupId) -> Done {
        let seal = Seal {
            id: Digest::random(),
            successor,
            phase: Phase::Stray,
        };
        Box::pin(self.transition(Transition::Seal { after, seal }))
    }

    fn show(&self, kind: &str, finding: Option<Finding>) {
        match finding {
            Some(finding) => self
                .group
                .shared()
                .raise(error(&self.group.config().subject(), finding)),
            None => self.group.shared().withdraw(kind),
        }
    }
}
