//! [`CollectionType`]: the kind and types that identify a collection, as a run-time value.

use {
    super::{Blueprint, Opening},
    crate::{
        CollectionConfig, Error, StoreId, SyncConfig,
        config::VERSION,
        error::invalid,
        machine::Machine,
        state::{
            CellKind, KeyHasher, Keyed, Lease, Leases, MapKind, Queue, Schema, SetKind, Single,
            State,
        },
        type_names,
        value::RawKey,
    },
    core::fmt,
    mosaik_groups::{GroupConfig, GroupKey, secrets::differ_in_secret},
    mosaik_peers::{
        dynamic::Shape,
        util::{GroupId, undeclared},
    },
};

const MAP: &str = <Keyed<MapKind>>::KIND;
const SET: &str = <Keyed<SetKind>>::KIND;
const CELL: &str = <Single<CellKind>>::KIND;
const QUEUE: &str = <Queue<u8>>::KIND;

/// Stands for the types in a lock's description, and so is part of its identity.
pub(crate) const LOCK_DESCRIPTION: &str = "one holder";
/// The same for a set of named locks.
pub(crate) const LOCKS_DESCRIPTION: &str = "one holder per name";

/// The kinds of collection that can be opened without their Rust types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Kind {
    /// A [`Map`](crate::Map).
    Map,
    /// A [`PriorityQueue`](crate::PriorityQueue).
    Queue,
    /// A [`Lock`](crate::Lock).
    Lock,
    /// A [`Set`](crate::Set).
    Set,
    /// A [`Cell`](crate::Cell).
    Cell,
    /// A [`Locks`](crate::Locks).
    Locks,
}

/// A collection's kind and types, which display as `map of text to u64` or
/// `queue of u8, u64, struct`.
///
/// Two values are equal if they open the same collection. The description omits the fields of
/// structs and enums, which [`with_key`](Self::with_key) and [`with_value`](Self::with_value)
/// supply.
#[derive(Clone, Debug)]
pub struct CollectionType {
    description: String,
    pub(crate) key: Option<Shape>,
    pub(crate) value: Option<Shape>,
    is_declared: bool,
    /// Whether the servers are known to have a shape of the values.
    pub(crate) is_registered: bool,
}

/// The parts of a description.
#[derive(Default)]
pub(crate) struct Outlines<'a> {
    pub(crate) priority: &'a str,
    pub(crate) key: &'a str,
    pub(crate) value: &'a str,
    pub(crate) capacity: Option<u64>,
}

impl CollectionType {
    /// Returns the type of a map with these keys and values.
    pub fn map(key: &Shape, value: &Shape) -> Self {
        let of = format!("{} to {}", type_names::exactly(key), value.outline());
        Self::from_description(format!("{MAP} of {of}"))
            .with_key(key.clone())
            .with_value(value.clone())
    }

    /// Returns the type of an unbounded queue with these priorities, keys and values.
    pub fn queue(priority: &Shape, key: &Shape, value: &Shape) -> Self {
        let [priorities, keys] = [priority, key].map(type_names::exactly);
        let of = format!("{priorities}, {keys}, {}", value.outline());
        Self::from_description(format!("{QUEUE} of {of}"))
            .with_key(key.clone())
            .with_value(value.clone())
    }

    /// Returns the type of a set of these keys.
    pub fn set(key: &Shape) -> Self {
        Self::from_description(format!("{SET} of {}", type_names::exactly(key)))
            .with_key(key.clone())
    }

    /// Returns the type of a cell with this value.
    pub fn cell(value: &Shape) -> Self {
        Self::from_description(format!("{CELL} of {}", value.outline())).with_value(value.clone())
    }

    /// Returns the collection's [version](CollectionConfig::with_version).
    pub fn version(&self) -> u32 {
        self.description
            .rsplit_once(VERSION)
            .and_then(|(_, version)| version.parse().ok())
            .unwrap_or(1)
    }

    /// Returns the type of a lock.
    pub fn lock() -> Self {
        Self::from_description(format!("{} of {LOCK_DESCRIPTION}", Lease::KIND))
    }

    /// Returns the type of a set of locks.
    pub fn locks() -> Self {
        Self::from_description(format!("{} of {LOCKS_DESCRIPTION}", Leases::KIND))
    }

    /// Returns the type that displays as `description`.
    pub fn from_description(description: impl Into<String>) -> Self {
        Self {
            description: description.into(),
            key: None,
            value: None,
            is_declared: false,
            is_registered: false,
        }
    }

