//! [`Audit`]: decides when a collection's state is hashed, and hashes it in the background.
//!
//! A *checkpoint* is the first command whose commit time passes a multiple of the period. Periods
//! grow with the cost of hashing. They are powers of two, so members that choose different ones
//! still share the checkpoints of the longer one (ADR 27).

use {
    super::digests::{Checkpoint, Statement},
    crate::{carrier::Carrier, context::Committed},
    core::{
        pin::Pin,
        sync::atomic::{AtomicU64, Ordering},
        task::{Context, Poll},
        time::Duration,
    },
    mosaik_primitives::Digest,
    std::{sync::Arc, time::Instant},
    tokio::task::{JoinHandle, spawn_blocking},
};

/// The collections of a process together spend about `1 / BUDGET_DIVISOR` of one core on digests.
const BUDGET_DIVISOR: u64 = 256;
// Costs are estimated. A measured time would include pauses of the process.
const FIXED_NS: u64 = 100_000;
const PEER_NS: u64 = 30_000;
/// Includes the copying that commands do while they share the state with a running digest.
const PART_NS: u64 = 500;
const BYTE_NS: u64 = 2;

/// The number of collections that share the budget.
static COLLECTIONS: AtomicU64 = AtomicU64::new(0);

fn period_ms(parts: u64, bytes: u64, peers: u64, collections: u64) -> u64 {
    let cost_ns = FIXED_NS + peers * PEER_NS + parts * PART_NS + bytes * BYTE_NS;
    (cost_ns.saturating_mul(BUDGET_DIVISOR * collections) / 1_000_000).next_power_of_two()
}

pub(super) struct Audit {
    carrier: Arc<dyn Carrier>,
    /// The commit time of the latest command.
    seen_ms: u64,
    /// The size of the state at the latest digest.
    bytes: u64,
    started: Option<Instant>,
    running: Option<(Checkpoint, JoinHandle<(Digest, u64)>)>,
}

impl Audit {
    pub(super) fn new(carrier: Arc<dyn Carrier>) -> Self {
        COLLECTIONS.fetch_add(1, Ordering::Relaxed);
        Self {
            carrier,
            seen_ms: 0,
            bytes: 0,
            started: None,
            running: None,
        }
    }

    /// Returns the position of a checkpoint among the next commands, if one is to be hashed.
    pub(super) fn next<C>(
        &mut self,
        commands: &[Committed<C>],
        peers: impl FnOnce() -> usize,
    ) -> Option<usize> {
        let last_ms = commands.last()?.time.0;
        let before_ms = core::mem::replace(&mut self.seen_ms, last_ms);
        let passes = |period: u64| last_ms / period > before_ms / period;
        // Most batches do not even pass the shortest possible period, so check that before taking
        // any lock.
        if !passes(period_ms(0, 0, 0, 1)) || self.running.is_some() {
            return None;
        }
        let collections = COLLECTIONS.load(Ordering::Relaxed);
        let period = period_ms(
            self.carrier.parts(),
            self.bytes,
            peers() as u64,
            collections,
        );
        // A member that catches up passes checkpoints faster than they were committed.
        let rest = Duration::from_millis(period / 4);
        if !passes(period) || self.started.is_some_and(|at| at.elapsed() < rest) {
            return None;
        }
        commands
            .iter()
            .position(|command| command.time.0 / period == last_ms / period)
    }

    /// Starts to hash the current state, which is the one at `checkpoint`.
    pub(super) fn start(&mut self, checkpoint: Checkpoint) {
        self.started = Some(Instant::now());
        self.running = Some((checkpoint, spawn_blocking(self.carrier.digest_later())));
    }

    pub(super) fn cancel(&mut self) {
        self.running = None;
    }

    /// Returns the digest that has just been completed, if any.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Option<Statement> {
        let Poll::Ready(hashed) = Pin::new(&mut self.running.as_mut()?.1).poll(cx) else {
            return None;
        };
        let (at, _) = self.running.take()?;
        // Hashing runs no user code, so it fails only if the runtime is shutting down.
        let (digest, bytes) = hashed.ok()?;
        self.bytes = bytes;
        Some(Statement { at, digest })
    }
}

impl Drop for Audit {
    fn drop(&mut self) {
        COLLECTIONS.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_period_grows_with_the_state_and_the_number_of_collections() {
        assert_eq!(period_ms(10, 1_000, 2, 1), 64);
        assert_eq!(period_ms(10, 1_000, 2, 1_000), 65_536);
        assert_eq!(period_ms(1_000_000, 80_000_000, 2, 1), 262_144);
    }
}
