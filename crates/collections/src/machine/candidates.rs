//! Limits the jobs that one claim names as its candidates.

use crate::state::Item;

/// How many jobs a worker names in each successive try of one call. Concurrent workers name the
/// same jobs, and each gets the first one that is left.
pub(crate) const CANDIDATE_COUNTS: [usize; 6] = [16, 64, 256, 1_024, 4_096, 4_096];

/// Size of the candidates' keys at which no more are added.
const MAX_CANDIDATE_BYTES: usize = 256 << 10;

/// Returns the first `count` jobs, or as many as fit in a command.
pub(crate) fn first_candidates<'a>(
    jobs: impl Iterator<Item = &'a Item>,
    count: usize,
) -> Vec<Item> {
    let mut bytes = 0;
    let fitting = jobs.take(count).take_while(|item| {
        bytes += item.key().len();
        bytes <= MAX_CANDIDATE_BYTES
    });
    fitting.cloned().collect()
}
