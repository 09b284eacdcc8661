//! Basic tests of bootstrap, elections, replication and reads.

use {
    crate::cluster::{Cluster, committed, config, peer},
    core::time::Duration,
    mosaik_protocol::consensus::{
        Body, Index, Input, LogIndex, NotDone, Outcome, Preference, ReadOutcome, RoleName, limits,
    },
};

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn lone_node_bootstrap_at_the_delay() {
    let mut cluster = Cluster::new([1]);
    let took = cluster.until("it leads", |c| c.leader() == Some(1));
    assert!(took >= config(1).bootstrap_delay, "{took:?}");
    assert_eq!(cluster.execute(1, "a"), committed(1));
}

#[test]
fn three_new_nodes_bootstrap_one_lineage_with_three_voters() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    assert_eq!(cluster.leader(), Some(1));
    assert_eq!(cluster.membership(2).voters().len(), 3);
    assert_eq!(cluster.leaders.len(), 1);
    assert_eq!(cluster.nodes[&2].status().committed, Index(0));
    assert_eq!(cluster.execute(1, "a"), committed(1));
    assert_eq!(cluster.execute(2, "b"), committed(2));
    assert_eq!(cluster.execute(3, "c"), committed(3));
    cluster.all_applied(3);
    assert_eq!(cluster.texts(3), ["a", "b", "c"]);
}

#[test]
fn nodes_linked_to_all_discovered_peers_bootstrap_early() {
    let mut cluster = Cluster::new([1, 2, 3]);
    for id in [1, 2, 3] {
        let others = cluster.others(id).into_iter().map(peer).collect();
        cluster.input(id, Input::Discovered(others));
    }
    let took = cluster.until("all follow", |c| {
        c.nodes
            .values()
            .all(|n| n.status().leader.is_some() && n.status().commit >= LogIndex(2))
    });
    assert!(took < SECOND, "{took:?}");
}

#[test]
fn observers_join_but_never_bootstrap() {
    let mut cluster = Cluster::new([]);
    let mut observer = config(1);
    observer.preference = Preference::Observer;
    cluster.add(observer);
    cluster.run(SECOND * 20);
    assert_eq!(cluster.nodes[&1].status().role, RoleName::Fresh);
    cluster.add(config(2));
    cluster.until("the observer follows", |c| {
        c.nodes
            .values()
            .all(|n| n.status().leader == Some(c.nodes[&2].status().me))
    });
    cluster.execute(1, "from an observer");
    cluster.all_applied(1);
    assert_eq!(cluster.membership(1).voters().len(), 1);
    assert_eq!(cluster.membership(1).observers().len(), 1);
}

#[test]
fn promoted_observer_bootstraps_if_there_is_no_group() {
    let mut cluster =
        Cluster::configured([1, 2], |config| config.preference = Preference::Observer);
    cluster.run(SECOND * 20);
    assert_eq!(cluster.leader(), None);
    cluster.input(2, Input::Vote(Preference::Observer));
    cluster.run(SECOND * 20);
    assert_eq!(cluster.leader(), None, "observers must not bootstrap");
    cluster.input(2, Input::Vote(Preference::Normal));
    cluster.until("it leads", |c| c.leader() == Some(2));
    assert_eq!(cluster.execute(1, "a"), committed(1));
    assert_eq!(cluster.membership(1).observers().len(), 1);
}

// Guarantees: G4
#[test]
fn promoted_observer_becomes_a_voter() {
    let mut cluster = Cluster::formed([1, 2]);
    let mut observer = config(3);
    observer.preference = Preference::Observer;
    cluster.add(observer);
    cluster.until("it joins", |c| c.membership(1).observers().len() == 1);
    // Let the group become quiescent. Promotion must still work.
    cluster.run(SECOND * 60);
    assert_eq!(cluster.membership(1).voters().len(), 2);
    cluster.input(3, Input::Vote(Preference::Normal));
    cluster.until("it votes", |c| c.membership(3).voters().len() == 3);
    assert_eq!(cluster.membership(3).observers(), []);
    cluster.input(3, Input::Vote(Preference::Normal));
    cluster.run(SECOND * 10);
    assert_eq!(cluster.membership(1).voters().len(), 3);
    assert_eq!(cluster.execute(3, "a"), committed(1));
}

#[test]
fn bootstrap_waits_for_min_voters() {
    let mut cluster = Cluster::configured([1, 2], |config| config.min_voters = 3);
    cluster.run(SECOND * 20);
    assert_eq!(cluster.leader(), None);
    let mut third = config(3);
    third.min_voters = 3;
    cluster.add(third);
    cluster.lead();
}

#[test]
fn a_late_node_joins_as_learner_and_becomes_a_voter_up_to_the_limit() {
    let mut cluster = Cluster::formed([1, 2, 3, 4]);
    for command in 0..10 {
        cluster.execute(2, &command.to_string());
    }
    for id in [5, 6, 7] {
        cluster.add(config(id));
        let took = cluster.until("the late node has everything", |c| {
            c.nodes[&id].machine.len() == 10
        });
        assert!(took < Duration::from_millis(300), "{took:?}");
    }
    cluster.run(SECOND * 3);
    let membership = cluster.membership(7);
    assert_eq!(membership.voters().len(), 5);
    assert_eq!(membership.learners().len(), 2);
}

