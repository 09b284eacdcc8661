//! `mosaik dht`: lists the nodes published in the DHT under a network's name.

use {
    crate::{
        args::{NetworkArgs, parse_wait},
        failure::Failure,
        io::{output, shown::escape_controls, units},
        names::Names,
        session::{self, interrupted, say},
    },
    clap::{ArgAction, Args},
    core::time::Duration,
    mosaik::{
        Network,
        discovery::{DhtPeer, DhtStatus, Obstacle, PeerEntry},
        network::Preset,
    },
    serde_json::json,
    std::{
        io::{self, Write},
        time::{Instant, SystemTime},
    },
    tokio::time::{sleep, timeout},
};

pub(crate) const HELP: &str = "\
Nodes whose preset is internet publish themselves. They stay in the list for up to two hours, so some of them may have
ended since. The command publishes nothing itself. Give it the network's key, because the list depends on that.";

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The list counts as complete once no new node has been found for this long.
const SETTLE_TIME: Duration = Duration::from_secs(4);

#[derive(Debug, Args)]
pub(crate) struct DhtArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    /// Whether to contact each listed node for its status.
    #[arg(
        long,
        value_name = "BOOL",
        default_value_t = true,
        action = ArgAction::Set,
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true"
    )]
    pub(crate) check_status: bool,
    /// How long to wait for nodes and their answers.
    #[arg(short, long, value_name = "TIME", default_value = "10", value_parser = parse_wait)]
    pub(crate) timeout: Duration,
    /// Print one JSON object per line.
    #[arg(long)]
    pub(crate) json: bool,
}

pub(crate) async fn run(args: DhtArgs) -> Result<(), Failure> {
    if args.network.no_dht {
        return Err(Failure::usage("without the DHT there is nothing to list"));
    }
    let discovery = args.network.discovery().with_dht_publishing(false);
    let builder = args.network.builder(Vec::new())?;
    let preset = args.network.preset()?.unwrap_or(Preset::Internet);
    let builder = builder.with(|it| it.with_preset(preset).with_discovery(discovery));
    let network = session::start(builder).await?;
    let outcome = tokio::select! {
        outcome = list(&network, &args) => outcome,
        () = output::reader_left() => Ok(()),
        () = interrupted() => Err(Failure::interrupted()),
    };
    network.close().await;
    outcome
}

async fn list(network: &Network, args: &DhtArgs) -> Result<(), Failure> {
    let dht = network.discovery().dht();
    if !dht.borrow().is_used {
        return Err(Failure::usage(
            "this preset does not use the DHT; use --preset internet, or --private-dht",
        ));
    }
    let complete = async {
        let (mut found, mut since) = (0, Instant::now());
        loop {
            let peers = dht.borrow().peers.clone();
            if peers.len() != found {
                (found, since) = (peers.len(), Instant::now());
            }
            let has_status = |peer: &DhtPeer| !args.check_status || state(network, peer).is_some();
            if found > 0 && since.elapsed() > SETTLE_TIME && peers.iter().all(has_status) {
                return;
            }
            sleep(POLL_INTERVAL).await;
        }
    };
    // On timeout, list the nodes found so far.
    let _ = timeout(args.timeout, complete).await;
    let status = dht.borrow().clone();
    print(network, &status, args)?;
    match (&status.problem, status.peers.is_empty()) {
        (Some(problem), true) => Err(Failure::new(problem.clone())),
        (None, true) if status.looked_at.is_none() => Err(Failure::timeout(format!(
            "the DHT did not answer within {:?}",
            args.timeout
        ))),
        (None, true) => {
            say!("no node was published under this name in the last two hours");
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns the peer's entry or the reason it was not reached, or `None` if neither is known yet.
fn state(network: &Network, peer: &DhtPeer) -> Option<Result<PeerEntry, Obstacle>> {
    let id = &peer.address.id;
    if let Some(entry) = network.discovery().catalog().get(id) {
        return Some(Ok(entry.clone()));
    }
    let attempts = network.discovery().attempts();
    let attempt = attempts.into_iter().find(|at| at.address.id == *id)?;
    attempt.obstacle.map(Err)
}

fn print(network: &Network, status: &DhtStatus, args: &DhtArgs) -> io::Result<()> {
    let mut out = io::stdout().lock();
    for peer in &status.peers {
        let state = args.check_status.then(|| state(network, peer)).flatten();
        let line = if args.json {
            as_json(peer, state)
        } else {
            as_text(peer, state, args.check_status)
        };
        writeln!(out, "{line}")?;
    }
    out.flush()
}

fn addresses(peer: &DhtPeer) -> Vec<String> {
    let ips = peer.address.ip_addrs().map(ToString::to_string);
    let relays = peer.address.relay_urls().map(ToString::to_string);
    ips.chain(relays).collect()
}

/// Returns the seconds since the peer published its DHT record. The record's time comes
/// from the peer's clock, so clock skew affects the result.
fn age(peer: &DhtPeer) -> u64 {
    let published = SystemTime::from(peer.published_at);
    let age = SystemTime::now().duration_since(published);
    age.unwrap_or_default().as_secs()
}

fn as_text(peer: &DhtPeer, state: Option<Result<PeerEntry, Obstacle>>, checked: bool) -> String {
    let state = match state {
        Some(Ok(entry)) => {
            let mut names = Names::default();
            names.learn_from(&entry);
            let streams = units::list(entry.streams().iter().map(|id| names.show(id)), ",");
            let uptime = entry.uptime().as_secs();
            let groups = entry.groups().len();
            format!("  up {uptime} s  streams {streams}  groups {groups}")
        }
        Some(Err(obstacle)) => format!("  {obstacle}"),
        None if checked => "  has not answered".to_owned(),
        None => String::new(),
    };
    let (id, at) = (peer.address.id, units::list(addresses(peer), ","));
    format!("{id}  at {at}  published {} s ago{state}", age(peer))
}

fn as_json(peer: &DhtPeer, state: Option<Result<PeerEntry, Obstacle>>) -> String {
    let ids = |ids: &std::collections::BTreeSet<mosaik::UniqueId>| {
        ids.iter().map(ToString::to_string).collect::<Vec<_>>()
    };
    let mut line = json!({
        "id": peer.address.id.to_string(),
        "addresses": addresses(peer),
        "published_seconds_ago": age(peer),
    });
    match state {
        Some(Ok(entry)) => {
            line["answers"] = true.into();
            line["uptime_seconds"] = entry.uptime().as_secs().into();
            line["streams"] = ids(entry.streams()).into();
            line["groups"] = ids(entry.groups()).into();
        }
        Some(Err(obstacle)) => {
            line["answers"] = false.into();
            line["obstacle"] = obstacle.to_string().into();
        }
        None => {}
    }
    escape_controls(&line)
}
