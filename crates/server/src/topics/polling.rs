//! The requests that wait for items: reads and claims.

use {
    super::{reading::PAGE_BYTES, replica::Replica},
    mosaik_peers::util::inspection::unix_millis,
    mosaik_topics::{
        Error,
        state::{Claim, Filter, Operation, Outcome, Place, Scan, Turn},
        wire::{Answer, Attached, POLL, Refusal},
    },
    tokio::time::{Instant, timeout_at},
};

enum Step {
    Wait,
    Drained,
    Claim { with_scan: bool },
}

impl Replica {
    pub(super) async fn read(&self, at: Place) -> Result<Answer, Refusal> {
        let (mut changed, deadline) = (self.store.subscribe(), Instant::now() + POLL);
        while self.store.state.read().end.offset <= at.offset {
            if self.store.has_ended() || timeout_at(deadline, changed.changed()).await.is_err() {
                // Confirm the majority, so that a keeper that is cut off does not report an idle
                // topic.
                self.refresh().await?;
                break;
            }
        }
        let (at, records) = self.page(at, PAGE_BYTES).await?;
        if !self.store.state.read().exists {
            return Err(Error::NotFound.into());
        }
        Ok(Answer::Records { at, records })
    }

    fn step(&self, turn: &Turn, claim: &Claim, id: Option<u128>) -> Step {
        let state = self.store.state.read();
        let is_repeat =
            state.sessions.recall(turn).is_some() || id.is_some_and(|id| state.knows_lease_id(id));
        // The state machine answers a repeated claim, and one for a group that this keeper does not
        // know.
        match state.groups.get(&claim.group).filter(|_| !is_repeat) {
            Some(group)
                if group.wants_scan(claim.count, state.reach()) && self.may_look_ahead(group) =>
            {
                Step::Claim { with_scan: true }
            }
            Some(group) if group.has_news(unix_millis()) => Step::Claim { with_scan: false },
            Some(group) if claim.until_drained && state.is_drained(group) => Step::Drained,
            Some(_) => Step::Wait,
            None => Step::Claim { with_scan: false },
        }
    }

    async fn scan_for(&self, group: &str) -> Result<Scan, Error> {
        let (scan, outcome) = self.scan(group, None).await;
        // The items before a damaged segment can still be delivered.
        let has_news = || {
            !scan.from.covers(&scan.to)
                || self.with_group(group, |_, consumers| consumers.has_news(0)) == Ok(true)
        };
        match outcome {
            Err(error @ Error::Damaged { .. }) if !has_news() => Err(error),
            // The state machine answers the other cases.
            _ => Ok(scan),
        }
    }

    /// Returns the refusal of a worker whose group has been created again with another filter.
    pub(super) async fn check_filter(
        &self,
        group: &str,
        ours: &Filter,
    ) -> Result<Option<Outcome>, Refusal> {
        let other = || {
            let theirs = self
                .with_group(group, |_, consumers| consumers.filter().cloned())
                .ok()?;
            (theirs.as_ref() != Some(ours)).then_some(Outcome::OtherFilter(theirs))
        };
        if other().is_some() {
            self.refresh().await?;
        }
        Ok(other())
    }

    /// Leases items to a worker. Unless the claim `may_wait`, `Nothing` only means that no item is
    /// ready at this keeper.
    pub(super) async fn claim(
        &self,
        turn: Turn,
        claim: Claim,
        worker: String,
        id: Option<u128>,
        may_wait: bool,
    ) -> Result<Answer, Refusal> {
        let (mut changed, deadline) = (self.store.subscribe(), Instant::now() + POLL);
        let (mut waking, mut is_confirmed) = (None, false);
        let with_scan = loop {
            let step = self.step(&turn, &claim, id);
            if let Step::Claim { with_scan } = step {
                break with_scan;
            }
            waking = None;
            match step {
                Step::Drained if is_confirmed => return Ok(Answer::Drained),
                _ if is_confirmed || !may_wait => return Ok(Answer::Nothing),
                Step::Wait
                    if Instant::now() < deadline
                        && !self.store.has_ended()
                        && timeout_at(deadline, changed.changed()).await.is_ok() =>
                {
                    waking = Some(self.store.waking.lock().await);
                }
                _ => {
                    self.refresh().await?;
                    is_confirmed = true;
                }
            }
        };
        let group = claim.group.clone();
        let scan = if with_scan {
            self.scan_for(&group).await?
        } else {
            Scan::default()
        };
        let operation = if let Some(id) = id {
            Operation::LeaseOnce(id, claim, worker, scan)
        } else {
            Operation::Lease(claim, worker, scan)
        };
        let outcome = self.execute(Some(turn), operation).await?;
        drop(waking);
        let records = match &outcome {
            Outcome::Claimed { grants, .. } => {
                Attached::Records(self.granted(&group, grants).await?)
            }
            _ => Attached::Nothing,
        };
        Ok(Answer::Done(outcome, records))
    }
}
