//! [`Logs`]: the registry's record of the shared logs, and of the topics in each (ADR 66).

use {
    super::{Generation, registry::State},
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SharedLog {
    pub created_at: u64,
    /// The registry's index at the latest drop of one of the log's topics.
    pub erase_upto: u64,
}

/// The shared log that holds a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Home {
    pub log: Digest,
    /// Whether the topic has had a group of its own. The log must never start such a topic empty.
    pub is_moved: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Logs {
    pub all: BTreeMap<Digest, SharedLog>,
    /// A topic without an entry has a group of its own.
    pub homes: BTreeMap<Digest, Home>,
}

impl Logs {
    pub fn is_moved(&self, topic: &Digest) -> bool {
        self.homes.get(topic).is_some_and(|home| home.is_moved)
    }

    pub(super) fn list(&mut self, log: Digest, now: u64) {
        self.all.entry(log).or_insert(SharedLog {
            created_at: now,
            erase_upto: 0,
        });
    }

    /// Forgets a topic that the registry's command at `index` has dropped.
    pub(super) fn remove(&mut self, topic: &Digest, index: u64) {
        let home = self.homes.remove(topic);
        if let Some(log) = home.and_then(|home| self.all.get_mut(&home.log)) {
            log.erase_upto = index;
        }
    }
}

impl State {
    /// Returns the group whose log has an object's commands.
    pub fn group_of(&self, object: &Digest) -> Digest {
        self.logs.homes.get(object).map_or(*object, |home| home.log)
    }

    /// Returns whether a topic has had another log before its present one, which must never start it empty.
    pub fn has_moved(&self, topic: &Digest) -> bool {
        self.logs.is_moved(topic) || self.placement.transferred.contains(topic)
    }

    /// Assigns a topic that the current command has listed to a log, or to that of its dead letters. An
    /// adopted topic keeps its group, which may have content.
    pub(super) fn share(&mut self, topic: Digest, log: Digest, now: u64) {
        let listed = self.directory.objects.get(&topic);
        let is_new = listed.is_some_and(|object| object.generation == self.directory.position());
        if is_new && self.has_begun() {
            let relative = self
                .topic_name(&topic)
                .and_then(|name| self.log_of_relative(name));
            let log = relative.unwrap_or(log);
            self.logs.list(log, now);
            self.place(log, &[]);
            let is_moved = false;
            self.logs.homes.insert(topic, Home { log, is_moved });
        }
    }

    pub(super) fn record_move(&mut self, topic: Digest, generation: Generation, log: Digest) {
        let listed = self.directory.objects.get(&topic);
        if listed.is_some_and(|object| object.generation == generation) {
            self.origins.remove(&topic);
            self.directory.recoveries.remove(&topic);
            let is_moved = true;
            let homes = &mut self.logs.homes;
            homes.entry(topic).or_insert(Home { log, is_moved });
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::{
            super::{
                Level,
                registry::{Command, TOPIC_PREFIX},
            },
            *,
        },
        mosaik_primitives::prng::Prng,
    };

    #[test]
    fn a_topic_has_one_place_until_it_is_dropped_whatever_late_commands_arrive() {
        let (mut random, mut state, log) = (Prng::new(1), State::default(), Digest::zero());
        let begin = Command::Begin {
            id: 1,
            after: 0,
            founded_at: 1,
        };
        state.apply(begin, 1);
        state.apply(Command::Raise(Level::OLDEST), 1);
        let (mut seen, mut moves, mut shares) = (vec![Generation::ADOPTED], 0, 0);
        for now in 2..5_000 {
            let description = [TOPIC_PREFIX, &[b'a' + (random.next() % 3) as u8]].concat();
            let (topic, before) = (Digest::hash(&description), state.clone());
            let listed = before.directory.objects.get(&topic);
            seen.extend(listed.map(|object| object.generation));
            let generation = seen[seen.len() - 1 - random.next() as usize % seen.len().min(4)];
            let command = match random.next() % 6 {
                0 => Command::Describe {
                    group: topic,
                    description,
                    limit: 9,
                },
                1 => Command::Share {
                    topic,
                    description,
                    limit: 9,
                    is_tentative: now % 2 == 0,
                    log,
                },
                2 => Command::Record {
                    group: topic,
                    generation,
                    genesis: None,
                },
                3 | 4 => Command::Move {
                    log,
                    topics: vec![(topic, generation)],
                },
                _ => Command::Drop {
                    groups: vec![topic],
                    revision: listed.map_or(generation, |object| {
                        before.directory.names[&object.name].revision
                    }),
                    token: 0,
                },
            };
            state.apply(command, now);
            let restored = State::decode(&state.encode().unwrap()).unwrap();
            assert_eq!(restored.logs, state.logs);

            let is_listed = state.descriptions.contains_key(&topic);
            let homes = [&before, &state].map(|state| state.logs.homes.get(&topic));
            match homes {
                [Some(_), None] => {
                    assert!(!is_listed);
                    assert_eq!(state.logs.all[&log].erase_upto, state.directory.index);
                }
                [Some(old), Some(new)] => assert_eq!(old, new),
                [None, Some(new)] if new.is_moved => {
                    assert_eq!(listed.unwrap().generation, generation);
                    moves += 1;
                }
                [None, Some(_)] => {
                    assert!(listed.is_none() && !before.origins.contains_key(&topic));
                    shares += 1;
                }
                [None, None] => {}
            }
            assert!(homes[1].is_none() || is_listed && !state.origins.contains_key(&topic));
        }
        assert!(moves > 50 && shares > 50, "{moves} {shares}");
    }
}
