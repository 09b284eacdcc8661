//! Removing dead letters while others retry them.

use {
    super::{
        alone,
        support::{network_id, node, succeeds, within},
    },
    core::time::Duration,
    mosaik::{
        collections::{
            RetryPolicy,
            dynamic::{CollectionType, DynamicQueue, JobState},
        },
        dynamic::Value,
    },
};

#[tokio::test]
async fn a_dead_letter_is_either_retried_or_removed() {
    let node = node(network_id()).await;
    let of = CollectionType::from_description("queue of u8, u8, u8");
    let queue = DynamicQueue::open(&node, "jobs", &of, alone()).expect("a queue");
    within("online", queue.when().online()).await;
    let key = Value::Unsigned(1);
    succeeds("a push", queue.insert_if_absent(0, &key, &key)).await;
    let remove = async || {
        succeeds("a removal", queue.remove_dead_letter(&key))
            .await
            .applied()
    };
    let retry = async || succeeds("a retry", queue.requeue(&key)).await.applied();
    let fail = async || {
        let once = RetryPolicy::default().with_max_attempts(1);
        let claim = succeeds("a claim", queue.claim(Duration::from_hours(1), once)).await;
        let claim = claim.expect("a job");
        assert_eq!(claim.attempt(), 1);
        assert!(!remove().await, "a running job stays");
        assert!(succeeds("a failure", claim.retry()).await.applied());
    };

    // Both calls start while this replica shows a dead letter.
    fail().await;
    assert_eq!(futures::join!(retry(), remove()), (true, false));
    assert_eq!(queue.count(JobState::Ready), 1);
    fail().await;
    assert_eq!(futures::join!(remove(), retry()), (true, false));
    assert!(queue.is_empty());
}
