//! Groups survive crashes, pauses, restarts and data loss.

use super::process::{Cluster, PROGRESS_OPS};

// Guarantees: G1
#[test]
fn killed_members_resume_from_their_stored_state() {
    let mut cluster = Cluster::start(3, true);
    cluster.wait_progress(PROGRESS_OPS);
    for round in 0..4 {
        let leader = cluster.wait_leader(None);
        let victim = if round % 2 == 0 {
            leader
        } else {
            (leader + 1) % 3
        };
        cluster.kill(victim);
        cluster.wait_progress(PROGRESS_OPS);
        cluster.spawn(victim);
        cluster.wait_voter(victim);
        cluster.wait_progress(PROGRESS_OPS);
    }
    cluster.conclude();
}

#[test]
fn a_group_whose_members_are_all_killed_at_once_has_lost_nothing() {
    let mut cluster = Cluster::start(3, true);
    for _ in 0..2 {
        cluster.wait_progress(PROGRESS_OPS);
        for member in 0..cluster.len() {
            cluster.kill(member);
        }
        for member in 0..cluster.len() {
            cluster.spawn(member);
        }
        for member in 0..cluster.len() {
            cluster.wait_voter(member);
        }
    }
    cluster.wait_progress(PROGRESS_OPS);
    cluster.conclude();
}

// Guarantees: G4
#[test]
fn members_that_lost_their_state_rejoin_as_new_incarnations() {
    let mut cluster = Cluster::start(5, false);
    cluster.wait_progress(PROGRESS_OPS);
    for round in 0..4 {
        let leader = cluster.wait_leader(None);
        let victim = if round % 2 == 0 {
            leader
        } else {
            (leader + 2) % 5
        };
        cluster.kill(victim);
        cluster.wait_progress(PROGRESS_OPS);
        cluster.spawn(victim);
        cluster.wait_voter(victim);
    }
    cluster.conclude();
}

// Guarantees: G1
#[test]
fn a_paused_leader_is_replaced_and_serves_no_stale_reads() {
    let cluster = Cluster::start(3, false);
    cluster.wait_progress(PROGRESS_OPS);
    for _ in 0..3 {
        let leader = cluster.wait_leader(None);
        cluster.pause(leader, true);
        cluster.wait_leader(Some(leader));
        cluster.wait_progress(PROGRESS_OPS);
        cluster.pause(leader, false);
        cluster.wait_progress(PROGRESS_OPS);
    }
    cluster.conclude();
}

#[test]
fn a_group_works_while_its_members_are_restarted_one_after_another() {
    let mut cluster = Cluster::start(3, true);
    cluster.wait_progress(PROGRESS_OPS);
    for member in 0..cluster.len() {
        cluster.quit(member);
        cluster.wait_progress(PROGRESS_OPS);
        cluster.spawn(member);
        cluster.wait_voter(member);
        cluster.wait_progress(PROGRESS_OPS);
    }
    cluster.conclude();
}

// Guarantees: G1
#[test]
fn timed_leadership_transfer_loses_nothing() {
    let mut cluster = Cluster::start(3, true);
    cluster.wait_progress(PROGRESS_OPS);
    for _ in 0..3 {
        let leader = cluster.wait_leader(None);
        let next = (leader + 1) % 3;
        cluster.lead(next);
        cluster.wait_progress(PROGRESS_OPS);
    }
    cluster.conclude();
}

// Guarantees: G1
#[test]
fn recovery_from_a_lost_majority_happens_only_on_request() {
    let mut cluster = Cluster::start(3, true);
    cluster.wait_progress(PROGRESS_OPS);
    cluster.stop();
    // The clients have stopped, so member 0's applied commands include every acknowledged one.
    let held = cluster.held(0);
    for member in 1..3 {
        cluster.kill(member);
        cluster.wipe(member);
    }
    cluster.wait_online(0, false);
    // A wiped member cannot rejoin: that is a membership change, and the group no longer has
    // the majority to commit one.
    cluster.spawn(1);
    cluster.stays_offline(0);
    cluster.recover(0);
    cluster.wait_online(0, true);
    cluster.spawn(2);
    for member in 0..3 {
        cluster.wait_voter(member);
    }
    cluster.wait_progress(PROGRESS_OPS);
    let now = cluster.held(0);
    assert!(now.starts_with(&held), "nothing is missing");
    cluster.conclude();
}

/// Member 0 is restored from an old backup and member 2 is behind, so only member 1 has all
/// acknowledged commands. The group must stay offline until member 1 returns.
// Guarantees: G1
#[test]
fn restoring_an_old_backup_loses_no_acknowledged_write() {
    let mut cluster = Cluster::start(3, true);
    cluster.wait_progress(PROGRESS_OPS);
    cluster.quit(0);
    cluster.back_up(0);
    cluster.spawn(0);
    cluster.wait_voter(0);
    cluster.kill(2);
    cluster.wait_progress(PROGRESS_OPS);
    cluster.kill(0);
    cluster.restore(0);
    cluster.kill(1);
    cluster.spawn(0);
    cluster.spawn(2);
    cluster.stays_offline(2);
    cluster.spawn(1);
    for member in 0..3 {
        cluster.wait_voter(member);
    }
    cluster.wait_progress(PROGRESS_OPS);
    cluster.conclude();
}

/// One key may be used on two networks. While a member is down, its namesake on the other network
/// takes its port, and the remaining members connect to the namesake.
#[test]
fn a_member_rejoins_after_its_key_on_another_network_has_taken_its_port() {
    let [mut cluster, mut other] = Cluster::two_with_same_keys(3);
    for member in 0..3 {
        cluster.kill(member);
        other.kill(member);
        other.spawn(member);
        // Members do not report their connections. This is long enough to notice the crash and
        // dial the old address.
        std::thread::sleep(core::time::Duration::from_secs(4));
        cluster.spawn(member);
        for cluster in [&cluster, &other] {
            cluster.wait_voter(member);
            cluster.wait_progress_of(&[member], PROGRESS_OPS / 10);
        }
    }
    other.conclude();
    cluster.conclude();
}

/// Models moving every member's data to new disks while the group is down.
// Guarantees: G6
#[test]
fn a_group_resumes_after_all_its_data_is_moved() {
    let mut cluster = Cluster::start(3, true);
    cluster.wait_progress(PROGRESS_OPS);
    for member in 0..3 {
        cluster.stop_member(member);
    }
    let held = cluster.held(0);
    for member in 0..3 {
        cluster.quit(member);
        cluster.back_up(member);
        cluster.restore(member);
    }
    for member in 0..3 {
        cluster.spawn(member);
    }
    for member in 0..3 {
        cluster.wait_voter(member);
    }
    cluster.wait_progress(PROGRESS_OPS);
    assert!(cluster.held(0).starts_with(&held), "nothing is missing");
    cluster.conclude();
}

// Guarantees: G1
#[test]
fn compacting_members_lose_nothing_when_killed_or_wiped() {
    let mut cluster = Cluster::compacting(3, None);
    for member in 0..3 {
        cluster.wait_compacted(member);
    }
    for victim in 0..3 {
        cluster.kill(victim);
        cluster.wait_progress(PROGRESS_OPS);
        if victim > 0 {
            cluster.wipe(victim);
        }
        cluster.spawn(victim);
        cluster.wait_voter(victim);
        cluster.wait_progress_of(&[victim], PROGRESS_OPS);
        // The restarted member's log must begin at a snapshot. A wiped member gets the snapshot
        // from a peer, and any other member uses its own.
        cluster.wait_compacted(victim);
    }
    cluster.conclude();
}
