//! The public side of the three deployments: all that a user's program needs.

use {
    mosaik::{
        deployments::{Access, Configuration, Deployment, DeploymentId, Instance},
        tickets::{EdDsa, Jwt},
    },
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// The name that the user gives to a swap. Sending the swap again under that name is always safe.
pub(crate) type SwapId = String;

/// A payment within one ledger. A real ledger would also require the payer's signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Transfer {
    pub(crate) from: String,
    pub(crate) to: String,
    pub(crate) amount: u64,
}

/// One transfer for each of the [`CURRENCIES`]. Both happen, or neither.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Swap {
    pub(crate) id: SwapId,
    pub(crate) parts: [Transfer; 2],
}

/// A ledger's answer to `prepare`. `Yes` is a promise that it can commit, however late.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Vote {
    Yes,
    No(String),
}

/// The coordinator's decision on a swap, which never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    Committed,
    Aborted(String),
}

/// Why the coordinator gives no outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SwapError {
    /// Another swap has this id.
    IdInUse,
    /// The id or an account's name is empty or too long.
    InvalidName,
    /// The swap may have begun. Send it again with the same id.
    TryAgain(String),
}

/// Where a ledger's money is. Held money has left the payer and not yet reached the payee.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Statement {
    pub(crate) balances: BTreeMap<String, u64>,
    pub(crate) holds: BTreeMap<SwapId, Transfer>,
}

#[derive(Configuration)]
pub(crate) struct LedgerConfig {
    #[intent]
    pub(crate) instance: Instance,
    #[content(1)]
    pub(crate) opening_balances: Vec<(String, u64)>,
    #[access(2)]
    pub(crate) operators: Access,
    /// Admits the servers of one coordinator only, because swap ids are unique only within it.
    #[access(3)]
    coordinator: Access,
}

mosaik::deployment! {
    /// Keeps the accounts of one currency.
    pub(crate) Ledger for LedgerConfig, "example.ledger", schema: 1;
    /// Holds the amount of a transfer until it is released.
    function prepare = (SwapId, Transfer) -> Result<Vote, String>, idempotent: true,
        users: |config| config.coordinator.clone(), operators: |config| config.operators.clone();
    /// Pays the held amount to the payee, or back to the payer.
    function release = (SwapId, Outcome) -> Result<(), String>, idempotent: true,
        users: |config| config.coordinator.clone(), operators: |config| config.operators.clone();
    function statement = () -> Result<Statement, String>, idempotent: true,
        operators: |config| config.operators.clone();
}

#[derive(Configuration)]
pub(crate) struct CoordinatorConfig {
    #[intent]
    instance: Instance,
    #[content(1)]
    ledgers: [DeploymentId; 2],
    #[access(2)]
    pub(crate) operators: Access,
    #[access(3)]
    users: Access,
}

mosaik::deployment! {
    /// Runs swaps between two ledgers.
    pub(crate) Coordinator for CoordinatorConfig, "example.coordinator", schema: 1;
    /// Returns when both ledgers have applied the outcome.
    function swap = Swap -> Result<Outcome, SwapError>, idempotent: true, max_concurrent: 64,
        users: |config| config.users.clone(), operators: |config| config.operators.clone();
}

/// The names of the ledgers, which are also the roles in their operators' tickets.
pub(crate) const CURRENCIES: [&str; 2] = ["euros", "dollars"];

/// The configurations of the three deployments.
pub(crate) struct Configs {
    pub(crate) ledgers: [LedgerConfig; 2],
    pub(crate) coordinator: CoordinatorConfig,
}

impl Configs {
    /// `issuer` is the public key that all tickets are verified with.
    pub(crate) fn new(issuer: EdDsa) -> Self {
        let role = |name| Access::OPEN.require(Jwt::with_key(issuer).require_claim("role", name));
        let ledgers = CURRENCIES.map(|currency| LedgerConfig {
            instance: Instance::new(currency),
            opening_balances: vec![("alice".into(), 1_000), ("bob".into(), 1_000)],
            operators: role(currency),
            coordinator: role("coordinator"),
        });
        let coordinator = CoordinatorConfig {
            instance: Instance::new("exchange"),
            ledgers: ledgers.each_ref().map(Ledger::deployment_id),
            operators: role("coordinator"),
            users: role("user"),
        };
        Self {
            ledgers,
            coordinator,
        }
    }
}
