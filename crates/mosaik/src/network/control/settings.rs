//! Finds groups that are stored with other settings than the program now uses.
//!
//! Settings are hashed into a group's id, so changing one opens a new, empty group. The store
//! records only ids, so this module tries other consensus settings until the resulting id matches a
//! stored one. `names` finds the collections whose types or validators have changed.

use {
    super::{Refused, blocking, names::Names},
    crate::{
        groups::{self, ConsensusConfig, GroupConfig, Groups, Overview, PanicPolicy},
        transport::tasks::Tasks,
        util::{
            GroupId,
            inspection::{problem_kind, report::Problem},
        },
    },
    core::fmt,
    mosaik_primitives::ShortFmtExt,
    mosaik_storage::{DiskStore, LogStore},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet, HashSet, btree_map::Entry},
};

/// Highest `max_voters` to try when guessing a stored group's settings, besides the current value.
const MAX_VOTERS_TRIED: u32 = 9;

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
        let Self {
            id,
            commands,
            differences,
            ..
        } = self;
        write!(
            f,
            "stored as group {} with {differences}, up to command {commands}",
            id.short()
        )
    }
}

fn candidates(now: &ConsensusConfig) -> HashSet<ConsensusConfig> {
    let mut candidates = HashSet::new();
    for timing in [now, &ConsensusConfig::default()] {
        for panic_policy in [PanicPolicy::Halt, PanicPolicy::Skip] {
            let own = now.validate().is_ok().then_some(now.max_voters);
            for max_voters in (1..=MAX_VOTERS_TRIED).chain(own) {
                candidates.extend((1..=max_voters).map(|min_voters| ConsensusConfig {
                    heartbeat_interval: timing.heartbeat_interval,
                    heartbeat_jitter: timing.heartbeat_jitter,
                    max_missed_heartbeats: timing.max_missed_heartbeats,
                    min_voters,
                    max_voters,
                    panic_policy,
                    ..now.clone()
                }));
            }
        }
    }
    candidates
}

fn differences(stored: &ConsensusConfig, now: &ConsensusConfig) -> String {
    macro_rules! compare {
        ($($field:ident),*) => {
            [$((stored.$field != now.$field).then(|| {
                format!("{} = {:?} (now {:?})", stringify!($field), stored.$field, now.$field)
            })),*]
        };
    }
    let compared = compare!(
        min_voters,
        max_voters,
        panic_policy,
        heartbeat_interval,
        heartbeat_jitter,
        max_missed_heartbeats
    );
    compared
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(", ")
}

/// Returns the non-empty groups in `unused` that differ from `config` only in their consensus
/// settings. Blocks on disk reads.
pub(super) fn find(
    store: &mut DiskStore,
    unused: &BTreeSet<GroupId>,
    config: &GroupConfig,
) -> Result<Vec<OtherSettings>, Refused> {
    let mut found = Vec::new();
    if unused.is_empty() {
        return Ok(found);
    }
    for candidate in candidates(config.consensus()) {
        let id = config.id_with(&candidate);
        if !unused.contains(&id) {
            continue;
        }
        let commands = commands(store, id)?;
        if commands > 0 {
            found.push(OtherSettings {
                id,
                commands,
                min_voters: candidate.min_voters,
                differences: differences(&candidate, config.consensus()),
            });
        }
    }
    found.sort_by_key(|other| other.id);
    Ok(found)
}

/// Raises a problem for each joined group that is stored with other settings, until the program
/// joins the stored one too.
pub(super) async fn report_other_settings(groups: Groups, store: DiskStore, tasks: Tasks) {
    if let Err(error) = check_joins(groups, store, &tasks).await {
        tracing::warn!(%error, "cannot check whether groups are stored with other settings");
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
        let ids: BTreeSet<_> = joined
            .iter()
            .map(|group| *group.config.group_id())
            .collect();
        unused.retain(|id| !ids.contains(id));
        found.retain(|id, _| ids.contains(id));
        let mut store = store.clone();
        let check = move || {
            names.note(&joined);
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

fn describe_others(
    store: &mut DiskStore,
    unused: &BTreeSet<GroupId>,
    config: &GroupConfig,
    names: &Names,
) -> Result<BTreeMap<GroupId, String>, Refused> {
    let mut others = BTreeMap::new();
    for (id, difference) in names.namesakes(config, unused) {
        if let commands @ 1.. = commands(store, id)? {
            others.insert(
                id,
                format!(
                    "stored as group {}, {difference}, up to command {commands}",
                    id.short()
                ),
            );
        }
    }
    others.extend(
        find(store, unused, config)?
            .iter()
            .map(|other| (other.id, other.to_string())),
    );
    Ok(others)
}

fn commands(store: &mut DiskStore, id: GroupId) -> Result<u64, Refused> {
    // Check that the group still exists, because opening an erased group would recreate it.
    if store.load(id).map_err(Refused::new)?.is_none() {
        return Ok(0);
    }
    Ok(groups::stored(store, id)
        .map_err(Refused::new)?
        .status
        .last
        .as_u64())
}

fn stranded(config: &GroupConfig, others: &[&str]) -> Problem {
    Problem {
        is_error: true,
        kind: problem_kind::STRANDED_DATA.to_owned(),
        subject: config.subject(),
        peers: Vec::new(),
        detail: format!(
            "the data directory holds this group or collection with other settings: it is {}",
            others.join(", and ")
        ),
        remedy: "Other types or settings open a separate group, without that content. The stored one is \
                 unchanged: go back to its settings, or move a collection with `migrating_from`. To erase it, `leave` or \
                 `delete` it with those settings and this data directory."
            .to_owned(),
    }
}
