//! [`KeySet`]: verification keys that can be rotated at run time (RFC 7517).

use {
    crate::{Changes, KeyError, Refusal, VerifyingKey, keys::PublicKeys},
    core::fmt,
    parking_lot::RwLock,
    std::sync::Arc,
};

/// Maximum number of usable keys in a set.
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
    /// The text is neither a key set nor a single key.
    #[error("invalid key set (JWKS): {0}")]
    Malformed(String),
    /// A key is unusable. Parsing fails with this error if there is no other key.
    #[error("the key {key}: {why}")]
    Key {
        /// The key's id, or its position (starting at 1) if it has no id.
        key: String,
        /// The reason why the key is invalid.
        why: &'static str,
    },
    /// Two keys have the same id. No longer returned, because a token is checked with both.
    #[error("two keys have the id {0:?}")]
    Twice(String),
    /// No key in the set can verify tokens.
    #[error("the key set has no usable key{}", .0.iter().flat_map(|why| ["; ", why]).collect::<String>())]
    Useless(Vec<String>),
}

/// A named set of verification keys. Clones share their keys and see every replacement.
///
/// To rotate a key without downtime, first distribute the new key to all verifiers, then start
/// signing with it. Remove the old key once its last token has expired.
#[derive(Clone)]
pub struct KeySet {
    name: Arc<str>,
    keys: Arc<RwLock<(u64, Keys)>>,
    changes: Changes,
}

impl KeySet {
    /// Parses verifying keys in one of these formats:
    ///
    /// - a key set (JWKS), or a single JWK with a public key or an HMAC secret;
    /// - RSA, ECDSA or Ed25519 public keys or certificates in PEM;
    /// - one such public key in base64, without the PEM labels;
    /// - an Ed25519 public key as 64 hexadecimal digits.
    ///
    /// Keys that are invalid, unsupported or for another purpose are [skipped](Self::skipped). At
    /// least one key must be usable.
    ///
    /// A policy's fingerprint ([`Jwt::signature`](crate::Jwt::signature)) covers the set's name but
    /// not its keys. The name is therefore public and must be the same on all nodes.
    pub fn new(name: &str, jwks: &str) -> Result<Self, KeySetError> {
        let keys = Keys::read(jwks)?;
        Ok(Self {
            name: name.into(),
            keys: Arc::new(RwLock::new((1, keys))),
            changes: Changes::new(),
        })
    }

    /// Replaces all keys. On error, the current keys stay in place.
    pub fn replace(&self, jwks: &str) -> Result<(), KeySetError> {
        let keys = Keys::read(jwks)?;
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

    /// The usable keys' ids, in order.
    pub fn ids(&self) -> Vec<String> {
        let keys = self.keys.read();
        keys.1
            .usable
            .iter()
            .filter_map(|key| key.id().map(Into::into))
            .collect()
    }

    /// Returns the reason why each unusable key was skipped.
    pub fn skipped(&self) -> Vec<KeySetError> {
        self.with(|keys| keys.skipped.iter().map(Skipped::error).collect())
    }

    pub(crate) fn with<T>(&self, use_keys: impl FnOnce(&Keys) -> T) -> T {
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

/// The contents of a key set.
#[derive(Default)]
pub(crate) struct Keys {
    pub(crate) usable: Vec<VerifyingKey>,
    skipped: Vec<Skipped>,
}

struct Skipped {
    id: Option<String>,
    /// The key's position in the text, starting at 1.
    position: usize,
    why: KeyError,
}

impl Skipped {
    fn name(&self) -> String {
        let id = self.id.as_ref();
        id.map_or_else(|| self.position.to_string(), |id| format!("{id:?}"))
    }

    fn error(&self) -> KeySetError {
        KeySetError::Key {
            key: self.name(),
            why: self.why.0,
        }
    }
}

impl Keys {
    fn read(text: &str) -> Result<Self, KeySetError> {
        if text.len() > MAX_TEXT {
            return Err(KeySetError::TooLarge(text.len()));
        }
        let file = PublicKeys::read(text).map_err(|why| KeySetError::Malformed(why.to_string()))?;
        let mut keys = Self::default();
        for (position, entry) in (1..).zip(file.entries) {
            match (entry.key, entry.id) {
                (Ok(key), Some(id)) => keys.usable.push(key.with_id(&id)),
                (Ok(key), None) => keys.usable.push(key),
                (Err(why), id) => keys.skipped.push(Skipped { id, position, why }),
            }
        }
        match (keys.usable.len(), &keys.skipped[..]) {
            (1..=MAX_KEYS, _) => Ok(keys),
            (0, [only]) => Err(only.error()),
            (0, all) => {
                let first = all.iter().take(MAX_KEYS);
                let reasons = first.map(|key| key.error().to_string());
                Err(KeySetError::Useless(reasons.collect()))
            }
            (count, _) => Err(KeySetError::TooMany(count)),
        }
    }

    /// Returns the refusal for a token that names a skipped key.
    pub(crate) fn refusal(&self, id: &str) -> Option<Refusal> {
        let key = self
            .skipped
            .iter()
            .find(|key| key.id.as_deref() == Some(id))?;
        Some(Refusal::UnusableKey {
            key: id.into(),
            why: key.why.0,
        })
    }
}
