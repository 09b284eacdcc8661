//! Transfers the entries and announcements in which two nodes' catalogs differ.

use {
    super::{
        compare::MAX_ITEMS,
        io::{Outputs, Refusal},
        machine::Catalog,
        message::{AgeWindow, Carried, CompactAnnouncement, KeyPrefix, Message, Request},
        receive::Route,
        scope::Scope,
        store::Merged,
        sync::{LOWEST, SYNC_TIMEOUT, WINDOW},
        types::{Announcement, Authority, NodeKey},
    },
    mosaik_primitives::time::{Instant, UnixMillis},
};

/// Largest entry sent unasked to a peer that lacks it. Larger ones are listed for it to request.
const MAX_PUSH_BYTES: usize = 8 << 10;
/// Maximum total size of the entries sent in reply to one message.
const ANSWER_BYTES: usize = 4 << 20;
/// Target size of one `Message::Entries`.
const PIECE_BYTES: usize = 32 << 10;
/// Resolution at which announcement timestamps are compared.
const AGE_UNIT_MS: u64 = 4_000;

/// Reduces a timestamp to one byte: the time in units of `AGE_UNIT_MS`, modulo 256.
pub(super) const fn age(issued: UnixMillis) -> u8 {
    (issued.0 / AGE_UNIT_MS % 256) as u8
}

impl<A: Authority> Catalog<A> {
    /// Sends the catalog entries of `peers` to `to`. Large entries are only listed, for `to` to
    /// request. Returns whether any entries were left out because of the size limits.
    pub(super) fn push_entries(&self, to: NodeKey, peers: &[NodeKey], out: &mut Outputs) -> bool {
        let mut offers = Vec::new();
        let mut pieces = Pieces::default();
        for slot in peers.iter().filter_map(|peer| self.store.up().get(peer)) {
            if slot.record.bytes.len() > MAX_PUSH_BYTES {
                offers.push(slot.item());
            } else {
                pieces.add(slot.carried());
            }
        }
        let more = pieces.overflown || offers.len() > MAX_ITEMS;
        offers.truncate(MAX_ITEMS);
        if !offers.is_empty() {
            self.send(to, &Message::Offer(offers), out);
        }
        self.send_pieces(to, pieces, out);
        more
    }

    fn send_pieces(&self, to: NodeKey, pieces: Pieces, out: &mut Outputs) {
        for piece in pieces
            .closed
            .into_iter()
            .chain([pieces.open])
            .filter(|p| !p.is_empty())
        {
            self.send(to, &Message::Entries(piece), out);
        }
    }

    pub(super) fn answer_pull(&self, from: NodeKey, requests: &[Request], out: &mut Outputs) {
        let mut pieces = Pieces::default();
        let mut lacking = Vec::new();
        for request in requests.iter().take(MAX_ITEMS) {
            // A peer that is marked as down may still fetch its own entry. If the peer restarted
            // with its clock set back, it needs the old entry to give its new entry a higher
            // version.
            let down = self.store.down().get(&request.peer);
            let down = down.filter(|_| request.peer == from);
            match self.store.up().get(&request.peer).or(down) {
                Some(slot) if slot.record.version >= request.version => {
                    // If the reply is full, list the entry as missing, so the peer asks again.
                    if !pieces.add(slot.carried()) {
                        lacking.push(request.peer);
                    }
                }
                _ => lacking.push(request.peer),
            }
        }
        self.send_pieces(from, pieces, out);
        if !lacking.is_empty() {
            self.send(from, &Message::Lacking(lacking), out);
        }
    }

    pub(super) fn take_entries(
        &mut self,
        now: Instant,
        from: NodeKey,
        entries: &[Carried],
        out: &mut Outputs,
    ) {
        for carried in entries {
            match self.take_entry(now, Route::direct(from), carried, out) {
                Ok((_, Merged::Refreshed)) => {}
                // Bring the next sync forward only if that peer is on this node's failure detection
                // rings. In a large network, entries of unrelated peers arrive all the time.
                Ok((peer, _)) if self.belongs_on_rings(&peer) => self.syncs.hurry(now),
                Ok(_) => {}
                Err(reason) => self.refuse(Some(from), reason, out),
            }
        }
        let waiting: Vec<_> = self
            .syncs
            .sessions
            .values()
            .filter(|session| session.peer == from)
            .flat_map(|session| session.awaiting.iter().copied())
            .filter(|peer| !self.pulls.is_waiting_for(peer))
            .collect();
        for peer in waiting {
            self.no_longer_awaited(&from, &peer, out);
        }
        for session in self
            .syncs
            .sessions
            .values_mut()
            .filter(|session| session.peer == from)
        {
            session.deadline = now + SYNC_TIMEOUT;
        }
    }

