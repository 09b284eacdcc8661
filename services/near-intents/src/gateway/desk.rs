//! [`Desk`]: turns client calls into auction commands and queries.

use {
    super::guard::Client,
    crate::{
        Failure, council,
        machine::{Machine, Notice, Proposal, Question, Reply},
        market,
    },
    mosaik::{Group, UniqueId, Weak},
    near_intents_core::{
        Hash, Refusal, Signed, Verified,
        auction::{Settlement, Status, Terms},
        relay::{self, Ask, Basis, Call, Event, Publish, rpc::Problem},
    },
    serde_json::Value,
    std::{
        collections::HashMap,
        sync::{Arc, Mutex, MutexGuard, PoisonError},
        time::Duration,
    },
    tokio::{
        sync::{
            Notify,
            broadcast::{self, error::RecvError},
        },
        time::Instant,
    },
};

/// How long a command is retried before the client gets an error.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a `quote` call polls the auction in case it missed a notification.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How many events a solver may lag behind before it is disconnected.
const EVENT_CAPACITY: usize = 1000;

#[derive(Clone)]
pub(super) struct Desk(Arc<Inner>);

struct Inner {
    group: Group<Machine>,
    events: broadcast::Sender<Arc<Event>>,
    /// Wakes the `quote` calls in progress, keyed by request id. Each call removes its own entry.
    waiting: Mutex<HashMap<Hash, Arc<Notify>>>,
}

impl Desk {
    pub(super) fn new(group: Group<Machine>, notices: broadcast::Receiver<Notice>) -> Self {
        let (events, _) = broadcast::channel(EVENT_CAPACITY);
        let waiting = Mutex::default();
        let desk = Self(Arc::new(Inner {
            group,
            events,
            waiting,
        }));
        tokio::spawn(desk.clone().follow(notices));
        desk
    }

    pub(super) fn events(&self) -> broadcast::Receiver<Arc<Event>> {
        self.0.events.subscribe()
    }

    async fn follow(self, mut notices: broadcast::Receiver<Notice>) {
        // Ignore send errors, which only mean that no solver is connected.
        let emit = |event| drop(self.0.events.send(Arc::new(event)));
        loop {
            match notices.recv().await {
                Ok(Notice::Asked(request)) => {
                    if let Some(event) = Event::request(&request, market::rules().fee) {
                        emit(event);
                    }
                }
                Ok(Notice::Quoted(request)) => {
                    if let Some(client) = self.waiting().get(&request) {
                        client.notify_one();
                    }
                }
                Ok(Notice::Settled {
                    intent,
                    quote,
                    transaction,
                }) => emit(Event::settled(quote, intent, &transaction)),
                // Waiting `quote` calls also poll, so they recover from missed notices.
                Ok(Notice::Open(_) | Notice::Update(..)) | Err(RecvError::Lagged(_)) => {}
                Err(RecvError::Closed) => return,
            }
        }
    }

