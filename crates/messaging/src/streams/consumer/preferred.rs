//! [`Preferred`]: a consumer that subscribes to the best producers, not to all.

use {
    super::sources::{SourceState, Sources},
    core::time::Duration,
    mosaik_peers::{
        peer::{Location, PeerInfo},
        tickets,
        util::PeerId,
    },
    std::sync::Arc,
};

/// How long to wait for a preferred producer before also trying the next best.
const FAILOVER_DELAY: Duration = Duration::from_secs(2);

/// To replace a chosen producer, another one's round-trip time must be this much below half of the
/// chosen one's.
const SWITCH_MARGIN: Duration = Duration::from_millis(5);

type Rank = Arc<dyn Fn(&PeerInfo) -> u64 + Send + Sync>;

/// The number of producers to subscribe to, and the function that ranks them.
pub(super) struct Preferred {
    pub(super) count: usize,
    pub(super) rank: Rank,
    /// Whether chosen producers count as nearer than they are, so that jitter causes no switch.
    pub(super) is_damped: bool,
}

impl Preferred {
    pub(super) fn nearest(count: usize, own: Option<Location>) -> Self {
        let rank = move |peer: &PeerInfo| {
            let micros = peer
                .rtt()
                .and_then(|rtt| u32::try_from(rtt.as_micros()).ok());
            u64::from(peer.distance_from(own.as_ref())) << 32
                | u64::from(micros.unwrap_or(u32::MAX))
        };
        Self {
            count,
            rank: Arc::new(rank),
            is_damped: true,
        }
    }

    pub(super) fn rank(&self, producer: &PeerInfo) -> u64 {
        tickets::ask("the producer ranking function", || (self.rank)(producer)).unwrap_or(u64::MAX)
    }

    /// Chooses the producers to subscribe to, moves them to the front, and returns their number.
    ///
    /// A failing producer stays chosen so that it is retried, but the next best is chosen as well.
    pub(super) fn choose<T>(&self, producers: &mut [(PeerInfo, T)], sources: &Sources) -> usize {
        let availability = |id: &PeerId| match sources.since(id) {
            Some((SourceState::Connected, _)) => Availability::Connected,
            Some((SourceState::Expected, since)) if since.elapsed() < FAILOVER_DELAY => {
                Availability::Connecting
            }
            Some((SourceState::Expected | SourceState::Refused | SourceState::Lost, _)) => {
                Availability::Failing
            }
            // Treat an ended producer as new, because its node may start another producer.
            Some((SourceState::Ended, _)) | None => Availability::New,
        };
        // Break ties in favour of connected producers.
        producers.sort_by_cached_key(|(info, _)| {
            let availability = availability(info.id());
            let rank = if self.is_damped && availability <= Availability::Connecting {
                let rtt = info.rtt().unwrap_or_default();
                self.rank(&info.with_rtt((rtt / 2).saturating_sub(SWITCH_MARGIN)))
            } else {
                self.rank(info)
            };
            (rank, availability, *info.id())
        });
        let mut slots = self.count;
        let chosen = producers.iter().take_while(|(info, _)| {
            let has_slot = slots > 0;
            slots -= usize::from(has_slot && availability(info.id()) != Availability::Failing);
            has_slot
        });
        chosen.count()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Availability {
    Connected,
    Connecting,
    New,
    Failing,
}
