//! [`Account`]: the balances, keys and nonces of one account.

use {
    crate::types::{Amounts, Deadline, Nonce, PublicKey},
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Account {
    pub(super) balances: Amounts,
    /// Whether each key may sign for the account. An implicit account (one named after a public
    /// key) accepts that key by default, so `false` is stored only to revoke that key.
    pub(super) keys: BTreeMap<PublicKey, bool>,
    pub(super) nonces: Nonces,
}

impl Account {
    pub(super) const MAX_KEYS: usize = 100;

    pub(super) fn is_empty(&self) -> bool {
        self.balances.is_empty() && self.keys.is_empty() && self.nonces == Nonces::default()
    }
}

/// Used nonces, kept for as long as they could be replayed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Nonces {
    /// Nonces without a deadline, which must be kept forever.
    random: BTreeSet<Nonce>,
    versioned: BTreeSet<(Deadline, Nonce)>,
}

impl Nonces {
    /// The maximum number of non-expiring nonces that one account may use.
    const MAX_RANDOM: usize = 100_000;

    fn deadline(nonce: &Nonce) -> Option<Deadline> {
        let contents = nonce.contents().ok().flatten();
        contents.map(|contents| contents.deadline)
    }

    pub(super) fn contains(&self, nonce: &Nonce) -> bool {
        match Self::deadline(nonce) {
            Some(deadline) => self.versioned.contains(&(deadline, *nonce)),
            None => self.random.contains(nonce),
        }
    }

    pub(super) fn insert(&mut self, nonce: Nonce) {
        match Self::deadline(&nonce) {
            Some(deadline) => self.versioned.insert((deadline, nonce)),
            None => self.random.insert(nonce),
        };
    }

    pub(super) fn remove(&mut self, nonce: &Nonce) {
        match Self::deadline(nonce) {
            Some(deadline) => self.versioned.remove(&(deadline, *nonce)),
            None => self.random.remove(nonce),
        };
    }

    /// Forgets the non-expiring nonces if they near the limit, and returns whether it did.
    pub(super) fn trim(&mut self) -> bool {
        let is_large = self.random.len() >= Self::MAX_RANDOM / 2;
        if is_large {
            self.random.clear();
        }
        is_large
    }

    /// Returns whether the account is below its limit of non-expiring nonces.
    pub(super) fn has_capacity(&self) -> bool {
        self.random.len() < Self::MAX_RANDOM
    }

    pub(super) fn forget_before(&mut self, now: Deadline) {
        self.versioned = self.versioned.split_off(&(now, Nonce([0; 32])));
    }
}