    /// Returns widely used types, for recognizing a collection whose description is not at hand.
    pub fn common() -> impl Iterator<Item = Self> {
        const INTEGERS: &[&str] = &["u64", "u32", "i64", "i32", "u16", "u8"];
        const OTHERS: &[&str] = &[
            "anything", "struct", "text", "enum", "bool", "f64", "bytes", "[u8]", "[text]",
            "[struct]",
        ];
        let keys = || ["text"].iter().chain(INTEGERS);
        let values = || OTHERS.iter().chain(INTEGERS);
        let pairs = move || keys().flat_map(move |key| values().map(move |value| (key, value)));
        let maps = pairs().map(|(key, value)| format!("{MAP} of {key} to {value}"));
        let queues = INTEGERS.iter().flat_map(move |priority| {
            pairs().map(move |(key, value)| format!("{QUEUE} of {priority}, {key}, {value}"))
        });
        let others = maps.chain(queues).map(Self::from_description);
        [Self::lock()].into_iter().chain(others)
    }

    /// Supplies the shape of the keys. It must have the same fields, in the same order, as the
    /// programs' key type.
    #[must_use]
    pub fn with_key(mut self, key: Shape) -> Self {
        self.key = Some(key);
        self
    }

    /// Supplies the shape of the values, for as long as no program has written one.
    #[must_use]
    pub fn with_value(mut self, value: Shape) -> Self {
        self.value = Some(value);
        self
    }

    /// Makes this shape the program's own value type, as a Rust type is for a typed handle.
    ///
    /// Values must fit the shape and are converted to it when read. The first write declares it, so
    /// that incompatible programs get [`Error::OtherType`], from a client's `online` too. A
    /// compare-and-exchange that would erase the fields of another type fails with
    /// [`Error::UnknownFields`]. The shape must have the [outline](Self::value_outline) of the
    /// values.
    #[must_use]
    pub fn with_declared_value(mut self, value: Shape) -> Self {
        self.is_declared = true;
        self.with_value(value)
    }

    /// Returns the schema with which a handle reads values.
    pub(crate) fn schema(&self) -> Result<Schema, Error<()>> {
        match self.value.as_ref().filter(|_| self.is_declared) {
            None => Ok(undeclared()),
            Some(shape) => Schema::of_values(self.value_forms())
                .ok_or_else(|| invalid(format_args!("a {self} cannot hold {shape}"))),
        }
    }

    /// Returns the forms of the supplied value type that have the described outline.
    fn value_forms(&self) -> impl Iterator<Item = &Shape> {
        let forms = self.value.iter().flat_map(Shape::forms);
        forms.filter(|form| form.outline() == self.value_outline())
    }

    /// Returns the supplied key type, if the description names exactly that.
    pub(crate) fn exact_key(&self) -> Option<&Shape> {
        self.key
            .as_ref()
            .filter(|key| type_names::exactly(key) == self.outlines().key)
    }

    /// Returns the kind, or `None` if it is another one or the text describes no collection.
    pub fn kind(&self) -> Option<Kind> {
        match self.description.split_once(" of ")?.0 {
            MAP => Some(Kind::Map),
            SET => Some(Kind::Set),
            CELL => Some(Kind::Cell),
            QUEUE => Some(Kind::Queue),
            Lease::KIND => Some(Kind::Lock),
            Leases::KIND => Some(Kind::Locks),
            _ => None,
        }
    }

    /// Returns the [outline](Shape::outline) of the keys, such as `u32` or `struct`.
    pub fn key_outline(&self) -> &str {
        let key = self.outlines().key;
        key.split_once(" #").map_or(key, |(outline, _)| outline)
    }

    /// Returns the [outline](Shape::outline) of the values.
    pub fn value_outline(&self) -> &str {
        self.outlines().value
    }

    /// Returns the id of the group that replicates a collection of this type.
    pub fn group_id(&self, store_id: impl Into<StoreId>, config: &CollectionConfig) -> GroupId {
        *self.group_config(store_id.into(), config).group_id()
    }

