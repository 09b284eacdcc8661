//! Takes one settlement to a final block.
//!
//! Each step starts from the group's record of the settlement's transactions, so any relayer can
//! continue after a crash at any point:
//!
//! 1. Look up every recorded transaction, and send the latest one again if it is unknown.
//! 2. If none has executed or can still execute, simulate. Then sign and record a new transaction,
//!    or conclude that the settlement has failed.
//!
//! The contract's nonces keep a settlement from executing twice. The lookups are there so that the
//! reported status is the chain's.

use {
    super::link::Link,
    crate::{
        Failure,
        market::{self, ACCOUNTS},
        near::{Fate, Rejection, RpcError},
    },
    near_intents_core::{
        FunctionCall, Hash, Transaction,
        auction::{ChainCommand, Command, Conclusion, Needs, Sent, Settlement, Submission},
    },
    std::{
        collections::HashMap,
        sync::{Arc, atomic::Ordering},
        time::{Duration, Instant},
    },
    tokio::sync::OwnedSemaphorePermit,
};

const TGAS: u64 = 1_000_000_000_000;
const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(2);
/// How many transactions may fail for a settlement whose simulation passes. Each one costs gas.
const MAX_FAILED: usize = 3;
/// How long a recorded transaction must stay unknown before a failure is reported, in case a
/// server lags or the transaction is in a pool.
const UNKNOWN_PERIOD: Duration = Duration::from_secs(5);
/// The same period if every member's nonce is used, which suggests that a transaction did execute.
/// The auction then reports the outcome as unknown.
const UNKNOWN_PERIOD_IF_USED: Duration = Duration::from_mins(1);

/// Works on a settlement until it is final, and returns its id. `in_flight` is released early if
/// the settlement has to wait, so that it does not hold up others.
pub(super) async fn settle(
    link: Arc<Link>,
    id: Hash,
    in_flight: OwnedSemaphorePermit,
    network: String,
) -> Result<Hash, Failure> {
    let mut task = Task {
        link: &link,
        mine: None,
        is_unsent: false,
        fates: HashMap::new(),
        refused_since: None,
    };
    let (mut delay, mut in_flight) = (MIN_RETRY_DELAY, Some(in_flight));
    while let Some((settlement, submission)) = link.council.submission(id).await? {
        match task.step(&settlement, &submission).await {
            Ok(Step::Recorded) => continue,
            Ok(Step::Conclude(conclusion)) => {
                let line = describe(&link, &network, &settlement, &conclusion);
                let command = ChainCommand::Conclude {
                    settlement: id,
                    relayer: link.me,
                    conclusion,
                };
                link.council.persist(Command::Chain(command)).await?;
                if link.council.submission(id).await?.is_none() {
                    println!("{line}");
                    break;
                }
            }
            Ok(Step::Wait) => drop(in_flight.take()),
            Err(why) => {
                // Time without answers is no evidence that a transaction is unknown.
                task.refused_since = None;
                (link.failures).add(&format!("settlement {}: {why}", settlement.index));
            }
        }
        tokio::time::sleep(delay).await;
        delay = MAX_RETRY_DELAY.min(delay * 2);
    }
    Ok(id)
}

struct Task<'l> {
    link: &'l Link,
    /// The latest transaction that this task has signed.
    mine: Option<Hash>,
    /// Whether `mine` has never been sent, so that a lookup cannot find it.
    is_unsent: bool,
    /// The final outcomes that are known.
    fates: HashMap<Hash, Fate>,
    /// Since when the contract has refused the settlement.
    refused_since: Option<Instant>,
}

enum Step {
    Recorded,
    Wait,
    Conclude(Conclusion),
}

