//! [`GroupKey`]: a group's shared secret, and proofs of its possession.
//!
//! The key is defined beside [`TicketValidator`], because it converts both from any validator and from
//! foreign types. Only the crate of the trait can know that those conversions do not overlap.

use {
    crate::{
        tickets::TicketValidator,
        transport::group_link::Link,
        util::{GroupId, PeerId},
    },
    core::fmt,
    mosaik_primitives::{Digest, ShortFmtExt},
    serde::{Deserialize, Serialize},
    std::{borrow::Cow, sync::Arc},
};

/// The secret that the members of a group share. Any node that has it can join.
///
/// The secret is never sent. Members prove to each other that they have it, and each proof is valid
/// for one connection and one peer only. Printing a key shows a fingerprint, not the secret, but
/// serialising it reveals the secret.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GroupKey {
    secret: Digest,
}

impl GroupKey {
    /// Uses `secret` as the key, unchanged.
    pub const fn new(secret: Digest) -> Self {
        Self { secret }
    }

    /// Uses `secret` as the key; text is hashed. If the secret can be guessed, anyone who can reach
    /// a member can join.
    pub fn from_secret(secret: impl Into<Digest>) -> Self {
        Self::new(secret.into().unnamed())
    }

    /// Generates a random key.
    pub fn random() -> Self {
        Self::new(Digest::random())
    }

    /// Returns the secret.
    pub const fn secret(&self) -> &Digest {
        &self.secret
    }

    /// A public fingerprint of the key, which does not reveal it. Group ids are derived from it.
    pub fn fingerprint(&self) -> Digest {
        self.secret.hashed()
    }

    /// Returns whether `proof` shows that the remote end of `link` holds this key.
    pub fn validate_proof(&self, link: &Link, proof: Digest, group_id: GroupId) -> bool {
        let expected = self.generate_proof(link, link.remote_id(), group_id);
        same(&expected, &proof)
    }

    /// Generates the proof that `peer_id`, which must be one of the two ends of `link`, has this
    /// key. The proof is worthless on any other connection, and the other end cannot send it back
    /// as its own.
    pub fn generate_proof(&self, link: &Link, peer_id: PeerId, group_id: GroupId) -> Digest {
        self.proof(&link.shared_random(group_id), &peer_id)
    }

    fn proof(&self, shared: &Digest, peer_id: &PeerId) -> Digest {
        self.secret.derive(shared).derive(peer_id.as_bytes())
    }
}

/// Compares two digests in constant time, using the `==` of the underlying hash type.
fn same(a: &Digest, b: &Digest) -> bool {
    **a == **b
}

impl fmt::Debug for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "GroupKey({})", self.fingerprint().short())
    }
}

impl fmt::Display for GroupKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl From<Digest> for GroupKey {
    fn from(secret: Digest) -> Self {
        Self::new(secret)
    }
}

impl From<&Digest> for GroupKey {
    fn from(secret: &Digest) -> Self {
        Self::new(*secret)
    }
}

impl From<&Self> for GroupKey {
    fn from(key: &Self) -> Self {
        *key
    }
}

/// Derives the group key from the [signature](TicketValidator::signature) of a ticket validator, so
/// that nodes which require the same tickets share a key.
///
/// Anyone who can guess how the validator is configured knows this key. Therefore also require the
/// tickets, with `GroupBuilder::require_ticket`.
impl<T: TicketValidator + ?Sized> From<&T> for GroupKey {
    fn from(validator: &T) -> Self {
        Self::new(Digest::hash(b"mosaik.groups.key.of.validator").derive(validator.signature()))
    }
}

macro_rules! from_secrets {
    ($($type:ty),*) => { $(
        impl From<&$type> for GroupKey {
            /// See [`GroupKey::from_secret`].
            fn from(secret: &$type) -> Self {
                Self::from_secret(&secret[..])
            }
        }
    )* };
}

from_secrets!(str, String, [u8], Vec<u8>);

impl<const N: usize> From<&[u8; N]> for GroupKey {
    /// See [`GroupKey::from_secret`].
    fn from(secret: &[u8; N]) -> Self {
        Self::from_secret(secret.as_slice())
    }
}

impl From<String> for GroupKey {
    /// See [`GroupKey::from_secret`].
    fn from(secret: String) -> Self {
        Self::from_secret(secret.as_str())
    }
}

macro_rules! from_texts {
    ($($type:ty),*) => { $(
        impl From<$type> for GroupKey {
            /// See [`GroupKey::from_secret`].
            fn from(secret: $type) -> Self {
                let secret: &str = secret.as_ref();
                Self::from_secret(secret)
            }
        }
    )* };
}

from_texts!(&&str, &Box<str>, &Arc<str>, &Cow<'_, str>);

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    #[test]
    fn a_proof_is_bound_to_the_key_the_connection_and_the_peer() {
        let (one, two) = (
            SecretKey::generate().public(),
            SecretKey::generate().public(),
        );
        let key = GroupKey::from("secret");
        let shared = Digest::hash(b"connection");
        let proof = key.proof(&shared, &one);
        let expected = Digest::hash(b"secret")
            .derive(shared)
            .derive(one.as_bytes());
        assert_eq!(proof, expected);
        assert!(same(&proof, &expected));
        assert!(!same(&proof, &key.proof(&shared, &two)));
        assert!(!same(&proof, &key.proof(&Digest::hash(b"another"), &one)));
        assert!(!same(&proof, &GroupKey::from("other").proof(&shared, &one)));
    }

    #[test]
    fn formatting_a_key_does_not_leak_the_secret() {
        let key = GroupKey::random();
        let shown = format!("{key} {key:?}");
        assert!(!shown.contains(&key.secret().short().to_string()));
    }

    #[test]
    fn keys_from_text_and_digests_are_equal() {
        let digest = Digest::from("secret");
        assert_eq!(GroupKey::from("secret"), GroupKey::new(digest));
        assert_eq!(GroupKey::from(&digest), GroupKey::from_secret("secret"));
        assert_eq!(GroupKey::from(&"secret".to_owned()), GroupKey::from(digest));
        let bytes = postcard::to_stdvec(&GroupKey::from(digest)).unwrap();
        assert_eq!(
            postcard::from_bytes::<GroupKey>(&bytes).unwrap(),
            digest.into()
        );
    }
}
