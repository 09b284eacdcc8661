//! A simulated machine, with its disk and its process.

use {
    super::{
        PROGRAM, REGISTRY, Run, TOPIC, placement::Members, planning::Planning, registry::Replica,
        survey::Surveyed,
    },
    crate::{node::Node, queue::Nanos},
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Lineage, Member},
    std::collections::{BTreeMap, BTreeSet},
};

/// The bytes of an ordinary disk.
pub(super) const DISK: u64 = 1 << 26;

/// How a server was started. Only a `Sound` one may replace another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Kind {
    #[default]
    Sound,
    /// Has the role `keeper:N`.
    Keeper,
    /// States another number of copies.
    Miscounting,
    /// Does not meet the rule for keepers.
    Stray,
    WithoutProgram,
    WithoutObjects,
}

impl Kind {
    pub(super) fn opens(self, group: usize) -> bool {
        !matches!(
            (self, group),
            (Self::WithoutProgram, PROGRAM) | (Self::WithoutObjects, TOPIC)
        )
    }
}

#[derive(Default)]
pub(super) struct Server {
    pub(super) kind: Kind,
    pub(super) disk_bytes: u64,
    pub(super) item_bytes: u64,
    /// The objects' groups of which the disk has a copy, and the bytes that it has of each object.
    pub(super) copies: BTreeSet<usize>,
    pub(super) stored: BTreeMap<usize, u64>,
    pub(super) location: String,
    pub(super) tag: Option<&'static str>,
    /// How long the server takes to copy all items, or an object.
    pub(super) copy_time: Nanos,
    pub(super) is_pinned: bool,
    pub(super) is_blank: bool,
    pub(super) is_destroyed: bool,
    pub(super) hung_at: Option<Nanos>,
    pub(super) process: Option<Process>,
}

impl Server {
    pub(super) fn used_bytes(&self) -> u64 {
        self.item_bytes + self.stored.values().sum::<u64>()
    }

    pub(super) fn free_bytes(&self) -> u64 {
        self.disk_bytes.saturating_sub(self.used_bytes())
    }

    pub(super) fn is_full(&self) -> bool {
        self.free_bytes() == 0
    }
}

#[derive(Default)]
pub(super) struct Process {
    pub(super) started_at: Nanos,
    pub(super) started_blank: bool,
    pub(super) is_ready: bool,
    /// When SIGTERM arrived, and when the process ends after its handover.
    pub(super) signalled_at: Option<Nanos>,
    pub(super) ends_at: Option<Nanos>,
    pub(super) replica: Replica,
    pub(super) surveyed: [Surveyed; 3],
    pub(super) members: Members,
    pub(super) planning: Planning,
}

pub(super) fn digest(id: usize) -> Digest {
    Digest::from_bytes(Node::key(id).0)
}

/// Returns the servers on which `members` run.
pub(super) fn servers_of(members: &[Member]) -> Vec<Digest> {
    let server = |member: &Member| Digest::from_bytes(member.peer.0);
    members.iter().map(server).collect()
}

/// Returns the number by which servers name a lineage.
pub(super) fn lineage_id(lineage: Lineage) -> u64 {
    u64::from_le_bytes(*lineage.0.first_chunk().expect("a lineage has 32 bytes"))
}

pub(super) fn index(server: &Digest) -> usize {
    usize::from(server.as_bytes()[0] - b'a')
}

pub(super) fn group_id(group: usize) -> Digest {
    Digest::from_bytes([group as u8; 32])
}

impl Run {
    pub(super) fn runs(&self, id: usize) -> bool {
        self.servers[id].process.is_some()
    }

    pub(super) fn running(&self) -> impl Iterator<Item = usize> {
        (0..self.servers.len()).filter(|id| self.runs(*id))
    }

    pub(super) fn process(&self, id: usize) -> &Process {
        self.servers[id].process.as_ref().expect("the server runs")
    }

    pub(super) fn process_mut(&mut self, id: usize) -> &mut Process {
        self.servers[id].process.as_mut().expect("the server runs")
    }

    /// Returns whether a request would be answered now.
    pub(super) fn reaches(&self, id: usize, other: usize) -> bool {
        self.runs(id) && self.runs(other) && self.groups[REGISTRY].network.connected(id, other)
    }

    /// Returns whether `id` believes that it is connected to `other`.
    pub(super) fn is_linked(&self, id: usize, other: usize) -> bool {
        id == other || self.groups[REGISTRY].links.is_up(id, other)
    }

    pub(super) fn has_items(&self, id: usize) -> bool {
        self.servers[id].item_bytes >= self.item_bytes
    }

    pub(super) fn copy_items(&mut self, id: usize, time: Nanos) {
        let supplies = |other: usize| {
            self.has_items(other)
                && self.reaches(id, other)
                && self.servers[other].hung_at.is_none()
        };
        if !self.has_items(id)
            && self.servers[id].hung_at.is_none()
            && !self.groups[TOPIC].nodes[id].applied.is_zero()
            && self.running().any(supplies)
        {
            let server = &mut self.servers[id];
            let copied = server.item_bytes + self.item_bytes * time / server.copy_time;
            server.item_bytes = copied.min(self.item_bytes).min(server.disk_bytes);
        }
    }
}
