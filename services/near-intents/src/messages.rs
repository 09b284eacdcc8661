//! The messages between users, solvers and auctioneers.

use {
    crate::machine::Announced,
    near_intents_core::{
        Amount, Deltas, Fee, Hash,
        auction::{Exact, Request, Terms},
    },
    serde::{Deserialize, Serialize},
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Order {
    /// The signed intent as JSON, not yet verified.
    pub(crate) signed: String,
    pub(crate) terms: Terms,
}

/// Announces an intent that is waiting for quotes. Solvers can filter on any field.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Open {
    /// The token that the user gives, or the first one if the intent sells several.
    pub(crate) give: String,
    /// The amount of `give`, in its smallest unit.
    pub(crate) amount: f64,
    /// The token that the user gets, or the first one if the intent buys several.
    pub(crate) get: String,
    /// The intent's hash, which a [`Bid`] refers to.
    pub(crate) intent: Hash,
    /// The signed intent as JSON. Solvers must verify it before bidding.
    pub(crate) signed: String,
    /// The contract's fee in millionths.
    pub(crate) fee_pips: u32,
    /// What a counterparty must offset, including the other messages of the intent's batch.
    pub(crate) imbalance: Deltas,
    /// The amount of `give` that a solver receives, for filters.
    pub(crate) size: f64,
}

/// Announces a quote request from a user who has not signed yet. Solvers can filter on any field.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Ask {
    /// The token that the user gives.
    pub(crate) give: String,
    /// The token that the user gets.
    pub(crate) get: String,
    /// `true` if `amount` refers to `give`, and `false` if it refers to `get`.
    pub(crate) is_given: bool,
    /// The fixed amount of the trade as the solver must sign it, that is, adjusted for the fee.
    /// It is a decimal string in the token's smallest unit.
    pub(crate) amount: String,
    /// How long a quote must remain valid, in milliseconds from when the request was accepted.
    pub(crate) min_deadline_ms: u64,
    /// The request's id, which a [`Bid`] refers to.
    pub(crate) request: Hash,
    /// `amount` as a number, for filters.
    pub(crate) size: f64,
}

/// A solver's quote for an intent or a quote request.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Bid {
    /// The intent's hash or the request's id.
    pub(crate) intent: Hash,
    /// The solver's signed half of the trade as JSON, not yet verified.
    pub(crate) signed: String,
}

impl Ask {
    /// Builds the announcement of `request`. Returns `None` if adding the fee overflows the amount.
    pub(crate) fn new(request: &Request, fee: Fee) -> Option<Self> {
        let (is_given, amount) = match request.solver_amount(fee)? {
            Exact::In(amount) => (true, amount),
            Exact::Out(amount) => (false, amount),
        };
        Some(Self {
            give: request.asset_in.to_string(),
            get: request.asset_out.to_string(),
            is_given,
            amount: Amount(amount).to_string(),
            min_deadline_ms: request.min_deadline_ms,
            request: request.id(),
            size: amount as f64,
        })
    }
}

impl Open {
    pub(crate) fn new(
        Announced {
            intent,
            fee,
            imbalance,
        }: &Announced,
    ) -> Self {
        let trades = intent.payload().trades().unwrap_or_default();
        let first = |sign: i128| trades.iter().find(|(_, delta)| delta.signum() == sign);
        let name = |side: Option<(&near_intents_core::TokenId, i128)>| {
            side.map_or_default(|(token, _)| token.to_string())
        };
        Self {
            give: name(first(-1)),
            amount: first(-1).map_or(0.0, |(_, delta)| delta.unsigned_abs() as f64),
            get: name(first(1)),
            intent: intent.hash(),
            signed: intent.signed().to_json(),
            fee_pips: fee.pips(),
            imbalance: imbalance.clone(),
            size: first(-1).map_or(0.0, |(token, _)| imbalance.get(token).unsigned_abs() as f64),
        }
    }
}
