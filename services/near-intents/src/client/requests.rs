//! [`Requests`]: the trades that a solver may quote for.

use {
    super::{
        Error, Filter, connection::Link, connections::Connections, remote::Remote, user::VALIDITY,
    },
    crate::{
        deployment::Item,
        messages::{Ask, Open},
    },
    mosaik::{
        Datum,
        futures::{
            StreamExt,
            stream::{self, BoxStream},
        },
        primitives::Limits,
        streams::Consumer,
    },
    near_intents_core::{AccountId, Fee, Hash, TokenId, Verified, auction::Exact},
    std::{
        collections::{HashSet, VecDeque},
        time::Duration,
    },
    tokio::{
        sync::broadcast::{self, error::RecvError},
        task::JoinSet,
        time::{Instant, sleep, sleep_until, timeout},
    },
};

/// Extra validity of a quote, for clocks that differ.
const CLOCK_SKEW: Duration = Duration::from_secs(5);
/// After this long without a request, the solver checks that the market still serves it.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a new subscription waits for the remaining shards, any of which may be down.
const SHARDS_TIMEOUT: Duration = Duration::from_secs(5);
const SHARDS_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Every auctioneer announces each request. Copies are ignored for this long, or for a
/// quote window if that is longer.
const MIN_MEMORY: Duration = Duration::from_secs(2);
const MAX_WAITING: usize = 4096;
const MAX_REMEMBERED: usize = 100_000;

/// A trade that a user wants. Amounts are the solver's, in each token's smallest unit.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Request {
    /// The request's id, or the hash of the intent if the user has signed one.
    pub id: Hash,
    /// The token that the solver gets.
    pub token_in: TokenId,
    /// The token that the solver pays.
    pub token_out: TokenId,
    /// The side of the trade that is fixed.
    pub amount: Exact,
    /// The least that the solver must pay for a signed intent, and otherwise 0.
    pub min_amount_out: u128,
    /// How long a quote binds the solver.
    pub valid_for: Duration,
    /// The account that has signed the intent. `None` if the user only asks for quotes.
    pub user: Option<AccountId>,
}

impl Request {
    pub(super) fn asked(ask: &Ask) -> Option<Self> {
        let side = if ask.is_given { Exact::In } else { Exact::Out };
        Some(Self {
            id: ask.request,
            token_in: ask.give.parse().ok()?,
            token_out: ask.get.parse().ok()?,
            amount: side(ask.amount.parse().ok()?),
            min_amount_out: 0,
            valid_for: Duration::from_millis(ask.min_deadline_ms) + CLOCK_SKEW,
            user: None,
        })
    }

    /// Returns `None` unless the intent is signed, and swaps one token for another.
    fn opened(open: &Open) -> Option<Self> {
        let intent = Verified::from_json(&open.signed).ok()?;
        let fee = Fee::from_pips(open.fee_pips).ok()?;
        let mut sides: Vec<_> = open.imbalance.iter().collect();
        sides.sort_by_key(|(_, delta)| *delta);
        let [(token_in, offered @ ..0), (token_out, wanted @ 1..)] = sides[..] else {
            return None;
        };
        Some(Self {
            id: intent.hash(),
            token_in: token_in.clone(),
            token_out: token_out.clone(),
            amount: Exact::In(offered.unsigned_abs()),
            min_amount_out: fee.gross(token_out, wanted.unsigned_abs())?,
            valid_for: VALIDITY,
            user: Some(intent.payload().signer_id.clone()),
        })
    }
}

/// A solver's subscription. A signed intent that stays unmatched returns, ever more rarely.
///
/// The newest 4,096 requests wait for the solver. Requests for quotes are skipped once their window has closed.
#[derive(Debug)]
pub struct Requests {
    connections: Connections,
    arrived: broadcast::Receiver<(Instant, Request)>,
    next_check: Instant,
    _listener: JoinSet<()>,
}

/// Merges the auctioneers' announcements. It runs as a task, because only the time of arrival tells a
/// copy from an intent that has returned.
struct Listener {
    announced: BoxStream<'static, Announcement>,
    memory: Duration,
    seen: HashSet<Hash>,
    by_age: VecDeque<(Instant, Hash)>,
}

enum Announcement {
    Open(Open),
    Ask(Ask),
}

/// Returns whether a holder of each shard sends its announcements to `consumer`.
fn hears_all_shards<D: Datum>(consumer: &Consumer<D>, connections: &Connections) -> bool {
    connections
        .all()
        .iter()
        .all(|connection| match &connection.link {
            Link::Remote(remote) => (consumer.producers()).any(|producer| {
                producer.is_connected() && remote.is_served_by(producer.peer().id())
            }),
            #[cfg(feature = "byzantine")]
            Link::Observer(_) => true,
        })
}

