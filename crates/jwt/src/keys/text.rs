//! Parses key files in JWK, PEM or hexadecimal format.

use {
    super::{
        EdDsa, EdDsaSigningKey, Es256, Es256SigningKey, Es256k, Es256kSigningKey, Es384,
        Es384SigningKey, Es512, Es512SigningKey, SigningKey, VerifyingKey, ecdsa,
        hmac::signing_secret,
    },
    crate::{json, key_set},
    data_encoding::{BASE64, BASE64URL_NOPAD, HEXLOWER_PERMISSIVE},
    mosaik_primitives::text::strip_bom,
    pkcs8::DecodePrivateKey,
    serde_json::{Map, Value},
    spki::DecodePublicKey,
};

/// An error while parsing a key. The message never quotes the input, which may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid key: {0}")]
pub struct KeyError(&'static str);

const NO_KEY: KeyError = KeyError("expected a JWK, PEM or 64 hexadecimal digits");
const BAD_DER: KeyError =
    KeyError("unsupported or malformed PEM key; only Ed25519 and ECDSA keys are supported");
const BAD_FIELD: KeyError = KeyError("a field is missing or is not valid base64url");
const OUT_OF_RANGE: KeyError = KeyError("the secret scalar is out of range for the curve");
const MISMATCHED_PAIR: KeyError = KeyError("the secret and public parts do not match");

impl SigningKey {
    /// Parses a secret key: a JWK of any supported algorithm, an Ed25519 or ECDSA key in PKCS #8
    /// PEM (from `openssl genpkey`), or an Ed25519 key as 64 hexadecimal digits.
    pub fn from_text(text: &str) -> Result<Self, KeyError> {
        let text = strip_bom(text).trim();
        if let Some(key) = hex(text) {
            return Ok(EdDsaSigningKey::from_bytes(key).into());
        }
        if !text.starts_with('{') {
            let der = pem(text, "PRIVATE KEY")?;
            return match ed25519_dalek::SigningKey::from_pkcs8_der(&der) {
                Ok(key) => Ok(EdDsaSigningKey::from_bytes(key.to_bytes()).into()),
                Err(_) => ecdsa::from_pkcs8(&der).ok_or(BAD_DER),
            };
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
    /// Parses a verifying key: a JWK with a public key or an HMAC secret, an Ed25519 or ECDSA
    /// public key in PEM, or an Ed25519 public key as 64 hexadecimal digits.
    pub fn from_text(text: &str) -> Result<Self, KeyError> {
        let text = strip_bom(text).trim();
        if let Some(key) = hex(text) {
            return Ok(EdDsa::new(key).into());
        }
        if !text.starts_with('{') {
            let der = pem(text, "PUBLIC KEY")?;
            return match ed25519_dalek::VerifyingKey::from_public_key_der(&der) {
                Ok(key) => Ok(EdDsa::new(key.to_bytes()).into()),
                Err(_) => ecdsa::from_spki(&der).ok_or(BAD_DER),
            };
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

fn hex(text: &str) -> Option<[u8; 32]> {
    let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()?;
    bytes.try_into().ok()
}

/// Decodes the first PEM block. Unlike the strict decoder in `pkcs8`, this accepts keys that were
/// indented or rewrapped, as happens in configuration files.
fn pem(text: &str, label: &str) -> Result<Vec<u8>, KeyError> {
    let (_, rest) = text.split_once("-----BEGIN ").ok_or(NO_KEY)?;
    let (found, rest) = rest.split_once("-----").ok_or(NO_KEY)?;
    if found != label {
        return Err(match found {
            "PUBLIC KEY" => KeyError("found a public key, but a secret one is needed"),
            "PRIVATE KEY" => KeyError("found a secret key, but the public one is needed"),
            "ENCRYPTED PRIVATE KEY" => KeyError("encrypted keys are not supported"),
            _ => {
                KeyError("unsupported PEM label; convert the key with `openssl pkey`, or to a JWK")
            }
        });
    }
    let (body, _) = rest.split_once("-----END ").ok_or(NO_KEY)?;
    let body: String = body.split_whitespace().collect();
    BASE64.decode(body.as_bytes()).map_err(|_| NO_KEY)
}

/// Parses a secret JWK (RFC 7518, section 6; RFC 8037, section 2).
fn secret(fields: &Map<String, Value>) -> Result<SigningKey, KeyError> {
    let text = |name: &str| fields.get(name).and_then(Value::as_str);
    let bytes = |name: &str| {
        let decoded = text(name).and_then(|text| BASE64URL_NOPAD.decode(text.as_bytes()).ok());
        decoded.ok_or(BAD_FIELD)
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
            let key = $signing::from_secret(&bytes("d")?).ok_or(OUT_OF_RANGE)?;
            let public = $public::from_coordinates(&bytes("x")?, &bytes("y")?);
            if public != Some(key.verifying_key()) {
                return Err(MISMATCHED_PAIR);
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
            let key = bytes("d")?.try_into().map_err(|_| BAD_FIELD)?;
            let key = EdDsaSigningKey::from_bytes(key);
            if bytes("x")? != key.verifying_key().to_bytes() {
                return Err(MISMATCHED_PAIR);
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
