//! Tests the supported key file formats.

use {
    mosaik_jwt::{EdDsaSigningKey, Jwt, SigningKey, VerifyingKey, sign},
    serde_json::{Map, json},
};

const PEER: [u8; 32] = [7; 32];

/// The example secret key from RFC 8410, section 10.3. Its public key (section 10.1) follows.
const PEM: &str = "-----BEGIN PRIVATE KEY-----\r\n\
    MC4CAQAwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\r\n\
    -----END PRIVATE KEY-----\r\n";
const PUBLIC_PEM: &str = "\u{feff}-----BEGIN PUBLIC KEY-----\n\
    MCowBQYDK2VwAyEAGb9ECWmEzf6FQbrBZ9w7lshQhqowtrbLDFw4rXAxZuE=\n\
    -----END PUBLIC KEY-----";
/// The same secret key in PKCS #8 version 2, which includes the public key.
const LONG_PEM: &str = "-----BEGIN PRIVATE KEY-----\n\
    MHICAQEwBQYDK2VwBCIEINTuctv5E1hK1bbY8fdp+K06/nwoy/HU++CXqI9EdVhC\n\
    oB8wHQYKKoZIhvcNAQkJFDEPDA1DdXJkbGUgQ2hhaXJzgSEAGb9ECWmEzf6FQbrB\n\
    Z9w7lshQhqowtrbLDFw4rXAxZuE=\n\
    -----END PRIVATE KEY-----";

/// Returns whether `public` verifies a token signed by `secret`.
fn belong_together(secret: &SigningKey, public: VerifyingKey) -> bool {
    let claims = json!({ "sub": "07".repeat(32) });
    let claims: Map<_, _> = claims.as_object().expect("claims").clone();
    let token = sign(secret, &claims);
    let policy = Jwt::with_key(public).allow_non_expiring();
    let now = chrono::Utc::now();
    policy.check(token.as_bytes(), &PEER, now).is_ok()
}

#[test]
fn keys_are_parsed_in_common_formats() {
    let secret = |text: &str| SigningKey::from_text(text).expect("a secret key");
    let public = |text: &str| VerifyingKey::from_text(text).expect("a public key");
    let hex = "d4ee72dbf913584ad5b6d8f1f769f8ad3afe7c28cbf1d4fbe097a88f44755842";
    for text in [PEM, LONG_PEM, hex, &format!("\u{feff}  {hex}\r\n")] {
        assert!(belong_together(&secret(text), public(PUBLIC_PEM)), "{text}");
    }
    let key = EdDsaSigningKey::random();
    let jwk = secret(&format!("{}\r\n", key.to_secret_jwk("2026")));
    assert_eq!(jwk.id(), Some("2026"));
    assert!(belong_together(
        &jwk,
        public(&key.verifying_key().to_jwk("2026"))
    ));
    // An HMAC key both signs and verifies.
    let shared = json!({ "kty": "oct", "alg": "HS256", "k": "A".repeat(43) }).to_string();
    assert!(belong_together(&secret(&shared), public(&shared)));
    // RFC 7515, appendix A.3.
    let curve = r#"{"kty":"EC","crv":"P-256","x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
        "y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0","d":"jpsQnnGQmL-YBIffH1136cspYG6-0iY7X1fCE9-E9LI"}"#;
    let point = curve.replace(r#","d":"jpsQnnGQmL-YBIffH1136cspYG6-0iY7X1fCE9-E9LI""#, "");
    assert!(belong_together(&secret(curve), public(&point)));
}

#[test]
fn invalid_keys_are_refused_without_leaking_their_content() {
    let key = EdDsaSigningKey::random();
    let (own, other) = (key.to_secret_jwk("a"), EdDsaSigningKey::random());
    let other = other.verifying_key().to_jwk("a");
    let x = |jwk: &str| jwk.split("\"x\":\"").nth(1).expect("x")[..43].to_owned();
    let mixed = own.replace(&x(&own), &x(&other));
    let encrypted = PEM.replace("PRIVATE", "ENCRYPTED PRIVATE");
    for (text, why) in [
        ("", "expected a JWK"),
        ("secretsecret", "expected a JWK"),
        ("{\"kty\": \"secret\", ", "not a JSON object"),
        ("{\"d\": \"secret\"}", "missing key type"),
        (&other, "public key"),
        (PUBLIC_PEM, "public key"),
        (&encrypted, "encrypted"),
        (&mixed, "parts do not match"),
        (&own.replace("\"d\":\"", "\"d\":\"??"), "base64url"),
    ] {
        let refused = SigningKey::from_text(text).expect_err(text).to_string();
        assert!(refused.contains(why), "{text}: {refused}");
        assert!(!refused.contains("secretsecret"));
    }
    for (text, why) in [(PEM, "public one"), (&own, "needs the public key")] {
        let refused = VerifyingKey::from_text(text).expect_err("a secret key");
        assert!(refused.to_string().contains(why), "{refused}");
    }
}

#[test]
fn ecdsa_keys_are_read_from_pem() {
    use {pkcs8::EncodePrivateKey, spki::EncodePublicKey};
    let pem = |kind: &str, der: &[u8]| {
        let body = data_encoding::BASE64.encode(der);
        format!("-----BEGIN {kind} KEY-----\n{body}\n-----END {kind} KEY-----")
    };
    macro_rules! check {
        ($($curve:ident: $len:literal),*) => {$(
            let key = $curve::SecretKey::from_slice(&[1; $len]).unwrap();
            let der = key.to_pkcs8_der().unwrap();
            let secret = SigningKey::from_text(&pem("PRIVATE", der.as_bytes())).unwrap();
            assert!(SigningKey::from_text(&pem("PRIVATE", &der.as_bytes()[..80])).is_err());
            let der = key.public_key().to_public_key_der().unwrap();
            let public = VerifyingKey::from_text(&pem("PUBLIC", der.as_bytes())).unwrap();
            assert!(belong_together(&secret, public));
        )*};
    }
    check!(p256: 32, k256: 32, p384: 48, p521: 66);
}
