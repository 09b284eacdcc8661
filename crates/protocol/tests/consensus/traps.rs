//! One scripted scenario for each well-known mistake in Raft implementations.

use {
    crate::cluster::{Cluster, Id, config, peer},
    core::time::Duration,
    mosaik_protocol::consensus::{
        Body, Core, Entry, EntryBody, Genesis, GroupKeyId, Input, LogIndex, Member, Membership,
        Message, Outcome, Position, Preference, ReadOutcome, RoleName, Standing, Term,
        message::{Forward, ForwardAnswer, Verdict},
    },
};

const SECOND: Duration = Duration::from_secs(1);

fn join_request(id: Id) -> Body {
    let (member, preference) = (Member::new(peer(id), 1_000), Preference::Normal);
    Body::Join { member, preference }
}

/// Injects a message from `from` to `to` in the receiver's lineage, and returns the replies.
fn say(cluster: &mut Cluster, from: Id, to: Id, term: Term, body: Body) -> Vec<Message> {
    let status = cluster.nodes[&to].status();
    let core = cluster.nodes.get(&from).and_then(|node| node.core.as_ref());
    let from = core.map_or(Member::new(peer(from), 1_000), Core::me);
    let message = Message {
        lineage: status.lineage,
        from,
        to: status.me,
        term,
        body,
    };
    cluster.recorded = Some(Vec::new());
    cluster.input(to, Input::Receive(message));
    cluster.recorded.take().unwrap()
}

fn granted(answers: &[Message]) -> bool {
    answers
        .iter()
        .any(|message| matches!(message.body, Body::VoteAnswer { granted: true }))
}

fn last(cluster: &Cluster, id: Id) -> Position {
    cluster.nodes[&id].status().last
}

/// Drops appends to everyone, so that a new leader commits nothing.
fn starve(cluster: &mut Cluster) {
    cluster.filter = Some(Box::new(|message| {
        !matches!(message.body, Body::Append { .. })
    }));
}

/// Returns a re-elected leader that has not committed in its new term, and the index of an
/// unreplicated entry from its previous term.
fn unready_leader() -> (Cluster, Id, LogIndex) {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    starve(&mut cluster);
    cluster.propose(leader, "old");
    let old = last(&cluster, leader).index;
    let me = cluster.nodes[&leader].status().me;
    cluster.filter = Some(Box::new(move |message| match message.body {
        Body::Append { .. } => false,
        Body::PreVote { .. } | Body::Vote { .. } => message.from == me,
        _ => true,
    }));
    cluster.crash(leader);
    cluster.start(leader);
    let term = cluster.nodes[&leader].status().term;
    cluster.until("it leads again", |c| {
        let status = c.nodes[&leader].status();
        status.role == RoleName::Leader && status.term > term
    });
    assert!(cluster.nodes[&leader].status().commit < old);
    (cluster, leader, old)
}

#[test]
fn a_member_votes_once_a_term_across_a_restart() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let term = cluster.nodes[&2].status().term.plus(5);
    let vote = Body::Vote {
        last: last(&cluster, 2),
        transfer: true,
    };
    assert!(granted(&say(&mut cluster, 1, 2, term, vote.clone())));
    cluster.kill_silently(2);
    cluster.start(2);
    assert_eq!(cluster.nodes[&2].status().term, term);
    assert!(!granted(&say(&mut cluster, 3, 2, term, vote.clone())));
    assert!(granted(&say(&mut cluster, 1, 2, term, vote)));
}

#[test]
fn vote_is_stored_before_it_is_sent() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let term = cluster.nodes[&2].status().term.plus(5);
    let vote = Body::Vote {
        last: last(&cluster, 2),
        transfer: true,
    };
    cluster.nodes.get_mut(&2).unwrap().slow_disk = true;
    assert!(!granted(&say(&mut cluster, 1, 2, term, vote)));
    cluster.recorded = Some(Vec::new());
    cluster.confirm(2);
    assert!(granted(&cluster.recorded.take().unwrap()));
}

