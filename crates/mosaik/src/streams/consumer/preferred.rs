//! [`Preferred`]: a consumer that subscribes to the best producers, not to all.

use {
    super::sources::{SourceState, Sources},
    crate::{peer::PeerInfo, tickets, util::PeerId},
    core::time::Duration,
    std::sync::Arc,
};

/// How long to wait for a preferred producer before also trying the next best.
const FAILOVER_DELAY: Duration = Duration::from_secs(2);

type Rank = Arc<dyn Fn(&PeerInfo) -> u64 + Send + Sync>;

/// The number of producers to subscribe to, and the function that ranks them.
pub(super) struct Preferred {
    pub(super) count: usize,
    pub(super) rank: Rank,
}

impl Preferred {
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
        producers
            .sort_by_cached_key(|(info, _)| (self.rank(info), availability(info.id()), *info.id()));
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
