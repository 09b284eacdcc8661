//! Preserves each entry's remaining time to live (TTL) across a merge.
//!
//! A write that is replayed on the winning side first gets its full TTL, because later replayed
//! writes may depend on the entry. The last write that uses the entry then shortens the TTL to the
//! time that remained on the losing side, which is zero if the entry had expired.

use {
    super::{Journal, Rules, Trailer},
    crate::collections::{Item, State, snapshot::Content, timers::Timer},
    serde::{Deserialize, Serialize},
    std::collections::HashMap,
};

/// The time to live of an entry that was written or relied on by the side that lost a merge.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Ttl {
    key: Vec<u8>,
    /// The entry's remaining time to live, in milliseconds, on the side that lost the merge. `None`
    /// if a later replayed write uses the entry, which therefore must not expire yet.
    left: Option<u64>,
    /// Whether the entry already had a TTL before the write, and the write did not shorten it.
    is_renewal: bool,
}

impl Trailer {
    /// Returns whether any entry had more time to live on the merge's losing side than in `state`.
    pub(super) fn outlives(&self, state: &impl State) -> bool {
        let left = |key| state.timers()?.left(key);
        self.ttls
            .iter()
            .any(|ttl| left(&ttl.key).is_some_and(|left| ttl.left > Some(left)))
    }
}

/// An event in an entry's life. `Expired` sorts first, because expiry runs before each command.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Expired,
    Used,
}

/// The log indices at which entries with a TTL were used or expired on the losing side.
pub(super) struct Timeline<'a, S> {
    content: &'a Content<S>,
    journal: &'a Journal,
    events: HashMap<&'a [u8], Vec<(u64, Event)>>,
}

impl<'a, S: State> Timeline<'a, S> {
    pub(super) fn new(content: &'a Content<S>, journal: &'a Journal) -> Self {
        let mut events = HashMap::<_, Vec<_>>::new();
        for (key, records) in journal.expired() {
            events.insert(
                key,
                records
                    .iter()
                    .map(|(at, _)| (*at, Event::Expired))
                    .collect(),
            );
        }
        for (at, item) in journal.used() {
            let has_ttl = events.contains_key(item.key()) || content.timer(item.key()).is_some();
            if has_ttl && content.had_effect(*at) == Some(true) {
                events
                    .entry(item.key())
                    .or_default()
                    .push((*at, Event::Used));
            }
        }
        for events in events.values_mut() {
            events.sort_unstable();
        }
        Self {
            content,
            journal,
            events,
        }
    }

    /// Returns the TTL that remains on the losing side for each entry that `operation`, at log
    /// index `index`, uses. The TTLs are sent to the winning side along with the operation.
    pub(super) fn ttls(&self, index: u64, operation: &S::Operation<'_>) -> Vec<Ttl> {
        let renewed = self.journal.read(index);
        let ttls = S::Merge::keys(operation).into_iter().filter_map(|key| {
            let events = self.events.get(key.0).map_or(&[][..], Vec::as_slice);
            let left = match events.get(events.partition_point(|(at, _)| *at <= index)) {
                Some((_, Event::Used)) => None,
                Some((_, Event::Expired)) => Some(0),
                None => Some(self.content.state.timers()?.left(key.0)?),
            };
            Some(Ttl {
                key: key.0.to_vec(),
                left,
                is_renewal: renewed.contains(key.0),
            })
        });
        ttls.collect()
    }
}

/// An entry's state on the side that won a merge, saved before a write of the losing side is
/// replayed on it.
pub struct Before {
    ttl: Ttl,
    item: Option<Item>,
    timer: Option<Timer>,
}

impl<S: State> Content<S> {
    fn timer(&self, key: &[u8]) -> Option<Timer> {
        self.state.timers()?.get(key)
    }

    /// Saves the current state of the entries listed in `trailer`, the merge metadata of a command
    /// from the losing side. Call this before applying that command.
    pub fn before_carried(&self, trailer: &[u8]) -> Vec<Before> {
        let ttls = Trailer::read(trailer).unwrap_or_default().ttls.into_iter();
        ttls.map(|ttl| Before {
            item: S::Merge::item(&self.state, &ttl.key).cloned(),
            timer: self.timer(&ttl.key),
            ttl,
        })
        .collect()
    }

    /// After a write is replayed in a merge, shortens each entry's TTL to the time that
    /// remained on the losing side. If the winning side already held the same value, it may
    /// have renewed the entry, so the TTL is not shortened below the winning side's own.
    pub fn shorten_ttls(&mut self, entries: Vec<Before>) {
        for Before { ttl, item, timer } in entries {
            let Some(now) = S::Merge::item(&self.state, &ttl.key) else {
                continue;
            };
            let is_same = item.is_some_and(|item| item.value() == now.value());
            let Some(timers) = self.state.timers_mut() else {
                return;
            };
            if ttl.is_renewal && is_same && timer.is_none() {
                // The entry had no TTL on the winning side, so drop the one that the replay set.
                timers.remove(&ttl.key);
            } else if timers.get(&ttl.key) != timer {
                timers.allow_shortening(&ttl.key, timer.filter(|_| is_same), ttl.is_renewal);
            }
            if let Some(left) = ttl.left {
                timers.shorten(&ttl.key, left);
            }
        }
    }
}
