//! Restricts CBOR (RFC 8949) to the part that tokens use, and looks up claims.

use {
    crate::Refusal,
    ciborium_ll::{Decoder, Header, tag},
    coset::cbor::{Value, de::from_reader_with_recursion_limit},
    std::collections::BTreeSet,
};

/// Maximum nesting of arrays, maps and tags, with a margin above the three levels that tokens need.
const MAX_DEPTH: usize = 7;

/// Decodes exactly one value, rejecting trailing bytes.
pub(super) fn read(bytes: &[u8]) -> Result<Value, Refusal> {
    let mut rest = bytes;
    let value = from_reader_with_recursion_limit(&mut rest, MAX_DEPTH).ok();
    let value = value.filter(|value| rest.is_empty() && is_plain(bytes) && has_unique_keys(value));
    value.ok_or_else(|| {
        Refusal::Malformed("the token is truncated, or its CBOR is invalid or unsupported".into())
    })
}

/// Returns whether all lengths are definite, all numbers fit an `i64`, and no simple value occurs.
fn is_plain(mut rest: &[u8]) -> bool {
    while !rest.is_empty() {
        let content = match Decoder::from(&mut rest).pull() {
            Ok(Header::Bytes(Some(length)) | Header::Text(Some(length))) => length,
            Ok(Header::Positive(n) | Header::Negative(n)) if i64::try_from(n).is_ok() => 0,
            Ok(Header::Tag(tag::BIGPOS | tag::BIGNEG)) => return false,
            Ok(Header::Array(Some(_)) | Header::Map(Some(_)) | Header::Tag(_)) => 0,
            _ => return false,
        };
        rest = rest.get(content..).unwrap_or_default();
    }
    true
}

/// Returns whether no map repeats an integer key, on whose value parsers would disagree.
fn has_unique_keys(value: &Value) -> bool {
    match value {
        Value::Array(all) => all.iter().all(has_unique_keys),
        Value::Tag(_, value) => has_unique_keys(value),
        Value::Map(entries) => {
            let mut seen = BTreeSet::new();
            entries.iter().all(|(key, value)| {
                let is_new = key.as_integer().is_none_or(|key| seen.insert(key));
                is_new && has_unique_keys(key) && has_unique_keys(value)
            })
        }
        _ => true,
    }
}

/// Looks up an integer key in a map.
pub(super) fn get(map: &Value, key: i64) -> Option<&Value> {
    let entry = map.as_map()?.iter().find(|entry| entry.0 == key.into());
    entry.map(|(_, value)| value)
}

/// Looks up an integer in a map.
pub(super) fn integer(map: &Value, key: i64) -> Option<i64> {
    get(map, key)?.as_integer()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_cbor_of_tokens_is_read() {
        for (what, accepted, refused) in [
            ("trailing bytes", "00", "0000"),
            ("indefinite arrays", "8100", "9f00ff"),
            ("indefinite maps", "a0", "bfff"),
            ("indefinite bytes", "41ff", "5f41ffff"),
            ("indefinite text", "6161", "7f6161ff"),
            ("invalid text", "62c3a9", "61ff"),
            ("floats", "43f93c00", "f93c00"),
            ("simple values", "8118f6", "81f6"),
            ("large numbers", "3b7fffffffffffffff", "3b8000000000000000"),
            ("big numbers", "c44101", "c24101"),
            ("duplicate keys", "81a201000200", "81a20100180100"),
            ("deep arrays", "8181818181818100", "818181818181818100"),
            ("deep tags", "c6c6c6c6c6c6c600", "c6c6c6c6c6c6c6c600"),
            (
                "huge arrays",
                "9b000000000000000100",
                "9b7fffffffffffffff00",
            ),
            ("huge bytes", "5b000000000000000100", "5b7fffffffffffffff00"),
        ] {
            assert!(read(&hex::decode(accepted).unwrap()).is_ok(), "{what}");
            assert!(read(&hex::decode(refused).unwrap()).is_err(), "{what}");
        }
    }
}
