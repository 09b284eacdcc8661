//! [`Topic`] and its handles. None of them holds a replica.

mod batches;
mod connection;
pub mod detached;
mod held;
pub(super) mod item;
pub(super) mod job;
mod multiplexer;
mod outbox;
pub(super) mod publish;
pub(super) mod publisher;
pub mod reader;
pub(super) mod receipt;
pub(super) mod repairs;
mod trail;
mod types;
pub(super) mod worker;

use {
    super::{
        Config, Error, Publisher, Reader, Start, Worker,
        state::{DEAD, Operation, Outcome, Settings},
        wire::{Answer, Request},
    },
    connection::{TopicRef, unexpected},
    core::{marker::PhantomData, ops::Range, time::Duration},
    mosaik_node::Network,
    mosaik_peers::{
        dynamic::{Shape, Value},
        util::{impl_debug, inspection::report::TopicReport},
    },
    mosaik_primitives::Datum,
    std::sync::Arc,
};

/// Opens the handles of a topic with items of the type `T`, and manages it.
/// `topic!` declares one.
///
/// ```
#[doc = mosaik_peers::util::example!(server)]
/// use mosaik::topics::{Start, Topic};
///
/// let orders = Topic::<String>::new(network, "orders");
/// let publisher = orders.publisher();
/// let offset = publisher.publish("tea".to_owned()).id("order 17").await?;
/// // An item with a known id is not stored again.
/// assert_eq!(publisher.publish("tea".to_owned()).id("order 17").await?, offset);
///
/// let mut reader = orders.reader(Start::First).until_end();
/// assert_eq!(reader.next().await?.unwrap().into_value(), "tea");
/// assert!(reader.next().await?.is_none());
/// # Ok(()) }
/// ```
///
/// # Cancel safety
/// A change that is cancelled may still take effect.
pub struct Topic<T>(TopicRef, PhantomData<fn(T) -> T>);

impl_debug! { [T] Topic<T> { name: .name(), .. } }

impl<T> Clone for Topic<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

async fn reports(target: &TopicRef, request: Request) -> Result<Vec<TopicReport>, Error> {
    match target.connect(false).request(request).await? {
        Answer::Reports(topics) => Ok(topics),
        _ => Err(unexpected()),
    }
}

/// Executes one operation in a session of its own. Does not create the topic.
async fn execute(target: &TopicRef, operation: Operation) -> Result<Outcome, Error> {
    target.connect(false).session().execute(operation).await
}

/// Returns the topics that this node may use, by name.
pub async fn list(network: &Network) -> Result<Vec<TopicReport>, Error> {
    Topic::<()>::new(network, "").list_all().await
}

impl<T: Datum> Topic<T> {
    /// Opens a publisher, which creates the topic if necessary.
    pub fn publisher(&self) -> Publisher<T> {
        Publisher::new(self.0.connect(true))
    }

    /// Opens a reader, which waits until the topic exists.
    pub fn reader(&self, start: Start) -> Reader<T> {
        Reader::new(self.0.connect(false), start)
    }

    /// Opens a worker that only [settles](Worker::settle) leases, and so creates nothing.
    #[doc(hidden)]
    pub fn settler(&self, group: &str) -> Worker<T> {
        Worker::new(self.0.connect(false), group)
    }

    /// Opens a worker of a consumer group, which creates the topic and the group if necessary.
    pub fn worker(&self, group: &str) -> Worker<T> {
        Worker::new(self.0.connect_worker(), group)
    }
}

impl Topic<Value> {
    /// Gives the items this shape. Handles then declare, check and convert types as those of a Rust
    /// type do.
    #[must_use]
    pub fn with_shape(mut self, shape: impl Into<Arc<Shape>>) -> Self {
        self.0.shape = Some(shape.into());
        self
    }
}

impl<T> Topic<T> {
    /// Refers to the topic with this name, of up to 128 bytes.
    pub fn new(network: &Network, name: &str) -> Self {
        Self::with_config(network, name, Config::default())
    }

    /// Like [`new`](Self::new), with the settings for creating the topic. If they state other
    /// access rules than an existing topic has, operations fail with [`Error::NotAllowed`].
    pub fn with_config(network: &Network, name: &str, config: Config) -> Self {
        Self(TopicRef::new(network, name, config.0), PhantomData)
    }

