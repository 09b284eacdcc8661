//! Finds counterparties for an intent and records the match.

use {
    super::{
        Auction, Event,
        index::exchange,
        messages::{Exact, Offer, Progress, Request, Settlement, Status, Terms},
        publishing::main_intent,
        state::{Asked, Pending, Quote, Window},
        surplus,
    },
    crate::{
        refusal::Refusal,
        types::{Amounts, Deadline, Deltas, Hash, Intent, Payload},
        verified::Verified,
    },
    core::{cmp::Reverse, slice},
};

/// The maximum number of opposite intents to try when matching an intent. More than one may be
/// needed, because a match fails if either account cannot pay.
const MAX_OPPOSITE: usize = 16;
/// The maximum number of candidates tried for the second and for the third intent of a
/// ring, which is a circular trade among three users.
const MAX_RINGS: usize = 16;

/// The most intents, and bytes of signed text, that a counterparty may add to a settlement.
const MAX_PLAIN_INTENTS: usize = 4;
const MAX_PLAIN_BYTES: usize = 2048;

/// Messages that complement each other.
pub(super) struct Match {
    /// The messages in execution order.
    members: Vec<Verified>,
    /// The hashes of the members that are solvers' quotes.
    quotes: Vec<Hash>,
}

/// Returns the bonus that the signer of `payload` gets from the counterparty's messages `others` and
/// from the trade's `surplus`, in the token by which quotes are compared. Returns `None` if they
/// violate the terms.
pub(super) fn gain(
    payload: &Payload,
    terms: &Terms,
    others: &[Verified],
    surplus: &Amounts,
) -> Option<u128> {
    let account = &payload.signer_id;
    let (trades, mut gifts) = (payload.trades()?, surplus.clone());
    for other in others.iter().map(Verified::payload) {
        if other.signer_id == *account || !terms.admit(&other.signer_id) {
            return None;
        }
        for (token, amount) in other.gifts_to(account)?.iter() {
            gifts.add(token, amount)?;
        }
    }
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
    let accepts = |one: &Pending, other: &Pending| {
        let (payload, other) = (one.signed.payload(), slice::from_ref(&other.signed));
        gain(payload, &one.terms, other, &Amounts::default()).is_some()
    };
    accepts(one, other) && accepts(other, one)
}

impl Auction {
    /// Ends an intent's period for collecting quotes. The intent is then matched, abandoned, or
    /// given another period.
    pub(super) fn clear(&mut self, hash: Hash) {
        if self.expires_soon(self.messages(hash)) {
            return self.give_up(hash, &Refusal::Expired);
        }
        // Recheck the intent: its account may since have spent the funds or removed the key.
        if let Err(why) = self.simulate(self.messages(hash)) {
            return self.give_up(hash, &why);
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
            return self.give_up(hash, &Refusal::NotFilled);
        }
        pending.window = window;
        // Ever more rarely, so that many resting intents do not flood the solvers.
        if self.state.chain.is_some() && pending.rounds.is_power_of_two() {
            self.events.push(Event::Reopened(hash));
        }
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
        if pending.imbalance.is_empty() {
            return self.settle_intents(&[hash]);
        }
        if self.is_plain(self.messages(hash)) && self.match_users(hash) {
            return true;
        }
        let quotes = self.ranked_quotes(&self.state.pending[&hash]).into_iter();
        let quotes: Vec<_> = quotes.map(|quote| quote.signed.hash()).collect();
        quotes.into_iter().any(|quote| {
            let (pending, quote) = (&self.state.pending[&hash], &self.state.quotes[&quote]);
            let found = self.with_quotes(self.messages(hash), &pending.imbalance, &[quote]);
            found.is_some_and(|found| self.settle(found))
        })
    }

    fn match_users(&mut self, hash: Hash) -> bool {
        let mut opposite = self.opposite(&self.state.pending[&hash]).into_iter();
        if opposite.any(|other| self.settle_intents(&[hash, other])) {
            return true;
        }
        let mut rings = self.rings(&self.state.pending[&hash]).into_iter();
        rings.any(|[second, third]| self.settle_intents(&[hash, second, third]))
    }

    /// Returns whether the messages may be matched with somebody who has not chosen them.
    ///
    /// Anything else could fail the settlement at no cost to its signer, by exhausting the gas or
    /// the logs, or could take back a bonus through a refund.
    pub(super) fn is_plain(&self, messages: &[Verified]) -> bool {
        let intents = || messages.iter().flat_map(|one| &one.payload().intents);
        let bytes = messages.iter().map(|one| one.signed().text().len());
        let is_transfer = |it: &Intent| matches!(it, Intent::Transfer { .. });
        let may_be_refunded = |one: &Verified| {
            one.may_be_refunded()
                || !self.is_upgraded() && one.check_former_extras(is_transfer).is_err()
        };
        self.state.chain.is_none()
            || intents().all(|it| matches!(it, Intent::TokenDiff { .. } | Intent::Transfer { .. }))
                && intents().count().max(messages.len()) <= MAX_PLAIN_INTENTS
                && bytes.sum::<usize>() <= MAX_PLAIN_BYTES
                && !messages.iter().any(may_be_refunded)
    }

