//! Admits published intents: single ones, atomic batches and cancellations.

use {
    super::{
        Auction, Event, Progress, Status, Terms,
        clearing::Match,
        state::{Pending, Window},
    },
    crate::{
        refusal::Refusal,
        signed::MAX_SIGNED_BYTES,
        types::{Deltas, Hash},
        verified::Verified,
    },
    core::slice,
    std::collections::BTreeSet,
};

/// The most messages in one batch, unless all of them are cancellations.
pub const MAX_BATCH: usize = 20;
/// The most cancellations that can be published at once.
pub const MAX_CANCELLATIONS: usize = 400;
/// Cancellations are settled in groups of this size, because NEAR limits a transaction's logs to
/// 16 KiB.
pub const CANCELLATIONS_PER_SETTLEMENT: usize = 40;

/// The most JSON in a batch, or in a group of cancellations.
const MAX_BATCH_BYTES: usize = 2 * MAX_SIGNED_BYTES;

/// A message without intents only uses its nonce, which cancels other messages with that nonce.
fn is_cancellation(message: &Verified) -> bool {
    message.payload().intents.is_empty()
}

/// Returns the message that the terms apply to: the first one that trades, or else the first.
pub(super) fn main_intent(messages: &[Verified]) -> &Verified {
    let trades = |one: &&Verified| one.payload().trades().is_some_and(|sum| !sum.is_empty());
    messages.iter().find(trades).unwrap_or(&messages[0])
}

impl Auction {
    /// Checks whether the auction would accept the intent now. Returns the intent's net balance
    /// changes after fees, which a counterparty must offset.
    pub fn check_intent(&self, signed: &Verified, terms: &Terms) -> Result<Deltas, Refusal> {
        let checked = self.check_messages(slice::from_ref(signed), terms);
        checked.map(|(imbalance, _)| imbalance)
    }

    /// Checks whether the auction would accept the batch now, or has accepted it already.
    pub fn check_batch(&self, messages: &[Verified], terms: &Terms) -> Result<(), Refusal> {
        if self.has_accepted(messages) {
            return Ok(());
        }
        self.check_messages(messages, terms).map(drop)
    }

    /// Returns whether all the messages are pending, on their way to the chain or settled.
    pub fn has_accepted(&self, messages: &[Verified]) -> bool {
        !messages.is_empty() && messages.iter().all(|one| self.is_accepted(&one.hash()))
    }

    /// Returns whether the ledger shows that the message's key controls an account with funds.
    pub fn is_funded(&self, message: &Verified) -> bool {
        let (ledger, signer) = (&self.state.ledger, &message.payload().signer_id);
        ledger.has_funds(signer) && ledger.has_key(signer, &message.key())
    }

    /// Returns whether the message has no intents, and the nonce of a pending intent.
    pub fn cancels_pending(&self, message: &Verified) -> bool {
        is_cancellation(message) && self.index.pending_with_nonce(message.payload()).is_some()
    }

    /// Returns the hashes of the cancellations that this auction must decide, if it is one of several
    /// [shards](crate::shards): it has the nonce in a pending intent or a quote, or knows it as used.
    pub fn concerned(&self, messages: &[Verified]) -> Vec<Hash> {
        let nonce = |one: &Verified| (one.payload().signer_id.clone(), one.payload().nonce);
        // Quotes have no index of nonces, so only their solver can cause this search.
        let is_solver = |one: &Verified| {
            let signer = &one.payload().signer_id;
            self.index.quotes_of(signer) > 0 && self.state.ledger.has_key(signer, &one.key())
        };
        let mut quoted = BTreeSet::new();
        if messages.iter().any(is_solver) {
            let wanted: BTreeSet<_> = messages.iter().map(nonce).collect();
            let stored = self.state.quotes.values().map(|quote| nonce(&quote.signed));
            quoted.extend(stored.filter(|stored| wanted.contains(stored)));
        }
        let is_concerned = |one: &&Verified| {
            let payload = one.payload();
            self.index.pending_with_nonce(payload).is_some()
                || self.is_accepted(&one.hash())
                || (self.state.ledger).is_used(&payload.signer_id, &payload.nonce)
                || quoted.contains(&nonce(one))
        };
        let cancellations = messages.iter().filter(|one| is_cancellation(one));
        cancellations
            .filter(is_concerned)
            .map(Verified::hash)
            .collect()
    }

    pub(super) fn is_accepted(&self, hash: &Hash) -> bool {
        match self.status(hash) {
            // On the chain, a failure uses no nonce, so the message can be tried again.
            Status::Matched {
                progress: Progress::Failed(_),
                ..
            } => self.state.chain.is_none(),
            Status::Pending | Status::Matched { .. } => true,
            Status::Unknown | Status::Refused(_) => false,
        }
    }

