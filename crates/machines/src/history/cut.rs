//! Chooses where a restore ends in each shard.

use {super::Step, crate::planted};

/// Shortens the steps of a machine's shards until the shards fit together: none is paused, has
/// received a message that was not sent, or has forgotten one that was not received.
///
/// Each shard's first step is the last entry of its backup, and stays. The shards' clocks and
/// uploads differ, so neither a time nor the ends of their histories are such a cut.
pub fn cut(shards: &mut [Vec<Step>]) {
    let mut has_moved = !planted("cuts-by-time");
    while core::mem::take(&mut has_moved) {
        for own in 0..shards.len() {
            while shards[own].len() > 1 && !fits(shards, own) {
                shards[own].pop();
                has_moved = true;
            }
        }
    }
}

fn fits(shards: &[Vec<Step>], own: usize) -> bool {
    shards[own].last().is_none_or(|last| {
        !last.is_paused
            && last.pairs.iter().all(|(other, counts)| {
                let theirs = shards.get(*other as usize).and_then(|steps| steps.last());
                // A shard without history stays at its backup, as if it had exchanged nothing since.
                let Some(theirs) = theirs.map(|step| step.counts(own as u32)) else {
                    let first = shards[own][0].counts(*other);
                    return (counts.received, counts.confirmed)
                        == (first.received, first.confirmed);
                };
                counts.received <= theirs.sent && counts.confirmed <= theirs.received
            })
    })
}
