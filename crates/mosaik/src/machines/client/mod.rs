//! [`Client`]: uses a machine without a replica.
//!
//! `connection` chooses a member and sends the requests that are harmless to repeat. `commands`
//! sends batches of commands, `routing` finds their shards, and `outputs` has the reader. `operating`
//! has an operator's requests, which go to all shards. `history` and `export` read the past and the
//! whole state.

mod commands;
mod connection;
mod export;
mod history;
mod operating;
mod outputs;
mod routing;

pub(super) use {
    connection::{Connection, timeouts},
    export::Lines,
};
pub use {
    export::Export,
    history::{History, Recorded},
    outputs::Outputs,
};

use {
    super::{
        Config, Error, Machine, Types,
        wire::{self, Answer, Request},
    },
    bytes::Bytes,
    commands::{Encode, Queue},
    core::{marker::PhantomData, time::Duration},
    futures::future::BoxFuture,
    mosaik_machines::{Codec, Shard},
    mosaik_node::Network,
    mosaik_peers::{dynamic::Value, util::impl_debug},
    mosaik_primitives::Datum,
    mosaik_state::request::Repeat,
    mosaik_topics::state::hash,
    routing::{Key, Shards},
    std::sync::{Arc, Weak},
    tokio::time::Instant,
};

const TIMEOUT: Duration = Duration::from_secs(10);
/// Keeps deadlines from overflowing.
const MAX_TIMEOUT: Duration = Duration::from_hours(24 * 365);

/// Returns the key of a command or a query.
type KeyOf<D> = fn(&D) -> Option<&str>;

/// The client of the machine `M`.
pub type ClientOf<M> = Client<
    <M as Machine>::Command,
    <M as Machine>::Outcome,
    <M as Machine>::Query,
    <M as Machine>::Answer,
>;

/// Executes commands `C` with outcomes `O`, and queries `Q` with answers `A`, on a machine's
/// members.
///
/// A client needs only these four types, and converts them to and from the active version's by the
/// names of fields and variants. With the default, [`Value`], it uses any machine.
///
/// Clones share one queue. Commands are applied in the order in which they were sent, and at most
/// once each, although the client repeats them through other members. Concurrent commands share
/// commits.
///
/// The [module](super) has an example. If the machine has shards, a request goes to the shard of
/// its [key](Machine::key), and the order holds within each shard. For a request without a key,
/// choose the [`shard`](Self::shard).
///
/// # Cancel safety
/// `query` and `types` are cancel safe. A command that has been sent, and an activation, may take
/// effect although their futures are dropped.
pub struct Client<C = Value, O = Value, Q = Value, A = Value> {
    connection: Arc<Connection>,
    queue: Queue,
    timeout: Duration,
    shards: Arc<Shards>,
    /// Set if the client has the machine's type.
    keys: Option<(KeyOf<C>, KeyOf<Q>)>,
    #[expect(clippy::type_complexity, reason = "a marker")]
    types: PhantomData<fn(C, Q) -> (O, A)>,
}

impl_debug! { [C, O, Q, A] Client<C, O, Q, A> { name: .name(), timeout, .. } }

impl<C, O, Q, A> Clone for Client<C, O, Q, A> {
    fn clone(&self) -> Self {
        Self {
            connection: Arc::clone(&self.connection),
            queue: self.queue.clone(),
            shards: Arc::clone(&self.shards),
            ..*self
        }
    }
}

impl<C, O, Q, A> Client<C, O, Q, A> {
    /// Opens the machine with this name. Operations wait for its members.
    pub fn new(network: &Network, name: &str) -> Self {
        Self::with_config(network, name, &Config::default())
    }

    /// Like [`new`](Self::new), and uses only the members that meet the machine's ticket rules.
    pub fn with_config(network: &Network, name: &str, config: &Config) -> Self {
        Self::over(Connection::new(network, name, config, Weak::new()))
    }

    pub(super) fn over(connection: Arc<Connection>) -> Self {
        let shards = Shards::new(&connection);
        let routing = connection.shard.is_none().then(|| Arc::clone(&shards));
        Self {
            queue: Queue::new(&connection, routing),
            connection,
            timeout: TIMEOUT,
            shards,
            keys: None,
            types: PhantomData,
        }
    }

    /// Lets the client find shards without asking a member.
    #[doc(hidden)]
    #[must_use]
    pub fn with_keys_of<M: Machine<Command = C, Query = Q>>(self) -> Self {
        Self {
            keys: Some((M::key, M::query_key)),
            ..self
        }
    }

    /// Returns what the client knows about a request's key. A shard's client needs none.
    fn key<D>(&self, key_of: Option<KeyOf<D>>, request: &D) -> Key {
        let key_of = key_of.filter(|_| self.connection.shard.is_none());
        key_of.map_or(Key::Unknown, |key_of| {
            Key::Known(key_of(request).map(Box::from))
        })
    }

