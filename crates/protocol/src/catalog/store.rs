//! Stores the latest state of each peer and defines how updates are merged.
//!
//! A peer is in at most one of three sets: up (the visible catalog), down (kept until purged, so
//! that a returning peer's entry need not be transferred again), or left (its leave message is kept
//! as a tombstone). Within the size limits, the order of updates does not affect the result. The
//! caller verifies signatures.

use {
    super::{
        fingerprint::{ItemHash, Sum},
        io::{Config, Refusal},
        message::{Carried, CompactAnnouncement, Dated, Item, KeyPrefix},
        scope::{Scope, landmark_position, landmarks},
        types::{Announcement, Farewell, NodeKey, Record, Signature, Topic, Version},
    },
    core::time::Duration,
    mosaik_primitives::{Digest, time::UnixMillis},
    std::{
        collections::{BTreeMap, BTreeSet},
        ops::Bound,
    },
};

/// A peer's latest known announcement. Until one arrives, holds the timestamp of the peer's entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Latest {
    pub(super) issued: UnixMillis,
    pub(super) incarnation: u64,
    pub(super) signature: Option<Signature>,
}

impl Latest {
    pub(super) const fn of_entry(issued: UnixMillis) -> Self {
        Self {
            issued,
            incarnation: 0,
            signature: None,
        }
    }

    pub(super) const fn of(announcement: &Announcement) -> Self {
        Self {
            issued: announcement.issued,
            incarnation: announcement.incarnation,
            signature: Some(announcement.signature),
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) record: Record,
    pub(super) latest: Latest,
    hash: ItemHash,
    pub(super) position: u64,
    /// When the peer was marked down, by this node's clock.
    down_at: UnixMillis,
}

impl Slot {
    fn rank(&self) -> (Version, Digest) {
        (self.record.version, self.record.digest)
    }

    pub(super) fn item(&self) -> Item {
        Item {
            peer: self.record.peer,
            version: self.record.version,
            digest: self.record.digest,
            issued: self.latest.issued,
        }
    }

    /// Returns the latest announcement, or `None` if only the entry itself is known.
    pub(super) fn announcement(&self) -> Option<Announcement> {
        self.latest.signature.map(|signature| Announcement {
            peer: self.record.peer,
            version: self.record.version,
            digest: self.record.digest,
            issued: self.latest.issued,
            incarnation: self.latest.incarnation,
            signature,
        })
    }

    fn dated(&self) -> Option<Dated> {
        let Latest {
            issued,
            incarnation,
            signature,
        } = self.latest;
        signature.map(|signature| Dated {
            issued,
            incarnation,
            signature,
        })
    }

    pub(super) fn carried(&self) -> Carried {
        Carried {
            entry: self.record.bytes.clone(),
            latest: self.dated(),
        }
    }

    pub(super) fn prefix(&self) -> KeyPrefix {
        *self
            .record
            .peer
            .0
            .first_chunk()
            .expect("a key has 32 bytes")
    }

    pub(super) fn compact(&self) -> Option<CompactAnnouncement> {
        let Dated {
            issued,
            incarnation,
            signature,
        } = self.dated()?;
        Some(CompactAnnouncement {
            prefix: self.prefix(),
            issued,
            incarnation,
            signature,
        })
    }
}

/// The effect of merging an entry or an announcement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Merged {
    /// The peer is now listed as up, and was not before.
    Discovered,
    Updated,
    /// Only the time of the newest announcement changed.
    Refreshed,
}

/// Whether the store has the entry that an announcement refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryStatus {
    Known,
    /// The announced entry is not stored, and must be requested from a peer.
    Missing,
}

