//! [`Holding`]: what a server tells about its copy of a placed group, and when a copy may be erased.

use {
    crate::collections::planted::planted,
    mosaik_primitives::{Digest, prng::Prng},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// One server's copy of a placed group. Other releases decode this by name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Holding {
    pub bytes: u64,
    /// Whether the group is a shared log whose items are in several unrelated topics.
    pub is_divisible: bool,
    /// Whether the server leads the group, and has its latest recovery.
    pub leads: bool,
    /// The [`fingerprint`] of the holders that the member has been given, if exactly those are its
    /// committed voters, and the copy is up to date with all items.
    pub settled_on: Option<u64>,
    /// The start of the group's first lineage, or zero for a blank copy.
    pub root: u64,
    pub term: u64,
}

/// The holdings of each server that has answered, by group.
pub type Inventory = BTreeMap<Digest, BTreeMap<Digest, Holding>>;

/// Identifies a set of servers.
pub fn fingerprint(servers: &[Digest]) -> u64 {
    // A plain sum would be the same for different sets of regular ids.
    let part = |server: &Digest| {
        let start = server.as_bytes().first_chunk().expect("32 bytes");
        Prng::new(u64::from_le_bytes(*start)).next()
    };
    servers.iter().map(part).fold(0, u64::wrapping_add)
}

impl Holding {
    /// Returns whether the group has finished moving to these holders, as far as this copy can tell.
    pub(super) fn confirms(&self, holders: &[Digest]) -> bool {
        self.settled_on == Some(fingerprint(holders)) || planted("trusts-any-holder")
    }

    /// Returns whether a server that is no holder may erase this copy. The registry's word is not
    /// enough, because a recovery can take it back to earlier holders. A copy of another founding, or
    /// with a later term, may have writes that the holders lack.
    ///
    /// Close the member first, and gather `inventory` afterwards. An open member could regain its
    /// vote before it is erased.
    pub fn is_surplus(&self, inventory: &Inventory, group: &Digest, holders: &[Digest]) -> bool {
        let continues =
            |theirs: &Self| self.root == 0 || theirs.root == self.root && theirs.term >= self.term;
        let is_confirmed = holders.iter().all(|holder| {
            let theirs = inventory.get(holder).and_then(|all| all.get(group));
            theirs.is_some_and(|theirs| theirs.confirms(holders) && continues(theirs))
        });
        is_confirmed || planted("erases-unconfirmed")
    }
}
