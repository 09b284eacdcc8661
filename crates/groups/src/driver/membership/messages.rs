//! Sends and receives the messages of consensus and state synchronisation over bonds.

use {
    crate::{
        driver::{
            Action,
            io::{Io, peer_key},
            member::Member,
        },
        event::Event,
        lanes::Frame,
        leading::Leading,
    },
    bytes::Bytes,
    mosaik_peers::{transport::close::ProtocolViolation, util::PeerId},
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{self, Authority, Body, Message},
    mosaik_state::cluster::grants::Need,
};

impl Member {
    /// Queues a message for a peer. The message is dropped if the send queue is full or the
    /// peer is disconnected. That is safe, because the consensus core retransmits.
    pub(crate) fn send(&mut self, message: Message, now: Instant) {
        let Some(up) = self.membership.up(&message.to.peer) else {
            return;
        };
        if !self.is_screened(&message.to.peer) {
            return;
        }
        self.log.note_sent(&message, now);
        let can_wait = self.can_wait(&message, now);
        let parts = message.into_parts();
        let len = parts.iter().map(Bytes::len).sum::<usize>() as u64;
        let metrics = &self.shared.metrics;
        if up.lane.send_core(up.slot, parts, can_wait).is_ok() {
            metrics.messages_sent.increment(1);
            metrics.bytes_sent.increment(len);
        } else {
            metrics.messages_dropped.increment(1);
        }
    }

    /// Handles a peer's consensus message. The error describes a protocol violation.
    pub(crate) fn on_message(
        &mut self,
        peer: PeerId,
        message: Bytes,
        io: &mut Io,
    ) -> Result<(), &'static str> {
        let key = peer_key(&peer);
        if self.membership.up(&key).is_none() {
            // The peer may have sent this just before it was disconnected, so it is no violation.
            return Ok(());
        }
        let metrics = &self.shared.metrics;
        metrics.messages_received.increment(1);
        metrics.bytes_received.increment(message.len() as u64);
        let bytes = message.len();
        if !self.log.compaction.try_reserve(bytes) {
            metrics.messages_dropped.increment(1);
            return Ok(());
        }
        let mut message = match Message::decode(message) {
            Ok(message) => message,
            Err(error) if error.is_unknown_message() => {
                metrics.messages_dropped.increment(1);
                return Ok(());
            }
            Err(_) => return Err("malformed consensus message"),
        };
        if message.from.peer != key {
            return Err("message with a forged sender");
        }
        if self.lacks_space_for(&message.body) {
            metrics.messages_dropped.increment(1);
            self.note_dropped(&message);
            return Ok(());
        }
        if !self.may_send(key, peer, &mut message) {
            return Ok(());
        }
        if let Some(message) = self.screen(peer, message, bytes, io) {
            if matches!(
                message.body,
                Body::TimeoutNow | Body::Vote { transfer: true, .. }
            ) {
                self.shared.note_handover();
            }
            self.note_urgency(&message, io.now);
            self.receive_paced(message, bytes, io);
        }
        Ok(())
    }

    /// Returns whether the authenticated peer is allowed to send this message.
    fn may_send(&mut self, key: consensus::PeerKey, peer: PeerId, message: &mut Message) -> bool {
        if let Some(is_granted) = self.is_granted(&peer, &message.body) {
            self.shared
                .metrics
                .not_allowed
                .increment((!is_granted).into());
            return is_granted;
        }
        let Some(up) = self.membership.up_mut(&key) else {
            return false;
        };
        if up.state.may_write() {
            return true;
        }
        message.distrust();
        let authority = message.authority();
        if authority == Authority::OnlyWriter {
            self.shared.metrics.not_allowed.increment(1);
            if !std::mem::replace(&mut up.write_attempted, true) {
                warn!(
                    group = ?self.config.group_id(), peer = %peer.fmt_short(),
                    "ignored a write from a member without a writer ticket",
                );
                self.shared.notify(Event::NotAllowed(peer));
            }
        }
        authority == Authority::Member
    }

    /// Returns whether the peer's grants allow the commands in `body`. Returns `None` unless there
    /// are commands, this node has credentials, and the peer's other tickets let it write.
    fn is_granted(&self, peer: &PeerId, body: &Body) -> Option<bool> {
        let commands = match body {
            Body::Forward(forward) => &forward.commands,
            Body::Resubmit(resubmit) => &resubmit.commands,
            _ => return None,
        };
        let grants = self
            .shared
            .grants()
            .filter(|_| !commands.is_empty() && self.could_write(peer))?;
        let (entry, carrier) = (
            self.membership.up(&peer_key(peer))?.state.entry(),
            self.machine.carrier(),
        );
        let needs = commands.iter().map(|command| {
            carrier
                .as_ref()
                .map_or(Need::Write, |carrier| carrier.need(command))
        });
        Some(grants.takes(&entry, needs))
    }

    pub(crate) fn ask_to_lead(&self, leader: PeerId) {
        if let Some(up) = self.membership.up(&peer_key(&leader))
            && up.lane.send(Frame::Lead { slot: up.slot }).is_err()
        {
            self.shared.metrics.messages_dropped.increment(1);
        }
    }

    /// Handles a peer's request to lead. The core ignores it unless this member leads and `peer`
    /// votes.
    pub(crate) fn on_lead(&mut self, peer: PeerId, io: &mut Io) {
        if self
            .membership
            .up(&peer_key(&peer))
            .is_some_and(|up| up.state.may_write())
            && self.shared.with_leading(Leading::take_request)
        {
            self.on_action(Action::Transfer(Some(peer)), io);
        }
    }

    pub(crate) fn on_sync(&mut self, peer: PeerId, message: Bytes, io: &mut Io) {
        if let Some(shape) = message.strip_prefix(&[super::commands::SHAPE_TAG]) {
            self.on_commands(peer, shape, io);
        } else if self.membership.up(&peer_key(&peer)).is_some() {
            self.machine.receive(peer, message);
        }
    }

    pub(crate) fn send_sync(&self, peer: PeerId, message: Bytes, io: &mut Io) {
        let Some(up) = self.membership.up(&peer_key(&peer)) else {
            return;
        };
        let frame = Frame::Sync {
            slot: up.slot,
            message,
        };
        if !io.peers.send_bulk(peer, frame) {
            self.shared.metrics.messages_dropped.increment(1);
        }
    }

    pub(crate) fn on_violation(&mut self, key: consensus::PeerKey, what: &'static str, io: &Io) {
        let Ok(peer) = PeerId::from_bytes(&key.0) else {
            return;
        };
        self.report_violation(peer, what.to_owned());
        // Disconnect the peer later: the consensus core takes no input while we handle its outputs.
        let code = ProtocolViolation::REASON.code;
        io.inbox.act(self.slot, Action::CloseBond { peer, code });
    }

    pub(crate) fn report_violation(&self, peer: PeerId, what: String) {
        warn!(
            group = ?self.config.group_id(), peer = %peer.fmt_short(), what,
            "peer violated the protocol",
        );
        self.shared.metrics.violations.increment(1);
        self.shared.notify(Event::Violation { peer, what });
    }
}
