//! [`Council`]: typed queries and commands for the auction's group.

use {
    crate::{
        Failure,
        machine::{Announced, Assessment, Machine, Overview, Proposal, Question, Reply},
        market::Market,
        node::FOLLOWS_CHAIN,
        waiters::Waiters,
    },
    mosaik::{Consistency, Group, Strong, Weak, discovery::Discovery, groups::CommandError},
    near_intents_core::{
        AccountId, Hash, Ledger, Salt, Verified,
        auction::{
            Command, Needs, Offer, Open, Parameters, Reputation, Settlement, Status, Submission,
        },
    },
    std::{
        sync::Arc,
        time::{Duration, Instant},
    },
};

const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_DELAY: Duration = Duration::from_millis(20);
/// The most settlements that one query returns.
const PAGE_SIZE: usize = 100;

/// A member's access to the auction. Queries read the local replica, unless they say otherwise.
#[derive(Clone)]
pub(crate) struct Council {
    pub(crate) group: Group<Machine>,
    pub(crate) market: Arc<Market>,
    pub(crate) discovery: Discovery,
    /// Woken when a reading is answered, a request gets a quote or closes, or a message's status changes.
    pub(crate) waiters: Waiters,
}

/// Defines a method that asks one question and unwraps its reply.
macro_rules! queries {
    ($(
        $(#[$doc:meta])*
        fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty =
            $how:ident $question:expr => $reply:pat => $value:expr;
    )+) => {$(
        $(#[$doc])*
        pub(crate) async fn $name(&self, $($argument: $type),*) -> Result<$result, Failure> {
            match self.ask($question, $how).await? {
                $reply => Ok($value),
                _ => Err("unexpected reply to a query".into()),
            }
        }
    )+};
}

impl Council {
    queries! {
        /// Returns an intent's status, and the intent itself while it is pending.
        fn status(hash: Hash) -> (Status, Option<Announced>) =
            Weak Question::Status(hash) => Reply::Status(status, intent) => (status, intent);
        /// Returns an intent's status as the leader knows it.
        fn latest_status(hash: Hash) -> Status =
            Strong Question::Status(hash) => Reply::Status(status, _) => status;
        fn knows(hash: Hash) -> bool = Weak Question::Knows(hash) => Reply::Is(knows) => knows;
        fn has_accepted(messages: Vec<Verified>) -> bool =
            Weak Question::HasAccepted(messages) => Reply::Is(accepted) => accepted;
        fn next_tick_ms() -> Option<u64> = Weak Question::NextTick => Reply::NextTick(at) => at;
        fn latest_next_tick_ms() -> Option<u64> =
            Strong Question::NextTick => Reply::NextTick(at) => at;
        /// Returns a page of settlements, from an index on.
        fn settlements(from: u64) -> Vec<Settlement> =
            Weak Question::Settlements(from, PAGE_SIZE) => Reply::Settlements(page) => page;
        fn latest(max: usize) -> Vec<Settlement> =
            Weak Question::Latest(max) => Reply::Settlements(latest) => latest;
        fn settlement(id: Hash) -> Option<Settlement> =
            Weak Question::Settlement(id) => Reply::Settlement(found) => found.map(|it| it.0);
        /// Returns a settlement and its transactions, unless it is final.
        fn submission(id: Hash) -> Option<(Settlement, Submission)> =
            Weak Question::Settlement(id) => Reply::Settlement(found) =>
                found.and_then(|it| Some((it.0, it.1?)));
        fn open(max: usize) -> Vec<Open> = Weak Question::Open(max) => Reply::Open(open) => open;
        /// Returns a request's offers, and whether it still accepts quotes.
        fn offers(id: Hash) -> (Vec<Offer>, bool) =
            Weak Question::Offers(id) => Reply::Offers(offers, is_open) => (offers, is_open);
        fn assess(proposal: Proposal) -> Assessment =
            Weak Question::Assess(proposal) => Reply::Assessment(assessment) => assessment;
        fn salt() -> Option<Salt> = Weak Question::Salt => Reply::Salt(salt) => salt;
        fn is_upgraded() -> bool = Weak Question::IsUpgraded => Reply::Is(upgraded) => upgraded;
        fn needs(proposal: Proposal) -> Needs =
            Weak Question::Needs(proposal) => Reply::Needs(needs) => needs;
        fn stale(max: usize) -> Needs = Weak Question::Stale(max) => Reply::Needs(needs) => needs;
        /// Asks the leader, because another relayer may have recorded a transaction just now.
        fn with_witnesses(needs: Needs) -> Needs =
            Strong Question::Witnesses(needs) => Reply::Needs(needs) => needs;
        fn agrees(parameters: Option<Parameters>) -> bool =
            Weak Question::Agrees(parameters) => Reply::Is(agrees) => agrees;
        /// Lists at most `max` unsettled settlements.
        fn overview(max: usize) -> Overview =
            Weak Question::Overview(max) => Reply::Overview(overview) => overview;
        fn solvers(max: usize) -> Vec<(AccountId, Reputation)> =
            Weak Question::Solvers(max) => Reply::Solvers(solvers) => solvers;
        fn settled_ledger() -> Ledger = Weak Question::Ledger => Reply::Ledger(ledger) => *ledger;
        fn adds_up() -> bool = Weak Question::AddsUp => Reply::Is(adds_up) => adds_up;
    }

    /// Waits until this replica has everything that was committed before the call.
    pub(crate) async fn catch_up(&self) -> Result<(), Failure> {
        let caught_up = async {
            let answer = self.group.query(Question::NextTick, Strong).await;
            let position = answer.map_err(|why| why.to_string())?.at_position;
            self.group.when().committed().reaches(position).await;
            Ok(())
        };
        let timed = tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await;
        timed.map_err(|_| "the auctioneers have no leader, or this one lags behind")?
    }

    /// Fails unless discovery knows a relayer of this market. Any node can claim the tags, so this only serves to warn.
    pub(crate) fn require_relayer(&self) -> Result<(), Failure> {
        let (catalog, tag) = (self.discovery.catalog(), self.market.tag());
        let mut relayers = catalog.iter().filter(|peer| peer.has_tag("relayer"));
        if relayers.any(|peer| peer.has_tag(tag) || !peer.has_tag(FOLLOWS_CHAIN)) {
            return Ok(());
        }
        Err("no relayer is running, so matched intents wait".into())
    }

    async fn ask(&self, question: Question, how: Consistency) -> Result<Reply, Failure> {
        let answer = self.group.query(question, how).await;
        answer
            .map(mosaik::groups::QueryResultAt::into)
            .map_err(|why| why.to_string().into())
    }

    /// Executes a command, retrying transient errors such as a missing leader until `timeout` passes.
    ///
    /// Auction commands are safe to retry even if the outcome of an earlier attempt is unknown.
    pub(crate) async fn execute(&self, command: Command, timeout: Duration) -> Result<(), Failure> {
        let begun = Instant::now();
        loop {
            let Err(why) = self.group.execute(command.clone()).await else {
                return Ok(());
            };
            let is_transient = matches!(
                why,
                CommandError::Offline(_)
                    | CommandError::Unknown { .. }
                    | CommandError::Overloaded(_)
            );
            if !is_transient || begun.elapsed() > timeout {
                return Err(why.to_string().into());
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Executes a command, however long the group is without a leader.
    pub(crate) async fn persist(&self, command: Command) -> Result<(), Failure> {
        self.execute(command, Duration::MAX).await
    }
}
