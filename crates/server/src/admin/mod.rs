//! [`Cluster`]: lists, drops, exports and imports the servers' objects. `answers` and `dropping`
//! are the servers' side.

mod answers;
mod dropping;
mod file;
#[cfg(any(test, fuzzing))]
#[doc(hidden)]
pub mod fuzzing;
mod granting;
mod grants;
mod holders;
mod level;
mod route;
mod servers;
mod transfer;
mod wire;

use {
    super::{
        calls::{self, Call, ObjectRef, Piece},
        object::{Erasure, Error, Listing, Object, Selection},
    },
    core::time::Duration,
    mosaik_collections::CollectionConfig,
    mosaik_groups::{
        naming::{ADMIN, EXPORT},
        secrets::GroupSecret,
    },
    mosaik_messaging::functions::Functions,
    mosaik_node::{
        Network, Secret,
        cluster::{
            ClusterId, Locator,
            positional::{Body, Caller},
        },
    },
    mosaik_peers::{
        discovery::Discovery,
        util::{PeerId, impl_debug},
    },
    mosaik_primitives::Digest,
    mosaik_state::cluster::{MachineDescription, Shard, registry::MAX_GROUPS},
    parking_lot::Mutex,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
    tokio::time::Instant,
    wire::{Answer, Reply, Request},
};

pub(super) use answers::serve;
pub use {
    grants::{Grants, Limit},
    transfer::export_backup,
};

const CALL_TIMEOUT: Duration = Duration::from_mins(1);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// Administers the servers that a node uses, and their objects. The node needs no role.
///
/// ```
#[doc = mosaik_peers::util::example!(server)]
/// use mosaik::{keepers::{Cluster, Selection}, topics::Topic};
///
/// Topic::<String>::new(network, "orders").publisher().publish("tea".to_owned()).await?;
/// let cluster = Cluster::new(network);
/// assert_eq!(cluster.list("orders").await?.objects[0].entries, Some(1));
/// cluster.drop("orders").await?;
/// assert!(cluster.list(Selection::all()).await?.objects.is_empty());
/// # Ok(()) }
/// ```
///
/// # Cancel safety
///
/// A cancelled change may still take effect. A cancelled import leaves an
/// [incomplete](super::ObjectState::Incomplete) object to drop.
#[derive(Clone)]
pub struct Cluster {
    discovery: Discovery,
    functions: Functions,
    locator: Arc<Locator>,
    requests: Caller<Call<Request>, Reply, Error>,
    exports: Caller<Call<ObjectRef>, Piece, Error>,
    server: Arc<Mutex<Option<PeerId>>>,
    secret: Option<Digest>,
    timeout: Duration,
}

impl_debug! { Cluster { timeout, .. } }

fn unexpected() -> Error {
    Error::Unknown("a server has sent a malformed answer".to_owned())
}

impl Cluster {
    /// Refers to the cluster that `network` uses.
    pub fn new(network: &Network) -> Self {
        fn caller<A: Body, B: Body>(network: &Network, function: &str) -> Caller<A, B, Error> {
            calls::caller(network.functions(), function, CALL_TIMEOUT)
                .include_local(true)
                .build()
        }
        Self {
            discovery: network.discovery().clone(),
            functions: network.functions().clone(),
            locator: Arc::clone(&network.locator),
            requests: caller(network, ADMIN),
            exports: caller(network, EXPORT),
            server: Arc::default(),
            secret: None,
            timeout: Duration::from_secs(30),
        }
    }

    /// Sets how long each request looks for a server, and how long a drop or purge waits for the
    /// servers' files. Default: 30 s.
    #[must_use]
    pub const fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Gives access to the collections that have this [secret](CollectionConfig::with_secret).
    #[must_use]
    pub fn with_secret(mut self, secret: impl Into<Secret>) -> Self {
        if let GroupSecret::Some(secret) = CollectionConfig::default().with_secret(secret).secret {
            self.secret = Some(secret);
        }
        self
    }

    fn call<T>(&self, body: T) -> Call<T> {
        let proof = self
            .secret
            .map(|secret| calls::proof(&secret, &self.discovery.links().local_id()));
        Call {
            history: self.locator.handshake_stamp(None),
            proof,
            body,
        }
    }

    /// Returns the chosen objects.
    pub async fn list(&self, selection: impl Into<Selection>) -> Result<Listing, Error> {
        self.listed(&selection.into()).await
    }

