//! A ledger's server. It logs every change before it answers.
//!
//! A hold has no timeout. Once the ledger has voted yes, the other ledger may have committed, so
//! only the coordinator's decision can release the money.

use {
    crate::{
        party::{Failure, Party},
        services::{Ledger, LedgerConfig, Outcome, Statement, SwapId, Transfer, Vote},
    },
    mosaik::{
        Group, Strong, UniqueId,
        deployments::Deployment,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, sync::Arc},
};

#[derive(Clone, Serialize, Deserialize)]
enum Command {
    Prepare(SwapId, Transfer),
    Release(SwapId, Outcome),
}

#[derive(Clone, Serialize, Deserialize)]
enum Answer {
    Voted(Vote),
    Released(Result<(), String>),
    Statement(Statement),
}

struct Accounts {
    money: Statement,
    /// Grows with every swap. An id could be forgotten only when no message about it can arrive.
    released: BTreeMap<SwapId, Outcome>,
}

impl Accounts {
    fn open(config: &LedgerConfig) -> Result<Self, Failure> {
        let balances: BTreeMap<_, _> = config.opening_balances.iter().cloned().collect();
        // Transfers keep the total, so if it fits, no payment can overflow after a yes vote.
        let mut amounts = balances.values().copied();
        let total = amounts.try_fold(0, u64::checked_add);
        total.ok_or("the sum of the opening balances is too large")?;
        let holds = BTreeMap::new();
        Ok(Self {
            money: Statement { balances, holds },
            released: BTreeMap::new(),
        })
    }

    fn prepare(&mut self, id: SwapId, transfer: Transfer) -> Vote {
        let Statement { balances, holds } = &mut self.money;
        // A prepare can arrive after the abort. Nobody would release a hold that it made.
        if self.released.contains_key(&id) {
            return Vote::No("the swap has ended".into());
        }
        match holds.get(&id) {
            Some(held) if *held == transfer => return Vote::Yes,
            Some(_) => return Vote::No("another transfer has this id".into()),
            None => {}
        }
        if !balances.contains_key(&transfer.to) {
            return Vote::No(format!("{} has no account", transfer.to));
        }
        let Some(balance) = balances.get_mut(&transfer.from) else {
            return Vote::No(format!("{} has no account", transfer.from));
        };
        let Some(rest) = balance.checked_sub(transfer.amount) else {
            return Vote::No(format!("{} has insufficient funds", transfer.from));
        };
        *balance = rest;
        holds.insert(id, transfer);
        Vote::Yes
    }

    fn release(&mut self, id: SwapId, outcome: Outcome) -> Result<(), String> {
        match self.released.get(&id) {
            Some(earlier) if *earlier == outcome => return Ok(()),
            Some(earlier) => return Err(format!("the swap has ended as {earlier:?}")),
            None => {}
        }
        match (self.money.holds.remove(&id), &outcome) {
            (Some(held), Outcome::Committed) => self.credit(held.to, held.amount),
            (Some(held), Outcome::Aborted(_)) => self.credit(held.from, held.amount),
            (None, Outcome::Committed) => return Err("the swap was not prepared".into()),
            (None, Outcome::Aborted(_)) => {}
        }
        self.released.insert(id, outcome);
        Ok(())
    }

    fn credit(&mut self, account: String, amount: u64) {
        let balance = self.money.balances.entry(account).or_default();
        *balance = balance.checked_add(amount).expect("the total fits");
    }
}

impl StateMachine for Accounts {
    type Command = Command;
    type Query = ();
    type QueryResult = Answer;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("example.ledger.accounts")
    }

    fn apply(&mut self, command: Command, ctx: &dyn ApplyContext) {
        self.apply_with_result(command, ctx);
    }

    fn apply_with_result(&mut self, command: Command, _: &dyn ApplyContext) -> Option<Answer> {
        Some(match command {
            Command::Prepare(id, transfer) => Answer::Voted(self.prepare(id, transfer)),
            Command::Release(id, outcome) => Answer::Released(self.release(id, outcome)),
        })
    }

    fn query(&self, (): ()) -> Answer {
        Answer::Statement(self.money.clone())
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

struct Service {
    party: Party,
    group: Group<Accounts>,
}

impl Service {
    async fn prepare(self: Arc<Self>, id: SwapId, transfer: Transfer) -> Result<Vote, String> {
        self.party.step(&id, "prepare received").await;
        let command = Command::Prepare(id.clone(), transfer);
        let answer = self.group.execute_with_result(command).await;
        let Some(Answer::Voted(vote)) = answer.map_err(|error| error.to_string())? else {
            unreachable!("a prepare results in a vote");
        };
        self.party.step(&id, "prepare logged").await;
        Ok(vote)
    }

    async fn release(self: Arc<Self>, id: SwapId, outcome: Outcome) -> Result<(), String> {
        self.party.step(&id, "release received").await;
        let command = Command::Release(id.clone(), outcome);
        let answer = self.group.execute_with_result(command).await;
        let Some(Answer::Released(result)) = answer.map_err(|error| error.to_string())? else {
            unreachable!("a release results in `Released`");
        };
        self.party.step(&id, "release logged").await;
        result
    }

    async fn statement(self: Arc<Self>) -> Result<Statement, String> {
        let answer = self.group.query((), Strong).await;
        let Answer::Statement(statement) = answer.map_err(|error| error.to_string())?.into() else {
            unreachable!("a query results in a statement");
        };
        Ok(statement)
    }
}

/// Serves the ledger at this position of the currencies.
pub(crate) async fn serve(party: Party, position: usize) -> Result<(), Failure> {
    let config = &party.configs.ledgers[position];
    let server = Ledger::serve(&party.network, config)?;
    let accounts = Accounts::open(config)?;
    let group = party.join(server.id("accounts"), &config.operators, accounts);
    let group = group.await;
    let service = Arc::new(Service { party, group });

    let this = service.clone();
    let prepare = move |(id, transfer), _| this.clone().prepare(id, transfer);
    let this = service.clone();
    let release = move |(id, outcome), _| this.clone().release(id, outcome);
    let this = service.clone();
    let statement = move |(), _| this.clone().statement();
    let _handlers = (
        server.prepare().serve(prepare)?,
        server.release().serve(release)?,
        server.statement().serve(statement)?,
    );
    service.group.ended().await;
    Err("the ledger's group has ended".into())
}
