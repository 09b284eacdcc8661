//! Ends a group on this node, and decides whether its stored data can be erased.

use {
    super::{
        io::Io,
        member::{EndReason, Member},
        membership::holders::holds_state,
        timers::Timer,
    },
    crate::config::Durability,
    mosaik_peers::transport::close::{Cancelled, groups as reasons},
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::Input,
};

/// Multiplies the timeout for leaving a group that has at most two voters. Such a group
/// would stall if a voter disappeared without handing over, so the voter tries for longer.
pub(crate) const HAND_OVER_WINDOWS: u32 = 4;

/// What happens to a group's state when this node has left the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disposal {
    Keep,
    /// This node's copy is erased.
    Erase,
    /// The only copy of a guarded group is erased on purpose, so it may be bootstrapped again.
    Release,
}

#[derive(Debug, Default)]
pub(super) struct Leaving {
    /// Whether the member keeps its data and membership, to resume after a restart.
    keeps_membership: bool,
    /// Whether the application left the group, as opposed to closing the network.
    is_deliberate: bool,
    /// Whether the core has finished leaving, as opposed to running out of time or peers.
    is_confirmed: bool,
    timer: Option<Instant>,
}

impl Member {
    /// Starts to leave the group. A member stored on disk keeps its data unless `permanently` is
    /// set.
    pub(super) fn leave(&mut self, permanently: bool, io: &mut Io) {
        if self.leaving.is_some() {
            return;
        }
        if self.requests.has_batch() {
            // Before leaving, submit the proposals that are still waiting to be batched.
            self.propose_batch(io);
        }
        let keeps_membership = !permanently && self.config.durability() == Durability::Disk;
        let status = self.core.status();
        let is_needed = status.leader.is_some()
            && status.membership.is_voter(&status.me)
            && status.membership.voters().len() <= 2;
        let windows = if is_needed { HAND_OVER_WINDOWS } else { 1 };
        let until = io.now + io.departure_window * windows;
        let leaving = self.leaving.insert(Leaving {
            timer: None,
            keeps_membership,
            is_deliberate: !io.is_closing,
            is_confirmed: false,
        });
        io.timers
            .set(Timer::Leave(self.slot), &mut leaving.timer, Some(until));
        io.unlist(*self.config.group_id());
        if keeps_membership {
            self.handle(Input::Stop, io);
        } else {
            self.handle(Input::Leave, io);
        }
        self.check_left();
    }

    /// Finishes leaving the group at once if no peer is connected that could take over.
    pub(super) fn check_left(&mut self) {
        if self.leaving.is_some() && self.membership.is_alone() {
            self.end_reason.get_or_insert(EndReason::Left);
        }
    }

    pub(super) fn erase(&mut self) {
        self.leaving.get_or_insert_default().keeps_membership = false;
        self.end_reason = Some(EndReason::Left);
    }

    pub(super) fn on_leave_timer(&mut self) {
        if let Some(leaving) = &mut self.leaving {
            leaving.timer = None;
        }
        self.end_reason.get_or_insert(EndReason::Left);
    }

    /// Ends the group on this node and resolves all pending requests.
    pub(super) fn end(mut self, end_reason: &EndReason, io: &mut Io) {
        let (disposal, code, why) = match end_reason {
            EndReason::Left => (self.disposal(io), reasons::GroupNotFound::REASON.code, None),
            EndReason::Halted(why) => (Disposal::Keep, Cancelled::REASON.code, Some(why.clone())),
        };
        if let Some(why) = &why {
            // Set the reason before waking callers, whose errors include it.
            self.shared.status.lock().halted = Some(why.clone());
        }
        self.requests.fail_batch(&*self.machine);
        drop(self.log.compaction.thaw());
        self.handle(Input::StorageFailed, io);
        let leaving = self.leaving.get_or_insert_default();
        io.timers
            .set(Timer::Leave(self.slot), &mut leaving.timer, None);
        self.disconnect(code, io);
        self.set_pacing_timer(None, io);
        self.set_timer(None, io);
        io.unlist(*self.config.group_id());
        self.requests.fail_proposed(&*self.machine);
        self.shared.metrics.active.decrement(1.0);
        self.emit_events();
        self.shared.end(why);
        if disposal != Disposal::Keep {
            self.log.erase(io);
            self.forget_origin(io);
        }
        if disposal == Disposal::Release {
            io.release(*self.config.group_id());
        }
        self.machine.close();
    }

    pub(super) fn on_left(&mut self) {
        if let Some(leaving) = &mut self.leaving {
            leaving.is_confirmed = true;
        }
        self.end_reason.get_or_insert(EndReason::Left);
    }

    fn disposal(&self, io: &Io) -> Disposal {
        let status = self.core.status();
        let leaving = self.leaving.as_ref();
        let keeps = leaving.is_none_or(|leaving| leaving.keeps_membership);
        let can_discard = self.shared.can_discard.get();
        let is_unused = || can_discard.is_some_and(|can| can(status.last_command.into()));
        let erase_if = |erases| {
            if erases {
                Disposal::Erase
            } else {
                Disposal::Keep
            }
        };
        if self.shared.kept.is_some() {
            // The registry would never let an erased group be founded again.
            return erase_if(!keeps);
        }
        if io.warden.is_none() {
            // This node must always have been the only member. Any other member could come back
            // and would then wait for this node's vote.
            let is_sole_founder = status.membership_index.0 <= 1 && status.membership.len() <= 1;
            return erase_if(!keeps || is_sole_founder && is_unused());
        }
        let Some(leaving) = leaving.filter(|leaving| leaving.is_deliberate) else {
            return erase_if(!keeps);
        };
        let is_last_voter = status.membership.voters() == [status.me];
        let is_alone = is_last_voter && status.membership.len() == 1;
        if is_alone && (!keeps || is_unused()) || self.core.has_unused_permit() {
            return Disposal::Release;
        }
        // The last member may erase a disposable group. A copy that was left behind would then wait
        // for voters that no longer exist.
        let is_spare = leaving.is_confirmed && !is_last_voter || !holds_state(&status);
        erase_if(!keeps || can_discard.is_some() && is_spare)
    }
}
