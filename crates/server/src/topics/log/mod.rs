//! [`Log`]: a server's member of a group that holds topics (ADR 66).
//!
//! A shared log holds any number of topics. A topic's own group is a log of one, which only
//! stored data still has. The `machine` applies each `command` to the log's `table` of topics.

mod attachment;
mod command;
mod machine;
mod site;
mod snapshot;
mod table;
#[cfg(test)]
mod tests;

use {
    super::{Node, agenda::INTERVAL},
    attachment::Attachment,
    mosaik_groups::{
        ConsensusConfig, Consistency, Group, GroupConfig, GroupKey, MergePolicy, Overview,
        sweep::Scope,
    },
    mosaik_peers::util::{GroupId, inspection::node},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{Generation, placement::MAX_LOGS, registry::State},
    mosaik_topics::{state::Outcome, wire::Refusal},
    std::sync::{Arc, LazyLock, OnceLock},
    tokio::time::sleep,
};
pub(super) use {
    command::{Change, Command, Key, Label},
    machine::Machine,
    site::Site,
    table::Table,
};

const SHARED_NAME: &str = "mosaik.topics";

/// The first shared log. Further ones come from splits.
pub(super) static SHARED: LazyLock<GroupId> = LazyLock::new(|| log_id(0));

fn shared_key(number: u16) -> GroupKey {
    let first = Digest::hash(b"mosaik shared log");
    GroupKey::new(match number {
        0 => first,
        number => first.derive(number.to_le_bytes()),
    })
}

/// Returns the id of a shared log. A server can thus open a stored log that its registry has lost.
pub(super) fn log_id(number: u16) -> GroupId {
    static IDS: [OnceLock<GroupId>; MAX_LOGS] = [const { OnceLock::new() }; MAX_LOGS];
    let id = || id_of(shared_key(number));
    IDS.get(usize::from(number))
        .map_or_else(id, |known| *known.get_or_init(id))
}

fn is_known(state: &State, log: &GroupId) -> bool {
    // A recovered registry may know a log only as a stored group.
    state.logs.all.contains_key(log) || state.origins.contains_key(log)
}

/// Returns the numbers and ids of the shared logs that exist.
pub(super) fn known_logs(state: &State) -> Vec<(u16, GroupId)> {
    let (mut known, mut unseen) = (Vec::new(), state.logs.all.len());
    for (number, id) in (0..MAX_LOGS as u16).map(|number| (number, log_id(number))) {
        if is_known(state, &id) {
            known.push((number, id));
            unseen -= usize::from(state.logs.all.contains_key(&id));
        } else if unseen == 0 {
            break;
        }
    }
    known
}

/// Returns the id for the next split. Topics only move to a log with a higher number.
pub(crate) fn free_log(state: &State) -> Option<GroupId> {
    let next = known_logs(state).last()?.0 + 1;
    (usize::from(next) < MAX_LOGS).then(|| log_id(next))
}

fn own_key(name: &str) -> GroupKey {
    GroupKey::new(Digest::hash(b"mosaik topic").derive(name.as_bytes()))
}

/// Returns the group's settings. Forks never merge, because two items would get the same offset.
fn consensus() -> ConsensusConfig {
    ConsensusConfig {
        merge_policy: MergePolicy::Refuse,
        ..ConsensusConfig::default()
    }
}

fn id_of(key: GroupKey) -> GroupId {
    static BLANK: LazyLock<Machine> =
        LazyLock::new(|| Machine::new(Table::shared(&Arc::default(), GroupId::zero())));
    *GroupConfig::new(key, consensus(), &*BLANK, Vec::new()).group_id()
}

/// Returns a topic's id, which depends only on the name. It is also the id of the topic's own
/// group.
pub(super) fn topic_id(name: &str) -> GroupId {
    id_of(own_key(name))
}

#[derive(Clone)]
pub(super) struct Log {
    pub(super) group: Group<Machine>,
    pub(super) table: Arc<Table>,
}

