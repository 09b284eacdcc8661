//! Tests collections whose value type differs between programs or versions.

use {
    super::{
        alone, later,
        support::{network_id, node, node_knowing, succeeds, until, within},
    },
    mosaik::collections::{Cell, Error, Map, Vec},
    serde::{Deserialize, Serialize},
};

mod released {
    #[derive(Clone, Debug, PartialEq, super::Serialize, super::Deserialize)]
    pub struct Product {
        pub name: String,
        pub cents: u32,
    }
}

/// A later version of the value type, renamed and with an extra field.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Article {
    name: String,
    #[serde(default)]
    stock: u64,
    cents: u32,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Station {
    celsius: f64,
}

// Guarantees: G3
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newer_value_type_opens_an_existing_collection() {
    let network = network_id();
    let first = node(network).await;
    let products = Map::<u8, released::Product>::writer_with_config(&first, "shop", alone());
    within("online", products.when().online()).await;
    let apple = released::Product {
        name: "apple".to_owned(),
        cents: 45,
    };
    succeeds("a write", products.insert(1, apple.clone())).await;

    let second = node_knowing(network, &first).await;
    let articles = Map::<u8, Article>::writer_with_config(&second, "shop", later());
    within("online", articles.when().online()).await;
    assert_eq!(articles.group_id(), products.group_id());
    let same = articles.get(&1).expect("it is there");
    assert_eq!(
        (same.name.as_str(), same.stock, same.cents),
        ("apple", 0, 45)
    );
    // `compare_exchange` matches the value even though it was written as the older type.
    let more = Article {
        stock: 9,
        ..same.clone()
    };
    let exchanged = articles.compare_exchange(1, Some(same), Some(more.clone()));
    let exchanged = within("a write", exchanged).await.expect("it is written");
    assert!(exchanged.applied());
    assert_eq!(articles.get(&1), Some(more));
    within("the version", products.when().reaches(exchanged)).await;
    assert_eq!(
        products.get(&1),
        Some(apple),
        "the earlier version reads on"
    );
    within("a write", products.remove(&1))
        .await
        .expect("and writes on");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_type_mismatch_is_reported_with_both_types() {
    let network = network_id();
    let first = node(network).await;
    let prices = Vec::<released::Product>::writer_with_config(&first, "list", alone());
    within("online", prices.when().online()).await;
    let apple = released::Product {
        name: "apple".to_owned(),
        cents: 45,
    };
    let version = succeeds("a write", prices.push_back(apple)).await;
    let second = node_knowing(network, &first).await;
    let stations = Vec::<Station>::writer_with_config(&second, "list", later());
    within("the version", stations.when().reaches(version)).await;
    let mismatch = stations.mismatch().expect("they do not match");
    assert!(mismatch.ours().ends_with("Station") && mismatch.theirs().ends_with("Product"));
    assert!(mismatch.differences().contains("celsius"), "{mismatch}");
    assert!(stations.try_get(0).is_err() && stations.lossy().iter().next().is_none());
    let error = within("an answer", stations.push_back(Station { celsius: 21.5 })).await;
    assert!(matches!(error, Err(Error::OtherType(_, told)) if told == mismatch));
    assert!(prices.mismatch().is_none(), "who was first is in the right");
    within("a write", prices.pop_back())
        .await
        .expect("it is written");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mismatched_reader_learns_the_collections_type() {
    let network = network_id();
    let first = node(network).await;
    let prices = Map::<String, u64>::writer_with_config(&first, "map", alone());
    within("online", prices.when().online()).await;
    let second = node_knowing(network, &first).await;
    let names = Map::<String, String>::reader_with_config(&second, "map", alone());
    until("it is told", || names.mismatch().is_some()).await;
    let mismatch = names.mismatch().expect("it was there just now");
    assert_eq!(mismatch.ours(), "map of text to text");
    assert_eq!(mismatch.theirs(), "map of text to u64");
    assert!(prices.mismatch().is_none(), "it has what it wants");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn self_describing_values_are_stored() {
    let node = node(network_id()).await;
    let cell = Cell::<serde_json::Value>::writer_with_config(&node, "json", alone());
    within("online", cell.when().online()).await;
    let value = serde_json::json!({ "a": [1, 2.5, null], "b": { "c": "text" } });
    succeeds("a write", cell.write(value.clone())).await;
    assert_eq!(cell.read(), Some(value.clone()));
    let exchanged = cell.compare_exchange(Some(value), None);
    assert!(
        within("a write", exchanged)
            .await
            .expect("it is written")
            .applied()
    );
}
