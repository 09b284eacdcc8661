//! [`Store`]: a validator's blocks, certificates and checkpoints.
//!
//! The store keeps two checkpoints and everything after the older one. A validator starts from the
//! older, which brings back the receipts that clients may still ask for.
//!
//! Blocks and checkpoints are on disk before the validator goes on. Records can be computed again,
//! so they are written with the next block.

use {
    super::disk::{Changes, Disk},
    crate::{
        block::Block,
        certificate::Certificate,
        limits::CHUNK_BYTES,
        message::{self, Record},
        planted::{Plant, planted},
        replica::News,
        status::Halt,
    },
    bytes::Bytes,
    mosaik::Digest,
    serde::de::DeserializeOwned,
    std::collections::{BTreeMap, VecDeque},
};

/// More than this is written at once.
const MAX_BUFFERED_BYTES: usize = 4 << 20;
/// How many blocks are kept that no quorum has voted for. A group that stalls goes on proposing.
const MAX_PROPOSALS: usize = 32;

/// The first byte of a key. A big-endian height follows.
#[derive(Clone, Copy)]
enum Table {
    /// Followed by the digest.
    Block = 2,
    /// The block's digest, its labels' keys and its certificate.
    Record = 3,
    Checkpoint = 4,
    /// Followed by the chunk's index.
    Chunk = 5,
}

pub(crate) struct Store {
    disk: Box<dyn Disk>,
    buffered: Changes,
    buffered_bytes: usize,
    /// The height of every stored block.
    heights: BTreeMap<Digest, u64>,
    /// The blocks that were stored since the start, and are not known to be notarized. Oldest first.
    proposals: VecDeque<Digest>,
    /// At most two, oldest first.
    checkpoints: Vec<Certificate>,
}

fn key(table: Table, number: u64, rest: &[u8]) -> Vec<u8> {
    [&[table as u8], number.to_be_bytes().as_slice(), rest].concat()
}

pub(super) fn damaged(what: &str) -> Halt {
    Halt::Storage(format!("a stored {what} is damaged"))
}

impl Store {
    pub(crate) fn open(disk: Box<dyn Disk>) -> Result<Self, Halt> {
        let mut store = Self {
            disk,
            buffered: Changes::new(),
            buffered_bytes: 0,
            heights: BTreeMap::new(),
            proposals: VecDeque::new(),
            checkpoints: Vec::new(),
        };
        for key in store.keys(Table::Block, u64::MAX)? {
            let parsed = key[1..].split_first_chunk().and_then(|(height, digest)| {
                Some((
                    Digest::from_bytes(digest.try_into().ok()?),
                    u64::from_be_bytes(*height),
                ))
            });
            store
                .heights
                .extend([parsed.ok_or_else(|| damaged("block"))?]);
        }
        for key in store.keys(Table::Checkpoint, u64::MAX)? {
            let certificate = store.decoded(&key, "checkpoint")?;
            store.checkpoints.extend(certificate);
        }
        Ok(store)
    }

    /// Returns the keys on disk whose number is below `end`.
    fn keys(&self, table: Table, end: u64) -> Result<Vec<Vec<u8>>, Halt> {
        let (start, end) = (key(table, 0, &[]), key(table, end, &[]));
        self.disk.keys(&start, &end)
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Halt> {
        match self.buffered.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.disk.get(key),
        }
    }

    fn decoded<T: DeserializeOwned>(&self, key: &[u8], what: &str) -> Result<Option<T>, Halt> {
        let decode = |bytes: Bytes| message::decode(&bytes).ok_or_else(|| damaged(what));
        self.get(key)?.map(decode).transpose()
    }

    fn put(&mut self, key: Vec<u8>, value: Bytes) {
        self.buffered_bytes += key.len() + value.len();
        self.buffered.insert(key, Some(value));
    }

    fn sync(&mut self) -> Result<(), Halt> {
        self.buffered_bytes = 0;
        let changes = core::mem::take(&mut self.buffered);
        self.disk.commit(changes)
    }

    fn put_block(&mut self, block: &Block) {
        self.proposals.retain(|digest| *digest != block.digest);
        if self.heights.insert(block.digest, block.height).is_none() {
            let key = key(Table::Block, block.height, block.digest.as_bytes());
            self.put(key, block.bytes.clone());
        }
    }

    /// Stores a block that this validator has voted for, and returns an old one that it has dropped.
    /// That is safe, because a block becomes final only after a quorum has [kept](Self::keep_block) it.
    pub(super) fn add_proposal(&mut self, block: &Block) -> Result<Option<Digest>, Halt> {
        if self.heights.contains_key(&block.digest) {
            return Ok(None);
        }
        let is_full = self.proposals.len() == MAX_PROPOSALS;
        let dropped = self.proposals.pop_front_if(|_| is_full);
        if let Some((digest, height)) = dropped.and_then(|it| self.heights.remove_entry(&it)) {
            (self.buffered).insert(key(Table::Block, height, digest.as_bytes()), None);
        }
        self.keep_block(block)?;
        self.proposals.push_back(block.digest);
        Ok(dropped)
    }

