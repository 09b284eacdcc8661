//! Tests required claims, expiry and key rotation.

use {
    chrono::{DateTime, Duration, Utc},
    mosaik_jwt::{
        Claims, EdDsaSigningKey, Es256SigningKey, Es256kSigningKey, Es384SigningKey,
        Es512SigningKey, Hs256, Hs384, Hs512, Jwt, KeySet, KeySetError, Leeway, MAX_KEYS, Refusal,
        SigningKey, VerifyingKey, sign,
    },
    serde_json::{Map, Value, json},
};

const NOW: i64 = 1_800_000_000;
const PEER: [u8; 32] = [7; 32];

fn at(seconds: i64) -> DateTime<Utc> {
    DateTime::from_timestamp(NOW + seconds, 0).expect("in range")
}

fn object(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(object) => object,
        _ => panic!("no object"),
    }
}

/// Returns a token for `PEER` that expires `seconds` after `NOW`.
fn token(key: impl Into<SigningKey>, seconds: i64) -> String {
    let confirmed = Claims::confirmation(&PEER);
    let claims = json!({ "iat": NOW, "exp": NOW + seconds, "sub": "alice", "cnf": confirmed });
    sign(&key.into(), &object(claims))
}

#[test]
fn every_key_type_verifies_only_its_own_signatures() {
    let (ed, es256, es256k) = (
        EdDsaSigningKey::random(),
        Es256SigningKey::random(),
        Es256kSigningKey::random(),
    );
    let (es384, es512) = (Es384SigningKey::random(), Es512SigningKey::random());
    let (hs256, hs384, hs512) = (
        Hs256::new([1; 32]),
        Hs384::new([1; 48]),
        Hs512::new([1; 64]),
    );
    let keys: [(SigningKey, VerifyingKey); 8] = [
        (ed.clone().into(), ed.verifying_key().into()),
        (es256.clone().into(), es256.verifying_key().into()),
        (es256k.clone().into(), es256k.verifying_key().into()),
        (es384.clone().into(), es384.verifying_key().into()),
        (es512.clone().into(), es512.verifying_key().into()),
        (hs256.into(), hs256.into()),
        (hs384.into(), hs384.into()),
        (hs512.into(), hs512.into()),
    ];
    for (signs, (signing, _)) in keys.iter().enumerate() {
        let token = token(signing.clone(), 60);
        for (checks, (_, verifying)) in keys.iter().enumerate() {
            let checked = Jwt::with_key(verifying.clone()).check(token.as_bytes(), &PEER, at(0));
            assert_eq!(
                checked.is_ok(),
                signs == checks,
                "{signing:?} {verifying:?} {checked:?}"
            );
        }
    }
    let secret = format!("{:?}{:?}{:?}", hs256, keys[5].0, keys[5].1);
    assert!(!secret.contains('1'), "{secret}");
}

#[test]
fn expiry_honours_clock_leeway_and_age_limits() {
    let key = EdDsaSigningKey::random();
    let policy = Jwt::with_key(key.verifying_key());
    let until = |policy: &Jwt, seconds, now| {
        let token = token(key.clone(), seconds);
        policy.check(token.as_bytes(), &PEER, at(now))
    };
    assert_eq!(until(&policy, 3600, 0), Ok(Some(at(3660))));
    assert_eq!(until(&policy, 30, 0), Ok(Some(at(33))), "a tenth at most");
    let expired = Refusal::Expired {
        expired: at(3600),
        now: at(3660),
    };
    assert_eq!(until(&policy, 3600, 3660), Err(expired.clone()));
    let text = expired.to_string();
    assert!(
        text.contains("2027-01-15 09:00:00") && text.contains("2027-01-15 09:01:00"),
        "{text}"
    );
    assert!(until(&policy, 3600, -60).is_ok());
    assert!(matches!(
        until(&policy, 3600, -61),
        Err(Refusal::TooEarly { .. })
    ));
    let zero = Duration::zero();
    let exact = policy.clone().with_leeway(Leeway {
        start: zero,
        end: zero,
    });
    assert_eq!(until(&exact, 3600, 0), Ok(Some(at(3600))));
    assert!(until(&exact, 3600, -1).is_err() && until(&exact, 3600, 3600).is_err());
    let young = exact.clone().max_age(Duration::minutes(10));
    assert_eq!(until(&young, 3600, 0), Ok(Some(at(600))));
    let short = exact.max_lifetime(Duration::minutes(10));
    assert_eq!(until(&short, 601, 0), Err(Refusal::TooLong(601)));
    assert!(until(&short, 600, 0).is_ok());
}

