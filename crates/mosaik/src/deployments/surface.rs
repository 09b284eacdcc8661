//! Opens the functions, streams and collections of a deployment, with their ids and tickets.
//!
//! The items here are public only for the code that `deployment!` generates.

use {
    super::{canonical::hash, configuration::Access, fingerprint::DeploymentId},
    crate::machines,
    core::time::Duration,
    mosaik_collections::{CollectionConfig, CollectionFromDef},
    mosaik_messaging::{
        functions::{Functions, caller, handler},
        streams::{Streams, consumer, producer},
    },
    mosaik_node::Network,
    mosaik_peers::{
        discovery::Discovery,
        primitives::{Datum, UniqueId},
        tickets::{Policy, TicketValidator},
    },
    std::sync::Arc,
};

/// How long a program has to add its tickets after it opens a collection.
const TICKET_DELAY: Duration = Duration::from_secs(2);

/// The numbers are part of the deployment's id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum ItemKind {
    Function = 0,
    StreamToUsers = 1,
    StreamFromUsers = 2,
    ReadOnlyCollection = 3,
    ReadWriteCollection = 4,
    Machine = 5,
}

/// One function, stream, collection or machine, for one configuration.
#[derive(Debug)]
#[must_use]
#[doc(hidden)]
pub struct Item {
    pub(super) name: &'static str,
    pub(super) kind: ItemKind,
    pub(super) users: Access,
    pub(super) operators: Access,
    /// Whether the declaration has an `operators` rule, which may be open.
    pub(super) states_operators: bool,
    collection: CollectionConfig,
    pub(super) machine: machines::Config,
}

#[doc(hidden)]
impl Item {
    pub fn new(name: &'static str, kind: ItemKind) -> Self {
        Self {
            name,
            kind,
            users: Access::OPEN,
            operators: Access::OPEN,
            states_operators: false,
            collection: CollectionConfig::default(),
            machine: machines::Config::default(),
        }
    }

    pub fn users<C>(mut self, config: &C, rule: fn(&C) -> Access) -> Self {
        self.users = rule(config);
        self
    }

    pub fn operators<C>(mut self, config: &C, rule: fn(&C) -> Access) -> Self {
        self.operators = rule(config);
        self.states_operators = true;
        self
    }

    pub fn config<C>(mut self, config: &C, settings: fn(&C) -> CollectionConfig) -> Self {
        self.collection = settings(config);
        self
    }

    pub fn machine(mut self, settings: machines::Config) -> Self {
        self.machine = settings;
        self
    }

    /// Returns the rules for the producers and for the consumers of a stream.
    fn stream_rules(&self) -> (&Access, &Access) {
        if self.kind == ItemKind::StreamToUsers {
            (&self.operators, &self.users)
        } else {
            (&self.users, &self.operators)
        }
    }
}

/// The subsystems of a node. Unlike a [`Network`], they keep neither it nor its socket alive.
#[derive(Clone, Debug)]
pub(super) struct Node {
    pub(super) discovery: Discovery,
    functions: Functions,
    streams: Streams,
}

impl Node {
    pub(super) fn of(network: &Network) -> Self {
        Self {
            discovery: network.discovery().clone(),
            functions: network.functions().clone(),
            streams: network.streams().clone(),
        }
    }
}

/// The items of one deployment on one node. The methods take an item's position.
#[derive(Debug)]
#[doc(hidden)]
pub struct Surface {
    pub(super) node: Node,
    pub(super) deployment: DeploymentId,
    /// `SERVICE/INSTANCE`, which precedes an item's name in grants.
    pub(super) path: String,
    pub(super) items: Vec<Item>,
}

#[doc(hidden)]
impl Surface {
    fn item(&self, index: usize) -> (&Item, UniqueId) {
        let item = &self.items[index];
        (
            item,
            hash("item", &(self.deployment, item.name)).named(item.name),
        )
    }

    fn granted_name(&self, item: &Item) -> String {
        format!("{}/{}", self.path, item.name)
    }

    pub fn caller<Req: Datum, Res: Datum, E: Datum>(
        &self,
        index: usize,
    ) -> caller::Builder<'_, Req, Res, E> {
        let (item, id) = self.item(index);
        let builder = self.node.functions.caller().with_function_id(id);
        let builder = builder.granted_as(self.granted_name(item));
        let builder = each(&item.users).fold(builder, caller::Builder::require_caller_ticket);
        each(&item.operators)
            .fold(builder, caller::Builder::require_handler_ticket)
            .include_local(true)
    }

    pub fn handler<Req: Datum, Res: Datum, E: Datum>(
        &self,
        index: usize,
    ) -> handler::Builder<'_, Req, Res, E> {
        let (item, id) = self.item(index);
        let builder = self.node.functions.handler().with_function_id(id);
        let builder = builder.granted_as(self.granted_name(item));
        let builder = each(&item.users).fold(builder, handler::Builder::require_caller_ticket);
        each(&item.operators).fold(builder, handler::Builder::require_handler_ticket)
    }

    pub fn producer<D: Datum>(&self, index: usize) -> producer::Builder<'_, D> {
        let (item, id) = self.item(index);
        let (_, consumers) = item.stream_rules();
        let builder = self.node.streams.producer().with_stream_id(id);
        let builder = builder.granted_as(self.granted_name(item));
        each(consumers).fold(builder, producer::Builder::require_ticket)
    }

    pub fn consumer<D: Datum>(&self, index: usize) -> consumer::Builder<'_, D> {
        let (item, id) = self.item(index);
        let (producers, _) = item.stream_rules();
        let builder = self.node.streams.consumer().with_stream_id(id);
        let builder = builder.granted_as(self.granted_name(item));
        each(producers).fold(builder, consumer::Builder::require_ticket)
    }

    pub fn reader<C: CollectionFromDef>(&self, index: usize, network: &Network) -> C::Reader {
        let (id, config) = self.collection(index);
        C::reader_with_config(network, id, config)
    }

    pub fn writer<C: CollectionFromDef>(&self, index: usize, network: &Network) -> C::Writer {
        let (id, config) = self.collection(index);
        self.check_membership(&self.items[index]);
        C::writer_with_config(network, id, config)
    }

    /// Warns if this node fails a collection's `users` rule. A server with only its own ticket
    /// would otherwise keep writing to the collection, and not notice that no user accepts it as a
    /// member.
    fn check_membership(&self, item: &Item) {
        if item.users.is_open() {
            return;
        }
        let (discovery, name) = (self.node.discovery.clone(), item.name);
        let network = *discovery.me().network_id();
        let policy = Policy::of_writers(&network, "its own collection", item.users.validators());
        self.node.discovery.tasks().spawn(async move {
            tokio::time::sleep(TICKET_DELAY).await;
            if let Err(why) = policy.admit(&discovery.my_info()).await {
                tracing::warn!(
                    "no other node will see this node's writes to the collection `{name}`: every \
                     member, servers included, must satisfy its `users` rule, but {why}"
                );
            }
        });
    }

    fn collection(&self, index: usize) -> (UniqueId, CollectionConfig) {
        let (item, id) = self.item(index);
        let config = item.collection.clone();
        let config = each(&item.users).fold(config, CollectionConfig::require_ticket);
        let config = each(&item.operators).fold(config, CollectionConfig::require_writer_ticket);
        (id, config)
    }
}

pub(super) fn each(rule: &Access) -> impl Iterator<Item = Arc<dyn TicketValidator>> {
    rule.validators().iter().cloned()
}