impl Log {
    pub(super) fn open_shared(local: &Node, number: u16) -> Self {
        let table = Table::numbered(&local.site, log_id(number), number);
        let name = match number {
            0 => SHARED_NAME.to_owned(),
            number => format!("{SHARED_NAME}/{number}"),
        };
        Self::open(local, shared_key(number), (&name, "shared log"), table)
    }

    pub(super) fn open_own(local: &Node, name: &str, generation: Generation) -> Self {
        let table = Table::own(&local.site, name, generation);
        Self::open(local, own_key(name), (name, "topic"), table)
    }

    fn open(local: &Node, key: GroupKey, (name, kind): (&str, &str), table: Arc<Table>) -> Self {
        let group = local
            .groups
            .with_key(key)
            .with_name(name)
            .with_kind(kind, Default::default())
            // Discovery entries list a further shared log, because most servers do not have it.
            .unlisted(table.number == 0)
            .with_consensus_config(consensus())
            .with_state_machine(Machine::new(Arc::clone(&table)))
            .join_gated(&local.keeper.rules);
        group.shared().topics.get_or_init(|| {
            Box::new(Attachment {
                table: Arc::clone(&table),
                local: node(&group.local_id()),
                access: local.keeper.access().cloned(),
            })
        });
        Self { group, table }
    }

    pub(super) fn overview(&self, local: &Node) -> Option<Overview> {
        let scope = Scope::Only([*self.group.id()].into());
        local.groups.overview_of(&scope).pop()
    }

    pub(super) fn is_steady(&self, local: &Node) -> bool {
        self.overview(local)
            .is_some_and(|group| local.keeper.is_steady(&group))
    }

    pub(super) fn obstacle(&self) -> String {
        let known = self.group.status().obstacle();
        known.unwrap_or_else(|| "the servers have no leader or no majority".to_owned())
    }

    /// Waits until the table has every acknowledged command.
    pub(super) async fn refresh(&self) -> Result<(), Refusal> {
        self.group
            .query((), Consistency::Strong)
            .await
            .map_err(|_| Refusal::offline(self.obstacle()))?;
        self.table.mark_current();
        Ok(())
    }

    /// Like `refresh`, but free for a member that has caught up and has a leader.
    pub(super) async fn follow(&self) -> Result<(), Refusal> {
        if self.table.is_current() && self.group.leader().is_some() {
            return Ok(());
        }
        self.refresh().await
    }

    /// Executes a command. There is no outcome if the log does not have the command's topic.
    pub(super) async fn submit(&self, command: Command) -> Result<Option<Outcome>, Refusal> {
        let executed = self.group.execute_with_result(command).await;
        executed.map_err(|error| {
            if error.is_surely_not_done() {
                Refusal::offline(self.obstacle())
            } else {
                Refusal::unconfirmed(self.obstacle())
            }
        })
    }

    /// Executes a command that must precede a request. If that fails, the request has had no
    /// effect.
    pub(super) async fn prepare(&self, command: Command) -> Result<(), Refusal> {
        self.prepare_all([command]).await
    }

    /// Like `prepare`, with one commit for all commands.
    pub(super) async fn prepare_all(
        &self,
        commands: impl Into<Vec<Command>>,
    ) -> Result<(), Refusal> {
        let executed = self.group.execute_many(commands.into()).await;
        executed
            .map(drop)
            .map_err(|_| Refusal::offline(self.obstacle()))
    }

    /// Catches up whenever the table has been replaced, and wakes the topics whenever the leader or
    /// this member's standing changes.
    pub(super) async fn run(&self) {
        let mut leadership = self.group.shared().leadership.subscribe();
        let mut known = None;
        loop {
            let now = *leadership.borrow_and_update();
            // Ignore `can_lose`, which changes whenever a busy voter answers late.
            let standing = Some((now.leader, now.term, now.online));
            if core::mem::replace(&mut known, standing) != standing {
                self.table.wake_all();
            }
            if !self.table.is_current() && now.leader.is_some() {
                if Box::pin(self.refresh()).await.is_err() {
                    sleep(INTERVAL).await;
                }
                continue;
            }
            tokio::select! {
                Ok(()) = leadership.changed() => {}
                () = self.table.replaced.notified() => {}
            }
        }
    }
}
