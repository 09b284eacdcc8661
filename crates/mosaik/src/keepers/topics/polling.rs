//! The requests that wait for items: reads and claims.

use {
    super::{machine::wall_clock, reading::PAGE_BYTES, replica::Replica},
    crate::topics::{
        Error,
        state::{Claim, Listing, MAX_CLAIMED, Operation, Outcome, Place, Turn, hash},
        wire::{Answer, Fault, POLL},
    },
    bytes::Bytes,
    mosaik_storage::segments::Record,
    tokio::time::{Instant, timeout_at},
};

enum Step {
    Wait,
    Drained,
    /// Commit a claim, with a listing from this place if there is one.
    Claim(Option<Place>),
}

impl Replica {
    pub(super) async fn read(&self, at: Place) -> Result<Answer, Fault> {
        let (mut changed, deadline) = (self.store.changed.subscribe(), Instant::now() + POLL);
        while self.store.state.read().end.offset <= at.offset {
            if timeout_at(deadline, changed.changed()).await.is_err() {
                // A keeper that is cut off must not say that there are no new items.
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

    fn step(&self, turn: &Turn, claim: &Claim) -> Step {
        let state = self.store.state.read();
        // The state machine answers a repeated claim, and one for a group that this keeper does not know.
        match state
            .groups
            .get(&claim.group)
            .filter(|_| state.sessions.recall(turn).is_none())
        {
            Some(group)
                if group.wants_listing(claim.count, state.end.offset)
                    && self.may_look_ahead(group) =>
            {
                Step::Claim(Some(group.next))
            }
            Some(group) if group.has_news(wall_clock()) => Step::Claim(None),
            Some(group) if claim.until_drained && group.floor() == state.end.offset => {
                Step::Drained
            }
            Some(_) => Step::Wait,
            None => Step::Claim(None),
        }
    }

    async fn listing(&self, at: Place, claim: &Claim) -> Result<Listing, Error> {
        let (at, records) = match self.page(at, PAGE_BYTES).await {
            Err(Error::Gap { .. }) => return Ok(Listing::default()),
            // The items before the damage can still be delivered.
            Err(_)
                if self
                    .store
                    .state
                    .read()
                    .groups
                    .get(&claim.group)
                    .is_some_and(|it| it.has_news(0)) =>
            {
                return Ok(Listing::default());
            }
            page => page?,
        };
        let items = Record::all(&records).take(MAX_CLAIMED as usize).map(|it| {
            (
                it.size() as u32,
                (!it.key.is_empty()).then(|| hash(it.key) as u64),
            )
        });
        Ok(Listing {
            at,
            items: items.collect(),
        })
    }

    /// Unless the claim `may_wait`, `Nothing` only means that no item is ready at this keeper.
    pub(super) async fn claim(
        &self,
        turn: Turn,
        claim: Claim,
        may_wait: bool,
    ) -> Result<Answer, Fault> {
        let (mut changed, deadline) = (self.store.changed.subscribe(), Instant::now() + POLL);
        let (mut waking, mut is_confirmed) = (None, false);
        let from = loop {
            let step = self.step(&turn, &claim);
            if let Step::Claim(from) = step {
                break from;
            }
            waking = None;
            match step {
                Step::Drained if is_confirmed => return Ok(Answer::Drained),
                _ if is_confirmed || !may_wait => return Ok(Answer::Nothing),
                Step::Wait
                    if Instant::now() < deadline
                        && timeout_at(deadline, changed.changed()).await.is_ok() =>
                {
                    waking = Some(self.waking.lock().await);
                }
                _ => {
                    self.refresh().await?;
                    is_confirmed = true;
                }
            }
        };
        let listing = match from {
            Some(from) => self.listing(from, &claim).await?,
            None => Listing::default(),
        };
        let outcome = self
            .execute(Some(turn), Operation::Claim(claim, listing))
            .await?;
        drop(waking);
        let records = match &outcome {
            Outcome::Claimed { grants, .. } => self.granted(grants).await?,
            _ => Bytes::new(),
        };
        Ok(Answer::Done(outcome, records))
    }
}
