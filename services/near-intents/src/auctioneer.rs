//! The auctioneer role: proposes users' orders and solvers' bids to the group, and publishes the
//! results.

use {
    crate::{
        Failure,
        council::Council,
        deployment::{self, Served},
        handler::{self, Handlers},
        health,
        machine::{Announced, Machine, Notice, Question, Reply, Seat},
        market,
        messages::{Ask, Open},
        meter,
        node::Node,
        quota::Streams,
        relayer::Funding,
        shards,
        tickets::Validators,
    },
    mosaik::{
        Group, Network, Weak,
        groups::{Index, QueryResultAt},
        streams::Producer,
    },
    near_intents_core::{Hash, auction::Command},
    std::{sync::Arc, time::Duration},
    tokio::{
        sync::broadcast::{Receiver, error::RecvError},
        task::JoinSet,
    },
};

/// How often the leader checks whether a clock tick is due.
const TICK_INTERVAL: Duration = Duration::from_millis(20);
/// How long the log must be idle before the state digest is printed.
const IDLE_PERIOD: Duration = Duration::from_millis(500);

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
    opened: Producer<Open>,
    asks: Producer<Ask>,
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
            opened: self.served.opened.clone(),
            asks: self.served.asks.clone(),
        })
    }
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
    let services = open_streams()?;
    let _duties = services.start(&network, &council, notices)?;
    network.closed().await;
    Ok(())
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

    /// Announces a pending intent to solvers. This is best effort: the intent is announced again
    /// when its window reopens.
    fn announce(&self, intent: &Announced) {
        // Writing the JSON is costly.
        if self.opened.is_online() {
            drop(self.opened.try_send(Open::new(intent)));
        }
    }
}
