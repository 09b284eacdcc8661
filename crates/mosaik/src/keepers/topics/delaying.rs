//! The leader's background tasks for delayed items and filters (ADR 53).

use {
    super::{
        idle::{INTERVAL, Wakeup},
        machine::wall_clock,
        replica::Replica,
    },
    crate::topics::{Error, state::Operation, wire::Refusal},
    core::time::Duration,
    tokio::time::{sleep, timeout},
};

/// The shortest time between two ticks for due items, so that one serves many.
const TICK_GAP: Duration = Duration::from_millis(5);
/// The longest wait without a look at the clock, which may have been set.
const MAX_WAIT: Duration = Duration::from_mins(1);

impl Replica {
    /// Commits a tick when an item is due. Other ticks can be late by `INTERVAL`.
    pub(super) async fn tick_when_due(&self) {
        let (mut due, mut leadership) = (
            self.store.due.subscribe(),
            self.group.shared().leadership.subscribe(),
        );
        loop {
            leadership.mark_unchanged();
            let next = due.borrow_and_update().filter(|_| self.group.is_leader());
            let news = async {
                tokio::select! {
                    Ok(()) = due.changed() => {}
                    Ok(()) = leadership.changed() => {}
                }
            };
            match next.map(|due| Duration::from_millis(due.saturating_sub(wall_clock()))) {
                None => news.await,
                Some(Duration::ZERO) => match self.commit(Operation::Tick).await {
                    Ok(()) => sleep(TICK_GAP).await,
                    Err(refusal) => {
                        tracing::debug!(?refusal, "cannot release a topic's delayed items");
                        sleep(INTERVAL).await;
                    }
                },
                Some(left) => drop(timeout(left.min(MAX_WAIT), news).await),
            }
        }
    }

    /// Moves delayed items out of expired segments, and advances idle groups past the items that
    /// they do not select.
    pub(super) async fn free_the_log(&self) {
        let (mut wakeup, mut has_failed) = (Wakeup::new(&self.store), false);
        loop {
            wakeup.pause(INTERVAL, has_failed).await;
            has_failed = false;
            let mut is_busy = true;
            while is_busy && self.group.is_leader() && self.store.state.read().is_extended {
                is_busy = false;
                for outcome in [
                    Box::pin(self.shelve()).await,
                    Box::pin(self.advance_idle()).await,
                ] {
                    match outcome {
                        Ok(has_worked) => is_busy |= has_worked,
                        // Missing items and a missing majority are reported as problems.
                        Err(refusal) => {
                            tracing::debug!(?refusal, "cannot free a topic's log");
                            has_failed = true;
                        }
                    }
                }
            }
        }
    }

    /// Moves one batch of delayed items to a new shelf. Returns whether there were any.
    async fn shelve(&self) -> Result<bool, Refusal> {
        let items = self.store.state.read().to_shelve();
        if items.is_empty() {
            return Ok(false);
        }
        let handles: Vec<_> = items.iter().map(|item| item.handle).collect();
        let records = self.delayed_records(handles.clone()).await?;
        let found = handles.into_iter().zip(&records);
        let handles = found
            .filter(|pair| !pair.1.is_empty())
            .map(|pair| pair.0)
            .collect();
        self.commit(Operation::Shelve(handles, records.concat().into()))
            .await?;
        Ok(true)
    }

    async fn advance_idle(&self) -> Result<bool, Refusal> {
        let names: Vec<_> = {
            let state = self.store.state.read();
            let idle = state
                .groups
                .iter()
                .filter(|(_, group)| state.needs_scan(group));
            idle.map(|(name, _)| name.clone()).collect()
        };
        let (mut has_worked, mut failure) = (false, None);
        for name in names {
            match self.advance(&name).await {
                Ok(()) => has_worked = true,
                Err(refusal) => failure = Some(refusal),
            }
        }
        failure.filter(|_| !has_worked).map_or(Ok(has_worked), Err)
    }

    /// Brings a group's next items into its window.
    pub(super) async fn advance(&self, name: &str) -> Result<(), Refusal> {
        match self.scan(name, None).await {
            (scan, Err(error))
                if scan.from.covers(&scan.to) && !matches!(error, Error::Gap { .. }) =>
            {
                Err(error.into())
            }
            (scan, _) => self.commit(Operation::Advance(name.to_owned(), scan)).await,
        }
    }
}
