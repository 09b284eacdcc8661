//! [`Machine`]: the auction as the state machine of a group.

use {
    crate::{
        market::{self, Market},
        meter::Meter,
        waiters::Waiters,
    },
    mosaik::{
        UniqueId,
        groups::{ApplyContext, LeadershipPreference, LogReplaySync, StateMachine},
    },
    near_intents_core::{
        AccountId, Auction, Deltas, Fee, Hash, Ledger, Refusal, Salt, Verified,
        auction::{
            ChainStatus, Command, Event, Needs, Offer, Open, Parameters, Progress, Reputation,
            Request, Settlement, Status, Submission, Terms,
        },
    },
    serde::{Deserialize, Serialize},
    std::{
        cmp::Reverse,
        io::{self, Read, Write},
        slice,
        sync::Arc,
        time::SystemTime,
    },
    tokio::sync::broadcast,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Seat {
    /// A voter, which orders and stores commands.
    Auctioneer,
    /// A non-voting observer: a relayer, a gateway or the load generator.
    Relayer,
}

impl Seat {
    pub(crate) const fn preference(self) -> LeadershipPreference {
        match self {
            Self::Auctioneer => LeadershipPreference::Normal,
            Self::Relayer => LeadershipPreference::Observer,
        }
    }
}

/// A notification to this node's tasks about the effect of a committed command.
#[derive(Clone, Debug)]
pub(crate) enum Notice {
    Open(Announced),
    Asked(Request, Fee),
    /// A settlement was created.
    Matched,
    Wanted(Hash, Arc<Needs>),
    Answered(Hash),
    Settled {
        intent: Hash,
        quote: Hash,
        transaction: String,
    },
}

/// A pending intent, with what solvers need to quote for it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Announced {
    pub(crate) intent: Verified,
    pub(crate) imbalance: Deltas,
    pub(crate) fee: Fee,
}

/// The state of the auction as relayers and gateways need it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Overview {
    /// `None` until the auction follows the chain.
    pub(crate) chain: Option<ChainStatus>,
    pub(crate) fee: Fee,
    /// The relayer whose lease has not expired.
    pub(crate) relayer: Option<Hash>,
    pub(crate) last_relayer: Option<Hash>,
    /// The ids of the oldest settlements that are not final.
    pub(crate) unsettled: Vec<Hash>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    Status(Hash),
    Knows(Hash),
    NextTick,
    /// A page of settlements, given the first index and the maximum count.
    Settlements(u64, usize),
    HasAccepted(Vec<Verified>),
    /// The ledger without the open settlements.
    Ledger,
    /// Whether all balances add up to what was deposited.
    AddsUp,
    /// The overview, with up to the given count of unsettled settlements.
    Overview(usize),
    /// The hash of the state, for comparing replicas.
    Digest,
    /// The open requests and intents, up to the given count.
    Open(usize),
    /// The latest settlements, up to the given count.
    Latest(usize),
    Settlement(Hash),
    /// The quotes for a request.
    Offers(Hash),
    /// Whether the auction would accept this proposal. Nothing is written to the log.
    Assess(Proposal),
    /// The facts on the chain that decide about this proposal.
    Needs(Proposal),
    /// The facts to read periodically, for up to the given count of pending intents.
    Stale(usize),
    /// These needs, plus the nonces that show which open settlements their balances include.
    Witnesses(Needs),
    /// Whether the ledger has these parameters.
    Agrees(Option<Parameters>),
    /// The suspended solvers and those with the most wins, up to the given count.
    Solvers(usize),
    IsUpgraded,
    /// The current salt, if it is known.
    Salt,
    /// Which of these cancellations this shard must decide.
    Concerned(Vec<Verified>),
    /// Whether this is a stored request or a pending intent.
    HasSubject(Hash),
    /// Whether this settlement could take funds that an older one needs.
    MustWait(Hash),
}

