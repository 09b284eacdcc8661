//! [`Desk`]: turns client calls into auction commands and queries.

use {
    super::guard::Client,
    crate::{
        Failure,
        admission::{self, Read},
        council::Council,
        machine::{Notice, Proposal},
        market,
        quota::{Exceeded, Quota},
    },
    mosaik::UniqueId,
    near_intents_core::{
        Hash, Refusal, Signed, Verified,
        auction::{Progress, Settlement, Status, Terms},
        relay::{self, Ask, Basis, Call, Event, Publish, rpc::Problem},
    },
    serde_json::Value,
    std::{collections::HashMap, sync::Arc, time::Duration},
    tokio::{
        sync::broadcast::{self, error::RecvError},
        time::Instant,
    },
};

/// How long a command is retried before the client gets an error.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(10);
/// How often a `quote` call polls the auction, in case it skipped commands by a snapshot.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How many events a solver may lag behind before it is disconnected.
const EVENT_CAPACITY: usize = 1000;
/// Caps the `min_wait_ms` that a client requests. The cap is longer than any quote window.
const MAX_WAIT_MS: u64 = 60_000;
/// The most readings of the chain in progress for one client: half of what a relayer runs at once.
const MAX_READINGS: usize = 32;

#[derive(Clone)]
pub(super) struct Desk {
    council: Council,
    quotas: Arc<HashMap<Client, Quota>>,
    events: broadcast::Sender<Arc<Event>>,
}

impl Desk {
    pub(super) fn new(
        council: Council,
        notices: broadcast::Receiver<Notice>,
        clients: &[Client],
        rate: u32,
    ) -> Self {
        let quota = || Quota::new(rate, MAX_READINGS, council.market.client_tgas_per_hour);
        let quotas = Arc::new(clients.iter().map(|client| (*client, quota())).collect());
        let (events, _) = broadcast::channel(EVENT_CAPACITY);
        let desk = Self {
            council,
            quotas,
            events,
        };
        tokio::spawn(desk.clone().follow(notices));
        desk
    }

    pub(super) fn events(&self) -> broadcast::Receiver<Arc<Event>> {
        self.events.subscribe()
    }

