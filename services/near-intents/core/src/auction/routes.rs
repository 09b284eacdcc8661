//! Quotes that execute together with other solvers' quotes.
//!
//! A routing solver collects quotes of its own, the *legs*, and offers their sum plus its own
//! message. The auction ranks and matches such a *route* as one quote.

use {
    super::{Auction, state::State},
    crate::{refusal::Refusal, types::Hash, verified::Verified},
    core::slice,
    std::collections::BTreeMap,
};

/// The messages of each stored quote that has legs, in execution order. They are copies, because the
/// requests that hold the legs may end first.
pub(super) type Routes = BTreeMap<Hash, Vec<Verified>>;

/// The most legs of one quote, including the legs of its legs. NEAR limits a transaction's logs.
const MAX_LEGS: usize = 4;

impl State {
    /// Returns the legs of a stored quote, if it has any, and then the quote.
    pub(super) fn route<'s>(&'s self, quote: &'s Verified) -> &'s [Verified] {
        let route = self.routes.as_ref().and_then(|all| all.get(&quote.hash()));
        route.map_or(slice::from_ref(quote), Vec::as_slice)
    }
}

impl Auction {
    /// Returns the route of a quote that names `others`. The quote goes last, so that it can spend
    /// what the legs bring.
    pub(super) fn plan_route(
        &self,
        signed: &Verified,
        others: &[Hash],
    ) -> Result<Vec<Verified>, Refusal> {
        if !others.is_empty() && !self.is_upgraded() {
            return Err(Refusal::Unsupported("other_quote_hashes".into()));
        }
        let has = |route: &[Verified], hash: &Hash| route.iter().any(|one| one.hash() == *hash);
        let mut route = Vec::new();
        if self.state.quotes.contains_key(&signed.hash()) {
            // Users may have seen the quote's price, so its legs cannot change.
            route.extend_from_slice(self.state.route(signed));
            let is_same = others.iter().all(|hash| has(&route, hash));
            return is_same.then_some(route).ok_or(Refusal::DoesNotMatch);
        }
        for hash in others {
            let other = self.state.quotes.get(hash).ok_or(Refusal::UnknownQuote)?;
            for leg in self.state.route(&other.signed) {
                if !has(&route, &leg.hash()) {
                    route.push(leg.clone());
                }
            }
            if route.len() > MAX_LEGS {
                let why = format!("a quote that needs more than {MAX_LEGS} other quotes");
                return Err(Refusal::Unsupported(why));
            }
        }
        route.push(signed.clone());
        Ok(route)
    }
}
