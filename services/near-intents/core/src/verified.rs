//! [`Verified`]: a signed message whose signature was checked.

use {
    crate::{
        format::{self, Extras},
        refusal::Refusal,
        signed::{Nep413, Signed},
        ton::{TonAddress, TonConnect},
        types::{Amount, Hash, Intent, Nonce, Payload, PublicKey, Signature, TokenId},
        webauthn::WebAuthn,
    },
    core::fmt,
    serde::{Deserialize, Deserializer, Serialize, Serializer, de},
    std::{
        borrow::Cow,
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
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
        let signer = self.0.signed.signer(self.0.hash);
        (signer == Some(self.0.key)).ok_or(Refusal::InvalidSignature)
    }

    /// Checks that the verifier contract can parse the message.
    ///
    /// [`Self::new`] and deserialization are more lenient, so that stored messages stay readable:
    /// they skip fields such as `memo` and `referral`, and accept a deadline in seconds. Fails with
    /// [`Refusal::Malformed`].
    pub fn check_format(&self) -> Result<(), Refusal> {
        format::check(self.0.signed.text())?;
        match &self.0.signed {
            Signed::TonConnect(message)
                if message.timestamp > self.0.payload.deadline.to_millis() / 1000 =>
            {
                Err(Refusal::malformed(&"the timestamp is after the deadline"))
            }
            _ => Ok(()),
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

    /// Returns every token whose balance in the signer's account the message reads or changes,
    /// including wrapped NEAR if it pays a deposit.
    pub fn tokens(&self) -> BTreeSet<TokenId> {
        let payload = &self.0.payload;
        let tokens = |intent| Intent::tokens(intent, &payload.signer_id);
        let mut tokens: BTreeSet<_> = payload.intents.iter().flat_map(tokens).collect();
        // A message whose deposits cannot be parsed is refused before it reads a balance.
        if self
            .attached_deposits()
            .is_ok_and(|deposits| !deposits.is_empty())
        {
            tokens.insert(TokenId::wrapped_near());
        }
        tokens
    }

    /// Returns the signer's key and the keys that the message adds or removes.
    pub fn keys(&self) -> BTreeSet<PublicKey> {
        let changed =
            self.0
                .payload
                .intents
                .iter()
                .filter_map(|intent| match intent {
                    Intent::AddPublicKey { public_key }
                    | Intent::RemovePublicKey { public_key } => Some(*public_key),
                    _ => None,
                });
        changed.chain([self.0.key]).collect()
    }

    /// Returns whether a transfer in the message may be refunded after the batch has executed.
    ///
    /// A transfer with a `msg` calls its receiver, and the contract takes back the tokens if that
    /// call fails or declines them. The ledger and [`Payload::gifts_to`] treat it as final. Also
    /// returns `true` if the contract could not parse the intents.
    pub fn may_be_refunded(&self) -> bool {
        let calls = |extras| matches!(extras, Extras::Transfer { msg: Some(_), .. });
        self.has(|intent| matches!(intent, Intent::Transfer { .. }))
            && format::extras(self.0.signed.text()).map_or(true, |mut all| all.any(calls))
    }

    /// Returns the name of the signing standard, or else of the first kind of intent or token, that
    /// the first release of this crate could not decode or refused as unsupported.
    ///
    /// A log written by that release replays to the same state only if such messages stay refused.
    pub fn unknown_to_first_release(&self) -> Option<&'static str> {
        match self.0.signed {
            Signed::WebAuthn(_) => return Some("webauthn"),
            Signed::TonConnect(_) => return Some("ton_connect"),
            _ => {}
        }
        let mut intents = self.0.payload.intents.iter();
        intents.find_map(Intent::unknown_to_first_release)
    }

    /// Returns whether the message may be proposed only to an [upgraded](crate::Auction::is_upgraded)
    /// auction, because the rules before the upgrade do not cover its form.
    pub fn needs_upgrade(&self) -> bool {
        self.0.payload.nonce.contents().is_err() || format::has_newer_spelling(self.0.signed.text())
    }

    /// If the message has an intent of this kind, checks its extra fields as before the upgrade.
    pub(crate) fn check_former_extras(&self, kind: fn(&Intent) -> bool) -> Result<(), Refusal> {
        if self.has(kind) {
            format::check_former_extras(self.0.signed.text())?;
        }
        Ok(())
    }

    /// Returns the non-zero deposits of the message's `auth_call` intents, by the intent's index.
    pub(crate) fn attached_deposits(&self) -> Result<BTreeMap<usize, Amount>, Refusal> {
        if !self.has(|intent| matches!(intent, Intent::AuthCall { .. })) {
            return Ok(BTreeMap::new());
        }
        let deposit = |(index, extras)| match extras {
            Extras::AuthCall {
                attached_deposit, ..
            } if attached_deposit.0 > 0 => Some((index, attached_deposit)),
            _ => None,
        };
        let extras = format::extras(self.0.signed.text())?;
        Ok(extras.enumerate().filter_map(deposit).collect())
    }

    fn has(&self, kind: impl Fn(&Intent) -> bool) -> bool {
        self.0.payload.intents.iter().any(kind)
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
///
/// Variants are identified by their position, so new ones must go last.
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
    WebAuthn(Cow<'s, WebAuthn>),
    TonConnect {
        address: TonAddress,
        domain: Cow<'s, str>,
        timestamp: u64,
        payload: Cow<'s, str>,
        public_key: PublicKey,
        signature: Signature,
    },
}

impl Stored<'_> {
    fn key(&self) -> PublicKey {
        match self {
            Self::Nep413 { public_key, .. }
            | Self::Erc191(_, public_key, _)
            | Self::Tip191(_, public_key, _)
            | Self::RawEd25519(_, public_key, _)
            | Self::Sep53(_, public_key, _)
            | Self::TonConnect { public_key, .. } => *public_key,
            Self::WebAuthn(assertion) => assertion.public_key,
        }
    }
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
            Signed::WebAuthn(assertion) => Stored::WebAuthn(Cow::Borrowed(assertion)),
            Signed::TonConnect(message) => Stored::TonConnect {
                address: message.address,
                domain: (&message.domain).into(),
                timestamp: message.timestamp,
                payload: (&message.payload).into(),
                public_key: key,
                signature: message.signature,
            },
        };
        stored.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Verified {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let stored = Stored::deserialize(from)?;
        let key = stored.key();
        let signed = match stored {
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
                Signed::Nep413 {
                    payload,
                    public_key,
                    signature,
                }
            }
            Stored::Erc191(payload, _, signature) => Signed::Erc191 {
                payload: payload.into_owned(),
                signature,
            },
            Stored::Tip191(payload, _, signature) => Signed::Tip191 {
                payload: payload.into_owned(),
                signature,
            },
            Stored::RawEd25519(payload, public_key, signature) => Signed::RawEd25519 {
                payload: payload.into_owned(),
                public_key,
                signature,
            },
            Stored::Sep53(payload, public_key, signature) => Signed::Sep53 {
                payload: payload.into_owned(),
                public_key,
                signature,
            },
            Stored::WebAuthn(assertion) => Signed::WebAuthn(assertion.into_owned()),
            Stored::TonConnect {
                address,
                domain,
                timestamp,
                payload,
                public_key,
                signature,
            } => Signed::TonConnect(TonConnect {
                address,
                domain: domain.into_owned(),
                timestamp,
                payload: payload.into_owned(),
                public_key,
                signature,
            }),
        };
        let hash = signed.hash();
        Self::read(signed, hash, key).map_err(de::Error::custom)
    }
}
