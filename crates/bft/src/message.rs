//! What validators, observers and clients send each other, beside the consensus engine's messages.

use {
    crate::{certificate::Certificate, guide::Introduction, keys::Purpose},
    bytes::Bytes,
    mosaik::Digest,
    serde::{Deserialize, Serialize, de::DeserializeOwned},
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Message {
    /// An envelope, answered by `Receipt` or `Refused`.
    Submit(Bytes),
    /// An envelope's id, and its [`proof`](crate::receipt::proof).
    Receipt(Digest, Bytes),
    Refused(Digest, Refusal),

    /// Answered once the group has a key.
    WantIntroduction,
    Introduction(Box<Introduction>),
    /// Asks for the certified blocks from this height on. Answered by `Records` as soon as there
    /// is one, or by `Checkpoint` if the first has been pruned.
    WantRecords(u64),
    Records {
        records: Vec<Record>,
        has_more: bool,
    },
    Checkpoint(Certificate),
    /// Asks for a part of a checkpoint's state, by height and index.
    WantChunk(u64, u32),
    Chunk(u64, u32, Bytes),

    /// A proposal, or the answer to `WantBlock`.
    Block(Bytes),
    WantBlock(Digest),
    /// The sender's shares of the signatures on a block's labels, or on its header.
    Shares(u64, Purpose, Vec<Bytes>),
    /// A round's number, a dealer's commitment and the recipient's secret part.
    Dealing(u64, Bytes, Bytes),
    Acknowledgement(u64, Bytes),

    /// Answered by `NextEpoch`.
    WantNextEpoch,
    /// The epoch of the elected validators, or else the current one.
    NextEpoch(u64),
}

/// A certified block, with everything that it takes to apply it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) block: Bytes,
    /// After the keys comes the root of the block's fallback, if it has one.
    pub(crate) label_keys: Vec<Bytes>,
    pub(crate) certificate: Certificate,
}

/// Why a validator has no receipt for an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    /// The envelope is malformed or forged, or fails the machine's check.
    Invalid,
    /// The group's clock reached the expiry before the envelope was ordered.
    Expired,
    /// The envelope may have been executed, too long ago for a receipt.
    Forgotten,
    /// The expiry is too far ahead of the group's clock as this validator knows it, or the group
    /// has yet to agree on a command's variant.
    Early,
    /// The pool, or the sender's part of it, is full.
    Busy,
    /// The envelope is for a group with another key.
    OtherKey,
}

pub(crate) fn encode(value: &impl Serialize) -> Bytes {
    let bytes = postcard::to_stdvec(value).expect("our types have known lengths");
    bytes.into()
}

/// Refuses trailing bytes, with which a block could exceed its limit.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(bytes).ok()?;
    rest.is_empty().then_some(value)
}
