//! [`Member`]: runs a machine's replica in a group, and serves its clients.
//!
//! Each shard has a group. `adapter` is the group's state machine, and `host` is the handle through
//! which everything else uses the group. `service` answers clients, `activation` has its part in
//! an upgrade, `penalty` slows the callers of panicking commands down, and `unsent` keeps the outcomes
//! that did not fit into an answer. `duties`, `export`, `feed` and `exchange` are the library's
//! background tasks; `exchange` reads other shards through `neighbours`, and `unstored` has the
//! problems of `export` and `feed`. `leading` runs `export`, `feed`, `exchange` and the program's
//! tasks while this member leads. `joining` and `running` start all of these. A
//! `predecessor` is the plain state machine that a group had before it became a machine.
//! `health` reports a shard's problems, and `load` its size and its times. `files` is where
//! a shard's tables keep their pieces, and `upkeep` fetches, checks and removes those.
//! `history` and `copies` answer the readers of the history and of exports. `stored` reads the machines
//! of a node that does not run.

mod activation;
mod adapter;
mod copies;
mod duties;
mod exchange;
mod export;
mod feed;
mod files;
mod health;
pub(super) mod history;
mod host;
mod joining;
mod leading;
mod load;
mod neighbours;
mod penalty;
mod predecessor;
mod running;
pub(super) mod service;
pub(super) mod stored;
mod unsent;
mod unstored;
mod upkeep;

