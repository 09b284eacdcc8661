//! [`Selector`]: applies the criteria of one subscription to one item after another.

use {super::criteria::Criteria, mosaik_primitives::Datum};

/// Decides which items are sent to one subscription.
///
/// A subscriber that asks for history gets the items that it would have received had it subscribed
/// earlier. The producer runs its retained items through the selector, oldest first, sends the last
/// [`Criteria::history`] selected ones, and then uses the same selector for new items.
#[derive(Clone, Debug)]
pub struct Selector {
    criteria: Criteria,
    /// A counter modulo `Sampling::of` that decides which of the matching items are sampled.
    phase: u64,
}

impl Selector {
    /// Creates a selector for a new subscription.
    pub const fn new(criteria: Criteria) -> Self {
        Self { criteria, phase: 0 }
    }

    /// Returns the criteria of the subscription.
    pub const fn criteria(&self) -> &Criteria {
        &self.criteria
    }

    /// Returns whether to send `item`, which must be the next item of the stream.
    pub fn wants<D: Datum>(&mut self, item: &D) -> bool {
        self.criteria.matches(item) && self.keeps()
    }

    /// Advances the sampling pattern and returns whether to send the next matching item.
    ///
    /// Use this if the result of [`Criteria::matches`] is already known, for example from another
    /// subscription with equal criteria.
    pub fn keeps(&mut self) -> bool {
        let sampling = self.criteria.sampling();
        let (keep, of) = (u64::from(sampling.keep), u64::from(sampling.of.max(1)));
        // Send `keep` out of every `of` items, evenly spaced. Adding `keep` modulo `of` wraps
        // around `keep` times in `of` steps, and `phase < keep` holds exactly after each wrap.
        let kept = self.phase < keep;
        self.phase = (self.phase + keep) % of;
        kept
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(keep: u32, of: u32, items: u32) -> Vec<u32> {
        let mut selector = Selector::new(Criteria::default().sample(keep, of));
        (0..items).filter(|item| selector.wants(item)).collect()
    }

    #[test]
    fn a_sample_is_even_and_begins_with_the_first_item() {
        assert_eq!(sample(1, 1, 4), [0, 1, 2, 3]);
        assert!(sample(0, 3, 9).is_empty());
        assert_eq!(sample(1, 4, 12), [0, 4, 8]);
        assert_eq!(sample(2, 5, 10), [0, 3, 5, 8]);
        for (keep, of) in [(3, 7), (7, 7), (1, 1000), (999, 1000)] {
            assert_eq!(
                sample(keep, of, of * 5).len() as u32,
                keep * 5,
                "{keep} of {of}"
            );
        }
    }

    #[test]
    fn only_matching_items_count_for_the_sample() {
        let criteria = Criteria::field("").ge(100).one_in(2);
        let mut selector = Selector::new(criteria);
        let sent: Vec<u32> = [1, 100, 2, 3, 101, 102, 4, 103]
            .into_iter()
            .filter(|item| selector.wants(item))
            .collect();
        assert_eq!(sent, [100, 102]);
    }
}
