//! [`Replicated`]: the group and local replica behind every collection handle.

mod permit;
pub(super) mod release;
pub(super) mod ticking;
mod upgrade;

use {
    super::{
        CollectionConfig, Error, Mismatch, StoreId, Token, Version, When,
        error::Refusal,
        machine::{Machine, Packed, Store},
        reading::Reader,
        server::Order,
        state::{
            Schema, State,
            merge::Rules,
            snapshot::{Command, encode},
        },
        type_names,
    },
    crate::{
        groups::{
            Consistency, Group, GroupBuilder, GroupKey, GroupStatus, Index, LeadershipPreference,
        },
        network::Network,
        tickets::TicketValidator,
        transport::tasks::Tasks,
    },
    core::{fmt, future::Future, time::Duration},
    futures::future::Either,
    mosaik_primitives::{Datum, Digest, UniqueId, shape::Shape},
    permit::Permit,
    std::sync::Arc,
    ticking::Ticker,
};

/// Interval between log messages while a call waits on a stalled collection.
const REMIND_EVERY: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// Keeps a read-only replica, and does not vote in the collection's consensus group.
    Reader,
    /// May write, and votes in the collection's consensus group unless configured not to.
    Writer,
}

pub(super) struct Opening {
    pub(super) config: CollectionConfig,
    pub(super) secret: Digest,
    pub(super) store: StoreId,
    pub(super) name: Option<Arc<str>>,
    pub(super) types: [String; 2],
    /// The order of a queue's priorities, if a server can reproduce it.
    pub(super) order: Option<Order>,
}

impl Opening {
    pub(super) fn new(store: StoreId, config: CollectionConfig) -> Self {
        // Mix the ticket requirements into the group's secret, so that nodes with different
        // requirements cannot join the same group.
        let tickets = config.tickets.iter().chain(&config.writer_tickets);
        let signatures = tickets.map(TicketValidator::signature);
        let secret = signatures.fold(store, |secret, one| secret.derive(one));
        Self {
            config,
            secret,
            store,
            order: None,
            name: store.name(),
            types: Default::default(),
        }
    }

    /// Lets reports show the key and value types, so that tools can write the first entry.
    pub(super) fn reporting(mut self, key: Option<&Shape>, value: Option<&Shape>) -> Self {
        self.types = [key, value].map(|shape| shape.and_then(type_names::full).unwrap_or_default());
        self
    }

    /// Like [`Opening::reporting`], for Rust types.
    pub(super) fn reporting_types<K: Datum, V: Datum>(self) -> Self {
        self.reporting(Shape::of::<K>().as_deref(), Shape::of::<V>().as_deref())
    }
}

pub(super) struct Replicated<S: State> {
    pub(super) store: Arc<Store<S>>,
    pub(super) when: When,
    pub(super) group: Group<Machine<S>>,
    pub(super) reader: Arc<Reader>,
    /// Whether this handle was opened as a voting writer.
    pub(super) votes: bool,
    /// The fencing token attached to this handle's writes.
    pub(super) token: Option<Token>,
    /// Whether this handle's writes may erase what the program cannot read.
    pub(super) is_lossy: bool,
    ticker: Option<Arc<Ticker>>,
    permit: Arc<Permit>,
    pub(super) tasks: Tasks,
}

impl<S: State> Clone for Replicated<S> {
    fn clone(&self) -> Self {
        Self {
            store: Arc::clone(&self.store),
            when: self.when.clone(),
            group: self.group.clone(),
            reader: Arc::clone(&self.reader),
            votes: self.votes,
            token: self.token,
            is_lossy: self.is_lossy,
            ticker: self.ticker.clone(),
            permit: Arc::clone(&self.permit),
            tasks: self.tasks.clone(),
        }
    }
}

impl<S: State> fmt::Debug for Replicated<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replicated")
            .field("kind", &S::KIND)
            .field("group", &self.group)
            .finish_non_exhaustive()
    }
}

