//! Tests multiple handles to a collection, on one node and across nodes.

use {
    super::{
        alone, among, later,
        support::{network_id, node, node_knowing, nodes, succeeds, until, within},
    },
    mosaik::collections::{Map, MapReader, Set},
};

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_version_can_be_awaited_and_read_on_every_node() {
    let nodes = nodes(network_id(), 3).await;
    let maps: Vec<_> = nodes
        .iter()
        .map(|node| Map::<String, u64>::writer_with_config(node, "map", among(3)))
        .collect();
    for map in &maps {
        within("online", map.when().online()).await;
        assert_eq!(map.group_id(), maps[0].group_id());
    }
    for (map, number) in maps.iter().cycle().zip(1..=30u64) {
        let version = succeeds("a write", map.insert(format!("{}", number % 10), number)).await;
        assert_eq!(
            map.get(&format!("{}", number % 10)),
            Some(number),
            "own writes are seen"
        );
        assert!(map.version() >= version);
        for other in &maps {
            within("the version", other.when().reaches(version)).await;
            assert_eq!(other.get(format!("{}", number % 10).as_str()), Some(number));
        }
    }
    assert!(
        maps.iter()
            .all(|map| map.len() == 10 && map.values().sum::<u64>() == 255)
    );
    let last = maps[1]
        .insert("last".to_owned(), 0)
        .await
        .expect("it is written");
    let read = within("a strong read", maps[2].get_strong("last")).await;
    assert_eq!(read.expect("an answer"), Some(0));
    assert!(maps[2].version() >= last);
}

// Guarantees: G3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_reader_gets_everything_and_never_votes() {
    let network = network_id();
    let first = node(network).await;
    let writer = Map::<u64, String>::writer_with_config(&first, "map", alone());
    within("online", writer.when().online()).await;
    let entries = (0..1_000).map(|number| (number, format!("number {number}")));
    let version = succeeds("a write", writer.extend(entries)).await;
    let second = node_knowing(network, &first).await;
    let reader = Map::<u64, String>::reader_with_config(&second, "map", later());
    within("online", reader.when().online()).await;
    assert!(reader.version() >= version, "who is online has caught up");
    assert_eq!(reader.get(&17).as_deref(), Some("number 17"));
    let (mut ours, mut theirs): (Vec<_>, Vec<_>) =
        (reader.iter().collect(), writer.iter().collect());
    ours.sort_unstable();
    theirs.sort_unstable();
    assert_eq!(ours, theirs);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_writer_bootstraps_after_a_reader_on_the_same_node() {
    let node = node(network_id()).await;
    let reader: MapReader<u8, u8> = Map::<u8, u8>::reader_with_config(&node, "map", alone());
    let other = Map::<u8, u8>::reader_with_config(&node, "map", alone());
    let writer = Map::<u8, u8>::writer_with_config(&node, "map", alone());
    within("the writer is online", writer.when().online()).await;
    let version = succeeds("a write", writer.insert(1, 2)).await;
    within("the version", reader.when().reaches(version)).await;
    assert_eq!((reader.get(&1), other.get(&1)), (Some(2), Some(2)));
    drop((writer, reader));
    assert_eq!(other.get(&1), Some(2));
    let again = Map::<u8, u8>::writer_with_config(&node, "map", alone());
    within("a write", again.insert(3, 4))
        .await
        .expect("the last handle has kept it");
    assert_eq!(other.len(), 2);
}

// Guarantees: G4
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_becomes_a_writer_keeps_the_collection_alive() {
    let network = network_id();
    let first = node(network).await;
    let writer = Set::<String>::writer_with_config(&first, "set", alone());
    within("online", writer.when().online()).await;
    succeeds("a write", writer.insert("one".to_owned())).await;
    let second = node_knowing(network, &first).await;
    let reader = Set::<String>::reader_with_config(&second, "set", later());
    within("online", reader.when().online()).await;
    let successor = Set::<String>::writer_with_config(&second, "set", later());
    until("both vote", || successor.status().voters().count() == 2).await;
    drop(writer);
    within("the first has left", first.close()).await;
    within("the successor leads", successor.when().online()).await;
    assert!(successor.contains("one"));
    succeeds("a write", successor.insert("two".to_owned())).await;
    assert!(reader.contains("two"));
}
