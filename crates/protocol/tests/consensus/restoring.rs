//! Tests restarting from a store that a crash left partially updated.

use {
    crate::cluster::{Cluster, committed, config},
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{
        Body, Core, Entry, EntryBody, Input, Message, Output, Position, Restored, RoleName, Write,
    },
};

/// Returns the positions of the log resets that a core requests when it starts from `restored`.
fn resets(restored: Restored) -> Vec<Position> {
    let mut out = Vec::new();
    Core::new(config(3), restored, Instant::from_millis(1), &mut out).unwrap();
    let writes = out.into_iter().filter_map(|output| match output {
        Output::Persist { writes, .. } => Some(writes),
        _ => None,
    });
    let position = |write| match write {
        Write::Reset(position) => Some(position),
        _ => None,
    };
    writes.flatten().filter_map(position).collect()
}

/// Installing a snapshot can empty the log. If a crash follows, the restart must reset the log to
/// the snapshot's position, or new entries would get too low an index.
#[test]
fn restart_resets_a_log_that_ends_before_the_snapshot() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    for n in 1..=5 {
        cluster.execute(1, &n.to_string());
    }
    cluster.all_applied(5);
    cluster.snapshot(1);
    cluster.crash(3);
    let (meta, _) = cluster.nodes[&1].disk.snapshot.clone().unwrap();
    let restored = |entries| Restored {
        hard_state: cluster.nodes[&3].disk.hard.clone(),
        snapshot: Some(meta.clone()),
        entries,
        place: 0,
        backup: 0,
    };
    let stored: Vec<_> = cluster.nodes[&3].disk.entries.values().cloned().collect();
    assert_eq!(stored.last().map(Entry::position), Some(meta.last));
    assert_eq!(resets(restored(vec![])), [meta.last]);
    assert_eq!(resets(restored(stored[..2].to_vec())), [meta.last]);
    assert_eq!(resets(restored(stored)), []);
}

/// Recovery persists the hard state before the new single-voter membership. A crash in between
/// leaves a new lineage whose log still lists the lost voters.
#[test]
fn recovery_survives_a_torn_write() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    cluster.execute(1, "a");
    cluster.all_applied(1);
    cluster.crash(2);
    cluster.crash(3);
    cluster.run(Duration::from_secs(3));
    let before = cluster.nodes[&1].disk.clone();
    cluster.input(1, Input::Recover);
    let mut torn = before.clone();
    torn.hard = cluster.nodes[&1].disk.hard.clone();
    assert_ne!(
        torn.hard.as_ref().map(|hard| hard.lineage),
        before.hard.map(|hard| hard.lineage)
    );
    cluster.crash(1);
    cluster.nodes.get_mut(&1).unwrap().disk = torn;
    cluster.start(1);
    cluster.until("it leads alone", |c| {
        c.nodes[&1].status().role == RoleName::Leader
    });
    assert_eq!(cluster.execute(1, "b"), committed(2));
}

/// A reply to a read from before the crash may arrive after the restart. If read ids were reused,
/// that reply could complete a new strong read with a stale index.
#[test]
fn read_ids_are_not_reused_after_a_restart() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let follower = cluster.others(leader)[0];
    let mut asked = || {
        cluster.recorded = Some(Vec::new());
        cluster.read(follower);
        let recorded = cluster.recorded.take().unwrap();
        cluster.crash(follower);
        cluster.start(follower);
        cluster.until("it follows again", |c| {
            c.nodes[&follower].status().leader.is_some()
        });
        recorded
            .iter()
            .find_map(|message| match message.body {
                Body::ReadIndex { seq } => Some(seq),
                _ => None,
            })
            .expect("a follower asks")
    };
    let first = asked();
    assert_ne!(first, asked());
}

/// After a restart, the state machine is loaded from the snapshot, but stored entries that
/// precede the snapshot must remain part of the log.
#[test]
fn entries_before_the_snapshot_survive_a_restart() {
    let mut cluster = Cluster::formed([1]);
    for n in 1..=5 {
        cluster.execute(1, &n.to_string());
    }
    let entries: Vec<Entry> = cluster.nodes[&1].disk.entries.values().cloned().collect();
    let hard_state = cluster.nodes[&1].disk.hard.clone();
    cluster.snapshot(1);
    let (meta, _) = cluster.nodes[&1].disk.snapshot.clone().unwrap();
    let base = |entries: &[Entry]| {
        let restored = Restored {
            hard_state: hard_state.clone(),
            snapshot: Some(meta.clone()),
            entries: entries.to_vec(),
            place: 0,
            backup: 0,
        };
        let (now, mut out) = (Instant::from_millis(1), Vec::new());
        let core = Core::new(config(1), restored, now, &mut out).unwrap();
        core.status().base.0
    };
    assert_eq!(base(&entries), 0);
    assert_eq!(base(&entries[2..]), 3);
    assert_eq!(base(&entries[5..]), 6);
    assert_eq!(base(&[]), meta.last.index.0);
}

