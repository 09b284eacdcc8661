//! Tests interoperability with `jsonwebtoken` in both directions.

use {
    chrono::Utc,
    jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, Header, Validation, decode, encode},
    mosaik_jwt::{
        Claims, EdDsaSigningKey, Es256SigningKey, Es384SigningKey, Hs256, Hs384, Hs512, Jwt,
        SigningKey, VerifyingKey, sign,
    },
    serde_json::{Value, json},
};

const PEER: [u8; 32] = [7; 32];

/// Prepends a hex-encoded PKCS #8 header to a secret key.
fn enveloped(envelope: &str, key: &[u8]) -> Vec<u8> {
    let envelope = data_encoding::HEXLOWER.decode(envelope.as_bytes());
    [&envelope.expect("digits")[..], key].concat()
}

fn both_ways(
    algorithm: Algorithm,
    (signing, verifying): (SigningKey, VerifyingKey),
    (encoding, decoding): (EncodingKey, DecodingKey),
) {
    let now = Utc::now();
    let claims = json!({
        "iss": "joe", "aud": "us", "exp": now.timestamp() + 60, "cnf": Claims::confirmation(&PEER),
    });
    let policy = Jwt::with_key(verifying)
        .allow_issuer("joe")
        .allow_audience("us");
    let theirs = encode(&Header::new(algorithm), &claims, &encoding).expect("signed");
    let checked = policy.check(theirs.as_bytes(), &PEER, now);
    assert!(checked.is_ok(), "{algorithm:?}: {checked:?}");

    let ours = sign(&signing, claims.as_object().expect("an object"));
    let mut validation = Validation::new(algorithm);
    validation.set_issuer(&["joe"]);
    validation.set_audience(&["us"]);
    let read = decode::<Value>(&ours, &decoding, &validation);
    assert_eq!(read.expect("it reads ours").claims, claims, "{algorithm:?}");
}

#[test]
fn tokens_interoperate_with_jsonwebtoken() {
    let (secret, hs256, hs384, hs512) = (
        [5; 64],
        Hs256::new([5; 32]),
        Hs384::new([5; 48]),
        Hs512::new([5; 64]),
    );
    let shared = |bytes| {
        let secret = &secret[..bytes];
        let keys = (
            EncodingKey::from_secret(secret),
            DecodingKey::from_secret(secret),
        );
        (keys.0.expect("long enough"), keys.1.expect("long enough"))
    };
    both_ways(Algorithm::HS256, (hs256.into(), hs256.into()), shared(32));
    both_ways(Algorithm::HS384, (hs384.into(), hs384.into()), shared(48));
    both_ways(Algorithm::HS512, (hs512.into(), hs512.into()), shared(64));

    let seed = [9; 32];
    let ours = EdDsaSigningKey::from_bytes(seed);
    let public = ed25519_dalek::SigningKey::from_bytes(&seed).verifying_key();
    let theirs = (
        EncodingKey::from_ed_der(&enveloped("302e020100300506032b657004220420", &seed)),
        DecodingKey::from_ed_der(public.as_bytes()),
    );
    let keys = (ours.clone().into(), ours.verifying_key().into());
    both_ways(Algorithm::EdDSA, keys, theirs);

    let ours = Es256SigningKey::from_bytes(seed);
    let secret = p256::ecdsa::SigningKey::from_slice(&seed).expect("a key");
    let envelope = "3041020100301306072a8648ce3d020106082a8648ce3d030107042730250201010420";
    let theirs = (
        EncodingKey::from_ec_der(&enveloped(envelope, &seed)),
        DecodingKey::from_ec_der(secret.verifying_key().to_sec1_point(false).as_bytes()),
    );
    let keys = (ours.clone().into(), ours.verifying_key().into());
    both_ways(Algorithm::ES256, keys, theirs);

    let seed = [9; 48];
    let ours = Es384SigningKey::from_bytes(seed);
    let secret = p384::ecdsa::SigningKey::from_slice(&seed).expect("a key");
    let envelope = "304e020100301006072a8648ce3d020106052b81040022043730350201010430";
    let theirs = (
        EncodingKey::from_ec_der(&enveloped(envelope, &seed)),
        DecodingKey::from_ec_der(secret.verifying_key().to_sec1_point(false).as_bytes()),
    );
    let keys = (ours.clone().into(), ours.verifying_key().into());
    both_ways(Algorithm::ES384, keys, theirs);
}
