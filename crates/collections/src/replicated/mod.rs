//! [`Replicated`]: the group and local replica behind every collection handle.

#[doc(hidden)]
pub mod background;
pub(super) mod collection_type;
mod commands;
pub(super) mod displaced;
#[doc(hidden)]
mod gate;
pub(super) mod lifecycle;
#[doc(hidden)]
mod opening;
mod permit;
pub(super) mod priority;
pub(super) mod release;
pub(super) mod service;
mod versions;
pub(super) mod watch;
mod withheld;

use {
    super::{
        Error, Mismatch, Token, Version, When,
        error::WriteRejection,
        machine::{Machine, Packed, ticking::Ticker},
        reading::ContentAccess,
        state::{
            State,
            merge::Rules,
            sessions::{Tag, untagged},
            snapshot::{Command, encode},
            succession::Transition,
            timers::millis,
        },
    },
    background::BackgroundTasks,
    core::{fmt, ops::Deref, pin::Pin, time::Duration},
    futures::future::Either,
    gate::Gate,
    mosaik_groups::{Group, GroupStatus, Index},
    mosaik_peers::transport::tasks::Tasks,
    mosaik_primitives::{Digest, UniqueId},
    mosaik_state::cluster::grants::Need,
    permit::WritePermission,
    std::sync::Arc,
    withheld::DisplacedWrite,
};

use mosaik_state::collections::Remark;

pub(crate) use opening::Opening;
pub use opening::{Blueprint, Role, Typed};

/// Interval between log messages while a call waits on a stalled collection.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);

/// A write that is submitted only when it is polled.
type Prepared<T> = Pin<Box<dyn Future<Output = Result<T, Error<()>>> + Send + Sync>>;

#[derive(Clone)]
#[doc(hidden)]
pub struct Replicated<S: State> {
    pub(super) access: ContentAccess<S>,
    pub when: When,
    pub group: Group<Machine>,
    pub gate: Arc<Gate<S>>,
    /// Whether this handle was opened as a voting writer.
    pub(super) votes: bool,
    /// Whether a program awaits this handle's operations, so that they may fail with
    /// [`Error::Displaced`].
    takes_notice: bool,
    /// Whether this clone writes for a client, whose values this node's own program must be able to
    /// read too.
    is_for_client: bool,
    _ticker: Option<Arc<Ticker>>,
    /// `None` in the clones that the background tasks themselves use.
    background_tasks: Option<Arc<BackgroundTasks>>,
    permit: Arc<WritePermission>,
    pub(super) tasks: Tasks,
    /// How claims name this node.
    pub(super) worker: Arc<str>,
}

impl<S: State> Deref for Replicated<S> {
    type Target = ContentAccess<S>;

