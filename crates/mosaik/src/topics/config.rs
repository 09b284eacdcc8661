//! The settings of a topic, and where reading starts.

use {
    super::Error,
    crate::{tickets::TicketValidator, util::inspection::millis},
    core::time::Duration,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::{collections::BTreeSet, time::SystemTime},
};

const MAX_VALIDATORS: usize = 16;

/// A position in a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// The oldest item that the topic still has.
    First,
    /// The item with this offset. A topic's first item has offset 0.
    Offset(u64),
    /// The oldest remaining item that was accepted at or after this time, by the servers' clocks.
    Time(SystemTime),
    /// The next item that is published.
    Now,
}

/// What retention does with items that a consumer group has not acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum WhenFull {
    /// Keeps them at any age. Publishers get [`Error::Full`] when the topic has reached its size.
    #[default]
    Refuse,
    /// Removes them like other items. The group gets [`Error::Gap`].
    DropOldest,
}

/// The signatures of the validators that each kind of client must satisfy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rules {
    pub(super) publishers: BTreeSet<Digest>,
    pub(super) readers: BTreeSet<Digest>,
}

impl Rules {
    pub(super) fn all(&self) -> impl Iterator<Item = &Digest> {
        self.publishers.union(&self.readers)
    }
}

/// The settings that have been stated. The others have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Settings {
    pub(super) max_bytes: Option<u64>,
    /// `u64::MAX` states that there is no limit.
    pub(super) max_age_ms: Option<u64>,
    pub(super) when_full: Option<WhenFull>,
    pub(super) rules: Option<Rules>,
}

impl Settings {
    pub(super) fn max_bytes(&self) -> u64 {
        self.max_bytes.unwrap_or(1 << 30)
    }

    pub(super) fn max_age_ms(&self) -> u64 {
        self.max_age_ms.unwrap_or(u64::MAX)
    }

    pub(super) fn drops_oldest(&self) -> bool {
        self.when_full == Some(WhenFull::DropOldest)
    }

    pub(super) fn is_protected(&self) -> bool {
        self.rules.iter().flat_map(Rules::all).next().is_some()
    }

    /// Takes the settings that `self` does not state from `other`.
    pub(super) fn or(&self, other: &Self) -> Self {
        Self {
            max_bytes: self.max_bytes.or(other.max_bytes),
            max_age_ms: self.max_age_ms.or(other.max_age_ms),
            when_full: self.when_full.or(other.when_full),
            rules: self.rules.as_ref().or(other.rules.as_ref()).cloned(),
        }
    }

    pub(super) fn validate(&self) -> Result<(), Error> {
        if !(1 << 10..=1 << 40).contains(&self.max_bytes()) {
            Err(Error::invalid(
                "a topic's max_bytes must be between 1 KiB and 1 TiB",
            ))
        } else if self.max_age_ms() < 1_000 {
            Err(Error::invalid("a topic's max_age must be at least 1 s"))
        } else if self.rules.iter().flat_map(Rules::all).count() > MAX_VALIDATORS {
            Err(Error::Invalid(format!(
                "a topic has at most {MAX_VALIDATORS} validators"
            )))
        } else {
            Ok(())
        }
    }
}

/// A topic's retention and access rules. Neither is part of its id.
///
/// The first publisher or worker that states a limit sets it, and the one that creates the topic sets the
/// access rules. After that, only [`Topic::configure`](super::Topic::configure) changes them.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Config(pub(super) Settings);

impl Config {
    /// Sets the size beyond which the oldest items are removed, from 1 KiB to 1 TiB. Each item counts with its
    /// key and 31 more bytes. Default: 1 GiB.
    pub const fn with_max_bytes(mut self, max: u64) -> Self {
        self.0.max_bytes = Some(max);
        self
    }

    /// Sets the age at which items are removed, at least 1 s. Default: `None`, for no limit.
    pub fn with_max_age(mut self, max: impl Into<Option<Duration>>) -> Self {
        self.0.max_age_ms = Some(max.into().map_or(u64::MAX, millis));
        self
    }

    /// Sets whether the limits spare unacknowledged items. Default: [`WhenFull::Refuse`], which does.
    pub const fn when_full(mut self, policy: WhenFull) -> Self {
        self.0.when_full = Some(policy);
        self
    }

    /// Requires a ticket for every use of the topic. The servers
    /// [need the same validator](crate::keepers::Server::with_validator).
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.0
            .rules
            .get_or_insert_default()
            .publishers
            .insert(validator.signature());
        self.require_reader_ticket(validator)
    }

    /// Requires a ticket for publishing, and for managing the topic.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "all builders take their validators by value"
    )]
    pub fn require_publisher_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.0
            .rules
            .get_or_insert_default()
            .publishers
            .insert(validator.signature());
        self
    }

    /// Requires a ticket for reading and working, and for managing the topic.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "all builders take their validators by value"
    )]
    pub fn require_reader_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.0
            .rules
            .get_or_insert_default()
            .readers
            .insert(validator.signature());
        self
    }

    /// States that the topic requires no tickets, so that `configure` removes its access rules.
    pub fn without_tickets(mut self) -> Self {
        self.0.rules = Some(Rules::default());
        self
    }
}
