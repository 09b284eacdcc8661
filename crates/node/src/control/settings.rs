//! Reports the groups that are stored with other settings than the program now uses.

use {
    super::{Refused, blocking},
    core::fmt,
    mosaik_groups::{
        GroupConfig, Groups, Overview,
        founding::{names::Names, settings},
    },
    mosaik_peers::{
        transport::tasks::Tasks,
        util::{
            GroupId,
            inspection::{problem_kind, report::Problem},
            report,
        },
    },
    mosaik_storage::{DiskStore, LogStore},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet, btree_map::Entry},
};

/// A stored group that differs from a joined one only in its settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherSettings {
    /// The stored group.
    pub id: GroupId,
    /// The number of commands in the stored group.
    pub commands: u64,
    /// The `min_voters` setting with which the stored group was created.
    pub min_voters: u32,
    /// The settings that differ, with their stored and current values.
    pub differences: String,
}

impl fmt::Display for OtherSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&settings::describe(
            self.id,
            &format!("with {}", self.differences),
            self.commands,
        ))
    }
}

/// Returns the non-empty groups in `unused` that differ from `config` only in their consensus
/// settings. Blocks on disk reads.
pub(super) fn find(
    store: &mut DiskStore,
    unused: &BTreeSet<GroupId>,
    config: &GroupConfig,
) -> Result<Vec<OtherSettings>, Refused> {
    let mut found = Vec::new();
    for (id, stored) in settings::guess(unused, config) {
        if let commands @ 1.. = settings::commands(store, id).map_err(Refused::new)? {
            found.push(OtherSettings {
                id,
                commands,
                min_voters: stored.min_voters,
                differences: settings::differences(&stored, config.consensus()),
            });
        }
    }
    Ok(found)
}

fn describe_others(
    store: &mut DiskStore,
    unused: &BTreeSet<GroupId>,
    config: &GroupConfig,
    names: &Names,
) -> Result<BTreeMap<GroupId, String>, Refused> {
    let mut others = BTreeMap::new();
    for (id, difference) in settings::namesakes(unused, config, names) {
        if let commands @ 1.. = settings::commands(store, id).map_err(Refused::new)? {
            others.insert(id, settings::describe(id, &difference, commands));
        }
    }
    Ok(others)
}

/// Raises a problem for each joined group that is stored with other settings, until the program
/// joins the stored one too.
pub(super) async fn report_other_settings(groups: Groups, store: DiskStore, tasks: Tasks) {
    if let Err(error) = check_joins(groups, store, &tasks).await {
        warn!(%error, "cannot check whether groups are stored with other settings");
    }
}

async fn check_joins(groups: Groups, store: DiskStore, tasks: &Tasks) -> Result<(), Refused> {
    let mut reader = store.clone();
    let read = move || {
        let stored = BTreeSet::from_iter(reader.groups().map_err(Refused::new)?);
        Ok((Names::read(reader.directory(), &stored), stored))
    };
    let (mut names, mut unused) = blocking(tasks, read).await?;
    // What was found for each joined group.
    let mut found: BTreeMap<GroupId, BTreeMap<GroupId, String>> = BTreeMap::new();
    let mut joins = groups.joins();
    joins.mark_changed();
    while joins.changed().await.is_ok() {
        let joined = groups.overview();
        let ids: BTreeSet<_> = joined.iter().map(|group| *group.id()).collect();
        unused.retain(|id| !ids.contains(id));
        found.retain(|id, _| ids.contains(id));
        let mut store = store.clone();
        let check = move || {
            names.note(
                joined
                    .iter()
                    .map(|group| (&*group.config, group.shared.predecessors.lock().clone())),
            );
            for Overview { config, shared, .. } in joined {
                let id = config.group_id();
                let others = match found.entry(*id) {
                    Entry::Occupied(known) => known.into_mut(),
                    Entry::Vacant(new) => {
                        new.insert(describe_others(&mut store, &unused, &config, &names)?)
                    }
                };
                let predecessors = shared.predecessors.lock().clone();
                let is_stranded = |other: &GroupId| {
                    unused.contains(other)
                        && !predecessors.contains(other)
                        && !names.are_related(id, other)
                };
                let others: Vec<_> = others
                    .iter()
                    .filter(|(other, _)| is_stranded(other))
                    .map(|(_, text)| text.as_str())
                    .collect();
                if others.is_empty() {
                    shared.withdraw(problem_kind::STRANDED_DATA);
                } else {
                    shared.raise(stranded(&config, &others));
                }
            }
            Ok((names, unused, found))
        };
        (names, unused, found) = blocking(tasks, check).await?;
        tokio::time::sleep(groups.pause_after_pass()).await;
    }
    Ok(())
}

fn stranded(config: &GroupConfig, others: &[&str]) -> Problem {
    report!(Problem {
        is_error: true,
        kind: problem_kind::STRANDED_DATA.to_owned(),
        subject: config.subject(),
        detail: format!(
            "the data directory holds this group or collection with other settings: it is {}",
            others.join(", and ")
        ),
        remedy: "Other types or settings open a separate group, without that content. The stored one is \
                 unchanged: go back to its settings, or move a collection with `migrating_from`. To erase it, `leave` or \
                 `delete` it with those settings and this data directory."
            .to_owned(),
    })
}
