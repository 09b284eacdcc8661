//! [`Random`]: the choices of a run.

use {
    core::{ops::Range, time::Duration},
    mosaik_primitives::prng::Prng,
};

/// A generator whose numbers follow from the run's seed. It is not suitable for secrets.
#[derive(Debug)]
pub struct Random(Prng);

impl Random {
    pub(super) const fn new(seed: u64) -> Self {
        Self(Prng::new(seed))
    }

    /// Returns 64 random bits, which can also seed another generator.
    pub const fn bits(&mut self) -> u64 {
        self.0.next()
    }

    /// Returns a number below `bound`. Panics if that is zero.
    pub const fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "the bound must be positive");
        self.bits() % bound
    }

    /// Returns `true` with this probability, which is from 0 to 1.
    pub fn chance(&mut self, probability: f64) -> bool {
        self.0.unit() < probability
    }

    /// Returns one of `items`. Panics if there are none.
    pub const fn pick<'a, T>(&mut self, items: &'a [T]) -> &'a T {
        &items[self.index(items.len())]
    }

    pub(super) const fn index(&mut self, len: usize) -> usize {
        self.0.below(len)
    }

    pub(super) const fn micros(&mut self, range: Range<u64>) -> Duration {
        Duration::from_micros(range.start + self.below(range.end - range.start))
    }

    pub(super) const fn millis(&mut self, range: Range<u64>) -> Duration {
        self.micros(range.start * 1_000..range.end * 1_000)
    }
}
