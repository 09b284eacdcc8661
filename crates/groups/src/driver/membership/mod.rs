//! [`Membership`]: which peers a member has found, admitted and bonded with.

pub(crate) mod admission;
mod bond;
pub(super) mod catalog;
mod commands;
pub(super) mod founding;
mod handshake;
pub(super) mod holders;
mod messages;
mod name_conflicts;
mod peer_policy;
pub(super) mod peers;
pub(super) mod probe;
mod refusals;
mod urgency;

use {
    super::{
        io::{Io, peer_key},
        member::Member,
    },
    crate::lanes::Hello,
    admission::Admission,
    bond::{Bond, Up},
    catalog::Listed,
    mosaik_peers::util::PeerId,
    mosaik_protocol::consensus::{Core, PeerKey},
    name_conflicts::NameConflict,
    probe::Probing,
    std::collections::{BTreeMap, BTreeSet},
};

pub(super) struct Membership {
    bonds: BTreeMap<PeerKey, Bond>,
    admission: Admission,
    /// Whether another member refuses to admit this node.
    is_refused: bool,
    /// Whether the member has been withdrawn from discovery, because other servers hold its group.
    is_dormant: bool,
    /// This group's key in the node's `Holdings`, while this member holds the group's state.
    holding: Option<usize>,
    /// The other nodes on this machine that hold the group's state, with their process ids.
    local_holders: Vec<(PeerId, u32)>,
    /// Peers waiting for the application to validate them, with any `Hello` they sent meanwhile.
    validating: BTreeMap<PeerKey, Option<Hello>>,
    /// Peers that discovery shows in the group.
    listed: Listed,
    /// The peers in `listed` with which this member tries to stay connected.
    wanted: BTreeSet<PeerKey>,
    /// Whether this member has only ever been an observer.
    observes: bool,
    probing: Probing,
    /// The ids that the collection would have with compatible value types.
    alternatives: Vec<NameConflict>,
    barred: founding::Barred,
    /// Whether a peer with conflicting commands is being reported as a problem.
    has_conflict: bool,
}

impl Membership {
    pub(super) fn new(
        admission: Admission,
        observes: bool,
        alternatives: Vec<NameConflict>,
    ) -> Self {
        Self {
            bonds: BTreeMap::new(),
            admission,
            is_refused: false,
            is_dormant: false,
            holding: None,
            local_holders: Vec::new(),
            validating: BTreeMap::new(),
            listed: Listed::default(),
            wanted: BTreeSet::new(),
            observes,
            probing: Probing::default(),
            alternatives,
            barred: founding::Barred::default(),
            has_conflict: false,
        }
    }

    pub(super) const fn observes(&self) -> bool {
        self.observes
    }

    pub(super) fn up(&self, peer: &PeerKey) -> Option<&Up> {
        self.bonds.get(peer)?.up.as_ref()
    }

    fn up_mut(&mut self, peer: &PeerKey) -> Option<&mut Up> {
        self.bonds.get_mut(peer)?.up.as_mut()
    }

    pub(super) fn needs_tickets(&self) -> bool {
        self.admission.needs_tickets()
    }

    /// Returns whether a handshake is under way. Each one ends or times out.
    pub(super) fn awaits_hello(&self) -> bool {
        self.bonds.values().any(Bond::awaits_hello)
    }

    pub(super) fn is_alone(&self) -> bool {
        self.bonds.values().all(|bond| bond.up.is_none())
    }

    pub(super) fn is_connecting(&self, core: &Core, io: &Io) -> bool {
        self.bonds.iter().any(|(key, bond)| {
            !bond.evidence.is_rejected
                && !core.has_heard(key)
                && io.links.path(&bond.peer).is_some()
        })
    }

    /// Returns the process id of a node on this machine that holds the group's state.
    pub(super) fn process_of(&self, holder: PeerKey) -> Option<u32> {
        let mut holders = self.local_holders.iter();
        Some(holders.find(|(peer, _)| peer_key(peer) == holder)?.1)
    }
}

impl Member {
    pub(super) fn disconnect(&mut self, code: u32, io: &mut Io) {
        let keys: Vec<_> = self.membership.bonds.keys().copied().collect();
        for key in keys {
            self.close_bond(key, code, io);
        }
        self.stop_probing(io);
        self.set_holding(false, io);
    }
}