impl Task<'_> {
    async fn step(&mut self, settlement: &Settlement, known: &Submission) -> Result<Step, Failure> {
        let mut may_replace = known.sent.len() < Submission::MAX_SENT;
        for (age, sent) in known.sent.iter().rev().enumerate() {
            let is_mine = self.mine == Some(sent.hash);
            if !(is_mine && std::mem::take(&mut self.is_unsent)) {
                self.look_up(sent).await?;
            }
            if let Some(latest) = known.latest.as_ref().filter(|_| age == 0)
                && !self.fates.contains_key(&sent.hash)
            {
                match self.link.send(latest).await? {
                    Ok(fate) => drop(self.fates.insert(sent.hash, fate)),
                    Err(Rejection::Outdated(key_nonce)) => {
                        if let Some(nonce) = key_nonce.filter(|_| is_mine) {
                            self.link.nonce.fetch_max(nonce, Ordering::Relaxed);
                        }
                        self.look_up(sent).await?;
                    }
                    Err(Rejection::Sender(why)) if is_mine => {
                        self.link.note_refusal(&why);
                        may_replace = false;
                    }
                    Err(Rejection::Sender(_)) => {}
                }
            }
            if let Some(fate) = self.fates.get(&sent.hash).filter(|it| it.failure.is_none()) {
                return Ok(Step::Conclude(Conclusion::Executed {
                    transaction: sent.hash,
                    height: fate.height,
                }));
            }
        }
        // Every known fate is a failure now.
        let failed = self.fates.values().max_by_key(|fate| fate.height).cloned();
        // Another transaction with the same limits would exceed them again.
        let exceeded = |why: &String| ["gas", "log"].iter().any(|limit| why.contains(limit));
        let is_hopeless = (failed.iter().flat_map(|fate| &fate.failure)).any(exceeded);
        if self.fates.len() < MAX_FAILED && !is_hopeless {
            let arguments = settlement.to_arguments();
            match self.link.contract.simulate(&arguments, None).await {
                Ok(block) => {
                    self.refused_since = None;
                    if !may_replace {
                        return Ok(Step::Wait);
                    }
                    return self.record(settlement, known, arguments, block.hash).await;
                }
                Err(RpcError::Panic(_)) => {}
                Err(why) => return Err(why.into()),
            }
        }
        self.fail(settlement, known, failed).await
    }

    async fn look_up(&mut self, sent: &Sent) -> Result<(), RpcError> {
        if !self.fates.contains_key(&sent.hash)
            && let Some(fate) = self.link.contract.look_up(sent).await?
        {
            self.fates.insert(sent.hash, fate);
        }
        Ok(())
    }

    async fn record(
        &mut self,
        settlement: &Settlement,
        known: &Submission,
        arguments: String,
        block: Hash,
    ) -> Result<Step, Failure> {
        let link = self.link;
        if link.nonce.load(Ordering::Relaxed) == 0 {
            link.read_nonce().await?;
        }
        let _signing = link.signing.lock().await;
        let transaction = Transaction {
            signer: link.credentials.account.clone(),
            nonce: link.nonce.fetch_add(1, Ordering::Relaxed).wrapping_add(1),
            receiver: link.contract.account.clone(),
            block,
            call: FunctionCall {
                method: "execute_intents".into(),
                arguments: arguments.into_bytes(),
                gas: link.council.market.gas_tgas * TGAS,
                deposit: 0,
            },
        };
        let transaction = transaction.sign(&link.credentials.wallet);
        (self.mine, self.is_unsent) = (Some(transaction.hash()), true);
        let command = ChainCommand::Record {
            settlement: settlement.id,
            replaces: known.latest_hash(),
            sender: link.credentials.account.clone(),
            transaction,
        };
        link.council.persist(Command::Chain(command)).await?;
        Ok(Step::Recorded)
    }

    /// Concludes a settlement whose transaction has `failed`, or whose simulation has.
    async fn fail(
        &mut self,
        settlement: &Settlement,
        known: &Submission,
        failed: Option<Fate>,
    ) -> Result<Step, Failure> {
        let contract = &self.link.contract;
        let height = failed.as_ref().map_or(0, |fate| fate.height);
        let block = contract.final_block(height.max(known.height)).await?;
        // The first simulation may have run on a server that lags behind a deposit.
        let why = match failed.and_then(|fate| fate.failure) {
            Some(why) => why,
            None => match (contract.simulate(&settlement.to_arguments(), Some(block))).await {
                Ok(_) => return Ok(Step::Wait),
                Err(RpcError::Panic(why)) if !why.contains("is paused") => why,
                // A paused contract checks nothing, so the deadline has to be checked here.
                Err(RpcError::Panic(why)) if has_expired(settlement) => why,
                Err(why) => return Err(why.into()),
            },
        };
        let needs = Needs::of(&settlement.members);
        let reading = self.link.read_at(needs, block).await?;
        if (known.sent.iter()).any(|sent| !self.fates.contains_key(&sent.hash)) {
            let mut members = settlement.members.iter();
            let are_used = members.all(|member| reading.has_used(member.payload()));
            let period = if are_used {
                UNKNOWN_PERIOD_IF_USED
            } else {
                UNKNOWN_PERIOD
            };
            if self
                .refused_since
                .get_or_insert_with(Instant::now)
                .elapsed()
                < period
            {
                return Ok(Step::Wait);
            }
        }
        Ok(Step::Conclude(Conclusion::Failed {
            why,
            latest: known.latest_hash(),
            reading,
        }))
    }
}

fn has_expired(settlement: &Settlement) -> bool {
    let mut deadlines = settlement.members.iter().map(|one| one.payload().deadline);
    deadlines.any(|deadline| deadline.to_millis() < market::now_ms())
}

fn describe(link: &Link, network: &str, settlement: &Settlement, end: &Conclusion) -> String {
    let end = match end {
        Conclusion::Executed { .. } => "settled",
        Conclusion::Failed { why, .. } => why,
    };
    let (index, summary) = (settlement.index, link.council.market.summarize(settlement));
    let Some(other) = summary.others.first() else {
        return format!("settlement {index}: {end}");
    };
    let is_winner = |who: &&&str| market::wallet(network, who).account() == other;
    format!(
        "settlement {index}: {} for {}, won by {}: {end}",
        summary.gives.join(" and "),
        summary.gets.join(" and "),
        ACCOUNTS.iter().find(is_winner).unwrap_or(&other.as_str()),
    )
}
