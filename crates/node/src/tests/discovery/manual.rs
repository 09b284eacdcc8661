//! Manual changes to the catalog.

use {
    super::{close, fresh, node, node_with_peer, seconds, until, until_met},
    iroh::{EndpointAddr, SecretKey},
    mosaik_peers::{
        discovery::{Event, PeerEntry},
        util::NetworkId,
    },
    std::collections::VecDeque,
    tokio::sync::broadcast::error::TryRecvError,
};

fn entry(network: NetworkId, secret: &SecretKey) -> PeerEntry {
    let address = EndpointAddr::new(secret.public()).with_ip_addr(([127, 0, 0, 1], 9).into());
    PeerEntry::starting_now(network, address)
}

#[tokio::test]
async fn inserted_entries_are_local_and_unsigned() {
    let id = fresh();
    let first = node(id).await;
    let second = node_with_peer(id, &first).await;
    until_met(first.discovery(), 1).await;
    until_met(second.discovery(), 1).await;

    let mut events = second.discovery().events();
    let secret = SecretKey::generate();
    let inserted = entry(id, &secret);
    assert!(second.discovery().insert(&inserted));
    assert!(!second.discovery().insert(&inserted), "already known");
    let newer = inserted.clone().add_tags("newer");
    assert!(second.discovery().insert(newer.clone()));
    assert!(
        !second.discovery().insert(inserted.clone()),
        "an older entry is ignored"
    );
    let catalog = second.discovery().catalog();
    assert_eq!(catalog.get(&secret.public()), Some(&newer));
    assert_eq!(catalog.get_signed(&secret.public()), None);
    assert_eq!(catalog.unsigned_peers().collect::<Vec<_>>(), [&newer]);
    assert_eq!(
        (catalog.peers_count(), catalog.signed_peers_count()),
        (2, 1)
    );
    assert_eq!(
        events.try_recv().unwrap(),
        Event::PeerDiscovered(inserted.clone())
    );
    assert_eq!(
        events.try_recv().unwrap(),
        Event::PeerUpdated(newer.clone())
    );

    // Even a full catalog sync does not share the unsigned entry.
    second
        .discovery()
        .sync_with(first.local().addr())
        .await
        .unwrap();
    assert!(first.discovery().catalog().get(&secret.public()).is_none());

    assert!(second.discovery().clear_unsigned());
    assert!(!second.discovery().clear_unsigned());
    assert_eq!(
        events.try_recv().unwrap(),
        Event::PeerDeparted(secret.public())
    );
    assert!(second.discovery().insert(newer.clone()));
    assert!(second.discovery().remove(secret.public()));
    assert!(!second.discovery().remove(secret.public()));
    let foreign = entry(fresh(), &secret);
    assert!(
        !second.discovery().insert(foreign),
        "the entry is from another network"
    );
    assert!(
        !second.discovery().insert(second.discovery().me()),
        "the entry is the local one"
    );
    assert!(
        !second.discovery().insert(first.discovery().me()),
        "a signed entry exists"
    );
    close([first, second]).await;
}

#[tokio::test]
async fn timed_fed_entries_are_signed_and_shared() {
    let id = fresh();
    let first = node(id).await;
    let second = node_with_peer(id, &first).await;
    until_met(first.discovery(), 1).await;

    let secret = SecretKey::generate();
    let old = entry(id, &secret).sign(&secret).unwrap();
    let new = old
        .clone()
        .into_unsigned()
        .add_tags("new")
        .sign(&secret)
        .unwrap();
    assert!(second.discovery().insert(&old));
    assert!(second.discovery().feed(new.clone()));
    assert!(!second.discovery().feed(new.clone()), "already known");
    assert!(!second.discovery().feed(old), "an older entry is ignored");
    assert_eq!(
        second.discovery().catalog().get_signed(&secret.public()),
        Some(&new)
    );
    assert_eq!(second.discovery().catalog().unsigned_peers().count(), 0);
    until(first.discovery(), seconds(10), "the fed entry", |catalog| {
        catalog.get_signed(&secret.public()) == Some(&new)
    })
    .await;
    let foreign = entry(fresh(), &secret).sign(&secret).unwrap();
    assert!(
        !second.discovery().feed(foreign),
        "the entry is from another network"
    );
    assert!(
        !second.discovery().feed(second.discovery().me()),
        "the entry is the local one"
    );
    close([first, second]).await;
}

