//! `mosaik ls`, `drop`, `purge`, `export` and `import`: the objects of the servers.

use {
    super::group::parse_id,
    crate::{
        admission::RoleArgs,
        args::{NetworkArgs, parse_wait},
        collection::read_secret,
        failure::Failure,
        io::{confirm::confirm, shown::print_json, units},
        names,
        session::{meanwhile, say, searching, unless_interrupted},
        terminal::text::safe,
    },
    clap::{
        Args, ValueHint,
        builder::{PathBufValueParser, TypedValueParser},
    },
    core::time::Duration,
    mosaik::{
        credentials::{Credentials, Holder},
        inspect::MachineReport,
        keepers::{Cluster, Erasure, Error, Object, ObjectState, Selection, export_backup},
        primitives::ShortFmtExt,
    },
    serde_json::json,
    std::{
        collections::BTreeMap,
        io::{self, Write},
        path::PathBuf,
        time::UNIX_EPOCH,
    },
};

pub(crate) const DROP_HELP: &str = "\
This includes a collection's predecessors, a topic's dead letters and a machine's outputs.
It takes the right to write the collection, or to manage the topic. A machine must not be open on
any running server. Earlier backups and exports keep the data.";

pub(crate) const EXPORT_HELP: &str = "\
To bring one object back from a backup:
  mosaik export -n shop --from-backup backup prices.export prices
  mosaik drop -n shop prices
  mosaik import -n shop prices.export
An export is not encrypted, and contains the collections' secrets.";

#[derive(Debug, Args)]
pub(crate) struct Client {
    #[command(flatten)]
    network: NetworkArgs,
    /// Give up if no server answers for this long [default: 30s]
    #[arg(long, value_name = "TIME", value_parser = parse_wait)]
    timeout: Option<Duration>,
    #[command(flatten)]
    role: RoleArgs,
    /// A file with the collections' secret [default: `MOSAIK_COLLECTION_SECRET_FILE` if set]
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    collection_secret_file: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct Filter {
    /// Only objects of this kind, such as map, queue, lock, topic or machine.
    #[arg(long)]
    kind: Option<String>,
    /// Only the object whose id starts like this, as `mosaik ls` shows it.
    #[arg(long, value_parser = parse_id)]
    id: Option<String>,
}

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// The names to list [default: all]
    #[arg(value_name = "NAME", value_parser = names::parse)]
    names: Vec<String>,
    #[command(flatten)]
    filter: Filter,
    /// Print JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    client: Client,
}

#[derive(Debug, Args)]
pub(crate) struct PurgeArgs {
    /// Also erase this machine's history. Repeatable.
    #[arg(long = "history", value_name = "MACHINE", value_parser = names::parse)]
    histories: Vec<String>,
    #[command(flatten)]
    common: EraseArgs,
}

#[derive(Debug, Args)]
struct EraseArgs {
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    client: Client,
}

#[derive(Debug, Args)]
pub(crate) struct DropArgs {
    /// The name to drop.
    #[arg(value_parser = names::parse)]
    name: String,
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    common: EraseArgs,
}

pub(super) fn regular_file(path: PathBuf) -> Result<PathBuf, &'static str> {
    if path.as_os_str() == "-" {
        return Err(
            "an export is a regular file, and cannot be piped; write ./- for a file with this name",
        );
    }
    Ok(path)
}

#[derive(Debug, Args)]
pub(crate) struct TransferArgs {
    /// The export's file.
    #[arg(value_hint = ValueHint::FilePath, value_parser = PathBufValueParser::new().try_map(regular_file))]
    file: PathBuf,
    /// The names to take [default: all]
    #[arg(value_name = "NAME", value_parser = names::parse)]
    names: Vec<String>,
    #[command(flatten)]
    filter: Filter,
    #[command(flatten)]
    client: Client,
}

#[derive(Debug, Args)]
pub(crate) struct ExportArgs {
    /// Read this backup, or this data directory of a stopped server, instead of asking the servers.
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    from_backup: Option<PathBuf>,
    #[command(flatten)]
    common: TransferArgs,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let message = safe(&error.to_string()).into_owned();
        match error {
            Error::Unavailable(_) => Self::timeout(message),
            Error::Invalid(_) => Self::usage(message),
            _ => Self::new(message),
        }
    }
}

