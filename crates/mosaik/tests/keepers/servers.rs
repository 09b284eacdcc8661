//! Servers keep the collections of stateless clients.

use {
    super::{Running, Site, problem},
    crate::support::{start_node, succeeds, until, within},
    core::{cmp::Reverse, time::Duration},
    mosaik::{
        CollectionConfig,
        collections::{self, BoundedPriorityQueue, Cell, Lock, Locks, Map, Once, Set},
        groups::ManageError,
        keepers::{Role, Server},
    },
};

// Guarantees: K2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_collection_outlives_its_clients_and_a_restart_of_the_server() {
    let site = Site::new().await;
    let mut tokens = [0; 2];
    for round in 0..2u64 {
        let server = Running::start(site.keeper("a", 1), Server::new()).await;
        let client = site.client().await;
        // The limits on voters remain part of the id, but have no effect.
        let config = CollectionConfig::default().with_voters(3, 3);
        let map = Map::<u64, u64>::writer_with_config(&client, "x", config);
        let set = Set::<u64>::writer(&client, "x");
        let vec = collections::Vec::<u64>::writer(&client, "x");
        let (cell, once) = (
            Cell::<u64>::writer(&client, "x"),
            Once::<u64>::writer(&client, "x"),
        );
        let queue = BoundedPriorityQueue::<Reverse<u64>, u64, u64, 2>::writer(&client, "x");
        let (lock, locks) = (Lock::new(&client, "x"), Locks::new(&client, "x"));
        for when in [
            map.when(),
            set.when(),
            vec.when(),
            cell.when(),
            once.when(),
            queue.when(),
        ] {
            within("online", when.online()).await;
        }
        assert_eq!([map.len(), set.len(), vec.len()], [round as usize; 3]);
        assert_eq!([cell.get(), once.get()], [round.checked_sub(1); 2]);
        succeeds("map", map.insert(round, round)).await;
        succeeds("set", set.insert(round)).await;
        succeeds("vec", vec.push_back(round)).await;
        succeeds("cell", cell.set(round)).await;
        succeeds("once", once.set(round)).await;
        for priority in (1..=3).filter(|_| round == 0) {
            succeeds("queue", queue.insert(Reverse(priority), priority, 0)).await;
        }
        let claim = succeeds("a job", queue.claim_next(Duration::from_mins(1))).await;
        succeeds("done", claim.done()).await;
        assert_eq!(queue.len() as u64, 1 - round);
        let guards = [
            succeeds("lock", lock.acquire()).await,
            succeeds("locks", locks.acquire("a")).await,
        ];
        for (guard, before) in guards.into_iter().zip(&mut tokens) {
            assert!(guard.token().number() > core::mem::replace(before, guard.token().number()));
            succeeds("release", guard.release()).await;
        }
        let keeper = server.node.local().id();
        for status in [map.status(), queue.status(), lock.status()] {
            assert!(status.voters().map(|voter| voter.peer).eq([keeper]));
        }
        until("no problem", || client.inspect().problems.is_empty()).await;
        client.close().await;
        // A program that embeds the server shares its replicas.
        let embedded = Set::<u64>::writer(&server.node, "x");
        assert!(embedded.contains(&round));
        assert_eq!(embedded.leave().await, Err(ManageError::Keeper));
        server.stop().await;
    }
}

// Guarantees: K1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_data_is_never_replaced_by_an_empty_collection() {
    let site = Site::new().await;
    let old = start_node(site.durable("old")).await;
    let map = Map::<u64, u64>::writer(&old, "orders");
    within("online", map.when().online()).await;
    succeeds("a write", map.insert(1, 2)).await;
    old.close().await;

    let client = site.client().await;
    let map = Map::<u64, u64>::writer(&client, "orders");
    assert!(problem(&client, "no keeper answers").await.is_error);
    let adopting = site.durable("a").with_role(Role::Adopting { of: 1 });
    let server = Running::start(adopting, Server::new()).await;
    problem(&client, "the keepers are adopting").await;

    // Taking the role registers the map, although the program has not opened it.
    let old = start_node(site.durable("old").with_role(Role::Client)).await;
    problem(&client, "exists, but has no leader").await;
    server.stop().await;
    let server = tokio::spawn(Running::start(site.keeper("a", 1), Server::new()));
    let other = Map::<u64, u64>::writer(&client, "other");
    within("the server founds new collections", other.when().online()).await;
    assert_eq!(map.status().lineage, None);

    let _stored = Map::<u64, u64>::writer(&old, "orders");
    let server = server.await.unwrap();
    let keeper = server.node.local().id();
    until("the vote moves", || {
        map.status().voters().map(|it| it.peer).eq([keeper])
    })
    .await;
    old.close().await;
    within("online", map.when().online()).await;
    assert_eq!(map.get(&1), Some(2));
}