use {
    super::{ClientOf, Config, Error, Machine, Term, client::Connection},
    core::{fmt::Display, ops::Deref},
    futures::TryFutureExt,
    host::Host,
    mosaik_groups::{GroupBuilder, GroupStatus, Halted, LogReplaySync, StateMachine, When},
    mosaik_machines::{Boxed, Build, Shard},
    mosaik_node::Network,
    mosaik_peers::util::{PeerId, impl_debug},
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
/// machine. On a node without a role, the members vote as they appear. The replica is durable if
/// the node has a data directory. A member of a machine with [shards](Config::with_shards) has a
/// replica of each. With more servers than copies, only the servers that hold the machine or a
/// shard have its replica.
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
    /// or if it already has a member of this name. A ticket rule fails on a server without a rule
    /// for keepers, and a machine with [`Machine::OUTPUTS`] fails on a node that is no server.
    pub fn new(network: &Network, name: &str) -> Result<Self, Error> {
        Self::with_config(network, name, &Config::default())
    }

    /// Like [`new`](Self::new), with settings.
    pub fn with_config(network: &Network, name: &str, config: &Config) -> Result<Self, Error> {
        let key = UniqueId::hash(b"mosaik.machines").derive(name);
        // The first shard's id does not depend on the number of shards. A build with another number
        // therefore finds the existing data, and stops.
        let groups = Shard::all(config.shards()?).map(|shard| match shard {
            Shard { index: 0, .. } => key,
            Shard { index, count } => key.derive(format!("shard {index} of {count}")),
        });
        let groups = groups.map(|key| network.groups().with_key(key));
        Self::start(network, name, config, groups.collect(), None)
    }

    /// Opens an existing group of the state machine `S`, which is to become this machine in place.
    ///
    /// `group` must have the group's key, settings and ticket rules, so that its id stays. The
    /// member replicates `S`, which `make` creates, and serves nothing until
    /// [`convert`](Self::convert) has been called. Until then, members with the earlier program
    /// keep working, and each node can go back to it. Later builds must open the machine in the
    /// same way.
    ///
    /// # Errors
    /// Fails as [`new`](Self::new) does, and if `config` has shards.
    pub fn continuing<S: StateMachine<StateSync = LogReplaySync<S>>>(
        network: &Network,
        name: &str,
        config: &Config,
        group: GroupBuilder<'_>,
        make: impl Fn() -> S + Send + Sync + 'static,
        convert: fn(S) -> M,
    ) -> Result<Self, Error> {
        if config.shards()? > 1 {
            let why = "a group cannot become a machine with shards";
            return Err(Error::Invalid(why.to_owned()));
        }
        let make = move || -> Box<dyn Predecessor> {
            let machine = make();
            Box::new(Plain { machine, convert })
        };
        let group = group.with_commands(S::Command::positional_shape);
        Self::start(network, name, config, vec![group], Some(Box::new(make)))
    }

    /// Makes the group of a [`continuing`](Self::continuing) member a machine, whose state every
    /// member converts from its own at one position of the log. Succeeds if the group is a machine
    /// already.
    ///
    /// **This cannot be undone**, and the earlier program stops from then on.
    ///
    /// # Errors
    /// Fails at once with [`Error::VotersLackVersion`] unless every voter is connected and has
    /// opened the machine.
    pub async fn convert(&self) -> Result<(), Error> {
        self.running.convert().await
    }

    fn start(
        network: &Network,
        name: &str,
        config: &Config,
        groups: Vec<GroupBuilder<'_>>,
        predecessor: Option<predecessor::Make>,
    ) -> Result<Self, Error> {
        let running = Running::start(
            network,
            name,
            config,
            &Build::of::<M>()?,
            groups,
            predecessor,
        )?;
        let connection = Connection::new(network, name, config, Arc::downgrade(&running.service));
        Ok(Self {
            client: ClientOf::<M>::over(connection).with_keys_of::<M>(),
            running,
        })
    }

    /// Runs `task` in each term in which this member leads, once it has applied all earlier
    /// commands. The task is cancelled when the term ends, or the member is dropped.
    ///
    /// If the task fails or panics while the term lasts, it starts again after 100 ms, and the
    /// error is logged. After `Ok`, it starts again in the next term.
    ///
    /// After the servers have been restored from a backup, the task waits for
    /// [`resume`](super::Client::resume), because it could repeat its effects.
    ///
    /// With shards, a task runs for each shard that this member leads, and its `Term` is that
    /// shard's.
    pub fn while_leading<F, E>(&self, task: impl FnMut(Term<M>) -> F + Send + 'static)
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display,
    {
        let task = Arc::new(parking_lot::Mutex::new(task));
        for host in self.hosts() {
            let (task, leader) = (Arc::clone(&task), self.running.leader(host));
            let start = move |era| -> Boxed<_> {
                let term = Term::new(Arc::clone(&leader), era);
                Box::pin(task.lock()(term).map_err(|why| why.to_string()))
            };
            self.running.lead_for_program(host, Box::new(start));
        }
    }

    /// Returns the histories of all shards, for the server's backups.
    #[doc(hidden)]
    pub fn sources(&self) -> Vec<history::Source> {
        self.hosts().iter().cloned().map(history::Source).collect()
    }

    fn hosts(&self) -> &[Host] {
        &self.running.service.hosts
    }

    /// Queries this member's replica, without asking the leader. The answer may be stale. A server
    /// that does not hold the machine asks one that does.
    ///
    /// # Errors
    /// Fails with [`Error::Unavailable`] until the member is [online](Self::online) for the first
    /// time, and once it has stopped. Fails with [`Error::Invalid`] if the machine has shards.
    pub async fn query_local(&self, query: M::Query) -> Result<M::Answer, Error> {
        let [host] = self.hosts() else {
            let why = "the machine has shards; query one through `shard`";
            return Err(Error::Invalid(why.to_owned()));
        };
        if self.running.is_remote(host) {
            return self.client.query(query).await;
        }
        Term::<M>::new(self.running.leader(host), 0)
            .query(query)
            .await
    }

    /// Waits until this member has caught up, has matched the recorded digests, and has a leader,
    /// in every shard. A shard that other servers hold must be serving there.
    ///
    /// # Errors
    /// Fails if the member [stops](Self::stopped) first.
    pub async fn online(&self) -> Result<(), Halted> {
        self.running.online().await
    }

    /// Resolves with the cause when a replica has stopped on this node, as when it is too old for
    /// the active version, or its digest differs. A program should then report the cause.
    pub async fn stopped(&self) -> Halted {
        self.running.stopped().await
    }

    /// Returns the active version as this member knows it, or `None` before the machine has
    /// started. With shards, this is the lowest of their versions. Only the replicas on this node
    /// count.
    pub fn version(&self) -> Option<u32> {
        let active = |host: &Host| Some(host.status.borrow().versions.last()?.version());
        let held = self
            .hosts()
            .iter()
            .filter(|host| !host.group.shared().is_dormant());
        held.map(active).min().flatten()
    }

    /// Returns this member's view of the machine's group, or of its first shard's.
    pub fn status(&self) -> GroupStatus {
        self.hosts()[0].group.status()
    }

    /// Hands the leadership of every shard over, as
    /// [`Group::transfer_leadership`](crate::Group::transfer_leadership) does.
    pub fn transfer_leadership(&self, peer: Option<PeerId>) {
        for host in self.hosts() {
            host.group.transfer_leadership(peer);
        }
    }

    /// Returns futures that wait for a condition of the machine's group, or of its first shard's.
    pub fn when(&self) -> &When {
        self.hosts()[0].group.when()
    }
}
