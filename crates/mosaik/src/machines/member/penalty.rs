//! [`Penalty`]: keeps the caller of a skipped command from pausing the shard again at once.

use {
    crate::machines::Error, core::time::Duration, mosaik_machines::Caller, parking_lot::Mutex,
    std::sync::Arc, tokio::time::Instant,
};

/// A caller waits this long, and a multiple of the time that undoing its command has taken. The
/// other callers therefore keep most of the shard's time.
const MIN_DURATION: Duration = Duration::from_millis(500);
const FACTOR: u32 = 4;

/// The callers that must wait, and until when. Each member keeps its own list, from the same log.
#[derive(Clone, Default)]
pub(super) struct Penalty(Arc<Mutex<Vec<(Caller, Instant)>>>);

impl Penalty {
    pub(super) fn impose(&self, caller: Caller, cost: Duration) {
        let until = Instant::now() + MIN_DURATION + cost * FACTOR;
        self.0.lock().push((caller, until));
    }

    /// Fails if the caller must wait. That includes the repeat with which a client learns of the
    /// skip, so that a loop of new processes is slowed down too.
    pub(super) fn check(&self, caller: impl FnOnce() -> Caller) -> Result<(), Error> {
        let mut waiting = self.0.lock();
        waiting.retain(|(_, until)| Instant::now() < *until);
        if waiting.is_empty() {
            return Ok(());
        }
        let caller = caller();
        let why = "a command of this caller has panicked, so other callers go first for a moment";
        let may_proceed = waiting.iter().all(|(other, _)| *other != caller);
        may_proceed.ok_or_else(|| Error::Unavailable(why.to_owned()))
    }
}
