//! Guarded groups: the cases that the simulator's random runs do not reach.

use {
    crate::cluster::{Cluster, Id, committed, config},
    core::time::Duration,
    mosaik_protocol::consensus::{Config, Input, Permit, limits},
};

const LONG: Duration = Duration::from_secs(30);

/// Founds a group by order, waits until all members vote, and commits one command.
fn founded(count: Id) -> Cluster {
    let mut cluster = Cluster::configured(1..=count, |config| config.guarded = true);
    cluster.input(count, Input::Recover);
    cluster.until("all members vote", |c| {
        (1..=count).all(|id| c.membership(id).voters().len() == usize::from(count))
    });
    assert_eq!(cluster.execute(count, "kept"), committed(1));
    cluster.all_applied(1);
    cluster
}

/// Kills `old` and starts its disk under the key of `new`.
fn restart_as(cluster: &mut Cluster, old: Id, new: Id) {
    cluster.crash(old);
    cluster.add(Config {
        guarded: true,
        ..config(new)
    });
    cluster.crash(new);
    let disk = cluster.nodes[&old].disk.clone();
    cluster.put_back(new, disk);
    cluster.start(new);
}

#[test]
fn a_disk_still_stands_for_its_voter_after_many_restarts() {
    let mut cluster = founded(1);
    let last = 3 * limits::FORMER as Id;
    for id in 1..last {
        restart_as(&mut cluster, id, id + 1);
    }
    cluster.run(LONG);
    let node = &cluster.nodes[&last];
    assert!(node.core.as_ref().unwrap().stall().is_some());
    let (permit, token) = node.permits[0];
    assert_eq!(permit, Permit::Resume);
    assert!((20..=30).contains(&node.permits.len()), "once a second");
    assert!(node.permits.iter().all(|asked| *asked == (permit, token)));

    cluster.input(last, Input::Permitted(token ^ 1));
    cluster.run(LONG);
    assert_eq!(cluster.leader(), None);
    cluster.input(last, Input::Permitted(token));
    cluster.lead();
    assert_eq!(cluster.execute(last, "new"), committed(2));
    assert_eq!(cluster.nodes[&last].status().term.epoch(), 1);
}

#[test]
fn a_member_that_reopens_its_store_keeps_its_vote() {
    let mut cluster = founded(1);
    let before = cluster.nodes[&1].status();
    cluster.input(1, Input::Stop);
    cluster.crash(1);
    let disk = cluster.nodes[&1].disk.clone();
    cluster.put_back(1, disk);
    cluster.start(1);
    cluster.lead();
    let after = cluster.nodes[&1].status();
    assert_eq!((after.me, after.lineage), (before.me, before.lineage));
    assert_eq!(cluster.execute(1, "new"), committed(2));
}

#[test]
fn an_order_ends_when_its_member_finds_a_leader() {
    for is_blank in [false, true] {
        let mut cluster = founded(3);
        let lineage = cluster.nodes[&3].status().lineage;
        restart_as(&mut cluster, 1, 4);
        if is_blank {
            cluster.crash(4);
            cluster.wipe(4);
            cluster.start(4);
        }
        cluster.input(4, Input::Recover);
        cluster.until("it joins", |c| c.nodes[&4].status().leader.is_some());
        cluster.partition(&[4]);
        cluster.run(LONG);
        let status = cluster.nodes[&4].status();
        assert_eq!((status.lineage, status.leader), (lineage, None));
    }
}
