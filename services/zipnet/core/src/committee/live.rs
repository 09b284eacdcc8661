//! [`Live`]: a round from its header to its record.

use {
    crate::{
        Aggregate, ClientId, Hash, Header, Params, Partial, Peer, PublicKey, Record, RecordBody,
        Refusal, ServerId, Signature, record::SIGNATURE_CONTEXT, round::participants_hash, vector,
    },
    serde::{Deserialize, Serialize},
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Live {
    pub(crate) header: Arc<Header>,
    pub(crate) stage: Stage,
    hash: Hash,
    /// The clients, in the header's order.
    recipients: Vec<Recipient>,
    /// The servers whose partials are missing.
    awaited: BTreeSet<ServerId>,
    /// The XOR of all aggregates and partials so far.
    pub(crate) sum: Vec<u8>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Stage {
    Folding,
    Unblinding,
    /// The output is known, and waits for signatures. The hash is that of the record's body.
    Signing(Box<Record>, Hash),
}

/// The data for one client's receipt.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Recipient {
    pub(crate) peer: Peer,
    pub(crate) key: [u8; 32],
    pub(crate) envelope: Option<Hash>,
}

/// A round that was published or aborted.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Ended {
    pub(crate) round: u64,
    pub(crate) recipients: Vec<Recipient>,
}

impl Live {
    pub(crate) fn new(params: &Params, header: Header, recipients: Vec<Recipient>) -> Self {
        Self {
            hash: header.hash(),
            awaited: header.roster.iter().copied().collect(),
            header: Arc::new(header),
            stage: Stage::Folding,
            recipients,
            sum: vec![0; params.vector_bytes()],
        }
    }

    /// Checks what the other methods assume of a restored round.
    pub(super) fn is_consistent(&self, params: &Params) -> bool {
        self.sum.len() == params.vector_bytes()
            && self.recipients.len() == self.header.clients.len()
    }

    pub(crate) const fn is_closed(&self) -> bool {
        !matches!(self.stage, Stage::Folding)
    }

    /// Returns the record that waits for signatures.
    pub(crate) fn record(&self) -> Option<&Record> {
        match &self.stage {
            Stage::Signing(record, _) => Some(record),
            Stage::Folding | Stage::Unblinding => None,
        }
    }

    pub(crate) fn awaited(&self) -> impl Iterator<Item = &ServerId> {
        self.awaited.iter()
    }

    /// Returns the positions of the clients whose envelopes are included.
    pub(crate) fn participants(&self) -> Vec<u32> {
        let all = (0..).zip(&self.recipients);
        let included = all.filter(|(_, client)| client.envelope.is_some());
        included.map(|(position, _)| position).collect()
    }

    /// Returns the clients whose envelopes are not included.
    pub(crate) fn missing(&self) -> impl Iterator<Item = (&ClientId, &Peer)> {
        let clients = self.header.clients.iter().zip(&self.recipients);
        let missing = clients.filter(|(_, client)| client.envelope.is_none());
        missing.map(|(member, client)| (&member.id, &client.peer))
    }

    pub(super) fn attendance(&self) -> impl Iterator<Item = (&ClientId, bool)> {
        let clients = self.header.clients.iter().zip(&self.recipients);
        clients.map(|(member, client)| (&member.id, client.envelope.is_some()))
    }

    pub(super) fn fold(&mut self, params: &Params, aggregate: Aggregate) -> Result<(), Refusal> {
        Refusal::OtherRound.unless(aggregate.header == self.hash && !self.is_closed())?;
        let positions = || aggregate.envelopes.iter().map(|(position, _)| *position);
        let is_listed = |last| (last as usize) < self.recipients.len();
        Refusal::Malformed.unless(
            aggregate.vector.len() == params.vector_bytes()
                && positions().is_sorted_by(|earlier, later| earlier < later)
                && positions().next_back().is_some_and(is_listed),
        )?;
        let is_included = |at: &u32| self.recipients[*at as usize].envelope.is_some();
        let duplicates: Vec<_> = positions().filter(is_included).collect();
        if !duplicates.is_empty() {
            return Err(Refusal::Overlap(duplicates));
        }
        vector::xor(&mut self.sum, &aggregate.vector);
        for (position, hash) in aggregate.envelopes {
            self.recipients[position as usize].envelope = Some(hash);
        }
        if self.attendance().all(|(_, has_sent)| has_sent) {
            self.stage = Stage::Unblinding;
        }
        Ok(())
    }

    pub(super) fn close(&mut self, params: &Params, round: u64) -> Result<(), Refusal> {
        Refusal::OtherRound.unless(round == self.header.round && !self.is_closed())?;
        let participants = self.participants().len();
        Refusal::BelowMinimum.unless(participants >= params.min_participants as usize)?;
        self.stage = Stage::Unblinding;
        Ok(())
    }

    pub(super) fn unblind(
        &mut self,
        params: &Params,
        server: &ServerId,
        partial: &Partial,
    ) -> Result<(), Refusal> {
        Refusal::OtherRound.unless(partial.header == self.hash && self.is_closed())?;
        let participants = self.participants();
        Refusal::Malformed.unless(
            partial.vector.len() == params.vector_bytes()
                && partial.participants == participants_hash(&participants),
        )?;
        Refusal::UnknownServer.unless(self.header.roster.contains(server))?;
        Refusal::SecondPartial.unless(self.awaited.remove(server))?;
        vector::xor(&mut self.sum, &partial.vector);
        if self.awaited.is_empty() {
            let round = self.header.round;
            let (messages, garbled) = vector::read_messages(params, round, &self.sum);
            let body = RecordBody {
                deployment: params.deployment,
                round,
                previous: self.header.previous,
                header: self.hash,
                participants: participants.len() as u32,
                schedule: vector::read_schedule(params, &self.sum),
                messages,
                garbled,
            };
            let (hash, signatures) = (body.head().hash, BTreeMap::new());
            self.stage = Stage::Signing(Box::new(Record { body, signatures }), hash);
        }
        Ok(())
    }

    /// Adds a signature, and returns the record once it has enough of them. Signing needs no pads,
    /// so a server can do it after a restart.
    pub(super) fn sign(
        &mut self,
        params: &Params,
        key: PublicKey,
        signature: Signature,
    ) -> Result<Option<Record>, Refusal> {
        let Stage::Signing(record, hash) = &mut self.stage else {
            return Err(Refusal::OtherRound);
        };
        Refusal::BadSignature.unless(signature.is_by(&key, SIGNATURE_CONTEXT, hash))?;
        record.signatures.insert(key, signature);
        let is_complete = record.signatures.len() >= params.min_servers as usize;
        Ok(is_complete.then(|| Record::clone(record)))
    }

    pub(super) fn end(mut self, is_published: bool) -> Ended {
        if !is_published {
            for client in &mut self.recipients {
                client.envelope = None;
            }
        }
        Ended {
            round: self.header.round,
            recipients: self.recipients,
        }
    }
}
