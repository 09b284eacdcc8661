//! Migrations, and the errors for data that a change has left behind.

use {
    super::{Running, Site, problem},
    crate::support::{groups::quick, start_node, succeeds, until, within},
    core::{
        sync::atomic::{AtomicU64, Ordering::SeqCst},
        time::Duration,
    },
    mosaik::{
        CollectionConfig,
        collections::{
            self, Cell, Error, Lock, Locks, Map, Migratable, Once, PriorityQueue, Set, Update, When,
        },
        futures::StreamExt,
        keepers::Server,
    },
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

const HOUR: Duration = Duration::from_hours(1);

type Old = Map<u64, u32>;
type New = Map<u64, u64>;

fn base() -> CollectionConfig {
    CollectionConfig::default().with_consensus(quick())
}

fn unchanged<C: Migratable>() -> CollectionConfig {
    base().with_version(2).migrating_from::<C, C>(base(), Ok)
}

fn widening(
    convert: impl Fn(u64) -> Result<u64, &'static str> + Send + Sync + 'static,
) -> CollectionConfig {
    base().migrating_from::<Old, New>(base(), move |(key, value)| {
        Ok((convert(key)?, value.into()))
    })
}

async fn fails(when: &When, text: &str) {
    let error = within(text, when.unusable()).await;
    assert!(error.to_string().contains(text), "{error}");
}

// Guarantees: K4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_moves_with_its_order_expiry_attempts_and_tokens() {
    type Jobs = PriorityQueue<u8, u8, u8>;
    type List = collections::Vec<u8>;
    let site = Site::new().await;
    let (server, old) = (
        Running::start(site.keeper("a", 1), Server::new()).await,
        site.client().await,
    );
    let (set, list, jobs) = (
        Set::<u8>::writer_with_config(&old, "x", base()),
        List::writer_with_config(&old, "x", base()),
        Jobs::writer_with_config(&old, "x", base()),
    );
    let (cell, once) = (
        Cell::<u8>::writer_with_config(&old, "x", base()),
        Once::<u8>::writer_with_config(&old, "x", base()),
    );
    let lease = Duration::from_secs(3);
    let (lock, locks) = (
        Lock::new_with_config(&old, "x", base()).with_lease(lease),
        Locks::new_with_config(&old, "x", base()).with_lease(lease),
    );
    for when in [
        set.when(),
        list.when(),
        jobs.when(),
        cell.when(),
        once.when(),
    ] {
        within("online", when.online()).await;
    }
    let stale = succeeds("lock", lock.acquire()).await.token();
    let held = [
        succeeds("lock", lock.acquire()).await,
        succeeds("locks", locks.acquire("a")).await,
    ];
    set.insert_with_ttl(1, HOUR).await.unwrap();
    list.extend([3, 1, 2]).await.unwrap();
    cell.fenced(held[0].token()).set(1).await.unwrap();
    once.set(1).await.unwrap();
    jobs.extend([5, 4, 3, 2, 1].map(|key| (0, key, 0)))
        .await
        .unwrap();
    let dead = jobs.claim_next(HOUR).await.unwrap();
    let dead_token = dead.token();
    dead.reject().await.unwrap();
    jobs.claim_next(HOUR)
        .await
        .unwrap()
        .retry_after(HOUR)
        .await
        .unwrap();
    let running = jobs.claim_next(HOUR).await.unwrap();

    let new = site.client().await;
    let set = Set::<u8>::writer_with_config(&new, "x", unchanged::<Set<u8>>());
    let list = List::writer_with_config(&new, "x", unchanged::<List>());
    let once = Once::<u8>::writer_with_config(&new, "x", unchanged::<Once<u8>>());
    let cell = Cell::<u8>::client_with_config(&new, "x", unchanged::<Cell<u8>>());
    let jobs = Jobs::client_with_config(&new, "x", unchanged::<Jobs>());
    let (lock, locks) = (
        Lock::new_with_config(&new, "x", unchanged::<Lock>()),
        Locks::new_with_config(&new, "x", unchanged::<Locks>()),
    );
    let next = tokio::join!(
        succeeds("lock", lock.acquire()),
        succeeds("locks", locks.acquire("a"))
    );
    for (before, after) in held.iter().zip([next.0, next.1]) {
        assert!(!before.is_held() && after.token() > before.token());
    }
    for when in [set.when(), list.when(), once.when()] {
        within("online", when.online()).await;
    }
    assert!(set.ttl(&1).unwrap() > HOUR / 2 && list.iter().eq([3, 1, 2]));
    assert!(matches!(
        cell.fenced(stale).set(2).await,
        Err(Error::Fenced(()))
    ));
    assert_eq!([cell.get().await.unwrap(), once.get()], [Some(1); 2]);
    assert_eq!(*jobs.claim_next(HOUR).await.unwrap().key(), 2);
    assert_eq!(
        [
            jobs.attempts(&4).await.unwrap(),
            jobs.attempts(&3).await.unwrap()
        ],
        [Some(1), Some(0)]
    );
    assert!(jobs.requeue(&5).await.unwrap().applied());
    assert!(jobs.claim_next(HOUR).await.unwrap().token() > dead_token);
    assert!(matches!(running.done().await, Err(Error::Migrated(..))));
    assert!(problem(&old, "sealed by a migration").await.is_error);
    old.close().await;
    until("health", || {
        server.node.inspect().is_healthy() && new.inspect().is_healthy()
    })
    .await;
    for node in [&server.node, &new] {
        let problems = node.inspect().problems;
        assert!(
            problems.iter().all(|it| it.kind != "type mismatch"),
            "{problems:?}"
        );
    }
}

