//! [`KeySet`]: verification keys that can be rotated at run time (RFC 7517).

use {
    crate::{Changes, EdDsa, Es256, Es256k, Es384, Es512, VerifyingKey, json, keys::secret},
    core::fmt,
    data_encoding::BASE64URL_NOPAD as BASE64,
    parking_lot::RwLock,
    serde_json::{Map, Value},
    std::{collections::BTreeSet, sync::Arc},
};

/// Maximum number of keys in a set.
pub const MAX_KEYS: usize = 32;
const MAX_TEXT: usize = 256 << 10;

/// An error while parsing a key set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeySetError {
    /// The text is too long.
    #[error("the key set has {0} bytes; the limit is {MAX_TEXT}")]
    TooLarge(usize),
    /// The set has too many keys.
    #[error("the key set has {0} keys; the limit is {MAX_KEYS}")]
    TooMany(usize),
    /// The text is neither a JSON object with a `keys` array nor a single key.
    #[error("invalid key set (JWKS): {0}")]
    Malformed(String),
    /// A key is invalid.
    #[error("the key {key}: {why}")]
    Key {
        /// The key's id, or its position (starting at 1) if it has no id.
        key: String,
        /// The reason why the key is invalid.
        why: &'static str,
    },
    /// Two keys have the same id.
    #[error("two keys have the id {0:?}")]
    Twice(String),
    /// No key in the set can verify tokens.
    #[error("the key set has no usable key; skipped {0:?}")]
    Useless(Vec<String>),
}

/// A named set of verification keys. Clones share their keys and see every replacement.
///
/// To rotate a key without downtime, first distribute the new key to all verifiers, then start
/// signing with it. Remove the old key once its last token has expired.
#[derive(Clone)]
pub struct KeySet {
    name: Arc<str>,
    keys: Arc<RwLock<(u64, Vec<VerifyingKey>)>>,
    changes: Changes,
}

impl KeySet {
    /// Parses a key set (JWKS), or a single key as [`VerifyingKey::from_text`] does. Keys in a set
    /// that have another purpose or an unsupported type are skipped.
    ///
    /// A policy's fingerprint ([`Jwt::signature`](crate::Jwt::signature)) covers the set's name but
    /// not its keys. The name is therefore public and must be the same on all nodes.
    pub fn new(name: &str, jwks: &str) -> Result<Self, KeySetError> {
        let keys = read(jwks)?;
        Ok(Self {
            name: name.into(),
            keys: Arc::new(RwLock::new((1, keys))),
            changes: Changes::new(),
        })
    }

    /// Replaces all keys. On error, the current keys stay in place.
    pub fn replace(&self, jwks: &str) -> Result<(), KeySetError> {
        let keys = read(jwks)?;
        {
            let mut there = self.keys.write();
            *there = (there.0 + 1, keys);
        }
        self.changes.tell();
        Ok(())
    }

    /// Returns a notifier that fires when the keys are replaced.
    pub const fn changes(&self) -> &Changes {
        &self.changes
    }

    /// The set's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the set's version, which starts at 1 and increases each time the keys are
    /// replaced. Versions are not comparable between nodes.
    pub fn version(&self) -> u64 {
        self.keys.read().0
    }

    /// The keys' ids, in order.
    pub fn ids(&self) -> Vec<String> {
        let keys = self.keys.read();
        keys.1
            .iter()
            .filter_map(|key| key.id().map(Into::into))
            .collect()
    }

    pub(crate) fn with<T>(&self, use_keys: impl FnOnce(&[VerifyingKey]) -> T) -> T {
        use_keys(&self.keys.read().1)
    }
}

impl fmt::Debug for KeySet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeySet")
            .field("name", &self.name)
            .field("ids", &self.ids())
            .finish_non_exhaustive()
    }
}

