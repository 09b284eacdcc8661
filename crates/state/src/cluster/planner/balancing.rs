//! The moves that no fault requires: to the required tags, to different locations, and towards equal loads.
//!
//! Each move improves the first of these that it changes, so the moves come to an end.

use {
    super::layout::{Item, Layout, Server},
    crate::collections::planted::planted,
};

/// How many units, and how many bytes, may be on their way to one server.
const MAX_ARRIVING: (u32, u64) = (32, 256 << 20);

/// By what percentage of a server's share two servers may differ, beyond the size of the unit that would
/// move. Once moves have begun, they continue to the lower figure.
#[derive(Clone, Copy)]
pub(super) enum Tolerance {
    Moving = 5,
    Resting = 25,
}

impl Tolerance {
    fn of(self, share: u64) -> u64 {
        if planted("no-tolerance") {
            return 0;
        }
        share / 100 * self as u64 + share % 100 * self as u64 / 100
    }
}

const fn is_busy(server: &Server<'_>) -> bool {
    server.arriving.0 >= MAX_ARRIVING.0 || server.arriving.1 >= MAX_ARRIVING.1
}

/// A holder, and the server that takes its place.
type Swap = Option<(usize, usize)>;

impl Layout<'_> {
    /// Takes the swap that `find` proposes for each of these items, unless the item or the target is busy.
    /// Returns whether there was any to propose.
    fn improve(
        &mut self,
        items: impl Iterator<Item = usize>,
        find: impl Fn(&Self, &Item<'_>) -> Swap,
    ) -> bool {
        let mut is_due = false;
        for at in items {
            let item = &self.items[at];
            if let Some((from, to)) = item.is_settled.then(|| find(self, item)).flatten() {
                is_due = true;
                if !is_busy(&self.servers[to]) {
                    self.swap(at, Some(from), Some(to));
                }
            }
        }
        is_due
    }

    /// Returns the target with the least `load` that is no nearer to the other holders than `from`.
    fn lightest(
        &self,
        item: &Item<'_>,
        from: usize,
        load: impl Fn(&Server<'_>) -> u64,
    ) -> Option<usize> {
        let crowding = self.crowding(item, Some(from), from);
        let targets = self.targets(item, true);
        let targets = targets.filter(|(at, _)| self.crowding(item, Some(from), *at) <= crowding);
        targets
            .min_by_key(|(_, server)| load(server))
            .map(|(at, _)| at)
    }

    /// Returns the first swap that `is_better`, from the most loaded holder on.
    fn relieve(
        &self,
        item: &Item<'_>,
        load: impl Fn(&Server<'_>) -> u64,
        is_better: impl Fn(&Server<'_>, &Server<'_>) -> bool,
    ) -> Swap {
        let mut holders = item.holders.clone();
        holders.sort_by_key(|at| core::cmp::Reverse(load(&self.servers[*at])));
        holders.into_iter().find_map(|from| {
            let to = self.lightest(item, from, &load)?;
            is_better(&self.servers[from], &self.servers[to]).then_some((from, to))
        })
    }

    fn to_tags(&self, item: &Item<'_>) -> Swap {
        let mut holders = item.holders.iter().copied();
        let from = holders.find(|at| !self.servers[*at].has_tags(item))?;
        Some((from, self.successor(item, Some(from), false)?))
    }

    fn to_locations(&self, item: &Item<'_>) -> Swap {
        let mut holders = item.holders.clone();
        holders.sort_by_key(|at| core::cmp::Reverse(self.servers[*at].bytes));
        holders.into_iter().find_map(|from| {
            let crowding = |at| self.crowding(item, Some(from), at);
            let mut targets = self.targets(item, true);
            targets.find(|(at, _)| crowding(*at) < crowding(from))?;
            Some((from, self.successor(item, Some(from), true)?))
        })
    }

    /// Makes the most important kind of moves that is due, and returns its reason. There may be no
    /// move yet, if the targets are busy.
    pub(super) fn balance(&mut self, tolerance: Tolerance) -> Option<&'static str> {
        let (all, share) = (0..self.items.len(), self.share());
        if self.improve(all.clone(), Self::to_tags) {
            return Some("they require a tag");
        }
        let first = self.servers.first()?.location;
        if self.servers.iter().any(|server| server.location != first)
            && self.improve(all.clone(), Self::to_locations)
        {
            return Some("their copies share a location");
        }
        let by_bytes = |layout: &Self, item: &Item<'_>| {
            let gap = item.bytes.saturating_add(tolerance.of(share).max(1));
            let is_better =
                |from: &Server<'_>, to: &Server<'_>| from.bytes.saturating_sub(to.bytes) >= gap;
            (!item.is_small(share))
                .then(|| layout.relieve(item, |server| server.bytes, is_better))?
        };
        if self.improve(all.clone(), by_bytes) {
            return Some("the servers hold unequal amounts of data");
        }
        let gaps = [0, 1].map(|class| {
            let total: u32 = self.servers.iter().map(|server| server.counts[class]).sum();
            2 + tolerance.of(u64::from(total) / self.sound().count().max(1) as u64)
        });
        let by_count = |layout: &Self, item: &Item<'_>| {
            let class = usize::from(item.is_machine);
            let count = |server: &Server<'_>| u64::from(server.counts[class]);
            layout.relieve(item, count, |from, to| {
                count(from) >= count(to) + gaps[class]
                    && (item.is_small(share) || to.bytes.saturating_add(item.bytes) <= from.bytes)
            })
        };
        self.improve(all.rev(), by_count)
            .then_some("the servers hold unequal numbers of groups")
    }
}
