//! [`Refused`]: which of the latest commands had no effect.

use {
    serde::{Deserialize, Serialize},
    std::collections::VecDeque,
};

const MAX_INDICES: usize = 65_536;

/// The log indices of recent commands that had no effect. They are part of the replicated
/// state, so a writer learns the outcome of its command even if it catches up by snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refused {
    indices: VecDeque<u64>,
    /// The outcomes of commands up to and including this log index are no longer known.
    forgotten: u64,
}

impl Refused {
    /// Records a command without effect. Indices must increase.
    pub fn add(&mut self, index: u64) {
        if self.indices.len() == MAX_INDICES {
            self.forgotten = self.indices.pop_front().unwrap_or_default();
        }
        self.indices.push_back(index);
    }

    /// Returns the index of the latest command without effect, or zero.
    pub fn latest(&self) -> u64 {
        self.indices.back().copied().unwrap_or(self.forgotten)
    }

    /// Returns whether the command at `index` had an effect, or `None` if it is too old to tell.
    pub fn had_effect(&self, index: u64) -> Option<bool> {
        (index > self.forgotten).then(|| self.indices.binary_search(&index).is_err())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_bounded_and_evicted_indices_are_unknown() {
        let mut refused = Refused::default();
        let last = MAX_INDICES as u64 * 2 + 20;
        (2..=last).step_by(2).for_each(|index| refused.add(index));
        assert_eq!(refused.indices.len(), MAX_INDICES);
        assert_eq!(refused.had_effect(last), Some(false));
        assert_eq!(refused.had_effect(last - 1), Some(true));
        assert_eq!(refused.had_effect(22), Some(false));
        assert_eq!(refused.had_effect(21), Some(true));
        assert_eq!(refused.had_effect(20), None);
        assert_eq!(refused.had_effect(1), None);
    }
}
