//! Handles incoming frames and the opening and closing of lanes, the one-way QUIC streams
//! that carry group messages.

use {
    super::{
        backlog::PeerEvent,
        inbox::{Command, Inbox, LaneEvent, LaneId, Slot},
        io::{Io, peer_key},
        member::Member,
        membership::peers::Change,
        run::Driver,
    },
    crate::lanes::{self, Frame, Greeting, LaneKind, Read, Reader, ReaderError},
    core::time::Duration,
    mosaik_peers::{
        transport::{
            close::{ProtocolViolation, groups as reasons},
            links::{Incoming, Links, Protocol},
        },
        util::PeerId,
    },
    mosaik_primitives::codec::Versioned,
    mosaik_protocol::consensus::{Input, PeerKey},
    parking_lot::Mutex,
    std::{
        collections::HashMap,
        sync::{
            Arc, Weak,
            atomic::{AtomicBool, AtomicU64, Ordering},
        },
    },
    tokio::sync::{Semaphore, oneshot},
};

/// Maximum KiB of received frames that may await processing, per peer and kind of lane. A frame
/// larger than this is charged the full amount, so it waits until no others are pending.
const QUOTA_KIB: usize = 4 << 10;
/// An idle lane is closed after this multiple of the handshake timeout, unless its peer has
/// proven that it holds a group key. With the default timeout, a refused member has enough
/// time to retry before its lane is closed.
const IDLE_TIMEOUT_FACTOR: u32 = 8;
/// Maximum size of a lane's first message.
const MAX_HEADER_BYTES: usize = 64;

/// Limits the bytes that a peer has sent but the driver has not yet processed. A peer's
/// lanes of the same kind share one quota, so the peer cannot raise it by opening more.
#[derive(Default)]
struct Quotas(Mutex<HashMap<(PeerId, LaneKind), Weak<Semaphore>>>);

impl Quotas {
    fn of(&self, peer: PeerId, kind: LaneKind) -> Arc<Semaphore> {
        let mut quotas = self.0.lock();
        if let Some(quota) = quotas.get(&(peer, kind)).and_then(Weak::upgrade) {
            return quota;
        }
        quotas.retain(|_, quota| quota.strong_count() > 0);
        let quota = Arc::new(Semaphore::new(QUOTA_KIB));
        quotas.insert((peer, kind), Arc::downgrade(&quota));
        quota
    }
}

pub(super) fn serve(
    links: &Links,
    inbox: &Arc<Inbox>,
    lane_ids: &Arc<AtomicU64>,
    handshake_timeout: Duration,
) {
    let (inbox, lane_ids) = (Arc::clone(inbox), Arc::clone(lane_ids));
    let quotas = Arc::new(Quotas::default());
    let idle_timeout = handshake_timeout * IDLE_TIMEOUT_FACTOR;
    links.serve(Protocol::Groups, move |incoming| {
        let (inbox, quotas) = (Arc::clone(&inbox), Arc::clone(&quotas));
        let lane = lane_ids.fetch_add(1, Ordering::Relaxed);
        async move { accept(incoming, lane, &inbox, &quotas, idle_timeout).await }
    });
}

async fn accept(
    incoming: Incoming,
    lane: LaneId,
    inbox: &Inbox,
    quotas: &Quotas,
    idle_timeout: Duration,
) {
    let Ok(greeting) = Greeting::from_versioned(&incoming.greeting, MAX_HEADER_BYTES) else {
        incoming.refuse(ProtocolViolation).await;
        return;
    };
    let Some((reader, link)) = lanes::serve(incoming).await else {
        return;
    };
    let (alive, replaced) = oneshot::channel();
    let proven = Arc::new(AtomicBool::new(false));
    let (peer, kind) = (link.remote_id(), greeting.kind);
    let notify = |event| {
        inbox.notify(Command::Lane {
            peer,
            lane,
            kind,
            event,
        })
    };
    let accepted = LaneEvent::Accepted {
        link,
        alive,
        proven: Arc::clone(&proven),
    };
    if !notify(accepted) {
        return;
    }
    let mut inbound = IncomingLane {
        reader,
        quota: quotas.of(peer, kind),
        proven,
        idle_timeout,
    };
    let violation = tokio::select! {
        biased;
        violation = inbound.run(notify) => violation,
        // The driver replaced or closed the lane.
        _ = replaced => None,
    };
    inbound.reader.stop(ProtocolViolation::REASON.code);
    notify(LaneEvent::InEnded { violation });
}

