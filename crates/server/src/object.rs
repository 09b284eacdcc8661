//! What [`Cluster`](super::Cluster) takes and returns.

use {
    core::fmt,
    mosaik_collections::{StoreId, description::Description},
    mosaik_groups::naming::TOPIC_PREFIX,
    mosaik_node::cluster::ClusterId,
    mosaik_peers::util::{GroupId, inspection::report::MachineReport, texts},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{Generation, MachineDescription},
    mosaik_topics::state::root,
    serde::{Deserialize, Serialize},
};

/// The kinds of [`Object`].
const KINDS: [&str; 10] = [
    "map", "set", "vec", "cell", "once", "queue", "lock", "locks", "topic", "machine",
];

/// A topic, collection or machine on the servers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Object {
    /// The name, or the store id in hex if its programs use no name.
    pub name: String,
    /// One of `map`, `set`, `vec`, `cell`, `once`, `queue`, `lock`, `locks`, `topic` and `machine`.
    pub kind: String,
    /// The id of the object's group.
    pub id: GroupId,
    /// The types that are part of a collection's id, as in `text to u64`, the name of a topic's
    /// latest type, or a machine's active version.
    pub type_name: String,
    /// The latest shape of a collection's values, if it is known.
    pub value_type: Option<String>,
    /// The number of entries or items, unless the object is unavailable, unreadable or a machine.
    pub entries: Option<u64>,
    /// The size of those entries or items, or of the state of a machine's shard.
    pub bytes: Option<u64>,
    /// The access rules, such as `secret`, or `writer ticket` with the start of the validator's
    /// signature.
    pub rules: Vec<String>,
    /// When a client last used the object, to about a minute, in Unix milliseconds.
    pub last_used_ms: Option<u64>,
    /// Whether the object is in use.
    pub state: ObjectState,
    pub(super) generation: Generation,
    /// What each of a collection's `rules` means.
    #[serde(default)]
    pub(super) typed_rules: Vec<Rule>,
    /// The names of the servers that hold the object. Empty if every server has a copy.
    #[serde(default)]
    pub servers: Vec<String>,
    /// Whether the object is still on its way to those servers.
    #[serde(default)]
    pub is_moving: bool,
    /// The load of a machine's shard on one of its servers, without the program's gauges.
    #[serde(default)]
    pub machine: Option<MachineReport>,
    /// The names of a machine's named outputs. Each has the topic `NAME.OUTPUT`.
    #[serde(default)]
    pub outputs: Vec<String>,
}

/// The rest of an object's description.
#[derive(Clone)]
pub(super) enum Details {
    Topic,
    Collection(Box<Description>),
    Machine(MachineDescription),
}

/// An access rule of a collection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Rule {
    /// The validator's signature, or `None` if the rule requires a secret.
    signature: Option<Digest>,
    is_for_writers: bool,
}

/// Whether an [`Object`] is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ObjectState {
    /// The object has its name.
    InUse,
    /// The object was never written, is a deleted topic, or was empty when another took its name.
    Unused,
    /// The object keeps the content from before a migration.
    Migrated,
    /// A migration or an import is filling the object, or was interrupted.
    Incomplete,
    /// Another object of this name and kind has content too.
    Split,
    /// This node lacks the object's secret or a ticket.
    Unreadable,
    /// The object has no majority, or is not open on the server.
    Unavailable,
}

impl fmt::Display for ObjectState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::InUse => "in use",
            Self::Unused => "unused",
            Self::Migrated => "migrated",
            Self::Incomplete => "incomplete",
            Self::Split => "split",
            Self::Unreadable => "unreadable",
            Self::Unavailable => "unavailable",
        })
    }
}

impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.kind, self.name)
    }
}

pub(super) fn rule_names<'a>(
    what: &str,
    signatures: impl IntoIterator<Item = &'a Digest>,
) -> Vec<String> {
    signatures
        .into_iter()
        .map(|signature| texts::rule(what, signature))
        .collect()
}

impl Object {
    /// Sets what the description says about the object's types.
    pub(super) fn set_types(&mut self, details: &Details) {
        self.type_name = match details {
            Details::Collection(description) => description
                .of
                .split_once(" of ")
                .unwrap_or_default()
                .1
                .to_owned(),
            Details::Machine(machine) if machine.shard.count > 1 => machine.shard.to_string(),
            Details::Machine(_) | Details::Topic => String::new(),
        };
    }

