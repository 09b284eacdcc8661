//! [`Follower`]: fetches certified blocks and checkpoints, trusting no single validator.
//!
//! An observer gets all its blocks this way, and a validator those that it has missed.

use {
    super::Replica,
    crate::{
        block::Block,
        certificate::{self, Certificate},
        charter::Charter,
        guide::{Guide, Introduction},
        limits::{CHUNK_BYTES, Millis, RETRY, STATE_BYTES, has_passed},
        machine::Machine,
        message::{Message, Record},
        net::{Out, Peer},
        planted::{Plant, planted},
        status::{Audit, Halt, Rejected},
    },
    mosaik::{Digest, PeerId},
    std::collections::{BTreeMap, BTreeSet},
};

/// How long a validator may take for one answer. With an answer of 512 KiB, this asks for 1 Mbit/s.
const ANSWER_TIMEOUT: Millis = 4_000;

#[derive(Debug)]
pub(crate) struct Follower {
    own: PeerId,
    /// Whether this node can be a validator.
    has_store: bool,
    pub(crate) guide: Guide,
    /// The validators of the replica's epoch and of the guide's, and those that are about to serve.
    peers: BTreeSet<PeerId>,
    /// Counts the requests for records, which go to the peers in turn.
    turn: usize,
    /// When each peer was asked for records, unless it has answered.
    asked: BTreeMap<PeerId, Millis>,
    /// When the last request was sent, or the replica last got further by itself.
    active_at: Millis,
    certified: u64,
    /// Whether a guest may introduce other validators now. Checking that takes a pairing.
    hears_guests: bool,
    download: Option<Download>,
    /// The peer whose checkpoint was last downloaded in vain.
    failed: Option<PeerId>,
}

#[derive(Debug)]
struct Download {
    source: PeerId,
    certificate: Certificate,
    state: Vec<u8>,
    asked_at: Millis,
}

impl Follower {
    pub(crate) fn new(charter: &Charter, own: PeerId, has_store: bool, turn: usize) -> Self {
        Self {
            own,
            has_store,
            guide: Guide::new(charter),
            peers: BTreeSet::new(),
            turn,
            asked: BTreeMap::new(),
            active_at: 0,
            certified: 0,
            hears_guests: false,
            download: None,
            failed: None,
        }
    }

    pub(crate) fn is_validator<M: Machine>(&self, replica: &Replica<M>) -> bool {
        self.has_store && replica.validators().contains(&self.own)
    }

    /// Connects this node to every validator that it knows of.
    pub(crate) fn connect<M: Machine>(&mut self, replica: &Replica<M>, out: &Out) {
        self.guide.key = self.guide.key.or_else(|| replica.key());
        self.guide.adopt(&replica.serving.roster);
        let lists = [
            replica.validators(),
            &replica.membership.epoch.roster.validators,
            &self.guide.roster.validators,
        ];
        let lists = lists.into_iter().chain(replica.membership.elected());
        let peers = lists.flat_map(|list| list.iter().copied()).collect();
        if peers != self.peers {
            out.wire.set_peers(&peers);
            self.asked.retain(|peer, _| peers.contains(peer));
            self.peers = peers;
        }
    }

    pub(crate) fn tick<M: Machine>(&mut self, replica: &Replica<M>, out: &Out, now: Millis) {
        self.connect(replica, out);
        if self.certified != replica.certified.0 {
            (self.certified, self.active_at) = (replica.certified.0, now);
        }
        let is_over = |download: &mut Download| {
            has_passed(ANSWER_TIMEOUT, download.asked_at, now)
                || download.certificate.header.height <= replica.certified.0
        };
        if let Some(download) = self.download.take_if(is_over) {
            self.failed = Some(download.source);
        }
        if !has_passed(RETRY, self.active_at, now) {
            return;
        }
        (self.active_at, self.hears_guests) = (now, true);
        // The validators may have changed, or founded the group anew.
        out.broadcast(&self.peers, &Message::WantIntroduction);
        if self.guide.key.is_some() && self.download.is_none() {
            self.ask(replica, out, now);
        }
    }

    /// A replica that has missed a change takes the new validators for guests, and the ones that it
    /// knows may be gone.
    pub(crate) fn hear_guest(&mut self, introduction: &Introduction, audit: &Audit) {
        if core::mem::take(&mut self.hears_guests) && !self.guide.read_roster(introduction) {
            audit.count(Rejected::ForgedRoster);
        }
    }

    /// Asks the next connected peer, so that a slow one delays only its own turn.
    fn ask<M: Machine>(&mut self, replica: &Replica<M>, out: &Out, now: Millis) {
        let is_source = |peer: &&PeerId| **peer != self.own && out.wire.absence(peer).is_none();
        let sources: Vec<_> = self.peers.iter().filter(is_source).collect();
        (self.turn, self.active_at) = (self.turn.wrapping_add(1), now);
        if let Some(index) = self.turn.checked_rem(sources.len()) {
            self.asked.insert(*sources[index], now);
            let request = Message::WantRecords(replica.next_record());
            out.send(Peer::Validator(*sources[index]), &request);
        }
    }

