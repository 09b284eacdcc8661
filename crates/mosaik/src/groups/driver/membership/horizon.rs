//! Tells a new member's core where the group could exist without discovery having shown it yet.

use {
    crate::groups::driver::{io::Io, member::Member},
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{Horizon, Input, RoleName},
};

/// For how many bootstrap delays after its start a node waits for silent seeds. The wait is bounded,
/// because a seed may be gone for good, or be started later.
const SEED_DELAYS: u32 = 5;

impl Member {
    pub(crate) fn review_horizon(&mut self, io: &mut Io) {
        if self.core.role() != RoleName::Fresh {
            return;
        }
        let delay = self.config.consensus().bootstrap_delay;
        let timeout = delay.saturating_mul(SEED_DELAYS);
        let is_starting = io.now.since(Instant::ZERO) < timeout;
        let silent_seed = io.discovery.silent_seed().filter(|_| is_starting);
        let horizon = match silent_seed {
            Some(_) => Horizon::SilentSeed,
            None if io.discovery.reaches_other_machines() => Horizon::Network,
            None => Horizon::Machine,
        };
        if std::mem::replace(&mut self.membership.horizon, horizon) == horizon {
            return;
        }
        if let Some(seed) = silent_seed {
            tracing::info!(
                group = ?self.config.group_id(), %seed, ?timeout,
                "waiting for a bootstrap peer, which may know the group",
            );
        }
        self.handle(Input::Horizon(horizon), io);
    }
}