// Guarantees: K4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_migration_changes_nothing_and_two_migrators_lose_no_concurrent_write() {
    let site = Site::new().await;
    let (_server, client) = (
        Running::start(site.keeper("a", 1), Server::new()).await,
        site.client().await,
    );
    let old = Old::writer_with_config(&client, "x", base());
    within("online", old.when().online()).await;
    old.extend([(1, 0), (2, 0)]).await.unwrap();
    let (node, calls) = (site.client().await, AtomicU64::new(0));
    for (config, text) in [
        (
            widening(|_| Err("no")),
            "cannot convert the entry with key 1: no",
        ),
        (
            widening(|_| panic!("planted")),
            "panicked on the entry with key 1",
        ),
        (
            widening(|_| Ok(0)),
            "the same key to the entry with key 1 and",
        ),
        // This one passes the dry run.
        (
            widening(move |key| {
                (calls.fetch_add(1, SeqCst) < 2)
                    .then_some(key)
                    .ok_or("late")
            }),
            "late",
        ),
        (
            base().migrating_from::<Old, Old>(base(), Ok),
            "not the handle's type",
        ),
    ] {
        let new = New::writer_with_config(&node, "x", config);
        fails(new.when(), text).await;
        assert!(matches!(
            new.insert(3, 3).await,
            Err(Error::MigrationFailed(..))
        ));
        assert!(problem(&node, "predecessor's content").await.is_error);
        assert!(old.add(2, 1).await.unwrap().applied() && new.is_empty());
    }
    let (other, mut changes, mut added) = (site.client().await, old.changes(), 0);
    let both = [&node, &other].map(|node| New::writer_with_config(node, "x", widening(Ok)));
    let refusal = within("the seal", async {
        loop {
            match old.add(1, 1).await {
                Ok(_) => added += 1,
                Err(error) => break error,
            }
        }
    })
    .await;
    assert!(matches!(refusal, Error::Migrated(_, to) if to == *both[0].group_id()));
    within("the watcher", async {
        while !matches!(changes.next().await, Some(Update::Migrated { .. })) {}
    })
    .await;
    assert!(matches!(old.get_strong(&1).await, Err(Error::Migrated(..))));
    for new in both {
        within("online", new.when().online()).await;
        assert_eq!([new.get(&1), new.get(&2)], [Some(added), Some(5)]);
        until("the predecessor is closed", || {
            node.inspect().groups.len() <= 1
        })
        .await;
    }
    succeeds("deleted", old.delete()).await;
    fails(
        Old::writer_with_config(&client, "x", base()).when(),
        "sealed",
    )
    .await;

    // The keepers know that a new name has no predecessor, however long the chain.
    let chain = base()
        .with_version(3)
        .migrating_from::<New, New>(widening(Ok), Ok);
    for (name, len) in [("fresh", 0), ("x", 2)] {
        let map = New::client_with_config(&node, name, chain.clone());
        succeeds("online", map.online()).await;
        assert_eq!(map.len().await.unwrap(), len);
    }
}

// Guarantees: K4, K5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_keepers_stored_data_is_reported_until_it_is_migrated() {
    let site = Site::new().await;
    let node = start_node(site.durable("a")).await;
    let old = Old::writer_with_config(&node, "x", base());
    within("online", old.when().online()).await;
    old.insert(1, 2).await.unwrap();
    node.close().await;
    // Earlier releases wrote no names.
    for has_names in [true, false] {
        if !has_names {
            std::fs::remove_file(site.directory.file("a").join("collections")).unwrap();
        }
        let node = start_node(site.durable("a")).await;
        let _new = New::writer_with_config(&node, "x", base());
        assert!(problem(&node, "a map of u64 to u32").await.is_error);
        node.close().await;
    }
    // A node without the data must not take the old collection for empty.
    let node = start_node(site.builder()).await;
    let (waiting, fresh) = (
        New::writer_with_config(&node, "y", widening(Ok)),
        New::writer_with_config(&node, "z", widening(Ok).allow_missing_predecessor()),
    );
    within("online", fresh.when().online()).await;
    assert!(matches!(waiting.refreshed().await, Err(Error::Offline(()))));
    node.close().await;

    let calls = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&calls);
    let config = widening(move |key| {
        counted.fetch_add(1, SeqCst);
        Ok(key)
    });
    for config in [config.clone(), config, base()] {
        let node = start_node(site.durable("a")).await;
        let new = New::writer_with_config(&node, "x", config);
        within("online", new.when().online()).await;
        assert_eq!((new.get(&1), calls.load(SeqCst)), (Some(2), 2));
        until("health", || node.inspect().is_healthy()).await;
        node.close().await;
    }
}

