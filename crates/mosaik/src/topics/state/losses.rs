//! Holes in a topic, where an operator has given up segments of which no copy was left.

use super::{Error, Outcome, Place, Segment, State};

impl State {
    pub(super) fn accept_loss(&mut self, lost: &[Segment]) -> Outcome {
        let mut runs: Vec<(u64, u64)> = Vec::new();
        self.segments.retain(|segment| {
            // A segment that has grown since has items that no keeper was asked about.
            let found = lost.binary_search_by_key(&segment.id(), Segment::id);
            if !found.is_ok_and(|at| lost[at] == *segment) {
                return true;
            }
            self.is_open &= segment.end != self.end;
            for group in self.groups.values_mut() {
                group.skip(segment.start.offset, segment.end);
            }
            match runs.last_mut() {
                Some((_, next)) if *next == segment.start.offset => *next = segment.end.offset,
                _ => runs.push((segment.start.offset, segment.end.offset)),
            }
            false
        });
        self.ids.forget(|offset| {
            let run = runs.get(runs.partition_point(|(_, next)| *next <= offset));
            run.is_some_and(|(first, _)| *first <= offset)
        });
        Outcome::Lost(runs)
    }

    /// Returns the offset after each hole.
    pub(crate) fn holes(&self) -> impl Iterator<Item = u64> {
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
    pub(super) fn report_gap(&mut self, name: &str) -> Result<(), Error> {
        let next = self.group(name)?.next.offset;
        if let Err(Error::Gap { first, .. }) = self.locate(next) {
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
        Err(Error::Gap {
            missed,
            first: hole.unwrap_or(self.first().offset),
        })
    }
}