struct IncomingLane {
    reader: Reader,
    quota: Arc<Semaphore>,
    proven: Arc<AtomicBool>,
    /// Idle timeout that applies until the peer proves that it holds a group key.
    idle_timeout: Duration,
}

impl IncomingLane {
    fn is_proven(&self) -> bool {
        self.proven.load(Ordering::Acquire)
    }

    /// Reads until the lane ends. Returns the protocol violation, if any.
    async fn run(&mut self, notify: impl Fn(LaneEvent) -> bool) -> Option<String> {
        loop {
            let mut frames = Vec::new();
            match self.read(&mut frames).await {
                Some(Ok(Read::Frames)) => {
                    let bytes: usize = frames.iter().map(Frame::len).sum();
                    let wanted = (bytes >> 10).clamp(1, QUOTA_KIB) as u32;
                    let quota = Arc::clone(&self.quota);
                    let permit = quota.acquire_many_owned(wanted).await.ok()?;
                    if !notify(LaneEvent::Frames { frames, permit }) {
                        return None;
                    }
                }
                Some(Ok(Read::Delayed)) => {
                    if !notify(LaneEvent::Delayed) {
                        return None;
                    }
                }
                Some(Ok(Read::NeedsProof)) => {
                    // Large frames are accepted only once the peer has proven that it has a group
                    // key. That proof may be in a frame that the driver has not processed yet.
                    // Acquiring the whole quota waits until all earlier frames are processed.
                    drop(self.quota.acquire_many(QUOTA_KIB as u32).await.ok()?);
                    if !self.is_proven() {
                        return Some("oversized frame before the group key was proven".to_owned());
                    }
                }
                Some(Err(error)) => return error.violation(),
                // An idle timeout is not a violation. The peer can open another lane later.
                Some(Ok(Read::Finished)) | None => return None,
            }
        }
    }

    /// Reads frames. Returns `None` if the peer idles too long before proving it has a group key.
    async fn read(&mut self, frames: &mut Vec<Frame>) -> Option<Result<Read, ReaderError>> {
        loop {
            if self.is_proven() {
                return Some(self.reader.read(frames, true).await);
            }
            let inbound = self.reader.read(frames, false);
            match tokio::time::timeout(self.idle_timeout, inbound).await {
                Ok(read) => return Some(read),
                // Keep reading if the peer has meanwhile proven, on another lane, that it has a
                // group key.
                Err(_) if self.is_proven() => {}
                Err(_) => return None,
            }
        }
    }
}

impl Driver {
    pub(super) fn on_lane(&mut self, peer: PeerId, lane: LaneId, kind: LaneKind, event: LaneEvent) {
        let change = match event {
            LaneEvent::Accepted {
                link,
                alive,
                proven,
            } => self.io.peers.accepted(kind, (lane, link, proven, alive)),
            LaneEvent::Frames { frames, permit } => {
                self.on_frames(peer, lane, frames);
                drop(permit);
                return;
            }
            LaneEvent::Delayed => {
                if kind == LaneKind::Main && self.io.peers.is_current(&peer, lane) {
                    self.io.peers.answer(peer, Frame::Delayed);
                    self.on_delayed(peer);
                }
                return;
            }
            LaneEvent::InEnded { violation } => {
                let current = self.io.peers.is_current(&peer, lane);
                if let Some(what) = violation.filter(|_| current) {
                    self.report(peer, &what);
                }
                self.io.peers.in_ended(&peer, lane)
            }
            LaneEvent::Opened(result) => {
                let cx = (&mut self.io.timers, self.io.now);
                self.io.peers.opened(peer, lane, kind, result, cx)
            }
            LaneEvent::OutEnded => {
                let cx = (&mut self.io.timers, self.io.now);
                self.io.peers.out_ended(peer, lane, kind, cx)
            }
        };
        match change {
            Change::None => {}
            Change::Opened => {
                self.notify_groups(peer, PeerEvent::LaneOpened);
                self.send_probes(peer);
            }
            Change::Lost => self.notify_groups(peer, PeerEvent::LanesLost),
        }
    }

