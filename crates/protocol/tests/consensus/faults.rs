//! Tests crashes, restarts, lost disks, snapshots and merges.

use {
    crate::cluster::{Cluster, committed, config, peer},
    crate::disk::Disk,
    crate::merging::split,
    core::time::Duration,
    mosaik_protocol::consensus::{
        Event, Index, Input, LogIndex, Member, MergePolicy, Outcome, RoleName, Standing,
    },
};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn restart_with_the_same_disk_keeps_the_incarnation() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    for n in 1..=20 {
        assert_eq!(cluster.execute(2, &n.to_string()), committed(n));
    }
    let members: Vec<Member> = (1..=3).map(|id| cluster.nodes[&id].status().me).collect();
    for id in 1..=3 {
        cluster.crash(id);
    }
    cluster.run(SECOND);
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.lead();
    assert_eq!(cluster.execute(3, "on"), committed(21));
    cluster.all_applied(21);
    assert_eq!(
        members,
        (1..=3)
            .map(|id| cluster.nodes[&id].status().me)
            .collect::<Vec<_>>()
    );
}

#[test]
fn nothing_is_acknowledged_before_it_is_stored() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let others = cluster.others(leader);
    for id in &others {
        cluster.nodes.get_mut(id).unwrap().slow_disk = true;
    }
    let proposal = cluster.propose(leader, "a");
    cluster.run(SECOND / 2);
    assert_eq!(cluster.nodes[&leader].ended(proposal), None);
    cluster.confirm(others[0]);
    assert_eq!(cluster.outcome(leader, proposal), committed(1));
}

/// Regression test: a candidate kept starting new elections before its own vote was persisted.
#[test]
fn lone_voter_is_elected_despite_a_slow_store() {
    let mut cluster = Cluster::formed([1]);
    cluster.crash(1);
    cluster.start(1);
    cluster.nodes.get_mut(&1).unwrap().slow_disk = true;
    for _ in 0..4 {
        cluster.run(SECOND * 3);
        cluster.confirm(1);
    }
    assert_eq!(cluster.leader(), Some(1));
}

#[test]
fn leader_counts_its_own_entry_only_once_stored() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let others = cluster.others(leader);
    cluster.cut_silently(&[others[0]]);
    cluster.nodes.get_mut(&leader).unwrap().slow_disk = true;
    let proposal = cluster.propose(leader, "a");
    cluster.run(SECOND / 2);
    assert_eq!(cluster.nodes[&leader].ended(proposal), None);
    cluster.confirm(leader);
    assert_eq!(cluster.outcome(leader, proposal), committed(1));
}

#[test]
fn member_with_a_wiped_disk_rejoins_as_a_new_incarnation() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    cluster.execute(1, "a");
    let before = cluster.nodes[&3].status().me;
    cluster.crash(3);
    cluster.wipe(3);
    cluster.start(3);
    cluster.until("it votes as a new incarnation", |c| {
        let status = c.nodes[&3].status();
        status.me != before && c.membership(1).standing(&status.me) == Some(Standing::Voter)
    });
    assert_eq!(cluster.membership(1).standing(&before), None);
    cluster.all_applied(1);
}

#[test]
fn a_dead_voter_is_replaced_by_a_standby() {
    let mut cluster = Cluster::configured(1..=4, |config| config.max_voters = 3);
    cluster.until("three vote and one stands by", |c| {
        c.nodes
            .values()
            .all(|n| n.status().membership.voters().len() == 3)
            && c.nodes
                .values()
                .all(|n| n.status().membership.learners().len() == 1)
    });
    let leader = cluster.lead();
    let dead = cluster
        .membership(leader)
        .voters()
        .iter()
        .map(|m| m.peer.0[0])
        .rfind(|id| *id != leader);
    cluster.crash(dead.unwrap());
    let standby = cluster.membership(leader).learners()[0];
    let took = cluster.until("the standby votes", |c| {
        c.membership(leader).is_voter(&standby)
    });
    assert!(took < SECOND * 8, "{took:?}");
    assert_eq!(cluster.membership(leader).voters().len(), 3);
    cluster.start(dead.unwrap());
    cluster.until("the dead one is back", |c| c.membership(leader).len() == 4);
}

#[test]
fn the_tie_breaker_of_two_voters_continues_alone() {
    let mut cluster = Cluster::formed([1, 2]);
    cluster.execute(1, "a");
    cluster.crash(2);
    cluster.run(SECOND * 15);
    assert_eq!(cluster.membership(1).voters().len(), 1);
    assert_eq!(cluster.execute(1, "b"), committed(2));
}

