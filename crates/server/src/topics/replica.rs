//! [`Replica`]: a server's copy of one topic, together with the log that holds it.

use {
    super::{
        Node,
        log::{self, Label, Log},
        report,
        store::{PROPOSED_BYTES, Store},
    },
    bytes::Bytes,
    mosaik_peers::util::{
        inspection::{
            node,
            report::{Problem, Subject, TopicReport},
        },
        report,
    },
    mosaik_state::cluster::Generation,
    mosaik_topics::{
        state::{Command, Entry, Operation, Outcome, Turn},
        wire::Refusal,
    },
    std::sync::Arc,
};

pub(super) fn has_ended() -> Refusal {
    Refusal::offline("the topic is being dropped, or moved to another log")
}

#[derive(Clone)]
pub(super) struct Replica {
    pub(super) node: Arc<Node>,
    pub(super) log: Log,
    pub(super) store: Arc<Store>,
    pub(super) generation: Generation,
}

impl Replica {
    pub(super) fn new(node: &Arc<Node>, log: Log, store: Arc<Store>) -> Self {
        let generation = store.label.lock().generation;
        Self {
            node: Arc::clone(node),
            log,
            store,
            generation,
        }
    }

    pub(super) fn label(&self) -> Label {
        self.store.label.lock().clone()
    }

    /// Returns whether the registry lists this generation of the topic, in this log.
    pub(super) fn is_listed(&self) -> bool {
        let (state, store) = (self.node.keeper.state.borrow(), &self.store);
        let listed = state.directory.objects.get(&store.id);
        listed.is_some_and(|object| object.generation == self.generation)
            && state.group_of(&store.id) == store.log
            && !store.is_retired()
    }

    pub(super) fn report(&self) -> TopicReport {
        let group = &self.log.group;
        let voters = report::voters(&group.shared());
        report::of_store(&self.store, &voters, node(&group.local_id()))
    }

    /// Waits until the state has every acknowledged command.
    pub(super) async fn refresh(&self) -> Result<(), Refusal> {
        self.log.refresh().await?;
        if self.store.has_ended() {
            return Err(has_ended());
        }
        Ok(())
    }

    pub(super) async fn execute(
        &self,
        turn: Option<Turn>,
        operation: Operation,
    ) -> Result<Outcome, Refusal> {
        if let Err(refusal) = self.store.state.read().check_proposal(&operation) {
            return Ok(Outcome::Refused(refusal));
        }
        if operation.adds_items()
            && turn.is_none_or(|turn| self.store.state.read().sessions.recall(&turn).is_none())
        {
            // An idle topic may not have noticed yet that the disk has filled up, or been freed.
            if self.node.disks.troubled() > 0 {
                self.blocking(|store| store.files.measure()).await;
                self.show_trouble();
            }
            // A repeat stores nothing, and refusing it would say that its items are not stored.
            if let Err(error) = self
                .check_capacity()
                .and_then(|()| self.check_size(&operation))
                && !self.store.state.read().only_repeats(&operation)
            {
                return Err(error.into());
            }
        }
        // Start a new segment if the open one may be damaged. Without an intact copy of it, new
        // items would be lost with the old ones.
        if operation.adds_items() && self.store.is_open_segment_unverified() {
            self.prepare(Operation::Roll).await?;
        }
        if operation.may_have_ids() && !self.store.state.read().keeps_ids() {
            self.prepare(Operation::KeepIds).await?;
        }
        if self.store.state.read().may_miscount(&operation) {
            self.prepare(Operation::CountExactly).await?;
        }
        self.submit(Command(turn, operation).into()).await
    }

    fn command(&self, entry: Entry) -> log::Command {
        if self.store.is_shared() {
            log::Command::For(self.store.label.lock().key, entry)
        } else {
            entry.into()
        }
    }

    async fn prepare(&self, operation: Operation) -> Result<(), Refusal> {
        Box::pin(self.log.prepare(self.command(Entry::Own(operation)))).await
    }

    pub(super) async fn submit(&self, entry: Entry) -> Result<Outcome, Refusal> {
        let bytes = match &entry {
            Entry::Request(_, operation) => operation.encoded_drafts().map_or(0, Bytes::len),
            _ => 0,
        };
        let permits = PROPOSED_BYTES.min(bytes.try_into().unwrap_or(u32::MAX));
        let _permits = self.store.proposing.acquire_many(permits).await;
        // Propose nothing for a dropped topic, so that no values follow its erasure.
        if self.store.has_ended() {
            return Err(has_ended());
        }
        let outcome = self.log.submit(self.command(entry)).await?;
        outcome.ok_or_else(has_ended)
    }

    /// Executes a keeper's own command, which is safe to repeat.
    pub(super) async fn commit(&self, operation: Operation) -> Result<(), Refusal> {
        match Box::pin(self.execute(None, operation)).await? {
            Outcome::Refused(error) | Outcome::Published(_, Some(error)) => Err(error.into()),
            Outcome::PublishedExcept(..) => Err(Refusal::offline("another item has taken an id")),
            Outcome::Undeclared => Err(Refusal::offline("the topic's types have changed")),
            _ => Ok(()),
        }
    }

    /// Runs `work` where it may block. Closing the network waits for it, so that no write follows
    /// the directory's unlocking.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<Store>) -> T + Send + 'static,
    ) -> T {
        let (store, (running, ended)) = (
            Arc::clone(&self.store),
            tokio::sync::oneshot::channel::<()>(),
        );
        self.node
            .discovery
            .tasks()
            .spawn_to_end(async move { drop(ended.await) });
        mosaik_peers::util::blocking(move || {
            let _running = running;
            work(&store)
        })
        .await
    }

    /// Raises the problem if there is a `detail`, and withdraws it otherwise.
    pub(super) fn show(
        &self,
        kind: &'static str,
        is_error: bool,
        detail: Option<String>,
        remedy: &str,
    ) {
        let Store { id, name, .. } = &*self.store;
        let problem = detail.map(|detail| {
            report!(Problem {
                is_error,
                kind: kind.to_owned(),
                subject: report!(Subject {
                    id: *id,
                    name: name.clone(),
                }),
                detail,
                remedy: remedy.to_owned(),
            })
        });
        let Log { group, table } = &self.log;
        table.show(&group.shared(), (kind, *id), problem);
    }
}
