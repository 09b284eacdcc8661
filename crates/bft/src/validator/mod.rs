//! [`Validator`]: what a node with a data directory does beside keeping a replica.
//!
//! It answers the consensus `engine` (`voting`) and its peers (`serving`), generates the group's key
//! with the others (`dealer`), and signs with its share of that key (`shares`). Time is an argument,
//! and all I/O goes through the `store` and `out`, so the simulation runs the same code.
//!
//! In an epoch whose validators do not include this node, it has no engine and no share, and only
//! stores and serves the certified blocks.

pub(crate) mod ballot;
mod chain;
mod dealer;
pub(crate) mod disk;
pub(crate) mod engine;
mod pace;
mod pool;
mod receipts;
pub(crate) mod secrets;
mod serving;
mod shares;
pub(crate) mod store;
mod voting;

use {
    crate::{
        block::Block,
        certificate::{Certificate, Header},
        envelope::Key,
        keys::Purpose,
        limits::{Millis, RETRY, has_passed},
        machine::Machine,
        message::Message,
        net::{Out, Peer},
        planted::{Plant, planted},
        replica::{News, Replica, executed::Executed, sequencer::Standing},
        status::{Halt, Problem},
        verified::Verified,
    },
    ballot::{Ballot, VoteError},
    chain::Chain,
    commonware_cryptography::ed25519::PrivateKey,
    core::time::Duration,
    dealer::Dealer,
    engine::Request,
    mosaik::{Digest, PeerId},
    pace::Pace,
    pool::Pool,
    receipts::Receipts,
    secrets::Secrets,
    shares::Shares,
    std::{collections::BTreeMap, sync::Arc},
    store::Store,
};

/// How often a validator names the current validators to the others, in case one has missed the change.
const INTRODUCTION_INTERVAL: Millis = 1_000;
/// How long a block must lack a certificate before differing shares are reported as divergence.
const DISPUTE_DELAY: Millis = 2_000;
/// How long a fast clock is reported after its last block. Each validator leads within this time.
const FAST_CLOCK_WARNING: Millis = 30_000;

pub(crate) struct Validator {
    own: PeerId,
    pub(crate) signer: PrivateKey,
    out: Out,
    store: Store,
    secrets: Secrets,
    verified: Verified,
    pool: Pool,
    pace: Pace,
    chain: Chain,
    /// The epoch to which `chain`, `requests` and `target` belong.
    epoch: u64,
    /// For the membership's pending round.
    dealer: Option<Dealer>,
    shares: Shares,
    /// The round whose share this node has tried to compute.
    share_round: Option<u64>,
    ballot: Option<Ballot>,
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
    certified_at: Millis,
    introduced_at: Millis,
    /// How far ahead each leader's last stamp was, and when, if that was too far.
    fast_clocks: BTreeMap<PeerId, (Millis, Millis)>,
    /// The block that gets no certificate, and the validators that have signed other results.
    dispute: Option<(u64, Vec<PeerId>)>,
}

impl Validator {
    /// Brings a new replica to where it was when the validator stopped.
    pub(crate) fn open<M: Machine>(
        (own, signer): (PeerId, PrivateKey),
        (store, secrets): (Store, Secrets),
        (out, verified): (Out, Verified),
        replica: &mut Replica<M>,
    ) -> Result<Self, Halt> {
        let mut receipts = Receipts::default();
        if let Some(checkpoint) = store.checkpoints().first() {
            replica.restore(checkpoint.clone(), store.state(checkpoint)?)?;
            while let Some(record) = store.record(replica.next_record())? {
                let block = Block::parse(record.block.clone());
                replica.follow(block.ok_or_else(|| store::damaged("block"))?, record)?;
                if let Some(News::Certified(executed, certificate)) = replica.news.pop() {
                    receipts.add(*executed, certificate);
                }
            }
            replica.news.clear();
        }
        let mut shares = Shares::new(own);
        shares.forget_before(replica.first_unfinished());
        let mut validator = Self {
            own,
            signer,
            chain: Chain::new(replica.validators(), &out),
            epoch: replica.serving.roster.epoch,
            out,
            verified,
            pool: Pool::default(),
            pace: Pace::new(),
            dealer: None,
            store,
            secrets,
            shares,
            share_round: None,
            ballot: None,
            receipts,
            requests: Vec::new(),
            target: None,
            waiters: BTreeMap::new(),
            followers: BTreeMap::new(),
            active_at: 0,
            certified_at: 0,
            introduced_at: 0,
            fast_clocks: BTreeMap::new(),
            dispute: None,
        };
        validator.enter(replica)?;
        Ok(validator)
    }

