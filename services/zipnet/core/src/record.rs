//! [`Record`]: the signed output of a round.

use {
    crate::{Hash, Params, PublicKey, Refusal, Signature, keys::digest, vector::Reservation},
    bytes::Bytes,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

pub(crate) const SIGNATURE_CONTEXT: &str = "zipnet record signature v1";

/// Identifies a record, and with it the whole history up to that record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The record's round, or 0 before the first record.
    pub round: u64,
    /// The record's hash, or the deployment's id before the first record.
    pub hash: Hash,
}

/// The part of a record that servers sign.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordBody {
    /// The deployment's id.
    pub deployment: Hash,
    /// The round's number.
    pub round: u64,
    /// The record before this one. Rounds in between were aborted.
    pub previous: Head,
    /// The hash of the round's header.
    pub header: Hash,
    /// The number of envelopes. Senders are hidden among the clients that were also in the round
    /// before, which may be fewer, but never fewer than the minimum.
    pub participants: u32,
    /// The reservations for the next round.
    pub schedule: Vec<Reservation>,
    /// The messages with their slots, in ascending order.
    pub messages: Vec<(u32, Bytes)>,
    /// The number of slots that held garbage, which means that somebody jammed them.
    pub garbled: u32,
}

impl RecordBody {
    /// Returns the round and hash by which the next record refers to this one.
    pub fn head(&self) -> Head {
        Head {
            round: self.round,
            hash: digest("zipnet record v1", self),
        }
    }
}

/// The output of a round, with the servers' signatures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    /// The signed content.
    pub body: RecordBody,
    /// Each signer's signature of the body's hash.
    pub signatures: BTreeMap<PublicKey, Signature>,
}

impl Record {
    /// Checks that enough of the deployment's servers signed the record, and returns its head.
    pub fn verify(&self, params: &Params) -> Result<Head, Refusal> {
        let Self { body, signatures } = self;
        Refusal::OtherDeployment.unless(body.deployment == params.deployment)?;
        Refusal::TooFewServers.unless(signatures.len() >= params.min_servers as usize)?;
        let is_sized = |(_, datum): &(_, Bytes)| datum.len() == params.datum_bytes as usize;
        Refusal::Malformed.unless(
            signatures.len() <= params.committee_size as usize
                && body.previous.round < body.round
                && body.messages.iter().all(is_sized),
        )?;
        let head = body.head();
        for (key, signature) in signatures {
            Refusal::UnknownServer.unless(params.allows_server(key))?;
            Refusal::BadSignature.unless(signature.is_by(key, SIGNATURE_CONTEXT, &head.hash))?;
        }
        Ok(head)
    }
}
