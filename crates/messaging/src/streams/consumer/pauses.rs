//! [`Pauses`]: tells whether a subscription broke because this process was suspended.
//!
//! A producer that has given up on a consumer and exited cannot announce the gap. To the consumer
//! it looks like one that has crashed, unless the consumer knows of its own absence.

use {
    core::{convert::Infallible, time::Duration},
    std::time::{Instant, SystemTime},
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A longer time between two checks counts as a pause. Peers tolerate any shorter pause.
const PAUSE_MIN: Duration = Duration::from_millis(2_500);
/// A connection that is still open this long after a pause has survived it.
const SURVIVAL_TIME: Duration = Duration::from_secs(10);

pub(super) struct Pauses {
    checked: Instant,
    /// Also checked, because the monotonic clock stands still while the whole machine sleeps.
    checked_by_wall_clock: SystemTime,
    /// When the latest pause ended, unless the connection has survived it.
    woke: Option<Instant>,
}

impl Pauses {
    pub(super) fn new() -> Self {
        Self {
            checked: Instant::now(),
            checked_by_wall_clock: SystemTime::now(),
            woke: None,
        }
    }

    /// Returns whether there was a pause that the connection is not known to have survived.
    pub(super) fn check(&mut self) -> bool {
        let by_wall_clock = self.checked_by_wall_clock.elapsed().unwrap_or_default();
        let was_paused = self.checked.elapsed().max(by_wall_clock) >= PAUSE_MIN;
        *self = Self {
            woke: was_paused.then(Instant::now).or(self.woke),
            ..Self::new()
        };
        self.woke.is_some()
    }

    pub(super) async fn watch(&mut self, is_connected: impl Fn() -> bool) -> Infallible {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            if self.check() && is_connected() {
                self.woke = self.woke.filter(|woke| woke.elapsed() < SURVIVAL_TIME);
            }
        }
    }
}