fn read(jwks: &str) -> Result<Vec<VerifyingKey>, KeySetError> {
    if jwks.len() > MAX_TEXT {
        return Err(KeySetError::TooLarge(jwks.len()));
    }
    let text = mosaik_primitives::text::strip_bom(jwks).trim();
    if !text.starts_with(['{', '[']) && !text.is_empty() {
        let key = VerifyingKey::from_text(text);
        return match key {
            Ok(key) => Ok(vec![key]),
            Err(why) => Err(KeySetError::Malformed(why.to_string())),
        };
    }
    let set = json::object(text.as_bytes());
    let set = set.map_err(|why| KeySetError::Malformed(why.to_string()))?;
    let Some(Value::Array(all)) = set.get("keys") else {
        return Err(KeySetError::Malformed("missing `keys` array".into()));
    };
    if all.len() > MAX_KEYS {
        return Err(KeySetError::TooMany(all.len()));
    }
    let (mut keys, mut others, mut ids) = (Vec::new(), Vec::new(), BTreeSet::new());
    for (nth, key) in (1..).zip(all) {
        let Value::Object(fields) = key else {
            return Err(KeySetError::Malformed(format!(
                "key {nth} is not an object"
            )));
        };
        let id = fields.get("kid").and_then(Value::as_str);
        if let Some(id) = id
            && !ids.insert(id)
        {
            return Err(KeySetError::Twice(id.into()));
        }
        match one(fields) {
            Ok(key) => keys.push(match id {
                Some(id) => key.with_id(id),
                None => key,
            }),
            Err(Unusable::Other(what)) => others.push(what),
            Err(Unusable::Wrong(why)) => {
                let key = id.map_or_else(|| nth.to_string(), |id| format!("{id:?}"));
                return Err(KeySetError::Key { key, why });
            }
        }
    }
    if keys.is_empty() {
        return Err(KeySetError::Useless(others));
    }
    Ok(keys)
}

pub(crate) enum Unusable {
    /// The key is not meant for verifying signatures, or its type is not supported.
    Other(String),
    Wrong(&'static str),
}

impl Unusable {
    pub(crate) const fn text(&self) -> &'static str {
        match self {
            Self::Other(_) => "unsupported key type or purpose",
            Self::Wrong(why) => why,
        }
    }
}

pub(crate) fn one(fields: &Map<String, Value>) -> Result<VerifyingKey, Unusable> {
    let text = |name: &str| fields.get(name).and_then(Value::as_str);
    let bytes = |name: &str| {
        let decoded = text(name).and_then(|text| BASE64.decode(text.as_bytes()).ok());
        decoded.ok_or(Unusable::Wrong(
            "a field is missing or is not valid base64url",
        ))
    };
    if let Some(purpose) = text("use").filter(|purpose| *purpose != "sig") {
        return Err(Unusable::Other(format!("a key with `use` {purpose:?}")));
    }
    if let Some(Value::Array(operations)) = fields.get("key_ops")
        && !operations.iter().any(|operation| operation == "verify")
    {
        return Err(Unusable::Other(
            "a key without `verify` in `key_ops`".into(),
        ));
    }
    let kind = text("kty").ok_or(Unusable::Wrong("missing key type (`kty`)"))?;
    if kind != "oct" && fields.contains_key("d") {
        return Err(Unusable::Wrong(
            "found a private key, but verification needs the public key",
        ));
    }
    let algorithm = text("alg");
    let (key, name) = match (kind, text("crv")) {
        ("oct", _) => {
            let named = algorithm.ok_or(Unusable::Wrong("a secret needs its algorithm (`alg`)"))?;
            let secret = secret(named, &bytes("k")?);
            (
                secret.ok_or(Unusable::Wrong("the secret is too short for its algorithm"))?,
                named,
            )
        }
        ("OKP", Some("Ed25519")) => {
            let key = bytes("x")?.try_into();
            let key = key.map_err(|_| Unusable::Wrong("the key has the wrong length"))?;
            (EdDsa::new(key).into(), "EdDSA")
        }
        ("EC", Some(curve)) => {
            let (x, y) = (bytes("x")?, bytes("y")?);
            let (key, name): (Option<VerifyingKey>, _) = match curve {
                "P-256" => (Es256::from_coordinates(&x, &y).map(Into::into), "ES256"),
                "secp256k1" => (Es256k::from_coordinates(&x, &y).map(Into::into), "ES256K"),
                "P-384" => (Es384::from_coordinates(&x, &y).map(Into::into), "ES384"),
                "P-521" => (Es512::from_coordinates(&x, &y).map(Into::into), "ES512"),
                other => return Err(Unusable::Other(format!("a key of the curve {other:?}"))),
            };
            (
                key.ok_or(Unusable::Wrong("the point is not on the curve"))?,
                name,
            )
        }
        (kind, _) => return Err(Unusable::Other(format!("a key of the type {kind:?}"))),
    };
    // RFC 9864 defines the algorithm name `Ed25519` for EdDSA on this curve.
    let is_its_own = |named| named == name || (name == "EdDSA" && named == "Ed25519");
    match algorithm {
        Some(named) if !is_its_own(named) => {
            Err(Unusable::Wrong("the algorithm does not match the key type"))
        }
        _ => Ok(key),
    }
}
