//! [`Batch`]: runs signed messages against a ledger without changing it.

use {
    super::{Ledger, Rules, account::Account},
    crate::{
        refusal::Refusal,
        types::{AccountId, Amount, Amounts, Deadline, Deltas, Intent, Nonce, PublicKey, TokenId},
        verified::Verified,
    },
    core::cmp::Ordering,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

/// The result of simulating a batch.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The messages in execution order.
    pub executed: Vec<Verified>,
    /// The balance changes that no trade in the batch offsets. The contract executes a batch only
    /// if this is empty.
    pub unmatched: Deltas,
    /// The changes to apply to the ledger.
    pub effects: Effects,
}

type Holding = (AccountId, TokenId);

/// The net changes that a batch makes to a ledger, per account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Effects {
    pub(super) debits: BTreeMap<Holding, u128>,
    pub(super) credits: BTreeMap<Holding, u128>,
    pub(super) withdrawn: Amounts,
    pub(crate) nonces: BTreeSet<(AccountId, Nonce)>,
    /// The keys that the batch adds (`true`) or removes (`false`).
    pub(crate) keys: BTreeMap<(AccountId, PublicKey), bool>,
}

impl Effects {
    /// Returns whether debits equal credits plus withdrawals for every token.
    pub(crate) fn adds_up(&self) -> bool {
        let sum = |holdings: &BTreeMap<Holding, u128>, mut sum: Amounts| {
            let mut add = |((_, token), amount): (&Holding, &u128)| sum.add(token, *amount);
            holdings.iter().try_for_each(&mut add).map(|()| sum)
        };
        let arriving = sum(&self.credits, self.withdrawn.clone());
        arriving.is_some() && arriving == sum(&self.debits, Amounts::default())
    }
}

/// A batch being simulated. Reads see the batch's own changes first and fall back to the ledger.
pub(super) struct Batch<'l> {
    ledger: &'l Ledger,
    now: Deadline,
    balances: BTreeMap<Holding, u128>,
    executed: Vec<Verified>,
    unmatched: Deltas,
    effects: Effects,
    pub(super) rules: Rules,
}

impl<'l> Batch<'l> {
    pub(super) fn new(ledger: &'l Ledger, now: Deadline) -> Self {
        Self {
            ledger,
            now,
            balances: BTreeMap::new(),
            executed: Vec::new(),
            unmatched: Deltas::default(),
            effects: Effects::default(),
            rules: Rules::Current,
        }
    }

    /// Executes one message, making the same checks in the same order as the contract.
    pub(super) fn execute(&mut self, signed: &Verified) -> Result<(), Refusal> {
        let (payload, key) = (signed.payload(), signed.key());
        let signer = &payload.signer_id;
        let attached = (self.rules != Rules::FirstRelease).then(|| signed.attached_deposits());
        let attached = attached.transpose()?.unwrap_or_default();
        if self.rules == Rules::BeforeUpgrade {
            signed.check_former_extras(|it| matches!(it, Intent::AuthCall { .. }))?;
        }
        if payload.verifying_contract != self.ledger.contract {
            return Err(Refusal::WrongContract);
        }
        if payload.deadline < self.now {
            return Err(Refusal::Expired);
        }
        if !self.has_key(signer, &key) {
            return Err(Refusal::UnknownKey(signer.clone(), key));
        }
        self.use_nonce(signer, payload.nonce, payload.deadline)?;
        for (index, intent) in payload.intents.iter().enumerate() {
            if self.rules == Rules::FirstRelease
                && let Some(kind) = intent.unknown_to_first_release()
            {
                return Err(Refusal::Unsupported(kind.into()));
            }
            self.run(signer, intent)?;
            self.pay_deposit(signer, attached.get(&index).copied())?;
        }
        self.executed.push(signed.clone());
        Ok(())
    }

