//! Rules for leading and abandoning a lineage whose log holds only its first entry, the genesis.
//!
//! Accepting a genesis is only a vote for its founder. A member with no other entry has
//! acknowledged nothing that others rely on, so it can start over in a new incarnation.
//!
//! The first leader needs [`Core::founders_needed`] votes, which may exceed a majority of the
//! voters in the genesis. Each node accepts only one genesis, so if `min_voters` is more than half
//! of all nodes, two lineages cannot both have leaders. To preserve this, a member leaves only for
//! a lineage that has a leader, or once too many voters have accepted another genesis for an
//! election to succeed. Voters that lost their state and returned in a new incarnation are not
//! waited for, because their earlier promises cannot be known.

use crate::consensus::{
    core::{Core, Role},
    ids::{Lineage, LogIndex, Member},
    input::Outputs,
    lineage::{formation::Fresh, merge::Foreign},
    mutants::mutant,
};

impl Core {
    /// Checks whether `newer` is a later incarnation of one of the initial voters. If so,
    /// records that the first election will never get that voter's vote.
    pub(crate) fn note_replaced(&mut self, newer: Member, out: &mut Outputs) {
        if !self.has_only_genesis() {
            return;
        }
        let mut voters = self.log.membership().voters().iter();
        let replaced = voters
            .find(|v| v.peer == newer.peer && v.incarnation < newer.incarnation)
            .copied();
        if let Some(member) = replaced {
            let lineage = Lineage::NONE;
            self.lineages
                .foreign
                .insert(member.peer, Foreign { member, lineage });
            self.abandon_if_blocked(out);
        }
    }

    /// Returns how many votes the lineage's first leader needs: `min_voters`, minus the number of
    /// voters that restarted without their state. Returns 0 once the lineage has had a leader.
    pub(crate) fn founders_needed(&self) -> usize {
        if !self.has_only_genesis() || mutant!("founded-by-few") {
            return 0;
        }
        self.min_voters() - self.lost_to(Lineage::is_none).min(self.min_voters())
    }

    fn min_voters(&self) -> usize {
        if self.needs_record() {
            // A recorded genesis has no rival, so a majority is enough.
            return 0;
        }
        let voters = self.log.membership().voters().len();
        voters.min(self.config.min_voters as usize)
    }

    /// Counts the voters that are known to have moved to another lineage for which the
    /// predicate `lineage` returns `true`. A voter that restarted without its state is tested
    /// with [`Lineage::NONE`].
    fn lost_to(&self, lineage: impl Fn(&Lineage) -> bool) -> usize {
        let voters = self.log.membership().voters().iter();
        let lost = voters.filter(|voter| {
            let Some(known) = self.lineages.foreign.get(&voter.peer) else {
                return false;
            };
            // A voter that has restarted has a higher incarnation than the membership lists for it.
            let is_later = known.member.incarnation > voter.incarnation
                && !mutant!("founder-waits-for-the-gone");
            (is_later || known.member == **voter) && lineage(&known.lineage)
        });
        lost.count()
    }

    pub(crate) fn has_only_genesis(&self) -> bool {
        self.log.last_index() == LogIndex(1) && self.commit.is_zero()
    }

    /// Abandons the lineage if it can never elect a leader, because too many voters have
    /// refused or forgotten its first log entry (the genesis).
    pub(crate) fn abandon_if_blocked(&mut self, out: &mut Outputs) {
        let membership = self.log.membership();
        if !self.has_only_genesis()
            || self.now < self.following.heard + self.config.election_timeout
        {
            return;
        }
        let voters = membership.voters().len();
        let (refused, lost) = (self.lost_to(|of| !of.is_none()), self.lost_to(|_| true));
        if lost + membership.quorum() > voters || refused + self.min_voters() > voters {
            self.forget_lineage(out);
        }
    }

    /// Abandons the lineage if this member proposed it, persisted its own vote, and crashed
    /// before persisting the first log entry (the genesis). No peer has that entry either,
    /// because the entry is sent only after it is persisted.
    pub(crate) fn forget_lost_genesis(&mut self, out: &mut Outputs) {
        let hard = self.storing.hard();
        let founded = !hard.lineage.is_none() && hard.vote == Some(hard.member);
        if founded && self.log.last_index().is_zero() {
            self.forget_lineage(out);
        }
    }

    /// Leaves the lineage and becomes a fresh member with a new incarnation.
    pub(crate) fn forget_lineage(&mut self, out: &mut Outputs) {
        self.leave_lineage(out);
        self.role = Role::Fresh(Box::new(Fresh::new(self.now)));
    }
}
