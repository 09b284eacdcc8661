//! Seeded tests that placement comes to rest, near a balance, and without needless copies.

use {
    super::fleet::{Fleet, MIB},
    crate::{cluster::planner::REPLACE_AFTER, collections::planted::PLANTED},
    mosaik_primitives::prng::Prng,
};

/// Returns sizes that are equal, even, spread over many orders of magnitude, or mostly zero.
fn sizes(random: &mut Prng, count: u64) -> Vec<u64> {
    let kind = random.next() % 4;
    let size = |_| match kind {
        0 => MIB,
        1 => random.next() % (2 * MIB),
        2 => random.next() % (1 << (8 + random.next() % 17)),
        _ => u64::from(random.next().is_multiple_of(10)) * (random.next() % (8 * MIB)),
    };
    (0..count).map(size).collect()
}

fn check_balance(fleet: &Fleet, case: &str) {
    let (loads, largest) = (fleet.loads(), fleet.sizes.values().max().unwrap());
    let spread = |part: fn(&(u64, u64)) -> u64| {
        let all = || loads.iter().map(part);
        let mean = all().sum::<u64>() / loads.len() as u64;
        (all().max().unwrap() - all().min().unwrap(), mean)
    };
    let (gap, share) = spread(|load| load.0);
    assert!(gap <= share / 10 + largest, "{case}: bytes of {loads:?}");
    // A server with one of a few large units cannot also have its share of the others.
    let (gap, mean) = spread(|load| load.1);
    assert!(
        gap <= 3 + mean / 4 || *largest > share / 10,
        "{case}: numbers of {loads:?}"
    );
    for unit in fleet.state.placement.units.values() {
        let holders = fleet.reports.keys().filter(|id| unit.holders.contains(id));
        assert_eq!((holders.count(), unit.holders.len()), (3, 3), "{case}");
    }
}

fn spread(servers: u8, sizes: &[u64]) -> Fleet {
    let mut fleet = Fleet::of(servers);
    for (number, bytes) in sizes.iter().enumerate() {
        fleet.add_collection(&format!("c{number}"), *bytes);
    }
    fleet.wait(2 * REPLACE_AFTER);
    fleet.rest();
    fleet
}

#[test]
fn any_number_of_servers_comes_to_rest_in_balance() {
    for seed in 0..40 {
        let (mut random, case) = (Prng::new(seed), format!("seed {seed}"));
        let servers = [3, 4, 48]
            .get(seed as usize)
            .map_or(4 + random.next() % 45, |count| *count) as u8;
        let count = 1 + random.next() % 400;
        let mut fleet = spread(servers, &sizes(&mut random, count));
        assert_eq!(fleet.state.is_spread(), servers > 3, "{case}");
        check_balance(&fleet, &case);
        if servers > 4 {
            fleet.kill(&super::id(3));
            fleet.wait(REPLACE_AFTER + 2_000);
            fleet.rest();
            check_balance(&fleet, &case);
        }
        assert_eq!(fleet.rest(), 0, "{case}");
        for server in fleet.reports.keys().copied().take(6).collect::<Vec<_>>() {
            fleet.inventory.remove(&server);
            assert_eq!(fleet.change(), None, "{case}: a lost answer causes a step");
            fleet.settle();
        }
    }
}

#[test]
fn ten_thousand_units_spread_evenly_over_48_servers() {
    let mut random = Prng::new(1);
    let sizes: Vec<_> = (0..10_000)
        .map(|_| random.next() % (MIB >> (random.next() % 4)))
        .collect();
    check_balance(&spread(48, &sizes), "mixed sizes");
}

#[test]
fn units_that_are_each_a_tiny_part_of_a_share_are_balanced_by_bytes() {
    let sizes: Vec<_> = (0..3_000).map(|number| (20 << 10) + 100 * number).collect();
    check_balance(&spread(5, &sizes), "ascending sizes");
}

#[test]
fn a_gibibyte_spreads_from_three_servers_to_nine_with_few_copies() {
    for seed in 0..40 {
        let (mut random, mut fleet) = (Prng::new(seed), Fleet::of(9));
        let weights: Vec<_> = (0..200)
            .map(|_| 1 + random.next() % (1 << (4 + random.next() % (1 + seed % 8))))
            .collect();
        let (total, topics) = (
            weights.iter().sum::<u64>(),
            50 + random.next() as usize % 140,
        );
        for (number, weight) in weights.iter().enumerate() {
            let (name, bytes) = (format!("o{number}"), 1_024 * MIB * weight / total);
            if number < topics {
                fleet.add_topic(&name, bytes);
            } else {
                fleet.add_collection(&name, bytes);
            }
        }
        fleet.rest();
        let most = fleet
            .loads()
            .into_iter()
            .map(|(bytes, _)| bytes)
            .max()
            .unwrap();
        assert!(fleet.state.logs.all.len() > 1, "seed {seed}");
        assert!(
            most <= 1_024 * MIB * 2 / 5,
            "seed {seed}: {} MiB",
            most / MIB
        );
        // Each of the first three servers has to shed what it has beyond that.
        let least = 3 * (1_024 * MIB - most);
        assert!(
            10 * fleet.moved <= 13 * least,
            "seed {seed}: {} of {least}",
            fleet.moved
        );
    }
}

#[test]
fn sizes_that_wander_move_nothing() {
    let moves = || {
        let (mut random, mut fleet) = (Prng::new(1), spread(6, &[MIB; 300]));
        let round = |_| {
            fleet
                .sizes
                .values_mut()
                .for_each(|bytes| *bytes = MIB * 3 / 4 + random.next() % (MIB / 2));
            fleet.wait(60_000);
            fleet.rest()
        };
        (0..10).map(round).sum::<usize>()
    };
    assert_eq!(moves(), 0);
    PLANTED.set("no-tolerance");
    assert_ne!(moves(), 0);
}
