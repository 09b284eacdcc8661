//! `mosaik beacon`: a bootstrap node through which others join the network.

use {
    crate::{
        args::{ListenArgs, NetworkArgs},
        failure::Failure,
        io::{output, units},
        names,
        session::{self, interrupted, report_peers, say},
    },
    clap::Args,
    mosaik::{
        Network, Tag,
        discovery::Seed,
        network::{Audience, Preset, RelayMode, keys::HOW_TO_SHARE},
    },
    std::collections::BTreeSet,
};

pub(crate) const HELP: &str = "\
With --identity-file and --port, the node has the same id and port each time it starts, so that you can
configure others with its address:
  mosaik id --create --identity-file beacon.id
  mosaik beacon -n weather --network-key-file weather.key --identity-file beacon.id --port 4433";

#[derive(Debug, Args)]
pub(crate) struct BeaconArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    /// A tag of this node. Repeatable.
    #[arg(
        short,
        long = "tags",
        value_name = "TAG",
        default_value = "beacon-node",
        value_parser = names::parse_tag
    )]
    pub(crate) tags: Vec<String>,
    #[command(flatten)]
    pub(crate) listen: ListenArgs,
    /// Do not use relays, even if the preset does.
    #[arg(long, conflicts_with = "relays")]
    pub(crate) no_relay: bool,
}

pub(crate) async fn run(args: BeaconArgs) -> Result<(), Failure> {
    session::warn_odd_names(args.tags.iter().map(String::as_str));
    let tags = args.tags.iter().map(|tag| Tag::from(tag.as_str()));
    let mut builder = args.network.builder(tags.collect())?;
    if args.no_relay {
        builder = builder.with(|it| it.with_relay_mode(RelayMode::Disabled));
    }
    let addresses: BTreeSet<_> = args.listen.listen.iter().copied().collect();
    let is_fixed = !addresses.is_empty() || args.network.port()?.is_some();
    let network = session::start(builder.with(|it| it.with_addresses(addresses))).await?;
    names::announce(&network, args.tags.iter().map(String::as_str));
    output::announce(describe(&network, &args, &args.network.seeds()?));
    if network.audience() == Audience::ThisUser {
        say!("only your processes on this machine can join. {HOW_TO_SHARE}");
    } else if matches!(network.preset(), Preset::Isolated | Preset::Local) {
        say!("only local processes can join; use --preset lan or internet for other machines");
    }
    if !args.network.admission.identity.is_given() || !is_fixed {
        say!(
            "the --peer value changes at every start, unless --identity-file and --port are given"
        );
    }
    tokio::select! {
        () = report_peers(&network) => {}
        () = interrupted() => {}
    }
    network.close().await;
    Ok(())
}

fn describe(network: &Network, args: &BeaconArgs, seeds: &[Seed]) -> String {
    let id = network.local().id();
    let addr = network.local().addr();
    let peers = seeds.iter().map(|seed| {
        seed.id()
            .map_or_else(|| seed.to_string(), |id| id.to_string())
    });
    let name = &args.network.network;
    let mut lines = vec![
        format!("network  {name} ({})", network.network_id()),
        format!("peer id  {id}"),
        format!("tags     {}", units::list(&args.tags, " ")),
        format!("peers    {}", units::list(peers, " ")),
        format!("ips      {}", units::list(addr.ip_addrs(), " ")),
        format!("relays   {}", units::list(addr.relay_urls(), " ")),
    ];
    lines.extend(
        addr.ip_addrs()
            .map(|address| format!("join with --peer {id}@{address}")),
    );
    lines.join("\n") + "\n"
}
