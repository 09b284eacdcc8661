//! [`Ledger`]: a model of the verifier contract and its account balances.
//!
//! The ledger makes the same checks in the same order as the contract, charges the same fee, and
//! also requires the changes of a batch to sum to zero per token. The auction uses it to predict
//! what the contract would refuse, and tests and demos use it in place of the contract. Withdrawn
//! tokens simply leave the ledger; the chain delivers them.

mod account;
mod batch;
mod report;

use {
    crate::{
        fee::Fee,
        refusal::Refusal,
        types::{AccountId, Amounts, Deadline, Nonce, PublicKey, Salt, Standard, TokenId},
        verified::Verified,
    },
    account::Account,
    batch::Batch,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

pub use {
    batch::{Effects, Outcome},
    report::{Executed, InvariantViolated, Report, State},
};

/// The versions of the ledger's rules. Each accepts all that the earlier ones do.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rules {
    /// Refuses the intents that the first release did not execute.
    FirstRelease,
    /// Refuses nonces of unknown versions, and some spellings beside an `auth_call`.
    BeforeUpgrade,
    Current,
}

/// Accounts with their balances, keys and used nonces, and the rules of the contract.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    contract: AccountId,
    collector: AccountId,
    fee: Fee,
    salt: Salt,
    /// Earlier salts that nonces may still embed, because the contract has not revoked them.
    former_salts: BTreeSet<Salt>,
    accounts: BTreeMap<AccountId, Account>,
    /// The total of each token across all accounts, including funds held for settlements.
    supply: Amounts,
}

impl Ledger {
    /// Creates an empty ledger for `contract`, which pays its `fee` to `collector`.
    pub fn new(contract: AccountId, collector: AccountId, fee: Fee, salt: Salt) -> Self {
        Self {
            contract,
            collector,
            fee,
            salt,
            former_salts: BTreeSet::new(),
            accounts: BTreeMap::new(),
            supply: Amounts::default(),
        }
    }

    /// Credits a deposit to the account `to`.
    pub fn deposit(
        &mut self,
        to: &AccountId,
        token: &TokenId,
        amount: u128,
    ) -> Result<(), Refusal> {
        if token.standard() == Standard::Nep171 && (amount > 1 || self.supply.get(token) > 0) {
            return Err(Refusal::Balance);
        }
        // No balance exceeds the supply, so this check also keeps balances from overflowing.
        self.supply.add(token, amount).ok_or(Refusal::Balance)?;
        self.credit(to, token, amount);
        Ok(())
    }

    /// Authorizes `key` for `account`, mirroring a direct call from the account to the contract.
    pub fn add_key(&mut self, account: &AccountId, key: PublicKey) -> Result<(), Refusal> {
        let outcome = Batch::new(self, Deadline::from_millis(0)).with_key(account, key)?;
        self.release(outcome);
        Ok(())
    }

    /// Authorizes or revokes `key` for `account`, whether or not the account had the key.
    pub fn set_key(&mut self, account: &AccountId, key: PublicKey, allowed: bool) {
        if self.has_key(account, &key) == allowed {
            return;
        }
        let keys = &mut self.accounts.entry(account.clone()).or_default().keys;
        // By default, a key may sign only for the account derived from it. Store an entry only if
        // the permission differs from that default.
        if keys.remove(&key).is_none() {
            keys.insert(key, allowed);
        }
    }

    /// Replaces a balance and adjusts the supply. The balance is lowered to fit if the supply
    /// would overflow.
    pub fn set_balance(&mut self, account: &AccountId, token: &TokenId, amount: u128) {
        let before = self.balance(account, token);
        if amount > before {
            let more = (amount - before).min(u128::MAX - self.supply.get(token));
            self.supply.add(token, more).expect("the sum was limited");
            self.credit(account, token, more);
        } else if let Some(account) = self.accounts.get_mut(account) {
            let less = before - amount;
            let taken = account.balances.take(token, less);
            taken
                .and(self.supply.take(token, less))
                .expect("no balance exceeds the supply");
        }
    }

