//! What the group signs after each block, and the Merkle tree of the block's results.

use {
    crate::{
        fields::Fields,
        keys::{Purpose, ReceiptKey, SIGNATURE_BYTES},
        limits::Millis,
    },
    bytes::{BufMut, Bytes, BytesMut},
    mosaik::{Digest, GroupId},
    serde::{Deserialize, Serialize},
};

/// The summary of an applied block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Header {
    pub(crate) group: GroupId,
    pub(crate) height: u64,
    /// The group's clock after the block.
    pub(crate) time: Millis,
    /// See [`inputs`].
    pub(crate) inputs: Digest,
    /// The root of the [`Tree`].
    pub(crate) results: Digest,
    /// The hash and length of the state after the block. Both are zero between checkpoints.
    pub(crate) state: Digest,
    pub(crate) state_bytes: u64,
    /// The hash of the [`Roster`](crate::roster::Roster) that orders the next block.
    pub(crate) roster: Digest,
}

/// A header with a signature, which may be wrong.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Certificate {
    pub(crate) header: Header,
    pub(crate) signature: Bytes,
}

/// Hashes a block with the keys that open its envelopes, so that one signature vouches for both.
pub(crate) fn inputs(block: &Digest, label_keys: &[Bytes]) -> Digest {
    let mut hasher = blake3::Hasher::new();
    hasher.update(block.as_bytes());
    for key in label_keys {
        hasher.update(Digest::hash(key).as_bytes());
    }
    Digest::from_hasher(&hasher)
}

impl Header {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_slice(self.group.as_bytes());
        out.put_u64(self.height);
        out.put_u64(self.time);
        out.put_slice(self.inputs.as_bytes());
        out.put_slice(self.results.as_bytes());
        out.put_slice(self.state.as_bytes());
        out.put_u64(self.state_bytes);
        out.put_slice(self.roster.as_bytes());
        out.freeze()
    }

    pub(crate) const fn is_checkpoint(&self) -> bool {
        self.state_bytes > 0
    }
}

impl Certificate {
    pub(crate) fn write(&self, out: &mut BytesMut) {
        out.put_slice(&self.header.encode());
        out.put_slice(&self.signature);
    }

    pub(crate) fn read(fields: &mut Fields) -> Option<Self> {
        let header = Header {
            group: fields.digest()?,
            height: fields.u64()?,
            time: fields.u64()?,
            inputs: fields.digest()?,
            results: fields.digest()?,
            state: fields.digest()?,
            state_bytes: fields.u64()?,
            roster: fields.digest()?,
        };
        let signature = fields.take(SIGNATURE_BYTES)?;
        Some(Self { header, signature })
    }

    pub(crate) fn is_signed_by(&self, key: &ReceiptKey) -> bool {
        key.has_signed(Purpose::Header, &self.header.encode(), &self.signature)
    }
}

/// The levels of a Merkle tree, from the leaves to the root. A missing node is zero.
#[derive(Debug)]
pub(crate) struct Tree(Vec<Vec<Digest>>);

/// The first byte keeps a leaf from passing for an inner node.
pub(crate) fn leaf(envelope: &Digest, outcomes: &[u8]) -> Digest {
    Digest::from_parts(&[&[0], envelope.as_bytes().as_slice(), outcomes])
}

fn parent(left: &Digest, right: &Digest) -> Digest {
    Digest::from_parts(&[&[1], left.as_bytes().as_slice(), right.as_bytes()])
}

fn node(level: &[Digest], index: usize) -> Digest {
    level.get(index).copied().unwrap_or(Digest::zero())
}

impl Tree {
    pub(crate) fn new(mut level: Vec<Digest>) -> Self {
        let mut levels = Vec::new();
        while level.len() > 1 {
            let pairs = level.chunks(2);
            let next = pairs.map(|pair| parent(&pair[0], &node(pair, 1))).collect();
            levels.push(core::mem::replace(&mut level, next));
        }
        levels.push(level);
        Self(levels)
    }

    pub(crate) fn root(&self) -> Digest {
        node(&self.0[self.0.len() - 1], 0)
    }

    /// Returns the siblings on the way from a leaf to the root.
    pub(crate) fn path(&self, index: usize) -> impl ExactSizeIterator<Item = Digest> {
        let below_root = self.0[..self.0.len() - 1].iter().enumerate();
        below_root.map(move |(depth, level)| node(level, (index >> depth) ^ 1))
    }
}

/// Returns the root to which a path leads, or `None` if the index is too large for the path.
pub(crate) fn root_of(mut node: Digest, mut index: u32, path: &[Digest]) -> Option<Digest> {
    for sibling in path {
        node = match index % 2 {
            0 => parent(&node, sibling),
            _ => parent(sibling, &node),
        };
        index /= 2;
    }
    (index == 0).then_some(node)
}
