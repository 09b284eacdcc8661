//! [`Replica`]: the replicated state, and the blocks on their way into it.
//!
//! A block is *final* once its position is fixed. It is *planned* by the sequencer, and *executed*
//! when the keys to its sealed envelopes are known. It is *certified* when the group has signed the
//! result. The replica does no I/O: validators and observers bring the blocks, keys and signatures.
//!
//! An epoch's validators certify its last block, and only then do the next ones take over. The
//! blocks that the old validators have ordered meanwhile are dropped, without being planned.

pub(crate) mod executed;
pub(crate) mod follower;
pub(crate) mod membership;
pub(crate) mod rules;
pub(crate) mod sequencer;
mod types;
pub(crate) mod variants;

use {
    crate::{
        block::Block,
        certificate::{self, Certificate, Header},
        charter::Charter,
        envelope::{Body, Envelope},
        keys::{ReceiptKey, Rng},
        limits::Millis,
        machine::{self, Context, Machine, Work},
        message::{self, Record},
        planted::{Plant, planted},
        receipt::{self, Outcome},
        roster::Validators,
        status::{Audit, Halt, Rejected},
    },
    bytes::Bytes,
    executed::{Agreement, Executed, Results},
    membership::{Epoch, Membership},
    mosaik::{Digest, NetworkId, PeerId},
    parking_lot::RwLock,
    rules::Rules,
    sequencer::{Plan, Sequencer},
    std::{collections::VecDeque, sync::Arc},
};

pub(crate) struct Replica<M> {
    pub(crate) charter: Charter,
    pub(crate) audit: Audit,
    pub(crate) rng: Rng,
    network: NetworkId,
    live: Arc<RwLock<M>>,
    /// As of the last executed block.
    pub(crate) rules: Rules,
    pub(crate) sequencer: Sequencer,
    /// As of the last planned block.
    pub(crate) membership: Membership,
    /// The epoch whose validators order and sign now.
    pub(crate) serving: Epoch,
    /// How many commands the machine has applied.
    commands: u64,
    finals: VecDeque<Arc<Block>>,
    planned: Option<(Arc<Block>, Plan)>,
    executed: VecDeque<Executed>,
    /// The height and time of the last certified block.
    pub(crate) certified: (u64, Millis),
    /// The proposer of that block, unless the replica has only its checkpoint.
    pub(crate) proposer: Option<PeerId>,
    /// The height and time of the last block whose queries had different answers.
    pub(crate) queries_differed: Option<(u64, Millis)>,
    /// What has been certified since the owner last looked.
    pub(crate) news: Vec<News>,
}

#[derive(Debug)]
pub(crate) enum News {
    Certified(Box<Executed>, Certificate),
    /// The replica has skipped ahead to a checkpoint, with this state.
    Restored(Certificate, Bytes),
}

impl<M: Machine> Replica<M> {
    pub(crate) fn new(
        charter: &Charter,
        network: NetworkId,
        live: Arc<RwLock<M>>,
        audit: Audit,
        rng: Rng,
    ) -> Self {
        let membership = Membership::new(charter);
        Self {
            charter: charter.clone(),
            audit,
            network,
            live,
            rules: Rules::new::<M>(),
            sequencer: Sequencer::new(charter),
            serving: membership.epoch.clone(),
            membership,
            rng,
            commands: 0,
            finals: VecDeque::new(),
            planned: None,
            executed: VecDeque::new(),
            certified: (0, 0),
            proposer: None,
            queries_differed: None,
            news: Vec::new(),
        }
    }

    pub(crate) const fn validators(&self) -> &Validators {
        &self.serving.roster.validators
    }

    pub(crate) fn key(&self) -> Option<ReceiptKey> {
        self.serving.key.as_ref().map(membership::DealtKey::public)
    }

    /// See [`ReceiptKey::address`].
    pub(crate) fn address(&self) -> Option<Digest> {
        self.serving.key.as_ref().map(|key| key.address)
    }

    /// Returns whether the last planned block ends the serving epoch.
    const fn is_epoch_ending(&self) -> bool {
        self.membership.epoch.roster.epoch != self.serving.roster.epoch
    }

    /// Returns the height and digest of the last final block.
    pub(crate) fn tip(&self) -> (u64, Digest) {
        let planned = (self.sequencer.height, self.sequencer.block);
        let last = self.finals.back();
        last.map_or(planned, |block| (block.height, block.digest))
    }

    /// Returns the final blocks that the sequencer has not seen.
    pub(crate) fn unplanned(&self) -> impl Iterator<Item = &Arc<Block>> {
        self.finals.iter()
    }

    /// Returns the blocks that wait for the group's signature, oldest first.
    pub(crate) fn uncertified(&self) -> impl Iterator<Item = &Executed> {
        self.executed.iter()
    }

