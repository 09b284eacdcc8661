//! Decides when the peers that a [`Policy`] has admitted are checked again.
//!
//! The interval between rechecks. Access must end within 5 s after a ticket does. A stalled
//! validator may take 2 s of that, and a cached verdict another 2 s if the validator does not
//! report its changes. Noticing each of the two takes up to one interval. Timers alone would miss
//! an expiry if the clock jumps or the machine sleeps.

use {
    super::{Expiration, Policy},
    core::time::Duration,
    tokio::{
        sync::watch,
        time::{Instant, sleep_until},
    },
};

pub const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The interval for validators that do not report their changes.
const POLL_INTERVAL: Duration = Duration::from_millis(400);

/// Wakes a task when the peers that it has admitted must be checked again.
pub struct Rechecks {
    updates: watch::Receiver<()>,
    interval: Duration,
    due_at: Instant,
}

impl Policy {
    pub fn rechecks(&self) -> Rechecks {
        let interval = self.recheck_after(Expiration::Never);
        Rechecks {
            updates: self.updates(),
            interval,
            due_at: Instant::now() + interval,
        }
    }

    /// Returns how soon a peer must be checked again, given that its admission expires at `until`.
    pub fn recheck_after(&self, until: Expiration) -> Duration {
        let interval = if self.needs_polling() {
            POLL_INTERVAL
        } else {
            RECHECK_INTERVAL
        };
        until.remaining().map_or(interval, |left| {
            left.to_std().unwrap_or_default().min(interval)
        })
    }
}

impl Rechecks {
    /// Resolves when a verdict may have changed. Cancelling this does not postpone the check.
    pub async fn due(&mut self) {
        tokio::select! {
            Ok(()) = self.updates.changed() => {}
            () = sleep_until(self.due_at) => {}
        }
        self.due_at = Instant::now() + self.interval;
    }
}
