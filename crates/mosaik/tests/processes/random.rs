//! Random, overlapping faults of every kind. `cargo xtask faults` runs this test for longer.
//!
//! Each round uses a new group, which bounds the size of the history. The seed determines the
//! faults and their times, but not how the processes react.

use {
    super::{
        process::{Cluster, PROGRESS_OPS},
        shapes::Shape,
    },
    core::time::Duration,
    mosaik_primitives::prng::Prng,
    std::{
        collections::{BTreeMap, BTreeSet},
        time::{Instant, SystemTime, UNIX_EPOCH},
    },
};

/// Environment variables that set the duration and the seed.
const MINUTES: &str = "MOSAIK_FAULTS_MINUTES";
const SEED: &str = "MOSAIK_FAULTS_SEED";

const MEMBERS: usize = 5;
const ROUND_DURATION: Duration = Duration::from_mins(2);
const DEFAULT_DURATION: Duration = Duration::from_secs(15);
/// A partition duration that exceeds a connection's idle timeout.
const LONG_PARTITION: Duration = Duration::from_secs(35);
/// After this many faults, all are repaired and the group must recover.
const FAULTS_PER_CHECK: u32 = 12;
const MAX_CONCURRENT_FAULTS: usize = 3;

// Guarantees: G1
#[test]
fn random_faults_lose_no_acknowledged_write_and_the_group_recovers() {
    let setting = |name| std::env::var(name).ok();
    let minutes = setting(MINUTES).map(|text| text.parse::<f64>().expect("a number of minutes"));
    let seed = setting(SEED).map_or_else(
        || {
            let since = SystemTime::now().duration_since(UNIX_EPOCH);
            since.expect("after 1970").as_nanos() as u64
        },
        |text| text.parse().expect("a seed"),
    );
    println!("faults from seed {seed} ({SEED}={seed} repeats them)");
    let whole = minutes.map_or(DEFAULT_DURATION, |minutes| {
        Duration::from_secs_f64(minutes * 60.0)
    });
    let deadline = Instant::now() + whole;
    let mut counts = BTreeMap::new();
    let mut totals = [0; 3];
    for round in seed.. {
        let left = deadline.saturating_duration_since(Instant::now());
        if left.is_zero() {
            break;
        }
        let compacts = round % 2 == 0;
        println!("round {}, logs are cut: {compacts}", round - seed);
        let results = Injector::run(
            Prng::new(Prng::new(round).next()),
            compacts,
            left.min(ROUND_DURATION),
            &mut counts,
        );
        for (total, result) in totals.iter_mut().zip(results) {
            *total += result;
        }
    }
    let faults: Vec<_> = counts
        .iter()
        .map(|(what, count)| format!("{what} {count}"))
        .collect();
    let [asked, told, held] = totals;
    println!("faults: {}", faults.join(", "));
    println!("{asked} operations asked, {told} answered, {held} commands held; seed {seed}");
}

/// The action that ends a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Repair {
    Spawn(usize),
    Resume(usize),
    Heal,
    Plug(usize),
}

impl Repair {
    const fn member(self) -> Option<usize> {
        match self {
            Self::Spawn(member) | Self::Resume(member) | Self::Plug(member) => Some(member),
            Self::Heal => None,
        }
    }
}

/// Injects faults into a cluster and schedules their repair.
struct Injector<'a> {
    cluster: Cluster,
    random: Prng,
    repairs: Vec<(Instant, Repair)>,
    counts: &'a mut BTreeMap<&'static str, u32>,
}

impl<'a> Injector<'a> {
    /// Injects faults into a new group, and returns the statistics from [`Cluster::conclude`].
    fn run(
        random: Prng,
        compacts: bool,
        duration: Duration,
        counts: &'a mut BTreeMap<&'static str, u32>,
    ) -> [usize; 3] {
        let kept = || Cluster::routed(MEMBERS, true);
        let cluster = if compacts {
            Cluster::compacting(MEMBERS, Cluster::router(MEMBERS))
        } else {
            kept().unwrap_or_else(|| Cluster::start(MEMBERS, true))
        };
        let mut injector = Self {
            cluster,
            random,
            repairs: Vec::new(),
            counts,
        };
        let deadline = Instant::now() + duration;
        let mut faults = 0;
        while Instant::now() < deadline {
            injector.pass(50, 1_500);
            if injector.repairs.len() < MAX_CONCURRENT_FAULTS {
                // The fault must meet operations that are under way.
                injector.cluster.burst(PROGRESS_OPS / 2);
                injector.pass(5, 25);
                injector.inject();
                faults += 1;
            }
            if faults % FAULTS_PER_CHECK == 0 {
                injector.repair_all();
            }
        }
        injector.repair_all();
        *injector.counts.entry("of those set aside").or_default() += injector.cluster.set_aside();
        injector.cluster.conclude()
    }

    fn draw(&mut self, below: u64) -> u64 {
        self.random.next() % below
    }

    fn draw_time(&mut self, least_ms: u64, most_ms: u64) -> Duration {
        Duration::from_millis(least_ms + self.draw(most_ms - least_ms))
    }

