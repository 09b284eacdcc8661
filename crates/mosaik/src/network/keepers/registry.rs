//! The keepers' registry: a state machine that names the keepers and records how each group began.

use {
    super::role::MAX_KEEPERS,
    crate::{
        groups::{
            ApplyContext, ConsensusConfig, GroupConfig, LogReplaySync, MergePolicy, StateMachine,
            replay,
        },
        util::GroupId,
    },
    mosaik_primitives::Digest,
    mosaik_storage::DiskStore,
    serde::{Deserialize, Serialize},
    std::{collections::BTreeMap, io},
    tokio::sync::watch,
};

pub(super) const NAME: &str = "mosaik.keepers";
pub(super) const MAX_GROUPS: usize = 65_536;
/// The most nodes that are remembered, including those that wait to be added.
const MAX_NODES: usize = 64;

#[derive(Clone, Serialize, Deserialize)]
pub(super) enum Command {
    /// A node has registered its stored groups. The first `of` nodes become the keepers.
    Enrol { node: Digest, name: String, of: u32 },
    /// Records that these groups exist, unless they have a record.
    Adopt(Vec<GroupId>),
    /// Records a group's genesis, unless the group has a record.
    Found(GroupId, Vec<u8>),
    /// Records how servers open a collection, unless `limit` collections are described.
    Describe {
        group: GroupId,
        description: Vec<u8>,
        limit: u32,
    },
    /// Replaces the list of keepers, if it is still `from`.
    Change { from: Vec<Digest>, to: Vec<Digest> },
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct State {
    /// Empty until all of the first keepers have enrolled.
    pub(super) keepers: Vec<Digest>,
    /// The enrolled nodes with their names, the latest last.
    pub(super) nodes: Vec<(Digest, String)>,
    /// The genesis of each group that exists, or `None` if it was adopted.
    pub(crate) origins: BTreeMap<GroupId, Option<Vec<u8>>>,
    pub(crate) descriptions: BTreeMap<GroupId, Vec<u8>>,
}

impl State {
    pub(super) fn is_enrolled(&self, node: &Digest) -> bool {
        self.nodes.iter().any(|(id, _)| id == node)
    }

    fn apply(&mut self, command: Command) {
        match command {
            Command::Enrol { node, name, of } => {
                self.nodes.retain(|(id, _)| *id != node);
                self.nodes.push((node, name));
                if self.keepers.is_empty() && self.nodes.len() >= of.min(MAX_KEEPERS) as usize {
                    self.keepers = self.nodes.iter().map(|(id, _)| *id).collect();
                }
                let spare = self
                    .nodes
                    .iter()
                    .position(|(id, _)| !self.keepers.contains(id));
                if let Some(oldest) = spare.filter(|_| self.nodes.len() > MAX_NODES) {
                    self.nodes.remove(oldest);
                }
            }
            Command::Adopt(groups) => {
                for group in groups {
                    self.record(group, None);
                }
            }
            Command::Found(group, genesis) => self.record(group, Some(genesis)),
            Command::Describe {
                group,
                description,
                limit,
            } => {
                if self.descriptions.len() < MAX_GROUPS.min(limit as usize) {
                    self.descriptions.entry(group).or_insert(description);
                }
            }
            Command::Change { from, to } => {
                if self.keepers == from && (1..=MAX_KEEPERS as usize).contains(&to.len()) {
                    self.keepers = to;
                }
            }
        }
    }

    /// A full registry founds nothing either, so a group that it cannot record stays unique.
    fn record(&mut self, group: GroupId, genesis: Option<Vec<u8>>) {
        if self.origins.len() < MAX_GROUPS {
            self.origins.entry(group).or_insert(genesis);
        }
    }
}

/// Two registries have different keepers, and only an operator can choose between them.
pub(super) fn consensus() -> ConsensusConfig {
    ConsensusConfig {
        merge_policy: MergePolicy::Refuse,
        ..ConsensusConfig::default()
    }
}

/// Reads the registry from a backup. It is empty if the node was no keeper. May block.
pub(crate) fn stored_registry(store: &mut DiskStore) -> io::Result<State> {
    let config = GroupConfig::new(
        NAME.into(),
        consensus(),
        &Registry(watch::Sender::default()),
        Vec::new(),
    );
    let stored = replay::<Registry>(store, *config.group_id())?;
    let saved = stored.snapshot.map(|it| postcard::from_bytes::<State>(&it));
    let mut state = saved
        .transpose()
        .map_err(io::Error::other)?
        .unwrap_or_default();
    for (command, _) in stored.commands {
        state.apply(command);
    }
    Ok(state)
}

pub(super) struct Registry(pub(super) watch::Sender<State>);

impl StateMachine for Registry {
    type Command = Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> Digest {
        Digest::hash(b"mosaik.keepers.registry")
    }

    fn apply(&mut self, command: Command, _: &dyn ApplyContext) {
        self.0.send_modify(|state| state.apply(command));
    }

    fn query(&self, (): ()) {}

    fn start_over(&mut self) -> bool {
        self.0.send_replace(State::default());
        true
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        let bytes = postcard::to_allocvec(&*self.0.borrow()).map_err(io::Error::other)?;
        out.write_all(&bytes).map(|()| true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        self.0
            .send_replace(postcard::from_bytes(&bytes).map_err(io::Error::other)?);
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

crate::util::pinned::shapes!("the keepers' registry": Command, State);

#[cfg(test)]
mod tests {
    use {super::*, mosaik_primitives::prng::Prng};

    #[test]
    fn records_never_change_and_survive_snapshots() {
        let mut random = Prng::new(1);
        let mut id = || Digest::from_bytes([(random.next() % 100) as u8; 32]);
        let mut registry = Registry(watch::Sender::default());
        for step in 0..1_000u32 {
            let (before, bytes) = (registry.0.borrow().clone(), step.to_le_bytes().to_vec());
            let command = match step % 5 {
                0 => Command::Enrol {
                    node: id(),
                    name: String::new(),
                    of: 3,
                },
                1 => Command::Adopt(vec![id()]),
                2 => Command::Found(id(), bytes),
                3 => Command::Describe {
                    group: id(),
                    description: bytes,
                    limit: 50,
                },
                _ => Command::Change {
                    from: vec![id()],
                    to: vec![id()],
                },
            };
            registry.0.send_modify(|state| state.apply(command));
            let mut saved = Vec::new();
            registry.save(&mut saved).unwrap();
            registry.start_over();
            registry.restore(&mut &saved[..]).unwrap();
            let now = registry.0.borrow();
            assert!(before.origins.iter().all(|(id, it)| now.origins[id] == *it));
            assert!(
                before
                    .descriptions
                    .iter()
                    .all(|(id, it)| now.descriptions[id] == *it)
            );
            assert!(
                before
                    .keepers
                    .iter()
                    .all(|id| now.keepers.contains(id) && now.is_enrolled(id))
            );
            assert_eq!(now.keepers.len(), if now.nodes.len() < 3 { 0 } else { 3 });
        }
        let state = registry.0.borrow();
        assert_eq!(
            (state.nodes.len(), state.descriptions.len()),
            (MAX_NODES, 50)
        );
    }
}