    /// Sets the fee charged on trades, and the account that receives it.
    pub fn set_fee(&mut self, fee: Fee, collector: AccountId) {
        (self.fee, self.collector) = (fee, collector);
    }

    /// Sets the current salt. The previous salt stays valid until it is revoked.
    pub fn change_salt(&mut self, salt: Salt) {
        self.former_salts
            .insert(core::mem::replace(&mut self.salt, salt));
        self.former_salts.remove(&salt);
    }

    /// Invalidates every nonce with this former salt. The current salt cannot be revoked.
    pub fn revoke_salt(&mut self, salt: Salt) {
        self.former_salts.remove(&salt);
    }

    /// Returns the account's balance of `token`.
    pub fn balance(&self, account: &AccountId, token: &TokenId) -> u128 {
        self.accounts
            .get(account)
            .map_or(0, |account| account.balances.get(token))
    }

    /// Returns whether the account has a balance of any token.
    pub(crate) fn has_funds(&self, account: &AccountId) -> bool {
        (self.accounts.get(account)).is_some_and(|account| !account.balances.is_empty())
    }

    /// Returns all balances of the account.
    pub fn balances(&self, account: &AccountId) -> Amounts {
        self.accounts
            .get(account)
            .map_or_default(|account| account.balances.clone())
    }

    /// Returns the total of each token across all accounts, including funds held for settlements.
    pub fn supply(&self) -> &Amounts {
        &self.supply
    }

    /// Returns whether the key may sign for the account.
    pub fn has_key(&self, account: &AccountId, key: &PublicKey) -> bool {
        let known = self
            .accounts
            .get(account)
            .and_then(|account| account.keys.get(key));
        known
            .copied()
            .unwrap_or_else(|| key.implicit_account() == *account)
    }

    /// Returns whether the account has used the nonce.
    pub fn is_used(&self, account: &AccountId, nonce: &Nonce) -> bool {
        self.accounts
            .get(account)
            .is_some_and(|account| account.nonces.contains(nonce))
    }

    /// Returns the fee charged on trades.
    pub fn fee(&self) -> Fee {
        self.fee
    }

    /// Returns the account that receives the fee.
    pub fn collector(&self) -> &AccountId {
        &self.collector
    }

    /// Returns the contract's account.
    pub fn contract(&self) -> &AccountId {
        &self.contract
    }

    /// Returns the salt for new nonces.
    pub fn salt(&self) -> Salt {
        self.salt
    }

    /// Returns whether nonces may embed `salt`.
    pub fn is_valid_salt(&self, salt: Salt) -> bool {
        salt == self.salt || self.former_salts.contains(&salt)
    }

    /// Simulates a batch at `now_ms` without changing the ledger. The batch need not sum to zero.
    pub fn simulate(&self, batch: &[Verified], now_ms: u64) -> Result<Outcome, Refusal> {
        self.simulate_as(Rules::Current, batch, now_ms)
    }

    /// Like [`Self::simulate`], optionally with the rules by which stored logs were first applied.
    pub(crate) fn simulate_as(
        &self,
        rules: Rules,
        batch: &[Verified],
        now_ms: u64,
    ) -> Result<Outcome, Refusal> {
        let mut run = Batch::new(self, Deadline::from_millis(now_ms));
        run.rules = rules;
        for signed in batch {
            run.execute(signed)?;
        }
        Ok(run.finish())
    }

    /// Executes a batch atomically.
    pub fn execute(&mut self, batch: &[Verified], now_ms: u64) -> Result<Report, Refusal> {
        let outcome = self.hold(batch, now_ms)?;
        let report = outcome.report(self);
        self.release(outcome.effects);
        Ok(report)
    }

    /// Applies the debits of a batch and consumes its nonces, so the funds cannot be spent twice.
    ///
    /// Call [`Self::release`] to complete the batch, or [`Self::cancel`] to refund it.
    pub(crate) fn hold(&mut self, batch: &[Verified], now_ms: u64) -> Result<Outcome, Refusal> {
        let outcome = self.simulate(batch, now_ms)?;
        if !outcome.unmatched.is_empty() {
            return Err(Refusal::Unmatched(outcome.unmatched));
        }
        for ((account, token), amount) in &outcome.effects.debits {
            let has = self.accounts.get_mut(account);
            has.and_then(|account| account.balances.take(token, *amount))
                .expect("the simulation found this balance");
        }
        for (account, nonce) in &outcome.effects.nonces {
            self.use_nonce(account, *nonce);
        }
        Ok(outcome)
    }

