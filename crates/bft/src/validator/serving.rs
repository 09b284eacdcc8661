//! Answers clients and followers.

use {
    super::{Validator, pool::Waiting},
    crate::{
        envelope::{Body, Envelope, Key, Sealing},
        guide::Introduction,
        limits::{CHUNK_BYTES, Millis},
        machine::Machine,
        message::{self, Message, Refusal},
        net::{Class, Lane, Peer},
        replica::{Replica, sequencer::Standing},
        status::{Halt, Rejected},
    },
    mosaik::Digest,
    std::collections::{BTreeMap, btree_map::Entry},
};

/// The most records in one answer. The receiver needs a pairing for each.
const MAX_RECORDS: usize = 64;

/// Returns whether the envelope has a variant that this program knows, and the group does not yet.
/// Its client resends it, so it succeeds just after the last validator's upgrade.
fn is_premature<M: Machine>(envelope: &Envelope, replica: &Replica<M>) -> bool {
    replica.rules.offer().is_some()
        && envelope.head.sealing == Sealing::Plain
        && Body::decode(&envelope.body())
            .is_some_and(|body| replica.rules.are_premature::<M>(&body))
}

impl Validator {
    /// Admits an authentic envelope, unless its fate is known.
    pub(crate) fn submit<M: Machine>(
        &mut self,
        (from, class): (Peer, Class),
        envelope: Envelope,
        replica: &Replica<M>,
        now: Millis,
    ) {
        let key = envelope.key();
        if (replica.address()).is_some_and(|it| it != envelope.head.group) {
            replica.audit.count(Rejected::ForeignEnvelope);
            return self
                .out
                .send(from, &Message::Refused(key.1, Refusal::OtherKey));
        }
        let class = if replica.validators().contains(&envelope.head.sender) {
            self.pool.class_of_own(&envelope, class)
        } else {
            class
        };
        let standing = replica.sequencer.standing(&key);
        if standing == Standing::Eligible && is_premature(&envelope, replica) {
            replica.audit.count(Rejected::EarlyEnvelope);
            return (self.out).send(from, &Message::Refused(key.1, Refusal::Early));
        }
        let sender = envelope.is_timed().then_some(&envelope.head.sender);
        let waiting = Waiting {
            proposed: replica.sequencer.waiting_weight(&self.own),
            of_sender: sender.map_or(0, |it| replica.sequencer.waiting_weight_from(it)),
            validators: replica.validators().len(),
        };
        // A block without a key would not execute the envelope, although later ones leave it out.
        let can_order = replica.address().is_some() && replica.validators().contains(&self.own);
        let is_busy = match standing {
            Standing::Eligible => !can_order || !self.pool.admit(envelope, class, waiting, now),
            _ => false,
        };
        match standing {
            Standing::Eligible if is_busy => replica.audit.count(class.busy()),
            Standing::Eligible => {}
            Standing::Early => replica.audit.count(Rejected::EarlyEnvelope),
            Standing::Expired | Standing::Forgotten => {
                replica.audit.count(Rejected::ExpiredEnvelope);
            }
            Standing::Waiting | Standing::ExecutedAt(_) => {
                replica.audit.count(Rejected::RepeatedEnvelope);
            }
        }
        let busy = is_busy.then_some(Message::Refused(key.1, Refusal::Busy));
        match busy.or_else(|| self.answer(&key, replica)) {
            Some(answer) => self.out.send(from, &answer),
            // If another peer has taken the place, the client gets its answer when it resends.
            None => drop(self.waiters.insert(key, from)),
        }
    }

    /// Returns what to tell an envelope's sender, or `None` if the envelope is under way.
    fn answer<M: Machine>(&self, key: &Key, replica: &Replica<M>) -> Option<Message> {
        let refusal = match replica.sequencer.standing(key) {
            Standing::Eligible | Standing::Waiting => return None,
            Standing::ExecutedAt(height) if height > replica.certified.0 => return None,
            Standing::ExecutedAt(height) => match self.receipts.proof(height, key) {
                Some(proof) => return Some(Message::Receipt(key.1, proof)),
                None => Refusal::Forgotten,
            },
            Standing::Early => Refusal::Early,
            Standing::Expired => Refusal::Expired,
            Standing::Forgotten => Refusal::Forgotten,
        };
        Some(Message::Refused(key.1, refusal))
    }

