//! Opens a server's logs, and finds the topics in them.

use {
    super::{
        Node, TopicServer,
        log::{Log, known_logs, topic_id},
        replica::Replica,
        store::Store,
        topic_names,
    },
    core::ops::Bound,
    mosaik_groups::{WAKING, naming::TOPIC_PREFIX, sweep::Scope},
    mosaik_peers::util::GroupId,
    mosaik_topics::wire::{self, Refusal},
    std::{collections::BTreeMap, sync::Arc},
    tokio::time::timeout,
    tokio_util::task::AbortOnDropHandle,
};

/// A log with its task.
type Running = (Log, AbortOnDropHandle<()>);

#[derive(Default)]
pub(super) struct Logs {
    shared: BTreeMap<GroupId, Running>,
    /// The topics' own groups, by name.
    own: BTreeMap<String, Running>,
}

fn is_erased((log, _): &Running) -> bool {
    log.group.shared().is_dropped()
}

impl TopicServer {
    /// Like `open_recorded`, but a few groups at a time. A request opens its topic's at once.
    pub(super) async fn open_in_turn(&self, scope: &Scope) {
        let Node { keeper, groups, .. } = &*self.node;
        self.review_shared();
        let closed = keeper.openable(scope, |id, bytes| {
            !bytes.starts_with(TOPIC_PREFIX) || groups.has_joined(id)
        });
        for batch in closed.as_chunks::<WAKING>().0 {
            let batch = Scope::Only(batch.iter().map(|(id, _)| *id).collect());
            self.open_recorded(&batch).await;
            keeper.pace(&batch).await;
        }
        self.open_recorded(scope).await;
    }

    fn start(&self, log: Log) -> Running {
        let (own, tasks) = (log.clone(), self.node.discovery.tasks());
        (log, tasks.spawn_owned(async move { own.run().await }))
    }

    /// Returns the numbers and ids of the shared logs that this server is to have open.
    fn wanted_logs(&self) -> Vec<(u16, GroupId)> {
        let (keeper, state) = (&self.node.keeper, self.node.keeper.state.borrow());
        let mut logs = known_logs(&state);
        logs.retain(|(_, id)| keeper.keeps_by(&state, id));
        logs
    }

    pub(super) fn lacks_log(&self) -> bool {
        self.wanted_logs().len() > self.logs.read().shared.len()
    }

    /// Opens the shared logs that this server keeps, and closes those that it has released.
    fn review_shared(&self) {
        let wanted = self.wanted_logs();
        let shared = &mut self.logs.write().shared;
        for (_, (log, _)) in
            shared.extract_if(.., |id, _| wanted.iter().all(|(_, other)| other != id))
        {
            // This ends the waiting requests, which hold handles to the log.
            log.table.stores().iter().for_each(Store::retire);
        }
        for (number, id) in wanted {
            if !self.node.groups.has_joined(&id) {
                let open = || self.start(Log::open_shared(&self.node, number));
                shared.entry(id).or_insert_with(open);
            }
        }
    }

    /// Returns a shared log, and opens it if this server keeps it.
    pub(super) fn open_shared(&self, id: &GroupId) -> Option<Log> {
        self.shared(id).or_else(|| {
            self.review_shared();
            self.shared(id)
        })
    }

    async fn open_recorded(&self, scope: &Scope) {
        let keeper = &self.node.keeper;
        let _lifecycle = keeper.lifecycle.lock().await;
        if *scope == Scope::All {
            self.logs
                .write()
                .own
                .retain(|_, running| !is_erased(running));
        }
        for (id, description) in keeper.openable(scope, |_, bytes| !bytes.starts_with(TOPIC_PREFIX))
        {
            for name in topic_names([(&id, &description)]) {
                if self.logs.read().own.get(&name).is_none_or(is_erased) {
                    let log = Log::open_own(&self.node, &name, keeper.generation(&id));
                    self.logs.write().own.insert(name, self.start(log));
                }
            }
        }
    }

    pub(super) fn shared(&self, id: &GroupId) -> Option<Log> {
        Some(self.logs.read().shared.get(id)?.0.clone())
    }

    pub(super) fn shared_logs(&self) -> Vec<Log> {
        let logs = self.logs.read();
        logs.shared.values().map(|(log, _)| log.clone()).collect()
    }

    /// Returns a topic's copies in the shared logs, whatever the registry says. There are two while
    /// it moves.
    pub(super) fn in_shared(&self, name: &str) -> impl Iterator<Item = Replica> + use<> {
        let logs = self.logs.read();
        let found = logs.shared.values().filter_map(|(log, _)| {
            let store = log.table.get(name)?;
            Some(Replica::new(&self.node, log.clone(), store))
        });
        found.collect::<Vec<_>>().into_iter()
    }

    /// Returns a topic's copy in its own group, whatever the registry says.
    pub(super) fn own(&self, name: &str) -> Option<Replica> {
        let log = self.logs.read().own.get(name)?.0.clone();
        let store = log.table.get(name)?;
        Some(Replica::new(&self.node, log, store))
    }