    /// Returns whether one of `groups` replicates this collection with another
    /// [secret](CollectionConfig::with_secret) than `config`. Having none counts as a secret.
    pub fn has_other_secret_in<'a>(
        &self,
        store_id: impl Into<StoreId>,
        config: &CollectionConfig,
        groups: impl IntoIterator<Item = &'a GroupId>,
    ) -> bool {
        let ours = self.group_id(store_id, config);
        groups.into_iter().any(|id| differ_in_secret(&ours, id))
    }

    pub(crate) fn group_config(&self, store: StoreId, config: &CollectionConfig) -> GroupConfig {
        let Opening { config, secret, .. } = Opening::new(store, config.clone());
        let machine = Machine::named(&config.versioned(&self.description));
        GroupConfig::new(
            GroupKey::new(secret),
            config.consensus,
            &machine,
            config.tickets,
        )
        .with_writers(config.writer_tickets)
        .with_secret(config.secret)
    }

    /// Returns how an untyped handle opens the collection. Fails if that is not of the kind `kind`.
    pub(crate) fn blueprint<S: State>(
        &self,
        kind: Kind,
        store: StoreId,
        config: CollectionConfig,
        empty: impl FnOnce(KeyHasher) -> S,
    ) -> Result<Blueprint<S>, Error<()>> {
        if self.kind() != Some(kind) {
            return Err(invalid(format_args!("a {self} is not a {}", S::KIND)));
        }
        let (opening, types) = self.opening(store, config);
        let empty = empty(KeyHasher::of::<RawKey>(&opening.secret).untyped());
        Ok(Blueprint::new(opening, (types, self.schema()?), empty))
    }

    /// Returns the arguments with which a `Blueprint` arrives at this description.
    pub(crate) fn opening(&self, store: StoreId, config: CollectionConfig) -> (Opening, String) {
        // The description already names the sync settings, which affect nothing else that is
        // shared.
        let config = config.with_sync(SyncConfig::default());
        let mut opening = Opening::new(store, config);
        // Other tools rely on reported types, so a handle without a vote reports only a declared
        // one.
        if !opening.config.is_without_vote || self.is_declared {
            opening = opening.reporting(
                self.key.as_ref(),
                self.value_forms().next().or(self.value.as_ref()),
            );
        } else if !self.is_registered && self.value.is_some() {
            // Tell the servers the types. Until a program runs, only the handle that seeds the
            // collection knows them.
            opening.seeded = Some(type_names::reported(self.key.as_ref(), self.value.as_ref()));
        }
        opening.has_uuid_keys = self.key.as_ref().is_some_and(Shape::has_uuids);
        (opening, self.types().to_owned())
    }

    pub(crate) fn outlines(&self) -> Outlines<'_> {
        let parts = split_outside_brackets(self.types());
        match (self.kind(), &parts[..]) {
            (Some(Kind::Map), [pair, ..]) => {
                // Each `map from A to B` in the key has a " to " of its own.
                let ends = pair.match_indices(" to ").enumerate();
                let mut ends = ends
                    .filter(|(nth, (end, _))| pair[..*end].matches("map from ").count() == *nth);
                ends.next().map_or_default(|(_, (end, to))| Outlines {
                    key: &pair[..end],
                    value: &pair[end + to.len()..],
                    ..Outlines::default()
                })
            }
            (Some(Kind::Queue), [priority, key, value, settings @ ..]) => Outlines {
                priority,
                key,
                value,
                capacity: settings
                    .iter()
                    .find_map(|setting| setting.strip_prefix("at most ")?.parse().ok()),
            },
            (Some(Kind::Set), [key, ..]) => Outlines {
                key,
                ..Outlines::default()
            },
            (Some(Kind::Cell), [value, ..]) => Outlines {
                value,
                ..Outlines::default()
            },
            _ => Outlines::default(),
        }
    }
}

// The methods for the project's other crates.
#[doc(hidden)]
impl CollectionType {
    /// Returns this type with another version.
    #[must_use]
    pub fn with_version(mut self, version: u32) -> Self {
        let first = self.description.split(VERSION).next().unwrap_or_default();
        self.description = CollectionConfig::default()
            .with_version(version)
            .versioned(first);
        self
    }

    /// Returns the type of this map or queue with other keys or values. Everything else stays.
    #[must_use]
    pub fn retyped(&self, key: Option<&Shape>, value: Option<&Shape>) -> Self {
        let old = self.outlines();
        let keys = key.map_or_else(|| old.key.to_owned(), type_names::exactly);
        let values = value.map_or_else(|| old.value.to_owned(), Shape::outline);
        let start = |key: &str, value: &str| match self.kind() {
            Some(Kind::Queue) => format!("{QUEUE} of {}, {key}, {value}", old.priority),
            _ => format!("{MAP} of {key} to {value}"),
        };
        Self {
            description: self.description.replacen(
                &start(old.key, old.value),
                &start(&keys, &values),
                1,
            ),
            key: key.or(self.key.as_ref()).cloned(),
            value: value.cloned(),
            is_declared: false,
            is_registered: false,
        }
    }

    /// Returns whether this is a queue with a capacity.
    pub fn is_bounded(&self) -> bool {
        self.outlines().capacity.is_some()
    }

    /// Returns the types as servers list them, as in `text to u64`.
    pub fn types(&self) -> &str {
        self.description.split_once(" of ").unwrap_or_default().1
    }
}

/// Splits a description at the commas that are not part of a tuple or a type's name.
fn split_outside_brackets(text: &str) -> Vec<&str> {
    let mut depth = 0usize;
    let parts = text.split(|letter| {
        match letter {
            '(' | '[' | '<' => depth += 1,
            ')' | ']' | '>' => depth = depth.saturating_sub(1),
            _ => {}
        }
        letter == ',' && depth == 0
    });
    parts.map(str::trim).collect()
}

impl PartialEq for CollectionType {
    fn eq(&self, other: &Self) -> bool {
        self.description == other.description
    }
}

impl Eq for CollectionType {}

impl fmt::Display for CollectionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.description)
    }
}
