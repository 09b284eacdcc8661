//! [`Holdings`]: tells the nodes on this machine which groups' state a running node holds.
//!
//! A suspended or starved process answers nothing, so a newcomer cannot learn over the network that
//! the process holds a group's state. Each node therefore lists its groups in a locked file:
//!
//! ```text
//! <runtime directory>/mosaik/groups/<network id>.<peer id>.<process id>.<random>
//! ```
//!
//! The file is an array of group ids, with zeros in unused places. It counts only while it is
//! locked, and the kernel releases the lock when the process exits.

use {
    super::directory::{Directory, Location},
    crate::util::{GroupId, NetworkId, PeerId},
    mosaik_primitives::ShortFmtExt,
    rustix::fs::{self, AtFlags, OFlags},
    slab::Slab,
    std::{
        collections::HashMap,
        fs::{File, TryLockError},
        io::{self, Read},
        os::unix::fs::FileExt,
    },
};

const DIRECTORY: &str = "groups";
const ID_BYTES: usize = 32;
/// Limits how much of another node's file is read.
const MAX_FILE_BYTES: u64 = 4 << 20;

/// This node's list of groups, and access to the lists of the other nodes.
#[derive(Debug)]
pub(crate) struct Holdings {
    network: NetworkId,
    local: PeerId,
    name: String,
    /// This node's file in each usable runtime directory.
    files: Vec<(Directory, File)>,
    places: Slab<()>,
}

impl Holdings {
    /// Creates an empty list, and removes the lists that killed nodes have left behind.
    pub(crate) fn new(network: NetworkId, local: PeerId) -> Self {
        let (process, random) = (std::process::id(), mosaik_primitives::Digest::random());
        let name = format!("{network}.{local}.{process}.{}", random.short());
        let create = |directory: Directory| {
            for name in directory.names().unwrap_or_default() {
                if matches!(open_if_locked(&directory, &name), Ok(None)) {
                    remove(&directory, &name);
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
            places: Slab::new(),
        }
    }

    /// Adds `group` to the list, and returns the key for [`Self::remove`].
    pub(crate) fn insert(&mut self, group: &GroupId) -> usize {
        let key = self.places.insert(());
        self.write(key, group.as_bytes());
        key
    }

    pub(crate) fn remove(&mut self, key: usize) {
        self.places.remove(key);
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
    pub(crate) fn of_others(&self) -> HashMap<GroupId, Vec<(PeerId, u32)>> {
        let mut holders: HashMap<_, Vec<_>> = HashMap::new();
        let prefix = format!("{}.", self.network);
        for (directory, _) in &self.files {
            let read = |name: &String| {
                let mut parts = name.strip_prefix(&prefix)?.split('.');
                let holder: (PeerId, u32) =
                    (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
                // A node that has just exited may have removed its file.
                let file = open_if_locked(directory, name).ok()??;
                let mut ids = Vec::new();
                file.take(MAX_FILE_BYTES).read_to_end(&mut ids).ok()?;
                (holder.0 != self.local).then_some((holder, ids))
            };
            let names = directory.names().unwrap_or_default();
            for (holder, ids) in names.iter().filter_map(read) {
                for id in ids.as_chunks().0 {
                    let known = holders.entry(GroupId::from_bytes(*id)).or_default();
                    if !known.contains(&holder) {
                        known.push(holder);
                    }
                }
            }
        }
        holders
    }
}

impl Drop for Holdings {
    fn drop(&mut self) {
        for (directory, _) in &self.files {
            remove(directory, &self.name);
        }
    }
}

/// Opens a node's list. Returns `None` if that node has exited.
fn open_if_locked(directory: &Directory, name: &str) -> io::Result<Option<File>> {
    let file = directory.open_file(name, OFlags::empty())?;
    if file.metadata()?.len() == 0 {
        return Ok(Some(file));
    }
    match file.try_lock_shared() {
        Ok(()) => Ok(None),
        Err(TryLockError::WouldBlock) => Ok(Some(file)),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn remove(directory: &Directory, name: &str) {
    // Another node may have removed the file already, and a leftover file has no effect.
    let _ = fs::unlinkat(&directory.0, name, AtFlags::empty());
}

fn warn(error: &io::Error) {
    tracing::warn!(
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
