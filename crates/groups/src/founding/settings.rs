//! Finds the groups that the node's own data directory holds with other types or settings than the
//! program now uses.
//!
//! The store records only ids, so this module tries other consensus settings until the resulting id
//! matches a stored one. [`Names`] finds the collections whose types or validators have changed.

use {
    super::names::Names,
    crate::{ConsensusConfig, GroupConfig, PanicPolicy, secrets::differ_in_secret, stored},
    mosaik_peers::util::GroupId,
    mosaik_primitives::ShortFmtExt,
    mosaik_storage::{DiskStore, LogStore, StoreError},
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet, HashSet},
        path::Path,
    },
};

/// Highest `max_voters` to try when guessing a stored group's settings, besides the current value.
const MAX_VOTERS_TRIED: u32 = 9;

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

pub fn differences(stored: &ConsensusConfig, now: &ConsensusConfig) -> String {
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

/// Returns the groups in `unused` that differ from `config` only in their consensus settings.
pub fn guess(
    unused: &BTreeSet<GroupId>,
    config: &GroupConfig,
) -> BTreeMap<GroupId, ConsensusConfig> {
    if unused.is_empty() {
        return BTreeMap::new();
    }
    let all = candidates(config.consensus()).into_iter();
    all.map(|candidate| (config.id_with(&candidate), candidate))
        .filter(|(id, _)| unused.contains(id))
        .collect()
}

/// Returns the groups in `unused` that have the name of `config`, each with the difference.
pub fn namesakes(
    unused: &BTreeSet<GroupId>,
    config: &GroupConfig,
    names: &Names,
) -> BTreeMap<GroupId, String> {
    let mut found = names.namesakes(config, unused);
    let guessed = guess(unused, config).into_iter();
    found.extend(guessed.map(|(id, stored)| {
        (
            id,
            format!("with {}", differences(&stored, config.consensus())),
        )
    }));
    found
}

/// Returns the number of commands in a stored group. Blocks.
pub fn commands(store: &mut DiskStore, id: GroupId) -> Result<u64, StoreError> {
    // Check that the group still exists, because opening an erased group would recreate it.
    if store.load(id)?.is_none() {
        return Ok(0);
    }
    Ok(stored(store, id)?.status.last.as_u64())
}

pub fn describe(id: GroupId, difference: &str, commands: u64) -> String {
    format!(
        "stored as group {} {difference}, up to command {commands}",
        id.short()
    )
}

/// The groups that were stored when the node started, and that the program has not opened since.
pub(crate) struct Unopened {
    groups: Mutex<BTreeSet<GroupId>>,
    names: Names,
}

mosaik_peers::util::impl_debug! { Unopened { .. } }

impl Unopened {
    /// Blocks.
    pub(crate) fn new(directory: &Path, stored: BTreeSet<GroupId>) -> Self {
        let names = Names::read(directory, &stored);
        Self {
            groups: stored.into(),
            names,
        }
    }

    pub(crate) fn open(&self, group: &GroupId) {
        self.groups.lock().remove(group);
    }

    pub(crate) fn contains(&self, group: &GroupId) -> bool {
        self.groups.lock().contains(group)
    }

    /// Returns the unopened groups that have content under the name of `config`, each with the
    /// difference. Blocks.
    pub(crate) fn namesakes(
        &self,
        store: &mut DiskStore,
        config: &GroupConfig,
    ) -> BTreeMap<GroupId, String> {
        let unused = self.groups.lock();
        let mut found = namesakes(&unused, config, &self.names);
        let others = unused
            .iter()
            .filter(|id| differ_in_secret(id, config.group_id()));
        found.extend(others.map(|id| (*id, "with another secret".to_owned())));
        drop(unused);
        // A group that cannot be read may have content.
        found.retain(|id, _| {
            !self.names.is_superseded(id) && !matches!(commands(store, *id), Ok(0))
        });
        found
    }
}
