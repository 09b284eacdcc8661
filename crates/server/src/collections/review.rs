//! Compares a server's collections with each other, with the registry, and with the limit on data.

use {
    super::{CollectionServer, replica::Replica},
    crate::topics,
    core::{convert::Infallible, sync::atomic::Ordering::Relaxed, time::Duration},
    futures::future::join_all,
    mosaik_collections::{
        Error,
        description::Description,
        state::succession::{Phase, Seal, Transition},
    },
    mosaik_groups::{
        NoOp,
        sweep::{Scope, Sweep},
    },
    mosaik_node::cluster::Refusal,
    mosaik_peers::util::{GroupId, inspection::problem_kind},
    mosaik_primitives::{Digest, ShortFmtExt},
    mosaik_state::cluster::{
        Generation, names,
        namesakes::{Conflict, Summary},
        registry::{Command, Standing},
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
    tokio::time::sleep,
};

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) type Open = (GroupId, Arc<Description>, Arc<dyn Replica>);
/// The size of each collection, with the version at which it was measured.
pub(super) type Sizes = BTreeMap<GroupId, (u64, u64)>;
/// The bytes of each object in memory, and those of its items on disk.
type Usage = BTreeMap<GroupId, (u64, u64)>;

impl CollectionServer {
    pub(super) async fn measure(&self, id: GroupId, replica: &Arc<dyn Replica>) -> u64 {
        let (version, known) = (
            replica.summary().version,
            self.sizes.lock().get(&id).copied(),
        );
        if let Some((_, bytes)) = known.filter(|(measured, _)| *measured == version) {
            return bytes;
        }
        let replica = Arc::clone(replica);
        let bytes = mosaik_peers::util::blocking(move || replica.bytes()).await;
        self.sizes.lock().insert(id, (version, bytes));
        bytes
    }

    pub(super) async fn review(&self, topics: &topics::TopicServer) -> Infallible {
        let (max_bytes, mut sweep) = (self.settings.max_bytes, Sweep::default());
        let (mut sizes, mut names) = (Usage::new(), BTreeMap::<_, BTreeSet<_>>::new());
        let (mut counted_at, mut limits) = (None, (None, None));
        loop {
            sleep(INTERVAL).await;
            let mut scope = sweep.next(&self.groups);
            if scope == Scope::All {
                (sizes, names, counted_at) = Default::default();
            }
            let mut measured = topics.sizes(&scope);
            for (id, description, replica) in self.open(&scope) {
                names.entry(description.store).or_default().insert(id);
                if !replica.shared().is_dropped() {
                    measured.push((id, (self.measure(id, &replica).await, 0)));
                }
            }
            for (id, size) in measured {
                if sizes.insert(id, size) != Some(size) {
                    counted_at = None;
                }
            }
            let index = self.keeper.state.borrow().directory.index;
            let foreign = self.keeper.foreign_sizes();
            if counted_at.replace(index) != Some(index) || !foreign.is_empty() {
                self.note_usage(&sizes, foreign);
            }
            let is_full = sizes.values().map(|(bytes, _)| bytes).sum::<u64>() > max_bytes;
            let largest = is_full
                .then(|| sizes.iter().max_by_key(|(_, (bytes, _))| bytes))
                .flatten();
            let full = largest.map(|(largest, _)| (*largest, (
                problem_kind::FULL_SERVER,
                format!("the collections exceed the limit of {max_bytes} bytes, and this is the largest"),
                "Remove entries or consumer groups, or raise --max-bytes on all servers. Until then, writes that add data fail.",
            )));
            self.is_full.store(is_full, Relaxed);
            topics.set_full(full.as_ref());
            let reached = (
                full.as_ref().map(|(id, _)| *id),
                self.keeper.full_prefixes(),
            );
            if core::mem::replace(&mut limits, reached) != limits {
                scope = Scope::All;
            }
            let open = self.open(&scope);
            for (id, _, replica) in &open {
                replica.show(
                    problem_kind::FULL_SERVER,
                    full.clone()
                        .filter(|(largest, _)| largest == id)
                        .map(|(_, finding)| finding),
                );
            }
            let reviews = open.iter().map(async |one| {
                let ids = names.get(&one.1.store).into_iter().flatten().copied();
                let mut same_name = self.open(&Scope::Only(ids.chain([one.0]).collect()));
                same_name.retain(|other| other.1.name() == one.1.name());
                let reviewed = self.review_one(one, &same_name).await;
                if let Err(error) = &reviewed {
                    // The group reports why it cannot commit.
                    debug!(%error, "cannot review a collection");
                }
                let is_settled = reviewed.is_ok()
                    && same_name.len() == 1
                    && self.is_bound(&one.0)
                    && one.2.summary().succession.seal.is_none();
                (!is_settled).then_some(one.0)
            });
            for id in join_all(reviews).await.into_iter().flatten() {
                sweep.again(id);
            }
        }
    }