impl Client {
    pub(super) async fn run(
        &self,
        work: impl AsyncFnOnce(Cluster) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        self.run_with_network(async |cluster, _| work(cluster).await)
            .await
    }

    async fn run_with_network(
        &self,
        work: impl AsyncFnOnce(Cluster, &mosaik::Network) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let secret = read_secret(self.collection_secret_file.clone())?;
        let network = self.role.join_as_client(&self.network).await?;
        let mut cluster = Cluster::new(&network);
        if let Some(timeout) = self.timeout {
            cluster = cluster.with_timeout(timeout);
        }
        if let Some(secret) = secret.as_deref() {
            cluster = cluster.with_secret(secret);
        }
        let outcome = Box::pin(unless_interrupted(work(cluster, &network))).await;
        network.close().await;
        outcome
    }

    /// A service is not told how many objects it cannot see.
    fn note_partial(&self, names: &[String]) -> Result<(), Failure> {
        // Reading a pipe would leave nothing for the node, which also reports a damaged file.
        let file = self
            .network
            .admission
            .credentials()?
            .filter(|it| names.is_empty() && it.is_file());
        let own = file.and_then(|it| crate::files::read(&it).ok()?.parse::<Credentials>().ok());
        if let Some(holder @ Holder::Service(_)) = own.as_ref().map(Credentials::holder) {
            say!("this includes only the objects on which {holder} has a right");
        }
        Ok(())
    }

    /// Like [`Self::run`], for a command that has no use without credentials.
    pub(super) async fn run_secured(
        &self,
        work: impl AsyncFnOnce(Cluster) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if self.network.admission.credentials()?.is_none() {
            return Err(Failure::usage(
                "this command needs --credentials FILE or MOSAIK_CREDENTIALS_FILE; see `mosaik credentials --help`",
            ));
        }
        searching(Box::pin(self.run(work)), "waiting for a server").await
    }
}

impl Filter {
    fn of(&self, names: &[String]) -> Selection {
        let mut selection = if names.is_empty() {
            Selection::all()
        } else {
            Selection::named(names)
        };
        if let Some(kind) = self.kind.as_deref() {
            selection = selection.with_kind(kind);
        }
        if let Some(id) = self.id.as_deref() {
            selection = selection.with_id(id);
        }
        selection
    }
}

/// A row of the table of objects.
type Row = [String; 11];

/// Describes the load of a machine's shard.
fn load(machine: &MachineReport) -> String {
    let time = |micros: u64| units::millis(micros as f64 / 1e3);
    format!(
        "timers {}, backlog {}, skips {}, apply {}, query {}",
        units::count(machine.timers),
        units::count(machine.backlog()),
        units::count(machine.skips),
        time(machine.longest_apply_us),
        time(machine.longest_query_us),
    )
}

/// Merges the rows that come with the same machine's name into the first of them.
fn merge_shards<'a>(rows: impl Iterator<Item = (Option<&'a str>, Row)>) -> Vec<Row> {
    let (mut merged, mut machines) = (Vec::<Row>::new(), BTreeMap::new());
    for (machine, row) in rows {
        let known = machine.map(|name| machines.entry(name).or_insert((merged.len(), 0)));
        let Some((first, count)) = known else {
            merged.push(row);
            continue;
        };
        *count += 1;
        if *count == 1 {
            merged.push(row);
            continue;
        }
        let [_, _, type_name, .., id, servers, _] = &mut merged[*first];
        *type_name = format!("{count} shards");
        "-".clone_into(id);
        if *servers != row[9] {
            "-".clone_into(servers);
        }
    }
    merged
}

