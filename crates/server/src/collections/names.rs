//! Enforces the rules for names: refuses other collections under a name that is in use, and
//! reassigns a name that is not.

use {
    super::CollectionServer,
    futures::{StreamExt, stream::FuturesUnordered},
    mosaik_collections::{
        description::Description,
        state::{snapshot, succession::Transition},
    },
    mosaik_groups::{Overview, peer_policy::Intent},
    mosaik_node::cluster::{Refusal, refusals},
    mosaik_peers::{
        peer::PeerInfo,
        util::{GroupId, PeerId, texts::STRANDED},
    },
    mosaik_primitives::ShortFmtExt,
    mosaik_state::cluster::{
        Generation,
        grants::Need,
        names::{self, Namesake, Step},
        namesakes::Summary,
        registry::{Command, Object, Standing},
    },
    std::collections::BTreeSet,
};

/// Bounds the attempts to take a name. Programs that compete for one undo each other's steps until
/// one has written.
const MAX_STEPS: usize = 16;
const MAX_DECISIONS: usize = 256;

/// The collections of one name, as they were while the name had one revision.
pub(super) struct View {
    pub(super) revision: Generation,
    pub(super) all: Vec<Namesake>,
}

impl View {
    fn get(&self, group: &GroupId) -> Option<&Namesake> {
        self.all
            .iter()
            .find(|collection| collection.summary.id == *group)
    }

    fn holders(&self, except: GroupId) -> impl Iterator<Item = &Summary> {
        self.all
            .iter()
            .filter(move |collection| collection.is_bound && collection.summary.id != except)
            .map(|collection| &collection.summary)
    }
}

fn changing() -> Refusal {
    Refusal::temporary("the collections with this name are changing")
}

impl CollectionServer {
    /// Reads the collections that have the name, and `own`, with all acknowledged writes.
    pub(super) async fn view(
        &self,
        own: &GroupId,
        description: &Description,
    ) -> Result<View, Refusal> {
        let name = description.store.derive(description.kind());
        let listed = || {
            let directory = &self.keeper.state.borrow().directory;
            let objects = directory
                .named(&name)
                .filter(|(id, object)| id == own || object.standing > Standing::Unwritten);
            let objects: Vec<_> = objects
                .map(|(id, object)| (id, object.standing == Standing::Bound))
                .collect();
            (
                directory
                    .names
                    .get(&name)
                    .map_or_default(|entry| entry.revision),
                objects,
            )
        };
        let unavailable = || {
            Refusal::temporary(
                "another collection with this name is unavailable, and may have content",
            )
        };
        for _ in 0..MAX_STEPS {
            let (before, mut all) = (listed(), Vec::new());
            for &(id, is_bound) in &before.1 {
                let is_needed = before.1.len() > 1 && id == *own || is_bound;
                match self.replica(&id) {
                    Some(replica)
                        if !is_needed
                            || !self.keeper.exists(&id)
                            || replica.refresh().await.is_ok() =>
                    {
                        all.push(Namesake {
                            summary: replica.summary(),
                            is_bound,
                        });
                    }
                    _ if is_bound && id != *own => return Err(unavailable()),
                    _ => {}
                }
            }
            self.keeper.refresh().await?;
            if listed() != before {
                continue;
            }
            let view = View {
                revision: before.0,
                all,
            };
            match names::follow(&view.all) {
                Some(Step::Bind { group, released }) => {
                    self.bind(group, view.revision, released).await?;
                }
                _ => return Ok(view),
            }
        }
        Err(changing())
    }

    pub(super) fn object(&self, group: &GroupId) -> Option<Object> {
        self.keeper
            .state
            .borrow()
            .directory
            .objects
            .get(group)
            .copied()
    }

    fn check_slot(&self, group: &GroupId) -> Result<(), Refusal> {
        if let Some(reached) = self.keeper.state.borrow().lacks_slot(group) {
            return Err(refusals::full_prefix(reached));
        }
        let limit = self.settings.max_collections;
        let has_slot = self
            .object(group)
            .is_some_and(|object| object.standing > Standing::Unwritten);
        if has_slot
            || self
                .keeper
                .state
                .borrow()
                .directory
                .has_slot(limit as usize)
        {
            Ok(())
        } else {
            Err(refusals::no_slot(limit))
        }
    }

    async fn bind(
        &self,
        group: GroupId,
        revision: Generation,
        released: Vec<GroupId>,
    ) -> Result<(), Refusal> {
        self.check_slot(&group)?;
        self.keeper
            .execute(Command::Bind {
                group,
                revision,
                released,
                limit: self.settings.max_collections,
            })
            .await
    }

    /// Returns the refusal for a name that `holder` has.
    fn taken(&self, asked: &Description, holder: &GroupId) -> Refusal {
        let Some(theirs) = self.recorded(holder) else {
            return changing();
        };
        let (difference, holder) = (theirs.difference(asked), holder.short());
        let detail = if asked.is_lock() {
            format!(
                "the servers keep this name {difference} (group {holder}), and each of two locks could have a holder"
            )
        } else {
            format!(
                "{STRANDED}the servers keep this name {difference}, and that collection (group {holder}) is not empty"
            )
        };
        Refusal::excluded(
            detail,
            if asked.is_lock() {
                "Open it with its own settings, which `mosaik ls` shows, or remove it with `mosaik drop`."
            } else {
                "Open it with its own types and settings, which `mosaik ls` shows. To change those, migrate it (`migrating_from`, \
                 `mosaik map migrate` or `mosaik queue migrate`), or remove it with `mosaik drop`."
            },
        )
    }

