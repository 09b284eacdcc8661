//! The safety invariants, one per file.
//!
//! An invariant receives each [`Fact`] in order and checks it against the disks of all nodes and
//! the [`Chronicle`].

mod acknowledged;
mod applied_prefix;
mod commit_majority;
mod committed_stays;
mod durable_first;
mod election_quorum;
mod formed_once;
mod gapless_indices;
mod leader_completeness;
mod log_matching;
mod monotone_terms;
mod observers;
mod once;
mod one_change;
mod one_leader;
mod own_place;
mod refused;
mod stale_reads;
mod transfer;

use {
    crate::{chronicle::Chronicle, disk::Image, failure::Failure, node::Node},
    mosaik_protocol::consensus::{
        CommittedEntry, Lineage, LogIndex, Member, Membership, Message, Preference, Term, Write,
    },
};

pub use acknowledged::missing;

/// The state of the node that a fact is about.
#[derive(Clone, Debug)]
pub struct Subject<'n> {
    /// The node's index.
    pub node: usize,
    /// The node's member id.
    pub member: Member,
    /// The node's leadership preference.
    pub preference: Preference,
    /// The node's lineage.
    pub lineage: Lineage,
    /// The node's current term.
    pub term: Term,
    /// Whether the node considers itself leader.
    pub leading: bool,
    /// The node's commit index.
    pub commit: LogIndex,
    /// The current membership, which a leader may not have written to disk yet.
    pub membership: &'n Membership,
    /// The disk content, including unsynced writes.
    pub written: &'n Image,
    /// The disk content, without unsynced writes.
    pub durable: &'n Image,
}

/// Something that a node did.
#[derive(Clone, Copy, Debug)]
pub enum Fact<'f> {
    /// The node is about to write. The disk does not reflect the write yet.
    Writes {
        /// The lineage in which the write is made.
        lineage: Lineage,
        /// The pending write.
        write: &'f Write,
    },
    /// Writes have become durable.
    Synced,
    /// The node sent a message.
    Sends(&'f Message),
    /// The node received a committed entry to apply.
    Applies(&'f CommittedEntry),
    /// The node installed a snapshot that covers the log up to this index.
    Installs(LogIndex),
    /// The node started from the state on its disk.
    Starts,
    /// The node's disk was rolled back in place.
    Reverts,
    /// The node reset its state machine, because it left or joined a lineage.
    Begins,
    /// The node moves to a lineage that continues its previous one, and keeps its applied state.
    Continues {
        /// The previous lineage.
        from: Lineage,
        /// The last index applied in the previous lineage.
        applied: LogIndex,
    },
    /// The node became the leader of its term.
    Leads,
    /// The node answered a strong read.
    Reads {
        /// The lineage and the highest index that any member had applied when the read began.
        floor: (Lineage, LogIndex),
        /// The index at which the read was served.
        index: LogIndex,
    },
    /// The node reported that a command will never be applied.
    Refuses {
        /// The number by which the simulator identifies the command.
        tag: u64,
    },
}

/// The global state that invariants may inspect.
#[derive(Clone, Copy, Debug)]
pub struct Scene<'s> {
    /// The record of all commits, votes and leaders so far.
    pub chronicle: &'s Chronicle,
    /// Every node that has a disk.
    pub nodes: &'s [Node],
}

impl Scene<'_> {
    /// Returns each durable disk image with the member that it names. The running process may
    /// already have a new member id that it has not persisted.
    pub fn images(&self) -> impl Iterator<Item = (Member, &Image)> {
        let images = self.nodes.iter().map(|node| node.disk.durable());
        images
            .map(|image| (image.hard.member, image))
            .filter(|(member, _)| *member != Member::default())
    }

    /// Returns what `member` had stored each time before its disk was damaged.
    pub fn undamaged(&self, member: Member) -> impl Iterator<Item = &Image> {
        let images = self.chronicle.undamaged.iter();
        images.filter(move |image| image.hard.member == member)
    }

    /// Returns the durable disk image of `member`, or its last image if the disk was lost.
    pub fn stored(&self, member: &Member) -> Option<&Image> {
        self.images()
            .find(|(other, _)| other == member)
            .map(|(_, image)| image)
            .or_else(|| self.chronicle.graves.get(member))
    }
}

