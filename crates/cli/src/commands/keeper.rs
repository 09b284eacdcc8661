//! `mosaik keeper`: shows and changes the keepers of all groups at once.

mod plan;

use {
    super::group::{NodeArgs, abbreviates, names_network, works},
    crate::{
        failure::Failure,
        io::{confirm::confirm, shown::print_json},
        session::{meanwhile, say, unless_interrupted},
        terminal::text::safe,
    },
    clap::{Args, Subcommand, ValueHint},
    core::time::Duration,
    mosaik::{
        Digest,
        network::control::{KeepersOverview, KeptGroup, NodeOverview, Target},
        primitives::ShortFmtExt,
    },
    serde_json::json,
    std::{
        collections::BTreeMap,
        io::{self, Write},
        path::PathBuf,
    },
    tokio::time::sleep,
};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(45);

pub(crate) const HELP: &str = "\
Run this on a keeper's machine, as the same user. A node is given by its --node-name or by the first
digits of its id. Servers with the role server:N replace each other without these commands.
Under keeper:N, start a new keeper before you add it:
  mosaik server -n shop --role keeper:3 --data-dir d --node-name d
  mosaik keeper replace -n shop c d";

#[derive(Debug, Args)]
pub(crate) struct KeeperArgs {
    #[command(subcommand)]
    command: Command,
    /// The network: its name, or the beginning of its id.
    #[arg(short, long, global = true, value_name = "NAME", value_parser = crate::names::parse)]
    network: Option<String>,
    /// The data directory of the running keeper to ask [default: any keeper on this machine]
    #[arg(long, global = true, value_name = "DIR", value_hint = ValueHint::DirPath)]
    data_dir: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the keepers and their groups, and show the plan of servers that repair themselves.
    List {
        /// Print one line of JSON.
        #[arg(long)]
        json: bool,
    },
    /// Give a running node a vote in all groups.
    Add {
        /// The new keeper.
        new: String,
    },
    /// Move a keeper's votes to a running node.
    Replace {
        /// The keeper to retire, running or not.
        old: String,
        /// The new keeper.
        new: String,
    },
    /// Take a keeper's votes away. Under `server:N`, wait until other servers have them and its data, and the server may be stopped.
    Retire {
        /// The keeper to retire, running or not.
        old: String,
    },
    /// Keep the servers from replacing each other, as during maintenance.
    Pause {
        /// For how long from now, such as 30m or 2h.
        #[arg(value_name = "TIME", value_parser = crate::args::parse_time)]
        duration: Duration,
    },
    /// End a pause.
    Resume,
    /// Continue all stalled groups from one keeper, after a majority is gone for good, or resume superseded servers.
    Recover {
        /// Do not ask for confirmation.
        #[arg(short, long)]
        yes: bool,
    },
    /// Make this machine forget a network's servers and stopped data directories, so that their names and a new cluster can be created.
    Forget,
}

/// The keeper that the command talks to.
struct Asked {
    target: Target,
    node: NodeOverview,
    registry: KeepersOverview,
}

pub(crate) async fn run(args: KeeperArgs) -> Result<(), Failure> {
    unless_interrupted(async {
        let asked = Asked::find(&args, None);
        match &args.command {
            Command::List { json: false } => asked.await?.list(),
            Command::List { json: true } => asked.await?.list_as_json(),
            Command::Pause { duration } => asked.await?.pause(*duration).await,
            Command::Resume => asked.await?.pause(Duration::ZERO).await,
            Command::Add { new } => asked.await?.change(Some(new), None).await,
            Command::Replace { old, new } => asked.await?.change(Some(new), Some(old)).await,
            Command::Retire { old } => asked.await?.change(None, Some(old)).await,
            Command::Recover { yes } => asked.await?.recover(&args, *yes).await,
            Command::Forget => forget(&args).await,
        }
    })
    .await
}

async fn forget(args: &KeeperArgs) -> Result<(), Failure> {
    let (Some(network), None) = (args.network.as_deref(), &args.data_dir) else {
        return Err(Failure::usage(
            "`keeper forget` needs --network, and takes no --data-dir",
        ));
    };
    if Asked::find(args, None).await.is_ok() {
        return Err(Failure::new(
            "a server of this network runs here; stop it first, or free one name with `mosaik drop`",
        ));
    }
    let selects = |id: Digest| names_network(network, id);
    let had_notes = mosaik::groups::forget_notes(&selects)
        .map_err(|why| Failure::new(format!("cannot remove the notes: {why}")))?;
    if had_notes {
        say!(
            "this machine has forgotten the servers and stopped nodes of {network:?}; their data is unchanged"
        );
    } else {
        say!("this machine knows no servers of {network:?}, and no stopped nodes");
    }
    Ok(())
}

