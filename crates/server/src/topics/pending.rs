//! Lists a consumer group's unfinished items, one page for each request.

use {
    super::{TopicServer, replica::Replica},
    core::mem::discriminant,
    mosaik_state::work::Standing,
    mosaik_storage::segments::Record,
    mosaik_topics::{
        Error,
        state::{Consumers, Grant, Kept, Listed, MAX_CLAIMED, Rank, Reach, State},
        wire::{Answer, Cursor, Refusal, Unfinished},
    },
};

/// The most bytes of records that one page reads to get their keys.
const MAX_READ_BYTES: usize = 4 << 20;

type Page = (Vec<Unfinished>, Option<Cursor>);

/// Returns the first items that fit in a page of `max_bytes`.
pub(super) fn first_page<T>(
    items: impl Iterator<Item = T>,
    max_bytes: usize,
    size: impl Fn(&T) -> u32,
) -> Vec<T> {
    let mut bytes = 0;
    let fitting = items.take(MAX_CLAIMED as usize).take_while(|item| {
        bytes += size(item) as usize;
        bytes <= max_bytes
    });
    fitting.collect()
}

impl TopicServer {
    pub(super) async fn pending(
        &self,
        replica: &Replica,
        group: &str,
        mut cursor: Cursor,
    ) -> Result<Answer, Refusal> {
        replica.refresh().await?;
        replica.with_group(group, |_, _| ())?;
        // Continue through the parts of the listing, so that a short one takes only one request.
        let mut all = Vec::new();
        loop {
            let (items, next) = match cursor {
                Cursor::Tried(after) => replica.list_window(group, true, after).await?,
                Cursor::Letters(from) => {
                    let search = self.search_letters(replica, group, from, None).await?;
                    let next = search.rest().map(|offset| Cursor::Letters(Some(offset)));
                    let open = search.open.into_iter();
                    let items = open.map(|letter| (letter.offset, letter.key, letter.standing));
                    (items.collect(), next.or(Some(Cursor::Untried(None))))
                }
                Cursor::Untried(after) => replica.list_window(group, false, after).await?,
                Cursor::Backlog(from) => replica.list_backlog(group, from).await?,
                Cursor::Delayed(from) => replica.list_delayed(group, from).await?,
            };
            all.extend(items);
            let is_next_part = |next: &Cursor| discriminant(next) != discriminant(&cursor);
            match next.filter(is_next_part) {
                Some(next) if all.len() < MAX_CLAIMED as usize => cursor = next,
                _ => return Ok(Answer::Pending(all, next)),
            }
        }
    }
}

impl Replica {
    pub(super) fn with_group<T>(
        &self,
        name: &str,
        look: impl FnOnce(&State, &Consumers) -> T,
    ) -> Result<T, Error> {
        let state = self.store.state.read();
        match state.groups.get(name) {
            Some(group) => Ok(look(&state, group)),
            None if state.exists => Err(Error::NoGroup(name.to_owned())),
            None => Err(Error::NotFound),
        }
    }

    async fn list_window(
        &self,
        name: &str,
        tried: bool,
        after: Option<Rank>,
    ) -> Result<Page, Error> {
        let (page, is_last, reach) = self.with_group(name, |_, group| {
            let items = || {
                let all = group.unfinished(after);
                all.filter(|(_, grant)| (grant.deliveries > 0) == tried)
            };
            let page = first_page(items(), MAX_READ_BYTES, |(_, grant)| grant.size);
            let is_last = items().nth(page.len()).is_none();
            let page = page.into_iter();
            let page =
                page.filter_map(|(rank, grant)| Some((rank, grant, group.standing(rank.offset)?)));
            (page.collect::<Vec<_>>(), is_last, group.reach())
        })?;
        let next = match (is_last, tried) {
            (false, true) => Cursor::Tried(page.last().map(|entry| entry.0)),
            (false, false) => Cursor::Untried(page.last().map(|entry| entry.0)),
            (true, true) => Cursor::Letters(None),
            (true, false) => Cursor::Backlog(reach),
        };
        let grants: Vec<Grant> = page.iter().map(|entry| entry.1).collect();
        let records = self.granted(name, &grants).await?;
        let mut records = Record::all(&records).peekable();
        let items = page.into_iter().filter_map(|(rank, _, standing)| {
            let record = records.next_if(|record| record.offset == rank.offset)?;
            Some((record.offset, record.key.to_vec(), standing))
        });
        Ok((items.collect(), Some(next)))
    }

    async fn list_backlog(&self, name: &str, from: Reach) -> Result<Page, Error> {
        let (mut scan, outcome) = self.scan(name, Some(from)).await;
        match outcome {
            Err(Error::Gap { first, .. }) => scan.to.next.offset = first,
            outcome => outcome?,
        }
        let mut items = Vec::new();
        for run in scan.items.chunk_by(|a, b| {
            matches!(
                [a, b],
                [Listed::Log { .. }, Listed::Log { .. }] | [Listed::Due { .. }, Listed::Due { .. }]
            )
        }) {
            let (mut grants, mut handles) = (Vec::new(), Vec::new());
            for item in run {
                match *item {
                    Listed::Log { at, size, .. } => grants.push(Grant {
                        at,
                        size,
                        deliveries: 0,
                    }),
                    Listed::Due { offset, .. } => handles.push(offset),
                }
            }
            let mut found = self.delayed_records(handles).await?;
            found.push(self.granted(name, &grants).await?);
            let records = found.iter().flat_map(|bytes| Record::all(bytes));
            items.extend(
                records.map(|record| (record.offset, record.key.to_vec(), Standing::default())),
            );
        }
        // Leave out the items that are in the window. After a reset, a retried dead letter can be
        // there before the group reaches its offset.
        self.with_group(name, |_, group| {
            items.retain(|item| group.standing(item.0).is_none());
        })?;
        let is_last = scan.to.covers(&self.store.state.read().reach()) || from.covers(&scan.to);
        let next = if is_last {
            Cursor::Delayed(0)
        } else {
            Cursor::Backlog(scan.to)
        };
        Ok((items, Some(next)))
    }

    async fn list_delayed(&self, name: &str, from: u64) -> Result<Page, Error> {
        let (page, filter): (Vec<Kept>, _) = self.with_group(name, |state, group| {
            let delayed = state.delayed_from(from).copied();
            let page = first_page(delayed, MAX_READ_BYTES, |item| item.size);
            (page, group.filter().cloned())
        })?;
        let records = self
            .delayed_records(page.iter().map(|item| item.handle).collect())
            .await?;
        let items = page.iter().zip(&records).filter_map(|(item, bytes)| {
            let record = Record::decode(bytes)?;
            let standing = Standing::scheduled(item.due()?);
            let is_selected = filter
                .as_ref()
                .is_none_or(|filter| filter.selects(record.key));
            is_selected.then(|| (record.offset, record.key.to_vec(), standing))
        });
        let next = page.last().map(|last| Cursor::Delayed(last.handle + 1));
        Ok((items.collect(), next))
    }
}
