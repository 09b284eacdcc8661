//! [`Replica`]: the replicated state, and the blocks on their way into it.
//!
//! A block is *final* once its position is fixed. It is *planned* by the sequencer, and *executed*
//! when the keys to its sealed envelopes are known. It is *certified* when the group has signed the
//! result. The replica does no I/O: validators and observers bring the blocks, keys and signatures.

pub(crate) mod follower;
pub(crate) mod founding;
pub(crate) mod sequencer;

use {
    crate::{
        block::Block,
        certificate::{self, Certificate, Header, Tree},
        charter::Charter,
        envelope::Envelope,
        keys::Rng,
        limits::Millis,
        machine::{self, Context, Machine, Work},
        message::{self, Record},
        planted::{Plant, planted},
        receipt::{self, Outcome},
        status::{Audit, Halt, Rejected},
    },
    bytes::Bytes,
    founding::Founding,
    mosaik::{Digest, NetworkId},
    parking_lot::RwLock,
    sequencer::{Plan, Sequencer},
    std::{collections::VecDeque, sync::Arc},
};

pub(crate) struct Replica<M> {
    pub(crate) charter: Charter,
    pub(crate) audit: Audit,
    pub(crate) rng: Rng,
    network: NetworkId,
    live: Arc<RwLock<M>>,
    pub(crate) sequencer: Sequencer,
    pub(crate) founding: Founding,
    /// How many commands the machine has applied.
    commands: u64,
    finals: VecDeque<Arc<Block>>,
    planned: Option<(Arc<Block>, Plan)>,
    executed: VecDeque<Executed>,
    /// The height and time of the last certified block.
    pub(crate) certified: (u64, Millis),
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
        mut rng: Rng,
    ) -> Self {
        Self {
            charter: charter.clone(),
            audit,
            network,
            live,
            sequencer: Sequencer::new(charter),
            founding: Founding::new(charter, [].into(), &mut rng),
            rng,
            commands: 0,
            finals: VecDeque::new(),
            planned: None,
            executed: VecDeque::new(),
            certified: (0, 0),
            news: Vec::new(),
        }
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
        if self.planned.is_none() {
            let block = self.finals.pop_front()?;
            let plan = self
                .sequencer
                .order(&block, self.founding.address, &self.charter);
            self.founding.read(&block, &mut self.rng);
            plan.skipped.iter().for_each(|why| self.audit.count(*why));
            self.planned = Some((block, plan));
        }
        let (block, plan) = self.planned.as_ref()?;
        Some((block.height, &plan.labels))
    }

    /// Executes the block that [`Replica::next`] named, with the group's signatures on its labels.
    pub(crate) fn execute(&mut self, label_keys: Vec<Bytes>) -> Result<(), Halt> {
        let (block, mut plan) = self.planned.take().expect("a block is planned");
        if self.founding.sharing.is_none() {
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
        let mut ctx = Context::new(&self.charter, self.network, plan.old_time, self.commands);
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
        self.certified = (height, time);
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
        let ours = message::encode(&(&self.sequencer, &self.founding.logs, self.commands));
        let mut state = Vec::from(ours);
        machine::save(&*self.live.read(), &mut state)?;
        Ok(state.into())
    }

    /// Replaces the state with that of a later checkpoint, whose certificate and hash are genuine.
    pub(crate) fn restore(&mut self, certificate: Certificate, state: Bytes) -> Result<(), Halt> {
        let Header { height, time, .. } = certificate.header;
        let ((sequencer, logs, commands), rest) =
            postcard::take_from_bytes(&state).map_err(|error| {
                Halt::Storage(format!("checkpoint {height} has another format: {error}"))
            })?;
        machine::restore(&mut *self.live.write(), rest)?;
        (self.sequencer, self.commands) = (sequencer, commands);
        self.founding = Founding::new(&self.charter, logs, &mut self.rng);
        // The blocks after the checkpoint stay final, and are executed again.
        let executed = self.executed.drain(..).map(|executed| executed.block);
        let planned = self.planned.take().map(|(block, _)| block);
        let blocks = executed.chain(planned).chain(self.finals.drain(..));
        self.finals = blocks.filter(|block| block.height > height).collect();
        self.certified = (height, time);
        self.news.push(News::Restored(certificate, state));
        Ok(())
    }
}
