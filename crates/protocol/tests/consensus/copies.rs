//! Tests members that restart with lost state: restored from backups, or with wrong clocks.

use {
    crate::cluster::{Cluster, Id, committed, config},
    core::time::Duration,
    mosaik_protocol::consensus::{Event, Input, Outcome, RoleName},
    std::collections::BTreeSet,
};

#[cfg(feature = "mutants")]
pub(crate) const ALL: &[(&str, fn())] = named![
    restored_copy_and_one_voter_are_no_quorum,
    leader_detects_a_followers_lost_entries,
];

fn reincarnated(cluster: &Cluster, id: Id) -> bool {
    let events = &cluster.nodes[&id].events;
    events
        .iter()
        .any(|event| matches!(event, Event::Reborn { .. }))
}

fn reported_majority_lost(cluster: &Cluster, id: Id) -> bool {
    let events = &cluster.nodes[&id].events;
    events
        .iter()
        .any(|event| matches!(event, Event::Stalled(Some(_))))
}

fn texts(range: core::ops::RangeInclusive<u32>) -> Vec<String> {
    range.map(|n| n.to_string()).collect()
}

fn execute(cluster: &mut Cluster, id: Id, range: core::ops::RangeInclusive<u32>) {
    for text in texts(range) {
        let outcome = cluster.execute(id, &text);
        assert!(matches!(outcome, Outcome::Committed { .. }), "{outcome:?}");
    }
}

fn voters(cluster: &Cluster, count: usize) -> bool {
    cluster
        .nodes
        .values()
        .filter(|node| node.core.is_some())
        .all(|node| {
            let status = node.status();
            let membership = &status.membership;
            status.leader.is_some()
                && membership.voters().len() == count
                && membership.is_voter(&status.me)
        })
}

/// Member 1 is restored from an old copy of its disk, which leaves only member 2 with the latest
/// commits. While member 2 is down, members 1 and 3 must not commit anything.
pub(crate) fn restored_copy_and_one_voter_are_no_quorum() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    execute(&mut cluster, 1, 1..=3);
    cluster.all_applied(3);
    let copy = cluster.nodes[&1].disk.clone();
    cluster.crash(3);
    let leader = cluster.lead();
    execute(&mut cluster, leader, 4..=6);
    cluster.crash(1);
    cluster.put_back(1, copy);
    cluster.crash(2);
    cluster.start(1);
    cluster.start(3);
    assert!(reincarnated(&cluster, 1));
    let asked = cluster.propose(3, "no");
    cluster.run(Duration::from_secs(40));
    assert_eq!(cluster.leader(), None);
    assert!(!matches!(
        cluster.nodes[&3].ended(asked),
        Some(Outcome::Committed { .. })
    ));
    cluster.start(2);
    cluster.until("all three vote again", |c| voters(c, 3));
    assert_eq!(cluster.execute(1, "7"), committed(7));
    cluster.all_applied(7);
    for id in [1, 2, 3] {
        assert_eq!(cluster.texts(id), texts(1..=7));
    }
}

/// A member's disk is rolled back in place, as when a whole virtual machine is restored.
pub(crate) fn leader_detects_a_followers_lost_entries() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    execute(&mut cluster, 1, 1..=3);
    cluster.all_applied(3);
    let leader = cluster.lead();
    let other = cluster.others(leader)[0];
    let copy = cluster.nodes[&other].disk.clone();
    execute(&mut cluster, leader, 4..=6);
    cluster.all_applied(6);
    cluster.crash(other);
    cluster.nodes.get_mut(&other).unwrap().disk = copy;
    cluster.start(other);
    cluster.until("it reincarnates", |c| reincarnated(c, other));
    cluster.until("all three vote again", |c| voters(c, 3));
    cluster.all_applied(6);
    assert_eq!(cluster.leader(), Some(leader));
}

// Guarantees: G1
#[test]
fn restored_copy_does_not_count_towards_a_quorum() {
    restored_copy_and_one_voter_are_no_quorum();
}

// Guarantees: G1
#[test]
fn lost_entries_are_detected() {
    leader_detects_a_followers_lost_entries();
}

/// Models migrating all members to new disks, or restoring a whole site.
// Guarantees: G6
#[test]
fn fully_restored_group_continues_from_the_newest_copy() {
    for cut in [false, true] {
        let mut cluster = Cluster::formed([1, 2, 3]);
        let mut copies = Vec::new();
        for (id, upto) in [(3, 3), (1, 6), (2, 9)] {
            execute(&mut cluster, 2, upto - 2..=upto);
            cluster.all_applied(upto as usize);
            if cut {
                cluster.snapshot(id);
            }
            copies.push((id, cluster.nodes[&id].disk.clone()));
        }
        execute(&mut cluster, 2, 10..=12);
        for id in [1, 2, 3] {
            cluster.crash(id);
        }
        for (id, copy) in copies {
            cluster.put_back(id, copy);
            cluster.start(id);
        }
        cluster.until("all three vote again", |c| voters(c, 3));
        cluster.all_applied(9);
        assert_eq!(cluster.execute(3, "new"), committed(10));
        for id in [1, 2, 3] {
            assert_eq!(cluster.texts(id)[..9], texts(1..=9));
        }
    }
}

