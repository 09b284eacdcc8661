//! Feeds network and timer events to the catalog's state machine and performs the I/O it requests.

use {
    super::{
        authority::node_key,
        io::{
            batch::Batch,
            gossip::{Gossip, Neighbor},
            transport::{Arrived, Transport},
        },
        joins::{Candidate, Joins},
        state::{Action, State, Timer},
    },
    crate::{
        transport::links::LinkEvent,
        util::{Backoff, PeerId, random_u64},
    },
    bytes::Bytes,
    futures::StreamExt,
    iroh::{EndpointAddr, Watcher},
    mosaik_protocol::catalog::{Input, LinkLoss},
    std::{
        collections::{BTreeMap, BTreeSet, HashSet, VecDeque},
        iter,
        sync::Arc,
        time::Duration,
    },
    tokio::{
        sync::{broadcast, mpsc},
        time::Instant,
    },
};

const MAX_BATCH: usize = 64;
/// Backoff bounds for rejoining the gossip overlay while this node has no neighbours.
const REJOIN_MIN: Duration = Duration::from_secs(1);
const REJOIN_MAX: Duration = Duration::from_secs(10);
const REJOIN_PEERS: usize = 3;
/// Mean interval between checks for another process that uses this node's key.
const DUPLICATE_CHECK_INTERVAL: Duration = Duration::from_secs(4);
const IDLE_DUPLICATE_CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// How long a starting node waits to learn whether another process is using its key.
const DUPLICATE_CHECK_TIMEOUT: Duration = Duration::from_secs(4);
const MAX_LOST_PEERS: usize = 16;
/// While this node has no gossip neighbour, it sends its updates directly to at most this
/// many peers.
const DIRECT_FANOUT: usize = 8;

/// The task that owns discovery's I/O.
pub(super) struct Driver {
    pub(super) state: Arc<State>,
    pub(super) transport: Transport,
    pub(super) gossip: Gossip,
    pub(super) arrivals: mpsc::Receiver<Arrived>,
    pub(super) neighbor_events: mpsc::Receiver<Neighbor>,
    pub(super) bootstrap: Vec<PeerId>,
    pub(super) rtt_probe_interval: Duration,
    /// Current gossip neighbours. They can differ from `linked`, as gossip has its own connections.
    pub(super) neighbors: BTreeSet<PeerId>,
    pub(super) linked: HashSet<PeerId>,
    /// Addresses of peers to which the connection was lost. This node redials them after its own
    /// network outage, because by then every peer may have forgotten this node.
    pub(super) lost: VecDeque<EndpointAddr>,
    pub(super) joins: Joins,
    /// Queue of addresses to contact because a process there may be using this node's key.
    pub(super) calls: mpsc::Sender<EndpointAddr>,
}

struct Timers {
    /// When each timer that the state has started is due.
    started: BTreeMap<Timer, Instant>,
    who_am_i: Instant,
    /// When to stop waiting to learn whether another process uses this node's key, and join anyway.
    duplicate_check: Option<Instant>,
    rejoin: Instant,
    rejoin_delay: Backoff,
    measure: Instant,
}

impl Driver {
    pub(super) async fn run(mut self) {
        let links = self.transport.links().clone();
        let mut link_events = links.events();
        let Some(endpoint) = links.endpoint() else {
            return;
        };
        let mut addresses = endpoint.watch_addr().stream();
        let mut connectivity = links.connectivity();
        drop(endpoint);
        let mut timers = Timers {
            started: BTreeMap::new(),
            who_am_i: Instant::now() + DUPLICATE_CHECK_INTERVAL,
            duplicate_check: None,
            rejoin: Instant::now() + REJOIN_MIN,
            rejoin_delay: Backoff::new(REJOIN_MIN, REJOIN_MAX),
            measure: Instant::now() + self.measure_delay(),
        };
        self.relink();
        if self.state.is_suspended() {
            for peer in self.linked.clone() {
                self.start_duplicate_check(peer, &mut timers);
            }
        }
        loop {
            let machine = self.state.next_deadline();
            let wake_at = timers.next(self.is_alone(), self.joins.due()).min(machine);
            let is_suspended = self.state.is_suspended();
            tokio::select! {
                biased;
                () = self.state.wake.notified() => {}
                Some(first) = self.arrivals.recv(), if !is_suspended => self.take_arrivals(first),
                Some(change) = self.neighbor_events.recv(), if !is_suspended => self.neighbor(change),
                event = link_events.recv() => match event {
                    Ok(event) => {
                        if let LinkEvent::Up(peer) = event && is_suspended {
                            self.start_duplicate_check(peer, &mut timers);
                        }
                        self.link(event);
                    }
                    Err(broadcast::error::RecvError::Lagged(_)) => self.relink(),
                    Err(broadcast::error::RecvError::Closed) => return,
                },
                Some(address) = addresses.next() => {
                    self.state.update_local(|entry| {
                        entry.update_address(address).expect("the endpoint keeps its id")
                    });
                }
                Ok(()) = connectivity.changed() => {
                    timers.hurry_rejoin();
                    // This machine's network changed, which probably broke its connections, so
                    // contact a few peers again. Any that responds announces this node to the rest.
                    for peer in self.some_peers() {
                        self.transport.who_am_i(peer);
                    }
                    for address in &self.lost {
                        self.transport.who_am_i(address.clone());
                    }
                }
                () = tokio::time::sleep_until(wake_at) => self.on_timer(&mut timers),
            }
            self.act(&mut timers);
        }
    }

