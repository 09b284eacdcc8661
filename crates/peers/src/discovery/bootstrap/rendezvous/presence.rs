//! [`Presence`]: uses file locks to prove that a node on this machine has stopped.
//!
//! A node locks a file in the user's runtime directories while it runs. The kernel releases the
//! lock on any exit, but not while the process is paused. An unlocked file therefore proves that
//! the node has stopped. A missing file proves nothing.

use {
    super::directory::{Directory, Location},
    core::time::Duration,
    mosaik_protocol::consensus::ProcessId,
    rustix::fs::{self, AtFlags, OFlags},
    std::{
        fs::{File, TryLockError},
        io::{self, Write},
        sync::LazyLock,
    },
};

/// How long a lock file is kept after `Presence::sweep` first finds that its node has stopped.
const RETENTION: Duration = Duration::from_hours(24);
/// The retention period in a directory with more than [`MANY_FILES`] files.
const SHORT_RETENTION: Duration = Duration::from_mins(10);
const MANY_FILES: usize = 1_024;

/// Locks held for a running node.
#[derive(Debug)]
pub struct Presence {
    _locks: Vec<File>,
}

/// Returns the name of a node's lock file. The name includes the kernel's boot id, because a
/// running node's file would look unlocked to another machine that shares or cloned the disk.
fn file_name(process: ProcessId) -> String {
    static BOOT: LazyLock<String> = LazyLock::new(|| {
        std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default()
    });
    format!("{process:016x}.{}", BOOT.trim())
}

fn directories() -> impl Iterator<Item = Directory> {
    Location::open_shared("processes")
}

impl Presence {
    /// Marks a node as running by creating and locking its files. If no directory is usable,
    /// there are no lock files, so peers will be unable to prove that the node has stopped.
    pub fn announce(process: ProcessId) -> Self {
        let name = file_name(process);
        let lock = |directory: &Directory| -> io::Result<File> {
            // Lock the file under a temporary name, so that peers never see it unlocked.
            let unfinished = format!("{name}.new");
            let file = directory.open_file(&unfinished, OFlags::CREATE | OFlags::EXCL)?;
            file.lock()?;
            fs::renameat(&directory.0, &unfinished, &directory.0, &name)?;
            Ok(file)
        };
        let locks = directories().filter_map(|directory| {
            let locked = lock(&directory);
            locked.inspect_err(|error| warn!(%error, "cannot lock a file in the runtime directory: if this process is killed, its groups may need `mosaik group recover`")).ok()
        });
        Self {
            _locks: locks.collect(),
        }
    }

    /// Whether a node still runs; `None` if it did not run on this machine, or that is unknown.
    pub fn is_running(process: ProcessId) -> Option<bool> {
        let name = file_name(process);
        directories().find_map(|directory| {
            match directory
                .open_file(&name, OFlags::empty())
                .ok()?
                .try_lock_shared()
            {
                Ok(()) => Some(false),
                Err(TryLockError::WouldBlock) => Some(true),
                Err(TryLockError::Error(_)) => None,
            }
        })
    }

    /// Removes the files of nodes that stopped long ago. Performs blocking I/O.
    pub fn sweep() {
        for directory in directories() {
            let names = directory.names().unwrap_or_default();
            let retention = if names.len() > MANY_FILES {
                SHORT_RETENTION
            } else {
                RETENTION
            };
            for name in names {
                // Fails if the node is still running, or another sweep has removed the file.
                let _ = sweep_file(&directory, &name, retention);
            }
        }
    }
}

fn sweep_file(directory: &Directory, name: &str, retention: Duration) -> io::Result<()> {
    let mut file = directory.open_file(name, OFlags::empty())?;
    file.try_lock_shared()?;
    let metadata = file.metadata()?;
    if metadata.len() == 0 {
        file.write_all(b"ended\n")?;
    } else if metadata
        .modified()?
        .elapsed()
        .is_ok_and(|age| age > retention)
    {
        fs::unlinkat(&directory.0, name, AtFlags::empty())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_released_lock_proves_that_a_node_has_ended() {
        let random = *mosaik_primitives::Digest::random()
            .as_bytes()
            .first_chunk()
            .unwrap();
        let process = ProcessId::MIN | u64::from_le_bytes(random);
        assert_eq!(Presence::is_running(process), None);
        let presence = Presence::announce(process);
        Presence::sweep();
        assert_eq!(Presence::is_running(process), Some(true));
        // Unlock explicitly. Closing the files is not enough, because a child process spawned by
        // another test may have inherited their descriptors.
        let Presence { _locks: locks } = presence;
        for lock in locks {
            lock.unlock().unwrap();
        }
        Presence::sweep();
        Presence::sweep();
        assert_eq!(Presence::is_running(process), Some(false));
    }
}
