//! Gives a keeper its vote in a group that was founded in its absence (ADR 77).
//!
//! A genesis names an absent keeper under a *seat*: an incarnation that no member has yet. The
//! registry awards the seat to the first incarnation of that keeper that claims it, which then becomes
//! the seat's. No incarnation returns once it has ended, so a seat is taken at most once, and its
//! holder is an ordinary voter that has missed all messages so far.
//!
//! Seats are above all ordinary incarnations. A leader therefore does not mistake a claimant for the
//! seat's successor, which would cost the group a voter.

use crate::consensus::{
    Founding, Keeping,
    core::{Core, Role},
    entry::EntryBody,
    ids::{Member, PeerKey},
    input::{Output, Outputs},
    mutants::mutant,
};

/// Ordinary incarnations are milliseconds since 1970.
const FIRST_SEAT: u64 = 1 << 48;

/// What the registry says about this node's seat in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seating {
    /// The time of the registry's epoch, in milliseconds since 1970. The seats of earlier epochs are
    /// void, because a restored or recovered registry may have lost their claims.
    pub epoch_time: u64,
    /// The incarnation to which the seat has been awarded.
    pub claimant: Option<u64>,
}

impl Keeping {
    pub(super) fn seat_of(&self, keeper: PeerKey) -> Option<Member> {
        let seating = self.seating.filter(|_| !mutant!("kept-omits-absent"))?;
        Some(Member::new(keeper, FIRST_SEAT + seating.epoch_time))
    }

    fn claimant(&self) -> Option<u64> {
        self.seating?.claimant
    }
}

impl Core {
    /// Returns what the registry says, if this member is of the kind that can get a seat.
    fn keeping_for_seat(&self) -> Option<&Keeping> {
        let may_vote = self.me().incarnation < FIRST_SEAT && !self.is_observer();
        let keeping = self.keeping.as_deref()?;
        (may_vote && self.needs_record() && !keeping.is_client).then_some(keeping)
    }

    /// Returns the seat that this member can still take.
    fn open_seat(&self) -> Option<Member> {
        let (keeping, me) = (self.keeping_for_seat()?, self.me());
        let seat = keeping.seat_of(me.peer)?;
        let is_awarded_elsewhere = keeping
            .claimant()
            .is_some_and(|other| other != me.incarnation)
            && !mutant!("kept-seats-twice");
        let is_gone = !self.log.last_index().is_zero() && !self.log.membership().is_voter(&seat);
        let Founding::Recorded(body) = &keeping.founding else {
            return None;
        };
        if is_awarded_elsewhere || is_gone {
            return None;
        }
        let Ok(EntryBody::Genesis(genesis)) = EntryBody::decode(body.clone()) else {
            return None;
        };
        let is_in_lineage = self.lineage().is_none() || self.lineage() == genesis.lineage();
        (is_in_lineage && genesis.membership.is_voter(&seat)).then_some(seat)
    }

    /// Returns whether `incarnation`, under which a peer knows this node, may yet become this member's.
    pub(crate) fn may_get_seat(&self, incarnation: u64) -> bool {
        let lacks_record =
            |keeping: &Keeping| matches!(keeping.founding, Founding::Forbidden | Founding::Open);
        incarnation >= FIRST_SEAT
            && (self.keeping_for_seat().is_some_and(lacks_record) || self.open_seat().is_some())
    }

    /// Claims this node's seat, and takes the seat once the registry has awarded it.
    pub(crate) fn take_seat(&mut self, out: &mut Outputs) {
        // An incarnation that is not stored could end with its process, and take the award along.
        if !matches!(self.role, Role::Fresh(_) | Role::Follower)
            || self.storing.is_busy()
            || self.is_in_doubt()
        {
            return;
        }
        let Some(seat) = self.open_seat() else {
            return;
        };
        if self
            .keeping_for_seat()
            .and_then(Keeping::claimant)
            .is_some()
        {
            self.continue_as(seat.incarnation, out);
        } else if self.now >= self.lineages.propose_at {
            self.lineages.propose_at = self.now + self.config.heartbeat_interval * 2;
            out.push(Output::ClaimSeat(self.me().incarnation));
        }
    }
}
