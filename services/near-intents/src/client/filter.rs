//! [`Filter`]: the requests that a solver wants.

use {
    super::Request,
    core::{
        ops::{Bound, RangeBounds},
        time::Duration,
    },
    mosaik::Criteria,
    near_intents_core::{TokenId, auction::Exact},
};

/// Selects requests. The auctioneers apply tokens and amounts, so other requests do not cross the network.
///
/// A side without tokens passes every token. A request fixes only one of its amounts, and only that one
/// is compared with its token's range.
#[derive(Clone, Debug)]
#[must_use]
pub struct Filter {
    tokens_in: Side,
    tokens_out: Side,
    max_validity: Duration,
}

type Range = (Bound<u128>, Bound<u128>);

#[derive(Clone, Debug, Default)]
struct Side(Vec<(TokenId, Range)>);

impl Default for Filter {
    fn default() -> Self {
        Self::new()
    }
}

impl Filter {
    /// Creates a filter that passes all tokens and amounts.
    pub fn new() -> Self {
        Self {
            tokens_in: Side::default(),
            tokens_out: Side::default(),
            max_validity: Duration::from_mins(5),
        }
    }

    /// Adds a token that the solver takes, in these `amounts`, or `..` for any.
    pub fn token_in(mut self, token: &TokenId, amounts: impl RangeBounds<u128>) -> Self {
        self.tokens_in.add(token, amounts);
        self
    }

    /// Adds a token that the solver pays, in these `amounts`, or `..` for any.
    pub fn token_out(mut self, token: &TokenId, amounts: impl RangeBounds<u128>) -> Self {
        self.tokens_out.add(token, amounts);
        self
    }

    /// Skips requests whose quotes must bind the solver for longer. Default: 5 minutes.
    pub fn max_validity(mut self, max: Duration) -> Self {
        self.max_validity = max;
        self
    }

    pub(super) fn passes(&self, request: &Request) -> bool {
        let (amount_in, amount_out) = match request.amount {
            Exact::In(amount) => (Some(amount), None),
            Exact::Out(amount) => (None, Some(amount)),
        };
        self.tokens_in.passes(&request.token_in, amount_in)
            && self.tokens_out.passes(&request.token_out, amount_out)
            && request.valid_for <= self.max_validity
    }

    /// Returns the criteria for `Open` and for `Ask`. They compare floats, and so pass slightly more.
    pub(super) fn criteria(&self) -> [Criteria; 2] {
        let sides = |is_given: bool| {
            self.tokens_in.criteria("give", is_given) & self.tokens_out.criteria("get", !is_given)
        };
        let ask = |is_given| Criteria::field("is_given").eq(is_given) & sides(is_given);
        [sides(true), ask(true) | ask(false)]
    }
}

impl Side {
    fn add(&mut self, token: &TokenId, amounts: impl RangeBounds<u128>) {
        self.0.push((
            token.clone(),
            (amounts.start_bound().cloned(), amounts.end_bound().cloned()),
        ));
    }

    fn passes(&self, token: &TokenId, amount: Option<u128>) -> bool {
        self.0.is_empty()
            || self.0.iter().any(|(listed, range)| {
                listed == token && amount.is_none_or(|it| range.contains(&it))
            })
    }

    fn criteria(&self, field: &str, is_fixed: bool) -> Criteria {
        let limit = |bound: &Bound<u128>| match bound {
            Bound::Included(it) | Bound::Excluded(it) if is_fixed => Some(*it as f64),
            _ => None,
        };
        let each = self.0.iter().map(|(token, (min, max))| {
            // The comparisons are negated, so that they pass the items of auctioneers that send no size.
            let below = limit(min).map(|min| Criteria::field("size").lt(min));
            let above = limit(max).map(|max| Criteria::field("size").gt(max));
            below
                .into_iter()
                .chain(above)
                .map(Criteria::negate)
                .fold(Criteria::field(field).eq(token.as_str()), Criteria::and)
        });
        each.reduce(Criteria::or).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{market::ASSETS, messages::Ask},
        near_intents_core::Hash,
    };

    #[test]
    fn auctioneers_and_solvers_agree_on_every_request() {
        let [a, b, c, _] = &ASSETS.clone().map(|it| it.token());
        let unit = 10_u128.pow(24) + 1;
        let narrow = Filter::new()
            .token_in(a, 2 * unit..=3 * unit)
            .token_in(b, ..)
            .token_out(c, ..=unit);
        for (filter, expected) in [(Filter::new(), 72), (narrow, 8)] {
            let passed = (0..72).filter(|case| {
                let amount = (case % 4 + 1) as u128 * unit;
                let ask = Ask {
                    give: [a, b, c][case / 8 % 3].to_string(),
                    get: [a, b, c][case / 24].to_string(),
                    is_given: case & 4 == 0,
                    amount: amount.to_string(),
                    size: amount as f64,
                    min_deadline_ms: 0,
                    request: Hash([0; 32]),
                };
                let passes = filter.passes(&Request::asked(&ask).unwrap());
                assert_eq!(filter.criteria()[1].matches(&ask), passes, "{ask:?}");
                passes
            });
            assert_eq!(passed.count(), expected);
        }
    }

    #[test]
    fn a_filter_holds_fifty_tokens_on_each_side() {
        let tokens = (0..50).map(|it| format!("nep141:{it:064}").parse().unwrap());
        let filter = tokens.fold(Filter::new(), |all, it| {
            all.token_in(&it, 1..9).token_out(&it, 1..9)
        });
        for criteria in filter.criteria() {
            criteria
                .check(&mosaik::primitives::Limits::DEFAULT)
                .unwrap();
        }
    }
}
