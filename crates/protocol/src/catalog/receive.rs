//! Handles incoming entries, announcements, leave messages and suspicions.

use {
    super::{
        detector::FEW_NODES,
        io::{Departure, Event, Output, Outputs, Refusal},
        machine::Catalog,
        message::{Carried, Dated, Gossip, Message, Request},
        pulls::Claim,
        store::{EntryStatus, Latest, Merged, Slot},
        types::{Announcement, Authority, Farewell, NodeKey, Record, Suspicion, Version},
        unproven::Kept,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::{Digest, time::Instant},
};

/// A suspected peer that was heard from within this time is probably alive. It is told of the
/// suspicion, so that it can refute it.
const ALIVE_WITHIN: Duration = Duration::from_millis(700);

/// How an entry or statement reached this node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    /// The immediate sender, or `None` if the program supplied the data.
    pub(super) from: Option<NodeKey>,
    /// Whether the data arrived by broadcast rather than in a direct message.
    pub(super) broadcast: bool,
}

impl Route {
    pub(super) const fn broadcast(from: NodeKey) -> Self {
        Self {
            from: Some(from),
            broadcast: true,
        }
    }

    pub(super) const fn direct(from: NodeKey) -> Self {
        Self {
            from: Some(from),
            broadcast: false,
        }
    }
}

impl<A: Authority> Catalog<A> {
    pub(super) fn receive(
        &mut self,
        now: Instant,
        route: Route,
        gossip: Gossip,
        out: &mut Outputs,
    ) {
        let outcome = match gossip {
            Gossip::Entry(entry) => self.take_unsolicited_entry(now, route, entry, out),
            Gossip::Call {
                announcement,
                topics,
            } => {
                let is_known = self.knows(&announcement.peer);
                if self.view.is_on && !is_known && !self.is_called(&topics) {
                    Err(Refusal::OfNoInterest)
                } else {
                    self.take_announcement(now, route, &announcement, out)
                }
            }
            Gossip::Announcement(announcement) => {
                if self.view.is_on && route.broadcast && !self.knows(&announcement.peer) {
                    Err(Refusal::OfNoInterest)
                } else {
                    self.take_announcement(now, route, &announcement, out)
                }
            }
            Gossip::Farewell(farewell) => self.take_farewell(now, route, farewell, out),
            Gossip::Suspicion(suspicion) => self.take_suspicion(now, route, &suspicion, out),
        };
        if let Err(reason) = outcome {
            self.refuse(route.from, reason, out);
        }
    }

    fn knows(&self, peer: &NodeKey) -> bool {
        self.store.slot(peer).is_some() || *peer == self.config.me
    }

    /// Handles an entry that this node did not request. In a large network, also forwards the
    /// entry if it is new and was sent directly instead of being broadcast.
    fn take_unsolicited_entry(
        &mut self,
        now: Instant,
        route: Route,
        entry: Bytes,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        let carried = Carried {
            entry,
            latest: None,
        };
        let outcome = self.take_entry(now, route, &carried, out);
        let outcome = outcome.map(|(_, merged)| merged);
        let is_new = matches!(
            outcome,
            Ok(Merged::Discovered | Merged::Updated) | Err(Refusal::OfNoInterest)
        );
        let fits = self.config.fits_gossip(carried.entry.len());
        if !self.view.is_on || route.broadcast || !is_new || !fits {
            return outcome.map(drop);
        }
        let peer = self.authority.inspect(&carried.entry)?.peer;
        let gossip = Gossip::Entry(carried.entry);
        if route.from == Some(peer) && outcome != Ok(Merged::Updated) {
            // Broadcast on behalf of a joining node, which has no gossip neighbours yet.
            Self::broadcast(&gossip, out);
        } else if outcome.is_ok() {
            // Forward the change to this node's ring neighbours, so that it reaches all peers that
            // share a topic with the entry.
            self.flood(route.from, &peer, &gossip, out);
        }
        outcome.map(drop)
    }

