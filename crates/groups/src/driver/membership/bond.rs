//! Establishes and closes a group's bonds with its peers.

use {
    super::{
        admission::{Rights, not_allowed},
        commands,
        handshake::Handshake,
        refusals::Evidence,
    },
    crate::{
        bond::{BondControl, BondState},
        driver::{
            inbox::{Action, Command, Inbox, Slot},
            io::{Io, backoff, peer_key},
            member::Member,
            timers::Timer,
        },
        event::{Event, Side},
        lanes::{Frame, Hello, LaneSender},
        peer_policy::{Side as Role, Verdict},
    },
    bytes::Bytes,
    core::time::Duration,
    iroh::endpoint::ApplicationClose,
    mosaik_peers::{
        peer::PeerInfo,
        tickets::Denial,
        transport::{
            close::{self, ProtocolViolation, UnexpectedClose, groups as reasons},
            links::Links,
        },
        util::{PeerId, random_u64},
    },
    mosaik_primitives::{Digest, time::Instant},
    mosaik_protocol::consensus::{Input, PeerKey},
    std::{collections::btree_map::Entry, sync::Arc},
};

/// How many failures the refusal of a keeper counts as if it has not opened the group yet. This
/// spares it the quick retries of thousands of groups. It sends a hello when it opens the group.
const UNOPENED_FAILURES: u32 = 6;

/// An established bond.
pub(crate) struct Up {
    /// The number by which the peer's driver identifies this group.
    pub(crate) slot: Slot,
    pub(crate) lane: Arc<LaneSender>,
    pub(crate) state: Arc<BondState>,
    /// Whether the peer has tried to write without a writer ticket.
    pub(crate) write_attempted: bool,
    pub(super) screening: super::peer_policy::Screening,
    pub(super) urgency: super::urgency::Urgency,
}

pub(crate) struct Bond {
    pub(crate) peer: PeerId,
    handshake: Handshake,
    pub(crate) up: Option<Up>,
    /// When the handshake times out, or the next attempt starts.
    timer: Option<Instant>,
    /// When the tickets of a bonded peer are checked again, in real time.
    expiry: Option<Instant>,
    /// Whether the last attempt failed and `timer` is waiting out the retry delay.
    is_backing_off: bool,
    failures: u32,
    /// The peer's rights at the last ticket check.
    rights: Option<Rights>,
    pub(super) side: Option<Role>,
    /// The value type in the peer's hello.
    value_type: u32,
    pub(crate) evidence: Evidence,
}

impl Bond {
    pub(super) const fn awaits_hello(&self) -> bool {
        self.up.is_none() && self.handshake.has_sent_hello()
    }

    fn new(peer: PeerId) -> Self {
        Self {
            peer,
            handshake: Handshake::default(),
            up: None,
            timer: None,
            expiry: None,
            is_backing_off: false,
            failures: 0,
            rights: None,
            side: None,
            value_type: 0,
            evidence: Evidence::default(),
        }
    }
}

enum HelloDecision {
    Accepted(Rights),
    Refused(ApplicationClose),
    /// The peer's tickets must be validated first. Its hello is handled again afterwards.
    NeedsValidation(PeerInfo),
}

/// Returns whether a newer entry than `info` could give the sender of `hello` more rights. A hello
/// often overtakes the entry with a ticket that was added just before.
fn may_lack_tickets(info: &PeerInfo, verdict: &Result<Rights, Denial>, hello: &Hello) -> bool {
    match verdict {
        // A writer adds its ticket before it joins, so an entry that lists the group has it.
        Ok(rights) => !rights.may_write() && !info.groups().contains(&hello.group),
        Err(_) => true,
    }
}

/// Lets the application's `Bond` handle close the bond and read its RTT.
struct Control {
    slot: Slot,
    peer: PeerId,
    inbox: Arc<Inbox>,
    links: Links,
}

impl BondControl for Control {
    fn close(&self, reason: ApplicationClose) {
        let (peer, code) = (self.peer, code_of(&reason));
        self.inbox.act(self.slot, Action::CloseBond { peer, code });
    }

    fn rtt(&self) -> Option<Duration> {
        self.links.rtt(&self.peer)
    }
}

fn code_of(reason: &ApplicationClose) -> u32 {
    u32::try_from(reason.error_code.into_inner()).unwrap_or(u32::MAX)
}

