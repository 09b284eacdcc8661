//! No acknowledged command is missing at the end, after restarts and merges.

use {
    crate::chronicle::Chronicle,
    mosaik_protocol::consensus::Lineage,
    std::collections::{BTreeSet, HashSet},
};

/// Returns the ids of acknowledged commands that are in none of the logs left at the end of a run.
pub fn missing(
    chronicle: &Chronicle,
    survivors: &BTreeSet<Lineage>,
    acknowledged: impl Iterator<Item = u64>,
) -> Vec<u64> {
    let logs = survivors.iter().map(|survivor| chronicle.tags(*survivor));
    let held: HashSet<u64> = logs.flatten().copied().collect();
    acknowledged.filter(|tag| !held.contains(tag)).collect()
}
