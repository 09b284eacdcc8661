//! A keeper's cluster and epoch, and whether it may serve in them.

use {
    super::{Keeper, Refusal, RoleError, refusals::starting, registry::Command},
    core::{fmt, str::FromStr, sync::atomic::Ordering},
    mosaik_peers::util::{GroupId, prefix},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{
        Distrust, Epoch, Fate, Generation, Identity, Stamp, registry::Standing, roster::Amendment,
    },
};

/// Identifies the servers that have formed one registry, as 16 hex digits. Recoveries and restores
/// keep the id.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClusterId(#[doc(hidden)] pub u64);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterId({self})")
    }
}

impl FromStr for ClusterId {
    type Err = RoleError;

    fn from_str(text: &str) -> Result<Self, RoleError> {
        let digits = text.trim();
        let id = u64::from_str_radix(digits, 16)
            .ok()
            .filter(|_| digits.len() == 16 && !digits.starts_with('+'));
        id.map(Self).ok_or_else(|| {
            RoleError("expected a cluster's id of 16 hex digits, as `mosaik ls` prints it".into())
        })
    }
}

fn start_of(lineage: &Digest) -> u64 {
    u64::from_be_bytes(prefix(lineage))
}

impl Keeper {
    /// Returns `None` until this node has joined a registry. The epoch's time is zero until the
    /// epoch has begun.
    pub fn identity(&self) -> Option<Identity> {
        let shared = Some(self.registry.shared()).filter(|shared| shared.has_history())?;
        let (cluster, id, oldest) = {
            let status = shared.status.lock();
            // An incarnation is the time at which a member first opened the group.
            let oldest = status.members.iter().map(|member| member.incarnation).min();
            (
                start_of(&status.root),
                start_of(&status.lineage?),
                oldest.unwrap_or(u64::MAX),
            )
        };
        let state = self.state.borrow();
        Some(Identity {
            cluster,
            founded_at: if state.has_begun() {
                state.directory.founded_at
            } else {
                oldest
            },
            epoch: Some(state.directory.epoch)
                .filter(|epoch| epoch.id == id)
                .unwrap_or(Epoch { id, time: 0 }),
        })
    }

    /// Returns whether [`Self::confirm`] has succeeded in this epoch.
    pub(super) fn is_confirmed(&self, identity: &Identity) -> bool {
        self.confirmed.load(Ordering::Acquire) == identity.epoch.id
    }

    /// Catches up with the registry, begins the epoch of its lineage, and raises the feature level
    /// if this release cannot serve at it. Each step can be repeated, so any server continues after
    /// a crash.
    pub(super) async fn confirm(&self) -> Result<(), Refusal> {
        let before = self.identity().ok_or_else(starting)?;
        self.check_pin().map_err(Refusal::temporary)?;
        if !self.is_confirmed(&before) {
            self.barrier().await?;
        }
        let now = self
            .identity()
            .filter(|now| now.epoch.id == before.epoch.id)
            .ok_or_else(starting)?;
        if now.epoch.time == 0 {
            // End a pause that a backup has restored. It may have been ended since, and would keep
            // the lost servers from being replaced.
            if self.is_paused() {
                self.commit(Command::Roster(Amendment::Pause(0))).await?;
            }
            self.commit(Command::Begin {
                id: now.epoch.id,
                after: 0,
                founded_at: now.founded_at,
            })
            .await?;
        }
        self.raise_automatically().await?;
        if self.confirmed.swap(now.epoch.id, Ordering::AcqRel) != now.epoch.id {
            self.locator.join(now.stamp(None));
            self.mention_pending_upgrade();
            self.changed.send_replace(());
        }
        Ok(())
    }

    pub(super) fn check_pin(&self) -> Result<(), String> {
        match self
            .pinned
            .and_then(|pinned| Some((pinned, ClusterId(self.identity()?.cluster))))
        {
            Some((pinned, own)) if pinned != own => Err(format!(
                "wrong cluster: the data directory belongs to cluster {own}, but --cluster (MOSAIK_CLUSTER) is {pinned}"
            )),
            _ => Ok(()),
        }
    }

    /// Succeeds if this node may answer clients. Without a registry, it serves the groups that are
    /// being adopted.
    pub fn serving(&self) -> Result<Option<Identity>, Refusal> {
        self.check_undisputed()?;
        self.check_claimed()?;
        match self.identity() {
            None if self.pinned.is_none() => Ok(None),
            Some(identity)
                if self.is_confirmed(&identity) && self.conflicts.lock().has_searched =>
            {
                Ok(Some(identity))
            }
            _ => self.check_registry().and(Err(starting())),
        }
    }

    /// Returns the stamp for a reply about `group`. Fails if the client has `expected` other data.
    /// Only a handshake may move a client to a later epoch or generation.
    pub fn stamp(
        &self,
        group: Option<&GroupId>,
        expected: Option<Stamp>,
        is_handshake: bool,
    ) -> Result<Option<Stamp>, Refusal> {
        let copy = group.map(|group| (group, self.generation(group)));
        self.stamp_copy(copy, expected, is_handshake)
    }

    /// Like [`Self::stamp`], for a copy that knows its generation.
    pub fn stamp_copy(
        &self,
        copy: Option<(&GroupId, Generation)>,
        expected: Option<Stamp>,
        is_handshake: bool,
    ) -> Result<Option<Stamp>, Refusal> {
        let Some(identity) = self.serving()? else {
            return if expected.is_some() {
                Err(Distrust::Unidentified.into())
            } else {
                Ok(None)
            };
        };
        if expected.is_none() {
            self.check_oldest()?;
        }
        let stamped = copy.map(|(object, generation)| self.stamped_generation(object, generation));
        let mut own = identity.stamp(stamped.transpose()?);
        if let Some(expected) = &expected {
            own.meets(expected, is_handshake)?;
        }
        if let Some((group, generation)) = copy {
            let state = self.state.borrow();
            if state.fate(group, generation) == Fate::Dropped {
                return Err(Refusal::temporary("the object is being dropped"));
            }
            // Hide an unwritten object's generation, so that its eviction does not look like a
            // drop.
            let is_unwritten = state
                .directory
                .objects
                .get(group)
                .is_some_and(|object| object.standing == Standing::Unwritten);
            if is_unwritten
                && expected.is_none_or(|expected| {
                    expected.generation.is_none() || expected.epoch.id != own.epoch.id
                })
            {
                own.generation = None;
            }
        }
        Ok(Some(own))
    }
}
