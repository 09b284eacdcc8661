//! Lets `mosaik lock` work without a keeper on one machine.
//!
//! A lock needs a voter. If every waiting process voted, each exit or kill would change the quorum.
//! So a process that finds no keeper takes an exclusive file lock, and hosts the lock alone while its
//! command runs. Programs and keepers that start meanwhile join it. Processes that do find a keeper
//! take the file lock shared, so that the two kinds never overlap when a keeper comes or goes.
//!
//! A file lock says nothing about other machines. On a network that reaches them, there is no host.
//! Nor is there one for a lock that servers or a stopped keeper are known to have.

use {
    super::RunArgs,
    crate::{
        collection::{Node, Role},
        failure::Failure,
        session::say,
    },
    core::time::Duration,
    mosaik::{
        StoreId, Tag,
        collections::{Lock, dynamic::Kind},
        groups::Reservation,
    },
    std::{
        fs::{File, TryLockError},
        io,
        path::PathBuf,
    },
};

/// Marks a host, which others must not take for a keeper.
const HOST_TAG: &str = "mosaik.lock.host";
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The lock files that this process holds, one in each runtime directory.
#[derive(Default)]
pub(super) struct Turn(Vec<File>);

impl Turn {
    /// Waits until this process may open the lock, and makes `node` its host if it has no keeper.
    pub(super) async fn take(args: &RunArgs, node: &mut Node<'_, Lock>) -> Result<Self, Failure> {
        let is_local = !node.reaches_other_machines()?
            && args.lock.role.role()?.is_none()
            && args.lock.min_voters.is_none_or(|keepers| keepers == 1);
        let id = node.network.network_id();
        let name = id
            .derive(StoreId::from(args.lock.name.as_str()))
            .to_string();
        if !is_local || directories().is_empty() {
            return Ok(Self::default());
        }
        node.search.settled().await;
        let attempt = || -> Result<_, Failure> {
            // The servers' clients would hold the lock at the same time as a host.
            let is_host = match node.reservation() {
                Some(why @ Reservation::Refused) => return Err(Failure::new(why)),
                Some(_) => false,
                None => !has_keeper(node),
            };
            let turn = Self::try_take(&name, is_host);
            let turn = turn.map_err(|why| Failure::new(format!("cannot lock a file: {why}")))?;
            Ok(turn.map(|turn| (turn, is_host)))
        };
        let poll = async {
            loop {
                match attempt()? {
                    Some(taken) => return Ok(taken),
                    None if args.nonblock => return Err(args.held()),
                    None => tokio::time::sleep(POLL_INTERVAL).await,
                }
            }
        };
        let (turn, is_host) = args.wait(poll).await??;
        if is_host {
            say!("the lock has no keeper, so it excludes only your processes on this machine");
            node.network.discovery().add_tags(Tag::from(HOST_TAG));
            node.role = Role::Host;
        }
        Ok(turn)
    }

    fn try_take(name: &str, is_exclusive: bool) -> io::Result<Option<Self>> {
        // A cleaner of temporary directories may have removed these since the last attempt.
        let directories = directories();
        if directories.is_empty() {
            return Err(io::Error::other("no runtime directory is usable"));
        }
        let open = |it: &PathBuf| {
            File::options()
                .create(true)
                .append(true)
                .open(it.join(name))
        };
        let Some(turn) = Self::lock_all(directories.iter().map(open), is_exclusive)? else {
            return Ok(None);
        };
        // It may also have removed a file that another process has locked. Each process locks before
        // it searches, so the later of two finds the other's file.
        #[cfg(unix)]
        {
            let removed = mosaik::discovery::RemovedFile::find(&directories, &[].into());
            for file in removed.iter().filter(|it| it.name == name) {
                if Self::lock_all(file.open().map(Ok), is_exclusive)?.is_none() {
                    return Ok(None);
                }
            }
            for file in &turn.0 {
                if std::os::unix::fs::MetadataExt::nlink(&file.metadata()?) == 0 {
                    return Ok(None);
                }
            }
        }
        Ok(Some(turn))
    }

    fn lock_all(
        files: impl IntoIterator<Item = io::Result<File>>,
        is_exclusive: bool,
    ) -> io::Result<Option<Self>> {
        let mut turn = Self::default();
        for file in files {
            let file = file?;
            let locked = if is_exclusive {
                file.try_lock()
            } else {
                file.try_lock_shared()
            };
            match locked {
                Ok(()) => turn.0.push(file),
                Err(TryLockError::WouldBlock) => return Ok(None),
                Err(TryLockError::Error(error)) => return Err(error),
            }
        }
        Ok(Some(turn))
    }

    /// Returns the file that all of this user's processes lock.
    pub(super) fn file(&self) -> Option<&File> {
        self.0.last()
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        for file in &self.0 {
            // If this fails, the file is unlocked when the command's watchdog has closed it too.
            let _ = file.unlock();
        }
    }
}

/// Returns whether any node but a host has a lock with this name, or something that may be one.
/// Nodes without a vote count too, because they may have the lock from a keeper that is down.
fn has_keeper(node: &Node<'_, Lock>) -> bool {
    let (all, catalog) = (node.search.results(), node.network.discovery().catalog());
    let locks = all.iter().filter(|found| {
        let of = found.collection_type.as_ref();
        of.is_none_or(|of| of.kind() == Some(Kind::Lock))
    });
    let nodes = locks.flat_map(|found| found.voters.iter().chain(&found.observers));
    // A command with the wrong secret must not host a second lock.
    let others = node.search.voters_with_other_secret();
    let mut nodes = nodes.chain(&others);
    let host = Tag::from(HOST_TAG);
    nodes.any(|id| catalog.get(id).is_some_and(|it| !it.tags().contains(&host)))
}

/// Returns the distinct directories for lock files. Discovery reports the ones that are unusable.
#[cfg(unix)]
fn directories() -> Vec<PathBuf> {
    let all = mosaik::discovery::runtime_directories("locks").into_iter();
    let mut distinct = Vec::new();
    // A process that locked the same file under two paths would wait for itself.
    for directory in all.flatten().flat_map(std::fs::canonicalize) {
        if !distinct.contains(&directory) {
            distinct.push(directory);
        }
    }
    distinct
}

#[cfg(not(unix))]
fn directories() -> Vec<PathBuf> {
    Vec::new()
}