impl<S: State> Replicated<S> {
    /// Opens a collection. `of` describes its types, and `empty` is its initial state.
    pub(super) fn open(
        network: &Network,
        role: Role,
        opening: Opening,
        (of, schema): (String, Schema),
        empty: S,
    ) -> Self {
        let difference = opening.config.sync.difference();
        let difference = difference.map_or_else(String::new, |what| format!(", {what}"));
        let description = format!("{} of {of}{difference}", S::KIND);
        let custody = opening.custody(network, &description);
        let Opening {
            config,
            secret,
            name,
            types,
            ..
        } = opening;
        config.warn_if_open_to_internet(network);
        let store = Arc::new(Store::new(empty));
        let permit = Permit::new(network, &config.writer_tickets);
        let votes = role == Role::Writer && !config.is_without_vote;
        let is_voter = votes && permit.may_vote();
        if votes && !is_voter {
            tracing::warn!(
                collection = %description,
                "writer opened without a ticket: this node does not vote, and can only read until \
                 it has one"
            );
        }
        let machine = Machine {
            store: Arc::clone(&store),
            signature: UniqueId::hash(description.as_bytes()),
            preference: if is_voter {
                LeadershipPreference::Normal
            } else {
                LeadershipPreference::Observer
            },
            sync: config.sync,
        };
        let groups = network.groups();
        let builder = groups
            .with_key(GroupKey::new(secret))
            .with_secret(config.secret)
            .with_custody(custody)
            .with_name(name.as_deref().unwrap_or_default())
            .with_kind(&description, types)
            .with_state_machine(machine)
            .with_consensus_config(config.consensus)
            .with_view(Arc::clone(&store) as _);
        let builder = config
            .tickets
            .into_iter()
            .fold(builder, GroupBuilder::require_ticket);
        let builder = config
            .writer_tickets
            .into_iter()
            .fold(builder, GroupBuilder::require_writer_ticket);
        // Publish the description of the collection's types through discovery's stream names, so
        // that peers can tell the types of the group as soon as they see it.
        network.discovery().name_stream(&description);
        let group = builder.join();
        // If the collection is already open, share its existing store.
        let store = group.view().unwrap_or(store);
        store.measure(network.network_id(), group.id());
        let described = Arc::downgrade(&store);
        group.describe_with(move |report| {
            if let Some(store) = described.upgrade() {
                store.describe(report);
            }
        });
        let refusal_grace = votes.then(|| group.config().consensus().bootstrap_delay);
        let ticker = Ticker::of(network, &store, &group);
        Self {
            store,
            when: When::new(group.when().clone(), refusal_grace, {
                let group = group.clone();
                move || {
                    let answer = group.query((), Consistency::Strong);
                    Box::pin(async move { answer.await.is_ok() })
                }
            }),
            reader: Arc::new(Reader::new(description, schema, group.to_string())),
            group,
            votes: is_voter,
            token: None,
            is_lossy: false,
            ticker,
            permit: Arc::new(permit),
            tasks: network.discovery().tasks().clone(),
        }
    }

    /// Returns a clone whose writes carry `token`.
    pub(super) fn fenced(&self, token: Token) -> Self {
        Self {
            token: Some(token),
            ..self.clone()
        }
    }

    /// Returns whether this replica has seen a later token than this handle's.
    pub(super) fn is_fenced_out(&self) -> bool {
        self.token
            .is_some_and(|token| self.store.read().fences.is_stale(token))
    }

    /// Returns a clone whose writes may erase what the program cannot read.
    pub(super) fn lossy(&self) -> Self {
        Self {
            is_lossy: true,
            ..self.clone()
        }
    }

    /// Returns a clone whose values are of the type `schema`.
    pub(super) fn writing_as(&self, schema: Schema) -> Self {
        let description = self.reader.description.clone();
        Self {
            reader: Arc::new(Reader::new(description, schema, self.group.to_string())),
            ..self.clone()
        }
    }

    pub(super) fn id(&self) -> &UniqueId {
        self.group.id()
    }