/// Converts a wire code to a close reason. Application-defined codes have no text.
fn application_close(code: u32) -> ApplicationClose {
    close::find(u64::from(code)).map_or_else(
        || ApplicationClose {
            error_code: code.into(),
            reason: Bytes::new(),
        },
        Into::into,
    )
}

impl Member {
    pub(crate) fn want(&mut self, peer: PeerId, io: &mut Io) {
        if self.leaving.is_some() {
            return;
        }
        let key = peer_key(&peer);
        if self.membership.bonds.contains_key(&key) {
            return;
        }
        self.membership.bonds.insert(key, Bond::new(peer));
        io.peers.join(peer, self.slot);
        self.send_hello(key, io);
    }

    /// Handles a peer that discovery no longer lists in the group. An established bond stays.
    pub(crate) fn unwant(&mut self, key: PeerKey, io: &mut Io) {
        if self
            .membership
            .bonds
            .get(&key)
            .is_some_and(|bond| bond.up.is_none())
        {
            self.forget(key, io);
        }
    }

    fn forget(&mut self, key: PeerKey, io: &mut Io) {
        if let Some(mut bond) = self.membership.bonds.remove(&key) {
            io.timers
                .set(Timer::Bond(self.slot, key), &mut bond.timer, None);
            io.peers.leave(&bond.peer, self.slot, &mut io.timers);
            self.review_refusals(io);
        }
    }

    /// Sends a hello (the handshake message) if the outgoing stream to the peer is open.
    pub(crate) fn send_hello(&mut self, key: PeerKey, io: &mut Io) {
        let Some(bond) = self.membership.bonds.get_mut(&key) else {
            return;
        };
        let Some((lane, link)) = io.peers.main(&bond.peer) else {
            return;
        };
        let (id, peer_policy) = (*self.config.group_id(), self.shared.peer_policy());
        if peer_policy.is_none() && self.shared.kept.is_some() {
            return;
        }
        if !bond.handshake.has_sent_hello() {
            bond.evidence.offered = io.discovery.ticket_version();
        }
        let (nonce, heard) = bond.handshake.next_hello(random_u64());
        let hello = Frame::Hello(Hello {
            group: id,
            slot: self.slot,
            nonce,
            heard,
            side: peer_policy.map(|policy| policy.side),
            value_type: self.config.naming.value_type,
            proof: self
                .config
                .key()
                .generate_proof(link, io.links.local_id(), id),
        });
        let full = lane.send(hello).is_err();
        if bond.up.is_none() {
            let expires_at = io.now + io.config.handshake_timeout;
            let timer = Timer::Bond(self.slot, key);
            io.timers.set(timer, &mut bond.timer, Some(expires_at));
        }
        if full {
            io.peers.abort(&bond.peer, ProtocolViolation::REASON.code);
        }
    }

    /// Handles a hello. `peer` is the authenticated identity of the lane's connection.
    pub(crate) fn on_hello(&mut self, peer: PeerId, hello: &Hello, io: &mut Io) {
        self.answer_hello(peer, hello, !self.may_fetch(&peer), io);
    }

    /// Returns whether the decision on a peer may wait until its current entry is fetched. For a
    /// bonded peer it may not, or the peer could outlast its ticket by answering slowly.
    fn may_fetch(&self, peer: &PeerId) -> bool {
        self.membership.up(&peer_key(peer)).is_none()
    }

    /// Accepts or refuses a hello. Unless the known entry `is_final`, fetches the peer's current
    /// entry before refusing it.
    fn answer_hello(&mut self, peer: PeerId, hello: &Hello, is_final: bool, io: &mut Io) {
        let rights = match self.admit(peer, hello, is_final, io) {
            HelloDecision::Accepted(rights) => rights,
            HelloDecision::NeedsValidation(info) => {
                return self.start_validation(info, Some(*hello), io);
            }
            HelloDecision::Refused(reason) => {
                let code = code_of(&reason);
                if code == reasons::NotAllowed::REASON.code {
                    self.authenticate_refusal(peer_key(&peer), hello, io);
                }
                io.peers.answer(peer, hello.refusal(code));
                if let Some(bond) = self.membership.bonds.get_mut(&peer_key(&peer)) {
                    bond.evidence.is_rejected = code != close::UnknownPeer::REASON.code;
                }
                return self.refused(peer, reason, Side::Local);
            }
        };
        let key = peer_key(&peer);
        let slot = self.slot;
        let bond = self.membership.bonds.entry(key).or_insert_with(|| {
            io.peers.join(peer, slot);
            Bond::new(peer)
        });
        bond.rights = Some(rights);
        bond.evidence.is_proven = true;
        bond.side = hello.side;
        bond.value_type = hello.value_type;
        io.peers.set_proven(&peer);
        let heard = bond.handshake.receive_hello(hello);
        if heard.renewed {
            self.take_down(key, UnexpectedClose.into(), io);
        }
        if heard.reply {
            self.send_hello(key, io);
        }
        self.try_up(key, io);
        self.review_refusals(io);
    }

