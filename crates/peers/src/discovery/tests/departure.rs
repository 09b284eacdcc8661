//! Leaving a network, including when peers are unreachable.

use {
    super::{fresh, node, seconds},
    crate::discovery::{
        Config, PeerEntry,
        gate::Gate,
        state::{Action, State},
    },
    iroh::{EndpointAddr, SecretKey},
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
