//! [`Description`]: everything that a server needs to open a collection without its Rust types.

use {
    super::{
        machine::Served,
        replicated::{collection_type::CollectionType, priority::Priority},
        value::RawKey,
    },
    crate::{
        CollectionConfig, StoreId,
        replicated::{Blueprint, Opening},
        state::{
            CellKind, KeyHasher, Keyed, Lease, Leases, List, MapKind, OnceKind, Schema, SetKind,
            Single,
        },
    },
    core::{any::TypeId, cmp::Reverse},
    mosaik_groups::{
        ConsensusConfig, Groups, keeping::HostingMode, naming::TOPIC_PREFIX, secrets::GroupSecret,
    },
    mosaik_node::cluster::Refusal,
    mosaik_peers::{tickets::TicketValidator, util::GroupId},
    mosaik_primitives::{Digest, ShortFmtExt},
    serde::{Deserialize, Serialize},
    std::sync::Arc,
};

/// The size limit of a description. It fits the longest key and value types that reports show.
const MAX_BYTES: usize = 20 << 10;
const EMBED: &str =
    "Open the collection in every keeper's own program, or exempt it with `without_keepers`.";

/// The order of a queue's integer priorities. Their shape does not show it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Order {
    Ascending,
    Descending,
}

impl Order {
    /// Returns `None` for other types than integers and their `Reverse`, whose `Ord` could do
    /// anything.
    pub(crate) fn of<P: 'static>() -> Option<Self> {
        macro_rules! known {
            ($($integer:ty),*) => {[$(
                (TypeId::of::<$integer>(), Self::Ascending),
                (TypeId::of::<Reverse<$integer>>(), Self::Descending),
            )*]};
        }
        let mut known = known!(u8, u16, u32, u64, usize, i8, i16, i32, i64, isize).into_iter();
        known.find_map(|(id, order)| (id == TypeId::of::<P>()).then_some(order))
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Description {
    pub store: StoreId,
    pub name: String,
    /// The text of the [`CollectionType`].
    pub of: String,
    pub types: [String; 2],
    pub order: Option<Order>,
    pub consensus: ConsensusConfig,
    pub secret: Option<Digest>,
    /// The signatures of the validators, which the server must have been given.
    pub tickets: Vec<Digest>,
    pub writer_tickets: Vec<Digest>,
    /// The collections that the client migrates from.
    pub predecessors: Vec<GroupId>,
}

/// Receives the blueprint of a described collection, whatever its kind.
pub trait Visitor {
    type Output;

    fn visit<S: Served>(self, blueprint: Blueprint<S>) -> Self::Output;
}

impl Opening {
    pub(crate) fn hosting_mode(&self, groups: &Groups, of: &str) -> HostingMode {
        let config = &self.config;
        if config.is_without_keepers || !groups.has_role() {
            return HostingMode::Exempt;
        }
        let signatures =
            |all: &[Arc<dyn TicketValidator>]| all.iter().map(TicketValidator::signature).collect();
        let description = Description {
            store: self.store,
            name: self.name.as_deref().unwrap_or_default().to_owned(),
            of: of.to_owned(),
            types: self.seeded.as_ref().unwrap_or(&self.types).clone(),
            order: self.order,
            consensus: config.consensus.clone(),
            secret: config.secret_digest(),
            tickets: signatures(&config.tickets),
            writer_tickets: signatures(&config.writer_tickets),
            predecessors: self.predecessors(),
        };
        let bytes = postcard::to_allocvec(&description).expect("numbers and text can be encoded");
        HostingMode::Described(bytes.into())
    }
}

fn malformed(why: impl core::fmt::Display) -> Refusal {
    Refusal::rejected(
        format!("the collection's description is invalid: {why}"),
        "Check its settings, and upgrade the servers before their clients.",
    )
}

/// Returns those of the server's validators that have these signatures.
pub fn validators(
    signatures: &[Digest],
    known: &[Arc<dyn TicketValidator>],
) -> Result<Vec<Arc<dyn TicketValidator>>, Refusal> {
    let find = |signature: &Digest| {
        known.iter().find(|validator| validator.signature() == *signature).cloned().ok_or_else(|| {
                Refusal::rejected(
                    format!("the server lacks the collection's validator {}", signature.short()),
                    "Give every server that rule with --validator. A custom validator needs `Server::with_validator`.",
                )
            })
    };
    signatures.iter().map(find).collect()
}

impl Description {
    pub fn decode(bytes: &[u8]) -> Result<Self, Refusal> {
        if bytes.len() > MAX_BYTES {
            let detail = format!(
                "the collection's description has {} bytes, and the limit is {MAX_BYTES}",
                bytes.len()
            );
            return Err(Refusal::rejected(detail, EMBED));
        }
        if bytes.starts_with(TOPIC_PREFIX) {
            return Err(malformed("its id is reserved for topics"));
        }
        postcard::from_bytes(bytes).map_err(malformed)
    }

