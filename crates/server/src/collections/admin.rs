//! Lists, exports and imports a server's collections, and says who may drop them.

use {
    super::{
        CollectionServer,
        replica::{Replica, state_of},
    },
    crate::{
        calls::{Asker, Outlet},
        object::{Error, Object, ObjectState},
    },
    bytes::Bytes,
    mosaik_collections::description::Description,
    mosaik_node::cluster::{Named, Refusal},
    mosaik_peers::{peer::PeerInfo, util::GroupId},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        grants::Need, namesakes::Summary, placement::unit_of_store, registry::Standing,
    },
    std::{collections::BTreeMap, io, sync::Arc},
    tokio::sync::mpsc,
};

fn denied(refusal: Refusal) -> Error {
    if refusal.is_final() {
        Error::NotAllowed(refusal.to_string())
    } else {
        refusal.into()
    }
}

impl CollectionServer {
    async fn current(&self, group: &GroupId) -> Result<Arc<dyn Replica>, Error> {
        let replica = self.replica(group).ok_or_else(|| {
            Error::Unavailable("the collection is not open on the server".to_owned())
        })?;
        replica
            .refresh()
            .await
            .map_err(|why| Error::Unavailable(why.to_string()))?;
        Ok(replica)
    }

    pub(crate) async fn check_access(
        &self,
        description: &Description,
        rules: &[Digest],
        asker: &Asker,
    ) -> Result<(), Error> {
        if !description.secret.is_none_or(|secret| asker.knows(&secret))
            && !self.keeper.is_keeper(&asker.peer).await
        {
            return Err(Error::NotAllowed(
                "the collection has a secret that this node lacks (--collection-secret-file)"
                    .to_owned(),
            ));
        }
        self.check_asker(rules, asker).await
    }

    /// Succeeds if `asker` meets the validators with these signatures.
    pub(crate) async fn check_asker(&self, rules: &[Digest], asker: &Asker) -> Result<(), Error> {
        self.check_rules(rules, &asker.peer).await.map_err(denied)
    }

    fn same_name(&self, description: &Description) -> Vec<GroupId> {
        self.keeper
            .state
            .borrow()
            .directory
            .named(&description.store.derive(description.kind()))
            .map(|(id, _)| id)
            .collect()
    }

    fn summaries(&self, description: &Description) -> Vec<Summary> {
        self.same_name(description)
            .iter()
            .filter_map(|id| Some(self.replica(id)?.summary()))
            .collect()
    }

    /// For a collection that other servers hold, returns whether it is unwritten and whether it is
    /// closed. Uses only the registry.
    fn named_elsewhere(&self, group: &GroupId, description: &Description) -> (bool, bool) {
        let is_unwritten = self
            .object(group)
            .is_some_and(|own| own.standing == Standing::Unwritten);
        let has_holder = self
            .same_name(description)
            .iter()
            .any(|id| self.is_bound(id));
        (is_unwritten, has_holder && !self.is_bound(group))
    }

    pub(super) async fn named(&self, store: Digest, client: &PeerInfo) -> Vec<Named> {
        let open = self.open(&mosaik_groups::sweep::Scope::All).into_iter();
        let mut all: BTreeMap<_, _> = open
            .filter(|(id, description, _)| description.store == store && self.keeper.is_listed(id))
            .map(|(id, description, replica)| (id, (description, Some(replica))))
            .collect();
        let unit = self
            .keeper
            .state
            .borrow()
            .placement
            .units
            .get(&unit_of_store(&store))
            .cloned();
        for id in unit.into_iter().flat_map(|unit| unit.groups) {
            if let Some(description) = self.recorded(&id) {
                all.entry(id).or_insert((Arc::new(description), None));
            }
        }
        all.retain(|id, _| self.keeper.allows(client, Need::See, id));
        let mut named = Vec::new();
        for (group, (description, replica)) in all {
            let may_read = description.secret.is_none()
                && self.check_rules(&description.tickets, client).await.is_ok();
            let (is_unwritten, is_closed) = match replica.filter(|replica| {
                replica.shared().has_history() || self.keeper.holder_names(&group).is_empty()
            }) {
                Some(replica) => {
                    let own = replica.summary();
                    let is_superseded = || self.is_superseded(&own, &self.summaries(&description));
                    (
                        own.version == 0,
                        own.succession.is_closed() || is_superseded(),
                    )
                }
                None => self.named_elsewhere(&group, &description),
            };
            named.push(Named {
                group,
                of: description.of.clone(),
                types: if may_read {
                    self.types(&group)
                } else {
                    Default::default()
                },
                voters: (
                    description.consensus.min_voters,
                    description.consensus.max_voters,
                ),
                is_tentative: self.keeper.hides(&group, client),
                is_unwritten,
                is_closed,
            });
        }
        named
    }

