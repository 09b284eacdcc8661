//! Tests the results and errors of writes.

use {
    super::{
        alone, among, config, later,
        support::{
            groups::{late, quick},
            network_id, node, node_knowing, nodes, succeeds, within,
        },
    },
    futures::StreamExt,
    mosaik::{
        collections::{
            Cell, CollectionConfig, Error, MAX_KEY_BYTES, MAX_VALUE_BYTES, Map, Once, Set,
            SyncConfig, Update,
        },
        groups::ConsensusConfig,
    },
    std::{collections::BTreeMap, time::Duration},
};

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_one_concurrent_insert_is_applied() {
    let nodes = nodes(network_id(), 3).await;
    let sets: Vec<_> = nodes
        .iter()
        .map(|node| Set::<u32>::writer_with_config(node, "seats", among(3)))
        .collect();
    for set in &sets {
        within("online", set.when().online()).await;
    }
    let mut got = BTreeMap::<u32, u32>::new();
    for seat in 0..50 {
        let wishes = sets.iter().map(|set| set.insert(seat));
        for answer in within("answers", futures::future::join_all(wishes)).await {
            *got.entry(seat).or_default() += u32::from(answer.expect("it is written").applied());
        }
    }
    assert!(got.values().all(|times| *times == 1), "{got:?}");
}

// Guarantees: G2
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_once_writers_agree_on_one_value() {
    let nodes = nodes(network_id(), 3).await;
    let all: Vec<_> = nodes
        .iter()
        .map(|node| Once::<usize>::writer_with_config(node, "once", among(3)))
        .collect();
    for once in &all {
        within("online", once.when().online()).await;
    }
    let writes = all.iter().zip(0..).map(|(once, number)| once.write(number));
    let answers = within("answers", futures::future::join_all(writes)).await;
    let heard = answers
        .iter()
        .map(|answer| answer.as_ref().expect("it is written").applied());
    let heard: Vec<usize> = heard
        .zip(0..)
        .filter_map(|(heard, number)| heard.then_some(number))
        .collect();
    assert_eq!(heard.len(), 1, "one writer is heard");
    for once in &all {
        assert_eq!(within("the value", once.await_value()).await, heard[0]);
        let again = within("an answer", once.write(99))
            .await
            .expect("it is committed");
        assert!(!again.applied() && once.read() == Some(heard[0]));
    }
}

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_without_a_majority_returns_its_value() {
    let network = network_id();
    let node = node(network).await;
    let consensus = ConsensusConfig {
        forward_timeout: Duration::from_millis(200),
        ..late()
    };
    let cell = Cell::<String>::writer_with_config(&node, "cell", config(consensus));
    let error = within("an answer", cell.write("kept".to_owned())).await;
    let error = error.expect_err("nobody is there");
    assert!(matches!(error, Error::Offline(_)) && error.is_surely_not_done());
    assert_eq!(error.into_item().as_deref(), Some("kept"));
    let unread = within("an answer", cell.read_strong()).await;
    assert!(unread.is_err(), "nobody can say what the latest value is");
    within("closed", node.close()).await;
    let error = within("an answer", cell.write("lost".to_owned())).await;
    assert!(matches!(error, Err(Error::NetworkDown)));
    assert!(cell.read().is_none(), "what there is can still be read");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn oversized_writes_are_refused_locally() {
    let node = node(network_id()).await;
    let map = Map::<Vec<u8>, Vec<u8>>::writer_with_config(&node, "map", alone());
    within("online", map.when().online()).await;
    let (key, value) = (vec![1; MAX_KEY_BYTES], vec![2; MAX_VALUE_BYTES]);
    for (key, value, max) in [
        (key.clone(), vec![], MAX_KEY_BYTES),
        (vec![], value.clone(), MAX_VALUE_BYTES),
    ] {
        let error = map
            .insert(key.clone(), value.clone())
            .await
            .expect_err("too large");
        let Error::TooLarge {
            item, max: told, ..
        } = error
        else {
            panic!("{error:?}");
        };
        assert_eq!((item, told), ((key, value), max));
    }
    let large = || vec![3; MAX_VALUE_BYTES - 16];
    let entries = (0..3).map(|key| (vec![key], large()));
    let error = within("an answer", map.extend(entries))
        .await
        .expect_err("too large together");
    assert!(
        matches!(&error, Error::TooLarge { item, .. } if item.len() == 3),
        "{error:?}"
    );
    assert!(map.is_empty());
    within("a write", map.insert(vec![], large()))
        .await
        .expect("it is within the limits");
    assert_eq!(map.get(&[][..]).expect("it is there").len(), large().len());
}

/// A value whose serialization fails.
#[derive(Clone, Debug, PartialEq, serde::Deserialize)]
struct Secret(u8);

impl serde::Serialize for Secret {
    fn serialize<S: serde::Serializer>(&self, _: S) -> Result<S::Ok, S::Error> {
        Err(serde::ser::Error::custom("it is secret"))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unencodable_value_is_returned() {
    let node = node(network_id()).await;
    let once = Once::<Secret>::writer_with_config(&node, "once", alone());
    let error = within("an answer", once.write(Secret(7)))
        .await
        .expect_err("it cannot be");
    assert!(matches!(error, Error::Encoding(Secret(7), _)), "{error:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shared_settings_and_tickets_change_the_group_id() {
    let node = node(network_id()).await;
    let open = |config: CollectionConfig| {
        *Map::<u8, u8>::reader_with_config(&node, "map", config).group_id()
    };
    let usual = open(CollectionConfig::default());
    assert_eq!(usual, *Map::<u8, u8>::reader(&node, "map").group_id());
    let batches = SyncConfig::default().with_fetch_batch_size(7);
    assert_ne!(usual, open(batches.into()));
    assert_ne!(usual, open(config(quick())));
    assert_ne!(usual, *Map::<u8, u16>::reader(&node, "map").group_id());
    assert_ne!(usual, *Map::<u8, u8>::reader(&node, "another").group_id());
    assert_ne!(usual, *Set::<u8>::reader(&node, "map").group_id());
}

// Guarantees: G3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_joining_after_compaction_gets_all_entries() {
    let network = network_id();
    let first = node(network).await;
    let writer = Map::<u64, Vec<u8>>::writer_with_config(&first, "map", alone());
    within("online", writer.when().online()).await;
    // Write enough to trigger log compaction.
    for round in 0..24u64 {
        let entries = (0..16).map(|nth| (round * 16 + nth, vec![nth as u8; 64 << 10]));
        succeeds("a write", writer.extend(entries)).await;
    }
    within("the log is cut", async {
        while writer.status().snapshot.is_zero() {
            succeeds("a write", writer.remove(&0)).await;
        }
    })
    .await;
    let second = node_knowing(network, &first).await;
    let reader = Map::<u64, Vec<u8>>::reader_with_config(&second, "map", later());
    succeeds("a write", writer.remove(&0)).await;
    let version = succeeds("a write", writer.remove(&0)).await;
    assert!(!version.applied());
    let mut changes = reader.changes();
    within("the version", reader.when().reaches(version)).await;
    assert_eq!(reader.len(), 24 * 16 - 1);
    assert!((1..24 * 16).all(|key| {
        reader
            .get(&key)
            .is_some_and(|value| value.len() == 64 << 10)
    }));
    within("a watcher is not forgotten", async {
        let mut known = 0;
        while known != reader.len() {
            match changes.next().await.expect("the network is open") {
                Update::Content { entries, .. } => known = entries.len(),
                other => panic!("nobody here has seen the writes: {other:?}"),
            }
        }
    })
    .await;
}