    pub(super) fn feed(&mut self, now: Instant, entry: &Bytes, out: &mut Outputs) {
        let carried = Carried {
            entry: entry.clone(),
            latest: None,
        };
        let route = Route {
            from: None,
            broadcast: false,
        };
        if entry.len() > self.config.limits.entry_bytes {
            return self.refuse(None, Refusal::EntryTooLarge, out);
        }
        let peer = match self.authority.inspect(entry) {
            Ok(head) => head.peer,
            Err(fault) => return self.refuse(None, fault.into(), out),
        };
        self.view.fed(peer, true);
        match self.take_entry(now, route, &carried, out) {
            // Other nodes may be meeting that peer right now, so one comparison can miss them.
            Ok((_, Merged::Discovered)) if self.belongs_on_rings(&peer) => self.syncs.hurry(now),
            Ok(_) => {}
            Err(reason) => self.refuse(None, reason, out),
        }
        self.view.fed(peer, self.store.up().contains_key(&peer));
    }

    /// Verifies and merges an entry. Returns its peer and the effect on the catalog.
    pub(super) fn take_entry(
        &mut self,
        now: Instant,
        route: Route,
        carried: &Carried,
        out: &mut Outputs,
    ) -> Result<(NodeKey, Merged), Refusal> {
        if carried.entry.len() > self.config.limits.entry_bytes {
            return Err(Refusal::EntryTooLarge);
        }
        let head = self.authority.inspect(&carried.entry)?;
        let mut record = Record::new(head, carried.entry.clone());
        let (peer, version) = (record.peer, record.version);
        if peer == self.config.me {
            self.check_superseded((version, record.digest), out);
            return Err(Refusal::Superseded);
        }
        let mut had = &[][..];
        match self.store.up().get(&peer) {
            Some(slot) if slot.record.digest == record.digest => {
                record.topics.clone_from(&slot.record.topics);
            }
            known => {
                had = known.map_or(had, |slot| &slot.record.topics);
                record = record.about(self.authority.topics(&carried.entry));
            }
        }
        let has_new_topic = record.topics.iter().any(|t| had.binary_search(t).is_err());
        let mut latest = Latest::of_entry(head.issued);
        if let Some(dated) = carried.latest.filter(|dated| dated.issued > head.issued) {
            let Dated {
                issued,
                incarnation,
                signature,
            } = dated;
            let digest = record.digest;
            let announcement = Announcement {
                peer,
                version,
                digest,
                issued,
                incarnation,
                signature,
            };
            if !announcement.verify(&self.config.network, &self.authority) {
                return Err(Refusal::Signature);
            }
            latest = Latest::of(&announcement);
        }
        let merged = if self.should_store(&record) {
            self.store.admit(self.wall(now), record, latest)
        } else {
            Err(self.discard(now, &record, carried, out))
        };
        if let Err(reason) = merged {
            self.check_clock_skew(now, route, peer, reason, out);
        }
        let running = self.running(now);
        self.pulls.done(running, &peer, version, route.from);
        self.awaited_no_more(&peer, out);
        if merged == Err(Refusal::Departed)
            && let Some(from) = route.from.filter(|_| !route.broadcast)
            && let Some(farewell) = self.store.farewell_of(&peer)
        {
            self.send(from, &Message::Direct(Gossip::Farewell(*farewell)), out);
        }
        let merged = merged?;
        self.merged(now, &peer, merged, route, out);
        if has_new_topic
            && merged != Merged::Refreshed
            && self.view.is_on
            && self.belongs_on_rings(&peer)
        {
            self.answer_call(now, peer, out);
        }
        Ok((peer, merged))
    }

