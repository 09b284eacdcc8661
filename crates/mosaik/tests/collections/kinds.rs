//! Tests each collection type on one node. Unit tests compare the state machines with `std`.

use {
    super::{
        alone,
        support::{network_id, node, within},
    },
    mosaik::collections::{BoundedPriorityQueue, Cell, Error, Map, Once, Set, Vec, Version},
    std::{fmt::Debug, future::Future},
};

/// Awaits a write and returns whether it took effect.
async fn applied<T>(write: impl Future<Output = Result<Version, Error<T>>>) -> bool {
    within("a write", write)
        .await
        .expect("it is written")
        .applied()
}

fn sorted<T: Ord + Debug>(items: impl Iterator<Item = T>) -> std::vec::Vec<T> {
    let mut items: std::vec::Vec<T> = items.collect();
    items.sort_unstable();
    items
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maps_are_written_and_read() {
    let node = node(network_id()).await;
    let map = Map::<String, u32>::new_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    let key = |text: &str| text.to_owned();
    assert!(map.is_empty() && !map.contains_key("a") && map.get("a").is_none());
    assert!(applied(map.insert(key("a"), 1)).await);
    assert!(applied(map.insert(key("a"), 2)).await);
    assert!(!applied(map.compare_exchange(key("a"), Some(1), Some(3))).await);
    assert!(applied(map.compare_exchange(key("a"), Some(2), Some(3))).await);
    assert!(!applied(map.compare_exchange(key("b"), Some(2), Some(3))).await);
    assert!(applied(map.compare_exchange(key("b"), None, Some(4))).await);
    assert!(applied(map.extend([(key("c"), 5), (key("d"), 6)])).await);
    assert!(!applied(map.extend([])).await, "there was nothing to do");
    assert_eq!(
        (map.len(), map.get("a"), map.get("d")),
        (4, Some(3), Some(6))
    );
    assert_eq!(sorted(map.keys()), ["a", "b", "c", "d"]);
    assert_eq!(sorted(map.values()), [3, 4, 5, 6]);
    assert!(applied(map.compare_exchange(key("b"), Some(4), None)).await);
    assert!(applied(map.remove(&key("a"))).await && !applied(map.remove(&key("a"))).await);
    assert!(applied(map.remove_many([key("a"), key("c")])).await);
    assert_eq!(map.iter().collect::<std::vec::Vec<_>>(), [(key("d"), 6)]);
    assert!(applied(map.clear()).await && map.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sets_are_written_and_read() {
    let node = node(network_id()).await;
    let set = Set::<String>::new_with_config(&node, "set", alone());
    let other = Set::<String>::new_with_config(&node, "other", alone());
    within("online", set.when().online()).await;
    within("online", other.when().online()).await;
    let value = |text: &str| text.to_owned();
    assert!(applied(set.insert(value("a"))).await && !applied(set.insert(value("a"))).await);
    assert!(applied(set.extend([value("a"), value("b")])).await);
    assert!(!applied(set.extend([value("a"), value("b")])).await);
    assert!(applied(other.extend(["a", "b", "c"].map(value))).await);
    assert!(set.is_subset(&other) && !other.is_subset(&set));
    assert!(set.contains("a") && !set.contains("c"));
    assert!(
        within("a strong read", set.contains_strong("b"))
            .await
            .expect("an answer")
    );
    assert!(applied(set.remove(&value("a"))).await && !applied(set.remove(&value("a"))).await);
    assert!(!applied(set.remove_many(["a", "c"].map(value))).await);
    assert_eq!(sorted(set.iter()), ["b"]);
    assert!(applied(set.clear()).await && set.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn vectors_are_written_and_read() {
    let node = node(network_id()).await;
    let list = Vec::<char>::new_with_config(&node, "vec", alone());
    within("online", list.when().online()).await;
    assert!(list.back().is_none() && !applied(list.pop_front()).await);
    assert!(applied(list.extend("bd".chars())).await);
    assert!(applied(list.push_front('a')).await && applied(list.push_back('e')).await);
    assert!(applied(list.insert(2, 'c')).await && !applied(list.insert(9, 'x')).await);
    assert_eq!(list.iter().collect::<String>(), "abcde");
    assert!(applied(list.swap(0, 4)).await && !applied(list.swap(0, 5)).await);
    assert_eq!(
        (list.head(), list.last(), list.get(1)),
        (Some('e'), Some('a'), Some('b'))
    );
    assert_eq!((list.index_of(&'c'), list.contains(&'x')), (Some(2), false));
    assert!(applied(list.remove(2)).await && !applied(list.remove(4)).await);
    assert!(applied(list.pop_back()).await && applied(list.pop_front()).await);
    assert!(applied(list.truncate(1)).await && !applied(list.truncate(1)).await);
    assert_eq!(list.iter().collect::<String>(), "b");
    assert!(applied(list.clear()).await && list.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cells_are_written_and_read() {
    let node = node(network_id()).await;
    let cell = Cell::<String>::new_with_config(&node, "cell", alone());
    within("online", cell.when().online()).await;
    let value = |text: &str| Some(text.to_owned());
    assert!(cell.is_none() && cell.read().is_none());
    assert!(!applied(cell.compare_exchange(value("a"), value("b"))).await);
    assert!(applied(cell.compare_exchange(None, value("a"))).await);
    assert!(applied(cell.set("b".to_owned())).await);
    assert!(!applied(cell.compare_exchange(value("a"), None)).await);
    assert_eq!((cell.get(), cell.is_some()), (value("b"), true));
    let strong = within("a strong read", cell.read_strong()).await;
    assert_eq!(strong.expect("an answer"), value("b"));
    assert!(applied(cell.clear()).await && cell.is_empty());
}

// Guarantees: G2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn once_keeps_its_first_value() {
    let node = node(network_id()).await;
    let once = Once::<u64>::new_with_config(&node, "once", alone());
    within("online", once.when().online()).await;
    let awaited = once.clone();
    let awaited = tokio::spawn(async move { awaited.await_value().await });
    let writes: [_; 8] = std::array::from_fn(|number| once.write(number as u64));
    let applied = futures::future::join_all(writes.into_iter().map(applied)).await;
    assert_eq!(
        applied.iter().filter(|applied| **applied).count(),
        1,
        "one writer is heard"
    );
    assert_eq!(once.read(), Some(0), "the first one is");
    assert_eq!(within("the value", awaited).await.expect("it ends"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn queues_are_written_and_read() {
    type Queue = BoundedPriorityQueue<u8, String, u32, 4>;
    let node = node(network_id()).await;
    let queue = Queue::new_with_config(&node, "queue", alone());
    within("online", queue.when().online()).await;
    let key = |text: &str| text.to_owned();
    assert_eq!((queue.capacity(), queue.get_min()), (4, None));
    assert!(applied(queue.insert(5, key("a"), 1)).await);
    assert!(applied(queue.extend([(1, key("b"), 2), (5, key("c"), 3)])).await);
    assert!(
        !applied(queue.extend([(1, key("d"), 2), (5, key("e"), 3)])).await,
        "no room for both"
    );
    assert!(applied(queue.insert(9, key("d"), 4)).await);
    assert!(!applied(queue.insert(0, key("e"), 5)).await, "it is full");
    let keys = |queue: &Queue| queue.iter().map(|(_, key, _)| key).collect::<String>();
    assert_eq!(keys(&queue), "bacd");
    assert_eq!(
        queue.iter_desc().map(|(_, key, _)| key).collect::<String>(),
        "dcab"
    );
    assert!(applied(queue.update_priority(&key("b"), 5)).await);
    assert_eq!(
        (keys(&queue).as_str(), queue.min_priority()),
        ("acbd", Some(5))
    );
    assert!(applied(queue.update_value(&key("b"), 7)).await);
    assert!(!applied(queue.compare_exchange_value(&key("b"), 2, Some(8))).await);
    assert!(applied(queue.compare_exchange_value(&key("b"), 7, Some(8))).await);
    assert_eq!(
        (queue.get("b"), queue.get_priority("b")),
        (Some(8), Some(5))
    );
    assert!(applied(queue.compare_exchange_value(&key("b"), 8, None)).await);
    assert!(!applied(queue.remove_range(6..9)).await && applied(queue.remove_range(6..=9)).await);
    assert_eq!(queue.get_max(), Some((5, key("a"), 1)));
    assert!(applied(queue.remove(&key("a"))).await && !applied(queue.remove(&key("a"))).await);
    assert!(applied(queue.remove_keys([key("a"), key("c")])).await && queue.is_empty());
}
