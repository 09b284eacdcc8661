//! [`Replica`]: a keeper's member of one topic's group.

use {
    super::{
        Node,
        machine::{Machine, Store, wall_clock},
    },
    crate::{
        compat::topics as released,
        groups::{ConsensusConfig, Consistency, Group, GroupConfig, GroupKey, MergePolicy, Shared},
        topics::{
            state::{Command, Entry, Operation, Outcome, Turn},
            wire::Refusal,
        },
        util::{
            GroupId,
            inspection::{
                node,
                report::{Problem, TopicReport},
            },
        },
    },
    core::sync::atomic::Ordering,
    mosaik_primitives::Digest,
    mosaik_state::cluster::Level,
    std::{io, path::PathBuf, sync::Arc},
    tokio::sync::Mutex,
};

fn key(name: &str) -> GroupKey {
    GroupKey::new(Digest::hash(b"mosaik topic").derive(name.as_bytes()))
}

/// Returns the group's settings. Forks never merge, because two items would get the same offset.
fn consensus() -> ConsensusConfig {
    ConsensusConfig {
        merge_policy: MergePolicy::Refuse,
        ..ConsensusConfig::default()
    }
}

/// Returns the id of a topic's group, which depends only on the name.
pub(super) fn group_id(name: &str) -> GroupId {
    let machine = Machine::new(Arc::new(Store::new(PathBuf::new())));
    *GroupConfig::new(key(name), consensus(), &machine, Vec::new()).group_id()
}

pub(super) struct Replica {
    pub(super) name: String,
    pub(super) node: Arc<Node>,
    pub(super) group: Group<Machine>,
    pub(super) store: Arc<Store>,
    pub(super) sessions: parking_lot::Mutex<super::quotas::SessionQuota>,
    /// Held while a segment is fetched, so that many readers fetch it once.
    pub(super) repairing: Mutex<()>,
    /// Held while a worker that had to wait claims, so that one item does not cost a command for
    /// each idle worker.
    pub(super) waking: Mutex<()>,
}

fn report(name: &str, store: &Store, shared: &Shared, local: Digest) -> TopicReport {
    let status = shared.status.lock().clone();
    let state = store.state.read();
    let others = status
        .voters()
        .map(|voter| (node(&voter.peer), voter.incarnation));
    let others = others.filter(|voter| {
        voter.0 != local
            && state.exists
            && state.file_from(0).is_some()
            && !state.holders.contains(voter)
    });
    let own = (!store.is_current() || !store.unverified.lock().is_empty()).then_some(local);
    TopicReport {
        incomplete: others.map(|(id, _)| id).chain(own).collect(),
        ..super::report::of_topic(&state, name, wall_clock())
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        // Withdraw the topic's disk problem, which dropping the topic may have solved.
        self.node.disks.note(&self.name, None);
    }
}

/// The part of a topic that its group refers to. A reference to the [`Replica`] would form a cycle.
struct Attachment {
    name: String,
    store: Arc<Store>,
    local: Digest,
    access: Option<Arc<crate::credentials::Access>>,
}

impl crate::groups::keeping::HeldTopic for Attachment {
    fn report(&self, group: &Shared) -> TopicReport {
        report(&self.name, &self.store, group, self.local)
    }

    fn describe_access(&self) -> String {
        if mosaik_state::topics::root(&self.name) != self.name {
            return "as its topic".to_owned();
        }
        let rules = self.store.state.read().settings.rules.clone();
        super::grants::summary(
            &rules.unwrap_or_default(),
            self.access.as_ref().is_some_and(|access| access.enforces()),
        )
    }

    fn close_files(&self) {
        self.store.files.close();
    }

    fn sweep_files(&self) -> io::Result<()> {
        if self.store.is_current() {
            self.store.sweep()
        } else {
            Err(io::Error::other("a topic is catching up"))
        }
    }
}

impl Replica {
    pub(super) fn open(local: &Arc<Node>, name: &str) -> Self {
        let store = Arc::new(Store::new(local.directory.join(group_id(name).to_string())));
        let group = local
            .groups
            .with_key(key(name))
            .with_name(name)
            .with_kind("topic", Default::default())
            // Servers of 0.6.0 find each other's topics only in their discovery entries.
            .unlisted(local.keeper.state.borrow().is_upgraded())
            .with_consensus_config(consensus())
            .with_state_machine(Machine::new(Arc::clone(&store)))
            .join_gated(&local.keeper.rules);
        group.shared().topic.get_or_init(|| {
            Box::new(Attachment {
                name: name.to_owned(),
                store: Arc::clone(&store),
                local: node(&group.local_id()),
                access: local.keeper.access().cloned(),
            })
        });
        Self {
            name: name.to_owned(),
            sessions: parking_lot::Mutex::default(),
            node: Arc::clone(local),
            group,
            store,
            repairing: Mutex::new(()),
            waking: Mutex::new(()),
        }
    }

