//! [`Member`]: runs a machine's replica in a group, and serves its clients.
//!
//! The `adapter` is the group's state machine, and the `host` the handle through which everything
//! else uses it. `service` answers clients. `duties` and `export` are the library's own tasks, and
//! `leading` runs both `export` and the program's tasks while this member leads. `running` starts all
//! of them. A `predecessor` is the plain state machine that a group had before it became a machine.

mod adapter;
mod duties;
mod export;
mod host;
mod leading;
mod predecessor;
mod running;
pub(super) mod service;

use {
    super::{ClientOf, Config, Error, Machine, Term, client::Connection},
    crate::{
        groups::{GroupBuilder, GroupStatus, Halted, LogReplaySync, StateMachine, When},
        network::Network,
        util::{PeerId, impl_debug},
    },
    core::{fmt::Display, ops::Deref},
    futures::TryFutureExt,
    mosaik_machines::Build,
    mosaik_primitives::{Datum, UniqueId},
    predecessor::{Plain, Predecessor},
    running::Running,
    std::sync::Arc,
};

/// A replica of a machine on this node, which also serves the machine's clients. It dereferences to
/// a [`Client`](super::Client), for this node's own commands and queries.
///
/// Dropping the member stops the replica and its tasks. A leader hands over first.
///
/// On a [server](crate::keepers::Role), the servers vote, and every server's program must open the
/// machine. On a node without a role, the members vote as they appear. The replica is durable if the
/// node has a data directory.
///
/// # Cancel safety
/// `online`, `stopped` and `query_local` are cancel safe.
#[must_use = "dropping a member stops it"]
pub struct Member<M: Machine> {
    client: ClientOf<M>,
    running: Running,
}

impl_debug! { [M: Machine] Member<M> { name: .client.name(), .. } }

impl<M: Machine> Deref for Member<M> {
    type Target = ClientOf<M>;

    fn deref(&self) -> &ClientOf<M> {
        &self.client
    }
}

impl<M: Machine> Member<M> {
    /// Joins the machine with this name, of up to 120 bytes. Returns at once.
    ///
    /// # Errors
    /// Fails if the name or the machine's types are invalid, if this node has the role of a client,
    /// or if it already has a member of this name. A ticket rule fails on a server without a rule for
    /// keepers.
    pub fn new(network: &Network, name: &str) -> Result<Self, Error> {
        Self::with_config(network, name, &Config::default())
    }

    /// Like [`new`](Self::new), with settings.
    pub fn with_config(network: &Network, name: &str, config: &Config) -> Result<Self, Error> {
        let key = UniqueId::hash(b"mosaik.machines").derive(name);
        Self::start(network, name, config, network.groups().with_key(key), None)
    }

    /// Opens an existing group of the state machine `S`, which is to become this machine in place.
    ///
    /// `group` must have the group's key, settings and ticket rules, so that its id stays. The member
    /// replicates `S`, which `make` creates, and serves nothing until [`convert`](Self::convert) has been
    /// called. Until then, members with the earlier program keep working, and each node can go back to
    /// it. Later builds must open the machine in the same way.
    ///
    /// # Errors
    /// Fails as [`new`](Self::new) does.
    pub fn continuing<S: StateMachine<StateSync = LogReplaySync<S>>>(
        network: &Network,
        name: &str,
        config: &Config,
        group: GroupBuilder<'_>,
        make: impl Fn() -> S + Send + Sync + 'static,
        convert: fn(S) -> M,
    ) -> Result<Self, Error> {
        let make = move || -> Box<dyn Predecessor> {
            let machine = make();
            Box::new(Plain { machine, convert })
        };
        let group = group.with_commands(S::Command::positional_shape);
        Self::start(network, name, config, group, Some(Box::new(make)))
    }

    /// Makes the group of a [`continuing`](Self::continuing) member a machine, whose state every member
    /// converts from its own at one position of the log. Succeeds if the group is a machine already.
    ///
    /// **This cannot be undone**, and the earlier program stops from then on.
    ///
    /// # Errors
    /// Fails at once with [`Error::VotersLackVersion`] unless every voter is connected and has opened
    /// the machine, and with [`Error::Invalid`] on servers below feature level 2.
    pub async fn convert(&self) -> Result<(), Error> {
        self.running.convert().await
    }

    fn start(
        network: &Network,
        name: &str,
        config: &Config,
        group: GroupBuilder<'_>,
        predecessor: Option<predecessor::Make>,
    ) -> Result<Self, Error> {
        let running = Running::start(network, name, config, Build::of::<M>()?, group, predecessor)?;
        let connection = Connection::new(network, name, config, Arc::downgrade(&running.service));
        Ok(Self {
            client: ClientOf::<M>::over(connection),
            running,
        })
    }

    /// Runs `task` in each term in which this member leads, once it has applied all earlier commands.
    /// The task is cancelled when the term ends, or the member is dropped.
    ///
    /// If the task fails or panics while the term lasts, it starts again after 100 ms, and the error
    /// is logged. After `Ok`, it starts again in the next term.
    pub fn while_leading<F, E>(&self, mut task: impl FnMut(Term<M>) -> F + Send + 'static)
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let leader = self.running.leader();
        self.running.lead(Box::new(move |era| {
            let term = Term::new(Arc::clone(&leader), era);
            Box::pin(task(term).map_err(|why| why.to_string()))
        }));
    }

    /// Queries this member's replica, without asking the leader. The answer may be stale.
    ///
    /// # Errors
    /// Fails with [`Error::Unavailable`] until the member is [online](Self::online) for the first
    /// time, and once it has stopped.
    pub async fn query_local(&self, query: M::Query) -> Result<M::Answer, Error> {
        Term::<M>::new(self.running.leader(), 0).query(query).await
    }

    /// Waits until this member has caught up, has matched the recorded digests, and has a leader.
    ///
    /// # Errors
    /// Fails if the member [stops](Self::stopped) first.
    pub async fn online(&self) -> Result<(), Halted> {
        self.running.online().await
    }

    /// Resolves with the cause when the replica has stopped on this node, as when it is too old for
    /// the active version, or its digest differs. A program should then report the cause.
    pub async fn stopped(&self) -> Halted {
        self.running.stopped().await
    }

    /// Returns the active version as this replica knows it, or `None` before the machine has started.
    pub fn version(&self) -> Option<u32> {
        let status = self.running.service.host.status.borrow();
        status.versions.last().map(super::Types::version)
    }

    /// Returns this member's view of the machine's group.
    pub fn status(&self) -> GroupStatus {
        self.running.service.host.group.status()
    }

    /// Hands leadership over, as [`Group::transfer_leadership`](crate::Group::transfer_leadership) does.
    pub fn transfer_leadership(&self, peer: Option<PeerId>) {
        self.running.service.host.group.transfer_leadership(peer);
    }

    /// Returns futures that wait for a condition of the machine's group.
    pub fn when(&self) -> &When {
        self.running.service.host.group.when()
    }
}
