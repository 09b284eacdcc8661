//! `mosaik map`: a shared map of JSON values, for shell scripts.

use {
    crate::{
        args::{NetworkArgs, TimeoutArgs, parse_time},
        commands::group::{confirm, unless_interrupted, warn_below_min_voters},
        failure::Failure,
        io::output,
        names,
        session::{interrupted, meanwhile, say, start},
    },
    clap::{Args, Subcommand, ValueHint},
    core::time::Duration,
    futures::StreamExt,
    mosaik::{
        Network,
        collections::{Change, CollectionConfig, Error, Map, Update},
        futures,
        groups::{ConsensusConfig, Event, ManageError, Mismatch},
        network::control::{self, NodeOverview},
    },
    serde_json::Value,
    std::{
        convert::Infallible,
        io::{self, Write},
        path::{Path, PathBuf},
    },
    tokio::sync::broadcast::error::RecvError,
};

type JsonMap = Map<String, Value>;

pub(crate) const HELP: &str = "\
A map exists while a keeper hosts it. Run one in a terminal or as a service:
  mosaik map keep --network shop prices
Anywhere else:
  mosaik map set --network shop prices apple 45
  mosaik map get --network shop prices apple
Programs open the same map as `Map::<String, serde_json::Value>`.

A new keeper copies the content from the keepers and watchers that it can reach, and never starts an
empty map beside them. With --data-dir, a keeper also has the content after a restart. Stop keepers
with Ctrl-C, SIGTERM or SIGHUP, so that they hand the map over.

  1 keeper   The map waits while it is down. Without --data-dir, only watchers still have the content.
  2 keepers  Either can stop, but if only one has --data-dir, the map waits for that one. If the
             follower crashes, the leader continues. If the leader crashes, the other continues only
             if the leader had no --data-dir and ran on the same machine.
  3 keepers  Any one can fail. Use this for failover between machines. Keepers with --data-dir keep
             their vote while stopped: retire one with `mosaik map leave`.

If the map cannot continue, every command says within 10 s which keepers are missing and what to do.

Keepers that start apart create separate maps, which merge when they meet. With three
keepers, `--min-keepers 2` in all commands prevents that. Choose it at the start: another value opens
another map.";

