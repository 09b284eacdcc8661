//! [`Blueprint`]: what identifies a collection, and how a replica of it is opened.

use {
    super::{
        Gate, Replicated, background::BackgroundTasks, collection_type::CollectionType,
        permit::WritePermission,
    },
    crate::{
        CollectionConfig, StoreId, When,
        config::VERSION,
        description::Order,
        machine::{Machine, Served, Store, ticking::Ticker},
        reading::{ContentAccess, Reader},
        site::Site,
        state::{Schema, State},
        type_names,
    },
    mosaik_groups::{
        GroupBuilder, GroupConfig, GroupKey, LeadershipPreference, naming::Naming,
        secrets::GroupSecret,
    },
    mosaik_node::Network,
    mosaik_peers::{
        tickets::TicketValidator,
        util::{GroupId, level},
    },
    mosaik_primitives::{Datum, Digest, UniqueId, shape::Shape},
    mosaik_state::cluster::Level,
    std::sync::Arc,
};

const UNPROTECTED: &str = "grants do not cover a collection `without_keepers`, so every service could read and \
    write it. Give it a secret or a ticket rule, or accept that with `without_grants`, which keeps its data";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Keeps a read-only replica, and does not vote in the collection's consensus group.
    Reader,
    /// May write, and votes in the collection's consensus group unless configured not to.
    Writer,
}

#[derive(Clone)]
pub struct Opening {
    pub(crate) config: CollectionConfig,
    pub(crate) secret: Digest,
    pub(crate) store: StoreId,
    pub name: Option<Arc<str>>,
    pub(crate) types: [String; 2],
    /// The key and value types that the servers are told, but that reports do not show.
    pub(crate) seeded: Option<[String; 2]>,
    pub(crate) has_uuid_keys: bool,
    /// The order of a queue's priorities, if a server can reproduce it.
    pub(crate) order: Option<Order>,
    /// Whether a server or a migration opens the collection, as opposed to a program that uses it.
    pub(crate) is_internal: bool,
    /// The newest feature level that the replica applies.
    pub(crate) supported: Level,
}

impl Opening {
    pub(crate) fn new(store: StoreId, config: CollectionConfig) -> Self {
        // Mix the ticket requirements into the group's secret, so that nodes with different
        // requirements cannot join the same group.
        let tickets = config.tickets.iter().chain(&config.writer_tickets);
        let signatures = tickets.map(TicketValidator::signature);
        let secret = signatures.fold(store, |secret, one| secret.derive(one));
        Self {
            config,
            secret,
            store,
            order: None,
            is_internal: false,
            supported: level::newest(),
            name: store.name(),
            types: Default::default(),
            seeded: None,
            has_uuid_keys: false,
        }
    }

    /// Lets reports show the key and value types, so that tools can write the first entry.
    pub(crate) fn reporting(mut self, key: Option<&Shape>, value: Option<&Shape>) -> Self {
        self.types = type_names::reported(key, value);
        self.has_uuid_keys = key.is_some_and(Shape::has_uuids);
        self
    }

