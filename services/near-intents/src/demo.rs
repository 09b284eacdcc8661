//! Runs the whole service on one machine: starts a process per node and one for a simulated
//! chain, forwards their output, and
//! kills the leading auctioneer after the first settlement.

use {
    crate::{
        Failure,
        auctioneer_key::AuctioneerKey,
        market::{self, ACCOUNTS, AUCTIONEERS},
        node,
        nodes::{Nodes, OutputLine},
        user::SWAPS,
    },
    mosaik::UniqueId,
    std::{sync::mpsc::Receiver, time::Duration},
};

/// The demo fails if no node prints anything for this long.
const OUTPUT_TIMEOUT: Duration = Duration::from_mins(1);

/// The simulated chain loses calls, lags, limits the rate and fails transactions.
const CHAIN: &str = "chain --listen 127.0.0.1:0 --timeouts 5 --lag 1 --rate 200 --failures 5";

/// Runs the demo, which succeeds if every swap settles and the balances add up. With `stay`, the
/// user trades indefinitely.
pub(crate) fn run(stay: bool) -> Result<(), Failure> {
    // Declared first, so that it is removed only after the nodes have stopped.
    let directory = tempfile::TempDir::with_prefix("near-intents-")?;
    let path = |name: &str| directory.path().join(name).into_os_string().into_string();
    let paths = ["market.toml", "relayer.json", "group.secret"].map(path);
    let [Ok(config), Ok(credentials), Ok(secret)] = paths else {
        return Err("the temporary directory's path is not valid UTF-8".into());
    };
    let (mut nodes, output) = Nodes::new();
    let url = start_chain(&mut nodes, &output, &credentials)?;
    let random = data_encoding::HEXLOWER.encode(UniqueId::random().as_bytes());
    mosaik_toolkit::files::create(secret.as_ref(), &random, true)?;
    let key = AuctioneerKey::of(&node::read_secret(secret.as_ref())?);
    let text = format!(
        "name = 'demo'\nchain_id = 'simulated'\ncontract = 'intents.near'\n\
         rpc = ['{url}']\nrpc_timeout_ms = 1000\n{key}\n"
    );
    std::fs::write(&config, text)?;
    nodes.share(&["--config", &config, "--group-secret", &secret]);
    for number in 1..=AUCTIONEERS {
        nodes.start(&format!("auctioneer {number}"), &["auctioneer"])?;
    }
    for solver in ["north", "south"] {
        nodes.start(&format!("solver {solver}"), &["solver", solver])?;
    }
    let mut gateway = vec!["gateway", "--listen", "127.0.0.1:0"];
    // Only Linux tells which user connects, and the demo's funds are simulated.
    gateway.extend(cfg!(not(target_os = "linux")).then_some("--http-open"));
    nodes.start("gateway", &gateway)?;
    let settlements = (!stay).then(|| SWAPS.len().to_string());
    let user: &[&str] = if stay {
        &["user", "--again"]
    } else {
        &["user"]
    };
    let relayer: Vec<_> = ["relayer", "--credentials", &credentials]
        .into_iter()
        .chain(settlements.as_deref())
        .collect();
    let relayer = nodes.start("relayer", &relayer)?;
    let user = nodes.start("user", user)?;
    follow(&mut nodes, &output, relayer, user, stay)
}

/// Starts the simulated chain, and returns its address.
fn start_chain(
    nodes: &mut Nodes,
    output: &Receiver<OutputLine>,
    credentials: &str,
) -> Result<String, Failure> {
    let wallets = ACCOUNTS.map(|who| market::wallet(nodes.network(), who));
    let mut arguments: Vec<_> = CHAIN
        .split(' ')
        .chain(["--credentials", credentials])
        .collect();
    arguments.extend(
        wallets
            .iter()
            .flat_map(|it| ["--fund", it.account().as_str()]),
    );
    nodes.spawn("chain", &arguments)?;
    while let Ok((_, Some(line))) = output.recv_timeout(OUTPUT_TIMEOUT) {
        if let Some(url) = line.strip_prefix("serves ") {
            println!("{:<14} is simulated at {url}", "chain");
            return Ok(url.to_owned());
        }
    }
    Err("the simulated chain did not start".into())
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
    Ok(killed.ok_or("the demo ended before it could kill the leader")?)
}
