//! [`Grants`]: applies a node's credentials to one group under keepers (ADR 50).
//!
//! Clients bond only with servers. To a server, they are read-only members whose commands are
//! checked one by one.

use {
    super::{
        GroupConfig,
        keeping::{HostingMode, NodeRole},
        peer_policy::{Side, Verdict},
    },
    mosaik_peers::{
        credentials::{Access, Refused},
        peer::PeerEntry,
    },
    mosaik_state::cluster::grants::{Need, Target},
    parking_lot::Mutex,
    std::sync::{Arc, OnceLock},
    tokio::sync::watch,
};

pub struct Grants {
    pub access: Arc<Access>,
    target: Target,
    /// Replaces a nameless `target` once the registry has the name.
    named: OnceLock<Target>,
    /// On a client, how many bytes one write may add, as a server last stated.
    room: Mutex<Option<u64>>,
    is_client: bool,
    /// On a client, the commands that the servers would discard without an answer.
    refusals: Mutex<Vec<(Need, String)>>,
    /// Whether a server has sent `refusals`. Notifies when they change.
    pub are_known: watch::Sender<bool>,
}

impl Grants {
    pub(super) fn new(role: &NodeRole, config: &GroupConfig) -> Option<Self> {
        let access = role.access.clone()?;
        let target = match &config.hosting_mode {
            HostingMode::Described(description) => {
                Target::described(config.group_id(), description)
            }
            HostingMode::Embedded | HostingMode::Machine(_) => Target::nameless(config.group_id()),
            HostingMode::Registry(_) | HostingMode::Exempt => return None,
        };
        Some(Self {
            access,
            target,
            named: OnceLock::new(),
            room: Mutex::default(),
            is_client: role.is_client,
            refusals: Mutex::default(),
            are_known: watch::Sender::new(false),
        })
    }

    pub fn target(&self) -> &Target {
        self.named.get().unwrap_or(&self.target)
    }

    /// Adopts the registry's name for a collection that was opened by its id.
    pub fn learn_name(&self, recorded: impl FnOnce() -> Target) {
        let recorded = self.target().is_nameless().then(recorded);
        if let Some(target) = recorded.filter(|target| !target.is_nameless()) {
            self.named.get_or_init(|| target);
        }
    }

    pub fn set_room(&self, room: Option<u64>) {
        *self.room.lock() = room;
    }

    /// Returns whether the prefix's limit lets one write add this many bytes.
    pub fn has_room(&self, bytes: usize) -> bool {
        let room = if self.is_client {
            *self.room.lock()
        } else {
            self.access.room(self.target())
        };
        room.is_none_or(|room| bytes as u64 <= room)
    }

    /// Returns whether to believe a peer that advertises the group, or has its key.
    pub(super) fn heeds(&self, peer: &PeerEntry) -> bool {
        self.access.trusts(peer)
            || !self.is_client && self.access.preview(peer, Need::Read, self.target()).is_ok()
    }

    pub(super) fn bond_verdict(&self, peer: &PeerEntry, side: Option<Side>) -> Verdict {
        if self.is_client || self.access.is_server(peer) {
            return if self.access.trusts(peer) {
                Verdict::Bond
            } else {
                Verdict::Never
            };
        }
        let checked = self.access.check(peer, Need::Read, self.target());
        match checked.and_then(|()| {
            self.access
                .check_replica(peer, side.is_some_and(|side| !side.is_keeper))
        }) {
            Ok(()) => Verdict::Bond,
            Err(Refused::Unconfirmed | Refused::Restored(_)) => Verdict::Later,
            Err(Refused::Denied { .. }) => Verdict::Never,
        }
    }

    /// Returns whether the peer's grants cover all of these `needs`.
    pub(super) fn takes(&self, peer: &PeerEntry, needs: impl Iterator<Item = Need>) -> bool {
        let mut last = None;
        needs
            .filter(|need| last.replace(*need) != Some(*need))
            .all(|need| self.access.check(peer, need, self.target()).is_ok())
    }

    pub fn set_refusals(&self, refusals: Vec<(Need, String)>) {
        let is_changed = *self.refusals.lock() != refusals;
        *self.refusals.lock() = refusals;
        self.are_known
            .send_if_modified(|are_known| !core::mem::replace(are_known, true) || is_changed);
    }

    pub fn refusal(&self, need: Need) -> Option<String> {
        self.refusals
            .lock()
            .iter()
            .find(|(refused, _)| *refused == need)
            .map(|(_, why)| why.clone())
    }
}
