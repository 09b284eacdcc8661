//! Collections of nodes that keep their data on disk.

use {
    super::{
        among,
        support::{data_dirs, network_id, nodes_on_disk, succeeds, within},
    },
    mosaik::{Network, collections::Map},
};

// Guarantees: G1
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_full_restarts_and_compaction() {
    const ROUNDS: u64 = 3;
    let network = network_id();
    let directories = data_dirs::<3>();
    for round in 0..=ROUNDS {
        let nodes = nodes_on_disk(network, &directories).await;
        let maps: Vec<_> = nodes
            .iter()
            .map(|node| Map::<u64, Vec<u8>>::writer_with_config(node, "map", among(3)))
            .collect();
        for map in &maps {
            within("online", map.when().online()).await;
            succeeds("up to date", map.refreshed()).await;
            assert_eq!(map.len() as u64, round.min(1) * 10);
            let has_latest = |value: Vec<u8>| u64::from(value[0]) + 1 == round;
            assert!(map.values().all(has_latest), "round {round}");
        }
        if round == ROUNDS {
            let cut = maps.iter().filter(|map| !map.status().snapshot.is_zero());
            assert!(
                cut.count() > 0,
                "what is kept is in proportion to the content"
            );
            break;
        }
        // Overwrite a few keys repeatedly, so that the log grows while the state stays small.
        for turn in 0..400 {
            let value = vec![round as u8; 32 << 10];
            let written = maps[turn % 3].insert(turn as u64 % 10, value);
            within("a write", written).await.expect("it is written");
        }
        drop(maps);
        let closing = nodes.into_iter().map(Network::close);
        within("closed", futures::future::join_all(closing)).await;
    }
}
