//! What members do when a store has lost its last writes (ADR 25).
//!
//! If the store has evidence of the loss, its member abstains until it has recovered what it may
//! have acknowledged (`abstention`). Otherwise the group may continue without a committed entry, and
//! the members that still hold the entry find a `conflict`. The rules in `reuse` keep a member from
//! issuing a term or an operation id twice, which would hide such a conflict.

pub(super) mod abstention;
pub(super) mod conflict;
pub(super) mod reuse;

use {super::ids::Member, abstention::Abstention};

#[derive(Debug, Default)]
pub(super) struct Damage {
    abstention: Option<Box<Abstention>>,
    /// Whether to report `Event::Repaired` once the pending writes are stored.
    is_repairing: bool,
    /// The leader that contradicts a committed entry, while this member's store is set aside.
    conflict: Option<Member>,
    /// Whether a durable voter may have restarted since this member last skipped terms.
    saw_restart: bool,
}

impl Damage {
    pub(super) fn new(saw_restart: bool) -> Self {
        Self {
            saw_restart,
            ..Self::default()
        }
    }

    pub(super) const fn note_restart(&mut self) {
        self.saw_restart = true;
    }

    pub(super) const fn abstains(&self) -> bool {
        self.abstention.is_some()
    }

    pub(super) const fn has_conflict(&self) -> bool {
        self.conflict.is_some()
    }
}
