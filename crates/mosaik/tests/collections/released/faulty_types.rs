//! A map for each kind of type that 0.7.0 described wrongly. `fixtures/write-types.rs` compiles this file with that release.

use {
    core::fmt::Debug,
    mosaik::{
        Network,
        collections::{Key, Map},
    },
    serde::{Deserialize, Deserializer, Serialize},
};

macro_rules! types {
    ($($item:item)*) => { $(#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)] $item)* };
}

types! {
    enum Similar { Counter { value: u64 }, Gauge { value: i64 } }
    enum HiddenJson { Progress(u8, u8), Finished(u8, serde_json::Value) }
    enum Skipping { #[serde(skip)] _Local, Credit(u64), Debit(u64) }
    enum Aliased { #[serde(alias = "Canceled")] Cancelled }
    struct Validated { #[serde(deserialize_with = "address")] from: String, to: String }
    struct Shapeless { #[serde(deserialize_with = "trusted")] name: String, fee: i64 }
}

fn address<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    let valid = Some(String::deserialize(from)?).filter(|text| text.starts_with("0x"));
    valid.ok_or_else(|| serde::de::Error::custom("not an address"))
}

fn trusted<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    address(from).inspect_err(|_| panic!("this type panics on a placeholder"))
}

/// Writes each value under itself as the key. If the entry `exists`, the write is conditional on that.
pub async fn exchange_all(node: &Network, exists: bool) {
    async fn exchange<T: Key + Debug>(node: &Network, exists: bool, name: &str, value: T) {
        let map = Map::<T, T>::writer(node, name);
        map.when().online().await;
        let expected = exists.then(|| value.clone());
        assert_eq!(map.get(&value), expected);
        let version = map
            .compare_exchange(value.clone(), expected, Some(value.clone()))
            .await;
        assert!(version.unwrap().applied(), "{name}");
        assert_eq!(map.iter().collect::<Vec<_>>(), [(value.clone(), value)]);
    }
    let text = || "0xab".to_owned();
    tokio::join!(
        exchange(node, exists, "similar", Similar::Gauge { value: -5 }),
        exchange(node, exists, "json", HiddenJson::Finished(1, 2.into())),
        exchange(node, exists, "skipping", Skipping::Credit(100)),
        exchange(node, exists, "aliased", Aliased::Cancelled),
        exchange(
            node,
            exists,
            "validated",
            Validated {
                from: text(),
                to: text()
            }
        ),
        exchange(
            node,
            exists,
            "shapeless",
            Shapeless {
                name: text(),
                fee: -5
            }
        ),
    );
}
