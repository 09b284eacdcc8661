//! A group's logged membership and its quorums.
//!
//! Quorum is computed here and nowhere else, from a [`Membership`] that came out of the log.
//! Connections, discovery and clocks are not inputs to anything in this file.

use {
    crate::consensus::{
        config::limits,
        ids::{Member, PeerKey},
        wire::{Reader, WireError, check_limit, put_member, put_members},
    },
    bytes::BytesMut,
};

/// The role that a member asks for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Preference {
    /// Votes and campaigns normally.
    #[default]
    Normal,
    /// Votes, but waits `factor` times as long before campaigning.
    Reluctant {
        /// Multiplies the election timeout; at least 1.
        factor: u32,
    },
    /// Replicates and reads, but never votes, leads or bootstraps a group.
    Observer,
}

/// A member's role according to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Standing {
    /// Counts towards quorums.
    Voter,
    /// Does not vote yet: it is catching up, or the group has enough voters.
    Learner,
    /// Never votes.
    Observer,
}

/// The members of a group at one position in its log.
///
/// The lists are sorted and disjoint, and no peer is in them twice.
///
/// While one voter replaces another, majorities of the old and new voters need not overlap. Until
/// the replacement is settled, a quorum therefore needs both majorities (joint consensus; Ongaro's
/// dissertation, §4.3).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    voters: Vec<Member>,
    learners: Vec<Member>,
    observers: Vec<Member>,
    replacement: Option<Replacement>,
}

/// The replacement of one voter by another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replacement {
    /// The outgoing voter, which counts towards the old majority until the replacement is settled.
    pub old: Member,
    /// The incoming voter.
    pub new: Member,
}

impl Membership {
    /// Creates a membership from lists in any order. Fails if a peer appears twice or there are
    /// more than [`limits::MEMBERS`] members.
    pub fn new(
        mut voters: Vec<Member>,
        mut learners: Vec<Member>,
        mut observers: Vec<Member>,
    ) -> Result<Self, WireError> {
        voters.sort_unstable();
        learners.sort_unstable();
        observers.sort_unstable();
        let this = Self {
            voters,
            learners,
            observers,
            replacement: None,
        };
        let mut peers: Vec<_> = this.members().map(|(member, _)| member.peer).collect();
        check_limit("members", peers.len() as u64, limits::MEMBERS)?;
        peers.sort_unstable();
        if peers.windows(2).any(|pair| pair[0] == pair[1]) {
            return Err(WireError::Invalid("a peer is a member twice"));
        }
        Ok(this)
    }

    /// Returns the voters, sorted.
    pub fn voters(&self) -> &[Member] {
        &self.voters
    }

    /// Returns the learners, sorted.
    pub fn learners(&self) -> &[Member] {
        &self.learners
    }

    /// Returns the observers, sorted.
    pub fn observers(&self) -> &[Member] {
        &self.observers
    }

    /// Iterates over all members and their standing: voters, then learners, then observers.
    pub fn members(&self) -> impl Iterator<Item = (&Member, Standing)> {
        let voters = self.voters.iter().map(|member| (member, Standing::Voter));
        let learners = self
            .learners
            .iter()
            .map(|member| (member, Standing::Learner));
        let observers = self
            .observers
            .iter()
            .map(|member| (member, Standing::Observer));
        voters.chain(learners).chain(observers)
    }

