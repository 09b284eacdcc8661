//! Tests entries with a time to live (TTL).

use {
    super::{
        alone, among,
        support::{network_id, node, nodes, on_disk, succeeds, until, within},
    },
    futures::StreamExt,
    mosaik::collections::{Change, Map, Set, Update},
    std::time::Duration,
    testkit::TempDir,
};

// Guarantees: G7
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_expire_without_writes_and_watchers_are_notified() {
    const SHORT: Duration = Duration::from_millis(800);
    let nodes = nodes(network_id(), 3).await;
    let sessions: Vec<_> = nodes
        .iter()
        .map(|node| Map::<u8, char>::writer_with_config(node, "sessions", among(3)))
        .collect();
    for map in &sessions {
        within("online", map.when().online()).await;
    }
    let mut changes = sessions[2].changes();
    let nothing = within("the content", changes.next()).await;
    assert!(matches!(nothing, Some(Update::Content { entries, .. }) if entries.is_empty()));
    let begun = std::time::Instant::now();
    let writes = [
        sessions[0].insert_with_ttl(1, 'a', SHORT),
        sessions[1].insert_with_ttl(2, 'b', SHORT * 1_000),
        sessions[2].insert_with_ttl(3, 'c', SHORT * 1_000),
    ];
    for written in within("writes", futures::future::join_all(writes)).await {
        written.expect("it is written");
    }
    // Overwriting an entry with a plain insert clears its TTL.
    let stays = succeeds("a write", sessions[0].insert(3, 'd')).await;
    within("the version", sessions[2].when().reaches(stays)).await;
    assert!(sessions[2].ttl(&2) > Some(SHORT) && sessions[2].ttl(&3).is_none());
    until("it is gone everywhere", || {
        sessions.iter().all(|map| !map.contains_key(&1))
    })
    .await;
    assert!(begun.elapsed() >= SHORT / 2, "it had most of its time");
    assert!(sessions.iter().all(|map| map.len() == 2));
    let told = within("the watcher is told", async {
        loop {
            match changes.next().await.expect("the network is open") {
                Update::Changed { changes, .. } => {
                    if let [Change::Expired(_), ..] = changes[..] {
                        return changes;
                    }
                }
                other => panic!("it has seen the content: {other:?}"),
            }
        }
    });
    assert_eq!(told.await, [Change::Expired((1, 'a'))]);
}

// Guarantees: G7
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_value_renewed_in_time_stays_reserved() {
    const TTL: Duration = Duration::from_millis(1_500);
    let node = node(network_id()).await;
    let seats = Set::<u32>::writer_with_config(&node, "seats", alone());
    within("online", seats.when().online()).await;
    let reserve = || seats.insert_with_ttl(17, TTL);
    let reserved = within("a write", reserve()).await.expect("it is written");
    assert!(reserved.applied());
    for _ in 0..7 {
        tokio::time::sleep(TTL / 5).await;
        let renewed = within("a write", seats.set_ttl(&17, Some(TTL))).await;
        let again = within("a write", reserve()).await.expect("it is written");
        if renewed.expect("it is written").applied() {
            assert!(!again.applied(), "it is taken");
        } else {
            // On a slow machine, the reservation can expire before it is renewed.
            assert!(again.applied());
        }
    }
    until("it is free", || !seats.contains(&17)).await;
    assert!(
        within("a write", reserve())
            .await
            .expect("it is written")
            .applied()
    );
}

// Guarantees: G7
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn downtime_does_not_count_towards_a_ttl() {
    const TTL: Duration = Duration::from_secs(2);
    let (network, directory) = (network_id(), TempDir::new("data"));
    let open = async || {
        let node = on_disk(network, directory.path(), None).await;
        let map = Map::<u8, char>::writer_with_config(&node, "map", alone());
        within("online", map.when().online()).await;
        (node, map)
    };
    let (node, map) = open().await;
    let written = within("a write", map.insert_with_ttl(1, 'a', TTL)).await;
    written.expect("it is written");
    drop(map);
    within("closed", node.close()).await;
    tokio::time::sleep(TTL).await;
    let (_node, map) = open().await;
    assert_eq!(map.get(&1), Some('a'), "nobody could renew it");
    until("it ends", || map.is_empty()).await;
}

// Guarantees: G7
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_short_ttl_expires_before_an_earlier_long_one() {
    let node = node(network_id()).await;
    let map = Map::<u8, char>::writer_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    for (key, ttl) in [
        (1, Duration::from_hours(1)),
        (2, Duration::from_millis(300)),
    ] {
        let written = within("a write", map.insert_with_ttl(key, 'a', ttl)).await;
        written.expect("it is written");
        // Give the expiry timer time to be set for this entry, so the next entry, which expires
        // sooner, has to move the timer forward.
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    until("the second is gone", || map.len() == 1).await;
    assert!(map.ttl(&1) > Some(Duration::from_mins(55)));
}

// Guarantees: G7
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn time_counts_under_leaders_that_change_long_before_a_deadline() {
    const TTL: Duration = Duration::from_hours(168);
    let (network, directory) = (network_id(), TempDir::new("data"));
    let begun = std::time::Instant::now();
    for round in 0..3 {
        let node = on_disk(network, directory.path(), None).await;
        let map = Map::<u8, char>::writer_with_config(&node, "map", alone());
        within("online", map.when().online()).await;
        if round == 0 {
            succeeds("a write", map.insert_with_ttl(1, 'a', TTL)).await;
        }
        let counted = || TTL.saturating_sub(map.ttl(&1).expect("it has not expired"));
        let wanted = Duration::from_millis(300) * round;
        until("the time has counted", || counted() >= wanted).await;
        assert!(counted() <= begun.elapsed(), "and no more than has passed");
        drop(map);
        within("closed", node.close()).await;
    }
}
