//! Answers the engine: proposing, verifying and keeping blocks, and following what is final.

use {
    super::{
        Validator,
        ballot::Ballot,
        engine::{self, Request, Slot},
    },
    crate::{
        block::{Block, Draft},
        envelope::Envelope,
        keys::Purpose,
        limits::{BLOCK_WEIGHT, IDLE, MAX_STALENESS, MAX_UNCERTIFIED, Millis, has_passed},
        machine::Machine,
        message,
        planted::{Plant, planted},
        replica::{Replica, rules},
        status::{Halt, Rejected},
    },
    mosaik::Digest,
    std::sync::Arc,
};

impl Validator {
    pub(crate) fn request(&mut self, request: Request, now: Millis) {
        self.requests.push((request, now));
    }

    pub(crate) const fn finalized(&mut self, block: Digest) {
        self.target = Some(block);
    }

    /// Passes the blocks up to the engine's latest final one to the replica.
    pub(super) fn extend<M: Machine>(
        &mut self,
        replica: &mut Replica<M>,
        now: Millis,
    ) -> Result<(), Halt> {
        if let Some(target) = self.target
            && let Some(path) =
                self.chain
                    .path(replica.tip(), target, (&self.store, &self.out), now)?
        {
            self.target = None;
            for block in path {
                self.pace.arrived(&block.digest);
                replica.finalize(block);
            }
        }
        Ok(())
    }

    /// Answers the requests that can be answered now, and drops those that the engine has given up.
    pub(super) fn vote<M: Machine>(
        &mut self,
        replica: &Replica<M>,
        now: Millis,
    ) -> Result<(), Halt> {
        // Without this limit, final blocks would pile up while their keys are missing.
        let backlog = replica.unplanned().count() + replica.uncertified().count();
        let may_extend = (backlog as u64) < MAX_UNCERTIFIED;
        for (request, since) in core::mem::take(&mut self.requests) {
            // Each `send` fails only if the engine has just moved on. A block is written after the
            // vote for it, while the vote travels; the vote to finalize it waits for `Keep`.
            match request {
                Request::Propose(_, answer) if answer.is_closed() => {}
                Request::Verify(.., answer) | Request::Keep(_, answer) if answer.is_closed() => {}
                Request::Propose(slot, answer)
                    if may_extend
                        && let Some(block) = self.propose(slot, since, replica, now)? =>
                {
                    (self.chain).send(&block, replica.validators(), &self.out, now);
                    let _ = answer.send(engine::payload(&block.digest));
                    self.store_proposal(&block, replica)?;
                }
                // Dropping the answer gives up the view at once, without calling the block invalid.
                Request::Verify(slot, digest, _) if self.is_early(slot, &digest, now)? => {
                    replica.audit.count(Rejected::EarlyBlock);
                }
                Request::Verify(slot, digest, answer)
                    if may_extend
                        && let Some(verdict) = self.verify(slot, digest, replica, now)? =>
                {
                    let _ = answer.send(verdict.is_ok());
                    match verdict {
                        Ok(block) => self.store_proposal(&block, replica)?,
                        Err(reason) => replica.audit.blame(slot.leader, reason),
                    }
                }
                Request::Keep(digest, answer) if self.keep(digest, replica, now)? => {
                    let _ = answer.send(true);
                }
                request => self.requests.push((request, since)),
            }
        }
        Ok(())
    }

    fn store_proposal<M: Machine>(
        &mut self,
        block: &Block,
        replica: &Replica<M>,
    ) -> Result<(), Halt> {
        if planted(Plant::ReleasesSharesEarly) {
            let labels = block.envelopes.iter().filter_map(|it| it.head.label());
            let labels: Vec<_> = labels.collect();
            self.signatures((block.height, Purpose::Label), &labels, replica);
        }
        let dropped = self.store.add_proposal(block)?;
        dropped.inspect(|digest| self.chain.forget(digest));
        Ok(())
    }

    /// Returns whether a proposal's stamp is far ahead of this validator's clock. The group's clock
    /// never goes back, so f + 1 such stamps would disable the group, and open its timed seals.
    fn is_early(&mut self, slot: Slot, digest: &Digest, now: Millis) -> Result<bool, Halt> {
        let Some(block) = self.chain.load(digest, &self.store)? else {
            return Ok(false);
        };
        let ahead = block.stamp.saturating_sub(now);
        let is_early = ahead > MAX_STALENESS && !planted(Plant::VotesForAnyTime);
        if is_early {
            self.fast_clocks.insert(slot.leader, (ahead, now));
        } else {
            self.fast_clocks.remove(&slot.leader);
        }
        Ok(is_early)
    }