#[test]
fn two_voters_are_unavailable_until_their_tie_breaker_returns() {
    let mut cluster = Cluster::formed([1, 2]);
    cluster.execute(1, "a");
    cluster.crash(1);
    cluster.run(SECOND * 30);
    assert_eq!(cluster.leader(), None);
    assert_eq!(cluster.membership(2).voters().len(), 2);
    cluster.start(1);
    cluster.lead();
    assert_eq!(cluster.execute(1, "b"), committed(2));
}

#[test]
fn member_removed_while_down_rejoins() {
    let mut cluster = Cluster::formed([1, 2, 3, 4]);
    cluster.crash(4);
    cluster.until("it is removed", |c| {
        c.leader()
            .is_some_and(|l| c.membership(l).voters().len() == 3)
    });
    cluster.execute(1, "a");
    cluster.start(4);
    cluster.until("it votes again", |c| {
        c.leader()
            .is_some_and(|l| c.membership(l).voters().len() == 4)
    });
    cluster.all_applied(1);
}

#[test]
fn lagging_member_catches_up_by_snapshot_with_the_dedup_window() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    cluster.partition(&[3]);
    for n in 1..=50 {
        cluster.execute(1, &n.to_string());
    }
    cluster.all_applied_by(&[1, 2], 50);
    cluster.snapshot(1);
    cluster.snapshot(2);
    assert!(cluster.nodes[&1].status().base > LogIndex(40));
    cluster.execute(2, "after");
    cluster.heal();
    cluster.all_applied(51);
    for id in 1..=3 {
        cluster.crash(id);
        cluster.start(id);
    }
    cluster.lead();
    assert_eq!(cluster.execute(3, "on"), committed(52));
    cluster.all_applied(52);
    let applied = cluster.nodes[&1].status().applied;
    let windows: Vec<_> = (1..=3)
        .map(|id| {
            cluster.nodes[&id]
                .core
                .as_ref()
                .unwrap()
                .snapshot_meta(applied)
                .unwrap()
        })
        .collect();
    assert_eq!(windows[0], windows[1]);
    assert_eq!(windows[0], windows[2]);
}

#[test]
fn evicted_entries_are_read_from_the_store() {
    let mut cluster = Cluster::configured(1..=3, |config| {
        config.cache_bytes = 256;
        config.append_bytes = 512;
    });
    cluster.lead();
    cluster.run(SECOND);
    cluster.partition(&[3]);
    for n in 1..=200 {
        cluster.execute(1, &n.to_string());
    }
    cluster.heal();
    cluster.all_applied(200);
    for id in 1..=3 {
        cluster.crash(id);
    }
    for id in 1..=3 {
        cluster.start(id);
    }
    cluster.all_applied(200);
}

// Guarantees: G5
#[test]
fn merge_loses_no_acknowledged_command() {
    let mut cluster = split(MergePolicy::Resubmit);
    let winner = cluster.nodes[&4].status().lineage;
    cluster.heal();
    cluster.all_in(winner);
    cluster.all_applied(15);
    let mut texts = cluster.texts(1);
    texts.retain(|text| text.starts_with("small"));
    assert_eq!(
        texts,
        ["small 0", "small 1", "small 2", "small 3", "small 4"]
    );
    assert_eq!(cluster.execute(1, "together"), committed(16));
    cluster.until("all vote", |c| c.membership(1).voters().len() == 5);
    let merged = |e: &Event| {
        matches!(
            e,
            Event::Merged {
                commands: Index(5),
                dropped: 0,
                ..
            }
        )
    };
    assert!(cluster.nodes[&1].events.iter().any(merged));
    // Both members of the fork that lost the merge must end its history after command 5.
    for id in [1, 2] {
        let sealed = |e: &Event| {
            matches!(
                e,
                Event::Sealed {
                    commands: Index(5),
                    ..
                }
            )
        };
        assert!(
            cluster.nodes[&id].events.iter().any(sealed),
            "{id} saw no seal"
        );
    }
}

// Guarantees: G5
#[test]
fn merge_survives_a_crash_of_all_members() {
    for step in 0..40 {
        let mut cluster = split(MergePolicy::Resubmit);
        let winner = cluster.nodes[&4].status().lineage;
        cluster.heal();
        cluster.run(Duration::from_millis(step * 17));
        for id in 1..=5 {
            cluster.crash(id);
        }
        for id in 1..=5 {
            cluster.start(id);
        }
        cluster.all_in(winner);
        cluster.all_applied(15);
    }
}

