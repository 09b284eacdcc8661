//! Tests members whose messages take a long time.

use {
    crate::cluster::{Cluster, Id, config},
    core::time::Duration,
    mosaik_protocol::consensus::Body,
    std::collections::BTreeSet,
};

const ONE_WAY: Duration = Duration::from_millis(125);

fn spare(cluster: &Cluster, id: Id) -> Option<u32> {
    let strength = cluster.nodes[&id].status().strength;
    strength.map(|strength| strength.spare)
}

#[test]
fn a_distant_voter_may_answer_late_but_not_stay_silent() {
    let mut cluster = Cluster::configured([1, 2, 3], |config| config.quiesce = false);
    let leader = cluster.lead();
    cluster.until("all answer", |c| spare(c, leader) == Some(1));
    for node in cluster.nodes.values_mut() {
        node.delay = ONE_WAY;
    }
    cluster.run(Duration::from_secs(3));

    // From now on, every answer is as late as if the transport had to resend it.
    let voter = cluster.others(leader)[0];
    cluster.nodes.get_mut(&voter).unwrap().delay = 5 * ONE_WAY;
    for _ in 0..100 {
        cluster.run(Duration::from_millis(50));
        assert_eq!(spare(&cluster, leader), Some(1));
    }

    cluster.kill_silently(voter);
    let took = cluster.until("it is missed", |c| spare(c, leader) == Some(0));
    assert!(took < config(leader).death_timeout(), "{took:?}");
}

/// Regression test: each read from the store made the leader forget the appends in flight, so it
/// sent its whole log at once.
#[test]
fn entries_from_the_store_are_subject_to_flow_control() {
    const WINDOW: usize = 4;
    let mut cluster = Cluster::configured([1], |config| {
        config.cache_bytes = 0;
        config.append_bytes = 100;
        config.inflight_appends = WINDOW;
    });
    let leader = cluster.lead();
    for _ in 0..50 {
        cluster.execute(leader, &"x".repeat(100));
    }
    cluster.recorded = Some(Vec::new());
    cluster.add(config(2));
    cluster.nodes.get_mut(&2).unwrap().delay = ONE_WAY;
    cluster.all_applied(50);

    let (mut in_flight, mut most) = (BTreeSet::new(), 0);
    for message in cluster.recorded.take().unwrap() {
        match message.body {
            Body::Append { entries, .. } => in_flight.extend(entries.last().map(|last| last.index)),
            Body::AppendAck { matched } => in_flight.retain(|last| *last > matched),
            Body::AppendReject { .. } => in_flight.clear(),
            _ => {}
        }
        most = most.max(in_flight.len());
    }
    assert_eq!(most, WINDOW);
}
