//! [`Validators`] and [`Roster`]: who orders a group's blocks, and in which epoch.

use {
    crate::limits::VALIDATORS,
    core::ops::Deref,
    mosaik::{Digest, PeerId},
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, sync::Arc},
};

/// 4 to 16 different nodes, sorted by id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<PeerId>", into = "Vec<PeerId>")]
pub(crate) struct Validators(Arc<[PeerId]>);

/// Why a list of nodes cannot be a group's validators.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidValidators {
    /// The list has fewer than 4 or more than 16 validators.
    #[error("a Byzantine group needs 4 to 16 validators, but {0} were given")]
    Count(usize),
    /// The list names this validator more than once.
    #[error("validator {0} is listed twice")]
    Duplicate(PeerId),
}

/// The validators of one epoch. The founders have epoch 0, and each change starts the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Roster {
    pub(crate) epoch: u64,
    pub(crate) validators: Validators,
}

/// Returns f, the number of faulty validators that `count` validators tolerate.
pub(crate) const fn max_faulty(count: usize) -> usize {
    count.saturating_sub(1) / 3
}

impl Validators {
    pub(crate) fn new(ids: impl IntoIterator<Item = PeerId>) -> Result<Self, InvalidValidators> {
        let mut ids: Vec<_> = ids.into_iter().collect();
        ids.sort_by_key(|id| *id.as_bytes());
        if let Some(pair) = ids.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(InvalidValidators::Duplicate(pair[0]));
        }
        if !VALIDATORS.contains(&ids.len()) {
            return Err(InvalidValidators::Count(ids.len()));
        }
        Ok(Self(ids.into()))
    }

    pub(crate) fn max_faulty(&self) -> usize {
        max_faulty(self.len())
    }

    pub(crate) fn quorum(&self) -> usize {
        self.len() - self.max_faulty()
    }

    pub(crate) fn index_of(&self, peer: &PeerId) -> Option<usize> {
        self.iter().position(|one| one == peer)
    }
}

impl Deref for Validators {
    type Target = [PeerId];

    fn deref(&self) -> &[PeerId] {
        &self.0
    }
}

impl TryFrom<Vec<PeerId>> for Validators {
    type Error = InvalidValidators;

    fn try_from(ids: Vec<PeerId>) -> Result<Self, InvalidValidators> {
        Self::new(ids)
    }
}

impl From<Validators> for Vec<PeerId> {
    fn from(validators: Validators) -> Self {
        validators.to_vec()
    }
}

impl Roster {
    /// Returns the hash that every header contains.
    pub(crate) fn digest(&self) -> Digest {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&self.epoch.to_be_bytes());
        for validator in self.validators.iter() {
            hasher.update(validator.as_bytes());
        }
        Digest::from_hasher(&hasher)
    }
}

/// Finds the value that f + 1 validators report, of whom one must be honest.
#[derive(Debug)]
pub(crate) struct Tally<T>(BTreeMap<PeerId, T>);

impl<T: PartialEq> Tally<T> {
    pub(crate) const fn new() -> Self {
        Self(BTreeMap::new())
    }

    /// Replaces a node's report, and returns the value if it is confirmed now. Only the reports of
    /// `validators` count.
    pub(crate) fn report(&mut self, from: PeerId, value: T, validators: &Validators) -> Option<&T> {
        self.0.insert(from, value);
        self.0.retain(|peer, _| validators.contains(peer));
        let value = self.0.get(&from)?;
        let count = self.0.values().filter(|other| *other == value).count();
        (count > validators.max_faulty()).then_some(value)
    }

    pub(crate) fn of(&self, validator: &PeerId) -> Option<&T> {
        self.0.get(validator)
    }
}
