//! The driver's part in repairing a damaged log, and in giving up a conflicting one (ADR 25).

use {
    crate::driver::{health::Finding, io::Io, member::Member},
    mosaik_protocol::consensus::{self, LogIndex},
    std::path::Path,
};

impl Member {
    pub(crate) fn on_repaired(&self, io: &Io) {
        let group = *self.config.group_id();
        info!(
            ?group,
            "this node takes part again after the damage to its journal"
        );
        let Some(store) = io.disk.as_ref().map(|disk| disk.reader().inner().clone()) else {
            return;
        };
        io.spawn_blocking(move || {
            if let Err(error) = store.clear_suspect(group) {
                warn!(?group, %error, "this node will abstain again at its next start");
            }
        });
    }

    pub(crate) fn on_conflict(&mut self, leader: consensus::Member, index: LogIndex) {
        self.shared.metrics.divergences.increment(1);
        self.health.conflict = Some((leader, index));
        if self.log.is_durable() {
            error!(
                group = ?self.config.group_id(), %index,
                "the leader's log conflicts with a committed entry; setting this node's data aside",
            );
        } else {
            self.report_conflict(None);
        }
    }

    /// Reports the pending conflict for as long as the member runs. `kept` is the copy of its
    /// store.
    pub(crate) fn report_conflict(&mut self, kept: Option<&Path>) {
        if let Some((leader, index)) = self.health.conflict.take() {
            let kept = kept.map(Path::to_owned);
            self.report(&Finding::Conflict {
                leader,
                index,
                kept,
            });
        }
    }
}
