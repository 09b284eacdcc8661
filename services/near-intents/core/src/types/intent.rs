//! [`Payload`]: the contents of a signed message, including its [`Intent`]s.

use {
    super::{AccountId, Amount, Amounts, Deadline, Deltas, Nonce, PublicKey},
    serde::{Deserialize, Serialize},
};

/// An account's list of intents, executed in order and atomically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Payload {
    /// The account on whose behalf the intents are executed.
    pub signer_id: AccountId,
    /// The contract that may execute the intents.
    pub verifying_contract: AccountId,
    /// When the payload expires.
    pub deadline: Deadline,
    /// The nonce that prevents replay.
    pub nonce: Nonce,
    /// The intents to execute. A payload with none just consumes its nonce, which cancels any
    /// other message signed with that nonce.
    #[serde(default)]
    pub intents: Vec<Intent>,
}

impl Payload {
    /// Returns the net balance changes of all trades, or `None` on overflow.
    pub fn trades(&self) -> Option<Deltas> {
        let mut sum = Deltas::default();
        for intent in &self.intents {
            if let Intent::TokenDiff { diff } = intent {
                for (token, delta) in diff.iter() {
                    sum.add(token, delta)?;
                }
            }
        }
        Some(sum)
    }

    /// Returns the total that this payload transfers to `account`, or `None` on overflow.
    pub fn gifts_to(&self, account: &AccountId) -> Option<Amounts> {
        let mut sum = Amounts::default();
        for intent in &self.intents {
            if let Intent::Transfer {
                receiver_id,
                tokens,
            } = intent
                && receiver_id == account
            {
                for (token, amount) in tokens.iter() {
                    sum.add(token, amount)?;
                }
            }
        }
        Some(sum)
    }
}

/// An action requested by an account.
///
/// Protocol fields that this crate does not use are dropped, but remain in the signed text.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "intent", rename_all = "snake_case")]
#[non_exhaustive]
pub enum Intent {
    /// Trade tokens, selling the negative amounts and buying the positive ones.
    TokenDiff {
        /// The balance changes.
        diff: Deltas,
    },
    /// Transfer tokens to another account.
    Transfer {
        /// The recipient.
        receiver_id: AccountId,
        /// The amounts to transfer.
        tokens: Amounts,
    },
    /// Withdraw a fungible token from the verifier.
    FtWithdraw {
        /// The token's contract.
        token: AccountId,
        /// The recipient.
        receiver_id: AccountId,
        /// The amount to withdraw.
        amount: Amount,
        /// The wrapped NEAR to pay for the recipient's storage in the token's contract.
        #[serde(skip_serializing_if = "Option::is_none")]
        storage_deposit: Option<Amount>,
    },
    /// Withdraw a non-fungible token from the verifier.
    NftWithdraw {
        /// The token's contract.
        token: AccountId,
        /// The recipient.
        receiver_id: AccountId,
        /// The token's id within its contract.
        token_id: String,
        /// The wrapped NEAR to pay for the recipient's storage, as in [`Intent::FtWithdraw`].
        #[serde(skip_serializing_if = "Option::is_none")]
        storage_deposit: Option<Amount>,
    },
    /// Withdraw tokens of a multi-token contract from the verifier.
    MtWithdraw {
        /// The tokens' contract.
        token: AccountId,
        /// The recipient.
        receiver_id: AccountId,
        /// The tokens' ids within their contract.
        token_ids: Vec<String>,
        /// The amount of each token, in the order of `token_ids`.
        amounts: Vec<Amount>,
        /// The wrapped NEAR to pay for the recipient's storage, as in [`Intent::FtWithdraw`].
        #[serde(skip_serializing_if = "Option::is_none")]
        storage_deposit: Option<Amount>,
    },
    /// Withdraw native NEAR from the account's balance of wrapped NEAR.
    NativeWithdraw {
        /// The recipient.
        receiver_id: AccountId,
        /// The amount, in yoctoNEAR.
        amount: Amount,
    },
    /// Pay for an account's storage in another contract. The ledger does not support this.
    StorageDeposit {
        /// The contract.
        contract_id: AccountId,
        /// The account whose storage is paid for.
        account_id: AccountId,
        /// The amount, in yoctoNEAR.
        amount: Amount,
    },
    /// Authorize a key to sign for the account.
    AddPublicKey {
        /// The key.
        public_key: PublicKey,
    },
    /// Revoke one of the account's keys.
    RemovePublicKey {
        /// The key.
        public_key: PublicKey,
    },
    /// Set whether the account may act without signed intents. The ledger does not support this.
    SetAuthByPredecessorId {
        /// Whether unsigned calls from the account are allowed.
        enabled: bool,
    },
    /// Call another contract on the account's behalf. The ledger does not support this.
    AuthCall {
        /// The contract.
        contract_id: AccountId,
        /// The message passed to the contract.
        msg: String,
    },
}
