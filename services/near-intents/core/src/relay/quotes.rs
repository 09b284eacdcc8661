//! [`Ask`]: a wallet's request for quotes, and the answer to it.

use {
    super::rpc::Problem,
    crate::{
        Amount, Fee, Hash, TokenId,
        auction::{Exact, Offer, Request},
    },
    serde::Deserialize,
    serde_json::{Value, json},
};

/// The validated parameters of a wallet's `quote` call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    asset_in: TokenId,
    asset_out: TokenId,
    amount: Exact,
    min_deadline_ms: u64,
    /// How long the call waits for more quotes before it may return with those received.
    pub min_wait_ms: u64,
    /// The longest that the call waits for quotes. It then returns even if there are none.
    pub max_wait_ms: u64,
}

/// Selects whether a client states amounts from the user's or the solver's point of view.
///
/// The two differ because the verifier deducts a fee from every amount sold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Basis {
    /// Amounts are those that the user signs, so the client copies them from a quote unchanged.
    #[default]
    User,
    /// Amounts are those that the solver signs. To get the user's amounts, the client adds the
    /// fee to the input and subtracts it from the output.
    Solver,
}

#[derive(Deserialize)]
pub(super) struct Params {
    defuse_asset_identifier_in: TokenId,
    defuse_asset_identifier_out: TokenId,
    exact_amount_in: Option<Amount>,
    exact_amount_out: Option<Amount>,
    min_deadline_ms: Option<u64>,
    wait_ms: Option<u64>,
    min_wait_ms: Option<u64>,
    max_wait_ms: Option<u64>,
}

/// The default for how long quotes must stay valid.
pub(super) const MIN_DEADLINE_MS: u64 = 60_000;

impl TryFrom<Params> for Ask {
    type Error = Problem;

    fn try_from(params: Params) -> Result<Self, Problem> {
        let amount = match (params.exact_amount_in, params.exact_amount_out) {
            (Some(Amount(0)), _) | (_, Some(Amount(0))) => {
                return Err(Problem::params("an amount is zero"));
            }
            (Some(Amount(amount)), None) => Exact::In(amount),
            (None, Some(Amount(amount))) => Exact::Out(amount),
            _ => {
                let why = "either `exact_amount_in` or `exact_amount_out` is needed";
                return Err(Problem::params(why));
            }
        };
        if params.defuse_asset_identifier_in == params.defuse_asset_identifier_out {
            return Err(Problem::params("both assets are the same"));
        }
        let max_wait_ms = params.max_wait_ms.or(params.wait_ms).unwrap_or(u64::MAX);
        Ok(Self {
            asset_in: params.defuse_asset_identifier_in,
            asset_out: params.defuse_asset_identifier_out,
            amount,
            min_deadline_ms: params.min_deadline_ms.unwrap_or(MIN_DEADLINE_MS),
            min_wait_ms: params.min_wait_ms.unwrap_or(max_wait_ms),
            max_wait_ms,
        })
    }
}

impl Ask {
    /// Returns the token that the user sells, and the one that the user buys.
    pub fn pair(&self) -> (&TokenId, &TokenId) {
        (&self.asset_in, &self.asset_out)
    }

    /// Builds the request for the auction. `random` distinguishes otherwise identical requests.
    pub fn request(
        &self,
        requester: Hash,
        random: [u8; 16],
        basis: Basis,
        fee: Fee,
    ) -> Result<Request, Problem> {
        let amount = match (basis, self.amount) {
            (Basis::User, amount) => Some(amount),
            (Basis::Solver, Exact::In(amount)) => fee.gross(&self.asset_in, amount).map(Exact::In),
            (Basis::Solver, Exact::Out(amount)) => {
                Some(Exact::Out(fee.net(&self.asset_out, amount)))
            }
        };
        Ok(Request {
            requester,
            random,
            asset_in: self.asset_in.clone(),
            asset_out: self.asset_out.clone(),
            amount: amount.ok_or_else(|| Problem::params("the amount is too large"))?,
            min_deadline_ms: self.min_deadline_ms,
            wait_ms: self.max_wait_ms,
        })
    }

    /// Builds the result of `quote`: the offers in the given order, or `null` if there are none.
    pub fn answer(&self, offers: &[Offer], basis: Basis, fee: Fee) -> Value {
        let quote = |offer: &Offer| {
            let (amount_in, amount_out) = match basis {
                Basis::User => (offer.amount_in, offer.amount_out),
                Basis::Solver => (
                    fee.net(&self.asset_in, offer.amount_in),
                    fee.gross(&self.asset_out, offer.amount_out)?,
                ),
            };
            Some(json!({
                "quote_hash": offer.quote,
                "defuse_asset_identifier_in": self.asset_in,
                "defuse_asset_identifier_out": self.asset_out,
                "amount_in": Amount(amount_in),
                "amount_out": Amount(amount_out),
                "expiration_time": offer.deadline,
            }))
        };
        let quotes: Vec<_> = offers.iter().filter_map(quote).collect();
        if quotes.is_empty() {
            Value::Null
        } else {
            quotes.into()
        }
    }
}
