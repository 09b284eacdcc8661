//! [`Plan`]: assigns ranges of missing commands to peers. Performs no I/O and reads no clock.

use {
    crate::index::{Index, IndexRange},
    core::time::Duration,
    mosaik_peers::util::PeerId,
    std::{
        collections::{BTreeMap, BTreeSet},
        time::Instant,
    },
};

const MAX_IN_FLIGHT_PER_PEER: usize = 2;
/// How many ranges may be requested ahead of the next one to apply.
const MAX_RANGES_AHEAD: u64 = 16;

#[derive(Debug)]
struct Source {
    held: IndexRange,
    in_flight: usize,
    /// Consecutive requests that timed out.
    unanswered: u32,
}

#[derive(Debug)]
struct Fetch {
    peer: PeerId,
    last: Index,
    since: Instant,
}

/// Tracks missing commands, the peers that hold them, and outstanding requests.
#[derive(Debug)]
pub(super) struct Plan {
    batch: u64,
    timeout: Duration,
    /// The index of the last command to fetch.
    last: Index,
    unasked: Index,
    /// Ranges to request again, as first and last index.
    again: BTreeMap<Index, Index>,
    fetches: BTreeMap<Index, Fetch>,
    sources: BTreeMap<PeerId, Source>,
    /// Peers that sent invalid responses.
    distrusted: BTreeSet<PeerId>,
}

impl Plan {
    pub(super) fn new(wanted: &IndexRange, batch: u64, timeout: Duration) -> Self {
        Self {
            batch,
            timeout,
            last: *wanted.end(),
            unasked: *wanted.start(),
            again: BTreeMap::new(),
            fetches: BTreeMap::new(),
            sources: BTreeMap::new(),
            distrusted: BTreeSet::new(),
        }
    }

    /// Records the range of commands that a peer holds.
    pub(super) fn available(&mut self, peer: PeerId, held: IndexRange) {
        if self.distrusted.contains(&peer) {
            return;
        }
        self.sources
            .entry(peer)
            .and_modify(|source| source.held = held.clone())
            .or_insert(Source {
                held,
                in_flight: 0,
                unanswered: 0,
            });
    }

    /// Forgets every peer that is not in `peers`, and requeues the requests sent to it.
    pub(super) fn keep(&mut self, peers: &BTreeSet<PeerId>) {
        let lost: Vec<_> = self.sources.keys().copied().collect();
        for peer in lost.into_iter().filter(|peer| !peers.contains(peer)) {
            self.forget(peer);
        }
    }

    pub(super) fn distrust(&mut self, peer: PeerId) {
        self.forget(peer);
        self.distrusted.insert(peer);
    }

