//! Tests bootstrapping when `min_voters` is more than half of all nodes.

use {
    crate::cluster::{Cluster, committed, config, peer},
    core::time::Duration,
    mosaik_protocol::consensus::{Body, Config, Lineage, RoleName},
    std::collections::BTreeSet,
};

const SECOND: Duration = Duration::from_secs(1);

fn of_three(id: u8) -> Config {
    let mut config = config(id);
    config.min_voters = 3;
    config
}

/// Returns three connected nodes, of which only two have received the genesis entry.
fn two_of_three_founders() -> Cluster {
    let mut cluster = Cluster::new([]);
    for id in 1..=3 {
        cluster.add(of_three(id));
    }
    cluster.filter = Some(Box::new(|message| {
        message.to.peer != peer(3) || !matches!(message.body, Body::Genesis(_))
    }));
    cluster.until("two have accepted a genesis", |c| {
        let taken = |id: &u8| c.nodes[id].status().lineage != Lineage::NONE;
        [1, 2].iter().all(taken)
    });
    assert_eq!(cluster.nodes[&3].status().lineage, Lineage::NONE);
    cluster
}

fn lineages_with_leaders(cluster: &Cluster) -> usize {
    let lineages = cluster.leaders.keys().map(|(lineage, _)| *lineage);
    lineages.collect::<BTreeSet<_>>().len()
}

/// Regression test: five nodes formed two groups although `min_voters` was a majority. Two of the
/// three proposed voters elected a leader, while the third formed a group with the other two nodes.
// Guarantees: G5
#[test]
fn genesis_below_min_voters_elects_no_leader_when_a_voter_bootstraps_elsewhere() {
    let mut cluster = two_of_three_founders();
    for (a, b) in [(1, 4), (1, 5), (2, 4), (2, 5)] {
        cluster.cut.extend([(a, b), (b, a)]);
    }
    cluster.partition(&[1, 2]);
    cluster.filter = None;
    for id in [4, 5] {
        cluster.add(of_three(id));
    }
    cluster.until("the other three have bootstrapped", |c| {
        c.nodes[&3].status().role == RoleName::Leader
    });
    assert_eq!(cluster.execute(4, "a"), committed(1));
    cluster.run(SECOND * 20);
    assert_eq!(lineages_with_leaders(&cluster), 1);
    cluster.heal();
    cluster.until("all five are one group", |c| {
        c.nodes.keys().all(|id| {
            let status = c.nodes[id].status();
            status.leader.is_some() && status.membership.len() == 5
        })
    });
    assert_eq!(lineages_with_leaders(&cluster), 1);
    assert_eq!(cluster.execute(1, "b"), committed(2));
}

// Guarantees: G5
#[test]
fn bootstrap_completes_when_a_genesis_voter_returns() {
    for forgets in [false, true] {
        let mut cluster = two_of_three_founders();
        cluster.crash(3);
        cluster.filter = None;
        cluster.run(SECOND * 5);
        assert_eq!(cluster.leader(), None, "two are too few");
        if forgets {
            cluster.wipe(3);
        }
        cluster.start(3);
        cluster.until("all three are one group", |c| {
            c.nodes.keys().all(|id| {
                let status = c.nodes[id].status();
                status.leader.is_some() && status.membership.voters().len() == 3
            })
        });
        assert_eq!(lineages_with_leaders(&cluster), 1);
        assert_eq!(cluster.execute(3, "a"), committed(1));
    }
}

/// The tests that `mutants.rs` runs against each injected bug.
#[cfg(feature = "mutants")]
pub(crate) const ALL: &[(&str, fn())] = &[
    (
        "a_newcomer_waits_for_a_silent_holder_on_its_machine",
        crate::newcomers::a_newcomer_waits_for_a_silent_holder_on_its_machine,
    ),
    (
        "genesis_below_min_voters_elects_no_leader_when_a_voter_bootstraps_elsewhere",
        genesis_below_min_voters_elects_no_leader_when_a_voter_bootstraps_elsewhere,
    ),
    (
        "bootstrap_completes_when_a_genesis_voter_returns",
        bootstrap_completes_when_a_genesis_voter_returns,
    ),
];
