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
mod routes;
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
    state::{Asked, Decided, Quote, State, Window},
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
            #[cfg(feature = "chain")]
            Command::RoutedQuote {
                subject,
                signed,
                others,
            } => self.quote(subject, signed, &others),
            #[cfg(feature = "chain")]
            Command::Upgrade => {
                if self.state.chain.is_some() {
                    self.state.routes.get_or_insert_default();
                }
            }
            Command::Publish { signed, terms } => self.publish(vec![signed], terms),
            #[cfg(feature = "chain")]
            Command::PublishBatch { messages, terms } => self.publish(messages, terms),
            Command::Observe { .. } | Command::Report { .. } if self.state.chain.is_some() => {
                let why = Refusal::Unsupported("reports without a block height".into());
                self.refuse(Hash::default(), why);
            }
            #[cfg(feature = "chain")]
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
        if silence_ms > MAX_SILENCE_MS {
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

    fn ask(&mut self, request: Request) {
        let id = request.id();
        if self.state.requests.contains_key(&id) {
            return;
        }
        if let Err(why) = self.check_request(&request) {
            return self.refuse(id, why);
        }
        let now_ms = self.state.now_ms;
        let wait_ms = request.wait_ms.min(self.config.window_ms);
        let asked = Asked {
            window: Window::new(now_ms.saturating_add(wait_ms)),
            sequence: self.state.next_sequence(),
            opened_ms: now_ms,
            closed: false,
            quotes: Vec::new(),
            request,
        };
        self.index.add_request(&asked);
        self.state.requests.insert(id, asked);
        self.events.push(Event::Asked(id));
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

    fn quote(&mut self, subject: Hash, signed: Verified, others: &[Hash]) {
        let hash = signed.hash();
        if self
            .quotes_for(&subject)
            .is_some_and(|quotes| quotes.contains(&hash))
        {
            return;
        }
        match self.check_route(&subject, &signed, others) {
            Ok((imbalance, route)) => {
                if let Some(routes) = self.state.routes.as_mut().filter(|_| route.len() > 1) {
                    routes.insert(hash, route);
                }
                let sequence = self.state.next_sequence();
                if let Some(chain) = &mut self.state.chain {
                    let solver = &signed.payload().signer_id;
                    chain.solver(solver, self.state.now_ms).quotes += 1;
                }
                let quote = self.state.quotes.entry(hash).or_insert_with(|| {
                    self.index.add_quote(&signed);
                    Quote {
                        signed,
                        imbalance,
                        sequence,
                        uses: 0,
                    }
                });
                quote.uses += 1;
                if let Some(asked) = self.state.requests.get_mut(&subject) {
                    asked.quotes.push(hash);
                } else if let Some(pending) = self.state.pending.get_mut(&subject) {
                    pending.quotes.push(hash);
                }
                self.events.push(Event::Quoted {
                    subject,
                    quote: hash,
                });
                let max = self.config.limits.quotes_per_subject;
                if self
                    .quotes_for(&subject)
                    .is_some_and(|quotes| quotes.len() > max)
                {
                    self.keep_best_quotes(subject);
                }
            }
            Err(why) => self.refuse(hash, why),
        }
    }

    fn quotes_for(&self, subject: &Hash) -> Option<&Vec<Hash>> {
        let asked = self.state.requests.get(subject).map(|asked| &asked.quotes);
        asked.or_else(|| {
            self.state
                .pending
                .get(subject)
                .map(|pending| &pending.quotes)
        })
    }

    fn drop_quotes(&mut self, quotes: Vec<Hash>) {
        for hash in quotes {
            let quote = self
                .state
                .quotes
                .get_mut(&hash)
                .expect("quotes live as long as their uses");
            quote.uses -= 1;
            if quote.uses == 0 {
                let quote = self.state.quotes.remove(&hash).expect("found above");
                self.index.remove_quote(&quote.signed);
                if let Some(routes) = &mut self.state.routes {
                    routes.remove(&hash);
                }
            }
        }
    }

    /// Checks whether the auction would accept `request` now.
    pub fn check_request(&self, request: &Request) -> Result<(), Refusal> {
        let limits = &self.config.limits;
        let valid = request.asset_in != request.asset_out
            && !matches!(request.amount, Exact::In(0) | Exact::Out(0));
        if !valid {
            return Err(Refusal::InvalidIntent);
        }
        // Older members cannot decode such tokens, and may be in a group that follows no chain.
        if self.state.chain.is_none() && (request.asset_in.is_imt() || request.asset_out.is_imt()) {
            return Err(Refusal::Unsupported("imt".into()));
        }
        if self.state.requests.len() >= limits.requests {
            return Err(Refusal::Busy);
        }
        if self.index.requests_of(&request.requester) >= limits.requests_per_requester {
            return Err(Refusal::TooMany);
        }
        Ok(())
    }

    /// Checks whether the auction would accept the quote now. Returns the quote's net balance
    /// changes after fees, which a counterparty must offset.
    pub fn check_quote(&self, subject: &Hash, signed: &Verified) -> Result<Deltas, Refusal> {
        self.check_routed_quote(subject, signed, &[])
    }

    /// Like [`Self::check_quote`], for a quote that executes together with the stored quotes
    /// `others`. The result includes their balance changes.
    pub fn check_routed_quote(
        &self,
        subject: &Hash,
        signed: &Verified,
        others: &[Hash],
    ) -> Result<Deltas, Refusal> {
        let checked = self.check_route(subject, signed, others);
        checked.map(|(imbalance, _)| imbalance)
    }

    fn check_route(
        &self,
        subject: &Hash,
        signed: &Verified,
        others: &[Hash],
    ) -> Result<(Deltas, Vec<Verified>), Refusal> {
        let (limits, payload) = (&self.config.limits, signed.payload());
        let route = self.plan_route(signed, others)?;
        let payloads = || route.iter().map(Verified::payload);
        let imbalance = imbalance(self.state.ledger.fee(), &route).ok_or(Refusal::Balance)?;
        if !route.chunks(1).all(|one| self.is_plain(one)) {
            let why = "a quote that is not a short list of trades and plain transfers";
            return Err(Refusal::Unsupported(why.into()));
        }
        if let Some(until) = payloads().find_map(|one| self.suspension(&one.signer_id)) {
            return Err(Refusal::Suspended(until));
        }
        if let Some(asked) = self.state.requests.get(subject) {
            if asked.closed {
                return Err(Refusal::WindowClosed);
            }
            let valid_until = asked
                .opened_ms
                .saturating_add(asked.request.min_deadline_ms);
            if payloads().any(|one| one.deadline < Deadline::from_millis(valid_until)) {
                return Err(Refusal::Expired);
            }
            self.offer(&asked.request, &imbalance)
                .ok_or(Refusal::DoesNotMatch)?;
        } else if let Some(pending) = self.state.pending.get(subject) {
            if self.expires_soon(&route) {
                return Err(Refusal::Expired);
            }
            let surplus = self.surplus([&pending.imbalance, &imbalance]);
            let surplus = surplus.ok_or(Refusal::DoesNotMatch)?;
            clearing::gain(pending.signed.payload(), &pending.terms, &route, &surplus)
                .ok_or(Refusal::Excluded)?;
        } else {
            return Err(Refusal::NotOpen);
        }
        if !self.state.quotes.contains_key(&signed.hash()) {
            if self.state.quotes.len() >= limits.quotes {
                return Err(Refusal::Busy);
            }
            if self.index.quotes_of(&payload.signer_id) >= limits.quotes_per_solver {
                return Err(Refusal::TooMany);
            }
        }
        self.check_signature(signed)?;
        self.simulate(&route)?;
        Ok((imbalance, route))
    }

    /// Runs messages against the ledger without changing it. Returns their imbalance.
    fn simulate(&self, messages: &[Verified]) -> Result<Deltas, Refusal> {
        self.check_locks(messages)?;
        // Stored logs must replay as they did, and older members may still be in the group.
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

    fn observe(&mut self, position: u64, news: News) {
        if position <= self.state.position {
            return;
        }
        self.state.position = position;
        let ledger = &mut self.state.ledger;
        let done = match news {
            News::Deposit {
                account,
                token,
                amount,
            } => ledger.deposit(&account, &token, amount),
            News::KeyAdded { account, key } => ledger.add_key(&account, key),
            News::SaltChanged(salt) => {
                ledger.change_salt(salt);
                Ok(())
            }
            News::SaltRevoked(salt) => {
                ledger.revoke_salt(salt);
                Ok(())
            }
        };
        if let Err(why) = done {
            self.refuse(Hash::default(), why);
        }
    }

    fn report(&mut self, id: Hash, progress: Progress) {
        let Some(index) = self.index.settlement(&id) else {
            return self.refuse(id, Refusal::NotOpen);
        };
        let settlement = self
            .state
            .settlements
            .get_mut(&index)
            .expect("indexed settlements exist");
        let progress = progress.bounded();
        if settlement.progress.is_final() || progress == Progress::Matched {
            return;
        }
        if let Some(held) = settlement.held.take_if(|_| progress.is_final()) {
            match &progress {
                Progress::Failed(_) => self.state.ledger.cancel(held),
                _ => self.state.ledger.release(held),
            }
        }
        self.advance(index, &progress);
    }

    /// Sets the progress of a settlement and of its members.
    fn advance(&mut self, index: u64, progress: &Progress) {
        let settlement = self.state.settlements.get_mut(&index).expect("it is open");
        settlement.progress = progress.clone();
        let id = settlement.id;
        let members: Vec<_> = settlement.members.iter().map(Verified::hash).collect();
        if progress.is_final()
            && let Some(oldest) = self.index.finish(index, self.config.limits.settlements)
        {
            let oldest = self.state.settlements.remove(&oldest);
            let oldest = oldest.expect("indexed settlements exist");
            self.index.forget_settlement(&oldest.id);
        }
        self.events.push(Event::Progressed(index));
        for member in members {
            let status = Status::Matched {
                settlement: id,
                progress: progress.clone(),
            };
            self.decide(member, status);
        }
    }

    fn lease(&mut self, relayer: Hash) {
        let now_ms = self.state.now_ms;
        let free = self
            .state
            .lease
            .is_none_or(|(holder, until)| holder == relayer || until <= now_ms);
        if free {
            self.state.lease = Some((relayer, now_ms.saturating_add(LEASE_MS)));
        }
    }

    /// Returns whether the auction has applied `Command::Upgrade`.
    ///
    /// The upgrade allows routed quotes and the messages that [need it](Verified::needs_upgrade).
    /// Until then, commands and snapshots mean what they do to members that lack these features.
    pub fn is_upgraded(&self) -> bool {
        self.state.routes.is_some()
    }

    /// Returns the auction's clock: the latest commit time among the applied commands, in
    /// milliseconds since the Unix epoch.
    pub fn now_ms(&self) -> u64 {
        self.state.now_ms
    }

    /// Returns the configured length of a quote window.
    pub fn window_ms(&self) -> u64 {
        self.config.window_ms
    }

    /// Returns the time by which the next command, such as [`Command::Tick`], must be applied, or
    /// `None` if no window is open.
    ///
    /// The time is at most half a second after the last command, because a long gap between
    /// commands counts as an outage and extends all windows.
    pub fn next_tick_ms(&self) -> Option<u64> {
        let soon = self.state.now_ms.saturating_add(MAX_SILENCE_MS / 2);
        self.index.next_window().map(|closes| closes.min(soon))
    }

    /// Returns whether `hash` identifies a pending intent, a stored quote, or a message that
    /// was recently matched or refused.
    pub fn knows(&self, hash: &Hash) -> bool {
        self.state.quotes.contains_key(hash) || self.status(hash) != Status::Unknown
    }

    /// Returns the status of an intent or of a matched quote.
    pub fn status(&self, hash: &Hash) -> Status {
        if self.state.pending.contains_key(hash) {
            return Status::Pending;
        }
        match self.state.decided.get(hash) {
            Some(decided) => decided.status.clone(),
            None if self.index.is_in_batch(hash) => Status::Pending,
            None => Status::Unknown,
        }
    }

    /// Returns the pending intent with this hash.
    pub fn intent(&self, hash: &Hash) -> Option<&Verified> {
        self.state.pending.get(hash).map(|pending| &pending.signed)
    }

    /// Returns what counterparties must offset to match the pending intent with this hash.
    pub fn imbalance(&self, hash: &Hash) -> Option<&Deltas> {
        self.state.pending.get(hash).map(|one| &one.imbalance)
    }

    /// Returns the pending intents in order of arrival.
    pub fn pending(&self) -> Vec<Verified> {
        let mut pending: Vec<_> = self.state.pending.values().collect();
        pending.sort_unstable_by_key(|pending| pending.sequence);
        pending
            .into_iter()
            .map(|pending| pending.signed.clone())
            .collect()
    }

    /// Returns the request with this id, and whether it still accepts quotes.
    pub fn request(&self, id: &Hash) -> Option<(&Request, bool)> {
        let asked = self.state.requests.get(id);
        asked.map(|asked| (&asked.request, !asked.closed))
    }

    /// Returns the quotes received for a request so far, best first.
    pub fn offers(&self, request: &Hash) -> Vec<Offer> {
        let asked = self.state.requests.get(request);
        asked
            .map(|asked| self.ranked_offers(asked))
            .unwrap_or_default()
    }

    /// Returns up to `max` settlements in order, starting at index `from`.
    ///
    /// Only the last [`Limits::settlements`] final settlements are retained.
    pub fn settlements(&self, from: u64, max: usize) -> impl Iterator<Item = &Settlement> {
        self.state
            .settlements
            .range(from..)
            .map(|(_, settlement)| settlement)
            .take(max)
    }

    /// Returns up to `max` of the latest settlements, newest first.
    pub fn latest(&self, max: usize) -> impl Iterator<Item = &Settlement> {
        self.state.settlements.values().rev().take(max)
    }

    /// Returns the settlement with this id.
    pub fn settlement(&self, id: &Hash) -> Option<&Settlement> {
        self.state.settlements.get(&self.index.settlement(id)?)
    }

    /// Returns the relayer that holds the lease to submit settlements, and when the lease expires.
    pub fn relayer(&self) -> Option<(Hash, u64)> {
        self.state
            .lease
            .filter(|(_, until_ms)| *until_ms > self.state.now_ms)
    }

    /// Returns the relayer that held the lease last, even if the lease has expired.
    pub fn last_relayer(&self) -> Option<Hash> {
        self.state.lease.map(|(relayer, _)| relayer)
    }

    /// Returns the sequence number of the last on-chain event recorded by [`Command::Observe`].
    pub fn position(&self) -> u64 {
        self.state.position
    }

    /// Returns the ledger of balances, keys and nonces.
    pub fn ledger(&self) -> &Ledger {
        &self.state.ledger
    }

    /// Returns whether all balances plus the funds held for settlements equal deposits minus
    /// withdrawals.
    pub fn adds_up(&self) -> bool {
        self.state.adds_up()
    }
}
