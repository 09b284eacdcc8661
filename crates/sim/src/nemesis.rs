//! Chooses which faults to inject, and when.
//!
//! Each seed selects a profile: a subset of the fault kinds, and their frequency. Runs with few
//! kinds reach states that runs with all kinds rarely do. A "hunting" profile targets a leader
//! right after it acts, which is when subtle consensus bugs tend to show.
//!
//! The nemesis only proposes faults. The simulation skips any that exceed the group's fault
//! tolerance, such as wiping a majority of the voters.

use crate::{
    network::Weather,
    queue::{MILLI, Nanos},
    rng::Rng,
};

/// Selects the unsynced writes that survive a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsynced {
    /// All unsynced writes are lost.
    Lost,
    /// The unsynced writes survive up to a random point, and the later ones are lost.
    Torn,
    /// All unsynced writes survive.
    Kept,
}

/// The shape of a network partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Division {
    /// The node is isolated from all others.
    One(usize),
    /// The given node, which is the leader if there is one, ends up on the minority side.
    MinorityWith(usize),
    /// The given node ends up on the majority side.
    MajorityWith(usize),
    /// Each node sees two neighbours only.
    Ring,
    /// The node can receive but not send.
    Mute(usize),
    /// The node can send but not receive.
    Deaf(usize),
    /// Messages from the first node to the second are lost.
    OneWay(usize, usize),
    /// Two halves of the network can reach the given node, but not each other.
    Bridge(usize),
}

/// A fault, or the repair of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The network is partitioned.
    Divide(Division),
    /// All paths work again.
    Heal,
    /// The network switches to the given settings for message loss, duplication and delay.
    Weather(Weather),
    /// A node's process ends at once.
    Crash(usize, Unsynced),
    /// A crashed node restarts from the state on its disk.
    Restart(usize),
    /// A node is suspended for the given time.
    Pause(usize, Nanos),
    /// A node loses its disk and starts over as a new member.
    Wipe(usize),
    /// A node's disk is backed up.
    Copy(usize),
    /// A node crashes and its disk is replaced by a backup. The second field is the backup's index,
    /// modulo the number of backups.
    PutBack(usize, usize),
    /// A second process starts with a node's key and a copy of its disk. The second field selects
    /// the current content or a backup, and wraps around if it is out of range.
    Duplicate(usize, usize),
    /// While two processes run with the same key, the given node switches its connection from
    /// one of those processes to the other.
    Mislead(usize),
    /// The duplicate process stops permanently.
    EndDuplicate,
    /// A node's clock starts to run at the given rate, where 1000 is real time.
    Rate(usize, u32),
    /// A node's clock jumps forward.
    Jump(usize, Nanos),
    /// A node takes a snapshot and compacts its log.
    Compact(usize),
    /// A node leaves the group gracefully.
    Leave(usize),
    /// An absent node starts.
    Join(usize),
    /// A node is asked to hand leadership over.
    Transfer(usize),
    /// A node's disk takes this long to sync.
    SlowDisk(usize, Nanos),
    /// A node's disk fails: its group stops, and the process ends.
    DiskError(usize),
}

/// The maximum number of backups per node.
pub const COPIES: usize = 4;

/// The cluster state from which the nemesis chooses its targets.
#[derive(Clone, Debug)]
pub struct View {
    /// Nodes whose process runs.
    pub running: Vec<usize>,
    /// Nodes whose process ended and may start again.
    pub down: Vec<usize>,
    /// Nodes that have never started or have left.
    pub absent: Vec<usize>,
    /// A node that considers itself leader.
    pub leader: Option<usize>,
    /// Whether two processes have the same key.
    pub duplicate: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Divide,
    Weather,
    Crash,
    Pause,
    Wipe,
    PutBack,
    Duplicate,
    Clock,
    Compact,
    Churn,
    Transfer,
    Disk,
}

/// The fault kinds from which each run picks a random subset. `Duplicate` is not listed,
/// because it is enabled with a separate probability.
const KINDS: [Kind; 11] = [
    Kind::Divide,
    Kind::Weather,
    Kind::Crash,
    Kind::Pause,
    Kind::Wipe,
    Kind::PutBack,
    Kind::Clock,
    Kind::Compact,
    Kind::Churn,
    Kind::Transfer,
    Kind::Disk,
];

/// The faults of one run.
#[derive(Clone, Debug)]
pub struct Nemesis {
    rng: Rng,
    kinds: Vec<Kind>,
    /// Whether faults target the leader right after it acts.
    pub hunting: bool,
    mean_gap: Nanos,
    hunt_chance: u32,
    quiet_until: Nanos,
    flapping: Option<(Division, u32)>,
}

