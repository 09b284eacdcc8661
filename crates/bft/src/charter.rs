//! [`Charter`]: what defines a group.

use {
    crate::limits::{CHECKPOINT_BLOCKS, VALIDATORS},
    mosaik::{Digest, GroupId, PeerId, UniqueId},
    std::sync::Arc,
};

/// A group's name, validators and state machine. Every validator, observer and client needs the
/// same charter, because its hash is the group's id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Charter {
    name: Arc<str>,
    validators: Arc<[PeerId]>,
    signature: UniqueId,
    checkpoint_blocks: u64,
    id: GroupId,
}

/// Why a list of validators cannot form a group.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CharterError {
    /// The list has fewer than 4 or more than 16 validators.
    #[error("a Byzantine group needs 4 to 16 validators, but {0} were given")]
    Count(usize),
    /// The list names this validator more than once.
    #[error("validator {0} is listed twice")]
    Duplicate(PeerId),
}

impl Charter {
    /// Returns the charter of a group whose state machine has this
    /// [`signature`](mosaik::groups::StateMachine::signature). The order of the validators does not
    /// matter.
    pub fn new(
        name: &str,
        validators: impl IntoIterator<Item = PeerId>,
        signature: UniqueId,
    ) -> Result<Self, CharterError> {
        let mut validators: Vec<_> = validators.into_iter().collect();
        validators.sort_by_key(|id| *id.as_bytes());
        if let Some(pair) = validators.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(CharterError::Duplicate(pair[0]));
        }
        if !VALIDATORS.contains(&validators.len()) {
            return Err(CharterError::Count(validators.len()));
        }
        let unnamed = Self {
            name: name.into(),
            validators: validators.into(),
            signature,
            checkpoint_blocks: 0,
            id: Digest::zero(),
        };
        Ok(unnamed.with_checkpoint_blocks(CHECKPOINT_BLOCKS))
    }

    /// Lets tests and the demo reach a checkpoint quickly.
    #[doc(hidden)]
    #[must_use]
    pub fn with_checkpoint_blocks(mut self, blocks: u64) -> Self {
        self.checkpoint_blocks = blocks.max(1);
        let mut hasher = blake3::Hasher::new();
        hasher.update(b"mosaik-bft/charter");
        hasher.update(Digest::hash(self.name.as_bytes()).as_bytes());
        hasher.update(self.signature.as_bytes());
        hasher.update(&self.checkpoint_blocks.to_be_bytes());
        for validator in &*self.validators {
            hasher.update(validator.as_bytes());
        }
        self.id = Digest::from_hasher(&hasher);
        self
    }

    /// Returns the group's id.
    pub const fn id(&self) -> GroupId {
        self.id
    }

    /// Returns the group's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the validators, sorted by id.
    pub fn validators(&self) -> &[PeerId] {
        &self.validators
    }

    /// Returns f, the number of faulty validators that the group tolerates.
    pub fn max_faulty(&self) -> usize {
        (self.size() - 1) / 3
    }

    pub(crate) fn size(&self) -> usize {
        self.validators.len()
    }

    pub(crate) fn quorum(&self) -> usize {
        self.size() - self.max_faulty()
    }

    pub(crate) fn index_of(&self, peer: &PeerId) -> Option<usize> {
        self.validators.iter().position(|one| one == peer)
    }

    pub(crate) const fn signature(&self) -> UniqueId {
        self.signature
    }

    pub(crate) const fn checkpoint_blocks(&self) -> u64 {
        self.checkpoint_blocks
    }
}