    /// Encodes the description with the servers' own values for the settings that are not part of
    /// the id.
    pub fn with_own_timing(&self) -> Vec<u8> {
        let own = Self {
            consensus: self.consensus.shared_part(),
            ..self.clone()
        };
        postcard::to_allocvec(&own).expect("numbers and text can be encoded")
    }

    /// Returns the signatures of the validators that a writer must satisfy.
    pub fn writer_rules(&self) -> Vec<Digest> {
        [&self.tickets[..], &self.writer_tickets].concat()
    }

    pub fn name(&self) -> (StoreId, &str) {
        (self.store, self.kind())
    }

    pub fn kind(&self) -> &str {
        self.of.split_once(" of ").unwrap_or_default().0
    }

    pub fn is_lock(&self) -> bool {
        matches!(self.kind(), "lock" | "locks")
    }

    pub const fn is_protected(&self) -> bool {
        self.secret.is_some() || !self.tickets.is_empty() || !self.writer_tickets.is_empty()
    }

    /// Says how this collection differs from `other`, which has the same name.
    pub fn difference(&self, other: &Self) -> String {
        let voters = |description: &Self| {
            (
                description.consensus.min_voters,
                description.consensus.max_voters,
            )
        };
        if self.of != other.of {
            format!("as a {}, not as a {}", self.of, other.of)
        } else if voters(self) != voters(other) {
            let (min, max) = voters(self);
            format!("with min_voters {min} and max_voters {max}")
        } else if self.consensus.digest() != other.consensus.digest() {
            "with other consensus settings".to_owned()
        } else {
            "with another secret or other validators".to_owned()
        }
    }

    /// Returns the settings, having checked that they lead to `group`.
    pub fn config(
        &self,
        group: &GroupId,
        known: &[Arc<dyn TicketValidator>],
    ) -> Result<CollectionConfig, Refusal> {
        self.consensus.validate().map_err(malformed)?;

        let config = CollectionConfig {
            consensus: self.consensus.clone(),
            tickets: validators(&self.tickets, known)?,
            writer_tickets: validators(&self.writer_tickets, known)?,
            secret: self.secret.map_or(GroupSecret::None, GroupSecret::Some),
            ..CollectionConfig::default()
        };
        if CollectionType::from_description(&self.of).group_id(self.store, &config) != *group {
            return Err(malformed("it belongs to another group"));
        }
        Ok(config)
    }

    /// Passes the collection to `visitor`, or returns why no server can run it.
    pub fn visit<V: Visitor>(
        &self,
        config: CollectionConfig,
        visitor: V,
    ) -> Result<V::Output, Refusal> {
        let mut opening = Opening::new(self.store, config);
        (opening.name, opening.types) = (Some(self.name.as_str().into()), self.types.clone());
        opening.is_internal = true;
        let hasher = KeyHasher::of::<RawKey>(&opening.secret);
        Ok(match self.kind() {
            "map" => self.open(visitor, opening, Keyed::<MapKind>::new(hasher.untyped())),
            "set" => self.open(visitor, opening, Keyed::<SetKind>::new(hasher.untyped())),
            "vec" => self.open(visitor, opening, List::default()),
            "cell" => self.open(visitor, opening, Single::<CellKind>::default()),
            "once" => self.open(visitor, opening, Single::<OnceKind>::default()),
            "lock" => self.open(visitor, opening, Lease::default()),
            "locks" => self.open(visitor, opening, Leases::default()),
            "queue" => {
                let of = CollectionType::from_description(&self.of);
                let empty = self.order.and_then(|order| match order {
                    Order::Ascending => Priority::queue::<1>(&of, hasher),
                    Order::Descending => Priority::queue::<-1>(&of, hasher),
                });
                let detail = "a server can order only priorities that are integers of up to 64 bits, or their `Reverse`";
                self.open(
                    visitor,
                    opening,
                    empty.ok_or_else(|| Refusal::rejected(detail, EMBED))?,
                )
            }
            _ => return Err(malformed("its kind is unknown")),
        })
    }

    fn open<S: Served, V: Visitor>(&self, visitor: V, opening: Opening, empty: S) -> V::Output {
        let types = self.of.split_once(" of ").unwrap_or_default().1.to_owned();
        visitor.visit(Blueprint::new(opening, (types, Schema::none()), empty))
    }
}

mosaik_peers::util::pinned::shapes!("descriptions of collections": Description);

#[test]
fn malformed_and_oversized_descriptions_are_refused() {
    for (len, text) in [
        (0, "is invalid"),
        (MAX_BYTES, "is invalid"),
        (MAX_BYTES + 1, "the limit is 20480"),
    ] {
        let refusal = Description::decode(&vec![0xff; len]).err().unwrap();
        assert!(
            refusal.is_final() && refusal.detail.contains(text),
            "{refusal}"
        );
    }
}