#[test]
fn non_expiring_and_bearer_tokens_need_an_opt_in() {
    let key = EdDsaSigningKey::random();
    let policy = Jwt::with_key(key.verifying_key());
    let check = |policy: &Jwt, claims| {
        let token = sign(&key.clone().into(), &object(claims));
        policy.check(token.as_bytes(), &PEER, at(0))
    };
    let endless = json!({ "cnf": Claims::confirmation(&PEER) });
    assert_eq!(
        check(&policy, endless.clone()),
        Err(Refusal::Missing("exp".into()))
    );
    assert_eq!(
        check(&policy.clone().allow_non_expiring(), endless),
        Ok(None)
    );
    let bearer = json!({ "sub": "alice", "exp": NOW + 60 });
    assert_eq!(check(&policy, bearer.clone()), Err(Refusal::OtherPeer));
    assert!(check(&policy.clone().allow_bearers(), bearer.clone()).is_ok());
    let of_another =
        json!({ "sub": "alice", "exp": NOW + 60, "cnf": Claims::confirmation(&[1; 32]) });
    assert_eq!(
        check(&policy.clone().allow_bearers(), of_another),
        Err(Refusal::OtherPeer)
    );
    let alice = policy.require_subject("alice").allow_bearers();
    assert!(check(&alice, bearer).is_ok());
    let bob = json!({ "sub": "bob", "exp": NOW + 60 });
    assert_eq!(check(&alice, bob), Err(Refusal::Subject("bob".into())));
}

fn public(key: &EdDsaSigningKey, id: &str) -> Value {
    serde_json::from_str(&key.verifying_key().to_jwk(id)).expect("JSON")
}

/// Verifiers get the new key first, then signers use it, and finally the old key is removed.
#[test]
fn keys_rotate_without_interruption() {
    let (old, new) = (EdDsaSigningKey::random(), EdDsaSigningKey::random());
    let text = |keys: &[Value]| json!({ "keys": keys }).to_string();
    let (of_old, of_new) = (public(&old, "2026"), public(&new, "2027"));
    let keys = KeySet::new("prod", &text(std::slice::from_ref(&of_old))).expect("a key");
    let policy = Jwt::with_jwks(keys.clone());
    let signature = policy.signature();
    let by_old = token(SigningKey::from(old).with_id("2026"), 60);
    let by_new = token(SigningKey::from(new).with_id("2027"), 60);
    let check = |token: &str| policy.check(token.as_bytes(), &PEER, at(0));
    assert!(check(&by_old).is_ok());
    assert_eq!(check(&by_new), Err(Refusal::UnknownKey("2027".into())));
    keys.replace(&text(&[of_old, of_new.clone()]))
        .expect("keys");
    assert!(check(&by_old).is_ok() && check(&by_new).is_ok());
    // A failed replacement keeps the current keys.
    assert!(keys.replace("{}").is_err() && check(&by_old).is_ok());
    keys.replace(&text(&[of_new])).expect("a key");
    assert!(check(&by_old).is_err() && check(&by_new).is_ok());
    assert_eq!((keys.version(), keys.ids()), (3, vec!["2027".to_owned()]));
    assert_eq!(
        policy.signature(),
        signature,
        "what it protects stays the same"
    );
}

