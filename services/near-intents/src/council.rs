//! [`Council`]: typed queries and commands for the auction's group.

#[cfg(feature = "byzantine")]
use crate::byzantine;
use {
    crate::{
        Failure,
        machine::{Announced, Assessment, Machine, Overview, Proposal, Question, Reply},
        market::Market,
        waiters::Waiters,
    },
    mosaik::{
        Consistency, Group, PeerId, Strong, Weak,
        discovery::Discovery,
        groups::{CommandError, Standing},
    },
    near_intents_core::{
        AccountId, Hash, Ledger, Refusal, Salt, Verified,
        auction::{
            Command, Needs, Offer, Open, Parameters, Reputation, Request, Settlement, Status,
            Submission,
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
    pub(crate) backend: Backend,
    pub(crate) market: Arc<Market>,
    pub(crate) discovery: Discovery,
    /// Woken when a reading is answered, a request gets a quote or closes, or a message's status changes.
    pub(crate) waiters: Waiters,
}

#[derive(Clone)]
pub(crate) enum Backend {
    Raft(Group<Machine>),
    #[cfg(feature = "byzantine")]
    Byzantine(Arc<byzantine::Member>),
}

/// The group, as the status page shows it.
pub(crate) struct Members {
    pub(crate) leader: Option<PeerId>,
    /// Commands, or the blocks of a Byzantine group.
    pub(crate) committed: u64,
    pub(crate) can_lose: Option<usize>,
    pub(crate) standings: Vec<(PeerId, Standing)>,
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
        fn concerned(cancellations: Vec<Verified>) -> Vec<Hash> =
            Weak Question::Concerned(cancellations) => Reply::Hashes(hashes) => hashes;
        fn has_subject(id: Hash) -> bool = Weak Question::HasSubject(id) => Reply::Is(has) => has;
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
        fn must_wait(id: Hash) -> bool = Weak Question::MustWait(id) => Reply::Is(must) => must;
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

    pub(crate) fn is_byzantine(&self) -> bool {
        self.market.charter.is_some()
    }

    #[cfg_attr(not(feature = "byzantine"), expect(clippy::unnecessary_wraps))]
    pub(crate) fn raft(&self) -> Result<&Group<Machine>, Failure> {
        match &self.backend {
            Backend::Raft(group) => Ok(group),
            #[cfg(feature = "byzantine")]
            Backend::Byzantine(_) => {
                Err("this role does not exist in a market with a `charter`".into())
            }
        }
    }

    pub(crate) async fn online(&self) -> Result<(), Failure> {
        match &self.backend {
            Backend::Raft(group) => group.when().online().await,
            #[cfg(feature = "byzantine")]
            Backend::Byzantine(member) => member.group.reached(0).await?,
        }
        Ok(())
    }

    /// Waits until the replica has stopped for good.
    pub(crate) async fn ended(&self) -> Failure {
        let stopped = "the auction's group stopped on this node";
        match &self.backend {
            Backend::Raft(group) => {
                group.ended().await;
                stopped.into()
            }
            #[cfg(feature = "byzantine")]
            Backend::Byzantine(member) => {
                format!("{stopped}: {}", member.group.halted().await).into()
            }
        }
    }

    pub(crate) fn members(&self) -> Members {
        match &self.backend {
            Backend::Raft(group) => {
                let status = group.status();
                Members {
                    leader: status.leader,
                    committed: status.committed.into(),
                    can_lose: status.can_lose.map(|it| it as usize),
                    standings: status
                        .members
                        .iter()
                        .map(|it| (it.peer, it.standing))
                        .collect(),
                }
            }
            #[cfg(feature = "byzantine")]
            Backend::Byzantine(member) => member.members(),
        }
    }

    /// Returns the request as this node has to submit it.
    pub(crate) fn own_request(&self, request: Request) -> Request {
        match &self.backend {
            Backend::Raft(_) => request,
            #[cfg(feature = "byzantine")]
            Backend::Byzantine(member) => member.own_request(request),
        }
    }

    /// Returns the id under which the reading is answered that this node wants under `id`.
    pub(crate) fn answer_id(&self, id: Hash) -> Hash {
        match &self.backend {
            Backend::Raft(_) => id,
            #[cfg(feature = "byzantine")]
            Backend::Byzantine(member) => byzantine::answer_id(&member.own, id),
        }
    }

    /// Returns how far ahead a deadline must be for its message to be matched.
    pub(crate) fn margin_ms(&self) -> u64 {
        #[cfg(feature = "byzantine")]
        // A replica that is not current refuses the call that asks this.
        if let Backend::Byzantine(member) = &self.backend
            && let Ok(margin_ms) = member.group.read(byzantine::Guarded::margin_ms)
        {
            return margin_ms;
        }
        self.market.rules.margin_ms
    }

    /// Returns whether this relayer may record a transaction for the settlement now.
    pub(crate) fn may_record(&self, settlement: &Settlement) -> bool {
        match (&self.backend, settlement) {
            (Backend::Raft(_), _) => true,
            #[cfg(feature = "byzantine")]
            (Backend::Byzantine(member), settlement) => member.has_turn(settlement),
        }
    }

    /// Waits until this replica has everything that was committed before the call.
    pub(crate) async fn catch_up(&self) -> Result<(), Failure> {
        let caught_up = async {
            match &self.backend {
                Backend::Raft(group) => {
                    let answer = group.query(Question::NextTick, Strong).await;
                    let position = answer.map_err(|why| why.to_string())?.at_position;
                    group.when().committed().reaches(position).await;
                    Ok(())
                }
                #[cfg(feature = "byzantine")]
                Backend::Byzantine(member) => member.catch_up().await,
            }
        };
        let timed = tokio::time::timeout(CATCH_UP_TIMEOUT, caught_up).await;
        timed.map_err(|_| "the auctioneers have no leader, or this one lags behind")?
    }

    /// Fails unless discovery knows a relayer of this market. Any node can claim the tags, so this only serves to warn.
    pub(crate) fn require_relayer(&self) -> Result<(), Failure> {
        let (catalog, tag) = (self.discovery.catalog(), self.market.tag());
        let mut relayers = catalog.iter().filter(|peer| peer.has_tag("relayer"));
        if self.is_byzantine() || relayers.any(|peer| peer.has_tag(tag)) {
            return Ok(());
        }
        Err("no relayer is running, so matched intents wait".into())
    }

    async fn ask(&self, question: Question, how: Consistency) -> Result<Reply, Failure> {
        match &self.backend {
            Backend::Raft(group) => match group.query(question, how).await {
                Ok(answer) => Ok(answer.into()),
                Err(why) => Err(why.to_string().into()),
            },
            #[cfg(feature = "byzantine")]
            Backend::Byzantine(member) => {
                if how == Strong {
                    member.catch_up().await?;
                }
                Ok(member.group.read(|machine| machine.answer(question))?)
            }
        }
    }

    /// Commits a client's proposal. Only a Byzantine group returns the auction's verdict.
    pub(crate) async fn propose(
        &self,
        proposal: Proposal,
        timeout: Duration,
    ) -> Result<Result<(), Refusal>, Failure> {
        match &self.backend {
            Backend::Raft(_) => self.execute(proposal.into(), timeout).await.map(Ok),
            #[cfg(feature = "byzantine")]
            Backend::Byzantine(member) => member.propose(proposal, timeout).await,
        }
    }

    /// Executes a command, retrying transient errors such as a missing leader until `timeout` passes.
    ///
    /// Auction commands are safe to retry even if the outcome of an earlier attempt is unknown.
    pub(crate) async fn execute(&self, command: Command, timeout: Duration) -> Result<(), Failure> {
        #[cfg(feature = "byzantine")]
        if let Backend::Byzantine(member) = &self.backend {
            return member.execute(command, timeout).await;
        }
        let (group, begun) = (self.raft()?, Instant::now());
        loop {
            let Err(why) = group.execute(command.clone()).await else {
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
