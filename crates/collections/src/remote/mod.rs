//! `Remote`: the untyped core of every handle without a replica.

mod batches;
mod connection;
mod handshakes;
pub mod pages;
mod problems;
mod replacing;
mod route;
mod streams;

use {
    super::{
        Error, Token, Unreadable, Version,
        error::{WriteRejection, check_size},
        machine::{Served, Store},
        reading::{ContentAccess, Reader},
        replicated::{Blueprint, Role},
        site::Site,
        state::{Item, KeyHasher, Keyed, MapKind, sessions::WriteId},
        value::RawKey,
        wire::{Answer, Author, Fault, Read, Request, Type, Write},
    },
    batches::Batcher,
    bytes::Bytes,
    connection::{Connection, RETRY_DELAY},
    core::{ops::Deref, time::Duration},
    handshakes::Migrating,
    mosaik_node::Network,
    mosaik_peers::{
        tickets::Policy,
        transport::tasks::Tasks,
        util::{GroupId, PeerId, leases::LeaseId, prefix},
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::Stamp,
    parking_lot::Mutex,
    replacing::Replacing,
    serde::Serialize,
    std::sync::Arc,
    sync_wrapper::SyncFuture,
    tokio::sync::{Notify, watch},
};

pub(super) use connection::Calls;
pub use streams::{Listing, Watch};

/// The size limit of a group's proposals. Checking it here keeps a batch within a frame.
const MAX_OPERATION_BYTES: usize = 16 << 20;

/// The state of a client's store, whatever the collection's kind. It holds at most one key.
type ClientState = Keyed<MapKind>;

pub(super) const fn unreadable(why: Unreadable) -> Error<()> {
    Error::Unreadable((), why)
}

#[derive(Clone)]
pub(crate) struct Remote {
    pub(crate) access: ContentAccess<ClientState>,
    batcher: Arc<Batcher>,
    pub(crate) write_id: Option<WriteId>,
    /// The id of one claim, or of one command that renews or ends it. `write_id` does not apply to
    /// those.
    pub(crate) lease_id: Option<LeaseId>,
    /// Set in a handle for one write that replaces values.
    replacing: Option<Arc<Replacing>>,
}

impl Deref for Remote {
    type Target = ContentAccess<ClientState>;

    fn deref(&self) -> &Self::Target {
        &self.access
    }
}

async fn migrate<S: Served>(site: Arc<Site>, mut blueprint: Blueprint<S>) -> Result<(), Fault> {
    blueprint.opening.config.is_without_vote = true;
    let replica = blueprint.open_at(&site, Role::Writer);
    let has_ended = || replica.store.read().succession.is_confirmed();
    tokio::select! {
        () = replica.store.until(has_ended) => Ok(()),
        error = replica.when.unusable() => Err(error.into()),
    }
}

impl Remote {
    pub(crate) fn open<S: Served>(network: &Network, blueprint: Blueprint<S>) -> Self {
        let (site, opening, description) = (
            Site::of(network),
            &blueprint.opening,
            &blueprint.description,
        );
        let mut config = blueprint.group_config().with_labels(
            Some(opening.name.clone().unwrap_or_default()),
            Some(description.as_str().into()),
        );
        config.hosting_mode = opening.hosting_mode(&site.groups, description);
        let refusal = opening.refusal(&site);
        let store = Store::new(ClientState::new(KeyHasher::of::<RawKey>(&Digest::zero())));
        let access = ContentAccess::new(
            Arc::new(store),
            Reader::new(
                description.clone(),
                blueprint.schema.clone(),
                config.group_id().to_string(),
            ),
        );
        let connection = Arc::new(Connection {
            calls: Calls::of(&site),
            servers: Policy::new(
                network.network_id(),
                "a collection's servers",
                |_| true,
                &[config.auth(), config.writers()].concat(),
            ),
            site: Arc::clone(&site),
            config,
            access: access.clone(),
            server: watch::Sender::new(Err(refusal
                .map_or(Fault::Offline, |why| Fault::Invalid(why.to_owned()))
                .into())),
            recheck: Notify::new(),
            no_server_reason: Mutex::default(),
            refusal_reason: Mutex::default(),
            logged: Mutex::default(),
            successor: Mutex::default(),
            history: Mutex::default(),
            is_without_keepers: opening.config.is_without_keepers,
            has_new_meaning: false.into(),
            session_version: Mutex::default(),
            witness: Mutex::default(),
            idle_sessions: Mutex::default(),
        });
        // Leave a guest's problems out of this node's report.
        if site.functions.guest().is_none() {
            site.discovery.links().probes().add(&connection);
        }
        let migration = opening
            .config
            .migration
            .is_some()
            .then(|| Box::pin(migrate(site, blueprint)) as Migrating);
        let shared = Arc::clone(&connection);
        let handshakes = network.discovery().tasks().spawn_owned(async move {
            if refusal.is_none() {
                tokio::join!(
                    handshakes::run(Arc::clone(&shared), migration),
                    shared.follow_keepers()
                );
            }
        });
        Self {
            access,
            batcher: Arc::new(Batcher::new(connection, Arc::new(handshakes))),
            write_id: None,
            lease_id: None,
            replacing: None,
        }
    }

    pub(crate) fn with(&self, access: ContentAccess<ClientState>) -> Self {
        Self {
            access,
            batcher: Arc::clone(&self.batcher),
            write_id: self.write_id,
            lease_id: self.lease_id,
            replacing: self.replacing.clone(),
        }
    }

    pub(crate) fn fenced(&self, token: Token) -> Self {
        self.with(ContentAccess {
            token: Some(token),
            ..self.access.clone()
        })
    }

    pub(crate) fn lossy(&self) -> Self {
        self.with(ContentAccess {
            is_lossy: true,
            ..self.access.clone()
        })
    }

    /// Notes that the program has been told of displaced writes.
    pub(crate) fn forget_writes(&self) {
        *self.batcher.connection.witness.lock() = None;
    }

    /// Fails with [`Error::Displaced`] as a read does. A scan carries no witness, so it calls this
    /// first.
    async fn check_displaced(&self) -> Result<(), Error<()>> {
        let has_written = self.batcher.connection.witness.lock().is_some();
        // Servers do not fork, so their clients need no second round trip.
        if has_written && self.history().is_none() {
            self.read(Read::Len).await?;
        }
        Ok(())
    }

    pub(crate) fn with_write_id(&self, id: &[u8]) -> Self {
        Self {
            write_id: Some(prefix(&Digest::hash(id))),
            ..self.clone()
        }
    }

    pub(crate) fn with_lease_id(&self, lease_id: Option<LeaseId>) -> Self {
        Self {
            lease_id,
            ..self.clone()
        }
    }

    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            batcher: Arc::new(self.batcher.with_timeout(timeout)),
            ..self.clone()
        }
    }

    pub(crate) fn history(&self) -> Option<Stamp> {
        self.batcher.connection.history.lock().stamp
    }

    /// Returns whether a migration has changed the meaning of the values, as of the latest reply.
    pub(crate) fn has_new_meaning(&self) -> bool {
        self.batcher
            .connection
            .has_new_meaning
            .load(core::sync::atomic::Ordering::Relaxed)
    }

    pub(crate) fn id(&self) -> &GroupId {
        self.batcher.connection.config.group_id()
    }

    pub(crate) fn local(&self) -> PeerId {
        self.batcher.connection.local()
    }

    pub(crate) fn worker(&self) -> String {
        self.batcher.connection.site.worker()
    }

    pub(crate) fn tasks(&self) -> &Tasks {
        self.batcher.connection.site.discovery.tasks()
    }

    pub(crate) fn grants(&self) -> Option<watch::Receiver<bool>> {
        Some(
            self.batcher
                .connection
                .site
                .discovery
                .access()?
                .changed
                .subscribe(),
        )
    }

    pub(crate) fn skipped(&self) -> &Mutex<Vec<Digest>> {
        &self.batcher.skipped
    }

    async fn unless_closed<T>(
        &self,
        work: impl Future<Output = Result<T, impl Into<Fault>>>,
    ) -> Result<T, Error<()>> {
        tokio::select! {
            biased;
            () = self.tasks().cancelled() => Err(Error::NetworkDown),
            outcome = work => outcome.map_err(|failure| failure.into().into()),
        }
    }

    /// Resolves when a server is known, and with it the collection's types.
    pub(crate) async fn connected(&self) -> Result<(), Error<()>> {
        self.unless_closed(self.batcher.connection.chosen(self.batcher.deadline()))
            .await
            .map(drop)
    }

    pub(crate) async fn online(&self) -> Result<(), Error<()>> {
        loop {
            match self.call(Request::Read(vec![Read::Len])).await {
                Err(error) if error.is_transient() => tokio::time::sleep(RETRY_DELAY).await,
                // The next operation gets this error again.
                Ok(_) | Err(Error::Displaced(())) => {
                    return self
                        .lasting_mismatch()
                        .map_or(Ok(()), |mismatch| Err(Error::OtherType((), mismatch)));
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Sends a request that is not batched, because it may take long.
    pub(crate) async fn call(&self, request: Request) -> Result<Answer, Error<()>> {
        let answers = self.batcher.connection.exchange(
            &request,
            self.batcher.deadline(),
            self.batcher.timeout.is_some() && !matches!(request, Request::Wait(_)),
        );
        Ok(SyncFuture::new(Box::pin(self.unless_closed(answers)))
            .await?
            .swap_remove(0)?)
    }

    pub(crate) async fn read(&self, read: Read) -> Result<Answer, Error<()>> {
        self.batcher.send(read).await
    }

    pub(crate) async fn get(&self, key: &[u8]) -> Result<Option<Item>, Error<()>> {
        self.read(Read::Get(Bytes::copy_from_slice(key)))
            .await?
            .item()
    }

    pub(crate) async fn has(&self, key: &[u8]) -> Result<Answer, Error<()>> {
        self.read(Read::Has(Bytes::copy_from_slice(key))).await
    }

    pub(crate) fn author(&self) -> Author {
        let schema = self.value_type();
        Author {
            schema: schema.fingerprint,
            declared: (!self.store.read().schemas.has(schema)).then(|| Type::of(schema)),
            token: self.token,
            is_lossy: self.is_lossy,
        }
    }

    /// Sends an operation, even if the future is never polled. See [`Write`] for the other
    /// arguments.
    pub(crate) fn send(
        &self,
        operation: postcard::Result<Vec<u8>>,
        claim: Option<(u64, Bytes, Option<Stamp>)>,
        wants_item: bool,
    ) -> impl Future<Output = Result<Answer, Error<()>>> + Send + Sync + use<> {
        let encoded = operation.map_err(WriteRejection::Encoding);
        let sent = encoded.and_then(|encoded| {
            check_size(encoded.len(), MAX_OPERATION_BYTES)?;
            let write = Write {
                author: self.author(),
                operation: encoded.into(),
                id: if claim.is_some() {
                    self.lease_id.map(LeaseId::bytes)
                } else {
                    self.write_id
                },
                known_types: self.replacing.as_ref().map(|replacing| replacing.stamp),
                tag: None,
                claimed_in: claim.as_ref().and_then(|(.., history)| *history),
                claim: claim.map(|(number, key, _)| (number, key)),
                wants_item,
            };
            Ok(self.batcher.send_replacing(write, self.replacing.clone()))
        });
        let replacing = self.replacing.clone();
        async move {
            let answer = sent?.await;
            if let Some(failure) = replacing.and_then(|replacing| replacing.failure.lock().take()) {
                return Err(failure);
            }
            match answer? {
                answer if answer.is_fenced_out => Err(Error::Fenced(())),
                answer => Ok(answer),
            }
        }
    }

    pub(crate) async fn write(&self, operation: impl Serialize) -> Result<Version, Error<()>> {
        let operation = postcard::to_stdvec(&operation);
        if Arc::strong_count(&self.batcher.write_order) > 1 {
            return Box::pin(self.write_after(async { Ok(()) }, operation)).await;
        }
        Ok(self.send(operation, None, false).await?.version())
    }
}
