//! [`Signed`]: signed messages in the formats of the supported wallets.

use {
    crate::refusal::Refusal,
    crate::types::{AccountId, Deadline, Hash, Intent, Nonce, Payload, PublicKey, Signature},
    crate::{ton::TonConnect, webauthn::WebAuthn},
    k256::ecdsa::{self, RecoveryId},
    serde::{Deserialize, Serialize},
    sha2::{Digest, Sha256},
    sha3::Keccak256,
};

/// A signed message in the JSON format that wallets produce and the verifier contract accepts.
///
/// The signature has not been verified; see [`Verified`](crate::Verified).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "standard", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Signed {
    /// NEAR wallets, [NEP-413](https://github.com/near/NEPs/blob/master/neps/nep-0413.md).
    Nep413 {
        /// The signed payload.
        payload: Nep413,
        /// The signer's key.
        public_key: PublicKey,
        /// The signature over the payload's hash.
        signature: Signature,
    },
    /// Ethereum wallets, [ERC-191](https://eips.ethereum.org/EIPS/eip-191) version `0x45`.
    Erc191 {
        /// The signed JSON text.
        payload: String,
        /// The signature, from which the signer's key is recovered.
        signature: Signature,
    },
    /// TRON wallets, [TIP-191](https://github.com/tronprotocol/tips/blob/master/tip-191.md).
    Tip191 {
        /// The signed JSON text.
        payload: String,
        /// The signature, from which the signer's key is recovered.
        signature: Signature,
    },
    /// Solana wallets, which sign the text without a prefix.
    RawEd25519 {
        /// The signed JSON text.
        payload: String,
        /// The signer's key.
        public_key: PublicKey,
        /// The signature over the text.
        signature: Signature,
    },
    /// Stellar wallets,
    /// [SEP-53](https://github.com/stellar/stellar-protocol/blob/master/ecosystem/sep-0053.md).
    Sep53 {
        /// The signed JSON text.
        payload: String,
        /// The signer's key.
        public_key: PublicKey,
        /// The signature over the hash of the prefixed text.
        signature: Signature,
    },
    /// Passkeys.
    #[serde(rename = "webauthn")]
    WebAuthn(WebAuthn),
    /// TON wallets.
    TonConnect(TonConnect),
}

/// The NEP-413 envelope that NEAR wallets sign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Nep413 {
    /// The payload's signer, deadline and intents, as JSON.
    pub message: String,
    /// The payload's nonce.
    pub nonce: Nonce,
    /// The account id of the verifier contract for which the message is intended.
    pub recipient: String,
    /// The URL to which a browser wallet redirects after signing.
    #[serde(
        default,
        alias = "callback_url",
        skip_serializing_if = "Option::is_none"
    )]
    pub callback_url: Option<String>,
}

impl Nep413 {
    /// The prefix that distinguishes NEP-413 messages from transactions: 2^31 + 413.
    const TAG: u32 = 2_147_484_061;

    /// Returns the hash that the wallet signs.
    pub(crate) fn hash(&self) -> Hash {
        let text = |hash: Sha256, text: &str| {
            let len = u32::try_from(text.len()).expect("messages are shorter than 4 GiB");
            hash.chain_update(len.to_le_bytes()).chain_update(text)
        };
        let mut hash = Sha256::new().chain_update(Self::TAG.to_le_bytes());
        hash = text(hash, &self.message).chain_update(self.nonce.0);
        hash = text(hash, &self.recipient).chain_update([u8::from(self.callback_url.is_some())]);
        if let Some(url) = &self.callback_url {
            hash = text(hash, url);
        }
        Hash(hash.finalize().into())
    }
}

/// The maximum size of a signed message's JSON, in bytes.
pub const MAX_SIGNED_BYTES: usize = 16 * 1024;

impl Signed {
    /// Reads a message from JSON.
    pub fn from_json(text: &str) -> Result<Self, Refusal> {
        if text.len() > MAX_SIGNED_BYTES {
            return Err(Refusal::TooLarge);
        }
        serde_json::from_str(text).map_err(|why| Refusal::malformed(&why))
    }