    /// Takes one answer for each request. Otherwise a faulty validator could feed records just
    /// fast enough that no other is asked.
    fn was_asked(&mut self, peer: PeerId, now: Millis) -> bool {
        let asked_at = self.asked.remove(&peer);
        asked_at.is_some_and(|asked_at| !has_passed(ANSWER_TIMEOUT, asked_at, now))
    }

    pub(crate) fn handle<M: Machine>(
        &mut self,
        from: PeerId,
        message: Message,
        replica: &mut Replica<M>,
        out: &Out,
        now: Millis,
    ) -> Result<(), Halt> {
        match message {
            Message::Introduction(introduction) => {
                if !self.guide.hear(from, &introduction) {
                    replica.audit.blame(from, Rejected::ForgedRoster);
                }
                if self.guide.has_key_changed() {
                    return Err(Halt::KeyChanged);
                }
            }
            Message::Records { records, has_more } if self.was_asked(from, now) => {
                let before = replica.certified.0;
                for record in records {
                    if !self.apply(from, record, replica)? {
                        break;
                    }
                }
                if replica.certified.0 > before && (has_more || !self.is_validator(replica)) {
                    self.ask(replica, out, now);
                }
            }
            Message::Checkpoint(certificate) if self.was_asked(from, now) => {
                self.start_download(from, certificate, replica, out, now);
            }
            Message::Chunk(height, index, chunk) => {
                self.add_chunk((from, height, index), &chunk, replica, out, now)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns whether the records after this one are worth reading.
    fn apply<M: Machine>(
        &self,
        from: PeerId,
        record: Record,
        replica: &mut Replica<M>,
    ) -> Result<bool, Halt> {
        let (header, next) = (record.certificate.header, replica.next_record());
        let (Some(key), true) = (&self.guide.key, header.height == next) else {
            return Ok(header.height < next);
        };
        let block = Block::parse(record.block.clone()).filter(|block| {
            header.inputs == certificate::inputs(&block.digest, &record.label_keys)
                && record.certificate.is_signed_by(key)
        });
        let Some(block) = block else {
            replica.audit.blame(from, Rejected::ForgedRecord);
            return Ok(false);
        };
        replica.follow(block, record).map(|()| true)
    }

    fn start_download<M: Machine>(
        &mut self,
        source: PeerId,
        certificate: Certificate,
        replica: &Replica<M>,
        out: &Out,
        now: Millis,
    ) {
        let (header, Some(key)) = (certificate.header, &self.guide.key) else {
            return;
        };
        // A validator whose download failed gives the others a turn.
        if self.download.is_some()
            || header.height <= replica.certified.0
            || self.failed.take() == Some(source)
        {
            return;
        }
        let is_plausible = header.is_checkpoint() && header.state_bytes <= STATE_BYTES as u64;
        if !is_plausible || !(certificate.is_signed_by(key) || planted(Plant::TrustsCheckpoints)) {
            return replica.audit.blame(source, Rejected::ForgedCheckpoint);
        }
        out.send(
            Peer::Validator(source),
            &Message::WantChunk(header.height, 0),
        );
        self.download = Some(Download {
            source,
            certificate,
            state: Vec::new(),
            asked_at: now,
        });
    }

    fn add_chunk<M: Machine>(
        &mut self,
        (from, height, index): (PeerId, u64, u32),
        chunk: &[u8],
        replica: &mut Replica<M>,
        out: &Out,
        now: Millis,
    ) -> Result<(), Halt> {
        let is_next = |it: &mut Download| {
            let expected = (
                it.source,
                it.certificate.header.height,
                it.state.len() / CHUNK_BYTES,
            );
            (from, height, index as usize) == expected
        };
        let Some(mut download) = self.download.take_if(is_next) else {
            return Ok(());
        };
        let header = download.certificate.header;
        let missing = header.state_bytes as usize - download.state.len();
        download.state.extend_from_slice(chunk);
        let is_last = missing <= CHUNK_BYTES;
        if chunk.len() != missing.min(CHUNK_BYTES)
            || is_last && Digest::hash(&download.state) != header.state
        {
            replica.audit.blame(from, Rejected::ForgedCheckpoint);
            self.failed = Some(from);
        } else if !is_last {
            out.send(
                Peer::Validator(from),
                &Message::WantChunk(height, index + 1),
            );
            download.asked_at = now;
            self.download = Some(download);
        } else if height > replica.certified.0 {
            replica.restore(download.certificate, download.state.into())?;
            self.ask(replica, out, now);
        }
        Ok(())
    }
}
