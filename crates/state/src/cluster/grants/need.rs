//! What a request needs, and of which object.

use {
    super::{MAX_PATTERN_BYTES, Right, check_pattern},
    crate::{
        cluster::{MachineDescription, registry::TOPIC_PREFIX},
        collections::{Remark, State, snapshot::Command, succession::Transition},
        topics::root,
    },
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

/// The classes of operations. Every request and command belongs to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Need {
    /// To see that the object exists, with its types and size.
    See,
    Read,
    /// To find an offset in a topic.
    Seek,
    /// What both writers and workers do first, such as creating a topic or declaring a type.
    Prepare,
    Write,
    /// A write that can add data although the collection is full, such as taking a named lock.
    Grow,
    Work,
    Manage,
    /// To copy entries in a migration, which a full collection does not refuse by itself.
    Fill,
    Administer,
    /// To find a machine's members, which all its clients do first.
    Reach,
    Audit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Topic,
    Queue,
    Other,
}

impl Need {
    /// The classes of a replica's commands.
    pub const OF_COMMANDS: [Self; 6] = [
        Self::Grow,
        Self::Prepare,
        Self::Write,
        Self::Work,
        Self::Manage,
        Self::Fill,
    ];

    /// Returns the rights of which any one suffices, the most usual first.
    pub const fn rights(self, kind: Kind) -> &'static [Right] {
        use Right::{Audit, Manage, Read, Work, Write};
        match (self, kind) {
            (Self::Read, Kind::Topic) => &[Read, Manage],
            // The results of a collection's writes reveal its content.
            (Self::See | Self::Read, Kind::Other) => &[Read, Write, Manage],
            (Self::See | Self::Read, _) => &[Read, Write, Work, Manage],
            (Self::Seek, _) => &[Read, Work, Manage],
            (Self::Write | Self::Grow, _) | (Self::Prepare | Self::Work, Kind::Other) => {
                &[Write, Manage]
            }
            (Self::Prepare, _) => &[Write, Work, Manage],
            (Self::Work, _) => &[Work, Manage],
            (Self::Manage | Self::Fill, _) => &[Manage],
            (Self::Administer, _) => &[],
            (Self::Reach, _) => &[Read, Write, Audit, Manage],
            (Self::Audit, _) => &[Audit, Manage],
        }
    }

    /// Classifies an encoded command of a collection.
    pub fn of_command<S: State>(command: &[u8]) -> Self {
        let Ok((command, trailer)) =
            postcard::take_from_bytes::<Command<'_, S::Operation<'_>>>(command)
        else {
            return Self::Administer;
        };
        match command {
            Command::Transition(Transition::Full(_)) | Command::Raise(_) => Self::Administer,
            Command::Transition(Transition::Copy { .. } | Transition::Ids(..)) => Self::Fill,
            Command::Transition(
                Transition::Prepare(_)
                | Transition::Seal { .. }
                | Transition::Open(..)
                | Transition::Abort(_)
                | Transition::Resolve(..)
                | Transition::Confirm
                | Transition::Discard,
            ) => Self::Manage,
            // Only merges send these, and a trailer can change times to live.
            _ if !trailer.is_empty() && Remark::decode(trailer).is_none() => Self::Grow,
            Command::Guarded(..) | Command::Displaced(..) | Command::RaiseTokens(_) => Self::Grow,
            Command::Declare(_)
            | Command::Tick
            | Command::Salt(_)
            | Command::Transition(Transition::Retype(_)) => Self::Prepare,
            Command::Operate(_, operation) | Command::Fenced(_, _, operation) => {
                S::need(&operation)
            }
        }
    }
}

/// An object as grants and limits see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Empty for a nameless object, which no prefix but `*` covers.
    name: String,
    /// A collection's store id or a group's id, in hex.
    pub id: String,
    pub kind: Kind,
    /// The consumer group, if the request is about one.
    pub group: Option<String>,
}

impl Target {
    /// Dead letters count as their topic.
    pub fn topic(name: &str) -> Self {
        Self {
            name: root(name).to_owned(),
            id: String::new(),
            kind: Kind::Topic,
            group: None,
        }
    }

    pub fn nameless(id: &Digest) -> Self {
        Self {
            name: String::new(),
            id: id.to_string(),
            kind: Kind::Other,
            group: None,
        }
    }

