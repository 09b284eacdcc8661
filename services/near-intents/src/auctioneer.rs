//! The auctioneer role: proposes users' orders and solvers' bids to the group, and publishes the
//! results.

use {
    crate::{
        Failure,
        admission::{self, Read},
        council::Council,
        deployment::{self, Served},
        failures::FailureLog,
        handler::{self, Handlers},
        health,
        machine::{Announced, Machine, Notice, Proposal, Question, Reply, Seat},
        market,
        messages::{Ask, Bid, Open, Order, Update},
        meter,
        node::Node,
        quota::Streams,
        relayer::Funding,
        shards,
        tickets::Validators,
    },
    mosaik::{
        Group, Network, Weak,
        futures::StreamExt,
        groups::{Index, QueryResultAt},
        streams::Producer,
    },
    near_intents_core::{
        Hash, Refusal, Signed,
        auction::{Command, Status, Terms},
    },
    std::{sync::Arc, time::Duration},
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
/// The maximum number of messages processed concurrently. Receiving pauses at this limit.
const MAX_MESSAGES: usize = 10_000;

/// The options of an auctioneer that is also a relayer, as in a market with a `charter`.
#[derive(Clone, Debug, clap::Args)]
#[command(next_help_heading = "In a market with a `charter`")]
#[group(id = "auctioneer")]
pub(crate) struct Settings {
    #[command(flatten)]
    pub(crate) funding: Funding,
    /// Censor and equivocate, for tests
    #[arg(long, hide = true)]
    pub(crate) corrupt: bool,
}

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
    council: Council,
    quotas: Arc<Streams>,
    opened: Producer<Open>,
    asks: Producer<Ask>,
    updates: Producer<Update>,
}

/// What all auctions on one auctioneer share: the whole market's, or those of its shards.
pub(crate) struct Services {
    quotas: Arc<Streams>,
    validators: Arc<Validators>,
    served: Served,
}

/// Serves one auction until it is dropped.
pub(crate) struct Duties {
    _handlers: Handlers,
    _tasks: JoinSet<()>,
}

impl Services {
    pub(crate) fn start(
        &self,
        network: &Network,
        council: &Council,
        notices: Receiver<Notice>,
    ) -> Result<Duties, Failure> {
        let (quotas, validators) = (self.quotas.clone(), self.validators.clone());
        Ok(Duties {
            _handlers: handler::serve(network, council.clone(), quotas, validators)?,
            _tasks: self.auctioneer(council)?.spawn(network, notices),
        })
    }

    fn auctioneer(&self, council: &Council) -> Result<Auctioneer, Failure> {
        Ok(Auctioneer {
            group: council.raft()?.clone(),
            council: council.clone(),
            quotas: self.quotas.clone(),
            opened: self.served.opened.clone(),
            asks: self.served.asks.clone(),
            updates: self.served.updates.clone(),
        })
    }
}

enum Purpose {
    Publish(Terms),
    /// A quote for the intent or request with this hash.
    Quote(Hash),
}

/// Serves until the network closes.
pub(crate) async fn run(node: &Node, settings: &Settings) -> Result<(), Failure> {
    let market = node.market()?;
    #[cfg(feature = "byzantine")]
    if market.charter.is_some() {
        return Box::pin(crate::byzantine::run_auctioneer(node, market, settings)).await;
    }
    if !settings.funding.credentials.is_empty() || settings.corrupt {
        return Err("an auctioneer takes --credentials only in a market with a `charter`".into());
    }
    let network = node.join(&market, "auctioneer").await?;
    let validators = Arc::new(market.tickets.load(&network)?);
    let quotas = Arc::new(Streams::new(
        market.client_tgas_per_hour,
        market.shards.count(),
    ));
    let open_streams = || {
        Ok::<_, Failure>(Services {
            served: deployment::serve(&network, &market, &validators)?,
            quotas: quotas.clone(),
            validators: validators.clone(),
        })
    };
    if market.has_shards() {
        let key = node.enter(&network, &market, Seat::Auctioneer).await?;
        let (services, data_dir) = (open_streams()?, node.data_dir.as_deref());
        return Box::pin(shards::hold_shards(
            &network, &market, key, &services, data_dir,
        ))
        .await;
    }
    let (council, notices) = node.council(&network, &market, Seat::Auctioneer).await?;
    // Callers take an auctioneer that has the streams but not the function for an older version.
    let _handlers = handler::serve(
        &network,
        council.clone(),
        quotas.clone(),
        validators.clone(),
    )?;
    let mut services = open_streams()?;
    let node = services.auctioneer(&council)?;
    let _tasks = node.spawn(&network, notices);
    let (orders, bids) = (services.served.inbound.as_mut()).expect("the market has no shards");
    // Spawn a task per message, so that one slow query does not delay the other messages.
    let mut messages = JoinSet::new();
    let failures = FailureLog::new("messages");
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
                    // Senders retry, but operators may need the cause.
                    meter::ineffective();
                    failures.add(&why);
                }
            }
        }
    }
}

impl Auctioneer {
    fn spawn(&self, network: &Network, notices: Receiver<Notice>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        tasks.spawn(self.clone().report_leadership());
        tasks.spawn(self.clone().report_state());
        tasks.spawn(health::watch(network, self.council.clone()));
        tasks.spawn(meter::watch(self.group.clone()));
        tasks.spawn(self.clone().commit_ticks());
        tasks.spawn(self.clone().forward_notices(notices));
        tasks
    }