/// A follower's acknowledgement of an entry is delayed while its vote is written to disk. If a new
/// leader replaces the entry meanwhile, the follower must not acknowledge the old entry.
#[test]
fn overwritten_entry_is_not_acknowledged() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let [follower, other] = cluster.others(leader)[..] else {
        panic!("expected three members")
    };
    let (term, prev) = (
        cluster.nodes[&leader].status().term,
        last(&cluster, follower),
    );
    cluster.filter = Some(Box::new(|message| {
        !matches!(message.body, Body::AppendAck { .. })
    }));
    cluster.propose(leader, "a");
    cluster.run(SECOND / 50);
    let end = last(&cluster, follower);
    assert!(cluster.nodes[&follower].status().commit < end.index);
    cluster.nodes.get_mut(&follower).unwrap().slow_disk = true;
    let append = |prev, entries| Body::Append {
        prev,
        commit: LogIndex(0),
        entries,
    };
    let transfer = true;
    let vote = Body::Vote {
        last: end,
        transfer,
    };
    let next = term.plus(1);
    say(&mut cluster, other, follower, next, vote);
    say(&mut cluster, other, follower, next, append(end, vec![]));
    let entry = Entry {
        index: end.index,
        term: term.plus(2),
        body: EntryBody::Noop.encode(),
    };
    let replaced = append(prev, vec![entry]);
    say(&mut cluster, leader, follower, term.plus(2), replaced);
    cluster.recorded = Some(Vec::new());
    cluster.confirm(follower);
    let mut said = cluster.recorded.take().unwrap();
    assert!(granted(&said));
    said.retain(|message| matches!(message.body, Body::AppendAck { .. }));
    assert!(said.iter().all(|ack| ack.term > next), "{said:?}");
}

#[test]
fn a_candidate_whose_log_is_behind_gets_no_vote() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    cluster.execute(1, "a");
    cluster.all_applied(1);
    let term = cluster.nodes[&2].status().term.plus(5);
    let Position { term: at, index } = last(&cluster, 2);
    let vote = Body::Vote {
        last: Position::new(at, index.prev()),
        transfer: true,
    };
    assert!(!granted(&say(&mut cluster, 3, 2, term, vote)));
}

#[test]
fn votes_are_refused_while_the_leader_is_alive() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    cluster.run(SECOND);
    let leader = cluster.lead();
    let [a, b] = cluster.others(leader)[..] else {
        panic!("expected three members")
    };
    let before = cluster.nodes[&a].status();
    let position = last(&cluster, a);
    let vote = Body::Vote {
        last: position,
        transfer: false,
    };
    assert!(!granted(&say(
        &mut cluster,
        b,
        a,
        before.term.plus(1),
        vote
    )));
    let answers = say(
        &mut cluster,
        b,
        a,
        before.term,
        Body::PreVote { last: position },
    );
    assert!(
        answers
            .iter()
            .all(|m| !matches!(m.body, Body::PreVoteAnswer { granted: true, .. }))
    );
    assert_eq!(cluster.nodes[&a].status().term, before.term);
}

/// Reproduces figure 8 of the Raft paper: an old term's entry on a majority is not yet committed.
#[test]
fn entries_of_older_terms_are_not_committed_by_counting() {
    let (mut cluster, leader, old) = unready_leader();
    let term = cluster.nodes[&leader].status().term;
    for id in cluster.others(leader) {
        say(
            &mut cluster,
            id,
            leader,
            term,
            Body::AppendAck { matched: old },
        );
    }
    assert!(cluster.nodes[&leader].status().commit < old);
    for id in cluster.others(leader) {
        say(
            &mut cluster,
            id,
            leader,
            term,
            Body::AppendAck {
                matched: old.next(),
            },
        );
    }
    assert_eq!(cluster.nodes[&leader].status().commit, old.next());
}

#[test]
fn a_new_leader_answers_no_strong_read_before_it_has_committed() {
    let (mut cluster, leader, _) = unready_leader();
    cluster.input(leader, Input::Read(77));
    cluster.run(SECOND / 4);
    assert!(!cluster.nodes[&leader].reads.contains_key(&77));
    cluster.filter = None;
    cluster.until("the read is served", |c| {
        c.nodes[&leader].reads.contains_key(&77)
    });
    let (outcome, seen) = cluster.nodes[&leader].reads[&77];
    assert!(matches!(outcome, ReadOutcome::Ready(_)));
    assert_eq!(seen, 1, "the old entry was committed before the read");
}

/// A leader must not answer a follower's read request if it can reach only that follower,
/// and the two of them are not a majority.
#[test]
fn leader_without_a_majority_serves_no_follower_read() {
    let mut cluster = Cluster::formed([1, 2, 3, 4, 5]);
    let old = cluster.lead();
    let asker = cluster.others(old)[0];
    cluster.cut_silently(&[old, asker]);
    cluster.input(asker, Input::Read(77));
    cluster.run(SECOND);
    assert!(!cluster.nodes[&asker].reads.contains_key(&77));
}

