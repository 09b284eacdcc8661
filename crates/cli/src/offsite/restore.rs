//! Turns a backup at a location into a data directory, even while a server without data waits in that directory.

use {
    super::{
        CONCURRENT, INTERVAL, blocking,
        catalog::{Backup, Epoch},
        directory, doubts_of,
        location::Location,
        manifest::{CHUNK_BYTES, Manifest, StoredFile},
        pin::TENTATIVE,
        remove,
        replay::Replayed,
        rewind::Plan,
        sealing::{self, SecretKey},
    },
    crate::{
        failure::Failure,
        files::in_file,
        session::{is_interrupted, unless_interrupted},
    },
    core::time::Duration,
    mosaik::{
        futures::{StreamExt, TryStreamExt, stream},
        keepers::verify_backup,
        machines::archive::Build,
        network::control,
    },
    mosaik_toolkit::files::if_found,
    std::{collections::BTreeMap, fs, io::Write, path::Path, sync::Arc},
    tokio::time::{Instant, sleep},
};

/// The unfinished work, in the data directory.
const INCOMING: &str = "backup.incoming";
/// The finished store, until it has been moved up into the data directory.
const RESTORED: &str = "backup.restored";
/// A directory has a store once it has this file.
const TABLES: &str = "groups.redb";
const LOCK: &str = "LOCK";
const SERVER_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) fn has_store(directory: &Path) -> bool {
    directory.join(TABLES).exists()
}

pub(super) fn is_waiting(data_dir: &Path) -> bool {
    has_store(&data_dir.join(RESTORED))
}

/// Returns whether the directory's node, running or not, has never been part of a cluster.
pub(super) async fn is_blank(data_dir: &Path) -> Result<bool, Failure> {
    if !has_store(data_dir) {
        return Ok(true);
    }
    // Besides the registry, a blank server has a group for each shard of its program's machines.
    let groups = control::status(data_dir).await?.groups;
    Ok(groups.iter().all(|group| group.lineage.is_none()))
}

async fn fetch(
    location: &Location,
    epoch: Epoch,
    file: &StoredFile,
    key: Option<SecretKey>,
    to: &Path,
) -> Result<(), Failure> {
    let path = to.join(&file.path);
    let target = Arc::new(directory::create(&path).map_err(|error| in_file(&path, error))?);
    let (public, mut rest) = (key.map(|key| key.public()), file.bytes);
    for hash in &file.chunks {
        let (name, bytes) = (epoch.chunk(hash), rest.min(CHUNK_BYTES) as usize);
        rest -= bytes as u64;
        let stored = location
            .get(&name, sealing::sealed_bytes(bytes, public))
            .await?;
        let (hash, damaged, target, path) = (
            hash.clone(),
            location.damaged(&name),
            Arc::clone(&target),
            path.clone(),
        );
        blocking(move || {
            let content = stored.and_then(|stored| sealing::open(&hash, &stored, key));
            let mut content = content
                .filter(|content| sealing::hash(content, public) == hash)
                .ok_or(damaged)?;
            content.append(&mut vec![0; bytes.saturating_sub(content.len())]);
            (&*target)
                .write_all(&content)
                .map_err(|error| in_file(&path, error))
        })
        .await?;
    }
    Ok(())
}

pub(super) async fn download(
    location: &Location,
    backup: Backup,
    key: Option<SecretKey>,
    to: &Path,
) -> Result<Manifest, Failure> {
    let manifest = Manifest::read(location, backup).await?;
    manifest.check_key(key)?;
    let fetched =
        stream::iter(&manifest.files).map(|file| fetch(location, backup.epoch, file, key, to));
    fetched
        .buffer_unordered(CONCURRENT)
        .try_collect::<()>()
        .await?;
    Ok(manifest)
}

pub(crate) struct Restored {
    pub(crate) manifest: Manifest,
    pub(crate) doubts: Vec<String>,
    pub(crate) has_identity: bool,
    /// Whether a running server has taken the data.
    pub(crate) is_running: bool,
    pub(crate) machines: Vec<Replayed>,
    pub(crate) has_histories: bool,
    /// The objects that have no history.
    pub(crate) others: Vec<String>,
}