    /// Returns the match of a batch with the quotes that its terms name: all of them together, or
    /// else the best one. Otherwise returns why the first candidate fails.
    pub(super) fn chosen(
        &self,
        messages: &[Verified],
        imbalance: &Deltas,
        terms: &Terms,
    ) -> Result<Match, Refusal> {
        let payload = main_intent(messages).payload();
        let attempt = |hashes: &[Hash]| {
            let quotes = hashes.iter().map(|hash| {
                let quote = self.state.quotes.get(hash).ok_or(Refusal::UnknownQuote)?;
                self.check_live(quote).map(|()| quote)
            });
            let quotes: Vec<_> = quotes.collect::<Result<_, _>>()?;
            let imbalances = quotes.iter().map(|quote| &quote.imbalance);
            let surplus = self.surplus(imbalances.chain([imbalance]));
            let surplus = surplus.ok_or(Refusal::DoesNotMatch)?;
            let mut best = 0;
            for quote in &quotes {
                let gain = gain(payload, terms, self.state.route(&quote.signed), &surplus);
                best = best.max(gain.ok_or(Refusal::Excluded)?);
            }
            let found = self.with_quotes(messages, imbalance, &quotes);
            let found = found.ok_or(Refusal::DoesNotMatch)?;
            self.simulate(&found.members).map(|_| (best, found))
        };
        let mut hashes = Vec::new();
        for hash in &terms.quotes {
            if !hashes.contains(hash) {
                hashes.push(*hash);
            }
        }
        attempt(&hashes)
            .or_else(|why| {
                let alone = hashes.chunks(1).filter_map(|one| attempt(one).ok());
                alone.min_by_key(|(gain, _)| Reverse(*gain)).ok_or(why)
            })
            .map(|(_, found)| found)
    }

