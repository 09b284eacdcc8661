//! A server's topics (ADR 41).
//!
//! The keepers' registry lists the topics, and each has a group. Its `machine` applies commands to
//! the state and queues records for the `files`. Clients do not join that group: they send
//! `requests`.

mod admin;
mod admission;
mod bundles;
mod delaying;
mod disks;
mod files;
mod grants;
mod idle;
mod leading;
mod letters;
mod losses;
mod machine;
mod maintenance;
mod marks;
mod pending;
mod polling;
mod quotas;
mod reading;
mod repairs;
mod replica;
mod report;
mod requests;
mod rules;
mod scanning;
pub(crate) mod stored;
mod throttle;

use {
    super::Server,
    crate::{
        compat::{envelope::Envelope, topics::Fault},
        discovery::Discovery,
        functions::Functions,
        groups::{
            Groups, WAKING,
            naming::{BUNDLES, DISKS, TOPIC_PREFIX, TOPICS},
            sweep::{Scope, Sweep},
        },
        network::{
            Network,
            keepers::{Keeper, RoleError},
        },
        tickets::{Policy, TicketValidator},
        topics::{
            Error,
            wire::{self, Call, Calls, Refusal},
        },
        util::inspection::report::Subject,
    },
    core::{convert::Infallible, sync::atomic::AtomicBool},
    disks::Disks,
    mosaik_primitives::Digest,
    mosaik_state::topics::Rules,
    mosaik_storage::segments,
    parking_lot::Mutex,
    replica::Replica,
    std::{
        collections::BTreeMap,
        path::PathBuf,
        sync::{Arc, Weak},
    },
    tokio::{sync::Semaphore, time::timeout},
    tokio_util::task::AbortOnDropHandle,
};

/// The most concurrent calls. Each waiting reader or worker is one.
const MAX_CALLS: usize = 8_192;
/// The most concurrent bundles. A client whose bundle is refused sends the requests one by one.
const MAX_BUNDLES: usize = 256;
const MAX_DISK_READS: usize = 8;

/// What the topics of one server share.
struct Node {
    keeper: Arc<Keeper>,
    discovery: Discovery,
    groups: Groups,
    calls: Calls,
    functions: Functions,
    disks: Disks,
    directory: PathBuf,
    reads: Semaphore,
    /// Whether the server has reached its limit on data in memory.
    is_full: AtomicBool,
    scrubbing: tokio::sync::Mutex<()>,
    fetching: throttle::FetchThrottle,
}

/// A topic with its background task.
type Running = (Arc<Replica>, AbortOnDropHandle<()>);

pub(super) struct TopicServer {
    this: Weak<Self>,
    node: Arc<Node>,
    /// The server's validators, by signature.
    policies: BTreeMap<Digest, Policy>,
    max_groups: u32,
    topics: Mutex<BTreeMap<String, Running>>,
}

fn topic_names<'a>(
    descriptions: impl IntoIterator<Item = (&'a Digest, &'a Vec<u8>)>,
) -> Vec<String> {
    let names = descriptions
        .into_iter()
        .filter_map(|(_, description)| description.strip_prefix(TOPIC_PREFIX));
    names
        .map(|name| String::from_utf8_lossy(name).into_owned())
        .collect()
}

fn stopping() -> Refusal {
    Refusal::offline("the server is stopping")
}