#[derive(Debug)]
pub(super) struct Store {
    me: NodeKey,
    landmarks: usize,
    max_entries: usize,
    max_bytes: usize,
    max_entry_bytes: usize,
    max_tombstones: usize,
    purge_after: Duration,
    max_time_drift: Duration,
    up: BTreeMap<NodeKey, Slot>,
    down: BTreeMap<NodeKey, Slot>,
    farewells: BTreeMap<NodeKey, Farewell>,
    /// All up and down peers, ordered by the timestamp of their latest announcement.
    by_age: BTreeSet<(UnixMillis, NodeKey)>,
    farewells_by_age: BTreeSet<(UnixMillis, NodeKey)>,
    /// The peers that are up, ordered by the hash of their key.
    positions: BTreeSet<(u64, NodeKey)>,
    /// The wall-clock time right after the local clock was last set back. Entries accepted
    /// before that change may now be dated in the future.
    set_back_at: Option<UnixMillis>,
    sum: Sum,
    bytes: usize,
    pub(super) tombstones_dropped: u64,
    pub(super) evicted: u64,
}

const fn later(time: UnixMillis, by: Duration) -> UnixMillis {
    UnixMillis(time.0.saturating_add(by.as_millis() as u64))
}

impl Store {
    pub(super) fn new(config: &Config) -> Self {
        Self {
            me: config.me,
            landmarks: landmarks(config.limits.crowd_above),
            max_entries: config.limits.catalog_entries,
            max_bytes: config.limits.catalog_bytes,
            max_entry_bytes: config.limits.entry_bytes,
            max_tombstones: config.tombstones,
            purge_after: config.purge_after,
            max_time_drift: config.max_time_drift,
            up: BTreeMap::new(),
            down: BTreeMap::new(),
            farewells: BTreeMap::new(),
            by_age: BTreeSet::new(),
            farewells_by_age: BTreeSet::new(),
            positions: BTreeSet::new(),
            set_back_at: None,
            sum: Sum::default(),
            bytes: 0,
            tombstones_dropped: 0,
            evicted: 0,
        }
    }

    pub(super) const fn up(&self) -> &BTreeMap<NodeKey, Slot> {
        &self.up
    }

    pub(super) const fn down(&self) -> &BTreeMap<NodeKey, Slot> {
        &self.down
    }

    /// Returns a peer's slot, whether the peer is up or down.
    pub(super) fn slot(&self, peer: &NodeKey) -> Option<&Slot> {
        self.up.get(peer).or_else(|| self.down.get(peer))
    }

    pub(super) fn farewell_of(&self, peer: &NodeKey) -> Option<&Farewell> {
        self.farewells.get(peer)
    }

    pub(super) const fn sum(&self) -> &Sum {
        &self.sum
    }

    /// Returns the entries of the peers that are up and have `first <= key < end`.
    pub(super) fn range(
        &self,
        first: NodeKey,
        end: Option<NodeKey>,
    ) -> impl Iterator<Item = &Slot> {
        // A hostile peer can send an empty or reversed range, on which `BTreeMap::range` may panic.
        let end = end.map_or(Bound::Unbounded, |end| Bound::Excluded(end.max(first)));
        let range = self.up.range((Bound::Included(first), end));
        range.map(|(_, slot)| slot)
    }

