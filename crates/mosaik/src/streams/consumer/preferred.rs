//! [`Preferred`]: a consumer that subscribes to the best producers, not to all.

use {
    super::sources::{SourceState, Sources},
    crate::{peer::PeerInfo, tickets, util::PeerId},
    core::time::Duration,
    std::sync::Arc,
};

/// A producer that does not answer by then keeps no other from being subscribed to.
const PATIENCE: Duration = Duration::from_secs(2);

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

    /// Moves the producers to be subscribed to to the front, and gives their number.
    ///
    /// One that refuses or cannot be reached is asked again from time to time, as without a preference,
    /// but the next best takes its place until it serves.
    pub(super) fn choose<T>(&self, producers: &mut [(PeerInfo, T)], sources: &Sources) -> usize {
        let standing = |id: &PeerId| match sources.since(id) {
            Some((SourceState::Connected, _)) => Standing::Serves,
            Some((SourceState::Expected, since)) if since.elapsed() < PATIENCE => Standing::Asked,
            Some((SourceState::Expected | SourceState::Refused | SourceState::Lost, _)) => {
                Standing::Fails
            }
            // One that has ended its stream may have another.
            Some((SourceState::Ended, _)) | None => Standing::New,
        };
        // Among equals, those stay that serve already.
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