    pub(super) fn ended(&self) -> impl Future<Output = ()> + Send + Sync + 'static + use<S> {
        self.group.ended()
    }

    /// Awaits `call` without a timeout. While the collection cannot commit, periodically logs
    /// that it is waiting for `what`. Fails if the collection stops or its members refuse this
    /// node's tickets.
    pub(super) async fn wait_for<T>(
        &self,
        what: &str,
        call: impl Future<Output = Result<T, Error<()>>>,
    ) -> Result<T, Error<()>> {
        let remind = async {
            loop {
                let stall = self.when.stalled().await;
                tracing::warn!(collection = %self.group, "waiting for {what}, but {stall}");
                tokio::time::sleep(REMIND_EVERY).await;
            }
        };
        tokio::select! {
            biased;
            result = call => result,
            () = self.ended() => Err(Error::NetworkDown),
            _ = self.when.refused() => Err(Error::NotAllowed(())),
            why = self.when.not_kept() => Err(Error::NotKept((), why)),
            never = remind => never,
        }
    }

    pub(super) fn status(&self) -> GroupStatus {
        self.group.status()
    }

    pub(super) fn version(&self) -> Version {
        Version::new(Index::from(self.store.read().version), true)
    }

    pub(super) fn len(&self) -> usize {
        self.store.read().state.len()
    }

    /// Returns how this handle's types conflict with those that other nodes use, if they do.
    pub(super) fn mismatch(&self) -> Option<Mismatch> {
        if let Some(mismatch) = self.mismatch_of_values() {
            return Some(mismatch);
        }
        let is_alone = self.group.status().lineage.is_none();
        let theirs = self.group.other_machine().filter(|_| is_alone)?;
        let ours = self.reader.description.clone();
        Some(Mismatch::of_collections(ours, theirs))
    }

    /// Submits an operation for replication, even if the future is never polled. Only an operation
    /// that issues a side's first fencing token waits to be polled, as other commands must precede it.
    pub(super) fn submit<T: Send + Sync + 'static>(
        &self,
        item: T,
        operation: Result<S::Operation<'_>, &Refusal>,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<S, T> {
        let needs_salt = operation.as_ref().is_ok_and(S::Merge::grants) && self.needs_salt();
        let commands = operation
            .map_err(Refusal::clone)
            .and_then(|operation| self.commands(operation))
            .inspect_err(|refusal| self.group.count_failed_write(refusal.cause()));
        let done = commands.map(|commands| {
            if !needs_salt {
                return Either::Left(self.group.execute_many(commands));
            }
            let this = self.clone();
            Either::Right(Box::pin(async move {
                this.salt_tokens().await?;
                Ok::<_, Error<()>>(this.group.execute_many(commands).await)
            }))
        });
        let (store, explain) = (Arc::clone(&self.store), self.explainer());
        async move {
            let done = match done {
                Ok(Either::Left(done)) => done.await,
                Ok(Either::Right(salted)) => match salted.await {
                    Ok(done) => done,
                    Err(error) => return Err(explain(error.map(|()| item))),
                },
                Err(refusal) => return Err(refusal.error(item)),
            };
            let index = match done {
                Ok(indices) => *indices.end(),
                Err(error) => return Err(explain(Error::of_command(error, item))),
            };
            let had_effect = store.read().had_effect(index.as_u64());
            match had_effect {
                Some(applied) => Ok(Version::new(index, applied)),
                None => Err(Error::Unknown(item)),
            }
        }
    }

    /// Returns a function that replaces `Offline` with the keepers' refusal, if there is one by then.
    fn explainer<T>(&self) -> impl FnOnce(Error<T>) -> Error<T> + use<S, T> {
        let blocked = self.group.blocked_under_keepers();
        move |error| match (error, blocked.and_then(|it| it.borrow().not_kept.clone())) {
            (Error::Offline(item), Some(why)) => Error::NotKept(item, why),
            (error, _) => error,
        }
    }

    /// Encodes the operation, preceded by the value schema if that is not yet registered.
    pub(super) fn commands(&self, operation: S::Operation<'_>) -> Result<Vec<Packed>, Refusal> {
        if !self.permit.is_granted() {
            return Err(Refusal::NotAllowed);
        }
        if let Some(mismatch) = self.mismatch_of_values() {
            return Err(Refusal::OtherType(mismatch));
        }
        let schema = &self.reader.schema;
        let pack = |command: &Command<'_, S::Operation<'_>>| {
            encode(command)
                .map(|bytes| Packed(bytes.into()))
                .map_err(Refusal::Encoding)
        };
        let operation = pack(&match self.token {
            None => Command::Operate(schema.fingerprint, operation),
            Some(token) => Command::Fenced(token, schema.fingerprint, operation),
        })?;
        let is_known = self.store.read().schemas.has(schema);
        if is_known {
            return Ok(vec![operation]);
        }
        Ok(vec![pack(&Command::Declare(schema.declared()))?, operation])
    }

    /// Like [`Replicated::submit`], for a batch. An empty batch is a no-op.
    pub(super) fn submit_some<T: Send + Sync + 'static>(
        &self,
        items: Vec<T>,
        operation: Result<S::Operation<'_>, &Refusal>,
    ) -> impl Future<Output = Result<Version, Error<Vec<T>>>> + Send + Sync + 'static + use<S, T>
    {
        let submitted = if items.is_empty() {
            Err(Version::new(*self.version(), false))
        } else {
            Ok(self.submit(items, operation))
        };
        async move {
            match submitted {
                Ok(submitted) => submitted.await,
                Err(nothing) => Ok(nothing),
            }
        }
    }

    /// Resolves when this replica reflects every write committed before the call.
    pub(super) fn refreshed(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<S> {
        let answer = self.group.query((), Consistency::Strong);
        let (store, explain) = (Arc::clone(&self.store), self.explainer());
        async move {
            answer
                .await
                .map_err(|error| explain(Error::of_query(error)))?;
            Ok(Version::new(Index::from(store.read().version), true))
        }
    }
}
