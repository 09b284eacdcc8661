//! One table of cases for the workers of topics and of queues, with and without a replica.

use {
    super::{Running, topics::one_server},
    crate::support::{begins, ends, succeeds, until, within},
    core::time::Duration,
    futures::{
        FutureExt,
        future::{LocalBoxFuture, join_all},
    },
    mosaik::{
        Network,
        collections::{PriorityQueue, RetryPolicy, Value, client::QueueClient},
        keepers::Server,
        topics::{self, Topic},
    },
    serde::{Deserialize, Serialize},
    tokio::{
        runtime::{Builder, Runtime},
        time::timeout,
    },
};

const HOUR: Duration = Duration::from_hours(1);
const KINDS: [&str; 3] = ["topic", "queue", "replica"];

type Queue<T> = PriorityQueue<u8, u8, T>;

/// A value, its attempt, and the future that finishes the job.
type Job<T> = (T, u32, LocalBoxFuture<'static, ()>);

enum Worker<T: Value> {
    Topic(Box<topics::Worker<T>>),
    Queue(QueueClient<u8, u8, T>, Duration, RetryPolicy),
    Replica(Box<Queue<T>>, Duration, RetryPolicy),
}

impl<T: Value> Worker<T> {
    async fn open(node: &Network, kind: &str, lease: Duration, attempts: u32) -> Self {
        let policy = RetryPolicy::default().with_max_attempts(attempts);
        match kind {
            "topic" => {
                let mut worker = Topic::new(node, kind)
                    .worker("g")
                    .with_lease(lease)
                    .with_max_attempts(attempts)
                    .with_prefetch(8);
                succeeds("online", worker.online()).await;
                Self::Topic(Box::new(worker))
            }
            "queue" => {
                let queue = Queue::client(node, kind);
                succeeds("online", queue.online()).await;
                Self::Queue(queue, lease, policy)
            }
            _ => {
                let queue = Queue::writer(node, kind);
                within("online", queue.when().online()).await;
                Self::Replica(Box::new(queue), lease, policy)
            }
        }
    }

    async fn next(&mut self) -> Job<T> {
        let claim = match self {
            Self::Topic(worker) => {
                let job = worker.next().await.unwrap().unwrap();
                return (
                    job.value().clone(),
                    job.attempt(),
                    async { job.done().await.unwrap() }.boxed_local(),
                );
            }
            Self::Queue(queue, lease, policy) => queue.claim_next_with(*lease, *policy).await,
            Self::Replica(queue, lease, policy) => queue.claim_next_with(*lease, *policy).await,
        }
        .unwrap();
        (
            claim.value().clone(),
            claim.attempt(),
            async { assert!(claim.done().await.unwrap().applied()) }.boxed_local(),
        )
    }

    async fn finish(&mut self) -> (T, u32) {
        let (value, attempt, done) = within("a job", self.next()).await;
        done.await;
        (value, attempt)
    }
}

async fn push<T: Value>(node: &Network, kind: &str, key: u8, value: T) {
    if kind == "topic" {
        succeeds(
            "published",
            Topic::new(node, kind).publisher().publish(value).send(),
        )
        .await;
    } else {
        let queue = Queue::client(node, kind);
        succeeds("online", queue.online()).await;
        succeeds("pushed", queue.insert(key, key, value)).await;
    }
}

fn leased(server: &Running, kind: &str) -> u64 {
    let mut groups = server.node.inspect().groups.into_iter();
    let group = groups.find(|it| it.group.name == kind).unwrap();
    group
        .topic
        .map_or_else(|| group.queue.unwrap().claimed, |it| it.groups[0].leased)
}

// Guarantees: L2
#[test]
fn a_job_whose_lease_ended_on_the_way_is_not_handed_out() {
    let main = Runtime::new().unwrap();
    let (site, server, client) = main.block_on(one_server());
    for kind in KINDS {
        // This worker's node receives nothing while its runtime does not run.
        let slow = Builder::new_current_thread().enable_all().build().unwrap();
        let node = slow.block_on(site.client());
        let mut late = slow.block_on(Worker::<u8>::open(&node, kind, Duration::from_secs(1), 99));
        let mut other = main.block_on(Worker::<u8>::open(&client, kind, HOUR, 99));
        main.block_on(push(&client, kind, 1, 1u8));
        let is_held_up = core::cell::Cell::new(false);
        let mut next = Box::pin(async {
            loop {
                // If a reply comes too soon to be held up, dropping the job gives another chance.
                let (value, ..) = late.next().await;
                if is_held_up.get() {
                    return value;
                }
                until("the job is free", || leased(&server, kind) == 0).await;
            }
        });
        testkit::until("the claim is committed", || {
            leased(&server, kind) == 1
                || slow.block_on(async {
                    assert!(futures::poll!(&mut next).is_pending());
                    tokio::task::yield_now().await;
                    false
                })
        });
        is_held_up.set(true);
        main.block_on(async {
            assert_eq!(other.finish().await.0, 1);
            push(&client, kind, 2, 2u8).await;
        });
        assert_eq!(slow.block_on(within(kind, next)), 2, "{kind}");
        slow.block_on(node.close());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_that_the_program_has_not_seen_keeps_its_attempts() {
    let (_site, server, client) = &one_server().await;
    join_all(KINDS.map(async |kind| {
        let open = |lease, attempts| Worker::<u8>::open(client, kind, lease, attempts);
        let (mut busy, mut other) = (open(HOUR, 1).await, open(HOUR, 9).await);
        assert!(
            timeout(Duration::from_millis(200), busy.next())
                .await
                .is_err()
        );
        push(client, kind, 1, 1u8).await;
        assert_eq!(
            other.finish().await,
            (1, 1),
            "{kind}: after a cancelled call"
        );

        for (lease, attempts) in [(HOUR, 1), (testkit::seconds(10), 2)] {
            push(client, kind, 2, 2u8).await;
            push(client, kind, 3, 3u8).await;
            let mut busy = open(lease, attempts).await;
            assert_eq!(busy.finish().await, (2, 1));
            assert!(
                attempts > 1 || leased(server, kind) == 0,
                "{kind}: a last attempt is prefetched"
            );
            assert_eq!(other.finish().await, (3, 1), "{kind}: after prefetching");
        }
    }))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_job_that_no_worker_can_read_is_a_problem_until_it_is_gone() {
    #[derive(Clone, Serialize, Deserialize)]
    enum Old {
        Mail,
    }
    #[derive(Clone, Serialize, Deserialize)]
    enum New {
        Mail,
        Fax,
    }
    let (site, server, client) = &one_server().await;
    join_all(KINDS.map(async |kind| {
        let node = site.client().await;
        push(client, kind, 1, New::Fax).await;
        push(client, kind, 2, New::Mail).await;
        let mut old = Worker::<Old>::open(&node, kind, HOUR, 9).await;
        old.finish().await;
        let reporter = if kind == "queue" { &server.node } else { &node };
        tokio::select! {
            () = begins(reporter, "unreadable job") => {}
            _ = old.next() => panic!("{kind}: the job was delivered"),
        }
        if kind != "topic" {
            Server::check_ready(&server.node).unwrap();
            Worker::<New>::open(client, kind, HOUR, 9)
                .await
                .finish()
                .await;
        }
        ends(reporter, "unreadable job").await;
    }))
    .await;
}
