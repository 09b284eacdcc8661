//! Tests merging lineages, including merges whose winner disappears midway.

use {
    crate::cluster::{Cluster, committed, config, peer},
    core::time::Duration,
    mosaik_protocol::consensus::{
        Body, Event, Input, Lineage, LogIndex, Member, MergePolicy, Message, RoleName, Term,
        message::Hello,
    },
};

const SECOND: Duration = Duration::from_secs(1);

/// Creates two partitioned lineages, of members 1-2 and 3-5, each with its own commands.
pub(crate) fn split(policy: MergePolicy) -> Cluster {
    let mut cluster = Cluster::new([]);
    for id in 1..=5 {
        let mut config = config(id);
        config.merge = policy;
        cluster.add(config);
        cluster.cut_silently(&[1, 2]);
    }
    cluster.partition(&[1, 2]);
    cluster.until("both sides have bootstrapped", |c| {
        c.leaders.len() == 2 && c.nodes.values().all(|n| n.status().commit >= LogIndex(2))
    });
    for n in 0..5 {
        cluster.execute(2, &format!("small {n}"));
    }
    for n in 0..10 {
        cluster.execute(4, &format!("large {n}"));
    }
    cluster
}

fn all_of(cluster: &Cluster, ids: &[u8], role: RoleName) -> bool {
    ids.iter().all(|id| cluster.nodes[id].status().role == role)
}

/// Returns a cluster whose smaller lineage is sealed, but has not resubmitted any commands yet.
pub(crate) fn sealed() -> Cluster {
    let mut cluster = split(MergePolicy::Resubmit);
    cluster.filter = Some(Box::new(|message| {
        !matches!(message.body, Body::Resubmit(_))
    }));
    cluster.heal();
    cluster.until("the small side is sealed", |c| {
        all_of(c, &[1, 2], RoleName::Retired)
    });
    cluster
}

// Guarantees: G5
#[test]
fn sealed_lineage_resumes_when_the_winner_is_gone() {
    let mut cluster = sealed();
    for id in 3..=5 {
        cluster.crash(id);
    }
    cluster.filter = None;
    for _ in 0..10 {
        cluster.run(SECOND * 10);
    }
    let lineage = cluster.nodes[&1].status().lineage;
    assert_eq!(cluster.nodes[&2].status().lineage, lineage);
    assert_eq!(cluster.execute(1, "more"), committed(6));
    cluster.all_applied_by(&[1, 2], 6);
    let mut expected: Vec<_> = (0..5).map(|n| format!("small {n}")).collect();
    expected.push("more".into());
    assert_eq!(cluster.texts(1), expected);
    let continued = |n: &crate::cluster::Node| {
        let mut events = n.events.iter();
        events.any(|event| matches!(event, Event::Continued { .. }))
    };
    assert!(cluster.nodes.values().any(continued));

    // Restart the other members. The lineages merge without losing or duplicating commands.
    for id in 3..=5 {
        cluster.start(id);
    }
    cluster.until("there is one lineage", |c| {
        let lineage = c.nodes[&1].status().lineage;
        c.nodes.values().all(|n| n.status().lineage == lineage)
    });
    cluster.all_applied(16);
    for id in 1..=5 {
        let mut texts = cluster.texts(id);
        texts.sort();
        texts.dedup();
        assert_eq!(texts.len(), 16);
    }
}

#[test]
fn sealed_lineage_waits_for_the_winner() {
    let mut cluster = sealed();
    let lineage = cluster.nodes[&1].status().lineage;
    cluster.partition(&[1, 2]);
    cluster.run(SECOND * 30);
    assert!(all_of(&cluster, &[1, 2], RoleName::Retired));
    assert_eq!(cluster.nodes[&1].status().lineage, lineage);
    cluster.filter = None;
    cluster.heal();
    cluster.all_applied(15);
}

