//! Tests keys and tokens in the forms in which identity providers publish them.

use {
    chrono::{DateTime, TimeDelta, Utc},
    data_encoding::BASE64URL_NOPAD as BASE64,
    hmac::{Hmac, KeyInit, Mac},
    mosaik_jwt::{Claims, EdDsaSigningKey, Jwt, KeySet, Refusal, SigningKey, VerifyingKey, sign},
    serde_json::{Value, json},
};

const PEER: [u8; 32] = [7; 32];

fn fixtures() -> Value {
    serde_json::from_str(include_str!("../key_formats.json")).expect("JSON")
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), Into::into)
}

fn each(object: &Value) -> impl Iterator<Item = String> {
    object.as_object().expect("an object").values().map(text)
}

fn with(object: &Value, changes: &Value) -> Value {
    let mut object = object.clone();
    for (name, value) in changes.as_object().expect("an object") {
        object[name] = value.clone();
    }
    object
}

fn now() -> DateTime<Utc> {
    DateTime::from_timestamp(1_800_000_000, 0).expect("in range")
}

fn check(policy: &Jwt, token: &str) -> Result<(), Refusal> {
    policy.check(token.as_bytes(), &PEER, now()).map(drop)
}

fn trusting(keys: &str) -> Jwt {
    Jwt::with_jwks(KeySet::new("set", keys).unwrap_or_else(|why| panic!("{keys}: {why}")))
}

fn token(key: &SigningKey, more: &Value) -> String {
    let claims = with(
        &json!({ "sub": "07".repeat(32), "exp": 1_800_000_600 }),
        more,
    );
    sign(key, claims.as_object().expect("an object"))
}

/// Returns `key` as editors, configuration files and web consoles hold it.
fn as_saved(key: &str) -> Vec<String> {
    let mut all = vec![
        key.to_owned(),
        format!("\u{feff} {}", key.replace('\n', "\r\n  ")),
    ];
    all.extend(["\r", " ", "\\n"].map(|end| key.replace('\n', end)));
    if key.starts_with("-----BEGIN PUBLIC KEY") {
        all.push(key.lines().filter(|line| !line.starts_with('-')).collect());
    }
    all
}

#[test]
fn every_format_of_a_key_verifies_the_same_tokens() {
    let all = fixtures();
    for kind in ["rsa", "pss", "ec"] {
        let mut tokens: Vec<_> = each(&all[kind]["tokens"]).collect();
        for secret in each(&all[kind]["secret"]).flat_map(|key| as_saved(&key)) {
            let key =
                SigningKey::from_text(&secret).unwrap_or_else(|why| panic!("{secret}: {why}"));
            tokens.push(token(&key, &json!({})));
        }
        tokens.dedup();
        let mut publics: Vec<_> = each(&all[kind]["public"])
            .flat_map(|key| as_saved(&key))
            .collect();
        let jwk = all[kind]["public"].get("jwk");
        publics.extend(jwk.map(|key| json!({ "keys": [key] }).to_string()));
        for public in publics {
            let single = Jwt::with_key(VerifyingKey::from_text(&public).expect(&public));
            for policy in [trusting(&public), single] {
                for token in &tokens {
                    assert_eq!(check(&policy, token), Ok(()), "{public} {token}");
                }
                let forged = tokens[0].replacen(".eyJ", ".eyK", 1);
                assert_eq!(check(&policy, &forged), Err(Refusal::Signature));
            }
        }
    }
}

