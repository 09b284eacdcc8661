//! The log, and the real states that it builds. Every write has a number, by which the checks recognise its effect.

use {
    super::{CLUSTER, World},
    crate::states::States,
    mosaik_primitives::Digest,
    mosaik_state::{
        cluster::{Epoch, Generation, Stamp},
        collections::{
            Integer, KeyHasher, Keyed, KeyedOperation, MapKind, Raw,
            sessions::{END, Tag},
            snapshot,
        },
        topics::{Settings, Turn},
    },
    std::collections::BTreeSet,
};

#[derive(Clone, Copy, Debug)]
pub(super) enum Entry {
    /// Adds 1 to the key that is the write's number.
    Add(u32, Option<Tag>),
    Publish(u32, Turn),
    EndSessions,
}

pub(super) struct Replica {
    pub(super) states: States,
    applied: usize,
}

fn empty_map() -> Keyed<MapKind> {
    Keyed::new(KeyHasher::of::<[u8; 4]>(&Digest::zero()))
}

impl Default for Replica {
    fn default() -> Self {
        Self {
            states: States::with(empty_map, Settings::default()),
            applied: 0,
        }
    }
}

impl Replica {
    fn apply_to_map(&mut self, command: &[u8]) {
        self.states
            .apply_to_map(command, self.states.map.version + 1);
    }

    /// Returns the number of the write, if the content has changed.
    fn apply(&mut self, entry: Entry) -> Option<u32> {
        self.applied += 1;
        match entry {
            Entry::Add(write, tag) => {
                let key = &write.to_le_bytes();
                let value = |states: &States| Some(states.map.state.table.get(key)?.value()[0]);
                let add = KeyedOperation::Add {
                    key: Raw(key),
                    delta: 1,
                    of: Integer {
                        is_signed: false,
                        bits: 8,
                    },
                };
                let command = snapshot::Command::Operate(0, add);
                let bytes =
                    tag.map_or_else(|| snapshot::encode(&command), |tag| tag.encode(&command));
                let before = value(&self.states);
                self.apply_to_map(&bytes.expect("numbers can be encoded"));
                (value(&self.states) != before).then_some(write)
            }
            Entry::Publish(write, turn) => {
                let before = self.states.topic.end.offset;
                self.states.publish(turn, &write.to_le_bytes(), 0);
                (self.states.topic.end.offset != before).then_some(write)
            }
            Entry::EndSessions => {
                self.apply_to_map(END);
                None
            }
        }
    }
}

/// The objects in one epoch and generation.
pub(super) struct Data {
    pub(super) stamp: Stamp,
    pub(super) log: Vec<Entry>,
    /// A replica that has the whole log, and never restarts.
    pub(super) truth: Replica,
    /// The writes that have taken effect.
    pub(super) written: BTreeSet<u32>,
}

impl Data {
    pub(super) fn first() -> Self {
        Self::new(
            Stamp {
                cluster: CLUSTER,
                epoch: Epoch { time: 1, id: 1 },
                generation: Some(Generation { epoch: 1, index: 1 }),
            },
            Vec::new(),
        )
    }

    pub(super) fn new(stamp: Stamp, log: Vec<Entry>) -> Self {
        let mut truth = Replica::default();
        let written = log.iter().filter_map(|entry| truth.apply(*entry)).collect();
        Self {
            stamp,
            log,
            truth,
            written,
        }
    }
}

impl World {
    /// Appends an entry to the current log, and returns whether it had an effect.
    pub(super) fn commit(&mut self, entry: Entry) -> bool {
        let data = self.data.last_mut().expect("there is always data");
        data.log.push(entry);
        let Some(write) = data.truth.apply(entry) else {
            return false;
        };
        let is_first = data.written.insert(write);
        self.require(is_first, "a write takes effect at most once");
        self.require(
            !self.disowned.contains(&write),
            "a refused write never takes effect",
        );
        true
    }

    pub(super) fn catch_up(&mut self, server: usize) {
        let log = &self.data[self.current()].log;
        let replica = &mut self.servers[server].replica;
        while let Some(entry) = log.get(replica.applied) {
            replica.apply(*entry);
        }
    }
}