    /// Compares announcement timestamps with a peer that has the same entries. Sends the
    /// announcements that are newer here and requests those that are newer there.
    pub(super) fn compare_ages(
        &self,
        from: NodeKey,
        scope: &Scope,
        window: &AgeWindow,
        out: &mut Outputs,
    ) {
        let mut fresh = Vec::new();
        let mut wanted = Vec::new();
        let entries = self.store.part(scope, LOWEST, None);
        let run = entries.skip(window.first as usize);
        for (slot, theirs) in run.zip(window.ages.iter().take(WINDOW)) {
            let ahead = age(slot.latest.issued).wrapping_sub(*theirs).cast_signed();
            if ahead > 0 {
                fresh.extend(slot.compact());
            } else if ahead < 0 && slot.record.peer != self.config.me {
                wanted.push(slot.prefix());
            }
        }
        if !fresh.is_empty() || !wanted.is_empty() {
            self.send(from, &Message::Announcements { fresh, wanted }, out);
        }
    }

    pub(super) fn take_announcements(
        &mut self,
        now: Instant,
        from: NodeKey,
        fresh: &[CompactAnnouncement],
        wanted: &[KeyPrefix],
        out: &mut Outputs,
    ) {
        for compact in fresh.iter().take(WINDOW) {
            self.take_compact(now, from, compact, out);
        }
        let slots = wanted
            .iter()
            .take(WINDOW)
            .flat_map(|prefix| self.store.with_prefix(*prefix));
        let fresh: Vec<_> = slots
            .take(WINDOW)
            .filter_map(super::store::Slot::compact)
            .collect();
        if !fresh.is_empty() {
            self.send(
                from,
                &Message::Announcements {
                    fresh,
                    wanted: Vec::new(),
                },
                out,
            );
        }
    }

    fn take_compact(
        &mut self,
        now: Instant,
        from: NodeKey,
        compact: &CompactAnnouncement,
        out: &mut Outputs,
    ) {
        let candidates: Vec<_> = self
            .store
            .with_prefix(compact.prefix)
            .filter(|slot| slot.record.peer != self.config.me)
            .take(4)
            .map(|slot| Announcement {
                peer: slot.record.peer,
                version: slot.record.version,
                digest: slot.record.digest,
                issued: compact.issued,
                incarnation: compact.incarnation,
                signature: compact.signature,
            })
            .collect();
        // Try each candidate until the signature verifies. If none does, the entry probably changed
        // after the catalogs were compared, so count the failure but do not report it.
        let mut outcome = Err(Refusal::Superseded);
        for announcement in &candidates {
            outcome = self.take_announcement(now, Route::direct(from), announcement, out);
            if outcome != Err(Refusal::Signature) {
                break;
            }
        }
        if let Err(reason) = outcome {
            self.counters.count(reason);
        }
    }
}

/// Splits the entries of one reply into messages of about `PIECE_BYTES`.
#[derive(Default)]
struct Pieces {
    closed: Vec<Vec<Carried>>,
    open: Vec<Carried>,
    open_bytes: usize,
    bytes: usize,
    overflown: bool,
}

impl Pieces {
    /// Adds an entry. Returns false if the reply is full.
    fn add(&mut self, carried: Carried) -> bool {
        // Always accept the first entry, whatever its size.
        if self.bytes > 0 && self.bytes + carried.entry.len() > ANSWER_BYTES {
            self.overflown = true;
            return false;
        }
        self.bytes += carried.entry.len();
        if !self.open.is_empty() && self.open_bytes + carried.entry.len() > PIECE_BYTES {
            self.closed.push(core::mem::take(&mut self.open));
            self.open_bytes = 0;
        }
        self.open_bytes += carried.entry.len();
        self.open.push(carried);
        true
    }
}
