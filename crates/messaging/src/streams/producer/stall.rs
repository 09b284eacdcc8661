//! Logs which consumer is blocking a producer.

use {
    super::shared::{STALL_TIMEOUT, Shared},
    core::{convert::Infallible, time::Duration},
    mosaik_peers::util::PeerId,
    std::time::Instant,
};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest time between two warnings of one producer.
const WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// A program's wait for a consumer that has not confirmed its items.
pub(super) struct Stall {
    /// The consumer that is furthest behind. It may be disconnected, and expected to resume.
    pub(super) consumer: PeerId,
    pub(super) unconfirmed: u64,
    pub(super) duration: Duration,
}

/// Logs the consumer for which the program has waited for [`STALL_TIMEOUT`].
pub(super) async fn log(shared: &Shared) -> Infallible {
    let mut warned: Option<Instant> = None;
    loop {
        shared.refused.notified().await;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let Some(stall) = shared.stall() else { break };
            let is_due = warned.is_none_or(|warned| warned.elapsed() >= WARNING_INTERVAL);
            if stall.duration >= STALL_TIMEOUT && is_due {
                warned = Some(Instant::now());
                warn!(
                    stream = %shared.subject.label(),
                    consumer = %stall.consumer.fmt_short(),
                    items = stall.unconfirmed,
                    "a consumer has held up this producer for {} s",
                    stall.duration.as_secs(),
                );
            }
        }
    }
}
