//! Applies the registry's list of objects to a keeper's groups and requests.

use {
    super::{
        CollectionHost, Keeper, Refusal, Role,
        registry::{Command, State},
    },
    core::time::Duration,
    mosaik_groups::{
        NoOp, Overview,
        peer_policy::{Intent, PeerPolicy, Side},
        sweep::Scope,
    },
    mosaik_peers::{
        peer::PeerInfo,
        util::{GroupId, inspection::unix_millis},
    },
    mosaik_state::cluster::{
        Fate, Generation,
        registry::{Object, Standing},
    },
    std::sync::Arc,
    tokio::time::{Instant, sleep},
};

/// The precision of an object's time of last use.
const LAST_USE_PRECISION_MS: u64 = 60_000;
/// How long after its last use an object that was never written is evicted.
const EVICT_AFTER_MS: u64 = 5 * LAST_USE_PRECISION_MS;

/// The bounds of the pause after each [`WAKING`](mosaik_groups::WAKING) objects that a server
/// opens.
const MIN_OPENING_PAUSE: Duration = Duration::from_millis(30);
const MAX_OPENING_PAUSE: Duration = Duration::from_secs(2);

impl Keeper {
    /// Derives a group's policy from the registry's state.
    pub(super) fn peer_policy(&self, member: &Overview) -> PeerPolicy {
        let group = member.id();
        let (identity, generation) = (self.identity(), self.copies.generation(group));
        let peer_policy = PeerPolicy::of(Side {
            is_keeper: true,
            stamp: identity.map(|identity| identity.stamp(Some(generation))),
        });
        if group == self.registry.id() {
            return PeerPolicy {
                pinned: self.pinned.map(|cluster| cluster.0),
                ..peer_policy
            };
        }
        let (is_suspended, is_serving) = (
            self.check_undisputed()
                .and(self.check_recovered(member))
                .and(self.check_quorum(member))
                .is_err(),
            self.serving().is_ok(),
        );
        let grants = self.access().map(|access| access.version());
        let is_closed = self.has_lost_name(group) && member.shared.has_history();
        let state = self.state.borrow();
        let directory = &state.directory;
        let object = directory
            .objects
            .get(group)
            .filter(|object| object.generation == generation);
        let is_adopted = generation == Generation::ADOPTED;
        PeerPolicy {
            allowed: match object {
                _ if is_adopted && object.is_none() => Intent::Write,
                Some(_) if is_serving && directory.is_sole_holder(group) => Intent::Write,
                Some(object) if is_serving && object.standing > Standing::Unwritten => {
                    Intent::Migrate
                }
                _ => Intent::Read,
            },
            admits_any: object.map_or(is_adopted, |object| object.needs_tombstone)
                && member.shared.shared_log().is_none(),
            refuses_merges: is_closed || directory.tombstones.contains(group),
            keepers_level: Some(state.level),
            grants,
            is_suspended,
            ..peer_policy
        }
    }

    pub(super) fn host(&self) -> Option<Arc<dyn CollectionHost>> {
        self.host.lock().as_ref()?.upgrade()
    }

    /// Returns whether there is a rule for keepers, and `peer` meets it.
    pub async fn is_keeper(&self, peer: &PeerInfo) -> bool {
        self.is_gated() && self.locator.check(*peer.id()).await.is_ok()
    }

    /// Succeeds unless another collection has this one's name. For a write, also takes the name.
    pub async fn check_name(
        &self,
        group: &GroupId,
        client: &PeerInfo,
        intent: Intent,
        is_sealed: bool,
    ) -> Result<(), Refusal> {
        let is_settled = {
            let directory = &self.state.borrow().directory;
            !is_sealed && directory.is_sole_holder(group) || !directory.objects.contains_key(group)
        };
        if is_settled {
            return Ok(());
        }
        let host = self
            .host()
            .ok_or_else(|| Refusal::temporary("this keeper runs no server"))?;
        host.decide(*group, client, intent).await
    }

    /// Notes that an object is in use. An idle handle counts only for an unwritten object, to keep
    /// it from being evicted.
    pub fn touch(&self, group: &GroupId, is_idle: bool) {
        if self.object(group).is_some_and(|object| {
            (!is_idle || object.standing == Standing::Unwritten)
                && object.used_at + LAST_USE_PRECISION_MS < unix_millis()
        }) {
            self.touched.lock().insert(*group);
        }
    }

