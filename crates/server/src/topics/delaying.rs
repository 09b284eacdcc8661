//! The leader's background task for delayed items and filters (ADR 53).

use {
    super::{agenda::INTERVAL, replica::Replica},
    core::time::Duration,
    mosaik_topics::{Error, state::Operation, wire::Refusal},
};

impl Replica {
    /// Moves delayed items out of expired segments, and advances idle groups past the items that
    /// they do not select.
    pub(super) async fn free_log_space(self) -> Option<Duration> {
        if !self.store.state.read().is_extended {
            return None;
        }
        let outcomes = [self.shelve().await, self.advance_idle().await];
        let delays = outcomes.into_iter().filter_map(|outcome| match outcome {
            Ok(has_worked) => has_worked.then_some(Duration::ZERO),
            // Missing items and a missing majority are reported as problems.
            Err(refusal) => {
                debug!(?refusal, "cannot free a topic's log");
                Some(INTERVAL)
            }
        });
        delays.min()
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