    /// Returns the member that runs on the node `peer`, whatever its incarnation.
    pub(crate) fn member_on(&self, peer: PeerKey) -> Option<Member> {
        let mut members = self.members().map(|(member, _)| *member);
        members.find(|member| member.peer == peer)
    }

    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.voters.len() + self.learners.len() + self.observers.len()
    }

    /// Returns whether there is no member at all.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the standing of `member`, or `None` if this incarnation is not a member.
    pub fn standing(&self, member: &Member) -> Option<Standing> {
        if self.is_voter(member) {
            Some(Standing::Voter)
        } else if self.learners.binary_search(member).is_ok() {
            Some(Standing::Learner)
        } else if self.observers.binary_search(member).is_ok() {
            Some(Standing::Observer)
        } else {
            None
        }
    }

    /// Returns whether `member` is a voter, including the outgoing voter of a replacement.
    pub fn is_voter(&self, member: &Member) -> bool {
        self.voters.binary_search(member).is_ok()
            || self.replacement.is_some_and(|one| one.old == *member)
    }

    /// Returns the replacement of one voter by another, if one is in progress.
    pub const fn replacement(&self) -> Option<Replacement> {
        self.replacement
    }

    /// Iterates over the voters, including a voter that is currently being replaced.
    pub fn counted(&self) -> impl Iterator<Item = &Member> {
        let old = self.replacement.as_ref().map(|one| &one.old);
        self.voters.iter().chain(old)
    }

    /// Returns the joint membership in which the learner `new` replaces the voter `old`.
    #[must_use]
    pub fn replace(&self, old: Member, new: Member) -> Self {
        let mut next = self.with(old, None).with(new, Some(Standing::Voter));
        next.replacement = Some(Replacement { old, new });
        next
    }

    /// Returns this membership with its voter replacement completed, so that only the new voters
    /// count. Use it only after the replacement has committed: a majority of the old voters then
    /// has that log entry, and will not elect a candidate that lacks it.
    #[must_use]
    pub fn settled(&self) -> Self {
        Self {
            replacement: None,
            ..self.clone()
        }
    }

    /// Returns the old voters, if a replacement is in progress.
    fn before(&self) -> Option<impl Iterator<Item = &Member>> {
        let one = self.replacement.as_ref()?;
        let others = self.voters.iter().filter(|voter| **voter != one.new);
        Some(others.chain([&one.old]))
    }

    /// Returns the size of a majority of the voters.
    pub fn quorum(&self) -> usize {
        self.voters.len() / 2 + 1
    }

    /// Returns whether the voters that satisfy `holds` form a quorum. Never true without voters.
    pub fn is_quorum(&self, mut holds: impl FnMut(&Member) -> bool) -> bool {
        let quorum = self.quorum();
        self.voters.iter().filter(|voter| holds(voter)).count() >= quorum
            && self
                .before()
                .is_none_or(|before| before.filter(|voter| holds(voter)).count() >= quorum)
    }

    /// Returns the highest value that a majority of voters has reached.
    pub fn quorum_value<T: Copy + Ord + Default>(&self, mut value: impl FnMut(&Member) -> T) -> T {
        let mut reached = |voters: &mut dyn Iterator<Item = &Member>| {
            let mut values: Vec<T> = voters.map(&mut value).collect();
            values.sort_unstable_by(|a, b| b.cmp(a));
            values.get(self.quorum() - 1).copied().unwrap_or_default()
        };
        let now = reached(&mut self.voters.iter());
        match self.before() {
            Some(mut before) => now.min(reached(&mut before)),
            None => now,
        }
    }

    /// Returns a copy in which `member` has `standing`, or is removed for `None`. Any other
    /// incarnation of the same peer is removed.
    #[must_use]
    pub fn with(&self, member: Member, standing: Option<Standing>) -> Self {
        let without = |list: &[Member]| -> Vec<Member> {
            list.iter()
                .copied()
                .filter(|other| other.peer != member.peer)
                .collect()
        };
        let mut next = Self {
            voters: without(&self.voters),
            learners: without(&self.learners),
            observers: without(&self.observers),
            replacement: None,
        };
        let list = match standing {
            Some(Standing::Voter) => &mut next.voters,
            Some(Standing::Learner) => &mut next.learners,
            Some(Standing::Observer) => &mut next.observers,
            None => return next,
        };
        let at = list.binary_search(&member).unwrap_or_else(|at| at);
        list.insert(at, member);
        next
    }

    /// Returns whether `next` is a valid single step: it adds or removes at most one voter
    /// (Ongaro's dissertation, §4.1), or starts a replacement under joint consensus.
    pub fn leads_to(&self, next: &Self) -> bool {
        match next.replacement {
            Some(Replacement { old, new }) => {
                self.replacement.is_none()
                    && self.voters.contains(&old)
                    && !self.voters.contains(&new)
                    && self.with(old, None).with(new, Some(Standing::Voter)).voters == next.voters
            }
            None => self.voters_changed(next) <= 1,
        }
    }

    /// Returns how many voters are in one of the two memberships but not in the other.
    pub fn voters_changed(&self, other: &Self) -> usize {
        let missing = |a: &Self, b: &Self| {
            let lacks = |voter: &&Member| !b.voters.contains(voter);
            a.voters.iter().filter(lacks).count()
        };
        missing(self, other) + missing(other, self)
    }

    pub(crate) fn encode(&self, buf: &mut BytesMut) {
        for list in [&self.voters, &self.learners, &self.observers] {
            put_members(buf, list);
        }
    }

    /// Encodes the membership, followed by the outgoing and incoming voters.
    pub(crate) fn encode_replacement(&self, buf: &mut BytesMut) {
        self.encode(buf);
        if let Some(Replacement { old, new }) = &self.replacement {
            put_member(buf, old);
            put_member(buf, new);
        }
    }

    pub(crate) fn decode_replacement(reader: &mut Reader) -> Result<Self, WireError> {
        let mut membership = Self::decode(reader)?;
        let (old, new) = (reader.member()?, reader.member()?);
        let stays = membership.member_on(old.peer).is_some();
        if stays || !membership.is_voter(&new) {
            return Err(WireError::Invalid(
                "replacement does not match the membership",
            ));
        }
        membership.replacement = Some(Replacement { old, new });
        Ok(membership)
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, WireError> {
        Self::new(
            reader.members("voters", limits::MEMBERS)?,
            reader.members("learners", limits::MEMBERS)?,
            reader.members("observers", limits::MEMBERS)?,
        )
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::consensus::ids::PeerKey};

    fn member(n: u8) -> Member {
        Member::new(PeerKey([n; 32]), 1)
    }

    #[test]
    fn only_voters_are_counted() {
        let voters = vec![member(1), member(2), member(3)];
        let membership = Membership::new(voters, vec![member(4)], vec![member(5)]).unwrap();
        assert_eq!(membership.quorum(), 2);
        assert!(!membership.is_quorum(|m| [member(1), member(4), member(5)].contains(m)));
        assert!(membership.is_quorum(|m| [member(1), member(3)].contains(m)));
        assert_eq!(membership.quorum_value(|m| m.peer.0[0]), 2);
        assert!(!Membership::default().is_quorum(|_| true));
    }

    #[test]
    fn replacement_needs_old_and_new_majorities() {
        let members = [1, 2, 3].map(member).to_vec();
        let before = Membership::new(members, vec![member(4)], vec![]).unwrap();
        let joint = before.replace(member(1), member(4));
        assert_eq!(joint.voters(), [2, 3, 4].map(member));
        let quorum = |membership: &Membership, ids: &[u8]| {
            membership.is_quorum(|voter| ids.contains(&voter.peer.0[0]))
        };
        assert!(quorum(&joint, &[2, 3]) && quorum(&joint, &[1, 2, 4]));
        assert!(!quorum(&joint, &[3, 4]), "not a majority of 1, 2 and 3");
        assert!(!quorum(&joint, &[1, 2]), "not a majority of 2, 3 and 4");
        assert!(quorum(&joint.settled(), &[3, 4]));
        assert_eq!(joint.quorum_value(|voter| 10 - voter.peer.0[0]), 7);
        assert!(before.leads_to(&joint) && joint.leads_to(&joint.settled()));
        assert!(!before.leads_to(&joint.settled()));
    }

    #[test]
    fn new_incarnation_replaces_the_old_member() {
        let membership = Membership::new(vec![member(1), member(2)], vec![], vec![]).unwrap();
        let reborn = Member::new(member(2).peer, 9);
        assert_eq!(membership.standing(&reborn), None);
        let next = membership.with(reborn, Some(Standing::Learner));
        assert_eq!(next.voters(), [member(1)]);
        assert_eq!(next.learners(), [reborn]);
        assert_eq!(membership.voters_changed(&next), 1);
        assert!(Membership::new(vec![member(2)], vec![reborn], vec![]).is_err());
    }
}
