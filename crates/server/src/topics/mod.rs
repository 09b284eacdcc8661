//! A server's topics (ADR 41).
//!
//! The keepers' registry lists the topics, and assigns each to a `log`. The log applies commands to
//! the topic's `store`, which queues records for the `files`, and the `agenda` runs the background
//! tasks. Clients do not join a log: they send `requests`.

mod admin;
mod admission;
mod agenda;
mod bundles;
mod creating;
mod delaying;
mod disks;
mod files;
mod grants;
mod leading;
mod letters;
mod listing;
mod log;
mod losses;
mod maintenance;
mod marks;
mod moving;
pub(crate) mod offline;
mod opening;
mod pending;
mod polling;
mod quotas;
mod reading;
mod reconciling;
mod repairs;
mod replica;
mod report;
mod requests;
mod rules;
mod scanning;
mod splitting;
mod store;
mod throttle;

use {
    super::{Server, calls, forwarding::Forwarder, server::already_running},
    agenda::{Agenda, Task},
    core::{convert::Infallible, sync::atomic::AtomicBool},
    disks::Disks,
    log::Site,
    mosaik_groups::{
        Groups,
        naming::{BUNDLES, DISKS, TOPIC_PREFIX, TOPICS},
        sweep::Sweep,
    },
    mosaik_messaging::functions::Functions,
    mosaik_node::{
        Network,
        cluster::{
            Keeper, RoleError,
            positional::{Received, reply},
            refusals,
        },
    },
    mosaik_peers::{
        discovery::Discovery,
        tickets::{Policy, TicketValidator},
        util::inspection::report::Subject,
    },
    mosaik_primitives::Digest,
    mosaik_state::topics::Rules,
    mosaik_storage::segments,
    mosaik_topics::wire::{self, Call, Calls, Refusal},
    opening::Logs,
    parking_lot::RwLock,
    std::{collections::BTreeMap, sync::Arc},
    tokio::sync::Semaphore,
};

pub(super) use log::free_log;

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
    site: Arc<Site>,
    reads: Semaphore,
    /// Whether the server has reached its limit on data in memory.
    is_full: AtomicBool,
    fetching: throttle::FetchThrottle,
}

pub(super) struct TopicServer {
    node: Arc<Node>,
    /// The server's validators, by signature.
    policies: BTreeMap<Digest, Policy>,
    max_groups: u32,
    logs: RwLock<Logs>,
    agenda: Arc<Agenda>,
    pub(super) forwarder: Forwarder,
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
    refusals::stopping().into()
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
    let (directory, agenda) = (
        network.groups().directory().ok_or_else(closed)?,
        Agenda::new(),
    );
    let node = Arc::new(Node {
        keeper: Arc::clone(keeper),
        discovery: network.discovery().clone(),
        groups: network.groups().clone(),
        calls: wire::caller(network.functions()),
        functions: network.functions().clone(),
        disks: Disks::new(network.functions()),
        site: Site::new(directory.join(segments::DIRECTORY), Some(&agenda)),
        reads: Semaphore::new(MAX_DISK_READS),
        is_full: false.into(),
        fetching: throttle::FetchThrottle::default(),
    });
    Ok(Arc::new(TopicServer {
        node,
        policies,
        max_groups: settings.max_collections,
        logs: RwLock::default(),
        agenda,
        forwarder: Forwarder::new(keeper, network.functions()),
    }))
}

/// Keeps and serves the topics until the future is dropped.
pub(super) async fn run(
    host: &Arc<TopicServer>,
    network: &Network,
) -> Result<Infallible, RoleError> {
    let keeper = &host.node.keeper;
    let weak = Arc::downgrade(host);
    let handler = calls::handler(network.functions(), TOPICS, MAX_CALLS);
    let handler = handler.serve(move |call: Received<Call>, context| {
        let host = weak.upgrade();
        reply(async move {
            let host = host.ok_or_else(stopping)?;
            Box::pin(host.reply(call.known()?, context.caller_info(), true)).await
        })
    });
    let weak = Arc::downgrade(host);
    let bundles = calls::handler(network.functions(), BUNDLES, MAX_BUNDLES);
    let bundles = bundles.serve(move |calls: Received<_>, context| {
        let host = weak.upgrade();
        reply(async move {
            let host = host.ok_or_else(stopping)?;
            host.reply_to_all(calls.known()?, context.caller_info())
                .await
        })
    });
    let weak = Arc::downgrade(host);
    let disks = network.functions().handler().with_function_id(DISKS).serve(
        move |question: Received<_>, context| {
            let host = weak.upgrade();
            reply(async move {
                let host = host.ok_or_else(stopping)?;
                Box::pin(host.account(question.known()?, context.caller().id())).await
            })
        },
    );
    let _handlers = handler
        .ok()
        .zip(bundles.ok())
        .zip(disks.ok())
        .ok_or_else(already_running)?;
    let _tasks = Task::ALL.map(|task| {
        let host = Arc::clone(host);
        network.discovery().tasks().spawn_owned(async move {
            host.agenda
                .serve(task, &|store| host.step(task, store))
                .await;
        })
    });
    let opening = async {
        let (mut registry, mut copies) = (keeper.state.clone(), keeper.changed.subscribe());
        let mut sweep = Sweep::default();
        loop {
            host.open_in_turn(&sweep.next(&host.node.groups)).await;
            tokio::select! {
                Ok(()) = copies.changed() => {}
                // A log can be opened again only once its last handle has gone.
                () = tokio::time::sleep(agenda::INTERVAL), if host.lacks_log() => {}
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
        never = Box::pin(host.scrub()) => match never {},
        never = Box::pin(host.follow_registry()) => match never {},
        never = Box::pin(host.split_logs()) => match never {},
        never = Box::pin(host.move_own_topics()) => match never {},
    }
}