/// A leaderless member starts merging into another lineage, which then disappears. The member must
/// return, because its old lineage may need its vote.
#[test]
fn member_returns_to_its_lineage_after_a_failed_merge() {
    let mut cluster = split(MergePolicy::Resubmit);
    let lineage = cluster.nodes[&5].status().lineage;
    cluster.crash(3);
    cluster.crash(4);
    cluster.filter = Some(Box::new(|message| {
        !matches!(message.body, Body::Resubmit(_))
    }));
    cluster.heal();
    cluster.until("it yields", |c| all_of(c, &[5], RoleName::Retired));
    cluster.partition(&[5]);
    cluster.until("it returns", |c| !all_of(c, &[5], RoleName::Retired));
    assert_eq!(cluster.nodes[&5].status().lineage, lineage);
    cluster.cut.retain(|pair| !matches!(pair, (3, 5) | (5, 3)));
    cluster.cut_silently(&[1, 2]);
    cluster.start(3);
    cluster.until("two of three lead", |c| {
        [3, 5]
            .iter()
            .any(|id| c.nodes[id].status().role == RoleName::Leader)
    });
    assert_eq!(cluster.execute(5, "on"), committed(11));
}

/// A member must not install a snapshot that arrives while it resubmits its log in a merge. If the
/// merge is abandoned, the member has to resume from the last entry that it applied.
#[test]
fn merging_member_refuses_snapshots() {
    let mut cluster = split(MergePolicy::Resubmit);
    cluster.all_applied_by(&[3, 4, 5], 10);
    let leads = |id: &u8| cluster.nodes[id].status().role == RoleName::Leader;
    let leader = (3..=5).find(leads).unwrap();
    let member = (3..=5).find(|id| *id != leader).unwrap();
    let (status, now) = (cluster.nodes[&leader].status(), cluster.now);
    let core = cluster.nodes[&leader].core.as_ref().unwrap();
    let mut meta = core.snapshot_meta(status.applied).unwrap();
    meta.last.index = meta.last.index.plus(10);
    let position = meta.last;
    let core = cluster.nodes.get_mut(&member).unwrap().core.as_mut();
    let core = core.unwrap();
    let offer = Message {
        lineage: status.lineage,
        from: status.me,
        to: core.me(),
        term: status.term,
        body: Body::Snapshot(Box::new(meta)),
    };
    core.handle(now, Input::Receive(offer), &mut Vec::new());
    assert!(core.wants_snapshot(position));

    for id in (3..=5).filter(|id| *id != member) {
        cluster.crash(id);
    }
    cluster.filter = Some(Box::new(|message| {
        !matches!(message.body, Body::Resubmit(_))
    }));
    cluster.heal();
    cluster.until("it yields", |c| all_of(c, &[member], RoleName::Retired));
    let core = cluster.nodes[&member].core.as_ref().unwrap();
    assert!(!core.wants_snapshot(position));
}

/// The loser of a merge normally waits for the winner to respond. `Recover` ends that wait at once.
#[test]
fn recover_resumes_a_sealed_lineage_at_once() {
    let mut cluster = sealed();
    for id in 3..=5 {
        cluster.crash(id);
    }
    cluster.filter = None;
    cluster.input(1, Input::Recover);
    cluster.until("it leads again", |c| {
        c.nodes[&1].status().role == RoleName::Leader
    });
    assert_eq!(cluster.execute(1, "more"), committed(6));
    cluster.until("the other member joins", |c| {
        c.nodes[&1].status().lineage == c.nodes[&2].status().lineage
    });
    cluster.all_applied_by(&[1, 2], 6);
}

fn snapshots(cluster: &mut Cluster, ids: &[u8]) {
    for id in ids {
        cluster.snapshot(*id);
    }
}

fn lineages(cluster: &Cluster) -> usize {
    let lineages = cluster.nodes.values().map(|n| n.status().lineage);
    lineages.collect::<std::collections::BTreeSet<_>>().len()
}

/// Compacted commands cannot be resubmitted, so the compacted lineage wins the merge.
// Guarantees: G5
#[test]
fn compacted_lineage_wins_the_merge() {
    let mut cluster = split(MergePolicy::Resubmit);
    cluster.all_applied_by(&[1, 2], 5);
    snapshots(&mut cluster, &[1, 2]);
    let winner = cluster.nodes[&1].status().lineage;
    cluster.heal();
    cluster.all_in(winner);
    cluster.all_applied(15);
}