    /// Completes a held batch by applying its credits, withdrawals and key changes.
    pub(crate) fn release(&mut self, effects: Effects) {
        for ((account, token), amount) in effects.credits {
            self.credit(&account, &token, amount);
        }
        for (token, amount) in effects.withdrawn.iter() {
            self.supply
                .take(token, amount)
                .expect("what was withdrawn had been deposited");
        }
        for ((account, key), allowed) in effects.keys {
            self.set_key(&account, key, allowed);
        }
    }

    /// Refunds the debits of a held batch. Its nonces stay used.
    pub(crate) fn cancel(&mut self, effects: Effects) {
        for ((account, token), amount) in effects.debits {
            self.credit(&account, &token, amount);
        }
    }

    /// Marks a nonce as used.
    pub fn use_nonce(&mut self, account: &AccountId, nonce: Nonce) {
        self.accounts
            .entry(account.clone())
            .or_default()
            .nonces
            .insert(nonce);
    }

    pub(crate) fn free_nonce(&mut self, account: &AccountId, nonce: &Nonce) {
        if let Some(account) = self.accounts.get_mut(account) {
            account.nonces.remove(nonce);
        }
    }

    /// Keeps a cache below the limit of non-expiring nonces. Returns whether any were forgotten.
    pub(crate) fn trim_nonces(&mut self) -> bool {
        let accounts = self.accounts.values_mut();
        accounts.fold(false, |any, account| account.nonces.trim() | any)
    }

    /// Removes an account from a cache.
    pub(crate) fn forget(&mut self, account: &AccountId) {
        let account = self.accounts.remove(account).unwrap_or_default();
        for (token, amount) in account.balances.iter() {
            let taken = self.supply.take(token, amount);
            taken.expect("no balance exceeds the supply");
        }
    }

    pub(crate) fn holdings(&self) -> impl Iterator<Item = (&AccountId, &TokenId, u128)> {
        self.accounts.iter().flat_map(|(id, account)| {
            let balances = account.balances.iter();
            balances.map(move |(token, amount)| (id, token, amount))
        })
    }

    pub(crate) fn salts(&self) -> impl Iterator<Item = Salt> {
        self.former_salts.iter().copied().chain([self.salt])
    }

    /// Removes expired nonces and empty accounts.
    pub fn forget_expired(&mut self, now_ms: u64) {
        let now = Deadline::from_millis(now_ms);
        self.accounts.retain(|_, account| {
            account.nonces.forget_before(now);
            !account.is_empty()
        });
    }

    /// Returns whether every token's balances plus the `held` debits equal its supply.
    pub(crate) fn adds_up<'e>(&self, held: impl Iterator<Item = &'e Effects>) -> bool {
        let of_accounts = self
            .accounts
            .values()
            .flat_map(|account| account.balances.iter());
        let of_held = held
            .flat_map(|held| &held.debits)
            .map(|((_, token), amount)| (token, *amount));
        Amounts::sum(of_accounts.chain(of_held)).is_some_and(|sum| sum == self.supply)
    }

    fn credit(&mut self, account: &AccountId, token: &TokenId, amount: u128) {
        let balances = &mut self.accounts.entry(account.clone()).or_default().balances;
        balances
            .add(token, amount)
            .expect("no balance exceeds the supply");
    }
}

impl Effects {
    /// Yields each changed balance with its credit and its debit, one of which is zero.
    pub(crate) fn changes(&self) -> impl Iterator<Item = (&(AccountId, TokenId), u128, u128)> {
        let debits = self.debits.iter().map(|(of, debit)| (of, 0, *debit));
        debits.chain(self.credits.iter().map(|(of, credit)| (of, *credit, 0)))
    }
}