    /// Returns the reason for not opening the collection, if its settings would not keep others
    /// out.
    pub(crate) fn refusal(&self, site: &Site) -> Option<&'static str> {
        let config = &self.config;
        // A migration must reach its predecessor, which is how such a collection gains protection.
        if self.is_internal && !matches!(config.secret, GroupSecret::Empty) {
            return None;
        }
        let is_unprotected = config.is_without_keepers
            && !(config.is_without_grants || config.has_secret())
            && config.tickets.is_empty()
            && site.discovery.access().is_some();
        config.weakness.or(is_unprotected.then_some(UNPROTECTED))
    }

    /// Returns the collections that this one is to migrate from, directly or not.
    pub(crate) fn predecessors(&self) -> Vec<GroupId> {
        self.config
            .migration
            .as_ref()
            .map_or_default(|migration| migration.predecessors(self.store))
    }

    fn naming<S: Served>(&self, description: &str, schema: &Schema, role: Role) -> Naming {
        // Handles without a Rust type search for the name, and a migration says where the content
        // is.
        let needs_alternatives = !(self.is_internal
            || schema.is_undeclared()
            || schema.is_dynamic
            || self.config.migration.is_some());
        let value = schema.shape().filter(|_| needs_alternatives);
        let announces_type = role == Role::Writer && !self.is_internal && schema.can_evolve();
        Naming {
            key: Some(self.store.derive(S::KIND)),
            lacks_founder: false,
            is_new_cluster: false,
            is_unlisted: false,
            // Servers compare their collections by content, and a lock has none to leave behind.
            name: (!self.is_internal && !S::IS_LOCK).then(|| self.store.derive(S::KIND)),
            on_servers: (!self.config.is_without_keepers).then(|| self.store.derive(S::KIND)),
            is_internal: self.is_internal,
            earlier_kinds: Some(earlier_descriptions),
            alternatives: value
                .map_or_default(|value| type_names::alternatives(description, &value.outline())),
            value_type: if announces_type {
                schema.fingerprint
            } else {
                0
            },
            predecessors: self.predecessors(),
        }
    }

    /// Like [`Opening::reporting`], for Rust types.
    pub(crate) fn reporting_types<K: Datum, V: Datum>(self) -> Self {
        self.reporting(Shape::of::<K>().as_deref(), Shape::of::<V>().as_deref())
    }
}

/// A typed handle, whose type determines the blueprint of its collection.
#[doc(hidden)]
pub trait Typed: 'static {
    type State: Served;

    fn blueprint(store: StoreId, config: CollectionConfig) -> Blueprint<Self::State>;
}

#[derive(Clone)]
pub struct Blueprint<S> {
    pub opening: Opening,
    pub(crate) description: String,
    pub(crate) schema: Schema,
    pub empty: S,
}

/// Returns what a collection may have been described as before its types or version changed.
fn earlier_descriptions(description: &str) -> Vec<String> {
    let kind = description
        .split_inclusive(" of ")
        .next()
        .unwrap_or_default();
    let first = description.split(VERSION).next().map(str::to_owned);
    let plain = [
        "u8", "u16", "u32", "u64", "i32", "i64", "text", "struct", "enum",
    ]
    .map(|of| format!("{kind}{of}"));
    let common = CollectionType::common().map(|common| common.to_string());
    common
        .filter(|description| description.starts_with(kind))
        .chain(plain)
        .chain(first)
        .collect()
}

impl<S: State> Blueprint<S> {
    /// `of` describes the types, and `empty` is the initial state.
    pub(crate) fn new(opening: Opening, (of, mut schema): (String, Schema), empty: S) -> Self {
        if opening.has_uuid_keys {
            schema.mark_uuid_keys();
        }
        let difference = opening.config.sync.difference();
        let difference = difference.map_or_default(|what| format!(", {what}"));
        let description = opening
            .config
            .versioned(&format!("{} of {of}{difference}", S::KIND));
        Self {
            opening,
            description,
            schema,
            empty,
        }
    }

    pub(crate) fn group_config(&self) -> GroupConfig {
        CollectionType::from_description(&self.description)
            .group_config(self.opening.store, &self.opening.config)
    }
}

impl<S: Served> Blueprint<S> {
    pub fn open(self, network: &Network, role: Role) -> Replicated<S> {
        self.open_at(&Site::of(network), role)
    }