    /// Runs after an update about a peer was stored: emits events, forwards the update, and clears
    /// the suspicions that it refutes.
    fn merged(
        &mut self,
        now: Instant,
        peer: &NodeKey,
        merged: Merged,
        route: Route,
        out: &mut Outputs,
    ) {
        // If the peer is still marked down, the update predates its failure and needs no action.
        let Some(slot) = self.store.up().get(peer) else {
            return;
        };
        let record = slot.record.clone();
        let (version, incarnation) = (record.version, slot.latest.incarnation);
        let announcement = slot.announcement();
        let running = self.running(now);
        if merged == Merged::Discovered
            && incarnation > 0
            && self.counters.down > 0
            && self.len() > FEW_NODES
        {
            // The peer's refutation has come only after it was dropped.
            self.false_alarms.record(now, *peer);
        }
        let refuted = self.detector.announced(running, peer, version, incarnation);
        if let Some(announcement) = announcement.filter(|_| refuted) {
            self.false_alarms.record(now, *peer);
            self.flood(route.from, peer, &Gossip::Announcement(announcement), out);
        }
        // Rebroadcast a change that came directly from its author. The author's own broadcast may
        // have been lost for lack of gossip neighbours.
        let firsthand = !route.broadcast && route.from == Some(*peer);
        let rebroadcasts = firsthand && self.is_small();
        if rebroadcasts && matches!(merged, Merged::Discovered | Merged::Updated) {
            if self.config.fits_gossip(record.bytes.len()) {
                Self::broadcast(&Gossip::Entry(record.bytes.clone()), out);
            }
            if let Some(announcement) = announcement {
                Self::broadcast(&Gossip::Announcement(announcement), out);
            }
        }
        match merged {
            Merged::Discovered => {
                self.counters.discovered += 1;
                self.update_ring_member(*peer);
                out.push_back(Output::Event(Event::Discovered(record)));
                if self.view.is_on {
                    self.add_to_view(*peer, out);
                } else {
                    self.update_view_mode(now, out);
                }
            }
            Merged::Updated => {
                if self.view.is_on {
                    self.update_ring_member(*peer);
                }
                // The peer may have become idle, or busy.
                self.detector.members_changed |= self.detector.is_watched(peer);
                self.counters.updated += 1;
                out.push_back(Output::Event(Event::Updated(record)));
            }
            Merged::Refreshed => self.counters.announcements += 1,
        }
        for (route, report) in self.unproven.proven(peer, (version, incarnation)) {
            if let Err(reason) = self.take_suspicion(now, route, &report, out) {
                self.refuse(route.from, reason, out);
            }
        }
    }

    pub(super) fn pull(
        &mut self,
        now: Instant,
        peer: NodeKey,
        version: Version,
        source: NodeKey,
        claim: Claim,
    ) -> bool {
        let running = self.running(now);
        self.pulls.add(running, peer, version, source, claim)
    }

    /// Requests this node's own entry from a peer that claims to hold a newer version. The claim is
    /// not trusted until the signed entry arrives.
    pub(super) fn pull_own(&self, from: NodeKey, version: Version, out: &mut Outputs) {
        let peer = self.config.me;
        self.send(from, &Message::Pull(vec![Request { peer, version }]), out);
    }

    /// Asks the driver to republish this node's entry if `rank`, from a message that this node once
    /// signed, is newer than that entry. This can happen after a restart with the clock set back.
    fn check_superseded(&self, rank: (Version, Digest), out: &mut Outputs) {
        if self.is_newer_than_own(rank) {
            out.push_back(Output::Superseded(rank.0));
        }
    }

    /// Returns whether an entry with this version and digest would replace this node's current one.
    pub(super) fn is_newer_than_own(&self, rank: (Version, Digest)) -> bool {
        let is_newer = |own: &Slot| (own.record.version, own.record.digest) < rank;
        self.own().is_none_or(is_newer)
    }

    pub(super) fn take_announcement(
        &mut self,
        now: Instant,
        route: Route,
        announcement: &Announcement,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        let peer = announcement.peer;
        if peer == self.config.me {
            if !announcement.verify(&self.config.network, &self.authority) {
                return Ok(());
            }
            self.check_superseded((announcement.version, announcement.digest), out);
            return Ok(());
        }
        let status = self.store.classify(self.wall(now), announcement);
        if let Err(reason) = status {
            self.check_clock_skew(now, route, peer, reason, out);
        }
        let status = status?;
        if !announcement.verify(&self.config.network, &self.authority) {
            return Err(Refusal::Signature);
        }
        match status {
            EntryStatus::Missing => {
                let source = route.from.unwrap_or(peer);
                // An entry that is too large for gossip spreads only through its announcement, so
                // forward the announcement to the peers that share a topic with it.
                if self.view.is_on && !route.broadcast && !self.pulls.is_waiting_for(&peer) {
                    let gossip = Gossip::Announcement(*announcement);
                    self.flood(route.from, &peer, &gossip, out);
                }
                self.pull(now, peer, announcement.version, source, Claim::Announced);
            }
            EntryStatus::Known => {
                let merged = self.store.refresh(&peer, Latest::of(announcement))?;
                self.merged(now, &peer, merged, route, out);
            }
        }
        Ok(())
    }

