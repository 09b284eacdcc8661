//! Groups under keepers: a registry outside the group names its voters and records its genesis.
//!
//! The list of keepers only guides the leader's membership changes. Quorums still come from the log,
//! so an outdated list can delay a change, but cannot split the group (ADR 32).

use {
    crate::consensus::{
        config::limits,
        core::{Core, Role},
        ids::{Member, PeerKey},
        lineage::seats::Seating,
        membership::{Membership, Preference, Standing},
        mutants::mutant,
    },
    bytes::Bytes,
};

/// What a member knows from the keepers' registry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Keeping {
    /// Whether this node is a client, which gains no vote.
    pub is_client: bool,
    /// The keepers. While they are unknown, the list is empty and no voter is added or dropped.
    pub keepers: Vec<PeerKey>,
    /// For the registry's own group, the declared number of keepers. That many blank keepers found
    /// the group together, without a record.
    pub registry_of: Option<u32>,
    /// Whether the group may be founded.
    pub founding: Founding,
    /// Without this, a genesis leaves absent keepers out.
    pub seating: Option<Seating>,
}

/// The registry's record of how a group began.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Founding {
    /// The record is unknown, or this node must found nothing.
    #[default]
    Forbidden,
    /// There is no record, so a keeper may propose a genesis.
    Open,
    /// The group's only genesis.
    Recorded(Bytes),
    /// The group existed before it came under keepers.
    Adopted,
}

impl Keeping {
    pub(crate) fn lists(&self, member: &Member) -> bool {
        self.keepers.contains(&member.peer)
    }

    pub(super) fn may_promote(&self, learner: &Member, now: &Membership) -> bool {
        // A keeper may lose its disk before the new registry has stored the list.
        let has_vacancy = |of| self.keepers.is_empty() && now.voters().len() < of as usize;
        self.lists(learner)
            || self.registry_of.is_some_and(has_vacancy)
            || mutant!("kept-promotes-anyone")
    }

    /// Returns whether `voter` is known not to be a keeper.
    pub(super) fn may_drop(&self, voter: &Member) -> bool {
        !self.keepers.is_empty() && !self.lists(voter) && !mutant!("kept-promotes-anyone")
    }

    /// Returns whether every keeper votes, so that the other voters are no longer needed.
    pub(super) fn has_taken_over(&self, now: &Membership) -> bool {
        let voting = now.voters().iter().filter(|voter| self.lists(voter));
        voting.count() == self.keepers.len() || mutant!("kept-demotes-early")
    }
}

impl Core {
    pub(crate) fn on_keeping(&mut self, keeping: Keeping) {
        self.config.min_voters = match keeping.keepers.len() {
            0 if mutant!("kept-registry-by-majority") => keeping.registry_of.unwrap_or(1) / 2 + 1,
            0 => keeping.registry_of.unwrap_or(1),
            listed => listed as u32,
        };
        self.config.max_voters = limits::VOTERS;
        // A blank member that has just been given the group needs time to meet the others.
        let me = self.me();
        let was_unlisted = self.keeping.as_ref().is_some_and(|old| old.may_drop(&me));
        if let Role::Fresh(fresh) = &mut self.role
            && was_unlisted
            && keeping.lists(&me)
        {
            fresh.since = self.now;
        }
        self.await_new_keepers(&keeping);
        self.keeping = Some(Box::new(keeping));
        if self.must_observe() {
            self.config.preference = Preference::Observer;
        }
        self.wake();
    }

    /// Makes the learners that `next` adds to the list answer again before they vote. While a learner
    /// was not listed, its server may have erased the copy, and may be linked again with a blank one.
    fn await_new_keepers(&mut self, next: &Keeping) {
        let Some((leader, cx)) = self.leading() else {
            return;
        };
        let is_new = |member: &Member| {
            next.lists(member)
                && !cx.keeping.is_some_and(|before| before.lists(member))
                && !mutant!("kept-promotes-erased")
        };
        for (_, progress) in leader.peers.iter_mut().filter(|(member, _)| is_new(member)) {
            progress.listed_round = leader.round + 1;
            leader.heartbeat_at = leader.heartbeat_at.min(cx.now);
        }
    }

    /// Returns whether this is a client that cannot hold a vote from before it took its role.
    pub fn must_observe(&self) -> bool {
        let standing = self.log.membership().standing(&self.me());
        self.keeping.as_ref().is_some_and(|it| it.is_client)
            && (self.lineage().is_none()
                || standing == Some(Standing::Observer)
                || mutant!("kept-client-drops-its-vote"))
    }

    /// Returns whether a keeper is out of reach. That keeper might have a later log and a majority,
    /// so the group must not continue in a new lineage.
    pub(crate) fn misses_a_keeper(&self) -> bool {
        let is_here = |peer: &PeerKey| {
            *peer == self.config.peer || self.fellows().any(|it| it.member.peer == *peer)
        };
        self.keeping
            .as_ref()
            .is_some_and(|keeping| match &keeping.keepers[..] {
                // Spares could make up the number, so the voters must be among those in reach.
                [] => {
                    keeping
                        .registry_of
                        .is_none_or(|of| self.writers_in_reach() < of as usize)
                        || !self
                            .log
                            .membership()
                            .counted()
                            .all(|voter| is_here(&voter.peer))
                }
                keepers => !keepers.iter().all(is_here),
            })
            && !mutant!("kept-continues-alone")
    }

    /// Passes the leadership to a keeper, which can then take this member's vote away.
    pub(super) fn yield_to_keepers(&mut self) {
        let Some((leader, cx)) = self.leading() else {
            return;
        };
        let is_due = cx.keeping.is_some_and(|keeping| {
            keeping.may_drop(&cx.me()) && keeping.has_taken_over(cx.log.membership())
        });
        if is_due && leader.transfer.is_none() && cx.log.membership_index() <= cx.commit {
            self.on_transfer(None);
        }
    }
}
