//! [`Chain`]: the blocks that are not final yet, and fetching those that are missing.

use {
    super::store::{Store, damaged},
    crate::{
        block::Block,
        limits::{IDLE, MAX_AHEAD, Millis, VIEW, has_passed},
        message::Message,
        net::{Out, Peer},
        roster::Validators,
        status::Halt,
    },
    mosaik::{Digest, PeerId},
    std::{
        collections::{BTreeMap, VecDeque},
        sync::Arc,
    },
};

/// How many blocks of one validator wait for the engine to ask about them.
const MAX_OFFERED: usize = 4;

#[derive(Debug)]
pub(super) struct Chain {
    /// The other validators of the epoch.
    others: Vec<PeerId>,
    /// The blocks that were valid, notarized or final when the engine named them.
    adopted: BTreeMap<Digest, Arc<Block>>,
    /// The latest other blocks from each of `others`.
    offered: Vec<VecDeque<Arc<Block>>>,
    wanted: BTreeMap<Digest, Want>,
    /// When each validator was sent each block, for the length of a view.
    sent: BTreeMap<(PeerId, Digest), Millis>,
    /// The index of the validator that was asked last.
    source: usize,
    /// Whether that validator has just answered, so that the next request need not wait.
    is_source_helpful: bool,
}

#[derive(Debug)]
struct Want {
    asked_at: Millis,
    /// Whether the block was looked for since the last sweep.
    is_needed: bool,
}

impl Chain {
    pub(super) fn new(validators: &Validators, out: &Out) -> Self {
        let others: Vec<_> = out.others(validators.iter()).collect();
        Self {
            adopted: BTreeMap::new(),
            offered: vec![VecDeque::new(); others.len()],
            wanted: BTreeMap::new(),
            sent: BTreeMap::new(),
            others,
            source: 0,
            is_source_helpful: false,
        }
    }

    pub(super) fn offer(&mut self, from: PeerId, block: Arc<Block>) {
        let Some(from) = self.others.iter().position(|it| *it == from) else {
            return;
        };
        if self.wanted.remove(&block.digest).is_some() && from == self.source {
            self.is_source_helpful = true;
        }
        let offered = &mut self.offered[from];
        offered.truncate(MAX_OFFERED - 1);
        offered.push_front(block);
    }

    /// Keeps a block until one at its height is final. Returns `false` if it is too far ahead.
    pub(super) fn adopt(&mut self, block: &Arc<Block>, tip: u64) -> bool {
        let is_near = block.height <= tip + MAX_AHEAD;
        if is_near {
            self.adopted.insert(block.digest, Arc::clone(block));
        }
        is_near
    }

    pub(super) fn get(&self, digest: &Digest) -> Option<&Arc<Block>> {
        let offered = || {
            self.offered
                .iter()
                .flatten()
                .find(|it| it.digest == *digest)
        };
        self.adopted.get(digest).or_else(offered)
    }

    /// Returns a block from memory or from the disk.
    pub(super) fn load(&self, digest: &Digest, store: &Store) -> Result<Option<Arc<Block>>, Halt> {
        if let Some(block) = self.get(digest) {
            return Ok(Some(Arc::clone(block)));
        }
        let parse = |bytes| Block::parse(bytes).ok_or_else(|| damaged("block"));
        store.block(digest)?.map(parse).transpose()
    }

    /// Loads a block, or else asks for it until it is no longer looked for.
    pub(super) fn find(
        &mut self,
        digest: Digest,
        store: &Store,
        out: &Out,
        now: Millis,
    ) -> Result<Option<Arc<Block>>, Halt> {
        if let Some(block) = self.load(&digest, store)? {
            return Ok(Some(block));
        }
        // A proposal is usually on its way already, so the first request waits.
        let (asked_at, is_needed) = (now, true);
        let want = self.wanted.entry(digest).or_insert(Want {
            asked_at,
            is_needed,
        });
        want.is_needed = true;
        let is_helpful = core::mem::take(&mut self.is_source_helpful);
        if is_helpful || has_passed(IDLE, want.asked_at, now) {
            want.asked_at = now;
            self.source = (self.source + usize::from(!is_helpful)) % self.others.len();
            let source = Peer::Validator(self.others[self.source]);
            out.send(source, &Message::WantBlock(digest));
        }
        Ok(None)
    }

    /// Returns the blocks after `tip` up to the final block `target`, oldest first, once all are
    /// there. Each is known to be right by its hash.
    pub(super) fn path(
        &mut self,
        (height, tip): (u64, Digest),
        mut target: Digest,
        (store, out): (&Store, &Out),
        now: Millis,
    ) -> Result<Option<Vec<Arc<Block>>>, Halt> {
        let mut path = Vec::new();
        while target != tip {
            let Some(block) = self.find(target, store, out, now)? else {
                return Ok(None);
            };
            // Records have brought the replica past the target.
            if block.height <= height {
                return Ok(Some(Vec::new()));
            }
            // Records must first bring it nearer.
            if !self.adopt(&block, height) {
                return Ok(None);
            }
            target = block.parent;
            path.push(block);
        }
        path.reverse();
        Ok(Some(path))
    }

    /// Returns `digest`'s block and its ancestors, as far as they are in memory.
    pub(super) fn ancestors(&self, digest: &Digest) -> impl Iterator<Item = &Arc<Block>> {
        core::iter::successors(self.get(digest), |block| self.get(&block.parent))
    }

    /// Sends a block, unless it was just sent. A validator asks for a block that is slow to arrive,
    /// and more copies would only delay it.
    pub(super) fn send(&mut self, block: &Block, to: &[PeerId], out: &Out, now: Millis) {
        let is_new = |to: &&PeerId| !self.sent.contains_key(&(**to, block.digest));
        let to: Vec<_> = to.iter().filter(is_new).collect();
        (self.sent).extend(to.iter().map(|to| ((**to, block.digest), now)));
        if !to.is_empty() {
            out.broadcast(to, &Message::Block(block.bytes.clone()));
        }
    }

    pub(super) fn forget(&mut self, digest: &Digest) {
        self.adopted.remove(digest);
    }

    pub(super) fn sweep(&mut self, first_unfinished: u64, now: Millis) {
        self.sent.retain(|_, at| !has_passed(VIEW, *at, now));
        self.adopted
            .retain(|_, block| block.height >= first_unfinished);
        self.wanted
            .retain(|_, want| core::mem::take(&mut want.is_needed));
        self.is_source_helpful = false;
    }
}