fn is_called(text: &str, name: &str, id: Digest) -> bool {
    name == text.trim() || abbreviates(text, id)
}

const fn state(group: &KeptGroup) -> &'static str {
    match (&group.kind, group.exists) {
        (None, false) => "no role",
        (None, true) => "not open",
        (Some(_), false) => "not founded",
        _ if !group.has_leader => "no leader",
        _ if !group.is_settled => "moving",
        _ => "kept",
    }
}

fn has_registry_leader(node: &NodeOverview, registry: &KeepersOverview) -> bool {
    let mut groups = node.groups.iter();
    groups.any(|group| Some(group.id) == registry.registry && group.leader.is_some())
}

impl Asked {
    /// Returns the best keeper of this machine to ask, or `only` that one.
    async fn find(args: &KeeperArgs, only: Option<Digest>) -> Result<Self, Failure> {
        let filter = NodeArgs {
            network: args.network.clone(),
            node: None,
        };
        let mut keepers = Vec::new();
        for (target, node) in filter.nodes(args.data_dir.as_deref()).await? {
            match target.keepers(None, None).await {
                Ok(registry) => keepers.push(Self {
                    target,
                    node,
                    registry,
                }),
                Err(why) if args.data_dir.is_some() => return Err(why.into()),
                // Nodes that are no keepers refuse the request.
                Err(_) => {}
            }
        }
        if keepers
            .iter()
            .any(|it| it.node.network != keepers[0].node.network)
        {
            return Err(Failure::usage(
                "keepers of several networks run here; choose one with --network",
            ));
        }
        let best = keepers
            .into_iter()
            .filter(|it| only.is_none() || it.node.node == only)
            .max_by_key(|Self { node, registry, .. }| {
                let is_listed = registry
                    .nodes
                    .iter()
                    .any(|it| it.is_listed && Some(it.node.id) == node.node);
                // In a spread cluster, only a holder can recover a group.
                let can_recover = matches!(args.command, Command::Recover { .. })
                    && has_registry_leader(node, registry)
                    && node.groups.iter().any(|group| {
                        group.joined && group.lineage.is_some() && group.not_alone.is_none()
                    });
                (
                    registry.problem.is_none(),
                    can_recover,
                    is_listed,
                    node.groups.iter().filter_map(|it| it.last).sum::<u64>(),
                )
            });
        best.ok_or_else(|| {
            Failure::new(
                "no keeper answers here. Run this on a keeper's machine, or give its --data-dir",
            )
        })
    }

    fn check(&self) -> Result<(), Failure> {
        self.registry
            .problem
            .clone()
            .map_or(Ok(()), |why| Err(Failure::new(why)))
    }

    fn list(&self) -> Result<(), Failure> {
        if let Some(cluster) = &self.registry.cluster {
            say!("cluster {}", safe(cluster));
        }
        let mut out = io::stdout().lock();
        for it in &self.registry.nodes {
            let what = match (it.is_listed, self.is_holder(it.node.id)) {
                (true, _) => "keeper",
                (false, true) => "holder",
                (false, false) if self.is_retired(it.node.id) => "retired",
                (false, false) => "spare",
            };
            let state = if it.is_running { "running" } else { "missing" };
            writeln!(
                out,
                "{what:7} {}  {state:11}  {}",
                it.node.id.short(),
                safe(&it.node.name)
            )?;
        }
        for it in &self.registry.groups {
            let label = it
                .kind
                .as_ref()
                .map(|kind| format!("{} ({kind})", it.group.label()));
            writeln!(
                out,
                "group   {}  {:11}  {}",
                it.group.id.short(),
                state(it),
                safe(label.as_deref().unwrap_or("-"))
            )?;
        }
        if let Some(plan) = self.plan() {
            plan::print(&plan, &mut out)?;
        }
        let listed = self
            .registry
            .nodes
            .iter()
            .filter(|keeper| keeper.is_listed || self.is_holder(keeper.node.id));
        for missing in listed.filter(|keeper| !keeper.is_running) {
            say!(
                "warning: server {} ({}) is missing, and may lack the latest writes even of `kept` groups; start or replace it before you stop another",
                safe(&missing.node.name),
                missing.node.id.short()
            );
        }
        self.check()
    }

