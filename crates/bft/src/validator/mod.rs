//! [`Validator`]: what a validator does beside keeping a replica.
//!
//! It answers the consensus `engine` (`voting`) and its peers (`serving`), generates the group's key
//! with the others (`dealer`), and signs with its share of that key (`shares`). Time is an argument,
//! and all I/O goes through the `store` and `out`, so the simulation runs the same code.

mod chain;
mod dealer;
pub(crate) mod disk;
pub(crate) mod engine;
mod pool;
mod receipts;
mod serving;
mod shares;
pub(crate) mod store;
mod voting;

use {
    crate::{
        block::Block,
        certificate::Certificate,
        envelope::Key,
        keys::Purpose,
        limits::{Millis, RETRY, has_passed},
        machine::Machine,
        message::Message,
        net::{Out, Peer},
        replica::{News, Replica, sequencer::Standing},
        status::Halt,
        verified::Verified,
    },
    chain::Chain,
    commonware_cryptography::ed25519::PrivateKey,
    dealer::Dealer,
    engine::Request,
    mosaik::Digest,
    pool::Pool,
    receipts::Receipts,
    shares::Shares,
    std::{collections::BTreeMap, sync::Arc},
    store::Store,
};

pub(crate) struct Validator {
    own: usize,
    out: Out,
    store: Store,
    verified: Verified,
    pool: Pool,
    chain: Chain,
    dealer: Dealer,
    shares: Shares,
    /// Whether the validator has tried to compute its share of the finished key.
    is_founded: bool,
    receipts: Receipts,
    /// The engine's unanswered requests, with the times at which they came.
    requests: Vec<(Request, Millis)>,
    /// The engine's latest final block, until the replica has it.
    target: Option<Digest>,
    /// The client that waits for each envelope in the pool or on its way to a certificate.
    waiters: BTreeMap<Key, Peer>,
    /// The connected peers that wait for a record, with its height.
    followers: BTreeMap<Peer, u64>,
    /// When a block was last certified, or the shares were last repeated.
    active_at: Millis,
}

impl Validator {
    /// Brings a new replica to where it was when the validator stopped.
    pub(crate) fn open<M: Machine>(
        (own, signer): (usize, &PrivateKey),
        mut store: Store,
        (out, verified): (Out, Verified),
        replica: &mut Replica<M>,
    ) -> Result<Self, Halt> {
        let mut receipts = Receipts::default();
        if let Some(checkpoint) = store.checkpoints().first() {
            replica.restore(checkpoint.clone(), store.state(checkpoint)?)?;
            while let Some(record) = store.record(replica.next_record())? {
                let block = Block::parse(record.block.clone(), &replica.charter);
                replica.follow(block.ok_or_else(|| store::damaged("block"))?, record)?;
                if let Some(News::Certified(executed, certificate)) = replica.news.pop() {
                    receipts.add(*executed, certificate);
                }
            }
            replica.news.clear();
        }
        let mut shares = Shares::new(own);
        shares.forget_before(replica.first_unfinished());
        Ok(Self {
            own,
            out,
            verified,
            pool: Pool::default(),
            chain: Chain::new(&replica.charter, own),
            dealer: Dealer::open(
                &replica.charter,
                (own, signer),
                &mut store,
                &mut replica.rng,
            )?,
            store,
            shares,
            is_founded: false,
            receipts,
            requests: Vec::new(),
            target: None,
            waiters: BTreeMap::new(),
            followers: BTreeMap::new(),
            active_at: 0,
        })
    }

    pub(crate) const fn lacks_share(&self) -> bool {
        self.is_founded && self.shares.secret.is_none()
    }

    pub(crate) fn offer(&mut self, from: usize, block: Arc<Block>) {
        self.chain.offer(from, block);
    }

    pub(crate) fn handle<M: Machine>(
        &mut self,
        from: Peer,
        message: Message,
        replica: &Replica<M>,
    ) -> Result<(), Halt> {
        match (from, message) {
            (Peer::Validator(from), Message::Shares(height, purpose, list)) => {
                self.shares.add(from, (height, purpose), list);
            }
            (
                Peer::Validator(from),
                message @ (Message::Dealing(..) | Message::Acknowledgement(_)),
            ) => {
                if !self.is_founded {
                    self.dealer.handle(
                        from,
                        message,
                        &mut self.store,
                        &self.out,
                        &replica.audit,
                    )?;
                }
            }
            (from, request) => self.serve(from, &request, replica)?,
        }
        Ok(())
    }

