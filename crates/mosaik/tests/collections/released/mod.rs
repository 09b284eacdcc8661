//! Checks that logs and snapshots of a released version replay to the state that they had there.
//!
//! `fixtures/collections-bc0eff1.tgz` was made by `fixtures/write-collections.rs`, built with commit
//! `bc0eff1`. It holds a data directory and that version's own description of the content.

mod faulty_types;
mod stored;

use {
    super::support::{on_disk, succeeds, unpacked, within},
    core::time::Duration,
    mosaik::{
        Digest,
        collections::{Lock, PriorityQueue},
    },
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

/// The fixture was made by `fixtures/write-leases.sh`. Each unpacked copy recovers on its own.
// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn copies_of_released_leases_issue_greater_tokens_that_differ() {
    const LEASE: Duration = Duration::from_secs(1);
    let next_token = async |kind: &str| {
        let fixture = unpacked("leases-e3556a92.tgz");
        let node = on_disk(Digest::from("leases"), &fixture.file(kind), None).await;
        let (token, status) = if kind == "lock" {
            let lock = Lock::new(&node, "it").with_lease(LEASE);
            (
                succeeds("the lock", lock.acquire()).await.token(),
                lock.status(),
            )
        } else {
            let jobs = PriorityQueue::<i64, String, String>::new(&node, "jobs");
            (
                succeeds("a job", jobs.claim_next(LEASE)).await.token(),
                jobs.status(),
            )
        };
        assert!(
            status.term.as_u64() >= 1_000_000,
            "the stored group was recovered"
        );
        let last = std::fs::read_to_string(fixture.file(format!("{kind}.token"))).expect("read");
        assert!(token.number() / 2_048 > last.trim().parse().expect("a token"));
        within("closed", node.close()).await;
        token.number()
    };
    // Copies have the same identity, so they cannot run at the same time.
    let compare = async |kind| assert_ne!(next_token(kind).await, next_token(kind).await);
    tokio::join!(Box::pin(compare("lock")), Box::pin(compare("queue")));
}

/// The fixture was made by `fixtures/write-types.rs`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn keys_and_values_of_wrongly_described_types_stay_usable() {
    let fixture = unpacked("types-a4585e67.tgz");
    let node = on_disk(Digest::from("types"), fixture.path(), None).await;
    within(
        "the exchanges",
        Box::pin(faulty_types::exchange_all(&node, true)),
    )
    .await;
}
