//! [`Keys`]: makes a replica's writes reach the entries that its reads find.
//!
//! The replicated state compares keys by their bytes, and reads compare them by `Eq`. Equal keys
//! can have different bytes, like the decimals 1.5 and 1.50, so a write uses the bytes of the
//! stored key that equals its own.

use {
    super::ContentAccess,
    crate::{
        Key,
        error::WriteRejection,
        state::{Item, State, Tabled},
        value::Encoded,
    },
    mosaik_primitives::datum::has_one_encoding,
    std::collections::HashSet,
};

/// Encodes the keys of one write.
pub(crate) struct Keys<'a, S, K> {
    /// `None` if keys are compared by their bytes.
    replica: Option<&'a ContentAccess<S>>,
    /// The write's keys that are not stored yet.
    new: HashSet<&'a K>,
}

impl<S: State + Tabled> ContentAccess<S> {
    pub(crate) fn keys<K: Key>(&self) -> Keys<'_, S, K> {
        Keys {
            replica: (!has_one_encoding::<K>()).then_some(self),
            new: HashSet::new(),
        }
    }

    /// Encodes the only key of a write.
    pub(crate) fn encode_key<K: Key>(&self, key: &K) -> Result<Encoded, WriteRejection> {
        self.keys().append(Encoded::default(), key)
    }

    /// Encodes the keys that remove every entry whose key equals one of `keys`.
    pub(crate) fn encode_removed<K: Key>(&self, keys: &[K]) -> Result<Encoded, WriteRejection> {
        let mut encoder = self.keys();
        keys.iter().try_fold(Encoded::default(), |encoded, key| {
            let encoded = encoder.append(encoded, key)?;
            Ok(encoder
                .shadowed(key)
                .fold(encoded, |encoded, item| encoded.stored_key(item.key())))
        })
    }
}

impl<'a, S: State + Tabled, K: Key> Keys<'a, S, K> {
    /// Returns the encoder of a client, whose reads compare bytes.
    pub(crate) fn bytewise() -> Self {
        Self {
            replica: None,
            new: HashSet::new(),
        }
    }

    pub(crate) fn append(
        &mut self,
        encoded: Encoded,
        key: &'a K,
    ) -> Result<Encoded, WriteRejection> {
        if self.replica.is_none() {
            return encoded.key(key);
        }
        if let Some(item) = self.stored(key).first() {
            return Ok(encoded.stored_key(item.key()));
        }
        let first = self.new.get(key).copied().unwrap_or(key);
        self.new.insert(first);
        encoded.key(first)
    }

    /// Returns the entries with an equal key that reads do not find. Clients, concurrent inserts
    /// and releases up to 0.7 can have stored several.
    pub(crate) fn shadowed(&self, key: &K) -> impl Iterator<Item = Item> + use<S, K> {
        self.stored(key).into_iter().skip(1)
    }

    fn stored(&self, key: &K) -> Vec<Item> {
        self.replica.map_or_default(|replica| {
            replica
                .store
                .read()
                .state
                .table()
                .equal::<K, K>(key)
                .cloned()
                .collect()
        })
    }
}