// Guarantees: G5
#[test]
fn two_compacted_lineages_stay_apart_and_lose_nothing() {
    let mut cluster = split(MergePolicy::Resubmit);
    cluster.all_applied_by(&[1, 2], 5);
    cluster.all_applied_by(&[3, 4, 5], 10);
    snapshots(&mut cluster, &[1, 2, 3, 4, 5]);
    cluster.heal();
    for _ in 0..10 {
        cluster.run(SECOND * 10);
    }
    assert_eq!(lineages(&cluster), 2);
    let apart = |n: &crate::cluster::Node| {
        let mut events = n.events.iter();
        events.any(|event| matches!(event, Event::Apart(_)))
    };
    assert!(cluster.nodes.values().any(apart), "no `Apart` event");
    assert_eq!(cluster.execute(1, "here"), committed(6));
    assert_eq!(cluster.execute(4, "there"), committed(11));

    // An operator resolves the fork by restarting one side with `MergePolicy::Discard`.
    for id in [1, 2] {
        cluster.nodes.get_mut(&id).unwrap().config.merge = MergePolicy::Discard;
        cluster.crash(id);
        cluster.start(id);
    }
    cluster.until("there is one lineage", |c| lineages(c) == 1);
    cluster.all_applied(11);
}

/// After losing a merge, a member cannot resubmit commands that it has compacted. It must keep its
/// snapshot, which may be their last copy, until other members have resubmitted them.
// Guarantees: G5
#[test]
fn compacted_member_waits_for_others_to_resubmit() {
    let mut cluster = split(MergePolicy::Resubmit);
    cluster.all_applied_by(&[1, 2], 5);
    let leader = [1, 2]
        .into_iter()
        .find(|id| cluster.nodes[id].status().role == RoleName::Leader)
        .unwrap();
    let cut = 3 - leader;
    cluster.snapshot(cut);
    let member = cluster.nodes[&leader].status().me;
    // Only the leader has the full log. Block its resubmissions.
    cluster.filter = Some(Box::new(move |message| {
        !matches!(message.body, Body::Resubmit(_)) || message.from != member
    }));
    let old = cluster.nodes[&cut].status().lineage;
    cluster.heal();
    cluster.until("the small side is sealed", |c| {
        all_of(c, &[1, 2], RoleName::Retired)
    });
    cluster.run(SECOND * 30);
    assert_eq!(cluster.nodes[&cut].status().lineage, old);
    cluster.filter = None;
    cluster.until("there is one lineage", |c| lineages(c) == 1);
    cluster.all_applied(15);
}

/// If a different lineage becomes the winner midway through a merge, resubmission must restart from
/// the first command, because the new winner has not received the earlier ones.
#[test]
fn resubmission_restarts_when_the_winner_changes() {
    let mut cluster = Cluster::new([]);
    for id in 1..=6 {
        let mut config = config(id);
        config.append_bytes = 1;
        cluster.add(config);
        cluster.cut_silently(&[1, 2]);
        cluster.cut_silently(&[6]);
    }
    cluster.partition(&[1, 2]);
    cluster.partition(&[6]);
    cluster.until("three sides have bootstrapped", |c| {
        lineages(c) == 3 && c.nodes.values().all(|n| n.status().commit >= LogIndex(2))
    });
    for n in 0..5 {
        cluster.execute(2, &format!("small {n}"));
    }
    for n in 0..10 {
        cluster.execute(4, &format!("large {n}"));
    }
    // Let two of the five commands through before the winning side disappears.
    cluster.filter = Some(Box::new(|message| match &message.body {
        Body::Resubmit(resubmit) => resubmit.upto.0 <= 2,
        _ => true,
    }));
    cluster.cut.retain(|(a, b)| [*a, *b].contains(&6));
    for id in 1..=5 {
        cluster.crash(id);
        cluster.start(id);
    }
    cluster.until("two commands are resubmitted", |c| {
        c.nodes[&4].machine.len() == 12 && all_of(c, &[1, 2], RoleName::Retired)
    });
    for id in 3..=5 {
        cluster.crash(id);
    }
    cluster.filter = None;
    cluster.heal();
    cluster.until("the last side has them all", |c| {
        c.nodes[&6].machine.len() == 5
    });
    let expected: Vec<_> = (0..5).map(|n| format!("small {n}")).collect();
    assert_eq!(cluster.texts(6), expected);
}