/// Lists each object in a row, except that the unavailable shards of a machine share one.
fn table(objects: &[Object]) -> Vec<String> {
    let or_dash = |text: Option<String>| {
        text.filter(|it| !it.is_empty())
            .map_or("-".to_owned(), |it| safe(&it).into_owned())
    };
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    let mut rows = vec![
        [
            "NAME", "KIND", "TYPE", "ENTRIES", "SIZE", "RULES", "LAST USE", "STATE", "ID",
            "SERVERS", "LOAD",
        ]
        .map(str::to_owned),
    ];
    rows.extend(merge_shards(objects.iter().map(|it| {
        let cells = [
            Some(it.name.clone()),
            Some(it.kind.clone()),
            Some(it.type_name.clone()),
            it.entries.map(|it| it.to_string()),
            it.bytes.map(|it| units::bytes(it as f64)),
            Some(it.rules.join(", ")),
            it.last_used_ms.map(|at| {
                format!(
                    "{} ago",
                    units::span(now.saturating_sub(Duration::from_millis(at)))
                )
            }),
            Some(it.state.to_string()),
            Some(it.id.short().to_string()),
            Some(it.servers.join(", ") + if it.is_moving { " (moving)" } else { "" }),
            it.machine.as_ref().map(load),
        ];
        let is_merged = it.kind == "machine" && it.state == ObjectState::Unavailable;
        (is_merged.then_some(&*it.name), cells.map(or_dash))
    })));
    if objects.iter().all(|object| object.machine.is_none()) {
        for [.., load] in &mut rows {
            load.clear();
        }
    }
    // While every server has everything, the servers are left out.
    if objects.iter().all(|object| object.servers.is_empty()) {
        for [.., servers, _] in &mut rows {
            servers.clear();
        }
    }
    aligned(&rows)
}

pub(super) fn aligned<const N: usize>(rows: &[[String; N]]) -> Vec<String> {
    let widths: Vec<_> = (0..N)
        .map(|at| {
            rows.iter()
                .map(|row| row[at].chars().count())
                .max()
                .unwrap_or(0)
                .min(64)
        })
        .collect();
    let line = |row: &[String]| {
        row.iter()
            .zip(&widths)
            .map(|(cell, width)| format!("{cell:width$}"))
            .collect::<Vec<_>>()
            .join("  ")
    };
    rows.iter()
        .map(|row| line(row).trim_end().to_owned())
        .collect()
}

pub(crate) async fn list(args: ListArgs) -> Result<(), Failure> {
    args.client
        .run(async |cluster| {
            let listing = searching(
                cluster.list(args.filter.of(&args.names)),
                "waiting for a server",
            )
            .await?;
            let mut out = io::stdout().lock();
            if args.json {
                let objects = listing.objects.iter().map(|it| {
                    json!({
                        "name": it.name, "kind": it.kind, "id": it.id.to_string(),
                        "type": it.type_name, "value_type": it.value_type,
                        "entries": it.entries, "bytes": it.bytes, "rules": it.rules,
                        "last_used_ms": it.last_used_ms, "state": it.state.to_string(),
                        "servers": it.servers, "is_moving": it.is_moving,
                        "machine": it.machine,
                    })
                });
                let (cluster, objects) = (listing.cluster.to_string(), objects.collect::<Vec<_>>());
                let all =
                    json!({ "cluster": cluster, "objects": objects, "hidden": listing.hidden });
                print_json(&all)?;
            } else {
                writeln!(
                    out,
                    "cluster {}\n{}",
                    listing.cluster,
                    table(&listing.objects).join("\n")
                )?;
            }
            args.client.note_partial(&args.names)?;
            let unavailable = listing.objects.iter().filter(|object| {
                object.state == ObjectState::Unavailable && !object.servers.is_empty()
            });
            if let count @ 1.. = unavailable.count() {
                say!(
                    "warning: the servers of {} do not answer",
                    units::counted(count, "object")
                );
            }
            if listing.hidden > 0 {
                say!(
                    "warning: this node lacks a ticket for {}",
                    units::counted(listing.hidden as usize, "more object")
                );
            }
            Ok(())
        })
        .await
}

