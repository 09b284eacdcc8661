//! Takes one settlement to a final block.
//!
//! Each step starts from the group's record of the settlement's transactions, so any relayer can
//! continue after a crash at any point:
//!
//! 1. Look up every recorded transaction, and send the latest one again if it is unknown.
//! 2. If none has executed, and the latest has failed, is invalid or is overdue, simulate. Then sign
//!    and record a new transaction, or conclude that the settlement has failed.
//!
//! The contract's nonces keep a settlement from executing twice, so a replacement is always safe.
//! A conclusion is not. Success needs a transaction's outcome, because a cancellation uses a nonce
//! too. Failure needs evidence that no recorded transaction can execute the settlement any more.
//!
//! In a Byzantine market, every auctioneer does this at once, and its conclusion is only a report. A
//! corrupt one can record transactions that are meant to hang or fail. So each follows all recorded
//! transactions, but waits for and gives up on only its own, which it records in its turns.

use {
    super::{
        attempt::{Attempt, INCLUSION_TIMEOUT},
        link::Link,
        queue::Rank,
    },
    crate::{
        Failure,
        market::{self, ACCOUNTS},
        meter,
        near::{Block, CallError, EXECUTE, Rejection, RpcError, Sighting},
    },
    near_intents_core::{
        FunctionCall, Hash,
        auction::{
            ChainCommand, Command, Conclusion, Needs, Progress, Reading, Settlement, Submission,
        },
        gas::{self, TGAS},
    },
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
    tokio::{sync::OwnedSemaphorePermit, time::timeout},
};

/// The delay between steps doubles up to `RETRY_DELAY`, and then grows with the settlement's age.
const MIN_RETRY_DELAY: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_secs(2);
const MAX_RETRY_DELAY: Duration = Duration::from_mins(2);
/// How many transactions may fail for a settlement whose simulation passes. Each one costs gas.
const MAX_FAILED: usize = 3;
/// The same limit while a transaction has no outcome. Giving up may then mean to hold the members'
/// funds until their deadline.
const MAX_FAILED_IN_DOUBT: usize = 10;
/// From this many transactions on, one that this relayer cannot pay for is sent again instead of
/// being replaced, because the group records only a limited number.
const MAX_UNPAID: usize = 8;
/// How much more gas is attached after a transaction has run out of it.
const GAS_FACTOR: u64 = 3;
/// A settlement that has waited longer than this for a key is simulated again.
const MAX_SIMULATION_AGE: Duration = Duration::from_secs(2);
/// How long a transaction whose nonce is spent must stay unknown before a failure is reported, in
/// case a server lags.
const UNKNOWN_PERIOD: Duration = Duration::from_secs(5);
/// How long to look for an outcome if every member's nonce is used, which suggests that a
/// transaction did execute. The outcome is then reported as unknown.
const UNKNOWN_PERIOD_IF_USED: Duration = Duration::from_mins(1);

/// How long a settlement waits for an older one that needs its funds, which may be stuck.
const MAX_GIVING_WAY_MS: u64 = 20_000;

/// How long a relayer in a Byzantine market waits for another's transaction to start.
const COURTESY: Duration = Duration::from_secs(3);

/// Works on a settlement until it is final, and returns its id. `in_flight` is released early if
/// the settlement has to wait, so that it does not hold up others.
pub(super) async fn settle(
    link: Arc<Link>,
    id: Hash,
    rank: Rank,
    in_flight: OwnedSemaphorePermit,
    network: String,
) -> Result<Hash, Failure> {
    let mut task = Task {
        link: &link,
        rank,
        in_flight: Some(in_flight),
        attempts: Vec::new(),
        failed_in: None,
        used_since: None,
        gone_since: None,
    };
    let (mut delay, begun) = (MIN_RETRY_DELAY, Instant::now());
    while let Some((settlement, submission)) = link.council.submission(id).await? {
        let is_shared = link.council.is_byzantine();
        let mut news = link.council.waiters.register(settlement.members[0].hash());
        match task.step(&settlement, &submission).await {
            Ok(Step::Continue) => continue,
            Ok(Step::Conclude(conclusion)) => {
                let line = describe(&link, &network, &settlement, &conclusion);
                let command = ChainCommand::Conclude {
                    settlement: id,
                    relayer: link.me,
                    conclusion,
                };
                link.council.persist(Command::Chain(command)).await?;
                if link.council.submission(id).await?.is_none() {
                    println!("{}{line}", link.council.market.prefix());
                    break;
                }
            }
            // A longer delay could miss this relayer's turn.
            Ok(Step::Wait) if is_shared => delay = delay.min(RETRY_DELAY),
            Ok(Step::Wait) => {}
            Ok(Step::Park) => task.in_flight = None,
            Err(why) => {
                // Time without answers is no evidence that a transaction is unknown.
                (task.used_since, task.gone_since) = (None, None);
                link.note_failure(&format!("settlement {}: {why}", settlement.index));
            }
        }
        tokio::select! {
            () = tokio::time::sleep(delay) => {}
            () = news.woken(), if is_shared => delay = MIN_RETRY_DELAY,
        }
        delay = (delay * 2).min((begun.elapsed() / 30).clamp(RETRY_DELAY, MAX_RETRY_DELAY));
    }
    Ok(id)
}

