//! One table of cases for seeing, repairing and scheduling the work of topics and of queues, with and without a replica.

use {
    crate::support::{succeeds, within},
    core::time::Duration,
    futures::{TryStreamExt, future::join_all},
    mosaik::{
        Network,
        collections::{self, Claim, PriorityQueue, RetryPolicy, client::QueueClient},
        testing::TestNetwork,
        topics::{self, JobState, MAX_DELAY, Progress, Topic},
    },
    std::{collections::BTreeMap, time::SystemTime},
};

const HOUR: Duration = Duration::from_hours(1);
const GROUP: &str = "mail";

type Queue = PriorityQueue<u8, u64, u64>;

/// Work whose jobs are numbered from 0, so that a job's value is its key or offset. Each job has two attempts.
enum Work {
    Topic(Topic<u64>, Box<topics::Worker<u64>>),
    Client(QueueClient<u8, u64, u64>),
    Replica(Box<Queue>),
}

enum Job {
    Topic(Box<topics::Job<u64>>),
    Queue(Box<Claim<u8, u64, u64>>),
}

/// Evaluates the first expression for a topic, and the second for either handle of a queue.
macro_rules! either {
    ($work:expr, |$it:ident| $topic:expr, $queue:expr) => {
        match &$work {
            Work::Topic($it, _) => $topic,
            Work::Client($it) => $queue,
            Work::Replica($it) => $queue,
        }
    };
}

/// Applies a repair to one job, and returns whether it had an effect.
macro_rules! repair {
    ($work:expr, $method:ident, $job:expr) => {
        either!(
            $work,
            |it| it.$method(GROUP, $job).await.unwrap(),
            it.$method(&$job).await.unwrap().applied()
        )
    };
}

impl Work {
    async fn open(node: &Network, kind: &str) -> Self {
        match kind {
            "topic" => {
                let topic = Topic::new(node, kind);
                let mut worker = topic.worker(GROUP).with_lease(HOUR).with_max_attempts(2);
                succeeds("online", worker.online()).await;
                Self::Topic(topic, Box::new(worker))
            }
            "client" => {
                let queue = Queue::client(node, kind);
                succeeds("online", queue.online()).await;
                Self::Client(queue)
            }
            _ => {
                let queue = Queue::writer(node, kind);
                within("online", queue.when().online()).await;
                Self::Replica(Box::new(queue))
            }
        }
    }

    async fn push(&self, job: u64) {
        either!(
            *self,
            |it| assert_eq!(it.publisher().publish(job).await.unwrap(), job),
            assert!(it.insert(0, job, job).await.unwrap().applied())
        );
    }

    /// Returns whether the time was within the limit.
    async fn push_at(&self, job: u64, time: SystemTime) -> bool {
        either!(
            *self,
            |it| match it
                .publisher()
                .publish(job)
                .id(job.to_string())
                .at(time)
                .await
            {
                Err(topics::Error::DelayTooLong) => false,
                offset => offset.unwrap() == job,
            },
            match it.insert_at(time, 0, job, job).await {
                Err(collections::Error::Invalid(..)) => false,
                version => version.is_ok(),
            }
        )
    }

    async fn cancel(&self, job: u64) -> bool {
        either!(
            *self,
            |it| it.publisher().cancel(job.to_string()).await.unwrap(),
            it.cancel(&job).await.unwrap().applied()
        )
    }

    async fn next(&mut self, expected: (u64, u32)) -> Job {
        let policy = RetryPolicy::default().with_max_attempts(2);
        let claim = match self {
            Self::Topic(_, worker) => {
                let job = succeeds("a job", worker.next()).await.unwrap();
                assert_eq!((*job.value(), job.attempt()), expected);
                return Job::Topic(Box::new(job));
            }
            Self::Client(it) => succeeds("a job", it.claim_next_with(HOUR, policy)).await,
            Self::Replica(it) => succeeds("a job", it.claim_next_with(HOUR, policy)).await,
        };
        assert_eq!((*claim.value(), claim.attempt()), expected);
        Job::Queue(Box::new(claim))
    }

    async fn pending(&self) -> BTreeMap<u64, Progress> {
        match self {
            Self::Topic(it, _) => it
                .pending(GROUP)
                .map_ok(|it| (it.offset, it.progress))
                .try_collect()
                .await
                .unwrap(),
            Self::Client(it) => it.pending().try_collect().await.unwrap(),
            Self::Replica(it) => {
                it.refreshed().await.unwrap();
                it.pending().into_iter().map(Result::unwrap).collect()
            }
        }
    }

    async fn states(&self) -> Vec<(u64, JobState)> {
        self.pending()
            .await
            .into_iter()
            .map(|(job, it)| (job, it.state))
            .collect()
    }
}

