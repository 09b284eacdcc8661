//! What peers learn when a network is closed.

use super::{close, fresh, long_timeout, node, node_with_peer, seconds, until};

/// Every peer learns of a departure, even though the node closes as soon as it is acknowledged.
// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_leave_message_reaches_all_peers_before_shutdown() {
    let id = fresh();
    let first = node(id).await;
    let mut others = Vec::new();
    for _ in 0..4 {
        others.push(node_with_peer(id, &first).await);
    }
    super::until_complete(&others, long_timeout()).await;
    let leaving = others.pop().unwrap();
    let peer = leaving.local().id();
    leaving.close().await;
    // One second is too short to detect a failure, so only the leave message can remove the peer.
    for node in others.iter().chain([&first]) {
        until(node.discovery(), seconds(1.0), "departure", |catalog| {
            catalog.get(&peer).is_none()
        })
        .await;
    }
    others.push(first);
    close(others).await;
}

/// A node changes its entry just before leaving. Peers must not take the new entry for a rejoin.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_update_just_before_leaving_does_not_revive_a_node() {
    let id = fresh();
    let leaver = node(id).await;
    let other = node_with_peer(id, &leaver).await;
    let leaver_id = leaver.local().id();
    until(other.discovery(), long_timeout(), "met", |catalog| {
        catalog.get(&leaver_id).is_some()
    })
    .await;
    leaver.discovery().add_tags(["changed"]);
    leaver.discovery().leave().await;
    until(other.discovery(), seconds(10), "departed", |catalog| {
        catalog.get(&leaver_id).is_none()
    })
    .await;
    assert!(!other.discovery().feed(leaver.discovery().me()));
    assert!(other.discovery().catalog().get(&leaver_id).is_none());
    // A node that has left refuses to sync, even though its connections are still open.
    assert!(other.discovery().sync_with(leaver_id).await.is_err());
    close([leaver, other]).await;
}