    fn deref(&self) -> &ContentAccess<S> {
        &self.access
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
    pub(super) fn with(&self, access: ContentAccess<S>) -> Self {
        Self {
            access,
            ..self.clone()
        }
    }

    /// Returns a clone that writes for a client, with the client's `access`.
    pub(super) fn for_client(&self, access: ContentAccess<S>) -> Self {
        Self {
            is_for_client: true,
            ..self.with(access)
        }
    }

    /// Returns a clone whose writes carry `token`.
    pub(super) fn fenced(&self, token: Token) -> Self {
        self.with(ContentAccess {
            token: Some(token),
            ..self.access.clone()
        })
    }

    /// Returns a clone for the library's own operations. They leave [`Error::Displaced`] to the
    /// program's next one.
    pub(crate) fn in_background(&self) -> Self {
        Self {
            takes_notice: false,
            ..self.clone()
        }
    }

    /// Returns `true` if the calling operation must fail with [`Error::Displaced`].
    pub(super) fn take_notice(&self) -> bool {
        self.takes_notice && self.store.take_notice()
    }

    /// Returns a clone whose operations carry `remark`.
    pub(super) fn remarking(&self, remark: Remark<'_>) -> Self {
        self.with(ContentAccess {
            remark: Some(remark.encode().into()),
            ..self.access.clone()
        })
    }

    /// Returns the id that this collection's fencing tokens name.
    pub(super) fn token_id(&self) -> Digest {
        self.store.read().succession.token_id(self.id())
    }

    /// Returns whether this replica has seen a later token than this handle's.
    pub(super) fn is_fenced_out(&self) -> bool {
        self.token
            .is_some_and(|token| self.store.read().fences.is_stale(token.stored()))
    }

    /// Returns a clone that leaves out or erases what the program cannot read.
    pub(super) fn lossy(&self) -> Self {
        self.with(ContentAccess {
            is_lossy: true,
            ..self.access.clone()
        })
    }

    pub fn id(&self) -> &UniqueId {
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
                warn!(collection = %self.group, "waiting for {what}, but {stall}");
                tokio::time::sleep(REMINDER_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            result = call => result,
            () = self.ended() => Err(gate::halted(&self.group.shared()).unwrap_or(Error::NetworkDown)),
            _ = self.when.refused() => Err(Error::NotAllowed(())),
            error = self.when.unusable() => Err(error),
            never = remind => never,
        }
    }

    pub(super) fn status(&self) -> GroupStatus {
        self.group.status()
    }

    pub(super) fn version(&self) -> Version {
        Version::new(Index::from(self.store.read().version), true)
    }

    #[expect(clippy::len_without_is_empty, reason = "only the handles need it")]
    pub fn len(&self) -> usize {
        self.store.read().state.len()
    }

    /// Returns whether a lease of length `lease` granted before a group recovery may still be held.
    pub(crate) fn is_waiting_out(&self, lease: Duration) -> bool {
        let content = self.store.read();
        content
            .state
            .timers()
            .is_some_and(|timers| timers.waiting_since(millis(lease)).is_some())
    }

    /// Returns how this handle's types conflict with those that other nodes use, if they do.
    pub(super) fn mismatch(&self) -> Option<Mismatch> {
        if let Some(mismatch) = self.lasting_mismatch() {
            return Some(mismatch);
        }
        let is_alone = self.group.status().lineage.is_none();
        let theirs = self.group.other_machine().filter(|_| is_alone)?;
        let ours = self.reader.description.clone();
        Some(Mismatch::of_collections(ours, theirs))
    }

    /// Returns whether the collection already knows the id of the write with this tag.
    fn is_repeat(&self, tag: Option<&Tag>) -> bool {
        tag.is_some_and(|tag| self.store.read().knows_id(tag))
    }

    /// Submits an operation for replication, even if the future is never polled. An operation waits
    /// to be polled only if other commands must precede it, see [`Replicated::prepare`].
    pub(super) fn submit<T: Send + Sync + 'static>(
        &self,
        item: T,
        operation: Result<S::Operation<'_>, &WriteRejection>,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<S, T> {
        self.submit_tagged(item, operation, None)
    }

