//! Chooses where a restore ends in each shard.

use {super::Step, crate::planted};

/// Shortens the steps of a machine's shards until the shards fit together: none is paused, has
/// received a message that was not sent, or has forgotten one that was not received. Returns the
/// earliest time of a step that has had to go.
///
/// Each shard's first step is the last entry of its backup, and stays. The shards' clocks and
/// uploads differ, so neither a time nor the ends of their histories are such a cut.
pub fn cut(shards: &mut [Vec<Step>]) -> Option<u64> {
    let (mut has_moved, mut earliest_ms) = (!planted("cuts-by-time"), None);
    while core::mem::take(&mut has_moved) {
        for own in 0..shards.len() {
            while let [_, .., last] = &shards[own][..]
                && (last.is_paused
                    || last
                        .pairs
                        .iter()
                        .any(|(other, _)| !fits(shards, own, last, *other as usize)))
            {
                let time_ms = last.head.time_ms;
                earliest_ms = Some(time_ms.min(earliest_ms.unwrap_or(u64::MAX)));
                shards[own].pop();
                has_moved = true;
            }
        }
    }
    earliest_ms
}

/// Returns the earliest time at which any shard has had to do with a step that `shard` lacks.
pub fn first_unmatched(shards: &[Vec<Step>], shard: usize) -> Option<u64> {
    let firsts = shards.iter().enumerate().filter_map(|(own, steps)| {
        let mut new = steps.iter().skip(1);
        new.find(|step| !fits(shards, own, step, shard))
    });
    firsts.map(|step| step.head.time_ms).min()
}

/// Returns whether a step of the shard `own` fits the last one of the shard `other`.
fn fits(shards: &[Vec<Step>], own: usize, step: &Step, other: usize) -> bool {
    let counts = step.counts(other as u32);
    if let Some(last) = shards.get(other).and_then(|steps| steps.last()) {
        let theirs = last.counts(own as u32);
        return counts.received <= theirs.sent && counts.confirmed <= theirs.received;
    }
    // A shard without history stays at its backup, as if it had exchanged nothing since.
    let first = shards[own][0].counts(other as u32);
    (counts.received, counts.confirmed) == (first.received, first.confirmed)
}
