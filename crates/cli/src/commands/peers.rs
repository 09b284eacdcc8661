//! `mosaik peers`: lists the nodes in a network and what they offer.

use {
    crate::{
        args::{NetworkArgs, parse_wait},
        failure::Failure,
        io::{output, shown::escape_controls, units},
        names::{self, Names},
        session::{interrupted, say},
    },
    clap::Args,
    core::time::Duration,
    mosaik::{
        Network, UniqueId,
        discovery::{Event, PeerEntry},
    },
    serde_json::json,
    std::{
        collections::BTreeSet,
        io::{self, Write},
    },
    tokio::sync::broadcast::{Receiver, error::RecvError},
};

#[derive(Debug, Args)]
pub(crate) struct PeersArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    /// How long to search for nodes before listing them.
    #[arg(long, visible_alias = "timeout", value_name = "TIME", default_value = "2", value_parser = parse_wait)]
    pub(crate) wait: Duration,
    /// A stream or tag name to show in place of its id. Repeatable. Not needed for the names
    /// given to `mosaik pub` and `mosaik beacon`, which announce them.
    #[arg(long, value_name = "NAME", value_parser = names::parse)]
    pub(crate) known: Vec<String>,
    /// Keep running, and report nodes that join or leave.
    #[arg(long)]
    pub(crate) watch: bool,
    /// Print one JSON object per line.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Lists the peers found within `--wait`. With `--watch`, then reports changes.
pub(crate) async fn run(args: PeersArgs) -> Result<(), Failure> {
    let network = args.network.join().await?;
    let outcome = tokio::select! {
        outcome = list(&network, &args) => outcome.map_err(Failure::from),
        () = output::reader_left() => Ok(()),
        () = interrupted() => args.watch.ok_or_else(Failure::interrupted),
    };
    network.close().await;
    outcome
}

async fn list(network: &Network, args: &PeersArgs) -> io::Result<()> {
    tokio::time::sleep(args.wait).await;
    // Subscribe before reading the catalog, so that no change is missed.
    let events = network.discovery().events();
    let catalog = network.discovery().catalog();
    let mut names = Names::default();
    names.learn(args.known.iter().cloned());
    // Learn the names from all peers before printing any peer, because a stream's name may be
    // announced by only one of its producers.
    catalog.peers().for_each(|peer| names.learn_from(peer));
    let mut out = io::stdout().lock();
    for peer in catalog.peers() {
        let line = if args.json {
            as_json("is there", peer, &names)
        } else {
            as_text("", peer, &names)
        };
        writeln!(out, "{line}")?;
    }
    out.flush()?;
    drop(out);
    if catalog.peers_count() == 0 && !args.watch {
        say!(
            "{}",
            crate::reach::explain("no other peers found in this network")
        );
    }
    if args.watch {
        watch(events, args.json, names).await
    } else {
        Ok(())
    }
}

async fn watch(mut events: Receiver<Event>, json: bool, mut names: Names) -> io::Result<()> {
    loop {
        let event = events.recv().await;
        if let Ok(Event::PeerDiscovered(peer) | Event::PeerUpdated(peer)) = &event {
            names.learn_from(peer);
        }
        let line = match event {
            Ok(Event::PeerDiscovered(peer)) if json => as_json("came", &peer, &names),
            Ok(Event::PeerUpdated(peer)) if json => as_json("changed", &peer, &names),
            Ok(Event::PeerDeparted(id)) if json => {
                escape_controls(&json!({"event": "left", "id": id.to_string()}))
            }
            Ok(Event::PeerDiscovered(peer)) => as_text("came  ", &peer, &names),
            Ok(Event::PeerUpdated(peer)) => as_text("changed  ", &peer, &names),
            Ok(Event::PeerDeparted(id)) => format!("left  {id}"),
            Err(RecvError::Lagged(missed)) => {
                say!("missed {missed} peer events");
                continue;
            }
            Err(RecvError::Closed) => return Ok(()),
        };
        let mut out = io::stdout().lock();
        writeln!(out, "{line}")?;
        out.flush()?;
    }
}

fn as_text(prefix: &str, peer: &PeerEntry, names: &Names) -> String {
    let ids = |what: &str, ids: &BTreeSet<UniqueId>| {
        let ids: Vec<String> = ids.iter().map(|id| names.show(id)).collect();
        if ids.is_empty() {
            String::new()
        } else {
            format!("  {what} {}", ids.join(","))
        }
    };
    format!(
        "{prefix}{}  at {}  up {} s{}{}{}{}",
        peer.id(),
        units::list(peer.address().ip_addrs(), ","),
        peer.uptime().as_secs(),
        ids("streams", peer.streams()),
        ids("functions", peer.functions()),
        ids("groups", peer.groups()),
        ids("tags", peer.tags()),
    )
}

fn as_json(event: &str, peer: &PeerEntry, names: &Names) -> String {
    let texts = |ids: &BTreeSet<UniqueId>| ids.iter().map(ToString::to_string).collect::<Vec<_>>();
    let sets = [peer.streams(), peer.functions(), peer.groups(), peer.tags()];
    let named = sets.into_iter().flatten();
    let named = named.filter_map(|id| Some((id.to_string(), names.get(id)?.into())));
    escape_controls(&json!({
        "event": event,
        "id": peer.id().to_string(),
        "addresses": peer.address().ip_addrs().map(ToString::to_string).collect::<Vec<_>>(),
        "relays": peer.address().relay_urls().map(ToString::to_string).collect::<Vec<_>>(),
        "uptime_seconds": peer.uptime().as_secs(),
        "streams": texts(peer.streams()),
        "functions": texts(peer.functions()),
        "groups": texts(peer.groups()),
        "tags": texts(peer.tags()),
        "names": named.collect::<serde_json::Map<_, _>>(),
    }))
}