    async fn report_leadership(self) {
        loop {
            self.group.when().is_leader().await;
            println!("{}leads", self.council.market.prefix());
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
                    let prefix = self.council.market.prefix();
                    println!("{prefix}{}", State::new(at_position, digest));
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
            let is_due = |next| matches!(next, Ok(Some(next_ms)) if next_ms <= market::now_ms());
            // A new leader may still be replaying its log, so its replica alone does not decide.
            if is_due(self.council.next_tick_ms().await)
                && is_due(self.council.latest_next_tick_ms().await)
                && let Err(why) = self.group.execute(Command::Tick).await
            {
                eprintln!("failed to commit clock tick: {why}");
            }
        }
    }

    async fn forward_notices(self, mut notices: Receiver<Notice>) {
        // A restarted node replays its log, and solvers must not sign quotes for requests that have ended.
        while self.council.catch_up().await.is_err() {
            tokio::time::sleep(TICK_INTERVAL).await;
        }
        let mut replayed = notices.len();
        loop {
            let is_replayed = replayed > 0;
            let notice = notices.recv().await;
            replayed = replayed.saturating_sub(match notice {
                Err(RecvError::Lagged(missed)) => missed as usize,
                _ => 1,
            });
            match notice {
                Ok(notice) if is_replayed && self.has_ended(&notice).await => {}
                Err(RecvError::Lagged(_)) if is_replayed => {}
                Ok(Notice::Open(intent)) => self.announce(&intent),
                Ok(Notice::Asked(request, fee)) => {
                    // Best effort: if no solver receives the request, it gets no quotes.
                    if let Some(ask) = Ask::new(&request, fee) {
                        drop(self.asks.try_send(ask));
                    }
                }
                Ok(Notice::Update(intent, status)) => self.update(intent, status),
                Ok(_) => {}
                Err(RecvError::Lagged(missed)) => eprintln!("lagging: dropped {missed} notices"),
                Err(RecvError::Closed) => return,
            }
        }
    }

    async fn has_ended(&self, notice: &Notice) -> bool {
        match notice {
            Notice::Open(it) => {
                matches!(self.council.status(it.intent.hash()).await, Ok((_, None)))
            }
            Notice::Asked(it, _) => matches!(self.council.offers(it.id()).await, Ok((_, false))),
            _ => false,
        }
    }

    async fn take_order(self, order: Order) -> Result<(), Failure> {
        let signed = Signed::from_json(&order.signed)?;
        let hash = signed.hash();
        // A user resends an order after missing its status, or because solvers missed the intent.
        // So if the intent is already known, publish its status and announce it again.
        let (status, intent) = self.council.status(hash).await?;
        meter::received(status != Status::Unknown);
        if let Status::Unknown | Status::Refused(_) = status {
            return self
                .propose(hash, signed, Purpose::Publish(order.terms))
                .await;
        }
        // Anybody can resend an order, and every solver hears the announcement.
        if let Some(intent) = intent
            && self.quotas.strangers.take_messages(1).is_ok()
        {
            self.announce(&intent);
        }
        self.update(hash, status);
        Ok(())
    }

    async fn take_bid(self, bid: Bid) -> Result<(), Failure> {
        let signed = Signed::from_json(&bid.signed)?;
        let hash = signed.hash();
        let is_known = self.council.knows(hash).await?;
        meter::received(is_known);
        if is_known {
            return Ok(());
        }
        self.propose(hash, signed, Purpose::Quote(bid.intent)).await
    }

    /// Verifies a message's signature, so that other members need not, and proposes it to the
    /// group. A follower first waits `FOLLOWER_DELAY`, and skips the message if another member
    /// has committed it in the meantime.
    async fn propose(&self, hash: Hash, signed: Signed, purpose: Purpose) -> Result<(), Failure> {
        if !self.group.is_leader() {
            tokio::time::sleep(FOLLOWER_DELAY).await;
            if self.council.knows(hash).await? {
                return Ok(());
            }
        }
        let signed = match admission::verify(signed) {
            Ok(signed) => signed,
            Err(why) => {
                self.update(hash, Status::Refused(why));
                return Ok(());
            }
        };
        let proposal = match purpose {
            Purpose::Publish(terms) => Proposal::Publish(vec![signed], terms),
            Purpose::Quote(subject) => Proposal::Quote(subject, signed),
        };
        if let Err(why) = admission::screen(&self.council, &proposal).await? {
            self.update(hash, Status::Refused(why));
            return Ok(());
        }
        let mut assessment = self.council.assess(proposal.clone()).await?;
        if (assessment.verdict.as_ref()).is_err_and(Refusal::may_be_stale) {
            let quota = self.quotas.of(&assessment);
            assessment = admission::check(&self.council, &proposal, Read::IfRefused, quota).await?;
        }
        // The sender hears nothing of an exceeded quota: another auctioneer may still accept the message.
        self.quotas.take(&proposal, &assessment)?;
        // The message is committed whatever the verdict, so that the group records a refusal.
        let done = self.group.execute(proposal.into()).await;
        done.map(drop).map_err(|why| why.to_string().into())
    }

    /// Announces a pending intent to solvers. This is best effort: the intent is announced again
    /// when its window reopens, or the user resends the order.
    fn announce(&self, intent: &Announced) {
        // Writing the JSON is costly.
        if self.opened.is_online() {
            drop(self.opened.try_send(Open::new(intent)));
        }
    }

    /// Publishes an intent's status. This is best effort: a user who misses it resends the order.
    fn update(&self, intent: Hash, status: Status) {
        let status = status.into();
        drop(self.updates.try_send(Update { intent, status }));
    }
}
