//! Reads a backup, and finds out whether it has everything that its groups had acknowledged.

use {
    super::{Refused, outside_the_cut, stopped},
    crate::{cluster::stored_registry, identity},
    mosaik_peers::util::GroupId,
    mosaik_primitives::ShortFmtExt,
    mosaik_state::cluster::{MachineDescription, grants::Target, registry::State},
    mosaik_storage::{DiskStore, LogStore},
    std::{collections::BTreeSet, io, path::Path},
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
    /// The objects of a spread cluster of which the backup has no copy, each after its group's
    /// short id.
    pub absent: Vec<String>,
}

fn label(object: &GroupId, description: &[u8], registry: &State) -> String {
    if let Some(name) = registry.topic_name(object) {
        return format!("topic {name:?}");
    }
    match MachineDescription::decode(description) {
        Some(MachineDescription { name, shard, .. }) if shard.count > 1 => {
            format!("machine {name:?}, {shard}")
        }
        Some(MachineDescription { name, .. }) => format!("machine {name:?}"),
        None => format!(
            "collection {:?}",
            Target::described(object, description).label()
        ),
    }
}

/// Returns the label and the group of each object of a spread cluster whose group exists but is not
/// `stored`.
fn absent_objects(registry: &State, stored: &BTreeSet<GroupId>) -> BTreeSet<(String, GroupId)> {
    let objects = registry
        .descriptions
        .iter()
        .filter(|_| registry.is_spread());
    let absent = objects.filter_map(|(object, description)| {
        let group = registry.group_of(object);
        (registry.origins.contains_key(&group) && !stored.contains(&group))
            .then(|| (label(object, description, registry), group))
    });
    absent.collect()
}

/// Verifies every record and table. `missing` checks the topics, which are a higher layer. Blocks.
pub fn verify(
    backup: &Path,
    missing: impl FnOnce(&mut DiskStore) -> io::Result<Vec<String>>,
) -> Result<Verified, Refused> {
    let mut store = stopped::open_store(backup)?;
    identity::check(backup).map_err(Refused::new)?;
    let ids = store.groups().map_err(Refused::new)?;
    let cut = outside_the_cut(backup).map_err(Refused::new)?;
    let (is_cut, mut doubts) = (cut.is_some(), cut.unwrap_or_default());
    let (mut founded, mut empty) = (BTreeSet::new(), Vec::new());
    for id in &ids {
        let stored = mosaik_groups::stored(&mut store, *id).map_err(Refused::new)?;
        store.verify_attachments(*id).map_err(Refused::new)?;
        let is_alone = matches!(stored.status.voters().collect::<Vec<_>>()[..], [only] if Some(only.peer) == stored.node);
        if stored.status.lineage.is_none() {
            empty.push(*id);
            continue;
        }
        founded.insert(*id);
        if !is_cut && !is_alone {
            doubts.push(format!("{} may have continued on other voters", id.short()));
        }
    }
    let registry = stored_registry(&mut store).map_err(Refused::new)?;
    let absent = absent_objects(&registry, &founded);
    let named: BTreeSet<_> = absent.iter().map(|(_, group)| group).collect();
    let empty = empty.iter().filter(|id| !named.contains(id));
    doubts.extend(empty.map(|id| format!("{} is empty in this backup", id.short())));
    let others = registry.origins.keys();
    let others = others.filter(|id| !ids.contains(id) && !named.contains(id));
    doubts
        .extend(others.map(|id| format!("{} exists, but the node had no copy of it", id.short())));
    if ids.is_empty() {
        doubts.push("the node had stored no group".to_owned());
    }
    let missing = missing(&mut store).map_err(Refused::new)?;
    Ok(Verified {
        groups: ids.len(),
        missing,
        doubts,
        absent: absent
            .iter()
            .map(|(label, group)| format!("{} {label}", group.short()))
            .collect(),
    })
}