    /// Like [`Store::range`], but returns only the entries in `scope`.
    pub(super) fn part<'a>(
        &'a self,
        scope: &'a Scope,
        first: NodeKey,
        end: Option<NodeKey>,
    ) -> impl Iterator<Item = &'a Slot> {
        let range = self.range(first, end);
        range.filter(|slot| scope.holds(slot.position, &slot.record.topics))
    }

    pub(super) fn part_sum(&self, scope: &Scope, first: NodeKey, end: Option<NodeKey>) -> Sum {
        let mut sum = Sum::default();
        for slot in self.part(scope, first, end) {
            sum.add(&slot.hash);
        }
        sum
    }

    /// Returns a filter for the entries that have one of `topics` or that every node keeps.
    pub(super) fn shared(&self, topics: &[Topic]) -> Scope {
        Scope::Shared {
            topics: topics.into(),
            landmarks: self.last_landmark(),
        }
    }

    /// Returns the highest key hash among the landmarks, the peers with the lowest key hashes.
    pub(super) fn last_landmark(&self) -> u64 {
        let last = self.positions.iter().nth(self.landmarks - 1);
        last.map_or(u64::MAX, |(position, _)| *position)
    }

    /// Returns the peer with the lowest key hash that is not a landmark. Landmarks are the
    /// peers with the lowest key hashes, so a new landmark may just have displaced this peer.
    pub(super) fn former_landmark(&self) -> Option<NodeKey> {
        let next = self.positions.iter().nth(self.landmarks);
        next.map(|(_, peer)| *peer)
    }

    /// Estimates the number of nodes from how close together the lowest key hashes are. The result
    /// is at least the number of peers known to be up.
    pub(super) fn network_size(&self) -> usize {
        let known = self.up.len();
        if known <= self.landmarks {
            return known;
        }
        // Key hashes are uniformly distributed. If the lowest `self.landmarks` hashes span a
        // fraction `share` of the hash range, they belong to about that fraction of all nodes.
        let share = (self.last_landmark() as f64 / u64::MAX as f64).max(f64::MIN_POSITIVE);
        known.max(((self.landmarks - 1) as f64 / share) as usize)
    }

    /// Returns the entries of the peers that are up and whose keys begin with `prefix`.
    pub(super) fn with_prefix(&self, prefix: KeyPrefix) -> impl Iterator<Item = &Slot> {
        let mut first = [0; 32];
        first[..4].copy_from_slice(&prefix);
        let mut last = [0xff; 32];
        last[..4].copy_from_slice(&prefix);
        self.up
            .range(NodeKey(first)..=NodeKey(last))
            .map(|(_, slot)| slot)
    }

    /// Records that the clock was set back, so that entries now dated in the future are purged
    /// after `purge_after`. They would otherwise stay until the clock caught up with them.
    pub(super) const fn clock_was_set_back(&mut self, wall: UnixMillis) {
        self.set_back_at = Some(wall);
    }

    const fn is_ahead(&self, wall: UnixMillis, issued: UnixMillis) -> bool {
        issued.0 > later(wall, self.max_time_drift).0
    }

    /// Checks that the timestamp `issued` is neither too far ahead of `wall` nor too old.
    pub(super) fn check_time(&self, wall: UnixMillis, issued: UnixMillis) -> Result<(), Refusal> {
        if self.is_ahead(wall, issued) {
            return Err(Refusal::FutureDated);
        }
        if later(issued, self.purge_after) < wall {
            return Err(Refusal::Stale);
        }
        Ok(())
    }

    fn check_departed(&self, peer: &NodeKey, version: Version) -> Result<(), Refusal> {
        match self.farewells.get(peer) {
            Some(farewell) if farewell.version >= version => Err(Refusal::Departed),
            _ => Ok(()),
        }
    }

    /// Returns whether `item` describes an acceptable entry that is missing or outdated here.
    pub(super) fn lacks(&self, wall: UnixMillis, item: &Item) -> bool {
        if self.check_time(wall, item.issued).is_err()
            || self.check_departed(&item.peer, item.version).is_err()
        {
            return false;
        }
        let rank = (item.version, item.digest);
        self.slot(&item.peer).is_none_or(|slot| rank > slot.rank())
    }

    pub(super) fn admit(
        &mut self,
        wall: UnixMillis,
        record: Record,
        latest: Latest,
    ) -> Result<Merged, Refusal> {
        assert!(
            latest.issued >= record.issued,
            "the latest announcement is at least the entry"
        );
        if record.bytes.len() > self.max_entry_bytes {
            return Err(Refusal::EntryTooLarge);
        }
        self.check_time(wall, latest.issued)?;
        self.check_departed(&record.peer, record.version)?;
        let peer = record.peer;
        if let Some(slot) = self.slot(&peer) {
            let rank = (record.version, record.digest);
            if rank < slot.rank() {
                return Err(Refusal::Superseded);
            }
            if rank == slot.rank() {
                return self.refresh(&peer, latest);
            }
        }
        self.reserve(&peer, record.bytes.len())?;
        let was_up = self.up.contains_key(&peer);
        self.take(&peer);
        if let Some(farewell) = self.farewells.remove(&peer) {
            self.farewells_by_age.remove(&(farewell.issued, peer));
        }
        let hash = ItemHash::new(&peer, record.version, &record.digest);
        self.put_up(Slot {
            record,
            latest,
            hash,
            position: landmark_position(&peer),
            down_at: UnixMillis(0),
        });
        Ok(if was_up {
            Merged::Updated
        } else {
            Merged::Discovered
        })
    }

    /// Fails unless the announcement is new, and returns whether the entry that it announces is
    /// stored. Does not verify the signature.
    pub(super) fn classify(
        &self,
        wall: UnixMillis,
        announcement: &Announcement,
    ) -> Result<EntryStatus, Refusal> {
        self.check_time(wall, announcement.issued)?;
        self.check_departed(&announcement.peer, announcement.version)?;
        let peer = &announcement.peer;
        let Some(slot) = self.slot(peer) else {
            return Ok(EntryStatus::Missing);
        };
        let rank = (announcement.version, announcement.digest);
        if rank > slot.rank() {
            return Ok(EntryStatus::Missing);
        }
        if rank < slot.rank() || announcement.issued <= slot.latest.issued {
            return Err(Refusal::Superseded);
        }
        Ok(EntryStatus::Known)
    }

    /// Merges a newer announcement of a stored entry, which may bring a down peer back up.
    pub(super) fn refresh(&mut self, peer: &NodeKey, latest: Latest) -> Result<Merged, Refusal> {
        let slot = self.up.get_mut(peer).or_else(|| self.down.get_mut(peer));
        let slot = slot.ok_or(Refusal::Superseded)?;
        if latest.issued <= slot.latest.issued {
            return Err(Refusal::Superseded);
        }
        self.by_age.remove(&(slot.latest.issued, *peer));
        // A delayed announcement from before the failure does not prove that the peer is alive.
        let speaks = latest.incarnation > slot.latest.incarnation || latest.issued > slot.down_at;
        slot.latest = latest;
        self.by_age.insert((latest.issued, *peer));
        let returning = if speaks { self.down.remove(peer) } else { None };
        match returning {
            Some(slot) => {
                self.sum.add(&slot.hash);
                self.positions.insert((slot.position, *peer));
                self.up.insert(*peer, slot);
                Ok(Merged::Discovered)
            }
            None => Ok(Merged::Refreshed),
        }
    }

    /// Checks that a leave message has a valid time and is not outdated. Ignores its signature.
    pub(super) fn check_farewell(
        &self,
        wall: UnixMillis,
        farewell: &Farewell,
    ) -> Result<(), Refusal> {
        self.check_time(wall, farewell.issued)?;
        let newer_entry = |slot: &Slot| slot.record.version > farewell.version;
        let peer = &farewell.peer;
        if self.slot(peer).is_some_and(newer_entry) {
            return Err(Refusal::Superseded);
        }
        match self.farewells.get(peer) {
            Some(known) if (known.version, known.issued) >= (farewell.version, farewell.issued) => {
                Err(Refusal::Superseded)
            }
            _ => Ok(()),
        }
    }

    /// Replaces a peer's entry with its leave message. Returns the version if the peer was up.
    pub(super) fn depart(&mut self, farewell: Farewell) -> Option<Version> {
        let peer = farewell.peer;
        let version = self.forget(&peer);
        if let Some(older) = self.farewells.insert(peer, farewell) {
            self.farewells_by_age.remove(&(older.issued, peer));
        }
        self.farewells_by_age.insert((farewell.issued, peer));
        while self.farewells.len() > self.max_tombstones {
            let (_, oldest) = self
                .farewells_by_age
                .pop_first()
                .expect("`farewells_by_age` indexes every farewell");
            self.farewells.remove(&oldest);
            self.tombstones_dropped += 1;
        }
        version
    }

    /// Marks a live peer as down until it announces itself again. Returns its entry's version.
    pub(super) fn set_down(&mut self, wall: UnixMillis, peer: &NodeKey) -> Option<Version> {
        let mut slot = self.up.remove(peer)?;
        slot.down_at = wall;
        self.sum.subtract(&slot.hash);
        self.positions.remove(&(slot.position, *peer));
        let version = slot.record.version;
        self.down.insert(*peer, slot);
        Some(version)
    }

    /// Removes an entry without recording a departure. Returns its version if the peer was up.
    pub(super) fn forget(&mut self, peer: &NodeKey) -> Option<Version> {
        let version = self.up.get(peer).map(|slot| slot.record.version);
        self.take(peer);
        version
    }

    /// Removes one expired entry. Returns its peer and, if that peer was up, the entry's version.
    pub(super) fn purge_one(&mut self, wall: UnixMillis) -> Option<(NodeKey, Option<Version>)> {
        while let Some((issued, peer)) = self.farewells_by_age.first().copied() {
            // Keep a leave message until the peer's earlier entries are too old to be accepted.
            if later(later(issued, self.purge_after), self.max_time_drift) >= wall {
                break;
            }
            self.farewells_by_age.pop_first();
            self.farewells.remove(&peer);
        }
        let mut aged = self
            .by_age
            .iter()
            .take_while(|(issued, _)| self.is_purged(wall, *issued));
        let aged = aged.find(|(_, peer)| *peer != self.me).copied();
        let (_, peer) = aged.or_else(|| self.purge_ahead(wall))?;
        Some((peer, self.forget(&peer)))
    }

    /// Finds an entry dated in the future, if the clock was set back over `purge_after` ago.
    fn purge_ahead(&mut self, wall: UnixMillis) -> Option<(UnixMillis, NodeKey)> {
        self.set_back_at.filter(|at| self.is_purged(wall, *at))?;
        let newest = self.by_age.iter().rev();
        let mut ahead = newest.take_while(|(issued, _)| self.is_ahead(wall, *issued));
        let found = ahead.find(|(_, peer)| *peer != self.me).copied();
        if found.is_none() {
            self.set_back_at = None;
        }
        found
    }

    fn is_purged(&self, wall: UnixMillis, issued: UnixMillis) -> bool {
        later(issued, self.purge_after) < wall
    }

    pub(super) fn next_purge(&self) -> Option<UnixMillis> {
        let mut ages = self.by_age.iter().filter(|(_, peer)| *peer != self.me);
        let oldest = ages.next().map(|(issued, _)| *issued);
        let since = oldest.into_iter().chain(self.set_back_at).min()?;
        Some(later(
            later(since, self.purge_after),
            Duration::from_millis(1),
        ))
    }

    fn put_up(&mut self, slot: Slot) {
        self.bytes += slot.record.bytes.len();
        self.by_age.insert((slot.latest.issued, slot.record.peer));
        self.sum.add(&slot.hash);
        self.positions.insert((slot.position, slot.record.peer));
        let replaced = self.up.insert(slot.record.peer, slot);
        assert!(replaced.is_none(), "the old slot must be removed first");
    }

    fn take(&mut self, peer: &NodeKey) {
        let slot = match self.up.remove(peer) {
            Some(slot) => {
                self.sum.subtract(&slot.hash);
                self.positions.remove(&(slot.position, *peer));
                slot
            }
            None => match self.down.remove(peer) {
                Some(slot) => slot,
                None => return,
            },
        };
        self.bytes -= slot.record.bytes.len();
        self.by_age.remove(&(slot.latest.issued, *peer));
    }

    /// Evicts down peers, oldest first, until an entry of `len` bytes for `peer` fits.
    fn reserve(&mut self, peer: &NodeKey, len: usize) -> Result<(), Refusal> {
        let replaced = self.slot(peer);
        let (old_entries, old_bytes) = replaced.map_or((0, 0), |slot| (1, slot.record.bytes.len()));
        loop {
            let entries = self.up.len() + self.down.len() - old_entries + 1;
            let bytes = self.bytes - old_bytes + len;
            if entries <= self.max_entries && bytes <= self.max_bytes {
                return Ok(());
            }
            let oldest = self
                .down
                .iter()
                .filter(|(key, _)| *key != peer)
                .min_by_key(|(_, slot)| slot.latest.issued)
                .map(|(key, _)| *key)
                .ok_or(Refusal::CatalogFull)?;
            self.take(&oldest);
            self.evicted += 1;
        }
    }
}

#[cfg(test)]
#[path = "store_tests.rs"]
mod tests;
