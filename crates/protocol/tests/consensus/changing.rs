//! Tests removing members.

use {
    crate::cluster::Cluster,
    core::time::Duration,
    mosaik_protocol::consensus::{Body, Event, Input, LogIndex, Member, Message, Standing},
};

const MILLI: Duration = Duration::from_millis(1);

/// A member that is removed while the group is idle receives no messages, just as before.
/// It must still detect its removal and rejoin.
#[test]
fn quiescent_member_notices_its_removal_and_rejoins() {
    let mut cluster = Cluster::formed([1, 2, 3, 4]);
    cluster.until("the group falls silent", |c| {
        c.nodes.values().all(|n| n.status().quiet)
    });
    let leader = cluster.lead();
    let away = cluster.others(leader)[0];
    let member = cluster.nodes[&away].status().me;
    cluster.cut_silently(&[away]);
    cluster.execute(leader, "wake up");
    cluster.until("the member is removed", |c| {
        c.membership(leader).standing(&member).is_none()
    });
    assert!(cluster.nodes[&away].status().quiet);
    cluster.cut.clear();
    cluster.until("it votes again", |c| {
        c.membership(leader).standing(&member) == Some(Standing::Voter)
    });
    cluster.all_applied(1);
}

/// Regression test: a node asked to leave, rejoined and became leader. It then received its own old
/// leave request, forwarded late by a member that had been paused.
#[test]
fn leader_does_not_reply_to_its_own_stale_leave_request() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let follower = cluster.others(leader)[0];
    let (led, followed) = (
        cluster.nodes[&leader].status(),
        cluster.nodes[&follower].status(),
    );
    let member = Member::new(led.me.peer, led.me.incarnation - 1);
    cluster.recorded = Some(Vec::new());
    let wish = Message {
        lineage: led.lineage,
        from: followed.me,
        to: led.me,
        term: led.term,
        body: Body::Leave { member },
    };
    cluster.input(leader, Input::Receive(wish));
    cluster.run(MILLI * 500);
    let mut said = cluster.recorded.take().unwrap();
    said.retain(|message| message.to.peer == message.from.peer);
    assert_eq!(said, []);
}

/// A dead voter in a group of three must not be removed, because the quorum would stay at
/// two. Once removed, it could not vote until it had caught up again, so the failure of
/// another voter in that time would cost the group its majority.
#[test]
fn restarted_voter_counts_before_it_catches_up() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let others = cluster.others(leader);
    let away = cluster.nodes[&others[0]].status().me;
    cluster.crash(others[0]);
    for n in 0..100 {
        cluster.execute(leader, &n.to_string());
        cluster.run(MILLI * 100);
    }
    assert_eq!(cluster.membership(leader).voters().len(), 3);
    // Drop appends to the restarted voter, so that it can vote but not catch up.
    cluster.filter = Some(Box::new(move |message| {
        message.to != away || !matches!(message.body, Body::Append { .. })
    }));
    cluster.start(others[0]);
    cluster.crash(leader);
    cluster.until("the other one leads", |c| c.leader() == Some(others[1]));
    cluster.filter = None;
    cluster.execute(others[0], "on");
    cluster.all_applied_by(&others, 101);
}

/// With no spare members to promote, removing two dead voters of five lowers the quorum to two.
#[test]
fn two_dead_voters_of_five_are_both_removed() {
    let mut cluster = Cluster::formed([1, 2, 3, 4, 5]);
    let leader = cluster.lead();
    let others = cluster.others(leader);
    cluster.crash(others[0]);
    cluster.run(MILLI * 20_000);
    assert_eq!(cluster.membership(leader).voters().len(), 5);
    cluster.crash(others[1]);
    cluster.until("three are left", |c| {
        c.leader()
            .is_some_and(|l| c.membership(l).voters().len() == 3)
    });
    cluster.crash(others[2]);
    cluster.execute(leader, "two are enough");
}

#[test]
fn dead_voter_is_removed_when_a_standby_is_promoted() {
    let mut cluster = Cluster::configured(1..=4, |config| config.max_voters = 3);
    cluster.until("one member is a standby", |c| {
        c.leader().is_some_and(|l| {
            let membership = c.membership(l);
            membership.voters().len() == 3 && membership.learners().len() == 1
        })
    });
    let leader = cluster.lead();
    let dead = cluster.membership(leader).voters().iter().find_map(|v| {
        let id = v.peer.0[0];
        (id != leader).then_some((id, *v))
    });
    let (id, dead) = dead.expect("there are others");
    cluster.crash(id);
    cluster.until("it is replaced", |c| {
        c.leader().is_some_and(|l| {
            let membership = c.membership(l);
            membership.voters().len() == 3 && membership.standing(&dead).is_none()
        })
    });
    cluster.execute(leader, "on");
}

/// Two of five voters are dead, and a third dies just before they would be removed. The leader must
/// not remove them: the change could not commit, and their votes are needed if they come back.
#[test]
fn leader_without_a_quorum_removes_no_dead_voters() {
    let mut cluster = Cluster::configured(1..=5, |config| config.quiesce = false);
    cluster.until("the group forms", |c| {
        let formed = |n: &crate::cluster::Node| {
            n.status().commit >= LogIndex(2) && n.status().membership.voters().len() == 5
        };
        c.nodes.values().all(formed) && c.leader().is_some()
    });
    let leader = cluster.lead();
    let [first, second, third, _] = cluster.others(leader)[..] else {
        panic!("expected five members")
    };
    cluster.kill_silently(first);
    cluster.kill_silently(second);
    cluster.run(MILLI * 3_600);
    cluster.kill_silently(third);
    cluster.run(MILLI * 6_000);
    assert_eq!(cluster.membership(leader).voters().len(), 5);
    cluster.start(first);
    cluster.lead();
    cluster.execute(first, "on");
}

#[test]
fn leave_waits_until_the_removal_can_commit() {
    let mut cluster = Cluster::configured(1..=3, |config| config.quiesce = false);
    cluster.until("the group forms", |c| {
        let formed = |n: &crate::cluster::Node| {
            n.status().commit >= LogIndex(2) && n.status().membership.voters().len() == 3
        };
        c.nodes.values().all(formed) && c.leader().is_some()
    });
    let leader = cluster.lead();
    let [dead, leaver] = cluster.others(leader)[..] else {
        panic!("expected three members")
    };
    cluster.kill_silently(dead);
    cluster.run(MILLI * 1_500);
    cluster.input(leaver, Input::Leave);
    cluster.run(MILLI * 400);
    assert_eq!(cluster.membership(leader).voters().len(), 3);
    cluster.start(dead);
    cluster.until("the member has left", |c| {
        c.nodes[&leaver].events.contains(&Event::Left)
    });
}
