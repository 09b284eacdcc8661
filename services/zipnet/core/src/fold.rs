//! [`Fold`]: an aggregator's work for one round.

use {
    crate::{Aggregate, Envelope, Hash, Header, Params, Refusal, vector},
    bytes::Bytes,
    std::{collections::BTreeMap, sync::Arc},
};

/// Collects and XORs the envelopes of one round. It holds no secrets.
#[derive(Debug)]
pub struct Fold {
    header: Arc<Header>,
    hash: Hash,
    vector_bytes: usize,
    accepted: BTreeMap<u32, Hash>,
    /// Vectors are kept apart until the committee has them, because a client may also have reached
    /// another aggregator, and must then be left out.
    pending: BTreeMap<u32, Bytes>,
}

impl Fold {
    /// Starts to collect for the round that `header` opens.
    pub fn new(params: &Params, header: Arc<Header>) -> Result<Self, Refusal> {
        Refusal::OtherDeployment.unless(header.deployment == params.deployment)?;
        Refusal::Malformed.unless(header.clients.len() <= params.max_participants as usize)?;
        Ok(Self {
            hash: header.hash(),
            header,
            vector_bytes: params.vector_bytes(),
            accepted: BTreeMap::new(),
            pending: BTreeMap::new(),
        })
    }

    /// Returns the round's number.
    pub fn round(&self) -> u64 {
        self.header.round
    }

    /// Accepts the first valid envelope of each client in the header.
    pub fn accept(&mut self, envelope: Envelope) -> Result<(), Refusal> {
        Refusal::OtherDeployment.unless(envelope.deployment == self.header.deployment)?;
        Refusal::OtherRound
            .unless(envelope.round == self.round() && envelope.header == self.hash)?;
        Refusal::Malformed.unless(envelope.vector.len() == self.vector_bytes)?;
        let position = self.header.position(&envelope.client);
        let position = position.ok_or(Refusal::UnknownClient)?;
        let hash = envelope.verify(&self.header.clients[position as usize].key);
        let hash = hash.ok_or(Refusal::BadSignature)?;
        match self.accepted.get(&position) {
            Some(first) if *first == hash => Err(Refusal::Replay),
            Some(_) => Err(Refusal::Equivocation),
            None => {
                self.accepted.insert(position, hash);
                self.pending.insert(position, envelope.vector);
                Ok(())
            }
        }
    }

    /// Returns whether every client of the round has sent its envelope to this aggregator.
    pub fn is_complete(&self) -> bool {
        self.accepted.len() == self.header.clients.len()
    }

    /// XORs the envelopes that the committee may still lack.
    pub fn aggregate(&self) -> Option<Aggregate> {
        let mut vectors = self.pending.values();
        let mut sum = vectors.next()?.to_vec();
        vectors.for_each(|other| vector::xor(&mut sum, other));
        let envelopes = self.pending.keys().map(|at| (*at, self.accepted[at]));
        Some(Aggregate {
            header: self.hash,
            envelopes: envelopes.collect(),
            vector: sum.into(),
        })
    }

    /// Takes the committee's answer to `sent` into account. If envelopes remain, because some were
    /// duplicates or the answer is transient, the next aggregate contains them.
    pub fn answered(&mut self, sent: &Aggregate, answer: &Result<(), Refusal>) {
        if sent.header != self.hash {
            return;
        }
        let done = match answer {
            Err(Refusal::Unavailable) => return,
            Err(Refusal::Overlap(duplicates)) => duplicates.clone(),
            _ => sent.envelopes.iter().map(|(at, _)| *at).collect(),
        };
        for position in done {
            self.pending.remove(&position);
        }
    }
}
