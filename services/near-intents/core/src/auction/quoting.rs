//! Accepts requests for quotes, and the quotes that answer them.

use {
    super::{
        Auction, Event, Exact, Request, clearing, imbalance,
        state::{Asked, Quote, Window},
    },
    crate::{
        refusal::Refusal,
        types::{Deadline, Deltas, Hash},
        verified::Verified,
    },
};

impl Auction {
    pub(super) fn ask(&mut self, request: Request) {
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

    pub(super) fn quote(&mut self, subject: Hash, signed: Verified, others: &[Hash]) {
        let hash = signed.hash();
        let known = self.state.quotes_for(&subject);
        if known.is_some_and(|quotes| quotes.contains(&hash)) {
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
                let quotes = self.state.quotes_for(&subject).expect("checked above");
                quotes.push(hash);
                let is_over = quotes.len() > self.config.limits.quotes_per_subject;
                self.events.push(Event::Quoted {
                    subject,
                    quote: hash,
                });
                if is_over {
                    self.keep_best_quotes(subject);
                }
            }
            Err(why) => self.refuse(hash, why),
        }
    }

    pub(super) fn drop_quotes(&mut self, quotes: Vec<Hash>) {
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
        // Stored logs must replay as they did.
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
}
