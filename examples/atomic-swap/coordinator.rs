//! The coordinator's server: a two-phase commit that is driven by its log.
//!
//! A user's call only logs the swap and waits. One loop reads the oldest open swap from the log and
//! takes its next phase. It keeps nothing in memory, so a restart needs no code of its own.

use {
    crate::{
        party::{Failure, Party, retry},
        services::{
            CURRENCIES, Coordinator, Ledger, LedgerHandles, Outcome, Swap, SwapError, SwapId, Vote,
        },
    },
    mosaik::{
        Group, Strong, UniqueId,
        deployments::Deployment,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
        time::Duration,
    },
    tokio::time::timeout,
};

const MAX_NAME_BYTES: usize = 64;
const MAX_OPEN_SWAPS: usize = 64;

#[derive(Clone, Serialize, Deserialize)]
enum Phase {
    Voting,
    Decided(Outcome),
    /// Both ledgers have applied the outcome.
    Ended(Outcome),
}

#[derive(Clone, Serialize, Deserialize)]
struct Record {
    swap: Swap,
    phase: Phase,
}

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    /// Results in the record with the swap's id, or in none if too many swaps are open.
    Begin(Swap),
    Decide(SwapId, Outcome),
    End(SwapId),
}

#[derive(Clone, Serialize, Deserialize)]
enum Query {
    Swap(SwapId),
    OldestOpen,
}

#[derive(Default)]
struct Swaps {
    /// Grows with every swap, because a user may repeat an order at any later time.
    records: BTreeMap<SwapId, Record>,
    open: VecDeque<SwapId>,
}

