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
    /// Returns whether there was any to propose. A less important move could otherwise be undone.
    fn improve(
        &mut self,
        items: impl Iterator<Item = usize>,
        find: impl Fn(&Self, &Item<'_>) -> Swap,
    ) -> bool {
        let mut is_due = false;
        for at in items {
            let item = &self.items[at];
            if let Some((from, to)) = item.is_led.then(|| find(self, item)).flatten() {
                is_due = true;
                if item.is_settled && !is_busy(&self.servers[to]) {
                    self.swap(at, Some(from), Some(to));
                }
            }
        }
        is_due
    }

    /// Returns the target with the least `load` that `is_better`, and no nearer to the other holders than
    /// `from`.
    fn lightest(
        &self,
        item: &Item<'_>,
        from: usize,
        load: impl Fn(&Server<'_>) -> u64,
        is_better: impl Fn(&Server<'_>, &Server<'_>) -> bool,
    ) -> Option<usize> {
        let crowding = self.crowding(item, Some(from), from);
        let (mut best, mut least) = (None, load(&self.servers[from]));
        // The load is the cheapest test, and rules out most servers.
        for (at, server) in self.servers.iter().enumerate() {
            if load(server) < least
                && is_better(&self.servers[from], server)
                && self.crowding(item, Some(from), at) <= crowding
                && self.accepts(at, item, true)
            {
                (best, least) = (Some(at), load(server));
            }
        }
        best
    }

    /// Returns the first swap that `is_better`, from the most loaded holder on. Holders with less than
    /// the load `least` are left alone.
    fn relieve(
        &self,
        item: &Item<'_>,
        least: u64,
        load: impl Fn(&Server<'_>) -> u64,
        is_better: impl Fn(&Server<'_>, &Server<'_>) -> bool,
    ) -> Swap {
        let holders = item.holders.iter().copied();
        let mut holders: Vec<_> = holders
            .filter(|at| load(&self.servers[*at]) >= least)
            .collect();
        holders.sort_by_key(|at| core::cmp::Reverse(load(&self.servers[*at])));
        let mut holders = holders.into_iter();
        holders.find_map(|from| Some((from, self.lightest(item, from, &load, &is_better)?)))
    }

    fn least(&self, load: impl Fn(&Server<'_>) -> u64) -> u64 {
        self.sound()
            .map(|(_, server)| load(server))
            .min()
            .unwrap_or(0)
    }

    fn level_bytes(&mut self, tolerance: Tolerance) -> bool {
        let (share, least) = (self.share(), self.least(|server| server.bytes));
        // The keys are hashes, so the units that move have all sizes, and the numbers even out too.
        let mut items: Vec<_> = (0..self.items.len())
            .filter(|at| !self.items[*at].is_small())
            .collect();
        items.sort_by_key(|at| &self.items[*at].key);
        // While a server has more than its share, the others would only pass on what they have received.
        [share, 0].into_iter().any(|floor| {
            self.improve(items.iter().copied(), |layout, item| {
                let gap = item.bytes.saturating_add(tolerance.of(share).max(1));
                let least = least.saturating_add(gap).max(floor);
                layout.relieve(
                    item,
                    least,
                    |server| server.bytes,
                    |from, to| from.bytes.saturating_sub(to.bytes) >= gap,
                )
            })
        })
    }

    fn level_counts(&mut self, tolerance: Tolerance) -> bool {
        let (share, servers) = (self.share(), self.sharers());
        // No two servers in this band differ enough to move bytes back.
        let slack = Tolerance::Moving.of(share) / 2;
        let band = share - slack..=share.saturating_add(slack);
        let limits = [0, 1].map(|class| {
            let count = |server: &Server<'_>| u64::from(server.counts[class]);
            let total: u64 = self.servers.iter().map(count).sum();
            (self.least(count), 2 + tolerance.of(total / servers))
        });
        self.improve((0..self.items.len()).rev(), |layout, item| {
            let class = usize::from(item.is_machine);
            let (least, gap) = limits[class];
            let count = |server: &Server<'_>| u64::from(server.counts[class]);
            layout.relieve(item, least + gap, count, |from, to| {
                let (left, reached) = (
                    from.bytes.saturating_sub(item.weight()),
                    to.bytes.saturating_add(item.weight()),
                );
                count(from) >= count(to) + gap
                    && (item.is_small()
                        || reached <= from.bytes
                        || left >= *band.start() && reached <= *band.end())
            })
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
            let own = crowding(from);
            (0..self.servers.len())
                .find(|at| crowding(*at) < own && self.accepts(*at, item, true))?;
            Some((from, self.successor(item, Some(from), true)?))
        })
    }

    /// Makes the most important kind of moves that is due, and returns its reason. There may be no
    /// move yet, if the targets are busy.
    pub(super) fn balance(&mut self, tolerance: Tolerance) -> Option<&'static str> {
        let all = 0..self.items.len();
        if self.improve(all.clone(), Self::to_tags) {
            return Some("they require a tag");
        }
        let first = self.servers.first()?.location;
        if self.servers.iter().any(|server| server.location != first)
            && self.improve(all, Self::to_locations)
        {
            return Some("their copies share a location");
        }
        if self.level_bytes(tolerance) {
            return Some("the servers hold unequal amounts of data");
        }
        self.level_counts(tolerance)
            .then_some("the servers hold unequal numbers of groups")
    }
}
