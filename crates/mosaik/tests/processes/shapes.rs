//! Groups under network partitions of different shapes.

use {
    super::process::{Cluster, PROGRESS_OPS},
    std::{
        collections::BTreeSet,
        time::{Duration, Instant},
    },
    testkit::router::Way,
};

/// Longer than the members' limit of missed heartbeats and their election timeout together.
const UNTIL_ELECTIONS: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    /// The member can neither send nor receive.
    Alone(usize),
    /// The member can only receive.
    Mute(usize),
    /// The member can only send.
    Deaf(usize),
    /// Two members are separated from the rest.
    Minority(usize, usize),
    /// Packets from the first member to the second are dropped.
    OneWay(usize, usize),
    /// Each member reaches only its two neighbours.
    Ring,
    /// Two sides that do not see each other, and one member that sees both.
    Bridge(usize),
}

impl Shape {
    /// Returns the blocked directions in a group of this size.
    pub(crate) fn cut(self, members: usize) -> BTreeSet<Way> {
        let ways = (0..members).flat_map(|from| (0..members).map(move |to| (from, to)));
        ways.filter(|(from, to)| from != to && self.cuts(*from, *to, members))
            .collect()
    }

    fn cuts(self, from: usize, to: usize, members: usize) -> bool {
        match self {
            Self::Alone(one) => from == one || to == one,
            Self::Mute(one) => from == one,
            Self::Deaf(one) => to == one,
            Self::Minority(a, b) => [a, b].contains(&from) != [a, b].contains(&to),
            Self::OneWay(a, b) => (from, to) == (a, b),
            Self::Ring => (from + 1) % members != to && (to + 1) % members != from,
            Self::Bridge(middle) => {
                let left = |member| (member + members - middle) % members <= members / 2;
                from != middle && to != middle && left(from) != left(to)
            }
        }
    }

    /// Returns the members that must go offline during the partition.
    fn silent(self) -> Vec<usize> {
        match self {
            Self::Alone(one) | Self::Mute(one) | Self::Deaf(one) => vec![one],
            Self::Minority(a, b) => vec![a, b],
            Self::OneWay(..) | Self::Ring | Self::Bridge(_) => Vec::new(),
        }
    }

    /// Returns the members that might commit during the partition. The test requires that one does.
    pub(crate) fn working(self, members: usize) -> Vec<usize> {
        let all = 0..members;
        match self {
            Self::Alone(one) | Self::Mute(one) | Self::Deaf(one) => {
                all.filter(|member| *member != one).collect()
            }
            Self::Minority(a, b) => all.filter(|member| ![a, b].contains(member)).collect(),
            Self::OneWay(..) | Self::Ring | Self::Bridge(_) => all.collect(),
        }
    }
}

/// Checks that the group makes progress during a partition, and every member does afterwards.
fn check_partition(cluster: &mut Cluster, shape: Shape) {
    let members = cluster.len();
    let begun = Instant::now();
    cluster.cut(&shape.cut(members));
    let silent = shape.silent();
    for member in &silent {
        cluster.wait_online(*member, false);
        cluster.wait_failure(*member);
    }
    // If no member has to go offline, no report shows that members have missed heartbeats.
    if silent.is_empty() {
        std::thread::sleep(UNTIL_ELECTIONS);
    }
    cluster.wait_progress_of(&shape.working(members), 2 * PROGRESS_OPS);
    let divided = begun.elapsed();
    cluster.cut(&BTreeSet::new());
    let mended = Instant::now();
    for member in 0..members {
        cluster.wait_online(member, true);
        cluster.wait_progress_of(&[member], PROGRESS_OPS / 10);
    }
    println!(
        "{shape:?}: went on for {divided:.1?}, whole again in {:.1?}",
        mended.elapsed()
    );
}

// Guarantees: G1
#[test]
fn a_partitioned_group_continues_with_its_majority_and_heals() {
    let Some(mut cluster) = Cluster::routed(5, true) else {
        return;
    };
    cluster.wait_progress(PROGRESS_OPS);
    let next = |member| (member + 1) % 5;
    let leader = cluster.wait_leader(None);
    check_partition(&mut cluster, Shape::Alone(next(leader)));
    let leader = cluster.wait_leader(None);
    check_partition(&mut cluster, Shape::Alone(leader));
    let leader = cluster.wait_leader(None);
    check_partition(
        &mut cluster,
        Shape::Minority(next(leader), next(next(leader))),
    );
    let leader = cluster.wait_leader(None);
    check_partition(&mut cluster, Shape::Minority(leader, next(leader)));
    check_partition(&mut cluster, Shape::Ring);
    cluster.conclude();
}

// Guarantees: G1
#[test]
fn a_group_makes_progress_under_partial_connectivity() {
    let Some(mut cluster) = Cluster::routed(5, true) else {
        return;
    };
    cluster.wait_progress(PROGRESS_OPS);
    let next = |member| (member + 1) % 5;
    let leader = cluster.wait_leader(None);
    check_partition(&mut cluster, Shape::Bridge(next(leader)));
    let leader = cluster.wait_leader(None);
    check_partition(&mut cluster, Shape::Mute(leader));
    let leader = cluster.wait_leader(None);
    check_partition(&mut cluster, Shape::Deaf(leader));
    let leader = cluster.wait_leader(None);
    check_partition(&mut cluster, Shape::OneWay(next(leader), leader));
    for _ in 0..3 {
        let leader = cluster.wait_leader(None);
        let cut = Shape::Alone(leader).cut(5);
        cluster.cut(&cut);
        cluster.wait_leader(Some(leader));
        cluster.cut(&BTreeSet::new());
    }
    for member in 0..5 {
        cluster.wait_progress_of(&[member], PROGRESS_OPS / 10);
    }
    cluster.conclude();
}

#[test]
fn partition_shapes_cut_the_expected_links() {
    let ways = |cut: &[Way]| cut.iter().copied().collect::<BTreeSet<_>>();
    assert_eq!(Shape::Mute(0).cut(3), ways(&[(0, 1), (0, 2)]));
    assert_eq!(Shape::Deaf(0).cut(3), ways(&[(1, 0), (2, 0)]));
    assert_eq!(Shape::Alone(1).cut(2), ways(&[(0, 1), (1, 0)]));
    assert_eq!(Shape::OneWay(2, 1).cut(3), ways(&[(2, 1)]));
    assert_eq!(Shape::Minority(0, 2).cut(5).len(), 2 * 6);
    assert_eq!(Shape::Ring.cut(5).len(), 2 * 5);
    let bridge = Shape::Bridge(4).cut(5);
    assert_eq!(bridge.len(), 2 * 4);
    assert!(bridge.contains(&(0, 2)) && !bridge.contains(&(0, 1)) && !bridge.contains(&(4, 2)));
}

#[test]
fn an_isolated_member_can_still_shut_down() {
    let Some(mut cluster) = Cluster::routed(3, true) else {
        return;
    };
    cluster.wait_progress(PROGRESS_OPS);
    for member in 0..2 {
        cluster.cut(&Shape::Alone(member).cut(3));
        cluster.quit(member);
        cluster.spawn(member);
        // The restarted member is still cut off, and must be able to shut down in that state.
        cluster.stop_member(member);
        cluster.quit(member);
        cluster.cut(&BTreeSet::new());
        cluster.spawn(member);
        cluster.wait_voter(member);
    }
    cluster.conclude();
}
