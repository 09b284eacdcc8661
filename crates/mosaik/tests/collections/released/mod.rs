//! Checks that logs and snapshots of a released version replay to the state that they had there.
//!
//! `fixtures/collections-bc0eff1.tgz` was made by `fixtures/write-collections.rs`, built with commit
//! `bc0eff1`. It holds a data directory and that version's own description of the content.

mod stored;

use {
    super::support::{on_disk, unpacked, within},
    mosaik::Digest,
    stored::{NETWORK, Stored},
};

// Guarantees: G6
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_commands_of_a_released_version_keep_their_meaning() {
    let fixture = unpacked("collections-bc0eff1.tgz");
    let expected = std::fs::read_to_string(fixture.file("expected.txt")).expect("a description");
    let node = on_disk(Digest::from(NETWORK), &fixture.file("data"), None).await;
    let stored = within("online", Stored::open(&node)).await;
    let compacted = stored
        .queues
        .each_ref()
        .map(|queue| !queue.status().snapshot.is_zero());
    assert_eq!(compacted, [false, true]);
    let found = within("a description", stored.describe()).await;
    assert_eq!(found, expected.lines().collect::<Vec<_>>());
}
