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

const SECRET: &str = "sesame, and enough further characters";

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
    // The hash is how the data of a short secret opens.
    for secret in ["sesame".to_owned(), blake3::hash(b"sesame").to_string()] {
        assert_eq!(
            id(CollectionConfig::default().with_secret(secret)),
            "f4e22f121b30e68160475b98a6abe2b19741cfba436985fd7a11ec45e84bfad3"
        );
    }
}

#[tokio::test]
async fn every_kind_and_the_macro_use_the_secret() {
    use collections::{Cell, Lock, Locks, Once, PriorityQueue, Set, Vec};
    mosaik::collection!(Prices = Map<u8, u8>, "prices", secret: SECRET);
    let node = node(network_id()).await;
    let secret = CollectionConfig::default().with_secret(SECRET);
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
    let secret = alone().with_secret(SECRET);
    let keeper = on_disk(network, directory.path(), None).await;
    let kept = prices(&keeper, secret.clone());
    within("online", kept.when().online()).await;
    succeeds("a write", kept.insert(1, 45)).await;
    let shown = format!("{secret:?} {kept:?} {:?}", keeper.inspect());
    assert!(!shown.contains("sesame"));

    for config in [alone(), alone().with_secret([7; 32])] {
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
async fn an_empty_or_short_secret_opens_nothing() {
    let node = node(network_id()).await;
    for (secret, cause) in [
        ("\u{feff} \r\n", "secret is empty"),
        (&SECRET[..31], "fewer than 32 characters"),
    ] {
        let config = alone().with_secret(secret);
        let map = prices(&node, config.clone());
        let error = within("it fails", map.insert(1, 1)).await.unwrap_err();
        assert!(matches!(error, Error::Halted(..)), "{error:?}");
        let client = Map::<u8, u8>::client_with_config(&node, "prices", config);
        let refused = within("it fails", client.get(&1)).await.unwrap_err();
        for text in [error.to_string(), refused.to_string()] {
            assert!(text.contains(cause) && !text.contains("sesame"), "{text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_with_a_short_secret_opens_with_its_hash_and_migrates() {
    let (network, [directory]) = (network_id(), data_dirs());
    let before = on_disk(network, directory.path(), None).await;
    let hashed = prices(
        &before,
        alone().with_secret(blake3::hash(b"sesame").to_string()),
    );
    within("online", hashed.when().online()).await;
    succeeds("a write", hashed.insert(1, 45)).await;
    before.close().await;

    let after = on_disk(network, directory.path(), None).await;
    let (old, new) = (alone().with_secret("sesame"), alone().with_secret(SECRET));
    let map = prices(
        &after,
        new.migrating_from::<Map<u8, u8>, Map<u8, u8>>(old, Ok),
    );
    within("the migration", map.when().online()).await;
    assert_eq!(map.get(&1), Some(45));
}
