//! Tests of the link table and its events.

use {
    super::{LinkEvent, Links, Others},
    crate::{
        transport::{ALPN, tasks::Tasks},
        util::NetworkId,
    },
    core::{
        future::Future,
        pin::pin,
        sync::atomic::{AtomicUsize, Ordering},
        task::{Context, Poll},
    },
    iroh::{
        Endpoint, RelayMap, RelayMode,
        endpoint::{ConnectionError, presets},
    },
    mosaik_primitives::Limits,
    std::{sync::Arc, task::Wake},
    tokio::sync::broadcast,
};

async fn endpoint() -> Endpoint {
    Endpoint::builder(presets::Minimal)
        .relay_mode(RelayMode::Disabled)
        .alpns(vec![ALPN.to_vec()])
        .clear_ip_transports()
        .bind_addr("127.0.0.1:0")
        .unwrap()
        .bind()
        .await
        .unwrap()
}

/// A waker that runs synchronously while an event is being sent.
struct Listener {
    links: Links,
    woken_under_lock: AtomicUsize,
}

impl Wake for Listener {
    fn wake(self: Arc<Self>) {
        let locked = self.links.0.table.try_lock().is_none();
        self.woken_under_lock
            .fetch_add(usize::from(locked), Ordering::Relaxed);
    }
}

/// Runs `change` while `listener` is waiting on `events`, and returns the resulting event.
fn event_of(
    listener: &Arc<Listener>,
    events: &mut broadcast::Receiver<LinkEvent>,
    change: impl FnOnce(),
) -> LinkEvent {
    let waker = Arc::clone(listener).into();
    let mut context = Context::from_waker(&waker);
    let mut next = pin!(events.recv());
    assert!(next.as_mut().poll(&mut context).is_pending());
    change();
    match next.poll(&mut context) {
        Poll::Ready(event) => event.unwrap(),
        Poll::Pending => panic!("no event was sent"),
    }
}

/// Events must be sent under the table lock. Otherwise a disconnect event could follow the next
/// connect event, and discovery would consider the peer disconnected forever.
// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn link_events_are_sent_under_the_table_lock() {
    let tasks = Tasks::default();
    let network = NetworkId::from("links");
    let links = Links::start(
        endpoint().await,
        Others::default(),
        RelayMap::empty(),
        network,
        Limits::DEFAULT,
        &tasks,
    );
    let (here, there) = (endpoint().await, endpoint().await);
    let connecting = here.connect(there.addr(), ALPN);
    let (connection, _accepted) = tokio::join!(connecting, async {
        there.accept().await.unwrap().await.unwrap()
    });
    let (connection, peer) = (connection.unwrap(), there.id());
    let mut events = links.events();
    let listener = Arc::new(Listener {
        links: links.clone(),
        woken_under_lock: AtomicUsize::new(0),
    });
    let mut held = None;
    let up = event_of(&listener, &mut events, || {
        held = links.add(connection, true);
    });
    assert_eq!(up, LinkEvent::Up(peer));
    let closed = event_of(&listener, &mut events, || {
        links.remove(&held.unwrap(), &ConnectionError::LocallyClosed);
    });
    assert_eq!(closed, LinkEvent::Closed(peer));
    assert_eq!(listener.woken_under_lock.load(Ordering::Relaxed), 2);
    links.close();
    tasks.cancel();
    tasks.wait().await;
}

/// A link that is closed as idle must have no request in progress, because callers take
/// that close reason as proof that their request was never started.
#[tokio::test]
async fn only_idle_links_are_retired_and_they_stay_retired() {
    let (here, there) = (endpoint().await, endpoint().await);
    let connecting = here.connect(there.addr(), ALPN);
    let (connection, _accepted) = tokio::join!(connecting, async {
        there.accept().await.unwrap().await.unwrap()
    });
    let tasks = Tasks::default();
    let network = NetworkId::from("links");
    let links = Links::start(
        here,
        Others::default(),
        RelayMap::empty(),
        network,
        Limits::DEFAULT,
        &tasks,
    );
    let conn = links.add(connection.unwrap(), true).unwrap();
    let used = links.hold(&there.id()).unwrap();
    assert!(!conn.retire() && !conn.is_retired());
    drop(used);
    assert!(conn.retire() && conn.is_retired() && !conn.in_use());
    // Holding the link after the connection was retired marks it as in use, but it stays retired.
    let late = links.hold(&there.id()).unwrap();
    assert!(conn.is_retired() && conn.in_use());
    drop(late);
    assert!(!conn.in_use() && !conn.retire());
    links.close();
    tasks.cancel();
    tasks.wait().await;
}