    /// Tells a collection whether the server or its prefix has reached a limit on bytes.
    pub(super) async fn mark_full(&self, replica: &Arc<dyn Replica>) -> Result<(), Refusal> {
        let is_full = self.is_full.load(Relaxed)
            || replica
                .shared()
                .grants()
                .is_some_and(|grants| grants.access.exceeded(grants.target(), 1).is_some());
        if replica.summary().succession.is_full == is_full {
            return Ok(());
        }
        replica.transition(Transition::Full(is_full)).await
    }

    /// Adds up the bytes under each prefix that has a limit, in memory and in topics' files.
    /// Includes the `foreign` objects, which other servers hold.
    fn note_usage(&self, sizes: &Usage, mut foreign: BTreeMap<GroupId, u64>) {
        let own = sizes
            .iter()
            .map(|(id, (bytes, items))| (*id, bytes + items));
        if self.keeper.state.borrow().is_spread() {
            self.keeper.set_sizes(own.clone().collect());
        }
        let Some(access) = self.keeper.access() else {
            return;
        };
        // A copy that is still arriving is smaller than its object.
        let own: Vec<_> = own
            .map(|(id, bytes)| (id, bytes.max(foreign.remove(&id).unwrap_or(0))))
            .collect();
        let state = self.keeper.state.borrow();
        let objects = own
            .into_iter()
            .chain(foreign)
            .filter(|(id, _)| state.directory.holds_slot(id))
            .filter_map(|(id, bytes)| Some((state.target(&id)?, bytes)));
        access.set_usage(state.grants.usage(objects));
    }

    pub(super) fn is_bound(&self, group: &GroupId) -> bool {
        self.object(group)
            .is_some_and(|object| object.standing == Standing::Bound)
    }

    /// Returns whether a search by name should pass over `own`.
    pub(super) fn is_superseded(&self, own: &Summary, all: &[Summary]) -> bool {
        all.iter().any(
            |other| match (self.is_bound(&own.id), self.is_bound(&other.id)) {
                (false, true) if !own.has_content => !other.succession.is_closed(),
                _ => own.is_superseded_by(other),
            },
        )
    }

    /// Updates the registry after changes that no server has approved, and finishes an interrupted
    /// handover of the name.
    async fn settle(
        &self,
        own: &Summary,
        description: &Description,
        all: &[Summary],
    ) -> Result<(), Refusal> {
        let (group, succession) = (own.id, &own.succession);
        let Some(object) = self.object(&group) else {
            return Ok(());
        };
        let is_sealed = succession.handover().is_some();
        if object.standing == Standing::Unwritten
            && !is_sealed
            && (own.has_content || succession.is_migrating())
        {
            self.keeper
                .execute(Command::Keep {
                    group,
                    limit: u32::MAX,
                    needs_tombstone: false,
                })
                .await?;
        }
        let holders: Vec<_> = all
            .iter()
            .filter(|other| other.id != group && self.is_bound(&other.id))
            .collect();
        // This collection is empty, and another has taken its name, so seal it. Replicas that never
        // ask the servers would otherwise read the empty one.
        let is_hiding = object.standing == Standing::Kept
            && object.needs_tombstone
            && !own.has_content
            && !succession.is_closed()
            && holders.iter().any(|holder| {
                !holder.succession.is_closed()
                    && holder.is_stranded_by(&group, None, &description.predecessors)
            });
        if is_hiding && let Some(replica) = self.replica(&group) {
            let seal = names::seal(self.view(&group, description).await?.revision);
            replica.seal(succession.transitions, seal).await?;
        }
        let is_source = |holder: &&Summary| {
            holder.succession.is_arriving()
                && holder
                    .succession
                    .arrival
                    .as_ref()
                    .is_some_and(|arrival| arrival.from == group)
        };
        let is_due = if object.standing == Standing::Bound {
            succession.migration().is_some_and(|seal| {
                all.iter()
                    .any(|other| other.id == seal.successor && other.succession.has_arrived())
            }) || is_sealed && (holders.is_empty() || own.has_content)
                || own.has_content
                    && !succession.is_closed()
                    && holders
                        .iter()
                        .any(|holder| !holder.has_content && !holder.succession.is_arriving())
        } else {
            is_sealed && holders.iter().any(is_source)
                || holders.is_empty() && own.has_content && !succession.is_closed()
        };
        if is_due && is_sealed && object.standing == Standing::Bound {
            // Another server may be in the middle of the handover.
            sleep(INTERVAL).await;
            self.keeper.refresh().await?;
            if !self.is_bound(&group) {
                return Ok(());
            }
        }
        if is_due {
            self.take(group, description, None).await?;
        }
        Ok(())
    }

