//! [`Membership`]: a published description of a group, for diagnosing why it does not form.
//!
//! Members with different configurations derive unrelated group ids. Peers therefore also publish
//! truncated hashes of the id's inputs, which show the part that differs. The hashes reveal no more
//! about the key than the public group id does.

use {
    crate::util::{GroupId, prefix},
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::BTreeSet,
};

pub const MAX_MEMBERSHIPS: usize = 32;

type Part = [u8; 4];

/// A summary of the configuration of a group that a peer has joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Membership {
    group: Part,
    key: Part,
    machine: Part,
    pub min_voters: u32,
    pub max_voters: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    /// Same group key, but different voter limits. Holds the peer's `min_voters` and `max_voters`.
    Voters(u32, u32),
    /// The group key matches, but the state machine or its way of syncing state differs.
    Machine,
    /// The group key matches, but the timing, panic policy or ticket validators differ.
    Settings,
    /// A different group key.
    Key,
}

impl Membership {
    pub fn new(
        group: &GroupId,
        key_fingerprint: &Digest,
        machine: &Digest,
        min_voters: u32,
        max_voters: u32,
    ) -> Self {
        Self {
            group: prefix(group),
            key: prefix(&key_fingerprint.derive("membership")),
            machine: prefix(machine),
            min_voters,
            max_voters,
        }
    }

    /// Returns how the configurations differ, or `None` if the group is the same.
    pub fn difference(&self, theirs: &Self) -> Option<Difference> {
        if self.group == theirs.group {
            return None;
        }
        let voters = |of: &Self| (of.min_voters, of.max_voters);
        Some(if self.key != theirs.key {
            Difference::Key
        } else if voters(self) != voters(theirs) {
            Difference::Voters(theirs.min_voters, theirs.max_voters)
        } else if self.machine != theirs.machine {
            Difference::Machine
        } else {
            Difference::Settings
        })
    }
}

/// The configuration summaries that a peer publishes for the groups that it has joined.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Memberships(BTreeSet<Membership>);

impl Memberships {
    /// Adds `membership` and returns whether it was added. If the set is full, first removes
    /// the summaries of groups that are not in `groups`.
    pub fn add(&mut self, membership: Membership, groups: &BTreeSet<GroupId>) -> bool {
        if self.0.contains(&membership) {
            return false;
        }
        if self.0.len() >= MAX_MEMBERSHIPS {
            let present: BTreeSet<Part> = groups.iter().map(prefix).collect();
            self.0.retain(|known| present.contains(&known.group));
        }
        self.0.len() < MAX_MEMBERSHIPS && self.0.insert(membership)
    }

    /// Returns the descriptions of groups that the peer is still in.
    pub fn of<'a>(
        &'a self,
        groups: &BTreeSet<GroupId>,
    ) -> impl Iterator<Item = &'a Membership> + use<'a> {
        let present: BTreeSet<Part> = groups.iter().map(prefix).collect();
        let published = self.0.iter().take(MAX_MEMBERSHIPS);
        published.filter(move |membership| present.contains(&membership.group))
    }
}

/// The groups in which a peer is only an observer.
///
/// Observers do not connect to each other, because the number of connections would grow
/// quadratically. Publishing this set lets them recognize each other without connecting.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Observed(BTreeSet<Part>);

impl Observed {
    pub(crate) fn contains(&self, group: &GroupId) -> bool {
        self.0.contains(&prefix(group))
    }

    /// Sets whether the peer only observes `group`, and returns whether that changed.
    pub(crate) fn set(&mut self, group: &GroupId, observes: bool) -> bool {
        if observes {
            self.0.insert(prefix(group))
        } else {
            self.0.remove(&prefix(group))
        }
    }
}

crate::util::pinned::shapes!("memberships": Memberships, Observed);
