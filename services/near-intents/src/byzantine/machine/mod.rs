//! [`Guarded`]: the auction as the state machine of a Byzantine group.
//!
//! The auction trusts its commands, so none reaches it as it was sent. Clients' messages are
//! verified and charged, and what an auctioneer says of the chain counts once f + 1 have said it.

mod chain;

pub(crate) use chain::Want;

use {
    super::{
        input::{Denial, Input, answer_id},
        quotas::{Announcements, Quotas},
    },
    crate::{
        machine::{Machine, Proposal, Question, Reply, committed_ms},
        market::SLOT_MS,
        quota::{self, Exceeded},
    },
    mosaik::{
        PeerId, UniqueId,
        groups::{ApplyContext, LogReplaySync, StateMachine},
    },
    mosaik_bft::Reports,
    near_intents_core::{
        Hash, Refusal,
        auction::{Command, Event, Needs, Terms},
        gas::TGAS,
    },
    postcard::ser_flavors::Size,
    serde::{Deserialize, Serialize},
    std::{
        collections::BTreeMap,
        io::{self, Read, Write},
    },
};

/// By then, the client that wants a reading has given up.
const WANT_MS: u64 = 20_000;
/// The contract's parameters are read this often while clients are active, or the chain is unknown.
const ACTIVE_MS: u64 = 2000;
/// How often the accounts of pending intents are read, and the state is measured.
const ROUTINE_MS: u64 = 10_000;
const IDLE_MS: u64 = 300_000;
const STALE_PER_ROUTINE: usize = 8;

/// The state beside the auction's.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Books {
    validators: Vec<PeerId>,
    reports: Reports,
    quotas: Quotas,
    wants: BTreeMap<Hash, Want>,
    /// Who has recorded each transaction of an open settlement.
    recorders: BTreeMap<Hash, Vec<PeerId>>,
    troubles: BTreeMap<PeerId, String>,
    /// When the contract's parameters were last wanted.
    parameters_ms: u64,
    routine_ms: u64,
}

pub(crate) struct Guarded {
    inner: Machine,
    books: Books,
    /// Whether the group has left the rules of 0.6.0, under which stored blocks must replay.
    is_upgraded: bool,
    pub(super) announcements: Announcements,
}

fn encoded_len(value: &impl Serialize) -> usize {
    postcard::serialize_with_flavor(value, Size::default()).unwrap_or(0)
}

/// Counts the bytes that are written.
struct Counter(u64);

impl Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Guarded {
    pub(super) fn new(mut inner: Machine) -> Self {
        inner.apply_at(0, Command::Upgrade, |_| {});
        Self {
            inner,
            books: Books::default(),
            is_upgraded: false,
            announcements: Announcements::default(),
        }
    }

    pub(crate) fn answer(&self, question: Question) -> Reply {
        self.inner.query(question)
    }

    pub(crate) const fn wants(&self) -> &BTreeMap<Hash, Want> {
        &self.books.wants
    }

    pub(super) fn closes_ms(&self, subject: &Hash) -> Option<u64> {
        self.inner.auction.closes_ms(subject)
    }

    pub(super) fn vouched_until_ms(&self, holder: &PeerId) -> u64 {
        self.books.quotas.vouched_until_ms(holder)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.inner.auction.now_ms()
    }

    fn propose(&mut self, sender: &PeerId, proposal: Proposal) -> Result<(), Denial> {
        let (now_ms, messages) = (self.now_ms(), proposal.messages());
        let size = (messages.len().max(1), encoded_len(&proposal));
        (self.books.quotas.take_messages(sender, size, now_ms)).map_err(Denial::Exceeded)?;
        let subject = match &proposal {
            Proposal::Ask(request) if request.requester.0 != *sender.as_bytes() => {
                return Err(Denial::Refused(Refusal::InvalidSignature));
            }
            Proposal::Ask(request) => request.id(),
            _ => messages[0].hash(),
        };
        let assessment = self.inner.assess(&proposal);
        if assessment.crowds {
            return Err(Denial::Exceeded(Exceeded::Crowded));
        }
        if matches!(proposal, Proposal::Publish(..))
            && assessment.verdict.is_ok()
            && !assessment.cancels_pending
            && !self.inner.auction.has_accepted(messages)
        {
            let gas = quota::transactions(messages).fold(0, u64::saturating_add);
            let cost = (gas.div_ceil(TGAS), self.inner.market.client_tgas_per_hour);
            (self.books.quotas.take_gas(sender, cost, now_ms)).map_err(Denial::Exceeded)?;
        }
        if matches!(proposal, Proposal::Ask(_)) && now_ms >= self.books.parameters_ms + ACTIVE_MS {
            self.want_routine(0);
        }
        let is_unticketed_request = matches!(proposal, Proposal::Ask(_))
            && assessment.verdict.is_ok()
            && self.vouched_until_ms(sender) == 0;
        self.inner.announces_requests = !is_unticketed_request || {
            let solvers = self.inner.auction.solvers();
            self.announcements.admit(subject, solvers, now_ms)
        };
        let mut verdict = Ok(());
        self.inner.apply_at(now_ms, proposal.into(), |event| {
            if let Event::Refused {
                subject: refused,
                why,
            } = event
                && *refused == subject
            {
                verdict = Err(Denial::Refused(why.clone()));
            }
        });
        verdict
    }

