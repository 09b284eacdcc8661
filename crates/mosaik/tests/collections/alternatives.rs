//! Compatible value types that give a collection another id.

use {
    super::{
        alone,
        support::{data_dirs, network_id, node_knowing, on_disk, succeeds, within},
    },
    mosaik::{
        Network,
        collections::{Cell, Error, Map, PriorityQueue},
        primitives::ShortFmtExt,
    },
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Plain {
    Cancelled,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Aliased {
    #[serde(alias = "Canceled")]
    Cancelled,
}

async fn all_are_refused(node: &Network, ids: &[String; 3], holder: &str) {
    let map = Map::<u8, Aliased>::writer_with_config(node, "map", alone());
    let cell = Cell::<Plain>::writer_with_config(node, "cell", alone());
    let queue = PriorityQueue::<u8, u8, Vec<Aliased>>::writer_with_config(node, "queue", alone());
    let check = |error: Error<()>, id: &str| {
        assert!(
            matches!(&error, Error::NotKept((), why) if why.contains(id) && why.contains(holder)),
            "{error}"
        );
    };
    for (when, id) in [map.when(), cell.when(), queue.when()].iter().zip(ids) {
        check(within("the refusal", when.unusable()).await, id);
    }
    let (read, write) = tokio::join!(map.get_strong(&1), map.clear());
    check(read.unwrap_err(), &ids[0]);
    check(write.unwrap_err(), &ids[0]);
}

// Guarantees: K5
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_empty_collection_is_founded_beside_that_of_a_compatible_type() {
    let (network, [directory]) = (network_id(), data_dirs());
    let old = on_disk(network, directory.path(), None).await;
    let map = Map::<u8, Plain>::writer_with_config(&old, "map", alone());
    let cell = Cell::<Aliased>::writer_with_config(&old, "cell", alone());
    let queue = PriorityQueue::<u8, u8, Vec<Plain>>::writer_with_config(&old, "queue", alone());
    for when in [map.when(), cell.when(), queue.when()] {
        within("online", when.online()).await;
    }
    succeeds("a write", map.insert(1, Plain::Cancelled)).await;
    succeeds("a write", cell.write(Aliased::Cancelled)).await;
    succeeds("a write", queue.insert(1, 1, Vec::new())).await;
    let ids = [map.group_id(), cell.group_id(), queue.group_id()].map(|id| id.short().to_string());

    let peer = node_knowing(network, &old).await;
    let sees_all = || {
        peer.discovery()
            .catalog()
            .get(&old.local().id())
            .is_some_and(|entry| entry.groups().len() == 3)
    };
    crate::support::until("discovery", sees_all).await;
    all_are_refused(&peer, &ids, "the node").await;
    peer.close().await;
    old.close().await;

    let new = on_disk(network, directory.path(), None).await;
    all_are_refused(&new, &ids, "the data directory").await;
    new.close().await;

    let new = on_disk(network, directory.path(), None).await;
    let config = alone().migrating_from::<Map<u8, Plain>, Map<u8, Aliased>>(alone(), |(key, _)| {
        Ok((key, Aliased::Cancelled))
    });
    let map = Map::<u8, Aliased>::writer_with_config(&new, "map", config);
    within("the migration", map.when().online()).await;
    assert_eq!(map.get(&1), Some(Aliased::Cancelled));
}
