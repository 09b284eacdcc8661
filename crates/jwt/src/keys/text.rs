//! Recognizes the format of a key file. All functions that take keys as text go through here.

use {
    super::{EdDsa, EdDsaSigningKey, SigningKey, VerifyingKey, jwk::Jwk, pem},
    crate::json,
    data_encoding::{BASE64URL_NOPAD, HEXLOWER_PERMISSIVE},
    mosaik_primitives::text::strip_bom,
    serde_json::Value,
};

/// An error while parsing a key. The message never quotes the input, which may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid key: {0}")]
pub struct KeyError(pub(crate) &'static str);

impl KeyError {
    pub(super) const MISMATCHED_PAIR: Self = Self("the secret and public parts do not match");
    pub(super) const NOT_SECRET: Self = Self("found a public key, but a secret one is needed");
    pub(super) const OTHER_ALGORITHM: Self = Self("the algorithm does not match the key type");
}

const NO_KEY: KeyError = KeyError("expected a JWK, PEM or 64 hexadecimal digits");
const NO_OBJECT: KeyError = KeyError("not a JSON object");

/// Names a comment or a fence around a JSON key. PEM may have other text around it.
fn check_strays(text: &str) -> Result<(), KeyError> {
    let is_json = text.contains('{') && !text.contains("-----BEGIN");
    let stray = mosaik_primitives::text::json_stray(text.as_bytes()).filter(|_| is_json);
    stray.map_or(Ok(()), |(_, remedy)| Err(KeyError(remedy)))
}

impl SigningKey {
    /// Parses a secret key: a JWK of any supported algorithm, an RSA, ECDSA or Ed25519 key in PEM
    /// (PKCS #8, PKCS #1 or SEC 1), or an Ed25519 key as 64 hexadecimal digits.
    ///
    /// An RSA key signs with `RS256`, unless it is a JWK with another `alg` or an RSA-PSS key.
    pub fn from_text(text: &str) -> Result<Self, KeyError> {
        let text = strip_bom(text).trim();
        if let Some(key) = key_from_hex(text) {
            return Ok(EdDsaSigningKey::from_bytes(key).into());
        }
        check_strays(text)?;
        if !text.starts_with('{') {
            let secret = pem::blocks(text).find(pem::Block::is_secret);
            let block = secret.or_else(|| pem::blocks(text).next());
            return block.ok_or(NO_KEY)?.secret_key();
        }
        let fields = json::object(text.as_bytes()).map_err(|_| NO_OBJECT)?;
        if fields.contains_key("keys") {
            return Err(KeyError(
                "found a key set for verifying tickets, but a secret key is needed",
            ));
        }
        Jwk(&fields).secret_key()
    }
}

impl VerifyingKey {
    /// Parses a verifying key, in any format that [`KeySet::new`](crate::KeySet::new) accepts.
    ///
    /// A key set must have exactly one usable key. Of several PEM blocks, the first usable one is
    /// taken. The key has no id, even if the text gives one.
    pub fn from_text(text: &str) -> Result<Self, KeyError> {
        let file = PublicKeys::read(text).map_err(|why| match why {
            Unrecognized::Json(_) => NO_OBJECT,
            Unrecognized::Other(why) => why,
        })?;
        let mut usable = file
            .entries
            .iter()
            .filter_map(|entry| entry.key.as_ref().ok());
        match (usable.next(), file.entries.first()) {
            (Some(_), _) if file.is_jwks && usable.next().is_some() => Err(KeyError(
                "found several keys, but one is needed; use a `KeySet`",
            )),
            (Some(key), _) => Ok(key.clone()),
            (None, Some(first)) => first.key.clone(),
            (None, None) => Err(KeyError("the key set is empty")),
        }
    }
}

/// The contents of a file with verifying keys.
pub(crate) struct PublicKeys {
    pub(crate) entries: Vec<Entry>,
    pub(crate) is_jwks: bool,
}

pub(crate) struct Entry {
    /// The key's id in a key set. A key on its own needs none.
    pub(crate) id: Option<String>,
    pub(crate) key: Result<VerifyingKey, KeyError>,
}

/// The text is in none of the supported formats.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unrecognized {
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    #[error("{}", .0.0)]
    Other(KeyError),
}

impl PublicKeys {
    pub(crate) fn read(text: &str) -> Result<Self, Unrecognized> {
        let text = strip_bom(text).trim();
        check_strays(text).map_err(Unrecognized::Other)?;
        let keys = if let Some(key) = key_from_hex(text) {
            vec![Ok(EdDsa::new(key).into())]
        } else if text.starts_with('{') {
            let fields = json::object(text.as_bytes())?;
            match fields.get("keys") {
                Some(Value::Array(all)) if all.is_empty() || all.iter().any(Value::is_object) => {
                    return Ok(Self {
                        entries: all.iter().map(Entry::of_set).collect(),
                        is_jwks: true,
                    });
                }
                None if fields.contains_key("kty") => vec![Jwk(&fields).public_key()],
                None if fields.contains_key("jwks_uri") => {
                    let why = "found a provider's configuration; the keys are at its `jwks_uri`";
                    return Err(Unrecognized::Other(KeyError(why)));
                }
                _ => {
                    let why = "missing key type (`kty`), or `keys` array of objects";
                    return Err(Unrecognized::Other(KeyError(why)));
                }
            }
        } else if let Some(key) = pem::unlabelled(text) {
            vec![key]
        } else {
            pem::public_keys(text)
        };
        if keys.is_empty() {
            return Err(Unrecognized::Other(NO_KEY));
        }
        Ok(Self {
            entries: keys
                .into_iter()
                .map(|key| Entry { id: None, key })
                .collect(),
            is_jwks: false,
        })
    }
}

impl Entry {
    fn of_set(key: &Value) -> Self {
        let key = key.as_object().map(Jwk);
        Self {
            id: key.and_then(Jwk::id).map(Into::into),
            key: key.ok_or(NO_OBJECT).and_then(Jwk::public_key),
        }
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

/// Parses a key of 32 bytes in hexadecimal, such as a peer's.
pub(crate) fn key_from_hex(text: &str) -> Option<[u8; 32]> {
    let bytes = HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()?;
    bytes.try_into().ok()
}