    /// Sends a hello before refusing a peer's tickets. The hello proves that this node has the
    /// group key, so the peer can trust the refusal. It is sent only once per handshake attempt, or
    /// two nodes that refuse each other would exchange hellos forever.
    fn authenticate_refusal(&mut self, key: PeerKey, hello: &Hello, io: &mut Io) {
        let Some(bond) = self.membership.bonds.get_mut(&key) else {
            return;
        };
        bond.evidence.is_proven = false;
        let is_new =
            std::mem::replace(&mut bond.evidence.refused_nonce, hello.nonce) != hello.nonce;
        if is_new && hello.heard == 0 && bond.up.is_none() {
            self.send_hello(key, io);
        }
        self.review_refusals(io);
    }

    /// Records the reason that a peer gave for refusing or ending a bond.
    fn note_reason(&mut self, key: PeerKey, code: u32, io: &mut Io) {
        if let Some(bond) = self.membership.bonds.get_mut(&key) {
            let is_refusal = code == reasons::NotAllowed::REASON.code;
            bond.evidence.refuses_us = is_refusal.then(|| bond.evidence.offered.clone());
        }
        self.review_refusals(io);
    }

    /// Returns whether the peer's tickets allowed writes at the last check.
    pub(crate) fn could_write(&self, peer: &PeerId) -> bool {
        let rights = self
            .membership
            .bonds
            .get(&peer_key(peer))
            .and_then(|bond| bond.rights);
        rights.is_some_and(|rights| rights.may_write())
    }

    fn admit(&self, peer: PeerId, hello: &Hello, is_final: bool, io: &Io) -> HelloDecision {
        if self.leaving.is_some() {
            return HelloDecision::Refused(reasons::GroupNotFound.into());
        }
        if hello.nonce == 0 || io.peers.incoming(&peer).is_none() {
            return HelloDecision::Refused(reasons::InvalidHandshake.into());
        }
        if !self.has_proven(peer, hello, io) {
            return HelloDecision::Refused(reasons::InvalidProof.into());
        }
        let info = io.discovery.entry(&peer);
        let Some(info) = info.filter(|info| info.as_signed().is_some()) else {
            self.resolve_peer(peer, io);
            return HelloDecision::Refused(close::UnknownPeer.into());
        };
        match self.membership.admission.of(&info) {
            None => HelloDecision::NeedsValidation(info),
            Some(verdict) if !is_final && may_lack_tickets(&info, &verdict, hello) => {
                HelloDecision::NeedsValidation(info)
            }
            // A refusal would make the peer report that it has no ticket.
            Some(Err(why)) if why == Denial::PENDING => HelloDecision::NeedsValidation(info),
            Some(Ok(rights)) => match self.validate_side(&info, hello.side) {
                Verdict::Bond => HelloDecision::Accepted(rights),
                Verdict::Later => HelloDecision::Refused(close::UnknownPeer.into()),
                Verdict::Never => HelloDecision::Refused(reasons::GroupNotFound.into()),
            },
            Some(Err(why)) => HelloDecision::Refused(not_allowed(&why)),
        }
    }

    /// Returns whether `hello` proves, for the current connection, that the peer has the group key.
    fn has_proven(&self, peer: PeerId, hello: &Hello, io: &Io) -> bool {
        let (link, key) = (io.peers.incoming(&peer), self.config.key());
        link.is_some_and(|link| key.validate_proof(link, hello.proof, hello.group))
    }

