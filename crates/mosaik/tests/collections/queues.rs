//! Tests job queues: failures, repeated inserts, eviction, and jobs of a newer program.

mod cancelling;

use {
    super::{
        alone, among,
        support::{data_dirs, network_id, node, nodes, nodes_on_disk, succeeds, until, within},
    },
    futures::future::join_all,
    mosaik::{
        Network,
        collections::{
            BoundedPriorityQueue, Error, Key, OrderedKey, PriorityQueue, RetryPolicy, Value,
        },
    },
    serde::{Deserialize, Serialize},
    std::{collections::BTreeSet, time::Duration},
};

const HOUR: Duration = Duration::from_hours(1);

type Jobs = PriorityQueue<u8, u32, char>;

async fn queue_of_one_node() -> (Network, Jobs) {
    let node = node(network_id()).await;
    let jobs = Jobs::writer_with_config(&node, "jobs", alone());
    within("online", jobs.when().online()).await;
    (node, jobs)
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_job_does_not_starve_the_others() {
    let (_node, jobs) = queue_of_one_node().await;
    succeeds("a write", jobs.extend((0..=20).map(|key| (1, key, 'a')))).await;
    let mut attempts = 0;
    within("the other jobs are done", async {
        while jobs.len() > 1 || attempts < 3 {
            let job = jobs.claim_next(HOUR).await.expect("a job");
            if *job.key() == 0 {
                attempts += 1;
                assert_eq!(job.attempt(), attempts);
                job.retry().await.expect("it is committed");
            } else {
                job.done().await.expect("it is committed");
            }
        }
    })
    .await;
    assert!(attempts < 12, "{attempts} attempts");
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_kind_of_failure_counts_and_dead_letters_survive_a_restart() {
    let (network, directories) = (network_id(), data_dirs::<1>());
    let start = async || {
        let node = nodes_on_disk(network, &directories).await.remove(0);
        let jobs = Jobs::writer_with_config(&node, "jobs", alone());
        within("online", jobs.when().online()).await;
        (node, jobs)
    };
    let (node, jobs) = start().await;
    let policy = RetryPolicy::default().with_max_attempts(3);
    let next = || succeeds("a job", jobs.claim_next_with(HOUR, policy));
    succeeds("a write", jobs.insert(1, 1, 'a')).await;
    succeeds("a release", next().await.release()).await;
    drop(next().await);
    succeeds("a retry", next().await.retry_after(Duration::ZERO)).await;
    // The lease of the last attempt expires, as if the worker had crashed.
    let crashed = next().await;
    assert_eq!(crashed.attempt(), 3);
    succeeds("a short lease", crashed.renew(Duration::ZERO)).await;
    until("the job is given up", || !jobs.dead_letters().is_empty()).await;
    drop(crashed);
    succeeds("a write", jobs.extend([(2, 2, 'b'), (3, 3, 'c')])).await;
    succeeds("a retry", next().await.retry_after(HOUR)).await;
    succeeds("a dead letter", next().await.reject()).await;
    within("closed", node.close()).await;

    let (_node, jobs) = start().await;
    assert_eq!(jobs.dead_letters(), [Ok((1, 1, 'a')), Ok((3, 3, 'c'))]);
    assert_eq!(
        [1, 2, 3].map(|key| jobs.attempts(&key)),
        [3, 1, 1].map(Some)
    );
    assert!(succeeds("an answer", jobs.claim(HOUR)).await.is_none());
    assert!(!succeeds("a write", jobs.requeue(&2)).await.applied());
    assert!(succeeds("a write", jobs.requeue(&1)).await.applied());
    let job = succeeds("a job", jobs.claim_next(HOUR)).await;
    assert_eq!((*job.key(), job.attempt()), (1, 1));
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_inserted_during_its_claim_waits_and_then_runs() {
    let nodes = nodes(network_id(), 2).await;
    let [one, two] = [0, 1].map(|nth| Jobs::writer_with_config(&nodes[nth], "jobs", among(2)));
    for jobs in [&one, &two] {
        within("online", jobs.when().online()).await;
    }
    let if_absent = async |value| succeeds("a write", two.insert_if_absent(1, 7, value)).await;
    assert!(if_absent('a').await.applied());
    let first = succeeds("a job", one.claim_next(HOUR)).await;
    assert!(!if_absent('b').await.applied());
    succeeds("a write", two.insert(1, 7, 'c')).await;
    assert!(succeeds("an answer", two.claim(HOUR)).await.is_none());
    assert!(succeeds("an answer", first.done()).await.applied());
    let second = succeeds("an answer", two.claim(HOUR)).await.expect("a job");
    assert_eq!((*second.value(), second.attempt()), ('c', 1));
    succeeds("an answer", second.done()).await;
    assert!(two.is_empty());
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_workers_each_get_another_job() {
    const WORKERS: u32 = 200;
    let (_node, jobs) = queue_of_one_node().await;
    succeeds(
        "a write",
        jobs.extend((0..WORKERS).map(|key| (1, key, 'a'))),
    )
    .await;
    let claims = join_all((0..WORKERS).map(|_| succeeds("an answer", jobs.claim(HOUR)))).await;
    let keys: BTreeSet<_> = claims.iter().flatten().map(|job| *job.key()).collect();
    assert_eq!(keys.len(), WORKERS as usize);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_queue_evicts_only_on_request_and_never_a_claimed_job() {
    let node = node(network_id()).await;
    let pool = BoundedPriorityQueue::<u8, char, u8, 3>::writer_with_config(&node, "pool", alone());
    within("online", pool.when().online()).await;
    let all = pool.extend([(1, 'a', 0), (2, 'b', 0), (3, 'c', 0)]);
    succeeds("a write", all).await;
    let _claimed = succeeds("a job", pool.claim_next(HOUR)).await;
    assert!(!succeeds("a write", pool.insert(9, 'd', 0)).await.applied());
    for (priority, key, expected) in [
        (2, 'd', (false, None)),
        (9, 'd', (true, Some(Ok((2, 'b', 0))))),
        (8, 'd', (true, None)),
    ] {
        let admission = succeeds("a write", pool.insert_evicting_min(priority, key, 0)).await;
        assert_eq!((admission.version.applied(), admission.evicted), expected);
    }
    let admission = succeeds("a write", pool.insert_evicting_max(0, 'e', 0)).await;
    assert_eq!(admission.evicted, Some(Ok((8, 'd', 0))));
}

/// A number of which a version of the program accepts values up to `MAX`. All versions have the
/// same structure, so they open the same queue even as its key or priority.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "u8", into = "u8")]
struct UpTo<const MAX: u8>(u8);

impl<const MAX: u8> TryFrom<u8> for UpTo<MAX> {
    type Error = &'static str;

    fn try_from(number: u8) -> Result<Self, Self::Error> {
        (number <= MAX).then_some(Self(number)).ok_or("too large")
    }
}

impl<const MAX: u8> From<UpTo<MAX>> for u8 {
    fn from(number: UpTo<MAX>) -> Self {
        number.0
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum OldTask {
    Mail,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
enum NewTask {
    Mail,
    Fax,
}

/// Checks that an old worker does the `readable` job and leaves the other one for a new worker.
async fn old_worker_skips<P: OrderedKey, K: Key, V: Value, Q: OrderedKey, L: Key, W: Value>(
    readable: (P, K, V),
    unreadable: (Q, L, W),
    message: &str,
) {
    let nodes = nodes(network_id(), 2).await;
    let old = PriorityQueue::<P, K, V>::writer_with_config(&nodes[0], "jobs", among(2));
    let new = PriorityQueue::<Q, L, W>::writer_with_config(&nodes[1], "jobs", among(2));
    within("online", old.when().online()).await;
    within("online", new.when().online()).await;
    succeeds("a write", old.extend([readable.clone()])).await;
    succeeds("a write", new.lossy().extend([unreadable.clone()])).await;
    succeeds("a write", old.extend([readable.clone()])).await;
    assert!(old.try_iter().filter(Result::is_err).count() == 1);
    super::versions::panics("try_iter", || old.iter().count());
    let lossy = old.lossy();
    let keys =
        [lossy.get_min(), lossy.get_max(), lossy.iter().next()].map(|job| job.map(|job| job.1));
    assert!(keys.iter().all(|key| key.as_ref() == Some(&readable.1)));
    let job = succeeds("an answer", old.claim(HOUR)).await.expect("a job");
    assert!(*job.key() == readable.1);
    succeeds("an answer", job.done()).await;
    assert!(succeeds("an answer", old.claim(HOUR)).await.is_none());
    let skipped = old.unreadable_jobs();
    assert_eq!((old.len(), skipped.len()), (1, 1));
    assert!(skipped[0].to_string().contains(message), "{}", skipped[0]);
    if let Some(key) = skipped[0].key::<K>() {
        assert!(!matches!(old.try_get(&key), Ok(None)));
        let overwritten = old.insert(readable.0, key, readable.2).await;
        assert!(matches!(overwritten, Err(Error::Unreadable(..))));
    }
    let job = succeeds("a job", new.claim_next(HOUR)).await;
    assert!(*job.key() == unreadable.1 && job.attempt() == 1);
    let version = succeeds("an answer", job.done()).await;
    within("the version", old.when().reaches(version)).await;
    assert!(old.is_empty());
}

// Guarantees: G3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unreadable_job_is_named_and_left_for_a_newer_worker() {
    let (old, new) = (UpTo::<5>(1), UpTo::<9>(7));
    let (mail, fax) = (String::from("mail"), String::from("fax"));
    tokio::join!(
        old_worker_skips(
            (1u8, mail, OldTask::Mail),
            (1u8, fax, NewTask::Fax),
            "key \"fax\""
        ),
        old_worker_skips(
            (1u8, 1u64, old.clone()),
            (1u8, 300u64, new.clone()),
            "key 300"
        ),
        old_worker_skips(
            (1u8, old.clone(), 'a'),
            (1u8, new.clone(), 'b'),
            "the key itself"
        ),
        old_worker_skips(
            (old.clone(), 1u8, 'a'),
            (new.clone(), 2u8, 'b'),
            "its priority"
        ),
    );
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Letter {
    copies: u8,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct NewLetter {
    copies: u8,
    #[serde(default)]
    is_urgent: bool,
}

// Guarantees: G3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_worker_keeps_the_fields_that_it_does_not_know() {
    let node = node(network_id()).await;
    let old = PriorityQueue::<u8, u8, Letter>::writer_with_config(&node, "jobs", alone());
    let new = PriorityQueue::<u8, u8, NewLetter>::writer_with_config(&node, "jobs", alone());
    within("online", old.when().online()).await;
    let urgent = |copies| NewLetter {
        copies,
        is_urgent: true,
    };
    succeeds("a write", new.insert(1, 1, urgent(1))).await;
    let job = succeeds("a job", old.claim_next(HOUR)).await;
    let exchange = old.compare_exchange_value(&1, job.value().clone(), Some(Letter { copies: 2 }));
    assert!(succeeds("a write", exchange).await.applied());
    succeeds("a write", old.update_priority(&1, 2)).await;
    succeeds("a dead letter", job.reject()).await;
    succeeds("a write", old.requeue(&1)).await;
    assert_eq!(new.get_min(), Some((2, 1, urgent(2))));
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_for_a_job_ends_when_the_handle_is_fenced_out() {
    let (_node, jobs) = queue_of_one_node().await;
    succeeds("a write", jobs.insert(1, 1, 'a')).await;
    let first = succeeds("a job", jobs.claim_next(HOUR)).await;
    let stale = jobs.fenced(first.token());
    succeeds("a release", first.release()).await;
    let second = succeeds("a job", jobs.claim_next(HOUR)).await;
    succeeds("a write", jobs.fenced(second.token()).insert(1, 2, 'b')).await;
    let claimed = within("an answer", stale.claim_next(HOUR)).await;
    assert!(matches!(claimed, Err(Error::Fenced(()))));
}