    pub(super) fn with_key(
        mut self,
        account: &AccountId,
        key: PublicKey,
    ) -> Result<Effects, Refusal> {
        self.add_key(account, key)?;
        Ok(self.effects)
    }

    /// Computes the net debits and credits of each account.
    pub(super) fn finish(mut self) -> Outcome {
        for (holding, now) in self.balances {
            let before = self.ledger.balance(&holding.0, &holding.1);
            match now.cmp(&before) {
                Ordering::Less => self.effects.debits.insert(holding, before - now),
                Ordering::Greater => self.effects.credits.insert(holding, now - before),
                Ordering::Equal => None,
            };
        }
        Outcome {
            executed: self.executed,
            unmatched: self.unmatched,
            effects: self.effects,
        }
    }

    fn has_key(&self, account: &AccountId, key: &PublicKey) -> bool {
        let changed = self.effects.keys.get(&(account.clone(), *key));
        changed
            .copied()
            .unwrap_or_else(|| self.ledger.has_key(account, key))
    }

    fn add_key(&mut self, account: &AccountId, key: PublicKey) -> Result<(), Refusal> {
        if self.has_key(account, &key) {
            return Err(Refusal::KeyExists(account.clone(), key));
        }
        let stored = self
            .ledger
            .accounts
            .get(account)
            .map_or(0, |account| account.keys.len());
        if stored + self.effects.keys.len() >= Account::MAX_KEYS {
            return Err(Refusal::TooMany);
        }
        self.effects.keys.insert((account.clone(), key), true);
        Ok(())
    }

    fn use_nonce(
        &mut self,
        signer: &AccountId,
        nonce: Nonce,
        until: Deadline,
    ) -> Result<(), Refusal> {
        let contents = nonce.contents();
        if contents.is_err() && self.rules != Rules::Current {
            return Err(Refusal::InvalidNonce);
        }
        if let Ok(Some(nonce)) = contents {
            if !self.ledger.is_valid_salt(nonce.salt) {
                return Err(Refusal::InvalidSalt);
            }
            if until > nonce.deadline {
                return Err(Refusal::DeadlineAfterNonce);
            }
            if nonce.deadline < self.now {
                return Err(Refusal::NonceExpired);
            }
        } else {
            let account = self.ledger.accounts.get(signer);
            if account.is_some_and(|account| !account.nonces.has_capacity()) {
                return Err(Refusal::TooManyNonces);
            }
        }
        let used = self.ledger.is_used(signer, &nonce);
        if used || !self.effects.nonces.insert((signer.clone(), nonce)) {
            return Err(Refusal::NonceUsed);
        }
        Ok(())
    }