    /// Fails if a client of `group` would miss the content of the collection that has the name.
    fn check_content(
        &self,
        view: &View,
        group: &GroupId,
        asked: &Description,
        predecessors: &[GroupId],
    ) -> Result<(), Refusal> {
        let own = view.get(group).map(|collection| &collection.summary);
        let succession = own
            .map(|summary| &summary.succession)
            .filter(|succession| succession.is_migrating() || succession.has_arrived());
        match view
            .holders(*group)
            .find(|holder| holder.is_stranded_by(group, succession, predecessors))
        {
            Some(holder) if own.is_none_or(|own| !own.has_content) => {
                Err(self.taken(asked, &holder.id))
            }
            _ => Ok(()),
        }
    }

    /// Succeeds if `client` may write to the collection `holder`. If that has a secret, `asked`
    /// must have the same one.
    async fn check_right(
        &self,
        holder: &GroupId,
        asked: Option<&Description>,
        client: &PeerInfo,
    ) -> Result<(), Refusal> {
        let theirs = self.recorded(holder).ok_or_else(changing)?;
        self.keeper
            .permit(client, Need::Prepare, &self.keeper.target(holder))
            .await?;
        let refusal = |why: &str| {
            Refusal::excluded(
                format!(
                    "the servers keep this name with another secret or other validators (group {}), and {why}",
                    holder.short()
                ),
                "Open it with its own secret and rules, or remove it with `mosaik drop`.",
            )
        };
        if theirs.secret.is_some() && asked.is_some_and(|asked| asked.secret != theirs.secret) {
            return Err(refusal("the client lacks its secret"));
        }
        self.check_rules(&theirs.writer_rules(), client)
            .await
            .map_err(|cause| {
                if cause.is_final() {
                    refusal(&cause.detail)
                } else {
                    cause
                }
            })
    }

    /// Decides whether the registry may list a collection. `exists` means that the client already
    /// has content for it.
    pub(super) async fn check_new(
        &self,
        group: &GroupId,
        asked: &Description,
        client: &PeerInfo,
        exists: bool,
    ) -> Result<(), Refusal> {
        let exists = exists || self.keeper.exists(group);
        if exists && self.keeper.adopts(group) {
            return Ok(());
        }
        let view = self.view(group, asked).await?;
        let mut verdict = self.check_content(
            &view,
            group,
            asked,
            if exists { &[] } else { &asked.predecessors },
        );
        for holder in view.holders(*group).filter(|_| exists) {
            verdict = verdict.and(self.check_right(&holder.id, Some(asked), client).await);
        }
        // Evict the refused copy's record, or the servers could never bootstrap a group with its
        // id.
        if verdict.as_ref().is_err_and(Refusal::is_final) && self.keeper.exists(group) {
            self.keeper.execute(Command::Evict(vec![*group])).await?;
        }
        verdict
    }

    /// Decides whether a client may open a collection that the registry lists.
    pub(super) async fn check_open(
        &self,
        group: &GroupId,
        asked: &Description,
        client: &PeerInfo,
    ) -> Result<(), Refusal> {
        if self.keeper.state.borrow().directory.is_sole_holder(group) {
            return Ok(());
        }
        if self.is_awaited(group) {
            return Ok(());
        }
        let view = self.view(group, asked).await?;
        if view.get(group).is_some_and(|own| {
            !own.summary.has_content && own.summary.succession.handover().is_some()
        }) {
            // Drop and recreate the sealed collection for a migration to fill, because only the
            // holder of the name can have its seal lifted.
            if view
                .holders(*group)
                .any(|holder| asked.predecessors.contains(&holder.id))
            {
                self.check_right(group, None, client).await?;
                self.keeper
                    .execute(Command::Drop {
                        groups: vec![*group],
                        revision: view.revision,
                        token: 0,
                    })
                    .await?;
                self.describe(*group, asked).await?;
                return Err(changing());
            }
            self.check_slot(group)?;
        }
        self.check_content(&view, group, asked, &asked.predecessors)
    }

    /// Returns whether the content of an adopted collection has yet to reach this server.
    fn is_awaited(&self, group: &GroupId) -> bool {
        let is_adopted = self.keeper.state.borrow().origins.get(group) == Some(&None);
        is_adopted
            && self
                .replica(group)
                .is_none_or(|replica| !replica.shared().is_online())
    }