#[test]
fn lone_member_continues_from_a_restored_copy() {
    let mut cluster = Cluster::formed([1]);
    execute(&mut cluster, 1, 1..=3);
    cluster.crash(1);
    let copy = cluster.nodes[&1].disk.clone();
    cluster.put_back(1, copy);
    cluster.start(1);
    cluster.until("it leads", |c| c.leader().is_some());
    assert_eq!(cluster.execute(1, "4"), committed(4));
}

/// Two of three members restart from old disk copies. The group must treat its majority as lost,
/// because it cannot prove that the third member has every committed command.
// Guarantees: G1
#[test]
fn restoring_a_majority_requires_recovery() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    execute(&mut cluster, 1, 1..=3);
    cluster.all_applied(3);
    let copies = [1, 2].map(|id| (id, cluster.nodes[&id].disk.clone()));
    execute(&mut cluster, 1, 4..=5);
    cluster.all_applied(5);
    for id in [1, 2, 3] {
        cluster.crash(id);
    }
    for (id, copy) in copies {
        cluster.put_back(id, copy);
        cluster.start(id);
    }
    cluster.start(3);
    cluster.until("all report the lost majority", |c| {
        [1, 2, 3].iter().all(|id| reported_majority_lost(c, *id))
    });
    cluster.run(Duration::from_secs(30));
    assert_eq!(cluster.leader(), None);
    cluster.input(3, Input::Recover);
    cluster.until("all three vote again", |c| voters(c, 3));
    cluster.all_applied(5);
    assert_eq!(cluster.execute(1, "6"), committed(6));
}

/// Models a rolling deployment: each member is replaced once the previous replacement is online.
// Guarantees: G4
#[test]
fn rolling_replacement_of_all_members_keeps_the_quorum() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let mut members = vec![1, 2, 3];
    for new in 4..=12 {
        cluster.kill_silently(members.remove(0));
        cluster.add(config(new));
        cluster.until("the new member votes", |c| {
            let status = c.nodes[&new].status();
            let whole = status.strength.is_some_and(|strength| strength.whole);
            status.membership.is_voter(&status.me) && whole
        });
        // The next member may be killed at this very moment.
        let status = cluster.nodes[&new].status();
        assert!(
            status.membership.replacement().is_none() && status.membership_index <= status.commit,
            "{status:?}"
        );
        members.push(new);
        execute(&mut cluster, new, u32::from(new)..=u32::from(new));
        let status = cluster.nodes[&new].status();
        assert_eq!(status.membership.voters().len(), 3, "{status:?}");
        assert_eq!(status.strength.map(|strength| strength.spare), Some(1));
    }
}

/// Until a replacement has ended, the survivors of the next failure may need a majority of the earlier voters too.
#[test]
fn a_group_survives_the_losses_that_it_reports_during_a_replacement() {
    const NEW: u8 = 9;
    // The most that any member claims.
    let spare = |cluster: &Cluster| {
        let cores = cluster.nodes.values().filter_map(|node| node.core.as_ref());
        cores
            .filter_map(|core| Some(core.status().strength?.spare))
            .max()
    };
    for (count, dead) in [(3, 1), (5, 1), (5, 2)] {
        // A slow disk stretches each step beyond several heartbeats.
        for syncs in 0..4 {
            let mut cluster = Cluster::formed(1..=count);
            cluster.until("all vote", |cluster| {
                spare(cluster) == Some(u32::from(count / 2))
            });
            let leader = cluster.lead();
            let mut others = cluster.others(leader);
            others.drain(..dead).for_each(|id| cluster.crash(id));
            cluster.add(config(NEW));
            cluster.until("the replacement begins", |cluster| {
                cluster.nodes[&leader]
                    .status()
                    .membership
                    .replacement()
                    .is_some()
            });
            others.push(NEW);
            for id in &others {
                cluster.nodes.get_mut(id).unwrap().slow_disk = true;
            }
            for round in 0..=syncs {
                for id in others.iter().filter(|_| round > 0) {
                    cluster.confirm(*id);
                }
                cluster.run(2 * config(NEW).heartbeat_interval);
            }
            let losses = spare(&cluster).unwrap() as usize;
            assert!(syncs < 3 || losses == usize::from(count / 2) + 1 - dead);

            // All lose power, and only the others return.
            others.insert(0, leader);
            for id in &others {
                cluster.crash(*id);
            }
            for id in &others[losses..] {
                cluster.nodes.get_mut(id).unwrap().slow_disk = false;
                cluster.start(*id);
            }
            let case = format!("a leader for {count} voters with {dead} dead, after {syncs} syncs");
            cluster.until(&case, |cluster| cluster.leader().is_some());
            execute(&mut cluster, NEW, 1..=1);
        }
    }
}

