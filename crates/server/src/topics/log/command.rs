//! The commands of a log. They are stored and sent by position, so add variants only at the end.

use {
    bytes::Bytes,
    mosaik_peers::util::GroupId,
    mosaik_state::cluster::Generation,
    mosaik_topics::state::{Entry, Import, Operation, Turn},
    serde::{Deserialize, Serialize},
};

/// Identifies a topic in a log, and names the directory of its files. A topic that is dropped and
/// created again gets another key, so that no late command reaches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Key {
    /// The topic has, or has had, this group of its own.
    Own(GroupId),
    /// The topic was created in a shared log, with this generation.
    Shared(Generation),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Label {
    pub(crate) name: String,
    pub(crate) key: Key,
    pub(crate) generation: Generation,
}

/// The first three variants are those of [`Entry`], and are for a topic's own group. The others
/// are for a shared log.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Command {
    Own(Operation),
    Request(Turn, Operation),
    Import(Import),
    /// Makes a topic's own group ignore all further commands, so that a shared log can take over.
    Close,
    For(Key, Entry),
    Change(Box<Change>),
}

/// A change to a shared log's table. `seen` is the registry's position when the proposer decided on
/// it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Adds a topic, unless the log has its name, or has removed a topic at a later position of the
    /// registry than `seen`.
    ///
    /// A moving topic's saved state, of `len` bytes, arrives in order over several commands. A new
    /// topic has none.
    Add {
        label: Label,
        seen: Generation,
        len: u64,
        at: u64,
        part: Bytes,
    },
    /// Gives a topic the generation under which a recovered registry has listed it again.
    Renew(Label, Generation),
    /// Removes dropped topics, including those that are still arriving.
    Remove {
        labels: Vec<Label>,
        seen: Generation,
    },
    /// Makes these topics ignore all further commands, so that the log with this number can take
    /// over.
    Seal(Vec<Key>, u16),
    /// Removes the states of sealed topics. The log remembers where they went.
    Depart(Vec<Key>),
}

impl Change {
    /// Adds a topic that the registry has listed in the shared log.
    pub(crate) fn add_empty(name: &str, generation: Generation, seen: Generation) -> Self {
        Self::Add {
            label: Label {
                name: name.to_owned(),
                key: Key::Shared(generation),
                generation,
            },
            seen,
            len: 0,
            at: 0,
            part: Bytes::new(),
        }
    }
}

impl From<Entry> for Command {
    fn from(entry: Entry) -> Self {
        match entry {
            Entry::Own(operation) => Self::Own(operation),
            Entry::Request(turn, operation) => Self::Request(turn, operation),
            Entry::Import(step) => Self::Import(step),
        }
    }
}

impl From<Change> for Command {
    fn from(change: Change) -> Self {
        Self::Change(Box::new(change))
    }
}

mosaik_peers::util::pinned::shapes!("commands of shared logs": Command);
