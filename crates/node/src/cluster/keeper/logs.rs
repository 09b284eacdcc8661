//! Erases dropped topics from this server's copy of the shared logs (ADR 66).

use {
    super::{Keeper, backoff::unavailable, erasing::COMPACT_TIMEOUT},
    core::time::Duration,
    mosaik_groups::Overview,
    mosaik_peers::util::GroupId,
    mosaik_primitives::ShortFmtExt,
    mosaik_state::cluster::{Fate, Generation},
    std::io,
    tokio::time::{sleep, timeout},
};

/// How long a log may take to open, catch up, and remove the dropped topics.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Keeper {
    /// Returns the shared logs that may still have a dropped topic's commands on this server, each
    /// with the position of its latest drop.
    pub(super) fn logs_to_erase(&self) -> Vec<(GroupId, Generation)> {
        let (is_server, state) = (self.host().is_some(), self.state.borrow());
        let logs = state.logs.all.iter().filter_map(|(id, log)| {
            let latest = Generation {
                epoch: state.directory.epoch.id,
                index: log.erase_upto,
            };
            let is_erased = self.copies.notes.lock().erased_logs.get(id) == Some(&latest);
            let has_copy =
                is_server && self.keeps_by(&state, id) || self.copies.stored.lock().contains(id);
            (log.erase_upto > 0 && has_copy && !is_erased).then_some((*id, latest))
        });
        logs.collect()
    }

    pub(super) fn drops(&self) -> impl Fn(&GroupId, Generation) -> bool + Send + use<> {
        let state = self.state.clone();
        move |topic, generation| state.borrow().fate(topic, generation) == Fate::Dropped
    }

    /// Waits until this server has applied the commands that remove the log's dropped topics.
    /// Returns `None` once the log has moved away, and this server has erased its copy.
    async fn await_removals(&self, id: GroupId) -> Option<Overview> {
        while self.keeps(&id) || self.copies.stored.lock().contains(&id) {
            // Read twice, because the status shows the first read's commit index only after the
            // second read.
            if let Some(group) = self.kept_group(&id)
                && group.catch_up().await
                && group.catch_up().await
            {
                let committed = group.shared.status.lock().committed;
                let mut progress = group.shared.progress.subscribe();
                // The group keeps the channel open.
                drop(progress.wait_for(|now| now.committed >= committed).await);
                let log = group.shared.shared_log();
                if log.is_some_and(|log| !log.has_dropped(&self.drops())) {
                    return Some(group);
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        None
    }

    /// Replaces the dropped topics' commands by a snapshot without them, and removes their files.
    pub(super) async fn erase_from_logs(&self) -> io::Result<()> {
        for (id, latest) in self.logs_to_erase() {
            let about = |why| format!("the shared log {} {why}", id.short());
            let group = timeout(REMOVAL_TIMEOUT, self.await_removals(id)).await;
            let group = group.map_err(|_| unavailable(about("is not open, or has no majority")))?;
            let Some(group) = group else { continue };
            let compacted = timeout(COMPACT_TIMEOUT, group.compact()).await;
            let (_no_backup, drops) = (self.item_files.read().await, self.drops());
            let erased = self.node.groups.with_store(move |_| {
                let log = group.shared.shared_log();
                log.map_or(Ok(()), |log| log.erase_files(&drops))
            });
            erased.await?;
            compacted.map_err(|_| io::Error::other(about("cannot save its state")))?;
            let noted = self.copies.edit(&self.node.groups, |notes| {
                notes.erased_logs.insert(id, latest);
                notes.needs_scrub = true;
            });
            noted.await?;
        }
        Ok(())
    }
}
