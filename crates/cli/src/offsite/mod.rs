//! Backups that leave the machine (ADR 60). The library makes, verifies and restores the local copy.
//!
//! A server's `schedule` has each copy `upload`ed to a `location`, whose `catalog` lists the backups, and which `pin`s the cluster.
//! The location also keeps the `revocations` that a restore would undo, and each running epoch's `presence`.
//! Between backups, `shipping` uploads the machines' histories in `pieces`, with which a restore can `rewind` to any moment, and `replay` them.

mod attempts;
pub(crate) mod catalog;
mod directory;
pub(crate) mod location;
pub(crate) mod manifest;
mod pieces;
mod pin;
mod presence;
mod prune;
mod replay;
pub(crate) mod restore;
mod revocations;
pub(crate) mod rewind;
mod s3;
mod schedule;
pub(crate) mod sealing;
mod shipping;
#[cfg(all(test, unix))]
mod tests;
mod upload;

use {
    crate::{args::parse_time, failure::Failure, files::in_file},
    clap::Args,
    core::time::Duration,
    location::Location,
    mosaik::{
        Network,
        machines::archive::Source,
        network::{
            control::{Offsite, Owner},
            environment,
        },
    },
    mosaik_toolkit::files::if_found,
    sealing::PublicKey,
    std::{
        fs, io,
        path::{Path, PathBuf},
    },
    tokio::sync::watch,
};

const PUBLIC_KEY: &str = "MOSAIK_BACKUP_PUBLIC_KEY";
/// How often a server looks at its own state.
const INTERVAL: Duration = Duration::from_millis(100);
/// The number of chunks that are transferred at once.
const CONCURRENT: usize = 4;

#[derive(Debug, Args)]
pub(crate) struct OffsiteArgs {
    /// Back the cluster up to `s3://BUCKET/PREFIX`, or to an existing directory that all servers share. The location also pins the cluster [default: `MOSAIK_BACKUP_TO`]
    #[arg(long = "backup-to", id = "backup_to", value_name = "URL")]
    url: Option<String>,
    /// The time between backups [default: 1h]
    #[arg(long = "backup-every", value_name = "TIME", value_parser = period)]
    every: Option<Duration>,
    /// The number of backups to keep [default: 24]
    #[arg(long = "backup-keep", value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// Encrypt backups to this key, which `mosaik backup keygen` prints [default: `MOSAIK_BACKUP_PUBLIC_KEY`]
    #[arg(long = "backup-public-key", value_name = "KEY")]
    public_key: Option<String>,
    /// Send backups to a bucket without encryption. Whoever can read the bucket gets all data and a server's identity [default: if `MOSAIK_BACKUP_UNENCRYPTED` is 1]
    #[arg(long = "backup-unencrypted", conflicts_with = "public_key")]
    unencrypted: bool,
}

fn period(text: &str) -> Result<Duration, &'static str> {
    Some(parse_time(text)?)
        .filter(|time| time.as_secs() > 0)
        .ok_or("backups are at least 1s apart")
}

/// A server's part in the backups of its cluster.
pub(crate) struct Backups {
    location: Location,
    every: Duration,
    keep: u16,
    key: Option<PublicKey>,
    data_dir: PathBuf,
    shown: watch::Sender<Offsite>,
}

impl OffsiteArgs {
    /// Checks the settings, but not the location, whose failure must not keep a server from starting.
    pub(crate) fn open(&self, data_dir: &Path) -> Result<Option<Backups>, Failure> {
        let url = self.url.clone().or_else(|| {
            Some(
                crate::environment::variable("MOSAIK_BACKUP_TO")?
                    .display()
                    .to_string(),
            )
        });
        let Some(url) = url else {
            if self.every.is_some()
                || self.keep.is_some()
                || self.public_key.is_some()
                || self.unencrypted
            {
                return Err(Failure::usage(
                    "backups need --backup-to URL or MOSAIK_BACKUP_TO",
                ));
            }
            return Ok(None);
        };
        if cfg!(not(unix)) {
            return Err(Failure::usage(
                "only on Unix can a running server be backed up",
            ));
        }
        // An empty variable must not switch encryption off.
        let named = || environment::text(PUBLIC_KEY).unwrap_or_default();
        let key = self
            .public_key
            .clone()
            .or_else(|| environment::is_set(PUBLIC_KEY).then(named));
        let key = key.as_deref().map(PublicKey::parse).transpose()?;
        let location = Location::open(&url)?;
        location.check_apart(data_dir)?;
        let may_be_plain = self.unencrypted
            || environment::text("MOSAIK_BACKUP_UNENCRYPTED").is_some_and(|value| value == "1");
        if location.is_bucket() && key.is_none() && !may_be_plain {
            return Err(Failure::usage(format!(
                "backups in {location} would hold all data and a server's identity in clear. Run `mosaik backup keygen backup.key`, \
                 and pass the key that it prints as --backup-public-key (MOSAIK_BACKUP_PUBLIC_KEY). \
                 If the bucket is as private as the servers' disks, pass --backup-unencrypted (MOSAIK_BACKUP_UNENCRYPTED=1)"
            )));
        }
        Ok(Some(Backups {
            shown: watch::Sender::new(Offsite {
                location: location.to_string(),
                owner: Owner::Unknown(format!("{location} has not answered yet")),
                is_tentative: true,
                problem: None,
                backups: vec![format!("the backups in {location}")],
                stored_revision: 0,
            }),
            location,
            every: self.every.unwrap_or(Duration::from_hours(1)),
            keep: self.keep.unwrap_or(24),
            key,
            data_dir: data_dir.to_owned(),
        }))
    }
}

impl Backups {
    /// Runs until the node must close and start again, because it is to get other data.
    pub(crate) async fn run(&self, network: &Network, sources: Vec<Source>) -> Result<(), Failure> {
        tokio::select! {
            biased;
            restart = self.settle(network) => restart,
            never = self.follow_schedule(network, sources) => match never {},
            never = self.follow_revocations(network) => match never {},
        }
    }
}

pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
) -> Result<T, Failure> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(io::Error::other)?
}

/// Returns why a backup may lack writes, including those to the objects that it has no copy of.
fn doubts_of(verified: mosaik::network::control::Verified) -> Vec<String> {
    let absent = verified.absent.into_iter();
    let absent = absent.map(|object| format!("{object} is not in the backup"));
    absent.chain(verified.doubts).collect()
}

/// Removes a file or a whole directory, if it exists.
async fn remove(path: PathBuf) -> Result<(), Failure> {
    blocking(move || {
        let removed = if path.is_dir() {
            fs::remove_dir_all(&path)
        } else {
            fs::remove_file(&path)
        };
        if_found(removed)
            .map(drop)
            .map_err(|error| in_file(&path, error))
    })
    .await
}
