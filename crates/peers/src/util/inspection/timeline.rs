//! [`Timeline`]: roughly when each command of a group was accepted.
//!
//! A job stores the index of its command but no time, so each node keeps this record beside the
//! replicated state. Older commands are merged into longer spans, so a few hundred spans cover
//! decades.

use super::unix_millis;

/// A span is no longer than this, or than its age divided by [`PRECISION`].
const SPAN_MS: u64 = 1_000;
const PRECISION: u64 = 16;
const SPANS_PER_MERGE: usize = 64;

/// Consecutive commands. Times are in milliseconds since the Unix epoch.
#[derive(Debug)]
struct Span {
    last_index: u64,
    from: u64,
    to: u64,
}

#[derive(Debug)]
pub struct Timeline {
    created: u64,
    /// The index of the first command that was noted. Earlier ones came in a snapshot.
    first_index: u64,
    spans: Vec<Span>,
}

impl Default for Timeline {
    fn default() -> Self {
        Self {
            created: unix_millis(),
            first_index: u64::MAX,
            spans: Vec::new(),
        }
    }
}

impl Timeline {
    /// Notes the next command, and when its leader accepted it.
    pub fn note(&mut self, index: u64, at: u64) {
        if let Some(last) = self.spans.last_mut()
            && at.saturating_sub(last.from) < SPAN_MS
        {
            (last.last_index, last.to) = (index, at);
            return;
        }
        if self.spans.len().is_multiple_of(SPANS_PER_MERGE) {
            self.spans.dedup_by(|later, earlier| {
                let length = later.to.saturating_sub(earlier.from);
                let is_short = length <= at.saturating_sub(later.to) / PRECISION;
                if is_short {
                    (earlier.last_index, earlier.to) = (later.last_index, later.to);
                }
                is_short
            });
        }
        self.first_index = self.first_index.min(index);
        self.spans.push(Span {
            last_index: index,
            from: at,
            to: at,
        });
    }

    /// Returns a lower bound on the age of a command.
    pub fn age_ms(&self, index: u64) -> u64 {
        unix_millis().saturating_sub(self.accepted_by(index))
    }

    fn accepted_by(&self, index: u64) -> u64 {
        let position = self.spans.partition_point(|span| span.last_index < index);
        match self.spans.get(position) {
            Some(span) if index >= self.first_index => span.to,
            Some(span) => span.from.min(self.created),
            None => self.created,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ages_are_close_lower_bounds_and_memory_stays_small() {
        const LAST: u64 = 500_000;
        let (mut timeline, time) = (Timeline::default(), |index| index * 300);
        for index in 10..=LAST {
            timeline.note(index, time(index));
        }
        assert!(timeline.spans.len() < 400, "{}", timeline.spans.len());
        for index in (10..=LAST).step_by(97) {
            let error = timeline.accepted_by(index) - time(index);
            assert!(
                error <= SPAN_MS.max(time(LAST - index) / PRECISION),
                "{index}"
            );
        }
        assert_eq!(timeline.accepted_by(3), time(10));
    }
}