    /// Returns the height of the oldest block that is still to be executed or certified.
    pub(crate) fn first_unfinished(&self) -> u64 {
        let unexecuted = self.sequencer.height + u64::from(self.planned.is_none());
        self.executed
            .front()
            .map_or(unexecuted, |executed| executed.header.height)
    }

    pub(crate) fn finalize(&mut self, block: Arc<Block>) {
        let (height, digest) = self.tip();
        assert_eq!((block.height, block.parent), (height + 1, digest));
        self.finals.push_back(block);
    }

    /// Returns the height of the next block to execute, and the labels whose keys it needs.
    pub(crate) fn next(&mut self) -> Option<(u64, &[Bytes])> {
        if self.planned.is_none() && !self.is_epoch_ending() {
            let (block, address) = (self.finals.pop_front()?, self.address());
            let plan = (self.sequencer).order(&block, address, &self.serving.roster.validators);
            self.membership.read(&block, &mut self.rng);
            if address.is_none() {
                self.serving.key.clone_from(&self.membership.epoch.key);
            }
            plan.skipped.iter().for_each(|why| self.audit.count(*why));
            self.planned = Some((block, plan));
        }
        let (block, plan) = self.planned.as_ref()?;
        Some((block.height, &plan.labels))
    }

    /// Executes the block that [`Replica::next`] named, with the group's signatures on its labels.
    pub(crate) fn execute(&mut self, mut label_keys: Vec<Bytes>) -> Result<(), Halt> {
        let (block, mut plan) = self.planned.take().expect("a block is planned");
        if self.serving.key.is_none() {
            return self.count_offer(&block, false);
        }
        label_keys.truncate(plan.labels.len());
        let key_of = |envelope: &Envelope| {
            let label = envelope.head.label()?;
            label_keys.get(plan.labels.iter().position(|other| *other == label)?)
        };
        // Nobody knew a slot's key while envelopes could enter it, so nobody chose this order.
        plan.due.sort_by_cached_key(|envelope| {
            let draw = key_of(envelope).map(|key| envelope.id.derive(key));
            let draw = draw.filter(|_| !planted(Plant::KeepsSlotOrder));
            (envelope.head.expiry, draw)
        });
        // Decrypting takes long, and queries need not wait for it.
        let envelopes = plan.ordered.iter().chain(&plan.due);
        let opened = envelopes.map(|it| Ok((it, self.open(it, key_of(it), block.height)?)));
        let opened: Vec<_> = opened.collect::<Result<_, Halt>>()?;

        let mut live = self.live.write();
        let ids = (self.network, self.charter.id());
        let mut ctx = Context::new(ids, self.validators(), plan.old_time, self.commands);
        let (mut results, mut unanswered, mut has_queries) = (Vec::new(), Vec::new(), false);
        for (envelope, work) in opened {
            ctx.sender = Some(envelope.head.sender);
            let is_query = matches!(work, Some(Work::Queries(_)));
            let outcomes = work.map_or(Vec::new(), |work| work.run(&mut *live, &mut ctx));
            let panics = outcomes.iter().filter(|it| **it == Outcome::Panicked);
            panics.for_each(|_| self.audit.count(Rejected::Panic));
            let mut encoded = receipt::encode_outcomes(&outcomes);
            results.push((envelope.key(), encoded.clone()));
            if is_query {
                has_queries = true;
                encoded = receipt::encode_outcomes(&vec![Outcome::ResultDropped; outcomes.len()]);
            }
            unanswered.push((envelope.key(), encoded));
        }
        (ctx.sender, ctx.time) = (None, self.sequencer.time);
        if ctx.time > plan.old_time && machine::contained(|| live.tick(&ctx)).is_err() {
            self.audit.count(Rejected::Panic);
        }
        self.commands = ctx.commands;
        drop(live);
        let results = Results::new(results);
        let fallback = (has_queries && self.rules.is_upgraded()).then(|| Results::new(unanswered));
        let root = fallback.as_ref().map(|it| it.tree.root());
        label_keys.extend(root.map(|it| Bytes::copy_from_slice(it.as_bytes())));

        // The first certified block is a checkpoint, so nobody needs the blocks before it.
        let is_first = self.certified.0 == 0 && self.executed.is_empty();
        let is_checkpoint = is_first
            || self.is_epoch_ending()
            || block
                .height
                .is_multiple_of(self.charter.checkpoint_blocks());
        self.count_offer(&block, is_checkpoint)?;
        let state = is_checkpoint.then(|| self.save()).transpose()?;
        let header = Header {
            group: self.charter.id(),
            height: block.height,
            time: self.sequencer.time,
            inputs: certificate::inputs(&block.digest, &label_keys),
            results: results.tree.root(),
            state: state.as_deref().map_or(Digest::zero(), Digest::hash),
            state_bytes: state.as_ref().map_or(0, |state| state.len() as u64),
            roster: self.membership.epoch.roster.digest(),
        };
        self.executed.push_back(Executed {
            block,
            label_keys,
            header,
            results,
            fallback,
            state,
        });
        Ok(())
    }

