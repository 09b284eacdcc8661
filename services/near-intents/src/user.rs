//! The demo user role: makes three swaps in sequence.

use {
    crate::{
        Error, Failure, Refusal, Status, User,
        deployment::when_served,
        market::{self, ASSETS, Asset},
        node::Node,
    },
    std::time::{Duration, Instant},
};

/// The swaps as `(asset sold, asset bought, whole tokens sold)`.
pub(crate) const SWAPS: [(&Asset, &Asset, u128); 3] = [
    (&ASSETS[0], &ASSETS[1], 100),
    (&ASSETS[0], &ASSETS[2], 600),
    (&ASSETS[1], &ASSETS[3], 50),
];

const DEPOSIT_POLL_INTERVAL: Duration = Duration::from_millis(250);
const VALIDITY: Duration = Duration::from_mins(1);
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
    let user = when_served(async || User::bind(&network, &market, wallet.clone()).await).await?;
    let times = if again { usize::MAX } else { 1 };
    let (mut made, mut failures) = (0, 0);
    while made < SWAPS.len().saturating_mul(times) {
        let (from, to, whole) = SWAPS[made % SWAPS.len()];
        let gives = from.units(whole);
        // Accept up to 1% slippage.
        let price = from.convert(gives, to).ok_or("an amount is too large")?;
        let gets = price / 100 * 99;
        let (sold, bought) = (from.token(), to.token());
        let order = when_served(async || {
            user.sign_swap((&sold, gives), (&bought, gets), VALIDITY)
                .await
        })
        .await?;
        let begun = Instant::now();
        println!("wants at least {} for {}", to.show(gets), from.show(gives));
        let mut tracker = loop {
            match when_served(async || user.publish(&order).await).await {
                // The account has not been funded yet.
                Err(Error::Refused(Refusal::Balance)) => {
                    tokio::time::sleep(DEPOSIT_POLL_INTERVAL).await;
                }
                published => break published?,
            }
        };
        if *tracker.status() == Status::Pending {
            when_served(async || tracker.changed().await).await?;
        }
        let matched = begun.elapsed().as_millis();
        match when_served(async || tracker.outcome().await).await? {
            Status::Settled(_) => {}
            Status::Failed(why) => {
                failures += 1;
                if failures == MAX_FAILURES {
                    return Err(why.into());
                }
                println!(
                    "signs again, because the settlement failed: {}",
                    market::shortened(&why)
                );
                continue;
            }
            Status::Dropped(why) => return Err(why.into()),
            _ => return Err("the outcome of the swap is unknown".into()),
        }
        (made, failures) = (made + 1, 0);
        let settled = begun.elapsed();

        println!(
            "matched after {matched} ms, settled after {} ms",
            settled.as_millis()
        );
    }
    network.close().await;
    Ok(())
}