    fn take_arrivals(&mut self, first: Arrived) {
        let mut inputs = Vec::with_capacity(MAX_BATCH.min(1 + self.arrivals.len()));
        // Hold each message's memory permit until its input has been handled.
        let mut reservations = Vec::with_capacity(inputs.capacity());
        let arrivals = iter::once(first).chain(iter::from_fn(|| self.arrivals.try_recv().ok()));
        for Arrived { input, reservation } in arrivals.take(MAX_BATCH) {
            inputs.push(input);
            reservations.push(reservation);
        }
        self.state.handle_all(inputs);
    }

    fn act(&mut self, timers: &mut Timers) {
        let mut batch = Batch::default();
        for action in self.state.take_actions() {
            match action {
                Action::Broadcast(bytes) if self.neighbors.is_empty() => self.send_directly(&bytes),
                Action::Broadcast(bytes) => self.gossip.broadcast(bytes),
                Action::Send { peer, bytes } => batch.send(&self.transport, peer, bytes),
                Action::Probe { peer, nonce } => self.transport.probe(peer, nonce),
                Action::Start(timer, after) => {
                    timers.started.insert(timer, Instant::now() + after);
                }
                Action::Discovered => {
                    if self.is_alone() {
                        timers.hurry_rejoin();
                    }
                }
                Action::Join(candidate) => self.request_neighbor(candidate),
                Action::Call(address) => {
                    // If the queue is full, drop the address: the process that may be using this
                    // node's key will be reported again.
                    let _ = self.calls.try_send(address);
                }
                // `done` must be signalled after all earlier actions are dispatched. Only
                // broadcasts can still be waiting, in the gossip task's queue, so send `done`
                // through the same queue.
                Action::Acknowledge(done) => self.gossip.acknowledge(done),
            }
        }
    }

    /// Asks `peer` for its copy of this node's entry, to detect another process with the same key.
    fn start_duplicate_check(&self, peer: PeerId, timers: &mut Timers) {
        timers
            .duplicate_check
            .get_or_insert_with(|| Instant::now() + DUPLICATE_CHECK_TIMEOUT);
        self.transport.who_am_i(peer);
    }

    /// Asks a peer to become a gossip neighbour, now or after a delay.
    fn request_neighbor(&mut self, candidate: Candidate) {
        let known = self.state.snapshot().signed_peers_count();
        if let Some(peer) = self.joins.add(candidate, known, !self.neighbors.is_empty()) {
            self.gossip.join(vec![peer]);
        }
    }

    /// Returns whether this node has no gossip neighbour and is not waiting to ask for one.
    fn is_alone(&self) -> bool {
        self.neighbors.is_empty() && self.joins.due().is_none()
    }

    /// Sends a broadcast message directly to some connected peers, bypassing gossip. Other
    /// peers receive the update through catalog syncs.
    fn send_directly(&self, gossip: &Bytes) {
        let Some(message) = self.state.as_direct(gossip) else {
            return;
        };
        // Use existing links only, to avoid dialling peers that have left.
        let links = self.transport.links().connected().into_iter();
        for peer in links.take(DIRECT_FANOUT) {
            self.transport.send(peer, message.clone());
        }
    }

    fn on_timer(&mut self, timers: &mut Timers) {
        let now = Instant::now();
        if timers.duplicate_check.take_if(|at| *at <= now).is_some() {
            self.state.duplicate_check_timed_out();
        }
        if let Some(peers) = self.joins.take_due(now) {
            self.gossip.join(peers);
            timers.rejoin = now + REJOIN_MIN;
        }
        for (timer, _) in timers.started.extract_if(.., |_, at| *at <= now) {
            match timer {
                Timer::ForgetConsumers => self.state.forget_consumers(),
                Timer::Return => self.state.return_after_yielding(),
                Timer::ForgetDuplicate => self.state.forget_duplicate(),
                Timer::Publish => self.state.publish(),
            }
        }
        if self.is_alone() && timers.rejoin <= now {
            // The network's size is unknown until a sync with a new peer has ended.
            if !self.state.is_suspended() && !self.state.is_syncing() {
                self.rejoin();
            }
            timers.rejoin_delay.double();
            timers.rejoin = now + timers.rejoin_delay.delay();
        }
        if timers.who_am_i <= now {
            let interval = if self.state.is_idle() {
                IDLE_DUPLICATE_CHECK_INTERVAL
            } else {
                DUPLICATE_CHECK_INTERVAL
            };
            timers.who_am_i = now + interval.mul_f64(0.5 + random_unit());
            let linked = self.transport.links().connected();
            if let Some(peer) = linked.get(random_below(linked.len().max(1))) {
                self.transport.who_am_i(*peer);
            }
        }
        if timers.measure <= now {
            timers.measure = now + self.measure_delay();
            self.transport.release_links();
            let linked = self.transport.links().connected();
            self.measure(linked);
        }
        self.state.tick();
    }