    /// Answers the clients that wait for these envelopes, or for any that has expired.
    pub(super) fn answer_waiters<M: Machine>(&mut self, executed: Vec<Key>, replica: &Replica<M>) {
        let first_unexpired = (replica.sequencer.time.saturating_add(1), Digest::zero());
        let expired = self.waiters.range(..first_unexpired).map(|(key, _)| *key);
        for key in executed.into_iter().chain(expired.collect::<Vec<_>>()) {
            if let Some(client) = self.waiters.get(&key)
                && let Some(answer) = self.answer(&key, replica)
            {
                self.out.send(*client, &answer);
                self.waiters.remove(&key);
            }
        }
    }

    /// Each epoch starts with a checkpoint, so the newest one names the serving validators.
    pub(super) fn introduction<M: Machine>(&self, replica: &Replica<M>) -> Option<Message> {
        let newest = self.store.checkpoints().last().cloned();
        Some(Message::Introduction(Box::new(Introduction {
            key: replica.key()?.to_bytes(),
            roster: newest.map(|it| (replica.serving.roster.clone(), it)),
        })))
    }

    /// Answers a request for an introduction, the next epoch, records, a chunk or a block.
    pub(super) fn serve<M: Machine>(
        &mut self,
        from: Peer,
        request: &Message,
        replica: &Replica<M>,
        now: Millis,
    ) -> Result<(), Halt> {
        // Reading the disk for a peer that does not take its answers would be wasted.
        if !self.out.wire.has_room(from) {
            return Ok(());
        }
        let answer = match *request {
            Message::WantIntroduction => self.introduction(replica),
            Message::WantRecords(height) if height > replica.certified.0 => {
                // A validator gets that block from its leader, and a copy would load a slow uplink.
                if !matches!(from, Peer::Validator(id) if replica.validators().contains(&id)) {
                    self.followers.insert(from, height);
                }
                None
            }
            Message::WantRecords(height) => self.records(height, replica.certified.0)?,
            Message::WantChunk(height, index) => {
                let chunk = self.store.chunk(height, index)?;
                chunk.map(|chunk| Message::Chunk(height, index, chunk))
            }
            Message::WantBlock(digest) if let Peer::Validator(from) = from => {
                if let Some(block) = self.chain.load(&digest, &self.store)? {
                    self.chain.send(&block, &[from], &self.out, now);
                }
                None
            }
            Message::WantNextEpoch => {
                let membership = &replica.membership;
                let pending = u64::from(membership.elected().is_some());
                Some(Message::NextEpoch(membership.epoch.roster.epoch + pending))
            }
            _ => None,
        };
        answer.inspect(|answer| self.out.send(from, answer));
        Ok(())
    }

    /// Answers the followers whose next block has been certified.
    pub(super) fn answer_followers<M: Machine>(
        &mut self,
        replica: &Replica<M>,
    ) -> Result<(), Halt> {
        let certified = replica.certified.0;
        let due: Vec<_> = self
            .followers
            .extract_if(.., |_, height| *height <= certified)
            .collect();
        // Most followers wait for the same block.
        let mut answers = BTreeMap::new();
        for (follower, height) in due {
            let answer = match answers.entry(height) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(
                    self.records(height, certified)?
                        .map(|it| message::encode(&it)),
                ),
            };
            if let Some(answer) = answer {
                self.out.wire.send(follower, Lane::Data, answer.clone());
            }
        }
        Ok(())
    }

    fn records(&self, first: u64, certified: u64) -> Result<Option<Message>, Halt> {
        let (mut records, mut bytes) = (Vec::new(), 0);
        while bytes < CHUNK_BYTES
            && records.len() < MAX_RECORDS
            && let Some(record) = self.store.record(first + records.len() as u64)?
        {
            bytes += record.block.len()
                + record
                    .label_keys
                    .iter()
                    .map(|it| it.len() + 1)
                    .sum::<usize>();
            records.push(record);
        }
        if records.is_empty() {
            let newest = self.store.checkpoints().last();
            return Ok(newest.cloned().map(Message::Checkpoint));
        }
        let has_more = first + records.len() as u64 <= certified;
        Ok(Some(Message::Records { records, has_more }))
    }
}