/// A safety property that must hold throughout a run.
pub trait Invariant {
    /// Returns the invariant's name for failure reports.
    fn name(&self) -> &'static str;

    /// Checks a fact. The error describes the violation.
    fn see(
        &mut self,
        subject: &Subject<'_>,
        fact: &Fact<'_>,
        scene: &Scene<'_>,
    ) -> Result<(), String>;
}

/// The name and the check of an invariant that remembers no earlier facts.
struct Stateless(&'static str, Check);
type Check = fn(&Subject<'_>, &Fact<'_>, &Scene<'_>) -> Result<(), String>;

impl Invariant for Stateless {
    fn name(&self) -> &'static str {
        self.0
    }

    fn see(&mut self, of: &Subject<'_>, fact: &Fact<'_>, scene: &Scene<'_>) -> Result<(), String> {
        self.1(of, fact, scene)
    }
}

/// All invariants of a run.
pub struct Invariants {
    all: Vec<Box<dyn Invariant>>,
}

impl Default for Invariants {
    fn default() -> Self {
        Self {
            all: vec![
                Box::new(one_leader::INVARIANT),
                Box::<log_matching::LogMatching>::default(),
                Box::new(leader_completeness::INVARIANT),
                Box::<applied_prefix::AppliedPrefix>::default(),
                Box::<commit_majority::CommitMajority>::default(),
                Box::new(committed_stays::INVARIANT),
                Box::new(durable_first::INVARIANT),
                Box::new(election_quorum::INVARIANT),
                Box::<formed_once::FormedOnce>::default(),
                Box::new(one_change::INVARIANT),
                Box::new(observers::INVARIANT),
                Box::new(own_place::INVARIANT),
                Box::new(stale_reads::INVARIANT),
                Box::<once::Once>::default(),
                Box::new(gapless_indices::INVARIANT),
                Box::<monotone_terms::MonotoneTerms>::default(),
                Box::<refused::Refused>::default(),
                Box::new(transfer::INVARIANT),
            ],
        }
    }
}

impl Invariants {
    /// Returns an empty set of invariants.
    pub const fn none() -> Self {
        Self { all: Vec::new() }
    }

    /// Checks a fact against every invariant.
    pub fn see(
        &mut self,
        subject: &Subject<'_>,
        fact: &Fact<'_>,
        scene: &Scene<'_>,
    ) -> Result<(), Failure> {
        for invariant in &mut self.all {
            invariant.see(subject, fact, scene).map_err(|facts| {
                let facts = format!("{}: {facts}", node_name(subject.node));
                Failure::new(invariant.name(), facts)
            })?;
        }
        Ok(())
    }
}

/// Returns the node's letter in traces and scenarios: `a`, `b`, ….
pub fn node_name(node: usize) -> char {
    char::from(b'a' + u8::try_from(node).expect("the node index fits in a byte"))
}

/// Returns the letters of `nodes` as one word.
pub(crate) fn node_names(nodes: impl IntoIterator<Item = usize>) -> String {
    nodes.into_iter().map(node_name).collect()
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::disk::Record,
        mosaik_protocol::consensus::{Config, GroupKeyId, HardState},
    };

    /// A process gets a new member id when it leaves its lineage. Until that id is durable, the
    /// disk belongs to the former member.
    #[test]
    fn disk_belongs_to_the_member_id_stored_on_it() {
        let key = Node::key(0);
        let config = Config::new(GroupKeyId([1; 32]), key, 1, 1);
        let mut node = Node::new(0, config, 0);
        let [old, new] = [200, 201].map(|incarnation| Member::new(key, incarnation));
        let hard = HardState {
            member: old,
            ..HardState::default()
        };
        let record = node
            .disk
            .write(Record::Core(Write::HardState(hard.encode())));
        node.disk.sync(record);
        node.member = new;
        let chronicle = Chronicle::default();
        let nodes = [node];
        let scene = Scene {
            chronicle: &chronicle,
            nodes: &nodes,
        };
        assert_eq!(scene.stored(&old), Some(nodes[0].disk.durable()));
        assert_eq!(scene.stored(&new), None);
    }
}
