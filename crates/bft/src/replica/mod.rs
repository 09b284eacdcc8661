//! [`Replica`]: the replicated state, and the blocks on their way into it.
//!
//! A block is *final* once its position is fixed. It is *planned* by the sequencer, and *executed*
//! when the keys to its sealed envelopes are known. It is *certified* when the group has signed the
//! result. The replica does no I/O: validators and observers bring the blocks, keys and signatures.
//!
//! An epoch's validators certify its last block, and only then do the next ones take over. The
//! blocks that the old validators have ordered meanwhile are dropped, without being planned.

pub(crate) mod follower;
pub(crate) mod membership;
pub(crate) mod sequencer;
mod types;

use {
    crate::{
        block::Block,
        certificate::{self, Certificate, Header, Tree},
        charter::Charter,
        envelope::Envelope,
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
    membership::{Epoch, Membership},
    mosaik::{Digest, NetworkId, PeerId},
    parking_lot::RwLock,
    sequencer::{Plan, Sequencer},
    std::{collections::VecDeque, sync::Arc},
    types::Types,
};

pub(crate) struct Replica<M> {
    pub(crate) charter: Charter,
    pub(crate) audit: Audit,
    pub(crate) rng: Rng,
    network: NetworkId,
    live: Arc<RwLock<M>>,
    /// The founders' types, which are this program's until it has restored a checkpoint.
    types: Types,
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
    /// What has been certified since the owner last looked.
    pub(crate) news: Vec<News>,
}

#[derive(Debug)]
pub(crate) struct Executed {
    pub(crate) block: Arc<Block>,
    pub(crate) label_keys: Vec<Bytes>,
    pub(crate) header: Header,
    /// The key and the encoded outcomes of each executed envelope.
    pub(crate) results: Vec<(crate::envelope::Key, Bytes)>,
    pub(crate) tree: Tree,
    /// The state after the block, if that is a checkpoint.
    pub(crate) state: Option<Bytes>,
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
            types: Types::of::<M>(),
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

    /// Returns the headers that wait for the group's signature, oldest first.
    pub(crate) fn uncertified(&self) -> impl DoubleEndedIterator<Item = &Header> {
        self.executed.iter().map(|executed| &executed.header)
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
    pub(crate) fn execute(&mut self, label_keys: Vec<Bytes>) -> Result<(), Halt> {
        let (block, mut plan) = self.planned.take().expect("a block is planned");
        if self.serving.key.is_none() {
            return Ok(());
        }
        let key_of = |envelope: &Envelope| {
            let label = envelope.head.label()?;
            label_keys.get(plan.labels.iter().position(|other| *other == label)?)
        };
        // Nobody knew a slot's key while envelopes could enter it, so nobody chose this order.
        plan.due.sort_by_cached_key(|envelope| {
            let draw = key_of(envelope).map(|key| envelope.id.derive(key));
            (envelope.head.expiry, draw)
        });
        // Decrypting takes long, and queries need not wait for it.
        let envelopes = plan.ordered.iter().chain(&plan.due);
        let opened: Vec<_> = envelopes
            .map(|it| (it, self.open(it, key_of(it))))
            .collect();

        let mut live = self.live.write();
        let ids = (self.network, self.charter.id());
        let mut ctx = Context::new(ids, self.validators(), plan.old_time, self.commands);
        let mut results = Vec::new();
        for (envelope, work) in opened {
            ctx.sender = Some(envelope.head.sender);
            let outcomes = work.map_or(Vec::new(), |work| work.run(&mut *live, &mut ctx));
            let panics = outcomes.iter().filter(|it| **it == Outcome::Panicked);
            panics.for_each(|_| self.audit.count(Rejected::Panic));
            results.push((envelope.key(), receipt::encode_outcomes(&outcomes)));
        }
        (ctx.sender, ctx.time) = (None, self.sequencer.time);
        if ctx.time > plan.old_time && machine::contained(|| live.tick(&ctx)).is_err() {
            self.audit.count(Rejected::Panic);
        }
        self.commands = ctx.commands;
        drop(live);

        // The first certified block is a checkpoint, so nobody needs the blocks before it.
        let is_first = self.certified.0 == 0 && self.executed.is_empty();
        let is_checkpoint = is_first
            || self.is_epoch_ending()
            || block
                .height
                .is_multiple_of(self.charter.checkpoint_blocks());
        let state = is_checkpoint.then(|| self.save()).transpose()?;
        let leaves = results
            .iter()
            .map(|((_, id), it)| certificate::leaf(id, it));
        let tree = Tree::new(leaves.collect());
        let header = Header {
            group: self.charter.id(),
            height: block.height,
            time: self.sequencer.time,
            inputs: certificate::inputs(&block.digest, &label_keys),
            results: tree.root(),
            state: state.as_deref().map_or(Digest::zero(), Digest::hash),
            state_bytes: state.as_ref().map_or(0, |state| state.len() as u64),
            roster: self.membership.epoch.roster.digest(),
        };
        self.executed.push_back(Executed {
            block,
            label_keys,
            header,
            results,
            tree,
            state,
        });
        Ok(())
    }

    fn open(&self, envelope: &Envelope, key: Option<&Bytes>) -> Option<Work<M>> {
        let body = key.map_or_else(|| Some(envelope.body()), |key| envelope.open(key));
        let work = body.as_ref().and_then(Work::decode);
        match (&body, &work) {
            (None, _) => self.audit.count(Rejected::GarbageCiphertext),
            (_, None) => self.audit.count(Rejected::InvalidCommand),
            _ => {}
        }
        work
    }

    /// Takes the genuine certificate of the oldest uncertified block.
    pub(crate) fn certify(&mut self, certificate: Certificate) -> Result<(), Halt> {
        let Header { height, time, .. } = certificate.header;
        let executed = self.executed.pop_front();
        let is_same =
            |it: &Executed| it.header == certificate.header || planted(Plant::IgnoresDivergence);
        let executed = executed.filter(is_same).ok_or(Halt::Diverged(height))?;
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
        let ours = message::encode(&(
            &self.types,
            &self.sequencer,
            &self.membership,
            self.commands,
        ));
        let mut state = Vec::from(ours);
        machine::save(&*self.live.read(), &mut state)?;
        Ok(state.into())
    }

    /// Replaces the state with that of a later checkpoint, whose certificate and hash are genuine.
    pub(crate) fn restore(&mut self, certificate: Certificate, state: Bytes) -> Result<(), Halt> {
        let Header { height, time, .. } = certificate.header;
        let ((types, sequencer, membership, commands), rest) = postcard::take_from_bytes(&state)
            .map_err(|error| {
                Halt::Storage(format!("checkpoint {height} has another format: {error}"))
            })?;
        Types::of::<M>().check(&types)?;
        machine::restore(&mut *self.live.write(), rest)?;
        self.types = types;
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