    /// Returns what is left over for the user when the imbalances meet, or `None` if they do not
    /// fit together.
    pub(super) fn surplus<'d>(
        &self,
        imbalances: impl IntoIterator<Item = &'d Deltas>,
    ) -> Option<Amounts> {
        surplus::of(imbalances).filter(|surplus| surplus.is_empty() || self.state.chain.is_some())
    }

    fn with_quotes(
        &self,
        messages: &[Verified],
        imbalance: &Deltas,
        quotes: &[&Quote],
    ) -> Option<Match> {
        let imbalances = quotes.iter().map(|quote| &quote.imbalance);
        let surplus = self.surplus(imbalances.chain([imbalance]))?;
        let mut members = messages.to_vec();
        let routes = quotes.iter().flat_map(|one| self.state.route(&one.signed));
        members.extend(routes.clone().cloned());
        if !surplus.is_empty() {
            let user = &main_intent(messages).payload().signer_id;
            let (ledger, now_ms) = (&self.state.ledger, self.state.now_ms);
            members.push(surplus::message(&members, user, &surplus, ledger, now_ms)?);
        }
        let quotes = routes.map(Verified::hash).collect();
        Some(Match { members, quotes })
    }

    /// Returns other users' intents that offer the exact opposite trade to `pending`, oldest first.
    fn opposite(&self, pending: &Pending) -> Vec<Hash> {
        let Some(complement) = pending.imbalance.complement() else {
            return Vec::new();
        };
        self.index
            .with_imbalance(&complement)
            .map(|hash| &self.state.pending[hash])
            .filter(|other| self.is_ready(other) && accept_each_other(pending, other))
            .take(MAX_OPPOSITE)
            .map(|other| other.signed.hash())
            .collect()
    }

    /// Returns pairs of other users' intents that form a ring with `pending`, in which each intent
    /// buys exactly what the next one sells.
    fn rings(&self, pending: &Pending) -> Vec<[Hash; 2]> {
        let Some((_, asked)) = exchange(&pending.imbalance) else {
            return Vec::new();
        };
        let of = |hash: &Hash| &self.state.pending[hash];
        let seconds = self.index.offering(&asked).take(MAX_RINGS).map(of);
        let seconds =
            seconds.filter(|other| self.is_ready(other) && accept_each_other(pending, other));
        seconds
            .filter_map(|second| {
                let open = Deltas::sum(pending.imbalance.iter().chain(second.imbalance.iter()))?;
                let missing = open.complement()?;
                let thirds = self.index.with_imbalance(&missing).map(of);
                let mut thirds = thirds.take(MAX_RINGS).filter(|other| {
                    self.is_ready(other)
                        && accept_each_other(pending, other)
                        && accept_each_other(second, other)
                });
                Some([second.signed.hash(), thirds.next()?.signed.hash()])
            })
            .collect()
    }

    /// Returns whether the intent can be matched with another user's now.
    fn is_ready(&self, pending: &Pending) -> bool {
        let messages = self.state.messages(pending);
        !self.expires_soon(messages)
            && self.is_plain(messages)
            && pending.terms.not_before_ms <= self.state.now_ms
    }

    pub(super) fn expires_soon(&self, messages: &[Verified]) -> bool {
        let soonest = self.soonest_deadline();
        messages.iter().any(|one| one.payload().deadline <= soonest)
    }

    /// Returns the usable quotes for an intent, highest bonus first. Ties go to the earlier quote.
    pub(super) fn ranked_quotes(&self, pending: &Pending) -> Vec<&Quote> {
        let (payload, terms) = (pending.signed.payload(), &pending.terms);
        let quotes = pending.quotes.iter().map(|hash| &self.state.quotes[hash]);
        let mut ranked: Vec<_> = quotes
            .filter(|quote| self.check_live(quote).is_ok())
            .filter_map(|quote| {
                let surplus = self.surplus([&pending.imbalance, &quote.imbalance])?;
                let gain = gain(payload, terms, self.state.route(&quote.signed), &surplus)?;
                Some((Reverse(gain), quote))
            })
            .collect();
        ranked.sort_unstable_by_key(|(gain, quote)| (*gain, quote.sequence, quote.signed.hash()));
        ranked.into_iter().map(|(_, quote)| quote).collect()
    }

    /// Checks that a stored quote can still be matched. A solver may sign several quotes with one
    /// nonce, in which case matching one invalidates the rest.
    fn check_live(&self, quote: &Quote) -> Result<(), Refusal> {
        let mut route = self.state.route(&quote.signed).iter();
        route.try_for_each(|one| self.check_payload_live(one.payload()))
    }

    fn check_payload_live(&self, payload: &Payload) -> Result<(), Refusal> {
        if payload.deadline <= self.soonest_deadline() {
            return Err(Refusal::Expired);
        }
        if (self.state.ledger).is_used(&payload.signer_id, &payload.nonce) {
            return Err(Refusal::NonceUsed);
        }
        let suspension = self.suspension(&payload.signer_id);
        suspension.map_or(Ok(()), |until| Err(Refusal::Suspended(until)))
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
            .filter(|quote| self.check_live(quote).is_ok())
            .filter_map(|quote| {
                let (amount_in, amount_out) = self.offer(&asked.request, &quote.imbalance)?;
                let (quote, sequence) = (&quote.signed, quote.sequence);
                let route = self.state.route(quote).iter();
                let mut deadline = route.map(|one| one.payload().deadline).min()?;
                if self.state.chain.is_some() {
                    let kept_ms = asked.keeps_quotes_until_ms(&self.config);
                    deadline = deadline.min(Deadline::from_millis(kept_ms));
                }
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
        let quotes = self.state.quotes_for(&subject).expect("found above");
        let mut before = core::mem::replace(quotes, best.clone());
        best.sort_unstable();
        before.retain(|hash| best.binary_search(hash).is_err());
        self.drop_quotes(before);
    }

    fn settle_intents(&mut self, intents: &[Hash]) -> bool {
        let members = intents.iter().flat_map(|hash| self.messages(*hash));
        self.settle(Match {
            members: members.cloned().collect(),
            quotes: Vec::new(),
        })
    }

    /// Debits the parties of a match and records the settlement. Returns `false` if the ledger
    /// refuses the match.
    pub(super) fn settle(&mut self, Match { members, quotes }: Match) -> bool {
        let now_ms = self.state.now_ms;
        let unlocked = self.check_locks(&members);
        let outcome = match unlocked.and_then(|()| self.state.ledger.hold(&members, now_ms)) {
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
        // The same messages can be matched again after a failure.
        if (self.index.settlement(&Hash(*id.finalize().as_bytes()))).is_some() {
            id.update(&self.state.next_settlement.to_le_bytes());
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
        if let Some(chain) = &mut self.state.chain {
            let won = (settlement.members.iter()).filter(|one| quotes.contains(&one.hash()));
            for quote in won {
                chain.solver(&quote.payload().signer_id, now_ms).wins += 1;
            }
            chain.open(&settlement, quotes, now_ms);
        }
        self.state.settlements.insert(index, settlement);
        self.events.push(Event::Matched(index));
        let mut ended = Vec::new();
        for hash in hashes {
            ended.extend(self.end(hash));
            self.decide(
                hash,
                Status::Matched {
                    settlement: id,
                    progress: Progress::Matched,
                },
            );
        }
        // A batch whose main intent was matched as a quote has lost that message's nonce.
        for hash in ended.iter().map(Verified::hash) {
            if !self.is_accepted(&hash) {
                self.decide(hash, Status::Refused(Refusal::NonceUsed));
            }
        }
        true
    }
}
