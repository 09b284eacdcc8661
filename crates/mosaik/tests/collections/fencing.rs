//! Tests that every kind of handle reports a write that its fencing token has refused.

use {
    super::{
        alone,
        support::{network_id, node, succeeds, within},
    },
    mosaik::collections::{self, Cell, Error, Lock, Map, PriorityQueue, Set},
};

// Guarantees: G8
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_write_with_a_stale_token_fails() {
    let node = node(network_id()).await;
    let lock = Lock::new_with_config(&node, "lock", alone());
    let stale = succeeds("the lock", lock.acquire()).await.token();
    let current = succeeds("the lock", lock.acquire()).await.token();

    /// The first write carries the current token, and all others the stale one.
    macro_rules! check {
        ($handle:expr, $first:ident $arguments:tt $(, $write:ident $others:tt)*) => {
            succeeds("a write", $handle.fenced(current).$first $arguments).await;
            $(
                let written = within("an answer", $handle.fenced(stale).$write $others).await;
                assert!(matches!(written, Err(Error::Fenced(_))), "{}", stringify!($handle.$write));
            )*
        };
    }
    macro_rules! open {
        ($kind:ty, $name:literal) => {{
            let replica = <$kind>::writer_with_config(&node, $name, alone());
            within("online", replica.when().online()).await;
            replica
        }};
    }
    /// Checks a replica and a client of one collection.
    macro_rules! check_both {
        ($kind:ty, $name:literal, $($writes:tt)*) => {
            let replica = open!($kind, $name);
            let client = <$kind>::client_with_config(&node, $name, alone());
            check!(replica, $($writes)*);
            check!(client, $($writes)*);
        };
    }

    check_both!(Map<u8, u8>, "map", insert(1, 1), insert(2, 2), extend([(2, 2)]), remove(&1), add(1, 1), compare_exchange(1, Some(1), None), update(1, |_| None), set_ttl(&1, None), clear());
    check_both!(Set<u8>, "set", insert(1), insert(2), remove(&1), clear());
    check_both!(
        Cell<u8>,
        "cell",
        set(1),
        set(2),
        compare_exchange(Some(1), None),
        clear()
    );
    check_both!(PriorityQueue<u8, u8, u8>, "queue", insert(0, 1, 1), insert(0, 2, 2), insert_if_absent(0, 2, 2), update_priority(&1, 1), remove(&1), clear());
    let list = open!(collections::Vec<u8>, "vec");
    check!(list, push_back(1), push_back(2), pop_front(), clear());
    let once = open!(collections::Once<u8>, "once");
    check!(once, set(1), set(2));
}
