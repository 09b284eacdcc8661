//! A server's topics (ADR 41).
//!
//! The keepers' registry lists the topics, and each has a group. Its `machine` applies commands to the state and queues
//! records for the `files`. Clients do not join that group: they send `requests`.

mod disks;
mod files;
mod leading;
mod losses;
mod machine;
mod marks;
mod polling;
mod reading;
mod replica;
mod report;
mod requests;
pub(crate) mod stored;
mod upkeep;

use {
    super::{
        Error,
        wire::{self, Call, Calls, Fault},
    },
    crate::{
        discovery::Discovery,
        functions::Functions,
        groups::{
            Groups,
            naming::{DISKS, TOPIC_PREFIX, TOPICS},
        },
        network::{
            Network,
            keepers::{Keeper, Obstacle, RoleError},
        },
        tickets::{Policy, TicketValidator},
        util::inspection::report::Subject,
    },
    core::convert::Infallible,
    disks::Disks,
    mosaik_primitives::Digest,
    mosaik_storage::segments,
    parking_lot::Mutex,
    replica::Replica,
    std::{
        collections::BTreeMap,
        path::PathBuf,
        sync::{Arc, Weak},
    },
    tokio::sync::Semaphore,
    tokio_util::task::AbortOnDropHandle,
};

/// Each waiting reader or worker is one call.
const MAX_CALLS: usize = 8_192;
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
    scrubbing: tokio::sync::Mutex<()>,
}

/// A topic with its background task.
type Running = (Arc<Replica>, AbortOnDropHandle<()>);

struct Host {
    this: Weak<Self>,
    node: Arc<Node>,
    /// The server's validators, by signature.
    policies: BTreeMap<Digest, Policy>,
    max_groups: u32,
    topics: Mutex<BTreeMap<String, Running>>,
}

fn topic_names(descriptions: &BTreeMap<Digest, Vec<u8>>) -> Vec<String> {
    let names = descriptions
        .values()
        .filter_map(|it| it.strip_prefix(TOPIC_PREFIX));
    names
        .map(|name| String::from_utf8_lossy(name).into_owned())
        .collect()
}

fn fault(obstacle: &Obstacle) -> Fault {
    if obstacle.is_refusal {
        Error::invalid(obstacle).into()
    } else {
        Fault::Offline(obstacle.to_string())
    }
}

fn stopping() -> Fault {
    Fault::Offline("the server is stopping".to_owned())
}

/// Keeps and serves the topics until the future is dropped.
pub(crate) async fn run(
    network: &Network,
    keeper: &Arc<Keeper>,
    validators: &[Arc<dyn TicketValidator>],
    max_groups: u32,
) -> Result<Infallible, RoleError> {
    let closed = || RoleError("the network is closed".into());
    let policies = validators.iter().map(|validator| {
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
    let policies = policies.collect();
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
        scrubbing: tokio::sync::Mutex::new(()),
    });
    let host = Arc::new_cyclic(|this| Host {
        this: this.clone(),
        node,
        policies,
        max_groups,
        topics: Mutex::default(),
    });
    let (weak, handler) = (
        Arc::downgrade(&host),
        network.functions().handler().with_function_id(TOPICS),
    );
    let handler = handler
        .with_max_concurrent(MAX_CALLS)
        .serve(move |call: Call, context| {
            let host = weak.upgrade();
            async move {
                let host = host.ok_or_else(stopping)?;
                Box::pin(host.reply(call, context.caller().id())).await
            }
        });
    let weak = Arc::downgrade(&host);
    let disks =
        network
            .functions()
            .handler()
            .with_function_id(DISKS)
            .serve(move |question, context| {
                let host = weak.upgrade();
                async move {
                    Box::pin(
                        host.ok_or_else(stopping)?
                            .account(question, context.caller().id()),
                    )
                    .await
                }
            });
    let _handlers = handler
        .ok()
        .zip(disks.ok())
        .ok_or_else(|| RoleError("the node already runs a server".into()))?;
    let (mut registry, mut following) = (keeper.state.clone(), Box::pin(host.follow_disks()));
    loop {
        host.open_recorded();
        tokio::select! {
            never = &mut following => match never {},
            changed = registry.changed() => if changed.is_err() {
                return Err(RoleError(keeper.stopped().await));
            },
        }
    }
}

impl Host {
    fn open_recorded(&self) {
        let names = topic_names(&self.node.keeper.state.borrow().descriptions);
        for name in names {
            self.topics.lock().entry(name).or_insert_with_key(|name| {
                let replica = Arc::new(Replica::open(&self.node, name));
                let (own, host) = (Arc::clone(&replica), self.this.clone());
                let task = self.node.discovery.tasks().spawn_owned(async move {
                    tokio::join!(
                        own.keep_files(),
                        own.tick(),
                        own.review_leading(),
                        own.move_dead_letters(&host)
                    );
                });
                (replica, task)
            });
        }
    }

    /// Opens every topic that any keeper has recorded.
    async fn refresh(&self) -> Result<(), Fault> {
        self.node.keeper.refresh().await.map_err(|it| fault(&it))?;
        self.open_recorded();
        Ok(())
    }

    async fn find(&self, name: &str) -> Result<Option<Arc<Replica>>, Fault> {
        if !self.topics.lock().contains_key(name) {
            self.refresh().await?;
        }
        Ok(self
            .topics
            .lock()
            .get(name)
            .map(|(replica, _)| Arc::clone(replica)))
    }

    async fn create(&self, name: &str) -> Result<Arc<Replica>, Fault> {
        if !self.topics.lock().contains_key(name) {
            let description = [TOPIC_PREFIX, name.as_bytes()].concat();
            self.node
                .keeper
                .describe(replica::group_id(name), description, self.max_groups)
                .await
                .map_err(|it| fault(&it))?;
        }
        Ok(self.find(name).await?.ok_or(Error::NotFound)?)
    }
}
