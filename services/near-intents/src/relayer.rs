//! The relayer role: submits settlements to the verifier and reports results to the
//! auction.
//!
//! Only the relayer that holds the lease submits. If it fails to renew the lease, another
//! one takes over and may resubmit a settlement. That is harmless: the verifier rejects
//! used nonces.
//!
//! In the demo, each relayer simulates the verifier with its own ledger and verifies every
//! signature again. Standby relayers replay the executed settlements to stay in sync.

use {
    crate::{
        Failure, council,
        machine::{Machine, Question, Reply, Seat},
        market::{self, ACCOUNTS, ASSETS, Asset},
        node::Node,
    },
    mosaik::{Group, Strong, UniqueId, Weak},
    near_intents_core::{
        AccountId, Hash, Ledger, Salt, Verified,
        auction::{Command, News, Progress, Settlement},
    },
    std::time::Duration,
};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How often a standby relayer tries to acquire the lease.
const STANDBY_INTERVAL: Duration = Duration::from_millis(500);
const PAGE_SIZE: usize = 100;
/// How long a command is retried before the relayer fails.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(1);
/// Each account's initial balance of each token, in whole tokens.
const DEPOSIT: u128 = 1_000_000;

/// Processes the given number of settlements, then compares the auction's ledger with the
/// verifier's. Runs indefinitely if `settlements` is `None`.
pub(crate) async fn run(
    node: &Node,
    settlements: Option<u64>,
    fund: &[AccountId],
) -> Result<(), Failure> {
    let network = node.join().await?;
    network.discovery().add_tags("relayer");
    let (machine, _) = Machine::new(market::rules(), Seat::Relayer);
    let group = node.group(&network, machine)?;
    group.when().online().await;
    let accounts = ACCOUNTS.map(|who| market::wallet(&node.network, who).account().clone());
    let accounts = [&accounts[..], fund].concat();
    let mut chain = deposit(&accounts, &group).await?;
    println!("deposits are made");
    let me = Hash(*UniqueId::random().as_bytes());
    let mut next = 0;
    while settlements.is_none_or(|settlements| next < settlements) {
        let question = Question::Settlements(next, PAGE_SIZE);
        let Reply::Settlements(matched) = council::ask(&group, question, Weak).await? else {
            return Err("unexpected reply to a query".into());
        };
        let is_done = matched
            .iter()
            .all(|settlement| settlement.progress.is_final());
        let may_submit = is_done || may_submit(&group, me).await?;
        for settlement in matched {
            if settlement.progress.is_final() {
                replay(&mut chain, &settlement)?;
            } else if may_submit {
                let progress = submit(&mut chain, &settlement, market::now_ms());
                println!("{}", describe(node, &settlement, &progress));
                let command = Command::Report {
                    settlement: settlement.id,
                    progress,
                };
                council::execute(&group, command, COMMAND_TIMEOUT).await?;
            } else {
                tokio::time::sleep(STANDBY_INTERVAL).await;
                break;
            }
            next = settlement.index + 1;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    audit(accounts, &group, &chain).await?;
    network.close().await;
    Ok(())
}

/// Funds `accounts` in the auction and in a new verifier ledger, and returns that ledger.
async fn deposit(accounts: &[AccountId], group: &Group<Machine>) -> Result<Ledger, Failure> {
    let rules = market::rules();
    let mut chain = Ledger::new(rules.contract, rules.collector, rules.fee, Salt::default());
    let holdings = accounts
        .iter()
        .flat_map(|who| ASSETS.iter().map(move |asset| (who, asset)));
    for (position, (who, asset)) in (1..).zip(holdings) {
        let (account, token, amount) = (who.clone(), asset.token(), asset.units(DEPOSIT));
        chain.deposit(&account, &token, amount)?;
        let news = News::Deposit {
            account,
            token,
            amount,
        };
        let command = Command::Observe { position, news };
        council::execute(group, command, COMMAND_TIMEOUT).await?;
    }
    Ok(chain)
}

/// Tries to acquire or renew the lease, and returns whether this relayer holds it.
async fn may_submit(group: &Group<Machine>, me: Hash) -> Result<bool, Failure> {
    council::execute(group, Command::Lease { relayer: me }, COMMAND_TIMEOUT).await?;
    match council::ask(group, Question::Relayer, Weak).await? {
        Reply::Relayer(holder) => Ok(holder == Some(me)),
        _ => Err("unexpected reply to a query".into()),
    }
}

/// Updates the local verifier ledger with a settlement that another relayer executed.
fn replay(chain: &mut Ledger, settlement: &Settlement) -> Result<(), Failure> {
    let Progress::Settled(_) = settlement.progress else {
        return Ok(());
    };
    match submit(chain, settlement, settlement.matched_ms) {
        Progress::Settled(_) => Ok(()),
        other => Err(format!("cannot replay settlement {}: {other:?}", settlement.index).into()),
    }
}

/// Executes a settlement on the verifier ledger, verifying all signatures as the contract would.
fn submit(chain: &mut Ledger, settlement: &Settlement, now_ms: u64) -> Progress {
    let members = settlement
        .members
        .iter()
        .map(|member| Verified::new(member.signed().clone()));
    let members: Result<Vec<_>, _> = members.collect();
    match members.and_then(|members| chain.execute(&members, now_ms)) {
        Ok(_) => Progress::Settled(settlement.id.to_string()),
        Err(why) => Progress::Failed(why.to_string()),
    }
}

fn describe(node: &Node, settlement: &Settlement, progress: &Progress) -> String {
    let [user, other] = &settlement.members[..] else {
        return format!("{}: {progress:?}", settlement.id);
    };
    let (user, other) = (user.payload(), other.payload());
    let trades = user.trades().unwrap_or_default();
    let gifts = other.gifts_to(&user.signer_id).unwrap_or_default();
    let sides = trades.iter().filter_map(|(token, delta)| {
        let amount = delta.unsigned_abs() + gifts.get(token);
        Some((delta, Asset::of(token)?.show(amount)))
    });
    let (gives, gets): (Vec<_>, Vec<_>) = sides.partition(|(delta, _)| *delta < 0);
    let text = |side: Vec<(i128, String)>| {
        side.into_iter()
            .map(|(_, amount)| amount)
            .collect::<Vec<_>>()
            .join(" and ")
    };
    let winner = ACCOUNTS
        .iter()
        .find(|who| *market::wallet(&node.network, who).account() == other.signer_id);
    let end = match progress {
        Progress::Settled(_) => "settled",
        Progress::Failed(why) => why,
        Progress::Matched | Progress::Broadcast(_) => "on its way",
    };
    format!(
        "settlement {}: {} for {}, won by {}: {end}",
        settlement.index,
        text(gives),
        text(gets),
        winner.unwrap_or(&"another user"),
    )
}

/// Fails unless the auctioneers and the verifier agree on every balance, and all of them add up to
/// what was deposited.
async fn audit(
    mut accounts: Vec<AccountId>,
    group: &Group<Machine>,
    chain: &Ledger,
) -> Result<(), Failure> {
    let deposited = DEPOSIT * accounts.len() as u128;
    accounts.push(market::rules().collector);
    for account in &accounts {
        let Reply::Balances(balances) =
            council::ask(group, Question::Balances(account.clone()), Strong).await?
        else {
            return Err("unexpected reply to a query".into());
        };
        if balances != chain.balances(account) {
            return Err(format!("auction and verifier balances differ for {account}").into());
        }
    }
    for asset in ASSETS {
        let token = asset.token();
        let sum: u128 = accounts
            .iter()
            .map(|account| chain.balance(account, &token))
            .sum();
        if sum != asset.units(deposited) {
            return Err(format!("{} does not add up: {}", asset.symbol, asset.show(sum)).into());
        }
    }
    if !matches!(
        council::ask(group, Question::AddsUp, Strong).await?,
        Reply::AddsUp(true)
    ) {
        return Err("the auction's balances do not match its deposits".into());
    }
    println!("all balances add up");
    Ok(())
}
