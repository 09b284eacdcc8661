//! [`SplitMix`]: random numbers for faults and for the conformance tests.

use mosaik_primitives::prng::Prng;

/// The `SplitMix64` generator (Steele, Lea, Flood: "Fast Splittable Pseudorandom Number
/// Generators", 2014). The same seed gives the same numbers on every machine and in every version.
#[derive(Clone, Debug)]
pub struct SplitMix(Prng);

impl SplitMix {
    /// A generator that starts at `seed`.
    pub const fn new(seed: u64) -> Self {
        Self(Prng::new(seed))
    }

    /// The next 64 bits.
    pub const fn next(&mut self) -> u64 {
        self.0.next()
    }

    /// A number below `bound`, which must not be 0.
    pub const fn below(&mut self, bound: u64) -> u64 {
        assert!(bound > 0, "bound must be positive");
        self.next() % bound
    }

    /// True with a probability of `permille` in 1,000.
    pub const fn chance(&mut self, permille: u32) -> bool {
        // Draw a number even if `permille` is 0, so that its value does not shift later draws.
        self.below(1_000) < permille as u64
    }
}
