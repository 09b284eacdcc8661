//! Replaces a state whose files are beyond repair by another member's.
//!
//! Meanwhile the member serves nothing, but keeps its log and its vote. The entries that are
//! committed wait, and those that the new state includes are then left out.

use {
    super::{
        consensus::Waiter,
        member::{Happening, Process, key},
        report::Checked,
        world::World,
    },
    crate::Entry,
    core::time::Duration,
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::Input,
};

/// How long a member keeps the files of a state that it has offered.
const LOAN_DURATION: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(200);

impl Process {
    /// Returns whether the member serves, and has replaced any snapshot with damaged files.
    pub(super) fn is_sound(&self) -> bool {
        self.online().is_some() && self.has_compacted()
    }
}

impl World<'_> {
    pub(super) fn begin_loss(&mut self, process: &mut Process) {
        self.report.lost_states += 1;
        // A member without a state cannot report a panic, so a skip must not wait for it.
        let absence = Entry::Absent(vec![Digest::from_bytes(key(process.node).0)]);
        process.propose(absence.encode(), Waiter::Nobody);
        self.later(process, Duration::ZERO, Happening::AskForState);
    }

    /// Lets a random member save its current state, unless that is behind this member's.
    pub(super) fn ask_for_state(&mut self, process: &mut Process) {
        if process.replica.loss().is_none() {
            return;
        }
        self.later(process, RETRY_DELAY, Happening::AskForState);
        if process.leads.is_some() {
            process.inbox.push_back(Input::Transfer(None));
        }
        let (node, now) = (self.upkeep.random.index(self.members.len()), self.now());
        let (is_linked, mut state) = (self.has_link(process.node, node), Vec::new());
        if let Some(peer) = &mut self.members[node].process
            && is_linked
            && peer.backlog.is_none()
            && peer.replica.index() >= process.position
            && peer.replica.save(&mut state).is_ok()
        {
            peer.loan = (now + LOAN_DURATION, peer.replica.files());
            let offer = Happening::State(peer.replica.index(), state);
            let takes = self.upkeep.random.millis(1..150);
            self.later(process, takes, offer);
        }
    }

    /// Restores a state that has `index` entries. If one of its files is unavailable, the member
    /// remains without a state, and asks again.
    pub(super) fn take_state(
        &mut self,
        process: &mut Process,
        index: u64,
        state: &[u8],
    ) -> Checked {
        if process.replica.loss().is_none() || index < process.position {
            return Ok(());
        }
        process.replica.restore(state);
        process.has_changed = true;
        if process.replica.loss().is_none() {
            process.position = index;
            self.report.loaded_snapshots += 1;
        }
        process.check_running()?;
        self.oracle.check_invariants(process)
    }
}
