//! Tests calls that are cancelled. The runtimes have one thread, so that no request is answered
//! within the poll that makes it.

use {
    super::{
        super::{
            later,
            support::{node_knowing, succeeds, until, within},
        },
        HOUR, Jobs, queue_of_one_node,
    },
    futures::FutureExt,
    mosaik::collections::RetryPolicy,
    std::{pin::pin, time::Duration},
};

fn one_attempt() -> RetryPolicy {
    RetryPolicy::default().with_max_attempts(1)
}

/// Cancels a call after its claim on job 1 was committed.
async fn cancel_a_claim(jobs: &Jobs) {
    let mut claiming = pin!(jobs.claim_next_with(HOUR, one_attempt()));
    until("the job is claimed", || {
        let is_claimed = jobs.attempts(&1) == Some(1);
        assert!(is_claimed || claiming.as_mut().now_or_never().is_none());
        is_claimed
    })
    .await;
}

// Guarantees: G8
#[tokio::test]
async fn a_worker_that_cancels_every_call_after_one_poll_does_every_job_once() {
    let (_node, jobs) = queue_of_one_node().await;
    succeeds("a write", jobs.extend((0..20).map(|key| (1, key, 'a')))).await;
    let mut seen = Vec::new();
    until("the jobs are done", || {
        if let Some(job) = jobs.claim_next_with(HOUR, one_attempt()).now_or_never() {
            let job = job.expect("a job");
            seen.push(*job.key());
            drop(job.done().now_or_never());
        }
        jobs.is_empty()
    })
    .await;
    assert_eq!(seen, (0..20).collect::<Vec<_>>());
}

// Guarantees: G8
#[tokio::test]
async fn a_cancelled_claim_costs_no_attempt_whatever_the_worker_does_next() {
    let case = async |next: &str| {
        let (keeper, kept) = queue_of_one_node().await;
        succeeds("a write", kept.insert(1, 1, 'a')).await;
        let worker = node_knowing(*keeper.network_id(), &keeper).await;
        let jobs = Jobs::writer_with_config(&worker, "jobs", later().without_vote());
        within("online", jobs.when().online()).await;
        cancel_a_claim(&jobs).await;
        match next {
            "close" => within(next, worker.close()).await,
            "leave" => succeeds(next, jobs.leave()).await,
            "drop" => drop(jobs),
            _ => {}
        }
        assert_eq!(succeeds(next, kept.claim_next(HOUR)).await.attempt(), 1);
    };
    futures::future::join_all(["close", "leave", "drop", "nothing"].map(case)).await;
}

#[tokio::test]
async fn a_call_inherits_neither_an_outdated_job_nor_another_policy() {
    let (_node, jobs) = queue_of_one_node().await;
    succeeds("a write", jobs.insert(1, 1, 'a')).await;
    cancel_a_claim(&jobs).await;
    succeeds("a write", jobs.update_value(&1, 'b')).await;
    let job = succeeds("a job", jobs.claim_next_with(HOUR, one_attempt())).await;
    assert_eq!((*job.value(), job.attempt()), ('b', 1));
    succeeds("a release", job.release()).await;

    cancel_a_claim(&jobs).await;
    let job = succeeds("a job", jobs.claim_next(HOUR)).await;
    succeeds("a failure", job.retry_after(Duration::ZERO)).await;
    assert!(jobs.dead_letters().is_empty());
}
