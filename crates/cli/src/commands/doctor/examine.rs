//! Collects the [`Facts`] from a running node, and dials the peers that it hears of.

use {
    super::{DoctorArgs, Facts},
    crate::inspection::{
        Watcher,
        overview::{NodeState, Problem},
    },
    core::time::Duration,
    mosaik::{
        Network, PeerId,
        discovery::{Attempt, Discovery, FoundBy, Obstacle, Seed},
        inspect::problem_kind,
        network::PeerPath,
    },
    std::collections::{BTreeMap, BTreeSet},
    tokio::{
        task::JoinSet,
        time::{Instant, sleep},
    },
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long to keep searching once the result seems final, because more peers may appear,
/// or a peer that refused this node may still admit it.
const GRACE: Duration = Duration::from_millis(500);
/// How long to wait for a connection to a relay, or for the reason why there is none, counted from
/// the start of the search. The wait applies even if peers have already been reached.
const RELAY_TIMEOUT: Duration = Duration::from_secs(8);
/// How long a final result waits for peers that were not asked for.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_DIALS: usize = 32;

/// The dials to the peers in the catalog. An entry proves nothing, because any peer may have passed it on.
#[derive(Default)]
struct Dials {
    attempts: BTreeMap<PeerId, Attempt>,
    answered: BTreeSet<PeerId>,
    running: JoinSet<(PeerId, Result<(), Option<Obstacle>>)>,
}

impl Dials {
    fn advance(&mut self, discovery: &Discovery, wanted: &[PeerId]) {
        while let Some(Ok((peer, outcome))) = self.running.try_join_next() {
            match outcome {
                Ok(()) => {
                    self.answered.insert(peer);
                }
                Err(obstacle) => {
                    self.attempts
                        .entry(peer)
                        .and_modify(|it| it.obstacle = obstacle);
                }
            }
        }
        for entry in discovery.catalog().peers() {
            let (peer, address) = (*entry.id(), entry.address());
            if !self.attempts.contains_key(&peer)
                && (self.running.len() < MAX_DIALS || wanted.contains(&peer))
            {
                self.attempts
                    .insert(peer, Attempt::new(address.clone(), FoundBy::Address));
                let synced = discovery.sync_with(address.clone());
                self.running.spawn(async move {
                    (peer, synced.await.map_err(|error| Obstacle::of(&error)))
                });
            }
        }
    }

    /// Adds the dials to discovery's own attempts, which lack the address of a peer that was given by id.
    fn complete(&self, attempts: &mut Vec<Attempt>) {
        for (peer, dial) in &self.attempts {
            match attempts.iter_mut().find(|it| it.address.id == *peer) {
                Some(known) if known.address.is_empty() => known.address = dial.address.clone(),
                Some(_) => {}
                None => attempts.push(dial.clone()),
            }
        }
    }
}

pub(super) async fn examine(network: &Network, args: &DoctorArgs, seeds: &[Seed]) -> Facts {
    let wanted: Vec<_> = seeds.iter().filter_map(Seed::id).collect();
    let collect = |dials: &Dials, here| {
        let discovery = network.discovery();
        let mut attempts = discovery.attempts();
        dials.complete(&mut attempts);
        let refuses = |peer: &PeerId| {
            let mut attempts = attempts.iter();
            attempts.any(|at| at.address.id == *peer && at.obstacle.is_some())
        };

        let status = network.status();
        let relayed = status
            .peers
            .iter()
            .filter(|it| matches!(it.path, PeerPath::Relay(_)));
        let home = status.relay.filter(|relay| relay.is_connected);
        let failed = status.failed_relays.into_iter();
        let failed = failed.filter_map(|relay| Some(format!("{}: {}", relay.url, relay.problem?)));
        Facts {
            name: args.network.network.clone(),
            id: *network.network_id(),
            preset: network.preset(),
            audience: network.audience(),
            own: network.local().addr(),
            reached: dials
                .answered
                .iter()
                .copied()
                .filter(|peer| !refuses(peer))
                .collect(),
            relayed: relayed.map(|it| it.id).collect(),
            known: discovery.catalog().peers().map(|it| *it.id()).collect(),
            seeds: discovery.seeds(),
            wanted: wanted.clone(),
            attempts,
            dht: discovery.dht().borrow().clone(),
            relays: args
                .network
                .relays
                .iter()
                .map(ToString::to_string)
                .collect(),
            connected_relay: home.map(|relay| relay.url.to_string()),
            failed_relays: failed.collect(),
            here,
            unseen: Vec::new(),
        }
    };
    let started = Instant::now();
    let mut since = None;
    let mut dials = Dials::default();
    while started.elapsed() < args.wait {
        dials.advance(network.discovery(), &wanted);
        let facts = collect(&dials, BTreeMap::new());
        let grace = if dials.running.is_empty() {
            GRACE
        } else {
            OTHERS_TIMEOUT
        };
        let is_relay_due = facts.awaits_relay() && started.elapsed() < RELAY_TIMEOUT;
        if is_relay_due || !facts.is_certain() {
            since = None;
        } else if since.get_or_insert_with(Instant::now).elapsed() > grace {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    let here = tokio::task::spawn_blocking(Discovery::networks_on_this_machine).await;
    let mut here = here.unwrap_or_default();
    here.retain(|_, peers| {
        peers.remove(&network.local().id());
        !peers.is_empty()
    });
    let facts = collect(&dials, here);
    Facts {
        unseen: unseen(&args.network.network).await,
        ..facts
    }
}

/// Inspects the network's nodes on this machine, including the command's own, which knows the servers.
async fn unseen(network: &str) -> Vec<Problem> {
    let mut watcher = Watcher::local(Some(network));
    let mut overview = watcher.next().await;
    // A node that has not answered by the next overview counts as silent.
    if overview
        .nodes
        .iter()
        .any(|node| node.is_local && node.state == NodeState::Uninspected)
    {
        overview = watcher.next().await;
    }
    let kinds = [
        problem_kind::UNSERVED_DATA,
        problem_kind::UNINSPECTED_SERVERS,
        problem_kind::NO_SERVER,
    ];
    overview
        .problems
        .retain(|problem| kinds.contains(&&*problem.kind));
    overview.problems
}
