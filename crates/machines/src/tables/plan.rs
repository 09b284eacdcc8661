//! [`Plan`]: which generations should share a layer.
//!
//! The plan depends only on the writes, not on how far the merges have come. Each row is rewritten
//! once for every [`FAN_IN`]-fold growth of its table, and all rows once the replaced ones outweigh
//! the others.

use {
    core::ops::Range,
    serde::{Deserialize, Serialize},
};

const FAN_IN: usize = 8;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Span {
    pub(super) generations: Range<u64>,
    /// Whether the merge must leave no replaced or removed row.
    pub(super) is_thorough: bool,
}

impl Span {
    fn tier(&self) -> u32 {
        (self.generations.end - self.generations.start).ilog(FAN_IN as u64)
    }
}

/// The spans are consecutive, and begin with generation 0.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Plan(pub(super) Vec<Span>);

impl Plan {
    /// Returns the number of the open generation.
    pub(super) fn generation(&self) -> u64 {
        self.0.last().map_or(0, |span| span.generations.end)
    }

    /// Adds a generation, and with `is_thorough` joins it with all others.
    pub(super) fn push(&mut self, is_thorough: bool) {
        let generation = self.generation();
        self.0.push(Span {
            generations: generation..generation + 1,
            is_thorough,
        });
        if is_thorough {
            self.join_from(0);
        }
        while let Some(from) = self.0.len().checked_sub(FAN_IN)
            && self.0[from].tier() <= self.0[self.0.len() - 1].tier()
        {
            self.join_from(from);
        }
    }

    fn join_from(&mut self, from: usize) {
        let generations = self.0[from].generations.start..self.generation();
        let is_thorough = self.0.drain(from..).any(|span| span.is_thorough);
        self.0.push(Span {
            generations,
            is_thorough,
        });
    }
}
