//! [`Client`]: sends signed commands to a group, and verifies the receipts.

mod error;
pub(crate) mod session;

pub use error::{ConnectError, ExecuteError};

use {
    crate::{
        charter::Charter,
        envelope::{Body, Sealing},
        keys::{ReceiptKey, Rng},
        limits::{MAX_LIFETIME, Millis, SLOT, millis},
        machine::Machine,
        net::{
            Out,
            links::{Links, Role},
        },
        receipt::{Outcome, Receipt},
    },
    bytes::Bytes,
    core::{fmt, time::Duration},
    futures::FutureExt,
    mosaik::{Datum, Digest, Network, primitives::Audience},
    parking_lot::Mutex,
    rand_chacha::rand_core::SeedableRng,
    session::{Author, Session},
    std::{
        sync::{Arc, Weak},
        time::SystemTime,
    },
    tokio::{
        sync::oneshot,
        time::{Instant, sleep, timeout},
    },
};

/// Half of the most that a group accepts, which leaves room for wrong clocks on either side.
pub(crate) const LIFETIME: Millis = MAX_LIFETIME / 2;
/// How long after an envelope's expiry its receipt is awaited.
const GRACE: Duration = Duration::from_secs(10);
const RESEND_INTERVAL: Duration = Duration::from_secs(1);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
const KEY_POLL: Duration = Duration::from_millis(50);
/// An idle client must hear of new validators before the old ones are shut down.
const INQUIRY_INTERVAL: Duration = Duration::from_secs(1);

/// For how long nobody but the sender can read a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Seal {
    /// The command is not encrypted.
    None,
    /// Until the command's position is final. A command that is never ordered stays secret.
    UntilOrdered,
    /// Until the group's clock reaches this time, rounded up to 100 ms and at most 60 s ahead. The
    /// command is applied then, just before the clock advances. Commands with the same time are
    /// applied in an order that nobody could choose.
    Until(SystemTime),
}

type Reply<M> = Result<Receipt<<M as mosaik::groups::StateMachine>::QueryResult>, ExecuteError>;
type Shared<M> = Mutex<Session<oneshot::Sender<Reply<M>>>>;

/// A connection to all validators of a group, which trusts none of them. Clones share it.
///
/// Commands are signed with the node's key. Each envelope is applied at most once. Envelopes that
/// are under way at the same time may be applied in any order.
///
/// # Cancel safety
/// A command whose call was cancelled may still be applied, until its envelope expires.
pub struct Client<M: Machine> {
    author: Author,
    key: ReceiptKey,
    session: Arc<Shared<M>>,
    charter: Charter,
}

/// Forgets an envelope when its call ends.
struct Submitted<'c, M: Machine>(&'c Shared<M>, Digest);

impl<M: Machine> Drop for Submitted<'_, M> {
    fn drop(&mut self) {
        self.0.lock().abandon(&self.1);
    }
}

impl<M: Machine> Client<M> {
    /// Connects to the validators, and waits up to 30 s for f + 1 of them to confirm the group's key.
    pub async fn connect(network: &Network, charter: &Charter) -> Result<Self, ConnectError> {
        let session = Arc::new_cyclic(|session: &Weak<Shared<M>>| {
            let session = Weak::clone(session);
            let deliver = Arc::new(move |from, bytes: Bytes| {
                let settled = (session.upgrade()).and_then(|it| it.lock().hear(from, &bytes));
                if let Some((reply, result)) = settled {
                    // The call was cancelled just now.
                    let _ = reply.send(result);
                }
                async {}.boxed()
            });
            let links = Links::new(network, charter, Role::Client, deliver);
            Mutex::new(Session::new(charter, Out::new(links, network.local().id())))
        });
        let started = Instant::now();
        let key = loop {
            let key = session.lock().key();
            match key {
                Some(key) => break key,
                None if started.elapsed() < CONNECT_TIMEOUT => session.lock().inquire(),
                None => return Err(ConnectError::Timeout(session.lock().diagnosis(None))),
            }
            sleep(KEY_POLL).await;
        };
        if session.lock().guide.has_key_changed() {
            return Err(ConnectError::KeyChanged);
        }
        let inquirer = Arc::downgrade(&session);
        tokio::spawn(async move {
            while inquirer.upgrade().map(|it| it.lock().inquire()).is_some() {
                sleep(INQUIRY_INTERVAL).await;
            }
        });
        Ok(Self {
            author: Author::new(network.local().secret_key()),
            key,
            session,
            charter: charter.clone(),
        })
    }

