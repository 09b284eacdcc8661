//! Finds counterparties for an intent and records the match.

use {
    super::{
        Auction, Event,
        index::exchange,
        messages::{Exact, Offer, Progress, Request, Settlement, Status},
        state::{Asked, Pending, Quote, Window},
    },
    crate::{
        refusal::Refusal,
        types::{Deltas, Hash, Payload},
        verified::Verified,
    },
    core::cmp::Reverse,
};

/// The maximum number of opposite intents to try when matching an intent. More than one may be
/// needed, because a match fails if either account cannot pay.
const MAX_OPPOSITE: usize = 16;
/// The maximum number of candidates tried for the second and for the third intent of a
/// ring, which is a circular trade among three users.
const MAX_RINGS: usize = 16;

/// Returns the bonus that the counterparty's message `other` pays to the signer of `pending`, in
/// the token by which quotes are compared. Returns `None` if `other` violates the intent's terms.
pub(super) fn gain(pending: &Pending, other: &Payload) -> Option<u128> {
    let (payload, terms) = (pending.signed.payload(), &pending.terms);
    let account = &payload.signer_id;
    if other.signer_id == *account || !terms.admit(&other.signer_id) {
        return None;
    }
    let (trades, gifts) = (payload.trades()?, other.gifts_to(account)?);
    let enough = terms.min_out.iter().all(|(token, min)| {
        let signed = trades.get(token).max(0).unsigned_abs();
        signed.saturating_add(gifts.get(token)) >= min
    });
    let cheap = terms.max_in.iter().all(|(token, max)| {
        let signed = trades.get(token).min(0).unsigned_abs();
        signed.saturating_sub(gifts.get(token)) <= max
    });
    let bought = trades
        .iter()
        .find(|(_, delta)| *delta > 0)
        .map(|(token, _)| token);
    let decides = terms.prefer.as_ref().or(bought);
    (enough && cheap).then(|| decides.map_or(0, |token| gifts.get(token)))
}

fn accept_each_other(one: &Pending, other: &Pending) -> bool {
    gain(one, other.signed.payload()).is_some() && gain(other, one.signed.payload()).is_some()
}

impl Auction {
    /// Ends an intent's period for collecting quotes. The intent is then matched, abandoned, or
    /// given another period.
    pub(super) fn clear(&mut self, hash: Hash) {
        let pending = &self.state.pending[&hash];
        let payload = pending.signed.payload();
        if payload.deadline <= self.soonest_deadline() {
            return self.give_up(hash, Refusal::Expired);
        }
        // Recheck the intent: its account may since have spent the funds or removed the key.
        let alone = core::slice::from_ref(&pending.signed);
        if let Err(why) = self.state.ledger.simulate(alone, self.state.now_ms) {
            return self.give_up(hash, why);
        }
        if self.match_now(hash) {
            return;
        }
        let window = Window::new(self.state.now_ms.saturating_add(self.config.window_ms));
        let pending = self.state.pending.get_mut(&hash).expect("not matched");
        pending.rounds = pending.rounds.saturating_add(1);
        if pending
            .terms
            .rounds
            .is_some_and(|max| pending.rounds >= max)
        {
            return self.give_up(hash, Refusal::NotFilled);
        }
        pending.window = window;
        self.index
            .add_window(&pending.window, pending.sequence, hash);
        self.keep_best_quotes(hash);
    }

    /// Tries to match a pending intent, and returns whether that succeeded.
    ///
    /// An intent whose balance changes sum to zero needs no counterparty. Otherwise this tries a
    /// complementary intent, then a ring of three intents, then the quotes from best to worst.
    pub(super) fn match_now(&mut self, hash: Hash) -> bool {
        let pending = &self.state.pending[&hash];
        if pending.terms.not_before_ms > self.state.now_ms {
            return false;
        }
        let signed = pending.signed.clone();
        if pending.imbalance.is_empty() {
            return self.settle(vec![signed]);
        }
        let opposite = self.opposite(pending);
        if opposite
            .into_iter()
            .any(|other| self.settle(vec![signed.clone(), other]))
        {
            return true;
        }
        let rings = self.rings(&self.state.pending[&hash]);
        if rings
            .into_iter()
            .any(|[second, third]| self.settle(vec![signed.clone(), second, third]))
        {
            return true;
        }
        let quotes = self.ranked_quotes(&self.state.pending[&hash]).into_iter();
        let quotes: Vec<_> = quotes.map(|quote| quote.signed.clone()).collect();
        quotes
            .into_iter()
            .any(|quote| self.settle(vec![signed.clone(), quote]))
    }

