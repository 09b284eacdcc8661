//! Parses JSON objects and rejects duplicate keys.
//!
//! Parsers disagree on which duplicate wins, so a verifier could read a different value than the
//! signer intended (RFC 7515, section 4).

use {
    core::fmt,
    serde::{
        Deserialize, Deserializer,
        de::{self, MapAccess, SeqAccess, Visitor},
    },
    serde_json::{Map, Value},
    std::collections::HashSet,
};

/// Parses a JSON object, rejecting duplicate keys at any depth.
pub(crate) fn object(text: &[u8]) -> Result<Map<String, Value>, serde_json::Error> {
    // Parse twice: first to find duplicate keys, then to build the values. Building them in
    // the visitor would be fragile, because `serde_json` represents numbers differently
    // depending on Cargo features that any crate in the build can enable.
    serde_json::from_slice::<Unique>(text)?;
    serde_json::from_slice(text)
}

/// A visitor that fails on duplicate keys and discards the values.
struct Unique;

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self).map(|()| Self)
    }
}

impl<'de> Visitor<'de> for Unique {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        while seq.next_element::<Self>()?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let mut names = HashSet::new();
        while let Some(name) = map.next_key::<String>()? {
            map.next_value::<Self>()?;
            if let Some(name) = names.replace(name) {
                let twice = format_args!("`{name}` appears twice");
                return Err(de::Error::custom(twice));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duplicate_keys_are_refused_at_any_depth() {
        let text = br#"{"a": [1, -1, 0.5, null, true, "x", {"a": {}}], "b": {"a": 1}}"#;
        let read = object(text).expect("names may come again elsewhere");
        assert_eq!(
            Value::Object(read),
            serde_json::from_slice::<Value>(text).expect("JSON")
        );
        for twice in [
            r#"{"a": 1, "a": 1}"#,
            r#"{"a": 1, "\u0061": 2}"#,
            r#"{"b": [{"a": 1, "a": 2}]}"#,
        ] {
            let refused = object(twice.as_bytes()).expect_err("twice");
            assert!(
                refused.to_string().contains("`a` appears twice"),
                "{refused}"
            );
        }
        for none in ["[]", "1", "", "{} {}", "{", "\u{feff}{}"] {
            assert!(object(none.as_bytes()).is_err(), "{none}");
        }
    }
}
