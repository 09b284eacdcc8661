//! The demo user role: makes three swaps in sequence.

use {
    crate::{
        Failure,
        market::{self, ASSETS, AUCTIONEERS, Asset},
        messages::{Order, Orders, Updates},
        node::Node,
    },
    mosaik::{
        StreamConsumer, StreamProducer,
        futures::{SinkExt, StreamExt},
    },
    near_intents_core::{
        Deltas, Intent, Refusal, Verified,
        auction::{Progress, Status, Terms},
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

/// Makes the swaps, and repeats them indefinitely if `again` is set.
pub(crate) async fn run(node: &Node, again: bool) -> Result<(), Failure> {
    let network = node.join().await?;
    network.discovery().add_tags("user");
    let wallet = market::wallet(&node.network, "user");
    let mut orders = Orders::producer(&network);
    let mut updates = Updates::consumer(&network);
    orders
        .when()
        .subscribed()
        .minimum_of(AUCTIONEERS as usize)
        .await;
    let times = if again { usize::MAX } else { 1 };
    for (from, to, whole) in SWAPS
        .into_iter()
        .cycle()
        .take(SWAPS.len().saturating_mul(times))
    {
        let gives = from.units(whole);
        // Accept up to 1% slippage.
        let price = from.convert(gives, to).ok_or("an amount is too large")?;
        let gets = price / 100 * 99;
        let mut diff = Deltas::default();
        for (asset, delta) in [(from, -i128::try_from(gives)?), (to, i128::try_from(gets)?)] {
            diff.add(&asset.token(), delta)
                .ok_or("an amount is too large")?;
        }
        let signed = wallet.sign(&market::payload(&wallet, vec![Intent::TokenDiff { diff }]));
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
                    Status::Matched {
                        progress: Progress::Matched,
                        ..
                    } => matched = matched.or(Some(begun.elapsed())),
                    Status::Matched {
                        progress: Progress::Settled(_),
                        ..
                    } => break,
                    Status::Matched {
                        progress: Progress::Failed(why),
                        ..
                    } => return Err(why.into()),
                    // Wait and retry, because the relayer has not reported the deposit yet.
                    Status::Refused(Refusal::Balance) => tokio::time::sleep(RESEND_DELAY / 4).await,
                    Status::Refused(why) => return Err(why.into()),
                    _ => {}
                },
            }
        }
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
