//! `mosaik deployments`: lists the deployments that the nodes of a network advertise.

use {
    crate::{
        args::{NetworkArgs, parse_wait},
        failure::Failure,
        io::shown::escape_controls,
        names,
        session::{say, unless_interrupted},
    },
    clap::Args,
    core::time::Duration,
    mosaik::{
        Digest,
        deployments::{Advertised, Status, advertised},
        discovery::Catalog,
    },
    serde_json::json,
    std::{
        collections::HashMap,
        io::{self, Write},
    },
};

pub(crate) const HELP: &str = "\
Each line is one deployment. Its status is one of:
  active      it has servers and no successor
  superseded  the operator has signed a successor, and it still has servers
  retired     it has a successor and no server
  conflict    the operator has signed two different successors
Active deployments that share a service and a name are marked; they exchange no data.

Successors are verified against the operator key in the same line. Everything else is what nodes
claim: any node can advertise any name.";

#[derive(Debug, Args)]
pub(crate) struct DeploymentsArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    /// How long to search for nodes before listing their deployments.
    #[arg(long, visible_alias = "timeout", value_name = "TIME", default_value = "2", value_parser = parse_wait)]
    pub(crate) wait: Duration,
    /// Print one JSON object per line.
    #[arg(long)]
    pub(crate) json: bool,
}

/// Lists the deployments found within `--wait`.
pub(crate) async fn run(args: DeploymentsArgs) -> Result<(), Failure> {
    let network = args.network.join().await?;
    let listing = async {
        tokio::time::sleep(args.wait).await;
        Ok(list(&network.discovery().catalog(), args.json)?)
    };
    let outcome = unless_interrupted(listing).await;
    network.close().await;
    outcome
}

fn list(catalog: &Catalog, json: bool) -> io::Result<()> {
    let deployments = advertised(catalog);
    let is_active = |deployment: &&Advertised| deployment.status() == Status::Active;
    let mut active = HashMap::<_, usize>::new();
    for one in deployments.iter().filter(is_active) {
        *active.entry((&one.service, &one.name)).or_default() += 1;
    }
    let mut out = io::stdout().lock();
    for one in &deployments {
        let shares_name = is_active(&one) && active[&(&one.service, &one.name)] > 1;
        let format = if json { as_json } else { as_text };
        writeln!(out, "{}", format(one, shares_name))?;
    }
    out.flush()?;
    match catalog.peers_count() {
        0 => say!(
            "{}",
            crate::reach::explain("no other peers found in this network")
        ),
        peers if deployments.is_empty() => say!("no deployments found; other peers: {peers}"),
        _ => {}
    }
    Ok(())
}

fn status(deployment: &Advertised) -> &'static str {
    match deployment.status() {
        Status::Active => "active",
        Status::Superseded => "superseded",
        Status::Retired => "retired",
        Status::Conflict => "conflict",
    }
}

fn operator(deployment: &Advertised) -> Option<String> {
    Some(Digest::from_bytes(deployment.operator?).to_string())
}

fn successors(deployment: &Advertised) -> Vec<String> {
    let records = deployment.successors.iter();
    records.map(|record| record.to().to_string()).collect()
}

fn as_text(deployment: &Advertised, shares_name: bool) -> String {
    let mut columns = vec![
        names::shown(&deployment.service).into_owned(),
        names::shown(&deployment.name).into_owned(),
        format!("epoch {}", deployment.epoch),
        deployment.id.to_string(),
        status(deployment).to_owned(),
        format!("servers {}", deployment.servers.len()),
    ];
    columns.extend(operator(deployment).map(|key| format!("operator {key}")));
    let successors = successors(deployment).into_iter();
    columns.extend(successors.map(|id| format!("successor {id}")));
    if shares_name {
        columns.push("(several deployments have this name)".to_owned());
    }
    columns.join("  ")
}

fn as_json(deployment: &Advertised, shares_name: bool) -> String {
    let object = json!({
        "service": deployment.service,
        "name": deployment.name,
        "operator": operator(deployment),
        "epoch": deployment.epoch,
        "id": deployment.id.to_string(),
        "status": status(deployment),
        "servers": deployment.servers.iter().map(ToString::to_string).collect::<Vec<_>>(),
        "successors": successors(deployment),
        "shares_name": shares_name,
    });
    escape_controls(&object.to_string())
}