    /// Makes `group` the collection that accepts the name's writes. Without a client, the server
    /// acts by itself.
    pub(super) async fn take(
        &self,
        group: GroupId,
        asked: &Description,
        client: Option<&PeerInfo>,
    ) -> Result<(), Refusal> {
        let replica = |id| self.replica(&id).ok_or_else(changing);
        for _ in 0..MAX_STEPS {
            let view = self.view(&group, asked).await?;
            let own = view.get(&group).ok_or_else(changing)?;
            let step = names::next(own, &view.all, view.revision);
            if let Some(client) =
                client.filter(|_| !matches!(step, Step::Write | Step::Wait | Step::Taken(_)))
            {
                self.check_slot(&group)?;
                for holder in view
                    .holders(group)
                    .filter(|holder| !holder.succession.is_arriving())
                {
                    self.check_right(&holder.id, Some(asked), client).await?;
                }
            }
            match step {
                Step::Write => return Ok(()),
                Step::Wait => return Err(Refusal::temporary("the collection is being migrated")),
                Step::Taken(holder) => return Err(self.taken(asked, &holder)),
                Step::Seal { group, after, seal } => replica(group)?.seal(after, seal).await?,
                Step::Lift { group, seal } => {
                    replica(group)?
                        .transition(Transition::Resolve(seal, None))
                        .await?;
                }
                Step::Bind { group, released } => {
                    let floor = self.keeper.state.borrow().directory.token_floor;
                    if replica(group)?.token().is_some_and(|token| token < floor) {
                        replica(group)?
                            .commit(snapshot::Command::RaiseTokens(floor))
                            .await?;
                    }
                    self.bind(group, view.revision, released).await?;
                }
            }
        }
        Err(changing())
    }

    /// Decides whether `client` may use the collection for `intent`, and takes its name or a slot
    /// if that is needed.
    pub(super) async fn allow(
        &self,
        group: GroupId,
        client: &PeerInfo,
        intent: Intent,
    ) -> Result<(), Refusal> {
        let ((asked, replica), object) = self
            .get(&group)
            .zip(self.object(&group))
            .ok_or_else(changing)?;
        // Apply the size limits now, or a new collection would ignore them until its first review.
        if object.standing == Standing::Unwritten && intent == Intent::Write {
            self.mark_full(&replica).await?;
        }
        let (own, limit) = (replica.summary(), self.settings.max_collections);
        let is_sealed = own.succession.handover().is_some();
        let keep = async |needs_tombstone| {
            self.check_slot(&group)?;
            self.keeper
                .execute(Command::Keep {
                    group,
                    limit,
                    needs_tombstone,
                })
                .await?;
            self.check_slot(&group)
        };
        match intent {
            Intent::Copy if !object.needs_tombstone => keep(true).await,
            _ if object.standing == Standing::Bound && own.has_content && !is_sealed => Ok(()),
            Intent::Migrate if object.standing == Standing::Unwritten => {
                for holder in self.view(&group, &asked).await?.holders(group) {
                    self.check_right(&holder.id, None, client).await?;
                }
                keep(false).await
            }
            Intent::Copy | Intent::Migrate => Ok(()),
            Intent::Write => self.take(group, &asked, Some(client)).await,
            Intent::Read => {
                self.check_content(&self.view(&group, &asked).await?, &group, &asked, &[])
            }
        }
    }

    /// Decides on the commands that a client's replica has sent, which its group holds back
    /// meanwhile.
    async fn answer_replica(
        &self,
        group: &Overview,
        peer: PeerId,
        intent: Intent,
    ) -> Result<(), Refusal> {
        let (id, client) = (
            *group.id(),
            self.discovery.entry(&peer).ok_or_else(changing)?,
        );
        self.keeper.serving()?;
        match self.allow(id, &client, intent).await {
            // A seal tells the replica that its write has had no effect.
            Err(refusal) if refusal.is_final() && intent == Intent::Write => {
                let (asked, replica) = self.get(&id).ok_or_else(changing)?;
                let (seal, own) = (
                    names::seal(self.view(&id, &asked).await?.revision),
                    replica.summary(),
                );
                if own.succession.seal.is_none() {
                    warn!(group = ?id, peer = %peer.fmt_short(), "a replica's write is refused: {refusal}");
                    replica.seal(own.succession.transitions, seal).await?;
                }
                replica.summary().succession.seal.ok_or(refusal)?;
            }
            verdict => verdict?,
        }
        group.allow(peer, intent);
        Ok(())
    }

    pub(super) async fn answer_replicas(&self) {
        let (mut running, mut busy) = (FuturesUnordered::new(), BTreeSet::new());
        loop {
            for group in self.groups.overview() {
                let id = *group.id();
                let kept = group
                    .shared
                    .kept
                    .as_ref()
                    .filter(|_| busy.len() < MAX_DECISIONS && !busy.contains(&id));
                let Some((peer, intent)) = kept.and_then(|kept| kept.requests.lock().pop_first())
                else {
                    continue;
                };
                busy.insert(id);
                running.push(async move {
                    if let Err(refusal) = self.answer_replica(&group, peer, intent).await {
                        debug!(group = ?id, "a replica has to wait: {refusal}");
                    }
                    id
                });
            }
            tokio::select! {
                Some(id) = running.next() => drop(busy.remove(&id)),
                () = self.keeper.signals.requested.notified() => {}
            }
        }
    }
}