#[tokio::test]
async fn timed_removed_live_peer_is_rediscovered() {
    let id = fresh();
    let first = node(id).await;
    let second = node_with_peer(id, &first).await;
    until_met(second.discovery(), 1).await;
    let mut events = second.discovery().events();
    assert!(second.discovery().remove(first.local().id()));
    assert_eq!(
        events.try_recv().unwrap(),
        Event::PeerDeparted(first.local().id())
    );
    assert_eq!(events.try_recv(), Err(TryRecvError::Empty));
    assert!(
        second
            .discovery()
            .catalog()
            .get(&first.local().id())
            .is_none()
    );
    assert!(
        !second.discovery().remove(second.local().id()),
        "the local peer stays"
    );
    first.discovery().add_tags("alive");
    until(second.discovery(), seconds(10), "rediscovery", |c| {
        c.peers_count() == 1
    })
    .await;
    close([first, second]).await;
}

#[tokio::test]
async fn an_unknown_peer_can_be_asked_for_its_entry() {
    let id = fresh();
    let nodes = [node(id).await, node(id).await];
    let peer = nodes[1].local().id();
    assert!(nodes[0].discovery().entry(&peer).is_none());
    let info = nodes[0].discovery().resolve(peer).await.unwrap();
    assert_eq!(*info.id(), peer);
    assert!(
        nodes[0]
            .discovery()
            .resolve(SecretKey::generate().public())
            .await
            .is_none()
    );
    assert_eq!(nodes[0].discovery().infos().len(), 1);
    close(nodes).await;
}

/// The catalog must be updated before the event is sent. Otherwise, code that subscribes and reads
/// the catalog between the two steps would miss the peer.
// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn subscribing_before_reading_the_catalog_misses_no_peer() {
    let id = fresh();
    let node = node(id).await;
    for _ in 0..200 {
        let secret = SecretKey::generate();
        let newcomer = entry(id, &secret);
        let (peer, discovery) = (secret.public(), node.discovery().clone());
        let looking = tokio::task::spawn_blocking(move || {
            // The last few event receivers that were created while the peer was not yet in the
            // catalog. Each of them must receive the peer's discovery event.
            let mut waiting = VecDeque::new();
            loop {
                let events = discovery.events();
                if discovery.catalog().get(&peer).is_some() {
                    return waiting;
                }
                if waiting.len() == 4 {
                    waiting.pop_front();
                }
                waiting.push_back(events);
            }
        });
        assert!(node.discovery().insert(newcomer.clone()));
        for mut events in looking.await.unwrap() {
            assert_eq!(
                events.try_recv(),
                Ok(Event::PeerDiscovered(newcomer.clone())),
                "the peer is in neither the catalog nor the events"
            );
        }
    }
    close([node]).await;
}

// Guarantees: D1
#[tokio::test]
async fn a_program_can_feed_its_own_entry_but_not_that_of_another_process() {
    let node = node(fresh()).await;
    let (discovery, key) = (node.discovery(), node.local().secret_key());
    let before = discovery.me();
    let _producer = node.streams().produce::<u32>();
    let streams = discovery.me().streams().clone();
    let tagged = before
        .clone()
        .into_unsigned()
        .add_tags("night")
        .sign(key)
        .unwrap();
    assert!(discovery.feed(tagged.clone()));
    let twin = entry(*node.network_id(), key)
        .add_tags("twin")
        .sign(key)
        .unwrap();
    for ignored in [before, tagged.clone(), twin] {
        assert!(!discovery.feed(ignored));
    }
    assert_eq!(
        (discovery.me().tags(), discovery.me().streams()),
        (tagged.tags(), &streams)
    );
}