    fn waiting(&self) -> MutexGuard<'_, HashMap<Hash, Arc<Notify>>> {
        // Ignore poisoning, because nothing can panic while the lock is held.
        let waiting = self.0.waiting.lock();
        waiting.unwrap_or_else(PoisonError::into_inner)
    }

    /// Executes a wallet's call and returns its JSON-RPC result.
    pub(super) async fn serve(
        &self,
        client: Client,
        call: Call,
        basis: Basis,
    ) -> Result<Value, Problem> {
        match call {
            Call::Quote(ask) => self.quote(client, &ask, basis).await,
            Call::Publish(publish) => self.publish(publish).await,
            Call::Status(intent) => Ok(relay::status(intent, &self.status(intent).await?)),
        }
    }

    async fn quote(&self, client: Client, ask: &Ask, basis: Basis) -> Result<Value, Problem> {
        let fee = market::rules().fee;
        let mut random = [0; 16];
        random.copy_from_slice(&UniqueId::random().as_bytes()[..16]);
        let request = ask.request(Hash(client), random, basis, fee)?;
        let id = request.id();
        let waiter = Waiter::new(self, id);
        match self.propose(Proposal::Ask(request)).await? {
            Ok(()) => {}
            Err(why) => return Err(Problem::new(Problem::REFUSED, why.to_string())),
        }
        let enough = Instant::now() + Duration::from_millis(ask.min_wait_ms.min(MAX_WAIT_MS));
        loop {
            let Reply::Offers(offers, is_open) = self.ask(Question::Offers(id)).await? else {
                return Err(internal("not an answer"));
            };
            let now = Instant::now();
            if !is_open || (now >= enough && !offers.is_empty()) {
                return Ok(ask.answer(&offers, basis, fee));
            }
            let next_poll = if now < enough {
                enough.min(now + POLL_INTERVAL)
            } else {
                now + POLL_INTERVAL
            };
            // A timeout is not an error: the loop rereads the offers either way.
            let _ = tokio::time::timeout_at(next_poll, waiter.notify.notified()).await;
        }
    }

    async fn publish(&self, publish: Publish) -> Result<Value, Problem> {
        let Publish {
            signed,
            quotes,
            many,
        } = publish;
        let signed = match signed {
            Ok(signed) => signed,
            Err(why) => return Ok(relay::published(&[], Some(&why), many)),
        };
        let hashes: Vec<_> = signed.iter().map(Signed::hash).collect();
        // Verify all messages first, so that nothing is published if one is invalid.
        let verified: Result<Vec<_>, _> = signed.into_iter().map(Verified::new).collect();
        let refused = match verified {
            Ok(intents) => self.publish_each(intents, &quotes).await?,
            Err(why) => Some(why),
        };
        Ok(relay::published(&hashes, refused.as_ref(), many))
    }

    async fn publish_each(
        &self,
        intents: Vec<Verified>,
        quotes: &[Hash],
    ) -> Result<Option<Refusal>, Problem> {
        for intent in intents {
            let hash = intent.hash();
            // Skip an intent that is already accepted, so that clients can safely retry.
            if let Status::Pending | Status::Matched { .. } = self.status(hash).await? {
                continue;
            }
            let terms = Terms {
                quotes: quotes.to_vec(),
                ..Terms::default()
            };
            if let Err(why) = self.propose(Proposal::Publish(intent, terms)).await? {
                return Ok(Some(why));
            }
            if let Status::Refused(why) = self.status(hash).await? {
                return Ok(Some(why));
            }
        }
        Ok(None)
    }

    /// Submits a solver's quote. The inner result says whether the auction accepted it.
    pub(super) async fn bid(
        &self,
        request: Hash,
        signed: Signed,
    ) -> Result<Result<(), Refusal>, Problem> {
        let signed = match Verified::new(signed) {
            Ok(signed) => signed,
            Err(why) => return Ok(Err(why)),
        };
        let hash = signed.hash();
        if let Reply::Knows(true) = self.ask(Question::Knows(hash)).await? {
            return Ok(Ok(()));
        }
        if let Err(why) = self.propose(Proposal::Quote(request, signed)).await? {
            return Ok(Err(why));
        }
        match self.ask(Question::Knows(hash)).await? {
            Reply::Knows(true) => Ok(Ok(())),
            // The quote passed the local check, but the auction did not store it. Assume that the
            // quote window closed before the quote was committed.
            _ => Ok(Err(Refusal::WindowClosed)),
        }
    }

    pub(super) async fn settlement(&self, id: Hash) -> Result<Option<Box<Settlement>>, Problem> {
        match self.ask(Question::Settlement(id)).await? {
            Reply::Settlement(settlement) => Ok(settlement),
            _ => Err(internal("not an answer")),
        }
    }

    async fn status(&self, intent: Hash) -> Result<Status, Problem> {
        match self.ask(Question::Status(intent)).await? {
            Reply::Status(status, _) => Ok(status),
            _ => Err(internal("not an answer")),
        }
    }

    /// Checks a proposal against the local replica and commits it only if it passes, which keeps
    /// invalid proposals out of the log.
    async fn propose(&self, proposal: Proposal) -> Result<Result<(), Refusal>, Problem> {
        match self.ask(Question::Check(proposal.clone())).await? {
            Reply::Check(Ok(())) => {}
            Reply::Check(refused) => return Ok(refused),
            _ => return Err(internal("not an answer")),
        }
        let done = council::execute(&self.0.group, proposal.into(), COMMAND_TIMEOUT).await;
        done.map(Ok).map_err(internal)
    }

    async fn ask(&self, question: Question) -> Result<Reply, Problem> {
        let answer = council::ask(&self.0.group, question, Weak).await;
        answer.map_err(internal)
    }
}

/// Caps the `min_wait_ms` that a client requests. The cap is longer than any quote window.
const MAX_WAIT_MS: u64 = 60_000;

fn internal(why: impl Into<Failure>) -> Problem {
    let message = format!("internal: {}; try again later", why.into());
    Problem::new(Problem::INTERNAL, message)
}

/// Registers a `quote` call for notifications until dropped.
struct Waiter<'d> {
    desk: &'d Desk,
    request: Hash,
    notify: Arc<Notify>,
}

impl<'d> Waiter<'d> {
    fn new(desk: &'d Desk, request: Hash) -> Self {
        let notify = Arc::new(Notify::new());
        desk.waiting().insert(request, Arc::clone(&notify));
        Self {
            desk,
            request,
            notify,
        }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.desk.waiting().remove(&self.request);
    }
}
