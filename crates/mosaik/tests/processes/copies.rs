//! Copies of a member's data that run beside it, on another host.

use {
    super::{
        member::Said,
        process::{Cluster, SOME},
    },
    testkit::seconds,
};

/// As with a disk image that is started a second time. On one machine the second is refused before
/// it starts; between two, only the network can tell.
// Guarantees: D1
#[test]
fn a_copy_of_a_running_member_is_told_so_and_nobody_else_notices() {
    let Some(mut cluster) = Cluster::with_spare_host(3) else {
        return;
    };
    cluster.wait_progress(SOME);
    cluster.quit(0);
    cluster.back_up(0);
    cluster.spawn(0);
    cluster.wait_voter(0);
    cluster.lead(0);
    cluster.wait_progress(SOME);

    let failures = cluster.failures();
    let copy = cluster.start_copy(0);
    let why = copy.wait(seconds(10), |said| match said {
        Said::Halted(why) => Some(why),
        Said::Online(true) | Said::Votes(true) | Said::Leads(true) => {
            panic!("it takes part: {said:?}")
        }
        _ => None,
    });
    assert!(why.contains("10.77.0.2:4000"), "it says where: {why}");
    assert!(why.contains("data directory copied"), "and why: {why}");
    cluster.wait_progress(5 * SOME);
    let original = cluster.state(0);
    assert!(original.leads, "the original goes on leading");
    assert_eq!(original.shares_key, Some(false), "it is told as well");
    assert_eq!(cluster.failures(), failures, "nobody has noticed");
    drop(copy);

    // Once the original is gone, its copy takes its place by itself.
    cluster.kill(0);
    let copy = cluster.start_copy(0);
    copy.wait(seconds(20), |said| {
        matches!(said, Said::Votes(true)).then_some(())
    });
    drop(copy);
    cluster.spawn(0);
    cluster.wait_voter(0);
    cluster.conclude();
}