pub(super) fn host(
    network: &Network,
    keeper: &Arc<Keeper>,
    settings: &Server,
) -> Result<Arc<TopicServer>, RoleError> {
    let closed = || RoleError("the network is closed".into());
    let policies = settings.validators.0.iter().map(|validator| {
        let policy = Policy::new(
            network.network_id(),
            "a topic's clients",
            |_| true,
            core::slice::from_ref(validator),
        );
        (
            validator.signature(),
            policy.recording(
                network.discovery().links().probes(),
                "function",
                Subject::of(TOPICS.into()),
            ),
        )
    });
    let policies = policies
        .flat_map(|(signature, policy)| {
            [
                (Rules::for_workers(&signature), policy.clone()),
                (signature, policy),
            ]
        })
        .collect();
    let node = Arc::new(Node {
        keeper: Arc::clone(keeper),
        discovery: network.discovery().clone(),
        groups: network.groups().clone(),
        calls: wire::caller(network.functions()),
        functions: network.functions().clone(),
        disks: Disks::new(network.functions()),
        directory: network
            .groups()
            .directory()
            .ok_or_else(closed)?
            .join(segments::DIRECTORY),
        reads: Semaphore::new(MAX_DISK_READS),
        is_full: false.into(),
        scrubbing: tokio::sync::Mutex::new(()),
        fetching: throttle::FetchThrottle::default(),
    });
    Ok(Arc::new_cyclic(|this| TopicServer {
        this: this.clone(),
        node,
        policies,
        max_groups: settings.max_collections,
        topics: Mutex::default(),
    }))
}

/// Keeps and serves the topics until the future is dropped.
pub(super) async fn run(
    host: &Arc<TopicServer>,
    network: &Network,
) -> Result<Infallible, RoleError> {
    let keeper = &host.node.keeper;
    let (weak, handler) = (
        Arc::downgrade(host),
        network.functions().handler().with_function_id(TOPICS),
    );
    let handler =
        handler
            .with_max_concurrent(MAX_CALLS)
            .serve(move |call: Envelope<Call>, context| {
                let host = weak.upgrade();
                async move {
                    let host = host.ok_or_else(stopping).map_err(Fault::encode)?;
                    Box::pin(host.reply(call, context.caller_info(), true))
                        .await
                        .map_err(Fault::encode)
                }
            });
    let (weak, bundles) = (
        Arc::downgrade(host),
        network.functions().handler().with_function_id(BUNDLES),
    );
    let bundles = bundles
        .with_max_concurrent(MAX_BUNDLES)
        .serve(move |calls, context| {
            let host = weak.upgrade();
            async move {
                let host = host.ok_or_else(stopping).map_err(Fault::encode)?;
                host.reply_to_all(calls, context.caller_info())
                    .await
                    .map_err(Fault::encode)
            }
        });
    let weak = Arc::downgrade(host);
    let disks =
        network
            .functions()
            .handler()
            .with_function_id(DISKS)
            .serve(move |question, context| {
                let host = weak.upgrade();
                async move {
                    let host = host.ok_or_else(stopping).map_err(Fault::encode)?;
                    Box::pin(host.account(question, context.caller().id()))
                        .await
                        .map_err(Fault::encode)
                }
            });
    let _handlers = handler
        .ok()
        .zip(bundles.ok())
        .zip(disks.ok())
        .ok_or_else(|| RoleError("the node already runs a server".into()))?;
    let opening = async {
        let (mut registry, mut copies) = (keeper.state.clone(), keeper.changed.subscribe());
        let mut sweep = Sweep::default();
        loop {
            host.open_in_turn(&sweep.next(&host.node.groups)).await;
            tokio::select! {
                Ok(()) = copies.changed() => {}
                changed = registry.changed() => if changed.is_err() {
                    return RoleError(keeper.stopped().await);
                },
            }
        }
    };
    tokio::select! {
        biased;
        stopped = opening => Err(stopped),
        never = Box::pin(host.follow_disks()) => match never {},
        never = Box::pin(host.review_in_turn()) => match never {},
    }
}

impl TopicServer {
    /// Like `open_recorded`, but a few topics at a time. A request opens its topic at once.
    async fn open_in_turn(&self, scope: &Scope) {
        let Node { keeper, groups, .. } = &*self.node;
        let closed = keeper.openable(scope, |id, bytes| {
            !bytes.starts_with(TOPIC_PREFIX) || groups.has_joined(id)
        });
        for batch in closed.chunks_exact(WAKING) {
            let batch = Scope::Only(batch.iter().map(|(id, _)| *id).collect());
            self.open_recorded(&batch).await;
            keeper.pace(&batch).await;
        }
        self.open_recorded(scope).await;
    }