    /// Returns the batch's imbalance, and its match if the terms name the quotes to trade with.
    fn check_messages(
        &self,
        messages: &[Verified],
        terms: &Terms,
    ) -> Result<(Deltas, Option<Match>), Refusal> {
        let (limits, is_on_chain) = (&self.config.limits, self.state.chain.is_some());
        let max = match messages {
            [] => return Err(Refusal::InvalidIntent),
            [_, _, ..] if !is_on_chain => return Err(Refusal::Unsupported("batches".into())),
            _ if messages.iter().all(is_cancellation) => MAX_CANCELLATIONS,
            _ => MAX_BATCH,
        };
        let bytes = |some: &[Verified]| -> usize {
            some.iter().map(|one| one.signed().to_json().len()).sum()
        };
        let mut settlements = messages.chunks(CANCELLATIONS_PER_SETTLEMENT);
        if !terms.is_bounded()
            || messages.len() > max
            || messages.len() > 1 && settlements.any(|some| bytes(some) > MAX_BATCH_BYTES)
        {
            return Err(Refusal::TooLarge);
        }
        for message in messages {
            let payload = message.payload();
            if payload.deadline <= self.soonest_deadline() {
                return Err(Refusal::Expired);
            }
            if let Status::Refused(why @ (Refusal::Cancelled | Refusal::NotFilled)) =
                self.status(&message.hash())
                && is_on_chain
            {
                return Err(why);
            }
            let cancels = is_on_chain && is_cancellation(message);
            if self.index.pending_with_nonce(payload).is_some()
                && (!cancels || self.is_accepted(&message.hash()))
            {
                return Err(Refusal::NonceUsed);
            }
            if self.index.pending_messages() + self.index.unreported() + messages.len()
                > limits.intents
            {
                return Err(Refusal::Busy);
            }
            // An account at its limit must still be able to cancel.
            if self.index.intents_of(&payload.signer_id) >= limits.intents_per_account && !cancels {
                return Err(Refusal::TooMany);
            }
            self.check_signature(message)?;
        }
        let imbalance = self.simulate(messages)?;
        let names_quotes = !terms.quotes.is_empty() && terms.not_before_ms <= self.state.now_ms;
        let chosen = (is_on_chain && names_quotes && !imbalance.is_empty())
            .then(|| self.chosen(messages, &imbalance, terms))
            .transpose()?;
        Ok((imbalance, chosen))
    }

    pub(super) fn publish(&mut self, messages: Vec<Verified>, terms: Terms) {
        if self.has_accepted(&messages) {
            return;
        }
        let (imbalance, chosen) = match self.check_messages(&messages, &terms) {
            Ok(checked) => checked,
            Err(why) => return self.refuse_all(&messages, &why),
        };
        for message in &messages {
            if let Some(cancelled) = self.index.pending_with_nonce(message.payload()) {
                self.give_up(cancelled, &Refusal::Cancelled);
            }
        }
        for hash in messages.iter().map(Verified::hash) {
            let before = self.state.decided.remove(&hash);
            self.index.forget_decision(before, hash);
        }
        if messages.iter().all(is_cancellation) {
            for some in messages.chunks(CANCELLATIONS_PER_SETTLEMENT) {
                let hash = self.add_pending(some.to_vec(), Deltas::default(), terms.clone());
                self.match_now(hash);
            }
            return;
        }
        let rounds = terms.rounds;
        let hash = self.add_pending(messages, imbalance, terms);
        let is_matched = match chosen {
            Some(chosen) => self.settle(chosen),
            None => self.match_now(hash),
        };
        if !is_matched && rounds == Some(0) {
            self.give_up(hash, &Refusal::NotFilled);
        }
    }

    fn refuse_all(&mut self, messages: &[Verified], why: &Refusal) {
        for hash in messages.iter().map(Verified::hash) {
            match self.status(&hash) {
                // The intent was abandoned earlier. Keep the original reason.
                Status::Refused(_) if *why == Refusal::NonceUsed => {}
                Status::Refused(Refusal::Cancelled) | Status::Pending | Status::Matched { .. } => {}
                Status::Unknown | Status::Refused(_) => {
                    self.decide(hash, Status::Refused(why.clone()));
                }
            }
        }
    }

    /// Opens the first quote window for a batch. Returns the hash of its main intent.
    fn add_pending(&mut self, messages: Vec<Verified>, imbalance: Deltas, terms: Terms) -> Hash {
        let signed = main_intent(&messages).clone();
        let hash = signed.hash();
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
        // The terms cannot delay matching beyond a deadline.
        let deadlines = messages
            .iter()
            .map(|one| one.payload().deadline.to_millis());
        let not_before_ms = deadlines.fold(terms.not_before_ms, u64::min);
        let closes_ms = self.state.now_ms.saturating_add(self.config.window_ms);
        let pending = Pending {
            window: Window::new(closes_ms.max(not_before_ms)),
            sequence: self.state.next_sequence(),
            rounds: 0,
            quotes,
            signed,
            imbalance,
            terms,
        };
        self.index.add_intent(&pending, &messages);
        self.state.pending.insert(hash, pending);
        if let Some(chain) = self.state.chain.as_mut().filter(|_| messages.len() > 1) {
            chain.batches.insert(hash, messages);
        }
        self.events.push(Event::Published(hash));
        hash
    }

    /// Returns the messages of the pending batch with this main intent, in execution order.
    pub(super) fn messages(&self, hash: Hash) -> &[Verified] {
        self.state.messages(&self.state.pending[&hash])
    }

    pub(super) fn give_up(&mut self, hash: Hash, why: &Refusal) {
        for message in self.end(hash) {
            if self.state.chain.is_none() {
                // Use the nonce, so the intent cannot be republished once its status is forgotten.
                let payload = message.payload();
                (self.state.ledger).use_nonce(&payload.signer_id, payload.nonce);
            }
            // A message of a batch may have been matched as a quote meanwhile.
            if !self.is_accepted(&message.hash()) {
                self.decide(message.hash(), Status::Refused(why.clone()));
            }
        }
    }

    /// Removes the pending batch with this main intent, if any, and releases its quotes. Returns
    /// the batch's messages.
    pub(super) fn end(&mut self, hash: Hash) -> Vec<Verified> {
        let Some(mut pending) = self.state.pending.remove(&hash) else {
            return Vec::new();
        };
        let batch = (self.state.chain.as_mut()).and_then(|chain| chain.batches.remove(&hash));
        let messages = batch.unwrap_or_else(|| vec![pending.signed.clone()]);
        self.index.remove_intent(&pending, &messages);
        self.drop_quotes(core::mem::take(&mut pending.quotes));
        messages
    }
}
