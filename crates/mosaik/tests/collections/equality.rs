//! Keys and values that are equal, but are encoded differently.

use {
    super::{
        alone,
        support::{network_id, node, succeeds, within},
    },
    mosaik::collections::{Cell, Map, PriorityQueue, Set, Vec as List},
    std::{
        collections::{HashMap, HashSet},
        path::{Path, PathBuf},
    },
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_write_reaches_the_key_that_reads_find() {
    let node = node(network_id()).await;
    let map = Map::<PathBuf, u8>::writer_with_config(&node, "map", alone());
    let set = Set::<PathBuf>::writer_with_config(&node, "set", alone());
    let queue = PriorityQueue::<u8, PathBuf, u8>::writer_with_config(&node, "queue", alone());
    // Each use has another spelling.
    let mut slashes = 0..;
    let mut key = || PathBuf::from(format!("a/b{}", "/".repeat(slashes.next().unwrap())));
    let path = Path::new("a/b");
    macro_rules! check {
        ($handle:ident, $read:expr; $($write:expr => $value:expr;)*) => {
            within("online", $handle.when().online()).await;
            $(assert!(succeeds("a write", $write).await.applied(), stringify!($write));
            assert_eq!(($read, $handle.len()), ($value, usize::from($read.is_some())), stringify!($write));)*
        };
    }
    check! { map, map.get(path);
        map.extend([(key(), 0), (key(), 1)]) => Some(1);
        map.insert(key(), 2) => Some(2);
        map.add(key(), 1) => Some(3);
        map.set_ttl(&key(), None) => Some(3);
        map.compare_exchange(key(), Some(3), Some(4)) => Some(4);
        map.transaction().expect(key(), Some(4)).insert(key(), 5).commit() => Some(5);
        map.remove(&key()) => None;
    }
    check! { set, set.contains(path).then_some(());
        set.extend([key(), key()]) => Some(());
        set.set_ttl(&key(), None) => Some(());
        set.remove_many([key()]) => None;
    }
    check! { queue, queue.get(path);
        queue.extend([(0, key(), 0), (0, key(), 1)]) => Some(1);
        queue.insert(0, key(), 2) => Some(2);
        queue.update_value(&key(), 3) => Some(3);
        queue.update_priority(&key(), 1) => Some(3);
        queue.compare_exchange_value(&key(), 3, Some(4)) => Some(4);
        queue.remove(&key()) => None;
    }

    // Concurrent inserts can store several spellings.
    for insert in [1, 2, 3].map(|value| map.insert(key(), value)) {
        succeeds("an insert", insert).await;
    }
    succeeds("an insert", map.insert(key(), 9)).await;
    assert_eq!(
        (
            map.get(path),
            map.range(..).map(|(_, value)| value).collect()
        ),
        (Some(9), vec![9])
    );
    succeeds("a removal", map.remove(&key())).await;
    assert_eq!((map.len(), map.range(..).count()), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_condition_accepts_hash_maps_and_sets_in_any_order() {
    type Tags = (HashMap<u8, HashSet<u8>>, Vec<u8>);
    let tags = |list: [u8; 2]| -> Tags {
        (
            (0..20).map(|key| (key, (0..20).collect())).collect(),
            list.into(),
        )
    };
    let (node, stored) = (node(network_id()).await, || tags([1, 2]));
    let map = Map::<u8, Tags>::writer_with_config(&node, "map", alone());
    let cell = Cell::<Tags>::writer_with_config(&node, "cell", alone());
    let list = List::<Tags>::writer_with_config(&node, "list", alone());
    let queue = PriorityQueue::<u8, u8, Tags>::writer_with_config(&node, "queue", alone());
    for when in [map.when(), cell.when(), list.when(), queue.when()] {
        within("online", when.online()).await;
    }
    succeeds("a write", map.insert(0, stored())).await;
    succeeds("a write", cell.write(stored())).await;
    succeeds("a write", list.push_back(stored())).await;
    succeeds("a write", queue.insert(0, 0, stored())).await;
    for (order, is_equal) in [([1, 2], true), ([2, 1], false)] {
        let outcomes = [
            succeeds(
                "the map",
                map.compare_exchange(0, Some(tags(order)), Some(stored())),
            )
            .await,
            succeeds(
                "a transaction",
                map.transaction()
                    .expect(0, Some(tags(order)))
                    .insert(0, stored())
                    .commit(),
            )
            .await,
            succeeds(
                "the cell",
                cell.compare_exchange(Some(tags(order)), Some(stored())),
            )
            .await,
            succeeds(
                "the queue",
                queue.compare_exchange_value(&0, tags(order), Some(stored())),
            )
            .await,
        ];
        assert_eq!(outcomes.map(|version| version.applied()), [is_equal; 4]);
        assert_eq!(list.contains(&tags(order)), is_equal);
    }
}
