//! [`Wallet`]: signs messages with an in-memory key.

use {
    crate::{
        signed::{Nep413, Signed},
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

    /// Returns the implicit account of the wallet's key.
    pub fn account(&self) -> &AccountId {
        &self.account
    }

    /// Returns the wallet's public key.
    pub fn public_key(&self) -> PublicKey {
        PublicKey::Ed25519(self.key.verifying_key().to_bytes())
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

    /// Signs a NEP-413 message without validating its contents.
    pub fn sign_message(&self, payload: Nep413) -> Signed {
        let Hash(hash) = payload.hash();
        Signed::Nep413 {
            payload,
            public_key: self.public_key(),
            signature: Signature::Ed25519(self.key.sign(&hash).to_bytes()),
        }
    }
}

impl fmt::Debug for Wallet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Wallet").field(&self.account).finish()
    }
}