    /// Returns what the registry's description says.
    pub(super) fn described(id: GroupId, description: &[u8]) -> Result<(Self, Details), Error> {
        let (name, kind, details) = if let Some(name) = description.strip_prefix(TOPIC_PREFIX) {
            (
                String::from_utf8_lossy(name).into_owned(),
                "topic".to_owned(),
                Details::Topic,
            )
        } else if let Some(machine) = MachineDescription::decode(description) {
            (
                machine.name.clone(),
                MachineDescription::KIND.to_owned(),
                Details::Machine(machine),
            )
        } else {
            let decoded = Description::decode(description)?;
            // Use the label only if it hashes to the store's id, because a client could state
            // another object's name.
            let name = if StoreId::from(decoded.name.as_str()) == decoded.store {
                decoded.name.clone()
            } else {
                decoded.store.to_string()
            };
            (
                name,
                decoded.kind().to_owned(),
                Details::Collection(decoded.into()),
            )
        };
        let object = Self {
            name,
            kind,
            id,
            type_name: String::new(),
            value_type: None,
            entries: None,
            bytes: None,
            rules: Vec::new(),
            last_used_ms: None,
            state: ObjectState::InUse,
            generation: Generation::ADOPTED,
            typed_rules: Vec::new(),
            servers: Vec::new(),
            is_moving: false,
            machine: None,
            outputs: match &details {
                Details::Machine(machine) => machine.outputs.clone(),
                Details::Topic | Details::Collection(_) => Vec::new(),
            },
        };
        Ok((object, details))
    }

    pub(super) fn is_machine(&self) -> bool {
        self.kind == MachineDescription::KIND
    }

    /// Lists a collection's access rules.
    pub(super) fn set_rules(&mut self, description: &Description) {
        let mut rules = Vec::new();
        let mut add = |text, signature, is_for_writers| {
            rules.push((
                text,
                Rule {
                    signature,
                    is_for_writers,
                },
            ));
        };
        if description.secret.is_some() {
            add("secret".to_owned(), None, false);
        }
        for signature in &description.tickets {
            add(texts::rule("ticket", signature), Some(*signature), false);
        }
        for signature in &description.writer_tickets {
            add(
                texts::rule(texts::WRITER_TICKET, signature),
                Some(*signature),
                true,
            );
        }
        (self.rules, self.typed_rules) = rules.into_iter().unzip();
    }

    /// Returns whether `rules[index]` requires a ticket for the validator with this signature.
    #[doc(hidden)]
    pub fn rule_has_signature(&self, index: usize, signature: &Digest) -> bool {
        self.typed_rules.get(index).map_or_else(
            || texts::rule_has_signature(&self.rules[index], signature),
            |rule| rule.signature == Some(*signature),
        )
    }

    /// Returns whether `rules[index]` applies only to writers.
    #[doc(hidden)]
    pub fn is_writer_rule(&self, index: usize) -> bool {
        self.typed_rules.get(index).map_or_else(
            || texts::is_writer_rule(&self.rules[index]),
            |rule| rule.is_for_writers,
        )
    }

    /// Returns whether `name` selects this object. A topic's name also selects its dead letters.
    pub(super) fn has_name(&self, name: &str) -> bool {
        if self.kind == "topic" {
            self.name
                .strip_prefix(name)
                .is_some_and(|rest| root(rest).is_empty())
        } else if self.is_machine() {
            self.name == name
        } else {
            self.name == name || StoreId::from(self.name.as_str()) == StoreId::from(name)
        }
    }
}

/// The objects of a cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Listing {
    /// The cluster.
    pub cluster: ClusterId,
    /// The objects, by name.
    pub objects: Vec<Object>,
    /// The number of objects that are left out, because this node lacks a ticket for them and has
    /// not named them.
    pub hidden: u64,
}

/// Chooses objects. Converts from a name.
#[derive(Clone, Debug)]
#[must_use]
pub struct Selection {
    pub(super) names: Option<Vec<String>>,
    kind: Option<String>,
    id: String,
}

impl Selection {
    /// Chooses all objects.
    pub const fn all() -> Self {
        Self {
            names: None,
            kind: None,
            id: String::new(),
        }
    }