    /// Returns other users' intents that offer the exact opposite trade to `pending`, oldest first.
    fn opposite(&self, pending: &Pending) -> Vec<Verified> {
        let Some(complement) = pending.imbalance.complement() else {
            return Vec::new();
        };
        self.index
            .with_imbalance(&complement)
            .map(|hash| &self.state.pending[hash])
            .filter(|other| self.is_ready(other) && accept_each_other(pending, other))
            .take(MAX_OPPOSITE)
            .map(|other| other.signed.clone())
            .collect()
    }

    /// Returns pairs of other users' intents that form a ring with `pending`, in which each intent
    /// buys exactly what the next one sells.
    fn rings(&self, pending: &Pending) -> Vec<[Verified; 2]> {
        let Some((_, asked)) = exchange(&pending.imbalance) else {
            return Vec::new();
        };
        let of = |hash: &Hash| &self.state.pending[hash];
        let seconds = self.index.offering(&asked).take(MAX_RINGS).map(of);
        let seconds =
            seconds.filter(|other| self.is_ready(other) && accept_each_other(pending, other));
        seconds
            .filter_map(|second| {
                let mut open = pending.imbalance.clone();
                for (token, delta) in second.imbalance.iter() {
                    open.add(token, delta)?;
                }
                let missing = open.complement()?;
                let thirds = self.index.with_imbalance(&missing).map(of);
                let mut thirds = thirds.take(MAX_RINGS).filter(|other| {
                    self.is_ready(other)
                        && accept_each_other(pending, other)
                        && accept_each_other(second, other)
                });
                Some([second.signed.clone(), thirds.next()?.signed.clone()])
            })
            .collect()
    }

    /// Returns whether the intent's deadline and terms allow matching it now.
    fn is_ready(&self, pending: &Pending) -> bool {
        pending.signed.payload().deadline > self.soonest_deadline()
            && pending.terms.not_before_ms <= self.state.now_ms
    }

    /// Returns the usable quotes for an intent, highest bonus first. Ties go to the earlier quote.
    pub(super) fn ranked_quotes(&self, pending: &Pending) -> Vec<&Quote> {
        let complement = pending.imbalance.complement();
        let quotes = pending.quotes.iter().map(|hash| &self.state.quotes[hash]);
        let mut ranked: Vec<_> = quotes
            .filter(|quote| Some(&quote.imbalance) == complement.as_ref() && self.is_live(quote))
            .filter_map(|quote| Some((Reverse(gain(pending, quote.signed.payload())?), quote)))
            .collect();
        ranked.sort_unstable_by_key(|(gain, quote)| (*gain, quote.sequence, quote.signed.hash()));
        ranked.into_iter().map(|(_, quote)| quote).collect()
    }

    /// Returns whether a quote's deadline leaves time to settle and its nonce is unused. A
    /// solver may sign several quotes with one nonce, in which case matching one invalidates
    /// the rest.
    fn is_live(&self, quote: &Quote) -> bool {
        let payload = quote.signed.payload();
        payload.deadline > self.soonest_deadline()
            && !self
                .state
                .ledger
                .is_used(&payload.signer_id, &payload.nonce)
    }

    /// Returns the `(amount_in, amount_out)` that the user must sign to accept a quote whose
    /// net balance changes are `imbalance`, or `None` if the quote does not match the request.
    pub(super) fn offer(&self, request: &Request, imbalance: &Deltas) -> Option<(u128, u128)> {
        let taken = u128::try_from(imbalance.get(&request.asset_in)).ok()?;
        let given = imbalance.get(&request.asset_out);
        if given >= 0 || taken == 0 || imbalance.iter().count() != 2 {
            return None;
        }
        let (fee, given) = (self.state.ledger.fee(), given.unsigned_abs());
        match request.amount {
            Exact::In(amount) if fee.net(&request.asset_in, amount) == taken => {
                Some((amount, given))
            }
            Exact::Out(amount) if amount == given => {
                Some((fee.gross(&request.asset_in, taken)?, given))
            }
            _ => None,
        }
    }

