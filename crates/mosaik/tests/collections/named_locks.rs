//! Tests using many short-lived locks, one per name.

use {
    super::{
        alone, among, later,
        lifecycle::stored_groups,
        support::{network_id, node_knowing, nodes, on_disk, succeeds, until, within},
    },
    futures::StreamExt,
    mosaik::{
        Network,
        collections::{Lock, Locks},
    },
    testkit::TempDir,
};

/// Opens, acquires, releases and drops a lock, and returns its token.
async fn use_once(node: &Network, order: u32) -> u64 {
    let lock = Lock::new_with_config(node, format!("order {order}").as_str(), alone());
    let guard = succeeds("the lock", lock.acquire()).await;
    let token = guard.token().number();
    guard.release().await.expect("released");
    token
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dropped_locks_leave_no_stored_groups() {
    let directory = TempDir::new("data");
    let node = on_disk(network_id(), directory.path(), None).await;
    let uses = futures::stream::iter(0..200).map(|order| use_once(&node, order));
    let tokens: Vec<_> = uses.buffered(100).collect().await;
    assert!(use_once(&node, 199).await > tokens[199]);
    assert_eq!(stored_groups(node, &directory).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tokens_of_an_erased_lock_keep_growing_when_the_clock_is_behind() {
    let (network, directory) = (network_id(), TempDir::new("data"));
    on_disk(network, directory.path(), None).await.close().await;
    // Store a minimum fencing token far above any that the current wall-clock time would produce.
    let mut latest = 3u64 << 61;
    std::fs::write(directory.file("token-floor"), latest.to_string()).expect("it is written");
    for _ in 0..2 {
        let node = on_disk(network, directory.path(), None).await;
        let token = use_once(&node, 1).await;
        assert!(token > latest, "{token} after {latest}");
        latest = token;
        assert_eq!(stored_groups(node, &directory).await, 0);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_that_is_held_or_was_shared_stays_stored() {
    let (network, directory) = (network_id(), TempDir::new("data"));
    let node = on_disk(network, directory.path(), None).await;
    let shared = Lock::new_with_config(&node, "shared", alone());
    let held = Lock::new_with_config(&node, "held", alone());
    let _guard = succeeds("the lock", held.acquire()).await;
    let other = node_knowing(network, &node).await;
    let theirs = Lock::new_with_config(&other, "shared", later());
    within("online", theirs.when().online()).await;
    drop(theirs);
    until("alone", || shared.status().members.len() == 1).await;
    drop(shared);
    assert_eq!(stored_groups(node, &directory).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_name_has_one_holder_and_its_own_tokens() {
    let nodes = nodes(network_id(), 2).await;
    let [ours, theirs] = [0, 1].map(|n| Locks::new_with_config(&nodes[n], "orders", among(2)));
    let first = succeeds("a lock", ours.acquire("a")).await;
    let other = succeeds("a lock", theirs.acquire("b")).await;
    assert!(theirs.try_acquire("a").await.expect("an answer").is_none());
    assert_eq!(theirs.holder("a"), Some(nodes[0].local().id()));
    assert_eq!(first.token().partial_cmp(&other.token()), None);

    let waiting = tokio::spawn(async move { theirs.acquire("a").await });
    let token = first.token();
    drop(first);
    let next = within("the lock", waiting).await.expect("it ends");
    assert!(next.expect("granted").token() > token && other.is_held());
}