/// A new leader must commit an entry before it changes the membership (Ongaro's fix to Raft).
#[test]
fn a_new_leader_changes_no_membership_before_it_has_committed() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let old = cluster.lead();
    let new = cluster.others(old)[0];
    starve(&mut cluster);
    let target = cluster.nodes[&new].status().me;
    cluster.input(old, Input::Transfer(Some(target)));
    cluster.until("it leads", |c| c.leader() == Some(new));
    let status = cluster.nodes[&new].status();
    assert!(status.membership_index <= status.commit && status.commit < status.last.index);
    say(&mut cluster, 8, new, status.term, join_request(8));
    assert_eq!(cluster.membership(new).len(), 3);
    cluster.filter = None;
    cluster.until("the member is admitted", |c| c.membership(new).len() == 4);
}

#[test]
fn learners_and_observers_are_not_counted() {
    let mut cluster = Cluster::new([]);
    for id in 1..=7 {
        let mut config = config(id);
        config.max_voters = 3;
        if id > 5 {
            config.preference = Preference::Observer;
        }
        cluster.add(config);
    }
    cluster.until("everyone is there", |c| {
        c.nodes.values().all(|n| {
            let membership = n.status().membership;
            membership.voters().len() == 3 && membership.learners().len() == 2
        })
    });
    let leader = cluster.lead();
    let voters = cluster.membership(leader);
    let others = voters
        .voters()
        .iter()
        .map(|member| member.peer.0[0])
        .filter(|id| *id != leader);
    for id in others.collect::<Vec<_>>() {
        cluster.kill_silently(id);
    }
    let proposal = cluster.propose(leader, "a");
    cluster.input(leader, Input::Read(77));
    cluster.run(SECOND * 10);
    assert_eq!(
        cluster.nodes[&leader].ended(proposal),
        Some(Outcome::Unknown)
    );
    assert_eq!(cluster.nodes[&leader].reads[&77].0, ReadOutcome::Offline);
    assert_eq!(cluster.leader(), None);
}

#[test]
fn membership_changes_run_one_at_a_time() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let term = cluster.nodes[&leader].status().term;
    starve(&mut cluster);
    for id in [8, 9] {
        say(&mut cluster, id, leader, term, join_request(id));
    }
    assert_eq!(cluster.membership(leader).len(), 4);
    cluster.filter = None;
    cluster.until("both are admitted", |c| c.membership(leader).len() == 5);
}

/// The two other voters need the vote of the member whose log alone has the change.
#[test]
fn a_leader_is_elected_when_only_one_voter_has_stored_the_loss_of_its_vote() {
    for standing in [None, Some(Standing::Learner)] {
        let mut cluster = Cluster::formed([1, 2, 3, 4]);
        let leader = cluster.lead();
        let others = cluster.others(leader);
        cluster.run(SECOND);
        let status = cluster.nodes[&others[0]].status();
        let entry = Entry {
            index: status.last.index.next(),
            term: status.term,
            body: EntryBody::Membership(status.membership.with(status.me, standing)).encode(),
        };
        let append = Body::Append {
            prev: status.last,
            commit: status.commit,
            entries: vec![entry],
        };
        cluster.filter = Some(Box::new(move |message| message.to.peer != peer(leader)));
        say(&mut cluster, leader, others[0], status.term, append);
        assert!(!cluster.membership(others[0]).is_voter(&status.me));
        cluster.kill_silently(leader);
        cluster.until("a remaining voter leads", |cluster| {
            let leads = |id: &Id| cluster.nodes[id].status().role == RoleName::Leader;
            others[1..].iter().any(leads)
        });
        cluster.execute(others[1], "a");
        cluster.all_applied_by(&others[1..], 1);
    }
}

#[test]
fn an_idle_group_reports_its_strength_whichever_answers_were_lost() {
    for (first, count) in (0..5).flat_map(|first| (1..5).map(move |count| (first, count))) {
        let mut cluster = Cluster::configured([1, 2, 3], |config| config.quiesce = true);
        let leader = cluster.lead();
        cluster.run(SECOND * 10);
        let (lossy, mut answers) = (peer(cluster.others(leader)[0]), 0);
        cluster.filter = Some(Box::new(move |message| {
            if message.from.peer != lossy || !matches!(message.body, Body::HeartbeatAck { .. }) {
                return true;
            }
            answers += 1;
            !(first..first + count).contains(&(answers - 1))
        }));
        cluster.execute(leader, "a");
        cluster.run(SECOND * 10);
        let strength = cluster.nodes[&leader].status().strength.unwrap();
        assert_eq!(strength.spare, 1, "{count} answers from number {first}");
    }
}

