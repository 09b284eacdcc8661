//! [`Eligibility`]: wakes a consumer or caller when it must choose its peers again.

use {
    super::{Catalog, Discovery, nearness::Measuring},
    crate::tickets::{Policy, Rechecks},
    core::time::Duration,
    tokio::{
        sync::watch,
        time::{Instant, sleep_until},
    },
};

/// Minimum interval between reactions to changed round-trip times.
pub const RTT_CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub struct Eligibility {
    pub measuring: Measuring,
    /// Whether the choice depends on round-trip times.
    pub follows_rtts: bool,
    /// Whether the choice can change with time alone.
    pub is_periodic: bool,
    catalog: watch::Receiver<Catalog>,
    rtts: watch::Receiver<()>,
    rtts_checked_at: Instant,
    rechecks: Rechecks,
}

impl Eligibility {
    pub fn new(discovery: &Discovery, policy: &Policy) -> Self {
        Self {
            measuring: Measuring::new(discovery.clone()),
            follows_rtts: true,
            is_periodic: policy.needs_tickets(),
            catalog: discovery.catalog_watch(),
            rtts: discovery.rtts_watch(),
            rtts_checked_at: Instant::now(),
            rechecks: policy.rechecks(),
        }
    }

    /// Measures peers until an entry, a verdict or a round-trip time may have changed. Returns
    /// `false` once discovery has stopped. Cancel safe.
    pub async fn changed(&mut self) -> bool {
        let rtts_changed = async {
            sleep_until(self.rtts_checked_at + RTT_CHECK_INTERVAL).await;
            self.rtts.changed().await
        };
        tokio::select! {
            changed = self.catalog.changed() => return changed.is_ok(),
            () = self.rechecks.due(), if self.is_periodic => {}
            Ok(()) = rtts_changed, if self.follows_rtts => self.rtts_checked_at = Instant::now(),
            never = self.measuring.run() => match never {},
        }
        true
    }
}
