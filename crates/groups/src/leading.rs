//! [`Leading`]: the reasons other than load spreading why a group's leader moves or stays.
//! Spreading must not work against them (ADR 61).

use {super::Shared, core::time::Duration, tokio::time::Instant};

/// How long a request to lead prevents spreading. Longer than a backup keeps asking to lead.
const REQUEST_LIFETIME: Duration = Duration::from_secs(5);
/// An upper bound on the duration of a handover's election.
const ELECTION_TIME: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Default)]
pub struct Leading {
    /// Whether this node's program has called `transfer_leadership`.
    pub is_pinned: bool,
    pub is_reluctant: bool,
    /// Until when this member counts as unfit to lead (ADR 46).
    pub unfit_until: Option<Instant>,
    /// When another member last asked to lead.
    requested_at: Option<Instant>,
    is_handing_over: bool,
    /// When the election of a handover last began while this member was online.
    election_at: Option<Instant>,
}

impl Leading {
    pub(super) fn note_unfit(&mut self, lasting: Duration) {
        self.unfit_until = self.unfit_until.max(Some(Instant::now() + lasting));
    }

    /// Returns whether a member that asks to lead may do so now. Two handovers at once could split
    /// the vote.
    pub(super) fn take_request(&mut self) -> bool {
        self.requested_at = Some(Instant::now());
        !self.is_handing_over
    }

    /// Returns whether spreading may move the leader. If so, requests fail until
    /// [`Self::end_handover`].
    pub fn begin_handover(&mut self) -> bool {
        let is_requested = self
            .requested_at
            .is_some_and(|at| at.elapsed() < REQUEST_LIFETIME);
        self.is_handing_over = !is_requested && !self.is_pinned;
        self.is_handing_over
    }

    pub const fn end_handover(&mut self) {
        self.is_handing_over = false;
    }
}

impl Shared {
    pub(super) fn note_handover(&self) {
        if self.is_online() {
            self.with_leading(|leading| leading.election_at = Some(Instant::now()));
        }
    }

    /// Returns whether a handover explains why this member is offline. A handover must not make all
    /// servers unready at once.
    pub fn is_changing_leader(&self) -> bool {
        let began = self.with_leading(|leading| leading.election_at);
        began.is_some_and(|at| at.elapsed() < ELECTION_TIME)
    }

    /// Runs `work` on the group's [`Leading`]. A group without keepers is never spread, so it gets
    /// a temporary default.
    pub fn with_leading<T>(&self, work: impl FnOnce(&mut Leading) -> T) -> T {
        match &self.kept {
            Some(kept) => work(&mut kept.leading.lock()),
            None => work(&mut Leading::default()),
        }
    }
}

#[test]
fn a_backup_waits_for_a_running_handover_and_prevents_the_next() {
    let mut leading = Leading::default();
    assert!(leading.begin_handover() && !leading.take_request());
    leading.end_handover();
    assert!(!leading.begin_handover() && leading.take_request());
}
