//! Leaving a network, including when peers are unreachable.

use {
    super::{close, fresh, long_timeout, node, node_with_peer, seconds, until},
    crate::{
        SecretKey,
        discovery::{
            Config, PeerEntry,
            gate::Gate,
            state::{Action, State},
        },
    },
    iroh::EndpointAddr,
    mosaik_primitives::Limits,
    std::{net::UdpSocket, time::Duration},
    tokio::sync::oneshot::error::TryRecvError,
};

/// If a peer never answers a connection attempt, sending the leave message times out. The
/// node's gossip and endpoint tasks must still end.
// Guarantees: N1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_interrupted_leave_leaks_no_tasks() {
    let metrics = tokio::runtime::Handle::current().metrics();
    let node = node(fresh()).await;
    let mute = UdpSocket::bind("127.0.0.1:0").unwrap();
    let secret = SecretKey::generate();
    let address = EndpointAddr::new(secret.public()).with_ip_addr(mute.local_addr().unwrap());
    let entry = PeerEntry::starting_now(*node.network_id(), address)
        .sign(&secret)
        .unwrap();
    assert!(node.discovery().feed(entry));
    // Start a sync, whose message stays pending because the peer never answers the dial.
    drop(node.discovery().state().sync_with(&secret.public()));
    node.close().await;
    let gone = async {
        while metrics.num_alive_tasks() > 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    assert!(
        tokio::time::timeout(seconds(20), gone).await.is_ok(),
        "{} tasks are left",
        metrics.num_alive_tasks()
    );
}

/// A leaving node must announce its departure even if its discovery task gets to run late.
// Guarantees: D1
#[tokio::test]
async fn dispatched_waits_for_a_queued_leave_message() {
    let secret = SecretKey::generate();
    let entry = PeerEntry::starting_now(fresh(), EndpointAddr::new(secret.public()));
    let config = Config::builder().build().unwrap();
    // No background task runs for this state, so the test processes its actions itself.
    let state = State::new(
        &config,
        &Limits::DEFAULT,
        secret,
        entry,
        false,
        Gate::open(),
    )
    .unwrap();
    state.take_actions();
    state.leave();
    let mut dispatched = state.dispatched();
    assert_eq!(dispatched.try_recv(), Err(TryRecvError::Empty));
    let mut leave_messages = 0;
    for action in state.take_actions() {
        match action {
            Action::Acknowledge(done) => {
                assert_eq!(leave_messages, 1, "the leave message is sent first");
                done.send(()).unwrap();
            }
            Action::Broadcast(_) => leave_messages += 1,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(dispatched.try_recv(), Ok(()));
}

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
