//! [`Sequencer`]: decides which envelopes of the final blocks are executed, and keeps the clock.
//!
//! Its decisions depend on the blocks alone, so the keys that it asks for can be released before
//! anything is executed.

use {
    super::rules,
    crate::{
        block::Block,
        charter::Charter,
        envelope::{Envelope, Key},
        limits::{MAX_LIFETIME, MEMORY, MIN_SEALED_WEIGHT, Millis, WAITING_WEIGHT},
        planted::{Plant, planted},
        roster::Validators,
        status::Rejected,
    },
    bytes::Bytes,
    mosaik::{Digest, PeerId},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Sequencer {
    pub(crate) height: u64,
    pub(crate) block: Digest,
    pub(crate) time: Millis,
    /// The stamp of each validator's latest block.
    stamps: BTreeMap<PeerId, Millis>,
    /// The accepted envelopes, with the height at which they were executed.
    accepted: BTreeMap<Key, Option<u64>>,
    /// The accepted envelopes that wait for their time, with their proposers.
    waiting: BTreeMap<Key, (PeerId, Bytes)>,
    /// The weight of `waiting`, for each proposer.
    waiting_weights: BTreeMap<PeerId, usize>,
}

/// What to execute for one block, all at the clock's old time.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) old_time: Millis,
    /// The block's own envelopes, in order.
    pub(crate) ordered: Vec<Envelope>,
    /// The waiting envelopes that the new time opens, by slot.
    pub(crate) due: Vec<Envelope>,
    /// The distinct labels of all these, in the order of their first use.
    pub(crate) labels: Vec<Bytes>,
    pub(crate) skipped: Vec<Rejected>,
}

/// What the sequencer knows of an envelope.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Eligible,
    Early,
    /// The envelope waits for its time.
    Waiting,
    ExecutedAt(u64),
    /// The envelope was not accepted, and never will be.
    Expired,
    Forgotten,
}

impl Sequencer {
    pub(crate) fn new(charter: &Charter) -> Self {
        Self {
            height: 0,
            block: charter.id(),
            time: 0,
            stamps: BTreeMap::new(),
            accepted: BTreeMap::new(),
            waiting: BTreeMap::new(),
            waiting_weights: BTreeMap::new(),
        }
    }

    pub(crate) fn standing(&self, key: &Key) -> Standing {
        let expiry = key.0;
        match self.accepted.get(key) {
            Some(Some(height)) => Standing::ExecutedAt(*height),
            Some(None) => Standing::Waiting,
            None if expiry < self.time.saturating_sub(MEMORY) => Standing::Forgotten,
            None if expiry <= self.time => Standing::Expired,
            None if expiry - self.time > MAX_LIFETIME => Standing::Early,
            None => Standing::Eligible,
        }
    }

    pub(crate) fn waiting_weight(&self, proposer: &PeerId) -> usize {
        self.waiting_weights.get(proposer).copied().unwrap_or(0)
    }

    /// Returns the weight of a sender's envelopes that wait for their time.
    pub(crate) fn waiting_weight_from(&self, sender: &PeerId) -> usize {
        let all = self.waiting.values().map(|(_, bytes)| bytes);
        let own = all.filter(|bytes| Envelope::is_from(bytes, sender));
        own.map(|bytes| bytes.len().max(MIN_SEALED_WEIGHT)).sum()
    }

    /// Takes the next block. `group` is the address of the key, once there is one.
    pub(crate) fn order(
        &mut self,
        block: &Block,
        group: Option<Digest>,
        validators: &Validators,
    ) -> Plan {
        assert_eq!((block.height, block.parent), (self.height + 1, self.block));
        (self.height, self.block) = (block.height, block.digest);
        let mut plan = Plan {
            old_time: self.time,
            ..Plan::default()
        };
        for envelope in (block.envelopes.iter()).filter(|it| !rules::is_offer(&it.head)) {
            if Some(envelope.head.group) != group {
                plan.skipped.push(Rejected::ForeignEnvelope);
            } else if let Err(reason) = self.accept(envelope, block.proposer, &mut plan) {
                plan.skipped.push(reason);
            }
        }
        self.advance_clock(block, validators);
        self.open_due(&mut plan);
        for envelope in plan.ordered.iter().chain(&plan.due) {
            self.accepted.insert(envelope.key(), Some(block.height));
            let label = envelope.head.label();
            let label = label.filter(|label| !plan.labels.contains(label));
            plan.labels.extend(label);
        }
        let remembered = (self.time.saturating_sub(MEMORY), Digest::zero());
        self.accepted = self.accepted.split_off(&remembered);
        plan
    }

    fn accept(
        &mut self,
        envelope: &Envelope,
        proposer: PeerId,
        plan: &mut Plan,
    ) -> Result<(), Rejected> {
        match self.standing(&envelope.key()) {
            Standing::Eligible => {}
            Standing::ExecutedAt(_) if planted(Plant::AppliesTwice) => {}
            // Leaders repeat timed envelopes until they have seen them accepted.
            Standing::Waiting => return Ok(()),
            Standing::ExecutedAt(_) => return Err(Rejected::RepeatedEnvelope),
            Standing::Early => return Err(Rejected::EarlyEnvelope),
            Standing::Expired | Standing::Forgotten => return Err(Rejected::ExpiredEnvelope),
        }
        if envelope.is_timed() {
            // The envelope stays eligible. Otherwise a leader could burn others' envelopes by
            // proposing them with its own budget spent.
            let weight = self.waiting_weight(&proposer) + envelope.weight();
            if weight > WAITING_WEIGHT {
                return Err(Rejected::Busy);
            }
            self.waiting_weights.insert(proposer, weight);
            let waiting = (proposer, envelope.bytes.clone());
            self.waiting.insert(envelope.key(), waiting);
            self.accepted.insert(envelope.key(), None);
        } else {
            self.accepted.insert(envelope.key(), Some(self.height));
            plan.ordered.push(envelope.clone());
        }
        Ok(())
    }

    /// The (f + 1)-th highest stamp is no later than an honest validator's. That validator has
    /// proposed all envelopes that it admitted before its stamp.
    fn advance_clock(&mut self, block: &Block, validators: &Validators) {
        self.stamps.insert(block.proposer, block.stamp);
        self.stamps.retain(|peer, _| validators.contains(peer));
        let mut stamps: Vec<_> = self.stamps.values().copied().collect();
        stamps.sort_unstable_by(|a, b| b.cmp(a));
        let rank = if planted(Plant::TrustsOneStamp) {
            0
        } else {
            validators.max_faulty()
        };
        self.time = self.time.max(stamps.get(rank).copied().unwrap_or(0));
    }

    fn open_due(&mut self, plan: &mut Plan) {
        while let Some(first) = self.waiting.first_entry()
            && (first.key().0 <= self.time || planted(Plant::OpensEarly))
        {
            let (proposer, bytes) = first.remove();
            let envelope = Envelope::parse(bytes).expect("it was parsed before");
            match self.waiting_weight(&proposer) - envelope.weight() {
                0 => self.waiting_weights.remove(&proposer),
                rest => self.waiting_weights.insert(proposer, rest),
            };
            plan.due.push(envelope);
        }
    }
}
