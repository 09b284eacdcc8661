//! Handles without a replica.

use {
    super::{Running, Site, problem, spreading::leads, three},
    crate::support::{start_node, succeeds, tickets::Clerks, until, within},
    core::time::Duration,
    mosaik::{
        CollectionConfig,
        collections::{
            Cell, Change, Error, Lock, Locks, Map, PriorityQueue, RetryPolicy, Set, Update,
            client::CollectionClient,
            dynamic::{
                CollectionType, DynamicCellClient, DynamicMapClient, DynamicQueueClient,
                DynamicSetClient,
            },
        },
        dynamic::{Shape, Value},
        futures::{FutureExt, StreamExt, TryStreamExt, future::try_join_all},
        keepers::Server,
    },
    mosaik_primitives::prng::Prng,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

const HOUR: Duration = Duration::from_hours(1);

mosaik::collection!(Counts = Map<String, u64>, "counts", version: 2, configure: |it| it.with_voters(1, 3));

// Guarantees: K3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_map_and_its_watch_follow_a_model_although_the_leader_stops() {
    let site = Site::new().await;
    let (mut servers, client) = (three(&site).await, site.client().await);
    let (map, mut model, mut random) = (Counts::client(&client), BTreeMap::new(), Prng::new(1));
    succeeds("online", map.online()).await;
    let (mut watch, mut watched) = (map.changes_with_prefix("a"), BTreeMap::new());
    for stops_leader in [false, true] {
        if stops_leader {
            let leader = || {
                servers
                    .iter()
                    .position(|server| leads(&server.node, "counts") > 0)
            };
            let mut found = None;
            until("a leader", || {
                found = leader();
                found.is_some()
            })
            .await;
            servers.remove(found.unwrap()).stop().await;
            succeeds("another server", map.online()).await;
        }
        for step in 0..90 {
            let key = format!("{}{}", ["a", "b"][step % 2], random.next() % 4);
            let (before, value) = (model.get(&key).copied(), random.next() % 3);
            let guess = Some(random.next() % 3);
            let if_guessed = if before == guess { Some(value) } else { before };
            let (written, after) = match random.next() % 6 {
                0 => (map.insert(key.clone(), value).await.map(drop), Some(value)),
                1 => (map.remove(&key).await.map(drop), None),
                2 => (
                    map.add(key.clone(), 1).await.map(drop),
                    Some(before.unwrap_or(0) + 1),
                ),
                3 => (
                    map.update(key.clone(), |it| it.map(|it| it / 2))
                        .await
                        .map(drop),
                    before.map(|it| it / 2),
                ),
                4 => (
                    map.compare_exchange(key.clone(), guess, Some(value))
                        .await
                        .map(drop),
                    if_guessed,
                ),
                _ => (
                    map.transaction()
                        .expect(key.clone(), guess)
                        .insert(key.clone(), value)
                        .commit()
                        .await
                        .map(drop)
                        .map_err(|_| Error::Unknown(())),
                    if_guessed,
                ),
            };
            written.unwrap();
            assert_eq!(map.get(&key).await.unwrap(), after);
            model.remove(&key);
            model.extend(after.map(|after| (key, after)));
        }
        assert_eq!(
            map.entries().try_collect::<BTreeMap<_, _>>().await.unwrap(),
            model
        );
        while !watched.iter().eq(model.range(.."b".to_owned())) {
            match within("an update", watch.next()).await.unwrap().unwrap() {
                Update::Content { entries, .. } => watched = entries.into_iter().collect(),
                Update::Changed { mut changes, .. } => match changes.remove(0) {
                    Change::Added(entry) | Change::Replaced { after: entry, .. } => {
                        watched.extend([entry]);
                    }
                    Change::Removed((key, _)) => drop(watched.remove(&key)),
                    other => panic!("{other:?}"),
                },
                other => panic!("{other:?}"),
            }
        }
    }
    assert!(
        client.inspect().groups.is_empty(),
        "the client has joined no group"
    );
    servers.remove(0).stop().await;
    assert!(problem(&client, "").await.is_error);
    assert!(matches!(map.get("a").await, Err(Error::Offline(()))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_content_is_paged_and_a_full_server_accepts_only_removals() {
    let site = Site::new().await;
    let server = Running::start(site.keeper("a", 1), Server::new().with_max_bytes(2 << 20)).await;
    let client = site.client().await;
    let (map, value) = (
        Map::<u8, String>::client(&client, "large"),
        "x".repeat(600_000),
    );
    succeeds("online", map.online()).await;
    map.extend((0..5).map(|key| (key, value.clone())))
        .await
        .unwrap();
    let values = try_join_all([0, 1, 2, 3, 4].iter().map(|key| map.get(key)))
        .await
        .unwrap();
    assert!(values.iter().all(|it| it.as_ref() == Some(&value)));
    assert_eq!(
        map.entries().try_collect::<Vec<_>>().await.unwrap().len(),
        5
    );
    assert!(
        matches!(map.changes().next().await, Some(Ok(Update::Content { entries, .. })) if entries.len() == 5)
    );

    assert!(problem(&server.node, "exceed the limit").await.is_error);
    let is_full = async || matches!(map.insert(9, String::new()).await, Err(Error::Full(())));
    within("a refusal", async { while !is_full().await {} }).await;
    assert!(map.remove_many(0..4).await.unwrap().applied());
    within("room", async { while is_full().await {} }).await;
    until("health", || server.node.inspect().is_healthy()).await;
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum Task {
    Mail,
}

#[derive(Clone, Serialize, Deserialize)]
enum NewTask {
    Mail,
    Fax,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_share_jobs_and_locks_with_a_writer_that_has_no_role() {
    let site = Site::new().await;
    let (host, client) = (&site.beacon, start_node(site.builder()).await);
    let (queue, lock, locks) = (
        PriorityQueue::<u8, u8, NewTask>::writer(host, "x"),
        Lock::new(host, "x"),
        Locks::new(host, "x"),
    );
    let jobs = PriorityQueue::<u8, u8, Task>::client(&client, "x");
    succeeds("online", jobs.online()).await;
    queue.insert(0, 0, NewTask::Fax).await.unwrap();
    let once = RetryPolicy::default().with_max_attempts(1);
    let (job, pushed) = tokio::join!(
        succeeds("a job", jobs.claim_next_with(HOUR, once)),
        jobs.insert_if_absent(1, 1, Task::Mail)
    );
    assert!(pushed.unwrap().applied() && job.renew(HOUR).await.unwrap().applied());
    let stale = job.token();
    job.retry().await.unwrap();
    assert_eq!(
        jobs.dead_letters().try_collect::<Vec<_>>().await.unwrap(),
        [(1, 1, Task::Mail)]
    );
    jobs.requeue(&1).await.unwrap();
    // A loop that cancels every call still gets the job, and loses no attempt.
    let job = within("a job", async {
        loop {
            if let Some(job) = jobs.claim_next(HOUR).now_or_never() {
                break job.unwrap();
            }
            tokio::task::yield_now().await;
        }
    })
    .await;
    assert!(job.attempt() == 1 && job.token() > stale);
    jobs.fenced(job.token())
        .update_priority(&1, 2)
        .await
        .unwrap();
    assert!(matches!(
        jobs.fenced(stale).clear().await,
        Err(Error::Fenced(()))
    ));
    assert!(job.done().await.unwrap().applied());
    assert!(matches!(jobs.get(&0).await, Err(Error::Unreadable(..))) && queue.len() == 1);

    let lease = Duration::from_secs(4);
    let (one, many) = (
        Lock::client(&client, "x").with_lease(lease),
        Locks::client(&client, "x").with_lease(lease),
    );
    let held = [
        succeeds("lock", lock.acquire()).await,
        succeeds("locks", locks.acquire("a")).await,
    ];
    assert_eq!(one.holder().await.unwrap(), Some(host.local().id()));
    assert!(
        one.try_acquire().await.unwrap().is_none()
            && many.try_acquire("a").await.unwrap().is_none()
    );
    let tokens = held.map(|guard| guard.token());
    let held = [
        succeeds("lock", one.acquire()).await,
        succeeds("locks", many.acquire("a")).await,
    ];
    assert!(held[0].token() > tokens[0] && held[1].token() > tokens[1]);
    client.close().await;
    let _next = succeeds("the lease ends with its client", lock.acquire()).await;
    assert!(held[0].lost().now_or_never().is_some());
    assert!(matches!(jobs.len().await, Err(Error::NetworkDown)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn untyped_clients_share_content_with_typed_ones() {
    let site = Site::new().await;
    let (_server, client) = (
        Running::start(site.keeper("a", 1), Server::new()).await,
        site.client().await,
    );
    let (shape, config, json) = (
        Shape::of::<u32>().unwrap(),
        CollectionConfig::default,
        |text| Value::from_json(text).unwrap(),
    );
    let (set, cell) = (
        Set::<u32>::client(&client, "x"),
        Cell::<u32>::client(&client, "x"),
    );
    let any_set =
        DynamicSetClient::open(&client, "x", &CollectionType::set(&shape), config()).unwrap();
    let any_cell =
        DynamicCellClient::open(&client, "x", &CollectionType::cell(&shape), config()).unwrap();
    let any_queue = DynamicQueueClient::open(
        &client,
        "x",
        &CollectionType::queue(&shape, &shape, &shape),
        config(),
    )
    .unwrap();
    any_set.insert(&json("7"), Some(HOUR)).await.unwrap();
    assert!(set.ttl(&7).await.unwrap().is_some() && !set.insert(7).await.unwrap().applied());
    any_cell.set(&json("7")).await.unwrap();
    cell.compare_exchange(Some(7), Some(8)).await.unwrap();
    assert!(matches!(
        any_cell.set(&json("-1")).await,
        Err(Error::Invalid(..))
    ));
    assert_eq!(any_cell.get().await.unwrap().unwrap().to_json(), "8");
    PriorityQueue::<u32, u32, u32>::client(&client, "x")
        .insert(1, 2, 3)
        .await
        .unwrap();
    let job = succeeds("a job", any_queue.claim_next(HOUR, RetryPolicy::default())).await;
    assert_eq!([job.key().to_json(), job.value().to_json()], ["2", "3"]);

    // Either kind of client can repeat the other's addition.
    let map = Map::<u32, u32>::client(&client, "x");
    let map_type = CollectionType::map(&shape, &shape);
    let any_map = DynamicMapClient::open(&client, "x", &map_type, config()).unwrap();
    let add_untyped = async |id| {
        let (map, one) = (any_map.with_write_id(id), json("1"));
        map.add(&one, &one, None).await.unwrap().to_json()
    };
    map.with_write_id("a").add(1, 1).await.unwrap();
    assert_eq!([add_untyped("b").await, add_untyped("a").await], ["2", "1"]);
    map.with_write_id("b").add(1, 1).await.unwrap();
    assert_eq!(map.get(&1).await.unwrap(), Some(2));
}

/// Each sum takes an entry in the table of sessions, so these batches evict each other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn additions_return_their_sums_when_they_overflow_the_sessions() {
    const CLIENTS: usize = 20;
    const BATCH: usize = 1_024;
    let site = Site::new().await;
    let _server = Running::start(site.keeper("a", 1), Server::new()).await;
    let client = site.client().await;
    let shape = Shape::of::<u32>().unwrap();
    let (map_type, one) = (
        CollectionType::map(&shape, &shape),
        &Value::from_json("1").unwrap(),
    );
    let maps: Vec<_> = (0..CLIENTS)
        .map(|_| DynamicMapClient::open(&client, "x", &map_type, CollectionConfig::default()))
        .map(|map| map.unwrap().with_timeout(HOUR))
        .collect();
    for map in &maps {
        succeeds("online", map.online()).await;
    }
    let additions = maps
        .iter()
        .flat_map(|map| (0..BATCH).map(move |_| map.add(one, one, None)));
    let sums = succeeds("the additions", try_join_all(additions)).await;
    let mut sums: Vec<usize> = sums
        .iter()
        .map(|sum| sum.to_json().parse().unwrap())
        .collect();
    sums.sort_unstable();
    assert!(sums.into_iter().eq(1..=CLIENTS * BATCH));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_needs_the_tickets_of_a_reader_and_of_a_writer() {
    let site = Site::new().await;
    let host = start_node(site.builder().with_ticket(Clerks::ticket(b"clerk"))).await;
    let (client, config) = (&site.beacon, CollectionConfig::default);
    let configs = [
        ("closed", config().require_ticket(Clerks::only())),
        ("public", config().require_writer_ticket(Clerks::only())),
    ];
    let _kept = configs
        .clone()
        .map(|(name, it)| Map::<u8, u8>::writer_with_config(&host, name, it));
    let [closed, public] =
        configs.map(|(name, it)| Map::<u8, u8>::client_with_config(client, name, it));
    succeeds("a read", public.online()).await;
    assert!(matches!(
        public.insert(1, 1).await,
        Err(Error::NotAllowed(()))
    ));
    assert!(matches!(
        within("a refusal", closed.online()).await,
        Err(Error::NotAllowed(()))
    ));

    let ticket = Clerks::ticket(b"clerk");
    client.discovery().add_ticket(ticket.clone());
    within("admission", async {
        while closed.insert(1, 1).await.is_err() {}
    })
    .await;
    let mut watch = closed.changes();
    watch.next().await.unwrap().unwrap();
    client.discovery().remove_ticket(ticket.id());
    assert!(matches!(
        within("the end", watch.next()).await,
        Some(Err(Error::NotAllowed(())))
    ));
}

#[tokio::test]
async fn each_write_of_a_batch_has_its_own_outcome() {
    let site = Site::new().await;
    let _server = Running::start(site.keeper("a", 1), Server::new()).await;
    let (client, mut random) = (site.client().await, Prng::new(1));
    let (set, mut model) = (
        Set::<u64>::client(&client, "x"),
        std::collections::BTreeSet::new(),
    );
    succeeds("online", set.online()).await;
    let keys: Vec<_> = (0..3_000).map(|_| random.next() % 1_000).collect();
    let versions = succeeds(
        "writes",
        try_join_all(keys.iter().map(|key| set.insert(*key))),
    )
    .await;
    let by_index: BTreeMap<_, _> = versions
        .iter()
        .zip(&keys)
        .map(|it| (it.0.as_u64(), it))
        .collect();
    assert_eq!(by_index.len(), keys.len());
    for (version, key) in by_index.into_values() {
        assert_eq!(version.applied(), model.insert(key));
    }
}
