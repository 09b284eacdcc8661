//! [`Block`]: what a leader proposes.

use {
    crate::{
        charter::Charter,
        envelope::Envelope,
        limits::{BLOCK_WEIGHT, DEALER_LOG_BYTES, Millis},
        message,
    },
    bytes::Bytes,
    mosaik::Digest,
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// A block's content, as it is encoded.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Draft {
    pub(crate) view: u64,
    pub(crate) height: u64,
    pub(crate) parent: Digest,
    pub(crate) proposer: usize,
    /// The proposer has left out no envelope that it admitted before this time.
    pub(crate) stamp: Millis,
    /// The proposer's contribution to the group's key.
    pub(crate) dealer_log: Option<Bytes>,
    pub(crate) envelopes: Vec<Bytes>,
}

/// A well-formed block within the limits. Its envelopes' signatures may be wrong.
#[derive(Debug)]
pub(crate) struct Block {
    pub(crate) view: u64,
    pub(crate) height: u64,
    pub(crate) parent: Digest,
    pub(crate) proposer: usize,
    pub(crate) stamp: Millis,
    pub(crate) dealer_log: Option<Bytes>,
    pub(crate) envelopes: Vec<Envelope>,
    /// The hash of `bytes`, on which validators vote.
    pub(crate) digest: Digest,
    pub(crate) bytes: Bytes,
}

impl Block {
    pub(crate) fn parse(bytes: Bytes, charter: &Charter) -> Option<Arc<Self>> {
        let draft: Draft = message::decode(&bytes)?;
        let log_bytes = draft.dealer_log.as_ref().map_or(0, Bytes::len);
        if draft.proposer >= charter.size() || log_bytes > DEALER_LOG_BYTES {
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
            envelopes: envelopes.collect::<Option<_>>()?,
            digest: Digest::hash(&bytes),
            bytes,
        }))
    }
}
