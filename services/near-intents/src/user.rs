//! The demo user role: makes three swaps in sequence.

use {
    crate::{
        Failure, deployment,
        market::{self, ASSETS, AUCTIONEERS, Asset},
        messages::Order,
        node::Node,
        outcome::{Outcome, Reason},
    },
    mosaik::futures::{SinkExt, StreamExt},
    near_intents_core::{
        Deltas, Intent, Refusal, Verified,
        auction::{Progress, Terms},
    },
    std::time::{Duration, Instant},
};

/// The swaps as `(asset sold, asset bought, whole tokens sold)`.
pub(crate) const SWAPS: [(&Asset, &Asset, u128); 3] = [
    (&ASSETS[0], &ASSETS[1], 100),
    (&ASSETS[0], &ASSETS[2], 600),
    (&ASSETS[1], &ASSETS[3], 50),
];

/// How long to wait for an update before resending the order.
const RESEND_DELAY: Duration = Duration::from_secs(1);

/// How long an intent is valid.
const VALID_MS: u64 = 60_000;
/// How many settlements in a row may fail on the chain before the user gives up.
const MAX_FAILURES: u32 = 10;

/// Makes the swaps, and repeats them indefinitely if `again` is set.
pub(crate) async fn run(node: &Node, again: bool) -> Result<(), Failure> {
    let market = node.demo_market()?;
    let network = node.join(&market, "user").await?;
    let wallet = market::wallet(&node.network, "user");
    if market.name.is_some() {
        println!("trades with the funds of {}", wallet.account());
    }
    let bound = deployment::bind(&network, &market).await?;
    let mut orders = bound.orders();
    let mut updates = bound.updates();
    orders
        .when()
        .subscribed()
        .minimum_of(AUCTIONEERS as usize)
        .await;
    let times = if again { usize::MAX } else { 1 };
    let (mut made, mut failures) = (0, 0);
    'swaps: while made < SWAPS.len().saturating_mul(times) {
        let (from, to, whole) = SWAPS[made % SWAPS.len()];
        let gives = from.units(whole);
        // Accept up to 1% slippage.
        let price = from.convert(gives, to).ok_or("an amount is too large")?;
        let gets = price / 100 * 99;
        let mut diff = Deltas::default();
        for (asset, delta) in [(from, -i128::try_from(gives)?), (to, i128::try_from(gets)?)] {
            diff.add(&asset.token(), delta)
                .ok_or("an amount is too large")?;
        }
        let signed =
            wallet.sign(&market.payload(&wallet, vec![Intent::TokenDiff { diff }], VALID_MS));
        let hash = Verified::new(signed.clone())?.hash();
        let order = Order {
            signed: signed.to_json(),
            terms: Terms::default(),
        };
        let begun = Instant::now();
        println!("wants at least {} for {}", to.show(gets), from.show(gives));
        orders.send(order.clone()).await?;
        let mut matched = None;
        loop {
            let update = tokio::time::timeout(RESEND_DELAY, updates.next()).await;
            match update {
                // Resend on timeout, in case the auctioneer crashed. Duplicates are harmless.
                Err(_) => orders.send(order.clone()).await?,
                Ok(None) => return Err("the network is closed".into()),
                Ok(Some(update)) if update.intent != hash => {}
                Ok(Some(update)) => match update.status {
                    Outcome::Matched {
                        progress: Progress::Matched,
                        ..
                    } => matched = matched.or(Some(begun.elapsed())),
                    Outcome::Matched {
                        progress: Progress::Settled(_),
                        ..
                    } => break,
                    Outcome::Matched {
                        progress: Progress::Failed(why),
                        ..
                    } => {
                        failures += 1;
                        if failures == MAX_FAILURES {
                            return Err(why.into());
                        }
                        println!(
                            "signs again, because the settlement failed: {}",
                            market::shortened(&why)
                        );
                        continue 'swaps;
                    }
                    // Wait and retry, because the relayer has not reported the deposit yet.
                    Outcome::Refused(Reason::Balance) => tokio::time::sleep(RESEND_DELAY / 4).await,
                    Outcome::Refused(why) => return Err(Refusal::from(why).into()),
                    _ => {}
                },
            }
        }
        (made, failures) = (made + 1, 0);
        let settled = begun.elapsed();
        let matched = matched.unwrap_or(settled).as_millis();
        println!(
            "matched after {matched} ms, settled after {} ms",
            settled.as_millis()
        );
    }
    network.close().await;
    Ok(())
}