    fn on_frames(&mut self, peer: PeerId, lane: LaneId, frames: Vec<Frame>) {
        for frame in frames {
            // An earlier frame may have caused the lane to be closed.
            if !self.io.peers.is_current(&peer, lane) {
                return;
            }
            if let Err(what) = self.on_frame(peer, frame) {
                self.report(peer, what);
                if self.io.peers.in_ended(&peer, lane) == Change::Lost {
                    self.notify_groups(peer, PeerEvent::LanesLost);
                }
            }
        }
    }

    fn on_frame(&mut self, peer: PeerId, frame: Frame) -> Result<(), &'static str> {
        match frame {
            Frame::Core { slot, message } => {
                if let Some((member, io)) = self.member_at(slot)? {
                    member.on_message(peer, message, io)?;
                }
            }
            Frame::Sync { slot, message } => {
                if let Some((member, io)) = self.member_at(slot)? {
                    member.on_sync(peer, message, io);
                }
            }
            Frame::Hello(hello) => {
                let slot = self.by_id.get(&hello.group).copied();
                if let Some(slot) = slot
                    && let Some((member, io)) = self.member_at(slot)?
                {
                    member.on_hello(peer, &hello, io);
                } else {
                    let code = reasons::GroupNotFound::REASON.code;
                    self.io.peers.answer(peer, hello.refusal(code));
                }
            }
            Frame::Refused { group, nonce, code } => {
                if let Some(slot) = self.by_id.get(&group).copied()
                    && let Some((member, io)) = self.member_at(slot)?
                {
                    member.on_refused(peer, nonce, code, io);
                }
            }
            Frame::Probe(probe) => self.on_probe(peer, &probe),
            Frame::Lead { slot } => {
                if let Some((member, io)) = self.member_at(slot)? {
                    member.on_lead(peer, io);
                }
            }
            Frame::Bye { slot, code } => {
                if let Some((member, io)) = self.member_at(slot)? {
                    member.on_bye(peer, code, io);
                }
            }
            Frame::Delayed => self.on_delayed(peer),
            Frame::Unknown(kind) => {
                trace!(peer = %peer.fmt_short(), kind, "ignored a frame of an unknown kind");
            }
        }
        Ok(())
    }

    /// Returns the member of the group in `slot`, or `None` if that group has ended. Fails if no
    /// group was ever given this slot.
    fn member_at(&mut self, slot: Slot) -> Result<Option<(&mut Member, &mut Io)>, &'static str> {
        if slot >= self.slots.load(Ordering::Acquire) {
            return Err("frame for an unassigned group slot");
        }
        self.wake(slot);
        self.dirty.insert(slot);
        let member = self.members.get_mut(&slot);
        Ok(member.map(|member| (&mut **member, &mut self.io)))
    }

    /// Reports that a slow frame delays a lane to or from `peer`. Only the groups that wait for the
    /// peer are told.
    fn on_delayed(&mut self, peer: PeerId) {
        let key = peer_key(&peer);
        for slot in self.io.peers.slots_to_delay(&peer, self.io.now) {
            if self
                .members
                .get(&slot)
                .is_some_and(|member| member.core.waits_for(&key))
            {
                self.with(slot, |member, io| member.handle(Input::Delayed(key), io));
            }
        }
    }

    /// Tells every group that has or wants a bond with the peer.
    fn notify_groups(&mut self, peer: PeerId, event: fn(PeerKey) -> PeerEvent) {
        for slot in self.io.peers.slots(&peer) {
            self.deliver_or_defer(slot, event(peer_key(&peer)));
        }
    }

    /// Reports a peer's violation to the groups bonded with it.
    fn report(&self, peer: PeerId, what: &str) {
        warn!(peer = %peer.fmt_short(), what, "lane closed: peer violated the protocol");
        for slot in self.io.peers.slots(&peer) {
            if let Some(member) = self.members.get(&slot) {
                member.report_violation(peer, what.to_owned());
            }
        }
    }
}