    async fn follow(self, mut notices: broadcast::Receiver<Notice>) {
        loop {
            let event = match notices.recv().await {
                Ok(Notice::Asked(request, fee)) => Event::request(&request, fee),
                Ok(Notice::Open(open)) => {
                    Event::intent(open.intent.hash(), &open.imbalance, open.fee)
                }
                Ok(Notice::Settled {
                    intent,
                    quote,
                    transaction,
                }) => Some(Event::settled(quote, intent, &transaction)),
                Ok(_) | Err(RecvError::Lagged(_)) => None,
                Err(RecvError::Closed) => return,
            };
            if let Some(event) = event {
                // Ignore send errors, which only mean that no solver is connected.
                drop(self.events.send(Arc::new(event)));
            }
        }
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
            Call::Publish(publish) => self.publish(client, publish).await.map_err(problem),
            Call::Status(intent) => {
                let status = self.status(intent).await.map_err(internal)?;
                Ok(relay::status(intent, &status))
            }
        }
    }

    async fn quote(&self, client: Client, ask: &Ask, basis: Basis) -> Result<Value, Problem> {
        let fee = self.council.overview(0).await.map_err(internal)?.fee;
        let mut random = [0; 16];
        random.copy_from_slice(&UniqueId::random().as_bytes()[..16]);
        let request = ask.request(Hash(client), random, basis, fee)?;
        let id = request.id();
        let waiter = self.council.waiters.register(id);
        let asked = self
            .propose(client, Proposal::Ask(request), Read::IfRefused)
            .await;
        if let Err(why) = asked.map_err(internal)? {
            return Err(Problem::new(Problem::REFUSED, why.to_string()));
        }
        let enough = Instant::now() + Duration::from_millis(ask.min_wait_ms.min(MAX_WAIT_MS));
        loop {
            let (offers, is_open) = self.council.offers(id).await.map_err(internal)?;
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
            let _ = tokio::time::timeout_at(next_poll, waiter.woken()).await;
        }
    }

    async fn publish(&self, client: Client, publish: Publish) -> Result<Value, Failure> {
        let Publish {
            signed,
            quotes,
            many,
        } = publish;
        let signed = match signed {
            Ok(signed) => signed,
            Err(why) => return Ok(relay::published(&[], Some(&why), many)),
        };
        self.quotas[&client].take_messages(signed.len())?;
        let hashes: Vec<_> = signed.iter().map(Signed::hash).collect();
        let refused = match signed.into_iter().map(admission::verify).collect() {
            Ok(messages) => {
                self.publish_batch(client, self.needed(messages), quotes)
                    .await?
            }
            Err(why) => Some(why),
        };
        Ok(relay::published(&hashes, refused.as_ref(), many))
    }

    /// Leaves out cancellations whose nonces expire too soon for any message with them to be
    /// matched. They would make the auction refuse the other cancellations of the call.
    fn needed(&self, mut messages: Vec<Verified>) -> Vec<Verified> {
        let soonest_ms = market::now_ms().saturating_add(self.council.market.rules.margin_ms);
        let is_needed = |message: &Verified| {
            let versioned = message.payload().nonce.contents().ok().flatten();
            versioned.is_none_or(|nonce| nonce.deadline.to_millis() > soonest_ms)
        };
        let all_cancel = messages.iter().all(|one| one.payload().intents.is_empty());
        if all_cancel && messages.iter().any(is_needed) {
            messages.retain(is_needed);
        }
        messages
    }

    async fn publish_batch(
        &self,
        client: Client,
        messages: Vec<Verified>,
        quotes: Vec<Hash>,
    ) -> Result<Option<Refusal>, Failure> {
        // Clients repeat a call whose answer they missed.
        if self.council.has_accepted(messages.clone()).await? {
            return Ok(None);
        }
        let terms = Terms {
            quotes,
            ..Terms::default()
        };
        let proposal = Proposal::Publish(messages.clone(), terms);
        if let Err(why) = self.propose(client, proposal, Read::Always).await? {
            return Ok(Some(why));
        }
        // Another command may have come between the check and the commit.
        for message in &messages {
            match self.council.status(message.hash()).await?.0 {
                Status::Refused(why) => return Ok(Some(why)),
                Status::Matched {
                    progress: Progress::Failed(why),
                    ..
                } => return Ok(Some(Refusal::failed(why))),
                _ => {}
            }
        }
        Ok(None)
    }

    /// Submits a solver's quote. The inner result says whether the auction accepted it.
    pub(super) async fn bid(
        &self,
        client: Client,
        subject: Hash,
        signed: Signed,
        others: Vec<Hash>,
    ) -> Result<Result<(), Refusal>, Problem> {
        let signed = match admission::verify(signed) {
            Ok(signed) => signed,
            Err(why) => return Ok(Err(why)),
        };
        let hash = signed.hash();
        let knows = async || self.council.knows(hash).await.map_err(internal);
        let proposal = match others.len() {
            0 => Proposal::Quote(subject, signed),
            1..=Terms::MAX_ENTRIES => Proposal::RoutedQuote(subject, signed, others),
            _ => return Ok(Err(Refusal::TooLarge)),
        };
        let proposed = self.propose(client, proposal, Read::IfRefused);
        let verdict = proposed.await.map_err(internal)?;
        match verdict {
            // A repeated quote is not an error, even if its window has closed since.
            Ok(()) | Err(Refusal::WindowClosed | Refusal::NotOpen) if knows().await? => Ok(Ok(())),
            // The quote passed the local check, but the auction did not store it. Assume that the
            // quote window closed before the quote was committed.
            Ok(()) => Ok(Err(Refusal::WindowClosed)),
            refused => Ok(refused),
        }
    }

    pub(super) async fn settlement(&self, id: Hash) -> Result<Option<Settlement>, Problem> {
        self.council.settlement(id).await.map_err(internal)
    }

    /// Asks the leader before giving an answer that makes a client stop waiting without success.
    /// This replica may lag behind the gateway that accepted the intent.
    async fn status(&self, intent: Hash) -> Result<Status, Failure> {
        match self.council.status(intent).await?.0 {
            Status::Matched {
                progress: Progress::Failed(_),
                ..
            }
            | Status::Unknown
            | Status::Refused(_) => self.council.latest_status(intent).await,
            status => Ok(status),
        }
    }

    /// Checks a proposal against the local replica and commits it only if it passes, which keeps
    /// invalid proposals out of the log.
    async fn propose(
        &self,
        client: Client,
        proposal: Proposal,
        read: Read,
    ) -> Result<Result<(), Refusal>, Failure> {
        if let Err(why) = admission::screen(&self.council, &proposal).await? {
            return Ok(Err(why));
        }
        let quota = &self.quotas[&client];
        let assessment = admission::check(&self.council, &proposal, read, quota).await?;
        if assessment.verdict.is_err() {
            return Ok(assessment.verdict);
        }
        quota.take_gas(&proposal, &assessment)?;
        let done = self.council.execute(proposal.into(), COMMAND_TIMEOUT).await;
        done.map(Ok)
    }
}

/// Gas and room return too slowly for a client to repeat its call, as it does after an internal error.
fn problem(why: Failure) -> Problem {
    match why.downcast_ref() {
        Some(Exceeded::Gas | Exceeded::Unfunded | Exceeded::Crowded) => {
            Problem::new(Problem::LIMIT, why.to_string())
        }
        _ => internal(why),
    }
}

fn internal(why: impl Into<Failure>) -> Problem {
    let message = format!("internal: {}; try again later", why.into());
    Problem::new(Problem::INTERNAL, message)
}

/// Returns whether a JSON-RPC response is an error that goes away by itself.
pub(super) fn is_temporary(response: &Value) -> bool {
    response["error"]["code"] == Problem::INTERNAL
}
