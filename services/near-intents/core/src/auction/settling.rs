//! Applies the relayers' leases, observations and reports.

use {
    super::{Auction, Event, LEASE_MS, News, Progress, Status},
    crate::{refusal::Refusal, types::Hash, verified::Verified},
};

impl Auction {
    pub(super) fn observe(&mut self, position: u64, news: News) {
        if position <= self.state.position {
            return;
        }
        self.state.position = position;
        let ledger = &mut self.state.ledger;
        let done = match news {
            News::Deposit {
                account,
                token,
                amount,
            } => ledger.deposit(&account, &token, amount),
            News::KeyAdded { account, key } => ledger.add_key(&account, key),
            News::SaltChanged(salt) => {
                ledger.change_salt(salt);
                Ok(())
            }
            News::SaltRevoked(salt) => {
                ledger.revoke_salt(salt);
                Ok(())
            }
        };
        if let Err(why) = done {
            self.refuse(Hash::default(), why);
        }
    }

    pub(super) fn report(&mut self, id: Hash, progress: Progress) {
        let Some(index) = self.index.settlement(&id) else {
            return self.refuse(id, Refusal::NotOpen);
        };
        let settlement = self
            .state
            .settlements
            .get_mut(&index)
            .expect("indexed settlements exist");
        let progress = progress.bounded();
        if settlement.progress.is_final() || progress == Progress::Matched {
            return;
        }
        if let Some(held) = settlement.held.take_if(|_| progress.is_final()) {
            match &progress {
                Progress::Failed(_) => self.state.ledger.cancel(held),
                _ => self.state.ledger.release(held),
            }
        }
        self.advance(index, &progress);
    }

    /// Sets the progress of a settlement and of its members.
    pub(super) fn advance(&mut self, index: u64, progress: &Progress) {
        let settlement = self.state.settlements.get_mut(&index).expect("it is open");
        settlement.progress = progress.clone();
        let id = settlement.id;
        let members: Vec<_> = settlement.members.iter().map(Verified::hash).collect();
        if progress.is_final()
            && let Some(oldest) = self.index.finish(index, self.config.limits.settlements)
        {
            let oldest = self.state.settlements.remove(&oldest);
            let oldest = oldest.expect("indexed settlements exist");
            self.index.forget_settlement(&oldest.id);
        }
        self.events.push(Event::Progressed(index));
        for member in members {
            let status = Status::Matched {
                settlement: id,
                progress: progress.clone(),
            };
            self.decide(member, status);
        }
    }

    pub(super) fn lease(&mut self, relayer: Hash) {
        let now_ms = self.state.now_ms;
        let free = self
            .state
            .lease
            .is_none_or(|(holder, until)| holder == relayer || until <= now_ms);
        if free {
            self.state.lease = Some((relayer, now_ms.saturating_add(LEASE_MS)));
        }
    }
}
