//! Moves topics from their own groups to the shared log (ADR 66). Only data of feature level 1 has
//! such topics.
//!
//! 1. The own group applies its last command, `Close`.
//! 2. Its voters *park* it: they sync the files and compact the group.
//! 3. The shared log adds the topic, with its state and its directory.
//! 4. The registry records the move, and each server erases the own group.
//!
//! The shared log's leader takes these steps. Each can be repeated, so any successor continues. A
//! split moves topics between shared logs by steps 2 and 3.

use {
    super::{
        TopicServer,
        disks::Question,
        log::{Change, Command, Key, Label, Log, SHARED, topic_id},
        replica::Replica,
        store::Saved,
    },
    bytes::Bytes,
    core::{convert::Infallible, sync::atomic::Ordering, time::Duration},
    futures::{StreamExt, future::join_all, stream::FuturesUnordered},
    mosaik_peers::util::inspection::problem_kind,
    mosaik_state::cluster::registry,
    mosaik_topics::{
        Error,
        state::{MAX_BATCH, Segment},
        wire::Refusal,
    },
    tokio::time::{Instant, sleep, timeout, timeout_at},
};

const INTERVAL: Duration = Duration::from_millis(500);
/// How many topics move together. Their clients wait until the last has moved.
const BATCH: usize = 32;
const PART_BYTES: usize = 1 << 20;
const PARK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a move waits for further voters once enough have parked. The others verify their files
/// afterwards, and are unready meanwhile.
const PARK_GRACE: Duration = Duration::from_millis(500);

impl Replica {
    /// Returns whether a move would neither wait for a server, nor interrupt an import or a repair.
    fn may_close(&self) -> bool {
        self.log.is_steady(&self.node)
            && self.log.group.leader().is_some()
            && self.report().incomplete.is_empty()
            && !self.store.state.read().is_importing()
            && self.check_disks().is_ok()
    }

    /// Compacts the closed group. Afterwards the files are durable, and no restart writes them
    /// again.
    async fn park(&self) -> Result<Vec<Segment>, Refusal> {
        let Self { log, store, .. } = self;
        log.refresh().await?;
        let overview = log.overview(&self.node);
        let overview = overview.filter(|_| store.is_closed.load(Ordering::Acquire));
        let overview = overview.ok_or_else(|| Refusal::offline("the topic is not moving"))?;
        let closed_at = log.group.committed();
        while log.group.status().snapshot < closed_at {
            overview.compact().await;
            if store.is_retired() || log.group.status().halted.is_some() {
                return Err(super::replica::has_ended());
            }
            // The status may not show the commit yet.
            sleep(Duration::from_millis(1)).await;
        }
        store.is_parked.store(true, Ordering::Release);
        let lacking = [true, false].map(|is_missing| store.unverified_segments(is_missing));
        Ok(lacking.into_iter().flatten().take(MAX_BATCH).collect())
    }

    /// Waits until a majority has durable copies of all items, or every voter has synced the items
    /// that it has. Only then may the group be erased, because its log has the latest items.
    async fn park_voters(&self, host: &TopicServer) -> Result<(), Refusal> {
        let (voters, name) = (self.voters(), &self.store.name);
        let mut answers: FuturesUnordered<_> = voters
            .iter()
            .map(|voter| async move {
                if *voter == self.log.group.local_id() {
                    return host.park(name).await.ok();
                }
                self.log.group.bonds().contains_peer(voter).then_some(())?;
                let account = self.node.disks.ask(voter, Question::Park(name.clone()));
                Some(account.await.ok()?.missing)
            })
            .collect();
        let (mut parked, mut complete) = (0, 0);
        let mut deadline = Instant::now() + PARK_TIMEOUT;
        while let Ok(Some(answer)) = timeout_at(deadline, answers.next()).await {
            parked += usize::from(answer.is_some());
            complete += usize::from(answer.is_some_and(|lacking| lacking.is_empty()));
            if 2 * complete > voters.len() {
                deadline = deadline.min(Instant::now() + PARK_GRACE);
            }
        }
        if 2 * complete > voters.len() || parked == voters.len().max(1) {
            return Ok(());
        }
        Err(Refusal::offline(format!(
            "only {complete} of {} servers have all of its items on disk",
            voters.len()
        )))
    }

    /// Proposes the closed topic's state to the shared log. Every server has the same bytes, so the
    /// parts of different attempts fit together.
    async fn transfer(&self, shared: &Log) -> Result<(), Refusal> {
        let saved = self.blocking(|store| {
            let state = store.state.read();
            let is_final = store.is_closed.load(Ordering::Acquire);
            is_final.then(|| Bytes::from(Saved::canonical(&state)))
        });
        let saved = saved
            .await
            .ok_or_else(|| Refusal::offline("this server's copy has been replaced"))?;
        for at in (0..saved.len()).step_by(PART_BYTES) {
            let seen = self.node.keeper.state.borrow().directory.position();
            if !self.is_still_listed() {
                return Err(Error::NotFound.into());
            }
            let add = Change::Add {
                label: self.label(),
                seen,
                len: saved.len() as u64,
                at: at as u64,
                part: saved.slice(at..saved.len().min(at + PART_BYTES)),
            };
            shared.prepare(add.into()).await?;
        }
        Ok(())
    }

    fn is_still_listed(&self) -> bool {
        let state = self.node.keeper.state.borrow();
        state.fate(&self.store.id, self.generation) == registry::Fate::Listed
    }

