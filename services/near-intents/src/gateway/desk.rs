//! [`Desk`]: turns client calls into auction commands and queries.

use {
    super::guard::Client,
    crate::{
        Failure, admission,
        clerk::{Clerk, Payer},
        machine::Notice,
        market,
        quota::{Exceeded, Quota},
        shards::Councils,
    },
    mosaik::UniqueId,
    near_intents_core::{
        Hash, Refusal, Signed, Verified,
        auction::{Settlement, Terms},
        relay::{self, Ask, Basis, Call, Event, Publish, rpc::Problem},
    },
    serde_json::Value,
    std::{collections::HashMap, sync::Arc, time::Duration},
    tokio::sync::broadcast::{self, error::RecvError},
};

/// How many events a solver may lag behind before it is disconnected.
const EVENT_CAPACITY: usize = 1000;
/// Caps the `min_wait_ms` that a client requests. The cap is longer than any quote window.
const MAX_WAIT_MS: u64 = 60_000;
/// The most readings of the chain in progress for one client: half of what a relayer runs at once.
const MAX_READINGS: usize = 32;

#[derive(Clone)]
pub(super) struct Desk {
    councils: Councils,
    quotas: Arc<HashMap<Client, Quota>>,
    events: broadcast::Sender<Arc<Event>>,
}

impl Desk {
    pub(super) fn new(
        councils: Councils,
        notices: Vec<broadcast::Receiver<Notice>>,
        clients: &[Client],
        rate: u32,
    ) -> Self {
        let quota = || Quota::new(rate, MAX_READINGS, councils.market.client_tgas_per_hour);
        let quotas = Arc::new(clients.iter().map(|client| (*client, quota())).collect());
        let (events, _) = broadcast::channel(EVENT_CAPACITY);
        let desk = Self {
            councils,
            quotas,
            events,
        };
        for notices in notices {
            tokio::spawn(desk.clone().follow(notices));
        }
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
                let status = self.councils.status(intent).await.map_err(internal)?;
                Ok(relay::status(intent, &status))
            }
        }
    }

    async fn quote(&self, client: Client, ask: &Ask, basis: Basis) -> Result<Value, Problem> {
        let (sold, bought) = ask.pair();
        let council = self.councils.of_pair(sold, bought).await;
        let council = council.map_err(internal)?;
        let fee = council.overview(0).await.map_err(internal)?.fee;
        let mut random = [0; 16];
        random.copy_from_slice(&UniqueId::random().as_bytes()[..16]);
        let request = ask.request(Hash(client), random, basis, fee)?;
        let min_wait = Duration::from_millis(ask.min_wait_ms.min(MAX_WAIT_MS));
        let payer = self.payer(client);
        let clerk = Clerk { council, payer };
        match clerk.ask(request, min_wait).await.map_err(internal)? {
            Ok(offers) => Ok(ask.answer(&offers, basis, fee)),
            Err(why) => Err(Problem::new(Problem::REFUSED, why.to_string())),
        }
    }

    fn payer(&self, client: Client) -> Payer<'_> {
        Payer::Client(&self.quotas[&client])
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
                let terms = Terms {
                    quotes,
                    ..Terms::default()
                };
                self.councils
                    .publish(self.payer(client), self.needed(messages), terms)
                    .await?
                    .err()
            }
            Err(why) => Some(why),
        };
        Ok(relay::published(&hashes, refused.as_ref(), many))
    }

    /// Leaves out cancellations whose nonces expire too soon for any message with them to be
    /// matched. They would make the auction refuse the other cancellations of the call.
    fn needed(&self, mut messages: Vec<Verified>) -> Vec<Verified> {
        let soonest_ms = market::now_ms().saturating_add(self.councils.all[0].margin_ms());
        let is_needed = |message: &Verified| {
            let versioned = message.payload().nonce.contents().ok().flatten();
            versioned.is_none_or(|nonce| nonce.deadline.to_millis() > soonest_ms)
        };
        let all_cancel = messages.iter().all(admission::is_cancellation);
        if all_cancel && messages.iter().any(is_needed) {
            messages.retain(is_needed);
        }
        messages
    }

    /// Submits a solver's quote. The inner result says whether the auction accepted it.
    pub(super) async fn bid(
        &self,
        client: Client,
        subject: Hash,
        signed: Signed,
        others: Vec<Hash>,
    ) -> Result<Result<(), Refusal>, Problem> {
        self.councils
            .bid(self.payer(client), subject, signed, others)
            .await
            .map_err(internal)
    }

    pub(super) async fn settlement(&self, id: Hash) -> Result<Option<Settlement>, Problem> {
        self.councils.settlement(id).await.map_err(internal)
    }
}

fn problem(why: Failure) -> Problem {
    if why.downcast_ref().copied().is_some_and(Exceeded::lasts) {
        Problem::new(Problem::LIMIT, why.to_string())
    } else {
        internal(why)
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