    async fn open_recorded(&self, scope: &Scope) {
        let _lifecycle = self.node.keeper.lifecycle.lock().await;
        self.open_while_locked(scope);
    }

    fn open_while_locked(&self, scope: &Scope) {
        let is_dropped = |(replica, _): &Running| replica.group.shared().is_dropped();
        if *scope == Scope::All {
            self.topics.lock().retain(|_, running| !is_dropped(running));
        }
        let keeper = &self.node.keeper;
        let listed = keeper.openable(scope, |_, bytes| !bytes.starts_with(TOPIC_PREFIX));
        for name in topic_names(listed.iter().map(|(id, bytes)| (id, bytes))) {
            if self.topics.lock().get(&name).is_some_and(is_dropped) {
                self.topics.lock().remove(&name);
            }
            self.topics.lock().entry(name).or_insert_with_key(|name| {
                let replica = Arc::new(Replica::open(&self.node, name));
                let (own, host) = (Arc::clone(&replica), self.this.clone());
                let task = self.node.discovery.tasks().spawn_owned(async move {
                    tokio::join!(
                        own.follow_leadership(),
                        own.maintain_files(),
                        own.tick(),
                        own.tick_when_due(),
                        own.free_the_log(),
                        own.review_leading(),
                        own.move_dead_letters(&host)
                    );
                });
                (replica, task)
            });
        }
    }

    /// Returns every topic that any keeper has recorded.
    async fn all(&self) -> Result<Vec<Arc<Replica>>, Refusal> {
        self.node.keeper.refresh().await?;
        let (mut names, mut all) = (
            topic_names(&self.node.keeper.state.borrow().descriptions),
            Vec::new(),
        );
        names.sort();
        for name in names {
            all.extend(self.find(&name).await?);
        }
        Ok(all)
    }

    fn get(&self, name: &str) -> Option<Arc<Replica>> {
        let replica = Arc::clone(&self.topics.lock().get(name)?.0);
        (self.node.keeper.is_listed(replica.group.id()) && !replica.group.shared().is_dropped())
            .then_some(replica)
    }

    async fn find(&self, name: &str) -> Result<Option<Arc<Replica>>, Refusal> {
        if let Some(replica) = self.get(name) {
            return Ok(Some(replica));
        }
        let keeper = &self.node.keeper;
        keeper.refresh().await?;
        let (id, mut copies) = (replica::group_id(name), keeper.changed.subscribe());
        let opened = timeout(wire::POLL, async {
            while keeper.state.borrow().descriptions.contains_key(&id) {
                self.open_recorded(&Scope::Only([id].into())).await;
                if let Some(replica) = self.get(name) {
                    return Some(replica);
                }
                copies.changed().await.ok()?;
            }
            None
        });
        opened
            .await
            .map_err(|_| Refusal::offline("the server is opening the topic"))
    }

    async fn create(&self, name: &str) -> Result<Arc<Replica>, Refusal> {
        if self.get(name).is_none() {
            let description = [TOPIC_PREFIX, name.as_bytes()].concat();
            self.node
                .keeper
                .describe(replica::group_id(name), description, self.max_groups)
                .await?;
        }
        let replica = self.find(name).await?.ok_or(Error::NotFound)?;
        self.give_slot(&replica).await?;
        Ok(replica)
    }

    /// Creates a topic that holds no slot yet, because a worker's mistyped name must not use up
    /// those of publishers.
    async fn create_tentatively(&self, name: &str) -> Result<Arc<Replica>, Refusal> {
        let description = [TOPIC_PREFIX, name.as_bytes()].concat();
        self.node
            .keeper
            .describe_tentatively(replica::group_id(name), description, self.max_groups)
            .await?;
        Ok(self.find(name).await?.ok_or(Error::NotFound)?)
    }

    async fn give_slot(&self, replica: &Replica) -> Result<(), Refusal> {
        let given = self
            .node
            .keeper
            .give_slot(replica.group.id(), self.max_groups);
        Ok(given.await?)
    }
}