/// Regression test: the leader read entries from its store with only a byte limit, so one append
/// could hold too many entries. The new member rejected each such message and disconnected.
#[test]
fn catch_up_respects_the_entry_limit_per_append() {
    let mut cluster = Cluster::configured([1, 2, 3], |config| config.cache_bytes = 1_000);
    let leader = cluster.lead();
    let entries = 3 * limits::APPEND_ENTRIES;
    for _ in 0..entries {
        cluster.execute(leader, "x");
    }
    cluster.add(config(4));
    cluster.until("the late node has everything", |c| {
        c.nodes[&4].machine.len() == entries
    });
}

#[test]
fn idle_group_quiesces_and_wakes_on_proposal_or_crash() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    cluster.execute(2, "a");
    cluster.until("all are quiet", |c| {
        c.nodes.values().all(|n| n.status().quiet)
    });
    let sent = cluster.sent;
    cluster.run(SECOND * 600);
    assert_eq!(cluster.sent, sent);
    assert!(
        cluster
            .nodes
            .values()
            .all(|n| n.core.as_ref().unwrap().next_deadline().is_none())
    );
    assert_eq!(cluster.execute(3, "b"), committed(2));
    cluster.until("all are quiet", |c| {
        c.nodes.values().all(|n| n.status().quiet)
    });
    cluster.crash(1);
    let took = cluster.until("another leads", |c| c.leader().is_some());
    assert!(took < SECOND, "{took:?}");
    assert_eq!(cluster.execute(3, "c"), committed(3));
}

/// A follower that rests before it knows the group's fault tolerance would never come online.
#[test]
fn a_follower_rests_only_once_it_knows_the_fault_tolerance() {
    for lost_heartbeats in 0..8 {
        let mut cluster = Cluster::new([1, 2, 3]);
        let mut to_lose = lost_heartbeats;
        cluster.filter = Some(Box::new(move |message| {
            let is_lost = to_lose > 0
                && message.to.peer == peer(3)
                && matches!(message.body, Body::Heartbeat { .. });
            to_lose -= u32::from(is_lost);
            !is_lost
        }));
        cluster.until("all are quiet", |cluster| {
            cluster.nodes.values().all(|node| node.status().quiet)
        });
        for node in cluster.nodes.values() {
            assert!(node.status().strength.is_some(), "{lost_heartbeats} lost");
        }
    }
}

#[test]
fn keepers_rest_while_a_minority_is_away_and_not_without_a_majority() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let [away, other] = cluster.others(leader)[..] else {
        panic!("there are two followers");
    };
    (1..=3).for_each(|id| cluster.declare_keepers_to(id));
    cluster.crash(away);
    assert_eq!(cluster.execute(other, "a"), committed(1));
    cluster.until("the others are quiet", |c| {
        [leader, other].iter().all(|id| c.nodes[id].status().quiet)
    });
    let sent = cluster.sent;
    cluster.run(SECOND * 600);
    assert_eq!(cluster.sent, sent);
    let spare = cluster.nodes[&other].status().strength.map(|it| it.spare);
    assert_eq!(spare, Some(0));

    cluster.start(away);
    cluster.declare_keepers_to(away);
    cluster.all_applied(1);
    cluster.until("all are quiet", |c| {
        c.nodes.values().all(|n| n.status().quiet)
    });
    cluster.crash(away);
    cluster.crash(other);
    let took = cluster.until("the leader steps down", |c| c.leader().is_none());
    assert!(took < 3 * SECOND, "{took:?}");
}

#[test]
fn silently_dead_leader_is_replaced_within_1500_ms() {
    for seed in 0..20 {
        let mut cluster = Cluster::configured(1..=3, |config| {
            config.seed = seed * 3 + u64::from(config.peer.0[0]);
            config.quiesce = false;
        });
        let leader = cluster.lead();
        cluster.execute(leader, "a");
        cluster.run(Duration::from_millis(seed * 37));
        cluster.kill_silently(leader);
        let took = cluster.until("another leads", |c| c.leader().is_some());
        assert!(took < SECOND * 3 / 2, "seed {seed}: {took:?}");
        assert_eq!(cluster.execute(3, "b"), committed(2));
    }
}

#[test]
fn partitioned_follower_does_not_disrupt_the_group() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let term = cluster.nodes[&leader].status().term;
    cluster.partition(&[3]);
    for _ in 0..10 {
        cluster.execute(2, "x");
        cluster.run(SECOND);
    }
    cluster.heal();
    cluster.run(SECOND * 10);
    assert_eq!(cluster.leader(), Some(leader));
    assert_eq!(cluster.nodes[&3].status().term, term);
    cluster.all_applied(10);
}

