//! A consumer's coordinator, which chooses the producers to subscribe to as the catalog changes.

use {
    super::{
        ConsumerEvent,
        builder::{Advertisement, Shared},
        nearness::{self, Measuring},
        worker::{self, Target, Unwanted},
    },
    mosaik_peers::{
        discovery::{Catalog, eligibility::Eligibility},
        peer::{PeerEntryVersion, PeerInfo},
        tickets::Expiration,
        util::PeerId,
    },
    mosaik_primitives::{Tag, UniqueId},
    std::{
        collections::{BTreeSet, HashMap, HashSet},
        sync::Arc,
    },
    tokio::sync::watch,
    tokio_util::task::AbortOnDropHandle,
};

struct Worker {
    target: watch::Sender<Target>,
    /// The entry version last sent to the worker, or `None` if the producer has left.
    version: Option<PeerEntryVersion>,
    #[expect(dead_code, reason = "dropping it aborts the task")]
    task: AbortOnDropHandle<()>,
}

impl Worker {
    fn is_expired(&self) -> bool {
        self.target.borrow().expiration.is_expired()
    }

    /// Records the reason. Dropping the worker then ends its subscription.
    fn end(&self, why: Unwanted) {
        self.target.send_if_modified(|target| {
            target.unwanted = Some(why);
            false
        });
    }
}

/// Closes the queue when the coordinator ends, however it ends.
struct CloseQueue(Arc<Shared>);

impl CloseQueue {
    fn open(shared: Arc<Shared>) -> Self {
        shared.meter.active.increment(1.0);
        Self(shared)
    }
}

impl Drop for CloseQueue {
    fn drop(&mut self) {
        self.0.meter.active.decrement(1.0);
        self.0.queue.close();
    }
}

/// Keeps a worker for every eligible producer until the consumer or its network ends.
///
/// Only producers that are no longer admitted are disconnected here. A producer that leaves the
/// catalog or stops advertising the stream ends its subscriptions itself, or its link is lost.
pub(super) async fn run(shared: Arc<Shared>, _wanted: Advertisement) {
    let _close = CloseQueue::open(Arc::clone(&shared));
    let discovery = shared.streams.0.discovery.clone();
    let has_preferred = shared.preferred.is_some();
    let mut eligibility = Eligibility::new(&discovery, &shared.policy);
    eligibility.is_periodic |= has_preferred;
    let catalog = discovery.catalog_watch();
    let mut credentials = Credentials::of(&catalog.borrow());
    let mut workers: HashMap<PeerId, Worker> = HashMap::new();
    let mut refused = Refused::new();
    let mut sources = shared.sources.updates();
    loop {
        let now = Credentials::of(&catalog.borrow());
        sources.mark_unchanged();
        eligibility.follows_rtts = reconcile(
            &shared,
            &mut workers,
            &mut refused,
            &mut eligibility.measuring,
        );
        if credentials != now {
            credentials = now;
            // Our credentials changed, so wake the workers to retry any refused subscriptions.
            for worker in workers.values() {
                worker.target.send_modify(|_| {});
            }
        }
        tokio::select! {
            () = shared.streams.0.closing.cancelled() => return,
            is_running = eligibility.changed() => {
                if !is_running {
                    return;
                }
            }
            // A worker has ended. Check whether its producer has returned and needs a new one.
            () = shared.recheck.notified() => {}
            // Switch away from a preferred producer when it fails, and back when it returns.
            Ok(()) = sources.changed(), if has_preferred => {}
        }
    }
}

/// The tags and ticket ids of this node, which producers check before admitting it.
#[derive(PartialEq)]
struct Credentials {
    tags: BTreeSet<Tag>,
    tickets: BTreeSet<UniqueId>,
}

impl Credentials {
    fn of(catalog: &Catalog) -> Self {
        let local = catalog.local();
        Self {
            tags: local.tags().clone(),
            tickets: local.tickets().keys().copied().collect(),
        }
    }
}

/// Maps each producer whose tickets were rejected to the reason last reported for it.
type Refused = HashMap<PeerId, &'static str>;