/// Regression test: if a group's founder crashed after storing its vote but before storing the
/// first log entry, it restarted in a group that could never elect a leader.
#[test]
fn founder_that_lost_its_genesis_bootstraps_again() {
    let mut cluster = Cluster::formed([1]);
    cluster.crash(1);
    let disk = &mut cluster.nodes.get_mut(&1).unwrap().disk;
    disk.entries.clear();
    let torn = disk.hard.clone().unwrap();
    assert_eq!(torn.vote, Some(torn.member));
    cluster.nodes.get_mut(&1).unwrap().machine.clear();
    cluster.start(1);
    cluster.until("it leads", |c| c.leader() == Some(1));
    let status = cluster.nodes[&1].status();
    assert_ne!((status.lineage, status.me), (torn.lineage, torn.member));
    assert_eq!(cluster.execute(1, "a"), committed(1));
}

/// The member that bootstraps the group restarts when its first log entry has reached only
/// one of the other three nodes. The group must still form.
#[test]
fn partly_delivered_genesis_reaches_all_its_voters() {
    let mut cluster = Cluster::new([]);
    cluster.filter = Some(Box::new(|message| match message.body {
        Body::Genesis(_) => message.to.peer.0[0] == 2,
        Body::GenesisAnswer { .. } => false,
        _ => true,
    }));
    for id in 1..=4 {
        let mut config = config(id);
        config.min_voters = 3;
        cluster.add(config);
    }
    cluster.until("a second voter has the genesis", |c| {
        [1, 2]
            .iter()
            .all(|id| !c.nodes[id].status().lineage.is_none())
    });
    cluster.crash(1);
    cluster.start(1);
    cluster.filter = None;
    cluster.lead();
    cluster.execute(3, "together");
    cluster.all_applied(1);
}

/// Regression test: a new commit index was persisted before conflicting entries were truncated.
/// After a crash in between, those entries were applied as committed.
// Guarantees: G1
#[test]
fn stored_commit_index_never_covers_stale_entries_after_a_crash() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let [follower, other] = cluster.others(leader)[..] else {
        panic!("expected three members")
    };
    cluster.filter = Some(Box::new(|_| false));
    let status = cluster.nodes[&follower].status();
    let append = |from, term, count, commit| {
        let entry = |at| Entry {
            index: status.last.index.plus(at),
            term,
            body: EntryBody::Noop.encode(),
        };
        Input::Receive(Message {
            lineage: status.lineage,
            from,
            to: status.me,
            term,
            body: Body::Append {
                prev: status.last,
                commit: status.last.index.plus(commit),
                entries: (1..=count).map(entry).collect(),
            },
        })
    };
    let [old, new] = [leader, other].map(|id| cluster.nodes[&id].status().me);
    cluster.input(follower, append(old, status.term, 4, 0));
    cluster.nodes.get_mut(&follower).unwrap().slow_disk = true;
    cluster.input(follower, append(new, status.term.next(), 6, 6));
    let node = &cluster.nodes[&follower];
    assert_eq!(node.status().commit, status.last.index.plus(6));
    let unconfirmed = node.unconfirmed.iter();
    let writes: Vec<_> = unconfirmed.flat_map(|(_, writes)| writes.clone()).collect();
    let before = node.disk.clone();
    for kept in 0..=writes.len() {
        cluster.crash(follower);
        let node = cluster.nodes.get_mut(&follower).unwrap();
        node.disk = before.clone();
        for write in writes[..kept].iter().cloned() {
            node.disk.apply(write);
        }
        cluster.start(follower);
        let at = |index| cluster.nodes[&follower].disk.entries[&index].term;
        let commit = cluster.nodes[&follower].status().commit;
        for index in status.last.index.0 + 1..=commit.0 {
            assert!(
                at(index) > status.term,
                "{index} after {kept} of {writes:?}"
            );
        }
    }
}
