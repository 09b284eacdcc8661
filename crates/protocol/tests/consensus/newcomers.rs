//! Tests new nodes: how long they search for members, and crashes while they join.

use {
    crate::cluster::{Cluster, Id, config, peer},
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::{
        consensus::{Config, Core, GroupKeyId, Input, ProcessId, Restored, Token},
        founding::Bar,
    },
};

/// Returns after how many seconds a lone node bootstraps a group. The node receives
/// `inputs` at time zero, and is then suspended for `pause_ms` milliseconds.
fn bootstrap_at(inputs: Vec<Input>, pause_ms: u64) -> u64 {
    let config = Config::new(GroupKeyId([9; 32]), peer(1), 1, 1);
    let mut out = Vec::new();
    let mut core = Core::new(config, Restored::default(), Instant::ZERO, &mut out).unwrap();
    for input in inputs.into_iter().chain([Input::Persisted(Token(1))]) {
        core.handle(Instant::ZERO, input, &mut out);
    }
    let founded = (pause_ms..60_000).step_by(100).find(|ms| {
        core.handle(Instant::from_millis(*ms), Input::Tick, &mut out);
        !core.status().lineage.is_none()
    });
    founded.expect("bootstrap must not be blocked") / 1_000
}

// Guarantees: H1 to H4
#[test]
fn a_newcomer_waits_longer_for_slow_peers_and_after_its_own_pause() {
    let listed = || Input::Discovered(vec![peer(2)]);
    assert_eq!(bootstrap_at(vec![], 0), 3);
    assert_eq!(bootstrap_at(vec![], 9_500), 12);
    assert_eq!(bootstrap_at(vec![listed()], 0), 6);
    assert_eq!(bootstrap_at(vec![listed(), Input::Connecting(true)], 0), 30);
}

// Guarantees: H1 to H4
#[test]
pub(crate) fn a_newcomer_waits_for_a_silent_holder_on_its_machine() {
    for release in [Input::LocalHolders(vec![]), Input::Recover] {
        let mut cluster = Cluster::new([1, 2]);
        for id in [1, 2] {
            cluster.input(id, Input::LocalHolders(vec![peer(3)]));
        }
        for seconds in [10, 100] {
            cluster.run(Duration::from_secs(seconds));
            for core in cluster.nodes.values().flat_map(|node| &node.core) {
                assert!(core.status().lineage.is_none());
                assert_eq!(core.stall().unwrap().silent_holder, Some(peer(3)));
            }
        }
        for id in [1, 2] {
            cluster.input(id, release.clone());
        }
        cluster.lead();
    }
}

// Guarantees: H5
#[test]
fn members_that_wait_for_a_founder_do_not_flood_each_other() {
    let mut cluster = Cluster::new([1, 2]);
    for id in [1, 2] {
        cluster.input(id, Input::Barred(Some(Bar::NoFounder)));
    }
    let mut messages = 0;
    cluster.filter = Some(Box::new(move |_| {
        messages += 1;
        assert!(messages < 500, "each hello is answered with another");
        true
    }));
    cluster.run(Duration::from_secs(10));
    assert_eq!(cluster.leader(), None);
}

/// An admitted member must stay in the lineage even while its log is empty. The leader may
/// already count it as a voter, and would then need its vote to be re-elected after a
/// restart.
#[test]
fn admitted_durable_member_keeps_its_lineage_with_an_empty_log() {
    let mut cluster = Cluster::formed([1]);
    let lineage = cluster.nodes[&1].status().lineage;
    cluster.add(config(2));
    cluster.until("it is admitted", |c| {
        c.nodes[&2].status().lineage == lineage
    });
    cluster.filter = Some(Box::new(|_| false));
    cluster.crash(1);
    cluster.run(Duration::from_secs(30));
    let status = cluster.nodes[&2].status();
    assert!(status.last.index.is_zero());
    assert_eq!(status.lineage, lineage);
}

/// In-memory members on one machine continue from any survivor. For that, the survivor must know
/// that the other voters had no disk, including a voter that crashed while it was joining.
// Guarantees: H1 to H4
#[test]
fn a_survivor_continues_whenever_a_joining_member_crashes() {
    for writers in 1..=3 {
        for survivor in 1..=writers {
            for pause_ms in [0, 1, 100] {
                let mut steps = 0;
                while crash_while_joining(writers, survivor, steps, pause_ms) {
                    steps += 1;
                }
                assert!(steps > 3, "joining takes several messages");
            }
        }
    }
}

/// Crashes a newcomer after `steps` messages and timers, and `pause_ms` later all `writers` except
/// `survivor`. Returns whether the newcomer was still joining when it crashed.
fn crash_while_joining(writers: Id, survivor: Id, steps: u32, pause_ms: u64) -> bool {
    const NEWCOMER: Id = 9;
    let in_memory = |config: &mut Config| config.process = ProcessId::new(config.peer.0[0].into());
    let mut cluster = Cluster::configured(1..=writers, in_memory);
    let leader = cluster.lead();
    cluster.run(Duration::from_secs(1));
    cluster.execute(leader, "before");
    cluster.all_applied(1);

    let mut newcomer = config(NEWCOMER);
    in_memory(&mut newcomer);
    cluster.add(newcomer);
    let mut left = 0..steps;
    cluster.until("the crash is due", |_| left.next().is_none());
    let status = cluster.nodes[&NEWCOMER].status();
    let was_joining = !status.membership.is_voter(&status.me) || status.commit < status.last.index;
    cluster.crash(NEWCOMER);
    cluster.run(Duration::from_millis(pause_ms));
    for id in (1..=writers).filter(|id| *id != survivor) {
        cluster.crash(id);
    }

    let case = format!("{survivor} of {writers} leads alone ({steps} steps, {pause_ms} ms)");
    cluster.until(&case, |c| {
        let status = c.nodes[&survivor].status();
        c.leader() == Some(survivor) && status.membership.voters() == [status.me]
    });
    cluster.execute(survivor, "after");
    assert_eq!(cluster.texts(survivor), ["before", "after"], "{case}");
    was_joining
}