    /// Sleeps for a random time, meanwhile undoing each injected fault whose duration has passed.
    fn pass(&mut self, least_ms: u64, most_ms: u64) {
        let until = Instant::now() + self.draw_time(least_ms, most_ms);
        loop {
            let due = self.repairs.iter().map(|(at, _)| *at).min();
            let next = due.map_or(until, |due| due.min(until));
            std::thread::sleep(next.saturating_duration_since(Instant::now()));
            if next == until {
                return;
            }
            let over = |(at, _): &mut (Instant, Repair)| *at <= next;
            for (_, repair) in self.repairs.extract_if(.., over).collect::<Vec<_>>() {
                self.repair(repair);
            }
        }
    }

    fn repair(&mut self, repair: Repair) {
        match repair {
            Repair::Spawn(member) => self.cluster.spawn(member),
            Repair::Resume(member) => self.cluster.pause(member, false),
            Repair::Heal => self.cluster.cut(&BTreeSet::new()),
            Repair::Plug(member) => self.cluster.plug(member, true),
        }
    }

    fn schedule(&mut self, repair: Repair, least_ms: u64, most_ms: u64) {
        let at = Instant::now() + self.draw_time(least_ms, most_ms);
        self.repairs.push((at, repair));
    }

    /// Repairs all faults and waits until every member makes progress.
    fn repair_all(&mut self) {
        for (_, repair) in std::mem::take(&mut self.repairs) {
            self.repair(repair);
        }
        let begun = Instant::now();
        for member in 0..MEMBERS {
            self.cluster.wait_voter(member);
        }
        for member in 0..MEMBERS {
            self.cluster.wait_progress_of(&[member], PROGRESS_OPS / 10);
        }
        println!("  all is well after {:.1?}", begun.elapsed());
    }

    fn count(&mut self, what: &'static str) {
        println!("  {what}");
        *self.counts.entry(what).or_default() += 1;
    }

    /// Picks a random fault and injects it, unless it is impossible in the current state.
    fn inject(&mut self) {
        let member = self.draw(MEMBERS as u64) as usize;
        let struck = |(_, repair): &(Instant, Repair)| repair.member() == Some(member);
        let free = !self.repairs.iter().any(struck);
        let still = self.repairs.is_empty();
        match self.draw(17) {
            0..=3 if free => {
                self.count("killed");
                self.cluster.kill(member);
                self.schedule(Repair::Spawn(member), 0, 4_000);
            }
            4..=5 if free => {
                self.count("paused");
                self.cluster.pause(member, true);
                self.schedule(Repair::Resume(member), 50, 5_000);
            }
            6..=10 if self.cluster.is_routed() => self.divide(),
            11 if free && self.cluster.is_routed() => {
                self.count("unplugged");
                self.cluster.plug(member, false);
                self.schedule(Repair::Plug(member), 50, 5_000);
            }
            12 if free => {
                self.count("left");
                self.cluster.quit(member);
                self.schedule(Repair::Spawn(member), 0, 3_000);
            }
            13 if still => self.destroy_data(member, false),
            16 if still => self.destroy_data(member, true),
            14 if still => {
                self.count("killed all");
                for member in 0..MEMBERS {
                    self.cluster.kill(member);
                    self.schedule(Repair::Spawn(member), 0, 1_500);
                }
            }
            15 if still => {
                self.count("restarted one by one");
                for member in 0..MEMBERS {
                    self.cluster.quit(member);
                    self.cluster.spawn(member);
                    self.cluster.wait_voter(member);
                }
            }
            _ => {}
        }
    }

    fn divide(&mut self) {
        let one = self.draw(MEMBERS as u64) as usize;
        let step = 1 + self.draw(MEMBERS as u64 - 1) as usize;
        let other = (one + step) % MEMBERS;
        let (what, shape) = match self.draw(7) {
            0 => ("one alone", Shape::Alone(one)),
            1 => ("one mute", Shape::Mute(one)),
            2 => ("one deaf", Shape::Deaf(one)),
            3 => ("two apart", Shape::Minority(one, other)),
            4 => ("one way cut", Shape::OneWay(one, other)),
            5 => ("ring", Shape::Ring),
            _ => ("bridge", Shape::Bridge(one)),
        };
        self.count(what);
        self.cluster.cut(&shape.cut(MEMBERS));
        self.repairs.retain(|(_, repair)| *repair != Repair::Heal);
        self.schedule(Repair::Heal, 50, 6_000);
        if self.draw(20) == 0 {
            self.count("for long");
            let at = Instant::now() + LONG_PARTITION;
            self.repairs.retain(|(_, repair)| *repair != Repair::Heal);
            self.repairs.push((at, Repair::Heal));
        }
    }

    /// Wipes or corrupts a member's data, but only while all members are online voters. Otherwise
    /// the last copy of an acknowledged command could be lost.
    fn destroy_data(&mut self, member: usize, damages: bool) {
        let counts = |member| {
            let state = self.cluster.state(member);
            self.cluster.is_running(member) && state.online && state.votes
        };
        if !(0..MEMBERS).all(counts) {
            return;
        }
        self.cluster.kill(member);
        if damages {
            self.count("damaged");
            let places: [u64; 16] = std::array::from_fn(|_| self.random.next());
            self.cluster.damage(member, &places);
        } else {
            self.count("wiped");
            self.cluster.wipe(member);
        }
        self.schedule(Repair::Spawn(member), 0, 3_000);
    }
}