impl Nemesis {
    /// Derives the fault profile from `seed`. Odd seeds target the leader.
    pub fn new(seed: u64) -> Self {
        let mut rng = Rng::split(seed, "nemesis");
        let share = rng.between(300, 1000) as u32;
        let mut kinds: Vec<Kind> = KINDS.into_iter().filter(|_| rng.chance(share)).collect();
        if kinds.is_empty() {
            kinds.push(Kind::Crash);
        }
        if Rng::split(seed, "duplicates").chance(400) {
            kinds.push(Kind::Duplicate);
        }
        Self {
            kinds,
            hunting: seed % 2 == 1,
            mean_gap: rng.between(80 * MILLI, 1_500 * MILLI),
            hunt_chance: rng.between(5, 60) as u32,
            quiet_until: 0,
            flapping: None,
            rng,
        }
    }

    /// Returns a one-line description of the fault profile.
    pub fn temper(&self) -> String {
        format!(
            "{} every {:.0} ms on average with {:?}",
            if self.hunting {
                "hunting the leader"
            } else {
                "faults"
            },
            self.mean_gap as f64 / MILLI as f64,
            self.kinds,
        )
    }

    /// Returns the delay until the next scheduled fault.
    pub fn gap(&mut self) -> Nanos {
        if self.flapping.is_some() {
            return self.rng.between(20 * MILLI, 400 * MILLI);
        }
        self.rng.between(self.mean_gap / 4, self.mean_gap * 2)
    }

    /// Chooses the next scheduled fault.
    pub fn strike(&mut self, view: &View) -> Option<Fault> {
        if let Some((division, rounds)) = self.flapping.take() {
            if rounds > 0 {
                self.flapping = Some((division, rounds - 1));
            }
            return Some(if rounds % 2 == 0 {
                Fault::Heal
            } else {
                Fault::Divide(division)
            });
        }
        let kind = *self.rng.pick(&self.kinds)?;
        let victim = match view.leader.filter(|leader| view.running.contains(leader)) {
            Some(leader) if self.hunting && self.rng.chance(600) => leader,
            _ => *self.rng.pick(&view.running).or(view.down.first())?,
        };
        self.fault(kind, victim, view)
    }

    /// Called right after `node` has acted as leader. Occasionally returns a fault aimed at it.
    pub fn provoked(&mut self, now: Nanos, node: usize, view: &View) -> Option<Fault> {
        if !self.hunting || now < self.quiet_until || !self.rng.chance(self.hunt_chance) {
            return None;
        }
        self.quiet_until = now + self.rng.between(self.mean_gap / 4, self.mean_gap * 2);
        let aimed: Vec<Kind> = self
            .kinds
            .iter()
            .copied()
            .filter(|kind| !matches!(kind, Kind::Weather | Kind::Churn))
            .collect();
        let kind = *self.rng.pick(&aimed)?;
        self.fault(kind, node, view)
    }

    fn fault(&mut self, kind: Kind, victim: usize, view: &View) -> Option<Fault> {
        let rng = &mut self.rng;
        // Crashed nodes restart eventually under every profile.
        if !view.down.is_empty() && rng.chance(400) {
            return rng.pick(&view.down).map(|node| Fault::Restart(*node));
        }
        let fault = match kind {
            Kind::Divide if rng.chance(350) => Fault::Heal,
            Kind::Divide => {
                let division = Self::division(rng, victim, view);
                if rng.chance(150) {
                    self.flapping = Some((division, rng.between(2, 8) as u32));
                }
                Fault::Divide(division)
            }
            Kind::Weather if rng.chance(400) => Fault::Weather(Weather::CALM),
            Kind::Weather => Fault::Weather(Weather::bad(rng)),
            Kind::Crash => Fault::Crash(victim, Self::unsynced(rng)),
            Kind::Pause => Fault::Pause(victim, rng.between(50 * MILLI, 4_000 * MILLI)),
            Kind::Wipe => Fault::Wipe(victim),
            Kind::PutBack if rng.chance(600) => Fault::Copy(victim),
            Kind::PutBack => Fault::PutBack(victim, rng.below(COPIES as u64) as usize),
            Kind::Duplicate if !view.duplicate => {
                Fault::Duplicate(victim, rng.below(2 * COPIES as u64) as usize)
            }
            Kind::Duplicate if rng.chance(800) => Fault::Mislead(victim),
            Kind::Duplicate => Fault::EndDuplicate,
            Kind::Clock if rng.chance(500) => {
                Fault::Jump(victim, rng.between(10 * MILLI, 10_000 * MILLI))
            }
            Kind::Clock => Fault::Rate(victim, rng.between(300, 3_000) as u32),
            Kind::Compact => Fault::Compact(victim),
            Kind::Churn => match rng.pick(&view.absent) {
                Some(node) if rng.chance(650) => Fault::Join(*node),
                _ => Fault::Leave(victim),
            },
            Kind::Transfer => Fault::Transfer(victim),
            Kind::Disk if rng.chance(300) => Fault::DiskError(victim),
            Kind::Disk => Fault::SlowDisk(victim, rng.between(MILLI / 10, 300 * MILLI)),
        };
        Some(fault)
    }

