//! [`Preference`]: which handler is best for a call.

use {
    crate::functions::status::CandidateInfo,
    core::{fmt, time::Duration},
    mosaik_peers::{primitives::UniqueId, util::prefix},
    std::sync::Arc,
};

/// Number of open calls on a handler at which new calls go to the next nearest handler instead.
const SPILL_THRESHOLD: usize = 64;

type Ranking = Arc<dyn Fn(&CandidateInfo) -> u64 + Send + Sync>;

/// The strategy for choosing among eligible handlers.
///
/// Every strategy skips full handlers. A handler whose last five calls failed or timed out is
/// ranked last until it answers again, and gets one call every 1 to 30 s to find out.
///
/// For a call with an [idempotency key](super::Call::key), the key's hash takes the place of
/// round-trip times, loads and turns, and a repeat goes to the handler of the first call.
#[derive(Clone, Default)]
#[non_exhaustive]
pub enum Preference {
    /// The handler with the lowest round-trip time. Once it has 64 calls in flight, the next
    /// nearest is used. When every handler has 64, the threshold rises to 128, and so on.
    #[default]
    LowestRtt,
    /// The handler with the fewest running calls. See [`CandidateInfo::load`].
    LeastLoaded,
    /// Each handler in turn.
    RoundRobin,
    /// Calls with the same key go to the same handler. When a handler joins or leaves, only the
    /// keys that it gains or loses are reassigned.
    ///
    /// A call with an [idempotency key](super::Call::key) goes to that handler even if it keeps
    /// timing out, because another node may have sent the same request there.
    Sticky(UniqueId),
    /// The handler with the lowest rank. See [`Preference::ranked_by`].
    #[doc(hidden)]
    Ranked(Ranked),
    /// The handlers with the nearest [location](mosaik_peers::discovery::Location), and among them as for
    /// `LowestRtt`. Calls go farther only while these are full or failing, so a slow call is hedged
    /// only with [`hedge_at`](super::Builder::hedge_at).
    Nearest,
}

#[doc(hidden)]
#[derive(Clone)]
pub struct Ranked(Ranking);

impl Preference {
    /// Prefers the handler for which `rank` returns the lowest number. Ties take turns.
    ///
    /// ```no_run
    /// # use mosaik::{Tag, functions::Preference};
    /// // Prefer handlers in the same zone.
    /// let zone = Tag::from("zone a");
    /// Preference::ranked_by(move |handler| u64::from(!handler.entry().tags().contains(&zone)));
    /// ```
    pub fn ranked_by<F>(rank: F) -> Self
    where
        F: Fn(&CandidateInfo) -> u64 + Send + Sync + 'static,
    {
        Self::Ranked(Ranked(Arc::new(rank)))
    }

    /// Returns a candidate's rank for a call with an idempotency key.
    pub(super) fn rank_keyed(&self, candidate: &CandidateInfo, key: &UniqueId) -> (u64, Duration) {
        let stated = match self {
            Self::LowestRtt | Self::LeastLoaded | Self::RoundRobin => 0,
            Self::Nearest => u64::from(candidate.distance),
            Self::Sticky(_) | Self::Ranked(_) => self.rank(candidate).0,
        };
        (stated, Duration::from_nanos(weight(key, candidate)))
    }

    /// Returns a candidate's rank. Lower is better.
    pub(super) fn rank(&self, candidate: &CandidateInfo) -> (u64, Duration) {
        let round_trip = candidate.rtt().unwrap_or(Duration::MAX);
        let spill = || (candidate.open_calls() / SPILL_THRESHOLD) as u64;
        match self {
            Self::LowestRtt => (spill(), round_trip),
            Self::Nearest => (u64::from(candidate.distance) << 32 | spill(), round_trip),
            Self::LeastLoaded => (candidate.load() as u64, Duration::ZERO),
            Self::RoundRobin => (0, Duration::ZERO),
            Self::Sticky(key) => (weight(key, candidate), Duration::ZERO),
            Self::Ranked(Ranked(rank)) => {
                let rank =
                    mosaik_peers::tickets::ask("the handler ranking function", || rank(candidate));
                (rank.unwrap_or(u64::MAX), Duration::ZERO)
            }
        }
    }
}

/// Hashes the key with the handler's id, so all callers rank handlers alike (rendezvous hashing).
fn weight(key: &UniqueId, candidate: &CandidateInfo) -> u64 {
    u64::from_le_bytes(prefix(&key.derive(candidate.entry().id().as_bytes())))
}

impl fmt::Debug for Preference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LowestRtt => f.write_str("LowestRtt"),
            Self::Nearest => f.write_str("Nearest"),
            Self::LeastLoaded => f.write_str("LeastLoaded"),
            Self::RoundRobin => f.write_str("RoundRobin"),
            Self::Sticky(key) => f.debug_tuple("Sticky").field(key).finish(),
            Self::Ranked(_) => f.write_str("Ranked"),
        }
    }
}
