//! A keeper's answers to its clients.

use {
    super::{
        Keeper, Named, Refusal,
        positional::{self, Handler, Received},
        refusals::stopping,
        registry::MAX_GROUPS,
        wire::{MAX_BATCH, Reply, Request, function},
    },
    futures::future::BoxFuture,
    mosaik_groups::peer_policy::Intent,
    mosaik_peers::{peer::PeerInfo, util::GroupId},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{Fate, Generation, placement::unit_of_store, registry::Standing},
    std::sync::Arc,
};

/// The limit on concurrent requests. It is several times the number of calls that one peer may
/// make.
const MAX_CONCURRENT: usize = 8_192;

/// Opens collections from their descriptions. The server implements this.
pub trait CollectionHost: Send + Sync {
    /// Checks the description that `client` has sent, and has the registry record it.
    fn admit<'a>(
        &'a self,
        group: GroupId,
        description: &'a [u8],
        client: &'a PeerInfo,
        exists: bool,
    ) -> BoxFuture<'a, Result<(), Refusal>>;

    /// Decides whether `client` may use a collection that is not the only one with its name.
    fn decide<'a>(
        &'a self,
        group: GroupId,
        client: &'a PeerInfo,
        intent: Intent,
    ) -> BoxFuture<'a, Result<(), Refusal>>;

    fn look_up<'a>(&'a self, store: Digest, client: &'a PeerInfo) -> BoxFuture<'a, Vec<Named>>;

    /// Returns an id that no shared log has.
    fn free_log(&self) -> Option<GroupId>;

    /// Returns why a recorded collection is not open on this node, if there is such a collection.
    fn failure(&self) -> Option<Refusal>;
}

impl Keeper {
    pub(super) fn serve(self: &Arc<Self>) -> Handler<Request, Reply> {
        // The keeper owns the functions, so a strong reference would form a cycle.
        let weak = Arc::downgrade(self);
        let handler = self.node.functions.handler().with_function_id(function());
        let served = handler.with_max_concurrent(MAX_CONCURRENT).serve(
            move |request: Received<Request>, context| {
                let keeper = weak.upgrade();
                positional::reply(async move {
                    let (request, keeper) = (request.known()?, keeper.ok_or_else(stopping)?);
                    let replied = keeper.reply(request, context.caller_info()).await;
                    Ok(replied.unwrap_or_else(Reply::from))
                })
            },
        );
        served.expect("a node that is starting has no other handlers")
    }

    async fn reply(&self, mut request: Request, client: &PeerInfo) -> Result<Reply, Refusal> {
        let mut reply = Reply {
            stamp: self.stamp(None, request.stamp, true)?,
            keepers: self.keepers(),
            ..Reply::default()
        };
        if let Some(order) = request.order.take() {
            reply.outcome = Some(Box::new(self.execute_order(order, client).await?));
            return Ok(reply);
        }
        if !request.questions.is_empty() {
            reply.verdicts = Some(self.verdicts(&request.questions).await?);
            return Ok(reply);
        }
        if let Some((store, host)) = request.lookup.zip(self.host()) {
            self.refresh().await?;
            reply.named = host.look_up(store, client).await;
            if let Err(refusal) = self.check_keeps_unit(&unit_of_store(&store)) {
                return Ok(reply.deferring(refusal));
            }
        }
        // With grants, only servers may say which groups exist, and no group takes its content from
        // a client.
        let is_trusted = self.access().is_none_or(|access| access.trusts(client));
        request
            .existing
            .retain(|id| is_trusted || request.group == Some(*id));
        let Some(id) = request.group else {
            return Ok(Reply {
                refusal: self.answer(&request, client).await.err(),
                ..reply
            });
        };
        match self.permit_keeping(&id, &request, client).await {
            Ok(refusals) => reply.refusals = refusals,
            Err(refusal) if refusal.is_final() => {
                return Ok(Reply {
                    refusal: Some(refusal),
                    ..reply
                });
            }
            Err(refusal) => return Err(refusal),
        }
        if let Err(refusal) = self.check_keeps_described(&id, &request.description) {
            return Ok(reply.deferring(refusal));
        }
        let used = request.stamp.and_then(|stamp| stamp.generation);
        let used = used.map(|seen| self.state.borrow().stored_generation(&id, seen));
        let copy = used.or(request
            .existing
            .contains(&id)
            .then_some(Generation::ADOPTED));
        let fate = || copy.map(|generation| self.state.borrow().fate(&id, generation));
        if fate().is_some_and(|fate| fate != Fate::Listed) {
            self.refresh().await?;
        }
        let listed = self.object(&id).map(|object| object.generation);
        if fate() == Some(Fate::Unknown)
            && request.existing.contains(&id)
            && [used, listed].iter().all(|generation| {
                generation.is_some_and(|generation| generation != Generation::ADOPTED)
            })
        {
            reply.refusal = Some(Refusal::excluded(
                "this node's copy is of a collection that a recovery or restore has lost, and that has been created again",
                "Copy what you need from it, and restart the node with an empty data directory.",
            ));
            return Ok(reply);
        }
        let is_dropped = fate() == Some(Fate::Dropped);
        reply.is_private = used.is_none()
            && request.existing.contains(&id)
            && self.is_private(&id, request.root).unwrap_or(true);
        // Ignore the client's copy, so that a group that is dropped meanwhile is not adopted again.
        if is_dropped || used.is_some() && fate() == Some(Fate::Listed) {
            request.existing.clear();
        }
        reply.is_dropped = is_dropped && used.is_some();
        reply.refusal = if is_dropped && !self.state.borrow().descriptions.contains_key(&id) {
            Some(dropped(used.is_some()))
        } else if reply.is_private
            && self.is_private(&id, request.root) == Some(true)
            && self.has_lost_name(&id)
        {
            Some(Refusal::excluded(
                "this node has a copy of its own, but the servers keep this name with other types, settings or rules",
                "Copy what you need from it, and restart the node with an empty data directory.",
            ))
        } else if !is_trusted
            && !request.existing.is_empty()
            && (!self.exists(&id) || self.is_private(&id, request.root) == Some(true))
        {
            Some(Refusal::excluded(
                "this node has a copy that the servers lack, and servers with credentials take no client's copy",
                "Copy what you need from it, and restart the node with an empty data directory.",
            ))
        } else {
            self.answer(&request, client).await.err()
        };
        self.touch(&id, true);
        reply.room = self
            .access()
            .and_then(|access| access.room(&self.target(&id)));
        // A new collection may have been placed on other servers.
        if let Err(refusal) = self.check_keeps(&id) {
            return Ok(reply.deferring(refusal));
        }
        reply.keepers = self.servers_of(&id);
        let is_open = self.node.groups.has_joined(&id);
        let state = self.state.borrow();
        let (directory, object) = (&state.directory, state.directory.objects.get(&id));
        if let Some(stamp) = &mut reply.stamp {
            stamp.generation = object
                .map(|object| object.generation)
                .or((is_open && !is_dropped).then(|| self.copies.generation(&id)));
        }
        Ok(Reply {
            exists: state.origins.contains_key(&id),
            has_tombstone: directory.tombstones.contains(&id),
            lacks_name: object.is_some() && !directory.is_sole_holder(&id),
            ..reply
        })
    }