    fn neighbor(&mut self, change: Neighbor) {
        match change {
            Neighbor::Up(peer) => {
                // This is the first gossip neighbour, so earlier broadcasts reached nobody.
                // Broadcast this node's entry again.
                if self.neighbors.is_empty()
                    && let Some(bytes) = self.state.introduction()
                {
                    self.gossip.broadcast(bytes);
                }
                self.neighbors.insert(peer);
                if !self.state.knows(&peer) {
                    self.state.handle(Input::SyncWith(node_key(&peer)));
                }
            }
            Neighbor::Down(peer) => {
                self.neighbors.remove(&peer);
            }
        }
        self.state
            .metrics
            .gossip_neighbors
            .set(self.neighbors.len() as f64);
    }

    fn link(&mut self, event: LinkEvent) {
        match event {
            LinkEvent::Up(peer) => {
                self.lost.retain(|address| address.id != peer);
                if self.linked.insert(peer) {
                    self.state.handle(Input::LinkUp(node_key(&peer)));
                }
                self.measure([peer]);
            }
            LinkEvent::Closed(peer) => {
                if self.linked.remove(&peer) {
                    self.link_down(&peer, LinkLoss::Closed);
                }
            }
            LinkEvent::Silent(peer) => self.state.handle(Input::Silent(node_key(&peer))),
            LinkEvent::Lost(peer) => {
                self.linked.remove(&peer);
                if let Some(entry) = self.state.snapshot().get(&peer) {
                    self.lost.truncate(MAX_LOST_PEERS - 1);
                    self.lost.push_front(entry.address().clone());
                }
                self.link_down(&peer, LinkLoss::Lost);
            }
        }
    }

    fn link_down(&self, peer: &PeerId, loss: LinkLoss) {
        self.state.handle(Input::LinkDown {
            peer: node_key(peer),
            loss,
        });
    }

    /// Rereads the set of connected peers, after some connect or disconnect events were missed.
    fn relink(&mut self) {
        let now: HashSet<PeerId> = self.transport.links().connected().into_iter().collect();
        let gone: Vec<PeerId> = self.linked.difference(&now).copied().collect();
        let new: Vec<PeerId> = now.difference(&self.linked).copied().collect();
        for peer in gone {
            self.link(LinkEvent::Closed(peer));
        }
        for peer in new {
            self.link(LinkEvent::Up(peer));
        }
    }

    /// Asks some known peers to become gossip neighbours.
    fn rejoin(&mut self) {
        for peer in self.some_peers() {
            self.request_neighbor(Candidate::Chosen(peer));
        }
    }

    fn some_peers(&self) -> Vec<PeerId> {
        let catalog = self.state.snapshot();
        let mut known: Vec<PeerId> = catalog.signed_peers().map(|entry| *entry.id()).collect();
        let mut chosen = Vec::with_capacity(REJOIN_PEERS + 1);
        while chosen.len() < REJOIN_PEERS && !known.is_empty() {
            chosen.push(known.swap_remove(random_below(known.len())));
        }
        // Also pick a bootstrap peer, which may be the only way to reach peers not yet discovered.
        if let Some(peer) = self
            .bootstrap
            .get(random_below(self.bootstrap.len().max(1)))
            && !chosen.contains(peer)
        {
            chosen.push(*peer);
        }
        chosen
    }

    fn measure(&self, peers: impl IntoIterator<Item = PeerId>) {
        let links = self.transport.links();
        let samples: Vec<Input> = peers
            .into_iter()
            .filter_map(|peer| {
                let rtt = links.rtt(&peer)?;
                Some(Input::RttSample {
                    peer: node_key(&peer),
                    rtt,
                })
            })
            .collect();
        self.state.handle_all(samples);
    }

    /// Returns a random delay of 0.5 to 1.5 times the probe interval.
    fn measure_delay(&self) -> Duration {
        let part = 0.5 + random_below(1_000) as f64 / 1_000.0;
        self.rtt_probe_interval
            .min(Duration::from_hours(1))
            .mul_f64(part)
    }
}

impl Timers {
    fn next(&self, alone: bool, join: Option<Instant>) -> Instant {
        let rejoin = alone.then_some(self.rejoin);
        [self.duplicate_check, join, rejoin]
            .into_iter()
            .flatten()
            .chain(self.started.values().copied())
            .fold(self.measure.min(self.who_am_i), Instant::min)
    }

    fn hurry_rejoin(&mut self) {
        let soon = Instant::now() + REJOIN_MIN;
        if self.rejoin > soon {
            self.rejoin = soon;
            self.rejoin_delay.reset();
        }
    }
}

/// Returns a random number from 0 to 1. Not for cryptographic use.
pub(super) fn random_unit() -> f64 {
    random_below(1 << 20) as f64 / f64::from(1 << 20)
}

/// Returns a random number below `bound`, which must not be zero. Not for cryptographic use.
pub(super) fn random_below(bound: usize) -> usize {
    (random_u64() % bound as u64) as usize
}
