//! [`Wallet`]: signs messages with an in-memory key.

use {
    crate::{
        signed::{Nep413, Signed},
        text,
        types::{AccountId, Hash, Payload, PublicKey, Signature},
    },
    core::fmt,
    ed25519_dalek::{Signer, SigningKey},
    serde_json::json,
};

/// An Ed25519 signing key and its implicit account.
#[derive(Clone)]
pub struct Wallet {
    key: SigningKey,
    account: AccountId,
}

impl Wallet {
    /// Creates a wallet from a secret key, which must be random and kept private.
    pub fn from_secret(secret: &[u8; 32]) -> Self {
        let key = SigningKey::from_bytes(secret);
        let account = PublicKey::Ed25519(key.verifying_key().to_bytes()).implicit_account();
        Self { key, account }
    }

    /// Reads a secret key as NEAR's tools write it: `ed25519:`, then the secret and the public key
    /// in base58. Returns `None` if the text is malformed or the two keys do not belong together.
    pub fn from_text(text: &str) -> Option<Self> {
        let pair = text::base58::<64>(text.strip_prefix("ed25519:")?)?;
        let key = SigningKey::from_keypair_bytes(&pair).ok()?;
        Some(Self::from_secret(key.as_bytes()))
    }

    /// Returns the secret key in the format that [`Self::from_text`] reads.
    pub fn secret_text(&self) -> String {
        let pair = bs58::encode(self.key.to_keypair_bytes()).into_string();
        format!("ed25519:{pair}")
    }

    /// Returns the implicit account of the wallet's key.
    pub fn account(&self) -> &AccountId {
        &self.account
    }

    /// Returns the wallet's public key.
    pub fn public_key(&self) -> PublicKey {
        PublicKey::Ed25519(self.key_bytes())
    }

    pub(crate) fn key_bytes(&self) -> [u8; 32] {
        self.key.verifying_key().to_bytes()
    }

    /// Signs `payload` according to NEP-413, as NEAR wallets do.
    pub fn sign(&self, payload: &Payload) -> Signed {
        let message = json!({
            "signer_id": payload.signer_id,
            "deadline": payload.deadline,
            "intents": payload.intents,
        });
        self.sign_message(Nep413 {
            message: message.to_string(),
            nonce: payload.nonce,
            recipient: payload.verifying_contract.to_string(),
            callback_url: None,
        })
    }

    /// Signs a hash, such as that of a transaction.
    pub(crate) fn sign_hash(&self, hash: Hash) -> [u8; 64] {
        self.key.sign(&hash.0).to_bytes()
    }

    /// Signs a NEP-413 message without validating its contents.
    pub fn sign_message(&self, payload: Nep413) -> Signed {
        let signature = self.sign_hash(payload.hash());
        Signed::Nep413 {
            payload,
            public_key: self.public_key(),
            signature: Signature::Ed25519(signature),
        }
    }
}

impl fmt::Debug for Wallet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Wallet").field(&self.account).finish()
    }
}
