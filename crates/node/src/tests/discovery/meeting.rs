//! Nodes discover each other and propagate changes to their entries.

use {
    super::{
        close, fresh, known, long_timeout, node, node_with_peer, seconds, start, until,
        until_complete, until_met,
    },
    crate::{Network, Preset},
    bytes::Bytes,
    iroh::{EndpointAddr, SecretKey},
    mosaik_peers::{
        discovery::{AnnounceEvent, Catalog, Config, Event, PeerEntry},
        primitives::Tag,
        tickets::Ticket,
        util::PeerId,
    },
    mosaik_primitives::Digest,
    std::time::Duration,
};

// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_given_one_peer_discover_each_other() {
    let id = fresh();
    let mut nodes = vec![node(id).await];
    for _ in 0..4 {
        nodes.push(node_with_peer(id, &nodes[0]).await);
    }
    until_complete(&nodes, long_timeout()).await;
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_late_bootstrap_peer_is_found() {
    let id = fresh();
    let secret = SecretKey::generate();
    let socket = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    let peer = EndpointAddr::new(secret.public()).with_ip_addr(address);
    let config = || Config::builder().with_bootstrap(peer.clone());
    let mut nodes = vec![start(id, config()).await, start(id, config()).await];
    drop(socket);
    let late = Network::builder(id)
        .with_preset(Preset::Isolated)
        .with_secret_key(secret)
        .with_addresses([address])
        .build()
        .await
        .unwrap();
    nodes.push(late);
    until_complete(&nodes, seconds(30)).await;
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_changes_of_tags_and_tickets_reach_everyone() {
    let id = fresh();
    let first = node(id).await;
    let second = node_with_peer(id, &first).await;
    let third = node_with_peer(id, &first).await;
    let nodes = [first, second, third];
    until_complete(&nodes, long_timeout()).await;

    let me = nodes[1].local().id();
    let ticket = Ticket::new(Digest::from("class"), Bytes::from_static(b"data"));
    nodes[1].discovery().add_tags(["red", "blue"]);
    nodes[1].discovery().add_ticket(ticket.clone());
    assert!(nodes[1].discovery().me().tags().contains(&Tag::from("red")));
    for node in &nodes {
        until(node.discovery(), seconds(5), "tags and ticket", |catalog| {
            catalog.get(&me).is_some_and(|entry| {
                entry.tags().len() == 2 && entry.tickets().contains_key(&ticket.id())
            })
        })
        .await;
    }
    let other = Ticket::new(Digest::from("class"), Bytes::from_static(b"other"));
    nodes[1].discovery().remove_tags("red");
    nodes[1].discovery().replace_ticket(other.clone());
    for node in &nodes {
        until(node.discovery(), seconds(5), "the changes", |catalog| {
            catalog.get(&me).is_some_and(|entry| {
                entry.tags().len() == 1 && entry.tickets().values().collect::<Vec<_>>() == [&other]
            })
        })
        .await;
    }
    close(nodes).await;
}

// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_large_entry_reaches_all_peers_intact() {
    let id = fresh();
    let first = node(id).await;
    let second = node_with_peer(id, &first).await;
    let third = node_with_peer(id, &first).await;
    let nodes = [first, second, third];
    until_complete(&nodes, long_timeout()).await;

    let large = &nodes[2];
    for n in 0..2_000_u32 {
        large.discovery().add_stream(Digest::from_u32(n));
    }
    for n in 0..16 {
        large
            .discovery()
            .add_ticket(Ticket::new(Digest::from("c"), vec![n; 4 << 10].into()));
    }
    let wanted = large.discovery().me();
    for node in &nodes {
        until(
            node.discovery(),
            seconds(10),
            "the whole entry",
            |catalog| catalog.get_signed(&large.local().id()) == Some(&wanted),
        )
        .await;
    }
    let fourth = node_with_peer(id, &nodes[0]).await;
    until(
        fourth.discovery(),
        seconds(10),
        "the whole entry, later",
        |catalog| catalog.get_signed(&large.local().id()) == Some(&wanted),
    )
    .await;
    close(nodes.into_iter().chain([fourth])).await;
}

// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_a_departure_is_announced() {
    let id = fresh();
    let first = node(id).await;
    let second = node_with_peer(id, &first).await;
    let third = node_with_peer(id, &first).await;
    let nodes = [first, second];
    let leaver = third.local().id();
    let mut events = nodes[1].discovery().events();
    let mut announcements = nodes[1].discovery().announcements();
    until_met(nodes[0].discovery(), 2).await;
    until_met(nodes[1].discovery(), 2).await;

    let started = tokio::time::Instant::now();
    third.close().await;
    for node in &nodes {
        // Failure detection takes over a second, so only the leave message can remove the peer.
        until(node.discovery(), seconds(1.0), "the departure", |catalog| {
            catalog.get(&leaver).is_none()
        })
        .await;
    }
    assert!(started.elapsed() < seconds(1.5));
    let departed = async {
        while events.recv().await.unwrap() != Event::PeerDeparted(leaver) {}
        loop {
            if let AnnounceEvent::PeerDeparted(peer, _) = announcements.recv().await.unwrap() {
                return peer;
            }
        }
    };
    assert_eq!(
        tokio::time::timeout(seconds(1.0), departed).await.unwrap(),
        leaver
    );
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dialled_peers_become_known() {
    let id = fresh();
    let nodes = [node(id).await, node(id).await, node(id).await];
    assert_eq!(nodes[0].discovery().catalog().peers_count(), 0);
    // Within one process, a peer id is enough to dial.
    nodes[0].discovery().dial([nodes[1].local().id()]).await;
    nodes[1].discovery().dial(nodes[2].local().addr()).await;
    until_complete(&nodes, long_timeout()).await;
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_sync_the_peers_catalog_is_merged() {
    let id = fresh();
    let hub = node(id).await;
    let others = [
        node_with_peer(id, &hub).await,
        node_with_peer(id, &hub).await,
    ];
    until(hub.discovery(), long_timeout(), "the others", |c| {
        c.peers_count() == 2
    })
    .await;

    let newcomer = node(id).await;
    let sync = newcomer.discovery().sync_with(hub.local().addr());
    tokio::time::timeout(long_timeout(), sync)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(known(newcomer.discovery()).len(), 3);

    let nobody =
        EndpointAddr::new(SecretKey::generate().public()).with_ip_addr(([127, 0, 0, 1], 9).into());
    let foreign = node(fresh()).await;
    for unreachable in [nobody, foreign.local().addr(), newcomer.local().addr()] {
        let sync = newcomer.discovery().sync_with(unreachable);
        assert!(
            tokio::time::timeout(long_timeout(), sync)
                .await
                .unwrap()
                .is_err()
        );
    }
    close(others.into_iter().chain([hub, newcomer, foreign])).await;
}

/// A node that ends its first sync with few entries takes the network for small, and joins the
/// gossip overlay immediately. Many such nodes together cause thousands of handshakes.
#[tokio::test]
async fn a_sync_does_not_end_before_its_entries_have_arrived() {
    const ENTRIES: usize = 60;
    let id = fresh();
    let (hub, newcomer) = (node(id).await, node(id).await);
    let ticket = Ticket::new(Digest::from("padding"), vec![0; 4 << 10].into());
    for _ in 0..ENTRIES {
        let secret = SecretKey::generate();
        let entry = PeerEntry::starting_now(id, EndpointAddr::new(secret.public()));
        let entry = entry.add_ticket(ticket.clone()).sign(&secret).unwrap();
        assert!(hub.discovery().feed(entry));
    }
    let mut events = newcomer.discovery().events();
    let sync = newcomer.discovery().sync_with(hub.local().addr());
    sync.await.unwrap();
    // Count events, because the peers do not exist and may already have been removed again.
    let events = std::iter::from_fn(|| events.try_recv().ok());
    let discovered = events.filter(|event| matches!(event, Event::PeerDiscovered(_)));
    assert_eq!(discovered.count(), ENTRIES + 1);
    close([hub, newcomer]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn networks_do_not_mix() {
    let first = node(fresh()).await;
    let second = node_with_peer(fresh(), &first).await;
    let third = node_with_peer(*second.network_id(), &second).await;
    for node in [&second, &third] {
        until(node.discovery(), long_timeout(), "its own network", |c| {
            c.peers_count() == 1
        })
        .await;
    }
    assert_eq!(known(third.discovery()), [second.local().id()].into());
    assert_eq!(known(second.discovery()), [third.local().id()].into());
    assert_eq!(known(first.discovery()), [].into());
    close([first, second, third]).await;
}

// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_a_silent_peer_comes_back_with_its_next_announcement() {
    let id = fresh();
    // Entries are purged after 1.5 s but announced only every 4 s, so the listener forgets the
    // announcing node between two announcements.
    let impatient = Config::builder().with_purge_after(Duration::from_millis(1_500));
    let quiet = impatient
        .clone()
        .with_announce_interval(Duration::from_secs(4))
        .with_announce_jitter(0.0);
    let speaker = start(id, quiet).await;
    let listener = start(id, impatient).await;
    // Subscribe before dialing, to catch the first event.
    let mut events = listener.discovery().events();
    let peer = speaker.local().id();
    listener.discovery().dial(speaker.local().addr()).await;
    let sequence = async {
        let mut sequence = Vec::new();
        while sequence.len() < 3 {
            match events.recv().await.unwrap() {
                Event::PeerDiscovered(entry) if *entry.id() == peer => sequence.push("discovered"),
                Event::PeerDeparted(departed) if departed == peer => sequence.push("departed"),
                _ => {}
            }
        }
        sequence
    };
    let sequence = tokio::time::timeout(seconds(30), sequence).await.unwrap();
    assert_eq!(sequence, ["discovered", "departed", "discovered"]);
    close([speaker, listener]).await;
}

/// The first round-trip time measurement must not wait for `rtt_probe_interval` (30 s).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_round_trips_are_measured() {
    let id = fresh();
    let first = node(id).await;
    let second = node_with_peer(id, &first).await;
    let peer: PeerId = first.local().id();
    until_met(second.discovery(), 1).await;
    let measured = async {
        while second.discovery().entry(&peer).unwrap().rtt().is_none() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(seconds(5), measured).await.unwrap();
    let info = second.discovery().entry(&peer).unwrap();
    assert!(info.rtt_below(Duration::from_secs(1)) && second.discovery().is_eligible(&info));
    close([first, second]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_concurrently_started_nodes_converge_from_one_bootstrap_peer() {
    let id = fresh();
    let count = 25;
    let mut nodes = vec![node(id).await];
    let rest = (1..count).map(|_| node_with_peer(id, &nodes[0]));
    let rest = futures::future::join_all(rest).await;
    nodes.extend(rest);
    let started = tokio::time::Instant::now();
    until_complete(&nodes, seconds(30)).await;
    println!("complete {:?} after the last start", started.elapsed());
    close(nodes).await;
}

// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_duplicate_nodes_are_both_notified_and_peers_keep_the_first() {
    let id = fresh();
    let hub = node(id).await;
    let key = SecretKey::generate();
    let duplicate = || async {
        let config = Config::builder().with_bootstrap(hub.local().addr());
        let builder = Network::builder(id).with_preset(Preset::Isolated);
        let builder = builder.with_secret_key(key.clone()).with_discovery(config);
        builder.build().await.unwrap()
    };
    let first = duplicate().await;
    let known = |catalog: &Catalog| {
        let entry = catalog.get_signed(&key.public());
        entry.map(|entry| entry.address().clone())
    };
    until(hub.discovery(), seconds(10), "the first", |c| {
        known(c).is_some()
    })
    .await;
    let second = duplicate().await;
    for (node, other) in [(&first, &second), (&second, &first)] {
        let mut shared = node.discovery().shared_key();
        let reported = shared.wait_for(Option::is_some);
        let reported = tokio::time::timeout(seconds(30), reported).await;
        let reported = reported.expect("a notification").unwrap().clone().unwrap();
        assert_eq!(reported.address, other.local().addr());
        assert_eq!(node.inspect().problems[0].kind, "duplicate identity");
        assert_eq!(reported.was_first, reported.address == first.local().addr());
    }
    let address = first.local().addr();
    until(hub.discovery(), seconds(10), "the older node", |catalog| {
        known(catalog).as_ref() == Some(&address)
    })
    .await;
    close([hub, first, second]).await;
}

// Guarantees: D1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn timed_restarted_beacon_is_found_by_existing_and_new_nodes() {
    let id = fresh();
    let key = SecretKey::generate();
    let beacon = || async {
        let builder = Network::builder(id).with_preset(Preset::Isolated);
        builder.with_secret_key(key.clone()).build().await.unwrap()
    };
    let first = beacon().await;
    let configured = first.local().addr();
    let join = || start(id, Config::builder().with_bootstrap(configured.clone()));
    let there = join().await;
    until(there.discovery(), long_timeout(), "the beacon", |c| {
        c.peers_count() == 1
    })
    .await;
    first.close().await;
    until(there.discovery(), seconds(10), "departure", |c| {
        c.peers_count() == 0
    })
    .await;

    let again = beacon().await;
    assert_eq!(again.local().addr(), configured, "the address is unchanged");
    let nodes = [again, there, join().await];
    until_complete(&nodes, seconds(30)).await;
    close(nodes).await;
}
