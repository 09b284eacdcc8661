//! Kills a process during log compaction.
//!
//! The child is this test binary, started with [`DATA_DIR_VAR`] set. It prints its acknowledged writes and
//! the start of each snapshot.

use {
    super::{
        ledger::{Bookkeeper, Ledger, MANY, join_as, join_saving},
        support::{
            groups::{late, quick},
            on_disk, within,
        },
    },
    core::time::Duration,
    mosaik::{Digest, groups::ConsensusConfig},
    std::{
        io::{BufRead, BufReader, Write},
        path::Path,
        process::Stdio,
    },
    testkit::{ChildGuard, TempDir, test_command},
};

const DATA_DIR_VAR: &str = "MOSAIK_TEST_LEDGER";
/// The tests that serve as entry points of child processes.
const PROCESS: &str = "compaction::kill::process";
const PAIR: &str = "compaction::kill::pair";
/// The prefix of the output lines that the parent parses.
const MARK: &str = "@ ";
/// The state's size in bytes, large enough for several chunks.
const STATE_BYTES: usize = 3 << 20;

fn say(what: &str) {
    let mut out = std::io::stdout().lock();
    // Write the line in one call, so that it is not interleaved with other output. Ignore
    // errors, because the parent may have exited.
    let _ = out.write_all(format!("\n{MARK}{what}\n").as_bytes());
    let _ = out.flush();
}

/// A child process that commits and reports consecutive numbers until it is killed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn process() {
    let Ok(place) = std::env::var(DATA_DIR_VAR) else {
        return;
    };
    let node = on_disk(Digest::from("ledger"), Path::new(&place), None).await;
    let member = join_saving(&node, STATE_BYTES, || {
        say("saves");
        Ok(())
    });
    within("online", member.group.when().online()).await;
    let before = member.ledger().await;
    assert_eq!(before, Ledger::of(0..before.entries), "what is restored");
    say(&format!("holds {}", before.entries));
    for value in before.entries..u64::MAX {
        member.enter([value]).await;
        say(&format!("holds {}", value + 1));
    }
}

/// A child process with two nodes. The first has a compacted log, so the second must fetch and
/// persist its state.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pair() {
    let Ok(place) = std::env::var(DATA_DIR_VAR) else {
        return;
    };
    let (network, place) = (Digest::from("ledger"), Path::new(&place));
    // The second node never votes, so the first can commit alone.
    let consensus = ConsensusConfig {
        max_voters: 1,
        ..quick()
    };
    let machine = |on_save| Bookkeeper {
        saves: true,
        filler: STATE_BYTES,
        on_save,
        ..Bookkeeper::default()
    };
    let first = on_disk(network, &place.join("first"), None).await;
    let one = join_as(&first, machine(|| Ok(())), consensus.clone());
    within("online", one.group.when().online()).await;
    let begun = one.ledger().await.entries;
    one.enter(begun..2 * MANY).await;
    one.is_cut().await;
    say("begins");
    let second = on_disk(network, &place.join("second"), Some(&first)).await;
    let saves = || {
        say("saves");
        Ok(())
    };
    let consensus = ConsensusConfig {
        bootstrap_delay: late().bootstrap_delay,
        ..consensus
    };
    let two = join_as(&second, machine(saves), consensus);
    within("online", two.group.when().online()).await;
    assert_eq!(two.ledger().await, Ledger::of(0..2 * MANY));
    say(&format!("holds {}", 2 * MANY));
    core::future::pending::<()>().await;
}

/// Runs a child in `place` until `is_enough` accepts one of its output lines. Returns the last
/// count of acknowledged entries that the child reported, if any.
fn live(process: &str, place: &Path, mut is_enough: impl FnMut(&str) -> bool) -> Option<u64> {
    let mut command = test_command(None, process);
    command
        .env(DATA_DIR_VAR, place)
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit());
    let mut child = ChildGuard::spawn(&mut command);
    let out = BufReader::new(child.stdout.take().expect("piped"));
    let (mut acknowledged, mut enough) = (None, false);
    for line in out.lines() {
        let line = line.expect("a line");
        let Some(said) = line.strip_prefix(MARK) else {
            continue;
        };
        if let Some(held) = said.strip_prefix("holds ") {
            acknowledged = Some(held.parse().expect("a number"));
        }
        enough = is_enough(said);
        if enough {
            break;
        }
    }
    child.kill_and_wait();
    assert!(enough, "it ended by itself");
    acknowledged
}

// Guarantees: G1
#[test]
fn a_kill_during_compaction_loses_nothing() {
    let directory = TempDir::new("data");
    let mut acknowledged = None;
    for life in 0..6u64 {
        // Vary the kill point: at the start of a snapshot, during it, or just after it.
        let (mut saving, mut after) = (false, 0);
        let held = live(PROCESS, directory.path(), |said| {
            saving |= said == "saves";
            after += u64::from(saving);
            after > life % 3
        });
        // The count may be unchanged: the child can be killed before it commits anything new.
        assert!(held >= acknowledged, "{held:?} after {acknowledged:?}");
        acknowledged = held;
    }
    let held = live(PROCESS, directory.path(), |_| true);
    assert!(held >= acknowledged, "{held:?} after {acknowledged:?}");
    assert!(held > Some(0), "nothing was ever entered");
}

// Guarantees: G1
#[test]
fn a_member_killed_during_catch_up_reaches_the_same_state() {
    let directory = TempDir::new("data");
    let second = directory.file("second");
    for life in 0..4 {
        if second.exists() {
            std::fs::remove_dir_all(&second).expect("removed");
        }
        live(PAIR, directory.path(), |said| {
            let saves = said == "saves";
            if saves {
                // Kill at a different point of the snapshot in each round.
                std::thread::sleep(Duration::from_millis(4 * life));
            }
            saves
        });
        let held = live(PAIR, directory.path(), |said| said.starts_with("holds"));
        assert_eq!(held, Some(2 * MANY), "after life {life}");
    }
}
