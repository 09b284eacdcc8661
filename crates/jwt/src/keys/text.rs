//! Parses key files in JWK, PEM or hexadecimal format.

use {
    super::{
        EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es256k, Es256kSigningKey, Es384,
        Es384SigningKey, Es512, Es512SigningKey, SigningKey, VerifyingKey, hmac::signing_secret,
    },
    crate::{json, key_set},
    data_encoding::{BASE64, BASE64URL_NOPAD, HEXLOWER_PERMISSIVE},
    serde_json::{Map, Value},
};

/// DER prefix of the 32 bytes of an Ed25519 public key (RFC 8410, section 4).
const PUBLIC: &[u8] = b"\x30\x2a\x30\x05\x06\x03\x2b\x65\x70\x03\x21\x00";
/// DER bytes between the version and the 32 bytes of a secret key (RFC 8410, section 7). Optional
/// fields may follow the key.
const SECRET: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// An error while parsing a key. The message never quotes the input, which may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid key: {0}")]
pub struct KeyError(&'static str);

const NO_KEY: KeyError = KeyError("expected a JWK, PEM or 64 hexadecimal digits");
const PART: KeyError = KeyError("a field is missing or is not valid base64url");
const RANGE: KeyError = KeyError("the secret scalar is out of range for the curve");
const PAIR: KeyError = KeyError("the secret and public parts do not match");

impl SigningKey {
    /// Parses a secret key: a JWK of any supported algorithm, or an Ed25519 key as 64 hexadecimal
    /// digits or in PEM (from `openssl genpkey -algorithm ed25519`).
    pub fn from_text(text: &str) -> Result<Self, KeyError> {
        let text = trimmed(text);
        if !text.starts_with('{') {
            let key = pem_or_hex(text, "PRIVATE KEY", |bytes| match bytes {
                [0x30, _, 0x02, 0x01, _, rest @ ..] => rest.strip_prefix(SECRET),
                _ => None,
            })?;
            return Ok(EdDsaSigningKey::from_bytes(key).into());
        }
        let fields = json::object(text.as_bytes()).map_err(|_| KeyError("not a JSON object"))?;
        let key = secret(&fields)?;
        let id = fields.get("kid").and_then(Value::as_str);
        Ok(match id {
            Some(id) => key.with_id(id),
            None => key,
        })
    }
}

impl VerifyingKey {
    /// Parses a verifying key: a JWK with a public key or an HMAC secret, or an Ed25519 public key
    /// as 64 hexadecimal digits or in PEM.
    pub fn from_text(text: &str) -> Result<Self, KeyError> {
        let text = trimmed(text);
        if !text.starts_with('{') {
            let key = pem_or_hex(text, "PUBLIC KEY", |bytes| bytes.strip_prefix(PUBLIC))?;
            return Ok(EdDsa::new(key).into());
        }
        let fields = json::object(text.as_bytes()).map_err(|_| KeyError("not a JSON object"))?;
        key_set::one(&fields).map_err(|why| KeyError(why.text()))
    }
}

impl EdDsaSigningKey {
    /// Exports the key as a JWK for [`SigningKey::from_text`]. The output must be kept secret.
    pub fn to_secret_jwk(&self, id: &str) -> String {
        let mut key = super::public_key(&self.verifying_key().to_bytes());
        key["d"] = BASE64URL_NOPAD.encode(&self.to_bytes()).into();
        key["kid"] = id.into();
        key.to_string()
    }
}

/// Strips a byte order mark and surrounding whitespace.
fn trimmed(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

/// Decodes an Ed25519 key from hexadecimal or PEM. `key` locates the key in the DER bytes.
fn pem_or_hex(
    text: &str,
    label: &str,
    key: impl Fn(&[u8]) -> Option<&[u8]>,
) -> Result<[u8; 32], KeyError> {
    if let Ok(key) = HEXLOWER_PERMISSIVE.decode(text.as_bytes()) {
        return key.try_into().map_err(|_| NO_KEY);
    }
    let (_, rest) = text.split_once("-----BEGIN ").ok_or(NO_KEY)?;
    let (found, rest) = rest.split_once("-----").ok_or(NO_KEY)?;
    if found != label {
        return Err(match found {
            "PUBLIC KEY" => KeyError("found a public key, but a secret one is needed"),
            "PRIVATE KEY" => KeyError("found a secret key, but the public one is needed"),
            "ENCRYPTED PRIVATE KEY" => KeyError("encrypted keys are not supported"),
            _ => KeyError("unsupported PEM label; convert the key to a JWK"),
        });
    }
    let (body, _) = rest.split_once("-----END ").ok_or(NO_KEY)?;
    let body: String = body.split_whitespace().collect();
    let bytes = BASE64.decode(body.as_bytes()).map_err(|_| NO_KEY)?;
    let key = key(&bytes).and_then(|key| key.get(..32)?.try_into().ok());
    key.ok_or(KeyError(
        "in PEM, only Ed25519 keys are read; write it as a JWK",
    ))
}

/// Parses a secret JWK (RFC 7518, section 6; RFC 8037, section 2).
fn secret(fields: &Map<String, Value>) -> Result<SigningKey, KeyError> {
    let text = |name: &str| fields.get(name).and_then(Value::as_str);
    let bytes = |name: &str| {
        let decoded = text(name).and_then(|text| BASE64URL_NOPAD.decode(text.as_bytes()).ok());
        decoded.ok_or(PART)
    };
    if fields.contains_key("keys") {
        return Err(KeyError(
            "found a key set for verifying tickets, but a secret key is needed",
        ));
    }
    let kind = text("kty").ok_or(KeyError("missing key type (`kty`)"))?;
    if kind != "oct" && !fields.contains_key("d") {
        return Err(KeyError("found a public key, but a secret one is needed"));
    }
    let is_for = |algorithm: &str| text("alg").is_none_or(|named| named == algorithm);
    macro_rules! curve {
        ($signing:ident, $public:ident, $name:literal) => {{
            let key = $signing::from_secret(&bytes("d")?).ok_or(RANGE)?;
            let public = $public::from_coordinates(&bytes("x")?, &bytes("y")?);
            if public != Some(key.verifying_key()) {
                return Err(PAIR);
            }
            (key.into(), is_for($name))
        }};
    }
    let (key, fits): (SigningKey, bool) = match (kind, text("crv")) {
        ("oct", _) => {
            let named = text("alg").ok_or(KeyError("a secret needs its algorithm (`alg`)"))?;
            let key = signing_secret(named, &bytes("k")?);
            let short = KeyError("the secret is too short for its algorithm, or `alg` is unknown");
            (key.ok_or(short)?, true)
        }
        ("OKP", Some("Ed25519")) => {
            let key = bytes("d")?.try_into().map_err(|_| PART)?;
            let key = EdDsaSigningKey::from_bytes(key);
            if bytes("x")? != key.verifying_key().to_bytes() {
                return Err(PAIR);
            }
            (key.into(), is_for("EdDSA") || is_for("Ed25519"))
        }
        ("EC", Some("P-256")) => curve!(Es256SigningKey, Es256, "ES256"),
        ("EC", Some("secp256k1")) => curve!(Es256kSigningKey, Es256k, "ES256K"),
        ("EC", Some("P-384")) => curve!(Es384SigningKey, Es384, "ES384"),
        ("EC", Some("P-521")) => curve!(Es512SigningKey, Es512, "ES512"),
        _ => return Err(KeyError("the key type or curve is not supported")),
    };
    if !fits {
        return Err(KeyError("the algorithm does not match the key type"));
    }
    Ok(key)
}
