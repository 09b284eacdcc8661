//! Untyped handles without a replica.

use {
    super::{
        CollectionType, DynamicClaim, Kind,
        codec::{Codec, Pair},
        edits::{Edits, MapChange, Writer, map_writes, queue_writes},
        queue::{self, pushed},
        replacing::check_replaced,
    },
    crate::{
        CollectionConfig, Error, Progress, RetryPolicy, StoreId, Version,
        claims::{detached::QueueLease, repairs::Jobs},
        client::client,
        error::invalid,
        reading::jobs::without_priority,
        remote::{
            Listing, Remote, Watch,
            pages::{Page, Pieces},
        },
        state::{
            CellKind, Item, Keyed, KeyedOperation, MapKind, QueueOperation, Raw, Repair, SetKind,
            Single, SingleOperation,
        },
        types::map::entry,
        wire::{Selection, Window},
    },
    bytes::Bytes,
    core::time::Duration,
    futures::{StreamExt, stream},
    mosaik_node::Network,
    mosaik_peers::{
        dynamic::{Shape, Value},
        util::leases::{Action, LeaseId},
    },
    std::sync::Arc,
};

macro_rules! dynamic_client {
    ($name:ident, $what:literal, $blueprint:expr) => {
        #[doc = concat!("Any ", $what, ", [without a replica](crate::client), as [`Value`]s.")]
        ///
        /// A key or value that does not fit the types fails with [`Error::Invalid`], which names
        /// the field.
        #[derive(Clone)]
        pub struct $name {
            remote: Remote,
            codec: Arc<Codec>,
        }

        client!(content [] $name);

        impl $name {
            #[doc = concat!("Opens the collection of the type `of`. Fails if that is no ", $what, ".")]
            pub fn open(
                network: &Network,
                store_id: impl Into<StoreId>,
                of: &CollectionType,
                config: CollectionConfig,
            ) -> Result<Self, Error<()>> {
                let blueprint: fn(_, &CollectionType, _) -> _ = $blueprint;
                Ok(Self {
                    remote: Remote::open(network, blueprint(store_id.into(), of, config.without_vote())?),
                    codec: Arc::new(Codec::new(of)),
                })
            }
        }
    };
}

/// Generates the methods for keys. The `values` form adds those for values.
macro_rules! keyed {
    () => {
        async fn stored_key(&self, key: &Value) -> Result<Bytes, Error<()>> {
            self.remote.connected().await?;
            self.codec.encode_key(&self.remote, key)
        }

        /// Checks that `key` fits the key type.
        pub fn check_key(&self, key: &Value) -> Result<(), Error<()>> {
            self.codec.encode_key(&self.remote, key).map(drop)
        }

        /// Returns `true` if there is an entry with this key.
        pub async fn contains_key(&self, key: &Value) -> Result<bool, Error<()>> {
            Ok(self.remote.has(&self.stored_key(key).await?).await?.applied)
        }

        /// Lists the keys that begin with `prefix`. Only text keys can have one that is not empty.
        pub fn keys(&self, prefix: &str) -> Listing<Value> {
            selecting(&self.codec, prefix, |selection, codec| {
                self.remote
                    .list(selection, move |_, item| codec.decode_key(item.key()))
            })
        }
    };
    (values) => {
        keyed!();

        /// Returns whether a migration has changed the meaning of the values, which is known once
        /// the handle is online.
        #[doc(hidden)]
        pub fn has_new_meaning(&self) -> bool {
            self.remote.has_new_meaning()
        }

        /// Returns the shape of the keys, and those that a value may have, the latest first.
        #[doc(hidden)]
        pub async fn shapes(&self) -> Result<(Option<Shape>, Vec<Arc<Shape>>), Error<()>> {
            self.remote.connected().await?;
            Ok(self.codec.shapes(&self.remote))
        }

        /// Checks that `value` fits the value type, which is known once the handle is online.
        pub fn check_value(&self, value: &Value) -> Result<(), Error<()>> {
            self.codec.encode_values(&self.remote, &[value]).map(drop)
        }
    };
}

