//! Hashes, signatures and implicit accounts follow their standards.

use near_intents_core::{Nonce, PublicKey, Refusal, Signed, Verified};

/// NEP-413 has an example message but no hashes, so these come from an independent program.
#[test]
fn near_messages_hash_with_and_without_a_callback() {
    let nonce = Nonce(core::array::from_fn(|at| at as u8));
    let hash = |callback_url: Option<&str>| {
        let signed = serde_json::json!({
            "standard": "nep413",
            "payload": { "message": "hi", "nonce": nonce, "recipient": "myapp.com", "callbackUrl": callback_url },
            "public_key": "ed25519:8rVvtHWFr8hasdQGGD5WiQBTyr4iH2ruEPPVfj491RPN",
            "signature": "ed25519:4N9DSi9Vh6w9Jq1ybkiS2g9fb1P1jM2Uh35huT3qc6PM8yeCQYE1gPTCN9iDQA6vh9NFrqCP1xWpHJET9U7AnJ7x",
        });
        let signed: Signed = serde_json::from_value(signed).unwrap();
        data_encoding::HEXLOWER.encode(&signed.hash().0)
    };
    assert_eq!(
        hash(Some("myapp.com/callback")),
        "c9ce5de288f7de6d83e2303e56c7615949da83867ea33c0747ed45c47ef50148"
    );
    assert_eq!(
        hash(None),
        "0e80e1606a46e66fcb450f6ceb55803921e465fddee8216463cf7b2680c09f37"
    );
}

/// Uses the test vector from SEP-53, Stellar's standard for signed messages.
#[test]
fn stellar_messages_are_verified() {
    let key = data_encoding::BASE32
        .decode(b"GBXFXNDLV4LSWA4VB7YIL5GBD7BVNR22SGBTDKMO2SBZZHDXSKZYCP7L")
        .unwrap();
    let signature = data_encoding::BASE64
        .decode(b"fO5dbYhXUhBMhe6kId/cuVq/AfEnHRHEvsP8vXh03M1uLpi5e46yO2Q8rEBzu3feXQewcQE5GArp88u6ePK6BA==")
        .unwrap();
    let signed = |payload: &str| Signed::Sep53 {
        payload: payload.into(),
        // Strip the address's version byte and checksum.
        public_key: PublicKey::Ed25519(key[1..33].try_into().unwrap()),
        signature: near_intents_core::Signature::Ed25519(signature.as_slice().try_into().unwrap()),
    };
    // The text is not an intent, so parsing fails with `Malformed`. Parsing happens only after
    // the signature is verified, so that error proves that the signature was accepted.
    let refused = |payload| Verified::new(signed(payload)).unwrap_err();
    assert!(matches!(refused("Hello, World!"), Refusal::Malformed(_)));
    assert_eq!(refused("Hello, world!"), Refusal::InvalidSignature);
}

#[test]
fn implicit_accounts_follow_from_keys() {
    let key: PublicKey = "ed25519:8rVvtHWFr8hasdQGGD5WiQBTyr4iH2ruEPPVfj491RPN"
        .parse()
        .unwrap();
    assert_eq!(
        key.implicit_account().as_str(),
        "74affa71ab030d400fdfa1bed033dfa6fd3ae34f92d17c046ebe368e80d53751"
    );
}