/// Starts and stops workers so that each eligible producer has one. Returns whether the choice of
/// producers depends on round-trip times.
fn reconcile(
    shared: &Arc<Shared>,
    workers: &mut HashMap<PeerId, Worker>,
    refused: &mut Refused,
    measuring: &mut Measuring,
) -> bool {
    let discovery = &shared.streams.0.discovery;
    let wanted = |peer: &PeerInfo| discovery.is_eligible(peer) && shared.policy.is_met(peer);
    let mut gone: HashSet<PeerId> = workers.keys().copied().collect();
    let refused_before = std::mem::take(refused);
    let mut unmeasured = Vec::new();
    let mut admitted = Vec::new();
    let mut rtt_decides = false;
    for peer in discovery.infos() {
        let id = *peer.id();
        if !peer.streams().contains(&shared.config.stream_id) {
            continue;
        }
        gone.remove(&id);
        let is_preferred = |peer: &PeerInfo| shared.preferred.as_ref().map(|best| best.rank(peer));
        let decides = nearness::decides(&peer, wanted) || nearness::decides(&peer, is_preferred);
        rtt_decides |= decides;
        let is_wanted = wanted(&peer);
        let denial = match is_wanted.then(|| shared.policy.known(&peer)) {
            // The producer's tickets are still being validated, so keep any existing subscription.
            Some(None) => {
                refused.extend(refused_before.get_key_value(&id));
                continue;
            }
            Some(Some(Ok(expiration))) => {
                if decides && shared.preferred.is_some() {
                    unmeasured.push(peer.clone());
                }
                admitted.push((peer, expiration));
                continue;
            }
            Some(Some(Err(why))) => Some(why),
            None => None,
        };
        match (workers.remove(&id), &denial) {
            (Some(worker), _) => {
                worker.end(denial.clone().map_or(Unwanted::Other, Unwanted::Denied));
            }
            (None, Some(why)) if refused_before.get(&id) != Some(&why.label()) => {
                let reason = worker::not_allowed(why);
                shared.emit(ConsumerEvent::Refused {
                    producer: id,
                    reason,
                });
            }
            (None, _) => {}
        }
        refused.extend(denial.map(|why| (id, why.label())));
        if decides && !is_wanted {
            unmeasured.push(peer);
        }
    }
    measuring.set(&unmeasured);
    let best = shared.preferred.as_ref();
    let chosen = best.map(|best| best.choose(&mut admitted, &shared.sources));
    let others = admitted.split_off(chosen.unwrap_or(admitted.len()));
    for (peer, expiration) in admitted {
        assign(shared, workers, peer, expiration);
    }
    for (peer, _) in others {
        if let Some(worker) = workers.remove(peer.id()) {
            worker.end(Unwanted::Other);
        }
    }
    workers.retain(|peer, worker| {
        if gone.contains(peer) {
            // A producer must not outlast its ticket by leaving the catalog.
            let entry = discovery
                .entry(peer)
                .unwrap_or_else(|| worker.target.borrow().info.clone());
            if let Some(Err(why)) = shared.policy.known_by_tickets(&entry) {
                worker.end(Unwanted::Denied(why));
                return false;
            }
            worker
                .target
                .send_if_modified(|target| std::mem::take(&mut target.advertised));
            worker.version = None;
        }
        !worker.target.is_closed()
    });
    rtt_decides
}

/// Updates a producer's worker, or spawns one.
fn assign(
    shared: &Arc<Shared>,
    workers: &mut HashMap<PeerId, Worker>,
    info: PeerInfo,
    expiration: Expiration,
) {
    let id = *info.id();
    let version = Some(info.update_version());
    let target = Target {
        info,
        expiration,
        unwanted: None,
        advertised: true,
    };
    match workers
        .get_mut(&id)
        .filter(|worker| !worker.target.is_closed())
    {
        Some(worker) if worker.version == version && !worker.is_expired() => {
            // Update the expiry without waking the worker, because waking would cut its backoff
            // short.
            worker.target.send_if_modified(|target| {
                target.expiration = expiration;
                false
            });
        }
        Some(worker) => {
            worker.version = version;
            worker.target.send_replace(target);
        }
        None => {
            shared.sources.expect(id);
            let (target, targets) = watch::channel(target);
            let work = worker::run(Arc::clone(shared), targets);
            let task = shared.streams.0.links.tasks().spawn_owned(work);
            workers.insert(
                id,
                Worker {
                    target,
                    version,
                    task,
                },
            );
        }
    }
}
