//! Lists the data directories on this machine that no node uses. For the command-line tool.

use {
    mosaik_groups::founding::directories,
    mosaik_peers::util::{GroupId, NetworkId},
    std::{
        collections::{BTreeMap, BTreeSet},
        path::PathBuf,
    },
};

/// A data directory whose node has stopped or died.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct StoppedDirectory {
    pub network: NetworkId,
    pub path: PathBuf,
    /// Whether the directory holds a cluster's data.
    pub is_servers: bool,
    /// The groups without servers of which the directory has a writer's copy.
    pub groups: BTreeSet<GroupId>,
}

/// Returns the current user's stopped directories that still have data, ordered by path. Blocks.
#[doc(hidden)]
pub fn stopped_directories() -> Vec<StoppedDirectory> {
    let mut stopped = BTreeMap::new();
    let mut in_use = BTreeSet::new();
    // A directory has several copies of its note, and a node may have locked only some of them.
    for note in directories::all() {
        let Some(path) = note.directory() else {
            continue;
        };
        if note.is_in_use() {
            in_use.insert(path);
            continue;
        }
        let directory = stopped
            .entry((path.clone(), note.network))
            .or_insert_with(|| StoppedDirectory {
                network: note.network,
                path,
                is_servers: false,
                groups: BTreeSet::new(),
            });
        directory.is_servers |= note.is_servers();
        directory.groups.extend(note.all_groups());
    }
    stopped.retain(|(path, _), _| !in_use.contains(path));
    stopped.into_values().collect()
}