    /// Returns once the block is on disk.
    pub(super) fn keep_block(&mut self, block: &Block) -> Result<(), Halt> {
        if planted(Plant::ForgetsBlocks) {
            return Ok(());
        }
        self.put_block(block);
        let key = key(Table::Block, block.height, block.digest.as_bytes());
        if self.buffered.contains_key(&key) {
            self.sync()?;
        }
        Ok(())
    }

    pub(super) fn block(&self, digest: &Digest) -> Result<Option<Bytes>, Halt> {
        let Some(height) = self.heights.get(digest) else {
            return Ok(None);
        };
        let bytes = self.get(&key(Table::Block, *height, digest.as_bytes()))?;
        let intact = bytes.filter(|bytes| Digest::hash(bytes) == *digest);
        intact.map(Some).ok_or_else(|| damaged("block"))
    }

    pub(super) fn record(&self, height: u64) -> Result<Option<Record>, Halt> {
        let stored = self.decoded(&key(Table::Record, height, &[]), "record")?;
        let Some((digest, label_keys, certificate)) = stored else {
            return Ok(None);
        };
        Ok(Some(Record {
            block: self.block(&digest)?.ok_or_else(|| damaged("record"))?,
            label_keys,
            certificate,
        }))
    }

    pub(super) fn checkpoints(&self) -> &[Certificate] {
        &self.checkpoints
    }

    pub(super) fn chunk(&self, height: u64, index: u32) -> Result<Option<Bytes>, Halt> {
        self.get(&key(Table::Chunk, height, &index.to_be_bytes()))
    }

    pub(super) fn state(&self, checkpoint: &Certificate) -> Result<Bytes, Halt> {
        let (header, mut state) = (checkpoint.header, Vec::new());
        for index in 0..header.state_bytes.div_ceil(CHUNK_BYTES as u64) {
            let chunk = self.chunk(header.height, index as u32)?;
            state.extend_from_slice(&chunk.ok_or_else(|| damaged("checkpoint"))?);
        }
        let is_intact = Digest::hash(&state) == header.state;
        is_intact
            .then(|| state.into())
            .ok_or_else(|| damaged("checkpoint"))
    }

    pub(super) fn append(&mut self, news: &News) -> Result<(), Halt> {
        match news {
            News::Certified(executed, certificate) => {
                self.put_block(&executed.block);
                let record = (executed.block.digest, &executed.label_keys, certificate);
                let key = key(Table::Record, executed.block.height, &[]);
                self.put(key, message::encode(&record));
                if let Some(state) = &executed.state {
                    return self.add_checkpoint(certificate, state, 2);
                }
            }
            // The records between an older checkpoint and this one are missing.
            News::Restored(certificate, state) => {
                return self.add_checkpoint(certificate, state, 1);
            }
        }
        if self.buffered_bytes > MAX_BUFFERED_BYTES {
            self.sync()?;
        }
        Ok(())
    }

    /// Stores a checkpoint, and in the same commit deletes what precedes the last `kept`.
    fn add_checkpoint(
        &mut self,
        certificate: &Certificate,
        state: &Bytes,
        kept: usize,
    ) -> Result<(), Halt> {
        let height = certificate.header.height;
        self.put(
            key(Table::Checkpoint, height, &[]),
            message::encode(certificate),
        );
        for (index, chunk) in (0u32..).zip(state.chunks(CHUNK_BYTES)) {
            self.put(
                key(Table::Chunk, height, &index.to_be_bytes()),
                state.slice_ref(chunk),
            );
        }
        self.checkpoints.push(certificate.clone());
        self.checkpoints
            .drain(..self.checkpoints.len().saturating_sub(kept));
        let oldest = self.checkpoints[0].header.height;
        for table in [Table::Block, Table::Record, Table::Checkpoint, Table::Chunk] {
            let pruned = key(table, 0, &[])..key(table, oldest, &[]);
            self.buffered.retain(|key, _| !pruned.contains(key));
            let stored = self.keys(table, oldest)?;
            self.buffered
                .extend(stored.into_iter().map(|key| (key, None)));
        }
        self.heights.retain(|_, height| *height >= oldest);
        self.sync()
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::{block::Draft, simulation::Memory},
        mosaik::SecretKey,
    };

    #[test]
    fn a_stalled_group_keeps_its_notarized_blocks_and_only_the_latest_others() {
        let disk = Memory::default();
        let mut store = Store::open(Box::new(disk.clone())).unwrap();
        let mut notarized = Vec::new();
        for view in 0..10 * MAX_PROPOSALS as u64 {
            let draft = Draft {
                view,
                height: 1,
                parent: Digest::zero(),
                proposer: SecretKey::from_bytes(&[1; 32]).public(),
                stamp: 0,
                dealer_log: None,
                vote: None,
                envelopes: Vec::new(),
            };
            let block = Block::parse(message::encode(&draft)).unwrap();
            store.add_proposal(&block).unwrap();
            if view % 100 == 0 {
                store.keep_block(&block).unwrap();
                // The engine asks again after a restart.
                store.add_proposal(&block).unwrap();
                notarized.push(block.digest);
            }
        }
        let store = Store::open(Box::new(disk)).unwrap();
        assert!(store.heights.len() <= notarized.len() + MAX_PROPOSALS);
        assert!(
            notarized
                .iter()
                .all(|it| store.block(it).unwrap().is_some())
        );
    }
}