#[derive(Debug, Subcommand)]
pub(crate) enum MapCommand {
    /// Run a keeper, which hosts a copy of the map for other processes, until interrupted.
    Keep {
        #[command(flatten)]
        map: MapArgs,
        /// Also store the map on disk, in this directory.
        #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
        data_dir: Option<PathBuf>,
    },
    /// Print the value of a key as JSON.
    Get {
        #[command(flatten)]
        map: MapArgs,
        /// The key to look up.
        key: String,
    },
    /// Set the value of a key.
    Set {
        #[command(flatten)]
        map: MapArgs,
        /// The key to set.
        key: String,
        /// The value: JSON, or any other text.
        #[arg(allow_hyphen_values = true)]
        value: String,
        /// Remove the key after this time, unless it is set again: `30`, `500ms`, `2m`. Time in which
        /// no keeper leads does not count [default: never]
        #[arg(long, value_name = "TIME", value_parser = parse_ttl)]
        ttl: Option<Duration>,
    },
    /// Remove a key. Fails if it is not there.
    Rm {
        #[command(flatten)]
        map: MapArgs,
        /// The key to remove.
        key: String,
    },
    /// Print all entries, one per line, as a tab-separated key and value.
    Ls {
        #[command(flatten)]
        map: MapArgs,
    },
    /// Print all entries and then every change (`set`, `rm` or `clear`), as tab-separated fields.
    ///
    /// With --timeout, fails once the map has been unavailable for that long. A lack of changes
    /// does not count as a timeout.
    Watch {
        #[command(flatten)]
        map: MapArgs,
    },
    /// Retire a stopped keeper: remove it from the voters and erase its copy of the map. The
    /// other keepers must be running.
    Leave {
        #[command(flatten)]
        map: MapArgs,
        /// The keeper's data directory.
        #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
        data_dir: PathBuf,
    },
    /// Remove all entries on every node. Running keepers go on with an empty map.
    Delete {
        #[command(flatten)]
        map: MapArgs,
        /// Join using a stopped keeper's data directory, and erase the map from that directory too.
        #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
        data_dir: Option<PathBuf>,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub(crate) struct MapArgs {
    #[command(flatten)]
    pub(crate) network: NetworkArgs,
    #[command(flatten)]
    pub(crate) timeout: TimeoutArgs,
    /// The map's name, or its id as 64 hex digits.
    #[arg(value_parser = names::parse)]
    pub(crate) store: String,
    /// Wait for this many keepers before creating the map. Use a majority of all keepers to prevent
    /// the map from being created twice. Pass the same value to all commands, because a different
    /// value opens a different map.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=5))]
    pub(crate) min_keepers: u32,
}

fn parse_ttl(text: &str) -> Result<Duration, &'static str> {
    match parse_time(text)? {
        Duration::ZERO => Err("the time to live must be positive"),
        time => Ok(time),
    }
}

pub(crate) async fn run(command: MapCommand) -> Result<(), Failure> {
    let (map, directory) = match &command {
        MapCommand::Keep { map, data_dir } | MapCommand::Delete { map, data_dir, .. } => {
            (map, data_dir.as_deref())
        }
        MapCommand::Leave { map, data_dir } => (map, Some(data_dir.as_path())),
        MapCommand::Get { map, .. }
        | MapCommand::Set { map, .. }
        | MapCommand::Rm { map, .. }
        | MapCommand::Ls { map }
        | MapCommand::Watch { map } => (map, None),
    };
    let MapArgs {
        network,
        timeout,
        store,
        min_keepers,
    } = map;
    let is_kept = matches!(command, MapCommand::Keep { .. });
    let runs_on = is_kept || matches!(command, MapCommand::Watch { .. });
    let retired = match directory {
        Some(directory) if !is_kept => {
            let silent = || format!("the keeper in {} did not answer", directory.display());
            let status = meanwhile(stopped_keeper(directory), "waiting for the keeper's status");
            Some(unless_interrupted(timeout.bound(status, || 0, silent)).await??)
        }
        _ => None,
    };
    if matches!(command, MapCommand::Delete { yes: false, .. }) {
        unless_interrupted(confirm(&format!("delete all entries of {store:?}"))).await?;
    }
    let mut builder = NetworkArgs::builder(network, Vec::new()).await?;
    if let Some(directory) = directory {
        builder = builder.with_data_dir(directory);
    }
    let network = start(builder).await?;
    let consensus = ConsensusConfig {
        min_voters: *min_keepers,
        ..ConsensusConfig::default()
    };
    let config = CollectionConfig::default().with_consensus(consensus);
    // Only keepers (`mosaik map keep`) vote, so that a majority never depends on short-lived
    // commands. `leave` also opens the map as a voter, because it acts as the retiring keeper.
    let config = if is_kept || retired.is_some() {
        config
    } else {
        config.without_vote()
    };
    let map = JsonMap::writer_with_config(&network, store.as_str(), config);
    let work = async {
        if let Some(directory) = directory {
            warn_other_settings(directory, store, *min_keepers).await;
        }
        if retired.is_some_and(|node| node.groups.iter().all(|group| group.id != *map.group_id())) {
            // The data directory did not hold this map, but opening the map has created it there.
            // Remove it again before reporting the error.
            map.leave().await?;
            return Err(Failure::new(format!(
                "the directory holds no map {store:?} with --min-keepers {min_keepers}"
            )));
        }
        execute(&command, &map, timeout).await
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        never = report_events(&map, runs_on) => match never {},
        () = output::reader_left() => Ok(()),
        () = interrupted() => if runs_on { Ok(()) } else { Err(Failure::interrupted()) },
    };
    close(network, map).await;
    outcome
}

async fn close(network: Network, map: JsonMap) {
    drop(map);
    network.close().await;
}

/// Reads the status of the keeper in `directory`, and fails if it is still running. Does not start
/// a node, because that would create the directory if it is missing.
async fn stopped_keeper(directory: &Path) -> Result<NodeOverview, Failure> {
    let node = control::status(directory).await?;
    if node.running {
        let directory = directory.display();
        return Err(Failure::new(format!(
            "a keeper is using {directory}: stop it first"
        )));
    }
    Ok(node)
}

/// Warns if the directory holds this map with a different `--min-keepers`. The library logs
/// a similar warning, but cannot mention the map's name or the command-line flag.
async fn warn_other_settings(directory: &Path, name: &str, min_keepers: u32) {
    // If the node's status cannot be read through its control socket, skip this warning. The
    // library logs both the socket error and its own warning about the settings.
    let node = control::status(directory).await.unwrap_or_default();
    let others = node.groups.iter().flat_map(|group| &group.other_settings);
    for stored in others
        .map(|other| other.min_voters)
        .filter(|stored| *stored != min_keepers)
    {
        say!(
            "warning: {} holds the map {name:?} with --min-keepers {stored}. With --min-keepers \
             {min_keepers} it is a separate map, without those entries. To get them back, restart with \
             --min-keepers {stored}; to move them, use `mosaik map ls` there and `mosaik map set` here",
            directory.display()
        );
    }
}

/// Prints map events, such as stalls and merges, to standard error. Write conflicts are
/// printed only if `with_conflicts` is set. Short-lived commands leave it unset, because
/// each of them would print all past conflicts again.
async fn report_events(map: &JsonMap, with_conflicts: bool) -> Infallible {
    let mut events = map.events();
    let current = || map.status().stall.map(Event::Stalled);
    let mut event = current();
    let mut reported = 0;
    let mut apart_from = None;
    let mut has_mismatch = false;
    loop {
        event.take_if(|event| match event {
            Event::Displaced { .. } => !with_conflicts,
            Event::Mismatch { differs, .. } => {
                *differs != [Mismatch::Consensus] || std::mem::replace(&mut has_mismatch, true)
            }
            // `Apart` reports a second instance of the map that cannot be merged with this one.
            // Skip it if it repeats the last one, or during a stall, whose message gives better
            // advice.
            Event::Apart(other) => {
                current().is_some() || apart_from.replace(*other) == Some(*other)
            }
            _ => false,
        });
        if let Some(text) = event.as_ref().and_then(describe) {
            say!("{text}");
        }
        match event {
            Some(Event::Displaced { .. }) => report_displaced(map, &mut reported),
            Some(Event::Merged { .. }) => reported = 0,
            _ => {}
        }
        event = match events.recv().await {
            Ok(event) => Some(event),
            Err(RecvError::Lagged(_)) => current(),
            Err(RecvError::Closed) => std::future::pending().await,
        };
    }
}

/// Prints the writes that a merge discarded after version `reported`, so the user can redo them.
fn report_displaced(map: &JsonMap, reported: &mut u64) {
    for write in map.displaced() {
        if write.version.as_u64() <= *reported {
            continue;
        }
        *reported = write.version.as_u64();
        for (key, value) in &write.written {
            say!("not applied: set {key:?} {value}");
        }
        for (key, _) in &write.removed {
            say!("not applied: rm {key:?}");
        }
    }
}

fn describe(event: &Event) -> Option<String> {
    Some(match event {
        Event::Stalled(stall) => format!("the map is stalled; {stall}"),
        Event::Mismatch { .. } => "another node has a separate map with this name, because its \
            settings differ. Use the same --min-keepers in all commands"
            .to_owned(),
        Event::Resumed => "the map has resumed".to_owned(),
        Event::Continued { .. } => "the map continues without its missing keepers".to_owned(),
        Event::Merged {
            resubmitted: 0,
            dropped,
            ..
        } => format!(
            "the map was reset to the content of other keepers; commands dropped here: {dropped}"
        ),
        Event::Merged { resubmitted, .. } => {
            format!("two copies of the map were merged; commands resubmitted: {resubmitted}")
        }
        Event::Displaced { writes } => {
            format!("writes that conflicted in a merge and were not applied: {writes}")
        }
        Event::Apart(_) => {
            "the map exists twice, and the two sides stay apart. Stop the keepers of the \
                            side that you do not want, keep their data directories as a backup, and \
                            restart them with new ones"
                .to_owned()
        }
        _ => return None,
    })
}

async fn online(map: &JsonMap, timeout: &TimeoutArgs) -> Result<(), Failure> {
    let what =
        "waiting for the map's keepers; if none is running, start one with `mosaik map keep`";
    let online = meanwhile(map.when().online(), what);
    let nobody = || "too few keepers of the map were reachable".to_owned();
    let found = timeout.bound(online, || 0, nobody).await;
    found.map_err(|failure| match map.status().stall {
        Some(stall) => Failure::timeout(format!("{failure}; {stall}")),
        None => failure,
    })
}

/// Resolves when the map has been unavailable for `--timeout`.
async fn unavailable(map: &JsonMap, timeout: &TimeoutArgs) -> Failure {
    loop {
        map.when().offline().await;
        if let Err(failure) = online(map, timeout).await {
            return failure;
        }
    }
}

async fn execute(
    command: &MapCommand,
    map: &JsonMap,
    timeout: &TimeoutArgs,
) -> Result<(), Failure> {
    // Every command but `keep` first waits until the map is online. That includes `leave`,
    // which could otherwise erase the only copy of the map.
    if !matches!(command, MapCommand::Keep { .. }) {
        online(map, timeout).await?;
    }
    match command {
        MapCommand::Keep { .. } => keep(map).await,
        MapCommand::Leave { map: args, .. } => {
            let voters = map.status().voters().count();
            map.leave().await?;
            if voters > 1 {
                warn_below_min_voters(voters - 1, args.min_keepers);
            }
            Ok(())
        }
        MapCommand::Delete { .. } => Ok(map.delete().await?),
        MapCommand::Get { key, .. } => {
            let value = map.get_strong(key.as_str()).await?;
            let value = value.ok_or_else(|| Failure::new(format!("there is no {key:?}")))?;
            Ok(writeln!(io::stdout(), "{value}")?)
        }
        MapCommand::Set {
            key, value, ttl, ..
        } => {
            let value = parse(value)?;
            match ttl {
                Some(ttl) => map.insert_with_ttl(key.clone(), value, *ttl).await?,
                None => map.insert(key.clone(), value).await?,
            };
            Ok(())
        }
        MapCommand::Rm { key, .. } => {
            let removed = map.remove(key).await?;
            let is_removed = removed.applied().then_some(());
            is_removed.ok_or_else(|| Failure::new(format!("there is no {key:?}")))
        }
        MapCommand::Ls { .. } => {
            map.refreshed().await?;
            let mut entries: Vec<_> = map.iter().collect();
            entries.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
            let mut out = io::stdout().lock();
            for (key, value) in entries {
                writeln!(out, "{}\t{value}", shown(&key))?;
            }
            Ok(out.flush()?)
        }
        MapCommand::Watch { .. } => tokio::select! {
            outcome = watch(map) => outcome,
            failure = unavailable(map, timeout) => Err(failure),
        },
    }
}

/// Prints a message whenever the map goes online or offline. An operator who replaces
/// keepers one at a time can wait for it before replacing the next one.
async fn keep(map: &JsonMap) -> Result<(), Failure> {
    /// Shorter outages are not reported, because every planned change of leader causes one.
    const GRACE: Duration = Duration::from_secs(1);
    loop {
        map.when().online().await;
        say!("the map can be used");
        map.when().offline().await;
        while tokio::time::timeout(GRACE, map.when().online())
            .await
            .is_ok()
        {
            map.when().offline().await;
        }
        say!("the map cannot be used: no majority of its keepers is reachable");
    }
}

/// Parses `text` as JSON, falling back to a plain string.
fn parse(text: &str) -> Result<Value, Failure> {
    let value: Value = serde_json::from_str(text).unwrap_or_else(|_| text.into());
    let is_whole = text
        .trim()
        .trim_start_matches('-')
        .bytes()
        .all(|at| at.is_ascii_digit());
    if value.is_f64() && is_whole {
        let why =
            "the number is too large to be kept exactly; put it in quotes to store it as text";
        return Err(Failure::usage(format!("{text}: {why}")));
    }
    Ok(value)
}

impl From<ManageError> for Failure {
    fn from(error: ManageError) -> Self {
        Self::new(error.to_string())
    }
}

impl<T> From<Error<T>> for Failure {
    fn from(error: Error<T>) -> Self {
        let advice = match error {
            Error::Unknown(_) => {
                "; `mosaik group status` on a keeper's machine shows causes such as a full disk"
            }
            _ => "",
        };
        Self::new(format!("{error}{advice}"))
    }
}

/// Formats a key, quoting it if it would be ambiguous in tab-separated output.
fn shown(key: &str) -> String {
    if key.is_empty() || key.starts_with('"') || key.chars().any(char::is_control) {
        Value::from(key).to_string()
    } else {
        key.to_owned()
    }
}

/// Prints the content and then every change, as operations that would reproduce the map.
async fn watch(map: &JsonMap) -> Result<(), Failure> {
    let mut changes = map.changes();
    while let Some(update) = changes.next().await {
        let mut out = io::stdout().lock();
        match update {
            Update::Content {
                entries,
                has_missed,
                ..
            } => {
                if has_missed {
                    writeln!(out, "clear")?;
                }
                for (key, value) in entries {
                    writeln!(out, "set\t{}\t{value}", shown(&key))?;
                }
            }
            Update::Changed { changes, .. } => {
                for change in changes {
                    match change {
                        Change::Added((key, value))
                        | Change::Replaced {
                            after: (key, value),
                            ..
                        } => writeln!(out, "set\t{}\t{value}", shown(&key))?,
                        Change::Removed((key, _)) | Change::Expired((key, _)) => {
                            writeln!(out, "rm\t{}", shown(&key))?;
                        }
                        _ => writeln!(out, "clear")?,
                    }
                }
            }
            _ => {}
        }
        out.flush()?;
    }
    Ok(())
}
