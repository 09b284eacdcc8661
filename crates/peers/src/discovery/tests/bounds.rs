//! Tests of discovery's resource limits.

use {
    super::{Node, close, fresh, long_timeout, node, node_with_peer, seconds, until, until_met},
    crate::{
        discovery::io::wire::Greeting,
        tickets::Ticket,
        transport::links::{Opened, Protocol},
    },
    mosaik_primitives::{Digest, Limits},
};

fn with_limits(change: impl FnOnce(&mut Limits)) -> Limits {
    let mut limits = Limits::DEFAULT;
    change(&mut limits);
    limits
}

#[tokio::test]
async fn timed_oversized_entry_is_not_published_and_the_last_one_stays() {
    let id = fresh();
    let limited = Node::builder(id)
        .with_limits(with_limits(|limits| limits.entry_bytes = 4 << 10))
        .start()
        .await;
    let other = node_with_peer(id, &limited).await;
    let peer = limited.id();
    until_met(other.discovery(), 1).await;

    limited.discovery().add_tags("small");
    until(
        other.discovery(),
        seconds(5),
        "the small entry",
        |catalog| {
            catalog
                .get(&peer)
                .is_some_and(|entry| entry.tags().len() == 1)
        },
    )
    .await;
    let large = Ticket::new(Digest::from("class"), vec![0; 8 << 10].into());
    limited.discovery().add_ticket(large.clone());
    assert_eq!(limited.discovery().me().tickets().len(), 1);
    limited.discovery().remove_ticket(large.id());
    limited.discovery().add_tags("still small");
    until(
        other.discovery(),
        seconds(5),
        "the entry once it fits again",
        |catalog| {
            catalog
                .get(&peer)
                .is_some_and(|entry| entry.tags().len() == 2)
        },
    )
    .await;
    close([limited, other]).await;
}

// Guarantees: D1
#[tokio::test]
async fn full_catalog_rejects_new_peers() {
    let id = fresh();
    let limited = Node::builder(id)
        .with_limits(with_limits(|limits| limits.catalog_entries = 3))
        .start()
        .await;
    let mut others = Vec::new();
    for _ in 0..4 {
        others.push(node_with_peer(id, &limited).await);
    }
    // Four peers have joined, but the limited node's catalog may hold only three entries.
    until(limited.discovery(), long_timeout(), "a full catalog", |c| {
        c.peers_count() >= 2
    })
    .await;
    assert!(limited.discovery().catalog().peers_count() <= 3);
    close(others.into_iter().chain([limited])).await;
}

/// Tries to use up the victim's 32 MiB receive budget by declaring long messages without
/// sending their bodies.
async fn promise(attacker: &Node, victim: &Node) -> Vec<Opened> {
    let longest = victim.discovery().state().max_message_bytes;
    let mut lengths = vec![longest; 25];
    lengths.push((32 << 20) - 26 * 1_024 - 25 * longest);
    let mut promised = Vec::new();
    for len in lengths {
        let greeting = Greeting::LongMessage { len: len as u32 };
        let links = attacker.discovery().links();
        let opened = links
            .open(
                victim.addr(),
                Protocol::Discovery,
                Digest::zero(),
                greeting.encode(),
            )
            .await;
        promised.push(opened.expect("the sub-stream opens"));
    }
    promised
}

/// Asserts that another peer's small and large messages are still accepted.
async fn assert_accepts_others(victim: &Node) {
    let other = node(*victim.network_id()).await;
    let large = Ticket::new(Digest::from("class"), vec![0; 100 << 10].into());
    other.discovery().add_ticket(large);
    let synced = other.discovery().sync_with(victim.addr()).await;
    assert!(synced.is_ok(), "{synced:?}");
    let peer = other.id();
    until(
        victim.discovery(),
        // This limit must stay under 10 s. After that, the attacker's messages time out, and the
        // test would pass even if they had blocked other peers.
        seconds(5),
        "the large entry",
        |catalog| {
            catalog
                .get(&peer)
                .is_some_and(|entry| entry.tickets().len() == 1)
        },
    )
    .await;
    close([other]).await;
}

// Guarantees: D1
#[tokio::test]
async fn timed_announced_but_unsent_messages_do_not_block_other_peers() {
    let id = fresh();
    let (victim, attacker) = (node(id).await, node(id).await);
    let promised = promise(&attacker, &victim).await;
    assert_accepts_others(&victim).await;
    drop(promised);
    close([victim, attacker]).await;
}

// Guarantees: D1
#[tokio::test]
async fn timed_unfinished_messages_do_not_block_other_peers() {
    let id = fresh();
    let (victim, attacker) = (node(id).await, node(id).await);
    let promised = promise(&attacker, &victim).await;
    let bytes = bytes::Bytes::from(vec![0; victim.discovery().state().max_message_bytes - 1]);
    let writing = promised.into_iter().map(|mut opened| {
        let bytes = bytes.clone();
        tokio::spawn(async move {
            // The write fails if the victim rejects the message.
            let _ = opened.send.write_chunk(bytes).await;
            core::future::pending::<()>().await;
            drop(opened);
        })
    });
    let writing: Vec<_> = writing.collect();
    assert_accepts_others(&victim).await;
    for task in writing {
        task.abort();
    }
    close([victim, attacker]).await;
}
