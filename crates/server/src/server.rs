//! [`Server`]: a keeper that opens whichever collections and topics its clients describe.

use {
    super::{admin, collections::CollectionServer, topics},
    core::convert::Infallible,
    mosaik_node::{
        Network,
        cluster::{Keeper, RoleError},
    },
    mosaik_peers::{discovery::Validators, tickets::TicketValidator},
    std::sync::Arc,
};

/// Keeps every collection and topic that [clients](crate::Role::Client) open, without
/// knowing their Rust types. `mosaik server` runs one.
///
/// A program that embeds a server can also keep what a server cannot run, such as its own state
/// machines. Open those, and any typed queues, on every keeper before [`run`](Self::run).
///
/// ```
/// use mosaik::{Network, collections::Map, keepers::{Role, Server}};
/// # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let id = mosaik::NetworkId::random();
/// # let directory = tempfile::tempdir()?;
/// # let builder = || Network::builder(id).with_preset(mosaik::network::Preset::Local);
///
/// // To survive the loss of a server, run three with `of: 3`.
/// let node = builder().with_role(Role::Keeper { of: 1 });
/// let node = node.with_data_dir(directory.path()).build().await?;
/// tokio::spawn(async move { Server::new().with_max_bytes(1 << 30).run(&node).await });
///
/// // The server creates the map when the first client opens it.
/// let client = builder().with_role(Role::Client).build().await?;
/// let prices = Map::<String, u64>::client(&client, "prices");
/// prices.online().await?;
/// prices.insert("tea".to_owned(), 250).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a server does nothing until it runs"]
pub struct Server {
    pub(crate) validators: Validators,
    pub(crate) max_collections: u32,
    pub(crate) max_bytes: u64,
}

impl Default for Server {
    fn default() -> Self {
        Self {
            validators: Validators::default(),
            max_collections: 10_000,
            max_bytes: 4 << 30,
        }
    }
}

impl Server {
    /// Creates a server with the default settings.
    pub fn new() -> Self {
        Self::default()
    }

    /// Lets the server keep collections and topics that require tickets with this validator. For
    /// collections, its node needs such a ticket too.
    pub fn with_validator(mut self, validator: impl TicketValidator) -> Self {
        self.validators.0.push(Arc::new(validator));
        self
    }

    /// Sets the number of collections and topics beyond which new ones are refused. Collections
    /// that were never written do not count. Default: 10,000.
    pub const fn with_max_collections(mut self, max: u32) -> Self {
        self.max_collections = max;
        self
    }

    /// Sets the total size of keys, values and topics' state beyond which writes that add data fail
    /// with [`Error::Full`](mosaik_collections::Error::Full). The size is measured once a second.
    /// Default: 4 GiB.
    pub const fn with_max_bytes(mut self, max: u64) -> Self {
        self.max_bytes = max;
        self
    }

    /// Keeps the collections and topics until the future is dropped.
    ///
    /// Fails if the node is no keeper, already runs a server, or has the data of another cluster
    /// than the one that it was given, and when the registry stops on this node. Restart the
    /// process then.
    #[mosaik_macros::precompiled]
    pub async fn run(self, network: &Network) -> Result<Infallible, RoleError> {
        let keeper = keeper(network)?;
        let topics = topics::host(network, keeper, &self)?;
        let collections = CollectionServer::start(self, keeper, network)?;
        let _admin = admin::serve(network, keeper, &collections, &topics)?;
        tokio::select! {
            biased;
            why = keeper.stopped() => Err(RoleError(why)),
            never = collections.run(network, &topics) => match never {},
            failed = topics::run(&topics, network) => failed,
            never = keeper.log_readiness() => match never {},
        }
    }

    /// Succeeds if the node is one of the keepers, is an up-to-date voter in all of its groups, and
    /// has no fault of its own. In a rolling restart, wait for this before you stop the next
    /// keeper.
    ///
    /// Under [`Role::Server`](super::Role::Server), a spare can be ready too. The node is first
    /// ready when its own copies are complete and every group has all its copies and votes. After
    /// that, other servers' failures count only if they leave a group without a leader for 10 s.
    pub fn check_ready(network: &Network) -> Result<(), RoleError> {
        keeper(network)?.check_ready().map_err(RoleError)
    }

    /// Under [`Role::Server`](super::Role::Server), announces that the node is about to close, and
    /// waits up to 20 s while a complete spare takes its votes. Returns at once if there is no such
    /// spare. The node stays unready from then on.
    ///
    /// [`Network::close`] does this too. Call it earlier, while [`run`](Self::run) is still polled
    /// and your groups are open, so that they never lack a copy.
    pub async fn hand_over(network: &Network) {
        if let Some(keeper) = network.keeper() {
            keeper.hand_over().await;
        }
    }

    /// Fails if the process needs a restart, because a group has stopped in a way that only a
    /// restart ends, as after a failed sync. A disk that is full or slow, and the other keepers'
    /// state, do not count.
    pub fn check_alive(network: &Network) -> Result<(), RoleError> {
        keeper(network)?.check_alive().map_err(RoleError)
    }
}

pub(crate) fn already_running() -> RoleError {
    RoleError("the node already runs a server".into())
}

pub(crate) fn keeper(network: &Network) -> Result<&Arc<Keeper>, RoleError> {
    network.keeper().ok_or_else(|| {
        RoleError("a server needs the role of a keeper, such as server:3 or keeper:3".into())
    })
}
