//! [`Verified`]: a signed message whose signature was checked.

use {
    crate::{
        refusal::Refusal,
        signed::{Nep413, Signed},
        types::{Hash, Nonce, Payload, PublicKey, Signature},
    },
    core::fmt,
    serde::{Deserialize, Deserializer, Serialize, Serializer, de},
    std::{borrow::Cow, sync::Arc},
};

/// A fully parsed message whose signature is valid for its key.
///
/// The ledger still has to check that the key belongs to the account, that the nonce is unused and
/// that the deadline has not passed.
///
/// **Deserializing does not verify the signature again**, so only the group member that proposes a
/// command pays for verification. Deserialize values from trusted members only, and construct all
/// others from [`Signed`].
#[derive(Clone, PartialEq, Eq)]
pub struct Verified(Arc<Inner>);

#[derive(PartialEq, Eq)]
struct Inner {
    signed: Signed,
    key: PublicKey,
    hash: Hash,
    payload: Payload,
}

impl Verified {
    /// Parses a message from JSON and verifies its signature.
    pub fn from_json(text: &str) -> Result<Self, Refusal> {
        Signed::from_json(text).and_then(Self::new)
    }

    /// Verifies the signature of a message and parses its payload.
    pub fn new(signed: Signed) -> Result<Self, Refusal> {
        let hash = signed.hash();
        let key = signed.signer(hash).ok_or(Refusal::InvalidSignature)?;
        Self::read(signed, hash, key)
    }

    /// Verifies the signature again, for members that do not trust the proposer.
    pub fn check_again(&self) -> Result<(), Refusal> {
        if self.0.signed.signer(self.0.hash) == Some(self.0.key) {
            Ok(())
        } else {
            Err(Refusal::InvalidSignature)
        }
    }

    fn read(signed: Signed, hash: Hash, key: PublicKey) -> Result<Self, Refusal> {
        let payload = signed.payload().map_err(|why| Refusal::malformed(&why))?;
        Ok(Self(Arc::new(Inner {
            signed,
            key,
            hash,
            payload,
        })))
    }

    /// Returns the original signed message.
    pub fn signed(&self) -> &Signed {
        &self.0.signed
    }

    /// Returns the signer's key.
    pub fn key(&self) -> PublicKey {
        self.0.key
    }

    /// Returns the hash that identifies the message.
    pub fn hash(&self) -> Hash {
        self.0.hash
    }

    /// Returns the parsed payload.
    pub fn payload(&self) -> &Payload {
        &self.0.payload
    }
}

impl fmt::Debug for Verified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Verified")
            .field(&self.0.hash)
            .field(&self.0.payload)
            .finish()
    }
}

/// The compact form in which group members send and store a message. It has no field names
/// or base58, and always includes the public key, to save recovering it from the signature.
#[derive(Serialize, Deserialize)]
enum Stored<'s> {
    Nep413 {
        message: Cow<'s, str>,
        nonce: Nonce,
        recipient: Cow<'s, str>,
        callback_url: Option<Cow<'s, str>>,
        public_key: PublicKey,
        signature: Signature,
    },
    Erc191(Cow<'s, str>, PublicKey, Signature),
    Tip191(Cow<'s, str>, PublicKey, Signature),
    RawEd25519(Cow<'s, str>, PublicKey, Signature),
    Sep53(Cow<'s, str>, PublicKey, Signature),
}

impl Serialize for Verified {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let key = self.0.key;
        let stored = match &self.0.signed {
            Signed::Nep413 {
                payload, signature, ..
            } => Stored::Nep413 {
                message: (&payload.message).into(),
                nonce: payload.nonce,
                recipient: (&payload.recipient).into(),
                callback_url: payload.callback_url.as_ref().map(Into::into),
                public_key: key,
                signature: *signature,
            },
            Signed::Erc191 { payload, signature } => {
                Stored::Erc191(payload.into(), key, *signature)
            }
            Signed::Tip191 { payload, signature } => {
                Stored::Tip191(payload.into(), key, *signature)
            }
            Signed::RawEd25519 {
                payload, signature, ..
            } => Stored::RawEd25519(payload.into(), key, *signature),
            Signed::Sep53 {
                payload, signature, ..
            } => Stored::Sep53(payload.into(), key, *signature),
        };
        stored.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Verified {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let (signed, key) = match Stored::deserialize(from)? {
            Stored::Nep413 {
                message,
                nonce,
                recipient,
                callback_url,
                public_key,
                signature,
            } => {
                let payload = Nep413 {
                    message: message.into_owned(),
                    nonce,
                    recipient: recipient.into_owned(),
                    callback_url: callback_url.map(Cow::into_owned),
                };
                (
                    Signed::Nep413 {
                        payload,
                        public_key,
                        signature,
                    },
                    public_key,
                )
            }
            Stored::Erc191(payload, key, signature) => (
                Signed::Erc191 {
                    payload: payload.into_owned(),
                    signature,
                },
                key,
            ),
            Stored::Tip191(payload, key, signature) => (
                Signed::Tip191 {
                    payload: payload.into_owned(),
                    signature,
                },
                key,
            ),
            Stored::RawEd25519(payload, public_key, signature) => {
                let payload = payload.into_owned();
                (
                    Signed::RawEd25519 {
                        payload,
                        public_key,
                        signature,
                    },
                    public_key,
                )
            }
            Stored::Sep53(payload, public_key, signature) => {
                let payload = payload.into_owned();
                (
                    Signed::Sep53 {
                        payload,
                        public_key,
                        signature,
                    },
                    public_key,
                )
            }
        };
        let hash = signed.hash();
        Self::read(signed, hash, key).map_err(de::Error::custom)
    }
}
