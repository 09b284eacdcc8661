//! `mosaik backup`: the backups that `mosaik server --backup-to` has made. It needs no network.

use {
    super::{machine::stored, topic::parse},
    crate::{
        Program,
        failure::Failure,
        io::{confirm::confirm, shown::escape_controls, units},
        offsite::{
            catalog::Catalog,
            location::Location,
            manifest::Manifest,
            restore,
            rewind::{Moment, Plan},
            sealing::SecretKey,
        },
        session::{is_interrupted, say, unless_interrupted, warn},
        terminal::text::safe,
    },
    clap::{Args, Subcommand, ValueHint},
    core::time::Duration,
    serde_json::json,
    std::{
        io::{self, Write},
        path::PathBuf,
    },
    tokio::time::timeout,
};

pub(crate) const HELP: &str = "\
Servers make these backups themselves:
  mosaik backup keygen backup.key
  mosaik server -n shop --role server:3 --data-dir data --backup-to s3://backups/shop --backup-public-key KEY
If all of them have lost their data, run this for one, and start all as usual:
  mosaik backup restore s3://backups/shop data --key-file backup.key
Machines come back to their last seconds, or to an earlier moment:
  mosaik backup restore s3://backups/shop past --key-file backup.key --at 2026-01-31T14:02:00Z
S3 takes AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
For a single backup of any node, see `mosaik group backup`.";

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// List the backups of every epoch, oldest first.
    List {
        /// The servers' --backup-to.
        url: String,
        /// Print one line of JSON for each backup.
        #[arg(long)]
        json: bool,
    },
    /// Restore the whole cluster on one server, which the others then join.
    Restore(RestoreArgs),
    /// Print a machine's answer to a query, from a restored directory. Needs the machine's own program.
    Query(stored::QueryArgs),
    /// Write a machine's state and tables as JSON lines, from a restored directory. Needs the machine's own program.
    Export(stored::ExportArgs),
    /// Delete the backups of an epoch that has ended.
    Delete {
        /// The servers' --backup-to.
        url: String,
        /// The part of the backups' names before the slash.
        epoch: String,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Write a new secret key to a file, and print its public key for --backup-public-key.
    Keygen {
        /// The new file. Keep it away from the servers and the backups.
        #[arg(value_hint = ValueHint::FilePath)]
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// The servers' --backup-to.
    url: String,
    /// A new data directory, or that of a server which has no data and waits for its cluster.
    #[arg(value_name = "DIR", value_hint = ValueHint::DirPath)]
    directory: PathBuf,
    /// Restore machines to a time such as 2026-01-31T14:02:00Z, an age such as 10m, or `now`, and other objects to the last backup before it [default: now]
    #[arg(long, value_name = "TIME", value_parser = moment)]
    at: Option<Moment>,
    /// Like --at, for the moment before a command of `mosaik machine history`: NAME:INDEX, or NAME/SHARD:INDEX.
    #[arg(long, value_name = "COMMAND", value_parser = command, conflicts_with = "at")]
    before: Option<Moment>,
    /// The epoch to restore, or one backup, which without --at gets no later commands [default: the newest, unless that is doubtful or several epochs have backups]
    #[arg(long, value_name = "NAME")]
    backup: Option<String>,
    /// The secret key of an encrypted backup.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    key_file: Option<PathBuf>,
}

fn moment(text: &str) -> Result<Moment, &'static str> {
    if text.trim().eq_ignore_ascii_case("now") {
        return Ok(Moment::Latest);
    }
    parse::moment(text).map(|time| Moment::At(time.into()))
}

fn command(text: &str) -> Result<Moment, &'static str> {
    let parts = text.trim().rsplit_once(':');
    let before = parts
        .and_then(|(label, index)| Some(Moment::Before(label.to_owned(), index.parse().ok()?)));
    before.ok_or("expected NAME:INDEX or NAME/SHARD:INDEX, such as bank/3:1742")
}

pub(crate) async fn run(command: BackupCommand, program: Program) -> Result<(), Failure> {
    match command {
        BackupCommand::List { url, json } => {
            let location = Location::open(&url)?;
            unless_interrupted(with_warnings(&location, list(&location, json))).await
        }
        BackupCommand::Restore(args) => {
            let location = Location::open(&args.url)?;
            with_warnings(&location, restore(&location, &args, &program)).await
        }
        BackupCommand::Query(args) => stored::query(args, program).await,
        BackupCommand::Export(args) => stored::export(args, program).await,
        BackupCommand::Delete { url, epoch, yes } => {
            let location = Location::open(&url)?;
            let deleted = delete(&location, epoch.trim(), yes);
            unless_interrupted(with_warnings(&location, deleted)).await
        }
        BackupCommand::Keygen { file } => Ok(writeln!(
            io::stdout(),
            "{}",
            SecretKey::create(&file)?.public()
        )?),
    }
}

/// Runs `work`, and says meanwhile why its requests are being repeated.
async fn with_warnings<T>(location: &Location, work: impl Future<Output = T>) -> T {
    let (mut work, mut shown) = (Box::pin(work), None);
    loop {
        if let Ok(outcome) = timeout(Duration::from_millis(500), &mut work).await {
            return outcome;
        }
        let trouble = location.trouble();
        if let Some(why) = trouble.as_ref().filter(|_| trouble != shown) {
            warn(format_args!("warning: {why}"));
        }
        shown = trouble;
    }
}

/// Says early that the location is silent, which is no failure yet.
async fn read_catalog(location: &Location) -> Result<Catalog, Failure> {
    let mut read = Box::pin(Catalog::read(location));
    if let Ok(catalog) = timeout(Duration::from_secs(5), &mut read).await {
        return catalog;
    }
    say!("waiting for {location} to answer");
    read.await
}