    /// Stands for a collection of any kind. Clients choose the label, so it counts only if it
    /// hashes to the store's id.
    pub fn collection(store: &Digest, label: &str) -> Self {
        let name = if Digest::hash(label.as_bytes()) == *store {
            label
        } else {
            ""
        };
        Self {
            name: name.to_owned(),
            kind: Kind::Queue,
            ..Self::nameless(store)
        }
    }

    /// Stands for a stream or function, whose rights are those of a topic: to read, to write and to work. A name that
    /// no grant could spell does not count.
    pub fn exchanged(id: &Digest, name: &str) -> Self {
        let is_usable = check_pattern(name, MAX_PATTERN_BYTES).is_ok() && !name.ends_with('*');
        Self {
            name: if is_usable { name } else { "" }.to_owned(),
            kind: Kind::Topic,
            ..Self::nameless(id)
        }
    }

    fn topic_name(&self) -> Option<&str> {
        (self.kind == Kind::Topic && self.id.is_empty()).then_some(&self.name)
    }

    /// Returns the topic's name, if a request with this need could add items to a topic.
    pub fn topic_written_by(&self, need: Need) -> Option<&str> {
        self.topic_name()
            .filter(|_| matches!(need, Need::Write | Need::Grow))
    }

    /// Returns `NAME.outputs` for a shard's topic `NAME.outputs.INDEX`.
    pub(super) fn outputs_of_all_shards(&self) -> Option<&str> {
        let (outputs, index) = self.topic_name()?.rsplit_once('.')?;
        (outputs.ends_with(".outputs") && index.parse::<u32>().is_ok()).then_some(outputs)
    }

    /// Returns the machine whose outputs a request with this need could forge. That machine need not exist.
    pub fn machine_forged_by(&self, need: Need) -> Option<&str> {
        let topic = self.topic_written_by(need)?;
        let outputs = self.outputs_of_all_shards().unwrap_or(topic);
        outputs.strip_suffix(".outputs")
    }

    /// A machine's rights are those of a map.
    pub fn machine(name: &str) -> Self {
        Self {
            kind: Kind::Other,
            ..Self::collection(&Digest::hash(name.as_bytes()), name)
        }
    }

    /// Reads the start of an object's description. A group without one goes by its id.
    pub fn described(group: &Digest, description: &[u8]) -> Self {
        if let Some(name) = description.strip_prefix(TOPIC_PREFIX) {
            return Self::topic(&String::from_utf8_lossy(name));
        }
        if let Some(machine) = MachineDescription::decode(description) {
            return Self::machine(&machine.name);
        }
        let Ok((store, label, of)) = postcard::from_bytes::<(Digest, &str, &str)>(description)
        else {
            return Self::nameless(group);
        };
        let kind = if of.starts_with("queue of ") {
            Kind::Queue
        } else {
            Kind::Other
        };
        Self {
            kind,
            ..Self::collection(&store, label)
        }
    }

    pub const fn is_nameless(&self) -> bool {
        self.name.is_empty()
    }

    /// Returns the text by which a grant names exactly this object.
    pub fn label(&self) -> &str {
        if self.name.is_empty() {
            &self.id
        } else {
            &self.name
        }
    }

    pub(super) fn is_in_group(&self, pattern: &str) -> bool {
        self.group.as_ref().is_none_or(|group| {
            pattern
                .strip_suffix('*')
                .map_or(group == pattern, |prefix| group.starts_with(prefix))
        })
    }

    /// Returns the entries whose name, id or prefix covers the object.
    pub fn covering<'a, T>(
        &self,
        patterns: &'a BTreeMap<String, T>,
    ) -> impl Iterator<Item = (&'a String, &'a T)> {
        let exact = [&self.name, &self.id]
            .into_iter()
            .filter(|key| !key.ends_with('*'))
            .filter_map(|key| patterns.get_key_value(key));
        let mut pattern = String::new();
        exact.chain(
            (0..=self.name.len().min(MAX_PATTERN_BYTES)).filter_map(move |len| {
                pattern.clear();
                pattern.extend([self.name.get(..len)?, "*"]);
                patterns.get_key_value(&pattern)
            }),
        )
    }
}