struct Task<'l> {
    link: &'l Link,
    rank: Rank,
    in_flight: Option<OwnedSemaphorePermit>,
    /// The recorded transactions, oldest first.
    attempts: Vec<Attempt<'l>>,
    /// The block of the latest failure, which servers may discard before the settlement ends.
    failed_in: Option<Block>,
    /// Since when every member's nonce has been used.
    used_since: Option<Instant>,
    /// Since when every transaction without an outcome has been gone.
    gone_since: Option<Instant>,
}

enum Step {
    Continue,
    Wait,
    /// Wait, and let another settlement start.
    Park,
    Conclude(Conclusion),
}

impl<'l> Task<'l> {
    async fn step(&mut self, settlement: &Settlement, known: &Submission) -> Result<Step, Failure> {
        if known.sent.is_empty() && self.gives_way(settlement).await? {
            return Ok(Step::Park);
        }
        for sent in known.sent.iter().skip(self.attempts.len()) {
            let signed = known.latest.as_ref().filter(|it| it.hash() == sent.hash);
            self.attempts
                .push(Attempt::inherited(self.link, sent.clone(), signed));
        }
        for (age, attempt) in self.attempts.iter_mut().rev().enumerate() {
            // Nonces and deadlines may still decide without an answer.
            if let Err(why) = attempt.look_up().await {
                self.link.note_failure(&why);
                self.used_since = None;
            }
            // Past the deadline, a transaction would only burn gas.
            if let Some(latest) = known.latest.as_ref().filter(|_| age == 0)
                && market::now_ms() <= deadline_ms(settlement)
            {
                attempt.send_again(latest).await;
            }
            if let Some(height) = attempt.executed(settlement).await? {
                let transaction = attempt.sent.hash;
                return Ok(Step::Conclude(Conclusion::Executed {
                    transaction,
                    height,
                }));
            }
        }
        let is_recent = |it: &Attempt<'_>| it.age() < COURTESY && it.is_on_its_way();
        if self.own().next_back().is_some_and(Attempt::is_on_its_way)
            || self.attempts.last().is_some_and(is_recent)
        {
            return Ok(Step::Wait);
        }
        if self.in_doubt().any(Attempt::is_overdue) {
            self.in_flight = None;
        }
        let tgas = match self.next_tgas(settlement) {
            Ok(tgas) => tgas,
            Err(why) => return self.fail(settlement, known, Some(why)).await,
        };
        match self.simulate(settlement).await? {
            None => self.fail(settlement, known, None).await,
            Some(_) if !self.may_replace() && !self.link.council.is_byzantine() => Ok(Step::Park),
            Some(block) if self.may_replace() && self.link.council.may_record(settlement) => {
                self.submit(settlement, known, block, tgas).await
            }
            Some(_) => Ok(Step::Wait),
        }
    }

    /// Returns whether the settlement should let an older one execute first, and has time for that.
    async fn gives_way(&self, settlement: &Settlement) -> Result<bool, Failure> {
        let council = &self.link.council;
        let latest_ms = deadline_ms(settlement).saturating_sub(council.margin_ms());
        let until_ms = latest_ms.min(settlement.matched_ms.saturating_add(MAX_GIVING_WAY_MS));
        Ok(market::now_ms() < until_ms && council.must_wait(settlement.id).await?)
    }

