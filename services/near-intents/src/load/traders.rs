//! The load generator: publishes intents, then checks that each one settled exactly once.

use {
    super::Plan,
    crate::{
        Failure,
        council::Council,
        deployment,
        machine::{Notice, Seat},
        market::{self, ASSETS, AUCTIONEERS, Market},
        messages::Order,
        node::Node,
    },
    mosaik::futures::SinkExt,
    near_intents_core::{
        Deltas, Hash, Intent, Ledger, Payload, Verified, Wallet,
        auction::{Progress, Status, Terms},
    },
    std::{
        collections::{BTreeSet, HashMap},
        time::{Duration, Instant},
    },
    tokio::sync::broadcast::{Receiver, error::RecvError},
};

/// The line printed just before the first intent is published.
pub(super) const BEGIN: &str = "begin";
const USERS: usize = 50;
/// The maximum number of intents that are published but not yet matched.
const MAX_OPEN: usize = 1000;
/// How long to wait for a match before resending an order.
const RESEND_DELAY: Duration = Duration::from_secs(2);
/// An intent that is still unmatched after this long counts as lost.
const MATCH_TIMEOUT: Duration = Duration::from_mins(1);
const VALID_MS: u64 = 1_800_000;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often the progress of settling is printed.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// An intent that is published and not matched.
struct Open {
    order: Order,
    begun: Instant,
    sent: Instant,
}

/// Returns the wallets that trade, which the relayer has to fund.
pub(super) fn users(network: &str) -> Vec<Wallet> {
    let wallet = |user: usize| market::wallet(network, &user.to_string());
    (0..USERS).map(wallet).collect()
}

/// Publishes the planned intents, prints throughput and latency, and audits the settlements.
pub(crate) async fn trade(node: &Node, plan: &Plan) -> Result<(), Failure> {
    let market = node.demo_market()?;
    let network = node.join(&market, "traders").await?;
    let (council, mut notices) = node.council(&network, &market, Seat::Relayer).await?;
    council.group.when().online().await;
    let users = users(&node.network);
    let mut chain = council.settled_ledger().await?;
    while users
        .iter()
        .any(|it| chain.balances(it.account()).is_empty())
    {
        tokio::time::sleep(POLL_INTERVAL).await;
        chain = council.settled_ledger().await?;
    }
    let mut orders = deployment::bind(&network, &market).await?.orders();
    orders
        .when()
        .subscribed()
        .minimum_of(AUCTIONEERS as usize)
        .await;
    let signed = sign(&market, &users, plan)?;
    let published: BTreeSet<_> = signed.iter().map(|(hash, _)| *hash).collect();
    let mut waiting = signed.into_iter();

    println!("{BEGIN}");
    let begun = Instant::now();
    let mut open: HashMap<Hash, Open> = HashMap::new();
    let mut times = Vec::new();
    let mut looked = begun;
    // With `--quoted`, an intent matches only after the quote window closes, so wait that much
    // longer before resending an order.
    let resend =
        RESEND_DELAY + Duration::from_millis(u64::from(plan.quoted) * market.rules.window_ms);
    while times.len() < published.len() {
        // How long until the next intent is due.
        let mut pause = resend;
        while open.len() < MAX_OPEN && waiting.len() > 0 {
            if let Some(rate) = plan.rate {
                let due = (published.len() - waiting.len()) as f64 / f64::from(rate);
                pause = Duration::from_secs_f64(due).saturating_sub(begun.elapsed());
                if !pause.is_zero() {
                    break;
                }
            }
            if let Some((hash, order)) = waiting.next() {
                let now = Instant::now();
                let entry = Open {
                    order: order.clone(),
                    begun: now,
                    sent: now,
                };
                open.insert(hash, entry);
                orders.send(order).await?;
            }
        }
        if let Ok(hash) =
            tokio::time::timeout(pause.min(resend), matched(&mut notices, &open)).await
        {
            times.extend(open.remove(&hash?).map(|open| open.begun.elapsed()));
        }
        if looked.elapsed() >= resend / 4 {
            looked = Instant::now();
            for (hash, open) in &mut open {
                if open.begun.elapsed() > MATCH_TIMEOUT {
                    return Err(format!("intent {hash} was not matched in time").into());
                }
                if open.sent.elapsed() > resend {
                    open.sent = looked;
                    orders.send(open.order.clone()).await?;
                }
            }
        }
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
    audit(&council, &mut chain, published).await?;
    println!(
        "the last one is final on the chain after {:.1} s",
        begun.elapsed().as_secs_f64()
    );
    println!("every intent is settled once");
    network.close().await;
    Ok(())
}

/// Waits for the next match and returns the message's hash. Fails if an `open` intent is refused.
async fn matched(
    notices: &mut Receiver<Notice>,
    open: &HashMap<Hash, Open>,
) -> Result<Hash, Failure> {
    loop {
        match notices.recv().await {
            Ok(Notice::Update(hash, Status::Matched { .. })) => return Ok(hash),
            // Only refused intents are errors. Refused quotes are expected.
            Ok(Notice::Update(hash, Status::Refused(why))) if open.contains_key(&hash) => {
                return Err(why.into());
            }
            Ok(_) => {}
            Err(RecvError::Lagged(missed)) => return Err(format!("missed {missed} notices").into()),
            Err(RecvError::Closed) => return Err("the group has ended".into()),
        }
    }
}

/// Signs the intents to publish. Each trades one USDC at a unique price.
///
/// With `plan.quoted`, every intent buys NEAR. Otherwise the intents come in buy and sell pairs
/// that match only each other.
fn sign(market: &Market, users: &[Wallet], plan: &Plan) -> Result<Vec<(Hash, Order)>, Failure> {
    let [usdc, near, ..] = ASSETS;
    let mut orders = Vec::new();
    let mut order = |wallet: &Wallet, diff: Deltas| {
        let payload = market.payload(wallet, vec![Intent::TokenDiff { diff }], VALID_MS);
        let signed = wallet.sign(&payload);
        let order = Order {
            signed: signed.to_json(),
            terms: Terms::default(),
        };
        orders.push((signed.hash(), order));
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
    Ok(orders)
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