    /// Returns the envelope with this validator's offer, if it has one.
    fn offer_envelope<M: Machine>(&self, replica: &Replica<M>) -> Result<Option<Envelope>, Halt> {
        let sign = |offer: &bytes::Bytes| rules::offer_head(self.own).sign(offer, &self.signer);
        replica.rules.offer().map(sign).transpose().map_err(|bytes| {
            Halt::Machine(format!(
                "its changed types take {bytes} bytes to describe, which exceeds an envelope; change one type at a time"
            ))
        })
    }

    /// Returns the height of a block that the engine has accepted as a parent.
    fn height_of<M: Machine>(
        &mut self,
        parent: Digest,
        replica: &Replica<M>,
        now: Millis,
    ) -> Result<Option<u64>, Halt> {
        let (height, tip) = replica.tip();
        if parent == tip {
            return Ok(Some(height));
        }
        let block = self.chain.find(parent, &self.store, &self.out, now)?;
        let adopted = block.filter(|block| self.chain.adopt(block, height));
        Ok(adopted.map(|block| block.height))
    }

    fn propose<M: Machine>(
        &mut self,
        slot: Slot,
        since: Millis,
        replica: &Replica<M>,
        now: Millis,
    ) -> Result<Option<Arc<Block>>, Halt> {
        let Some(parent_height) = self.height_of(slot.parent, replica, now)? else {
            return Ok(None);
        };
        let offer = self.offer_envelope(replica)?;
        let beside_offer = BLOCK_WEIGHT - offer.as_ref().map_or(0, Envelope::weight);
        let room = self.pace.room().min(beside_offer);
        let ancestors = self.chain.ancestors(&slot.parent);
        let unplanned = ancestors.take_while(|block| block.height > replica.sequencer.height);
        let contained = unplanned.flat_map(|block| &block.envelopes).map(|it| it.id);
        let selection = self.pool.select(&contained.collect(), room, now);
        let pending = replica.membership.pending.as_ref();
        let dealer_log = self.dealer.as_ref().and_then(|dealer| {
            let round = pending.filter(|it| it.number == dealer.round.number)?;
            let is_needed = !round.logs.contains_key(&self.own);
            Some((round.number, dealer.log.clone().filter(|_| is_needed)?))
        });
        let vote = self.ballot.as_ref().and_then(Ballot::vote);
        if selection.envelopes.is_empty() && dealer_log.is_none() && !has_passed(IDLE, since, now) {
            return Ok(None);
        }
        let draft = Draft {
            view: slot.view,
            height: parent_height + 1,
            parent: slot.parent,
            proposer: self.own,
            stamp: selection.stamp,
            dealer_log,
            vote,
            envelopes: (offer.map(|it| it.bytes).into_iter())
                .chain(selection.envelopes)
                .collect(),
        };
        let block = Block::parse(message::encode(&draft));
        let block = block.expect("the pool keeps to the limits");
        if !self.chain.adopt(&block, replica.tip().0) {
            return Ok(None);
        }
        self.pace.proposed(&block, selection.is_full);
        Ok(Some(block))
    }

    /// Returns the verdict on a proposal, once the block and its parent are there. No clock is read,
    /// so all honest validators give the same verdict.
    fn verify<M: Machine>(
        &mut self,
        slot: Slot,
        digest: Digest,
        replica: &Replica<M>,
        now: Millis,
    ) -> Result<Option<Result<Arc<Block>, Rejected>>, Halt> {
        let parent_height = self.height_of(slot.parent, replica, now)?;
        let block = self.chain.find(digest, &self.store, &self.out, now)?;
        let (Some(parent_height), Some(block)) = (parent_height, block) else {
            return Ok(None);
        };
        let place = (block.view, block.proposer, block.parent, block.height);
        if place != (slot.view, slot.leader, slot.parent, parent_height + 1) {
            return Ok(Some(Err(Rejected::InvalidBlock)));
        }
        let mut envelopes = block.envelopes.iter();
        let is_authentic = envelopes.all(|it| self.verified.is_authentic(it));
        if !is_authentic && !planted(Plant::SkipsSignatures) {
            return Ok(Some(Err(Rejected::ForgedEnvelope)));
        }
        Ok(self
            .chain
            .adopt(&block, replica.tip().0)
            .then_some(Ok(block)))
    }

    /// Returns whether a notarized block is on disk, or final already.
    fn keep<M: Machine>(
        &mut self,
        digest: Digest,
        replica: &Replica<M>,
        now: Millis,
    ) -> Result<bool, Halt> {
        self.pace.arrived(&digest);
        let (height, tip) = replica.tip();
        if digest == tip {
            return Ok(true);
        }
        let block = self.chain.find(digest, &self.store, &self.out, now)?;
        let block = block.filter(|block| self.chain.adopt(block, height));
        let kept = block.map(|block| self.store.keep_block(&block));
        Ok(kept.transpose()?.is_some())
    }
}
