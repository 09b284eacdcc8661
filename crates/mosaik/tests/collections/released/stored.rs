//! The collections in the fixture. The program that writes the fixture includes this file too, so
//! the file may use only the API of commit `bc0eff1`.

use {
    core::{fmt::Debug, time::Duration},
    mosaik::{
        Network,
        collections::{
            BoundedPriorityQueue, Cell, Lock, Map, Once, PriorityQueue, Set, Vec as List,
        },
    },
    serde::{Deserialize, Serialize},
};

pub(crate) const NETWORK: &str = "collections-bc0eff1";
/// An unpacked directory counts as a backup, which grants no lease until the lease's length has
/// passed. This keeps the wait short.
const LEASE: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) owner: String,
    pub(crate) balance: u64,
}

pub(crate) struct Stored {
    pub(crate) map: Map<u64, Account>,
    pub(crate) counters: Map<u64, i64>,
    pub(crate) set: Set<u64>,
    pub(crate) list: List<u64>,
    pub(crate) cell: Cell<u64>,
    pub(crate) once: Once<u64>,
    /// The log of the second queue is compacted, so that queue starts from a snapshot.
    pub(crate) queues: [PriorityQueue<u64, u64, String>; 2],
    pub(crate) bounded: BoundedPriorityQueue<u64, u64, String, 4>,
    /// A lock that is held, one that was released, and one whose lease has expired.
    pub(crate) locks: [Lock; 3],
}

fn sorted<T: Ord + Debug>(items: impl Iterator<Item = T>) -> String {
    let mut items: Vec<_> = items.collect();
    items.sort();
    format!("{items:?}")
}

impl Stored {
    pub(crate) async fn open(network: &Network) -> Self {
        let stored = Self {
            map: Map::new(network, "map"),
            counters: Map::new(network, "counters"),
            set: Set::new(network, "set"),
            list: List::new(network, "list"),
            cell: Cell::new(network, "cell"),
            once: Once::new(network, "once"),
            queues: ["queue", "compacted"].map(|name| PriorityQueue::new(network, name)),
            bounded: BoundedPriorityQueue::new(network, "bounded"),
            locks: ["held", "released", "expired"].map(|name| Lock::new(network, name)),
        };
        macro_rules! catch_up {
            ($($collection:expr),*) => {$(
                $collection.when().online().await;
                $collection.refreshed().await.expect("the only member is up to date");
            )*};
        }
        catch_up!(
            stored.map,
            stored.counters,
            stored.set,
            stored.list,
            stored.cell
        );
        catch_up!(
            stored.once,
            stored.queues[0],
            stored.queues[1],
            stored.bounded
        );
        for lock in &stored.locks {
            lock.when().online().await;
        }
        stored
    }

    /// Returns everything that a program can observe, a line per fact. To find out which jobs and
    /// locks are free, this function takes them.
    pub(crate) async fn describe(&self) -> Vec<String> {
        let Self { map, set, .. } = self;
        let mut lines = vec![
            sorted(map.iter().map(|entry| (map.ttl(&entry.0).is_some(), entry))),
            sorted(self.counters.iter()),
            sorted(set.iter().map(|item| (item, set.ttl(&item).is_some()))),
            format!("{:?}", self.list.iter().collect::<Vec<_>>()),
            format!("{:?} {:?}", self.cell.get(), self.once.get()),
            format!("{:?}", self.bounded.iter_desc().collect::<Vec<_>>()),
        ];
        for queue in &self.queues {
            lines.push(format!("{:?}", queue.iter_desc().collect::<Vec<_>>()));
            let mut free = Vec::new();
            let mut next = Some(queue.claim_next(LEASE).await.expect("a job is free"));
            while let Some(claim) = next {
                free.push(*claim.key());
                queue.remove(claim.key()).await.expect("a removal commits");
                next = queue.claim(LEASE).await.expect("a claim commits");
            }
            lines.push(format!("free jobs: {free:?}"));
        }
        for lock in &self.locks {
            let is_free = lock.holder().is_none();
            if is_free {
                let lock = lock.clone().with_lease(LEASE);
                drop(lock.acquire().await.expect("a free lock is granted"));
            }
            lines.push(format!("lock is free: {is_free}"));
        }
        lines
    }
}
