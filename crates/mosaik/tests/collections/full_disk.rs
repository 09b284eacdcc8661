//! Collections of a node whose disk is full.

use {
    super::{
        alone, among, later,
        support::{network_id, node_knowing, on_disk, succeeds, until, within},
    },
    mosaik::{
        collections::{Error, Map},
        groups::{ManageError, Role},
    },
    std::{env, fs, path::PathBuf},
    testkit::small_disk::{self, fill, free},
};

/// Environment variable that is set in the process whose temporary directory is a small disk.
const INSIDE: &str = "MOSAIK_TEST_SMALL_DISK";

type Blobs = Map<u64, Vec<u8>>;

/// Returns a data directory and a filler file on a small disk. Outside the process that has such a
/// disk, runs `test` in one and returns `None`.
fn small_disk(test: &str) -> Option<[PathBuf; 2]> {
    if env::var(INSIDE).is_ok() {
        return Some(["data", "filler"].map(|name| env::temp_dir().join(name)));
    }
    small_disk::run_test(
        &format!("collections::full_disk::{test}"),
        256,
        (INSIDE, "1"),
    );
    None
}

fn blob() -> Vec<u8> {
    vec![7; 250 << 10]
}

fn needed_bytes(map: &Blobs) -> Option<u64> {
    map.status().stall?.needed_bytes
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keeper_serves_reads_names_the_space_and_resumes() {
    let Some([data, filler]) = small_disk("a_keeper_serves_reads_names_the_space_and_resumes")
    else {
        return;
    };
    let network = network_id();
    let node = on_disk(network, &data, None).await;
    let map = Blobs::writer_with_config(&node, "map", alone());
    succeeds("a write", map.insert(0, blob())).await;
    fill(&filler);
    let mut written = 1;
    let refusal = loop {
        match within("a write", map.insert(written, blob())).await {
            Ok(_) => written += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(refusal, Error::Offline(_)), "{refusal}");
    let stall = map.status().stall.expect("the cause is known");
    assert!(stall.to_string().contains("MiB are freed"), "{stall}");
    assert_eq!(node.inspect().problems[0].kind, "full disk");
    succeeds("a strong read", map.refreshed()).await;
    assert!(matches!(map.recover().await, Err(ManageError::NotStalled)));
    drop(map);
    within("closed", node.close()).await;

    // The reserve is lost too, and less space is freed than it needs.
    fs::remove_file(data.join("reserve")).expect("it exists");
    fill(&filler);
    free(&filler, 8 << 20);
    let node = on_disk(network, &data, None).await;
    let map = Blobs::writer_with_config(&node, "map", alone());
    let other = node_knowing(network, &node).await;
    let reader = Blobs::reader_with_config(&other, "map", later());
    within("online", map.when().online()).await;
    within("a new reader is online", reader.when().online()).await;
    assert_eq!([map.len() as u64, reader.len() as u64], [written; 2]);
    let refused = within("an answer", map.insert(written, blob())).await;
    assert!(matches!(refused, Err(Error::Offline(_))));

    let stall = within("the stall", map.when().stalled()).await;
    free(&filler, stall.needed_bytes.expect("it names the space"));
    until("it resumes", || map.status().stall.is_none()).await;
    let version = succeeds("a write", map.insert(written, blob())).await;
    within("the write", reader.when().reaches(version)).await;
}

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_voters_continue_and_the_full_one_catches_up() {
    let Some([data, filler]) = small_disk("other_voters_continue_and_the_full_one_catches_up")
    else {
        return;
    };
    let network = network_id();
    let node = on_disk(network, &data, None).await;
    let others = [
        node_knowing(network, &node).await,
        node_knowing(network, &node).await,
    ];
    let [full, ours, _third] = [&node, &others[0], &others[1]]
        .map(|node| Blobs::writer_with_config(node, "map", among(3)));
    // This group has the same voters, and shows that a leader hands over.
    let groups = [&node, &others[0], &others[1]]
        .map(|node| crate::support::groups::join_with(node, crate::support::groups::together(3)));
    within("online", full.when().online()).await;
    until("the durable node leads", || {
        for group in &groups {
            group.transfer_leadership(Some(node.local().id()));
        }
        groups[0].is_leader()
    })
    .await;
    fill(&filler);
    // Write more than the reserve holds, so that the durable node has to fall behind.
    for key in 0..160 {
        within("a write", async {
            while let Err(error) = ours.insert(key, blob()).await {
                assert!(
                    matches!(error, Error::Offline(_) | Error::Unknown(_)),
                    "{error}"
                );
            }
        })
        .await;
    }
    within("it is cut off", full.when().offline()).await;
    succeeds("a command", groups[1].execute(1)).await;
    assert!(needed_bytes(&full).is_some() && full.status().role != Role::Stopped);
    assert_eq!(full.get(&0), Some(blob()));

    fs::remove_file(&filler).expect("it exists");
    until("it has caught up", || {
        full.len() == 160 && full.status().stall.is_none()
    })
    .await;
    within("online", full.when().online()).await;
    succeeds("a write", full.remove(&0)).await;
}