#[test]
fn retries_are_deduplicated_after_a_snapshot_install() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    cluster.partition(&[3]);
    cluster.recorded = Some(Vec::new());
    for n in 0..20 {
        cluster.execute(2, &n.to_string());
    }
    let sent = cluster.recorded.take().unwrap();
    let forward = sent.into_iter().find_map(|message| match message.body {
        Body::Forward(forward) => Some(forward),
        _ => None,
    });
    cluster.all_applied_by(&[1, 2], 20);
    cluster.snapshot(1);
    cluster.snapshot(2);
    cluster.heal();
    cluster.all_applied(20);
    let target = cluster.nodes[&3].status().me;
    cluster.input(1, Input::Transfer(Some(target)));
    cluster.until("the new leader has committed", |c| {
        let status = c.nodes[&3].status();
        status.role == RoleName::Leader && status.commit == status.last.index
    });
    let term = cluster.nodes[&3].status().term;
    let before = last(&cluster, 3);
    let Forward {
        first, commands, ..
    } = forward.unwrap();
    let again = Body::Forward(Forward {
        after: 0,
        first,
        commands,
    });
    let answers = say(&mut cluster, 2, 3, term, again);
    let known = |m: &Message| {
        let Body::ForwardAnswer(ForwardAnswer { verdict, .. }) = &m.body else {
            return false;
        };
        matches!(verdict, Verdict::At(index) if index.0 == 1)
    };
    assert!(answers.iter().any(known), "{answers:?}");
    assert_eq!(last(&cluster, 3), before);
}

#[test]
fn leadership_is_not_handed_to_a_member_that_lags() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let target = cluster.others(leader)[0];
    let target = cluster.nodes[&target].status().me;
    cluster.filter = Some(Box::new(move |message| {
        !(message.to == target && matches!(message.body, Body::Append { .. }))
    }));
    cluster.execute(leader, "a");
    cluster.recorded = Some(Vec::new());
    cluster.input(leader, Input::Transfer(Some(target)));
    cluster.run(SECOND / 4);
    let told = |cluster: &Cluster| {
        let recorded = cluster.recorded.as_ref().unwrap();
        recorded
            .iter()
            .any(|message| message.body == Body::TimeoutNow)
    };
    assert!(!told(&cluster));
    cluster.filter = None;
    cluster.until("it leads", |c| c.leader() == Some(target.peer.0[0]));
    assert!(told(&cluster));
}

#[test]
fn heartbeat_does_not_commit_unmatched_entries() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let old = cluster.lead();
    cluster.cut_silently(&[old]);
    for n in 0..5 {
        cluster.propose(old, &format!("lost {n}"));
    }
    cluster.run(SECOND * 3);
    let new = cluster.others(old)[0];
    cluster.until("another leads", |c| c.leader().is_some_and(|l| l != old));
    for n in 0..5 {
        cluster.execute(new, &format!("kept {n}"));
    }
    let own = cluster.nodes[&old].status().me;
    cluster.filter = Some(Box::new(move |message| {
        !(message.to == own && matches!(message.body, Body::Append { .. }))
    }));
    cluster.heal();
    cluster.run(SECOND * 2);
    assert_eq!(cluster.nodes[&old].machine, [] as [bytes::Bytes; 0]);
    cluster.filter = None;
    cluster.all_applied(5);
    assert_eq!(cluster.texts(old), cluster.texts(new));
}

#[test]
fn new_member_accepts_only_one_genesis() {
    let mut cluster = Cluster::new([3]);
    let me = cluster.nodes[&3].status().me;
    let mut offer = |id: u8| {
        let founder = Member::new(peer(id), 1_000);
        let membership = Membership::new(vec![founder, me], vec![], vec![]).unwrap();
        let group = GroupKeyId([9; 32]);
        let genesis = Genesis {
            group,
            founder,
            nonce: 5,
            membership,
        };
        let (lineage, entry) = (genesis.lineage(), EntryBody::Genesis(genesis).encode());
        cluster.recorded = Some(Vec::new());
        let to = cluster.nodes[&3].status().me;
        let body = Body::Genesis(entry);
        let message = Message {
            lineage,
            from: founder,
            to,
            term: Term(1),
            body,
        };
        cluster.input(3, Input::Receive(message));
        let answers = cluster.recorded.take().unwrap();
        answers
            .iter()
            .any(|m| m.body == Body::GenesisAnswer { granted: true })
    };
    assert!(offer(1));
    assert!(!offer(2));
    assert!(offer(1), "an answer that got lost is repeated");
}