    /// Chooses the objects with these names, and the dead letters of such topics. Each name must
    /// exist.
    pub fn named(names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        Self {
            names: Some(names.into_iter().map(Into::into).collect()),
            ..Self::all()
        }
    }

    /// Chooses only the objects of this [kind](Object::kind).
    pub fn with_kind(mut self, kind: &str) -> Self {
        self.kind = Some(kind.trim().to_ascii_lowercase());
        self
    }

    /// Chooses only the objects whose [id](Object::id) starts with these hex digits.
    pub fn with_id(mut self, start: &str) -> Self {
        self.id = start.trim().to_ascii_lowercase();
        self
    }

    /// Returns the chosen ones among all objects of `place`, by name.
    pub(super) fn apply(&self, mut all: Vec<Object>, place: &str) -> Result<Vec<Object>, Error> {
        let kind = self.kind.as_deref();
        if let Some(kind) = kind.filter(|kind| !KINDS.contains(kind)) {
            return Err(Error::Invalid(format!(
                "{kind:?} is no kind of object; the kinds are {}",
                KINDS.join(", ")
            )));
        }
        all.retain(|object| {
            kind.is_none_or(|kind| kind == object.kind)
                && object.id.to_string().starts_with(&self.id)
                && self
                    .names
                    .as_ref()
                    .is_none_or(|names| names.iter().any(|name| object.has_name(name)))
        });
        all.sort_by(|a, b| (&a.name, &a.kind, a.id).cmp(&(&b.name, &b.kind, b.id)));
        let Some(missing) = self
            .names
            .iter()
            .flatten()
            .find(|name| !all.iter().any(|object| object.has_name(name)))
        else {
            return Ok(all);
        };
        let id = if self.id.is_empty() {
            String::new()
        } else {
            format!(" with the id {:?}", self.id)
        };
        Err(Error::NotFound(format!(
            "{place} has no {} {missing:?}{id}",
            kind.unwrap_or("object")
        )))
    }
}

impl From<&str> for Selection {
    fn from(name: &str) -> Self {
        Self::named([name])
    }
}

/// Where values may remain after a drop or a purge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Erasure {
    /// The servers that have not rewritten their files yet, because they are down or slow. They do
    /// so by themselves.
    pub pending: Vec<String>,
    /// The copies of stores that servers have set aside in their data directories, which only an
    /// operator removes.
    pub set_aside: Vec<String>,
    /// The servers' scheduled backups, with one description for each epoch.
    #[serde(default)]
    pub backups: Vec<String>,
    /// After a purge, the machines. Their histories keep the values that commands have had.
    #[serde(default)]
    pub histories: Vec<String>,
}

/// Why an operation of [`Cluster`](super::Cluster) failed. Each variant has the whole message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No server of the cluster could answer within the timeout.
    #[error("{0}")]
    Unavailable(String),
    /// The operation may have taken effect, wholly or in part.
    #[error("{0}")]
    Unknown(String),
    /// There is no such object.
    #[error("{0}")]
    NotFound(String),
    /// This node lacks a ticket, a grant or a secret, or the servers are of another cluster.
    #[error("{0}")]
    NotAllowed(String),
    /// The name to import is in use, the lock to drop is held, or the machine to drop is open.
    #[error("{0}")]
    InUse(String),
    /// An argument or an export is invalid or ambiguous, or the servers refuse it.
    #[error("{0}")]
    Invalid(String),
    /// A file cannot be read or written.
    #[error("{0}")]
    File(String),
}

impl Error {
    /// Returns whether the servers' data has changed, or `None` if that is unknown. After
    /// `Some(false)`, it is safe to try again.
    pub const fn has_run(&self) -> Option<bool> {
        if matches!(self, Self::Unknown(_)) {
            None
        } else {
            Some(false)
        }
    }

    pub(super) fn about(mut self, subject: &impl fmt::Display) -> Self {
        let (Self::Unavailable(text)
        | Self::Unknown(text)
        | Self::NotFound(text)
        | Self::NotAllowed(text)
        | Self::InUse(text)
        | Self::Invalid(text)
        | Self::File(text)) = &mut self;
        *text = format!("{subject}: {text}");
        self
    }
}