async fn subscribe(
    connections: &Connections,
    remote: &Remote,
    filter: &Filter,
) -> Result<BoxStream<'static, Announcement>, Error> {
    let [open, ask] = filter.criteria();
    ask.check(&Limits::DEFAULT)
        .map_err(|why| Error::Config(format!("the filter has too many tokens: {why}")))?;
    let (bound, validator) = (&remote.bound, remote.validator.as_ref());
    let (opened, asked) = (
        bound.consumer(Item::Opened, validator, open),
        bound.consumer(Item::Asks, validator, ask),
    );
    for when in [opened.when(), asked.when()] {
        timeout(SUBSCRIBE_TIMEOUT, when.subscribed())
            .await
            .map_err(|_| Error::Unavailable("no auctioneer accepted the subscription".into()))?;
    }
    let end = Instant::now() + SHARDS_TIMEOUT;
    while connections.all().len() > 1
        && !(hears_all_shards(&opened, connections) && hears_all_shards(&asked, connections))
    {
        if Instant::now() >= end {
            tracing::warn!("some of the market's shards do not send their requests yet");
            break;
        }
        sleep(SHARDS_POLL_INTERVAL).await;
    }
    let opened = across_gaps(opened).map(Announcement::Open);
    let asked = across_gaps(asked).map(Announcement::Ask);
    Ok(stream::select(opened, asked).boxed())
}

/// Continues after gaps, which the library logs. A missed request is only a missed trade, and no
/// producer may end the subscription by announcing a gap.
fn across_gaps<D: Datum>(consumer: Consumer<D>) -> BoxStream<'static, D> {
    let items = stream::unfold(consumer, |mut consumer| async move {
        loop {
            if let Some(item) = consumer.recv().await {
                return Some((item, consumer));
            }
            consumer.take_gap()?;
        }
    });
    items.boxed()
}

/// Announces what the program's own replica applies.
#[cfg(feature = "byzantine")]
fn follow(
    notices: broadcast::Receiver<crate::machine::Notice>,
) -> BoxStream<'static, Announcement> {
    use crate::machine::Notice;
    let announced = stream::unfold(notices, async |mut notices| {
        let announcement = match notices.recv().await {
            Ok(Notice::Open(intent)) => Some(Announcement::Open(Open::new(&intent))),
            Ok(Notice::Asked(request, fee)) => Ask::new(&request, fee).map(Announcement::Ask),
            Ok(_) => None,
            Err(RecvError::Lagged(missed)) => {
                tracing::warn!(
                    "the solver is too slow, and may have missed up to {missed} requests"
                );
                None
            }
            Err(RecvError::Closed) => return None,
        };
        Some((stream::iter(announcement), notices))
    });
    announced.flatten().boxed()
}

impl Requests {
    pub(super) async fn open(connections: Connections, filter: Filter) -> Result<Self, Error> {
        // The streams belong to the whole market.
        let connection = connections.rest();
        let announced = match &connection.link {
            Link::Remote(remote) => subscribe(&connections, remote, &filter).await?,
            #[cfg(feature = "byzantine")]
            Link::Observer(observer) => follow(observer.notices()),
        };
        let rules = &connection.market.rules;
        let listener = Listener {
            announced: announced.take_until(connection.closed.clone()).boxed(),
            memory: MIN_MEMORY.max(Duration::from_millis(rules.window_ms)),
            seen: HashSet::new(),
            by_age: VecDeque::new(),
        };
        let ((sender, arrived), mut tasks) = (broadcast::channel(MAX_WAITING), JoinSet::new());
        tasks.spawn(listener.run(filter, sender));
        Ok(Self {
            connections,
            arrived,
            next_check: Instant::now() + CHECK_INTERVAL,
            _listener: tasks,
        })
    }

    /// Waits for the next request. Fails if the market or one of its shards is down, or if it no longer admits this solver, so that
    /// neither looks like a quiet market.
    ///
    /// This method is cancel safe, and can be called again after an error.
    pub async fn next(&mut self) -> Result<Request, Error> {
        loop {
            let (connections, due) = (self.connections.clone(), self.next_check);
            let check = async {
                sleep_until(due).await;
                connections.check().await
            };
            let found = tokio::select! {
                found = self.arrived.recv() => Ok(Some(found)),
                checked = check => checked.map(|()| None),
            };
            self.next_check = Instant::now() + CHECK_INTERVAL;
            let window = Duration::from_millis(connections.rest().market.rules.window_ms);
            match found? {
                Some(Ok((at, request))) if request.user.is_some() || at.elapsed() < window => {
                    return Ok(request);
                }
                Some(Err(RecvError::Lagged(missed))) => {
                    tracing::warn!("the solver is too slow, and has missed {missed} requests");
                }
                Some(Err(RecvError::Closed)) => return Err(Error::Closed),
                _ => {}
            }
        }
    }
}

impl Listener {
    async fn run(mut self, filter: Filter, sender: broadcast::Sender<(Instant, Request)>) {
        while let Some(announcement) = self.announced.next().await {
            let request = match announcement {
                Announcement::Open(open) => {
                    self.is_new(open.intent).then(|| Request::opened(&open))
                }
                Announcement::Ask(ask) => self.is_new(ask.request).then(|| Request::asked(&ask)),
            };
            if let Some(request) = request.flatten().filter(|it| filter.passes(it))
                && sender.send((Instant::now(), request)).is_err()
            {
                return;
            }
        }
    }

    fn is_new(&mut self, id: Hash) -> bool {
        while let Some((_, old)) = self
            .by_age
            .pop_front_if(|(at, _)| at.elapsed() > self.memory || self.seen.len() >= MAX_REMEMBERED)
        {
            self.seen.remove(&old);
        }
        let is_new = self.seen.insert(id);
        self.by_age.extend(is_new.then(|| (Instant::now(), id)));
        is_new
    }
}
