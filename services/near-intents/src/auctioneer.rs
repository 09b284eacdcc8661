//! The auctioneer role: proposes users' orders and solvers' bids to the group, and publishes the
//! results.

use {
    crate::{
        Failure,
        machine::{Machine, Notice, Question, Reply, Seat},
        market,
        messages::{Ask, Asks, Bid, Bids, Open, Opened, Order, Orders, Update, Updates},
        meter,
        node::Node,
    },
    mosaik::{
        Group, ProducerOf, StreamConsumer, StreamProducer, Weak,
        futures::StreamExt,
        groups::{Index, QueryResultAt},
    },
    near_intents_core::{
        Hash, Signed, Verified,
        auction::{Command, Status, Terms},
    },
    std::time::{Duration, Instant},
    tokio::{
        sync::broadcast::{Receiver, error::RecvError},
        task::JoinSet,
    },
};

/// How often the leader checks whether a clock tick is due.
const TICK_INTERVAL: Duration = Duration::from_millis(20);
/// How long a follower waits before proposing a message itself. Every auctioneer receives every
/// message, and normally the leader proposes it.
const FOLLOWER_DELAY: Duration = Duration::from_millis(500);
/// How long the log must be idle before the state digest is printed.
const IDLE_PERIOD: Duration = Duration::from_millis(500);
/// The minimum interval between log lines about failed messages.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of messages processed concurrently. Receiving pauses at this limit.
const MAX_MESSAGES: usize = 10_000;

/// An output line with an auctioneer's log position and state digest, for comparing replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct State(String);

impl State {
    const AFTER: &str = " commands: state ";

    fn new(position: Index, digest: Hash) -> Self {
        Self(format!("{position}{}{digest}", Self::AFTER))
    }

    /// Parses a line of an auctioneer's output. Returns `None` if it is not a state line.
    pub(crate) fn read(line: &str) -> Option<Self> {
        line.contains(Self::AFTER).then(|| Self(line.to_owned()))
    }
}

impl core::fmt::Display for State {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Clone)]
struct Auctioneer {
    group: Group<Machine>,
    opened: ProducerOf<Opened>,
    asks: ProducerOf<Asks>,
    updates: ProducerOf<Updates>,
}

enum Purpose {
    Publish(Terms),
    /// A quote for the intent or request with this hash.
    Quote(Hash),
}

/// Serves until the network closes.
pub(crate) async fn run(node: &Node) -> Result<(), Failure> {
    let network = node.join().await?;
    network.discovery().add_tags("auctioneer");
    let (machine, notices) = Machine::new(market::rules(), Seat::Auctioneer);
    let node = Auctioneer {
        group: node.group(&network, machine)?,
        opened: Opened::producer(&network),
        asks: Asks::producer(&network),
        updates: Updates::producer(&network),
    };
    let mut orders = Orders::consumer(&network);
    let mut bids = Bids::consumer(&network);
    tokio::spawn(node.clone().report_leadership());
    tokio::spawn(node.clone().report_state());
    tokio::spawn(meter::watch(node.group.clone()));
    tokio::spawn(node.clone().commit_ticks());
    tokio::spawn(node.clone().forward_notices(notices));
    // Spawn a task per message, so that one slow query does not delay the other messages.
    let mut messages = JoinSet::new();
    let mut failures = FailureLog::default();
    loop {
        let has_capacity = messages.len() < MAX_MESSAGES;
        tokio::select! {
            order = orders.next(), if has_capacity => match order {
                Some(order) => drop(messages.spawn(node.clone().take_order(order))),
                None => return Ok(()),
            },
            bid = bids.next(), if has_capacity => match bid {
                Some(bid) => drop(messages.spawn(node.clone().take_bid(bid))),
                None => return Ok(()),
            },
            Some(done) = messages.join_next() => {
                if let Err(why) = done? {
                    failures.add(&why);
                }
            }
        }
    }
}

/// A rate-limited log of failed messages. Senders retry them, but operators may need the cause.
#[derive(Default)]
struct FailureLog {
    count: u64,
    reported: Option<Instant>,
}

impl FailureLog {
    /// Counts a failure. Logging is rate-limited because a busy group can fail thousands of
    /// messages for the same reason.
    fn add(&mut self, why: &Failure) {
        meter::ineffective();
        self.count += 1;
        if self
            .reported
            .is_none_or(|reported| reported.elapsed() >= LOG_INTERVAL)
        {
            eprintln!("{} messages failed so far; last error: {why}", self.count);
            self.reported = Some(Instant::now());
        }
    }
}

impl Auctioneer {
    async fn report_leadership(self) {
        loop {
            self.group.when().is_leader().await;
            println!("leads");
            self.group.when().is_follower().await;
        }
    }

