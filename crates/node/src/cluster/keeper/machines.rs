//! Lists the machines that a server's program opens in the registry (ADR 64).
//!
//! A new machine is listed before it forms, so that its copies have a generation, and one from
//! before a drop never joins its successor. A machine that was stored at feature level 1, or was a
//! plain group, is adopted.

use {
    super::{Keeper, Refusal, kept_of, problems::names},
    mosaik_groups::{
        Overview,
        keeping::HostingMode,
        naming::MACHINE_PREFIX,
        sweep::{Scope, Sweep},
    },
    mosaik_peers::util::{
        FunctionId, GroupId,
        inspection::{
            node, problem_kind,
            report::{GroupReport, MachineReport},
        },
    },
    mosaik_primitives::ShortFmtExt,
    mosaik_state::cluster::{MachineDescription, Shard, registry::name_of},
};

const SHARDS_REMEDY: &str =
    "The number of shards cannot change, so start the previous build again.";

/// Returns `None` unless the program has opened the group as a machine.
pub(super) fn description(group: &Overview) -> Option<&[u8]> {
    match &group.config.hosting_mode {
        HostingMode::Machine(description) => Some(description),
        _ => None,
    }
}

fn shard(description: &[u8]) -> Option<Shard> {
    Some(MachineDescription::decode(description)?.shard)
}

/// Returns `None` before the machine has started, or has been converted from a plain group.
fn started(group: &Overview) -> Option<MachineReport> {
    let mut report = GroupReport::default();
    group.shared.describe.get()?(&mut report);
    report.machine.filter(|machine| machine.active > 0)
}

impl Keeper {
    fn is_blank(&self, group: &Overview) -> bool {
        !group.shared.has_history() && !self.copies.stored.lock().contains(group.id())
    }

    /// Returns whether `group` is a machine's blank member that does not know its generation yet.
    /// Such a member must neither bond nor bootstrap.
    pub(super) fn awaits_listing(&self, group: &Overview) -> bool {
        if description(group).is_none() || !self.is_blank(group) {
            return false;
        }
        let id = group.id();
        let is_adoptable = self.exists(id) && !self.state.borrow().is_machine(id);
        self.keepers().is_empty() || !is_adoptable && !self.is_listed(id)
    }

    /// Fails if `group` would be a second machine with its name, rather than a further shard.
    pub(super) fn check_machine_name(&self, group: &Overview) -> Result<(), Refusal> {
        let Some((name, own)) =
            description(group).and_then(|bytes| Some((name_of(bytes), shard(bytes)?)))
        else {
            return Ok(());
        };
        let state = self.state.borrow();
        if state.directory.objects.contains_key(group.id()) {
            return Ok(());
        }
        let listed = state.directory.named(&name);
        let mut listed =
            listed.filter_map(|(id, _)| Some((id, shard(state.descriptions.get(&id)?)?)));
        match listed.find(|(_, other)| other.count != own.count || *other == own) {
            Some((_, other)) if other.count != own.count => Err(Refusal::rejected(
                format!(
                    "the servers have this machine with `shards: {}`, so no empty shard is created",
                    other.count
                ),
                SHARDS_REMEDY,
            )),
            Some((other, _)) => Err(Refusal::rejected(
                format!(
                    "the servers have this machine as group {}, so no empty one is created",
                    other.short()
                ),
                "Open it as the previous build did; a converted group always needs `Member::continuing`. \
                     To start empty, remove it with `mosaik drop`.",
            )),
            None => Ok(()),
        }
    }

    pub(super) async fn list_machines(
        &self,
        scope: &Scope,
        sweep: &mut Sweep,
    ) -> Result<(), Refusal> {
        for group in kept_of(&self.node.groups, scope) {
            if let Some(description) = description(&group) {
                // Visit the machine again, because a sweep does not notice when it starts.
                sweep.again(*group.id());
                self.list_machine(&group, description).await?;
            }
        }
        Ok(())
    }

    async fn list_machine(&self, group: &Overview, description: &[u8]) -> Result<(), Refusal> {
        let id = *group.id();
        let listed = self.state.borrow().descriptions.get(&id).cloned();
        if let Some(listed) = listed {
            // The members' rules differ during a rolling restart, so only the leader's count.
            // A member with another number of shards is about to stop.
            if listed != description && shard(&listed) == shard(description) && self.leads(group) {
                self.redescribe(id, &listed, description.to_vec(), false)
                    .await?;
            }
            return Ok(());
        }
        let is_due = if self.exists(&id) {
            started(group).is_some()
        } else {
            self.is_blank(group) && self.check_machine_name(group).is_ok()
        };
        // A cluster that may yet lose its backup location must stay unused, so that it can be discarded.
        if is_due && !group.shared.is_dropped() && self.check_claimed().is_ok() {
            self.describe(id, description.to_vec(), u32::MAX).await?;
        }
        Ok(())
    }

    /// Returns whether the machine of this first shard has formed with this number of shards.
    pub fn has_first_shard(&self, id: &GroupId, count: u32) -> bool {
        let state = self.state.borrow();
        let listed = state.descriptions.get(id).and_then(|bytes| shard(bytes));
        listed.is_some_and(|first| first.count == count) && state.origins.contains_key(id)
    }

    /// Describes a machine's shard, or returns `None` unless this node's member is up to date.
    pub async fn machine_report(&self, id: &GroupId) -> Option<MachineReport> {
        let group = self.kept_group(id)?;
        let is_online = group.shared.is_online() && !group.shared.is_stuck();
        let is_current = is_online && group.catch_up().await;
        let is_sound = [
            problem_kind::DIVERGED_REPLICA,
            problem_kind::PAUSED_SHARD,
            problem_kind::DAMAGED_TABLE,
        ]
        .iter()
        .all(|kind| group.shared.status.lock().problem(kind).is_none());
        started(&group).filter(|_| is_current && is_sound)
    }

    /// Explains why the program has not opened a shard that the registry lists.
    pub fn unopened_machine(&self, listed: &MachineDescription) -> Refusal {
        let groups = self.node.groups.overview_with_dormant(&Scope::All);
        let opened = groups
            .iter()
            .filter_map(|group| group.config.shard.as_ref());
        let mut counts = opened
            .filter(|own| *own.name == *listed.name)
            .map(|own| own.shard.count);
        match counts.find(|count| *count != listed.shard.count) {
            Some(count) => Refusal::unavailable(
                format!(
                    "the servers have the machine {:?} with `shards: {}`, but this server's program has `shards: {count}`",
                    listed.name, listed.shard.count
                ),
                SHARDS_REMEDY,
            ),
            None => crate::cluster::refusals::unopened_machine(&listed.name),
        }
    }

    /// Names the running servers whose programs have the group open, if there are any. A dormant
    /// member is recognized only by the function that it serves for the machine `name`.
    pub async fn servers_with(&self, id: &GroupId, name: &str) -> Option<String> {
        let function = FunctionId::from(format!("{MACHINE_PREFIX}{name}").as_str());
        let is_placed = self.state.borrow().placed(id).is_some();
        let discovery = &self.node.discovery;
        let peers = self.connected();
        futures::future::join_all(peers.iter().map(|peer| discovery.refresh(*peer))).await;
        let others = peers.iter().filter(|peer| {
            discovery.entry(peer).is_none_or(|entry| {
                entry.groups().contains(id) || is_placed && entry.functions().contains(&function)
            })
        });
        let own = self
            .node
            .groups
            .overview_with_dormant(&Scope::Only([*id].into()))
            .pop();
        let own = own.filter(|member| !member.shared.has_ended());
        names(others.map(node).chain(own.map(|_| self.id)))
    }
}
