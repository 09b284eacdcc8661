//! Hashes, signatures and implicit accounts follow their standards.

use {
    crate::common::{nonce, payload, wallet},
    data_encoding::BASE64URL_NOPAD,
    ed25519_dalek::{Signer, SigningKey},
    near_intents_core::{Nonce, PublicKey, Refusal, Signature, Signed, Verified, WebAuthn},
    serde_json::{Value, json},
    sha2::{Digest, Sha256},
};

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
        signature: Signature::Ed25519(signature.as_slice().try_into().unwrap()),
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

/// Messages signed with Node.js for these tests. Their hashes, accounts and JSON come from the
/// NEAR Intents SDK 0.72.
const WALLETS: [(&str, &str); 3] = [
    (
        "DEc1v2AA6iYgJunTFEqqiH62VUVP8UVt6Le8dgue5M1H",
        r#"{
            "standard": "webauthn",
            "payload": "{\"signer_id\":\"0x5a49d9a6b2de8ed966d2e226e92695cde9303734\",\"verifying_contract\":\"intents.near\",\"deadline\":\"2026-01-01T00:01:00Z\",\"nonce\":\"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=\",\"note\":\"é\"}",
            "public_key": "p256:4UC6EppeqFnQJPkc7gMa4YgxHvUdJep83QAUnmYS5x6YwjFjaR2tVJ2cViFnchrfHfTqiDiZHGPu27uR3FSyQ82A",
            "signature": "p256:3ZuKoGDKj6aQhyru19xN2cqCV5gj2xNH1gUtwCVRLqbJpm8jcSUBbL99vgNc8XCGwWF84x2UgwK2GiuPMLRsZurz",
            "client_data_json": "{\"type\":\"webauthn.get\",\"challenge\":\"tchi1jqjBFFrJBaqt_wKtAQCSb_481fCHGTTPsIDkhA\",\"origin\":\"https://example.com\",\"crossOrigin\":false}",
            "authenticator_data": "o3mm9u6vuaVeN4wRgDTidR5oL6ufLTCrE9ISVYbOGUcdAAAACQ"
        }"#,
    ),
    (
        "6S52mvyRCcdtxQyfV4apKNp1kpsMwJdcdNhcCLzXHbi3",
        r#"{
            "standard": "webauthn",
            "payload": "{\"signer_id\":\"4f87a6b4d758d4fa2374ec8624de3bd1bda6df0fd22be027d2f739aad052d54f\",\"verifying_contract\":\"intents.near\",\"deadline\":\"2026-01-01T00:01:00Z\",\"nonce\":\"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=\",\"note\":\"é\"}",
            "public_key": "ed25519:6MTBNFF68biZfayaXtt3gAZ4xQ4DdKpTSEDFjvcoDBJn",
            "signature": "ed25519:2o39Q8KC1FkBvX8N7K1W9gchYMpiNgQBsugsVMdrSw6rMBh3jFRPg2vX1Q45Uxc8aEAqktM3TnXJVkBnTrwFUuMM",
            "client_data_json": "{\"type\":\"webauthn.get\",\"challenge\":\"ULaDJB-oV4VGj9WuSJIGcpUio6vLj7ib5qvi3PY05FQ\",\"origin\":\"https://example.com\",\"crossOrigin\":false}",
            "authenticator_data": "o3mm9u6vuaVeN4wRgDTidR5oL6ufLTCrE9ISVYbOGUcdAAAACQ"
        }"#,
    ),
    (
        "4Hu5T6m7bnbadhR2kSoopJveRKDiEUKohnDtd2pZu5Mc",
        r#"{
            "standard": "ton_connect",
            "address": "-1:fbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfbfb",
            "domain": "example.com",
            "timestamp": 1767225600,
            "payload": {
                "type": "text",
                "text": "{\"signer_id\":\"5bb35a2ef704b7173c43ac6ae06d236f07ada6af5c1cc8001a99910506ba9c8d\",\"verifying_contract\":\"intents.near\",\"deadline\":\"2026-01-01T00:01:00Z\",\"nonce\":\"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc=\",\"note\":\"é\"}"
            },
            "public_key": "ed25519:7Axiny8FLhX8V2zxt3oSBrTeMVpMQ1NH36msVkzXry8p",
            "signature": "ed25519:46zV4GawY7wUeePbh9JEwTcFMHNvHJNPxsfy5R6fQZ7pXKSNXQSqH7Hh2gWL3r81RYN3L4ebTM371dEjvYZ7bGE3"
        }"#,
    ),
];

fn changed(message: &str, field: &str, value: Value) -> Result<Verified, Refusal> {
    let mut message: Value = serde_json::from_str(message).unwrap();
    message[field] = value;
    Verified::from_json(&message.to_string())
}

