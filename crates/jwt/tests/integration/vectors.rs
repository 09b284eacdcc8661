//! Verifies tokens from RFCs and from another library.

use {
    mosaik_jwt::{Jwt, KeySet, Refusal},
    mosaik_primitives::Digest,
    serde_json::{Value, json},
};

fn reads(key: &Value, token: &str) -> Result<Value, Refusal> {
    let keys = KeySet::new("test", &json!({ "keys": [key] }).to_string()).expect("a key");
    let claims = Jwt::with_jwks(keys).read(token.as_bytes())?;
    Ok(Value::Object(claims.all))
}

/// Checks that altered copies of `token` are rejected, then verifies the original.
fn only_this(key: &Value, token: &str) -> Result<Value, Refusal> {
    for (at, _) in token.char_indices().step_by(7) {
        let mut other = token.to_owned();
        let char = if &token[at..=at] == "A" { "B" } else { "A" };
        other.replace_range(at..=at, char);
        assert!(reads(key, &other).is_err(), "changed at {at}");
    }
    reads(key, token)
}

#[test]
fn rfc_example_tokens_are_parsed() {
    let joe = json!({ "iss": "joe", "exp": 1_300_819_380, "http://example.com/is_root": true });
    // RFC 7515, appendix A.1
    let secret = json!({
        "kty": "oct", "alg": "HS256",
        "k": "AyM1SysPpbyDfgZld3umj1qzKObwVMkoqQ-EstJQLr_T-1qS0gZH75aKtMN3Yj0iPS4hcgUuTwjAzZr1Z9CAow",
    });
    let token = "eyJ0eXAiOiJKV1QiLA0KICJhbGciOiJIUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQo\
                 gImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk";
    assert_eq!(only_this(&secret, token), Ok(joe.clone()));
    // RFC 7515, appendix A.3
    let key = json!({
        "kty": "EC", "crv": "P-256",
        "x": "f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU",
        "y": "x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0",
    });
    let token = "eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGx\
                 lLmNvbS9pc19yb290Ijp0cnVlfQ.DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSA\
                 pmWQxfKTUJqPP3-Kg6NU1Q";
    assert_eq!(only_this(&key, token), Ok(joe));
}

/// These examples have valid signatures, but their payloads are not JSON claims.
#[test]
fn rfc_example_signatures_verify() {
    // RFC 7515, appendix A.4
    let p521 = json!({
        "kty": "EC", "crv": "P-521",
        "x": "AekpBQ8ST8a8VcfVOTNl353vSrDCLLJXmPk06wTjxrrjcBpXp5EOnYG_NjFZ6OvLFV1jSfS9tsz4qUxcWceqwQGk",
        "y": "ADSmRA43Z1DSNx_RvcLI87cdL07l6jQyyBXMoxVg_l2Th-x3S1WDhjDly79ajL4Kkd0AZMaZmh9ubmf63e3kyMj2",
    });
    let payload = "eyJhbGciOiJFUzUxMiJ9.UGF5bG9hZA.AdwMgeerwtHoh-l192l60hp9wAHZFVJbLfD_UxMi70cwnZOYaRI1b\
                   KPWROc-mZZqwqT2SI-KGDKB34XO0aw_7XdtAG8GaSwFKdCAPZgoXD2YBJZCPEX3xKpRwcdOO8KpEHwJjyqOgzDO7\
                   iKvU8vcnwNrmxYbSW9ERBXukOXolLzeO_Jn";
    // RFC 8037, appendix A.4
    let ed25519 = json!({
        "kty": "OKP", "crv": "Ed25519", "x": "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo",
    });
    let signing = "eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc.hgyY0il_MGCjP0JzlnLWG1PPOt7-\
                   09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg";
    for (key, token) in [(&p521, payload), (&ed25519, signing)] {
        let refused = only_this(key, token);
        assert!(matches!(&refused, Err(Refusal::Malformed(why)) if why.contains("the claims")));
    }
}

#[test]
fn third_party_tokens_verify_with_every_algorithm() {
    let there: Value =
        serde_json::from_str(include_str!("../issued_elsewhere.json")).expect("JSON");
    let keys = KeySet::new("all", &there.to_string()).expect("keys");
    let policy = Jwt::with_jwks(keys);
    let tokens = there["tokens"].as_object().expect("by the key's id");
    assert_eq!(tokens.len(), 8);
    for (id, token) in tokens {
        let claims = policy.read(token.as_str().expect("text").as_bytes());
        let claims = claims.unwrap_or_else(|why| panic!("{id}: {why}"));
        assert_eq!(claims.issuer.as_deref(), Some("joe"), "{id}");
    }
}

#[test]
fn ticket_class_matches_the_public_api() {
    assert_eq!(Jwt::CLASS, Digest::from("mosaik.tickets.jwt.v1"));
}