    fn unsynced(rng: &mut Rng) -> Unsynced {
        match rng.below(3) {
            0 => Unsynced::Lost,
            1 => Unsynced::Torn,
            _ => Unsynced::Kept,
        }
    }

    fn division(rng: &mut Rng, victim: usize, view: &View) -> Division {
        let other = rng.pick(&view.running).copied().unwrap_or(victim);
        match rng.below(8) {
            0 => Division::One(victim),
            1 => Division::MinorityWith(victim),
            2 => Division::MajorityWith(victim),
            3 => Division::Ring,
            4 => Division::Mute(victim),
            5 => Division::Deaf(victim),
            6 => Division::OneWay(victim, other),
            _ => Division::Bridge(victim),
        }
    }
}

/// Partitions `network`. Only `members` count towards a majority or minority.
pub fn divide(
    network: &mut crate::network::Network,
    division: Division,
    members: &[usize],
    rng: &mut Rng,
) {
    let len = network.len();
    let others = |node: usize| {
        let mut others: Vec<usize> = (0..len).filter(|other| *other != node).collect();
        others.sort_by_key(|other| !members.contains(other));
        others
    };
    network.heal();
    match division {
        Division::One(node) => network.isolate(&[node]),
        Division::MinorityWith(node) | Division::MajorityWith(node) => {
            let majority = members.len() / 2 + 1;
            let minority = members.len().saturating_sub(majority);
            let side_len = match division {
                Division::MinorityWith(_) => minority.max(1),
                _ => majority,
            };
            let mut company: Vec<usize> = others(node)
                .into_iter()
                .filter(|other| members.contains(other))
                .collect();
            rng.shuffle(&mut company);
            company.truncate(side_len - 1);
            company.push(node);
            network.isolate(&company);
        }
        Division::Ring => {
            let mut order: Vec<usize> = (0..len).collect();
            rng.shuffle(&mut order);
            network.ring(&order);
        }
        Division::Mute(node) => others(node)
            .iter()
            .for_each(|o| network.set_cut(node, *o, true)),
        Division::Deaf(node) => others(node)
            .iter()
            .for_each(|o| network.set_cut(*o, node, true)),
        Division::OneWay(from, to) => network.set_cut(from, to, from != to),
        Division::Bridge(node) => {
            let mut halves = others(node);
            rng.shuffle(&mut halves);
            let (left, right) = halves.split_at(halves.len() / 2);
            for one in left {
                for other in right {
                    network.set_cut(*one, *other, true);
                    network.set_cut(*other, *one, true);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::network::Network};

    #[test]
    fn partitions_cut_the_expected_links() {
        let members = [0, 1, 2, 3, 4];
        let reach = |network: &Network, node| {
            (0..5)
                .filter(|other| network.connected(node, *other))
                .count()
        };
        for seed in 0..20 {
            let mut rng = Rng::new(seed);
            let mut network = Network::new(5);
            divide(&mut network, Division::MinorityWith(3), &members, &mut rng);
            assert_eq!(reach(&network, 3), 2);
            divide(&mut network, Division::MajorityWith(3), &members, &mut rng);
            assert_eq!(reach(&network, 3), 3);
            divide(&mut network, Division::Bridge(2), &members, &mut rng);
            assert_eq!((reach(&network, 2), reach(&network, 0)), (5, 3));
            divide(&mut network, Division::Deaf(1), &members, &mut rng);
            assert!(network.passes(1, 0) && !network.passes(0, 1));
        }
    }

    #[test]
    fn every_kind_of_fault_is_drawn_by_some_seed() {
        let mut view = View {
            running: vec![0, 1, 2],
            down: vec![3],
            absent: vec![4],
            leader: Some(0),
            duplicate: false,
        };
        let mut names = std::collections::BTreeSet::new();
        for seed in 0..200 {
            let mut nemesis = Nemesis::new(seed);
            view.duplicate = seed % 3 == 0;
            for _ in 0..50 {
                if let Some(fault) = nemesis.strike(&view) {
                    let text = format!("{fault:?}");
                    names.insert(text.split('(').next().unwrap_or_default().to_owned());
                }
            }
        }
        assert_eq!(names.len(), 20, "{names:?}");
    }
}
