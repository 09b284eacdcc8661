//! [`Payload`]: the contents of a signed message, including its [`Intent`]s.

use {
    super::{AccountId, Amount, Amounts, Deadline, Deltas, Nonce, PublicKey, TokenId},
    serde::{Deserialize, Deserializer, Serialize},
    std::collections::BTreeMap,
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
        Deltas::sum(self.intents.iter().flat_map(Intent::deltas))
    }

    /// Returns the total that this payload transfers to `account`, or `None` on overflow.
    pub fn gifts_to(&self, account: &AccountId) -> Option<Amounts> {
        let gifts = self.intents.iter().filter_map(|intent| match intent {
            Intent::Transfer {
                receiver_id,
                tokens,
            } if receiver_id == account => Some(tokens),
            _ => None,
        });
        Amounts::sum(gifts.flat_map(Amounts::iter))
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
    /// Pay for an account's storage in another contract, in wrapped NEAR.
    #[serde(deserialize_with = "storage_deposit")]
    StorageDeposit {
        /// The contract.
        contract_id: AccountId,
        /// The account whose storage is paid for. In JSON, `account_id` is read as well.
        #[serde(rename = "deposit_for_account_id")]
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
    /// Set whether the account may act without signed intents. The ledger executes only signed
    /// intents, so it does not record the setting.
    SetAuthByPredecessorId {
        /// Whether unsigned calls from the account are allowed.
        enabled: bool,
    },
    /// Call another contract on the account's behalf. The ledger debits the `attached_deposit` in
    /// the signed text, in wrapped NEAR, but does not make the call.
    AuthCall {
        /// The contract.
        contract_id: AccountId,
        /// The message passed to the contract.
        msg: String,
    },
    /// Create tokens `imt:<signer>:<token>`. The ledger does not support this.
    ImtMint {
        /// The recipient.
        receiver_id: AccountId,
        /// The amount of each token, by its id among the signer's tokens.
        tokens: BTreeMap<String, Amount>,
    },
    /// Destroy tokens `imt:<minter>:<token>`.
    ImtBurn {
        /// The account that minted the tokens.
        minter_id: AccountId,
        /// The amount of each token, by its id among the minter's tokens.
        tokens: BTreeMap<String, Amount>,
    },
}

impl Intent {
    /// Yields the balance changes of a `token_diff`, and nothing for other intents.
    pub(crate) fn deltas(&self) -> impl Iterator<Item = (&TokenId, i128)> {
        let diff = match self {
            Self::TokenDiff { diff } => Some(diff),
            _ => None,
        };
        diff.into_iter().flat_map(Deltas::iter)
    }

    /// Returns the tokens whose balance in the signer's account the intent's fields affect. Ids
    /// that are too long are left out, because no account can hold such a token.
    pub(crate) fn tokens(&self, signer: &AccountId) -> Vec<TokenId> {
        let deposit = |deposit: &Option<Amount>| deposit.map(|_| TokenId::wrapped_near());
        let minted = |minter, tokens: &BTreeMap<String, Amount>| {
            tokens
                .keys()
                .flat_map(|id| TokenId::imt(minter, id))
                .collect()
        };
        match self {
            Self::TokenDiff { diff } => diff.iter().map(|(token, _)| token.clone()).collect(),
            Self::Transfer { tokens, .. } => {
                tokens.iter().map(|(token, _)| token.clone()).collect()
            }
            Self::FtWithdraw {
                token,
                storage_deposit,
                ..
            } => {
                let tokens = [TokenId::nep141(token)].into_iter();
                tokens.chain(deposit(storage_deposit)).collect()
            }
            Self::NftWithdraw {
                token,
                token_id,
                storage_deposit,
                ..
            } => {
                let tokens = TokenId::nep171(token, token_id).into_iter();
                tokens.chain(deposit(storage_deposit)).collect()
            }
            Self::MtWithdraw {
                token,
                token_ids,
                storage_deposit,
                ..
            } => {
                let tokens = token_ids.iter().flat_map(|id| TokenId::nep245(token, id));
                tokens.chain(deposit(storage_deposit)).collect()
            }
            Self::NativeWithdraw { .. } | Self::StorageDeposit { .. } => {
                vec![TokenId::wrapped_near()]
            }
            Self::ImtMint {
                receiver_id,
                tokens,
            } if receiver_id == signer => minted(signer, tokens),
            Self::ImtBurn { minter_id, tokens } => minted(minter_id, tokens),
            Self::ImtMint { .. }
            | Self::AddPublicKey { .. }
            | Self::RemovePublicKey { .. }
            | Self::SetAuthByPredecessorId { .. }
            | Self::AuthCall { .. } => Vec::new(),
        }
    }
}

/// Reads the fields of [`Intent::StorageDeposit`] under either name of the account. An alias would
/// refuse a message that has both names, which the contract accepts and stored logs may contain.
fn storage_deposit<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<(AccountId, AccountId, Amount), D::Error> {
    #[derive(Deserialize)]
    struct Current {
        contract_id: AccountId,
        deposit_for_account_id: AccountId,
        amount: Amount,
    }

    #[derive(Deserialize)]
    struct Former {
        contract_id: AccountId,
        account_id: AccountId,
        amount: Amount,
    }

    #[derive(Deserialize)]
    #[serde(
        untagged,
        expecting = "expected a valid `contract_id`, `deposit_for_account_id` and `amount`"
    )]
    enum Fields {
        Current(Current),
        Former(Former),
    }

    Ok(match Fields::deserialize(from)? {
        Fields::Current(it) => (it.contract_id, it.deposit_for_account_id, it.amount),
        Fields::Former(it) => (it.contract_id, it.account_id, it.amount),
    })
}

impl Intent {
    /// Returns the kind of intent or token that the first release did not execute, if this is one.
    pub(crate) fn unknown_to_first_release(&self) -> Option<&'static str> {
        match self {
            Self::StorageDeposit { .. } => Some("storage_deposit"),
            Self::SetAuthByPredecessorId { .. } => Some("set_auth_by_predecessor_id"),
            Self::AuthCall { .. } => Some("auth_call"),
            Self::ImtMint { .. } => Some("imt_mint"),
            Self::ImtBurn { .. } => Some("imt_burn"),
            Self::TokenDiff { diff } if diff.iter().any(|(token, _)| token.is_imt()) => Some("imt"),
            Self::Transfer { tokens, .. } if tokens.iter().any(|(token, _)| token.is_imt()) => {
                Some("imt")
            }
            _ => None,
        }
    }
}
