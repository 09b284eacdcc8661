//! Runs the state of the keepers' registry in a group.

use {
    mosaik_groups::{
        ApplyContext, ConsensusConfig, GroupConfig, Halted, LogReplaySync, MergePolicy,
        StateMachine, replay, sweep::Changes,
    },
    mosaik_peers::util::level::newest,
    mosaik_primitives::Digest,
    mosaik_state::collections::LacksLevel,
    mosaik_storage::DiskStore,
    std::{io, sync::Arc},
    tokio::sync::{Notify, watch},
};

pub(super) const NAME: &str = "mosaik.keepers";
pub(super) use mosaik_state::cluster::registry::{Command, MAX_GROUPS, State};

/// Returns the registry's settings. Forks never merge, because they have different keepers, and
/// only an operator can choose between them.
pub(super) fn consensus() -> ConsensusConfig {
    ConsensusConfig {
        merge_policy: MergePolicy::Refuse,
        ..ConsensusConfig::default()
    }
}

fn decode(snapshot: &[u8]) -> io::Result<State> {
    State::level_of(snapshot).check(newest())?;
    State::decode(snapshot).map_err(io::Error::other)
}

/// Fails if the command raises the level above what this process supports.
fn check(command: &Command) -> Result<(), LacksLevel> {
    match command {
        Command::Raise(level) => level.check(newest()),
        _ => Ok(()),
    }
}

pub(super) fn id() -> mosaik_peers::util::GroupId {
    *GroupConfig::new(NAME.into(), consensus(), &Registry::default(), Vec::new()).group_id()
}

/// Reads the registry from a backup. It is empty if the node was no keeper. May block.
pub fn stored_registry(store: &mut DiskStore) -> io::Result<State> {
    let stored = replay::<Registry>(store, id())?;
    let saved = stored.snapshot.map(|snapshot| decode(&snapshot));
    let mut state = saved.transpose()?.unwrap_or_default();
    for (command, cx) in stored.commands {
        check(&command)?;
        state.apply(command, cx.at);
    }
    Ok(state)
}

#[derive(Default)]
pub(super) struct Registry {
    pub(super) state: watch::Sender<State>,
    pub(super) changes: Changes,
    /// Signals a raise of the feature level that is in the log, but in no snapshot yet.
    pub(super) raised: Arc<Notify>,
    /// Set once a snapshot has had a feature level that this process does not support.
    pub(super) lacks: Option<LacksLevel>,
}

/// Applies a command, and notes the groups whose records it may have changed.
fn apply(state: &mut State, command: Command, now: u64, changes: &Changes) {
    let group = match &command {
        Command::Describe { group, .. }
        | Command::Sketch { object: group, .. }
        | Command::Share { topic: group, .. }
        | Command::Place { group, .. }
        | Command::Redescribe { group, .. }
        | Command::Found(group, _)
        | Command::Claim { group, .. }
        | Command::Record { group, .. }
        | Command::Keep { group, .. }
        | Command::Bind { group, .. } => Some(*group),
        // Note no change, because no background task reacts to a time of use.
        Command::Touch(_) => {
            state.apply(command, now);
            return;
        }
        Command::Move { topics, .. } => {
            let moved: Vec<_> = topics.iter().map(|(topic, _)| *topic).collect();
            state.apply(command, now);
            return changes.note(moved);
        }
        _ => None,
    };
    // Count the other objects, to notice if a new description has evicted one.
    let others = |state: &State| {
        let objects = &state.directory.objects;
        objects.len() - usize::from(group.is_some_and(|id| objects.contains_key(&id)))
    };
    let before = others(state);
    state.apply(command, now);
    let Some(group) = group.filter(|_| others(state) == before) else {
        return changes.note_all();
    };
    let object = state.directory.objects.get(&group);
    let same_name = object
        .into_iter()
        .flat_map(|object| state.directory.named(&object.name));
    changes.note(same_name.map(|(id, _)| id).chain([group]));
}

impl Registry {
    fn replace(&self, new: State) {
        self.state.send_modify(|state| {
            *state = new;
            self.changes.note_all();
        });
    }
}

impl StateMachine for Registry {
    type Command = Command;
    type Query = ();
    type QueryResult = ();
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> Digest {
        Digest::hash(b"mosaik.keepers.registry")
    }