    fn list_as_json(&self) -> Result<(), Failure> {
        let registry = &self.registry;
        let nodes = registry.nodes.iter().map(|server| json!({"id": server.node.id.to_string(), "name": server.node.name, "is_listed": server.is_listed, "is_running": server.is_running}));
        let groups = registry.groups.iter().map(|kept| json!({"id": kept.group.id.to_string(), "name": kept.group.name, "kind": kept.kind, "state": state(kept)}));
        let all = json!({
            "cluster": registry.cluster,
            "problem": registry.problem,
            "nodes": nodes.collect::<Vec<_>>(),
            "groups": groups.collect::<Vec<_>>(),
            "plan": self.plan(),
        });
        print_json(&all)?;
        self.check()
    }

    /// Finds a keeper or a spare node. A replacement often has the name of the keeper that it replaces.
    fn resolve(&self, text: &str, is_listed: bool) -> Result<Digest, Failure> {
        let nodes = self
            .registry
            .nodes
            .iter()
            .filter(|it| it.is_listed == is_listed || is_listed && self.is_holder(it.node.id))
            .map(|it| &it.node);
        let found: Vec<_> = nodes
            .filter(|it| is_called(text, &it.name, it.id))
            .collect();
        let what = if is_listed {
            "keeper"
        } else {
            "running spare node"
        };
        let count = match found[..] {
            [node] => return Ok(node.id),
            [] => "no",
            _ => "more than one",
        };
        Err(Failure::new(format!(
            "{count} {what} has the name or id {text:?}; see `mosaik keeper list`"
        )))
    }

    async fn change(&self, new: Option<&str>, old: Option<&str>) -> Result<(), Failure> {
        self.check()?;
        let added = new.map(|text| self.resolve(text, false)).transpose()?;
        let retired = old.map(|text| self.resolve(text, true)).transpose();
        // A retirement that was interrupted may have finished since.
        if let (None, Some(text), Err(_)) = (added, old, &retired)
            && let Some(server) = self
                .planned_servers()
                .find(|server| server.is_retired && is_called(text, &server.name, server.id))
        {
            return self.await_relief(server.id).await;
        }
        let retired = match (retired, old) {
            // A spare is about to get data, so whoever scales down retires it too.
            (Err(unknown), Some(text)) if added.is_none() && self.is_automatic() => {
                Some(self.resolve(text, false).map_err(|_| unknown)?)
            }
            (retired, _) => retired?,
        };
        let mut now = self.target.keepers(added, retired).await?;
        if let Some(retired) = retired.filter(|_| self.is_automatic()) {
            return self.await_relief(retired).await;
        }
        let moved = async {
            while now
                .groups
                .iter()
                .any(|it| it.exists && it.kind.is_some() && !it.is_settled)
            {
                sleep(POLL_INTERVAL).await;
                now = self.target.keepers(None, None).await?;
                if now.nodes.iter().any(|it| it.is_listed && !it.is_running) {
                    return Ok(false);
                }
            }
            Ok::<_, Failure>(true)
        };
        let waiting = "the change is recorded; waiting for the votes to move, which `mosaik keeper list` shows";
        if !meanwhile(moved, waiting).await? {
            say!(
                "warning: a keeper is missing, so votes may not have moved yet; see `mosaik keeper list`"
            );
        }
        if let closed @ 1.. = now
            .groups
            .iter()
            .filter(|it| it.exists && it.kind.is_none())
            .count()
        {
            say!(
                "warning: {closed} groups are not open, so their votes have not moved; keep the old data"
            );
        }
        let count = now.nodes.iter().filter(|it| it.is_listed).count();
        let role = if now.plan.is_some() {
            "server"
        } else {
            "keeper"
        };
        say!("the keepers have changed; from its next start, each needs the role {role}:{count}");
        Ok(())
    }

    /// Recovers the stored groups that the registry lists only once it has a leader again.
    async fn recover_newest(&self, args: &KeeperArgs) -> Result<(), Failure> {
        let stored = self.node.groups.iter().map(|it| it.id);
        let mut pending: Vec<_> = stored.filter(|id| !self.is_kept(*id)).collect();
        while !pending.is_empty() {
            sleep(POLL_INTERVAL).await;
            let now = Self::find(args, self.node.node).await?;
            if now.registry.problem.is_some() {
                continue;
            }
            pending.retain(|id| now.is_kept(*id) && now.node.groups.iter().any(|it| it.id == *id));
            for group in now.node.groups.iter().filter(|it| it.joined) {
                if works(group) {
                    pending.retain(|id| *id != group.id);
                } else if pending.contains(&group.id)
                    && group.lineage.is_some()
                    && group.not_alone.is_none()
                {
                    self.recover_group(args, group.id).await?;
                }
            }
        }
        Ok(())
    }