impl Job {
    async fn fail(self, error: &str) {
        match self {
            Self::Topic(job) => job.with_error(error).retry_after(HOUR).await.unwrap(),
            Self::Queue(job) => assert!(
                job.with_error(error)
                    .retry_after(HOUR)
                    .await
                    .unwrap()
                    .applied()
            ),
        }
    }

    /// Returns whether the worker still had the job.
    async fn done(self) -> bool {
        match self {
            Self::Topic(job) => job.done().await.is_ok(),
            Self::Queue(job) => job.done().await.unwrap().applied(),
        }
    }
}

async fn for_each_kind(case: impl AsyncFn(Work)) {
    let network = succeeds("a network", TestNetwork::start()).await;
    let node = succeeds("a node", network.builder().with_name("mailer").build()).await;
    join_all(
        ["topic", "client", "replica"].map(async |kind| case(Work::open(&node, kind).await).await),
    )
    .await;
}

// Guarantees: L2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failing_job_is_seen_and_can_be_retried_skipped_or_discarded() {
    use JobState::{Claimed, Dead, Delayed, Ready};

    for_each_kind(async |mut work| {
        for job in 0..4 {
            work.push(job).await;
        }
        work.next((0, 1)).await.fail(&"é".repeat(999)).await;
        let running = work.next((1, 1)).await;
        assert_eq!(
            work.states().await,
            [(0, Delayed), (1, Claimed), (2, Ready), (3, Ready)]
        );
        let failing = work.pending().await.remove(&0).unwrap();
        assert_eq!(
            (failing.attempts, failing.error),
            (1, Some("é".repeat(256)))
        );
        assert!(failing.worker.unwrap().starts_with("mailer "));
        assert!(failing.next_try.unwrap() > SystemTime::now() + HOUR / 2);

        assert!(!repair!(work, retry, 1) && !repair!(work, discard, 0) && !work.cancel(0).await);
        assert!(repair!(work, skip, 1) && !repair!(work, skip, 1) && !running.done().await);
        assert!(repair!(work, retry, 0));
        work.next((0, 2)).await.fail("no such mailbox").await;
        for job in [2, 3] {
            work.next((job, 1)).await.fail("first").await;
            assert!(repair!(work, retry, job));
            work.next((job, 2)).await.fail("last").await;
        }
        assert_eq!(work.states().await, [(0, Dead), (2, Dead), (3, Dead)]);
        let dead = work.pending().await.remove(&0).unwrap();
        assert_eq!(
            (dead.attempts, dead.error.as_deref()),
            (2, Some("no such mailbox"))
        );
        assert!(dead.worker.unwrap().starts_with("mailer "));

        assert!(repair!(work, discard, 2) && !repair!(work, retry, 2));
        assert!(repair!(work, retry, 3) && !repair!(work, retry, 3));
        assert!(work.next((3, 1)).await.done().await);
        for count in [1, 0] {
            assert_eq!(
                either!(
                    work,
                    |it| it.retry_dead_letters(GROUP).await.unwrap(),
                    it.retry_dead_letters().await.unwrap()
                ),
                count
            );
        }
        work.next((0, 1)).await.fail("again").await;
        assert!(repair!(work, retry, 0));
        work.next((0, 2)).await.fail("again").await;
        assert_eq!(
            either!(
                work,
                |it| it.discard_dead_letters(GROUP).await.unwrap(),
                it.discard_dead_letters().await.unwrap()
            ),
            1
        );
        assert_eq!(work.states().await, []);
    })
    .await;
}

// Guarantees: L2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delayed_job_keeps_its_id_can_be_cancelled_and_never_runs_early() {
    for_each_kind(async |mut work| {
        let now = SystemTime::now();
        assert!(!work.push_at(0, now + MAX_DELAY + HOUR).await);
        assert!(work.push_at(0, now + HOUR).await && work.push_at(0, now).await);
        assert!(work.push_at(1, now - HOUR).await);
        let soon = SystemTime::now() + Duration::from_secs(1);
        assert!(work.push_at(2, soon).await);
        assert!(work.next((1, 1)).await.done().await);
        let job = work.next((2, 1)).await;
        assert!(SystemTime::now() >= soon);
        assert!(!work.cancel(2).await && job.done().await);

        let waiting = work.pending().await.remove(&0).unwrap();
        assert_eq!((waiting.state, waiting.attempts), (JobState::Delayed, 0));
        assert!(waiting.next_try.unwrap() >= now + HOUR && !repair!(work, retry, 0));
        assert!(work.cancel(0).await && !work.cancel(0).await);
        assert_eq!(work.states().await, []);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_networks_of_parallel_tests_do_not_meet() {
    for network in join_all([1, 2, 3].map(async |count| {
        let network = succeeds("a network", TestNetwork::start()).await;
        let publisher = Topic::<u64>::new(&network, "same").publisher();
        for offset in 0..count {
            assert_eq!(publisher.publish(0).await.unwrap(), offset);
        }
        network
    }))
    .await
    {
        succeeds("closing", network.close()).await;
    }
}
