//! Verifies third-party CCA tokens with synthetic keys. No real hardware evidence is public.

use {
    mosaik_attest::{
        Refusal,
        cca::{PlatformKey, verify},
    },
    testkit::vectors::{cca_token, file, read},
};

fn key() -> PlatformKey {
    let mut instance = [2; 33];
    instance[0] = 1;
    let key = "0430a0424cd21c2944838a2d75c92b37e76ea20d9f00893a3b4eee8a3c0aafec3e\
               e04b65e92456d9888b52b379bdfbd51ee869ef1f0fc65b6659695b6cce081723";
    PlatformKey {
        implementation: [0; 32],
        instance,
        key: hex::decode(key).unwrap(),
    }
}

#[test]
fn a_token_of_a_known_platform_is_accepted() {
    let claims = verify(&cca_token(), &[key()]).unwrap();
    assert_eq!(claims.report_data.as_slice(), b"AB".repeat(32));
    assert_eq!(claims.initial, [b'C'; 64]);
    assert_eq!(claims.extensible, [[b'C'; 64]; 4]);
}

#[test]
fn tokens_of_unknown_platforms_are_refused() {
    assert_eq!(verify(&cca_token(), &[]), Err(Refusal::QuoteIssuer));
    let other = PlatformKey {
        implementation: [1; 32],
        ..key()
    };
    assert_eq!(verify(&cca_token(), &[other]), Err(Refusal::QuoteIssuer));
    let mut other = key();
    other.key = hex::decode(
        // The curve's generator point: a valid public key, but not the signer's.
        "046b17d1f2e12c4247f8bce6e563a440f277037d812deb33a0f4a13945d898c296\
         4fe342e2fe1a7f9b8ee7eb4a7c0f9e162bce33576b315ececbb6406837bf51f5",
    )
    .unwrap();
    assert_eq!(verify(&cca_token(), &[other]), Err(Refusal::Signature));
}

#[test]
fn every_changed_byte_and_every_truncation_is_refused() {
    let mut keys =
        PlatformKey::all_from_json(&read(&file("attestation/cca-platform-key.json"))).unwrap();
    keys.push(key());
    let profiles =
        ["first", "2023"].map(|it| read(&file(&format!("attestation/cca-{it}-profile.cbor"))));
    for mut token in profiles.into_iter().chain([cca_token()]) {
        verify(&token, &keys).unwrap();
        for at in 0..token.len() {
            token[at] ^= 1 << (at % 8);
            assert!(verify(&token, &keys).is_err(), "byte {at}");
            token[at] ^= 1 << (at % 8);
        }
        for length in 0..token.len() {
            assert!(verify(&token[..length], &keys).is_err(), "{length} bytes");
        }
    }
}
