//! The simulated links and disks.

use {
    crate::{
        keys::Rng,
        limits::Millis,
        net::{Absence, Lane, Peer, Wire},
        status::Halt,
        validator::disk::{Changes, Disk},
    },
    bytes::Bytes,
    core::ops::Range,
    mosaik::PeerId,
    parking_lot::Mutex,
    rand_chacha::rand_core::Rng as _,
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
};

pub(super) const FIRST_NODE: u64 = 1_000;

/// The real queues for three validators.
const MAX_BACKLOG: u64 = 12 << 20;

pub(super) fn draw(rng: &mut Rng, range: Range<u64>) -> u64 {
    range.start + rng.next_u64() % (range.end - range.start)
}

pub(super) struct Packet {
    pub(super) from: Peer,
    pub(super) to: Peer,
    pub(super) lane: Lane,
    pub(super) bytes: Bytes,
}

/// Unlike real channels, these links also reorder and lose single messages.
pub(super) struct Links {
    pub(super) rng: Rng,
    pub(super) now: Millis,
    pub(super) delay: Range<Millis>,
    pub(super) loss_percent: u64,
    /// A node that takes one of these for a guest numbers it `FIRST_NODE` plus its index.
    pub(super) nodes: Vec<PeerId>,
    /// Nothing passes between these peers and the others.
    pub(super) cut_off: Vec<Peer>,
    /// Extra delay for what a peer sends.
    pub(super) slowness: BTreeMap<Peer, Millis>,
    /// How many bytes of data a node can send in a millisecond. The engine's messages are small, and
    /// have streams of their own.
    pub(super) uplink: Option<u64>,
    /// Until when each uplink is busy, in units of the time that one byte takes.
    pub(super) busy_until: BTreeMap<Peer, u64>,
    /// Everything that was sent since the world last looked, including what was lost.
    pub(super) sent: Vec<Packet>,
    pub(super) under_way: BTreeMap<(Millis, u64), Packet>,
}

impl Links {
    /// Returns how many bytes wait for a node's uplink.
    fn backlog(&self, from: Peer) -> u64 {
        let both = self.uplink.zip(self.busy_until.get(&from));
        both.map_or(0, |(rate, until)| until.saturating_sub(self.now * rate))
    }

    /// Queues data for an uplink, and returns how long it takes to leave. `None` if the queue is full.
    fn transmit(&mut self, from: Peer, lane: Lane, bytes: usize) -> Option<Millis> {
        let (Some(rate), Peer::Validator(_), Lane::Data) = (self.uplink, from, lane) else {
            return Some(0);
        };
        let backlog = Some(self.backlog(from) + bytes as u64).filter(|it| *it < MAX_BACKLOG)?;
        self.busy_until.insert(from, self.now * rate + backlog);
        Some(backlog / rate)
    }

    pub(super) fn send(&mut self, from: Peer, to: Peer, lane: Lane, bytes: Bytes) {
        let packet = || Packet {
            from,
            to,
            lane,
            bytes: bytes.clone(),
        };
        self.sent.push(packet());
        if self.cut_off.contains(&from) == self.cut_off.contains(&to)
            && draw(&mut self.rng, 0..100) >= self.loss_percent
            && let Some(queued) = self.transmit(from, lane, bytes.len())
        {
            let slowness = self.slowness.get(&from).unwrap_or(&0);
            let delay = queued + draw(&mut self.rng, self.delay.clone()) + slowness;
            self.under_way.insert(
                (self.now + delay, self.rng.next_u64()),
                Packet {
                    from,
                    to,
                    lane,
                    bytes,
                },
            );
        }
    }

    pub(super) fn arrive(&mut self) -> Option<Packet> {
        let first = self.under_way.first_entry()?;
        (first.key().0 <= self.now).then(|| first.remove())
    }
}

pub(super) struct Port {
    own: Peer,
    links: Arc<Mutex<Links>>,
    peers: Mutex<BTreeSet<PeerId>>,
}

impl Port {
    pub(super) fn new(own: Peer, links: &Arc<Mutex<Links>>, peers: &[PeerId]) -> Arc<Self> {
        let (links, peers) = (
            Arc::clone(links),
            Mutex::new(peers.iter().copied().collect()),
        );
        Arc::new(Self { own, links, peers })
    }

    pub(super) fn knows(&self, peer: &PeerId) -> bool {
        self.peers.lock().contains(peer)
    }
}

impl Wire for Port {
    fn send(&self, to: Peer, lane: Lane, bytes: Bytes) {
        let mut links = self.links.lock();
        let to = match to {
            Peer::Validator(peer) if !self.knows(&peer) => return,
            Peer::Guest(number @ FIRST_NODE..) => {
                Peer::Validator(links.nodes[(number - FIRST_NODE) as usize])
            }
            other => other,
        };
        links.send(self.own, to, lane, bytes);
    }

    fn set_peers(&self, validators: &BTreeSet<PeerId>) {
        self.peers.lock().clone_from(validators);
    }

    fn has_room(&self, _: Peer) -> bool {
        self.links.lock().backlog(self.own) < MAX_BACKLOG / 4
    }

    fn absence(&self, _: &PeerId) -> Option<Absence> {
        None
    }
}

/// Outlives its validator. What the store had only buffered is lost in a crash.
#[derive(Clone, Default)]
pub(crate) struct Memory(pub(super) Arc<Mutex<BTreeMap<Vec<u8>, Bytes>>>);

impl Disk for Memory {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Halt> {
        Ok(self.0.lock().get(key).cloned())
    }

    fn keys(&self, start: &[u8], end: &[u8]) -> Result<Vec<Vec<u8>>, Halt> {
        let map = self.0.lock();
        let entries = map.range(start.to_vec()..end.to_vec());
        Ok(entries.map(|(key, _)| key.clone()).collect())
    }

    fn commit(&mut self, changes: Changes) -> Result<(), Halt> {
        for (key, value) in changes {
            match value {
                Some(value) => self.0.lock().insert(key, value),
                None => self.0.lock().remove(&key),
            };
        }
        Ok(())
    }
}