/// A lineage whose only entry was never acknowledged has nothing to lose, so its member joins
/// another lineage even with `MergePolicy::Refuse`.
#[test]
fn unacknowledged_genesis_is_abandoned_for_any_lineage() {
    let mut cluster = Cluster::new([]);
    cluster.filter = Some(Box::new(|message| {
        message.from.peer.0[0] != 1 || !matches!(message.body, Body::Genesis(_))
    }));
    for id in 1..=3 {
        let mut config = config(id);
        config.merge = MergePolicy::Refuse;
        cluster.add(config);
        cluster.cut_silently(&[3]);
    }
    cluster.partition(&[3]);
    cluster.until("node 1 has bootstrapped with two voters", |c| {
        !c.nodes[&1].status().lineage.is_none()
    });
    cluster.crash(2);
    cluster.wipe(2);
    cluster.heal();
    cluster.partition(&[1]);
    cluster.start(2);
    cluster.until("the others have bootstrapped too", |c| {
        [2, 3]
            .iter()
            .all(|id| c.nodes[id].status().commit >= LogIndex(2))
    });
    assert_eq!(cluster.nodes[&1].status().commit, LogIndex::ZERO);
    cluster.heal();
    cluster.until("there is one lineage", |c| {
        lineages(c) == 1 && c.nodes[&1].status().commit >= LogIndex(2)
    });
}

/// Regression test: a snapshot that finished saving during a merge replaced the previous snapshot
/// on disk, but the member later offered the deleted snapshot to followers.
#[test]
fn snapshot_saved_during_a_merge_is_offered_afterwards() {
    let mut cluster = split(MergePolicy::Resubmit);
    cluster.all_applied_by(&[1, 2], 5);
    // Compact only the entries before the first command, so that this lineage can still
    // resubmit all of its commands in a merge.
    let upto = LogIndex(1);
    let taken = |c: &mut Cluster, id: u8| {
        let node = c.nodes.get_mut(&id).unwrap();
        let core = node.core.as_ref().unwrap();
        let meta = core.snapshot_meta(core.status().applied).unwrap();
        node.disk.snapshot = Some((meta.clone(), node.machine.clone()));
        Input::SnapshotTaken { meta, upto }
    };
    for id in [1, 2] {
        let input = taken(&mut cluster, id);
        cluster.input(id, input);
    }
    for n in 5..8 {
        cluster.execute(2, &format!("small {n}"));
    }
    cluster.all_applied_by(&[1, 2], 8);
    let late = [1, 2].map(|id| (id, taken(&mut cluster, id)));
    cluster.filter = Some(Box::new(|message| {
        !matches!(message.body, Body::Resubmit(_))
    }));
    cluster.heal();
    cluster.until("the small side is sealed", |c| {
        all_of(c, &[1, 2], RoleName::Retired)
    });
    for (id, input) in late {
        cluster.input(id, input);
    }
    for id in 3..=5 {
        cluster.crash(id);
    }
    cluster.filter = None;
    for _ in 0..10 {
        cluster.run(SECOND * 10);
    }
    assert_eq!(cluster.execute(1, "more"), committed(9));
    cluster.add(config(6));
    cluster.all_applied_by(&[1, 2, 6], 9);
}

/// Regression test: leaderless members with compacted logs took turns starting and
/// abandoning a merge. A merging member does not vote, so they never elected a leader.
#[test]
fn compacted_members_elect_a_leader_before_merging() {
    let mut cluster = split(MergePolicy::Resubmit);
    cluster.all_applied_by(&[1, 2], 5);
    cluster.all_applied_by(&[3, 4, 5], 10);
    snapshots(&mut cluster, &[1, 2, 3, 4, 5]);
    cluster.crash(1);
    cluster.crash(2);
    cluster.filter = Some(Box::new(|message| {
        !matches!(message.body, Body::PreVote { .. } | Body::Vote { .. })
    }));
    cluster.heal();
    cluster.start(1);
    cluster.start(2);
    let death_timeout = config(1).death_timeout();
    let role = |c: &Cluster, id: u8| c.nodes[&id].status().role;
    for _ in 0..40 {
        cluster.run(death_timeout / 10);
        for id in [1, 2] {
            assert_ne!(role(&cluster, id), RoleName::Retired);
        }
    }
    cluster.filter = None;
    cluster.until("one of them leads", |c| {
        [1, 2].iter().any(|id| role(c, *id) == RoleName::Leader)
    });
    assert_eq!(cluster.execute(1, "here"), committed(6));
}