    /// Starts validating the peer's tickets. Its hello, if any, is handled again afterwards.
    fn start_validation(&mut self, info: PeerInfo, hello: Option<Hello>, io: &Io) {
        let peer = *info.id();
        let validating = self.membership.validating.entry(peer_key(&peer));
        let is_running = matches!(validating, Entry::Occupied(_));
        let waits = validating.or_default();
        *waits = hello.or(*waits);
        if is_running {
            return;
        }
        let (admission, inbox) = (self.membership.admission.clone(), Arc::clone(&io.inbox));
        let (slot, limits) = (self.slot, io.links.limits().clone());
        let (discovery, may_fetch) = (io.discovery.clone(), self.may_fetch(&peer));
        io.links.tasks().spawn(async move {
            // An existing bond must end at once, so only a hello waits for a pending challenge.
            match hello {
                Some(hello) => {
                    admission.validate_after_challenge(&info, &limits).await;
                    let verdict = admission.of(&info);
                    if may_fetch
                        && verdict.is_none_or(|verdict| may_lack_tickets(&info, &verdict, &hello))
                        && let Some(newer) = discovery.refresh(peer).await
                        && newer.update_version() != info.update_version()
                    {
                        admission.validate_after_challenge(&newer, &limits).await;
                    }
                }
                None => admission.validate(&info).await,
            }
            let nonce = hello.map_or(0, |hello| hello.nonce);
            inbox.notify(Command::Validated { peer, slot, nonce });
        });
    }

    pub(crate) fn on_validated(&mut self, peer: PeerId, nonce: u64, io: &mut Io) {
        let key = peer_key(&peer);
        match self.membership.validating.remove(&key).flatten() {
            // The proof of the group key is tied to a connection, which may have changed during
            // validation. Check the proof again; if it is stale, the peer will send a new hello.
            Some(hello) if self.has_proven(peer, &hello, io) => {
                self.answer_hello(peer, &hello, hello.nonce == nonce, io);
                // The hello may have overtaken a periodic check, which would then never recur.
                if self.membership.up(&key).is_some() {
                    self.check_ticket(key, io);
                }
            }
            _ => self.check_ticket(key, io),
        }
    }

    /// Fetches an unknown peer's entry, and then sends it a hello.
    fn resolve_peer(&self, peer: PeerId, io: &Io) {
        let (discovery, inbox) = (io.discovery.clone(), Arc::clone(&io.inbox));
        let slot = self.slot;
        io.links.tasks().spawn(async move {
            if discovery.resolve(peer).await.is_some() {
                inbox.notify(Command::Resolved { peer, slot });
            }
        });
    }

    /// Brings a bond up once both sides have accepted each other.
    fn try_up(&mut self, key: PeerKey, io: &mut Io) {
        let Some(bond) = self.membership.bonds.get_mut(&key) else {
            return;
        };
        let (Some(slot), true) = (bond.handshake.their_slot(), bond.handshake.is_up()) else {
            return;
        };
        if bond.up.is_some() {
            return;
        }
        let peer = bond.peer;
        let Some((lane, link)) = io.peers.main(&peer) else {
            return;
        };
        let lane = Arc::clone(lane);
        // The bond id is derived from a connection's secret, so both nodes must pick the same
        // connection. They use the one on which the node with the lower peer id sends.
        let named = if io.local() < peer {
            Some(link)
        } else {
            io.peers.incoming(&peer)
        };
        let id = named.map_or_else(Digest::zero, |link| {
            link.shared_random("mosaik.group.bond.id")
        });
        let control = Control {
            slot: self.slot,
            peer,
            inbox: Arc::clone(&io.inbox),
            links: io.links.clone(),
        };
        let Some(rights) = bond.rights else {
            return;
        };
        let info = io.discovery.entry(&peer);
        let entry = info.as_ref().and_then(PeerInfo::as_signed);
        let Some(cell) = entry.and_then(|entry| io.peers.cell(&peer, entry)) else {
            // The peer has left the catalog. Let the handshake time out.
            return;
        };
        let state = BondState::new(id, cell, lane.level(), control);
        // The grants or the peer's credentials may have changed since its hello.
        let (grants, entry) = (self.shared.grants(), state.entry());
        if grants.is_some_and(|grants| grants.bond_verdict(&entry, bond.side) != Verdict::Bond) {
            return;
        }
        let is_outdated = self
            .shared
            .peer_policy()
            .is_some_and(|peer_policy| Some(lane.level()) < peer_policy.keepers_level);
        if is_outdated && bond.side.is_some_and(|side| side.is_keeper) {
            return;
        }
        if !commands::announce(&self.config, &lane, slot) || bond.evidence.conflict.is_some() {
            return;
        }
        state.set_may_write(
            rights.may_write() && grants.is_none_or(|grants| grants.access.trusts(&entry)),
        );
        state.set_value_type(bond.value_type);
        self.shared.bonds.insert(peer, Arc::clone(&state));
        let Some(bond) = self.membership.bonds.get_mut(&key) else {
            return;
        };
        bond.up = Some(Up {
            slot,
            lane,
            state,
            write_attempted: false,
            screening: super::peer_policy::Screening::default(),
            urgency: super::urgency::Urgency::default(),
        });
        bond.failures = 0;
        bond.evidence.refuses_us = None;
        bond.is_backing_off = false;
        let delay = self.membership.admission.revalidate_after(&rights);
        let (timer, at) = (
            Timer::Bond(self.slot, key),
            delay.map(|left| io.real_now() + left),
        );
        io.timers.set(timer, &mut bond.timer, None);
        io.expiries.set(timer, &mut bond.expiry, at);
        self.shared.metrics.bonds.increment(1.0);
        self.review_refusals(io);
        self.shared.notify(Event::Bonded(peer));
        self.handle(Input::LinkUp(key), io);
    }