    pub(super) fn own_names(&self) -> Vec<String> {
        self.logs.read().own.keys().cloned().collect()
    }

    pub(super) fn log_of(&self, store: &Store) -> Option<Log> {
        if store.is_shared() {
            return self.shared(&store.log);
        }
        let own = self.own(&store.name)?;
        core::ptr::eq(&raw const *own.store, store).then_some(own.log)
    }

    /// Withdraws the problems of a topic that has left its log, because leaving may have solved
    /// them.
    pub(super) fn forget(&self, store: &Store, log: Option<&Log>) {
        self.node.disks.note(&store.name, None);
        if let Some(Log { group, table }) = log {
            table.withdraw(&group.shared(), &store.id);
        }
        // A successor with the same name raises its own problems again.
        if let Some(successor) = self.get(&store.name) {
            successor.show_trouble();
        }
    }

    pub(super) fn count(&self) -> usize {
        let logs = self.logs.read();
        let shared = logs.shared.values().map(|(log, _)| log.table.len());
        shared.sum::<usize>() + logs.own.len()
    }

    /// Returns the topics of all open logs, whatever the registry says.
    pub(super) fn replicas(&self) -> Vec<Replica> {
        let logs: Vec<_> = {
            let logs = self.logs.read();
            logs.own
                .values()
                .chain(logs.shared.values())
                .map(|(log, _)| log.clone())
                .collect()
        };
        let replicas = logs.iter().flat_map(|log| {
            let stores = log.table.stores().into_iter();
            stores.map(|store| Replica::new(&self.node, log.clone(), store))
        });
        replicas.collect()
    }

    /// Returns the `wanted` topic whose name follows `last`, or else the first, and updates `last`.
    pub(super) fn next_in_turn(
        &self,
        last: &mut String,
        wanted: fn(&Store) -> bool,
    ) -> Option<Replica> {
        let after = |last: &str| {
            let logs = self.logs.read();
            let own = logs
                .own
                .range::<str, _>((Bound::Excluded(last), Bound::Unbounded));
            let mut own = own.filter_map(|(_, (log, _))| Some((log, log.table.own.clone()?)));
            let own = own.find(|(_, store)| !store.is_retired() && wanted(store));
            let shared = logs.shared.values();
            let shared = shared.filter_map(|(log, _)| Some((log, log.table.after(last, wanted)?)));
            let (log, store) = own
                .into_iter()
                .chain(shared)
                .min_by(|a, b| a.1.name.cmp(&b.1.name))?;
            Some(Replica::new(&self.node, log.clone(), Arc::clone(&store)))
        };
        let next = after(last).or_else(|| after(""))?;
        last.clone_from(&next.store.name);
        Some(next)
    }

    /// Returns the copy of a topic that this server's registry lists, even if it is moving.
    pub(super) fn get(&self, name: &str) -> Option<Replica> {
        let own = || self.own(name).filter(Replica::is_listed);
        self.in_shared(name).find(Replica::is_listed).or_else(own)
    }

    /// Returns a topic that any keeper has recorded. Waits a moment for one that is moving.
    pub(super) async fn find(&self, name: &str) -> Result<Option<Replica>, Refusal> {
        let get = || self.get(name).filter(|replica| !replica.store.has_ended());
        if let Some(replica) = get() {
            return Ok(Some(replica));
        }
        self.node.keeper.refresh().await?;
        Box::pin(self.open(name)).await
    }

    /// Like [`Self::find`], but without first refreshing this server's registry.
    pub(super) async fn open(&self, name: &str) -> Result<Option<Replica>, Refusal> {
        let (keeper, id) = (&self.node.keeper, topic_id(name));
        let (mut registry, mut copies) = (keeper.state.clone(), keeper.changed.subscribe());
        let opened = timeout(wire::POLL, async {
            while registry.borrow_and_update().descriptions.contains_key(&id) {
                let is_shared = registry.borrow().group_of(&id) != id;
                let may_be_settled = if is_shared {
                    self.settle(name, id).await?
                } else {
                    self.open_recorded(&Scope::Only([id].into())).await;
                    false
                };
                match self.get(name) {
                    Some(replica) if !replica.store.has_ended() => return Ok(Some(replica)),
                    // Yield so that the timeout can fire, because `settle` may not have waited for
                    // anything.
                    _ if may_be_settled => tokio::task::yield_now().await,
                    _ => tokio::select! {
                        Ok(()) = copies.changed() => {}
                        Ok(()) = registry.changed() => {}
                    },
                }
            }
            Ok(None)
        });
        opened.await.unwrap_or_else(|_| {
            let log = keeper.state.borrow().group_of(&id);
            let obstacle = self
                .shared(&log)
                .and_then(|log| log.group.status().obstacle());
            Err(Refusal::offline(obstacle.unwrap_or_else(|| {
                "the server is opening or moving the topic".to_owned()
            })))
        })
    }
}
