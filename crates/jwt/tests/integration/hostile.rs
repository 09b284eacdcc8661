//! Checks that forged and tampered tokens are rejected for the expected reasons.

use {
    chrono::{DateTime, Utc},
    data_encoding::BASE64URL_NOPAD as BASE64,
    mosaik_jwt::{
        EdDsa, EdDsaSigningKey, Es256SigningKey, Hs256, Jwt, KeySet, MAX_TOKEN, Refusal,
        SigningAlgorithm,
    },
    serde_json::{Value, json},
};

const NOW: i64 = 1_800_000_000;
const PEER: [u8; 32] = [7; 32];

fn now() -> DateTime<Utc> {
    DateTime::from_timestamp(NOW, 0).expect("in range")
}

fn issuer() -> EdDsaSigningKey {
    EdDsaSigningKey::from_bytes([1; 32])
}

fn policy() -> Jwt {
    Jwt::with_key(issuer().verifying_key())
        .allow_issuer("joe")
        .allow_audience("us")
        .require_claim("role", "solver")
}

fn hex(bytes: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(bytes)
}

fn claims() -> Value {
    json!({
        "iss": "joe", "aud": "us", "sub": hex(&PEER), "role": "solver",
        "iat": NOW - 100, "nbf": NOW - 100, "exp": NOW + 1000,
    })
}

fn signed_by(key: &dyn SigningAlgorithm, header: &str, claims: &str) -> String {
    let part = |text: &str| BASE64.encode(text.as_bytes());
    let message = format!("{}.{}", part(header), part(claims));
    format!("{message}.{}", BASE64.encode(&key.sign(message.as_bytes())))
}

fn signed(header: &str, claims: &str) -> String {
    signed_by(&issuer(), header, claims)
}

const HEADER: &str = r#"{"alg":"EdDSA"}"#;

/// Returns an otherwise valid token with the claim `name` set to `value`.
fn saying(name: &str, value: Value) -> String {
    let mut claims = claims();
    claims[name] = value;
    signed(HEADER, &claims.to_string())
}

fn without(name: &str) -> String {
    let mut claims = claims();
    claims.as_object_mut().expect("an object").remove(name);
    signed(HEADER, &claims.to_string())
}

fn good() -> String {
    signed(HEADER, &claims().to_string())
}

fn check(token: &str) -> Result<Option<DateTime<Utc>>, Refusal> {
    policy().check(token.as_bytes(), &PEER, now())
}

/// Returns a valid token with `change` applied to its signature.
fn with_signature(change: impl FnOnce(Vec<u8>) -> Vec<u8>) -> String {
    let good = good();
    let (message, signature) = good.rsplit_once('.').expect("parts");
    let signature = BASE64.decode(signature.as_bytes()).expect("base64");
    format!("{message}.{}", BASE64.encode(&change(signature)))
}

/// The order of the Ed25519 group, little-endian.
const ORDER: [u8; 32] = [
    0xed, 0xd3, 0xf5, 0x5c, 0x1a, 0x63, 0x12, 0x58, 0xd6, 0x9c, 0xf7, 0xa2, 0xde, 0xf9, 0xde, 0x14,
    0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0x10,
];

fn with_order_added(mut signature: Vec<u8>) -> Vec<u8> {
    let mut carry = 0;
    for (byte, add) in signature[32..].iter_mut().zip(ORDER) {
        let sum = u16::from(*byte) + u16::from(add) + carry;
        (*byte, carry) = (sum as u8, sum >> 8);
    }
    signature
}

macro_rules! refused {
    ($($name:ident: $token:expr => $why:pat,)*) => { $(
        #[test]
        fn $name() {
            let why = check(&$token).expect_err("it must not get in");
            assert!(matches!(why, $why), "refused, but for another reason: {why:?}");
        }
    )* };
}

#[test]
fn a_valid_token_is_accepted() {
    assert!(check(&good()).is_ok_and(|until| until.is_some()));
    assert!(
        check(&signed(
            r#"{"alg":"EdDSA","typ":"JWT"}"#,
            &claims().to_string()
        ))
        .is_ok()
    );
}