#[derive(Clone, Serialize, Deserialize)]
struct Order {
    id: u8,
}

#[derive(Clone, Serialize, Deserialize)]
struct PaidOrder {
    id: u8,
    cents: u8,
}

// Guarantees: K5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn incompatible_values_and_other_types_are_errors_until_a_collection_is_emptied() {
    let site = Site::new().await;
    let (server, client) = (
        Running::start(site.keeper("a", 1), Server::new()).await,
        site.client().await,
    );
    let old = Map::<u8, Order>::client(&client, "orders");
    succeeds("online", old.online()).await;
    old.insert(1, Order { id: 1 }).await.unwrap();
    let (other, paid) = (site.client().await, PaidOrder { id: 2, cents: 3 });
    let (remote, replica) = (
        Map::<u8, PaidOrder>::client(&client, "orders"),
        Map::<u8, PaidOrder>::writer(&other, "orders"),
    );
    assert!(matches!(
        remote.insert(2, paid.clone()).await,
        Err(Error::OtherType(..))
    ));
    for node in [&client, &other] {
        assert!(problem(node, "cents").await.is_error);
    }
    old.clear().await.unwrap();
    remote.insert(2, paid.clone()).await.unwrap();
    replica.refreshed().await.unwrap();
    replica.insert(3, paid).await.unwrap();
    assert_eq!(old.get(&3).await.unwrap().unwrap().id, 2);
    until("health", || {
        client.inspect().is_healthy() && other.inspect().is_healthy()
    })
    .await;

    let (narrow, wide) = (Old::client(&client, "x"), New::client(&client, "x"));
    succeeds("online", narrow.online()).await;
    succeeds("online", wide.online()).await;
    narrow.insert(1, 1).await.unwrap();
    assert!(problem(&client, "stranded data").await.is_error);
    assert!(matches!(wide.insert(1, 1).await, Err(Error::NotKept(..))));
    narrow.clear().await.unwrap();
    wide.insert(1, 1).await.unwrap();
    assert!(matches!(narrow.get(&1).await, Err(Error::NotKept(..))));
    super::ready(&server.node).await;
}

// Guarantees: K4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sealed_collection_outlasts_its_migrator_and_a_restart_of_the_server() {
    tokio::join!(Box::pin(interrupted(false)), Box::pin(interrupted(true)));
}

/// With `is_cancelled`, a conversion that fails hands the old collection back first.
async fn interrupted(is_cancelled: bool) {
    let site = Site::new().await;
    let (server, first) = (
        Running::start(site.keeper("a", 1), Server::new()).await,
        site.client().await,
    );
    let old = Old::client_with_config(&first, "x", base());
    succeeds("online", old.online()).await;
    old.insert(1, 2).await.unwrap();
    // The conversion passes the dry run, and then blocks until the test ends.
    let (allow, allowed) = std::sync::mpsc::sync_channel(1);
    let allowed = std::sync::Mutex::new(allowed);
    allow.send(()).unwrap();
    let _stuck = New::client_with_config(
        &first,
        "x",
        widening(move |key| {
            allowed
                .lock()
                .unwrap()
                .recv()
                .map(|()| key)
                .or(Err("ended"))
        }),
    );
    let mut watch = old.changes();
    within("the seal", async {
        while !matches!(watch.next().await.unwrap(), Err(Error::Migrated(..))) {}
    })
    .await;
    first.close().await;
    assert!(problem(&server.node, "has not ended").await.is_error);
    super::ready(&server.node).await;
    server.stop().await;

    let (server, second) = (
        Running::start(site.keeper("a", 1), Server::new()).await,
        site.client().await,
    );
    assert!(matches!(
        Old::client_with_config(&second, "x", base())
            .insert(3, 4)
            .await,
        Err(Error::Migrated(..))
    ));
    if is_cancelled {
        let cancelled = New::client_with_config(&second, "x", widening(|_| Err("cancelled")));
        assert!(matches!(
            within("the failure", cancelled.online()).await,
            Err(Error::MigrationFailed(..))
        ));
        succeeds(
            "a write",
            Old::client_with_config(&second, "x", base()).insert(1, 2),
        )
        .await;
    }
    let new = New::client_with_config(&second, "x", widening(Ok));
    succeeds("online", new.online()).await;
    assert_eq!(
        (new.len().await.unwrap(), new.get(&1).await.unwrap()),
        (1, Some(2))
    );
    crate::support::ends(&server.node, "unfinished migration").await;
    crate::support::ends(&second, "failed migration").await;
}