/// Regression test: a command that was resent during a merge was counted once per attempt.
#[test]
fn resent_commands_are_counted_once() {
    let mut cluster = split(MergePolicy::Resubmit);
    let mut lost = 0;
    cluster.filter = Some(Box::new(move |message| match &message.body {
        Body::Resubmit(resubmit) if !resubmit.commands.is_empty() => {
            lost += 1;
            lost > 6
        }
        _ => true,
    }));
    cluster.heal();
    cluster.all_applied(15);
    let counted = cluster.nodes.values().flat_map(|n| &n.events);
    let counted: Vec<_> = counted
        .filter_map(|event| match event {
            Event::Merged { resubmitted, .. } => Some(*resubmitted),
            _ => None,
        })
        .collect();
    assert!(counted.len() == 2 && counted.contains(&5), "{counted:?}");
    assert!(counted.iter().all(|count| *count <= 5), "{counted:?}");
}

/// The tests that `mutants.rs` runs against each injected bug.
#[cfg(feature = "mutants")]
pub(crate) const ALL: &[(&str, fn())] = named![
    two_compacted_lineages_stay_apart_and_lose_nothing,
    compacted_lineage_wins_the_merge,
];

/// A leader must rank its lineage in a merge by the voter count that it has advertised,
/// even after losing a voter. Otherwise, both lineages could conclude that they have lost.
// Guarantees: G5
#[test]
fn merge_is_decided_by_the_advertised_voter_count() {
    let mut cluster = Cluster::formed([1, 2, 3, 4]);
    let leader = cluster.lead();
    let leaver = cluster.others(leader)[0];
    cluster.input(leaver, Input::Leave);
    cluster.until("a voter has left", |c| {
        c.membership(leader).voters().len() == 3
    });
    let send_hello = |cluster: &mut Cluster, voters| {
        let member = Member::new(peer(9), 1_000);
        let hello = Hello {
            group: cluster.nodes[&leader].config.group,
            formed: true,
            leader: Some(member),
            voters,
            ..Hello::default()
        };
        let message = Message {
            lineage: Lineage([1; 32]),
            from: member,
            to: cluster.nodes[&leader].status().me,
            term: Term(1),
            body: Body::Hello(Box::new(hello)),
        };
        assert!(Lineage([1; 32]) < cluster.nodes[&leader].status().lineage);
        cluster.input(leader, Input::Receive(message));
        cluster.nodes[&leader].status().sealed
    };
    assert!(!send_hello(&mut cluster, 3));
    assert!(send_hello(&mut cluster, 5));
}

#[test]
fn a_sealed_lineage_that_loses_the_winner_reports_a_stall() {
    let mut cluster = sealed();
    cluster.partition(&[1, 2]);
    let waited = cluster.until("both members report a stall", |c| {
        [1, 2]
            .iter()
            .all(|id| c.nodes[id].core.as_ref().unwrap().stall().is_some())
    });
    assert!(waited < SECOND * 10);
}

#[test]
fn pending_proposal_survives_a_merge_unless_configured_to_fail() {
    for must_fail in [false, true] {
        let mut cluster = sealed();
        cluster.crash(2);
        cluster
            .nodes
            .get_mut(&2)
            .unwrap()
            .config
            .merge_fails_proposals = must_fail;
        cluster.start(2);
        cluster.until("the member resumes merging", |c| {
            all_of(c, &[2], RoleName::Retired)
        });
        let proposal = cluster.propose(2, "late");
        cluster.filter = None;
        assert_eq!(cluster.outcome(2, proposal) == committed(16), !must_fail);
        cluster.run(SECOND * 10);
        assert_eq!(cluster.texts(3).contains(&"late".to_owned()), !must_fail);
    }
}