    /// Returns a client whose operations give up after `timeout`. It has a queue of its own.
    /// Default: 10 s.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout: timeout.min(MAX_TIMEOUT),
            keys: self.keys,
            ..Self::over(Arc::clone(&self.connection))
        }
    }

    /// Returns a client of the same machine or shard for dynamic values.
    fn dynamic(&self) -> Client {
        Client {
            connection: Arc::clone(&self.connection),
            queue: self.queue.clone(),
            timeout: self.timeout,
            shards: Arc::clone(&self.shards),
            keys: None,
            types: PhantomData,
        }
    }

    /// Returns a reader of the state and the tables of all shards, or of this client's shard.
    pub fn export(&self) -> Export {
        Export::new(self.dynamic())
    }

    /// Drops the history so far. The servers' files have the commands until the next
    /// [purge](crate::keepers::Cluster::purge). With credentials, this needs the right `manage`.
    pub async fn forget_history(&self) -> Result<(), Error> {
        let shards = self.connections().await?;
        operating::count(&shards, Request::ForgetHistory, self.timeout)
            .await
            .map(drop)
    }

    /// Returns the machine's name.
    pub fn name(&self) -> &str {
        &self.connection.name
    }

    /// Returns the client of the shard that owns `key`. A machine without shards has one.
    ///
    /// Only the first call waits, for a member to tell the number of shards. All clients that this
    /// one returns for a shard share one queue.
    pub async fn shard(&self, key: &str) -> Result<Self, Error> {
        let count = self.connection.count(self.timeout).await?;
        Ok(self.at(Shard::of(key, count)))
    }

    /// Returns the clients of all shards, in order.
    pub async fn shards(&self) -> Result<Vec<Self>, Error> {
        let count = self.connection.count(self.timeout).await?;
        Ok(Shard::all(count).map(|shard| self.at(shard)).collect())
    }

    fn at(&self, shard: Shard) -> Self {
        if self.connection.shard.unwrap_or_default() == shard {
            return self.clone();
        }
        let (connection, queue) = self.shards.open(shard);
        Self {
            connection,
            queue,
            ..self.clone()
        }
    }

    /// Returns the connections to this client's shard, or else to all.
    async fn connections(&self) -> Result<Vec<Arc<Connection>>, Error> {
        if self.connection.shard.is_some() {
            return Ok(vec![Arc::clone(&self.connection)]);
        }
        let shards = self.shards().await?.into_iter();
        Ok(shards.map(|shard| shard.connection).collect())
    }

    /// Returns the active version, with the shapes of its types. For a machine with shards, this is
    /// the version of any one of them, unless the client is a [shard's](Self::shard).
    pub async fn types(&self) -> Result<Types, Error> {
        self.connection.types(self.timeout).await
    }

    /// Makes `version` the active one, once every voter has confirmed that it can run it. Succeeds
    /// if the version is active already. With credentials, this needs the right `manage`.
    ///
    /// **This cannot be undone**, and builds that lack the version stop from then on.
    ///
    /// # Errors
    /// Fails with [`Error::VotersLackVersion`] at the timeout, or up to 2 s later. Nothing has
    /// changed then, and nothing is activated later. If a voter fails while the shards are being
    /// activated, the error is [`Error::PartlyActivated`]. The timeout does not limit the trial of a
    /// [migration](Machine::migration), whose failure is an [`Error::Invalid`].
    pub async fn activate(&self, version: u32) -> Result<(), Error> {
        operating::activate(&self.connections().await?, version, self.timeout).await
    }

    /// Lets timers and leaders' tasks run again after the servers have been restored from a backup.
    /// Returns the number of shards that were waiting. With credentials, this needs the right
    /// `manage`.
    ///
    /// **Those that ran after the backup was taken run again.** Correct the state first, if that
    /// would repeat an effect outside the machine.
    pub async fn resume(&self) -> Result<u32, Error> {
        operating::count(&self.connections().await?, Request::Resume, self.timeout).await
    }

    /// Lets shards apply each other's commands again, after one has gone back to an earlier state.
    /// Returns the number of pairs of shards that had stopped. With credentials, this needs the
    /// right `manage`.
    ///
    /// **The commands that took effect on only one side stay that way.**
    pub async fn accept_loss(&self) -> Result<u32, Error> {
        operating::count(
            &self.connections().await?,
            Request::AcceptLoss,
            self.timeout,
        )
        .await
    }
}

impl<C: Datum, O: Datum, Q: Datum, A: Datum> Client<C, O, Q, A> {
    /// Returns a reader of the commands that all shards have applied, or this client's shard.
    pub fn history(&self) -> History<C, O> {
        History::new(self.dynamic())
    }

    /// Prepares a command. Awaiting the result gives the command's outcome, once a majority of the
    /// voters has stored it.
    pub fn execute(&self, command: C) -> Execute<O> {
        let key = self.key(self.keys.map(|(key, _)| key), &command);
        self.prepare(
            key,
            Box::new(move |types| Self::encode_command(&command, types)),
        )
    }

