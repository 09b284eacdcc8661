//! Finds the items that a filter selects, for readers and consumer groups.

use {
    super::{reading::PAGE_BYTES, replica::Replica},
    mosaik_storage::segments::Record,
    mosaik_topics::{
        Error,
        state::{Filter, Listed, Place, Reach, Scan},
        wire::{Answer, POLL, Refusal},
    },
    tokio::time::{Instant, timeout_at},
};

/// The most pages that one request searches without finding anything.
pub(super) const MAX_PAGES: usize = 16;

impl Replica {
    /// Returns a group's next items after `from`, or after its window. If a failure ends the scan,
    /// returns it together with the items found so far.
    pub(super) async fn scan(&self, name: &str, from: Option<Reach>) -> (Scan, Result<(), Error>) {
        let group = self.store.state.read().groups.get(name).map(|group| {
            let from = from.unwrap_or(group.reach());
            (Scan::starting(group.born(), from), group.filter().cloned())
        });
        let Some((mut scan, filter)) = group else {
            return (Scan::default(), Err(Error::NoGroup(name.to_owned())));
        };
        for _ in 0..MAX_PAGES {
            let (before, page) = (scan.to, self.page(scan.to.next, PAGE_BYTES).await);
            let records = page.as_ref().map_or(&[][..], |(at, records)| {
                scan.to.next = *at;
                records
            });
            self.store
                .state
                .read()
                .scan(&mut scan, records, filter.as_ref());
            if let Some(filter) = &filter
                && let Err(error) = self.filter_delayed(&mut scan.items, filter).await
            {
                (scan.to, scan.items) = (before, Vec::new());
                return (scan, Err(error));
            }
            if records.is_empty() || !scan.items.is_empty() {
                return (scan, page.map(drop));
            }
        }
        (scan, Ok(()))
    }

    /// Removes the delayed items that `filter` does not select.
    async fn filter_delayed(&self, items: &mut Vec<Listed>, filter: &Filter) -> Result<(), Error> {
        let handles = items.iter().filter_map(|item| match item {
            Listed::Due { offset, .. } => Some(*offset),
            Listed::Log { .. } => None,
        });
        let mut records = self.delayed_records(handles.collect()).await?.into_iter();
        items.retain(|item| {
            matches!(item, Listed::Log { .. })
                || records.next().is_some_and(|bytes| {
                    Record::decode(&bytes).is_some_and(|record| filter.selects(record.key))
                })
        });
        Ok(())
    }

    /// Waits for items before the offset `end` that `filter` selects. Other items cause no answer.
    pub(super) async fn select(
        &self,
        mut next: Place,
        end: u64,
        filter: &Filter,
    ) -> Result<Answer, Refusal> {
        let (mut changed, deadline) = (self.store.subscribe(), Instant::now() + POLL);
        let (mut records, mut last) = (Vec::new(), None);
        // Beyond the first match, the search goes on only for a while, and waits for nothing.
        let mut pages_left = MAX_PAGES;
        while next.offset < end && records.len() < PAGE_BYTES && pages_left > 0 {
            let is_at_end = self.store.state.read().end.offset <= next.offset;
            if is_at_end && !records.is_empty() {
                break;
            }
            if is_at_end
                && !self.store.has_ended()
                && timeout_at(deadline, changed.changed()).await.is_ok()
            {
                continue;
            }
            if is_at_end {
                // Confirm the majority, so that a keeper that is cut off does not report an idle
                // topic.
                self.refresh().await?;
            }
            let (at, page) = match self.page(next, PAGE_BYTES).await {
                Ok(page) => page,
                // The next request gets the error, at its true offset.
                Err(_) if last.is_some() => break,
                Err(error) => return Err(error.into()),
            };
            next = at;
            for record in Record::all(&page).take_while(|record| record.offset < end) {
                if filter.selects(record.key) {
                    let from = (next.position - at.position) as usize;
                    records.extend_from_slice(&page[from..from + record.size()]);
                }
                (next, last) = (next.after(record.size()), Some(record.time));
            }
            pages_left -= usize::from(!records.is_empty());
            if Instant::now() >= deadline {
                break;
            }
        }
        if !self.store.state.read().exists {
            return Err(Error::NotFound.into());
        }
        Ok(Answer::Selected {
            records: records.into(),
            next,
            last_time: last,
        })
    }
}