    /// Succeeds also if the group has gone meanwhile, because its object was dropped or has moved.
    async fn recover_group(&self, args: &KeeperArgs, id: Digest) -> Result<(), Failure> {
        let Err(why) = self.target.recover(id).await else {
            return Ok(());
        };
        let now = Self::find(args, self.node.node).await?;
        if now.node.groups.iter().any(|it| it.id == id && it.joined) {
            let id = id.short();
            return Err(Failure::new(format!(
                "group {id}: {why}. Run this again for the remaining groups"
            )));
        }
        Ok(())
    }

    fn is_retired(&self, id: Digest) -> bool {
        self.planned_servers()
            .any(|server| server.id == id && server.is_retired)
    }

    fn is_kept(&self, id: Digest) -> bool {
        self.registry
            .groups
            .iter()
            .any(|it| it.group.id == id && it.exists)
    }

    async fn recover(&self, args: &KeeperArgs, is_confirmed: bool) -> Result<(), Failure> {
        if self.registry.is_refused {
            return self.check();
        }
        let has_majority = has_registry_leader(&self.node, &self.registry);
        if self.registry.is_superseded && has_majority {
            say!(
                "other servers have continued this cluster. Every write that they have acknowledged since will be lost."
            );
            if !is_confirmed {
                confirm("continue the cluster from these servers").await?;
            }
            self.target.resume().await?;
            say!(
                "these servers serve again. Give the others empty data directories before they start"
            );
            return Ok(());
        }
        let groups = self
            .node
            .groups
            .iter()
            .filter(|it| it.joined && self.is_kept(it.id));
        let stalled = groups.filter(|group| !works(group));
        let (mut stalled, blank): (Vec<_>, Vec<_>) = stalled.partition(|it| it.lineage.is_some());
        // The registry begins the new epoch, of which clients must learn before any recovered group serves them.
        stalled.sort_by_key(|it| Some(it.id) != self.registry.registry);
        for group in blank {
            say!(
                "warning: skipping group {}, because this keeper has none of its data",
                group.id.short()
            );
        }
        if stalled.is_empty() {
            self.check_other_holders()?;
            return Err(Failure::new("no group needs recovery. Nothing was changed"));
        }
        if let Some((id, why)) = stalled
            .iter()
            .find_map(|it| Some((it.id, it.not_alone.as_ref()?)))
        {
            return Err(Failure::new(format!(
                "group {}: {why}. Nothing was changed",
                id.short()
            )));
        }
        say!(
            "there is no majority in {}. Writes that only the lost keepers had stored will be lost. If \
             those keepers still run elsewhere, the groups will exist twice.",
            crate::io::units::counted(stalled.len(), "group")
        );
        if has_majority {
            say!("the registry has a majority, and stays as it is. This keeper continues:");
            for group in &stalled {
                let topics = group.topics.iter().map(|topic| topic.name.as_str());
                let names: Vec<_> = [group.name.as_str()].into_iter().chain(topics).collect();
                say!("  {} {}", group.id.short(), safe(&names.join(", ")));
            }
        }
        if !is_confirmed {
            confirm("continue the groups from this keeper").await?;
        }
        for group in stalled {
            self.recover_group(args, group.id).await?;
        }
        let newest = tokio::time::timeout(RECOVERY_TIMEOUT, self.recover_newest(args)).await;
        newest.map_err(|_| Failure::new("some stored groups have not recovered; see `mosaik group status`, and run this again"))??;
        let advice = if self.is_automatic() {
            "Start blank servers, which replace the lost ones"
        } else {
            "Replace those that have lost their identity with `mosaik keeper replace`"
        };
        say!("the groups continue from this keeper. {advice}");
        Self::find(args, self.node.node)
            .await?
            .check_other_holders()
    }

    /// Fails, and names them, if objects have stalled that only other servers could continue.
    fn check_other_holders(&self) -> Result<(), Failure> {
        let mut by_survivor = BTreeMap::<_, Vec<_>>::new();
        for stalled in &self.registry.stalled_elsewhere {
            let names = by_survivor.entry(stalled.survivors.first()).or_default();
            names.push(stalled.object.label());
        }
        for (survivor, names) in &by_survivor {
            let names = safe(&names.join(", ")).to_string();
            match survivor {
                Some(server) => say!(
                    "run `mosaik keeper recover` on {} for: {names}",
                    safe(server)
                ),
                None => say!("start a server that holds these, or restore a backup: {names}"),
            }
        }
        match self.registry.stalled_elsewhere.len() {
            0 => Ok(()),
            count => Err(Failure::new(format!(
                "other servers' objects still have no majority: {count}"
            ))),
        }
    }
}