#[test]
fn a_token_cannot_choose_an_algorithm_that_its_key_is_not_for() {
    let all = fixtures();
    let refused = |keys: &str, token: &str| {
        let result = check(&trusting(keys), token);
        assert!(
            matches!(result, Err(Refusal::Algorithm(_))),
            "{token}: {result:?}"
        );
    };
    let tokens = all["rsa"]["tokens"].as_object().expect("by algorithm");
    for pinned in tokens.keys() {
        let key = with(&all["rsa"]["public"]["jwk"], &json!({ "alg": pinned })).to_string();
        for (algorithm, token) in tokens {
            if algorithm == pinned {
                assert_eq!(check(&trusting(&key), &text(token)), Ok(()));
            } else {
                refused(&key, &text(token));
            }
        }
    }
    refused(
        &text(&all["pss"]["public"]["spki"]),
        &text(&all["pkcs1_by_the_pss_key"]),
    );
    // Anyone can compute an HMAC with the public key as its secret.
    let pem = text(&all["rsa"]["public"]["spki"]);
    let message = format!("{}.e30", BASE64.encode(br#"{"alg":"HS256"}"#));
    let mac = Hmac::<sha2::Sha256>::new_from_slice(pem.as_bytes()).expect("any length");
    let tag = mac.chain_update(&message).finalize().into_bytes();
    refused(&pem, &format!("{message}.{}", BASE64.encode(&tag)));
    // The authority in a certificate chain does not issue tokens.
    refused(
        &text(&all["rsa"]["public"]["chain"]),
        &text(&all["signed_by_the_authority"]),
    );
}

#[test]
fn an_unusable_key_is_refused_with_its_reason_and_does_not_spoil_its_set() {
    let all = fixtures();
    let (rsa, ec) = (&all["rsa"]["public"]["jwk"], &all["ec"]["public"]["jwk"]);
    let secret = SigningKey::from_text(&text(&all["ec"]["secret"]["jwk"])).expect("a key");
    let signed = |id| token(&secret.clone().with_id(id), &json!({}));
    for (bad, reason) in [
        (all["short"]["jwk"].clone(), "at least 2048 bits"),
        (all["rsa"]["secret"]["jwk"].clone(), "private key"),
        (with(rsa, &json!({ "n": "_".repeat(1400) })), "too long"),
        (with(rsa, &json!({ "e": "AQ" })), "exponent"),
        (with(rsa, &json!({ "alg": "HS256" })), "does not match"),
        (with(rsa, &json!({ "use": "enc" })), "not for signatures"),
        (with(ec, &json!({ "x": "AQ" })), "not on the curve"),
        (with(ec, &json!({ "y": 1 })), "base64url"),
        (with(ec, &json!({ "crv": "P-192" })), "not supported"),
        (
            json!({ "kty": "oct", "alg": "A128KW", "k": "A".repeat(43) }),
            "does not match",
        ),
    ] {
        let alone = KeySet::new("set", &bad.to_string())
            .expect_err(reason)
            .to_string();
        let single = VerifyingKey::from_text(&bad.to_string())
            .expect_err(reason)
            .to_string();
        assert!(
            alone.contains(reason) && single.contains(reason),
            "{alone}; {single}"
        );
        let named = |key, id| with(key, &json!({ "kid": id }));
        let keys = [
            named(&bad, "bad"),
            named(&bad, "good"),
            json!(1),
            named(ec, "good"),
        ];
        let keys = KeySet::new("set", &json!({ "keys": keys }).to_string()).expect(reason);
        assert_eq!(
            (keys.ids(), keys.skipped().len()),
            (vec!["good".to_owned()], 3)
        );
        let policy = Jwt::with_jwks(keys);
        assert_eq!(check(&policy, &signed("good")), Ok(()));
        let why = check(&policy, &signed("bad"))
            .expect_err(reason)
            .to_string();
        assert!(why.contains(reason), "{why}");
    }
    let short = text(&all["short"]["spki"]);
    let why = KeySet::new("set", &short).expect_err("short").to_string();
    assert!(why.contains("2048"), "{why}");
    let both = short + &text(&all["ec"]["public"]["spki"]);
    assert_eq!(check(&trusting(&both), &signed("any")), Ok(()));
    for (key, reason) in [
        (&all["short"]["pkcs8"], "2048"),
        (&all["encrypted"], "encrypted"),
    ] {
        let why = SigningKey::from_text(&text(key))
            .expect_err(reason)
            .to_string();
        assert!(why.contains(reason), "{why}");
    }
}

#[test]
fn numbers_in_a_key_may_have_a_sign_byte_and_padding() {
    let all = fixtures();
    for (kind, field) in [("rsa", "n"), ("ec", "x")] {
        let mut key = all[kind]["public"]["jwk"].clone();
        let number = BASE64
            .decode(text(&key[field]).as_bytes())
            .expect("base64url");
        key[field] = data_encoding::BASE64
            .encode(&[&[0], &number[..]].concat())
            .into();
        for token in each(&all[kind]["tokens"]) {
            assert_eq!(check(&trusting(&key.to_string()), &token), Ok(()));
        }
    }
}

#[test]
fn fractions_of_seconds_are_kept() {
    let all = fixtures();
    let policy = trusting(&text(&all["ec"]["public"]["spki"]));
    let claims = policy
        .read(text(&all["ec"]["tokens"]["ES256"]).as_bytes())
        .expect("signed");
    let after = |millis| Some(now() + TimeDelta::milliseconds(millis));
    assert_eq!(
        (claims.issued, claims.expires),
        (after(250), after(600_500))
    );
}

#[test]
fn a_token_without_a_key_id_is_tried_with_a_few_keys() {
    let keys: Vec<_> = (0..6)
        .map(|nth| EdDsaSigningKey::from_bytes([nth; 32]))
        .collect();
    let first = |count: usize, id: fn(usize) -> String| {
        let jwks = (0..count).map(|nth| keys[nth].verifying_key().to_jwk(&id(nth)));
        trusting(&format!(
            "{{\"keys\": [{}]}}",
            jwks.collect::<Vec<_>>().join(",")
        ))
    };
    let unnamed = |nth: usize| token(&keys[nth].clone().into(), &json!({}));
    let four = first(4, |nth| nth.to_string());
    assert!((0..4).all(|nth| check(&four, &unnamed(nth)).is_ok()));
    assert_eq!(check(&four, &unnamed(4)), Err(Refusal::Signature));
    let five = first(5, |nth| nth.to_string()).add_key(keys[5].verifying_key());
    assert_eq!(check(&five, &unnamed(0)), Err(Refusal::AmbiguousKey(5)));
    assert_eq!(
        check(&five, &unnamed(5)),
        Ok(()),
        "a key without an id is always tried"
    );
    for key in &keys[..2] {
        let token = token(&SigningKey::from(key.clone()).with_id("same"), &json!({}));
        assert_eq!(check(&first(2, |_| "same".into()), &token), Ok(()));
    }
}

#[test]
fn a_claim_of_the_provider_binds_a_token_to_its_peer() {
    let key = EdDsaSigningKey::random();
    let plain = Jwt::with_key(key.verifying_key()).allow_bearers();
    let policy = plain.clone().with_peer_claim("node").allow_any_account();
    assert_ne!(policy.signature(), plain.signature());
    let (me, other) = ("07".repeat(32), "08".repeat(32));
    let missing = Err(Refusal::Missing("node".into()));
    for (claims, expected) in [
        (json!({ "sub": "alice", "node": me }), Ok(())),
        (json!({ "sub": other, "node": ["api", me] }), Ok(())),
        (
            json!({ "node": me, "cnf": Claims::confirmation(&PEER) }),
            Ok(()),
        ),
        (
            json!({ "node": me, "cnf": Claims::confirmation(&[8; 32]) }),
            Err(Refusal::OtherPeer),
        ),
        (json!({ "sub": me, "node": other }), Err(Refusal::OtherPeer)),
        (
            json!({ "sub": "alice", "node": "" }),
            Err(Refusal::OtherPeer),
        ),
        (json!({ "sub": "alice" }), missing.clone()),
        (json!({ "sub": me }), missing),
    ] {
        assert_eq!(
            check(&policy, &token(&key.clone().into(), &claims)),
            expected,
            "{claims}"
        );
    }
}

#[test]
fn a_peer_claim_needs_a_rule_for_accounts_or_a_waiver_which_keeps_the_id() {
    let (key, me) = (EdDsaSigningKey::random(), "07".repeat(32));
    let claims =
        json!({ "iss": "login", "sub": "alice", "aud": ["shop", me], "nonce": me, "team": 1 });
    let token = token(&key.clone().into(), &claims);
    let naming = |claim| Jwt::with_key(key.verifying_key()).with_peer_claim(claim);
    for (policy, is_narrowed) in [
        (naming("nonce"), false),
        (naming("nonce").allow_issuer("login"), false),
        (naming("nonce").require_claim("iss", "login"), false),
        (naming("nonce").allow_bearers().allow_non_expiring(), false),
        (naming("nonce").allow_audience("shop"), true),
        (naming("nonce").require_subject("alice"), true),
        (naming("nonce").require_claim("team", 1), true),
        (naming("aud"), false),
        (naming("aud").allow_audience("shop"), false),
        (naming("aud").require_subject("alice"), true),
        (naming("aud").require_claim("team", 1), true),
    ] {
        let expected = is_narrowed.then_some(()).ok_or(Refusal::NoAccountRule);
        assert_eq!(policy.check_rules(), expected, "{policy:?}");
        assert_eq!(check(&policy, &token), expected, "{policy:?}");
        let waived = policy.clone().allow_any_account();
        assert_eq!(waived.signature(), policy.signature());
        assert_eq!(check(&waived, &token), Ok(()), "{policy:?}");
    }
    let other = naming("nonce").require_subject("bob").allow_any_account();
    assert_eq!(check(&other, &token), Err(Refusal::Subject("alice".into())));
}