/// A command submitted on behalf of a client outside the group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Proposal {
    Ask(Request),
    Quote(Hash, Verified),
    Publish(Vec<Verified>, Terms),
    /// A quote with the hashes of the quotes that it needs.
    RoutedQuote(Hash, Verified, Vec<Hash>),
}

/// Whether the auction would accept a proposal, and what decides how it is charged.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Assessment {
    pub(crate) verdict: Result<(), Refusal>,
    /// The first signer that is known to have funds.
    pub(crate) funded: Option<AccountId>,
    /// Whether every message cancels a pending intent.
    pub(crate) cancels_pending: bool,
    /// Whether the proposal would take room that is kept for messages that do not stay long.
    pub(crate) crowds: bool,
}

impl Proposal {
    pub(crate) fn messages(&self) -> &[Verified] {
        match self {
            Self::Ask(_) => &[],
            Self::Quote(_, signed) | Self::RoutedQuote(_, signed, _) => slice::from_ref(signed),
            Self::Publish(messages, _) => messages,
        }
    }

    /// Returns the stored quotes that would execute with the messages.
    fn quotes(&self) -> &[Hash] {
        match self {
            Self::Ask(_) | Self::Quote(..) => &[],
            Self::RoutedQuote(.., others) => others,
            Self::Publish(_, terms) => &terms.quotes,
        }
    }
}