    fn take_want(&mut self, sender: &PeerId, id: Hash, needs: Needs) -> Result<(), Exceeded> {
        let (id, now_ms, quotas) = (answer_id(sender, id), self.now_ms(), &mut self.books.quotas);
        // Clients repeat the request until it is answered.
        if !self.books.wants.contains_key(&id) {
            quotas.take_messages(sender, (0, encoded_len(&needs)), now_ms)?;
            quotas.take_calls(sender, needs.calls().max(1), now_ms)?;
            let is_urgent = quotas.vouched_until_ms(sender) > 0;
            self.want(id, needs, is_urgent, None);
        }
        Ok(())
    }

    fn measure(&mut self) {
        let mut counter = Counter(0);
        self.save(&mut counter).expect("counting cannot fail");
        self.books.quotas.state_bytes = counter.0;
    }
}

impl StateMachine for Guarded {
    type Command = Input;
    /// Anybody can have the group answer a query, so questions are put to a replica instead.
    type Query = ();
    type QueryResult = Result<(), Denial>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.inner.signature()
    }

    fn apply(&mut self, input: Input, ctx: &dyn ApplyContext) {
        self.apply_with_result(input, ctx);
    }

    fn apply_with_result(
        &mut self,
        input: Input,
        ctx: &dyn ApplyContext,
    ) -> Option<Self::QueryResult> {
        let who = ctx.sender()?;
        match input {
            Input::Propose(proposal) => return Some(self.propose(&who, proposal)),
            Input::Want(id, needs) => {
                return Some(self.take_want(&who, id, needs).map_err(Denial::Exceeded));
            }
            _ if !ctx.validators().contains(&who) => {}
            Input::Record {
                settlement,
                replaces,
                sender,
                transaction,
            } => self.record(who, settlement, replaces, sender, transaction),
            Input::Trouble(why) => self.note_trouble(who, why),
            Input::Report(fact) => self.report(who, fact, ctx),
        }
        None
    }

    fn query(&self, (): ()) -> Self::QueryResult {
        Ok(())
    }

    fn save(&self, out: &mut dyn Write) -> io::Result<bool> {
        postcard::to_io(&self.books, &mut *out).map_err(io::Error::other)?;
        self.inner.save(out)
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        let (books, mut rest) = postcard::take_from_bytes(&bytes).map_err(io::Error::other)?;
        self.books = books;
        self.inner.restore(&mut rest)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

impl mosaik_bft::Machine for Guarded {
    fn check(input: &Input) -> bool {
        let Input::Propose(proposal) = input else {
            return !matches!(input, Input::Want(_, needs) if needs.calls() > Needs::MAX_CALLS);
        };
        let is_well_formed = match proposal {
            Proposal::Ask(request) => request.wait_ms.is_multiple_of(SLOT_MS),
            Proposal::Publish(messages, terms) => {
                !messages.is_empty() && terms.not_before_ms.is_multiple_of(SLOT_MS)
            }
            Proposal::RoutedQuote(.., others) => others.len() <= Terms::MAX_ENTRIES,
            Proposal::Quote(..) => true,
        };
        // Decoding a message does not verify it.
        let mut messages = proposal.messages().iter();
        is_well_formed
            && messages.all(|it| it.check_again().and_then(|()| it.check_format()).is_ok())
    }

    /// The auction's clock moves in whole slots, so every window closes on one. The quotes that are
    /// sealed until then are applied just before this call, and no quote after them counts.
    fn tick(&mut self, ctx: &dyn ApplyContext) {
        let now_ms = committed_ms(ctx) / SLOT_MS * SLOT_MS;
        ctx.validators().clone_into(&mut self.books.validators);
        self.update_margin();
        if now_ms == self.now_ms() {
            return;
        }
        self.inner.apply_at(now_ms, Command::Tick, |_| {});
        let books = &mut self.books;
        books.quotas.expire(now_ms);
        (books.wants).retain(|_, want| want.failure.is_some() || now_ms < want.since_ms + WANT_MS);
        let is_routine = now_ms >= books.routine_ms + ROUTINE_MS;
        if is_routine {
            books.routine_ms = now_ms;
            self.measure();
        }
        let auction = &self.inner.auction;
        let is_unknown = auction
            .chain()
            .is_none_or(|it| it.height == 0 || it.trouble.is_some());
        let interval_ms = if is_unknown { ACTIVE_MS } else { IDLE_MS };
        if is_routine && !auction.stale(1).accounts.is_empty() {
            self.want_routine(STALE_PER_ROUTINE);
        } else if now_ms >= self.books.parameters_ms + interval_ms {
            self.want_routine(0);
        }
    }

    fn set_upgraded(&mut self, is_upgraded: bool) {
        self.is_upgraded = is_upgraded;
        self.update_margin();
    }
}