    /// Records which objects are in use, and evicts the unwritten ones that are not.
    pub(super) async fn record_use(&self, evicts: bool) -> Result<(), Refusal> {
        let touched = Vec::from_iter(core::mem::take(&mut *self.touched.lock()));
        if !touched.is_empty() {
            self.execute(Command::Touch(touched)).await?;
        }
        if !evicts || !self.registry.is_leader() {
            return Ok(());
        }
        let (now, mut idle) = (unix_millis(), Vec::new());
        for (id, object) in &self.state.borrow().directory.objects {
            if object.standing == Standing::Unwritten
                && object.used_at.max(self.started_at) + EVICT_AFTER_MS < now
            {
                idle.push(*id);
            }
        }
        if !idle.is_empty() {
            self.execute(Command::Evict(idle)).await?;
        }
        Ok(())
    }

    /// Returns the descriptions of the objects that may be opened, except for those that `is_open`
    /// names. Hold [`lifecycle`](Self::lifecycle) until they are open.
    pub fn openable(
        &self,
        scope: &Scope,
        is_open: impl Fn(&GroupId, &[u8]) -> bool,
    ) -> Vec<(GroupId, Vec<u8>)> {
        let state = self.state.borrow();
        let closed = scope.of(&state.descriptions).filter(|(id, bytes)| {
            // A moved topic's own group stays until this server's shared log has the topic, because
            // a recovery could lose the move.
            let has_group = state
                .logs
                .homes
                .get(*id)
                .is_none_or(|home| home.is_moved && self.copies.stored.lock().contains(*id));
            has_group
                && !is_open(id, bytes)
                && self.keeps_by(&state, id)
                && self.fate(&state, id) == Fate::Listed
        });
        closed.map(|(id, bytes)| (*id, bytes.clone())).collect()
    }

    /// Waits until the groups that were just opened have met the other keepers, so that a server
    /// with thousands of objects starts no faster than the keepers can answer.
    pub async fn pace(&self, opened: &Scope) {
        let (groups, deadline) = (
            self.node.groups.overview_of(opened),
            Instant::now() + MAX_OPENING_PAUSE,
        );
        loop {
            sleep(MIN_OPENING_PAUSE).await;
            let running = self.running();
            let has_met = |group: &Overview| {
                let expected = self.running_copies(group.id(), &running);
                group.shared.bonds.bonds::<NoOp>().len() + 1 >= expected
            };
            // A few objects with problems of their own must not hold up all others.
            if groups.iter().filter(|group| !has_met(group)).count() <= groups.len() / 4
                || Instant::now() >= deadline
            {
                return;
            }
        }
    }

    /// Returns how many of the `running` servers are to have a copy of `group`.
    pub fn running_copies(&self, group: &GroupId, running: &[mosaik_primitives::Digest]) -> usize {
        let state = self.state.borrow();
        state.placed(group).map_or(running.len(), |holders| {
            holders.iter().filter(|id| running.contains(id)).count()
        })
    }

    /// Returns the generation of this node's copy of `group`.
    pub fn generation(&self, group: &GroupId) -> Generation {
        self.copies.generation(group)
    }

    pub(super) fn object(&self, id: &GroupId) -> Option<Object> {
        self.state.borrow().directory.objects.get(id).copied()
    }

    /// Returns what the registry says about this server's copy of an object.
    pub(super) fn fate(&self, state: &State, id: &GroupId) -> Fate {
        state.fate(id, self.copies.generation(id))
    }

    /// Returns whether this node's copy of `group` is about to be erased, because its object has
    /// been dropped or has moved to a shared log.
    pub(super) fn is_obsolete(&self, group: &GroupId) -> bool {
        let state = self.state.borrow();
        self.fate(&state, group) == Fate::Dropped || state.logs.is_moved(group)
    }

    /// Returns whether this node's copy of `group` is of the generation that the registry lists.
    pub fn is_listed(&self, group: &GroupId) -> bool {
        self.fate(&self.state.borrow(), group) == Fate::Listed
    }

    /// Returns whether content that conflicts with a name's is kept as a split name.
    pub fn adopts(&self, group: &GroupId) -> bool {
        matches!(self.role, Role::Adopting { .. }) || self.copies.stored.lock().contains(group)
    }
}