    /// Prints the state digest whenever the log goes idle, so that replicas can be compared.
    async fn report_state(self) {
        let (mut seen, mut reported) = (Index::zero(), Index::zero());
        loop {
            tokio::time::sleep(IDLE_PERIOD).await;
            let now = self.group.committed();
            if now != reported && core::mem::replace(&mut seen, now) == now {
                let answer = self.group.query(Question::Digest, Weak).await;
                if let Ok(QueryResultAt {
                    result: Reply::Digest(digest),
                    at_position,
                    ..
                }) = answer
                {
                    println!("{}", State::new(at_position, digest));
                    reported = at_position;
                }
            }
        }
    }

    /// While this node leads, submits the tick commands that advance the auction's clock when due.
    async fn commit_ticks(self) {
        let mut ticks = tokio::time::interval(TICK_INTERVAL);
        loop {
            ticks.tick().await;
            if !self.group.is_leader() {
                continue;
            }
            let next = self.ask(Question::NextTick).await;
            let due = |next_ms| next_ms <= market::now_ms();
            if matches!(next, Ok(Reply::NextTick(Some(next_ms))) if due(next_ms))
                && let Err(why) = self.group.execute(Command::Tick).await
            {
                eprintln!("failed to commit clock tick: {why}");
            }
        }
    }

    async fn forward_notices(self, mut notices: Receiver<Notice>) {
        loop {
            match notices.recv().await {
                Ok(Notice::Open(intent)) => self.announce(&intent),
                Ok(Notice::Asked(request)) => {
                    // Best effort: if no solver receives the request, it gets no quotes.
                    if let Some(ask) = Ask::new(&request, market::rules().fee) {
                        drop(self.asks.try_send(ask));
                    }
                }
                Ok(Notice::Update(intent, status)) => self.update(intent, status),
                Ok(Notice::Quoted(_) | Notice::Settled { .. }) => {}
                Err(RecvError::Lagged(missed)) => eprintln!("lagging: dropped {missed} notices"),
                Err(RecvError::Closed) => return,
            }
        }
    }

    async fn take_order(self, order: Order) -> Result<(), Failure> {
        let signed = Signed::from_json(&order.signed)?;
        let hash = signed.hash();
        // A user resends an order after missing its status, or because solvers missed the intent.
        // So if the intent is already known, publish its status and announce it again.
        let known = self.ask(Question::Status(hash)).await?;
        meter::received(!matches!(&known, Reply::Status(Status::Unknown, _)));
        match known {
            Reply::Status(Status::Unknown | Status::Refused(_), _) => {
                self.propose(hash, signed, Purpose::Publish(order.terms))
                    .await?;
            }
            Reply::Status(status, intent) => {
                if let Some(intent) = intent {
                    self.announce(&intent);
                }
                self.update(hash, status);
            }
            _ => {}
        }
        Ok(())
    }

    async fn take_bid(self, bid: Bid) -> Result<(), Failure> {
        let signed = Signed::from_json(&bid.signed)?;
        let hash = signed.hash();
        let known = self.ask(Question::Knows(hash)).await?;
        meter::received(matches!(known, Reply::Knows(true)));
        if let Reply::Knows(false) = known {
            self.propose(hash, signed, Purpose::Quote(bid.intent))
                .await?;
        }
        Ok(())
    }

    /// Verifies a message's signature, so that other members need not, and proposes it to the
    /// group. A follower first waits `FOLLOWER_DELAY`, and skips the message if another member
    /// has committed it in the meantime.
    async fn propose(&self, hash: Hash, signed: Signed, purpose: Purpose) -> Result<(), Failure> {
        if !self.group.is_leader() {
            tokio::time::sleep(FOLLOWER_DELAY).await;
            if let Reply::Knows(true) = self.ask(Question::Knows(hash)).await? {
                return Ok(());
            }
        }
        let command = match (Verified::new(signed), purpose) {
            (Ok(signed), Purpose::Publish(terms)) => Command::Publish { signed, terms },
            (Ok(signed), Purpose::Quote(subject)) => Command::Quote { subject, signed },
            (Err(why), _) => {
                self.update(hash, Status::Refused(why));
                return Ok(());
            }
        };
        let done = self.group.execute(command).await;
        done.map(drop).map_err(|why| why.to_string().into())
    }

    async fn ask(&self, question: Question) -> Result<Reply, Failure> {
        let answer = self.group.query(question, Weak).await;
        answer
            .map(QueryResultAt::into)
            .map_err(|why| why.to_string().into())
    }

    /// Announces a pending intent to solvers. This is best effort: the intent is announced again
    /// when the user resends the order.
    fn announce(&self, intent: &Verified) {
        drop(self.opened.try_send(Open::new(intent)));
    }

    /// Publishes an intent's status. This is best effort: a user who misses it resends the order.
    fn update(&self, intent: Hash, status: Status) {
        drop(self.updates.try_send(Update { intent, status }));
    }
}
