//! The configuration of an auction.

use {
    crate::{
        fee::Fee,
        types::{AccountId, Salt},
    },
    serde::{Deserialize, Serialize},
};

/// The rules of an auction. They have to be the same on every member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// The verifier contract that settlements are for.
    pub contract: AccountId,
    /// The account that gets the contract's fee.
    pub collector: AccountId,
    /// The contract's fee.
    pub fee: Fee,
    /// The contract's current salt: a value embedded in nonces, which can be revoked in bulk.
    pub salt: Salt,
    /// The maximum length of a quote window (the period in which solvers may submit quotes).
    /// Also the interval between attempts to match an intent.
    pub window_ms: u64,
    /// The time reserved for submitting a settlement. Messages that expire sooner are not matched.
    pub margin_ms: u64,
    /// How long the final status of a message can still be looked up.
    pub memory_ms: u64,
    /// Which members verify signatures.
    pub signatures: Signatures,
    /// Capacity limits.
    pub limits: Limits,
}

/// Which group members verify the signatures in commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Signatures {
    /// Only the member that proposes a command verifies it.
    CheckedOnce,
    /// Every member also verifies a command when applying it. This rejects forged commands at the
    /// cost of one verification per member.
    CheckedByAll,
}

/// Limits on the state that clients can make an auction hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The maximum number of pending messages plus settlements that are not final yet.
    pub intents: usize,
    /// The maximum number of pending intents per account.
    pub intents_per_account: usize,
    /// The maximum number of quote requests.
    pub requests: usize,
    /// The maximum number of quote requests per requester.
    pub requests_per_requester: usize,
    /// The maximum number of quotes.
    pub quotes: usize,
    /// The maximum number of quotes per request or intent. The best ones are kept.
    pub quotes_per_subject: usize,
    /// The maximum number of quotes per solver.
    pub quotes_per_solver: usize,
    /// The maximum number of final settlements retained for queries.
    pub settlements: usize,
    /// The maximum number of final message statuses retained for queries.
    pub decisions: usize,
}

impl Config {
    /// Creates a configuration with no fee and the default timings and limits.
    pub fn new(contract: AccountId, collector: AccountId) -> Self {
        Self {
            contract,
            collector,
            fee: Fee::ZERO,
            salt: Salt::default(),
            window_ms: 3000,
            margin_ms: 1000,
            memory_ms: 600_000,
            signatures: Signatures::CheckedOnce,
            limits: Limits::default(),
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            intents: 100_000,
            intents_per_account: 10_000,
            requests: 50_000,
            requests_per_requester: 10_000,
            quotes: 200_000,
            quotes_per_subject: 64,
            quotes_per_solver: 50_000,
            settlements: 20_000,
            decisions: 500_000,
        }
    }
}
