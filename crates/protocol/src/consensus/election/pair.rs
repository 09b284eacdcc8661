//! In a group of two voters, the latest leader is the tie-breaker: it may continue alone.
//!
//! This is safe because every commit and election needs both voters, so the tie-breaker holds every
//! committed entry. It gives up the role when it votes for its partner or adds a third voter. The
//! role is part of the hard state, and messages wait until the hard state is stored, so no peer
//! sees that vote or membership entry before the role is durably given up.

use crate::consensus::{
    core::{Core, Role},
    ids::Member,
    membership::{Membership, Preference},
    mutants::mutant,
};

impl Core {
    /// Decides whether this leader is the tie-breaker, the one of two voters that may continue
    /// alone. Must be called after a membership change is appended and before it is sent.
    pub(crate) fn update_tie_breaker(&mut self) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        if !leader.is_ready(self.commit) {
            return;
        }
        let is_steady = leader.transfer.is_none() && self.stopping.is_none();
        let Some(partner) = self.partner() else {
            if !mutant!("tie-breaker-of-three") {
                self.set_tie_breaker(None);
            }
            return;
        };
        let caught_up = leader.peers.get(&partner).is_some_and(|progress| {
            progress.matched >= self.commit
                && self.now.since(progress.heard) < self.retry_interval()
        });
        // The partner's `Profile` tells whether the partner has a disk.
        let report = self
            .lineages
            .survey()
            .reports
            .get(&partner.peer)
            .filter(|report| report.member == partner);
        let Some((report, profile)) = report.and_then(|report| Some((report, report.trusted()?)))
        else {
            return;
        };
        if self.config.process.is_none()
            || profile.process.is_some()
            || mutant!("memory-outvotes-disk")
        {
            self.set_tie_breaker(Some(partner));
        } else if is_steady
            && caught_up
            && !matches!(report.hello.preference, Preference::Reluctant { .. })
        {
            // This leader has no disk but the other voter does, so hand over leadership. Otherwise,
            // continuing alone would leave writes only in memory.
            self.on_transfer(Some(partner));
        }
    }

    /// Returns the other voter of a two-voter group. Returns `None` unless both the latest and the
    /// committed membership have at most two voters, including this member.
    fn partner(&self) -> Option<Member> {
        let me = self.me();
        let needs_me =
            |membership: &Membership| membership.counted().count() <= 2 && membership.is_voter(&me);
        let latest = self.log.membership();
        if !needs_me(latest) || !needs_me(self.log.membership_at(self.commit)?) {
            return None;
        }
        latest.voters().iter().copied().find(|voter| *voter != me)
    }

    pub(crate) fn set_tie_breaker(&mut self, partner: Option<Member>) {
        if self.storing.hard().history.outvotes != partner {
            self.storing.change().history.outvotes = partner;
        }
    }
}