    pub(crate) fn tick<M: Machine>(
        &mut self,
        replica: &Replica<M>,
        now: Millis,
    ) -> Result<(), Halt> {
        self.chain.sweep(replica.first_unfinished());
        self.followers
            .retain(|peer, _| self.out.wire.has_room(*peer));
        if !self.is_founded {
            self.dealer
                .tick(&mut self.store, &self.out, &replica.audit, now)?;
        } else if has_passed(RETRY, self.active_at, now) {
            self.active_at = now;
            self.shares.own().for_each(|it| self.out.broadcast(&it));
        }
        Ok(())
    }

    /// Does everything that the inputs since the last call have made possible.
    pub(crate) fn advance<M: Machine>(
        &mut self,
        replica: &mut Replica<M>,
        now: Millis,
    ) -> Result<(), Halt> {
        // Votes first, because the next block does not wait for this one's execution.
        self.extend(replica, now)?;
        self.vote(replica, now)?;
        let planned = replica.sequencer.height;
        self.execute(replica)?;
        self.certify(replica)?;
        if replica.news.is_empty() && replica.sequencer.height == planned {
            return Ok(());
        }
        let mut executed = Vec::new();
        for news in core::mem::take(&mut replica.news) {
            self.active_at = now;
            self.store.append(&news)?;
            if let News::Certified(block, certificate) = news {
                executed.extend(block.results.iter().map(|(key, _)| *key));
                self.receipts.add(*block, certificate);
            }
        }
        self.shares.forget_before(replica.first_unfinished());
        let sequencer = &replica.sequencer;
        self.pool
            .retain(|key| sequencer.standing(key) == Standing::Eligible);
        self.answer_waiters(executed, replica);
        self.answer_followers(replica)
    }

    /// Executes final blocks for as long as their keys can be had. The shares of a block's keys are
    /// released only here, when the sequencer has fixed what they open.
    fn execute<M: Machine>(&mut self, replica: &mut Replica<M>) -> Result<(), Halt> {
        loop {
            let next = replica
                .next()
                .map(|(height, labels)| (height, labels.to_vec()));
            if !self.is_founded && replica.founding.sharing.is_some() {
                self.is_founded = true;
                self.shares.secret =
                    self.dealer
                        .share(&replica.founding, &self.store, &mut replica.rng)?;
            }
            let keys = match next {
                None => None,
                Some((_, labels)) if labels.is_empty() => Some(Vec::new()),
                Some((height, labels)) => {
                    self.signatures((height, Purpose::Label), &labels, replica)
                }
            };
            let Some(keys) = keys else { return Ok(()) };
            replica.execute(keys)?;
        }
    }

    fn certify<M: Machine>(&mut self, replica: &mut Replica<M>) -> Result<(), Halt> {
        let headers: Vec<_> = replica.uncertified().copied().collect();
        for header in &headers {
            let shares = self
                .shares
                .sign((header.height, Purpose::Header), &[header.encode()]);
            shares.inspect(|shares| self.out.broadcast(shares));
        }
        for header in headers {
            let subject = (header.height, Purpose::Header);
            let signatures = self.signatures(subject, &[header.encode()], replica);
            let Some(signature) = signatures.and_then(|mut one| one.pop()) else {
                break;
            };
            replica.certify(Certificate { header, signature })?;
        }
        Ok(())
    }

    /// Releases this validator's shares, and returns the group's signatures if they are complete.
    fn signatures<M: Machine>(
        &mut self,
        subject: (u64, Purpose),
        messages: &[bytes::Bytes],
        replica: &Replica<M>,
    ) -> Option<Vec<bytes::Bytes>> {
        if let Some(shares) = self.shares.sign(subject, messages) {
            self.out.broadcast(&shares);
        }
        let sharing = replica.founding.sharing.as_ref()?;
        self.shares
            .combine(subject, messages, sharing, &replica.audit)
    }
}