async fn list(location: &Location, as_json: bool) -> Result<(), Failure> {
    let catalog = read_catalog(location).await?;
    let row = |[name, time, size, uploaded, notes]: [&str; 5]| {
        format!("{name:<39}  {time:<23}  {size:>8}  {uploaded:>8}  {notes}")
    };
    if catalog.newest().is_none() {
        say!("{location} has no backup");
    } else if !as_json {
        writeln!(
            io::stdout(),
            "{}",
            row(["EPOCH/NUMBER", "TIME", "SIZE", "UPLOADED", "NOTES"])
        )?;
    }
    for (epoch, _) in catalog.0.iter().filter(|(_, backups)| backups.is_empty()) {
        say!("epoch {epoch} has no finished backup");
    }
    let mut damaged = Vec::new();
    for &backup in catalog.0.values().flatten() {
        let manifest = match Manifest::read(location, backup).await {
            Ok(manifest) => manifest,
            Err(why) => {
                // The backup may just have been pruned.
                if backup.epoch.backups(location).await?.contains(&backup) {
                    damaged.push(format!("{backup} ({why})"));
                }
                continue;
            }
        };
        let line = if as_json {
            escape_controls(&json!({
                "name": backup.to_string(),
                "epoch": backup.epoch.to_string(),
                "time": backup.time,
                "cluster": manifest.cluster,
                "server": manifest.server,
                "bytes": manifest.bytes(),
                "uploaded_bytes": manifest.uploaded_bytes,
                "encrypted": manifest.key.is_some(),
                "doubtful": backup.is_doubtful,
            }))
        } else {
            let notes = [
                manifest.key.as_ref().map(|_| "encrypted"),
                backup.is_doubtful.then_some("doubtful"),
            ];
            let notes: Vec<_> = notes.into_iter().flatten().collect();
            row([
                &backup.to_string(),
                &backup.time.to_string(),
                &units::bytes(manifest.bytes() as f64),
                &units::bytes(manifest.uploaded_bytes as f64),
                &notes.join(", "),
            ])
        };
        writeln!(io::stdout(), "{}", line.trim_end())?;
    }
    if damaged.is_empty() {
        return Ok(());
    }
    Err(Failure::new(format!(
        "these backups are damaged: {}",
        damaged.join(", ")
    )))
}

async fn delete(location: &Location, name: &str, is_confirmed: bool) -> Result<(), Failure> {
    let catalog = read_catalog(location).await?;
    let found = catalog
        .0
        .iter()
        .find(|(epoch, _)| epoch.to_string().eq_ignore_ascii_case(name));
    let (&epoch, backups) = found.ok_or_else(|| {
        Failure::new(format!(
            "{location} has no epoch {name:?}; see `mosaik backup list`"
        ))
    })?;
    catalog.check_ended(location, epoch).await?;
    let what = format!(
        "{} of epoch {epoch}",
        units::counted(backups.len(), "backup")
    );
    if !is_confirmed {
        let newest = backups
            .last()
            .map(|last| format!(", the newest from {}", last.time));
        confirm(&format!("delete {what}{}", newest.unwrap_or_default())).await?;
    }
    epoch.delete(location).await?;
    say!("deleted {what}");
    if location.is_bucket() {
        say!("a bucket that keeps versions has their data until those expire");
    }
    Ok(())
}

async fn restore(
    location: &Location,
    args: &RestoreArgs,
    program: &Program,
) -> Result<(), Failure> {
    let key = args.key_file.as_deref().map(SecretKey::read).transpose()?;
    let (catalog, builds) = (
        unless_interrupted(read_catalog(location)).await?,
        program.machines.builds()?,
    );
    let moment = args.at.clone().or(args.before.clone());
    let plan = Plan::choose(location, &catalog, args.backup.as_deref(), moment, key);
    let plan = unless_interrupted(plan).await?;
    let backup = plan.backup;
    say!("restoring the backup of {}", backup.time);
    let restored = match restore::restore(location, &plan, &builds, &args.directory).await {
        Ok(restored) => restored,
        Err(_) if is_interrupted() => return Err(Failure::interrupted()),
        Err(why) => {
            return Err(Failure::new(format!(
                "cannot restore backup {backup}: {why}"
            )));
        }
    };
    for doubt in &restored.doubts {
        warn(format_args!(
            "warning: a group may lack acknowledged writes: {}",
            safe(doubt)
        ));
    }
    say!(
        "restored cluster {} from backup {backup} to {}. Later writes and grants are rolled back",
        safe(&restored.manifest.cluster),
        args.directory.display()
    );
    for machine in &restored.machines {
        let versions: Vec<_> = machine.versions.iter().map(u32::to_string).collect();
        say!(
            "the machine {:?} is restored up to {}, with {} of its history's entries; its servers need version {}",
            machine.name,
            machine.time,
            machine.entries,
            versions.join(" and ")
        );
    }
    if plan.is_only_backup() && restored.has_histories {
        warn(format_args!(
            "warning: machines lack their commands since the backup; to get those too, restore with --at now"
        ));
    }
    if let names @ [_, ..] = &restored.others[..]
        && !restored.machines.is_empty()
    {
        say!(
            "these objects are only as of the backup, {}: {names:?}",
            backup.time
        );
    }
    if !restored.has_identity {
        warn(format_args!(
            "warning: the backup has no identity; the server needs that of {}",
            safe(&restored.manifest.server)
        ));
    }
    let first = if restored.is_running {
        "the server has taken the data"
    } else {
        "start a server with this directory"
    };
    say!(
        "{first}. The others need empty directories, and under the role server:N they join by themselves"
    );
    Ok(())
}