    pub(super) fn report(&self) -> TopicReport {
        self.group
            .shared()
            .topic()
            .expect("`open` has set the function")
    }

    /// Returns whether every server can apply the commands that 0.6.0 does not know.
    pub(super) fn is_upgraded(&self) -> bool {
        let is_extended = self.store.state.read().is_extended;
        is_extended || self.node.keeper.state.borrow().is_upgraded()
    }

    fn offline(&self) -> String {
        let known = self.group.status().obstacle();
        known.unwrap_or_else(|| "the servers have no leader or no majority".to_owned())
    }

    /// Waits until the state has every acknowledged command.
    pub(super) async fn refresh(&self) -> Result<(), Refusal> {
        self.group
            .query((), Consistency::Strong)
            .await
            .map_err(|_| Refusal::offline(self.offline()))?;
        if !self.store.is_current.swap(true, Ordering::AcqRel) {
            self.store.wake();
        }
        Ok(())
    }

    /// Like `refresh`, but free for a member that has caught up and has a leader.
    pub(super) async fn follow(&self) -> Result<(), Refusal> {
        if self.store.is_current() && self.group.leader().is_some() {
            return Ok(());
        }
        self.refresh().await
    }

    pub(super) async fn execute(
        &self,
        turn: Option<Turn>,
        operation: Operation,
    ) -> Result<Outcome, Refusal> {
        if let Err(refusal) = self.store.state.read().check_proposal(&operation) {
            return Ok(Outcome::Refused(refusal));
        }
        let operation = if operation.is_released() || self.is_upgraded() {
            operation
        } else {
            released::operation(operation).ok_or_else(released::outdated)?
        };
        if operation.adds_items()
            && turn.is_none_or(|turn| self.store.state.read().sessions.recall(&turn).is_none())
        {
            // An idle topic may not have noticed yet that the disk has filled up, or been freed.
            if self.node.disks.troubled() > 0 {
                self.blocking(|store| store.files.measure()).await;
                self.show_trouble();
            }
            // A repeat stores nothing, and refusing it would say that its items are not stored.
            if let Err(error) = self.check_room().and_then(|()| self.check_size(&operation))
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
        let may_miscount = self.store.state.read().may_miscount(&operation);
        if may_miscount && self.node.keeper.level() >= Level::SECOND {
            self.prepare(Operation::CountExactly).await?;
        }
        self.submit(Command(turn, operation).into()).await
    }

    /// Executes a command that must precede a request. If that fails, the request has had no
    /// effect.
    async fn prepare(&self, operation: Operation) -> Result<(), Refusal> {
        let executed = self.group.execute(Command(None, operation).into()).await;
        executed
            .map(drop)
            .map_err(|_| Refusal::offline(self.offline()))
    }

    pub(super) async fn submit(&self, entry: Entry) -> Result<Outcome, Refusal> {
        match self.group.execute_with_result(entry).await {
            Ok(Some(outcome)) => Ok(outcome),
            Err(error) if error.is_surely_not_done() => Err(Refusal::offline(self.offline())),
            _ => Err(Refusal::unconfirmed(self.offline())),
        }
    }

    /// Executes a keeper's own command, which is safe to repeat.
    pub(super) async fn commit(&self, operation: Operation) -> Result<(), Refusal> {
        // Boxed, so that the tasks of an idle topic do not carry the size of this future.
        match Box::pin(self.execute(None, operation)).await? {
            Outcome::Refused(error) | Outcome::Published(_, Some(error)) => Err(error.into()),
            Outcome::Undeclared => Err(Refusal::offline("the topic's types have changed")),
            _ => Ok(()),
        }
    }

    /// Runs `work` where it may block. Closing the network waits for it, so that no write follows
    /// the directory's unlocking.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Store) -> T + Send + 'static,
    ) -> T {
        let (store, (running, ended)) = (
            Arc::clone(&self.store),
            tokio::sync::oneshot::channel::<()>(),
        );
        self.node
            .discovery
            .tasks()
            .spawn_to_end(async move { drop(ended.await) });
        crate::util::blocking(move || {
            let _running = running;
            work(&store)
        })
        .await
    }

    /// Raises the problem if there is a `detail`, and withdraws it otherwise.
    pub(super) fn show(&self, kind: &str, is_error: bool, detail: Option<String>, remedy: &str) {
        let Some(detail) = detail else {
            return self.group.shared().withdraw(kind);
        };
        let (kind, remedy, subject) = (
            kind.to_owned(),
            remedy.to_owned(),
            self.group.config().subject(),
        );
        self.group.shared().raise(Problem {
            is_error,
            kind,
            subject,
            peers: Vec::new(),
            detail,
            remedy,
        });
    }
}

#[test]
fn the_id_is_pinned() {
    crate::util::pinned::bytes("a topic's id", [group_id("orders").as_bytes()]);
}