    /// Returns the quotes for a request, best price first. Ties go to the earlier quote.
    pub(super) fn ranked_offers(&self, asked: &Asked) -> Vec<Offer> {
        let quotes = asked.quotes.iter().map(|hash| &self.state.quotes[hash]);
        let mut ranked: Vec<_> = quotes
            .filter(|quote| self.is_live(quote))
            .filter_map(|quote| {
                let (amount_in, amount_out) = self.offer(&asked.request, &quote.imbalance)?;
                let (quote, sequence) = (&quote.signed, quote.sequence);
                let deadline = quote.payload().deadline;
                Some((
                    sequence,
                    Offer {
                        quote: quote.hash(),
                        amount_in,
                        amount_out,
                        deadline,
                    },
                ))
            })
            .collect();
        ranked.sort_unstable_by_key(|(sequence, offer)| {
            (
                Reverse(offer.amount_out),
                offer.amount_in,
                *sequence,
                offer.quote,
            )
        });
        ranked.into_iter().map(|(_, offer)| offer).collect()
    }

    /// Keeps only the best `quotes_per_subject` usable quotes for a request or intent.
    pub(super) fn keep_best_quotes(&mut self, subject: Hash) {
        let max = self.config.limits.quotes_per_subject;
        let mut best: Vec<_> = if let Some(asked) = self.state.requests.get(&subject) {
            self.ranked_offers(asked)
                .iter()
                .map(|offer| offer.quote)
                .collect()
        } else {
            let ranked = self.ranked_quotes(&self.state.pending[&subject]);
            ranked.iter().map(|quote| quote.signed.hash()).collect()
        };
        best.truncate(max);
        let quotes = match self.state.requests.get_mut(&subject) {
            Some(asked) => &mut asked.quotes,
            None => {
                &mut self
                    .state
                    .pending
                    .get_mut(&subject)
                    .expect("found above")
                    .quotes
            }
        };
        let mut before = core::mem::replace(quotes, best.clone());
        best.sort_unstable();
        before.retain(|hash| best.binary_search(hash).is_err());
        self.drop_quotes(before);
    }

    /// Debits the parties of a match and records the settlement. Returns `false` if the ledger
    /// refuses the match.
    fn settle(&mut self, members: Vec<Verified>) -> bool {
        let now_ms = self.state.now_ms;
        let outcome = match self.state.ledger.hold(&members, now_ms) {
            Ok(outcome) => outcome,
            Err(why) => {
                // Callers only pass complementary messages, so an imbalance is a bug.
                if let Refusal::Unmatched(_) = why {
                    self.events.push(Event::Unbalanced(members[0].hash()));
                }
                return false;
            }
        };
        let mut hashes: Vec<_> = members.iter().map(Verified::hash).collect();
        hashes.sort_unstable();
        let mut id = blake3::Hasher::new();
        for hash in &hashes {
            id.update(&hash.0);
        }
        let settlement = Settlement {
            id: Hash(*id.finalize().as_bytes()),
            index: self.state.next_settlement,
            matched_ms: now_ms,
            progress: Progress::Matched,
            members,
            held: Some(outcome.effects),
        };
        let (id, index) = (settlement.id, settlement.index);
        self.state.next_settlement += 1;
        self.index.add_settlement(&settlement);
        self.state.settlements.insert(index, settlement);
        self.events.push(Event::Matched(index));
        for hash in hashes {
            self.end(hash);
            self.decide(
                hash,
                Status::Matched {
                    settlement: id,
                    progress: Progress::Matched,
                },
            );
        }
        true
    }

    pub(super) fn give_up(&mut self, hash: Hash, why: Refusal) {
        let pending = self.end(hash).expect("only pending intents are given up");
        // Consume the nonce, so the intent cannot be republished once its status is forgotten.
        let payload = pending.signed.payload();
        self.state
            .ledger
            .use_nonce(&payload.signer_id, payload.nonce);
        self.decide(hash, Status::Refused(why));
    }

    /// Removes the pending intent with this hash, if any, and releases its quotes.
    fn end(&mut self, hash: Hash) -> Option<Pending> {
        let mut pending = self.state.pending.remove(&hash)?;
        self.index.remove_intent(&pending);
        self.drop_quotes(core::mem::take(&mut pending.quotes));
        Some(pending)
    }
}
