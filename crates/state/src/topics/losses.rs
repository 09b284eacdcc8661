//! Holes in a topic, where an operator has given up segments of which no copy was left.

use super::{Outcome, Place, Refusal, State};

impl State {
    pub(super) fn accept_loss(&mut self, lost: &[(u64, u64)]) -> Outcome {
        let mut runs: Vec<(u64, u64)> = Vec::new();
        self.segments.retain(|segment| {
            // A segment that has grown since has items that no keeper was asked about.
            let offsets = (segment.start.offset, segment.end.offset);
            if lost.binary_search(&offsets).is_err() {
                return true;
            }
            self.is_open &= segment.end != self.end;
            for group in self.groups.values_mut() {
                group.skip(segment.start.offset, segment.end);
            }
            runs.push(offsets);
            false
        });
        self.ids.forget(|offset| {
            let run = runs.get(runs.partition_point(|(_, next)| *next <= offset));
            run.is_some_and(|(first, _)| *first <= offset)
        });
        let counted = runs
            .into_iter()
            .map(|(first, next)| (first, (next - first) as u32));
        Outcome::Published(counted.collect(), None)
    }

    /// Returns the offset after each hole.
    pub fn holes(&self) -> impl Iterator<Item = u64> {
        let following = self
            .segments
            .iter()
            .skip(1)
            .map(|it| it.start)
            .chain([self.end]);
        let pairs = self.segments.iter().zip(following);
        pairs.filter_map(|(segment, next)| (segment.end != next).then_some(next.offset))
    }

    /// Moves a consumer group over a hole that it has reached. Fails once for the items that the group has missed.
    pub(super) fn report_gap(&mut self, name: &str) -> Result<(), Refusal> {
        let next = self.group(name)?.next.offset;
        if let Err(Refusal::Gap { first, .. }) = self.locate(next) {
            self.group(name)?.skip(
                next,
                Place {
                    offset: first,
                    position: 0,
                },
            );
        }
        let group = self.group(name)?;
        let (missed @ 1.., next) = (core::mem::take(&mut group.unreported), group.next.offset)
        else {
            return Ok(());
        };
        let hole = self.holes().take_while(|end| *end <= next).last();
        Err(Refusal::Gap {
            missed,
            first: hole.unwrap_or(self.first().offset),
        })
    }
}