    /// Like [`execute`](Self::execute), for a caller whose types are known only at run time.
    /// `command` is called with the version in which the command would run, and may refuse it.
    #[doc(hidden)]
    pub fn execute_with(
        &self,
        command: impl Fn(&Types) -> Result<C, Error> + Send + 'static,
    ) -> Execute<O> {
        self.prepare(
            Key::Unknown,
            Box::new(move |types| Self::encode_command(&command(types)?, types)),
        )
    }

    fn prepare(&self, key: Key, encode: Encode) -> Execute<O> {
        Execute {
            queue: self.queue.clone(),
            timeout: self.timeout,
            id: Ok(None),
            encode,
            key,
            outcome: PhantomData,
        }
    }

    fn encode_command(command: &C, types: &Types) -> Result<Bytes, Error> {
        Codec::<O>::new(types.outcome()).check_mostly_reads("outcomes")?;
        Codec::new(types.command()).encode_request(command, types.version())
    }

    /// Answers a query from a state that reflects every command that has returned before.
    pub async fn query(&self, query: Q) -> Result<A, Error> {
        let key = self.key(self.keys.map(|(_, key)| key), &query);
        self.ask(
            key,
            Box::new(move |types| Self::encode_query(&query, types)),
        )
        .await
    }

    /// Like [`execute_with`](Self::execute_with), for a query.
    #[doc(hidden)]
    pub async fn query_with(
        &self,
        query: impl Fn(&Types) -> Result<Q, Error> + Send + 'static,
    ) -> Result<A, Error> {
        self.ask(
            Key::Unknown,
            Box::new(move |types| Self::encode_query(&query(types)?, types)),
        )
        .await
    }

    fn encode_query(query: &Q, types: &Types) -> Result<Bytes, Error> {
        Codec::<A>::new(types.answer()).check_mostly_reads("answers")?;
        Codec::new(types.query()).encode_request(query, types.version())
    }

    async fn ask(&self, key: Key, encode: Encode) -> Result<A, Error> {
        let answered = query(&self.connection, &self.shards, key, encode, self.timeout);
        let (types, answer) = answered.await?;
        Codec::new(types.answer())
            .decode(&answer)
            .map_err(Error::Unreadable)
    }
}

/// A command that has not been sent yet.
#[must_use = "a command is sent when this is awaited or sent"]
pub struct Execute<O> {
    queue: Queue,
    timeout: Duration,
    id: Result<Option<u128>, Error>,
    encode: Encode,
    key: Key,
    outcome: PhantomData<fn() -> O>,
}

impl_debug! { [O] Execute<O> { .. } }

impl<O: Datum> Execute<O> {
    /// Sets an id, which makes the command safe to repeat from any process, as after
    /// [`Error::Unknown`]. A repeat is not applied, and gets the first outcome. Another command
    /// with the same id fails with [`Error::IdInUse`].
    ///
    /// The machine remembers an id for two minutes, and after that while it is among the last
    /// 100,000, with up to 16 MiB of outcomes. With credentials, each service
    /// has ids of its own. An empty id is refused.
    pub fn id(mut self, id: impl AsRef<[u8]>) -> Self {
        self.id = match id.as_ref() {
            [] => Err(Error::Invalid("the id of a command is empty".to_owned())),
            id => Ok(Some(hash(id))),
        };
        self
    }

    /// Sends the command now, so that a program can send many in order before it awaits their
    /// outcomes.
    pub fn send(self) -> impl Future<Output = Result<O, Error>> + Send + 'static {
        let submitted = self
            .queue
            .submit(self.encode, self.key, self.id, self.timeout);
        async move {
            let (types, outcome) = submitted.await?;
            Codec::new(types.outcome())
                .decode(&outcome)
                .map_err(Error::Unreadable)
        }
    }
}

impl<O: Datum> IntoFuture for Execute<O> {
    type IntoFuture = BoxFuture<'static, Self::Output>;
    type Output = Result<O, Error>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.send())
    }
}

impl Connection {
    #[mosaik_macros::precompiled]
    async fn types(&self, timeout: Duration) -> Result<Types, Error> {
        let timeouts = timeouts(timeout, Duration::ZERO);
        self.request(timeouts, Repeat::Freely, Box::new(|_| Ok(Request::Version)))
            .await?;
        Ok(self.active()?)
    }
}

#[mosaik_macros::precompiled]
async fn query(
    connection: &Arc<Connection>,
    shards: &Shards,
    key: Key,
    mut encode: Encode,
    timeout: Duration,
) -> Result<(Types, Bytes), Error> {
    let began = Instant::now();
    let connection = match connection.shard {
        Some(_) => Arc::clone(connection),
        None => shards.of_query(key, &mut encode, timeout).await?,
    };
    let request = Box::new(move |types: &Types| encode(types).map(Request::Query));
    let left = timeout.saturating_sub(began.elapsed());
    match connection.request_patiently(left, request).await? {
        (types, Answer::Answered(answer)) => Ok((types, answer)),
        _ => Err(wire::unexpected().uncertain(false).into()),
    }
}
