//! [`Search`]: finds the collections that other nodes have opened under a name.
//!
//! Nodes publish the ids of their groups, hashes of each group's key and settings, and the
//! descriptions of their collections. Whoever knows the name can recompute these and compare, so a
//! search also finds the collections of earlier versions.

use {
    super::CollectionType,
    crate::{CollectionConfig, StoreId},
    core::time::Duration,
    mosaik_groups::naming::{CALL, closed_tag},
    mosaik_node::{
        Network,
        cluster::{Locator, Named},
    },
    mosaik_peers::{
        discovery::{Discovery, PeerEntry},
        dynamic::Shape,
        peer::Difference,
        util::{GroupId, PeerId, impl_debug},
    },
    parking_lot::Mutex,
    std::{collections::BTreeSet, sync::Arc},
    tokio::time::Instant,
};

/// How long the registry's answer is more current than the servers' tags.
const CATALOG_LAG: Duration = Duration::from_secs(5);

/// Finds the collections that other nodes have opened under a name, whatever their types and voter
/// limits.
///
/// Collections that require other tickets or another secret than the given configuration are not
/// found, because these are part of a collection's key. The results are as complete as this node's
/// [catalog](Discovery::catalog), which in a large network holds only some of the peers.
pub struct Search {
    discovery: Discovery,
    store: StoreId,
    config: CollectionConfig,
    hints: Vec<CollectionType>,
    locator: Arc<Locator>,
    /// The registry's collections with this name when the search settled, with the time of the
    /// answer.
    registered: Mutex<Vec<(Instant, Named)>>,
}

/// A collection that other nodes have opened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Found {
    /// The collection's kind and types. `None` if its nodes do not publish them, as happens with
    /// descriptions of more than 64 bytes, and they are neither common nor a
    /// [hint](Search::with_hint).
    pub collection_type: Option<CollectionType>,
    /// The collection's [`min_voters`](mosaik_groups::ConsensusConfig::min_voters).
    pub min_voters: u32,
    /// The collection's [`max_voters`](mosaik_groups::ConsensusConfig::max_voters).
    pub max_voters: u32,
    /// The collection's group. `None` if the search's configuration cannot open it, because its
    /// type is unknown or its heartbeat settings differ.
    pub group: Option<GroupId>,
    /// The nodes that vote or may come to vote. Without a `group`, all of the collection's nodes.
    pub voters: Vec<PeerId>,
    /// The readers, and the writers without a vote.
    pub observers: Vec<PeerId>,
    /// Whether a voter serves [handles without a replica](crate::client).
    pub serves_clients: bool,
    /// Whether the collection is out of use: a migration has sealed it or is to fill it, or it is
    /// empty and its servers have another with this name in use.
    pub is_closed: bool,
    /// Whether the servers' registry says that programs have only opened the collection.
    #[doc(hidden)]
    pub is_unwritten: bool,
}

impl CollectionType {
    /// Supplies the shapes that a search has not found.
    #[doc(hidden)]
    #[must_use]
    pub fn or_shapes(mut self, key: Option<Shape>, value: Option<Shape>) -> Self {
        (self.key, self.value) = (self.key.or(key), self.value.or(value));
        self
    }
}

fn type_of(named: &Named) -> CollectionType {
    let [key, value] = named.types.each_ref().map(|text| text.parse().ok());
    let mut of = CollectionType::from_description(&named.of);
    of.is_registered = value.is_some();
    let of = key.into_iter().fold(of, CollectionType::with_key);
    value.into_iter().fold(of, CollectionType::with_value)
}

impl Search {
    /// Creates a search for the collections that have this name and the settings in `config`.
    pub fn new(network: &Network, store_id: impl Into<StoreId>, config: CollectionConfig) -> Self {
        Self {
            discovery: network.discovery().clone(),
            store: store_id.into(),
            config,
            hints: Vec::new(),
            locator: Arc::clone(&network.locator),
            registered: Mutex::default(),
        }
    }

    /// Adds a type to try, in case the collection's nodes do not publish theirs.
    #[must_use]
    pub fn with_hint(mut self, hint: CollectionType) -> Self {
        self.hints.push(hint);
        self
    }