#[test]
fn passkeys_and_ton_wallets_agree_with_the_sdk() {
    for (hash, message) in WALLETS {
        let verified = Verified::from_json(message).unwrap();
        let message: Value = serde_json::from_str(message).unwrap();
        assert_eq!(verified.hash().to_string(), hash);
        assert_eq!(
            verified.key().implicit_account(),
            verified.payload().signer_id
        );
        assert_eq!(verified.check_format(), Ok(()));
        assert_eq!(
            verified.unknown_to_first_release(),
            message["standard"].as_str()
        );
        let written: Value = serde_json::from_str(&verified.signed().to_json()).unwrap();
        assert_eq!(written, message);
        let stored = postcard::to_stdvec(&verified).unwrap();
        let read: Verified = postcard::from_bytes(&stored).unwrap();
        assert_eq!((read.check_again(), read), (Ok(()), verified));
    }
}

#[test]
fn changing_any_byte_of_a_passkey_or_ton_message_invalidates_it() {
    for (_, message) in WALLETS {
        let message = Signed::from_json(message).unwrap().to_json();
        for at in 0..message.len() {
            let mut bytes = message.clone().into_bytes();
            bytes[at] ^= 1;
            let damaged = String::from_utf8(bytes).unwrap();
            assert!(Verified::from_json(&damaged).is_err(), "{damaged}");
        }
    }
}

#[test]
fn ton_addresses_and_timestamps_are_read_in_every_form() {
    let message = WALLETS[2].1;
    for (field, value) in [
        (
            "address",
            "Ef_7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-75c",
        ),
        (
            "address",
            "0f/7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+/v7+1gT",
        ),
        ("timestamp", "2026-01-01T01:00:00+01:00"),
    ] {
        assert_eq!(
            changed(message, field, json!(value)),
            Verified::from_json(message)
        );
    }
    for (field, value) in [
        (
            "address",
            json!("Ef_7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-_v7-75d"),
        ),
        ("address", json!("0:fb")),
        ("timestamp", json!(-1)),
        ("timestamp", json!("1969-12-31T23:59:59Z")),
        ("payload", json!({ "type": "binary", "bytes": "" })),
    ] {
        let read = changed(message, field, value);
        assert!(matches!(read, Err(Refusal::Malformed(_))), "{read:?}");
    }
}

#[test]
fn ton_messages_must_be_signed_by_their_deadline() {
    let Ok(Signed::TonConnect(mut message)) = Signed::from_json(WALLETS[2].1) else {
        panic!("not a TON message");
    };
    message.public_key = wallet(1).public_key();
    let start = message.timestamp;
    for (seconds, valid) in [(60, true), (61, false)] {
        message.timestamp = start + seconds;
        let hash = Signed::TonConnect(message.clone()).hash();
        message.signature = sign(&hash.0);
        let verified = Verified::new(Signed::TonConnect(message.clone())).unwrap();
        assert_eq!(verified.check_format().is_ok(), valid);
    }
}

/// Signs with the key of `wallet(1)`.
fn sign(message: &[u8]) -> Signature {
    Signature::Ed25519(SigningKey::from_bytes(&[1; 32]).sign(message).to_bytes())
}

#[test]
fn a_passkey_must_assert_this_payload_with_the_user_present() {
    let payload = json!(payload(&wallet(1), nonce(1), vec![])).to_string();
    let challenge = BASE64URL_NOPAD.encode(&Sha256::digest(&payload));
    let other = BASE64URL_NOPAD.encode(&[0; 32]);
    for (kind, challenge, flags, len, valid) in [
        ("webauthn.get", &challenge, 0x01, 37, true),
        ("webauthn.get", &challenge, 0x89, 50, true),
        ("webauthn.get", &challenge, 0x04, 37, false),
        ("webauthn.get", &challenge, 0x11, 37, false),
        ("webauthn.get", &challenge, 0x01, 36, false),
        ("webauthn.get", &other, 0x01, 37, false),
        ("webauthn.create", &challenge, 0x01, 37, false),
    ] {
        let client = json!({ "type": kind, "challenge": challenge, "origin": "" }).to_string();
        let mut data = vec![0; len];
        data[32] = flags;
        let read = Verified::new(Signed::WebAuthn(WebAuthn {
            payload: payload.clone(),
            public_key: wallet(1).public_key(),
            signature: sign(&[&data[..], &Sha256::digest(&client)].concat()),
            client_data_json: client,
            authenticator_data: data,
        }));
        let expected = (!valid).then_some(Refusal::InvalidSignature);
        assert_eq!(read.err(), expected, "{kind} {flags:#x} {len}");
    }
}

#[test]
fn p256_signatures_with_a_high_s_are_refused() {
    let message = WALLETS[0].1;
    let Ok(Signed::WebAuthn(WebAuthn {
        signature: Signature::P256(low),
        ..
    })) = Signed::from_json(message)
    else {
        panic!("not a P-256 passkey");
    };
    let (r, s) = p256::ecdsa::Signature::from_slice(&low)
        .unwrap()
        .split_scalars();
    let high = p256::ecdsa::Signature::from_scalars(r, -s).unwrap();
    let high = json!(Signature::P256(high.to_bytes().into()));
    assert_eq!(
        changed(message, "signature", high),
        Err(Refusal::InvalidSignature)
    );
}
