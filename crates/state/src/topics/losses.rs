//! Holes in a topic, where an operator has given up segments of which no copy was left.

use super::{Operation, Outcome, Place, Refusal, Segment, State};

/// Marks the id of a shelf in a list of lost files, in which a segment goes by its offsets.
const SHELF: u64 = 1 << 63;

impl State {
    /// Returns the operation that gives up these segments and shelves.
    pub fn loss_of(&self, lost: Vec<Segment>) -> Operation {
        let mut lost: Vec<_> = lost
            .into_iter()
            .map(|file| match file.id() {
                id if self.is_shelf(id) => (SHELF | id, 0),
                _ => (file.start.offset, file.end.offset),
            })
            .collect();
        lost.sort_unstable();
        Operation::loss(lost)
    }

    /// Gives up kept items, and returns their offsets. A group that has yet to pass one in the log
    /// misses it there.
    fn lose_kept(&mut self, handles: Vec<u64>, is_in_log: bool) -> Vec<u64> {
        let mut offsets = Vec::new();
        for group in self.groups.values_mut() {
            let is_lost = |handle: &u64| handles.binary_search(handle).is_ok();
            let is_passed = |handle: &u64| !is_in_log || *handle < group.next.offset;
            let waiting = handles.iter().filter(|handle| is_passed(handle));
            let waiting = waiting.filter(|handle| {
                self.kept
                    .get(**handle)
                    .is_some_and(|item| item.due().is_some())
            });
            let arrived = (group.reach().due..).map_while(|number| self.line.get(number));
            let arrived =
                arrived.filter(|arrival| is_lost(&arrival.handle) && is_passed(&arrival.handle));
            let missed = waiting.count() + arrived.count();
            let held: Vec<_> = group
                .handles()
                .filter(|pair| is_lost(&pair.1))
                .map(|pair| pair.0)
                .collect();
            offsets.extend(&held);
            group.miss(missed as u64);
            group.give_up(held);
            group.finished.retain(|handle| !is_lost(handle));
        }
        for handle in handles {
            offsets.extend((handle < self.end.offset).then_some(handle));
            self.forget(handle);
        }
        offsets
    }

    pub(super) fn accept_loss(&mut self, lost: &[(u64, u64)]) -> Outcome {
        let mut runs: Vec<(u64, u64)> = Vec::new();
        // Match both offsets, because a segment that has grown since has items that no keeper was
        // asked about.
        let is_lost = |segment: &Segment| {
            lost.binary_search(&(segment.start.offset, segment.end.offset))
                .is_ok()
        };
        for segment in self
            .segments
            .iter()
            .copied()
            .filter(is_lost)
            .collect::<Vec<_>>()
        {
            let (first, next) = (segment.start.offset, segment.end.offset);
            self.is_open &= segment.end != self.end;
            self.lose_kept(
                self.kept
                    .range(first..next)
                    .map(|item| item.handle)
                    .collect(),
                true,
            );
            for group in self.groups.values_mut() {
                group.skip(first, segment.end, 0);
            }
            runs.push((first, next));
        }
        self.segments.retain(|segment| !is_lost(segment));
        for (id, _) in lost.iter().filter(|file| file.0 >= SHELF) {
            let shelf = self.shelves.all.get(&(id - SHELF)).into_iter();
            let handles = shelf
                .flat_map(|shelf| self.on_shelf(shelf))
                .map(|item| item.handle);
            let offsets = self.lose_kept(handles.collect(), false);
            runs.extend(offsets.into_iter().map(|offset| (offset, offset + 1)));
        }
        runs.sort_unstable();
        runs.dedup();
        self.forget_items(|offset| {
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
            .map(|segment| segment.start)
            .chain([self.end]);
        let pairs = self.segments.iter().zip(following);
        pairs.filter_map(|(segment, next)| (segment.end != next).then_some(next.offset))
    }

    /// Moves a consumer group over a hole that it has reached.
    pub(super) fn pass_hole(&mut self, name: &str) -> Result<(), Refusal> {
        let next = self.group(name)?.next.offset;
        if let Err(Refusal::Gap { first, .. }) = self.locate(next) {
            self.group(name)?.skip(next, Place::at(first), 0);
        }
        Ok(())
    }

    /// Fails once for the items that a consumer group has missed.
    pub(super) fn report_gap(&mut self, name: &str) -> Result<(), Refusal> {
        self.pass_hole(name)?;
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