fn selection(codec: &Codec, prefix: &str) -> Result<Selection, Error<()>> {
    match (prefix, codec.of.key_outline()) {
        ("", _) => Ok(Selection::All),
        (_, "text") => Ok(Selection::Prefix(prefix.to_owned())),
        (_, other) => Err(invalid(format_args!(
            "keys of the type {other} have no prefix"
        ))),
    }
}

fn selecting<T: Send + 'static>(
    codec: &Arc<Codec>,
    prefix: &str,
    scan: impl FnOnce(Selection, Arc<Codec>) -> Listing<T>,
) -> Listing<T> {
    match selection(codec, prefix) {
        Ok(selection) => scan(selection, Arc::clone(codec)),
        Err(error) => stream::iter([Err(error)]).boxed(),
    }
}

dynamic_client!(DynamicMapClient, "map", |store, of, config| of.blueprint(
    Kind::Map,
    store,
    config,
    Keyed::<MapKind>::new
));

/// The writes are those of [`DynamicMap`](super::DynamicMap).
impl DynamicMapClient {
    keyed!(values);

    /// Returns the value of `key`.
    pub async fn get(&self, key: &Value) -> Result<Option<Value>, Error<()>> {
        let item = self.remote.get(&self.stored_key(key).await?).await?;
        self.codec.decode_value(&self.remote, item.as_ref())
    }

    /// Lists the entries whose keys begin with `prefix`, in no particular order. See
    /// [`keys`](Self::keys).
    pub fn entries(&self, prefix: &str) -> Listing<(Value, Value)> {
        selecting(&self.codec, prefix, |selection, codec| {
            self.remote.list(selection, move |remote, item| {
                codec.decode_entry(remote, item)
            })
        })
    }

    /// Watches the entries whose keys begin with `prefix`.
    pub fn changes(&self, prefix: &str) -> Watch<(Value, Value)> {
        selecting(&self.codec, prefix, |selection, codec| {
            self.remote.watch(selection, move |remote, item| {
                codec.decode_entry(remote, item)
            })
        })
    }

    map_writes!();

    /// Removes all entries.
    pub async fn clear(&self) -> Result<Version, Error<()>> {
        self.commit(self.remote.clone(), KeyedOperation::Clear)
            .await
    }

    async fn send(
        writer: Remote,
        operation: KeyedOperation<'_>,
        wants_item: bool,
    ) -> Result<(Version, Option<Item>), Error<()>> {
        let answer = writer
            .send(postcard::to_stdvec(&operation), None, wants_item)
            .await?;
        // The write has been committed, so a malformed answer must not invite a retry.
        let item = answer.item().map_err(|_| Error::Unknown(()))?;
        Ok((answer.version(), item))
    }
}

// The methods for the project's other crates.
#[doc(hidden)]
impl DynamicMapClient {
    /// Returns up to `limit` entries whose keys begin with `prefix`, and follow `after`.
    #[mosaik_macros::precompiled]
    pub async fn page(
        &self,
        prefix: &str,
        after: Option<&Value>,
        limit: u32,
    ) -> Result<Page<(Value, Value)>, Error<()>> {
        let selection = match selection(&self.codec, prefix)? {
            // The server orders keys as text only if it knows that they are.
            Selection::All if self.codec.of.key_outline() == "text" => {
                Selection::Prefix(String::new())
            }
            other => other,
        };
        let after = match after {
            Some(key) => Some(self.stored_key(key).await?),
            None => None,
        };
        let codec = Arc::clone(&self.codec);
        let read = move |remote: &Remote, item: &Item| codec.decode_entry(remote, item);
        self.remote
            .page(selection, Window { after, limit }, read)
            .await
    }

    /// Like [`changes`](Self::changes), in pieces with their history and version, from which
    /// `since` resumes. Any error ends the stream.
    pub fn follow(&self, prefix: &str, since: Option<(u64, u64)>) -> Pieces<(Value, Value)> {
        selecting(&self.codec, prefix, |selection, codec| {
            self.remote.follow(selection, since, move |remote, item| {
                codec.decode_entry(remote, item)
            })
        })
    }

