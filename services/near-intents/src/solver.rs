//! The demo solver role: bids at the market's fixed prices, minus a margin.

use {
    crate::{
        Failure, deployment,
        market::{self, Asset, Market},
        messages::{Ask, Bid, Open},
        node::Node,
    },
    mosaik::{
        Criteria,
        futures::{SinkExt, StreamExt},
    },
    near_intents_core::{Amounts, Deltas, Fee, Hash, Intent, TokenId, Verified, Wallet},
    std::{
        collections::VecDeque,
        time::{Duration, Instant},
    },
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

/// How many bids are remembered, to repeat them when an intent is announced again.
const MAX_CACHED_BIDS: usize = 1000;
/// The minimum interval before the same bid is sent again.
const RESEND_INTERVAL: Duration = Duration::from_millis(500);
/// Extra validity added to a quote to tolerate clock skew.
const CLOCK_SKEW_MS: u64 = 5000;

/// How long a bid for a signed intent is valid.
const BID_VALID_MS: u64 = 60_000;

/// Bids until the network closes.
pub(crate) async fn run(node: &Node, who: &str) -> Result<(), Failure> {
    let strategy = strategy(who)?;
    let market = node.demo_market()?;
    let network = node.join(&market, "solver").await?;
    let wallet = market::wallet(&node.network, who);
    if market.name.is_some() {
        println!("trades with the funds of {}", wallet.account());
    }
    let bound = deployment::bind(&network, &market).await?;
    let only = |token: &TokenId| Criteria::field("give").eq(token.as_str());
    let filter = strategy.buys.as_ref().map(only).unwrap_or_default();
    let (mut opened, mut asked) = bound.subjects(&filter);
    let mut bids = bound.bids();
    let mut cache = BidCache::default();
    loop {
        let bid = tokio::select! {
            Some(open) = opened.next() => {
                cache.bid(open.intent, || bid(&market, &wallet, &strategy, &open))?
            }
            Some(ask) = asked.next() => {
                cache.bid(ask.request, || Ok(quote(&market, &wallet, &strategy, &ask)))?
            }
            else => return Ok(()),
        };
        if let Some(bid) = bid {
            bids.send(bid).await?;
        }
    }
}

/// Recent bids, each with the hash of the intent or request that it answers and its last send time.
#[derive(Default)]
struct BidCache(VecDeque<(Hash, Instant, Option<Bid>)>);

impl BidCache {
    /// Returns the bid to send for `subject` now, if any, calling `make` only for a new subject.
    ///
    /// Every auctioneer announces each subject, so duplicates within `RESEND_INTERVAL` are ignored.
    /// A later announcement suggests that the bid was lost. The cached bid is then resent, because
    /// signing again would create a second bid.
    fn bid(
        &mut self,
        subject: Hash,
        make: impl FnOnce() -> Result<Option<Bid>, Failure>,
    ) -> Result<Option<Bid>, Failure> {
        match self.0.iter_mut().find(|(known, ..)| *known == subject) {
            Some((_, sent, _)) if sent.elapsed() < RESEND_INTERVAL => Ok(None),
            Some((_, sent, bid)) => {
                *sent = Instant::now();
                Ok(bid.clone())
            }
            None => {
                let bid = make()?;
                if self.0.len() == MAX_CACHED_BIDS {
                    self.0.pop_front();
                }
                self.0.push_back((subject, Instant::now(), bid.clone()));
                Ok(bid)
            }
        }
    }
}

impl Strategy {
    /// Returns the assets of a trade in which the solver gets `give`, if it makes such trades.
    fn assets<'m>(
        &self,
        market: &'m Market,
        give: &TokenId,
        get: &TokenId,
    ) -> Option<(&'m Asset, &'m Asset)> {
        let is_wanted = self.buys.as_ref().is_none_or(|only| only == give);
        (market.asset(give).filter(|_| is_wanted)).zip(market.asset(get))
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

/// Signs a bid for an open intent. Returns `None` if the intent is invalid, trades an unknown
/// token, or asks for more than the solver pays.
fn bid(
    market: &Market,
    wallet: &Wallet,
    strategy: &Strategy,
    open: &Open,
) -> Result<Option<Bid>, Failure> {
    let Ok(intent) = Verified::from_json(&open.signed) else {
        return Ok(None);
    };
    let payload = intent.payload();
    let token = |text: &str| text.parse::<TokenId>().ok();
    let (Some(give), Some(get)) = (token(&open.give), token(&open.get)) else {
        return Ok(None);
    };
    let Some((from, to)) = strategy.assets(market, &give, &get) else {
        return Ok(None);
    };
    let fee = open.fee_pips.and_then(|pips| Fee::from_pips(pips).ok());
    let fee = fee.unwrap_or(market.rules.fee);
    let (Some(trades), Some(diff)) = (payload.trades(), fee.complement(payload)) else {
        return Ok(None);
    };
    let price = strategy.gives(trades.get(&give).unsigned_abs(), from, to);
    let asked = trades.get(&get).unsigned_abs();
    let Some(extra) = price.and_then(|price| price.checked_sub(asked)) else {
        return Ok(None);
    };
    let mut intents = vec![Intent::TokenDiff { diff }];
    if extra > 0 {
        let mut tokens = Amounts::default();
        tokens.add(&get, extra).ok_or("an amount is too large")?;
        let receiver_id = payload.signer_id.clone();
        intents.push(Intent::Transfer {
            receiver_id,
            tokens,
        });
    }
    let signed = wallet.sign(&market.payload(wallet, intents, BID_VALID_MS));
    let signed = signed.to_json();
    Ok(Some(Bid {
        intent: intent.hash(),
        signed,
    }))
}

/// Signs a quote for a request. Returns `None` if a token is unknown or the amount is invalid.
fn quote(market: &Market, wallet: &Wallet, strategy: &Strategy, ask: &Ask) -> Option<Bid> {
    let (give, get): (TokenId, TokenId) = (ask.give.parse().ok()?, ask.get.parse().ok()?);
    let (from, to) = strategy.assets(market, &give, &get)?;
    let amount: u128 = ask.amount.parse().ok()?;
    let (takes, gives) = if ask.is_given {
        (amount, strategy.gives(amount, from, to)?)
    } else {
        (strategy.takes(amount, from, to)?, amount)
    };
    let mut diff = Deltas::default();
    diff.add(&give, i128::try_from(takes).ok()?)?;
    diff.add(&get, i128::try_from(gives).ok()?.checked_neg()?)?;
    let valid_ms = ask.min_deadline_ms.saturating_add(CLOCK_SKEW_MS);
    let payload = market.payload(wallet, vec![Intent::TokenDiff { diff }], valid_ms);
    Some(Bid {
        intent: ask.request,
        signed: wallet.sign(&payload).to_json(),
    })
}