/// A reordered append must not truncate the entries that follow it.
#[test]
fn late_append_keeps_later_entries() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let follower = cluster.others(leader)[0];
    let to = cluster.nodes[&follower].status().me;
    cluster.recorded = Some(Vec::new());
    for n in 0..5 {
        cluster.execute(leader, &n.to_string());
    }
    let sent = cluster.recorded.take().unwrap();
    let appends: Vec<_> = sent
        .into_iter()
        .filter(|m| m.to == to && matches!(m.body, Body::Append { .. }))
        .collect();
    let before = last(&cluster, follower);
    assert!(appends.len() >= 5);
    for late in appends.into_iter().rev() {
        cluster.input(follower, Input::Receive(late));
        assert_eq!(last(&cluster, follower), before);
    }
}

#[test]
fn late_append_keeps_uncommitted_entries() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let follower = cluster.others(leader)[0];
    let to = cluster.nodes[&follower].status().me;
    cluster.filter = Some(Box::new(|m| {
        !matches!(m.body, Body::AppendAck { .. } | Body::HeartbeatAck { .. })
    }));
    cluster.recorded = Some(Vec::new());
    for n in 0..3 {
        cluster.propose(leader, &n.to_string());
    }
    cluster.run(SECOND / 50);
    let mut sent = cluster.recorded.take().unwrap();
    sent.retain(|m| m.to == to && matches!(m.body, Body::Append { .. }));
    let before = last(&cluster, follower);
    assert!(cluster.nodes[&follower].status().commit < before.index);
    for late in sent {
        cluster.input(follower, Input::Receive(late));
        assert_eq!(last(&cluster, follower), before);
    }
}

#[test]
fn an_old_snapshot_does_not_replace_a_newer_log() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let follower = cluster.others(leader)[0];
    cluster.execute(leader, "a");
    cluster.all_applied(1);
    cluster.snapshot(leader);
    let (old, _) = cluster.nodes[&leader].disk.snapshot.clone().unwrap();
    cluster.execute(leader, "b");
    cluster.all_applied(2);
    cluster.snapshot(follower);
    let before = cluster.nodes[&follower].status();
    let body = Body::Snapshot(Box::new(old));
    say(&mut cluster, leader, follower, before.term, body);
    assert_eq!(cluster.nodes[&follower].status().commit, before.commit);
    assert_eq!(cluster.texts(follower), ["a", "b"]);
}

#[test]
fn messages_to_another_incarnation_or_lineage_change_nothing() {
    let mut cluster = Cluster::formed([1, 2, 3]);
    let leader = cluster.lead();
    let follower = cluster.others(leader)[0];
    let status = cluster.nodes[&follower].status();
    let entry = mosaik_protocol::consensus::Entry {
        index: status.last.index.next(),
        term: status.term,
        body: EntryBody::Noop.encode(),
    };
    let append = Body::Append {
        prev: status.last,
        commit: status.commit.plus(1),
        entries: vec![entry],
    };
    let from = cluster.nodes[&leader].status().me;
    let message = |lineage, to, term| Message {
        lineage,
        from,
        to,
        term,
        body: append.clone(),
    };
    let stranger = Member::new(status.me.peer, 7);
    let other = mosaik_protocol::consensus::Lineage([1; 32]);
    for message in [
        message(status.lineage, stranger, status.term),
        message(other, status.me, status.term),
        message(status.lineage, status.me, Term(0)),
    ] {
        cluster.input(follower, Input::Receive(message));
        assert_eq!(cluster.nodes[&follower].status().last, status.last);
    }
}

/// The tests that `mutants.rs` runs against each injected bug.
#[cfg(feature = "mutants")]
pub(crate) const ALL: &[(&str, fn())] = named![
    late_append_keeps_uncommitted_entries,
    an_old_snapshot_does_not_replace_a_newer_log,
    a_member_votes_once_a_term_across_a_restart,
    vote_is_stored_before_it_is_sent,
    a_candidate_whose_log_is_behind_gets_no_vote,
    votes_are_refused_while_the_leader_is_alive,
    entries_of_older_terms_are_not_committed_by_counting,
    leader_without_a_majority_serves_no_follower_read,
    a_new_leader_answers_no_strong_read_before_it_has_committed,
    a_new_leader_changes_no_membership_before_it_has_committed,
    learners_and_observers_are_not_counted,
    membership_changes_run_one_at_a_time,
    an_idle_group_reports_its_strength_whichever_answers_were_lost,
    a_leader_is_elected_when_only_one_voter_has_stored_the_loss_of_its_vote,
    retries_are_deduplicated_after_a_snapshot_install,
    leadership_is_not_handed_to_a_member_that_lags,
    heartbeat_does_not_commit_unmatched_entries,
    new_member_accepts_only_one_genesis,
    late_append_keeps_later_entries,
    messages_to_another_incarnation_or_lineage_change_nothing,
];
