//! Benchmarks of membership changes: forming, joining, leaving and failover.

use {
    super::{
        calls::{MANY, execute, execute_many, load},
        members::{COMMAND, Count, Members, TIMEOUT, all_join, join, online},
    },
    crate::{
        child::{Child, own_command, parent_exits},
        nodes::{self, nodes_that_know_each_other},
        report::Outcome,
    },
    core::time::Duration,
    iroh::EndpointAddr,
    mosaik::{
        Network,
        groups::{Group, Index},
    },
    std::time::Instant,
};

/// Number of background callers, low enough not to saturate the machine.
const BACKGROUND_TASKS: usize = 16;

/// Commands that a late joiner has to catch up with.
const REPLAY: usize = 1_000_000;

pub(super) async fn forming() -> f64 {
    let nodes = nodes_that_know_each_other(3, None).await;
    let started = Instant::now();
    let groups = all_join(&nodes, "bench").await;
    let took = started.elapsed();
    drop(groups);
    nodes::close(nodes).await;
    took.as_secs_f64()
}

pub(super) async fn joining() -> f64 {
    let mut nodes = nodes_that_know_each_other(4, None).await;
    let last = nodes.pop().expect("four were made");
    let groups = all_join(&nodes, "bench").await;
    groups[0].execute(COMMAND).await.expect("executed");
    let started = Instant::now();
    let late = join(&last, "bench");
    online(&late).await;
    let took = started.elapsed();
    drop((groups, late));
    nodes.push(last);
    nodes::close(nodes).await;
    took.as_secs_f64()
}

pub(super) async fn leaving() -> f64 {
    let mut members = Members::form(3, None).await;
    members.leader().execute(COMMAND).await.expect("executed");
    let leader = members.groups.iter().position(Group::is_leader);
    let leader = members.groups.remove(leader.expect("one leads"));
    let started = Instant::now();
    drop(leader);
    let other = members.groups[0].clone();
    other.execute(COMMAND).await.expect("executed");
    let took = started.elapsed();
    drop(other);
    members.close().await;
    took.as_secs_f64()
}

/// Measures the seconds from killing the leader's process to the next commit.
pub(super) async fn killed() -> f64 {
    let nodes = nodes_that_know_each_other(2, None).await;
    let mut leader = Child::start(own_command().args(["lead", &nodes::seed(&nodes[0])]));
    leader.line(TIMEOUT).expect("the child leads");
    let mut members = Members::of(nodes, 3).await;
    let group = members.groups.pop().expect("there are two");
    execute(group.clone()).await;
    leader.process.kill_and_wait();
    let started = Instant::now();
    execute(group.clone()).await;
    let took = started.elapsed();
    drop(group);
    members.close().await;
    took.as_secs_f64()
}

/// Runs in the child process: leads the group until killed or stdin closes.
#[tokio::main]
pub(crate) async fn lead_until_killed(peer: EndpointAddr) {
    let node = nodes::build(nodes::seeded(Some(peer))).await;
    let group = join(&node, "bench");
    group.when().is_leader().await;
    println!("leads");
    parent_exits().await;
    drop(group);
    node.close().await;
}

/// Returns a three-member group with `REPLAY` committed commands, and a node that has not joined.
async fn long_log() -> (Members, Network) {
    let mut nodes = nodes_that_know_each_other(4, None).await;
    let last = nodes.pop().expect("four were made");
    let members = Members::of(nodes, 3).await;
    let leader = members.leader().clone();
    for _ in 0..REPLAY / MANY {
        execute_many(leader.clone()).await;
    }
    (members, last)
}

async fn caught_up(node: &Network, upto: Index) -> Group<Count> {
    let late = join(node, "bench");
    let caught_up = late.when().committed().reaches(upto);
    tokio::time::timeout(TIMEOUT, caught_up)
        .await
        .expect("caught up in time");
    late
}

/// Measures a late joiner's catch-up time in seconds.
pub(super) async fn late() -> f64 {
    let (mut members, last) = long_log().await;
    let upto = members.leader().committed();
    let started = Instant::now();
    let late = caught_up(&last, upto).await;
    let took = started.elapsed();
    drop(late);
    members.nodes.push(last);
    members.close().await;
    took.as_secs_f64()
}

/// Measures a late joiner's catch-up time in seconds under load, and the commit rate during
/// catch-up relative to the rate before.
pub(super) async fn late_beside_others(window: Duration) -> (f64, Outcome) {
    let (mut members, last) = long_log().await;
    let leader = members.leader().clone();
    let running = load(&leader, BACKGROUND_TASKS, execute, 1);
    let before = running.counter.rate(window).await;
    let (upto, started, committed) = (leader.committed(), Instant::now(), running.counter.get());
    let late = caught_up(&last, upto).await;
    let committed = running.counter.get() - committed;
    let took = started.elapsed().as_secs_f64();
    let meanwhile = committed as f64 / took;
    running.stop().await;
    drop((leader, late));
    members.nodes.push(last);
    members.close().await;
    (took, Outcome::against(meanwhile, before.a_second))
}