impl From<Proposal> for Command {
    fn from(proposal: Proposal) -> Self {
        match proposal {
            Proposal::Ask(request) => Self::Ask(request),
            Proposal::Quote(subject, signed) => Self::Quote { subject, signed },
            Proposal::RoutedQuote(subject, signed, others) => Self::RoutedQuote {
                subject,
                signed,
                others,
            },
            Proposal::Publish(messages, terms) => match <[Verified; 1]>::try_from(messages) {
                Ok([signed]) => Self::Publish { signed, terms },
                Err(messages) => Self::PublishBatch { messages, terms },
            },
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The status, and the intent itself while it is pending.
    Status(Status, Option<Announced>),
    Is(bool),
    NextTick(Option<u64>),
    Settlements(Vec<Settlement>),
    Ledger(Box<Ledger>),
    Overview(Overview),
    Needs(Needs),
    Solvers(Vec<(AccountId, Reputation)>),
    Digest(Hash),
    Open(Vec<Open>),
    Settlement(Option<Box<(Settlement, Option<Submission>)>>),
    /// The offers, and whether the request still accepts quotes.
    Offers(Vec<Offer>, bool),
    Assessment(Assessment),
    Salt(Option<Salt>),
    Hashes(Vec<Hash>),
}

/// The capacity of the notice channel. A lagging receiver misses the oldest notices.
const NOTICE_CAPACITY: usize = 10_000;

pub(crate) struct Machine {
    pub(crate) market: Arc<Market>,
    waiters: Waiters,
    pub(crate) auction: Auction,
    /// Whether the next request for quotes causes a notice.
    pub(crate) announces_requests: bool,
    seat: Seat,
    notices: broadcast::Sender<Notice>,
    meter: Meter,
}

impl Machine {
    pub(crate) fn new(
        market: Arc<Market>,
        seat: Seat,
        waiters: Waiters,
    ) -> (Self, broadcast::Receiver<Notice>) {
        let (notices, receiver) = broadcast::channel(NOTICE_CAPACITY);
        let machine = Self {
            auction: market.auction(),
            market,
            waiters,
            announces_requests: true,
            seat,
            notices,
            meter: Meter::default(),
        };
        (machine, receiver)
    }

    fn announced(&self, hash: &Hash) -> Option<Announced> {
        Some(Announced {
            intent: self.auction.intent(hash)?.clone(),
            imbalance: self.auction.imbalance(hash)?.clone(),
            fee: self.auction.ledger().fee(),
        })
    }

    pub(crate) fn assess(&self, proposal: &Proposal) -> Assessment {
        let (auction, messages) = (&self.auction, proposal.messages());
        let verdict = match proposal {
            Proposal::Ask(request) => auction.check_request(request),
            Proposal::Quote(subject, signed) | Proposal::RoutedQuote(subject, signed, _) => auction
                .check_routed_quote(subject, signed, proposal.quotes())
                .map(drop),
            Proposal::Publish(messages, terms) => auction.check_batch(messages, terms),
        };
        let funded = messages.iter().find(|one| auction.is_funded(one));
        Assessment {
            verdict,
            crowds: match proposal {
                Proposal::Ask(_) => false,
                Proposal::Quote(subject, _) | Proposal::RoutedQuote(subject, ..) => {
                    auction.quote_would_crowd(subject)
                }
                Proposal::Publish(messages, terms) => auction.would_crowd(messages, terms),
            },
            funded: funded.map(|one| one.payload().signer_id.clone()),
            cancels_pending: messages.iter().all(|one| auction.cancels_pending(one)),
        }
    }

    /// Returns whether a member of a settlement may be a quote. A routing solver need not sell.
    fn may_be_quote(&self, member: &Verified) -> bool {
        let signer = &member.payload().signer_id;
        market::sells(member) || self.auction.solvers().any(|(solver, _)| solver == signer)
    }

    /// Applies a command, and tells this node's tasks about it. `watch` sees each event first.
    pub(crate) fn apply_at(
        &mut self,
        time_ms: u64,
        command: Command,
        mut watch: impl FnMut(&Event),
    ) {
        for event in self.auction.apply(time_ms, command) {
            watch(&event);
            self.meter.count(&event, &self.auction);
            self.notify(event);
        }
    }

    fn notify(&self, event: Event) {
        // Ignore send errors, which only mean that no task is listening.
        let notify = |notice| drop(self.notices.send(notice));
        match event {
            Event::Published(hash) | Event::Reopened(hash) => {
                // Announce the intent only if it is still pending; it may have matched immediately.
                if let Some(intent) = self.announced(&hash) {
                    notify(Notice::Open(intent));
                }
                self.waiters.wake(&hash);
            }
            Event::Asked(id) if self.announces_requests => {
                if let Some((request, true)) = self.auction.request(&id) {
                    notify(Notice::Asked(request.clone(), self.auction.ledger().fee()));
                }
            }
            Event::Quoted { subject: id, .. }
            | Event::Refused { subject: id, .. }
            | Event::Closed(id) => self.waiters.wake(&id),
            Event::Matched(index) | Event::Progressed(index) => {
                for settlement in self.auction.settlements(index, 1) {
                    match (&settlement.progress, &settlement.members[..]) {
                        (Progress::Matched, _) => notify(Notice::Matched),
                        (Progress::Settled(transaction), [intent, others @ ..]) => {
                            for quote in others.iter().filter(|other| self.may_be_quote(other)) {
                                notify(Notice::Settled {
                                    intent: intent.hash(),
                                    quote: quote.hash(),
                                    transaction: transaction.clone(),
                                });
                            }
                        }
                        _ => {}
                    }
                    for member in &settlement.members {
                        self.waiters.wake(&member.hash());
                    }
                }
            }
            Event::Wanted { id, needs } => notify(Notice::Wanted(id, Arc::new(needs))),
            Event::Answered(id) => {
                self.waiters.wake(&id);
                notify(Notice::Answered(id));
            }
            _ => {}
        }
    }
}

pub(crate) fn committed_ms(ctx: &dyn ApplyContext) -> u64 {
    let time = ctx.committed_time().duration_since(SystemTime::UNIX_EPOCH);
    time.map_or(0, |time| time.as_millis() as u64)
}

impl StateMachine for Machine {
    type Command = Command;
    type Query = Question;
    type QueryResult = Reply;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.market.signature()
    }

    fn apply(&mut self, command: Command, ctx: &dyn ApplyContext) {
        self.apply_at(committed_ms(ctx), command, |_| {});
    }

    fn query(&self, question: Question) -> Reply {
        match question {
            Question::Status(hash) => {
                Reply::Status(self.auction.status(&hash), self.announced(&hash))
            }
            Question::Knows(hash) => Reply::Is(self.auction.knows(&hash)),
            Question::HasAccepted(messages) => Reply::Is(self.auction.has_accepted(&messages)),
            Question::NextTick => Reply::NextTick(self.auction.next_tick_ms()),
            Question::Settlements(from, max) => {
                Reply::Settlements(self.auction.settlements(from, max).cloned().collect())
            }
            Question::Ledger => Reply::Ledger(Box::new(self.auction.settled_ledger())),
            Question::AddsUp => Reply::Is(self.auction.adds_up()),
            Question::Overview(max) => Reply::Overview(Overview {
                chain: self.auction.chain().cloned(),
                fee: self.auction.ledger().fee(),
                relayer: self.auction.relayer().map(|(relayer, _)| relayer),
                last_relayer: self.auction.last_relayer(),
                unsettled: self.auction.unsettled().take(max).collect(),
            }),
            Question::Digest => Reply::Digest(self.auction.digest()),
            Question::Open(max) => Reply::Open(self.auction.open(max)),
            Question::Latest(max) => {
                Reply::Settlements(self.auction.latest(max).cloned().collect())
            }
            Question::Settlement(id) => {
                let settlement = self.auction.settlement(&id).cloned();
                let submission = self.auction.submission(&id).cloned();
                Reply::Settlement(settlement.map(|found| Box::new((found, submission))))
            }
            Question::Offers(id) => {
                let is_open = self.auction.request(&id).is_some_and(|(_, open)| open);
                Reply::Offers(self.auction.offers(&id), is_open)
            }
            Question::Assess(proposal) => Reply::Assessment(self.assess(&proposal)),
            Question::Needs(proposal) => {
                Reply::Needs(self.auction.needs(proposal.messages(), proposal.quotes()))
            }
            Question::Concerned(messages) => Reply::Hashes(self.auction.concerned(&messages)),
            Question::HasSubject(id) => {
                Reply::Is(self.auction.request(&id).is_some() || self.auction.intent(&id).is_some())
            }
            Question::MustWait(id) => Reply::Is(self.auction.must_wait(&id)),
            Question::IsUpgraded => Reply::Is(self.auction.is_upgraded()),
            Question::Salt => {
                let is_read = self.auction.chain().is_some_and(|it| it.height > 0);
                Reply::Salt(is_read.then(|| self.auction.ledger().salt()))
            }
            Question::Stale(max) => Reply::Needs(self.auction.stale(max)),
            Question::Witnesses(mut needs) => {
                self.auction.add_witnesses(&mut needs);
                Reply::Needs(needs)
            }
            Question::Agrees(parameters) => {
                let ledger = self.auction.ledger();
                Reply::Is(parameters.is_none_or(|read| read.match_ledger(ledger)))
            }
            Question::Solvers(max) => {
                let now_ms = self.auction.now_ms();
                let mut solvers: Vec<_> = self.auction.solvers().collect();
                solvers.sort_by_key(|(_, it)| {
                    Reverse((it.suspended_until_ms > now_ms, it.wins, it.quotes))
                });
                let first = solvers.into_iter().take(max);
                Reply::Solvers(first.map(|(who, it)| (who.clone(), it.clone())).collect())
            }
        }
    }

    fn start_over(&mut self) -> bool {
        self.auction = self.market.auction();
        self.meter = Meter::default();
        true
    }

    fn save(&self, out: &mut dyn Write) -> io::Result<bool> {
        self.auction.save(out).map(|()| true)
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        self.meter = Meter::default();
        self.auction.restore(from).map(|()| true)
    }

    fn digest(&self) -> Option<UniqueId> {
        Some(UniqueId::from_bytes(self.auction.digest().0))
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        self.seat.preference()
    }
}
