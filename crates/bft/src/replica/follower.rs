//! [`Follower`]: fetches certified blocks and checkpoints, trusting no single validator.
//!
//! An observer gets all its blocks this way, and a validator those that it has missed.

use {
    super::Replica,
    crate::{
        block::Block,
        certificate::{self, Certificate},
        charter::Charter,
        keys::{GroupKey, Tally},
        limits::{CHUNK_BYTES, Millis, RETRY, STATE_BYTES, has_passed},
        machine::Machine,
        message::{Message, Record},
        net::{Out, Peer},
        planted::{Plant, planted},
        status::{Halt, Rejected},
    },
    bytes::Bytes,
    mosaik::Digest,
};

/// How long a validator may take for one answer. With an answer of 512 KiB, this asks for 1 Mbit/s.
const ANSWER_TIMEOUT: Millis = 4_000;
/// An observer leaves a validator that lets it lag by more than this.
const MAX_LAG: Millis = 2_000;

#[derive(Debug)]
pub(crate) struct Follower {
    /// This node's index, if it is a validator.
    own: Option<usize>,
    keys: Tally<Bytes>,
    key: Option<GroupKey>,
    /// The validator that was asked last.
    source: usize,
    /// When each validator was asked for records, unless it has answered.
    asked: Vec<Option<Millis>>,
    /// When the last request was sent, or the replica last got further by itself.
    active_at: Millis,
    certified: u64,
    download: Option<Download>,
    /// The validator whose checkpoint was last downloaded in vain.
    failed: Option<usize>,
}

#[derive(Debug)]
struct Download {
    source: usize,
    certificate: Certificate,
    state: Vec<u8>,
    asked_at: Millis,
}

impl Follower {
    pub(crate) fn new(charter: &Charter, own: Option<usize>, first_source: usize) -> Self {
        Self {
            own,
            keys: Tally::new(charter),
            key: None,
            source: first_source % charter.size(),
            asked: vec![None; charter.size()],
            active_at: 0,
            certified: 0,
            download: None,
            failed: None,
        }
    }

    pub(crate) const fn key(&self) -> Option<GroupKey> {
        self.key
    }

    pub(crate) fn tick<M: Machine>(&mut self, replica: &Replica<M>, out: &Out, now: Millis) {
        self.key = self.key.or_else(|| replica.founding.key());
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
        self.active_at = now;
        // A known key is asked for again, in case the group has been founded anew.
        out.broadcast(&Message::WantKey);
        if self.key.is_some() && self.download.is_none() {
            self.rotate();
            self.ask(replica, out, now);
        }
    }

    fn rotate(&mut self) {
        self.source = (self.source + 1) % self.asked.len();
        if Some(self.source) == self.own {
            self.rotate();
        }
    }

    fn ask<M: Machine>(&mut self, replica: &Replica<M>, out: &Out, now: Millis) {
        (self.asked[self.source], self.active_at) = (Some(now), now);
        let request = Message::WantRecords(replica.next_record());
        out.send(Peer::Validator(self.source), &request);
    }

    /// Takes one answer for each request. Otherwise a faulty validator could feed records just
    /// fast enough that no other is asked.
    fn was_asked(&mut self, validator: usize, now: Millis) -> bool {
        let asked_at = self.asked[validator].take();
        asked_at.is_some_and(|asked_at| !has_passed(ANSWER_TIMEOUT, asked_at, now))
    }

    pub(crate) fn handle<M: Machine>(
        &mut self,
        from: usize,
        message: Message,
        replica: &mut Replica<M>,
        out: &Out,
        now: Millis,
    ) -> Result<(), Halt> {
        match message {
            Message::Key(bytes) if bytes.len() <= 96 => {
                match (self.keys.report(from, bytes), self.key) {
                    (Some(bytes), None) => self.key = GroupKey::from_bytes(bytes).ok(),
                    (Some(bytes), Some(key)) if *bytes != key.to_bytes() => {
                        return Err(Halt::KeyChanged);
                    }
                    _ => {}
                }
            }
            Message::Records { records, has_more } if self.was_asked(from, now) => {
                let before = replica.certified.0;
                for record in records {
                    if !self.apply(from, record, replica)? {
                        break;
                    }
                }
                if replica.certified.0 > before && (has_more || self.own.is_none()) {
                    if now.saturating_sub(replica.certified.1) > MAX_LAG {
                        self.rotate();
                    }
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
        from: usize,
        record: Record,
        replica: &mut Replica<M>,
    ) -> Result<bool, Halt> {
        let (header, next) = (record.certificate.header, replica.next_record());
        let (Some(key), true) = (&self.key, header.height == next) else {
            return Ok(header.height < next);
        };
        let block = Block::parse(record.block.clone(), &replica.charter).filter(|block| {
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
        source: usize,
        certificate: Certificate,
        replica: &Replica<M>,
        out: &Out,
        now: Millis,
    ) {
        let (header, Some(key)) = (certificate.header, &self.key) else {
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
        self.source = source;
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
        (from, height, index): (usize, u64, u32),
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
