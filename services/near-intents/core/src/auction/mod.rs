//! [`Auction`]: matches users with solvers and with each other.
//!
//! The auction is a deterministic state machine: its only inputs are the commands passed to
//! [`Auction::apply`] and their commit times. Group members that apply the same commands agree on
//! every match, winner and balance.
//!
//! There are two ways to trade:
//!
//! - **Ask first.** A user requests quotes ([`Command::Ask`]), signs the complement of one of them,
//!   and references that quote when publishing the intent. The two are matched immediately.
//! - **Sign first.** A user publishes a signed intent. Solvers have [`Config::window_ms`] to sign
//!   its exact complement, and compete on a bonus: a transfer to the user in the same message.
//!   Without a match, another window opens, until the intent's deadline.
//!
//! In both cases, complementary intents of two or three users are matched without a solver.
//!
//! A match debits the ledger immediately, but credits the recipients only when the settlement has
//! executed, so nobody can spend the proceeds of a trade that the chain may still reject.
//!
//! An auction follows the chain from its first [`Reading`], or from the start with
//! [`Auction::on_chain`]. Until then it keeps its own books: it learns of deposits through
//! [`Command::Observe`] and of outcomes through [`Command::Report`], a failed or abandoned message
//! keeps its nonce, and there are no batches, cancellations or reputations.

mod chain;
mod clearing;
mod config;
mod crowding;
mod index;
mod messages;
mod open;
mod publishing;
mod queries;
mod quoting;
mod routes;
mod settling;
mod state;
mod surplus;

use {
    crate::{
        fee::Fee,
        ledger::{Ledger, Rules},
        refusal::Refusal,
        types::{Deadline, Deltas, Hash},
        verified::Verified,
    },
    index::Index,
    state::{Decided, State, Window},
};

pub use {
    chain::{
        AccountFacts, AccountNeeds, ChainCommand, ChainConfig, ChainStatus, Conclusion, Needs,
        Parameters, Penalties, Reading, Reputation, Sent, Submission,
    },
    config::{Config, Limits, Signatures},
    messages::{Command, Event, Exact, News, Offer, Progress, Request, Settlement, Status, Terms},
    open::{Open, Subject},
    publishing::{CANCELLATIONS_PER_SETTLEMENT, MAX_BATCH, MAX_CANCELLATIONS},
};

pub(crate) use index::exchange;

/// The auction state machine, which holds requests, quotes, intents, settlements and the ledger.
#[derive(Clone, Debug)]
pub struct Auction {
    config: Config,
    chain_config: ChainConfig,
    state: State,
    /// Lookup tables derived from `state`.
    index: Index,
    events: Vec<Event>,
}

/// If no command is applied for longer than this, the auction assumes that the group had no
/// leader, and extends the open quote windows because solvers could not submit quotes.
const MAX_SILENCE_MS: u64 = 1000;
/// The maximum extension of a quote window after an outage.
const MAX_GRACE_MS: u64 = 5000;
/// How long a relayer's lease lasts unless it is renewed.
const LEASE_MS: u64 = 5000;
/// How often expired nonces are removed from the ledger.
const SWEEP_MS: u64 = 10_000;
/// How long quotes are kept beyond the validity that their request asked for.
const QUOTE_GRACE_MS: u64 = 30_000;

/// Returns the sum of the messages' balance changes after fees, or `None` on overflow.
fn imbalance(fee: Fee, messages: &[Verified]) -> Option<Deltas> {
    let mut sum = Deltas::default();
    for message in messages {
        for (token, delta) in fee.imbalance(message.payload())?.iter() {
            sum.add(token, delta)?;
        }
    }
    Some(sum)
}

impl Auction {
    /// Creates an auction with an empty ledger.
    pub fn new(config: Config) -> Self {
        let ledger = Ledger::new(
            config.contract.clone(),
            config.collector.clone(),
            config.fee,
            config.salt,
        );
        Self {
            state: State::new(ledger),
            index: Index::default(),
            events: Vec::new(),
            config,
            chain_config: ChainConfig::default(),
        }
    }

    /// Advances the clock to `time_ms`, applies `command` and returns the resulting events.
    ///
    /// A `time_ms` in the past leaves the clock unchanged.
    pub fn apply(&mut self, time_ms: u64, command: Command) -> Vec<Event> {
        self.pass_time(time_ms);
        match command {
            Command::Tick => {}
            Command::Ask(request) => self.ask(request),
            Command::Quote { subject, signed } => self.quote(subject, signed, &[]),
            Command::RoutedQuote {
                subject,
                signed,
                others,
            } => self.quote(subject, signed, &others),
            Command::Upgrade => {
                if self.state.chain.is_some() {
                    self.state.routes.get_or_insert_default();
                }
            }
            Command::Publish { signed, terms } => self.publish(vec![signed], terms),
            Command::PublishBatch { messages, terms } => self.publish(messages, terms),
            Command::Observe { .. } | Command::Report { .. } if self.state.chain.is_some() => {
                let why = Refusal::Unsupported("reports without a block height".into());
                self.refuse(Hash::default(), why);
            }
            Command::Chain(command) => self.apply_chain(command),
            Command::Observe { position, news } => self.observe(position, news),
            Command::Report {
                settlement,
                progress,
            } => self.report(settlement, progress),
            Command::Lease { relayer } => self.lease(relayer),
        }
        core::mem::take(&mut self.events)
    }

