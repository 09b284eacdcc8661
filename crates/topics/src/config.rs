//! The settings of a topic, and where reading starts.

use {
    super::state::{self, Rules, Settings},
    core::time::Duration,
    mosaik_peers::{tickets::TicketValidator, util::inspection::millis},
    serde::{Deserialize, Serialize},
    std::time::SystemTime,
};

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

/// What retention does with items that a consumer group has not acknowledged, or that wait for the
/// topic's first group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum WhenFull {
    /// Keeps them, and publishers get [`Error::Full`](super::Error::Full) when the topic has
    /// reached its size. The limit on age removes them only if the topic has no consumer group.
    #[default]
    Refuse,
    /// Removes them like other items. The group gets [`Error::Gap`](super::Error::Gap).
    DropOldest,
}

/// A topic's retention and access rules. Neither is part of its id.
///
/// The first publisher or worker that states a limit sets it, and the one that creates the topic
/// sets the access rules. After that, only [`Topic::configure`](super::Topic::configure) changes
/// them.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct Config(pub(super) Settings);

impl Config {
    /// Sets the topic's size, at which [`WhenFull`] applies, from 1 KiB to 1 TiB. Each item
    /// counts with its key, its headers and 31 more bytes. Default: 1 GiB.
    pub const fn with_max_bytes(mut self, max: u64) -> Self {
        self.0.max_bytes = Some(max);
        self
    }

    /// Sets the age at which items are removed, at least 1 s. Default: `None`, for no limit.
    pub fn with_max_age(mut self, max: impl Into<Option<Duration>>) -> Self {
        self.0.max_age_ms = Some(max.into().map_or(u64::MAX, millis));
        self
    }

    /// Sets whether the limits spare unacknowledged items. Default: [`WhenFull::Refuse`], which
    /// does.
    pub const fn when_full(mut self, policy: WhenFull) -> Self {
        self.0.when_full = Some(match policy {
            WhenFull::Refuse => state::WhenFull::Refuse,
            WhenFull::DropOldest => state::WhenFull::DropOldest,
        });
        self
    }

    fn rules(&mut self) -> &mut Rules {
        self.0.rules.get_or_insert_default()
    }

    /// Requires a ticket for every use of the topic. The servers
    /// need the same validator.
    pub fn require_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.rules().publishers.insert(validator.signature());
        self.require_reader_ticket(validator)
    }

    /// Requires a ticket for publishing, and for managing the topic.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "all builders take their validators by value"
    )]
    pub fn require_publisher_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.rules().publishers.insert(validator.signature());
        self
    }

    /// Requires a ticket for reading and working, and for managing the topic.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "all builders take their validators by value"
    )]
    pub fn require_reader_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.rules().readers.insert(validator.signature());
        self
    }

    /// Requires a ticket for working in consumer groups, and for managing the topic. Without such a
    /// rule, every reader can acknowledge any group's items.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "all builders take their validators by value"
    )]
    pub fn require_worker_ticket(mut self, validator: impl TicketValidator) -> Self {
        self.rules()
            .readers
            .insert(Rules::for_workers(&validator.signature()));
        self
    }

    /// States that the topic requires no tickets, so that `configure` removes its access rules.
    pub fn without_tickets(mut self) -> Self {
        self.0.rules = Some(Rules::default());
        self
    }
}