/// Each read starts a heartbeat round. When reads follow each other closely, voters that
/// have had no time to reply must not count as missing.
#[test]
fn rapid_reads_do_not_mark_voters_as_missing() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let spare = |c: &Cluster| {
        c.nodes[&leader]
            .status()
            .strength
            .map(|strength| strength.spare)
    };
    cluster.until("all answer", |c| spare(c) == Some(1));
    for read in 1_000..3_000 {
        cluster.input(leader, Input::Read(read));
        cluster.run(Duration::from_micros(700));
        assert_eq!(spare(&cluster), Some(1), "after read {read}");
    }
}

/// Each restore must get a new incarnation number, even if the clock reads the same at every boot.
#[test]
fn each_restore_gets_a_new_incarnation() {
    let mut cluster = Cluster::formed([1]);
    cluster.crash(1);
    let copy = cluster.nodes[&1].disk.clone();
    let mut lives = BTreeSet::new();
    for seed in 0..2_000 {
        cluster.put_back(1, copy.clone());
        let config = &mut cluster.nodes.get_mut(&1).unwrap().config;
        (config.incarnation, config.seed) = (5, seed);
        cluster.start(1);
        let life = cluster.nodes[&1].status().me.incarnation;
        assert!(lives.insert(life), "{life} is used twice");
        cluster.crash(1);
    }
}

/// Incarnation numbers come from the clock. A member that loses its disk must be able to rejoin
/// even if its clock now gives it a lower number than it had before.
// Guarantees: G4
#[test]
fn new_member_with_a_slow_clock_is_admitted() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    execute(&mut cluster, 1, 1..=3);
    cluster.all_applied(3);
    cluster.crash(3);
    cluster.wipe(3);
    cluster.nodes.get_mut(&3).unwrap().config.incarnation = 5;
    cluster.start(3);
    cluster.until("all three vote again", |c| voters(c, 3));
    cluster.all_applied(3);
    let status = cluster.nodes[&3].status();
    assert_eq!(status.role, RoleName::Follower);
    assert!(status.me.incarnation > 1_000, "{}", status.me);
}

/// Regression test: if the followers returned quickly, their leader still appended the removal of one
/// of them. It then took the other two for the group's founders, and continued alone.
// Guarantees: R8
#[test]
fn keepers_wait_for_an_operator_however_soon_a_majority_returns_without_its_data() {
    // The time between the two failures, and from the second until both return.
    let times = [0, 700, 1_400, 5_000]
        .into_iter()
        .flat_map(|gap_ms| [0, 500, 5_000].map(|downtime_ms| (gap_ms, downtime_ms)));
    for (is_wiped, (gap_ms, downtime_ms)) in times.flat_map(|times| [(false, times), (true, times)])
    {
        let mut cluster = Cluster::formed([1, 2, 3]);
        (1..=3).for_each(|id| cluster.declare_keepers_to(id));
        let leader = cluster.lead();
        execute(&mut cluster, leader, 1..=3);
        cluster.all_applied(3);
        let followers = cluster.others(leader);
        let copies: Vec<_> = followers
            .iter()
            .map(|id| cluster.nodes[id].disk.clone())
            .collect();
        execute(&mut cluster, leader, 4..=6);
        let lineage = cluster.nodes[&leader].status().lineage;

        cluster.crash(followers[0]);
        cluster.run(Duration::from_millis(gap_ms));
        cluster.crash(followers[1]);
        cluster.run(Duration::from_millis(downtime_ms));
        for (id, copy) in followers.into_iter().zip(copies) {
            if is_wiped {
                cluster.wipe(id);
            } else {
                cluster.put_back(id, copy);
            }
            cluster.start(id);
            cluster.declare_keepers_to(id);
        }
        cluster.run(Duration::from_mins(1));
        let case = format!("wiped: {is_wiped}, {gap_ms} ms apart, down for {downtime_ms} ms");
        assert_eq!(cluster.nodes[&leader].status().lineage, lineage, "{case}");
        assert!(reported_majority_lost(&cluster, leader), "{case}");

        cluster.input(leader, Input::Recover);
        cluster.until("all three vote again", |c| voters(c, 3));
        cluster.all_applied(6);
    }
}