#[test]
fn leaderless_losing_side_resubmits_its_commands() {
    let mut cluster = split(MergePolicy::Resubmit);
    cluster.run(SECOND);
    cluster.crash(2);
    let winner = cluster.nodes[&4].status().lineage;
    cluster.heal();
    cluster.until("the survivor has joined", |c| {
        c.nodes[&1].status().lineage == winner
    });
    cluster.all_applied(15);
    cluster.start(2);
    cluster.until("the other has joined", |c| {
        c.nodes[&2].status().lineage == winner
    });
    cluster.all_applied(15);
}

#[test]
fn refused_lineages_stay_apart() {
    let mut cluster = split(MergePolicy::Refuse);
    let (a, b) = (
        cluster.nodes[&1].status().lineage,
        cluster.nodes[&4].status().lineage,
    );
    cluster.heal();
    cluster.run(SECOND * 30);
    assert_eq!(cluster.nodes[&2].status().lineage, a);
    assert_eq!(cluster.nodes[&5].status().lineage, b);
    assert!(cluster.nodes[&1].events.contains(&Event::Apart(b)));
    assert_eq!(cluster.execute(1, "apart"), committed(6));
}

#[test]
fn discarded_commands_are_dropped_and_counted() {
    let mut cluster = split(MergePolicy::Discard);
    let winner = cluster.nodes[&4].status().lineage;
    cluster.heal();
    cluster.all_in(winner);
    cluster.all_applied(10);
    let merged = |e: &Event| {
        matches!(
            e,
            Event::Merged {
                resubmitted: 0,
                dropped: 5,
                ..
            }
        )
    };
    assert!(cluster.nodes[&1].events.iter().any(merged));
}

#[test]
fn survivor_recovers_and_others_rejoin_without_duplicates() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    for n in 1..=5 {
        cluster.execute(1, &n.to_string());
    }
    cluster.all_applied(5);
    cluster.crash(1);
    cluster.crash(2);
    cluster.run(SECOND * 10);
    assert_eq!(cluster.leader(), None);
    cluster.input(3, Input::Recover);
    cluster.lead();
    assert_eq!(cluster.execute(3, "alone"), committed(6));
    cluster.start(1);
    cluster.start(2);
    let lineage = cluster.nodes[&3].status().lineage;
    cluster.all_in(lineage);
    cluster.all_applied(6);
}

#[test]
fn founder_crash_does_not_block_bootstrap() {
    for delay in 0..30 {
        let mut cluster = Cluster::new([1, 2, 3]);
        cluster.run(Duration::from_millis(2_995 + delay));
        cluster.crash(1);
        cluster.nodes.get_mut(&1).unwrap().disk = Disk::default();
        cluster.until("the others form", |c| c.leader().is_some());
        let leader = cluster.lead();
        assert!(
            matches!(cluster.execute(leader, "a"), Outcome::Committed { .. }),
            "{delay}"
        );
    }
}

#[test]
fn a_stopped_store_stops_the_member() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    cluster.input(3, Input::StorageFailed);
    assert_eq!(cluster.nodes[&3].status().role, RoleName::Stopped);
    assert!(
        cluster.nodes[&3]
            .core
            .as_ref()
            .unwrap()
            .next_deadline()
            .is_none()
    );
    cluster.input(1, Input::LinkDown(peer(3)));
    let leader = cluster.lead();
    assert_eq!(cluster.execute(leader, "a"), committed(1));
}

#[test]
fn oversized_and_empty_proposals_end_as_not_done() {
    use mosaik_protocol::consensus::{NotDone, Proposal};
    let mut cluster = Cluster::formed([1, 2, 3]);
    let large = bytes::Bytes::from(vec![0; config(1).proposal_bytes + 1]);
    for (id, commands) in [(900, vec![]), (901, vec![large])] {
        cluster.input(2, Input::Propose(vec![Proposal { id, commands }]));
        assert_eq!(
            cluster.nodes[&2].ended(id),
            Some(Outcome::NotDone(NotDone::Size))
        );
    }
}

