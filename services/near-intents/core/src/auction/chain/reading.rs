//! [`Needs`] and [`Reading`]: questions for the contract, and its answers at one block.

use {
    crate::{
        auction::Auction,
        fee::Fee,
        ledger::Ledger,
        types::{AccountId, Hash, Nonce, Payload, PublicKey, Salt, TokenId},
        verified::Verified,
    },
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

/// The facts to read from the contract.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Needs {
    /// The salts to validate. Unless this is empty, the fee, its collector and the current salt are
    /// read too.
    pub salts: BTreeSet<Salt>,
    /// The facts about each account.
    pub accounts: BTreeMap<AccountId, AccountNeeds>,
}

/// The facts to read about one account. Its lock is read together with its keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountNeeds {
    /// The tokens whose balances are needed.
    pub tokens: BTreeSet<TokenId>,
    /// The keys that may or may not be authorized.
    pub keys: BTreeSet<PublicKey>,
    /// The nonces that may or may not be used.
    pub nonces: BTreeSet<Nonce>,
}

/// The contract's answers at one final block.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    /// The block's height.
    pub height: u64,
    /// The facts that apply to all accounts, if they were read.
    pub parameters: Option<Parameters>,
    /// The facts about each account.
    pub accounts: BTreeMap<AccountId, AccountFacts>,
}

/// The contract's settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameters {
    /// The fee on trades.
    pub fee: Fee,
    /// The account that receives the fee.
    pub collector: AccountId,
    /// The salt for new nonces.
    pub salt: Salt,
    /// Whether each of the salts in [`Needs::salts`] is valid.
    pub salts: BTreeMap<Salt, bool>,
}

/// The contract's answers about one account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountFacts {
    /// Whether the account is locked, if that was read.
    pub locked: Option<bool>,
    /// The balances.
    pub balances: BTreeMap<TokenId, u128>,
    /// Whether each key is authorized.
    pub keys: BTreeMap<PublicKey, bool>,
    /// Whether each nonce is used.
    pub nonces: BTreeMap<Nonce, bool>,
}

impl Needs {
    /// The most view calls that one client's request may cause.
    pub const MAX_CALLS: usize = 1000;

    /// Returns everything about their signers that decides whether `messages` can execute.
    pub fn of<'m>(messages: impl IntoIterator<Item = &'m Verified>) -> Self {
        let mut needs = Self::default();
        for message in messages {
            let account = needs.account(&message.payload().signer_id);
            account.tokens.extend(message.tokens());
            account.keys.extend(message.keys());
            account.nonces.insert(message.payload().nonce);
        }
        needs
    }

    /// Returns the needs of one account, for adding to them.
    pub fn account(&mut self, account: &AccountId) -> &mut AccountNeeds {
        self.accounts.entry(account.clone()).or_default()
    }

    /// Returns an upper bound of the view calls for accounts and salts.
    pub fn calls(&self) -> usize {
        let calls = |needs: &AccountNeeds| 2 + needs.keys.len() + needs.nonces.len();
        self.salts.len() + self.accounts.values().map(calls).sum::<usize>()
    }
}

impl Reading {
    /// Returns whether the reading shows the payload's nonce as used.
    pub fn has_used(&self, payload: &Payload) -> bool {
        let facts = self.accounts.get(&payload.signer_id);
        facts.is_some_and(|facts| facts.nonces.get(&payload.nonce) == Some(&true))
    }
}

impl Parameters {
    pub(super) fn apply(&self, ledger: &mut Ledger) {
        ledger.set_fee(self.fee, self.collector.clone());
        for (salt, is_valid) in &self.salts {
            if *is_valid {
                ledger.change_salt(*salt);
            }
        }
        ledger.change_salt(self.salt);
        for (salt, is_valid) in &self.salts {
            if !is_valid {
                ledger.revoke_salt(*salt);
            }
        }
    }

    /// Returns whether the ledger has these parameters already.
    pub fn match_ledger(&self, ledger: &Ledger) -> bool {
        let agrees = |(salt, is_valid): (&Salt, &bool)| ledger.is_valid_salt(*salt) == *is_valid;
        (self.fee, &self.collector, self.salt) == (ledger.fee(), ledger.collector(), ledger.salt())
            && self.salts.iter().all(agrees)
    }
}

/// The account of a pending intent is read again once its latest reading is this old.
const STALE_MS: u64 = 10_000;

impl Auction {
    /// Returns the facts that decide whether `messages` can execute with the given `quotes`.
    pub fn needs(&self, messages: &[Verified], quotes: &[Hash]) -> Needs {
        let quotes = quotes.iter().filter_map(|hash| self.state.quotes.get(hash));
        let routes = quotes.flat_map(|quote| self.state.route(&quote.signed));
        let mut needs = Needs::of(messages.iter().chain(routes));
        let versioned = |one: &Verified| one.payload().nonce.contents().ok().flatten();
        let salts = messages.iter().filter_map(versioned).map(|one| one.salt);
        (needs.salts).extend(salts.filter(|salt| !self.state.ledger.is_valid_salt(*salt)));
        needs
    }

    /// Returns the facts to read periodically: the contract's parameters, and the accounts of up to
    /// `max` pending intents that have gone unread for longest.
    pub fn stale(&self, max: usize) -> Needs {
        let mut stale = Vec::new();
        if let Some(chain) = self.state.chain.as_ref().filter(|_| max > 0) {
            for (hash, pending) in &self.state.pending {
                let read_ms = chain.cache.read_ms(&pending.signed.payload().signer_id);
                if self.state.now_ms.saturating_sub(read_ms) >= STALE_MS {
                    stale.push((read_ms, *hash));
                }
            }
        }
        stale.sort_unstable();
        let mut messages = Vec::new();
        for (_, hash) in stale.into_iter().take(max) {
            messages.extend(self.messages(hash));
        }
        let mut needs = Needs::of(messages);
        needs.salts = self.state.ledger.salts().collect();
        needs
    }
}
