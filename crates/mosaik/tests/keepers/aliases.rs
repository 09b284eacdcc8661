//! The names that released programs use for jobs still work, and draw no warning.

#![deny(deprecated)]

use {
    super::topics::one_server,
    crate::support::succeeds,
    core::time::Duration,
    mosaik::{
        collections::{
            CollectionConfig, PriorityQueue, RetryPolicy,
            dynamic::{CollectionType, DynamicQueueClient},
        },
        futures::TryStreamExt,
        topics::Topic,
    },
};

const LEASE: Duration = Duration::from_hours(1);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_of_topics_keep_their_released_names() {
    let (_site, _server, client) = one_server().await;
    let topic = Topic::<u64>::new(&client, "numbers");
    succeeds("publishing", topic.publisher().publish(7).send()).await;
    let mut worker = topic
        .worker("g")
        .lease(LEASE)
        .max_deliveries(3)
        .prefetch(2)
        .until_drained();
    let renamed = topic
        .worker("g")
        .with_lease(LEASE)
        .with_max_attempts(3)
        .with_prefetch(2)
        .until_empty();
    assert_eq!(format!("{worker:?}"), format!("{renamed:?}"));

    let job = succeeds("a job", worker.next()).await.unwrap();
    assert_eq!(job.deliveries(), 1);
    succeeds("a renewal", job.extend()).await;
    succeeds("a verdict", job.ack()).await;
    assert!(succeeds("the end", worker.next()).await.is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn claims_keep_their_released_names() {
    let (_site, _server, client) = one_server().await;
    let typed = PriorityQueue::<u8, u8, u8>::client(&client, "jobs");
    succeeds("online", typed.online()).await;
    succeeds("a push", typed.insert(0, 1, 1)).await;
    let first = succeeds("a job", typed.claim_next(LEASE)).await;
    succeeds("a failure", first.fail()).await;
    let second = succeeds("the job again", typed.claim_next(LEASE)).await;
    assert_eq!(second.attempt(), 2);
    succeeds("a dead letter", second.dead_letter()).await;

    let types = CollectionType::from_description("queue of u8, u8, u8");
    let dynamic =
        DynamicQueueClient::open(&client, "jobs", &types, CollectionConfig::default()).unwrap();
    let policy = RetryPolicy::default();
    succeeds("a push", typed.insert(0, 2, 2)).await;
    let first = succeeds("a job", dynamic.claim_next(LEASE, policy)).await;
    succeeds("a failure", first.fail()).await;
    let second = succeeds("the job again", dynamic.claim_next(LEASE, policy)).await;
    assert_eq!(second.attempt(), 2);
    succeeds("a dead letter", second.dead_letter()).await;

    let dead = succeeds("a listing", typed.dead_letters().try_collect::<Vec<_>>()).await;
    assert_eq!(dead.len(), 2);
}