    /// Returns whether a [`compare_exchange`](Self::compare_exchange) with this handle's write id
    /// has stored `new`. Changes nothing.
    #[mosaik_macros::precompiled]
    pub async fn has_exchanged(
        &self,
        key: &Value,
        new: Option<&Value>,
        ttl: Option<Duration>,
    ) -> Result<bool, Error<()>> {
        // No entry has this value, so only a repeat succeeds.
        let (key, unmet) = (
            self.stored_key(key).await?,
            mosaik_primitives::Digest::random(),
        );
        let version = self.replace(&key, Some(unmet.as_bytes()), new, ttl).await?;
        Ok(version.applied())
    }
}

impl Edits for DynamicMapClient {
    type Handle = Remote;

    fn handle(&self, writer: Writer) -> Remote {
        self.remote.with(writer)
    }

    fn access(&self) -> &Writer {
        &self.remote
    }

    fn codec(&self) -> &Codec {
        &self.codec
    }

    fn has_write_id(&self) -> bool {
        self.remote.write_id.is_some()
    }

    async fn connected(&self) -> Result<(), Error<()>> {
        self.remote.connected().await
    }

    async fn refresh(&self) -> Result<(), Error<()>> {
        self.remote.connected().await
    }

    async fn stored(&self, key: &[u8]) -> Result<Option<Item>, Error<()>> {
        self.remote.get(key).await
    }

    async fn check_replaced(&self, writer: Writer, keys: &[&[u8]]) -> Result<Remote, Error<()>> {
        let value_of = |item: &Item| Some(item.clone());
        check_replaced(&self.remote, &self.codec, writer, keys, value_of).await
    }

    async fn commit(
        &self,
        writer: Remote,
        operation: KeyedOperation<'_>,
    ) -> Result<Version, Error<()>> {
        Ok(Self::send(writer, operation, false).await?.0)
    }

    async fn commit_and_get(
        &self,
        writer: Writer,
        operation: KeyedOperation<'_>,
    ) -> Result<(Version, Option<Item>), Error<()>> {
        Self::send(self.handle(writer), operation, true).await
    }
}

dynamic_client!(DynamicSetClient, "set", |store, of, config| of.blueprint(
    Kind::Set,
    store,
    config,
    Keyed::<SetKind>::new
));

impl DynamicSetClient {
    keyed!();

    /// Watches the keys that begin with `prefix`. See [`keys`](Self::keys).
    pub fn changes(&self, prefix: &str) -> Watch<Value> {
        selecting(&self.codec, prefix, |selection, codec| {
            self.remote
                .watch(selection, move |_, item| codec.decode_key(item.key()))
        })
    }

    /// Adds a key. [`Version::applied`] tells whether it was new.
    pub async fn insert(&self, key: &Value, ttl: Option<Duration>) -> Result<Version, Error<()>> {
        self.remote
            .write(KeyedOperation::Insert(entry(
                &self.stored_key(key).await?,
                &[],
                ttl,
            )))
            .await
    }

    /// Removes a key. [`Version::applied`] tells whether it existed.
    pub async fn remove(&self, key: &Value) -> Result<Version, Error<()>> {
        self.remote
            .write(KeyedOperation::Remove(Raw(&self.stored_key(key).await?)))
            .await
    }
}

dynamic_client!(DynamicCellClient, "cell", |store, of, config| of.blueprint(
    Kind::Cell,
    store,
    config,
    |_| Single::<CellKind>::default()
));

impl DynamicCellClient {
    /// Returns the value, if there is one.
    pub async fn get(&self) -> Result<Option<Value>, Error<()>> {
        let item = self.remote.get(&[]).await?;
        self.codec.decode_value(&self.remote, item.as_ref())
    }

    /// Returns a stream of the current value followed by every change.
    pub fn changes(&self) -> Watch<Value> {
        let place = self.codec.place();
        self.remote.watch(Selection::All, move |remote, item| {
            remote.try_value(place, item)
        })
    }

    /// Replaces the value as a whole.
    pub async fn set(&self, value: &Value) -> Result<Version, Error<()>> {
        self.remote.connected().await?;
        let (writer, value) = self.codec.encode_values(&self.remote, &[value])?;
        let value_of = |item: &Item| Some(item.clone());
        let writer = check_replaced(&self.remote, &self.codec, writer, &[&[]], value_of).await?;
        writer.write(SingleOperation::Write(Raw(&value[0]))).await
    }

