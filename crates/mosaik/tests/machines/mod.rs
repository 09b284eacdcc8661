//! Machines on real nodes. The simulation in `mosaik-machines` has the variations.

pub mod bank;
mod clients;
pub mod converting;
mod effects;
pub mod large;
mod leaders;
mod outputs;
pub mod payer;
pub mod shards;
mod slow;
pub mod tally;
#[cfg(target_os = "linux")]
mod upgrades;

use {
    crate::support::{network_id, nodes, succeeds, within},
    core::time::Duration,
    mosaik::{
        Network,
        groups::Role,
        machines::{Config, Machine, Member},
    },
};

const NAME: &str = "bank";

fn quick() -> Config {
    Config::default().with_election_timeout(Duration::from_secs(1))
}

/// Starts three members without servers, and waits until all vote.
async fn three<M: Machine>() -> Vec<(Network, Member<M>)> {
    let mut members = Vec::new();
    for node in nodes(network_id(), 3).await {
        let member = Member::<M>::with_config(&node, NAME, &quick()).unwrap();
        // One at a time, so that they form one group.
        succeeds("online", member.online()).await;
        members.push((node, member));
    }
    within("three voters", members[0].1.when().resilient(1)).await;
    members
}

/// Closes the leader's node.
async fn close_leader<M: Machine>(members: &mut Vec<(Network, Member<M>)>) {
    let leads = |(_, member): &(Network, Member<M>)| member.status().role == Role::Leader;
    crate::support::until("a leader", || members.iter().any(leads)).await;
    let (node, member) = members.remove(members.iter().position(leads).unwrap_or_default());
    node.close().await;
    drop(member);
}
