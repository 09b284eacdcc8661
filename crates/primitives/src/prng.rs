//! [`Prng`]: repeatable randomness for jitter and choices.

use core::time::Duration;

/// A small pseudorandom number generator: `SplitMix64` (Steele, Lea, Flood: "Fast Splittable
/// Pseudorandom Number Generators", OOPSLA 2014). The same seed always gives the same numbers. Not
/// suitable for secrets.
#[derive(Clone, Debug)]
pub struct Prng(u64);

impl Prng {
    /// A generator that starts from `seed`.
    pub const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// The next number.
    pub const fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// A number below `bound`. For bounds up to 2^32, the bias is below one in 2^32.
    ///
    /// # Panics
    /// If `bound` is zero.
    pub const fn below(&mut self, bound: usize) -> usize {
        assert!(bound > 0, "bound must be positive");
        (self.next() % bound as u64) as usize
    }

    /// A number from `0.0` up to, but not including, `1.0`, uniformly distributed.
    pub fn unit(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1u64 << 53) as f64
    }

    /// A duration from zero to `max`, inclusive.
    pub fn upto(&mut self, max: Duration) -> Duration {
        let nanos = u64::try_from(max.as_nanos()).unwrap_or(u64::MAX - 1);
        Duration::from_nanos(self.next() % (nanos + 1))
    }

    /// `duration` multiplied by a random factor between `1 - jitter` and `1 + jitter`. `jitter`
    /// must not exceed 1.
    pub fn jittered(&mut self, duration: Duration, jitter: f64) -> Duration {
        duration.mul_f64(jitter.mul_add(self.unit() * 2.0 - 1.0, 1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn output_matches_the_reference_vector() {
        let mut prng = Prng::new(1_234_567);
        let numbers = [prng.next(), prng.next(), prng.next()];
        let expected = [
            6_457_827_717_110_365_317,
            3_203_168_211_198_807_973,
            9_817_491_932_198_370_423,
        ];
        assert_eq!(numbers, expected);
    }

    #[test]
    fn random_values_stay_within_bounds() {
        let mut prng = Prng::new(7);
        let second = Duration::from_secs(1);
        for _ in 0..1_000 {
            assert!(prng.below(3) < 3);
            assert!((0.0..1.0).contains(&prng.unit()));
            assert!(prng.upto(second) <= second);
            let jittered = prng.jittered(second, 0.25);
            assert!(jittered >= second * 3 / 4 && jittered <= second * 5 / 4);
        }
        assert_eq!(prng.upto(Duration::ZERO), Duration::ZERO);
    }
}