    fn run(&mut self, signer: &AccountId, intent: &Intent) -> Result<(), Refusal> {
        match intent {
            Intent::TokenDiff { diff } => self.trade(signer, diff),
            Intent::Transfer {
                receiver_id,
                tokens,
            } => {
                if tokens.is_empty() || receiver_id == signer {
                    return Err(Refusal::InvalidIntent);
                }
                for (token, amount) in tokens.iter() {
                    self.debit(signer, token, amount)?;
                    self.credit(receiver_id, token, amount)?;
                }
                Ok(())
            }
            Intent::FtWithdraw {
                token,
                amount,
                storage_deposit,
                ..
            } => {
                self.withdraw(signer, &TokenId::nep141(token), *amount)?;
                self.pay_deposit(signer, *storage_deposit)
            }
            Intent::NftWithdraw {
                token,
                token_id,
                storage_deposit,
                ..
            } => {
                let token = TokenId::nep171(token, token_id).map_err(|_| Refusal::InvalidIntent)?;
                self.withdraw(signer, &token, Amount(1))?;
                self.pay_deposit(signer, *storage_deposit)
            }
            Intent::MtWithdraw {
                token,
                token_ids,
                amounts,
                storage_deposit,
                ..
            } => {
                if token_ids.is_empty() || token_ids.len() != amounts.len() {
                    return Err(Refusal::InvalidIntent);
                }
                for (id, amount) in token_ids.iter().zip(amounts) {
                    let token = TokenId::nep245(token, id).map_err(|_| Refusal::InvalidIntent)?;
                    self.withdraw(signer, &token, *amount)?;
                }
                self.pay_deposit(signer, *storage_deposit)
            }
            Intent::NativeWithdraw { amount, .. } | Intent::StorageDeposit { amount, .. } => {
                self.withdraw(signer, &TokenId::wrapped_near(), *amount)
            }
            Intent::AddPublicKey { public_key } => self.add_key(signer, *public_key),
            Intent::RemovePublicKey { public_key } => {
                if !self.has_key(signer, public_key) {
                    return Err(Refusal::UnknownKey(signer.clone(), *public_key));
                }
                self.effects
                    .keys
                    .insert((signer.clone(), *public_key), false);
                Ok(())
            }
            Intent::SetAuthByPredecessorId { .. } | Intent::AuthCall { .. } => Ok(()),
            // `Effects` cannot express an increase in supply.
            Intent::ImtMint { .. } => Err(Refusal::Unsupported("imt_mint".into())),
            Intent::ImtBurn { minter_id, tokens } => {
                if tokens.is_empty() {
                    return Err(Refusal::InvalidIntent);
                }
                for (id, amount) in tokens {
                    let token = TokenId::imt(minter_id, id).map_err(|_| Refusal::InvalidIntent)?;
                    self.withdraw(signer, &token, *amount)?;
                }
                Ok(())
            }
        }
    }

    fn trade(&mut self, signer: &AccountId, diff: &Deltas) -> Result<(), Refusal> {
        if diff.is_empty() {
            return Err(Refusal::InvalidIntent);
        }
        for (token, delta) in diff.iter() {
            if delta > 0 {
                self.credit(signer, token, delta.unsigned_abs())?;
            } else {
                let amount = delta.unsigned_abs();
                self.debit(signer, token, amount)?;
                let collector = self.ledger.collector.clone();
                self.credit(&collector, token, self.ledger.fee.of(token, amount))?;
            }
            let open = self
                .ledger
                .fee
                .arriving(token, delta)
                .ok_or(Refusal::Balance)?;
            self.unmatched.add(token, open).ok_or(Refusal::Balance)?;
        }
        Ok(())
    }

    fn withdraw(
        &mut self,
        signer: &AccountId,
        token: &TokenId,
        amount: Amount,
    ) -> Result<(), Refusal> {
        if amount.0 == 0 {
            return Err(Refusal::InvalidIntent);
        }
        self.debit(signer, token, amount.0)?;
        self.effects
            .withdrawn
            .add(token, amount.0)
            .ok_or(Refusal::Balance)
    }

    fn pay_deposit(&mut self, signer: &AccountId, deposit: Option<Amount>) -> Result<(), Refusal> {
        deposit.map_or(Ok(()), |deposit| {
            self.withdraw(signer, &TokenId::wrapped_near(), deposit)
        })
    }

    fn balance(&mut self, account: &AccountId, token: &TokenId) -> &mut u128 {
        let ledger = self.ledger;
        let holding = (account.clone(), token.clone());
        self.balances
            .entry(holding)
            .or_insert_with(|| ledger.balance(account, token))
    }

    fn debit(&mut self, account: &AccountId, token: &TokenId, amount: u128) -> Result<(), Refusal> {
        let balance = self.balance(account, token);
        *balance = balance.checked_sub(amount).ok_or(Refusal::Balance)?;
        Ok(())
    }

    fn credit(
        &mut self,
        account: &AccountId,
        token: &TokenId,
        amount: u128,
    ) -> Result<(), Refusal> {
        let balance = self.balance(account, token);
        *balance = balance.checked_add(amount).ok_or(Refusal::Balance)?;
        Ok(())
    }
}
