//! Watching collections.

use {
    super::{
        alone, later,
        support::{network_id, node, node_knowing, succeeds, within},
    },
    futures::StreamExt,
    mosaik::collections::{Change, Changes, Map, Update, Vec},
    std::{collections::BTreeMap, fmt::Debug},
};

pub async fn next<T: Debug>(changes: &mut Changes<T>) -> Update<T> {
    within("an update", changes.next())
        .await
        .expect("the network is open")
}

// Guarantees: G3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_watcher_gets_the_content_and_then_every_write_in_order() {
    let node = node(network_id()).await;
    let map = Map::<u8, char>::writer_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    succeeds("a write", map.insert(1, 'a')).await;
    let mut changes = map.changes();
    let Update::Content {
        entries,
        has_missed,
        ..
    } = next(&mut changes).await
    else {
        panic!("the content comes first");
    };
    assert_eq!((entries, has_missed), (vec![(1, 'a')], false));
    let extended = within("a write", map.extend([(1, 'b'), (2, 'c')])).await;
    let failed = within("a write", map.compare_exchange(2, None, None)).await;
    assert!(
        !failed.expect("it is written").applied(),
        "there is nothing to tell of it"
    );
    succeeds("a write", map.remove(&1)).await;
    succeeds("a write", map.clear()).await;
    let Update::Changed {
        version,
        changes: both,
    } = next(&mut changes).await
    else {
        panic!("nothing was missed");
    };
    assert_eq!(version, extended.expect("it is written"));
    let replaced = Change::Replaced {
        before: (1, 'a'),
        after: (1, 'b'),
    };
    assert_eq!(
        both,
        [replaced, Change::Added((2, 'c'))],
        "one write is one update"
    );
    let rest = [next(&mut changes).await, next(&mut changes).await];
    let rest = rest.map(|update| match update {
        Update::Changed { changes, .. } => changes,
        other => panic!("nothing was missed: {other:?}"),
    });
    assert_eq!(
        rest,
        [vec![Change::Removed((1, 'b'))], vec![Change::Cleared]]
    );
    // A watcher can resume from an earlier version.
    let mut again = map.changes_since(version);
    assert!(
        matches!(next(&mut again).await, Update::Changed { changes, .. } if changes == rest[0])
    );
    within("closed", node.close()).await;
    assert!(within("the end", changes.next()).await.is_none());
}

// Guarantees: G3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaying_watched_changes_reproduces_the_content() {
    let network = network_id();
    let first = node(network).await;
    let list = Vec::<u32>::writer_with_config(&first, "list", alone());
    within("online", list.when().online()).await;
    let second = node_knowing(network, &first).await;
    let reader = Vec::<u32>::reader_with_config(&second, "list", later());
    let mut changes = reader.changes();
    let mut seed = 1u64;
    let mut random = |below: u64| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (seed >> 33) % below
    };
    let mut writes = std::vec::Vec::new();
    for number in 0..600 {
        let (one, other) = (random(20), random(20));
        writes.push(match random(7) {
            0 => tokio::spawn(list.swap(one, other)),
            1 => tokio::spawn(list.truncate(one as usize + 5)),
            2 => tokio::spawn(list.pop_front()),
            _ => {
                let inserted = list.insert(one, number);
                tokio::spawn(
                    async move { inserted.await.map_err(|_| unreachable!("it is written")) },
                )
            }
        });
    }
    let mut last = None;
    for write in writes {
        last = Some(
            within("a write", write)
                .await
                .expect("it ends")
                .expect("it is written"),
        );
    }
    let last = last.expect("there were some");
    within("the version", reader.when().reaches(last)).await;
    let mut copy: std::vec::Vec<u32> = std::vec::Vec::new();
    let wanted: std::vec::Vec<u32> = list.iter().collect();
    within("the same content", async {
        while copy != wanted || wanted.is_empty() {
            match changes.next().await.expect("the network is open") {
                Update::Content { entries, .. } => {
                    copy = entries.into_iter().map(|(_, value)| value).collect();
                }
                Update::Changed { changes, .. } => changes
                    .into_iter()
                    .for_each(|change| follow(&mut copy, change)),
                other => panic!("{other:?}"),
            }
        }
    })
    .await;
}

fn follow(copy: &mut std::vec::Vec<u32>, change: Change<(u64, u32)>) {
    match change {
        Change::Added((index, value)) => copy.insert(index as usize, value),
        Change::Removed((index, value)) => assert_eq!(copy.remove(index as usize), value),
        Change::Replaced { before, after } => {
            let was = std::mem::replace(&mut copy[after.0 as usize], after.1);
            assert_eq!(was, before.1);
        }
        Change::Cleared => copy.clear(),
        other => panic!("{other:?}"),
    }
}

// Guarantees: G3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lagging_watcher_gets_the_content_again_marked_as_missed() {
    let node = node(network_id()).await;
    let map = Map::<u64, std::vec::Vec<u8>>::writer_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    let mut changes = map.changes();
    assert!(matches!(next(&mut changes).await, Update::Content { .. }));
    for round in 0..40 {
        // Overflow the change history that is retained for watchers.
        let written = map.insert(round % 10, vec![round as u8; 1 << 20]);
        within("a write", written).await.expect("it is written");
    }
    let Update::Content {
        entries,
        has_missed,
        version,
    } = next(&mut changes).await
    else {
        panic!("not all of it can be known");
    };
    assert!(has_missed && version == map.version());
    let told: BTreeMap<_, _> = entries.into_iter().collect();
    assert_eq!(told, map.iter().collect());
}
