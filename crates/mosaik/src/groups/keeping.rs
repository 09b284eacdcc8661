//! The interface between a group and the task that plays its node's role (`network/keepers`).

use {
    super::driver::{peer_key, setup::Shared},
    crate::util::PeerId,
    bytes::Bytes,
    mosaik_protocol::consensus::Keeping,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc},
    tokio::{sync::Notify, time::Instant},
};

/// How a group is kept if its node has a role. Not part of the group's id.
#[derive(Clone, Default)]
pub(crate) enum Custody {
    /// By keepers whose programs join the group.
    #[default]
    Embedded,
    /// Also by servers, which open the collection from this description. It contains the key.
    Described(Bytes),
    /// The group is the registry of this many keepers.
    Registry(u32),
    /// By the group's own writers, as without a role.
    Exempt,
}

/// A node's role, as far as its groups need to know it.
pub(super) struct NodeRole {
    pub(super) is_client: bool,
    pub(super) proposed: Arc<Notify>,
}

/// The state of a group under keepers.
pub(crate) struct Kept {
    pub(crate) is_client: bool,
    /// What the core is to know.
    pub(crate) keeping: Mutex<Keeping>,
    /// The latest genesis that the core wants recorded.
    pub(crate) genesis: Mutex<Option<Bytes>>,
    /// When a client next asks the keepers about the group.
    pub(crate) ask_at: Mutex<Instant>,
    /// Since when each kind of problem has lasted, so that passing ones are not reported.
    pub(crate) troubled: Mutex<HashMap<&'static str, Instant>>,
    proposed: Arc<Notify>,
}

impl Kept {
    pub(super) fn new(role: &NodeRole, custody: &Custody) -> Option<Self> {
        let mut keeping = Keeping::default();
        keeping.is_client = role.is_client;
        match custody {
            Custody::Exempt => return None,
            Custody::Registry(of) => keeping.registry_of = Some(*of),
            Custody::Embedded | Custody::Described(_) => {}
        }
        Some(Self {
            is_client: role.is_client,
            keeping: Mutex::new(keeping),
            genesis: Mutex::default(),
            ask_at: Mutex::new(Instant::now()),
            troubled: Mutex::default(),
            proposed: Arc::clone(&role.proposed),
        })
    }

    pub(super) fn propose(&self, genesis: Bytes) {
        *self.genesis.lock() = Some(genesis);
        self.proposed.notify_one();
    }

    pub(super) fn lists(&self, peer: &PeerId) -> bool {
        self.keeping.lock().keepers.contains(&peer_key(peer))
    }
}

impl Shared {
    /// Returns whether this node keeps the group in the role of a keeper.
    pub(crate) fn is_keeper(&self) -> bool {
        self.kept.as_ref().is_some_and(|kept| !kept.is_client)
    }

    /// Returns whether this node, `local`, is a client without a vote from before it took its role.
    pub(super) fn is_mere_client(&self, local: &PeerId) -> bool {
        self.kept.as_ref().is_some_and(|kept| kept.is_client)
            && self
                .status
                .lock()
                .voters()
                .all(|voter| voter.peer != *local)
    }

    /// Returns whether this member knows that the group has had a leader.
    pub(crate) fn has_history(&self) -> bool {
        let status = self.status.lock();
        status.lineage.is_some()
            && (status.is_membership_committed
                || status.log_entries > 1
                || status.last.as_u64() > 0)
    }
}
