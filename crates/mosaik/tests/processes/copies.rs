//! A copy of a member's data directory runs on another host, next to the original.

use {
    super::{
        member::Report,
        process::{Cluster, PROGRESS_OPS},
    },
    testkit::seconds,
};

/// Simulates booting one disk image on two hosts. The two nodes share no file locks, so only
/// discovery can detect that they have the same identity.
// Guarantees: D1
#[test]
fn timed_a_duplicate_member_is_notified_without_disturbing_the_group() {
    let Some(mut cluster) = Cluster::with_spare_host(3) else {
        return;
    };
    cluster.wait_progress(PROGRESS_OPS);
    cluster.quit(0);
    cluster.back_up(0);
    cluster.spawn(0);
    cluster.wait_voter(0);
    cluster.lead(0);
    cluster.wait_progress(PROGRESS_OPS);

    let failures = cluster.failures();
    let copy = cluster.start_copy(0);
    let why = copy.wait(seconds(10), |said| match said {
        Report::Halted(why) => Some(why),
        Report::Online(true) | Report::Votes(true) | Report::Leads(true) => {
            panic!("it takes part: {said:?}")
        }
        _ => None,
    });
    assert!(why.contains("10.77.0.2:4000"), "it says where: {why}");
    assert!(why.contains("data directory copied"), "and why: {why}");
    cluster.wait_progress(5 * PROGRESS_OPS);
    let original = cluster.state(0);
    assert!(original.leads, "the original goes on leading");
    assert_eq!(original.shares_key, Some(false), "it is told as well");
    assert_eq!(cluster.failures(), failures, "nobody has noticed");
    drop(copy);

    // Once the original is gone, the copy replaces it automatically.
    cluster.kill(0);
    let copy = cluster.start_copy(0);
    copy.wait(seconds(20), |said| {
        matches!(said, Report::Votes(true)).then_some(())
    });
    drop(copy);
    cluster.spawn(0);
    cluster.wait_voter(0);
    cluster.conclude();
}