fn report(erasure: &Erasure) {
    for server in &erasure.pending {
        say!(
            "warning: server {} is down or slow, and will erase its files later",
            safe(server)
        );
    }
    for backups in &erasure.backups {
        say!("warning: the values may remain in {}", safe(backups));
    }
    for copy in &erasure.set_aside {
        say!(
            "warning: {} may have the values too; remove it yourself",
            safe(copy)
        );
    }
}

const ERASING: &str = "waiting for the servers to rewrite their files";

pub(crate) async fn drop(args: DropArgs) -> Result<(), Failure> {
    args.common
        .client
        .run(async |cluster| {
            let objects = cluster
                .to_drop(args.filter.of(core::slice::from_ref(&args.name)))
                .await?;
            say!("this data will be lost:");
            for line in table(&objects) {
                say!("  {line}");
            }
            if !args.common.yes {
                confirm(&format!("drop {:?}", args.name)).await?;
            }
            report(&meanwhile(cluster.drop_listed(&objects), ERASING).await?);
            say!("dropped {:?}", args.name);
            Ok(())
        })
        .await
}

pub(crate) async fn purge(args: PurgeArgs) -> Result<(), Failure> {
    let PurgeArgs {
        histories,
        common: args,
    } = args;
    args.client.run_with_network(async |cluster, network| {
        let listing = cluster.list(Selection::all()).await?;
        for name in &histories {
            if !listing.objects.iter().any(|object| object.kind == "machine" && object.name == *name) {
                return Err(Failure::usage(format!("--history: there is no machine {name:?}; nothing was purged")));
            }
            say!("the history of {name:?} will be lost");
        }
        say!("the servers of cluster {} will erase the values that were deleted, overwritten or have expired. Current values stay", listing.cluster);
        if !args.yes { confirm("purge them").await?; }
        for name in &histories {
            let machine: mosaik::machines::Client = mosaik::machines::Client::new(network, name);
            machine.forget_history().await?;
        }
        let erasure = meanwhile(cluster.purge(), ERASING).await?;
        report(&erasure);
        for name in erasure.histories.iter().filter(|name| !histories.contains(name)) {
            say!("warning: the history of the machine {name:?} keeps its commands; --history erases that too");
        }
        for old in listing.objects.iter().filter(|it| it.state == ObjectState::Migrated && it.entries != Some(0)) {
            say!("warning: the {} keeps its entries from before a migration; drop them with --id {}", safe(&old.to_string()), old.id.short());
        }
        say!("purged");
        Ok(())
    }).await
}

fn summarize(verb: &str, objects: &[Object]) {
    for object in objects {
        say!("{verb} the {}", safe(&object.to_string()));
    }
    if objects.is_empty() {
        say!("warning: no object was {verb}");
    }
}

pub(crate) async fn export(
    ExportArgs {
        from_backup,
        common: args,
    }: ExportArgs,
) -> Result<(), Failure> {
    let selection = args.filter.of(&args.names);
    let done = |objects: Vec<Object>| summarize("exported", &objects);
    let Some(backup) = from_backup else {
        args.client.note_partial(&args.names)?;
        return args
            .client
            .run(async |cluster| Ok(cluster.export(selection, &args.file).await.map(done)?))
            .await;
    };
    let export =
        tokio::task::spawn_blocking(move || export_backup(&backup, &selection, &args.file));
    unless_interrupted(async { Ok(export.await.map_err(io::Error::from)?.map(done)?) }).await
}

pub(crate) async fn import(args: TransferArgs) -> Result<(), Failure> {
    args.client
        .run(async |cluster| {
            summarize(
                "imported",
                &cluster
                    .import(args.filter.of(&args.names), &args.file)
                    .await?,
            );
            Ok(())
        })
        .await
}

#[test]
fn the_unavailable_shards_of_a_machine_share_a_row() {
    let rows = [Some("bank"), None, Some("shop"), Some("bank"), None];
    let rows = rows.map(|machine| (machine, Row::default().map(|_| "own".to_owned())));
    let merged = merge_shards(rows.into_iter());
    let types: Vec<_> = merged.iter().map(|[_, _, name, ..]| name).collect();
    assert_eq!(types, ["2 shards", "own", "own", "own"]);
}
