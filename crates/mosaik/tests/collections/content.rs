//! Tests reading collections: key ranges, single keys, and many concurrent readers.

use {
    super::{
        alone, later,
        support::{network_id, node, node_knowing, succeeds, within},
        watching::next,
    },
    mosaik::collections::{Change, Map, Set, Update},
    std::collections::BTreeMap,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ranges_stay_ordered_and_current_under_random_writes() {
    let node = node(network_id()).await;
    let map = Map::<i32, u32>::writer_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    let mut model = BTreeMap::new();
    let mut seed = 1u64;
    let mut random = |below: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % below
    };
    for round in 0..40 {
        let entries: Vec<_> = (0..random(60))
            .map(|_| (random(400) as i32 - 200, round))
            .collect();
        model.extend(entries.iter().copied());
        let gone: Vec<_> = (0..random(40)).map(|_| random(400) as i32 - 200).collect();
        model.retain(|key, _| !gone.contains(key));
        let written = map.extend(entries);
        within("a write", map.remove_many(gone))
            .await
            .expect("it is written");
        within("a write", written).await.expect("it is written");
        if round == 30 {
            model.clear();
            succeeds("a write", map.clear()).await;
        }
        let (one, other) = (random(400) as i32 - 200, random(400) as i32 - 200);
        // Skip the early rounds, so that the first range query runs on a populated map.
        if round < 10 {
            continue;
        }
        assert!(
            map.range(..)
                .eq(model.iter().map(|(key, value)| (*key, *value)))
        );
        let (from, to) = (one.min(other), one.max(other));
        let expected = || model.range(from..to).map(|(key, value)| (*key, *value));
        assert!(map.range(from..to).eq(expected()));
        assert!(map.range(from..to).rev().eq(expected().rev()));
        assert!(map.range(to..from).next().is_none(), "backwards is empty");
        assert_eq!(
            map.range(..=to).next_back().map(|(key, _)| key),
            model.range(..=to).next_back().map(|(key, _)| *key)
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prefix_queries_return_matching_keys() {
    let node = node(network_id()).await;
    let map = Map::<String, u8>::writer_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    let keys = ["mail", "mail.from", "mail.to", "mailbox", "main", "a"];
    let entries = keys
        .iter()
        .zip(0..)
        .map(|(key, nth)| ((*key).to_owned(), nth));
    succeeds("a write", map.extend(entries)).await;
    let found: Vec<_> = map.with_prefix("mail.").collect();
    assert_eq!(
        found,
        [("mail.from".to_owned(), 1), ("mail.to".to_owned(), 2)]
    );
    assert_eq!(map.with_prefix("").count(), keys.len());
    assert_eq!(map.with_prefix("z").count(), 0);
    let set = Set::<String>::writer_with_config(&node, "set", alone());
    within("online", set.when().online()).await;
    succeeds("a write", set.extend(keys.map(str::to_owned))).await;
    let first: Vec<_> = set.range("mail".to_owned()..).take(2).collect();
    assert_eq!(first, ["mail", "mail.from"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filtered_watchers_see_only_their_keys() {
    let node = node(network_id()).await;
    let map = Map::<String, u8>::writer_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    let entries = ["a", "b.1", "b.2", "c"].map(|key| (key.to_owned(), 0));
    succeeds("a write", map.extend(entries)).await;
    let watched = [
        (map.changes_of(&"b.1".to_owned()), 1),
        (map.changes_in("b.2".to_owned()..), 2),
        (map.changes_with_prefix("b."), 2),
    ];
    let mut watchers = Vec::new();
    for (mut changes, count) in watched {
        let Update::Content { entries, .. } = next(&mut changes).await else {
            panic!("the content comes first");
        };
        assert_eq!(entries.len(), count);
        watchers.push(changes);
    }
    for key in ["a", "b.1", "c", "b.2"] {
        succeeds("a write", map.insert(key.to_owned(), 1)).await;
    }
    succeeds("a write", map.clear()).await;
    let expected = [vec!["b.1"], vec!["c", "b.2"], vec!["b.1", "b.2"]];
    for (mut changes, keys) in watchers.into_iter().zip(expected) {
        for key in keys {
            let changed = Change::Replaced {
                before: (key.to_owned(), 0),
                after: (key.to_owned(), 1),
            };
            let Update::Changed { changes, .. } = next(&mut changes).await else {
                panic!("nothing was missed");
            };
            assert_eq!(changes, [changed]);
        }
        let last = next(&mut changes).await;
        assert!(matches!(last, Update::Changed { changes, .. } if changes == [Change::Cleared]));
    }
}

/// `MOSAIK_READERS` sets the number of readers. Fifty take about 30 s in a debug build.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_writer_serves_many_readers() {
    let readers = std::env::var("MOSAIK_READERS").map_or(16, |count| {
        count.parse::<usize>().expect("MOSAIK_READERS is a number")
    });
    let network = network_id();
    let first = node(network).await;
    let writer = Map::<u64, u64>::writer_with_config(&first, "map", alone());
    within("online", writer.when().online()).await;
    succeeds("a write", writer.extend((0..1_000).map(|key| (key, 0)))).await;
    let mut nodes = Vec::new();
    for _ in 0..readers {
        nodes.push(node_knowing(network, &first).await);
    }
    let readers: Vec<_> = nodes
        .iter()
        .map(|node| Map::<u64, u64>::reader_with_config(node, "map", later()))
        .collect();
    // Keep writing while the readers join and catch up.
    let mut last = None;
    for key in 0..400 {
        let written = within("a write", writer.insert(key, key + 1)).await;
        last = written.ok();
    }
    let last = last.expect("it is written");
    for reader in &readers {
        within("the version", reader.when().reaches(last)).await;
        assert_eq!(reader.len(), 1_000);
        assert!((0..400).all(|key| reader.get(&key) == Some(key + 1)));
    }
    let status = writer.status();
    assert_eq!(status.voters().count(), 1, "readers never vote");
    assert_eq!(writer.version(), last, "nor do they write");
}
