//! Feeds corrupted input to the token, key and revocation parsers.

#![allow(unreachable_pub, reason = "shared with the fuzz targets")]

#[path = "../../../../fuzz/src/tickets.rs"]
mod tickets;

use {
    mosaik_jwt::{EdDsaSigningKey, SigningKey, sign},
    proptest::{collection::vec, prelude::*, sample::Index},
    serde_json::{Map, json},
};

type Parser = fn(&[u8]) -> bool;

/// Returns each parser with a valid input.
fn parsers() -> [(Parser, Vec<u8>); 7] {
    let key = EdDsaSigningKey::from_bytes([1; 32]);
    let claims = json!({ "sub": "07".repeat(32), "exp": 1_800_000_000, "aud": ["a", "b"] });
    let claims: Map<_, _> = claims.as_object().expect("claims").clone();
    let token = sign(&SigningKey::from(key.clone()).with_id("1"), &claims);
    let set = format!("{{\"keys\": [{}]}}", key.verifying_key().to_jwk("1"));
    let list = format!(
        "# All\r\n\r\npeer {} issued before 2026-12-01T00:00:00.5Z\ntoken 1\nissuer a b\rissuer \"a, \"\"b\"\"\"\n",
        "07".repeat(32)
    );
    let keys: serde_json::Value =
        serde_json::from_str(include_str!("../key_formats.json")).expect("JSON");
    let pem = |path| {
        keys.pointer(path)
            .and_then(|pem| pem.as_str())
            .expect("PEM")
            .into()
    };
    [
        (tickets::keys, pem("/rsa/public/chain")),
        (tickets::keys, pem("/rsa/public/pkcs1")),
        (tickets::keys, pem("/ec/secret/sec1")),
        (tickets::token, token.into()),
        (tickets::keys, set.into()),
        (tickets::keys, key.to_secret_jwk("1").into()),
        (tickets::revocations, list.into()),
    ]
}

#[test]
fn valid_inputs_are_accepted() {
    for (parse, text) in parsers() {
        assert!(parse(&text), "{}", String::from_utf8_lossy(&text));
    }
}

proptest! {
    #[test]
    fn nothing_makes_a_parser_panic(
        which in 0..7_usize,
        changes in vec((any::<Index>(), any::<u8>()), 0..4),
        cut in any::<Index>(),
        more in vec(any::<u8>(), 0..16),
    ) {
        let (parse, mut text) = parsers()[which].clone();
        for (at, byte) in changes {
            let at = at.index(text.len());
            text[at] = byte;
        }
        parse(&text);
        text.truncate(cut.index(text.len()));
        text.extend(more);
        parse(&text);
    }
}