    /// Adds the replica's value type, size and state to `object`.
    pub(crate) async fn measure_object(
        &self,
        object: &mut Object,
        description: &Description,
    ) -> Result<(), Error> {
        let replica = self.current(&object.id).await?;
        let (own, all) = (replica.summary(), self.summaries(description));
        object.value_type = replica
            .value_type()
            .or_else(|| Some(description.types[1].clone()).filter(|shape| !shape.is_empty()));
        (object.entries, object.bytes) = (
            Some(replica.len()),
            Some(self.measure(object.id, &replica).await),
        );
        object.state = match state_of(&own) {
            ObjectState::InUse
                if own.has_content
                    && all.iter().any(|other| {
                        other.id != own.id && other.has_content && own.conflict(other).is_some()
                    }) =>
            {
                ObjectState::Split
            }
            ObjectState::InUse if self.is_superseded(&own, &all) => ObjectState::Unused,
            state => state,
        };
        Ok(())
    }

    /// Succeeds if `asker` may drop the collection.
    pub(crate) async fn check_drop(
        &self,
        group: &GroupId,
        description: &Description,
        asker: &Asker,
    ) -> Result<(), Error> {
        // Check the rules of the collection that has the name, because no node may meet those of
        // its predecessors any more.
        let mut owners = self.same_name(description);
        owners.retain(|id| self.is_bound(id));
        if owners.is_empty() || owners.contains(group) {
            owners = vec![*group];
        }
        for owner in owners.iter().filter_map(|id| self.recorded(id)) {
            self.check_access(&owner, &owner.writer_rules(), asker)
                .await?;
        }
        Ok(())
    }

    /// Fails if a lock is held, and otherwise returns a bound on the collection's fencing tokens.
    pub(crate) async fn check_unused(&self, group: &GroupId) -> Result<u64, Error> {
        let is_lock = self
            .recorded(group)
            .is_some_and(|description| description.is_lock());
        // A copy that is still arriving knows neither the holder nor the tokens.
        let is_arriving = self
            .replica(group)
            .is_none_or(|replica| !replica.shared().has_history());
        if is_arriving
            && self.keeper.exists(group)
            && !self.keeper.connected_holders(group).is_empty()
            && !self.keeper.holder_names(group).is_empty()
        {
            self.current(group).await?;
        }
        // A collection without a majority can be dropped too.
        let current = self.current(group).await.ok();
        if current.is_some_and(|replica| {
            is_lock && replica.len() > 0 && !replica.summary().succession.is_closed()
        }) {
            return Err(Error::InUse(
                "the lock is held; stop its holder, wait for the lease to end, or use `mosaik lock break`".to_owned(),
            ));
        }
        Ok(self
            .replica(group)
            .and_then(|replica| replica.token())
            .unwrap_or(0))
    }

    pub(crate) async fn export(&self, group: &GroupId, out: &Outlet) -> Result<(), Error> {
        let (replica, (sender, mut commands)) = (self.current(group).await?, mpsc::channel(1));
        let encoding = mosaik_peers::util::spawn_blocking(move || {
            replica.export(&mut |command| sender.blocking_send(command).map_err(io::Error::other))
        });
        while let Some(command) = commands.recv().await {
            out.send(command).await?;
        }
        encoding
            .await
            .map_err(io::Error::from)
            .flatten()
            .map_err(|why| Error::Invalid(why.to_string()))
    }

    /// Returns whether a collection has taken its name but has no content. A queue or lock may also
    /// have the one command that raises its tokens.
    pub(crate) async fn is_blank(&self, group: &GroupId) -> Result<bool, Error> {
        let replica = self.current(group).await?;
        let summary = replica.summary();
        Ok(match state_of(&summary) {
            ObjectState::Unused => true,
            ObjectState::InUse => {
                summary.version == 1 && replica.token().is_some() && replica.len() == 0
            }
            _ => false,
        })
    }

    fn check_max_bytes(&self) -> Result<(), Error> {
        let bytes: u64 = self.sizes.lock().values().map(|(_, bytes)| bytes).sum();
        if bytes > self.settings.max_bytes {
            return Err(Error::Invalid(
                "the servers have reached --max-bytes".to_owned(),
            ));
        }
        Ok(())
    }

    /// Succeeds if the server can keep the collection, and `peer` may write to it. The description
    /// contains any secret.
    pub(crate) async fn check_import(
        &self,
        group: &GroupId,
        description: &Description,
        peer: &PeerInfo,
    ) -> Result<(), Error> {
        drop(self.opener(group, description).await?);
        self.check_max_bytes()?;
        self.check_rules(&description.writer_rules(), peer)
            .await
            .map_err(denied)
    }

    pub(crate) async fn begin_import(
        &self,
        group: GroupId,
        description: &Description,
        peer: &PeerInfo,
    ) -> Result<(), Error> {
        self.describe(group, description).await?;
        self.current(&group).await?;
        Ok(self.take(group, description, Some(peer)).await?)
    }

    pub(crate) async fn import(&self, group: &GroupId, commands: Vec<Bytes>) -> Result<(), Error> {
        self.check_max_bytes()?;
        let done = self.is_bound(group)
            && self
                .current(group)
                .await?
                .execute(commands)
                .await
                .map_err(|why| Error::Unknown(why.to_string()))?;
        done.ok_or_else(|| {
            Error::Invalid(
                "the export is malformed, or a program has written to the name meanwhile"
                    .to_owned(),
            )
        })
    }
}