    async fn review_one(
        &self,
        one @ (id, description, replica): &Open,
        same_name: &[Open],
    ) -> Result<(), Refusal> {
        let (own, all): (_, Vec<_>) = (
            replica.summary(),
            same_name.iter().map(|other| other.2.summary()).collect(),
        );
        replica.set_superseded(self.is_superseded(&own, &all));
        let members = replica.shared().bonds.bonds::<NoOp>().len();
        if members >= self.keeper.running_copies(id, &self.keeper.running()) {
            self.keeper.touch(id, false);
        }
        if replica.group().is_leader() {
            self.mark_full(replica).await?;
            if let Err(refusal) = self.settle(&own, description, &all).await {
                debug!(%refusal, "cannot settle a name");
            }
            self.erase_predecessors(one, same_name).await?;
        }
        let mut split = None;
        for (other, theirs, sibling) in same_name {
            if other == id || own.conflict(&sibling.summary()).is_none() {
                continue;
            }
            // Catch up first, because either replica may merely lag. Start with the successor,
            // which opens only after its predecessor is sealed.
            let offline = |error: Error<()>| Refusal::temporary(error.to_string());
            sibling.refresh().await.map_err(offline)?;
            let sibling = sibling.summary();
            replica.refresh().await.map_err(offline)?;
            let own = replica.summary();
            match own.conflict(&sibling) {
                Some(Conflict::Stray) if self.trusts_ancestry(other, id) => {
                    let seal = Seal {
                        id: Digest::random(),
                        successor: *other,
                        phase: Phase::Stray,
                    };
                    replica.seal(own.succession.transitions, seal).await?;
                }
                Some(_)
                    if own.has_content
                        && sibling.has_content
                        && (!description.is_lock()
                            || self.is_bound(id) && self.is_bound(other)) =>
                {
                    split = Some((
                        problem_kind::SPLIT_NAME,
                        format!(
                            "the servers also keep this name {} (group {}), and both have content",
                            theirs.difference(description),
                            other.short()
                        ),
                        "Stop the programs that use one of them, copy what you need from it, and remove it with `mosaik drop NAME --id ID`.",
                    ));
                }
                _ => {}
            }
        }
        replica.show(problem_kind::SPLIT_NAME, split);
        // While a connected replica lacks the cluster's level, this fails, and the next review
        // tries again.
        let raised = replica.raise_level(self.keeper.level()).await;
        raised.map_err(|error| Refusal::temporary(error.to_string()))
    }

    /// Returns whether `successor` really descends from `predecessor`. A copy that a client has
    /// brought since the upgrade may descend from a private collection with the same id.
    fn trusts_ancestry(&self, successor: &GroupId, predecessor: &GroupId) -> bool {
        self.object(successor)
            .zip(self.object(predecessor))
            .is_some_and(|(new, old)| {
                new.standing == Standing::Bound
                    && (new.generation != Generation::ADOPTED || new.created_at <= old.created_at)
            })
    }
}
