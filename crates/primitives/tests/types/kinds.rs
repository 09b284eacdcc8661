//! One type for each way in which a release up to 0.7 went wrong, and which the grammar does not generate.

use {
    crate::properties::{Case, Containing},
    core::{fmt, marker::PhantomData, net::SocketAddr},
    mosaik_primitives::Digest,
    serde::{
        Deserialize, Deserializer, Serialize, Serializer,
        de::{DeserializeOwned, Error, SeqAccess, Visitor},
        ser::SerializeSeq,
    },
    uuid::Uuid,
};

/// No probe has a placeholder for this type.
type Code = Containing<'#'>;

/// A tuple whose body is unsigned in version 1, and an `N` afterwards. If `IS_LIST`, a list that always has the latter.
struct Versioned<N, const IS_LIST: bool>(u8, Result<N, u32>);

impl<N: Serialize, const IS_LIST: bool> Serialize for Versioned<N, IS_LIST> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        match &self.1 {
            Ok(body) if IS_LIST => {
                let mut list = to.serialize_seq(Some(2))?;
                list.serialize_element(&self.0)?;
                list.serialize_element(body)?;
                list.end()
            }
            Ok(body) => (self.0, body).serialize(to),
            Err(body) => (self.0, body).serialize(to),
        }
    }
}

impl<'de, N: DeserializeOwned, const IS_LIST: bool> Deserialize<'de> for Versioned<N, IS_LIST> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Parts<N, const IS_LIST: bool>(PhantomData<N>);
        impl<'de, N: DeserializeOwned, const IS_LIST: bool> Visitor<'de> for Parts<N, IS_LIST> {
            type Value = Versioned<N, IS_LIST>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a version and a body")
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Self::Value, A::Error> {
                let version = parts.next_element()?.unwrap_or(0);
                let body = if version == 1 && !IS_LIST {
                    parts.next_element()?.map(Err)
                } else {
                    parts.next_element()?.map(Ok)
                };
                Ok(Versioned(
                    version,
                    body.ok_or_else(|| A::Error::custom("no body"))?,
                ))
            }
        }
        if IS_LIST {
            from.deserialize_seq(Parts(PhantomData))
        } else {
            from.deserialize_tuple(2, Parts(PhantomData))
        }
    }
}

fn trusted<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    String::deserialize(from)
        .inspect(|text| assert!(!text.is_empty(), "this type panics on a placeholder"))
}

/// Makes a case of each type `Root`, whose `N` is widened in the extended version, and unsigned in the changed one.
macro_rules! kinds {
    ($($name:literal { $($item:item)* } $described:literal $values:literal)*) => {
        vec![$({
            $(#[derive(Serialize, Deserialize)] $item)*
            Case::new::<Root<i32>, Root<i64>, Root<u32>>($name, $described, $values)
        }),*]
    };
}

pub(crate) fn cases() -> Vec<Case> {
    let mut cases = kinds! {
        "similar variants" { enum Root<N> { Counter { value: u32 }, Gauge { value: N } } }
            "enum { Counter: { value: u32 }, Gauge: { value: i32 } }"
            r#"[{"Counter": {"value": 1}}, {"Gauge": {"value": -5}}, {"Gauge": {"value": 20}}]"#
        "equal variants" { enum Root<N> { A(u8, i32), B(u8, N) } }
            "enum { A: (u8, i32), B: (u8, i32) }" r#"[{"B": [1, 100]}]"#
        "hidden JSON" { enum Root<N> { A(N, u64), B(N, serde_json::Value) } }
            "enum { A: (i32, u64), B: (i32, anything) }" r#"[{"A": [1, 2]}, {"B": [1, 2]}, {"B": [1, {"a": 1}]}]"#
        "a skipped variant" { enum Root<N> { Tick, #[serde(skip)] _Local, Credit(N), Debit(N) } }
            "enum { Tick, Credit: i32, Debit: i32 }" r#"["Tick", {"Credit": 100}, {"Debit": 100}]"#
        "a field that is not read" { enum Root<N> { Tick, Sale { #[serde(skip_deserializing)] total: u8, discount: N } } }
            "enum { Tick, Sale: { discount: i32 } }" r#"["Tick", {"Sale": {"discount": 15}}]"#
        "a tag on a struct" { #[serde(tag = "type")] struct Tagged<N> { a: N } struct Root<N>(Option<Tagged<N>>); }
            "optional { a: i32 }" r#"[null, {"a": 3}]"#
        "validated neighbours" { struct Root<N> { from: Code, to: Code, amount: N } }
            "{ from: text, to: text, amount: i32 }" r#"[{"from": "a#", "to": "b#", "amount": 5}]"#
        "an adjacent tag" { #[serde(tag = "op", content = "of")] enum Root<N> { Put(N), Ping } }
            "{ op: enum { Put, Ping }, of: anything }" r#"[{"op": "Put", "of": 4}, {"op": "Ping"}]"#
        "no shape" { struct Root<N> { #[serde(deserialize_with = "trusted")] name: String, fee: N } }
            "" r#"[{"name": "a", "fee": 100}]"#
        "two forms in a tagged enum" { #[serde(tag = "type")] enum Root<N> { Peer { at: SocketAddr, n: N }, Id { id: Uuid }, Hash { of: Digest } } }
            "anything" r#"[{"type": "Peer", "at": "127.0.0.1:80", "n": 1}, {"type": "Id", "id": "67e55044-10b1-426f-9247-bb680e5fe0c8"},
                {"type": "Hash", "of": "0101010101010101010101010101010101010101010101010101010101010101"}]"#
        "two forms beside a flattened struct" { struct Peer { at: SocketAddr } struct Flat { #[serde(flatten)] peer: Peer } struct Root<N>(SocketAddr, N, Flat); }
            "(enum { V4: ([u8; 4], u16), V6: ([u8; 16], u16) }, i32, map from anything to anything)"
            r#"[["127.0.0.1:80", 1, {"at": "[::1]:80"}]]"#
    };
    cases.extend([
        Case::new::<Versioned<i32, false>, Versioned<i64, false>, Versioned<u32, false>>(
            "a version byte",
            "anything",
            "[[1, 7], [2, -4], [2, 7]]",
        ),
        Case::new::<Versioned<i32, true>, Versioned<i64, true>, Versioned<u32, true>>(
            "a mixed list",
            "anything",
            "[[1, -4]]",
        ),
    ]);
    cases
}
