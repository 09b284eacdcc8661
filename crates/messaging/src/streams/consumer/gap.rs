//! [`Gap`]: lost items, at which a consumer stops.

use {core::fmt, mosaik_peers::util::PeerId};

/// Items of a lossless producer that a consumer will never receive. See
/// [`Consumer::take_gap`](super::Consumer::take_gap).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gap {
    /// The producer. If several have lost items at the same place, this is the first of them.
    pub producer: PeerId,
    /// The number of lost items of all those producers. `None` if it is unknown, and may be zero.
    pub missed: Option<u64>,
}

impl Gap {
    /// Combines two gaps that have no item between them.
    pub(super) fn and(self, next: Self) -> Self {
        let counts = self.missed.zip(next.missed);
        let missed = counts.map(|(first, second)| first.saturating_add(second));
        Self { missed, ..self }
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let producer = self.producer.fmt_short();
        match self.missed {
            Some(count) => write!(f, "the consumer has missed {count} items of {producer}"),
            None => write!(f, "the consumer may have missed items of {producer}"),
        }
    }
}

impl core::error::Error for Gap {}

/// The gaps at which a consumer stops. Every gap is also an event.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum StopAt {
    #[default]
    Lossless,
    Any,
    Nothing,
}
