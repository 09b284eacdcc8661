//! The load generator: publishes intents, then checks that each one settled exactly once.

use {
    super::Plan,
    crate::{
        Failure, Order, Status, User,
        council::Council,
        machine::Seat,
        market::{self, ASSETS, Market},
        node::Node,
    },
    near_intents_core::{
        Deltas, Hash, Intent, Ledger, Payload, Verified, Wallet, auction::Progress,
    },
    std::{
        collections::BTreeSet,
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::task::JoinSet,
};

/// The line printed just before the first intent is published.
pub(super) const BEGIN: &str = "begin";
const USERS: usize = 50;
/// The maximum number of intents that are published but not yet matched.
const MAX_OPEN: usize = 1000;
/// An intent that is still unmatched after this long counts as lost.
const MATCH_TIMEOUT: Duration = Duration::from_mins(1);
const VALID_MS: u64 = 1_800_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often the progress of settling is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Returns the wallets that trade, which the relayer has to fund.
pub(super) fn users(network: &str) -> Vec<Wallet> {
    let wallet = |user: usize| market::wallet(network, &user.to_string());
    (0..USERS).map(wallet).collect()
}

/// Publishes the planned intents, prints throughput and latency, and audits the settlements.
pub(crate) async fn trade(node: &Node, plan: &Plan) -> Result<(), Failure> {
    let market = node.demo_market()?;
    if market.charter.is_some() {
        return Err("in a market with a `charter`, load goes through a gateway".into());
    }
    if market.has_shards() {
        return Err("`near-intents scale` generates the load for a market with `shards`".into());
    }
    // Only the audit needs a replica. It is closed while the users trade, because real ones have none.
    let auditor = async || {
        let network = node.join(&market, "auditor").await?;
        let (council, _) = node.council(&network, &market, Seat::Relayer).await?;
        council.online().await?;
        Ok::<_, Failure>((network, council))
    };
    let (network, council) = auditor().await?;
    let users = users(&node.network);
    let mut chain = council.settled_ledger().await?;
    while users
        .iter()
        .any(|it| chain.balances(it.account()).is_empty())
    {
        tokio::time::sleep(POLL_INTERVAL).await;
        chain = council.settled_ledger().await?;
    }
    network.close().await;
    let network = node.join(&market, "traders").await?;
    let user = Arc::new(User::bind(&network, &market, users[0].clone()).await?);
    let orders = sign(&market, &users, plan)?;
    let published: BTreeSet<_> = orders.iter().map(Order::hash).collect();

    println!("{BEGIN}");
    let begun = Instant::now();
    let (mut open, mut times) = (JoinSet::new(), Vec::new());
    for (order, number) in orders.into_iter().zip(0..) {
        if let Some(rate) = plan.rate {
            tokio::time::sleep_until((begun + Duration::from_secs(number) / rate).into()).await;
        }
        if open.len() == MAX_OPEN
            && let Some(time) = open.join_next().await
        {
            times.push(time??);
        }
        open.spawn(time_to_match(Arc::clone(&user), order));
    }
    while let Some(time) = open.join_next().await {
        times.push(time??);
    }
    let seconds = begun.elapsed().as_secs_f64();
    times.sort_unstable();
    println!(
        "{} intents in {seconds:.1} s: {:.0} in a second, half of them within {} ms, 99 of 100 within {} ms",
        times.len(),
        times.len() as f64 / seconds,
        times[times.len() / 2].as_millis(),
        times[times.len() * 99 / 100].as_millis(),
    );
    network.close().await;
    let (network, council) = auditor().await?;
    audit(&council, &mut chain, published).await?;
    println!(
        "the last one is final on the chain after {:.1} s",
        begun.elapsed().as_secs_f64()
    );
    println!("every intent is settled once");
    network.close().await;
    Ok(())
}

async fn time_to_match(user: Arc<User<Wallet>>, order: Order) -> Result<Duration, Failure> {
    let (begun, hash) = (Instant::now(), order.hash());
    let mut tracker = user.publish(&order).await?;
    if *tracker.status() == Status::Pending {
        let changed = tokio::time::timeout(MATCH_TIMEOUT, tracker.changed()).await;
        changed.map_err(|_| format!("intent {hash} was not matched in time"))??;
    }
    match tracker.status() {
        Status::Matched | Status::Broadcast(_) | Status::Settled(_) => Ok(begun.elapsed()),
        other => Err(format!("intent {hash} ended as {other:?}").into()),
    }
}

/// Signs the intents to publish. Each trades one USDC at a unique price.
///
/// With `plan.quoted`, every intent buys NEAR. Otherwise the intents come in buy and sell pairs
/// that match only each other.
fn sign(market: &Market, users: &[Wallet], plan: &Plan) -> Result<Vec<Order>, Failure> {
    let [usdc, near, ..] = ASSETS;
    let mut orders = Vec::new();
    let mut order = |wallet: &Wallet, diff: Deltas| {
        let payload = market.payload(
            wallet.account(),
            None,
            vec![Intent::TokenDiff { diff }],
            VALID_MS,
        );
        orders.push(Verified::new(wallet.sign(&payload)).map(Order::from));
        payload
    };
    let count = plan.intents as usize;
    let trades = if plan.quoted {
        count
    } else {
        count.div_ceil(2)
    };
    for trade in 0..trades {
        let (buyer, seller) = (
            &users[trade % users.len()],
            &users[(trade + 1) % users.len()],
        );
        let gives = usdc.units(1);
        let price = if plan.quoted {
            usdc.convert(gives, near).ok_or("an amount is too large")? / 100 * 99
        } else {
            1_000_000
        };
        let mut diff = Deltas::default();
        for (asset, delta) in [
            (usdc, -i128::try_from(gives)?),
            (near, i128::try_from(price + trade as u128)?),
        ] {
            diff.add(&asset.token(), delta)
                .ok_or("an amount is too large")?;
        }
        let payload: Payload = order(buyer, diff);
        if !plan.quoted {
            let diff = market.rules.fee.complement(&payload);
            order(seller, diff.ok_or("an amount is too large")?);
        }
    }
    Ok(orders.into_iter().collect::<Result<_, _>>()?)
}

/// Waits until every published intent has executed on the chain. Also replays the settlements on a
/// ledger of its own, which rejects duplicates.
async fn audit(
    council: &Council,
    chain: &mut Ledger,
    mut published: BTreeSet<Hash>,
) -> Result<(), Failure> {
    let (mut next, mut progressed, mut reported) = (0, Instant::now(), Instant::now());
    while let Some(lost) = published.first().copied() {
        if progressed.elapsed() > MATCH_TIMEOUT {
            return Err(format!("{} intents lost, including {lost}", published.len()).into());
        }
        if reported.elapsed() > REPORT_INTERVAL {
            reported = Instant::now();
            println!("{} intents are not final yet", published.len());
        }
        for settlement in council.settlements(next).await? {
            let failed = |why: String| format!("settlement {} failed: {why}", settlement.index);
            match settlement.progress {
                Progress::Settled(_) => {}
                Progress::Failed(why) => return Err(failed(why).into()),
                Progress::Matched | Progress::Broadcast(_) => break,
            }
            let members = settlement.members.iter();
            let members = members.map(|member| Verified::new(member.signed().clone()));
            let members: Vec<_> = members.collect::<Result<_, _>>()?;
            (chain.execute(&members, settlement.matched_ms))
                .map_err(|why| failed(why.to_string()))?;
            for member in members {
                published.remove(&member.hash());
            }
            (next, progressed) = (settlement.index + 1, Instant::now());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