    /// Leaves the earlier epochs behind. The checkpoint that ends them must be on disk.
    fn enter<M: Machine>(&mut self, replica: &mut Replica<M>) -> Result<(), Halt> {
        self.epoch = replica.serving.roster.epoch;
        (self.chain, self.target) = (Chain::new(replica.validators(), &self.out), None);
        self.requests.clear();
        if !replica.validators().contains(&self.own) {
            self.pool = Pool::default();
        }
        if let Some(key) = &replica.serving.key
            && !planted(Plant::KeepsOldShares)
        {
            self.secrets.erase_before(key.round.number)?;
        }
        self.follow_rounds(replica)
    }

    /// Computes this node's share when the key has been dealt anew, and joins the pending round.
    fn follow_rounds<M: Machine>(&mut self, replica: &mut Replica<M>) -> Result<(), Halt> {
        let rng = &mut replica.rng;
        if let Some(key) = &replica.serving.key
            && self.share_round.replace(key.round.number) != Some(key.round.number)
        {
            self.shares.secret = dealer::share(key, &self.signer, &self.secrets, rng)?;
        }
        let pending = replica.membership.pending.as_ref();
        if pending.map(|it| it.number) != self.dealer.as_ref().map(|it| it.round.number) {
            let own = (self.own, &self.signer, self.shares.secret.as_ref());
            let open = |round| Dealer::open(round, own, &mut self.secrets, rng);
            self.dealer = pending.map(open).transpose()?;
        }
        Ok(())
    }

    pub(crate) const fn lacks_share(&self) -> bool {
        self.share_round.is_some() && self.shares.secret.is_none()
    }

    /// Returns the problems that only a validator can notice.
    pub(crate) fn problems(&self) -> impl Iterator<Item = Problem> {
        let clocks = self.fast_clocks.iter();
        let clocks =
            clocks.map(|(id, (ahead, _))| Problem::FastClock(*id, Duration::from_millis(*ahead)));
        let dispute = self.dispute.clone();
        let dispute = dispute.map(|(height, others)| Problem::Diverged(height, others));
        dispute.into_iter().chain(clocks)
    }

    pub(crate) fn offer(&mut self, from: PeerId, block: Arc<Block>) {
        self.chain.offer(from, block);
    }

    pub(crate) fn cast(&mut self, ballot: Ballot) {
        if let Some(earlier) = self.ballot.replace(ballot) {
            earlier.end(Err(VoteError::Overtaken));
        }
    }

    pub(crate) fn handle<M: Machine>(
        &mut self,
        from: Peer,
        message: Message,
        replica: &Replica<M>,
        now: Millis,
    ) -> Result<(), Halt> {
        match (from, message) {
            (Peer::Validator(from), Message::Shares(height, purpose, list)) => {
                self.shares.add(from, (height, purpose), list);
            }
            (
                Peer::Validator(from),
                message @ (Message::Dealing(..) | Message::Acknowledgement(..)),
            ) => {
                if let Some(dealer) = &mut self.dealer {
                    dealer.handle(
                        from,
                        message,
                        &mut self.secrets,
                        (&self.out, &replica.audit),
                    )?;
                }
            }
            (from, request) => self.serve(from, &request, replica, now)?,
        }
        Ok(())
    }

