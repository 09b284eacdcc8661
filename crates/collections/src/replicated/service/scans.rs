//! Sends a client the content of a collection in pages, and then its changes.

use {
    super::Outlet,
    crate::{
        machine::Served,
        replicated::Replicated,
        state::{Item, ItemChange, planted::planted},
        wire::{
            BATCH_BYTES, Edit, Fault, HEARTBEAT, MAX_BATCH, Page, Part, Scan, Selection, Types,
            Window, pack,
        },
    },
    bytes::Bytes,
    core::pin::pin,
    std::{borrow::Cow, collections::BTreeMap},
    tokio::time::{Instant, sleep_until, timeout},
};

/// How many items a scan examines before it yields to other tasks.
const ITEMS_PER_YIELD: usize = 8_192;
/// The largest change that a watch sends. For a larger one it sends the content, which can be
/// paged.
const MAX_CHANGE_BYTES: usize = 20 << 20;

struct Scanner<'a, S: Served> {
    replica: &'a Replicated<S>,
    out: &'a Outlet<'a>,
    selection: Selection,
    wants_standings: bool,
    stamp: Option<u64>,
    sent_at: Instant,
}

pub(super) async fn run<S: Served>(
    replica: &Replicated<S>,
    scan: Scan,
    out: &Outlet<'_>,
) -> Result<(), Fault> {
    replica.refreshed().await?;
    let mut scanner = Scanner {
        replica,
        out,
        selection: scan.selection,
        wants_standings: scan.wants_standings,
        stamp: None,
        sent_at: Instant::now(),
    };
    if let Some(window) = &scan.window {
        return scanner.window(window).await;
    }
    if !scan.is_watch {
        return scanner.content().await.map(drop);
    }
    let (mut applied, epoch) = replica.store.watch();
    let since = scan.since.map(|since| (since.version, epoch));
    let (mut version, mut epoch) = match since {
        Some(since) if since.0 <= replica.version().as_u64() => {
            scanner.send(since.0, Part::Heartbeat).await?;
            since
        }
        _ => scanner.content().await?,
    };
    loop {
        applied.mark_unchanged();
        let steps = replica.store.after(Some((version, epoch))).ok();
        let mut has_missed = steps.is_none();
        for (index, changes) in steps.iter().flatten() {
            let is_selected = |change: &&ItemChange| {
                change
                    .items()
                    .iter()
                    .flatten()
                    .all(|item| scanner.selects(item))
            };
            let selected: Vec<_> = changes.iter().filter(is_selected).collect();
            has_missed =
                selected.iter().map(|change| change.bytes()).sum::<usize>() > MAX_CHANGE_BYTES;
            if has_missed {
                break;
            }
            version = *index;
            if !selected.is_empty() {
                scanner
                    .send(
                        version,
                        Part::Changed(selected.into_iter().map(Edit::of).collect()),
                    )
                    .await?;
            }
        }
        if has_missed {
            (version, epoch) = scanner.content().await?;
        } else if scanner.sent_at.elapsed() >= HEARTBEAT {
            // Confirm the majority first, so that a replica that is cut off sends no heartbeat.
            replica.refreshed().await?;
            scanner.send(version, Part::Heartbeat).await?;
        } else if steps.is_some_and(|steps| !steps.is_empty()) {
            tokio::task::coop::consume_budget().await;
        } else if let Some(error) = replica.gate.unusable_reason() {
            return Err(error.into());
        } else {
            tokio::select! {
                _ = applied.changed() => {}
                () = sleep_until(scanner.sent_at + HEARTBEAT) => {}
            }
        }
    }
}

