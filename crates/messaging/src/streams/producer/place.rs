//! Decides how long a lossless producer waits for a disconnected consumer to resume.
//!
//! The producer keeps the disconnected subscription with its unconfirmed items. That subscription
//! fills the buffer like a consumer that does not read, so the resume window limits how long it may
//! block the program. Time in which the producer is offline does not count, because it cannot send
//! anyway. With the default `online_when`, the only consumer can therefore stay away for any length
//! of time.
//!
//! Time in which the program waits for the end of its stream does count, so that it never waits
//! forever for a dead consumer. The exception is an only consumer whose process is known to be
//! merely suspended.

use {
    super::shared::{STALL_TIMEOUT, Subscription},
    core::time::Duration,
    mosaik_peers::discovery::Discovery,
};

/// The default of [`Builder::with_resume_window`](super::Builder::with_resume_window).
pub(super) const RESUME_WINDOW: Duration = Duration::from_secs(10);
/// Maximum number of disconnected consumers for which a producer waits longer than
/// [`RESUME_WINDOW`].
pub(super) const MAX_EXTENDED_WAITS: usize = 256;
/// Time is counted in steps of this length, so that a pause of this process is not held against
/// the consumer.
const TIME_STEP: Duration = Duration::from_millis(250);

/// Resolves when the producer should stop waiting for the consumer of `subscription`.
pub(super) async fn expired(discovery: &Discovery, subscription: &Subscription) {
    let shared = &subscription.shared;
    let window = shared.config.resume_window;
    let Ok(_permit) = shared.extended_waits.try_acquire() else {
        return tokio::time::sleep(window.min(RESUME_WINDOW)).await;
    };
    let pid = discovery.pid_of(subscription.peer).await;
    let [mut away, mut held_up, mut shutting_down] = [Duration::ZERO; 3];
    loop {
        if *shared.shutting_down.borrow() {
            if away >= window || shutting_down >= STALL_TIMEOUT {
                return;
            }
            shutting_down += TIME_STEP;
        }
        let holds_up = if shared.is_ending() {
            !(shared.has_one_consumer() && pid.is_some_and(is_suspended))
        } else {
            shared.state.lock().is_online()
        };
        if holds_up {
            if held_up >= window {
                return;
            }
            held_up += TIME_STEP;
        }
        away += TIME_STEP;
        tokio::time::sleep(TIME_STEP).await;
    }
}

/// Logs the unconfirmed items of a subscription whose resume window has ended. Logs nothing if the
/// producer is closed, because that already logs the losses of every subscription.
pub(super) fn warn_lost(subscription: &Subscription) {
    let Subscription {
        shared, id, peer, ..
    } = subscription;
    let items = shared.outstanding(*id);
    if items > 0 && !shared.is_closed() {
        let (stream, consumer) = (shared.subject.label(), peer.fmt_short());
        warn!(%stream, %consumer, "a consumer missed items: its resume window has ended; it lacks {items} so far, and all that are sent until it returns");
    }
}

/// Returns whether a signal or a debugger has stopped a process. Always `false` without `/proc`.
fn is_suspended(pid: i32) -> bool {
    let stat = std::fs::read(format!("/proc/{pid}/stat")).unwrap_or_default();
    // The state follows the program's name, which is in parentheses and may contain any byte.
    let after_name = stat.rsplit(|byte| *byte == b')').next();
    matches!(after_name, Some([b' ', b'T' | b't', ..]))
}