#[test]
fn genesis_is_stored_before_it_is_acknowledged() {
    let mut cluster = Cluster::new([1, 2, 3]);
    for id in [2, 3] {
        cluster.nodes.get_mut(&id).unwrap().slow_disk = true;
    }
    cluster.run(SECOND * 10);
    assert_eq!(cluster.leader(), None);
    cluster.nodes.get_mut(&2).unwrap().slow_disk = false;
    cluster.confirm(2);
    assert_eq!(cluster.lead(), 1);
}

/// Regression test: a member that was removed while unreachable never rejoined. It assumed that its
/// old leader was merely idle, even after other members contacted it.
#[test]
fn quiescent_member_removed_by_a_new_leader_rejoins() {
    let mut cluster = Cluster::configured(1..=4, |config| config.max_voters = 3);
    let all_quiet = |c: &Cluster| c.nodes.values().all(|n| n.status().quiet);
    cluster.until("all have joined and are quiet", |c| {
        all_quiet(c) && c.nodes.values().all(|n| n.status().membership.len() == 4)
    });
    let old = cluster.leader().unwrap();
    let away = (1..=4).find(|id| {
        !cluster
            .membership(old)
            .is_voter(&cluster.nodes[id].status().me)
    });
    let away = away.unwrap();
    cluster.cut_silently(&[away]);
    cluster.input(old, Input::Transfer(None));
    cluster.until("another leads", |c| c.leader().is_some_and(|id| id != old));
    let new = cluster.leader().unwrap();
    assert_eq!(cluster.execute(new, "a"), committed(1));
    cluster.until("the member is removed", |c| c.membership(new).len() == 3);
    assert!(cluster.nodes[&away].status().quiet);
    cluster.cut.clear();
    cluster.until("the member rejoins", |c| {
        let status = c.nodes[&away].status();
        status.leader == Some(c.nodes[&new].status().me) && c.nodes[&away].machine.len() == 1
    });
}

/// The tests that `mutants.rs` runs against each injected bug.
#[cfg(feature = "mutants")]
pub(crate) const ALL: &[(&str, fn())] = &[
    (
        "lone_voter_is_elected_despite_a_slow_store",
        lone_voter_is_elected_despite_a_slow_store,
    ),
    (
        "restart_with_the_same_disk_keeps_the_incarnation",
        restart_with_the_same_disk_keeps_the_incarnation,
    ),
    (
        "nothing_is_acknowledged_before_it_is_stored",
        nothing_is_acknowledged_before_it_is_stored,
    ),
    (
        "leader_counts_its_own_entry_only_once_stored",
        leader_counts_its_own_entry_only_once_stored,
    ),
    (
        "member_with_a_wiped_disk_rejoins_as_a_new_incarnation",
        member_with_a_wiped_disk_rejoins_as_a_new_incarnation,
    ),
    (
        "a_dead_voter_is_replaced_by_a_standby",
        a_dead_voter_is_replaced_by_a_standby,
    ),
    (
        "two_voters_are_unavailable_until_their_tie_breaker_returns",
        two_voters_are_unavailable_until_their_tie_breaker_returns,
    ),
    (
        "member_removed_while_down_rejoins",
        member_removed_while_down_rejoins,
    ),
    (
        "lagging_member_catches_up_by_snapshot_with_the_dedup_window",
        lagging_member_catches_up_by_snapshot_with_the_dedup_window,
    ),
    (
        "evicted_entries_are_read_from_the_store",
        evicted_entries_are_read_from_the_store,
    ),
    (
        "merge_loses_no_acknowledged_command",
        merge_loses_no_acknowledged_command,
    ),
    (
        "merge_survives_a_crash_of_all_members",
        merge_survives_a_crash_of_all_members,
    ),
    (
        "leaderless_losing_side_resubmits_its_commands",
        leaderless_losing_side_resubmits_its_commands,
    ),
    ("refused_lineages_stay_apart", refused_lineages_stay_apart),
    (
        "discarded_commands_are_dropped_and_counted",
        discarded_commands_are_dropped_and_counted,
    ),
    (
        "survivor_recovers_and_others_rejoin_without_duplicates",
        survivor_recovers_and_others_rejoin_without_duplicates,
    ),
    (
        "founder_crash_does_not_block_bootstrap",
        founder_crash_does_not_block_bootstrap,
    ),
    (
        "quiescent_member_removed_by_a_new_leader_rejoins",
        quiescent_member_removed_by_a_new_leader_rejoins,
    ),
    (
        "a_stopped_store_stops_the_member",
        a_stopped_store_stops_the_member,
    ),
];
