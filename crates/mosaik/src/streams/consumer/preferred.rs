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

/// How many producers a consumer subscribes to, and which are better than others.
pub(super) struct Preferred {
    pub(super) count: usize,
    pub(super) rank: Rank,
}

impl Preferred {
    pub(super) fn rank(&self, producer: &PeerInfo) -> u64 {
        tickets::ask("a ranking of producers", || (self.rank)(producer)).unwrap_or(u64::MAX)
    }

    /// Moves the chosen producers to the front and returns their number.
    ///
    /// Unavailable producers are still retried, while the next best ones substitute for them.
    pub(super) fn choose<T>(&self, producers: &mut [(PeerInfo, T)], sources: &Sources) -> usize {
        let standing = |id: &PeerId| match sources.since(id) {
            Some((SourceState::Connected, _)) => Standing::Serves,
            Some((SourceState::Expected, since)) if since.elapsed() < FAILOVER_DELAY => {
                Standing::Asked
            }
            Some((SourceState::Expected | SourceState::Refused | SourceState::Lost, _)) => {
                Standing::Fails
            }
            // A node whose producer has ended may start a new one.
            Some((SourceState::Ended, _)) | None => Standing::New,
        };
        // Break ties in favour of connected producers.
        producers
            .sort_by_cached_key(|(info, _)| (self.rank(info), standing(info.id()), *info.id()));
        let mut places = self.count;
        let chosen = producers.iter().take_while(|(info, _)| {
            let has_place = places > 0;
            places -= usize::from(has_place && standing(info.id()) != Standing::Fails);
            has_place
        });
        chosen.count()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    Serves,
    Asked,
    New,
    Fails,
}