    fn take_farewell(
        &mut self,
        now: Instant,
        route: Route,
        farewell: Farewell,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        let peer = farewell.peer;
        if peer != self.config.me {
            self.store.check_farewell(self.wall(now), &farewell)?;
        }
        if !farewell.verify(&self.config.network, &self.authority) {
            return Err(Refusal::Signature);
        }
        if peer == self.config.me {
            // Use the highest digest, so that the leave message beats any entry of equal version.
            let rank = (farewell.version, Digest::from_bytes([0xff; 32]));
            self.check_superseded(rank, out);
            return Ok(());
        }
        let running = self.running(now);
        self.pulls.done(running, &peer, farewell.version, None);
        self.awaited_no_more(&peer, out);
        if let Some(version) = self.store.depart(farewell) {
            self.departed(peer, version, Departure::Farewell, out);
            self.flood(route.from, &peer, &Gossip::Farewell(farewell), out);
        }
        Ok(())
    }

    fn take_suspicion(
        &mut self,
        now: Instant,
        route: Route,
        suspicion: &Suspicion,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        let peer = suspicion.peer;
        if suspicion.reporter == self.config.me {
            return Err(Refusal::Superseded);
        }
        if self.store.down().contains_key(&peer) || self.store.farewell_of(&peer).is_some() {
            return Err(Refusal::Superseded);
        }
        let Some(slot) = self.store.up().get(&peer) else {
            return Err(Refusal::Stranger);
        };
        let known = (slot.record.version, slot.latest.incarnation);
        let refutation = slot.announcement();
        let named = (suspicion.version, suspicion.incarnation);
        if named < known {
            // This node knows of a newer announcement by the suspect. Send that back as a
            // refutation, unless the suspicion arrived by broadcast.
            if let Some(from) = route.from.filter(|_| !route.broadcast)
                && let Some(announcement) = refutation
            {
                let better = Message::Direct(Gossip::Announcement(announcement));
                self.send(from, &better, out);
            }
            return Err(Refusal::Superseded);
        }
        // Accept a suspicion even if its reporter is marked down. Otherwise two nodes that have
        // marked each other down would ignore each other's suspicions and never refute them.
        if self.store.slot(&suspicion.reporter).is_none() {
            return Err(Refusal::Stranger);
        }
        if !suspicion.verify(&self.config.network, &self.authority) {
            return Err(Refusal::Signature);
        }
        if peer == self.config.me {
            let from = route.from.filter(|_| !route.broadcast);
            // Check whether the suspicion names a version that this process never announced. An
            // earlier run of this node with a fast clock may have used that version, so request the
            // signed entry as proof.
            if named > known {
                if let Some(from) = from.filter(|_| suspicion.version > known.0) {
                    self.pull_own(from, suspicion.version, out);
                }
                return Err(Refusal::Unannounced);
            }
            self.refute(now, from);
            return Ok(());
        }
        if named > known {
            return self.await_proof(now, route, suspicion, out);
        }
        let running = self.running(now);
        if self.detector.suspect(running, suspicion) {
            self.flood(route.from, &peer, &Gossip::Suspicion(*suspicion), out);
        }
        if self.detector.heard_within(running, &peer, ALIVE_WITHIN) {
            self.notify_suspect(peer, out);
        }
        if self.detector.is_watched(&peer) || self.links.contains(&peer) {
            self.detector.probe_now(running, peer);
        }
        Ok(())
    }

    /// Defers a suspicion message that names an unknown version or incarnation of the suspect, and
    /// requests signed proof that it exists. Otherwise, a malicious peer could invent a version
    /// that the suspect cannot refute.
    fn await_proof(
        &mut self,
        now: Instant,
        route: Route,
        suspicion: &Suspicion,
        out: &mut Outputs,
    ) -> Result<(), Refusal> {
        let peer = suspicion.peer;
        let kept = self.unproven.keep(now, route, suspicion);
        match kept {
            Kept::Full => return Err(Refusal::Unannounced),
            Kept::Known => return Ok(()),
            Kept::New | Kept::Again => {}
        }
        if let (Some(from), Some(slot)) = (route.from, self.store.up().get(&peer)) {
            let question = if suspicion.version > slot.record.version {
                let version = suspicion.version;
                Message::Pull(vec![Request { peer, version }])
            } else {
                Message::Announcements {
                    fresh: Vec::new(),
                    wanted: vec![slot.prefix()],
                }
            };
            self.send(from, &question, out);
        }
        // The peers that were asked for proof may be down, so also probe the suspect directly.
        let near = self.detector.is_watched(&peer) || self.links.contains(&peer);
        if kept == Kept::New && (near || !route.broadcast) {
            self.detector.probe_now(self.running(now), peer);
        }
        Ok(())
    }
}