    /// Resolves when a new node has the catalogs of its first peers, or 3 s after it has started.
    /// Before then, missing results mean nothing.
    /// If servers are running, this also asks their registry, which knows every type and which
    /// collection has the name.
    #[mosaik_macros::precompiled]
    pub async fn settled(&self) {
        let mut catalog = self.discovery.catalog_watch();
        let mut settled = core::pin::pin!(self.discovery.settled());
        let mut is_settled = false;
        while !is_settled && !self.sees_servers() {
            tokio::select! {
                () = &mut settled => is_settled = true,
                Ok(()) = catalog.changed() => {}
            }
        }
        let named = if self.sees_servers() {
            self.locator.look_up(self.store).await
        } else {
            Vec::new()
        };
        if named.is_empty() && !is_settled {
            settled.await;
        }
        *self.registered.lock() = named
            .into_iter()
            .map(|named| (Instant::now(), named))
            .collect();
    }

    /// Returns the type and the voter limits that the servers' registry has for one group with this
    /// name.
    #[doc(hidden)]
    #[mosaik_macros::precompiled]
    pub async fn registered(&self, group: &GroupId) -> Option<(CollectionType, (u32, u32))> {
        let named = self.locator.look_up(self.store).await;
        let named = named.iter().find(|named| named.group == *group)?;
        Some((type_of(named), named.voters))
    }

    /// Returns whether servers are running. [`results`](Self::results) can then mislead until the
    /// search has [`settled`](Self::settled).
    #[doc(hidden)]
    pub fn sees_servers(&self) -> bool {
        !self.config.is_without_keepers && self.locator.sees_servers()
    }

    /// Returns whether the search may use `peer`'s entry. With credentials, another service must
    /// not influence the choice of a collection.
    fn is_trusted(&self, peer: &PeerEntry) -> bool {
        self.config.is_without_keepers
            || self
                .discovery
                .access()
                .is_none_or(|access| access.trusts(peer))
    }

    /// Returns a collection of the registry, if the search's settings open it and servers still
    /// have it.
    fn of_registry(
        &self,
        (asked_at, named): &(Instant, Named),
        catalog: &mosaik_peers::discovery::Catalog,
    ) -> Option<Found> {
        let of = type_of(named);
        let ((min_voters, max_voters), group) = (named.voters, named.group);
        let members = catalog
            .peers()
            .filter(|peer| peer.groups().contains(&group));
        let (observers, voters): (Vec<_>, Vec<_>) = members.partition(|peer| peer.observes(&group));
        // A new collection may not be in the catalog yet.
        let is_fresh = asked_at.elapsed() < CATALOG_LAG;
        let voters = if voters.is_empty() && is_fresh {
            catalog
                .peers()
                .filter(|peer| {
                    peer.functions()
                        .contains(&mosaik_groups::naming::ADMIN.into())
                })
                .collect()
        } else {
            voters
        };
        let ids = |peers: &[&PeerEntry]| peers.iter().map(|peer| *peer.id()).collect();
        (!voters.is_empty()
            && of.group_id(
                self.store,
                &self.config.clone().with_voters(min_voters, max_voters),
            ) == group)
            .then(|| Found {
                collection_type: Some(of),
                min_voters,
                max_voters,
                group: Some(group),
                voters: ids(&voters),
                observers: ids(&observers),
                serves_clients: true,
                is_unwritten: named.is_unwritten,
                is_closed: if is_fresh {
                    named.is_closed
                } else {
                    voters
                        .iter()
                        .any(|voter| voter.tags().contains(&closed_tag(&group)))
                },
            })
    }

    /// Returns the collections of the peers that are in the catalog now. A collection that is in
    /// use hides the [closed](Found::is_closed) ones of its kind.
    pub fn results(&self) -> Vec<Found> {
        let mut all: Vec<Found> = Vec::new();
        let catalog = self.discovery.catalog();
        for peer in catalog
            .peers()
            .filter(|peer| !peer.groups().is_empty() && self.is_trusted(peer))
        {
            for found in self.of_peer(peer) {
                match all.iter_mut().find(|known| known.is_same(&found)) {
                    Some(known) => {
                        known.voters.extend(found.voters);
                        known.observers.extend(found.observers);
                        known.serves_clients |= found.serves_clients;
                        known.is_closed |= found.is_closed;
                    }
                    None => all.push(found),
                }
            }
        }
        for found in self
            .registered
            .lock()
            .iter()
            .filter_map(|answer| self.of_registry(answer, &catalog))
        {
            all.retain(|known| {
                known.group != found.group
                    && (known.collection_type.is_some()
                        || known.voters.iter().any(|peer| !found.voters.contains(peer)))
            });
            all.push(found);
        }
        for (_, named) in self.registered.lock().iter() {
            all.retain(|found| !named.is_tentative || found.group != Some(named.group));
        }
        let kind = |found: &Found| found.collection_type.as_ref().map(CollectionType::kind);
        let open: Vec<_> = all
            .iter()
            .filter(|found| !found.is_closed && !found.voters.is_empty())
            .map(kind)
            .collect();
        all.retain(|found| !found.is_closed || !open.contains(&kind(found)));
        all
    }