    // Programs reuse the library's instances of a function that is never inlined (ADR 48).
    #[inline(never)]
    pub(crate) fn open_at(self, site: &Arc<Site>, role: Role) -> Replicated<S> {
        let Self {
            opening,
            description,
            schema,
            empty,
        } = self;
        let hosting_mode = opening.hosting_mode(&site.groups, &description);
        let keepers = site
            .keepers
            .as_ref()
            .filter(|_| !opening.config.is_without_keepers)
            .map(|_| site.locator.is_verified.subscribe());
        let mut naming = opening.naming::<S>(&description, &schema, role);
        let Opening {
            config,
            secret,
            name,
            types,
            ..
        } = opening.clone();
        config.warn_if_open_to_internet(site);
        let store = Arc::new(Store::new(empty));
        let permit = WritePermission::new(&site.discovery, &config.writer_tickets);
        let would_vote = role == Role::Writer && !config.is_without_vote;
        // After a restart in a partition, a voter that has forgotten a lock could give it a second
        // holder.
        let could_forget = S::IS_LOCK
            && !site.groups.is_durable()
            && !config.is_founded_once(&site.groups)
            && site.discovery.reaches_other_machines();
        let votes = would_vote && !could_forget;
        naming.lacks_founder =
            S::IS_LOCK && would_vote && (could_forget || !config.has_stated_voters());
        let is_voter = votes && permit.may_vote();
        if votes && !is_voter {
            warn!(
                collection = %description,
                "writer opened without a ticket: this node does not vote, and can only read until \
                 it has one"
            );
        }
        let machine = Machine {
            store: Arc::clone(&store) as _,
            signature: UniqueId::hash(description.as_bytes()),
            preference: if is_voter {
                LeadershipPreference::Normal
            } else {
                LeadershipPreference::Observer
            },
            sync: config.sync,
            supported: opening.supported,
            lacks: None,
        };
        let builder = site
            .groups
            .with_key(GroupKey::new(secret))
            .with_secret(config.secret)
            .with_refusal(opening.refusal(site))
            .with_hosting_mode(hosting_mode)
            .with_naming(naming)
            .with_name(name.as_deref().unwrap_or_default())
            .with_kind(&description, types)
            .with_state_machine(machine)
            .with_consensus_config(config.consensus)
            .with_view(Arc::clone(&store) as _);
        let builder = config
            .tickets
            .into_iter()
            .fold(builder, GroupBuilder::require_ticket);
        let builder = config
            .writer_tickets
            .into_iter()
            .fold(builder, GroupBuilder::require_writer_ticket);
        // Publish the description of the collection's types through discovery's stream names, so
        // that peers can tell the types of the group as soon as they see it.
        site.discovery.name_stream(&description);
        let group = builder.join();
        // If the collection is already open, share its existing store.
        let store = group.view().unwrap_or(store);
        store.measure(site.discovery.links().network_id(), group.id());
        let described = Arc::downgrade(&store);
        group.describe_with(move |report| {
            if let Some(store) = described.upgrade() {
                store.describe(report);
            }
        });
        let refusal_grace = votes.then(|| group.config().consensus().bootstrap_delay);
        let tasks = site.discovery.tasks().clone();
        let keepers = keepers.map(|verified| {
            group
                .shared()
                .grants()
                .map_or(verified, |grants| grants.are_known.subscribe())
        });
        let gate = Arc::new(Gate {
            store: Arc::clone(&store),
            group: group.clone(),
            expects_migration: config.migration.is_some(),
            keepers,
        });
        let mut replica = Replicated {
            is_for_client: false,
            _ticker: Ticker::of(&tasks, &store, &group),
            when: When::new(group.when().clone(), refusal_grace, Arc::clone(&gate) as _),
            access: ContentAccess::new(store, Reader::new(description, schema, group.to_string())),
            gate,
            group,
            votes: is_voter,
            // A lock's guard reports its own loss.
            takes_notice: !opening.is_internal && !S::IS_LOCK,
            background_tasks: None,
            permit: Arc::new(permit),
            worker: site.worker().into(),
            tasks,
        };
        replica.background_tasks = Some(Arc::new(BackgroundTasks::start(
            site, &replica, role, &opening,
        )));
        replica
    }
}
