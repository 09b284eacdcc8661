//! `mosaik cluster`: shows and raises the servers' feature level, and ties objects to some servers.

use {
    super::objects::Client,
    crate::{
        failure::Failure,
        io::{confirm::confirm, shown::print_json},
        session::say,
        terminal::text::safe,
    },
    clap::{ArgGroup, Subcommand},
    mosaik::{
        keepers::{Cluster, Error},
        primitives::ShortFmtExt,
    },
    serde_json::json,
    std::io::{self, IsTerminal, Write},
};

pub(crate) const HELP: &str = "\
After a rolling upgrade, each server can go back to the previous release, until
`mosaik cluster upgrade` raises the feature level. A new cluster starts at the newest level, and
the servers raise a level below 3 by themselves.";

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Show the feature level, and the level that each server supports.
    Status {
        /// Print JSON.
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        client: Client,
    },
    /// Raise the feature level, once every server is upgraded. This cannot be undone.
    #[command(after_help = HELP)]
    Upgrade {
        /// Do not ask for confirmation on a terminal.
        #[arg(short, long)]
        yes: bool,
        #[command(flatten)]
        client: Client,
    },
    /// Use the feature of the level that tests pretend.
    #[command(hide = true)]
    Pretend {
        #[command(flatten)]
        client: Client,
    },
    /// Keep some objects on the servers that have a tag. `mosaik keeper list` shows these rules.
    #[command(group = ArgGroup::new("rule").required(true))]
    Place {
        /// A name, or a prefix such as 'logs.*'.
        #[arg(value_parser = crate::names::parse)]
        objects: String,
        /// The tag, which servers get from `mosaik server --tag`.
        #[arg(long, group = "rule", value_parser = crate::names::parse_tag)]
        tag: Option<String>,
        /// Remove the rule for this name or prefix.
        #[arg(long, group = "rule")]
        anywhere: bool,
        #[command(flatten)]
        client: Client,
    },
}

pub(crate) async fn run(command: ClusterCommand) -> Result<(), Failure> {
    match command {
        ClusterCommand::Status { json, client } => {
            client
                .run(async |cluster| status(&cluster, json).await)
                .await
        }
        ClusterCommand::Upgrade { yes, client } => {
            client
                .run(async |cluster| upgrade(&cluster, yes).await)
                .await
        }
        ClusterCommand::Pretend { client } => {
            client
                .run(async |cluster| cluster.pretend().await.map_err(failure))
                .await
        }
        ClusterCommand::Place {
            objects,
            tag,
            client,
            ..
        } => {
            let place = async |cluster: Cluster| {
                cluster.require_tag(&objects, tag.as_deref()).await?;
                say!("the rule is recorded; `mosaik ls` shows where the objects are");
                Ok(())
            };
            client.run(place).await
        }
    }
}

/// The servers refuse because of their state, not because of an argument.
fn failure(error: Error) -> Failure {
    match error {
        Error::Invalid(why) => Failure::new(safe(&why)),
        other => other.into(),
    }
}

async fn status(cluster: &Cluster, is_json: bool) -> Result<(), Failure> {
    let level = cluster.feature_level().await.map_err(failure)?;
    let mut out = io::stdout().lock();
    if is_json {
        let servers = level.servers.iter().map(|server| json!({"id": server.id.to_string(), "name": server.name, "supports": server.supports}));
        let servers: Vec<_> = servers.collect();
        let all = json!({"level": level.current, "newest": level.newest, "servers": servers});
        return Ok(print_json(&all)?);
    }
    writeln!(out, "feature level {} of {}", level.current, level.newest)?;
    for server in &level.servers {
        let state = server.supports.map_or_else(
            || "is not connected".to_owned(),
            |level| format!("supports level {level}"),
        );
        writeln!(
            out,
            "  {} ({}) {state}",
            safe(&server.name),
            server.id.short()
        )?;
    }
    Ok(())
}

async fn upgrade(cluster: &Cluster, is_confirmed: bool) -> Result<(), Failure> {
    let before = cluster.feature_level().await.map_err(failure)?;
    if before.current >= before.newest {
        say!("the cluster already has feature level {}", before.current);
        return Ok(());
    }
    if !is_confirmed && io::stdin().is_terminal() {
        confirm("finish the upgrade, after which no server can go back").await?;
    }
    let after = cluster.upgrade().await.map_err(failure)?;
    say!("the cluster now has feature level {}", after.current);
    Ok(())
}
