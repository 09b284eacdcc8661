//! Tests locks and job claims.

use {
    super::{
        alone, among,
        support::{network_id, node, nodes, succeeds, tickets::Clerks, within},
    },
    mosaik::{
        Network,
        collections::{Lock, Map, PriorityQueue, Token},
    },
    std::{
        sync::{
            Arc,
            atomic::{AtomicU32, Ordering},
        },
        time::{Duration, Instant},
    },
};

const LEASE: Duration = Duration::from_secs(2);

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_has_one_holder_at_a_time() {
    const TURNS: u32 = 15;
    let nodes = nodes(network_id(), 3).await;
    let (inside, turns) = (Arc::<AtomicU32>::default(), Arc::<AtomicU32>::default());
    let workers = nodes.iter().map(|node| {
        // Use a long lease, so that only dropping the guard can release the lock in time.
        let lock = Lock::new_with_config(node, "lock", among(3)).with_lease(LEASE * 300);
        let (inside, turns) = (Arc::clone(&inside), Arc::clone(&turns));
        let id = node.local().id();
        tokio::spawn(async move {
            let mut tokens = Vec::new();
            while turns.load(Ordering::SeqCst) < TURNS {
                let guard = lock.acquire().await.expect("it is granted");
                assert_eq!(
                    inside.fetch_add(1, Ordering::SeqCst),
                    0,
                    "nobody else has it"
                );
                assert!(guard.is_held() && lock.holder() == Some(id));
                turns.fetch_add(1, Ordering::SeqCst);
                tokens.push(guard.token());
                tokio::task::yield_now().await;
                inside.fetch_sub(1, Ordering::SeqCst);
                if tokens.len() % 2 == 0 {
                    guard.release().await.expect("it is released");
                }
            }
            tokens
        })
    });
    let mut all = Vec::new();
    for worker in workers.collect::<Vec<_>>() {
        let tokens = within("a worker", worker).await.expect("it ends");
        assert!(tokens.is_sorted_by(|one, next| one < next));
        all.extend(tokens.iter().map(Token::number));
    }
    let count = all.len();
    all.sort_unstable();
    all.dedup();
    assert_eq!(all.len(), count, "no two have the same token");
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_departed_holder_loses_the_lock_and_its_writes_are_fenced() {
    let mut nodes = nodes(network_id(), 3).await;
    let locks: Vec<_> = nodes
        .iter()
        .map(|node| Lock::new_with_config(node, "lock", among(3)).with_lease(LEASE))
        .collect();
    let maps: Vec<_> = nodes
        .iter()
        .map(|node| Map::<u8, char>::writer_with_config(node, "map", among(3)))
        .collect();
    let first = within("the lock", locks[2].acquire())
        .await
        .expect("it is granted");
    tokio::time::sleep(LEASE * 2).await;
    assert!(first.is_held(), "it renews its lease by itself");
    assert!(
        within("an answer", locks[0].try_acquire())
            .await
            .expect("an answer")
            .is_none()
    );
    let late = first.token();
    let written = maps[2].fenced(late).insert(1, 'a');
    assert!(
        within("a write", written)
            .await
            .expect("it is written")
            .applied()
    );

    let lost = first.lost();
    let gone = nodes.pop().expect("there are three");
    within("closed", gone.close()).await;
    within("it knows", lost).await;
    assert!(!first.is_held());
    let next = within("the lock", locks[0].acquire())
        .await
        .expect("it is granted");
    assert!(next.token() > late);
    let written = maps[0].fenced(next.token()).insert(1, 'b');
    assert!(
        within("a write", written)
            .await
            .expect("it is written")
            .applied()
    );
    // A delayed write from the previous holder is rejected, because its fencing token is outdated.
    let written = within("a write", maps[1].fenced(late).insert(1, 'c')).await;
    assert!(matches!(
        written,
        Err(mosaik::collections::Error::Fenced((1, 'c')))
    ));
    assert_eq!(maps[1].get(&1), Some('b'));
    // A delayed release from the previous holder has no effect either.
    drop(first);
    succeeds("up to date", maps[0].refreshed()).await;
    assert!(next.is_held() && locks[1].holder() == Some(nodes[0].local().id()));
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disconnected_holder_loses_the_lock_before_another_gets_it() {
    // A holder that is disconnected must stop using the lock `LEASE / 4` earlier than any other
    // node can acquire it.
    const LEASE: Duration = Duration::from_secs(4);
    let nodes = nodes(network_id(), 3).await;
    let open = |node: &Network| {
        node.discovery().add_ticket(Clerks::ticket(b"clerk"));
        let config = among(3).require_ticket(Clerks::only());
        Lock::new_with_config(node, "lock", config).with_lease(LEASE)
    };
    let locks: Vec<_> = nodes.iter().map(open).collect();
    let first = within("the lock", locks[2].acquire()).await;
    let first = first.expect("it is granted");
    let lost = tokio::spawn({
        let lost = first.lost();
        async move {
            lost.await;
            Instant::now()
        }
    });
    let next = locks[0].clone();
    let next = tokio::spawn(async move { (next.acquire().await, Instant::now()) });
    // Disconnect the holder by removing its ticket.
    nodes[2].discovery().remove_tickets_of(Clerks::CLASS.into());
    let (next, had) = within("the lock", next).await.expect("it ends");
    let next = next.expect("it is granted");
    let lost = within("it knows", lost).await.expect("it ends");
    assert!(lost < had, "by {:?}", lost - had);
    assert!(!first.is_held() && next.is_held() && next.token() > first.token());
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancelled_waiter_does_not_get_the_lock() {
    let node = node(network_id()).await;
    let lock = Lock::new_with_config(&node, "lock", alone());
    let guard = succeeds("the lock", lock.acquire()).await;
    let waiting = tokio::spawn({
        let lock = lock.clone();
        async move { lock.acquire().await.map(drop) }
    });
    tokio::task::yield_now().await;
    waiting.abort();
    let is_aborted = waiting.await.is_err_and(|error| error.is_cancelled());
    assert!(is_aborted);
    within("released", guard.release()).await.expect("released");
    let again = within("an answer", lock.try_acquire()).await;
    assert!(again.expect("an answer").is_some(), "nobody has it");
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_expired_claim_passes_the_job_to_another_worker() {
    let nodes = nodes(network_id(), 3).await;
    let queues: Vec<_> = nodes
        .iter()
        .map(|node| PriorityQueue::<u8, u32, char>::writer_with_config(node, "jobs", among(3)))
        .collect();
    for queue in &queues {
        within("online", queue.when().online()).await;
    }
    let jobs = queues[0].extend([(2, 7, 'b'), (1, 8, 'a')]);
    within("a write", jobs).await.expect("it is written");
    let claim = async |worker: usize, lease| {
        within("a claim", queues[worker].claim(lease))
            .await
            .expect("an answer")
    };
    let slow = claim(1, LEASE).await.expect("there are two jobs");
    let steady = claim(2, LEASE * 100).await.expect("there is another one");
    assert_eq!((*slow.key(), *slow.value(), *steady.key()), (8, 'a', 7));
    assert!(claim(0, LEASE).await.is_none(), "both are taken");
    assert_eq!(queues[0].len(), 2, "and still there");
    let next = queues[0].claim_next(LEASE * 100);
    let second = within("the lease ends", next).await.expect("an answer");
    assert_eq!(*second.key(), 8);
    assert!(second.token() > slow.token());
    let renewed = within("an answer", slow.renew(LEASE)).await;
    assert!(!renewed.expect("it is committed").applied());
    let ended = within("an answer", slow.done()).await;
    assert!(
        !ended.expect("it is committed").applied(),
        "it is not its job any more"
    );
    assert!(queues[0].contains_key(&8));
    assert!(
        within("an answer", second.done())
            .await
            .expect("it is committed")
            .applied()
    );
    // Dropping a claim makes the job available long before its lease ends.
    drop(steady);
    let next = within("it is free", queues[0].claim_next(LEASE)).await;
    assert_eq!(*next.expect("an answer").key(), 7);
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_additions_and_updates_are_not_lost() {
    const EACH: u32 = 40;
    let nodes = nodes(network_id(), 3).await;
    let maps: Vec<_> = nodes
        .iter()
        .map(|node| Map::<u8, u32>::writer_with_config(node, "map", among(3)))
        .collect();
    let workers = maps.iter().cloned().map(|map| {
        tokio::spawn(async move {
            map.when().online().await;
            for _ in 0..EACH {
                assert!(map.add(1, 2).await?.applied());
                let more = |sum: Option<u32>| Some(sum.unwrap_or(0) + 1);
                assert!(map.update(2, more).await? > Some(0));
            }
            Ok::<_, mosaik::collections::Error<u8>>(())
        })
    });
    for worker in workers.collect::<Vec<_>>() {
        let worked = within("a worker", worker).await.expect("it ends");
        worked.expect("all was written");
    }
    succeeds("up to date", maps[0].refreshed()).await;
    assert_eq!(
        (maps[0].get(&1), maps[0].get(&2)),
        (Some(EACH * 6), Some(EACH * 3))
    );
    // A subtraction that would underflow is not applied.
    let taken = within("a write", maps[0].add(2, -i64::from(EACH * 3 + 1))).await;
    assert!(!taken.expect("it is committed").applied());
    let removed = within("a write", maps[0].update(2, |_| None)).await;
    assert_eq!(removed.expect("it is written"), None);
    assert!(!maps[0].contains_key(&2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_for_a_leader_does_not_use_up_the_lease() {
    let node = node(network_id()).await;
    let consensus = mosaik::groups::ConsensusConfig::builder()
        .with_bootstrap_delay(LEASE)
        .with_forward_timeout(LEASE * 10)
        .build()
        .expect("it is valid");
    let config = mosaik::collections::CollectionConfig::default().with_consensus(consensus);
    let lock = Lock::new_with_config(&node, "lock", config).with_lease(LEASE);
    let guard = within("the lock", lock.acquire())
        .await
        .expect("it is granted");
    assert!(guard.is_held());
}