async fn stage(
    location: &Location,
    plan: &Plan<'_>,
    builds: &BTreeMap<String, Build>,
    data_dir: &Path,
) -> Result<Restored, Failure> {
    let [files, store] = ["files", "store"].map(|name| data_dir.join(INCOMING).join(name));
    let manifest = unless_interrupted(download(location, plan.backup, plan.key, &files)).await?;
    let path = files.clone();
    let verified = blocking(move || Ok(verify_backup(&path, &|| !is_interrupted())?)).await?;
    if let Some(items) = verified.missing.first() {
        return Err(Failure::new(format!("it lacks {items}")));
    }
    let copied = control::restore(&files, &store, || !is_interrupted()).await?;
    let (machines, others) =
        unless_interrupted(plan.replay(&store, &manifest.marks, builds)).await?;
    control::order_recovery(&store)?;
    let is_running = check_target(data_dir).await?;
    fs::rename(store, data_dir.join(RESTORED))?;
    Ok(Restored {
        has_histories: !manifest.marks.is_empty(),
        manifest,
        doubts: doubts_of(verified),
        has_identity: copied.identity,
        is_running,
        machines,
        others,
    })
}

/// Returns whether a server waits in the directory.
async fn check_target(data_dir: &Path) -> Result<bool, Failure> {
    if !is_blank(data_dir).await? {
        return Err(in_file(
            data_dir,
            "the directory has a node's data; choose a new one",
        ));
    }
    let is_running = has_store(data_dir) && control::status(data_dir).await?.running;
    if is_running && !data_dir.join(TENTATIVE).exists() {
        return Err(in_file(
            data_dir,
            "a node without --backup-to uses the directory; stop it first",
        ));
    }
    Ok(is_running)
}

/// Removes the decrypted copy that an interrupted or unneeded restore has left.
pub(super) async fn remove_leftovers(data_dir: &Path) -> Result<(), Failure> {
    remove(data_dir.join(INCOMING)).await?;
    remove(data_dir.join(RESTORED)).await
}

/// Restores a server that will recover all groups alone.
pub(crate) async fn restore(
    location: &Location,
    plan: &Plan<'_>,
    builds: &BTreeMap<String, Build>,
    data_dir: &Path,
) -> Result<Restored, Failure> {
    check_target(data_dir).await?;
    // Some of its files may have been moved up already, and must not mix with another backup's.
    if is_waiting(data_dir) && !has_store(data_dir) {
        return Err(in_file(
            data_dir,
            "an earlier restore was interrupted here; start a server with --backup-to to finish it, or choose a new directory",
        ));
    }
    remove_leftovers(data_dir).await?;
    let staged = stage(location, plan, builds, data_dir).await;
    let removed = remove(data_dir.join(INCOMING)).await;
    let restored = staged?;
    if !restored.is_running {
        install(data_dir).await?;
    }
    let deadline = Instant::now() + SERVER_TIMEOUT;
    while is_waiting(data_dir) {
        if Instant::now() > deadline {
            return Err(in_file(
                &data_dir.join(RESTORED),
                "the server has not taken this data. Restart it, or if it has found its cluster, delete this directory",
            ));
        }
        sleep(INTERVAL).await;
    }
    removed.map(|()| restored)
}

/// Moves a restored store, if there is one, into the directory of a stopped server without data. Continues an interrupted move.
pub(super) async fn install(data_dir: &Path) -> Result<(), Failure> {
    let (data_dir, restored) = (data_dir.to_owned(), data_dir.join(RESTORED));
    blocking(move || {
        if !is_waiting(&data_dir) || has_store(&data_dir) && !control::discard_unused(&data_dir)? {
            return Ok(());
        }
        if_found(fs::remove_file(data_dir.join(TENTATIVE)))?;
        let listing = directory::list(&restored)?;
        let names = listing
            .folders
            .iter()
            .chain(listing.objects.keys())
            .map(String::as_str);
        for name in names
            .filter(|name| ![TABLES, LOCK].contains(name))
            .chain([TABLES])
        {
            fs::rename(restored.join(name), data_dir.join(name))?;
            directory::sync(&data_dir)?;
        }
        Ok(fs::remove_dir_all(restored)?)
    })
    .await
}
