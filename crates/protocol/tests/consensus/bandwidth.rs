//! Tests large commands on links where each message waits behind the earlier ones.

use {
    crate::cluster::{Cluster, Id, committed, config, peer},
    core::time::Duration,
    mosaik_protocol::consensus::{Body, Input, Outcome},
};

const COMMAND_BYTES: [usize; 4] = [200 << 10, 900 << 10, 1 << 20, 3 << 20];
/// How many bytes of commands each proposer submits at once.
const BURST_BYTES: usize = 12 << 20;

#[derive(Clone, Copy, Debug)]
enum Proposers {
    Leader,
    Followers,
    All,
}

/// Returns the least that the manual allows: a command, or 1 MiB, in a third of the election timeout.
fn slowest_rate(command_bytes: usize) -> u32 {
    (command_bytes.max(1 << 20) * 3 / 2) as u32
}

/// Returns a formed group whose links carry `bytes_per_second`, and its leader.
fn slow_group(voters: Id, bytes_per_second: u32) -> (Cluster, Id) {
    let mut cluster = Cluster::configured(1..=voters, |config| {
        config.min_voters = voters.into();
        config.forward_timeout = Duration::from_mins(1);
    });
    let leader = cluster.lead();
    cluster.execute(leader, "first");
    cluster.all_applied(1);
    cluster.encode = false;
    cluster.bytes_per_second = Some(bytes_per_second);
    (cluster, leader)
}

/// Regression test: followers resent all unanswered commands at every heartbeat. The copies delayed
/// the followers' acknowledgements, so each leader stepped down before it committed anything.
#[test]
fn a_burst_on_slow_links_keeps_the_leader_and_is_rarely_resent() {
    for command_bytes in COMMAND_BYTES {
        for voters in [2, 3] {
            for proposers in [Proposers::Leader, Proposers::Followers, Proposers::All] {
                let case = format!("{command_bytes} B, {voters} voters, {proposers:?}");
                let (mut cluster, leader) = slow_group(voters, slowest_rate(command_bytes));
                let terms = cluster.leaders.len();
                let ids = match proposers {
                    Proposers::Leader => vec![leader],
                    Proposers::Followers => cluster.others(leader),
                    Proposers::All => (1..=voters).collect(),
                };
                let command = "x".repeat(command_bytes);
                let (mut proposals, mut crossings) = (Vec::new(), 0);
                for id in ids {
                    for _ in 0..BURST_BYTES / command_bytes {
                        proposals.push((id, cluster.propose(id, &command)));
                        crossings += usize::from(voters - 1) + usize::from(id != leader);
                    }
                }
                for (id, proposal) in &proposals {
                    let outcome = cluster.outcome(*id, *proposal);
                    assert!(
                        matches!(outcome, Outcome::Committed { .. }),
                        "{case}: {outcome:?}"
                    );
                }
                cluster.all_applied(1 + proposals.len());

                assert_eq!(cluster.leaders.len(), terms, "{case}: the leader changed");
                let (least, sent) = (crossings * command_bytes, cluster.sent_bytes);
                assert!(sent < least + least / 4, "{case}: {sent} B for {least} B");
            }
        }
    }
}

#[test]
fn a_lost_forward_is_resent_and_at_once_on_a_new_link() {
    for command_bytes in [10, 300 << 10, 3 << 20] {
        for has_new_link in [false, true] {
            let (mut cluster, leader) = slow_group(3, 100 << 20);
            let mut is_lost = false;
            cluster.filter = Some(Box::new(move |message| {
                !matches!(message.body, Body::Forward(_)) || std::mem::replace(&mut is_lost, true)
            }));
            let (follower, started) = (cluster.others(leader)[0], cluster.now);
            let proposal = cluster.propose(follower, &"x".repeat(command_bytes));
            if has_new_link {
                cluster.input(follower, Input::LinkUp(peer(leader)));
            }
            assert_eq!(cluster.outcome(follower, proposal), committed(2));
            let took = cluster.now.since(started);
            assert_eq!(
                took < config(follower).heartbeat_interval,
                has_new_link,
                "{command_bytes} B: {took:?}"
            );
        }
    }
}

/// The other ways in which large commands cross a link.
#[derive(Clone, Copy, Debug)]
enum Transfer {
    CatchUp,
    Failover,
    Merge,
}

#[test]
fn catching_up_failing_over_and_merging_end_on_slow_links() {
    for command_bytes in COMMAND_BYTES {
        for transfer in [Transfer::CatchUp, Transfer::Failover, Transfer::Merge] {
            let (command, count) = ("x".repeat(command_bytes), BURST_BYTES / command_bytes);
            let (mut cluster, leader) = slow_group(3, slowest_rate(command_bytes));
            let follower = cluster.others(leader)[0];
            // How often each command crosses a link if nothing is resent.
            let crossings = match transfer {
                Transfer::CatchUp => {
                    cluster.crash(follower);
                    for _ in 0..count {
                        cluster.execute(leader, &command);
                    }
                    cluster.sent_bytes = 0;
                    cluster.start(follower);
                    1
                }
                Transfer::Failover => {
                    for _ in 0..count {
                        cluster.propose(follower, &command);
                    }
                    cluster.until("half is applied", |c| {
                        c.nodes[&leader].machine.len() > count / 2
                    });
                    cluster.crash(leader);
                    3
                }
                Transfer::Merge => {
                    // Three voters win against one.
                    cluster
                        .cut
                        .extend((1..=3).flat_map(|id| [(id, 4), (4, id)]));
                    cluster.add(config(4));
                    cluster.until("4 leads", |c| c.nodes[&4].status().leader.is_some());
                    for _ in 0..count {
                        cluster.execute(4, &command);
                    }
                    cluster.heal();
                    4
                }
            };
            cluster.all_applied(1 + count);
            let (least, sent) = (crossings * count * command_bytes, cluster.sent_bytes);
            assert!(
                sent < 2 * least,
                "{command_bytes} B, {transfer:?}: {sent} B for {least} B"
            );
        }
    }
}
