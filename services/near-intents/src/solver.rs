//! The demo solver role: bids at the market's fixed prices, minus a margin.

use {
    crate::{
        Error, Exact, Failure, Filter, Request, Solver, TokenId,
        deployment::when_served,
        failures::FailureLog,
        market::{self, Asset, Market},
        node::Node,
    },
    mosaik::futures::{TryStreamExt, stream},
    std::time::Duration,
};

/// A solver's margins in basis points, and its filter for intents and requests.
struct Strategy {
    margin: u128,
    margin_for_ether: u128,
    /// The only token that the solver buys, if it has such a limit.
    buys: Option<TokenId>,
}

fn strategy(name: &str) -> Result<Strategy, Failure> {
    match name {
        "north" => Ok(Strategy {
            margin: 10,
            margin_for_ether: 30,
            buys: None,
        }),
        // This solver subscribes only to trades in which the user pays USDC.
        "south" => Ok(Strategy {
            margin: 20,
            margin_for_ether: 15,
            buys: Some(market::ASSETS[0].token()),
        }),
        other => Err(format!("unknown solver `{other}`: expected north or south").into()),
    }
}

const MAX_CONCURRENT_QUOTES: usize = 100;

/// Bids until the network closes.
pub(crate) async fn run(node: &Node, who: &str) -> Result<(), Failure> {
    let strategy = strategy(who)?;
    let market = node.demo_market()?;
    let network = node.join(&market, "solver").await?;
    let wallet = market::wallet(&node.network, who);
    if market.name.is_some() {
        println!("trades with the funds of {}", wallet.account());
    }
    let solver =
        when_served(async || Solver::bind(&network, &market, wallet.clone()).await).await?;
    // The prices are fixed, so a quote may bind for any time.
    let filter = Filter::new().max_validity(Duration::MAX);
    let filter = strategy
        .buys
        .iter()
        .fold(filter, |filter, token| filter.token_in(token, ..));
    let requests = when_served(async || solver.requests(filter.clone()).await).await?;
    let requests = stream::try_unfold(requests, async |mut requests| {
        let request = when_served(async || requests.next().await).await?;
        Ok::<_, Error>(Some((request, requests)))
    });
    let failures = FailureLog::new("quotes");
    let quote = async |request: Request| {
        if let Some(price) = strategy.price(&market, &request)
            && let Err(why) = solver.quote(&request, price).await
        {
            failures.add(&why);
        }
        Ok(())
    };
    Ok(requests
        .try_for_each_concurrent(MAX_CONCURRENT_QUOTES, &quote)
        .await?)
}

impl Strategy {
    /// Returns `None` if a token has no price, or the user asks for more than the solver pays.
    fn price(&self, market: &Market, request: &Request) -> Option<u128> {
        let (from, to) = (
            market.asset(&request.token_in)?,
            market.asset(&request.token_out)?,
        );
        match request.amount {
            Exact::In(amount) => self
                .gives(amount, from, to)
                .filter(|price| *price >= request.min_amount_out),
            Exact::Out(amount) => self.takes(amount, from, to),
        }
    }

    /// Returns how much of `to` the solver pays for `amount` of `from`.
    fn gives(&self, amount: u128, from: &Asset, to: &Asset) -> Option<u128> {
        let price = from.convert(amount, to)?;
        Some(price - price / 10_000 * self.margin(to))
    }

    /// Returns how much of `from` the solver charges for `amount` of `to`.
    fn takes(&self, amount: u128, from: &Asset, to: &Asset) -> Option<u128> {
        let price = to.convert(amount, from)?;
        price.checked_add(price / 10_000 * self.margin(to) + 1)
    }

    fn margin(&self, to: &Asset) -> u128 {
        if to.symbol == "wETH" {
            self.margin_for_ether
        } else {
            self.margin
        }
    }
}