#[test]
fn only_equivalent_policies_share_a_signature() {
    let (one, other) = (Hs256::new([1; 32]), Hs256::new([2; 32]));
    let base = || Jwt::with_key(one);
    let keys = |name| {
        let key = public(&EdDsaSigningKey::random(), "a");
        KeySet::new(name, &json!({ "keys": [key] }).to_string()).expect("a key")
    };
    let all = [
        base(),
        Jwt::with_key(other),
        base().add_key(other),
        base().allow_issuer("a"),
        base().allow_audience("a"),
        base().allow_issuer("ab").allow_issuer("c"),
        base().allow_issuer("a").allow_issuer("bc"),
        base().require_subject("a"),
        base().require_claim("a", 1),
        base().require_claim("a", "1"),
        base().allow_non_expiring(),
        base().allow_bearers(),
        base().max_age(Duration::hours(1)),
        base().max_lifetime(Duration::hours(1)),
        Jwt::with_jwks(keys("a")),
        Jwt::with_jwks(keys("b")),
    ];
    for (nth, one) in all.iter().enumerate() {
        for (mth, other) in all.iter().enumerate() {
            assert_eq!(
                one.signature() == other.signature(),
                nth == mth,
                "{one:?} {other:?}"
            );
        }
    }
    let (ab, ba) = (base().add_key(other), Jwt::with_key(other).add_key(one));
    assert_eq!(ab.signature(), ba.signature());
    assert_eq!(Jwt::with_jwks(keys("a")).signature(), all[14].signature());
}

#[test]
fn key_sets_are_parsed_or_refused_with_a_reason() {
    let key = public(&EdDsaSigningKey::random(), "a");
    let with = |changes: Value| {
        let mut key = key.clone();
        for (name, value) in object(changes) {
            key[&name] = value;
        }
        key
    };
    let rsa = json!({ "kty": "RSA", "kid": "r", "alg": "RS256", "n": "AQAB", "e": "AQAB" });
    let read = |keys: &[Value]| KeySet::new("a", &json!({ "keys": keys }).to_string());
    // The set has a byte order mark, CRLF line endings and unsupported keys.
    let text = json!({ "keys": [rsa, key, with(json!({ "kid": "b", "use": "enc" }))] }).to_string();
    let saved = format!("\u{feff}{}\r\n", text.replace(',', ",\r\n"));
    assert_eq!(KeySet::new("a", &saved).expect("a key").ids(), ["a"]);
    let why = |keys: &[Value]| read(keys).expect_err("refused").to_string();
    assert!(why(std::slice::from_ref(&rsa)).contains("RSA"));
    assert!(why(&[with(json!({ "d": "AA" }))]).contains("private"));
    assert!(why(&[with(json!({ "alg": "ES256" }))]).contains("does not match the key type"));
    assert!(why(&[with(json!({ "x": "AA" }))]).contains("length"));
    assert!(why(&[json!({ "kty": "oct", "alg": "HS256", "k": "AAAA" })]).contains("too short"));
    assert!(why(&[json!({ "kty": "oct", "k": "AAAA" })]).contains("algorithm"));
    let origin = "A".repeat(43);
    let nowhere = json!({ "kty": "EC", "crv": "P-256", "x": origin, "y": origin });
    assert!(why(&[nowhere]).contains("not on the curve"));
    let twice = read(&[key.clone(), key.clone()]).expect("ids need not be unique");
    assert_eq!(twice.ids(), ["a", "a"]);
    let many = vec![key; MAX_KEYS + 1];
    assert_eq!(read(&many).err(), Some(KeySetError::TooMany(MAX_KEYS + 1)));
    // A single public key, in the PEM format of `openssl pkey -pubout`.
    let pem = "-----BEGIN PUBLIC KEY-----\r\nMCowBQYDK2VwAyEA11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=\r\n\
               -----END PUBLIC KEY-----\r\n";
    assert!(KeySet::new("a", pem).expect("a key").ids().is_empty());
    for text in ["", "[]", "{}", "key", "{\"keys\": 1}", "{\"keys\": [1]}"] {
        assert!(
            matches!(KeySet::new("a", text), Err(KeySetError::Malformed(_))),
            "{text}"
        );
    }
}