    fn count_offer(&mut self, block: &Block, is_checkpoint: bool) -> Result<(), Halt> {
        let (was_upgraded, validators) =
            (self.rules.is_upgraded(), &self.serving.roster.validators);
        self.rules.count(block, validators, is_checkpoint)?;
        if self.rules.is_upgraded() && !was_upgraded {
            self.live.write().set_upgraded(true);
        }
        Ok(())
    }

    /// Returns `None` if the envelope is invalid.
    fn open(
        &self,
        envelope: &Envelope,
        key: Option<&Bytes>,
        height: u64,
    ) -> Result<Option<Work<M>>, Halt> {
        let Some(body) = key.map_or_else(|| Some(envelope.body()), |key| envelope.open(key)) else {
            self.audit.count(Rejected::GarbageCiphertext);
            return Ok(None);
        };
        let body = Body::decode(&body).filter(|it| !self.rules.are_premature::<M>(it));
        if (body.as_ref()).is_some_and(|it| self.rules.may_be_unknown::<M>(it)) {
            return Err(Halt::Outdated(height));
        }
        let work = body.as_ref().and_then(Work::decode);
        if work.is_none() {
            self.audit.count(Rejected::InvalidCommand);
        }
        Ok(work)
    }

    /// Takes the genuine certificate of the oldest uncertified block.
    pub(crate) fn certify(&mut self, certificate: Certificate) -> Result<(), Halt> {
        let Header { height, time, .. } = certificate.header;
        let mut executed = self.executed.pop_front().ok_or(Halt::Diverged(height))?;
        match executed.adopt(&certificate.header) {
            Agreement::Full => {}
            Agreement::ExceptQueries => {
                self.queries_differed = Some((height, time));
                self.audit.count(Rejected::DifferingAnswers);
            }
            Agreement::Diverged => return Err(Halt::Diverged(height)),
        }
        (self.certified, self.proposer) = ((height, time), Some(executed.block.proposer));
        if self.is_epoch_ending() && executed.block.digest == self.membership.epoch.floor {
            self.serving = self.membership.epoch.clone();
            self.finals.clear();
        }
        self.news
            .push(News::Certified(Box::new(executed), certificate));
        Ok(())
    }

    /// Returns the height of the record that this replica can use next. Before its first
    /// certificate, a replica may not have seen the block that completed the key, and cannot tell.
    pub(crate) fn next_record(&self) -> u64 {
        let oldest = self.executed.front();
        oldest.map_or(self.certified.0 + 1, |executed| executed.header.height)
    }

    /// Executes, if necessary, and certifies the block of the genuine [`Replica::next_record`].
    pub(crate) fn follow(&mut self, block: Arc<Block>, record: Record) -> Result<(), Halt> {
        let diverged = Halt::Diverged(block.height);
        if self.executed.is_empty() {
            if self.tip() == (block.height - 1, block.parent) {
                self.finalize(block);
            }
            self.next().ok_or(diverged)?;
            self.execute(record.label_keys)?;
        }
        self.certify(record.certificate)
    }

    fn save(&self) -> Result<Bytes, Halt> {
        let ours = message::encode(&(&self.sequencer, &self.membership, self.commands));
        let mut state = [self.rules.save(), ours].concat();
        machine::save(&*self.live.read(), &mut state)?;
        Ok(state.into())
    }

    /// Replaces the state with that of a later checkpoint, whose certificate and hash are genuine.
    pub(crate) fn restore(&mut self, certificate: Certificate, state: Bytes) -> Result<(), Halt> {
        let Header { height, time, .. } = certificate.header;
        let unreadable = || Halt::Storage(format!("checkpoint {height} has another format"));
        let rest = self.rules.restore(&state).ok_or_else(unreadable)??;
        let ((sequencer, membership, commands), rest) =
            postcard::take_from_bytes(rest).map_err(|_| unreadable())?;
        let mut live = self.live.write();
        machine::restore(&mut *live, rest)?;
        live.set_upgraded(self.rules.is_upgraded());
        drop(live);
        (self.sequencer, self.membership, self.commands) = (sequencer, membership, commands);
        // Within an epoch, the blocks after the checkpoint stay final, and are executed again.
        let is_same_epoch = !self.is_epoch_ending();
        self.serving = self.membership.epoch.clone();
        let executed = self.executed.drain(..).map(|executed| executed.block);
        let planned = self.planned.take().map(|(block, _)| block);
        let blocks = executed.chain(planned).chain(self.finals.drain(..));
        let later = blocks.filter(|block| is_same_epoch && block.height > height);
        self.finals = later.collect();
        (self.certified, self.proposer) = ((height, time), None);
        self.news.push(News::Restored(certificate, state));
        Ok(())
    }
}
