//! [`Holdings`]: tells the nodes on this machine which groups' state a running node holds.
//!
//! A suspended or starved process answers nothing, so a newcomer cannot learn over the network that
//! the process holds a group's state. Each node therefore lists its groups in a locked file:
//!
//! ```text
//! <runtime directory>/mosaik/groups/<network id>.<peer id>.<process id>.<random>
//! ```
//!
//! The file is an array of group ids, with zeros in unused slots. It counts only while it is
//! locked, and the kernel releases the lock when the process exits. It still counts if a cleaner of
//! temporary directories has [removed](RemovedFile) it.

use {
    super::{
        RemovedFile,
        directory::{Directory, Location, runtime_directories},
    },
    crate::util::{GroupId, NetworkId, PeerId},
    mosaik_primitives::ShortFmtExt,
    rustix::fs::OFlags,
    slab::Slab,
    std::{
        collections::HashMap,
        fs::{File, TryLockError},
        io::{self, Read},
        os::unix::fs::FileExt,
        time::SystemTime,
    },
};

const DIRECTORY: &str = "groups";
const ID_BYTES: usize = 32;
/// Limits how much of another node's file is read.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// This node's list of groups, and access to the lists of the other nodes.
#[derive(Debug)]
pub struct Holdings {
    network: NetworkId,
    local: PeerId,
    name: String,
    /// This node's file in each usable runtime directory.
    files: Vec<(Directory, File)>,
    slots: Slab<()>,
    removed: Vec<RemovedFile>,
    /// The directories' modification times when `removed` was found.
    modified: Vec<Option<SystemTime>>,
}

impl Holdings {
    /// Creates an empty list, and removes the lists that killed nodes have left behind.
    pub fn new(network: NetworkId, local: PeerId) -> Self {
        let (process, random) = (std::process::id(), mosaik_primitives::Digest::random());
        let name = format!("{network}.{local}.{process}.{}", random.short());
        let create = |directory: Directory| {
            for name in directory.names().unwrap_or_default() {
                if matches!(
                    directory
                        .open_file(&name, OFlags::empty())
                        .and_then(if_locked),
                    Ok(None)
                ) {
                    directory.remove_file(&name);
                }
            }
            let file = directory.open_file(&name, OFlags::CREATE | OFlags::EXCL)?;
            file.lock()?;
            // Other nodes leave an empty file alone, because its owner may not have locked it yet.
            file.set_len(ID_BYTES as u64)?;
            Ok((directory, file))
        };
        let files = Location::open_shared(DIRECTORY)
            .filter_map(|directory| create(directory).inspect_err(warn).ok())
            .collect();
        Self {
            network,
            local,
            name,
            files,
            slots: Slab::new(),
            removed: Vec::new(),
            modified: Vec::new(),
        }
    }

    /// Adds `group` to the list, and returns the key for [`Self::remove`].
    pub fn insert(&mut self, group: &GroupId) -> usize {
        let key = self.slots.insert(());
        self.write(key, group.as_bytes());
        key
    }

    pub fn remove(&mut self, key: usize) {
        self.slots.remove(key);
        self.write(key, &[0; ID_BYTES]);
    }

    fn write(&self, key: usize, id: &[u8; ID_BYTES]) {
        for (_, file) in &self.files {
            if let Err(error) = file.write_all_at(id, (key * ID_BYTES) as u64) {
                warn(&error);
            }
        }
    }

    /// Returns the other running nodes of this network, and their process ids, by the groups whose
    /// state they hold.
    pub fn of_others(&self) -> HashMap<GroupId, Vec<(PeerId, u32)>> {
        let ours = self.network.to_string();
        let read = |name: &str, open: &dyn Fn() -> Option<File>| {
            let (_, peer, process) = parse(name).filter(|(network, ..)| *network == ours)?;
            let peer: PeerId = peer.parse().ok()?;
            // A node that has just exited may have removed its file.
            let file = if_locked(open()?).ok()??;
            let mut ids = Vec::new();
            file.take(MAX_FILE_BYTES).read_to_end(&mut ids).ok()?;
            (peer != self.local).then_some(((peer, process), ids))
        };
        let removed = self.removed.iter();
        let mut lists: Vec<_> = removed
            .filter_map(|file| read(&file.name, &|| file.open()))
            .collect();
        // The directories may have been replaced since this node created its files.
        for directory in Location::open_shared(DIRECTORY) {
            for name in directory.names().unwrap_or_default() {
                lists.extend(read(&name, &|| {
                    directory.open_file(&name, OFlags::empty()).ok()
                }));
            }
        }
        let mut holders: HashMap<_, Vec<_>> = HashMap::new();
        for (holder, ids) in lists {
            for id in ids.as_chunks().0 {
                let known = holders.entry(GroupId::from_bytes(*id)).or_default();
                if !known.contains(&holder) {
                    known.push(holder);
                }
            }
        }
        holders
    }

    /// Lets [`Self::of_others`] include removed lists. Searches only if a directory has changed.
    pub fn find_removed(&mut self) {
        let paths = runtime_directories(DIRECTORY).into_iter().flatten();
        let paths: Vec<_> = paths.flat_map(std::fs::canonicalize).collect();
        let modified = paths
            .iter()
            .map(|path| path.metadata().ok()?.modified().ok());
        let modified: Vec<_> = modified.collect();
        if modified != self.modified {
            self.modified = modified;
            // Skip the processes that still have a list. Searching them would take quadratic time
            // when many start together.
            let names = Location::open_shared(DIRECTORY)
                .flat_map(|directory| directory.names().unwrap_or_default());
            let listed = names.filter_map(|name| Some(parse(&name)?.2)).collect();
            self.removed = RemovedFile::find(&paths, &listed);
        }
    }
}

impl Drop for Holdings {
    fn drop(&mut self) {
        for (directory, _) in &self.files {
            directory.remove_file(&self.name);
        }
    }
}

/// Returns the network, the node and the process that a file's name stands for.
fn parse(name: &str) -> Option<(&str, &str, u32)> {
    let mut parts = name.split('.');
    Some((parts.next()?, parts.next()?, parts.next()?.parse().ok()?))
}

/// Returns a node's list, or `None` if that node has exited.
fn if_locked(file: File) -> io::Result<Option<File>> {
    if file.metadata()?.len() == 0 {
        return Ok(Some(file));
    }
    match file.try_lock_shared() {
        Ok(()) => Ok(None),
        Err(TryLockError::WouldBlock) => Ok(Some(file)),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn warn(error: &io::Error) {
    warn!(
        %error,
        "cannot list this node's groups in the runtime directory: while this process is suspended, \
         others may start those groups empty",
    );
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    #[test]
    fn only_current_groups_of_other_running_nodes_of_the_network_are_listed() {
        let network = NetworkId::random();
        let node = |network| Holdings::new(network, SecretKey::generate().public());
        let (mut asker, mut holder) = (node(network), node(network));
        let mut stranger = node(NetworkId::random());
        let [kept, left] = [GroupId::random(), GroupId::random()];
        let key = holder.insert(&left);
        for node in [&mut asker, &mut holder, &mut stranger] {
            node.insert(&kept);
        }
        holder.remove(key);
        let found = asker.of_others();
        assert_eq!(found[&kept], [(holder.local, std::process::id())]);
        assert!(!found.contains_key(&left));
        // A killed process leaves its files unlocked.
        for (_, file) in &holder.files {
            file.unlock().unwrap();
        }
        assert!(!asker.of_others().contains_key(&kept));
        drop(node(network));
        assert!(!asker.files[0].0.names().unwrap().contains(&holder.name));
    }
}