    fn apply(&mut self, command: Command, context: &dyn ApplyContext) {
        let now = context
            .committed_time()
            .duration_since(std::time::UNIX_EPOCH)
            .map_or(0, mosaik_peers::util::inspection::millis);
        if matches!(command, Command::Raise(level) if level > self.state.borrow().level) {
            self.raised.notify_one();
        }
        self.state
            .send_modify(|state| apply(state, command, now, &self.changes));
    }

    fn check_command(&self, bytes: &[u8]) -> Result<(), Halted> {
        // The group reports a command that cannot be decoded.
        postcard::from_bytes(bytes)
            .map_or(Ok(()), |command| check(&command).map_err(Halted::lacking))
    }

    fn review(&mut self) -> Result<(), Halted> {
        self.lacks.map(Halted::lacking).map_or(Ok(()), Err)
    }

    fn query(&self, (): ()) {}

    fn start_over(&mut self) -> bool {
        self.replace(State::default());
        true
    }

    fn save(&self, out: &mut dyn io::Write) -> io::Result<bool> {
        let bytes = self.state.borrow().encode().map_err(io::Error::other)?;
        out.write_all(&bytes).map(|()| true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        self.lacks = self.lacks.or(State::level_of(&bytes).check(newest()).err());
        self.replace(decode(&bytes)?);
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

mosaik_peers::util::pinned::shapes!("the keepers' registry": Command, State, mosaik_state::cluster::registry::Directory, mosaik_state::cluster::grants::Grants, mosaik_state::cluster::logs::Logs, mosaik_state::cluster::placement::Placement, mosaik_state::cluster::registry::Claims);

#[cfg(test)]
mod tests {
    use {
        super::*,
        mosaik_primitives::prng::Prng,
        mosaik_state::cluster::{Level, registry::MAX_NODES},
    };

    #[test]
    fn a_later_level_stops_the_registry_in_a_command_and_in_a_snapshot() {
        for (level, stops) in [(Level::NEWEST, false), (Level::PRETENDED, true)] {
            let (mut registry, mut state) = (Registry::default(), State::default());
            let command = postcard::to_stdvec(&Command::Raise(level)).unwrap();
            state.apply(Command::Raise(level), 1);
            let restored = registry.restore(&mut &state.encode().unwrap()[..]);
            assert_eq!(restored.is_err(), stops);
            for checked in [registry.check_command(&command), registry.review()] {
                assert_eq!(
                    matches!(
                        checked,
                        Err(Halted::FeatureLevel {
                            needed: 4,
                            supported: 3
                        })
                    ),
                    stops
                );
            }
        }
    }

    #[test]
    fn a_seat_has_one_claimant_until_its_group_is_removed() {
        let [group, keeper] = ["group", "keeper"].map(Digest::from);
        let claim = |incarnation| Command::Claim {
            group,
            keeper,
            incarnation,
        };
        let mut state = State::default();
        for (command, claimant) in [
            (claim(1), None),
            (Command::Adopt(vec![group]), None),
            (claim(2), Some(2)),
            (claim(3), Some(2)),
            (Command::Evict(vec![group]), None),
        ] {
            state.apply(command, 1);
            state = decode(&state.encode().unwrap()).unwrap();
            assert_eq!(state.claimant(&group, &keeper), claimant);
        }
    }

    #[test]
    fn records_never_change_and_survive_snapshots() {
        let mut random = Prng::new(1);
        let mut id = || Digest::from_bytes([(random.next() % 100) as u8; 32]);
        let mut registry = Registry::default();
        for step in 0..1_000u32 {
            let (before, bytes) = (registry.state.borrow().clone(), step.to_le_bytes().to_vec());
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
            registry.state.send_modify(|state| {
                state.apply(command, 1);
            });
            let mut saved = Vec::new();
            registry.save(&mut saved).unwrap();
            registry.start_over();
            registry.restore(&mut &saved[..]).unwrap();
            let now = registry.state.borrow();
            assert!(
                before
                    .origins
                    .iter()
                    .all(|(id, origin)| now.origins[id] == *origin)
            );
            assert!(
                before
                    .descriptions
                    .iter()
                    .all(|(id, description)| now.descriptions[id] == *description)
            );
            assert!(
                before
                    .keepers
                    .iter()
                    .all(|id| now.keepers.contains(id) && now.is_enrolled(id))
            );
            assert_eq!(now.keepers.len(), if now.nodes.len() < 3 { 0 } else { 3 });
        }
        let state = registry.state.borrow();
        assert_eq!(
            (state.nodes.len(), state.descriptions.len()),
            (MAX_NODES, 50)
        );
    }
}
