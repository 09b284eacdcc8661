//! Tests the order in which waiters get a lock.

use {
    super::{
        alone, among, later,
        support::{network_id, node, node_knowing, nodes, succeeds, within},
    },
    futures::future::{BoxFuture, FutureExt, join_all},
    mosaik::{
        Network,
        collections::{CollectionConfig, Error, Guard, Lock, Locks, When},
    },
    std::{sync::Mutex, time::Duration},
};

/// Long enough that no lease is renewed or expires during a test.
const LEASE: Duration = Duration::from_hours(1);

#[derive(Clone)]
enum AnyLock {
    Single(Lock),
    Named(Locks),
}

type Acquiring = BoxFuture<'static, Result<Guard, Error<()>>>;

impl AnyLock {
    fn open(is_named: bool, node: &Network, config: CollectionConfig) -> Self {
        if is_named {
            Self::Named(Locks::new_with_config(node, "locks", config).with_lease(LEASE))
        } else {
            Self::Single(Lock::new_with_config(node, "lock", config).with_lease(LEASE))
        }
    }

    const fn when(&self) -> &When {
        match self {
            Self::Single(lock) => lock.when(),
            Self::Named(locks) => locks.when(),
        }
    }

    fn acquire(&self) -> Acquiring {
        match self.clone() {
            Self::Single(lock) => async move { lock.acquire().await }.boxed(),
            Self::Named(locks) => async move { locks.acquire("name").await }.boxed(),
        }
    }

    /// Begins to wait for the held lock, and returns once the waiter has a place.
    async fn join_waiters(&self) -> Acquiring {
        within("up to date", self.when().online()).await;
        let (placed, mut acquiring) = (self.when().updated(), self.acquire());
        tokio::select! {
            _ = &mut acquiring => panic!("the lock is held"),
            () = within("a place", placed) => acquiring,
        }
    }
}

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiters_on_all_nodes_get_the_lock_in_turn() {
    const WAITERS: usize = 6;
    let nodes = nodes(network_id(), 3).await;
    for is_named in [false, true] {
        let open = |node| AnyLock::open(is_named, node, among(3));
        let locks: Vec<_> = nodes.iter().map(open).collect();
        let first = succeeds("the lock", locks[0].acquire()).await;
        let mut waiters = Vec::new();
        for number in 0..WAITERS {
            waiters.push(locks[number % 3].join_waiters().await);
        }
        drop(waiters.remove(2));
        let order = Mutex::new(Vec::new());
        let take_turn = async |number, acquiring| {
            let guard: Guard = succeeds("the lock", acquiring).await;
            order
                .lock()
                .expect("no panic")
                .push((number, guard.token()));
        };
        // The holder asks again at once, and goes last.
        succeeds("released", first.release()).await;
        waiters.push(locks[0].acquire());
        let turns = waiters.into_iter().enumerate();
        join_all(turns.map(|(number, acquiring)| take_turn(number, acquiring))).await;
        let order = order.into_inner().expect("no panic");
        assert!(
            order.is_sorted_by(|one, next| one.0 < next.0 && one.1 < next.1),
            "{order:?}"
        );
    }
}

/// If each dead waiter cost a second, this would exceed the timeout.
// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_waiters_are_passed_over_together() {
    let network = network_id();
    let node = node(network).await;
    for is_named in [false, true] {
        let lock = AnyLock::open(is_named, &node, alone());
        let first = succeeds("the lock", lock.acquire()).await;
        let other = node_knowing(network, &node).await;
        let theirs = AnyLock::open(is_named, &other, later().without_vote());
        let mut dead = Vec::new();
        for _ in 0..100 {
            dead.push(theirs.join_waiters().await);
        }
        let next = lock.join_waiters().await;
        within("closed", other.close()).await;
        let token = first.token();
        drop(first);
        let next = tokio::time::timeout(testkit::seconds(30), next).await;
        assert!(next.expect("in time").expect("granted").token() > token);
    }
}