    pub(crate) fn tick<M: Machine>(
        &mut self,
        replica: &Replica<M>,
        now: Millis,
    ) -> Result<(), Halt> {
        self.chain.sweep(replica.first_unfinished(), now);
        self.pool.forget_abandoned(now);
        (self.fast_clocks).retain(|_, (_, at)| !has_passed(FAST_CLOCK_WARNING, *at, now));
        self.followers
            .retain(|peer, _| self.out.wire.has_room(*peer));
        if let Some(dealer) = &mut self.dealer {
            dealer.tick(&mut self.secrets, (&self.out, &replica.audit), now)?;
        }
        if has_passed(RETRY, self.active_at, now) {
            self.active_at = now;
            self.review_dispute(replica, now);
            for shares in self.shares.own() {
                self.out.broadcast(replica.validators().iter(), &shares);
            }
        }
        if has_passed(INTRODUCTION_INTERVAL, self.introduced_at, now)
            && replica.validators().contains(&self.own)
            && let Some(introduction) = self.introduction(replica)
        {
            self.introduced_at = now;
            self.out
                .broadcast(replica.validators().iter(), &introduction);
        }
        let ballot = self.ballot.take();
        self.ballot = ballot.and_then(|it| it.review(&self.own, &replica.membership));
        Ok(())
    }

    /// Signs the fallbacks if the oldest block is stuck on differing shares, and notes if even that
    /// does not help. Waiting first keeps a faulty validator from spoiling the answers to queries.
    fn review_dispute<M: Machine>(&mut self, replica: &Replica<M>, now: Millis) {
        let Some(oldest) = replica.uncertified().next() else {
            return;
        };
        let height = oldest.header.height;
        let mut others = self.shares.dissenters((height, Purpose::Header));
        if !others.is_empty()
            && oldest.fallback_header().is_some()
            && !planted(Plant::SignsNoFallback)
        {
            for header in replica.uncertified().filter_map(Executed::fallback_header) {
                (self.shares).sign((header.height, Purpose::Fallback), &[header.encode()]);
            }
            others = self.shares.dissenters((height, Purpose::Fallback));
        }
        let is_disputed = !others.is_empty() && has_passed(DISPUTE_DELAY, self.certified_at, now);
        self.dispute = is_disputed.then_some((height, others));
    }

    /// Does everything that the inputs since the last call have made possible.
    pub(crate) fn advance<M: Machine>(
        &mut self,
        replica: &mut Replica<M>,
        now: Millis,
    ) -> Result<(), Halt> {
        // The follower may have brought the replica into another epoch.
        if !replica.news.is_empty() {
            self.publish(replica, now)?;
        }
        // Votes first, because the next block does not wait for this one's execution.
        self.extend(replica, now)?;
        self.vote(replica, now)?;
        let planned = replica.sequencer.height;
        self.execute(replica)?;
        self.certify(replica)?;
        if replica.news.is_empty() && replica.sequencer.height == planned {
            return Ok(());
        }
        self.publish(replica, now)
    }

    /// Stores the replica's progress, and answers those who wait for it.
    fn publish<M: Machine>(&mut self, replica: &mut Replica<M>, now: Millis) -> Result<(), Halt> {
        let mut executed = Vec::new();
        for news in core::mem::take(&mut replica.news) {
            (self.active_at, self.certified_at, self.dispute) = (now, now, None);
            self.store.append(&news)?;
            if let News::Certified(block, certificate) = news {
                executed.extend(block.results.outcomes.iter().map(|(key, _)| *key));
                self.receipts.add(*block, certificate);
            }
        }
        if self.epoch != replica.serving.roster.epoch {
            self.enter(replica)?;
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
            self.follow_rounds(replica)?;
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
        let headers = replica.uncertified();
        let headers: Vec<_> = headers
            .map(|it| (it.header, it.fallback_header()))
            .collect();
        for (header, _) in &headers {
            let shares = self
                .shares
                .sign((header.height, Purpose::Header), &[header.encode()]);
            shares.inspect(|shares| self.out.broadcast(replica.validators().iter(), shares));
        }
        for (header, fallback) in headers {
            let mut combine = |header: Header, purpose| {
                let (subject, key) = ((header.height, purpose), replica.serving.key.as_ref()?);
                let one = (self.shares).combine(subject, &[header.encode()], key, &replica.audit);
                let signature = one?.pop()?;
                Some(Certificate { header, signature })
            };
            let certificate = combine(header, Purpose::Header);
            let Some(certificate) = certificate.or_else(|| combine(fallback?, Purpose::Fallback))
            else {
                break;
            };
            replica.certify(certificate)?;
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
            self.out.broadcast(replica.validators().iter(), &shares);
        }
        let key = replica.serving.key.as_ref()?;
        self.shares.combine(subject, messages, key, &replica.audit)
    }
}
