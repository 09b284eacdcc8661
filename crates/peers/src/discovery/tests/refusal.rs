//! Messages from hostile or broken peers must have no effect.

use {
    super::{
        Node, close, fresh, known, long_timeout, node, node_with_peer, seconds, until, until_met,
    },
    crate::{
        discovery::{Config, PeerEntry, SignedPeerEntry, authority::node_key},
        peer::version::unix_micros,
        transport::links::Protocol,
    },
    bytes::Bytes,
    iroh::{EndpointAddr, SecretKey},
    mosaik_primitives::{Digest, codec::Versioned, time::UnixMillis},
    mosaik_protocol::catalog::{self, Carried, Gossip, Input, Item, Message, Range, RangeContent},
};

/// Delivers `messages` to `node` as if `from` had sent them, and waits until they are handled.
async fn send_all(node: &Node, from: &Node, messages: Vec<Message>) {
    let secret = SecretKey::generate();
    let address = EndpointAddr::new(secret.public());
    let marker = PeerEntry::starting_now(*node.network_id(), address)
        .sign(&secret)
        .unwrap();
    let state = &node.discovery().state();
    let from = node_key(&from.id());
    let last = entries([marker.encode()]);
    for message in messages.into_iter().chain([last]) {
        let bytes = message.to_versioned().unwrap();
        state.handle(Input::Message { from, bytes });
    }
    until(
        node.discovery(),
        long_timeout(),
        "the valid entry",
        |catalog| catalog.get(&secret.public()).is_some(),
    )
    .await;
}

fn entries(entries: impl IntoIterator<Item = Bytes>) -> Message {
    let carry = |entry| Carried {
        entry,
        latest: None,
    };
    Message::Entries(entries.into_iter().map(carry).collect())
}

fn entry_of(node: &Node, secret: &SecretKey) -> PeerEntry {
    PeerEntry::starting_now(*node.network_id(), EndpointAddr::new(secret.public()))
}

/// Signs the entry with the wrong key.
fn forged(entry: &PeerEntry) -> Bytes {
    let signature = SecretKey::generate().sign(b"anything");
    mosaik_primitives::codec::try_serialize(&(entry, signature)).unwrap()
}

// Guarantees: D1
#[tokio::test]
async fn forged_and_invalid_entries_are_rejected() {
    let id = fresh();
    let victim = node(id).await;
    let attacker = node_with_peer(id, &victim).await;
    until_met(victim.discovery(), 1).await;

    let secret = SecretKey::generate();
    let sign = |entry: PeerEntry| entry.sign(&secret).unwrap().encode();
    let missigned = forged(&entry_of(&victim, &secret));
    let other_network = PeerEntry::starting_now(fresh(), EndpointAddr::new(secret.public()));
    let ahead_us = unix_micros() + 120_000_000;
    let future = entry_of(&victim, &secret).dated(ahead_us);
    let past = entry_of(&victim, &secret).dated(unix_micros() - 400_000_000);
    let messages = vec![
        entries([missigned.clone()]),
        Message::Direct(Gossip::Entry(missigned)),
        entries([sign(other_network)]),
        entries([sign(future)]),
        entries([sign(past)]),
        entries([Bytes::from_static(b"not an entry"), Bytes::new()]),
    ];
    send_all(&victim, &attacker, messages).await;
    assert!(victim.discovery().catalog().get(&secret.public()).is_none());
    assert!(known(victim.discovery()).contains(&attacker.id()));
    close([victim, attacker]).await;
}

// Guarantees: D1
#[tokio::test]
async fn timed_forged_version_does_not_freeze_the_local_entry() {
    let id = fresh();
    let victim = node(id).await;
    let attacker = node_with_peer(id, &victim).await;
    let peer = victim.id();
    until_met(attacker.discovery(), 1).await;

    let last = catalog::Version {
        start: u64::MAX,
        seq: u64::MAX,
    };
    let lie = Item {
        peer: node_key(&peer),
        version: last,
        digest: Digest::from("anything"),
        issued: UnixMillis(unix_micros() / 1_000),
    };
    let compare = Message::Compare {
        session: 1,
        opener: true,
        ranges: vec![Range {
            end: None,
            content: RangeContent::Items(vec![lie]),
        }],
        ages: None,
    };
    send_all(&victim, &attacker, vec![compare, Message::Offer(vec![lie])]).await;
    victim.discovery().add_tags("after the lie");
    assert_eq!(victim.discovery().me().tags().len(), 1);
    until(attacker.discovery(), seconds(10), "the tag", |c| {
        c.get(&peer).is_some_and(|entry| entry.tags().len() == 1)
    })
    .await;
    close([victim, attacker]).await;
}