    /// Returns the charter with the group's key and its current validators. A client learns of a
    /// change within about a second.
    pub fn charter(&self) -> Charter {
        (self.charter).updated(&self.key, &self.session.lock().guide.roster)
    }

    /// Asks whether elected validators have yet to take over, and returns what the earlier answers
    /// said. For `mosaik-bft update`.
    #[doc(hidden)]
    pub fn poll_change(&self) -> bool {
        self.session.lock().inquire_change()
    }

    /// Returns the key that verifies the group's receipts.
    pub const fn group_key(&self) -> &ReceiptKey {
        &self.key
    }

    /// Has the group apply a command. The receipt holds the result of
    /// [`apply_with_result`](mosaik::groups::StateMachine::apply_with_result).
    pub async fn execute(&self, command: M::Command) -> Reply<M> {
        self.execute_sealed(command, Seal::None).await
    }

    /// Like [`Client::execute`], for a command that the validators must not read too early.
    pub async fn execute_sealed(&self, command: M::Command, seal: Seal) -> Reply<M> {
        unless_panicked(self.execute_all([command], seal).await?)
    }

    /// Has the group apply up to 256 commands in a row, for the cost of one signature and one seal.
    /// Each has its own [outcome](Receipt::outcomes): a panic does not stop the later ones.
    pub async fn execute_all(
        &self,
        commands: impl IntoIterator<Item = M::Command>,
        seal: Seal,
    ) -> Reply<M> {
        self.submit(&body(false, commands)?, seal).await
    }

    /// Has the group answer a query in its order of commands, so the answer reflects every command
    /// that had a receipt before this call.
    pub async fn query(&self, query: M::Query) -> Reply<M> {
        unless_panicked(self.submit(&body(true, [query])?, Seal::None).await?)
    }

    async fn submit(&self, body: &Body, seal: Seal) -> Reply<M> {
        let now = millis(SystemTime::now());
        let (sealing, expiry) = match seal {
            Seal::None => (Sealing::Plain, now + LIFETIME),
            Seal::UntilOrdered => (Sealing::UntilOrdered, now + LIFETIME),
            // The group's clock lags, so the envelope could still be ordered, with its key known soon.
            Seal::Until(time) if millis(time) < now => return Err(ExecuteError::Expired),
            Seal::Until(time) if millis(time) > now + MAX_LIFETIME => {
                return Err(ExecuteError::SealedTooLong);
            }
            Seal::Until(time) => {
                let rounded_up = millis(time + Duration::from_nanos(999_999));
                (Sealing::UntilExpiry, rounded_up.next_multiple_of(SLOT))
            }
        };
        let opening_key = *Digest::random().as_bytes();
        let mut rng = Rng::from_seed(opening_key);
        let envelope = self
            .author
            .envelope(body, (sealing, expiry), &self.key, &mut rng)?;
        let deadline = Instant::now() + Duration::from_millis(expiry - now) + GRACE;
        let submitted = Submitted::<M>(&self.session, envelope.id);
        let (reply, mut replied) = oneshot::channel();
        self.session.lock().submit(envelope, reply);
        loop {
            match timeout(RESEND_INTERVAL, &mut replied).await {
                Ok(Ok(result)) if sealing == Sealing::Plain => return result,
                Ok(Ok(result)) => return Ok(result?.with_body(body.encode(), opening_key)),
                Err(_) if Instant::now() < deadline => self.session.lock().resend(&submitted.1),
                _ => {
                    return Err(ExecuteError::Unknown(
                        self.session.lock().diagnosis(Some(&submitted.1)),
                    ));
                }
            }
        }
    }
}

fn body(is_query: bool, items: impl IntoIterator<Item: Datum>) -> Result<Body, ExecuteError> {
    let items: Result<_, _> = items
        .into_iter()
        .map(|item| item.encoded_for(Audience::Bytewise))
        .collect();
    let items = items.map_err(|error| ExecuteError::Encode(error.to_string()))?;
    Ok(Body { is_query, items })
}

fn unless_panicked<R>(receipt: Receipt<R>) -> Result<Receipt<R>, ExecuteError> {
    match receipt.outcomes() {
        [Outcome::Panicked] => Err(ExecuteError::Panicked(receipt.to_bytes())),
        _ => Ok(receipt),
    }
}

impl<M: Machine> Clone for Client<M> {
    fn clone(&self) -> Self {
        Self {
            author: self.author.clone(),
            key: self.key,
            session: Arc::clone(&self.session),
            charter: self.charter.clone(),
        }
    }
}

impl<M: Machine> fmt::Debug for Client<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}
