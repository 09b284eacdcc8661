//! Verifies messages that real wallets signed. `docs/internals/testing.md` says how to run these tests.

mod parse;

use {
    near_intents_core::{Hash, PublicKey, Refusal, Signed, Verified},
    parse::all,
    proptest::prelude::*,
    serde::Deserialize,
    testkit::vectors::{file, read},
};

const SIGNATURES: &str = "near-signatures.json";

#[derive(Deserialize)]
struct Vectors {
    vectors: Vec<Vector>,
}

#[derive(Deserialize)]
struct Vector {
    signed: Signed,
    signer: String,
    intent_hash: Hash,
    signature_valid: bool,
}

fn vectors() -> Vec<Vector> {
    let vectors: Vectors = serde_json::from_slice(&read(&file(SIGNATURES))).unwrap();
    vectors.vectors
}

/// Returns whether a secp256k1 `key` has the address `signer`. Always `true` for other key types.
fn signs_for(key: PublicKey, signer: &str) -> bool {
    !matches!(key, PublicKey::Secp256k1(_))
        || key.implicit_account().as_str() == signer.to_lowercase()
}

#[test]
fn published_vectors_verify_as_expected() {
    let vectors = vectors();
    assert_eq!(vectors.len(), 16);
    for vector in vectors {
        let hash = vector.signed.hash();
        assert_eq!(hash, vector.intent_hash);
        let valid = match Verified::new(vector.signed.clone()) {
            Ok(verified) => {
                assert_eq!(verified.payload().signer_id.as_str(), vector.signer);
                signs_for(verified.key(), &vector.signer)
            }
            // One vector has a valid signature but a mixed-case address, which NEAR rejects.
            Err(Refusal::Malformed(why)) => {
                assert!(
                    why.contains("invalid account id") && vector.signer.contains('C'),
                    "{why}"
                );
                true
            }
            Err(why) => panic!("{hash}: {why}"),
        };
        assert_eq!(valid, vector.signature_valid, "{hash}");
    }
}

#[test]
fn a_changed_message_is_refused() {
    for vector in vectors() {
        let mut signed = vector.signed;
        match &mut signed {
            Signed::Nep413 { payload, .. } => payload.message.push(' '),
            Signed::Erc191 { payload, .. }
            | Signed::Tip191 { payload, .. }
            | Signed::RawEd25519 { payload, .. }
            | Signed::Sep53 { payload, .. } => payload.push(' '),
            Signed::WebAuthn(message) => message.payload.push(' '),
            Signed::TonConnect(message) => message.payload.push(' '),
            other => panic!("this test cannot change {other:?}"),
        }
        match Verified::new(signed) {
            Err(why) => assert!(matches!(
                why,
                Refusal::InvalidSignature | Refusal::Malformed(_)
            )),
            Ok(verified) => assert!(!signs_for(verified.key(), &vector.signer)),
        }
    }
}

#[test]
fn signed_messages_round_trip_through_storage() {
    for vector in vectors() {
        let json = serde_json::to_string(&vector.signed).unwrap();
        assert_eq!(
            serde_json::from_str::<Signed>(&json).unwrap(),
            vector.signed
        );
        let Ok(verified) = Verified::from_json(&json) else {
            continue;
        };
        let stored = postcard::to_stdvec(&verified).unwrap();
        let read: Verified = postcard::from_bytes(&stored).unwrap();
        assert_eq!(read, verified);
        assert_eq!(read.check_again(), Ok(()));
    }
}

fn messages() -> Vec<String> {
    let file: serde_json::Value = serde_json::from_slice(&read(&file(SIGNATURES))).unwrap();
    let vectors = file["vectors"].as_array().unwrap();
    vectors
        .iter()
        .map(|vector| vector["signed"].to_string())
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn damaged_messages_are_read_or_refused(
        vector in 0..16_usize,
        damage in prop::collection::vec((any::<prop::sample::Index>(), "[ -~é]{0,3}", 0..4_usize), 1..4),
    ) {
        let mut message: Vec<char> = messages()[vector].chars().collect();
        for (at, new, old) in damage {
            let at = at.index(message.len());
            let end = message.len().min(at + old);
            message.splice(at..end, new.chars());
        }
        all(&message.into_iter().collect::<String>());
    }
}
