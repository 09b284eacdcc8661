//! Claims and settlements with an id, which any client can repeat (ADR 67).
//!
//! Both set [`State::counts_exactly`], which stored logs rely on.

use {
    super::{Claim, Outcome, Refusal, Scan, Settlement, State},
    crate::work::{MAX_WORKER_BYTES, clip},
};

impl State {
    /// Returns whether a claim or settlement with this id has had an effect.
    pub fn knows_lease_id(&self, id: u128) -> bool {
        self.lease_with(id).is_some()
    }

    pub(super) fn lease_once(
        &mut self,
        id: u128,
        mut claim: Claim,
        worker: &str,
        scan: &Scan,
    ) -> Result<Outcome, Refusal> {
        self.counts_exactly = true;
        if let Some((offset, token)) = self.lease_with(id) {
            let now = self.now;
            let group = self.group(&claim.group)?;
            group.expire(now);
            return Ok(match group.regrant(offset, token, claim.lease_ms, now) {
                Some(grant) => Outcome::Claimed {
                    token,
                    grants: vec![grant],
                },
                None => Outcome::Settled(vec![0]),
            });
        }
        self.check_lease_ids()?;
        self.report_gap(&claim.group)?;
        self.advance(&claim.group, scan)?;
        claim.count = 1;
        let outcome = self.claim(&claim, Some(&clip(worker, MAX_WORKER_BYTES).into()))?;
        if let Outcome::Claimed { token, grants } = &outcome
            && let Some(grant) = grants.first()
        {
            self.remember_lease(id, (grant.at.offset, *token));
        }
        Ok(outcome)
    }

    pub(super) fn settle_once(
        &mut self,
        group: &str,
        settlements: Vec<(Settlement, Option<u128>)>,
    ) -> Result<Outcome, Refusal> {
        self.counts_exactly = true;
        let mut ids = settlements.iter().filter_map(|(_, id)| *id);
        if ids.any(|id| !self.knows_lease_id(id)) {
            self.check_lease_ids()?;
        }
        let (now, mut stale) = (self.now, Vec::new());
        for ((settlement, id), index) in settlements.into_iter().zip(0..) {
            let lease = (settlement.offset, settlement.token);
            let known = id.and_then(|id| self.lease_with(id));
            if known == Some(lease) {
                continue;
            }
            if known.is_some() || !self.group(group)?.settle(settlement, now) {
                stale.push(index);
            } else if let Some(id) = id {
                self.remember_lease(id, lease);
            }
        }
        Ok(Outcome::Settled(stale))
    }
}