/// A node restarts after its clock was set back, so its previous entry is dated 20 s in the
/// future. The node's new entry must replace that one without waiting for the 20 s to pass.
// Guarantees: D1
#[tokio::test]
async fn timed_node_supersedes_its_entry_from_before_a_clock_rollback() {
    let id = fresh();
    let secret = SecretKey::generate();
    let other = node(id).await;
    let before = entry_of(&other, &secret)
        .dated(unix_micros() + 20_000_000)
        .sign(&secret)
        .unwrap();
    assert!(other.discovery().feed(before.clone()));
    let again = Node::builder(id)
        .with_secret_key(secret.clone())
        .with_discovery(Config::builder().with_bootstrap(other.addr()))
        .start()
        .await;
    until(other.discovery(), seconds(10), "the newer entry", |c| {
        c.get(&secret.public())
            .is_some_and(|entry| entry.update_version() > before.update_version())
    })
    .await;
    close([other, again]).await;
}

// Guarantees: D1
#[tokio::test]
async fn replays_do_not_regress() {
    let id = fresh();
    let victim = node(id).await;
    let attacker = node_with_peer(id, &victim).await;
    until_met(victim.discovery(), 1).await;
    let old = attacker.discovery().me();
    attacker.discovery().add_tags("new");
    let new: SignedPeerEntry = attacker.discovery().me();
    let peer = attacker.id();
    until(victim.discovery(), long_timeout(), "the new", |c| {
        c.get_signed(&peer) == Some(&new)
    })
    .await;
    send_all(
        &victim,
        &attacker,
        vec![
            entries([old.encode()]),
            Message::Direct(Gossip::Entry(old.encode())),
        ],
    )
    .await;
    assert_eq!(victim.discovery().catalog().get_signed(&peer), Some(&new));

    // A replayed entry does not bring back a peer that has left.
    attacker.close().await;
    until(victim.discovery(), long_timeout(), "gone", |c| {
        c.get(&peer).is_none()
    })
    .await;
    let stranger = node(id).await;
    send_all(
        &victim,
        &stranger,
        vec![entries([old.encode(), new.encode()])],
    )
    .await;
    assert!(victim.discovery().catalog().get(&peer).is_none());
    close([victim, stranger]).await;
}

#[tokio::test]
async fn malformed_messages_do_not_disrupt_discovery() {
    let id = fresh();
    let victim = node(id).await;
    let attacker = node(id).await;
    let links = attacker.discovery().links();
    let greetings: [&[u8]; 6] = [
        &[],
        &[9],
        &[0],
        &[0, 1, 2, 3],
        &[1, 0xff, 0xff, 0xff, 0xff],
        &[2, 2],
    ];
    for greeting in greetings {
        let greeting = Bytes::from_static(Box::leak(greeting.to_vec().into_boxed_slice()));
        let opened = links
            .open(victim.addr(), Protocol::Discovery, Digest::zero(), greeting)
            .await;
        // The victim may refuse the request or ignore it. The link must stay usable either way.
        drop(opened);
    }
    let third = node_with_peer(id, &victim).await;
    until_met(victim.discovery(), 1).await;
    assert!(attacker.discovery().sync_with(victim.addr()).await.is_ok());
    close([victim, attacker, third]).await;
}

/// Other peers must get through before the silent peer's handshake times out (10 s).
#[tokio::test]
async fn timed_silent_peer_does_not_block_other_peers() {
    let id = fresh();
    let victim = node(id).await;
    let silent = iroh::Endpoint::builder(iroh::endpoint::presets::Minimal)
        .clear_ip_transports()
        .bind_addr("127.0.0.1:0")
        .unwrap()
        .bind()
        .await
        .unwrap();
    let mosaik = silent
        .connect(victim.addr(), crate::transport::ALPN)
        .await
        .unwrap();
    let gossip = silent
        .connect(victim.addr(), iroh_gossip::ALPN)
        .await
        .unwrap();
    // Start a message and never finish it.
    let (mut send, _recv) = mosaik.open_bi().await.unwrap();
    // The first byte is the directive for two inline bytes.
    send.write_all(&[2 << 3, 0, 0]).await.unwrap();

    let started = tokio::time::Instant::now();
    let others = [
        node_with_peer(id, &victim).await,
        node_with_peer(id, &victim).await,
    ];
    for node in others.iter().chain([&victim]) {
        until(node.discovery(), seconds(5), "met", |c| {
            c.peers_count() == 2
        })
        .await;
    }
    assert!(started.elapsed() < seconds(10.0));
    drop((mosaik, gossip));
    silent.close().await;
    close(others.into_iter().chain([victim])).await;
}
