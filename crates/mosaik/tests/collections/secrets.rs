//! Collections that have a secret.

use {
    super::{
        alone,
        support::{data_dirs, network_id, node, node_knowing, on_disk, succeeds, until, within},
    },
    mosaik::{
        CollectionReader, Network,
        collections::{self, CollectionConfig, Error, Map, dynamic::CollectionType},
    },
};

fn has_error(node: &Network) -> bool {
    let problems = node.inspect().problems;
    problems
        .iter()
        .any(|it| it.kind == "different secret" && it.is_error)
}

fn prices(node: &Network, config: CollectionConfig) -> Map<u8, u8> {
    Map::writer_with_config(node, "prices", config)
}

#[test]
fn ids_with_and_without_a_secret_stay_the_same() {
    let of = CollectionType::from_description("map of text to anything");
    let id = |config| of.group_id("prices", &config).to_string();
    assert_eq!(
        id(CollectionConfig::default()),
        "018794cc1cd2083df78b489d77a87c359741cfba436985fd7a11ec45e84bfad3"
    );
    assert_eq!(
        id(CollectionConfig::default().with_secret("sesame")),
        "f4e22f121b30e68160475b98a6abe2b19741cfba436985fd7a11ec45e84bfad3"
    );
}

#[tokio::test]
async fn every_kind_and_the_macro_use_the_secret() {
    use collections::{Cell, Lock, Locks, Once, PriorityQueue, Set, Vec};
    mosaik::collection!(Prices = Map<u8, u8>, "prices", secret: "sesame");
    let node = node(network_id()).await;
    let secret = CollectionConfig::default().with_secret("sesame");
    macro_rules! check {
        ($($open:expr),*) => {$(
            let [with, without] = [secret.clone(), CollectionConfig::default()].map(|it| $open(&node, "name", it));
            assert_ne!(with.group_id(), without.group_id(), stringify!($open));
        )*};
    }
    check!(
        Set::<u8>::writer_with_config,
        Vec::<u8>::writer_with_config,
        Cell::<u8>::writer_with_config,
        Once::<u8>::writer_with_config,
        PriorityQueue::<u8, u8, u8>::writer_with_config,
        Lock::new_with_config,
        Locks::new_with_config
    );
    assert_eq!(
        Prices::reader(&node).group_id(),
        prices(&node, secret).group_id()
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_same_secret_opens_a_collection_and_any_other_is_an_error() {
    let (network, [directory]) = (network_id(), data_dirs());
    let secret = alone().with_secret("sesame");
    let keeper = on_disk(network, directory.path(), None).await;
    let kept = prices(&keeper, secret.clone());
    within("online", kept.when().online()).await;
    succeeds("a write", kept.insert(1, 45)).await;
    let shown = format!("{secret:?} {kept:?} {:?}", keeper.inspect());
    assert!(!shown.contains("sesame"));

    for config in [alone(), alone().with_secret("barley")] {
        let stranger = node_knowing(network, &keeper).await;
        let map = prices(&stranger, config);
        until("it is reported", || has_error(&stranger)).await;
        assert_eq!(map.get(&1), None);
        stranger.close().await;
    }
    let friend = node_knowing(network, &keeper).await;
    let map = prices(&friend, secret.without_vote());
    until("it reads", || map.get(&1) == Some(45)).await;
    until("all is well", || !has_error(&keeper)).await;
    friend.close().await;
    keeper.close().await;

    let forgetful = on_disk(network, directory.path(), None).await;
    let _map = prices(&forgetful, alone());
    until("it is reported", || has_error(&forgetful)).await;
}

#[tokio::test]
async fn an_empty_secret_opens_nothing() {
    let node = node(network_id()).await;
    let map = prices(&node, alone().with_secret("\u{feff} \r\n"));
    let error = within("it fails", map.insert(1, 1)).await.unwrap_err();
    assert!(matches!(error, Error::Halted(..)), "{error:?}");
    assert!(error.to_string().contains("secret is empty"), "{error}");
}
