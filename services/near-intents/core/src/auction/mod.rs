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
//! A match debits the ledger immediately, but credits the recipients only when the settlement is
//! reported as executed, so nobody can spend the proceeds of a trade that the chain may still
//! reject. Matching or abandoning a message consumes its nonce, so it never becomes pending again.

mod clearing;
mod config;
mod index;
mod messages;
mod open;
mod state;

use {
    crate::{
        ledger::Ledger,
        refusal::Refusal,
        types::{Deadline, Hash},
        verified::Verified,
    },
    index::Index,
    state::{Asked, Decided, Pending, Quote, State, Window},
};

pub use {
    config::{Config, Limits, Signatures},
    messages::{Command, Event, Exact, News, Offer, Progress, Request, Settlement, Status, Terms},
    open::{Open, Subject},
};

/// The auction state machine, which holds requests, quotes, intents, settlements and the ledger.
#[derive(Clone, Debug)]
pub struct Auction {
    config: Config,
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
            Command::Quote { subject, signed } => self.quote(subject, signed),
            Command::Publish { signed, terms } => self.publish(signed, terms),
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
            asked.window = Window::new(self.state.now_ms.saturating_add(keep_ms));
            self.index.add_window(&asked.window, asked.sequence, id);
            self.events.push(Event::Closed(id));
        }
    }

    fn quote(&mut self, subject: Hash, signed: Verified) {
        let hash = signed.hash();
        if self
            .quotes_for(&subject)
            .is_some_and(|quotes| quotes.contains(&hash))
        {
            return;
        }
        match self.check_quote(&subject, &signed) {
            Ok(imbalance) => {
                let sequence = self.state.next_sequence();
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
            }
        }
    }

    fn publish(&mut self, signed: Verified, terms: Terms) {
        let hash = signed.hash();
        let before = self.state.decided.get(&hash).map(|decided| &decided.status);
        if self.state.pending.contains_key(&hash) || matches!(before, Some(Status::Matched { .. }))
        {
            return;
        }
        let imbalance = match self.check_intent(&signed, &terms) {
            Ok(imbalance) => imbalance,
            // The intent was published before and then abandoned, which consumed its nonce. Keep
            // the original reason for the refusal instead of overwriting it with `NonceUsed`.
            Err(Refusal::NonceUsed) if before.is_some() => return,
            Err(why) => return self.decide(hash, Status::Refused(why)),
        };
        self.index
            .forget_decision(self.state.decided.remove(&hash), hash);
        let mut quotes = terms.quotes.clone();
        quotes.sort_unstable();
        quotes.dedup();
        quotes.retain(|quote| match self.state.quotes.get_mut(quote) {
            Some(quote) => {
                quote.uses += 1;
                true
            }
            None => false,
        });
        let now_ms = self.state.now_ms;
        // The terms cannot delay matching beyond the intent's deadline.
        let not_before_ms = terms
            .not_before_ms
            .min(signed.payload().deadline.to_millis());
        let closes_ms = now_ms.saturating_add(self.config.window_ms);
        let pending = Pending {
            window: Window::new(closes_ms.max(not_before_ms)),
            sequence: self.state.next_sequence(),
            rounds: 0,
            quotes,
            signed,
            imbalance,
            terms,
        };
        self.index.add_intent(&pending);
        self.state.pending.insert(hash, pending);
        self.events.push(Event::Published(hash));
        if !self.match_now(hash) && self.state.pending[&hash].terms.rounds == Some(0) {
            self.give_up(hash, Refusal::NotFilled);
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
        if self.state.requests.len() >= limits.requests {
            return Err(Refusal::Busy);
        }
        if self.index.requests_of(&request.requester) >= limits.requests_per_requester {
            return Err(Refusal::TooMany);
        }
        Ok(())
    }

    /// Checks whether the auction would accept the intent now. Returns the intent's net balance
    /// changes after fees, which a counterparty must offset.
    pub fn check_intent(&self, signed: &Verified, terms: &Terms) -> Result<crate::Deltas, Refusal> {
        let limits = &self.config.limits;
        let payload = signed.payload();
        if !terms.is_bounded() {
            return Err(Refusal::TooLarge);
        }
        if payload.deadline <= self.soonest_deadline() {
            return Err(Refusal::Expired);
        }
        if self.index.is_nonce_pending(payload) {
            return Err(Refusal::NonceUsed);
        }
        if self.state.pending.len() + self.index.unreported() >= limits.intents {
            return Err(Refusal::Busy);
        }
        if self.index.intents_of(&payload.signer_id) >= limits.intents_per_account {
            return Err(Refusal::TooMany);
        }
        self.check_signature(signed)?;
        let alone = self
            .state
            .ledger
            .simulate(core::slice::from_ref(signed), self.state.now_ms)?;
        Ok(alone.unmatched)
    }

    /// Checks whether the auction would accept the quote now. Returns the quote's net balance
    /// changes after fees, which a counterparty must offset.
    pub fn check_quote(&self, subject: &Hash, signed: &Verified) -> Result<crate::Deltas, Refusal> {
        let limits = &self.config.limits;
        let payload = signed.payload();
        let imbalance = self
            .state
            .ledger
            .fee()
            .imbalance(payload)
            .ok_or(Refusal::Balance)?;
        if let Some(asked) = self.state.requests.get(subject) {
            if asked.closed {
                return Err(Refusal::WindowClosed);
            }
            let valid_until = asked
                .opened_ms
                .saturating_add(asked.request.min_deadline_ms);
            if payload.deadline < Deadline::from_millis(valid_until) {
                return Err(Refusal::Expired);
            }
            self.offer(&asked.request, &imbalance)
                .ok_or(Refusal::DoesNotMatch)?;
        } else if let Some(pending) = self.state.pending.get(subject) {
            if payload.deadline <= self.soonest_deadline() {
                return Err(Refusal::Expired);
            }
            if pending.imbalance.complement().as_ref() != Some(&imbalance) {
                return Err(Refusal::DoesNotMatch);
            }
            clearing::gain(pending, payload).ok_or(Refusal::Excluded)?;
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
        self.state
            .ledger
            .simulate(core::slice::from_ref(signed), self.state.now_ms)?;
        Ok(imbalance)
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
        settlement.progress = progress.clone();
        let members: Vec<_> = settlement.members.iter().map(Verified::hash).collect();
        if progress.is_final() {
            let held = settlement.held.take().expect("held until it is final");
            match &progress {
                Progress::Failed(_) => self.state.ledger.cancel(held),
                _ => self.state.ledger.release(held),
            }
            if let Some(oldest) = self.index.finish(index, self.config.limits.settlements) {
                let oldest = self
                    .state
                    .settlements
                    .remove(&oldest)
                    .expect("indexed settlements exist");
                self.index.forget_settlement(&oldest.id);
            }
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
        let decided = self.state.decided.get(hash);
        decided.map_or(Status::Unknown, |decided| decided.status.clone())
    }

    /// Returns the pending intent with this hash.
    pub fn intent(&self, hash: &Hash) -> Option<&Verified> {
        self.state.pending.get(hash).map(|pending| &pending.signed)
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
