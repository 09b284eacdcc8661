//! [`Block`]: what a leader proposes.

use {
    crate::{
        envelope::Envelope,
        limits::{BLOCK_WEIGHT, DEALER_LOG_BYTES, Millis},
        message,
        roster::Validators,
    },
    bytes::Bytes,
    mosaik::{Digest, PeerId},
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// A block's content, as it is encoded.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Draft {
    pub(crate) view: u64,
    pub(crate) height: u64,
    pub(crate) parent: Digest,
    pub(crate) proposer: PeerId,
    /// The proposer has left out no envelope that it admitted before this time.
    pub(crate) stamp: Millis,
    /// The number of a round of the key generation, and the proposer's contribution to it.
    pub(crate) dealer_log: Option<(u64, Bytes)>,
    /// The number of a ballot, and the validators for which the proposer votes.
    pub(crate) vote: Option<(u64, Validators)>,
    pub(crate) envelopes: Vec<Bytes>,
}

/// A well-formed block within the limits. Its envelopes' signatures may be wrong.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) view: u64,
    pub(crate) height: u64,
    pub(crate) parent: Digest,
    pub(crate) proposer: PeerId,
    pub(crate) stamp: Millis,
    pub(crate) dealer_log: Option<(u64, Bytes)>,
    pub(crate) vote: Option<(u64, Validators)>,
    pub(crate) envelopes: Vec<Envelope>,
    /// The hash of `bytes`, on which validators vote.
    pub(crate) digest: Digest,
    pub(crate) bytes: Bytes,
}

impl Block {
    pub(crate) fn parse(bytes: Bytes) -> Option<Arc<Self>> {
        let draft: Draft = message::decode(&bytes)?;
        let log_bytes = draft.dealer_log.as_ref().map_or(0, |(_, log)| log.len());
        if log_bytes > DEALER_LOG_BYTES {
            return None;
        }
        let mut room = BLOCK_WEIGHT;
        let envelopes = draft.envelopes.into_iter().map(|bytes| {
            let envelope = Envelope::parse(bytes).ok()?;
            room = room.checked_sub(envelope.weight())?;
            Some(envelope)
        });
        Some(Arc::new(Self {
            view: draft.view,
            height: draft.height,
            parent: draft.parent,
            proposer: draft.proposer,
            stamp: draft.stamp,
            dealer_log: draft.dealer_log,
            vote: draft.vote,
            envelopes: envelopes.collect::<Option<_>>()?,
            digest: Digest::hash(&bytes),
            bytes,
        }))
    }
}
