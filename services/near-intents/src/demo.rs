//! Runs the whole service on one machine: starts a process per node, forwards their output, and
//! kills the leading auctioneer after the first settlement.

use {
    crate::{
        Failure,
        market::AUCTIONEERS,
        nodes::{Nodes, OutputLine},
        user::SWAPS,
    },
    std::{sync::mpsc::Receiver, time::Duration},
};

/// The demo fails if no node prints anything for this long.
const OUTPUT_TIMEOUT: Duration = Duration::from_mins(1);

/// Runs the demo, which succeeds if every swap settles and the balances add up. With `stay`, the
/// user trades indefinitely.
pub(crate) fn run(stay: bool) -> Result<(), Failure> {
    let (mut nodes, output) = Nodes::new();
    for number in 1..=AUCTIONEERS {
        nodes.start(&format!("auctioneer {number}"), &["auctioneer"])?;
    }
    for solver in ["north", "south"] {
        nodes.start(&format!("solver {solver}"), &["solver", solver])?;
    }
    nodes.start("gateway", &["gateway", "--listen", "127.0.0.1:0"])?;
    let settlements = (!stay).then(|| SWAPS.len().to_string());
    let user: &[&str] = if stay {
        &["user", "--again"]
    } else {
        &["user"]
    };
    let relayer: Vec<_> = ["relayer"]
        .into_iter()
        .chain(settlements.as_deref())
        .collect();
    let relayer = nodes.start("relayer", &relayer)?;
    let user = nodes.start("user", user)?;
    follow(&mut nodes, &output, relayer, user, stay)
}

/// Forwards the nodes' output until the user and the relayer exit. Kills the leader after the first
/// settlement.
fn follow(
    nodes: &mut Nodes,
    output: &Receiver<OutputLine>,
    relayer: usize,
    user: usize,
    stay: bool,
) -> Result<(), Failure> {
    let (mut leader, mut killed) = (None, false);
    let mut busy = vec![relayer, user];
    while !busy.is_empty() {
        let (node, line) = output
            .recv_timeout(OUTPUT_TIMEOUT)
            .map_err(|_| "timed out waiting for output from the nodes")?;
        let Some(line) = line else {
            if busy.contains(&node) {
                nodes.wait(node)?;
                busy.retain(|other| *other != node);
            }
            continue;
        };
        println!("{:<14} {line}", nodes.title(node));
        if line == "leads" {
            leader = Some(node);
        }
        let has_settled = node == relayer && line.ends_with(": settled");
        if let Some(leader) = leader.filter(|_| has_settled && !killed) {
            nodes.kill(leader)?;
            killed = true;
            let title = nodes.title(leader).to_owned();
            println!("{title:<14} is killed");
            if stay {
                // Start a replacement, so that the group can tolerate another failure.
                nodes.start(&title, &["auctioneer"])?;
            }
        }
    }
    if killed {
        Ok(())
    } else {
        Err("the demo ended before it could kill the leader".into())
    }
}