    pub(crate) fn take_down(&mut self, key: PeerKey, reason: ApplicationClose, io: &mut Io) {
        let Some(bond) = self.membership.bonds.get_mut(&key) else {
            return;
        };
        let Some(up) = bond.up.take() else {
            return;
        };
        let peer = bond.peer;
        io.expiries
            .set(Timer::Bond(self.slot, key), &mut bond.expiry, None);
        self.log.forget_peer(&key);
        self.shared.bonds.remove(&peer);
        up.state.set_closed(reason.clone());
        self.shared.metrics.bonds.decrement(1.0);
        self.shared.notify(Event::Unbonded { peer, reason });
        self.handle(Input::LinkDown(key), io);
        self.review_refusals(io);
    }

    pub(crate) fn on_lane_opened(&mut self, key: PeerKey, io: &mut Io) {
        if self
            .membership
            .bonds
            .get(&key)
            .is_some_and(|bond| !bond.is_backing_off)
        {
            self.send_hello(key, io);
        }
    }

    /// Resets the handshake after a stream to or from the peer breaks. An established bond is set
    /// up again as soon as there is a new stream. A handshake in progress counts as a failed
    /// attempt.
    pub(crate) fn on_lanes_lost(&mut self, key: PeerKey, io: &mut Io) {
        let Some(bond) = self.membership.bonds.get_mut(&key) else {
            return;
        };
        bond.evidence = Evidence::default();
        let (was_up, had_sent_hello) = (bond.up.is_some(), bond.handshake.has_sent_hello());
        self.take_down(key, UnexpectedClose.into(), io);
        self.review_refusals(io);
        if !self.is_wanted(key) {
            self.forget(key, io);
        } else if was_up {
            if let Some(bond) = self.membership.bonds.get_mut(&key) {
                bond.handshake.reset();
            }
            self.send_hello(key, io);
        } else if had_sent_hello {
            self.schedule_retry(key, io);
        }
    }

    pub(crate) fn on_refused(&mut self, peer: PeerId, nonce: u64, code: u32, io: &mut Io) {
        let key = peer_key(&peer);
        let current = self
            .membership
            .bonds
            .get(&key)
            .is_some_and(|bond| bond.up.is_none() && bond.handshake.nonce() == nonce);
        if current {
            self.note_reason(key, code, io);
            self.refused(peer, application_close(code), Side::Peer);
            if self.config.naming.is_unlisted
                && code == reasons::GroupNotFound::REASON.code
                && let Some(bond) = self.membership.bonds.get_mut(&key)
            {
                bond.failures = bond.failures.max(UNOPENED_FAILURES);
            }
            self.schedule_retry(key, io);
        }
    }

    fn refused(&self, peer: PeerId, reason: ApplicationClose, by: Side) {
        debug!(
            group = ?self.config.group_id(), peer = %peer.fmt_short(), %reason, ?by,
            "bond handshake failed",
        );
        self.shared.metrics.refusals.increment(1);
        // Do not report `UnknownPeer` to the application. That refusal is temporary: it ends once
        // the refusing node has fetched the other node's discovery entry.
        if reason.error_code != close::UnknownPeer::REASON.code.into() {
            self.shared.notify(Event::Refused { peer, reason, by });
        }
    }