    pub(super) fn expire(&mut self, now: Instant) {
        let timeout = self.timeout;
        let late = |fetch: &Fetch| now.saturating_duration_since(fetch.since) >= timeout;
        for (first, fetch) in self.fetches.extract_if(.., |_, fetch| late(fetch)) {
            self.again.insert(first, fetch.last);
            if let Some(source) = self.sources.get_mut(&fetch.peer) {
                source.in_flight -= 1;
                source.unanswered += 1;
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let since = self.fetches.values().map(|fetch| fetch.since).min()?;
        since.checked_add(self.timeout)
    }

    /// Returns the requests to send, given the last applied command.
    pub(super) fn requests(&mut self, applied: Index, now: Instant) -> Vec<(PeerId, IndexRange)> {
        let mut requests = Vec::new();
        while let Some((first, upto)) = self.next_range(applied) {
            let Some((peer, source)) = pick(&mut self.sources, first) else {
                break;
            };
            let last = upto.min(*source.held.end());
            source.in_flight += 1;
            self.again.remove(&first);
            if last < upto {
                self.again.insert(last.next(), upto);
            }
            self.unasked = self.unasked.max(upto.next());
            let fetch = Fetch {
                peer,
                last,
                since: now,
            };
            self.fetches.insert(first, fetch);
            requests.push((peer, first..=last));
        }
        requests
    }

    /// Returns the next range to request, unless it is too far ahead of `applied` (see
    /// `MAX_RANGES_AHEAD`).
    fn next_range(&self, applied: Index) -> Option<(Index, Index)> {
        let again = self.again.iter().map(|(first, last)| (*first, *last));
        let fresh = (self.unasked <= self.last).then(|| {
            let last = self.unasked + (self.batch - 1);
            (self.unasked, last.min(self.last))
        });
        let window = applied + MAX_RANGES_AHEAD.saturating_mul(self.batch);
        again
            .chain(fresh)
            .filter(|(first, _)| *first <= window)
            .find(|(first, _)| self.sources.values().any(|source| source.takes(*first)))
    }

    /// Records that `peer` sent the commands `first..=last` (none if `last` is `None`), and
    /// requeues any requested commands that it left out. Returns `false` if no request matches.
    pub(super) fn answered(&mut self, peer: PeerId, first: Index, last: Option<Index>) -> bool {
        let expected = self.fetches.get(&first).is_some_and(|fetch| {
            fetch.peer == peer && last.is_none_or(|last| first <= last && last <= fetch.last)
        });
        if !expected {
            return false;
        }
        let fetch = self.fetches.remove(&first).expect("the fetch exists");
        let rest = last.map_or(first, |last| last.next());
        if rest <= fetch.last {
            self.again.insert(rest, fetch.last);
        }
        if let Some(source) = self.sources.get_mut(&peer) {
            source.in_flight -= 1;
            source.unanswered = 0;
            if last.is_none() {
                // The peer no longer has the commands that it advertised, so ask again what it has.
                self.forget(peer);
            }
        }
        true
    }

    /// Returns whether a response from `peer` for the range starting at `first` matches no
    /// outstanding request, for example because the request has timed out.
    pub(super) fn is_late(&self, peer: PeerId, first: Index) -> bool {
        self.fetches
            .get(&first)
            .is_none_or(|fetch| fetch.peer != peer)
    }

    /// Requeues a range whose commands were unusable.
    pub(super) fn refuse(&mut self, first: Index, last: Index) {
        self.again.insert(first, last);
    }

    /// Returns whether commands are still missing although no request is outstanding.
    pub(super) fn is_stuck(&self) -> bool {
        self.fetches.is_empty() && (!self.again.is_empty() || self.unasked <= self.last)
    }

    /// Trusts all peers again if every one of `peers` is distrusted, since there would
    /// otherwise be nobody left to ask.
    pub(super) fn forgive(&mut self, peers: &BTreeSet<PeerId>) {
        if self.distrusted.is_superset(peers) {
            self.distrusted.clear();
        }
    }

    /// Returns whether command `next` was compacted away: no known peer holds it, and some peer's
    /// log is empty or starts after it.
    pub(super) fn is_compacted(&self, next: Index) -> bool {
        let held = || self.sources.values().map(|source| &source.held);
        let is_compacted = |held: &IndexRange| held.is_empty() || *held.start() > next;
        held().any(is_compacted) && !held().any(|held| held.contains(&next))
    }

    /// Returns whether `peer` need not be asked what it holds: it has answered, or is distrusted.
    pub(super) fn knows(&self, peer: &PeerId) -> bool {
        self.sources.contains_key(peer) || self.distrusted.contains(peer)
    }

    fn forget(&mut self, peer: PeerId) {
        self.sources.remove(&peer);
        let lost = self.fetches.extract_if(.., |_, fetch| fetch.peer == peer);
        self.again
            .extend(lost.map(|(first, fetch)| (first, fetch.last)));
    }
}

impl Source {
    fn takes(&self, first: Index) -> bool {
        self.in_flight < MAX_IN_FLIGHT_PER_PEER && self.held.contains(&first)
    }
}

/// Picks the least loaded, most responsive peer that holds `first`.
fn pick(sources: &mut BTreeMap<PeerId, Source>, first: Index) -> Option<(PeerId, &mut Source)> {
    sources
        .iter_mut()
        .filter(|(_, source)| source.takes(first))
        .min_by_key(|(_, source)| (source.unanswered, source.in_flight))
        .map(|(peer, source)| (*peer, source))
}