    /// Parks a closed topic, and adds it to the log `to`.
    pub(super) async fn hand_to(&self, to: &Log, host: &TopicServer) -> Result<(), Refusal> {
        let Label { name, key, .. } = self.label();
        let has_arrived =
            || to.table.by_key(&key).is_some() || to.table.has_sealed(&name, self.generation);
        if !has_arrived() {
            self.park_voters(host).await?;
            self.transfer(to).await?;
        }
        if !has_arrived() {
            self.node.keeper.refresh().await?;
            return Err(Refusal::offline(
                "the shared log has not taken its state yet",
            ));
        }
        Ok(())
    }

    async fn move_to(&self, shared: &Log, host: &TopicServer) -> Result<(), Refusal> {
        if shared.table.by_key(&Key::Own(self.store.id)).is_none() {
            self.log.prepare(Command::Close).await?;
        }
        self.hand_to(shared, host).await
    }

    /// Reports a closed topic whose move has failed twice. `None` clears the problem.
    pub(super) fn report_move_failure(&self, failure: Option<&Refusal>) {
        let detail = failure.and_then(|refusal| {
            debug!(topic = self.store.name, ?refusal, "cannot move a topic yet");
            let has_failed =
                core::mem::replace(&mut self.store.progress.lock().has_failed_move, true);
            (has_failed && self.store.has_ended()).then(|| {
                format!(
                    "it takes no requests, because its move to the shared log cannot finish: {}",
                    refusal.detail
                )
            })
        });
        let remedy =
            "Start or reconnect the servers, and check their disks. The move continues by itself.";
        self.show(problem_kind::UNFINISHED_MOVE, true, detail, remedy);
    }
}

impl TopicServer {
    pub(super) async fn park(&self, name: &str) -> Result<Vec<Segment>, Refusal> {
        // The seal may not have reached this server yet, so the registry says which log has the
        // topic.
        let home = self.node.keeper.state.borrow().group_of(&topic_id(name));
        let shared = || {
            self.in_shared(name)
                .find(|replica| replica.store.log == home)
        };
        let own = self
            .own(name)
            .filter(|own| !own.log.group.shared().is_dropped());
        let replica = own.or_else(shared).ok_or(Error::NotFound)?;
        let parked = timeout(PARK_TIMEOUT, replica.park()).await;
        parked.map_err(|_| Refusal::offline("the topic's files cannot be synced"))?
    }

    /// Returns whether a topic's move has begun and is not finished, or may begin now.
    fn is_movable(&self, replica: &Replica, shared: &Log) -> bool {
        let (keeper, store) = (&self.node.keeper, &replica.store);
        let is_recorded = keeper.state.borrow().logs.is_moved(&store.id);
        let known = shared
            .table
            .get(&store.name)
            .map(|known| known.label.lock().key);
        replica.is_still_listed()
            && match known {
                Some(key) => key == Key::Own(store.id) && !is_recorded,
                None if store.is_closed.load(Ordering::Acquire) || is_recorded => {
                    !store.is_retired()
                }
                // Begin no move that would leave the topic with fewer copies.
                None => {
                    !keeper.is_paused()
                        && keeper.item_files.try_read().is_ok()
                        && shared.is_steady(&self.node)
                        && replica.may_close()
                }
            }
    }

    async fn move_batch(&self, batch: &[Replica], shared: &Log) -> Result<(), Refusal> {
        let moves = batch.iter().map(|replica| replica.move_to(shared, self));
        let (outcomes, mut topics) = (join_all(moves).await, Vec::new());
        for (replica, outcome) in batch.iter().zip(outcomes) {
            replica.report_move_failure(outcome.as_ref().err());
            topics.extend(
                outcome
                    .ok()
                    .map(|()| (replica.store.id, replica.generation)),
            );
        }
        if let count @ 1.. = topics.len() {
            let record = registry::Command::Move {
                log: *SHARED,
                topics,
            };
            self.node.keeper.execute(record).await?;
            info!(count, "topics have moved to the shared log");
        }
        Ok(())
    }

    async fn move_once(&self) -> Result<(), Refusal> {
        let (keeper, names) = (&self.node.keeper, self.own_names());
        if names.is_empty() {
            return Ok(());
        }
        keeper.serving()?;
        if !keeper.state.borrow().logs.all.contains_key(&*SHARED) {
            let (log, topics) = (*SHARED, Vec::new());
            keeper
                .execute(registry::Command::Move { log, topics })
                .await?;
        }
        let Some(shared) = self
            .open_shared(&SHARED)
            .filter(|log| log.table.is_current())
        else {
            return Ok(());
        };
        // Finish the moves that have begun first, because their clients are waiting.
        let mut replicas: Vec<_> = names.iter().filter_map(|name| self.own(name)).collect();
        replicas.sort_by_key(|replica| !replica.store.has_ended());
        let mut movable = replicas
            .into_iter()
            .filter(|replica| self.is_movable(replica, &shared));
        while shared.group.is_leader() {
            let batch: Vec<_> = movable.by_ref().take(BATCH).collect();
            if batch.is_empty() {
                break;
            }
            self.move_batch(&batch, &shared).await?;
        }
        Ok(())
    }

    pub(super) async fn move_own_topics(&self) -> Infallible {
        loop {
            if let Err(refusal) = self.move_once().await {
                debug!(?refusal, "cannot move topics to the shared log yet");
            }
            sleep(INTERVAL + self.node.groups.pause_after_pass()).await;
        }
    }
}
