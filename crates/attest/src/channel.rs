//! [`Channel`]: binds evidence to a connection. [`ChannelTree`] binds it to many at once.

use {
    crate::{MAX_EVIDENCE, Platform, Refusal, statement::is_same},
    mosaik_primitives::Digest,
    ring::digest::{SHA512, digest},
};

/// Domain separation prefix for the channel hash. It differs from the prefix that
/// `Statement` uses, so evidence for a channel is never valid for a ticket.
const DOMAIN: &[u8; 32] = b"mosaik attestation channel v1\0\0\0";
/// Domain separation prefix for the inner nodes of a tree, so that none can pass for a channel.
const NODE_DOMAIN: &[u8; 32] = b"mosaik attestation channels v1\0\0";
/// Starts evidence that has a path. A bare quote starts with a small version number instead.
const PATH_MAGIC: &[u8; 4] = b"path";
/// Maximum number of hashes in a path.
const MAX_DEPTH: usize = 12;

type Hash = [u8; 64];

fn hash(parts: &[&[u8]]) -> Hash {
    let mut out = [0; 64];
    out.copy_from_slice(digest(&SHA512, &parts.concat()).as_ref());
    out
}

/// Hashes two nodes in sorted order, so that a path need not say on which side each one is.
fn parent(one: &Hash, other: &Hash) -> Hash {
    hash(&[NODE_DOMAIN, one.min(other), one.max(other)])
}

/// Identifies one connection between two peers, so that evidence can be bound to it.
///
/// A ticket is bound to a peer's key, so any holder of that key can use it. Evidence for a channel
/// can be produced only after connecting, and only with the connection's secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Channel {
    /// The public key of the peer that provides the evidence.
    pub prover: [u8; 32],
    /// The public key of the peer that requested the evidence.
    pub verifier: [u8; 32],
    /// The network of both peers.
    pub network: Digest,
    /// Keying material exported from the TLS session (RFC 8446, section 7.5). It is unique to the
    /// connection and known only to its two ends.
    pub secret: [u8; 32],
}

impl Channel {
    /// Maximum size in bytes of the evidence for a channel: a quote and its path in a tree.
    pub const MAX_EVIDENCE: usize = PATH_MAGIC.len() + 1 + MAX_DEPTH * 64 + MAX_EVIDENCE;

    /// Returns the report data that evidence must carry to be bound to this channel.
    pub fn report_data(&self, platform: Platform) -> [u8; 64] {
        // Every part has a fixed length, so the encoding is unambiguous.
        hash(&[
            DOMAIN,
            &[platform.tag()],
            &self.prover,
            &self.verifier,
            self.network.as_bytes(),
            &self.secret,
        ])
    }

    /// Splits a channel's evidence into its path, which may be empty, and the quote.
    pub(crate) fn split(evidence: &[u8]) -> Result<(&[Hash], &[u8]), Refusal> {
        let (path, quote) = match evidence.strip_prefix(PATH_MAGIC) {
            None => (&[][..], evidence),
            Some(rest) => rest
                .split_first()
                .filter(|(depth, _)| usize::from(**depth) <= MAX_DEPTH)
                .and_then(|(depth, rest)| rest.split_at_checked(usize::from(*depth) * 64))
                .ok_or_else(|| Refusal::Malformed("the path to the channel is invalid".into()))?,
        };
        if quote.len() > MAX_EVIDENCE {
            return Err(Refusal::TooLarge(quote.len()));
        }
        Ok((path.as_chunks().0, quote))
    }

    /// Returns whether `path` leads from this channel to `report_data`.
    pub(crate) fn is_covered_by(
        &self,
        platform: Platform,
        path: &[Hash],
        report_data: &Hash,
    ) -> bool {
        let leaf = self.report_data(platform);
        let root = path.iter().fold(leaf, |node, other| parent(&node, other));
        is_same(&root, report_data)
    }
}

/// A Merkle tree that binds one quote to many channels.
///
/// The quote carries the root. Each verifier computes its own leaf, [`Channel::report_data`], and
/// receives only the hashes on the path to the root, which reveal no other channel's secret. The
/// binding is as strong as that of a single channel, provided that the guest puts only its own
/// connections into the tree.
///
/// The evidence for a channel is `path`, the number of hashes in one byte, the hashes from the leaf
/// upwards, and the quote. For a tree of one channel, it is the bare quote.
#[derive(Clone, Debug)]
pub struct ChannelTree {
    /// From the leaves to the root. A node without a sibling moves up unchanged.
    levels: Vec<Vec<Hash>>,
}

impl ChannelTree {
    /// Maximum number of channels in a tree.
    pub const MAX_CHANNELS: usize = 1 << MAX_DEPTH;

    /// Builds the tree. Returns `None` for no channels or more than [`Self::MAX_CHANNELS`].
    pub fn new(platform: Platform, channels: &[Channel]) -> Option<Self> {
        if !(1..=Self::MAX_CHANNELS).contains(&channels.len()) {
            return None;
        }
        let leaves = channels.iter().map(|one| one.report_data(platform));
        let above = |level: &Vec<Hash>| {
            let (pairs, odd) = level.as_chunks();
            let parents = pairs.iter().map(|[one, other]| parent(one, other));
            (level.len() > 1).then(|| parents.chain(odd.iter().copied()).collect())
        };
        let levels = core::iter::successors(Some(leaves.collect()), above).collect();
        Some(Self { levels })
    }

    /// Returns the report data that the quote must carry.
    pub fn report_data(&self) -> [u8; 64] {
        self.levels[self.levels.len() - 1][0]
    }

    /// Returns the evidence for each channel, in the order in which the channels were given.
    pub fn evidence(&self, quote: &[u8]) -> impl Iterator<Item = Vec<u8>> {
        (0..self.levels[0].len()).map(move |leaf| {
            let levels = self.levels.iter().enumerate();
            let siblings = levels.filter_map(|(height, level)| level.get((leaf >> height) ^ 1));
            let path: Vec<Hash> = siblings.copied().collect();
            if path.is_empty() {
                return quote.to_vec();
            }
            [
                PATH_MAGIC,
                &[path.len() as u8][..],
                path.as_flattened(),
                quote,
            ]
            .concat()
        })
    }
}