impl<S: Served> Scanner<'_, S> {
    fn selects(&self, item: &Item) -> bool {
        match &self.selection {
            Selection::Prefix(prefix) => postcard::from_bytes::<&[u8]>(item.key())
                .is_ok_and(|key| key.starts_with(prefix.as_bytes())),
            Selection::All | Selection::DeadLetters => true,
        }
    }

    async fn send(&mut self, version: u64, part: Part) -> Result<(), Fault> {
        if self.replica.group.shared().has_diverged() {
            return Err(Fault::Offline);
        }
        let types = {
            let content = self.replica.store.read();
            Types::unless(self.stamp.replace(content.schemas.stamp()), &content)
        };
        self.sent_at = Instant::now();
        self.out
            .send(Page {
                types,
                version,
                part,
            })
            .await
    }

    async fn send_items(
        &mut self,
        version: u64,
        items: Vec<Bytes>,
        is_last: bool,
    ) -> Result<(), Fault> {
        self.send(version, Part::Content { items, is_last }).await
    }

    /// Orders text by its bytes, and unsigned integers by their size.
    fn rank(&self, key: &[u8]) -> (usize, Vec<u8>) {
        match (&self.selection, postcard::from_bytes::<&[u8]>(key)) {
            (Selection::Prefix(_), Ok(text)) => (0, text.to_vec()),
            _ => (key.len(), key.iter().rev().copied().collect()),
        }
    }

    /// Sends one page. The table has no order, so every page examines all keys.
    async fn window(&mut self, window: &Window) -> Result<(), Fault> {
        let _permit = timeout(HEARTBEAT, self.out.snapshot_slot())
            .await
            .map_err(|_| Fault::Overloaded)?;
        let (state, version, _) = self.replica.store.full_content();
        let after = window.after.as_ref().map(|key| self.rank(key));
        let limit = (window.limit as usize).clamp(1, MAX_BATCH);
        let (mut first, mut total) = (BTreeMap::new(), 0);
        for (count, item) in (1..).zip(state.listed()) {
            let rank = self.selects(item).then(|| self.rank(item.key()));
            if let Some(rank) = rank.filter(|rank| Some(rank) > after.as_ref()) {
                total += 1;
                first.insert(rank, item);
                if first.len() > limit {
                    first.pop_last();
                }
            }
            if count % ITEMS_PER_YIELD == 0 {
                tokio::task::yield_now().await;
            }
        }
        let mut bytes = 0;
        let fitting = first.into_values().take_while(|item| {
            let fits = bytes < BATCH_BYTES;
            bytes += item.bytes().len();
            fits
        });
        let items: Vec<_> = fitting.map(pack).collect();
        let is_last = items.len() == total;
        self.send_items(version, items, is_last).await
    }

    /// Sends a snapshot, and returns its version and the history's epoch.
    async fn content(&mut self) -> Result<(u64, u64), Fault> {
        let mut permit = pin!(self.out.snapshot_slot());
        let _permit = loop {
            match timeout(HEARTBEAT, &mut permit).await {
                Ok(permit) => break permit,
                Err(_) => self.send(0, Part::Heartbeat).await?,
            }
        };
        let (state, version, epoch) = self.replica.store.full_content();
        let all: Box<dyn Iterator<Item = Cow<'_, Item>> + Send> = match self.selection {
            _ if self.wants_standings => Box::new(state.standings().map(Cow::Owned)),
            Selection::DeadLetters => Box::new(state.dead_jobs().map(Cow::Borrowed)),
            _ => Box::new(state.listed().map(Cow::Borrowed)),
        };
        let (mut items, mut bytes) = (Vec::new(), 0);
        for (count, item) in (1..).zip(all) {
            if self.selects(&item) || planted("ignores-prefix") {
                bytes += item.bytes().len();
                items.push(pack(&item));
            }
            let is_pause = count % ITEMS_PER_YIELD == 0;
            if bytes >= BATCH_BYTES && !planted("unbounded-page")
                || is_pause && self.sent_at.elapsed() >= HEARTBEAT
            {
                bytes = 0;
                self.send_items(version, core::mem::take(&mut items), false)
                    .await?;
            } else if is_pause {
                tokio::task::yield_now().await;
            }
        }
        self.send_items(version, items, true).await?;
        Ok((version, epoch))
    }
}
