//! How long a server waits between two rounds of erasing.

use {
    core::time::Duration,
    std::io,
    tokio::time::{Instant, sleep},
};

pub(super) const RETRY_DELAY: Duration = Duration::from_secs(10);
/// The pause after a failed round, as a multiple of the round's duration. This limits the share of
/// the disk's time that failing rounds take.
const FAILURE_FACTOR: u32 = 10;

/// Returns the error for a group that cannot be erased from until it has caught up.
pub(super) fn unavailable(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::NotConnected, why)
}

/// Waits at least as long as the round has taken (`spent`), so that frequent drops get at most half
/// of the disk's time. The pause is longer after a failure. A round that failed as [`unavailable`]
/// has mostly waited, so its pause ends early once no group `is_behind`.
pub(super) async fn after_round(
    spent: Duration,
    failure: Option<&io::Error>,
    is_behind: impl Fn() -> bool,
) {
    let Some(failure) = failure else {
        return sleep(spent).await;
    };
    let latest = Instant::now() + FAILURE_FACTOR * spent;
    sleep(spent.max(RETRY_DELAY)).await;
    let is_outage = failure.kind() == io::ErrorKind::NotConnected;
    while Instant::now() < latest && (!is_outage || is_behind()) {
        sleep(RETRY_DELAY.min(latest - Instant::now())).await;
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn erasing_resumes_soon_after_an_outage_and_spares_a_failing_disk() {
    let (outage, disk) = (unavailable(String::new()), io::Error::other("full"));
    // The seconds that the round took, that the groups stay behind, and that the pause lasts.
    for (spent, failure, behind, expected) in [
        (3, None, 999, 3),
        (0, Some(&disk), 0, 10),
        (12, Some(&disk), 0, 120),
        (1, Some(&outage), 0, 10),
        (12, Some(&outage), 5, 12),
        (12, Some(&outage), 40, 42),
        (12, Some(&outage), 999, 120),
    ] {
        let started = Instant::now();
        let is_behind = || started.elapsed().as_secs() < behind;
        after_round(Duration::from_secs(spent), failure, is_behind).await;
        let case = (spent, failure, behind);
        assert_eq!(started.elapsed().as_secs(), expected, "{case:?}");
    }
}
