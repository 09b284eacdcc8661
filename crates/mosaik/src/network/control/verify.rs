//! Reads a backup, and finds out whether it has everything that its groups had acknowledged.

use {
    super::{Refused, outside_the_cut, stopped},
    crate::{
        groups,
        network::{identity, keepers::stored_registry},
    },
    mosaik_primitives::ShortFmtExt,
    mosaik_storage::{DiskStore, LogStore},
    std::{io, path::Path},
};

/// The findings about a backup whose store is intact.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Verified {
    /// The number of groups.
    pub groups: usize,
    /// The topics' items that the backup lists, but lacks.
    pub missing: Vec<String>,
    /// Why the backup may lack writes that were acknowledged before it.
    pub doubts: Vec<String>,
}

/// Verifies every record. `missing` checks the topics, which are a higher layer. Blocks.
pub(crate) fn verify(
    backup: &Path,
    missing: impl FnOnce(&mut DiskStore) -> io::Result<Vec<String>>,
) -> Result<Verified, Refused> {
    let mut store = stopped::look_into(backup)?;
    identity::check(backup).map_err(Refused::new)?;
    let ids = store.groups().map_err(Refused::new)?;
    let cut = outside_the_cut(backup).map_err(Refused::new)?;
    let (is_cut, mut doubts) = (cut.is_some(), cut.unwrap_or_default());
    for id in &ids {
        let stored = groups::stored(&mut store, *id).map_err(Refused::new)?;
        let is_alone = matches!(stored.status.voters().collect::<Vec<_>>()[..], [only] if Some(only.peer) == stored.node);
        if stored.status.lineage.is_none() {
            doubts.push(format!("{} is empty in this backup", id.short()));
        } else if !is_cut && !is_alone {
            doubts.push(format!("{} may have continued on other voters", id.short()));
        }
    }
    let registry = stored_registry(&mut store).map_err(Refused::new)?;
    let absent = registry.origins.keys().filter(|id| !ids.contains(id));
    doubts
        .extend(absent.map(|id| format!("{} exists, but the node had no copy of it", id.short())));
    if ids.is_empty() {
        doubts.push("the node had stored no group".to_owned());
    }
    let missing = missing(&mut store).map_err(Refused::new)?;
    Ok(Verified {
        groups: ids.len(),
        missing,
        doubts,
    })
}
