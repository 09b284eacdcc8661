//! [`Cache`]: balances as the chain last showed them, corrected by the auction's own settlements.
//!
//! Readings and conclusions are committed in any order, so each carries its block height. The
//! ledger's balance is derived from them:
//!
//! ```text
//! available = the balance read at block H
//!           + the changes of settlements that executed after H
//!           - the debits of open settlements that had not executed by H
//! ```

use {
    super::Reading,
    crate::{
        ledger::{Effects, Ledger},
        types::{AccountId, PublicKey, TokenId},
    },
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

pub(super) type Holding = (AccountId, TokenId);

/// How many blocks' changes are kept apart per balance. A reading from before them is ignored.
const MAX_LATER: usize = 32;
/// An account with this many balances gets no further entries for empty ones.
const MAX_EMPTY: usize = 64;
/// How many keys' heights are kept per account. Anybody can have a key checked for any account.
const MAX_KEYS: usize = 32;
/// How long an account without funds stays in the cache. No reading is in flight for this long.
const EMPTY_MS: u64 = 600_000;
/// How long an idle account with funds stays in the cache.
const IDLE_MS: u64 = 3_600_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cache(BTreeMap<AccountId, Account>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Account {
    read_ms: u64,
    used_ms: u64,
    /// The number of messages of this account in open settlements.
    open: u64,
    is_locked: bool,
    /// The block as of which `is_locked` is known.
    lock_height: u64,
    /// The block as of which the ledger knows each key, for the most recently read keys.
    key_heights: BTreeMap<PublicKey, u64>,
    balances: BTreeMap<TokenId, Balance>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Balance {
    /// The balance at `read_height`, plus the changes that no longer fit in `later`.
    amount: u128,
    read_height: u64,
    /// The lowest block from which a reading is accepted.
    floor: u64,
    /// The `(credit, debit)` of settlements that executed after `read_height`, by block.
    later: BTreeMap<u64, (u128, u128)>,
    /// The debits of open settlements that `amount` does not include.
    reserved: u128,
}

/// Saturates, because an account that also trades elsewhere can make the sum inexact.
fn changed(amount: u128, (credit, debit): (u128, u128)) -> u128 {
    amount.saturating_add(credit).saturating_sub(debit)
}

impl Balance {
    fn total(&self) -> u128 {
        self.later.values().copied().fold(self.amount, changed)
    }

    fn add(&mut self, height: u64, credit: u128, debit: u128) {
        if height <= self.read_height {
            return;
        }
        let sum = self.later.entry(height).or_default();
        *sum = (sum.0.saturating_add(credit), sum.1.saturating_add(debit));
        if self.later.len() > MAX_LATER
            && let Some((oldest, change)) = self.later.pop_first()
        {
            self.amount = changed(self.amount, change);
            self.floor = self.floor.max(oldest);
        }
    }
}

impl Account {
    /// Notes that `key` was seen at `height`. Returns `false` if it was seen at a later block.
    fn is_news_of(&mut self, key: PublicKey, height: u64) -> bool {
        let heights = &mut self.key_heights;
        if heights.get(&key).is_some_and(|known| *known > height) {
            return false;
        }
        heights.insert(key, height);
        if heights.len() > MAX_KEYS
            && let Some((&oldest, _)) = heights.iter().min_by_key(|(_, height)| **height)
        {
            heights.remove(&oldest);
        }
        true
    }
}

impl Cache {
    fn account(&mut self, account: &AccountId) -> &mut Account {
        self.0.entry(account.clone()).or_default()
    }

    fn balance(&mut self, (account, token): &Holding) -> &mut Balance {
        let balances = &mut self.account(account).balances;
        balances.entry(token.clone()).or_default()
    }

    pub(super) fn fill(&mut self, ledger: &Ledger, now_ms: u64) {
        for (account, token, amount) in ledger.holdings() {
            self.balance(&(account.clone(), token.clone())).amount = amount;
            self.account(account).used_ms = now_ms;
        }
    }

    pub(super) fn is_locked(&self, account: &AccountId) -> bool {
        self.0.get(account).is_some_and(|known| known.is_locked)
    }

    pub(super) fn read_ms(&self, account: &AccountId) -> u64 {
        self.0.get(account).map_or(0, |known| known.read_ms)
    }

    /// Returns the balance on the chain, as far as the cache knows it.
    pub(super) fn total(&self, (account, token): &Holding) -> u128 {
        let balance = self.0.get(account).and_then(|one| one.balances.get(token));
        balance.map_or(0, Balance::total)
    }

    /// Takes the facts that are newer than the cached ones. Returns the balances that it replaced,
    /// which the caller must [`publish`](Self::publish).
    pub(super) fn read(
        &mut self,
        reading: &Reading,
        ledger: &mut Ledger,
        now_ms: u64,
    ) -> BTreeSet<Holding> {
        let (height, mut updated) = (reading.height, BTreeSet::new());
        for (account, facts) in &reading.accounts {
            let known = self.account(account);
            known.used_ms = now_ms;
            // A final block never frees a nonce, so the order of readings does not matter.
            for (nonce, _) in facts.nonces.iter().filter(|(_, is_used)| **is_used) {
                ledger.use_nonce(account, *nonce);
            }
            if let Some(is_locked) = facts.locked.filter(|_| height >= known.lock_height) {
                (known.lock_height, known.is_locked) = (height, is_locked);
                known.read_ms = now_ms;
            }
            for (key, allowed) in &facts.keys {
                if known.is_news_of(*key, height) {
                    ledger.set_key(account, *key, *allowed);
                }
            }
            for (token, amount) in &facts.balances {
                // Anybody can have any token checked, so keep no entries for zero beyond a limit.
                let is_new = !known.balances.contains_key(token);
                if is_new && *amount == 0 && known.balances.len() >= MAX_EMPTY {
                    continue;
                }
                let balance = known.balances.entry(token.clone()).or_default();
                if height >= balance.floor {
                    balance.later.retain(|executed, _| *executed > height);
                    (balance.amount, balance.read_height) = (*amount, height);
                    balance.floor = height;
                    updated.insert((account.clone(), token.clone()));
                }
            }
        }
        updated
    }

    /// Writes the available part of a balance to the ledger.
    pub(super) fn publish(&mut self, holding: &Holding, ledger: &mut Ledger) {
        let balance = self.balance(holding);
        let available = balance.total().saturating_sub(balance.reserved);
        ledger.set_balance(&holding.0, &holding.1, available);
    }

    pub(super) fn reserve(&mut self, holding: &Holding, debit: u128) {
        let balance = self.balance(holding);
        balance.reserved = balance.reserved.saturating_add(debit);
    }

    pub(super) fn unreserve(&mut self, holding: &Holding, debit: u128) {
        let balance = self.balance(holding);
        balance.reserved = balance.reserved.saturating_sub(debit);
    }

    /// Reserves the debits of a new settlement.
    pub(super) fn hold(&mut self, effects: &Effects, now_ms: u64) {
        for (holding, _, debit) in effects.changes() {
            self.reserve(holding, debit);
            self.account(&holding.0).used_ms = now_ms;
        }
        for (account, _) in &effects.nonces {
            let known = self.account(account);
            (known.open, known.used_ms) = (known.open + 1, now_ms);
        }
    }

    /// Ends a hold. `executed` is the block that executed the settlement, if one did, and
    /// `included` lists the balances whose latest reading has shown the execution.
    pub(super) fn release(
        &mut self,
        effects: &Effects,
        included: &BTreeSet<Holding>,
        executed: Option<u64>,
        ledger: &mut Ledger,
    ) {
        ledger.cancel(effects.clone());
        for (holding, credit, debit) in effects.changes() {
            if !included.contains(holding) {
                self.unreserve(holding, debit);
                if let Some(height) = executed {
                    self.balance(holding).add(height, credit, debit);
                }
            }
            self.publish(holding, ledger);
        }
        for (account, nonce) in &effects.nonces {
            let known = self.account(account);
            known.open = known.open.saturating_sub(1);
            if executed.is_none() {
                ledger.free_nonce(account, nonce);
            }
        }
        for ((account, key), allowed) in &effects.keys {
            let known = self.account(account);
            if executed.is_some_and(|height| known.is_news_of(*key, height)) {
                ledger.set_key(account, *key, *allowed);
            }
        }
    }

    /// Removes and returns idle accounts. Those with funds stay unless `with_funds` is set.
    pub(super) fn remove_idle(
        &mut self,
        now_ms: u64,
        with_funds: bool,
        is_pending: impl Fn(&AccountId) -> bool,
    ) -> Vec<AccountId> {
        let is_idle = |account: &AccountId, known: &mut Account| {
            let idle_ms = now_ms.saturating_sub(known.used_ms);
            let is_empty = || known.balances.values().all(|one| one.total() == 0);
            known.open == 0
                && idle_ms >= EMPTY_MS
                && (is_empty() || with_funds && idle_ms >= IDLE_MS)
                && !is_pending(account)
        };
        let idle = self.0.extract_if(.., is_idle);
        idle.map(|(account, _)| account).collect()
    }
}