    /// Returns the transactions that are known to be meant well.
    fn own(&self) -> impl DoubleEndedIterator<Item = &Attempt<'l>> {
        let trusts_all = !self.link.council.is_byzantine();
        (self.attempts.iter()).filter(move |one| trusts_all || one.is_mine())
    }

    /// Returns the transactions that have no final outcome.
    fn in_doubt(&self) -> impl Iterator<Item = &Attempt<'l>> {
        self.attempts.iter().filter(|one| one.failure().is_none())
    }

    /// Returns the gas for another transaction, or why there is to be none.
    fn next_tgas(&self, settlement: &Settlement) -> Result<u64, String> {
        let (needed, most) = (
            gas::estimate(&settlement.members),
            self.link.council.market.gas_tgas,
        );
        if needed > most * TGAS {
            let needed = needed.div_ceil(TGAS);
            return Err(format!(
                "the settlement needs about {needed} Tgas, but the limit is {most}"
            ));
        }
        let is_in_doubt = self.in_doubt().next().is_some();
        let max_failed = if is_in_doubt {
            MAX_FAILED_IN_DOUBT
        } else {
            MAX_FAILED
        };
        let mut tgas = (needed + needed / 4).div_ceil(TGAS);
        for ((_, why), count) in self.own().filter_map(Attempt::failure).zip(1..) {
            match why {
                CallError::OutOfGas if count < max_failed && tgas < most => tgas *= GAS_FACTOR,
                CallError::Other(_) if count < max_failed => {}
                _ => return Err(why.to_string()),
            }
        }
        if self.attempts.len() >= Submission::MAX_SENT {
            return Err("the chain did not take the settlement's transactions".into());
        }
        Ok(tgas.min(most))
    }

    /// Returns whether a new transaction has a better chance than the recorded ones.
    fn may_replace(&self) -> bool {
        if self.in_doubt().any(|one| one.sighting >= Sighting::Started) {
            return false;
        }
        let Some(latest) = self.own().next_back() else {
            return true;
        };
        // A server repeats this outcome, even after the account has been topped up.
        let is_invalid = matches!(latest.sighting, Sighting::Invalid(_));
        match latest.rejection {
            _ if latest.failure().is_some() => true,
            Some(Rejection::Sender(_)) => {
                let is_worthwhile =
                    is_invalid || !latest.is_mine() || self.attempts.len() < MAX_UNPAID;
                is_worthwhile && self.link.keys.trouble().is_none()
            }
            Some(Rejection::Nonce(_)) => true,
            // On a slow chain all of them may arrive and burn gas, so each gets more time.
            _ => {
                let in_doubt = self.own().filter(|one| one.failure().is_none());
                latest.age() >= INCLUSION_TIMEOUT * in_doubt.count() as u32
            }
        }
    }

    /// Returns a block at which the contract accepts the settlement, or `None` if it refuses.
    async fn simulate(&self, settlement: &Settlement) -> Result<Option<Block>, RpcError> {
        let arguments = settlement.to_arguments();
        match self.link.contract.simulate(&arguments, None).await {
            Err(RpcError::Panic(_)) => Ok(None),
            simulated => simulated.map(Some),
        }
    }

    /// Signs, records and sends a transaction.
    async fn submit(
        &mut self,
        settlement: &Settlement,
        known: &Submission,
        block: Block,
        tgas: u64,
    ) -> Result<Step, Failure> {
        let (link, simulated) = (self.link, Instant::now());
        // The settlement may expire while it waits, or an earlier transaction may execute it.
        let Ok(turn) = timeout(INCLUSION_TIMEOUT, link.keys.take(self.rank)).await else {
            return Ok(Step::Continue);
        };
        if simulated.elapsed() > MAX_SIMULATION_AGE && self.simulate(settlement).await?.is_none() {
            return Ok(Step::Continue);
        }
        let call = FunctionCall {
            method: EXECUTE.into(),
            arguments: settlement.to_arguments().into_bytes(),
            gas: tgas * TGAS,
            deposit: 0,
        };
        let (signed, nonce) = turn.sign(&link.contract, block.hash, call).await?;
        let spent = link.budget.spend(self.rank.class, tgas, Instant::now());
        meter::gas(tgas, spent.is_ok());
        if let Err(why) = spent {
            drop(turn);
            // The next relayer has a budget of its own.
            if link.council.is_byzantine() {
                return Err(why.into());
            }
            return self.fail(settlement, known, Some(why)).await;
        }
        let command = ChainCommand::Record {
            settlement: settlement.id,
            replaces: known.latest_hash(),
            sender: turn.key.credentials.account.clone(),
            transaction: signed.clone(),
        };
        link.council.persist(Command::Chain(command)).await?;
        (self.used_since, self.gone_since) = (None, None);
        let recorded = link.council.submission(settlement.id).await?;
        let sent = recorded.and_then(|(_, now)| now.sent.into_iter().nth(self.attempts.len()));
        // Another relayer may have been quicker.
        let Some(sent) = sent.filter(|sent| sent.hash == signed.hash()) else {
            return Ok(Step::Wait);
        };
        self.attempts
            .push(Attempt::send(link, sent, &signed, nonce, turn).await);
        Ok(Step::Continue)
    }

    /// Concludes that the settlement has failed, unless it can still execute. Without `why`, the
    /// reason is that the contract refuses it.
    async fn fail(
        &mut self,
        settlement: &Settlement,
        known: &Submission,
        why: Option<String>,
    ) -> Result<Step, Failure> {
        let contract = &self.link.contract;
        let failed = self.attempts.iter().rev().find_map(Attempt::failure);
        if let Some((hash, _)) = failed
            && self.failed_in.is_none_or(|block| block.hash != hash)
        {
            self.failed_in = Some(contract.block_by(hash).await?);
        }
        let height = self.failed_in.map_or(0, |block| block.height);
        let block = contract.final_block(height.max(known.height)).await?;
        // The first simulation may have run on a server that lags behind a deposit.
        // The relayers of a Byzantine market must give the same reason, whichever of them has tried.
        let failed = failed.filter(|_| !self.link.council.is_byzantine());
        let mut why = match why.or_else(|| failed.map(|(_, why)| why.to_string())) {
            Some(why) => why,
            None => match (contract.simulate(&settlement.to_arguments(), Some(block))).await {
                Ok(_) => return Ok(Step::Park),
                Err(RpcError::Panic(why)) if !why.contains("is paused") => why,
                // A paused contract checks nothing, so the deadline has to be checked here.
                Err(RpcError::Panic(why)) if block.is_past(deadline_ms(settlement)) => why,
                Err(why) => return Err(why.into()),
            },
        };
        let needs = Needs::of(&settlement.members);
        let reading = self.link.read_at(needs, block).await?;
        if self.in_doubt().next().is_some() {
            if (settlement.members.iter()).all(|one| reading.has_used(one.payload())) {
                let since = self.used_since.get_or_insert_with(Instant::now);
                if since.elapsed() < UNKNOWN_PERIOD_IF_USED {
                    return Ok(Step::Park);
                }
                why = Progress::OUTCOME_UNKNOWN.into();
            } else if self.may_execute(settlement, &reading, block).await? {
                return Ok(Step::Park);
            }
        }
        Ok(Step::Conclude(Conclusion::Failed {
            why,
            latest: known.latest_hash(),
            reading,
        }))
    }

    /// Returns whether a recorded transaction may execute the settlement after the final `block`.
    /// The contract's refusal does not rule that out, because funds and keys can return.
    async fn may_execute(
        &mut self,
        settlement: &Settlement,
        reading: &Reading,
        block: Block,
    ) -> Result<bool, RpcError> {
        if block.is_past(deadline_ms(settlement))
            || (settlement.members.iter()).any(|one| reading.has_used(one.payload()))
        {
            return Ok(false);
        }
        for attempt in &self.attempts {
            if attempt.failure().is_none() && !attempt.is_gone(block).await? {
                self.gone_since = None;
                return Ok(true);
            }
        }
        Ok(self.gone_since.get_or_insert_with(Instant::now).elapsed() < UNKNOWN_PERIOD)
    }
}

fn deadline_ms(settlement: &Settlement) -> u64 {
    let deadlines = settlement
        .members
        .iter()
        .map(|one| one.payload().deadline.to_millis());
    deadlines.fold(u64::MAX, u64::min)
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