    /// Returns whether a copy with this `root` has a history separate from this node's. Returns
    /// `None` unless both have a history.
    fn is_private(&self, id: &GroupId, root: Option<Digest>) -> Option<bool> {
        let own = self.kept_group(id)?;
        Some(own.shared.root()? != root?)
    }

    /// Returns whether a collection that was written does not have its name, so that it cannot take
    /// another copy's content.
    pub(super) fn has_lost_name(&self, id: &GroupId) -> bool {
        let directory = &self.state.borrow().directory;
        directory.objects.get(id).is_some_and(|own| {
            own.standing == Standing::Kept
                && directory
                    .named(&own.name)
                    .any(|(_, object)| object.standing == Standing::Bound)
        })
    }

    async fn answer(&self, request: &Request, client: &PeerInfo) -> Result<(), Refusal> {
        self.check_registry()?;
        if request.existing.len() > MAX_BATCH {
            return Err(Refusal::rejected(
                "the request names too many groups",
                "Upgrade the keepers.",
            ));
        }
        let Some(id) = request.group else {
            return self.adopt(&request.existing).await;
        };
        let group = self.kept_group(&id);
        let group = group.filter(|group| {
            !group.is_observer && self.fate(&self.state.borrow(), &id) != Fate::Dropped
        });
        let is_described = self.state.borrow().descriptions.contains_key(&id);
        let host = self
            .host
            .lock()
            .clone()
            .filter(|_| !request.description.is_empty());
        match host {
            Some(host) if is_described || group.is_none() => {
                let host = host
                    .upgrade()
                    .ok_or_else(|| Refusal::temporary("the server is stopping"))?;
                host.admit(
                    id,
                    &request.description,
                    client,
                    request.existing.contains(&id),
                )
                .await?;
            }
            host => {
                self.adopt(&request.existing).await?;
                if host.is_none() && group.is_none() && !is_described {
                    return Err(not_run(request));
                }
            }
        }
        let group =
            group.ok_or_else(|| Refusal::temporary("the servers are opening the collection"))?;
        self.check_group(&group)
    }

    pub(super) fn check_group_limit(&self) -> Result<(), Refusal> {
        if self.state.borrow().origins.len() < MAX_GROUPS {
            return Ok(());
        }
        Err(Refusal::rejected(
            format!("the keepers' registry has reached its limit of {MAX_GROUPS} groups"),
            "Use another network for further groups.",
        ))
    }
}

impl Reply {
    /// Returns a reply that sends the client on to the object's holders. After a reply without
    /// keepers, a client tries the next server, and uses the reply's `named` only if no holder
    /// answers.
    fn deferring(self, refusal: Refusal) -> Self {
        Self {
            stamp: self.stamp,
            named: self.named,
            ..refusal.into()
        }
    }
}

fn not_run(request: &Request) -> Refusal {
    let detail = if request.description.is_empty() {
        "the group has a state machine of its own, which the keepers do not run"
    } else {
        "the keepers are not servers, and their programs have not opened this collection as writers"
    };
    Refusal::rejected(
        detail,
        "Open it with the same types and settings in every keeper's program, or exempt it with \
         `without_keepers`.",
    )
}

fn dropped(is_known: bool) -> Refusal {
    Refusal::excluded(
        "the collection has been dropped",
        if is_known {
            "To create it again, open a new handle, or restart this program."
        } else {
            "This node still has a copy from before. Restart it with an empty data directory."
        },
    )
}
