//! The simulated network, which delays, drops, duplicates and reorders messages.
//!
//! Each pair of nodes has two directed paths. Cutting a path drops both new and in-flight messages.
//! A link needs both paths (see [`Network::connected`]), so cutting either one causes the link to
//! be reported as lost after a delay.

use {
    crate::{
        queue::{MILLI, Nanos},
        rng::Rng,
    },
    core::ops::Range,
    std::collections::BTreeMap,
};

/// The loss, duplication and delay on all paths that are not cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Weather {
    /// Messages lost, per mille.
    pub lost: u32,
    /// Messages that arrive twice, per mille.
    pub doubled: u32,
    /// Messages that overtake those sent before them, per mille.
    pub reordered: u32,
    /// The minimum latency.
    pub least_delay: Nanos,
    /// The maximum normal latency.
    pub most_delay: Nanos,
    /// Messages that get an extra delay, per mille.
    pub held_up: u32,
    /// The maximum extra delay.
    pub longest_hold: Nanos,
}

impl Weather {
    /// A quiet local network.
    pub const CALM: Self = Self {
        lost: 0,
        doubled: 0,
        reordered: 0,
        least_delay: MILLI / 2,
        most_delay: 2 * MILLI,
        held_up: 0,
        longest_hold: 0,
    };

    /// Returns randomly degraded conditions.
    pub fn bad(rng: &mut Rng) -> Self {
        let least_delay = rng.between(MILLI / 10, 5 * MILLI);
        Self {
            lost: rng.below(200) as u32,
            doubled: rng.below(150) as u32,
            reordered: rng.below(400) as u32,
            least_delay,
            most_delay: least_delay + rng.between(MILLI, 40 * MILLI),
            held_up: rng.below(100) as u32,
            longest_hold: rng.between(50 * MILLI, 3_000 * MILLI),
        }
    }
}

/// Adds a row and a column of default values to a table of all pairs of nodes.
pub(crate) fn add_node<T: Clone + Default>(table: &mut Vec<Vec<T>>) {
    let len = table.len() + 1;
    table.push(Vec::new());
    for row in table {
        row.resize(len, T::default());
    }
}

/// The directed paths between all nodes.
#[derive(Clone, Debug)]
pub struct Network {
    cut: Vec<Vec<bool>>,
    last_arrival: Vec<Vec<Nanos>>,
    /// The loss, duplication and delay on working paths.
    pub weather: Weather,
    /// How long a large command takes to cross a path, and until when each path is busy with those.
    pub(crate) transfer_time: Nanos,
    busy_until: BTreeMap<(usize, usize), Nanos>,
}

impl Network {
    /// Creates a fully connected network of `len` nodes with [`Weather::CALM`].
    pub fn new(len: usize) -> Self {
        Self {
            cut: vec![vec![false; len]; len],
            last_arrival: vec![vec![0; len]; len],
            weather: Weather::CALM,
            transfer_time: 0,
            busy_until: BTreeMap::new(),
        }
    }

    /// Number of nodes.
    pub(crate) fn len(&self) -> usize {
        self.cut.len()
    }

    /// Adds a node that is connected to all others.
    pub fn grow(&mut self) {
        add_node(&mut self.cut);
        add_node(&mut self.last_arrival);
    }

    /// Cuts or restores the path from one node to another.
    pub fn set_cut(&mut self, from: usize, to: usize, cut: bool) {
        self.cut[from][to] = cut;
    }

    /// Partitions the network, so that nodes are connected only if their values in `sides` match.
    pub fn divide(&mut self, sides: &[usize]) {
        for from in 0..self.len() {
            for to in 0..self.len() {
                self.cut[from][to] = sides[from] != sides[to];
            }
        }
    }

    /// Partitions the network into the nodes of `side` and all others.
    pub fn isolate(&mut self, side: &[usize]) {
        let sides = (0..self.len()).map(|node| usize::from(side.contains(&node)));
        self.divide(&sides.collect::<Vec<_>>());
    }

    /// Arranges the nodes in a ring in the given order, connecting each only to its two neighbours.
    pub fn ring(&mut self, order: &[usize]) {
        let len = order.len();
        for row in &mut self.cut {
            row.fill(true);
        }
        for (position, node) in order.iter().enumerate() {
            let neighbour = order[(position + 1) % len];
            self.cut[*node][neighbour] = false;
            self.cut[neighbour][*node] = false;
            self.cut[*node][*node] = false;
        }
    }

    /// Restores every path.
    pub fn heal(&mut self) {
        for row in &mut self.cut {
            row.fill(false);
        }
    }

    /// Whether messages pass from one node to another.
    pub fn passes(&self, from: usize, to: usize) -> bool {
        !self.cut[from][to]
    }

    /// Whether messages pass both ways.
    pub fn connected(&self, one: usize, other: usize) -> bool {
        self.passes(one, other) && self.passes(other, one)
    }

    /// Queues a message with this many large commands, and returns when its path transfers it.
    pub(crate) fn enqueue(&mut self, now: Nanos, path: (usize, usize), large: u64) -> Range<Nanos> {
        let start = self
            .busy_until
            .get(&path)
            .map_or(now, |until| now.max(*until));
        let end = start + large * self.transfer_time;
        if large > 0 {
            self.busy_until.insert(path, end);
        }
        start..end
    }

    /// Returns the arrival times of a message sent `now`: none if lost, two if duplicated.
    pub fn route(
        &mut self,
        rng: &mut Rng,
        now: Nanos,
        from: usize,
        to: usize,
    ) -> [Option<Nanos>; 2] {
        if !self.passes(from, to) || rng.chance(self.weather.lost) {
            return [None, None];
        }
        let first = self.arrival(rng, now, from, to);
        let second = rng
            .chance(self.weather.doubled)
            .then(|| self.arrival(rng, now, from, to));
        [Some(first), second]
    }

    fn arrival(&mut self, rng: &mut Rng, now: Nanos, from: usize, to: usize) -> Nanos {
        let weather = self.weather;
        let mut at = now + rng.between(weather.least_delay, weather.most_delay);
        if rng.chance(weather.held_up) {
            at += rng.below(weather.longest_hold.max(1));
        } else if !rng.chance(weather.reordered) {
            at = at.max(self.last_arrival[from][to].min(now + weather.most_delay) + 1);
        }
        self.last_arrival[from][to] = self.last_arrival[from][to].max(at);
        at
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cuts_are_directed_and_a_ring_leaves_two_neighbours() {
        let mut network = Network::new(5);
        network.set_cut(0, 1, true);
        assert!(!network.passes(0, 1) && network.passes(1, 0) && !network.connected(0, 1));
        network.ring(&[0, 2, 4, 1, 3]);
        for node in 0..5 {
            let neighbours =
                (0..5).filter(|other| *other != node && network.connected(node, *other));
            assert_eq!(neighbours.count(), 2);
        }
        network.divide(&[0, 0, 1, 1, 1]);
        assert!(network.connected(0, 1) && !network.connected(1, 2) && network.connected(2, 4));
    }

    #[test]
    fn fault_free_link_is_ordered_and_lossless() {
        let mut network = Network::new(2);
        let mut rng = Rng::new(3);
        let arrivals: Vec<_> = (0..100)
            .map(|step| network.route(&mut rng, step * MILLI / 10, 0, 1))
            .map(|[first, second]| (first.unwrap(), second))
            .collect();
        assert!(arrivals.is_sorted_by_key(|(first, _)| *first));
        assert!(arrivals.iter().all(|(_, second)| second.is_none()));
    }
}