    /// Returns the message as JSON, in the format that the verifier contract accepts.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("serialization cannot fail")
    }

    /// Returns the signed JSON text.
    pub fn text(&self) -> &str {
        match self {
            Self::Nep413 { payload, .. } => &payload.message,
            Self::Erc191 { payload, .. }
            | Self::Tip191 { payload, .. }
            | Self::RawEd25519 { payload, .. }
            | Self::Sep53 { payload, .. }
            | Self::WebAuthn(WebAuthn { payload, .. })
            | Self::TonConnect(TonConnect { payload, .. }) => payload,
        }
    }

    /// Returns the hash that identifies this message throughout the protocol.
    ///
    /// The hash excludes the signature, so signing the same payload again yields the same hash.
    pub fn hash(&self) -> Hash {
        let prefixed = |prefix: &str, text: &str| {
            let hash = Keccak256::new().chain_update(prefix);
            let hash = hash.chain_update(text.len().to_string());
            hash.chain_update(text).finalize().into()
        };
        Hash(match self {
            Self::Nep413 { payload, .. } => payload.hash().0,
            Self::Erc191 { payload, .. } => prefixed("\x19Ethereum Signed Message:\n", payload),
            Self::Tip191 { payload, .. } => prefixed("\x19TRON Signed Message:\n", payload),
            Self::RawEd25519 { payload, .. } => Sha256::digest(payload).into(),
            Self::WebAuthn(assertion) => Sha256::digest(&assertion.payload).into(),
            Self::TonConnect(message) => message.hash().0,
            Self::Sep53 { payload, .. } => {
                let hash = Sha256::new().chain_update("Stellar Signed Message:\n");
                hash.chain_update(payload).finalize().into()
            }
        })
    }

    /// Verifies the signature and returns the signer's key. `hash` must be this message's hash.
    ///
    /// With secp256k1, recovery yields some key for any message, so the caller must still check
    /// that the key belongs to the account.
    pub(crate) fn signer(&self, hash: Hash) -> Option<PublicKey> {
        match self {
            Self::Nep413 {
                public_key,
                signature,
                ..
            }
            | Self::Sep53 {
                public_key,
                signature,
                ..
            } => ed25519(public_key, signature, &hash.0),
            Self::TonConnect(message) => ed25519(&message.public_key, &message.signature, &hash.0),
            Self::WebAuthn(assertion) => assertion.signer(hash),
            Self::RawEd25519 {
                payload,
                public_key,
                signature,
            } => ed25519(public_key, signature, payload.as_bytes()),
            Self::Erc191 { signature, .. } | Self::Tip191 { signature, .. } => {
                recover(signature, &hash.0)
            }
        }
    }

    pub(crate) fn payload(&self) -> Result<Payload, serde_json::Error> {
        /// The part of a payload that goes in a NEP-413 `message`. The nonce and the contract are
        /// omitted, because NEP-413 puts them in the envelope.
        #[derive(Deserialize)]
        struct Message {
            signer_id: AccountId,
            deadline: Deadline,
            #[serde(default)]
            intents: Vec<Intent>,
        }
        match self {
            Self::Nep413 { payload, .. } => {
                let message: Message = serde_json::from_str(&payload.message)?;
                let contract = payload
                    .recipient
                    .parse()
                    .map_err(serde::de::Error::custom)?;
                Ok(Payload {
                    signer_id: message.signer_id,
                    verifying_contract: contract,
                    deadline: message.deadline,
                    nonce: payload.nonce,
                    intents: message.intents,
                })
            }
            _ => serde_json::from_str(self.text()),
        }
    }
}

pub(crate) fn ed25519(key: &PublicKey, signature: &Signature, message: &[u8]) -> Option<PublicKey> {
    let (PublicKey::Ed25519(bytes), Signature::Ed25519(signature)) = (key, signature) else {
        return None;
    };
    let verifying = ed25519_dalek::VerifyingKey::from_bytes(bytes).ok()?;
    // Non-strict verification would let anybody forge signatures for certain weak keys.
    let valid = verifying.verify_strict(message, &signature.into());
    valid.ok().map(|()| *key)
}

fn recover(signature: &Signature, hash: &[u8; 32]) -> Option<PublicKey> {
    let Signature::Secp256k1([rs @ .., parity]) = signature else {
        return None;
    };
    let signature = ecdsa::Signature::from_slice(rs).ok()?;
    let parity = match parity {
        0 => RecoveryId::new(false, false),
        1 => RecoveryId::new(true, false),
        _ => return None,
    };
    let key = ecdsa::VerifyingKey::recover_from_prehash(hash, &signature, parity).ok()?;
    let point = key.to_sec1_point(false);
    let coordinates = point.as_bytes().strip_prefix(&[4])?;
    Some(PublicKey::Secp256k1(coordinates.try_into().ok()?))
}