    /// Sets how long operations keep trying while no server can serve them. Default: 30 s.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.0.timeout = timeout;
        self
    }

    /// Returns the topic's name.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns the topic `NAME.dead`, which gets the dead letters of all consumer groups. It has
    /// this topic's access rules and a retention of its own, and exists from the first dead letter
    /// on.
    #[must_use]
    pub fn dead_letters(&self) -> Self {
        let mut dead = self.clone();
        dead.0.name.push_str(DEAD);
        dead.0.declared = Settings {
            rules: self.0.declared.rules.clone(),
            ..Settings::default()
        };
        dead
    }

    /// Returns the topic's current size, settings and consumer groups.
    pub async fn status(&self) -> Result<TopicReport, Error> {
        reports(&self.0, Request::Status)
            .await?
            .pop()
            .ok_or_else(unexpected)
    }

    /// Returns how many items [`configure`](Self::configure) would remove now, and changes nothing.
    pub async fn would_remove(&self, config: &Config) -> Result<u64, Error> {
        config.0.validate()?;
        let mut target = self.0.clone();
        target.declared = Settings::default();
        let preview = Request::Preview(config.0.clone());
        match target.connect(false).request(preview).await {
            Ok(Answer::Count(count)) => Ok(count),
            Err(Error::NotFound) => Ok(0),
            failed => Err(failed.err().unwrap_or_else(unexpected)),
        }
    }

    /// Changes the settings that `config` states, and creates the topic if necessary. Lower limits
    /// remove items at once. Access rules replace all earlier ones.
    pub async fn configure(&self, config: Config) -> Result<(), Error> {
        config.0.validate()?;
        let (mut target, configure) = (self.0.clone(), Operation::Configure(config.0.clone()));
        target.declared = Settings::default();
        match execute(&target, configure.clone()).await {
            // Creating the topic with its rules leaves no moment at which it is open.
            Err(Error::NotFound) => target.declared = config.0.or(&self.0.declared),
            outcome => return outcome.map(drop),
        }
        target
            .connect(true)
            .session()
            .execute(configure)
            .await
            .map(drop)
    }

    /// Moves a consumer group, or creates it, and returns its new offset. Running jobs become
    /// stale, and a filter stays. An offset that has been removed gives [`Error::Gap`].
    pub async fn reset_group(&self, group: &str, to: Start) -> Result<u64, Error> {
        self.0
            .connect(false)
            .session()
            .position_group(to, |offset| Operation::Reset(group.to_owned(), offset))
            .await
    }

    /// Deletes a consumer group, so that it holds no items back. Its workers get
    /// [`Error::NoGroup`].
    pub async fn delete_group(&self, group: &str) -> Result<(), Error> {
        execute(&self.0, Operation::Leave(group.to_owned()))
            .await
            .map(drop)
    }

    /// Gives up the items that the servers report as missing, and returns their offsets. Readers
    /// and consumer groups then get [`Error::Gap`] there, and the items' ids can be published
    /// again. This cannot be undone.
    ///
    /// Every server must be running, and confirm that it has no intact copy.
    pub async fn accept_loss(&self) -> Result<Vec<Range<u64>>, Error> {
        let Outcome::Published(segments, None) =
            execute(&self.0, Operation::accept_loss([])).await?
        else {
            return Err(unexpected());
        };
        let end = |(first, count): &(u64, u32)| first.saturating_add((*count).into());
        let runs = segments.chunk_by(|one, next| end(one) == next.0);
        Ok(runs.map(|run| run[0].0..end(&run[run.len() - 1])).collect())
    }

    /// Deletes the items, types, limits and consumer groups. Open handles get [`Error::NotFound`].
    /// A later topic of this name keeps the access rules and the dead letters, and continues the
    /// offsets.
    pub async fn delete(&self) -> Result<(), Error> {
        execute(&self.0, Operation::Delete).await.map(drop)
    }
}

// The methods for the project's other crates.
#[doc(hidden)]
impl<T> Topic<T> {
    /// Declares this shape for items that are already encoded in it.
    #[must_use]
    pub fn with_encoded_shape(mut self, shape: Arc<Shape>) -> Self {
        self.0.shape = Some(shape);
        self
    }

    /// Like [`list`], for bindings that cannot borrow the network while they wait.
    pub async fn list_all(&self) -> Result<Vec<TopicReport>, Error> {
        reports(&self.0, Request::List).await
    }

    /// Returns the shapes of the topic's types, the newest first.
    pub async fn shapes(&self) -> Result<Vec<Arc<Shape>>, Error> {
        let connection = self.0.connect(false);
        connection.request(Request::Status).await?;
        Ok(connection.types().shapes())
    }
}
