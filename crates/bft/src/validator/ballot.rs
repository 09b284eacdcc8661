//! [`Ballot`]: this validator's vote for a list of validators, until a final block contains it.

use {
    crate::{
        replica::membership::Membership,
        roster::{InvalidValidators, Validators},
        status::Halt,
    },
    mosaik::PeerId,
    tokio::sync::oneshot,
};

/// Why a vote for other validators does not count.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum VoteError {
    /// The list cannot be a group's validators.
    #[error(transparent)]
    Invalid(#[from] InvalidValidators),
    /// Only the current validators can vote.
    #[error("this node is not one of the group's validators")]
    NotValidator,
    /// Another list was elected first, or this node has cast another vote meanwhile.
    #[error("another vote came first; look at the group's status, and vote again if necessary")]
    Overtaken,
    /// The replica has stopped. The vote may count.
    #[error(transparent)]
    Halted(#[from] Halt),
}

impl VoteError {
    /// Returns whether the vote was counted, or `None` if that is unknown.
    ///
    /// After `Some(false)`, it is safe to try again. An overtaken vote may have counted before the
    /// other one.
    pub const fn has_run(&self) -> Option<bool> {
        match self {
            Self::Overtaken | Self::Halted(..) => None,
            Self::Invalid(..) | Self::NotValidator => Some(false),
        }
    }
}

#[derive(Debug)]
pub(crate) struct Ballot {
    next: Validators,
    /// See [`Membership::ballot`]. `None` until the replica has the group's state.
    number: Option<u64>,
    answer: oneshot::Sender<Result<(), VoteError>>,
}

impl Ballot {
    pub(crate) fn new(next: Validators) -> (Self, oneshot::Receiver<Result<(), VoteError>>) {
        let (answer, answered) = oneshot::channel();
        let number = None;
        (
            Self {
                next,
                number,
                answer,
            },
            answered,
        )
    }

    /// Returns the vote for this validator's next block.
    pub(super) fn vote(&self) -> Option<(u64, Validators)> {
        Some((self.number?, self.next.clone()))
    }

    pub(crate) fn end(self, result: Result<(), VoteError>) {
        // The program may have stopped waiting.
        let _ = self.answer.send(result);
    }

    /// Returns the ballot unless it has ended.
    pub(super) fn review(mut self, own: &PeerId, membership: &Membership) -> Option<Self> {
        let current = &membership.epoch.roster.validators;
        if membership.epoch.key.is_none() {
            return Some(self);
        }
        let is_over = *self.number.get_or_insert(membership.ballot) != membership.ballot;
        let result = if membership.votes.get(own) == Some(&self.next)
            || membership.elected() == Some(&self.next)
            || is_over && membership.elected().is_none() && *current == self.next
        {
            Ok(())
        } else if is_over {
            Err(VoteError::Overtaken)
        } else if !current.contains(own) {
            Err(VoteError::NotValidator)
        } else {
            return (!self.answer.is_closed()).then_some(self);
        };
        self.end(result);
        None
    }
}