impl StateMachine for Swaps {
    type Command = Command;
    type Query = Query;
    type QueryResult = Option<Record>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("example.coordinator.swaps")
    }

    fn apply(&mut self, command: Command, ctx: &dyn ApplyContext) {
        self.apply_with_result(command, ctx);
    }

    // A command may be logged twice. Phases only move forward, so the first decision stands.
    fn apply_with_result(
        &mut self,
        command: Command,
        _: &dyn ApplyContext,
    ) -> Option<Option<Record>> {
        match command {
            Command::Begin(swap) => {
                let (id, phase) = (swap.id.clone(), Phase::Voting);
                if !self.records.contains_key(&id) && self.open.len() < MAX_OPEN_SWAPS {
                    self.records.insert(id.clone(), Record { swap, phase });
                    self.open.push_back(id.clone());
                }
                return Some(self.query(Query::Swap(id)));
            }
            Command::Decide(id, outcome) => {
                let record = self.records.get_mut(&id)?;
                if let Phase::Voting = record.phase {
                    record.phase = Phase::Decided(outcome);
                }
            }
            Command::End(id) => {
                let record = self.records.get_mut(&id)?;
                if let Phase::Decided(outcome) = &record.phase {
                    record.phase = Phase::Ended(outcome.clone());
                    self.open.retain(|open| *open != id);
                }
            }
        }
        None
    }

    fn query(&self, query: Query) -> Option<Record> {
        let id = match &query {
            Query::Swap(id) => id,
            Query::OldestOpen => self.open.front()?,
        };
        self.records.get(id).cloned()
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

struct Service {
    party: Party,
    group: Group<Swaps>,
    ledgers: [LedgerHandles; 2],
    vote_timeout: Duration,
}

impl Service {
    /// Answers a user. The swap continues if the user goes away.
    async fn swap(self: Arc<Self>, swap: Swap) -> Result<Outcome, SwapError> {
        let accounts = swap.parts.iter().flat_map(|part| [&part.from, &part.to]);
        let is_valid = |name: &String| (1..=MAX_NAME_BYTES).contains(&name.len());
        if !accounts.chain([&swap.id]).all(is_valid) {
            return Err(SwapError::InvalidName);
        }
        self.party.step(&swap.id, "order received").await;
        let begun = self.group.execute_with_result(Command::Begin(swap.clone()));
        match begun.await.map(Option::flatten) {
            Ok(Some(record)) if record.swap == swap => {}
            Ok(Some(_)) => return Err(SwapError::IdInUse),
            Ok(None) => return Err(SwapError::TryAgain("too many swaps are open".into())),
            Err(error) => return Err(SwapError::TryAgain(error.to_string())),
        }
        let ended = self.wait_for(Query::Swap(swap.id.clone()), |record| match record.phase {
            Phase::Ended(outcome) => Some(outcome),
            Phase::Voting | Phase::Decided(_) => None,
        });
        let outcome = ended.await;
        self.party.step(&swap.id, "end logged").await;
        Ok(outcome)
    }

    /// Takes the oldest open swap through its next phase. After an error, it is safe to start over.
    async fn advance(&self) -> Result<(), Failure> {
        let Record { swap, phase } = self.wait_for(Query::OldestOpen, Some).await;
        let command = match phase {
            Phase::Voting => {
                self.party.step(&swap.id, "order logged").await;
                let outcome = self.collect_votes(&swap).await;
                Command::Decide(swap.id, outcome)
            }
            // The ledgers hear only an outcome that was read back from the log.
            Phase::Decided(outcome) | Phase::Ended(outcome) => {
                self.party.step(&swap.id, "decision logged").await;
                for (currency, ledger) in CURRENCIES.iter().zip(&self.ledgers) {
                    let request = (swap.id.clone(), outcome.clone());
                    ledger.release().call(request).await?;
                    let step = format!("{currency} released");
                    self.party.step(&swap.id, &step).await;
                }
                Command::End(swap.id)
            }
        };
        self.group.execute(command).await?;
        Ok(())
    }

    /// Unlike a ledger, the coordinator may give up: nothing commits before it has decided.
    async fn collect_votes(&self, swap: &Swap) -> Outcome {
        for ((currency, ledger), part) in CURRENCIES.iter().zip(&self.ledgers).zip(&swap.parts) {
            let prepare = ledger.prepare();
            let vote = retry("prepare", || prepare.call((swap.id.clone(), part.clone())));
            let Ok(vote) = timeout(self.vote_timeout, vote).await else {
                return Outcome::Aborted(format!("{currency}: no vote in time"));
            };
            let step = format!("{currency} voted");
            self.party.step(&swap.id, &step).await;
            if let Vote::No(reason) = vote {
                return Outcome::Aborted(format!("{currency}: {reason}"));
            }
        }
        Outcome::Committed
    }

    /// Repeats a query after each change of the log, until `accept` takes its record.
    async fn wait_for<T>(&self, query: Query, accept: impl Fn(Record) -> Option<T>) -> T {
        loop {
            let answer = retry("query", || self.group.query(query.clone(), Strong)).await;
            let next = answer.state_position().next();
            if let Some(found) = answer.into().and_then(&accept) {
                return found;
            }
            self.group.when().committed().reaches(next).await;
        }
    }
}

/// Serves the coordinator. It aborts a swap if a ledger does not vote within `vote_timeout`.
pub(crate) async fn serve(party: Party, vote_timeout: Duration) -> Result<(), Failure> {
    let (network, configs) = (&party.network, &party.configs);
    let server = Coordinator::serve(network, &configs.coordinator)?;
    let operators = &configs.coordinator.operators;
    let group = party.join(server.id("swaps"), operators, Swaps::default());
    let group = group.await;
    let bind = |config| retry("bind", move || Ledger::bind(network, config));
    let [euros, dollars] = &configs.ledgers;
    let ledgers = [bind(euros).await, bind(dollars).await];
    let service = Arc::new(Service {
        party,
        group,
        ledgers,
        vote_timeout,
    });

    let this = service.clone();
    let _handler = server
        .swap()
        .serve(move |swap, _| this.clone().swap(swap))?;
    let drive = async {
        loop {
            service.group.when().is_leader().await;
            retry("swap", || service.advance()).await;
        }
    };
    tokio::select! {
        () = service.group.ended() => Err("the coordinator's group has ended".into()),
        never = drive => never,
    }
}
