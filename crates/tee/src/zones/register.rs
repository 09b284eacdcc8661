//! [`Register`]: the replicated map that holds a zone's keys and lists its groups.
//!
//! The map stays in memory, so the host cannot roll it back. It decides which member may start a
//! group: the host can run any number of genuine guests, and could otherwise have some of them
//! start an empty group in place of one that exists.

use {
    super::keyring::StoreCipher,
    bytes::Bytes,
    core::{future::ready, time::Duration},
    futures::{FutureExt, future::BoxFuture},
    mosaik_collections::{CollectionConfig, Map},
    mosaik_groups::{ConsensusConfig, MergePolicy, Permit, Warden},
    mosaik_node::Network,
    mosaik_peers::{
        transport::tasks::Tasks,
        util::{GroupId, PeerId},
    },
    serde::{Deserialize, Serialize},
    std::{
        collections::BTreeMap,
        sync::{Arc, OnceLock, Weak},
    },
};

const RETRY_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
enum Key {
    Keys,
    Group(GroupId),
}

#[derive(Clone, PartialEq, Serialize, Deserialize)]
enum Record {
    Keys(Keys),
    /// The group exists. Holds the token of the member that was allowed to start it.
    Running(u64),
    /// The owner allows the group to continue once from the members' disks.
    Interrupted,
}

/// The zone's keyring. A peer that can read the map still needs an envelope to open it.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Keys {
    /// The manifest against which all recipients of the current secret were checked.
    pub(super) manifest: Bytes,
    pub(super) manifest_version: u64,
    pub(super) keyring: Bytes,
    /// The current secret, encrypted to each member.
    pub(super) envelopes: BTreeMap<PeerId, Bytes>,
}

/// The map has no leader, or a write to it timed out and may still take effect.
#[derive(Debug, thiserror::Error)]
#[error("the zone's register is unavailable")]
pub(super) struct Unavailable;

pub(super) struct Register {
    map: Map<Key, Record>,
    tasks: Tasks,
}

impl Register {
    pub(super) fn open(network: &Network) -> Self {
        // Refuse merges. Two registers exist only if the owner recovered a zone that was still
        // running.
        let consensus = ConsensusConfig {
            merge_policy: MergePolicy::Refuse,
            ..ConsensusConfig::default()
        };
        let config = CollectionConfig::default().with_consensus(consensus);
        Self {
            // Use `lossy`, so that no record that a peer has written can stop this node.
            map: Map::writer_with_config(network, "mosaik.zone.register", config)
                .lossy()
                .into_background(),
            tasks: network.discovery().tasks().clone(),
        }
    }

    pub(super) fn id(&self) -> &GroupId {
        self.map.group_id()
    }

    pub(super) fn status(&self) -> mosaik_groups::GroupStatus {
        self.map.status()
    }

    /// Returns how many changes this member has applied, and where its voters last changed.
    pub(super) fn position(&self) -> (u64, u64) {
        ((*self.map.version()).into(), self.status().membership_index)
    }

    pub(super) const fn when(&self) -> &mosaik_collections::When {
        self.map.when()
    }

    pub(super) fn keys(&self) -> Option<Keys> {
        match self.map.get(&Key::Keys)? {
            Record::Keys(keys) => Some(keys),
            _ => None,
        }
    }

    /// Returns whether the keys were still `old`, and so were replaced.
    pub(super) async fn replace_keys(
        &self,
        old: Option<Keys>,
        new: Keys,
    ) -> Result<bool, Unavailable> {
        self.exchange(Key::Keys, old.map(Record::Keys), Some(Record::Keys(new)))
            .await
    }

    pub(super) fn groups(&self) -> Vec<GroupId> {
        let groups = self.map.keys().filter_map(|key| match key {
            Key::Group(group) => Some(group),
            Key::Keys => None,
        });
        let mut groups: Vec<_> = groups.collect();
        groups.sort_unstable();
        groups
    }

    /// Allows each group to continue once from the members' disks.
    pub(super) async fn allow_resume(&self, groups: &[GroupId]) -> Result<(), Unavailable> {
        let records = groups
            .iter()
            .map(|group| (Key::Group(*group), Record::Interrupted));
        self.map
            .extend(records)
            .await
            .map(drop)
            .map_err(|_| Unavailable)
    }

    /// Withdraws the allowance to continue from a group that has a leader, so that the host cannot
    /// use it later.
    pub(super) async fn note_running(&self, group: GroupId) -> Result<(), Unavailable> {
        self.claim(group, Some(Record::Interrupted), 0)
            .await
            .map(drop)
    }

    async fn claim(
        &self,
        group: GroupId,
        expected: Option<Record>,
        token: u64,
    ) -> Result<bool, Unavailable> {
        let (key, taken) = (Key::Group(group), Some(Record::Running(token)));
        // A stale local read only delays the answer, because a refused member asks again.
        match self.map.get(&key) {
            found if found == expected => self.exchange(key, expected, taken).await,
            found => Ok(found == taken),
        }
    }

    async fn exchange(
        &self,
        key: Key,
        old: Option<Record>,
        new: Option<Record>,
    ) -> Result<bool, Unavailable> {
        let exchanged = self.map.compare_exchange(key, old, new).await;
        exchanged
            .map(|version| version.applied())
            .map_err(|_| Unavailable)
    }

    /// Forgets a group. The record is read now, so that a retry cannot remove a later one.
    fn release(self: Arc<Self>, group: GroupId) {
        let record = self.map.get(&Key::Group(group));
        self.tasks.clone().spawn(async move {
            while self
                .exchange(Key::Group(group), record.clone(), None)
                .await
                .is_err()
            {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        });
    }
}

/// Answers the groups' requests from the register, which is itself one of these groups.
pub(super) struct RegisterWarden {
    pub(super) register: OnceLock<Weak<Register>>,
    pub(super) cipher: Arc<StoreCipher>,
}

impl RegisterWarden {
    /// Returns the register that decides about `group`. Returns `None` for the register's own
    /// group, which only the owner starts.
    fn register_for(&self, group: &GroupId) -> Option<Arc<Register>> {
        self.register
            .get()?
            .upgrade()
            .filter(|register| register.id() != group)
    }
}

impl Warden for RegisterWarden {
    fn permit(&self, group: GroupId, permit: Permit, token: u64) -> BoxFuture<'static, bool> {
        let Some(register) = self.register_for(&group) else {
            return ready(false).boxed();
        };
        let expected = match permit {
            Permit::Bootstrap => None,
            Permit::Resume => Some(Record::Interrupted),
        };
        async move {
            register
                .claim(group, expected, token)
                .await
                .unwrap_or(false)
        }
        .boxed()
    }

    fn release(&self, group: GroupId) {
        if let Some(register) = self.register_for(&group) {
            register.release(group);
        }
    }

    fn is_unlocked(&self) -> bool {
        self.cipher.secrets() > 0
    }
}

mosaik_peers::util::pinned::shapes!("zone registers": Key, Record, Keys);