    pub(crate) fn on_bye(&mut self, peer: PeerId, code: u32, io: &mut Io) {
        let key = peer_key(&peer);
        self.note_reason(key, code, io);
        self.take_down(key, application_close(code), io);
        self.schedule_retry(key, io);
    }

    pub(crate) fn close_bond(&mut self, key: PeerKey, code: u32, io: &mut Io) {
        self.end_bond(key, code, application_close(code), io);
    }

    /// Closes a bond, sending `code` to the peer and reporting `reason` to the application.
    fn end_bond(&mut self, key: PeerKey, code: u32, reason: ApplicationClose, io: &mut Io) {
        let Some(bond) = self.membership.bonds.get(&key) else {
            return;
        };
        if let Some(up) = &bond.up {
            let slot = up.slot;
            // If the send queue is full, `Bye` is lost and the peer notices when the stream closes.
            let _ = up.lane.send(Frame::Bye { slot, code });
        }
        self.take_down(key, reason, io);
        self.schedule_retry(key, io);
    }

    fn schedule_retry(&mut self, key: PeerKey, io: &mut Io) {
        if !self.is_wanted(key) || self.leaving.is_some() {
            self.forget(key, io);
            return;
        }
        let Some(bond) = self.membership.bonds.get_mut(&key) else {
            return;
        };
        bond.handshake.reset();
        bond.is_backing_off = true;
        bond.failures += 1;
        let at = io.now + backoff(bond.failures);
        io.timers
            .set(Timer::Bond(self.slot, key), &mut bond.timer, Some(at));
    }

    pub(crate) fn on_bond_timer(&mut self, key: PeerKey, io: &mut Io) {
        let Some(bond) = self.membership.bonds.get_mut(&key) else {
            return;
        };
        bond.timer = None;
        bond.is_backing_off = false;
        let peer = bond.peer;
        if bond.handshake.has_sent_hello() {
            let reason = reasons::Timeout::REASON.into();
            self.refused(peer, reason, Side::Local);
            self.schedule_retry(key, io);
        } else {
            self.send_hello(key, io);
        }
    }

    pub(crate) fn on_expiry(&mut self, key: PeerKey, io: &mut Io) {
        if let Some(bond) = self.membership.bonds.get_mut(&key) {
            bond.expiry = None;
            self.check_ticket(key, io);
        }
    }

    /// Revalidates the peer's tickets. Called on expiry, when its entry changes, and periodically.
    pub(crate) fn check_ticket(&mut self, key: PeerKey, io: &mut Io) {
        let Some(bond) = self.membership.bonds.get_mut(&key) else {
            return;
        };
        let Some(up) = &bond.up else {
            // If this node has rejected the peer's tickets, retry the handshake without waiting for
            // the backoff, because the peer may have a valid ticket now.
            if bond.evidence.refused_nonce != 0 {
                self.send_hello(key, io);
            }
            return;
        };
        // If the peer has left the catalog, use its last known entry.
        let known = io.discovery.entry(&bond.peer);
        let info = known.unwrap_or_else(|| PeerInfo::signed(up.state.entry(), None));
        let grants = self.shared.grants();
        if grants.is_some_and(|grants| grants.bond_verdict(&info, bond.side) != Verdict::Bond) {
            return self.close_bond(key, reasons::GroupNotFound::REASON.code, io);
        }
        match self.membership.admission.of(&info) {
            // Keep the bond unchanged until validation finishes.
            None => self.start_validation(info, None, io),
            Some(Ok(rights)) => {
                bond.rights = Some(rights);
                up.state.set_may_write(
                    rights.may_write() && grants.is_none_or(|grants| grants.access.trusts(&info)),
                );
                let delay = self.membership.admission.revalidate_after(&rights);
                let at = delay.map(|left| io.real_now() + left);
                io.expiries
                    .set(Timer::Bond(self.slot, key), &mut bond.expiry, at);
            }
            Some(Err(why)) => {
                let code = reasons::NotAllowed::REASON.code;
                self.end_bond(key, code, not_allowed(&why), io);
            }
        }
    }

    fn is_wanted(&self, key: PeerKey) -> bool {
        self.membership.wanted.contains(&key)
    }
}