#[test]
fn partitioned_leader_steps_down_and_serves_nothing() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    cluster.cut_silently(&[leader]);
    let lost = cluster.propose(leader, "lost");
    assert_eq!(cluster.read(leader).0, ReadOutcome::Offline);
    assert_eq!(cluster.outcome(leader, lost), Outcome::Unknown);
    let untried = Outcome::NotDone(NotDone::Offline);
    assert_eq!(cluster.execute(leader, "not even tried"), untried);
    cluster.run(SECOND * 5);
    assert!(!cluster.nodes[&leader].core.as_ref().unwrap().is_leader());
    let other = cluster.lead();
    assert_ne!(other, leader);
    assert_eq!(cluster.execute(other, "kept"), committed(1));
    cluster.heal();
    cluster.all_applied(1);
}

#[test]
fn proposals_stay_in_order_despite_message_loss() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let mut count = 0u32;
    cluster.filter = Some(Box::new(move |_| {
        count += 1;
        !count.is_multiple_of(5)
    }));
    let proposals: Vec<_> = (0..100)
        .map(|n| cluster.propose(2, &format!("{n:03}")))
        .collect();
    for proposal in proposals {
        assert!(matches!(
            cluster.outcome(2, proposal),
            Outcome::Committed { .. }
        ));
    }
    cluster.filter = None;
    cluster.all_applied(100);
    assert!(cluster.texts(3).is_sorted());
}

#[test]
fn strong_reads_see_acknowledged_writes() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    for n in 1..=5 {
        cluster.execute(2, &n.to_string());
        for id in [1, 2, 3] {
            let (outcome, seen) = cluster.read(id);
            assert!(matches!(outcome, ReadOutcome::Ready(_)));
            assert!(seen >= n, "member {id} saw {seen} of {n}");
        }
    }
}

#[test]
fn follower_read_needs_no_heartbeat_round_with_three_voters() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    cluster.execute(leader, "a");
    cluster.all_applied(1);
    cluster.filter = Some(Box::new(|message| {
        !matches!(message.body, Body::HeartbeatAck { .. })
    }));
    let asker = cluster.others(leader)[0];
    let (outcome, seen) = cluster.read(asker);
    assert!(matches!(outcome, ReadOutcome::Ready(_)));
    assert_eq!(seen, 1);
}

#[test]
fn leadership_is_handed_over_at_once() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    cluster.execute(leader, "a");
    cluster.input(leader, Input::Transfer(Some(cluster.nodes[&3].status().me)));
    let took = cluster.until("the target leads", |c| c.leader() == Some(3));
    assert!(took < Duration::from_millis(50), "{took:?}");
    assert_eq!(cluster.execute(leader, "b"), committed(2));
}

#[test]
fn a_leader_that_leaves_hands_over_and_is_removed() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    cluster.execute(leader, "a");
    cluster.input(leader, Input::Leave);
    let took = cluster.until("it has left", |c| {
        c.nodes[&leader].status().role == RoleName::Stopped
    });
    assert!(took < Duration::from_millis(300), "{took:?}");
    cluster.crash(leader);
    let other = cluster.lead();
    assert_eq!(cluster.execute(other, "b"), committed(2));
    assert_eq!(cluster.membership(other).voters().len(), 2);
}

/// The tests that `mutants.rs` runs against each injected bug.
#[cfg(feature = "mutants")]
pub(crate) const ALL: &[(&str, fn())] = &[
    (
        "lone_node_bootstrap_at_the_delay",
        lone_node_bootstrap_at_the_delay,
    ),
    (
        "three_new_nodes_bootstrap_one_lineage_with_three_voters",
        three_new_nodes_bootstrap_one_lineage_with_three_voters,
    ),
    (
        "nodes_linked_to_all_discovered_peers_bootstrap_early",
        nodes_linked_to_all_discovered_peers_bootstrap_early,
    ),
    (
        "observers_join_but_never_bootstrap",
        observers_join_but_never_bootstrap,
    ),
    (
        "bootstrap_waits_for_min_voters",
        bootstrap_waits_for_min_voters,
    ),
    (
        "a_late_node_joins_as_learner_and_becomes_a_voter_up_to_the_limit",
        a_late_node_joins_as_learner_and_becomes_a_voter_up_to_the_limit,
    ),
    (
        "idle_group_quiesces_and_wakes_on_proposal_or_crash",
        idle_group_quiesces_and_wakes_on_proposal_or_crash,
    ),
    (
        "silently_dead_leader_is_replaced_within_1500_ms",
        silently_dead_leader_is_replaced_within_1500_ms,
    ),
    (
        "partitioned_follower_does_not_disrupt_the_group",
        partitioned_follower_does_not_disrupt_the_group,
    ),
    (
        "partitioned_leader_steps_down_and_serves_nothing",
        partitioned_leader_steps_down_and_serves_nothing,
    ),
    (
        "proposals_stay_in_order_despite_message_loss",
        proposals_stay_in_order_despite_message_loss,
    ),
    (
        "strong_reads_see_acknowledged_writes",
        strong_reads_see_acknowledged_writes,
    ),
    (
        "leadership_is_handed_over_at_once",
        leadership_is_handed_over_at_once,
    ),
    (
        "a_leader_that_leaves_hands_over_and_is_removed",
        a_leader_that_leaves_hands_over_and_is_removed,
    ),
];
