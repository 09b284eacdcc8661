//! [`Replica`]: a server's copy of a collection of any kind.

use {
    crate::{
        collections::{
            Error,
            replicated::{
                Replicated,
                duties::{Finding, error},
            },
            state::{
                State,
                succession::{Phase, Seal, Succession, Transition},
            },
        },
        util::GroupId,
    },
    futures::future::BoxFuture,
    mosaik_primitives::Digest,
};

type Done = BoxFuture<'static, Result<(), Error<()>>>;

pub(super) trait Replica: Send + Sync {
    fn entries(&self) -> usize;

    fn applied(&self) -> u64;

    /// Returns the size of the keys and values. Blocks.
    fn bytes(&self) -> u64;

    fn succession(&self) -> Succession;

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
    fn entries(&self) -> usize {
        self.len()
    }

    fn applied(&self) -> u64 {
        self.version().as_u64()
    }

    fn bytes(&self) -> u64 {
        self.store
            .frozen()
            .items()
            .map(|item| item.bytes().len() as u64)
            .sum()
    }

    fn succession(&self) -> Succession {
        self.store.read().succession.clone()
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
