//! [`Machine`]: the auction as the state machine of a group.

use {
    crate::meter::Meter,
    mosaik::{
        UniqueId,
        groups::{ApplyContext, LeadershipPreference, LogReplaySync, StateMachine},
    },
    near_intents_core::{
        AccountId, Amounts, Auction, Hash, Refusal, Verified,
        auction::{
            Command, Config, Event, Offer, Open, Progress, Request, Settlement, Status, Terms,
        },
    },
    serde::{Deserialize, Serialize},
    std::{
        io::{self, Read, Write},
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

/// A notification to this node's tasks about the effect of a committed command.
#[derive(Clone, Debug)]
pub(crate) enum Notice {
    Open(Verified),
    Asked(Request),
    /// The request or intent with this hash received a quote, or the request stopped taking quotes.
    Quoted(Hash),
    Update(Hash, Status),
    Settled {
        intent: Hash,
        quote: Hash,
        transaction: String,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Question {
    Status(Hash),
    Knows(Hash),
    NextTick,
    /// A page of settlements, given the first index and the maximum count.
    Settlements(u64, usize),
    Balances(AccountId),
    /// Whether all balances add up to what was deposited.
    AddsUp,
    /// The relayer that holds the lease to submit settlements.
    Relayer,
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
    Check(Proposal),
}

/// A command submitted on behalf of a client outside the group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Proposal {
    Ask(Request),
    Quote(Hash, Verified),
    Publish(Verified, Terms),
}

impl From<Proposal> for Command {
    fn from(proposal: Proposal) -> Self {
        match proposal {
            Proposal::Ask(request) => Self::Ask(request),
            Proposal::Quote(subject, signed) => Self::Quote { subject, signed },
            Proposal::Publish(signed, terms) => Self::Publish { signed, terms },
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The status, and the intent itself while it is pending.
    Status(Status, Option<Verified>),
    Knows(bool),
    NextTick(Option<u64>),
    Settlements(Vec<Settlement>),
    Balances(Amounts),
    AddsUp(bool),
    Relayer(Option<Hash>),
    Digest(Hash),
    Open(Vec<Open>),
    Settlement(Option<Box<Settlement>>),
    /// The offers, and whether the request still accepts quotes.
    Offers(Vec<Offer>, bool),
    Check(Result<(), Refusal>),
}

/// The capacity of the notice channel. A lagging receiver misses the oldest notices, and users
/// recover by resending their orders.
const NOTICE_CAPACITY: usize = 10_000;

pub(crate) struct Machine {
    config: Config,
    auction: Auction,
    seat: Seat,
    notices: broadcast::Sender<Notice>,
    meter: Meter,
}

impl Machine {
    pub(crate) fn new(config: Config, seat: Seat) -> (Self, broadcast::Receiver<Notice>) {
        let (notices, receiver) = broadcast::channel(NOTICE_CAPACITY);
        let auction = Auction::new(config.clone());
        let machine = Self {
            config,
            auction,
            seat,
            notices,
            meter: Meter::default(),
        };
        (machine, receiver)
    }

    fn notify(&self, event: &Event) {
        // Ignore send errors, because some nodes, such as relayers, have no receiver for notices.
        let notify = |notice| drop(self.notices.send(notice));
        let update = |hash: Hash| notify(Notice::Update(hash, self.auction.status(&hash)));
        match event {
            Event::Published(hash) => {
                // Announce the intent only if it is still pending; it may have matched immediately.
                if let Some(intent) = self.auction.intent(hash) {
                    notify(Notice::Open(intent.clone()));
                }
                update(*hash);
            }
            Event::Asked(id) => {
                if let Some((request, true)) = self.auction.request(id) {
                    notify(Notice::Asked(request.clone()));
                }
            }
            Event::Quoted { subject: id, .. } | Event::Closed(id) => notify(Notice::Quoted(*id)),
            Event::Matched(index) | Event::Progressed(index) => {
                for settlement in self.auction.settlements(*index, 1) {
                    if let (Progress::Settled(transaction), [intent, quote]) =
                        (&settlement.progress, &settlement.members[..])
                    {
                        notify(Notice::Settled {
                            intent: intent.hash(),
                            quote: quote.hash(),
                            transaction: transaction.clone(),
                        });
                    }
                    settlement
                        .members
                        .iter()
                        .for_each(|member| update(member.hash()));
                }
            }
            Event::Refused { subject, why } => {
                notify(Notice::Update(*subject, Status::Refused(why.clone())));
            }
            _ => {}
        }
    }
}

impl StateMachine for Machine {
    type Command = Command;
    type Query = Question;
    type QueryResult = Reply;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        // Include the config, because members with different rules would diverge.
        UniqueId::from("near-intents.auction.1").derive(format!("{:?}", self.config))
    }

    fn apply(&mut self, command: Command, ctx: &dyn ApplyContext) {
        let time = ctx.committed_time().duration_since(SystemTime::UNIX_EPOCH);
        let time_ms = time.map_or(0, |time| time.as_millis() as u64);
        for event in self.auction.apply(time_ms, command) {
            self.meter.count(&event, &self.auction);
            self.notify(&event);
        }
    }

    fn query(&self, question: Question) -> Reply {
        match question {
            Question::Status(hash) => Reply::Status(
                self.auction.status(&hash),
                self.auction.intent(&hash).cloned(),
            ),
            Question::Knows(hash) => Reply::Knows(self.auction.knows(&hash)),
            Question::NextTick => Reply::NextTick(self.auction.next_tick_ms()),
            Question::Settlements(from, max) => {
                Reply::Settlements(self.auction.settlements(from, max).cloned().collect())
            }
            Question::Balances(account) => {
                Reply::Balances(self.auction.ledger().balances(&account))
            }
            Question::AddsUp => Reply::AddsUp(self.auction.adds_up()),
            Question::Relayer => {
                let holder = self.auction.relayer();
                Reply::Relayer(holder.map(|(relayer, _)| relayer))
            }
            Question::Digest => Reply::Digest(self.auction.digest()),
            Question::Open(max) => Reply::Open(self.auction.open(max)),
            Question::Latest(max) => {
                Reply::Settlements(self.auction.latest(max).cloned().collect())
            }
            Question::Settlement(id) => {
                let settlement = self.auction.settlement(&id).cloned();
                Reply::Settlement(settlement.map(Box::new))
            }
            Question::Offers(id) => {
                let is_open = self.auction.request(&id).is_some_and(|(_, open)| open);
                Reply::Offers(self.auction.offers(&id), is_open)
            }
            Question::Check(proposal) => Reply::Check(match &proposal {
                Proposal::Ask(request) => self.auction.check_request(request),
                Proposal::Quote(subject, signed) => {
                    self.auction.check_quote(subject, signed).map(drop)
                }
                Proposal::Publish(signed, terms) => {
                    self.auction.check_intent(signed, terms).map(drop)
                }
            }),
        }
    }

    fn start_over(&mut self) -> bool {
        self.auction = Auction::new(self.config.clone());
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
        match self.seat {
            Seat::Auctioneer => LeadershipPreference::Normal,
            Seat::Relayer => LeadershipPreference::Observer,
        }
    }
}
