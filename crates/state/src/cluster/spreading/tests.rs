//! Servers decide at the same time, from reports that miss each other's handovers, and disagree
//! about which groups are busy.

use {
    super::{Activity, Report, decide},
    crate::collections::planted::{PLANTED, seeds},
    mosaik_primitives::{Digest, prng::Prng, time::Instant},
    std::collections::{BTreeMap, BTreeSet},
};

const MAX_ROUNDS: usize = 30;

type Verdict<T = ()> = Result<T, &'static str>;

fn ensure(condition: bool, why: &'static str) -> Verdict {
    condition.then_some(()).ok_or(why)
}

struct World {
    servers: BTreeMap<usize, Report>,
    /// The groups that each server takes for idle.
    overlooked: Vec<BTreeSet<Digest>>,
    leaders: BTreeMap<Digest, usize>,
}

impl World {
    fn new(random: &mut Prng) -> Self {
        let (count, locations) = (2 + random.below(11), 1 + random.below(3));
        let (groups, leading) = (random.below(100) as u8, 1 + random.below(count));
        let leaders: BTreeMap<_, _> = (0..groups)
            .map(|number| (Digest::from_bytes([number; 32]), random.below(leading)))
            .collect();
        let some = |random: &mut Prng, percents: [usize; 4]| {
            let percent = percents[random.below(4)];
            let groups = leaders.keys().copied();
            groups
                .filter(|_| random.below(100) < percent)
                .collect::<BTreeSet<_>>()
        };
        let overlooked = (0..count).map(|_| some(random, [0, 0, 10, 30])).collect();
        let servers = (0..count).map(|server| {
            let report = Report {
                nearness: random.below(locations) as u32,
                is_fit: random.below(6) > 0,
                declined: some(random, [0, 0, 20, 100]),
                pinned: some(random, [0, 0, 0, 10]),
                ..Report::default()
            };
            (server, report)
        });
        let mut world = Self {
            servers: servers.collect(),
            overlooked,
            leaders,
        };
        if random.below(2) == 0 {
            world.place(random);
        }
        world
    }

    /// Gives each group up to three holders, as in a spread cluster. The other servers decline it.
    fn place(&mut self, random: &mut Prng) {
        let count = self.servers.len();
        for (group, leader) in &self.leaders {
            let holders = [*leader, random.below(count), random.below(count)];
            for (server, report) in &mut self.servers {
                if !holders.contains(server) {
                    report.declined.insert(*group);
                }
            }
        }
    }

    fn led_by(&self, server: usize) -> Vec<Digest> {
        let led = self.leaders.iter().filter(|(group, leader)| {
            **leader == server && !self.overlooked[server].contains(*group)
        });
        led.map(|(group, _)| *group).collect()
    }

    fn count(&mut self, server: usize) {
        self.servers.get_mut(&server).unwrap().leads = self.led_by(server).len() as u32;
    }

    fn is_pinned(&self, group: &Digest) -> bool {
        self.servers
            .values()
            .any(|report| report.pinned.contains(group))
    }

    /// Lets each server decide once, and returns whether any wanted a handover.
    fn round(&mut self, random: &mut Prng) -> Verdict<bool> {
        let (count, mut has_moved) = (self.servers.len(), false);
        (0..count).for_each(|server| self.count(server));
        let offers: Vec<_> = (0..count).map(|server| self.led_by(server)).collect();
        for (server, offered) in offers.iter().enumerate() {
            self.count(random.below(count));
            let mut others = self.servers.clone();
            let own = others.remove(&server).unwrap();
            for handover in decide(&own, &others, offered) {
                let target = &others[&handover.to];
                ensure(target.is_fit, "an unfit server leads")?;
                ensure(
                    !target.declined.contains(&handover.group),
                    "a reluctant server leads",
                )?;
                ensure(
                    !self.is_pinned(&handover.group),
                    "a program's choice is undone",
                )?;
                has_moved = true;
                if random.below(50) == 0 {
                    break;
                }
                self.leaders.insert(handover.group, handover.to);
            }
        }
        Ok(has_moved)
    }

    fn settle(&mut self, random: &mut Prng) -> Verdict {
        for _ in 0..MAX_ROUNDS {
            if !self.round(random)? {
                return self
                    .servers
                    .keys()
                    .try_for_each(|server| self.check(*server));
            }
        }
        Err("the leaders never rest")
    }

    fn check(&self, server: usize) -> Verdict {
        let own = &self.servers[&server];
        let fit = self
            .servers
            .iter()
            .filter(|(id, report)| report.is_fit || **id == server);
        let fit: Vec<_> = fit.map(|(_, report)| report).collect();
        let equals = || fit.iter().filter(|report| report.nearness == own.nearness);
        let mean = equals().map(|report| report.leads).sum::<u32>() / equals().count() as u32;
        for group in self
            .led_by(server)
            .iter()
            .filter(|group| !self.is_pinned(group))
        {
            for other in fit.iter().filter(|report| !report.declined.contains(group)) {
                ensure(other.nearness <= own.nearness, "a leader stays far away")?;
                let could_help = other.nearness == own.nearness && other.leads + 1 < own.leads;
                ensure(
                    !could_help || 4 * own.leads <= 5 * (mean + 1),
                    "a server leads too much",
                )?;
            }
        }
        Ok(())
    }
}

fn history(seed: u64) -> Verdict {
    let random = &mut Prng::new(seed);
    let mut world = World::new(random);
    world.settle(random)?;
    let copier = random.below(world.servers.len());
    world
        .leaders
        .values_mut()
        .for_each(|leader| *leader = copier);
    world.servers.get_mut(&copier).unwrap().objects = true;
    ensure(!world.round(random)?, "a backup's cut is broken")?;
    world.servers.get_mut(&copier).unwrap().objects = false;
    world.settle(random)
}

#[test]
fn leaders_spread_and_come_to_rest() {
    for seed in seeds() {
        assert_eq!(history(seed), Ok(()), "seed {seed}");
    }
    for fault in [
        "spreads-despite-objection",
        "spreads-to-unfit",
        "spreads-outwards",
        "spreads-without-gain",
        "spreads-pinned",
        "spreads-declined",
        "spreads-anywhere",
    ] {
        PLANTED.set(fault);
        assert!((0..2_000).any(|seed| history(seed).is_err()), "{fault}");
    }
}

#[test]
fn a_steady_load_makes_a_group_busy_at_most_once() {
    let changes = |rate: fn(u64) -> u64| {
        let (mut activity, mut committed) = (Activity::new(0, Instant::ZERO), 0);
        let mut states = vec![false];
        for window in 1..200 {
            committed += 5 * rate(window);
            states.push(activity.observe(committed, Instant::from_millis(5_000 * window)));
        }
        states.dedup();
        states.len() - 1
    };
    assert_eq!(changes(|_| 2), 0, "a trickle");
    assert_eq!(
        changes(|window| u64::from(window == 9) * 9_999),
        0,
        "one burst"
    );
    assert_eq!(changes(|window| 3 + window % 4), 1, "around the threshold");
    assert_eq!(
        changes(|window| u64::from(window % 12 < 3) * 50),
        1,
        "each minute"
    );
    assert_eq!(
        changes(|window| u64::from(window < 9) * 50),
        2,
        "a load that ends"
    );
}