    #[mosaik_macros::precompiled]
    async fn listed(&self, selection: &Selection) -> Result<Listing, Error> {
        let (mut all, mut left_out) = (BTreeMap::new(), 0);
        for name in selection
            .names
            .clone()
            .map_or(vec![None], |names| names.into_iter().map(Some).collect())
        {
            let mut after = None;
            loop {
                let Answer::Objects {
                    objects,
                    hidden,
                    more_after,
                } = self.request(Request::List(name.clone(), after)).await?
                else {
                    return Err(unexpected());
                };
                all.extend(objects.into_iter().map(|object| (object.id, object)));
                left_out = hidden.saturating_add(left_out);
                if all.len() > MAX_GROUPS {
                    return Err(unexpected());
                }
                if more_after <= after {
                    break;
                }
                after = more_after;
            }
        }
        let cluster = ClusterId(
            self.locator
                .handshake_stamp(None)
                .ok_or_else(|| Error::Invalid("no name was given".to_owned()))?
                .cluster,
        );
        Ok(Listing {
            cluster,
            objects: selection.apply(all.into_values().collect(), &format!("cluster {cluster}"))?,
            hidden: left_out,
        })
    }

    /// Returns what [`drop`](Self::drop) would remove. Fails unless the selection has one name,
    /// which has one kind.
    #[mosaik_macros::precompiled]
    pub async fn to_drop(&self, selection: Selection) -> Result<Vec<Object>, Error> {
        let Some([name]) = selection.names.as_deref() else {
            return Err(Error::Invalid(
                "objects are dropped one name at a time".to_owned(),
            ));
        };
        let objects = self.listed(&selection).await?.objects;
        match Vec::from_iter(
            objects
                .iter()
                .map(|object| object.kind.as_str())
                .collect::<BTreeSet<_>>(),
        ) {
            kinds if kinds.len() > 1 => Err(Error::Invalid(format!(
                "{name:?} is a {}; choose its kind (--kind)",
                kinds.join(" and a ")
            ))),
            kinds if kinds == [MachineDescription::KIND] => self.with_outputs(name, objects).await,
            _ => Ok(objects),
        }
    }

    /// Adds the topics of the outputs, unless a machine that is not among `machines` keeps the
    /// name.
    async fn with_outputs(
        &self,
        name: &str,
        mut machines: Vec<Object>,
    ) -> Result<Vec<Object>, Error> {
        let all = Selection::from(name).with_kind(MachineDescription::KIND);
        if self.listed(&all).await?.objects.len() == machines.len() {
            let named: BTreeSet<_> = machines
                .iter()
                .flat_map(|shard| &shard.outputs)
                .map(|output| MachineDescription::named_topic(name, output))
                .collect();
            let topics: Vec<_> = Shard::all(machines.len() as u32)
                .map(|shard| MachineDescription::topic_of(name, shard))
                .chain(named)
                .collect();
            for topic in topics {
                let topic = Selection::named([topic]);
                match self.listed(&topic.with_kind("topic")).await {
                    Err(Error::NotFound(_)) => {}
                    listing => machines.extend(listing?.objects),
                }
            }
        }
        Ok(machines)
    }

    /// Removes a name with its data from every server, including a collection's predecessors, a
    /// topic's dead letters and a machine's outputs. **Only an earlier backup or export brings it
    /// back.**
    ///
    /// This takes the right to write the collection, or to manage the topic. Open handles get
    /// errors, until a new handle has created the object again. A machine cannot be dropped while a
    /// running server has it open.
    pub async fn drop(&self, selection: impl Into<Selection>) -> Result<Erasure, Error> {
        self.drop_listed(&self.to_drop(selection.into()).await?)
            .await
    }

    /// Drops the result of [`to_drop`](Self::to_drop), but no object that has taken its place
    /// since.
    #[mosaik_macros::precompiled]
    pub async fn drop_listed(&self, objects: &[Object]) -> Result<Erasure, Error> {
        self.erase(Request::Drop(
            objects
                .iter()
                .map(|object| (object.id, object.generation))
                .collect(),
        ))
        .await
    }

    /// Removes the values that were deleted, overwritten or have expired from the servers' files.
    #[mosaik_macros::precompiled]
    pub async fn purge(&self) -> Result<Erasure, Error> {
        let mut erasure = self.erase(Request::Purge).await?;
        let machines = self
            .list(Selection::all().with_kind(MachineDescription::KIND))
            .await?;
        erasure.histories = machines
            .objects
            .into_iter()
            .map(|shard| shard.name)
            .collect();
        erasure.histories.sort_unstable();
        erasure.histories.dedup();
        Ok(erasure)
    }

    async fn erase(&self, request: Request) -> Result<Erasure, Error> {
        let Answer::Erasing(upto) = self.request(request).await? else {
            return Err(unexpected());
        };
        let started = Instant::now();
        loop {
            match self.request(Request::Erased(upto)).await {
                Ok(Answer::Erased { erasure, is_final })
                    if is_final || started.elapsed() >= self.timeout =>
                {
                    return Ok(erasure);
                }
                Ok(Answer::Erased { .. }) => {}
                other => {
                    return Err(Error::Unknown(format!(
                        "the change is recorded, but the servers have not confirmed the erasure: {}",
                        other.err().unwrap_or_else(unexpected)
                    )));
                }
            }
        }
    }
}
