//! The messages of a round, in the order in which they are sent.

use {
    crate::{ClientId, Hash, Head, PublicKey, ServerId, Signature, SigningKey, keys::digest},
    bytes::Bytes,
    serde::{Deserialize, Serialize},
};

const ENVELOPE_CONTEXT: &str = "zipnet envelope signature v1";

/// Opens a round, and says who takes part in it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Header {
    /// The deployment's id.
    pub deployment: Hash,
    /// Counts from 1. The number of an aborted round is not used again.
    pub round: u64,
    /// The latest record, whose schedule assigns this round's slots unless a round lies in between.
    pub previous: Head,
    /// The servers whose pads cover this round, in ascending order.
    pub roster: Vec<ServerId>,
    /// The clients that may send an envelope, in ascending order of their ids.
    pub clients: Vec<Member>,
}

/// A client as a header lists it. The entry does not reveal the client's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// The client's id.
    pub id: ClientId,
    /// The key that signs its envelopes.
    pub key: PublicKey,
}

impl Header {
    /// Returns the hash that the round's pads and signatures depend on.
    pub fn hash(&self) -> Hash {
        digest("zipnet header v1", self)
    }

    /// A schedule is valid for the very next round only. If slots outlived an abort, two rounds with
    /// different clients could show the same slot.
    pub(crate) fn has_slots(&self) -> bool {
        self.previous.round > 0 && self.previous.round.checked_add(1) == Some(self.round)
    }

    pub(crate) fn position(&self, client: &ClientId) -> Option<u32> {
        let found = self.clients.binary_search_by_key(client, |one| one.id);
        found.ok().map(|position| position as u32)
    }
}

/// A client's vector under the pads of all servers. Its size is the same whether it holds a
/// message or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The deployment's id.
    pub deployment: Hash,
    /// The round's number.
    pub round: u64,
    /// The hash of the round's header.
    pub header: Hash,
    /// The sender.
    pub client: ClientId,
    /// The padded vector.
    pub vector: Bytes,
    /// Covers the other fields.
    pub signature: Signature,
}

impl Envelope {
    /// Signs the envelope, and returns its hash.
    pub fn sign(&mut self, key: &SigningKey) -> Hash {
        let hash = self.hash();
        self.signature = key.sign(ENVELOPE_CONTEXT, &hash);
        hash
    }

    /// Returns the envelope's hash if the owner of `key` signed it.
    pub(crate) fn verify(&self, key: &PublicKey) -> Option<Hash> {
        let hash = self.hash();
        let is_signed = self.signature.is_by(key, ENVELOPE_CONTEXT, &hash);
        is_signed.then_some(hash)
    }

    fn hash(&self) -> Hash {
        let vector = *blake3::hash(&self.vector).as_bytes();
        let fields = (self.deployment, self.round, self.header, self.client);
        digest("zipnet envelope v1", &(fields, vector))
    }
}

/// The XOR of several envelopes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aggregate {
    /// The hash of the round's header.
    pub header: Hash,
    /// Each sender's position in the header and the hash of its envelope, in ascending order.
    pub envelopes: Vec<(u32, Hash)>,
    /// The XOR of the envelopes' vectors.
    pub vector: Bytes,
}

/// The XOR of one server's pads for all participants of a round.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partial {
    /// The hash of the round's header.
    pub header: Hash,
    /// The hash of the participants' positions.
    pub participants: Hash,
    /// The XOR of the pads.
    pub vector: Bytes,
}

pub(crate) fn participants_hash(positions: &[u32]) -> Hash {
    digest("zipnet participants v1", &positions)
}