refused! {
    // Tokens with a malformed structure.
    empty: "" => Refusal::Malformed(_),
    two_parts: good().rsplit_once('.').expect("parts").0 => Refusal::Malformed(_),
    four_parts: good() + ".e30" => Refusal::Malformed(_),
    five_parts_of_an_encrypted_token: good() + ".e30.e30" => Refusal::Malformed(_),
    huge: good() + &"A".repeat(MAX_TOKEN) => Refusal::TooLarge(_),
    no_base64: good().replacen('e', "*", 1) => Refusal::Malformed(_),
    padded_base64: good() + "==" => Refusal::Malformed(_),
    a_line_end_behind: good() + "\n" => Refusal::Malformed(_),
    a_space_within: good().replacen('.', " .", 1) => Refusal::Malformed(_),
    header_that_is_no_json: signed("alg", &claims().to_string()) => Refusal::Malformed(_),
    header_that_is_a_list: signed("[]", &claims().to_string()) => Refusal::Malformed(_),
    header_without_an_algorithm: signed("{}", &claims().to_string()) => Refusal::Malformed(_),
    header_nested_deeply: signed(&"[".repeat(5_000), "{}") => Refusal::Malformed(_),
    claims_that_are_no_json: signed(HEADER, "claims") => Refusal::Malformed(_),
    claims_that_are_a_list: signed(HEADER, "[]") => Refusal::Malformed(_),
    claims_nested_deeply: signed(HEADER, &format!("{{\"a\":{}", "[".repeat(5_000))) => Refusal::Malformed(_),
    bytes_behind_the_claims: signed(HEADER, &format!("{}{{}}", claims())) => Refusal::Malformed(_),
    // Tokens with an unacceptable `alg` header.
    no_algorithm: signed(r#"{"alg":"none"}"#, &claims().to_string()) => Refusal::Algorithm(_),
    no_algorithm_in_other_letters: signed(r#"{"alg":"nOnE"}"#, &claims().to_string()) => Refusal::Algorithm(_),
    no_algorithm_and_no_signature: {
        let token = signed(r#"{"alg":"none"}"#, &claims().to_string());
        format!("{}.", token.rsplit_once('.').expect("parts").0)
    } => Refusal::Algorithm(_),
    the_public_key_as_a_secret: {
        let EdDsaBytes(public) = public();
        signed_by(&Hs256::new(public), r#"{"alg":"HS256"}"#, &claims().to_string())
    } => Refusal::Algorithm(_),
    the_public_key_as_a_secret_and_the_right_name: {
        let EdDsaBytes(public) = public();
        signed_by(&Hs256::new(public), HEADER, &claims().to_string())
    } => Refusal::Signature,
    another_algorithm_of_the_same_length: signed(r#"{"alg":"ES256"}"#, &claims().to_string()) => Refusal::Algorithm(_),
    algorithm_in_other_letters: signed(r#"{"alg":"eddsa"}"#, &claims().to_string()) => Refusal::Algorithm(_),
    algorithm_that_is_a_number: signed(r#"{"alg":1}"#, &claims().to_string()) => Refusal::Malformed(_),
    algorithm_named_twice: signed(r#"{"alg":"none","alg":"EdDSA"}"#, &claims().to_string()) => Refusal::Malformed(_),
    // Tokens with unacceptable header fields other than `alg`.
    critical_extension: signed(r#"{"alg":"EdDSA","crit":["x"],"x":1}"#, &claims().to_string()) => Refusal::Critical,
    no_critical_extension: signed(r#"{"alg":"EdDSA","crit":[]}"#, &claims().to_string()) => Refusal::Critical,
    payload_that_is_not_encoded: signed(r#"{"alg":"EdDSA","b64":false}"#, &claims().to_string()) => Refusal::Critical,
    token_for_another_purpose: signed(r#"{"alg":"EdDSA","typ":"logout+jwt"}"#, &claims().to_string()) => Refusal::OtherType(_),
    a_key_of_its_own: {
        let own = EdDsaSigningKey::from_bytes([2; 32]);
        let header = json!({ "alg": "EdDSA", "jwk": { "kty": "OKP", "crv": "Ed25519", "x": "AA" } });
        signed_by(&own, &header.to_string(), &claims().to_string())
    } => Refusal::Signature,
    key_id_that_is_no_text: signed(r#"{"alg":"EdDSA","kid":["a"]}"#, &claims().to_string()) => Refusal::Malformed(_),
    // Tokens with an invalid signature.
    signed_by_somebody_else: signed_by(&EdDsaSigningKey::from_bytes([2; 32]), HEADER, &claims().to_string()) => Refusal::Signature,
    signature_missing: with_signature(|_| Vec::new()) => Refusal::Signature,
    signature_of_zeros: with_signature(|_| vec![0; 64]) => Refusal::Signature,
    signature_cut: with_signature(|it| it[..63].to_vec()) => Refusal::Signature,
    signature_with_more_behind: with_signature(|it| [&it[..], &[0]].concat()) => Refusal::Signature,
    signature_changed_to_its_twin: with_signature(with_order_added) => Refusal::Signature,
    claims_of_another_token: {
        let (good, other) = (good(), saying("role", json!("admin")));
        let parts: Vec<_> = good.split('.').collect();
        [parts[0], other.split('.').nth(1).expect("claims"), parts[2]].join(".")
    } => Refusal::Signature,
    // Tokens with missing or invalid time claims.
    no_end: without("exp") => Refusal::Missing(_),
    end_in_the_past: saying("exp", json!(NOW - 200)) => Refusal::Expired { .. },
    end_that_is_negative: saying("exp", json!(-1)) => Refusal::Claim { .. },
    end_that_is_a_negative_fraction: saying("exp", json!(-0.5)) => Refusal::Claim { .. },
    end_as_text: saying("exp", json!("1900000000")) => Refusal::Claim { .. },
    end_that_is_null: saying("exp", json!(null)) => Refusal::Claim { .. },
    end_beyond_all_calendars: saying("exp", json!(u64::MAX)) => Refusal::Claim { .. },
    end_written_as_a_power: {
        let claims = claims().to_string().replace(&(NOW + 1000).to_string(), "1e300");
        signed(HEADER, &claims)
    } => Refusal::Claim { .. },
    end_said_twice: {
        let claims = claims().to_string().replacen('{', r#"{"exp":1,"#, 1);
        signed(HEADER, &claims)
    } => Refusal::Malformed(_),
    start_in_the_future: saying("nbf", json!(NOW + 100)) => Refusal::TooEarly { .. },
    start_as_text: saying("nbf", json!("0")) => Refusal::Claim { .. },
    made_in_the_future: saying("iat", json!(NOW + 100)) => Refusal::TooEarly { .. },
    made_before_time: saying("iat", json!(-5)) => Refusal::Claim { .. },
    // Tokens in which the issuer or another claim is missing or wrong.
    no_issuer: without("iss") => Refusal::Missing(_),
    other_issuer: saying("iss", json!("eve")) => Refusal::Issuer(_),
    issuer_in_other_letters: saying("iss", json!("Joe")) => Refusal::Issuer(_),
    issuers_in_a_list: saying("iss", json!(["joe"])) => Refusal::Claim { .. },
    no_audience: without("aud") => Refusal::Missing(_),
    other_audience: saying("aud", json!(["them"])) => Refusal::Audience(_),
    audience_of_numbers: saying("aud", json!([1])) => Refusal::Claim { .. },
    audience_of_nobody: saying("aud", json!([])) => Refusal::Claim { .. },
    no_role: without("role") => Refusal::Missing(_),
    other_role: saying("role", json!("admin")) => Refusal::Claim { .. },
    role_among_others: saying("role", json!(["solver"])) => Refusal::Claim { .. },
    // Tokens that are not bound to the peer that presents them.
    token_of_another_peer: saying("sub", json!(hex(&[8; 32]))) => Refusal::OtherPeer,
    token_of_nobody: without("sub") => Refusal::OtherPeer,
    subject_that_begins_like_the_peer: saying("sub", json!(hex(&PEER) + "00")) => Refusal::OtherPeer,
    confirmation_of_another_key: saying("cnf", mosaik_jwt::Claims::confirmation(&[8; 32])) => Refusal::OtherPeer,
    confirmation_that_is_none: saying("cnf", json!({})) => Refusal::Claim { .. },
    confirmation_on_another_curve: saying("cnf", json!({ "jwk": { "kty": "OKP", "crv": "X25519", "x": "" } })) => Refusal::Claim { .. },
}

struct EdDsaBytes([u8; 32]);

fn public() -> EdDsaBytes {
    EdDsaBytes(
        ed25519_dalek::SigningKey::from_bytes(&[1; 32])
            .verifying_key()
            .to_bytes(),
    )
}

/// A low-order public key must reject all tokens, because anyone can forge its signatures.
#[test]
fn a_low_order_key_rejects_forged_signatures() {
    let neutral = {
        let mut point = [0; 32];
        point[0] = 1;
        point
    };
    let policy = Jwt::with_key(EdDsa::new(neutral)).allow_non_expiring();
    let forged = with_signature(|_| [&neutral[..], &[0; 32]].concat());
    let refused = policy.check(forged.as_bytes(), &PEER, now());
    assert_eq!(refused, Err(Refusal::Signature));
}

#[test]
fn an_invalid_curve_point_rejects_signatures() {
    let key = mosaik_jwt::Es256::new([0xff; 33]);
    let token = signed_by(
        &Es256SigningKey::random(),
        r#"{"alg":"ES256"}"#,
        &claims().to_string(),
    );
    let refused = Jwt::with_key(key).check(token.as_bytes(), &PEER, now());
    assert_eq!(refused, Err(Refusal::Signature));
}

/// A token's key id can only select one of the configured keys.
#[test]
fn a_key_id_selects_only_configured_keys() {
    let x = BASE64.encode(&public().0);
    let key = |id: &str| json!({ "kty": "OKP", "crv": "Ed25519", "kid": id, "x": x });
    let keys = json!({ "keys": [key("a")] }).to_string();
    let policy = Jwt::with_jwks(KeySet::new("set", &keys).expect("a key"));
    for id in [
        "",
        "b",
        "A",
        "a ",
        "../a",
        "https://example.com/keys.json",
        "' or 1=1 --",
    ] {
        let header = json!({ "alg": "EdDSA", "kid": id }).to_string();
        let token = signed(&header, &claims().to_string());
        let refused = policy.check(token.as_bytes(), &PEER, now());
        assert_eq!(refused, Err(Refusal::UnknownKey(id.into())));
    }
    let header = json!({ "alg": "EdDSA", "kid": "a" }).to_string();
    let token = signed(&header, &claims().to_string());
    assert!(policy.check(token.as_bytes(), &PEER, now()).is_ok());
}
