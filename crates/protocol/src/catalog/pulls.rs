//! Schedules requests for entries that were offered or announced but are missing locally.
//!
//! Offers are unverified, so one source must not be able to starve the others. Each source has a
//! quota of queued and in-flight requests, and sources are served round-robin. If a source misses a
//! deadline, all its offers are dropped.
//!
//! All times here come from a clock that stops while this node is stalled, so that a local pause
//! does not make a source miss its deadline.

use {
    super::{
        message::Request,
        types::{NodeKey, Version},
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    std::collections::{BTreeMap, BTreeSet},
};

const IN_FLIGHT: usize = 64;
/// Maximum number of requests in flight from one source's queue.
const IN_FLIGHT_PER_SOURCE: usize = IN_FLIGHT / 2;
/// One source's queue may use at most the total capacity divided by this number.
const QUOTA_DIVISOR: usize = 4;
/// Maximum number of requests for an entry. After that, it is left to the periodic catalog sync.
const MAX_ATTEMPTS: u8 = 8;
/// How long a source has to deliver a requested entry. Each delivery restarts the timeout.
const PULL_TIMEOUT: Duration = Duration::from_secs(2);
/// Retry delay when a source lacks the entry, probably because it is still pulling it too.
const RETRY_AFTER: Duration = Duration::from_millis(150);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Claim {
    /// The source claims to hold the entry.
    Offered,
    /// The source forwarded the author's signed announcement, and may not hold the entry yet.
    Announced,
}

#[derive(Debug)]
struct Pull {
    version: Version,
    asked: Option<NodeKey>,
    /// The deadline for the response if a request is in flight, otherwise the time to ask again.
    due: Instant,
    attempts: u8,
}

impl Pull {
    /// Returns the node to ask next, normally `source`. For an announced entry, every third attempt
    /// goes to the entry's author, `peer`.
    const fn next_asked(&self, peer: NodeKey, (source, claim): Account) -> NodeKey {
        match claim {
            Claim::Announced if self.attempts % 3 == 2 => peer,
            _ => source,
        }
    }

    fn is_overdue(&self, now: Instant) -> bool {
        self.asked.is_some() && self.due <= now
    }
}

type Account = (NodeKey, Claim);

/// The pending pulls for one source and kind of claim. Never empty.
#[derive(Debug)]
struct Queue {
    pulls: BTreeMap<NodeKey, Pull>,
    /// The turn in which this queue was last served. The queue with the lowest value is next.
    served: u64,
}

impl Queue {
    fn in_flight(&self) -> impl Iterator<Item = (NodeKey, Version)> {
        let asked = self.pulls.iter().filter(|(_, pull)| pull.asked.is_some());
        asked.map(|(peer, pull)| (*peer, pull.version))
    }

    /// Returns a due entry that is not already being requested from any source.
    fn next(&self, now: Instant, asked: &BTreeSet<(NodeKey, Version)>) -> Option<NodeKey> {
        let mut due = self.pulls.iter().filter(|(_, pull)| pull.due <= now);
        let next = due.find(|(peer, pull)| !asked.contains(&(**peer, pull.version)));
        next.map(|(peer, _)| *peer)
    }

    /// Drops one pull, preferably one that is not in flight.
    fn give_up_one(&mut self) {
        let waiting = self
            .pulls
            .iter()
            .rev()
            .find(|(_, pull)| pull.asked.is_none());
        let chosen = waiting.or_else(|| self.pulls.last_key_value());
        if let Some(peer) = chosen.map(|(peer, _)| *peer) {
            self.pulls.remove(&peer);
        }
    }
}

#[derive(Debug)]
pub(super) struct Pulls {
    max: usize,
    queues: BTreeMap<Account, Queue>,
    turns: u64,
    pub(super) asked: u64,
    pub(super) dropped: u64,
}

impl Pulls {
    pub(super) const fn new(max: usize) -> Self {
        Self {
            max,
            queues: BTreeMap::new(),
            turns: 0,
            asked: 0,
            dropped: 0,
        }
    }

    /// Queues a pull of an entry from `source`. Returns false if there is no capacity.
    pub(super) fn add(
        &mut self,
        now: Instant,
        peer: NodeKey,
        version: Version,
        source: NodeKey,
        claim: Claim,
    ) -> bool {
        let account = (source, claim);
        let known = self.queues.get(&account).and_then(|s| s.pulls.get(&peer));
        if known.is_some_and(|pull| pull.version >= version) {
            return true;
        }
        if known.is_none() && !self.reserve(&account) {
            self.dropped += 1;
            return false;
        }
        let queue = self.queues.entry(account).or_insert_with(|| Queue {
            pulls: BTreeMap::new(),
            served: self.turns,
        });
        let pull = Pull {
            version,
            asked: None,
            due: now,
            attempts: 0,
        };
        queue.pulls.insert(peer, pull);
        true
    }

    /// Returns whether the queue that `account` identifies has room for another pull. If the
    /// capacity shared by all queues is used up, tries to evict a pull from the longest one.
    fn reserve(&mut self, account: &Account) -> bool {
        let mine = self.queues.get(account).map_or(0, |s| s.pulls.len());
        if mine >= self.max.div_ceil(QUOTA_DIVISOR) {
            return false;
        }
        let taken: usize = self.queues.values().map(|queue| queue.pulls.len()).sum();
        if taken < self.max {
            return true;
        }
        let queues = self.queues.values_mut();
        let largest = queues.max_by_key(|queue| queue.pulls.len());
        let Some(largest) = largest.filter(|queue| queue.pulls.len() > mine + 1) else {
            return false;
        };
        largest.give_up_one();
        self.dropped += 1;
        true
    }

    /// Removes the pulls for `peer` up to `version`, because the entry arrived or became obsolete.
    pub(super) fn done(
        &mut self,
        now: Instant,
        peer: &NodeKey,
        version: Version,
        from: Option<NodeKey>,
    ) {
        self.queues.retain(|_, queue| {
            if queue
                .pulls
                .get(peer)
                .is_none_or(|pull| pull.version > version)
            {
                return true;
            }
            let asked = queue.pulls.remove(peer).and_then(|pull| pull.asked);
            if let Some(source) = asked.filter(|_| asked == from) {
                // The source is making progress, so extend its other deadlines.
                let pulls = queue.pulls.values_mut();
                for pull in pulls.filter(|pull| pull.asked == Some(source)) {
                    pull.due = now + PULL_TIMEOUT;
                }
            }
            !queue.pulls.is_empty()
        });
    }

    pub(super) fn is_waiting_for(&self, peer: &NodeKey) -> bool {
        self.queues
            .values()
            .any(|queue| queue.pulls.contains_key(peer))
    }

    /// Schedules a retry after `source` replied that it lacks the entry of `peer`.
    pub(super) fn lacking(&mut self, now: Instant, source: &NodeKey, peer: &NodeKey) {
        let pulls = self
            .queues
            .values_mut()
            .filter_map(|s| s.pulls.get_mut(peer));
        for pull in pulls.filter(|pull| pull.asked.as_ref() == Some(source)) {
            pull.asked = None;
            pull.due = now + RETRY_AFTER;
        }
    }

    /// Drops the offers of an unreachable source and reschedules the other requests sent to it.
    pub(super) fn unreachable(&mut self, now: Instant, source: &NodeKey) {
        if let Some(queue) = self.queues.remove(&(*source, Claim::Offered)) {
            self.dropped += queue.pulls.len() as u64;
        }
        let pulls = self.queues.values_mut().flat_map(|s| s.pulls.values_mut());
        for pull in pulls.filter(|pull| pull.asked.as_ref() == Some(source)) {
            pull.asked = None;
            pull.due = now + RETRY_AFTER;
        }
    }

    /// Returns the requests to send now, by recipient, and marks them as in flight.
    pub(super) fn ready(&mut self, now: Instant) -> BTreeMap<NodeKey, Vec<Request>> {
        self.give_up(now);
        let mut asked: BTreeSet<_> = self.queues.values().flat_map(Queue::in_flight).collect();
        let mut in_flight: usize = self.queues.values().map(|s| s.in_flight().count()).sum();
        let served = |(account, queue): (&Account, &Queue)| (queue.served, *account);
        let mut line: BTreeSet<_> = self.queues.iter().map(served).collect();
        let mut requests: BTreeMap<NodeKey, Vec<Request>> = BTreeMap::new();
        while in_flight < IN_FLIGHT
            && let Some((_, account)) = line.pop_first()
            && let Some(queue) = self.queues.get_mut(&account)
        {
            if queue.in_flight().count() >= IN_FLIGHT_PER_SOURCE {
                continue;
            }
            let Some(peer) = queue.next(now, &asked) else {
                continue;
            };
            let Some(pull) = queue.pulls.get_mut(&peer) else {
                continue;
            };
            let whom = pull.next_asked(peer, account);
            pull.attempts += 1;
            pull.asked = Some(whom);
            pull.due = now + PULL_TIMEOUT;
            let version = pull.version;
            asked.insert((peer, version));
            in_flight += 1;
            self.asked += 1;
            self.turns += 1;
            queue.served = self.turns;
            line.insert((queue.served, account));
            requests
                .entry(whom)
                .or_default()
                .push(Request { peer, version });
        }
        requests
    }

    /// Drops pulls that have no attempts left, and all offers of a source that missed a deadline.
    fn give_up(&mut self, now: Instant) {
        let dropped = &mut self.dropped;
        self.queues.retain(|(_, claim), queue| {
            let before = queue.pulls.len();
            let broken = queue.pulls.values().any(|pull| pull.is_overdue(now));
            if broken && *claim == Claim::Offered {
                queue.pulls.clear();
            }
            queue.pulls.retain(|_, pull| {
                if pull.is_overdue(now) {
                    pull.asked = None;
                }
                pull.due > now || pull.attempts < MAX_ATTEMPTS
            });
            *dropped += (before - queue.pulls.len()) as u64;
            !queue.pulls.is_empty()
        });
    }

    /// Returns when to call [`Pulls::ready`] again. Call this right after `ready`. Pulls that
    /// are already due are ignored: `ready` left them unsent because they must wait for a
    /// request in flight to finish, so a timer would not help them.
    pub(super) fn next_deadline(&self, now: Instant) -> Instant {
        let pulls = self.queues.values().flat_map(|queue| queue.pulls.values());
        let due = pulls.map(|pull| pull.due).filter(|due| *due > now);
        due.min().unwrap_or(Instant::FAR_FUTURE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION: Version = Version { start: 1, seq: 1 };
    const MAX: usize = 400;

    fn key(n: u64) -> NodeKey {
        let mut key = [0; 32];
        key[..8].copy_from_slice(&n.to_be_bytes());
        NodeKey(key)
    }

    fn offer(pulls: &mut Pulls, now: Instant, source: u64, peers: core::ops::Range<u64>) -> usize {
        let added = peers.filter(|n| pulls.add(now, key(*n), VERSION, key(source), Claim::Offered));
        added.count()
    }

    fn asked(requests: &BTreeMap<NodeKey, Vec<Request>>, source: u64) -> usize {
        requests.get(&key(source)).map_or(0, Vec::len)
    }

    #[test]
    fn pull_retries_the_forwarder_and_the_author_then_gives_up() {
        let mut pulls = Pulls::new(MAX);
        let mut now = Instant::ZERO;
        assert!(pulls.add(now, key(9), VERSION, key(1), Claim::Announced));
        let mut asked = Vec::new();
        while pulls.is_waiting_for(&key(9)) {
            asked.extend(pulls.ready(now).into_keys());
            now = pulls.next_deadline(now);
            if now == Instant::FAR_FUTURE {
                break;
            }
        }
        assert_eq!(asked, [1, 1, 9, 1, 1, 9, 1, 1].map(key));
        assert_eq!(pulls.dropped, 1);
    }

    #[test]
    fn pulls_are_bounded_per_source_and_in_total() {
        let mut pulls = Pulls::new(MAX);
        let part = MAX / QUOTA_DIVISOR;
        for source in 0..4 {
            assert_eq!(offer(&mut pulls, Instant::ZERO, source, 0..1_000), part);
        }
        // At capacity, a fifth source still gets an equal quota.
        let fifth = offer(&mut pulls, Instant::ZERO, 4, 0..1_000);
        assert_eq!(fifth, MAX / 5);
        let taken: usize = pulls.queues.values().map(|queue| queue.pulls.len()).sum();
        assert_eq!(taken, MAX);
        assert!(pulls.add(Instant::ZERO, key(0), VERSION, key(4), Claim::Offered));
    }

    #[test]
    fn sources_are_scheduled_fairly() {
        let mut pulls = Pulls::new(MAX);
        let now = Instant::ZERO;
        offer(&mut pulls, now, 1, 0..100);
        assert_eq!(asked(&pulls.ready(now), 1), IN_FLIGHT_PER_SOURCE);
        offer(&mut pulls, now, 2, 1_000..1_100);
        assert_eq!(asked(&pulls.ready(now), 2), IN_FLIGHT_PER_SOURCE);
        // The in-flight limit is reached. The third source gets a turn once requests complete.
        offer(&mut pulls, now, 3, 2_000..2_100);
        assert!(pulls.ready(now).is_empty());
        pulls.done(now, &key(1_000), VERSION, Some(key(2)));
        pulls.done(now, &key(1_001), VERSION, Some(key(2)));
        let next = pulls.ready(now);
        assert_eq!((asked(&next, 3), next.len()), (1, 2));
    }

    #[test]
    fn offers_are_dropped_for_silent_sources_but_not_slow_ones() {
        let mut pulls = Pulls::new(MAX);
        let mut now = Instant::ZERO;
        offer(&mut pulls, now, 1, 0..100);
        offer(&mut pulls, now, 2, 1_000..1_100);
        for n in 0..8 {
            pulls.ready(now);
            now += PULL_TIMEOUT / 4;
            pulls.done(now, &key(1_000 + n), VERSION, Some(key(2)));
        }
        assert!(!pulls.is_waiting_for(&key(99)), "offer is dropped");
        assert!(pulls.is_waiting_for(&key(1_099)));
        assert_eq!(pulls.dropped, 100);
    }

    #[test]
    fn entry_is_pulled_from_one_source_at_a_time_and_false_offers_do_not_block_it() {
        let mut pulls = Pulls::new(MAX);
        let now = Instant::ZERO;
        offer(&mut pulls, now, 1, 7..8);
        offer(&mut pulls, now, 2, 7..8);
        assert_eq!(pulls.ready(now).len(), 1);
        let invented = Version { start: 9, seq: 9 };
        assert!(pulls.add(now, key(8), invented, key(1), Claim::Offered));
        offer(&mut pulls, now, 2, 8..9);
        assert_eq!(pulls.ready(now).len(), 2);
        pulls.done(now, &key(8), VERSION, Some(key(2)));
        // Source 1 times out, so entry 7 is requested from source 2.
        let next = pulls.ready(now + PULL_TIMEOUT);
        assert_eq!((asked(&next, 2), next.len()), (1, 1));
        assert!(!pulls.is_waiting_for(&key(8)));
    }
}
