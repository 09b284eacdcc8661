//! [`Consumed`]: the streams that a peer's entry lists as consumed.
//!
//! A new producer briefly waits for the listed consumers, so that they get its first item. The list
//! is only a hint, and does not control who may subscribe.

use {
    crate::util::{StreamId, prefix},
    mosaik_primitives::UniqueId,
    mosaik_protocol::catalog::Topic,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, BTreeSet},
};

/// Maximum number of consumed streams listed in a peer's catalog entry. A full list takes about 1
/// KiB, so most entries still fit in one gossip message.
const MAX_LISTED: usize = 256;

/// The limit used instead of `MAX_LISTED` by a node that knows only some of the peers. It
/// is higher because such a node relies on this list to find the producers of its streams.
const MAX_LISTED_PARTIAL_VIEW: usize = 16_384;

/// The first four bytes of a stream id. If two ids share a prefix, the only harm is that a new
/// producer waits briefly for a consumer that never subscribes.
type Prefix = [u8; 4];

/// The streams that a peer consumes, each with its number of consumers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Consumed {
    Listed(BTreeSet<(Prefix, u32)>),
    Many,
}

/// Counts this node's consumers per stream: how many are open, and how many are advertised.
///
/// Increases are advertised immediately. Decreases are batched, so that short-lived
/// consumers do not cause a new discovery entry to be published for every change.
#[derive(Debug, Default)]
pub(crate) struct Consumers {
    open: BTreeMap<StreamId, u32>,
    listed: BTreeMap<StreamId, u32>,
    /// The number of local callers of each function.
    sought: BTreeMap<UniqueId, u32>,
}

impl Default for Consumed {
    fn default() -> Self {
        Self::Listed(BTreeSet::new())
    }
}

impl Consumed {
    /// Returns the stream's consumer count, or `None` if the peer does not list its streams.
    pub(crate) fn consumers_of(&self, stream: &StreamId) -> Option<u32> {
        let Self::Listed(streams) = self else {
            return None;
        };
        let prefix = prefix(stream);
        let same = streams.range((prefix, 0)..=(prefix, u32::MAX));
        Some(same.fold(0, |sum, (_, count)| sum.saturating_add(*count)))
    }

    pub(crate) fn topics(&self) -> impl Iterator<Item = Topic> {
        let listed = match self {
            Self::Listed(streams) => Some(streams),
            Self::Many => None,
        };
        let listed = listed.into_iter().flatten();
        listed.map(|(prefix, _)| Topic(*prefix))
    }
}

impl Consumers {
    /// Adds a consumer. Returns whether the stream now has more consumers than were advertised.
    pub(crate) fn open(&mut self, stream: StreamId) -> bool {
        let open = self.open.entry(stream).or_default();
        *open = open.saturating_add(1);
        let listed = self.listed.entry(stream).or_default();
        let has_grown = *open > *listed;
        *listed = (*listed).max(*open);
        has_grown
    }

    /// Removes a consumer. Returns whether the consumer count advertised to peers is now outdated.
    pub(crate) fn close(&mut self, stream: &StreamId) -> bool {
        let Some(open) = self.open.get_mut(stream) else {
            return false;
        };
        *open -= 1;
        if *open == 0 {
            self.open.remove(stream);
        }
        true
    }

    /// Updates the advertised number of consumers of each stream to the number that are open.
    pub(crate) fn catch_up(&mut self) {
        self.listed.clone_from(&self.open);
    }

    /// Adds a caller of a function, and returns whether it is the first.
    pub(crate) fn seek(&mut self, function: UniqueId) -> bool {
        let callers = self.sought.entry(function).or_default();
        *callers = callers.saturating_add(1);
        *callers == 1
    }

    /// Removes a caller, and returns whether it was the last.
    pub(crate) fn stop_seeking(&mut self, function: &UniqueId) -> bool {
        let Some(callers) = self.sought.get_mut(function) else {
            return false;
        };
        *callers -= 1;
        *callers == 0 && self.sought.remove(function).is_some()
    }

    /// Returns the list of consumed streams to advertise. If this node knows only some of the peers
    /// (`has_partial_view`), the list also includes the functions that it calls, each with a count
    /// of zero, so that discovery finds their handlers.
    pub(crate) fn listed(&self, has_partial_view: bool) -> Consumed {
        let streams = self.listed.iter().map(|(id, count)| (prefix(id), *count));
        if !has_partial_view {
            return if self.listed.len() > MAX_LISTED {
                Consumed::Many
            } else {
                Consumed::Listed(streams.collect())
            };
        }
        let functions = self.sought.keys().map(|id| (prefix(id), 0));
        Consumed::Listed(
            streams
                .chain(functions)
                .take(MAX_LISTED_PARTIAL_VIEW)
                .collect(),
        )
    }
}

crate::util::pinned::shapes!("consumed streams": Consumed);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn opens_are_published_at_once_and_closes_are_deferred() {
        let (one, other) = (StreamId::from("one"), StreamId::from("other"));
        let mut consumers = Consumers::default();
        assert!(consumers.open(one) && consumers.open(one));
        assert_eq!(consumers.listed(false).consumers_of(&one), Some(2));
        assert_eq!(consumers.listed(false).consumers_of(&other), Some(0));
        assert!(consumers.close(&one) && !consumers.close(&other));
        assert!(!consumers.open(one), "the higher count is still published");
        assert!(consumers.close(&one) && consumers.close(&one));
        assert_eq!(consumers.listed(false).consumers_of(&one), Some(2));
        consumers.catch_up();
        assert_eq!(consumers.listed(false), Consumed::default());
        assert!(!consumers.close(&one), "no consumers remain");
    }

    #[test]
    fn too_many_consumed_streams_are_published_as_a_wildcard() {
        let mut consumers = Consumers::default();
        for n in 0..MAX_LISTED as u64 {
            consumers.open(StreamId::hash(&n.to_le_bytes()));
        }
        assert_eq!(
            consumers.listed(false).consumers_of(&StreamId::zero()),
            Some(0)
        );
        assert_eq!(consumers.listed(true), consumers.listed(false));
        consumers.open(StreamId::from("one more"));
        assert_eq!(
            consumers.listed(false).consumers_of(&StreamId::zero()),
            None
        );
        let last = StreamId::from("one more");
        assert_eq!(consumers.listed(true).consumers_of(&last), Some(1));
    }

    #[test]
    fn called_function_is_listed_as_a_topic_without_consumers() {
        let function = UniqueId::from("f");
        let mut consumers = Consumers::default();
        assert!(consumers.seek(function) && !consumers.seek(function));
        assert_eq!(consumers.listed(false), Consumed::default());
        let listed = consumers.listed(true);
        assert!(listed.topics().eq([Topic::from(&function)]));
        assert_eq!(listed.consumers_of(&function), Some(0));
        assert!(!consumers.stop_seeking(&function) && consumers.stop_seeking(&function));
        assert_eq!(consumers.listed(true), Consumed::default());
    }
}
