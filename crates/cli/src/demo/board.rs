//! [`Board`]: the demo's statistics, computed from periodic samples of the nodes.

use {crate::io::units, core::time::Duration, std::collections::VecDeque};

const WINDOW: Duration = Duration::from_secs(1);
const HISTORY: usize = 240;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Part {
    #[default]
    None,
    Member,
    Leader,
    Killed,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct GroupSample {
    /// The number of sensor readings that the group has counted, summed over all members.
    pub(crate) counted: u64,
    /// The node index of the current leader.
    pub(crate) leader: Option<usize>,
    /// The node index of the killed leader.
    pub(crate) killed: Option<usize>,
    /// The time from killing the leader to the next commit.
    pub(crate) takeover: Option<Duration>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct MapSample {
    pub(crate) writes: u64,
    pub(crate) readers: usize,
    /// The number of writes by which the slowest reader lags.
    pub(crate) behind: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NodeSample {
    pub(crate) part: Part,
    /// For each node index, whether that node is in this node's catalog.
    pub(crate) knows: Vec<bool>,
    /// Items sent (by the producer) or received, since the start.
    pub(crate) items: u64,
    /// The total encoded size of the items sent or received.
    pub(crate) bytes: u64,
    /// For a consumer, the round-trip time to the producer. For the producer, the round-trip
    /// time to its slowest consumer.
    pub(crate) rtt: Option<Duration>,
    /// Whether all readings so far arrived intact and in order.
    pub(crate) clean: bool,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sample {
    /// The time since the demo started.
    pub(crate) at: Duration,
    /// One sample per node. The first is the producer's.
    pub(crate) nodes: Vec<NodeSample>,
    /// The group's state, or `None` if there are too few nodes for a group.
    pub(crate) group: Option<GroupSample>,
    pub(crate) map: MapSample,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Row {
    pub(crate) name: String,
    pub(crate) sample: NodeSample,
    pub(crate) items_per_second: f64,
    pub(crate) bytes_per_second: f64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Board {
    /// How long the producer streams readings.
    pub(crate) length: Duration,
    /// The time since the demo started.
    pub(crate) elapsed: Duration,
    /// One row per node. The first is the producer's.
    pub(crate) rows: Vec<Row>,
    /// Recent delivery rates in items per second, summed over all consumers, oldest first.
    pub(crate) curve: VecDeque<u64>,
    pub(crate) group: Option<GroupSample>,
    pub(crate) map: MapSample,
    /// What has happened to the servers so far, oldest first.
    pub(crate) repair: Vec<String>,
    past: VecDeque<Sample>,
}

impl Board {
    pub(crate) fn new(length: Duration, names: Vec<String>) -> Self {
        let rows = names
            .into_iter()
            .map(|name| Row {
                name,
                ..Row::default()
            })
            .collect();
        Self {
            length,
            rows,
            ..Self::default()
        }
    }

    /// Updates the board from a sample, which must have one node per row.
    pub(crate) fn update(&mut self, sample: Sample) {
        assert_eq!(sample.nodes.len(), self.rows.len(), "one sample a node");
        // Drop old samples, but keep the newest one that is at least `WINDOW` old. Rates are
        // computed relative to that sample.
        while self
            .past
            .get(1)
            .is_some_and(|second| second.at + WINDOW <= sample.at)
        {
            self.past.pop_front();
        }
        let base = self.past.front();
        let seconds = base.map_or(0.0, |base| {
            (sample.at.saturating_sub(base.at)).as_secs_f64()
        });
        for (index, (row, node)) in self.rows.iter_mut().zip(&sample.nodes).enumerate() {
            let rate = |now: u64, was: u64| {
                if seconds > 0.0 {
                    now.saturating_sub(was) as f64 / seconds
                } else {
                    0.0
                }
            };
            let was = base.map_or((0, 0), |base| {
                (base.nodes[index].items, base.nodes[index].bytes)
            });
            row.items_per_second = rate(node.items, was.0);
            row.bytes_per_second = rate(node.bytes, was.1);
            row.sample = node.clone();
        }
        self.elapsed = sample.at;
        self.group.clone_from(&sample.group);
        self.map = sample.map;
        self.past.push_back(sample);
        self.curve.push_back(self.arriving().0 as u64);
        if self.curve.len() > HISTORY {
            self.curve.pop_front();
        }
    }

    /// Returns the items and bytes delivered per second, summed over all consumers.
    pub(crate) fn arriving(&self) -> (f64, f64) {
        self.consumers().fold((0.0, 0.0), |(items, bytes), row| {
            (items + row.items_per_second, bytes + row.bytes_per_second)
        })
    }

    /// Returns the number of discovered peers summed over all nodes, and the value of that sum
    /// once every node knows every other.
    pub(crate) fn acquaintance(&self) -> (usize, usize) {
        let known = self
            .rows
            .iter()
            .enumerate()
            .map(|(index, row)| row.known(index))
            .sum();
        (known, self.rows.len() * self.rows.len().saturating_sub(1))
    }

    pub(crate) fn consumers(&self) -> impl Iterator<Item = &Row> {
        self.rows.iter().skip(1)
    }

    pub(crate) fn group_line(&self) -> Option<String> {
        let group = self.group.as_ref()?;
        let name = |node: usize| self.rows[node].name.as_str();
        let leader = group.leader.map_or_else(
            || "no leader".to_owned(),
            |leader| format!("{} leads", name(leader)),
        );
        let killed = match (group.killed, group.takeover) {
            (None, _) => String::new(),
            (Some(killed), None) => format!(", {} was killed", name(killed)),
            (Some(killed), Some(took)) => {
                let took = units::duration(took);
                format!(", {} was killed, {took} to the next count", name(killed))
            }
        };
        let counted = units::count(group.counted);
        Some(format!("counted {counted}, {leader}{killed}"))
    }

    pub(crate) fn map_line(&self) -> String {
        let MapSample {
            writes,
            readers,
            behind,
        } = self.map;
        let writes = units::count(writes);
        format!("{writes} writes, read on {readers} nodes, the last of them {behind} behind")
    }

    pub(crate) fn line(&self) -> String {
        let (known, pairs) = self.acquaintance();
        let (items, bytes) = self.arriving();
        let sent = self.rows.first().map_or(0, |row| row.sample.items);
        let received: u64 = self.consumers().map(|row| row.sample.items).sum();
        let slowest = self.consumers().filter_map(|row| row.sample.rtt).max();
        let rtt = slowest.map_or_else(|| "-".to_owned(), units::duration);
        let order = if self.consumers().all(|row| row.sample.clean) {
            "in order"
        } else {
            "FAULTY"
        };
        let group = self
            .group_line()
            .map_or_default(|group| format!("  {group}"));
        format!(
            "{:>5.1}s  {known}/{pairs} acquainted  sent {}  delivered {} ({} items/s, {}/s)  \
             rtt {rtt}  {order}{group}",
            self.elapsed.as_secs_f64(),
            units::count(sent),
            units::count(received),
            units::scaled(items),
            units::bytes(bytes),
        )
    }
}

impl Row {
    /// Returns how many peers this row's node has discovered. `index` is the node's own index.
    pub(crate) fn known(&self, index: usize) -> usize {
        let others = self
            .sample
            .knows
            .iter()
            .enumerate()
            .filter(|(other, _)| *other != index);
        others.filter(|(_, knows)| **knows).count()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Builds a board from `samples` samples, taken 250 ms apart at 1,000 items per second.
    pub(crate) fn board(nodes: usize, samples: u64) -> Board {
        let names = (0..nodes).map(|index| format!("node{index}")).collect();
        let mut board = Board::new(Duration::from_secs(10), names);
        for step in 0..samples {
            let node = |index: usize| NodeSample {
                part: match index {
                    1 => Part::Killed,
                    2 => Part::Leader,
                    3 => Part::Member,
                    _ => Part::None,
                },
                knows: (0..nodes).map(|other| other != 2 || index == 2).collect(),
                items: step * 250,
                bytes: step * 10_000,
                rtt: (index > 0).then_some(Duration::from_micros(85)),
                clean: true,
            };
            board.update(Sample {
                at: Duration::from_millis(step * 250),
                nodes: (0..nodes).map(node).collect(),
                group: (nodes > 3).then_some(GroupSample {
                    counted: step * 750,
                    leader: Some(2),
                    killed: Some(1),
                    takeover: Some(Duration::from_millis(850)),
                }),
                map: MapSample {
                    writes: step * 12,
                    readers: nodes - 1,
                    behind: 1,
                },
            });
        }
        board
    }

    #[test]
    fn rates_cover_the_last_second() {
        let board = board(5, 41);
        assert!(
            (board.arriving().0 - 4_000.0).abs() < 1e-6,
            "{:?}",
            board.arriving()
        );
        assert!((board.rows[0].bytes_per_second - 40_000.0).abs() < 1e-6);
        assert_eq!(board.acquaintance(), (16, 20));
        assert!(board.past.len() <= 6, "only a window of the past is kept");
        assert_eq!(
            board.line(),
            " 10.0s  16/20 acquainted  sent 10,000  delivered 40,000 (4.00 K items/s, 160.0 kB/s)  \
             rtt 85 µs  in order  counted 30,000, node2 leads, node1 was killed, 850 ms to the \
             next count"
        );
    }

    #[test]
    fn a_stall_brings_the_rate_to_zero_within_the_window() {
        let mut board = board(2, 9);
        let mut still = board.past.back().cloned().expect("samples");
        for _ in 0..5 {
            still.at += Duration::from_millis(250);
            board.update(still.clone());
        }
        assert!(board.arriving().0.abs() < 1e-6);
    }

    #[test]
    fn the_curve_is_bounded() {
        assert_eq!(board(2, 1_000).curve.len(), HISTORY);
    }
}