    /// Returns the peers that vote in a collection with this name, but with another
    /// [secret](CollectionConfig::with_secret). Having none counts as a secret.
    pub fn voters_with_other_secret(&self) -> Vec<PeerId> {
        let consensus = &self.config.consensus;
        let differs = |peer: &PeerEntry| {
            let voting = || peer.groups().iter().filter(|id| !peer.observes(id));
            if voting().next().is_none() {
                return false;
            }
            let theirs = peer
                .memberships()
                .map(|membership| (membership.min_voters, membership.max_voters));
            let mut limits: BTreeSet<_> = theirs.collect();
            limits.insert((consensus.min_voters, consensus.max_voters));
            limits.into_iter().any(|(min, max)| {
                let config = self.config.clone().with_voters(min, max);
                self.named(peer)
                    .any(|guess| guess.has_other_secret_in(self.store, &config, voting()))
            })
        };
        let catalog = self.discovery.catalog();
        let peers = catalog
            .peers()
            .filter(|peer| self.is_trusted(peer) && differs(peer));
        peers.map(|peer| *peer.id()).collect()
    }

    /// Returns the hints, and the types that `peer` publishes.
    fn named(&self, peer: &PeerEntry) -> impl Iterator<Item = CollectionType> {
        let published = peer.stream_names().map(CollectionType::from_description);
        self.hints.iter().cloned().chain(published)
    }

    fn of_peer(&self, peer: &PeerEntry) -> Vec<Found> {
        let named = || self.named(peer);
        let found = |collection_type, (min_voters, max_voters), group: Option<GroupId>| {
            let observes = group.is_some_and(|group| peer.observes(&group));
            let (observers, voters) = [*peer.id()].into_iter().partition(|_| observes);
            Found {
                collection_type,
                min_voters,
                max_voters,
                group,
                voters,
                observers,
                is_unwritten: false,
                serves_clients: !observes && peer.functions().contains(&CALL.into()),
                is_closed: !observes
                    && group.is_some_and(|group| peer.tags().contains(&closed_tag(&group))),
            }
        };
        let any = CollectionType::lock().group_config(self.store, &self.config);
        let any = any.membership();
        let same_name = peer
            .memberships()
            .filter(|theirs| any.difference(theirs) != Some(Difference::Key));
        let mut all = Vec::new();
        for theirs in same_name {
            let limits = (theirs.min_voters, theirs.max_voters);
            let config = self.config.clone().with_voters(limits.0, limits.1);
            let known = named().chain(CollectionType::common()).find_map(|guess| {
                let ours = guess.group_config(self.store, &config);
                match ours.membership().difference(theirs) {
                    None => Some(found(Some(guess), limits, Some(*ours.group_id()))),
                    Some(Difference::Settings) => Some(found(Some(guess), limits, None)),
                    Some(_) => None,
                }
            });
            all.push(known.unwrap_or_else(|| found(None, limits, None)));
        }
        // A peer publishes the ids of all its groups, but the settings of only the first few.
        if peer.memberships().count() < peer.groups().len() {
            let consensus = &self.config.consensus;
            let limits = (consensus.min_voters, consensus.max_voters);
            for guess in named() {
                let group = guess.group_id(self.store, &self.config);
                if peer.groups().contains(&group)
                    && all.iter().all(|known| known.group != Some(group))
                {
                    all.push(found(Some(guess), limits, Some(group)));
                }
            }
        }
        all
    }
}

impl Found {
    fn is_same(&self, other: &Self) -> bool {
        self.collection_type == other.collection_type
            && (self.min_voters, self.max_voters) == (other.min_voters, other.max_voters)
            && self.group == other.group
    }
}

impl_debug! { Search { config, .. } }