    /// Removes the value.
    pub async fn clear(&self) -> Result<Version, Error<()>> {
        self.remote.write(SingleOperation::Clear).await
    }
}

dynamic_client!(
    DynamicQueueClient,
    "queue whose priorities are integers",
    queue::blueprint
);

/// The methods are those of [`DynamicQueue`](super::DynamicQueue).
impl DynamicQueueClient {
    keyed!(values);

    queue_writes!(remote);

    /// Encodes jobs, and fails if replacing those with their keys would erase something.
    async fn encode_jobs(&self, jobs: &[(Value, Value)]) -> Result<(Remote, Vec<Pair>), Error<()>> {
        self.remote.connected().await?;
        let (writer, jobs) = self.codec.encode_entries(&self.remote, jobs)?;
        let keys: Vec<_> = jobs.iter().map(|[key, _]| &key[..]).collect();
        let checked = check_replaced(&self.remote, &self.codec, writer, &keys, without_priority);
        Ok((checked.await?, jobs))
    }

    /// Removes a job. [`Version::applied`] tells whether it existed.
    pub async fn remove(&self, key: &Value) -> Result<Version, Error<()>> {
        self.remote
            .write(QueueOperation::Remove(Raw(&self.stored_key(key).await?)))
            .await
    }

    /// Removes all jobs.
    pub async fn clear(&self) -> Result<Version, Error<()>> {
        self.remote.write(QueueOperation::Clear).await
    }

    /// Returns the value of the job with this key.
    pub async fn get(&self, key: &Value) -> Result<Option<Value>, Error<()>> {
        let job = self.remote.get(&self.stored_key(key).await?).await?;
        let job = job.as_ref().and_then(without_priority);
        self.codec.decode_value(&self.remote, job.as_ref())
    }

    /// Lists each job's key with its progress.
    pub fn pending(&self) -> Listing<(Value, Progress)> {
        let codec = Arc::clone(&self.codec);
        self.remote.pending(move |key| codec.decode_key(key))
    }

    /// Lets a dead letter be claimed again.
    pub async fn requeue(&self, key: &Value) -> Result<Version, Error<()>> {
        self.remote
            .write(QueueOperation::Requeue(Raw(&self.stored_key(key).await?)))
            .await
    }

    /// Returns a handle for one claim or one call of [`settle`](Self::settle). Dropping such a
    /// claim does not end it, because a repeat may have it.
    #[doc(hidden)]
    #[must_use]
    pub fn with_lease_id(&self, id: Option<LeaseId>) -> Self {
        Self {
            remote: self.remote.with_lease_id(id),
            ..self.clone()
        }
    }

    /// Renews or ends a claim that any client has [detached](DynamicClaim::detach). Returns whether
    /// it still held.
    #[doc(hidden)]
    #[mosaik_macros::precompiled]
    pub async fn settle(&self, lease: &QueueLease, action: Action) -> Result<bool, Error<()>> {
        lease.settle(action, &self.remote).await
    }

    /// Returns whether the latest claim that found no job came during the wait after a recovery, in
    /// which ready jobs are withheld.
    #[doc(hidden)]
    pub fn is_waiting_out(&self) -> bool {
        self.remote.reader.recovery.is_waiting_out()
    }

    /// Claims the free job with the lowest priority, if there is one.
    #[mosaik_macros::precompiled]
    pub async fn claim(
        &self,
        lease: Duration,
        policy: RetryPolicy,
    ) -> Result<Option<DynamicClaim>, Error<()>> {
        match self.remote.claim(lease, policy, None).await? {
            Some(claim) => DynamicClaim::new(claim, &self.codec).await.map(Some),
            None => Ok(None),
        }
    }

    /// Like [`claim`](Self::claim), but waits for a free job, and for a server.
    #[mosaik_macros::precompiled]
    pub async fn claim_next(
        &self,
        lease: Duration,
        policy: RetryPolicy,
    ) -> Result<DynamicClaim, Error<()>> {
        DynamicClaim::new(self.remote.claim_next(lease, policy).await?, &self.codec).await
    }
}