    /// Like [`Self::submit`], for a write in a client's session.
    pub(super) fn submit_tagged<T: Send + Sync + 'static>(
        &self,
        item: T,
        operation: Result<S::Operation<'_>, &WriteRejection>,
        tag: Option<&Tag>,
    ) -> impl Future<Output = Result<Version, Error<T>>> + Send + Sync + 'static + use<S, T> {
        let need = operation.as_ref().map_or(Need::Write, S::need);
        let needs_salt = operation.as_ref().is_ok_and(S::Merge::grants) && self.needs_salt();
        // A repeat is exempt from the size limit. It stores nothing, and refusing it would imply
        // that the write has not run.
        let grows = !self.is_repeat(tag) && operation.as_ref().is_ok_and(S::grows);
        let commands = operation
            .map_err(WriteRejection::clone)
            .and_then(|operation| self.tagged_commands(operation, tag))
            .inspect_err(|refusal| self.group.count_failed_write(refusal.cause()));
        let done = commands.map(|commands| {
            let added = commands
                .last()
                .filter(|_| grows)
                .map_or(0, |command| untagged(&command.0).len());
            if !needs_salt
                && self.gate.has_capacity(added)
                && !self.gate.is_waiting()
                && self.gate.check_grant(need).is_ok()
                && self.mismatch_of_values().is_none()
            {
                if !self.take_notice() {
                    return Either::Left(self.group.execute_many(commands));
                }
                let withheld = DisplacedWrite::new(self, commands);
                return Either::Right(
                    Box::pin(async move { Err(withheld.into_error()) }) as Prepared<_>
                );
            }
            let this = self.clone();
            Either::Right(Box::pin(async move {
                this.prepare(need, needs_salt).await?;
                if !this.gate.has_capacity(added) {
                    return Err(Error::Full(()));
                }
                if this.take_notice() {
                    return Err(Error::Displaced(()));
                }
                Ok(this.group.execute_many(commands).await)
            }) as Prepared<_>)
        });
        let (store, explain) = (Arc::clone(&self.store), self.gate.error_explainer());
        let token = self.token;
        async move {
            let done = match done {
                Ok(Either::Left(done)) => done.await,
                Ok(Either::Right(prepared)) => match prepared.await {
                    Ok(done) => done,
                    Err(error) => return Err(explain(error.map(|()| item))),
                },
                Err(refusal) => return Err(refusal.error(item)),
            };
            let index = match done {
                Ok(indices) => *indices.end(),
                Err(error) => return Err(explain(Error::of_command(error, item))),
            };
            gate::outcome(&store.read(), index, token).map_err(|error| error.map(|()| item))
        }
    }

    /// Commits operations as one proposal, and returns the outcome of each. Returns `None`, having
    /// done nothing, if one of them is refused or needs other commands first.
    pub(super) async fn submit_together(
        &self,
        encoded: Vec<(&[u8], Option<&Tag>)>,
    ) -> Option<Result<Vec<Result<Version, Error<()>>>, Error<()>>> {
        let largest = encoded.iter().map(|(operation, _)| operation.len()).max()?;
        if self.gate.is_waiting()
            || self.mismatch_of_values().is_some()
            || !self.gate.has_capacity(largest)
        {
            return None;
        }
        let mut commands = Vec::new();
        for (operation, tag) in encoded {
            let operation = postcard::from_bytes(operation)
                .ok()
                .filter(|operation| !S::Merge::grants(operation))?;
            let [command] = self.tagged_commands(operation, tag).ok()?.try_into().ok()?;
            commands.push(command);
        }
        let done = self.group.execute_many(commands).await;
        let done = done.map_err(|error| self.gate.error_explainer()(Error::of_command(error, ())));
        Some(done.map(|indices| {
            let (content, indices) = (
                self.store.read(),
                indices.start().as_u64()..=indices.end().as_u64(),
            );
            indices
                .map(|index| gate::outcome(&content, index.into(), self.token))
                .collect()
        }))
    }

    /// Waits for a migration, replaces the types of an emptied collection, and salts tokens.
    #[mosaik_macros::precompiled]
    async fn prepare(&self, need: Need, needs_salt: bool) -> Result<(), Error<()>> {
        self.gate.arrived().await?;
        self.gate
            .check_grant(need)
            .inspect_err(|_| self.group.count_failed_write("this node lacks a grant"))?;
        if self.mismatch_of_values().is_some() {
            self.transition(Transition::Retype(self.reader.schema.declared()))
                .await?;
            if let Some(mismatch) = self.mismatch_of_values() {
                return Err(Error::OtherType((), mismatch));
            }
        }
        if needs_salt {
            self.salt_tokens().await?;
        }
        Ok(())
    }

    /// Encodes the operation, preceded by the value schema if that is not yet registered.
    #[inline(never)]
    fn tagged_commands(
        &self,
        operation: S::Operation<'_>,
        tag: Option<&Tag>,
    ) -> Result<Vec<Packed>, WriteRejection> {
        if !self.permit.is_granted() {
            return Err(WriteRejection::NotAllowed);
        }
        if let Some(mismatch) = self.lasting_mismatch() {
            return Err(WriteRejection::OtherType(mismatch));
        }
        // A repeat stores nothing.
        if !self.is_repeat(tag) {
            self.check_readable(&operation)?;
        }
        let schema = self.value_type();
        let pack = |command: &Command<'_, S::Operation<'_>>, tag: Option<&Tag>, remark: &[u8]| {
            let mut bytes = tag
                .map_or_else(|| encode(command), |tag| tag.encode(command))
                .map_err(WriteRejection::Encoding)?;
            bytes.extend_from_slice(remark);
            Ok::<_, WriteRejection>(Packed(bytes.into()))
        };
        let command = match self.token {
            None => Command::Operate(schema.fingerprint, operation),
            Some(token) => Command::Fenced(token.stored(), schema.fingerprint, operation),
        };
        let operation = pack(&command, tag, self.remark.as_deref().unwrap_or_default())?;
        let is_known = self.store.read().schemas.has(schema);
        if is_known {
            return Ok(vec![operation]);
        }
        Ok(vec![
            pack(&Command::Declare(schema.declared()), None, &[])?,
            operation,
        ])
    }

    /// Like [`Replicated::submit`], for a batch. An empty batch is a no-op.
    pub(super) fn submit_some<T: Send + Sync + 'static>(
        &self,
        items: Vec<T>,
        operation: Result<S::Operation<'_>, &WriteRejection>,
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
    pub fn refreshed(
        &self,
    ) -> impl Future<Output = Result<Version, Error<()>>> + Send + Sync + 'static + use<S> {
        let refreshed = self.gate.refreshed();
        let store = self.takes_notice.then(|| Arc::clone(&self.store));
        async move {
            let version = refreshed.await?;
            if store.is_some_and(|store| store.take_notice()) {
                return Err(Error::Displaced(()));
            }
            Ok(version)
        }
    }
}
