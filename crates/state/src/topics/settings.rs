//! A topic's retention and access rules, as they are stored.

use {
    super::Refusal,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

const MAX_VALIDATORS: usize = 16;

/// The stored form of `mosaik::topics::WhenFull`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WhenFull {
    Refuse,
    DropOldest,
}

/// The signatures of the validators that each kind of client must satisfy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rules {
    pub publishers: BTreeSet<Digest>,
    /// Includes the [marked](Self::for_workers) rules for workers, since the format has no room for
    /// another field.
    pub readers: BTreeSet<Digest>,
}

impl Rules {
    pub fn all(&self) -> impl Iterator<Item = &Digest> {
        self.publishers.union(&self.readers)
    }

    /// Returns whether a program's `declared` rules match these. It may omit the rule for workers,
    /// so that it keeps running when the topic gets one.
    pub fn agree_with(&self, declared: &Self) -> bool {
        self == declared
            || self.publishers == declared.publishers
                && self.readers_and_workers().0 == declared.readers
    }
}

/// The settings that have been stated. The others have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub max_bytes: Option<u64>,
    /// `u64::MAX` states that there is no limit.
    pub max_age_ms: Option<u64>,
    pub when_full: Option<WhenFull>,
    pub rules: Option<Rules>,
}

impl Settings {
    pub fn max_bytes(&self) -> u64 {
        self.max_bytes.unwrap_or(1 << 30)
    }

    pub fn max_age_ms(&self) -> u64 {
        self.max_age_ms.unwrap_or(u64::MAX)
    }

    pub fn drops_oldest(&self) -> bool {
        self.when_full == Some(WhenFull::DropOldest)
    }

    pub fn is_protected(&self) -> bool {
        self.rules.iter().flat_map(Rules::all).next().is_some()
    }

    /// Takes the settings that `self` does not state from `other`.
    pub fn or(&self, other: &Self) -> Self {
        Self {
            max_bytes: self.max_bytes.or(other.max_bytes),
            max_age_ms: self.max_age_ms.or(other.max_age_ms),
            when_full: self.when_full.or(other.when_full),
            rules: self.rules.as_ref().or(other.rules.as_ref()).cloned(),
        }
    }

    pub fn validate(&self) -> Result<(), Refusal> {
        if !(1 << 10..=1 << 40).contains(&self.max_bytes()) {
            Err(Refusal::invalid(
                "a topic's max_bytes must be between 1 KiB and 1 TiB",
            ))
        } else if self.max_age_ms() < 1_000 {
            Err(Refusal::invalid("a topic's max_age must be at least 1 s"))
        } else if self.rules.iter().flat_map(Rules::all).count() > MAX_VALIDATORS {
            Err(Refusal::Invalid(format!(
                "a topic has at most {MAX_VALIDATORS} validators"
            )))
        } else {
            Ok(())
        }
    }
}