    fn pass_time(&mut self, time_ms: u64) {
        let silence_ms = time_ms.saturating_sub(self.state.now_ms);
        if silence_ms > MAX_SILENCE_MS && !self.chain_config.fixed_windows {
            self.prolong_windows(silence_ms.min(MAX_GRACE_MS));
        }
        self.state.now_ms += silence_ms;
        let now_ms = self.state.now_ms;
        while let Some(subject) = self.index.pop_window(now_ms) {
            if self.state.pending.contains_key(&subject) {
                self.clear(subject);
            } else {
                self.close(subject);
            }
        }
        while let Some(decided) = self.index.pop_decision(now_ms, usize::MAX) {
            self.state.decided.remove(&decided);
        }
        if now_ms - self.state.swept_ms >= SWEEP_MS {
            self.state.swept_ms = now_ms;
            self.state.ledger.forget_expired(now_ms);
            self.sweep_cache();
        }
    }

    /// Extends the open quote windows to make up for an outage, at most once per window.
    fn prolong_windows(&mut self, by_ms: u64) {
        let asked = self
            .state
            .requests
            .values_mut()
            .filter(|asked| !asked.closed);
        let windows = asked.map(|asked| &mut asked.window);
        let pending = self
            .state
            .pending
            .values_mut()
            .map(|pending| &mut pending.window);
        for window in windows.chain(pending) {
            window.prolong(by_ms);
        }
        self.index.set_windows(&self.state);
    }

    fn refuse(&mut self, subject: Hash, why: Refusal) {
        self.events.push(Event::Refused { subject, why });
    }

    /// Closes a request's quote window, or removes the request if it was already closed.
    fn close(&mut self, id: Hash) {
        let Some(asked) = self.state.requests.get_mut(&id) else {
            return;
        };
        if asked.closed {
            let asked = self.state.requests.remove(&id).expect("found above");
            self.index.remove_request(&asked);
            self.drop_quotes(asked.quotes);
        } else {
            // Keep the quotes while the user chooses one and signs.
            asked.closed = true;
            let keep_ms = asked.request.min_deadline_ms.min(self.config.memory_ms);
            let mut until_ms = self.state.now_ms.saturating_add(keep_ms);
            if self.state.chain.is_some() {
                until_ms = until_ms.max(asked.keeps_quotes_until_ms(&self.config));
            }
            asked.window = Window::new(until_ms);
            self.index.add_window(&asked.window, asked.sequence, id);
            self.events.push(Event::Closed(id));
        }
    }

    /// Runs messages against the ledger without changing it. Returns their imbalance.
    fn simulate(&self, messages: &[Verified]) -> Result<Deltas, Refusal> {
        self.check_locks(messages)?;
        // Stored logs must replay as they did.
        let (ledger, is_old) = (&self.state.ledger, self.state.chain.is_none());
        let rules = match (is_old, self.is_upgraded()) {
            (true, _) => Rules::FirstRelease,
            (false, false) => Rules::BeforeUpgrade,
            (false, true) => Rules::Current,
        };
        let outcome = ledger.simulate_as(rules, messages, self.state.now_ms)?;
        match messages
            .iter()
            .filter(|_| is_old)
            .find_map(Verified::unknown_to_first_release)
        {
            Some(kind) => Err(Refusal::Unsupported(kind.into())),
            None => Ok(outcome.unmatched),
        }
    }

    fn check_locks(&self, messages: &[Verified]) -> Result<(), Refusal> {
        let chain = self.state.chain.as_ref();
        let mut signers = messages.iter().map(|one| &one.payload().signer_id);
        match signers.find(|signer| chain.is_some_and(|chain| chain.is_locked(signer))) {
            Some(signer) => Err(Refusal::Locked(signer.clone())),
            None => Ok(()),
        }
    }

    fn check_signature(&self, signed: &Verified) -> Result<(), Refusal> {
        match self.config.signatures {
            Signatures::CheckedOnce => Ok(()),
            Signatures::CheckedByAll => signed.check_again(),
        }
    }

    /// Replaces [`Config::margin_ms`]. All replicas must do so between the same two commands.
    #[doc(hidden)]
    pub const fn set_margin_ms(&mut self, margin_ms: u64) {
        self.config.margin_ms = margin_ms;
    }

    /// Returns the auction's current time plus the time reserved for settling. Only messages
    /// with a later deadline can be matched.
    fn soonest_deadline(&self) -> Deadline {
        Deadline::from_millis(self.state.now_ms.saturating_add(self.config.margin_ms))
    }

    fn decide(&mut self, hash: Hash, status: Status) {
        if let Status::Refused(why) = &status {
            self.refuse(hash, why.clone());
        }
        let is_final = !matches!(&status, Status::Matched { progress, .. } if !progress.is_final());
        let forget_ms = is_final.then(|| self.state.now_ms.saturating_add(self.config.memory_ms));
        let decided = Decided { status, forget_ms };
        self.index.add_decision(&decided, hash);
        let before = self.state.decided.insert(hash, decided);
        self.index
            .forget_decision(before.filter(|before| before.forget_ms != forget_ms), hash);
        if let Some(oldest) = self.index.pop_decision(0, self.config.limits.decisions) {
            self.state.decided.remove(&oldest);
        }
    }
}
