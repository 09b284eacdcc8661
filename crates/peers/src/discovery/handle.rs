//! [`Discovery`]: a program's handle to discovery.

use {
    super::{
        AnnounceEvent, Attempt, Catalog, Config, DhtAccess, DhtStatus, Error, Event, Reach, Seed,
        SeedStatus, SharedKey, StartOrder, TicketVersion,
        authority::node_key,
        bootstrap::{dht, introduce::Introducer, mdns, rendezvous, seeds, settling::Settling},
        driver::Driver,
        duplicate::check::Caller,
        gate::Gate,
        held::HeldCounts,
        holders::Holders,
        io::{
            gossip::Gossip,
            lookup::{CatalogLookup, Hints},
            transport::Transport,
            wire::Greeting,
        },
        joins::{Candidate, Joins},
        own_ticket::OwnTicket,
        state::{SeekGuard, State},
    },
    crate::{
        credentials::{Access, Owner},
        peer::{Membership, PeerEntry, PeerInfo, SignedPeerEntry, Ticket, TicketClass},
        primitives::IntoIterOrSingle,
        tickets::TicketValidator,
        transport::{
            Audience, Preset,
            links::{LinkError, Links, Protocol},
            outbound::Outbound,
            tasks::Tasks,
        },
        util::{NetworkId, PeerId, StreamId},
    },
    core::fmt,
    iroh::EndpointAddr,
    mosaik_primitives::{Digest, Tag, UniqueId},
    mosaik_protocol::catalog::Input,
    std::{
        collections::{BTreeMap, BTreeSet, HashSet, VecDeque},
        sync::{Arc, OnceLock, Weak},
        time::Duration,
    },
    tokio::{
        sync::{broadcast, mpsc, watch},
        time::Instant,
    },
};

/// Time limit for fetching the entry of an unknown peer that contacted this node.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
/// Capacity of the queue of addresses to contact because a process there may be using this
/// node's key.
const SUSPECT_QUEUE_CAPACITY: usize = 4;
/// How many connected peers a node asks for their catalogs if it has not received any catalog yet.
const INITIAL_SYNC_PEERS: usize = 3;

/// The peers in the network: the local peer's entry, and the entries of all others. Cheap to clone.
#[derive(Clone)]
pub struct Discovery(Arc<Inner>);

struct Inner {
    config: Config,
    state: Arc<State>,
    introducer: Introducer,
    seeds: Vec<watch::Receiver<SeedStatus>>,
    rendezvous: Option<rendezvous::Rendezvous>,
    dht: Arc<watch::Sender<DhtStatus>>,
    /// Set if the whole network requires tickets.
    own_ticket: OnceLock<Arc<OwnTicket>>,
    access: OnceLock<Arc<Access>>,
    /// The credentials of the parent network, if this one is derived.
    inherited: OnceLock<Arc<Access>>,
    holders: OnceLock<Weak<Holders>>,
    held: HeldCounts,
    ticket_version: TicketVersion,
    reaches_other_machines: bool,
    reach: Reach,
}

impl Discovery {
    pub(super) fn has_default_reach(&self) -> bool {
        self.0.reach.is_default()
    }

    pub(super) fn vouched(&self) -> &super::incompatible::Vouched {
        &self.0.state.attempts.vouched
    }

    /// Returns the status of each [`Seed`] that has a DNS name or lacks an id. The other seeds appear only
    /// in [`attempts`](Self::attempts).
    pub fn seeds(&self) -> Vec<SeedStatus> {
        self.0
            .seeds
            .iter()
            .map(|status| status.borrow().clone())
            .collect()
    }

    fn own_denial(&self) -> Option<crate::tickets::Denial> {
        self.own_admission()?.err()
    }

    /// Introduces this node to the given peers, in the background. It tries a few times to contact
    /// each peer, merges the peer's catalog into its own, and asks the peer to become a gossip
    /// neighbour.
    ///
    /// # Cancel safety
    /// The future completes when it is first polled.
    #[expect(clippy::unused_async, reason = "the public API is async")]
    pub async fn dial<V>(&self, peers: impl IntoIterOrSingle<EndpointAddr, V>) {
        for address in peers.iterator() {
            self.0.introducer.try_to_reach(address);
        }
    }

    /// The local peer's own entry, including all changes made so far.
    pub fn me(&self) -> SignedPeerEntry {
        SignedPeerEntry::clone(&self.0.state.me())
    }

    /// Returns a snapshot of the known peers.
    ///
    /// Like [`Discovery::me`], its local entry includes all changes made so far: a tag, ticket,
    /// handler or producer is listed when the call that adds it returns. A group is listed once it
    /// has started, which happens in the background.
    pub fn catalog(&self) -> Catalog {
        let mut catalog = self.0.state.snapshot();
        // Changes are signed on demand and published in batches, so the snapshot may lack some.
        catalog.set_local(self.0.state.me());
        catalog
    }

    /// Watches the known peers. The receiver's value is the current catalog, except that changes to
    /// the local entry appear when they are published, some milliseconds after they were made.
    pub fn catalog_watch(&self) -> watch::Receiver<Catalog> {
        self.0.state.watch()
    }

    /// Receives changes to the catalog from now on. A receiver that is more than
    /// [`Config::events_backlog`] events behind is told how many it missed.
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.0.state.events()
    }

    /// Receives what peers announce about themselves from now on.
    pub fn announcements(&self) -> broadcast::Receiver<AnnounceEvent> {
        self.0.state.announces()
    }

    /// Reports another process that uses this node's key at the same time, once it is noticed. The
    /// cause is a copied identity, or the same secret given to two nodes. Both nodes are told, and
    /// each logs it once. The value returns to `None` within 90 s after the other process has ended.
    ///
    /// Two nodes with the same key receive messages that are meant for the other. The one that
    /// started later does not publish its entry while the other is running, to disturb it as little
    /// as possible. If it has a data directory, it takes no part in the network until the other has
    /// ended: its catalog does not change, its streams reach nobody, and its groups stop with
    /// `Halted::SharedKey`.
    pub fn shared_key(&self) -> watch::Receiver<Option<SharedKey>> {
        self.0.state.shared_key()
    }

    /// Returns the latest attempts to reach up to 256 peers, oldest first.
    ///
    /// Use it to diagnose why nodes do not connect; see [`Obstacle`](super::Obstacle).
    pub fn attempts(&self) -> Vec<Attempt> {
        self.0.state.attempts.all()
    }

    /// Returns the networks and nodes that the current user runs on this machine. Useful for
    /// detecting mismatched network names. Blocks while it reads a few files.
    pub fn networks_on_this_machine() -> BTreeMap<NetworkId, BTreeSet<PeerId>> {
        rendezvous::networks()
    }

    /// Watches the status of peer discovery through the DHT.
    pub fn dht(&self) -> watch::Receiver<DhtStatus> {
        self.0.dht.subscribe()
    }

    /// Merges a peer's catalog into the local one. Resolves when the local catalog contains
    /// everything that the peer knew and this node did not.
    ///
    /// # Cancel safety
    /// The exchange goes on if the future is dropped.
    pub fn sync_with<A: Into<EndpointAddr>>(
        &self,
        peer_addr: A,
    ) -> impl Future<Output = Result<(), Error>> + Send + Sync + 'static + use<A> {
        let introducer = self.0.introducer.clone();
        let address = peer_addr.into();
        let (done, outcome) = tokio::sync::oneshot::channel();
        self.0.introducer.tasks.spawn(async move {
            // The caller may have stopped waiting.
            let _ = done.send(introducer.meet(address, Candidate::Chosen).await);
        });
        async move { outcome.await.unwrap_or(Err(Error::Cancelled)) }
    }

    /// Adds a signed peer entry that the application obtained outside of discovery. Returns whether
    /// it changed the catalog.
    ///
    /// The entry is ignored if it belongs to another network, is older than
    /// `purge_after`, is dated in the future, or is not newer than the known entry. If discovery
    /// requires a ticket, the entry is added asynchronously, after validation.
    ///
    /// If the program has changed [`me`](Self::me) and signed it again, the node adopts that entry's tags and
    /// tickets, and adds its streams, functions and groups. An entry from another process with this node's key is ignored.
    pub fn feed(&self, entry: SignedPeerEntry) -> bool {
        if *entry.id() != self.links().local_id() {
            return self.0.state.feed(entry);
        }
        let (mut is_adopted, mut has_new_ticket) = (false, false);
        self.update_local(|own| {
            is_adopted = entry.network_id() == own.network_id()
                && entry.life() == own.life()
                && entry.update_version() > own.update_version();
            has_new_ticket = entry
                .tickets()
                .keys()
                .any(|id| !own.tickets().contains_key(id));
            if is_adopted {
                own.adopting(&entry)
            } else {
                own
            }
        });
        if is_adopted && has_new_ticket {
            self.0.ticket_version.advance();
        }
        is_adopted
    }

    /// Adds an entry without a signature, which only this node sees. A signed entry of the same
    /// peer replaces it. Returns whether it changed the catalog.
    pub fn insert(&self, entry: impl Into<PeerEntry>) -> bool {
        self.0.state.insert(entry.into())
    }

    /// Removes a peer from the local catalog, and returns whether it was there. If the peer is
    /// still running, it reappears with its next announcement.
    pub fn remove(&self, peer_id: PeerId) -> bool {
        self.0.state.remove(&peer_id)
    }

    /// Removes all unsigned entries that the program inserted. Returns whether there were any.
    pub fn clear_unsigned(&self) -> bool {
        self.0.state.clear_unsigned()
    }

    /// Adds tags to the local peer.
    pub fn add_tags<V>(&self, tags: impl IntoIterOrSingle<Tag, V>) {
        // The program's iterator may read the catalog, so it must not run during the update.
        let tags: Vec<Tag> = tags.iterator().collect();
        self.update_local(|entry| entry.add_tags(tags));
    }

    /// Removes tags from the local peer.
    pub fn remove_tags<V>(&self, tags: impl IntoIterOrSingle<Tag, V>) {
        let tags: Vec<Tag> = tags.iterator().collect();
        self.update_local(|entry| entry.remove_tags(tags));
    }

    /// Adds a ticket to the local peer. To have it from the start, use
    /// `NetworkBuilder::with_ticket`.
    pub fn add_ticket(&self, ticket: Ticket) {
        self.present(ticket, |entry| entry);
    }

    /// Applies `prepare` to the local entry and adds `ticket`, in one update.
    fn present(&self, ticket: Ticket, prepare: impl FnOnce(PeerEntry) -> PeerEntry) {
        let mut is_new = false;
        self.update_local(|entry| {
            is_new = !entry.tickets_of(ticket.class).any(|known| *known == ticket);
            prepare(entry).add_ticket(ticket)
        });
        if is_new {
            self.0.ticket_version.advance();
        }
    }

    /// Removes a ticket from the local peer.
    pub fn remove_ticket(&self, id: UniqueId) {
        self.update_local(|entry| entry.remove_ticket(id));
    }

    /// Removes all tickets of a class from the local peer.
    pub fn remove_tickets_of(&self, class: TicketClass) {
        self.update_local(|entry| entry.remove_tickets_of(class));
    }

    /// Adds `ticket` to the local peer and removes its other tickets of that class, in one update.
    pub fn replace_ticket(&self, ticket: Ticket) {
        let class = ticket.class;
        self.present(ticket, |entry| entry.remove_tickets_of(class));
    }

    pub(super) fn held(&self) -> &HeldCounts {
        &self.0.held
    }

    /// Publishes the name of a stream whose id was derived from text (`StreamId::from(name)`, or
    /// the path of its type), so that tools can show the name to people. See
    /// [`PeerEntry::stream_name`].
    ///
    /// An entry carries up to 16 names of up to 64 bytes. If there are more, names of streams that
    /// this node neither produces nor consumes are dropped first.
    pub fn name_stream(&self, name: &str) {
        self.update_local(|entry| entry.naming_stream(name));
    }

    /// The smoothed round-trip time to a peer, once it has been measured.
    pub fn rtt(&self, peer: &PeerId) -> Option<Duration> {
        self.0.state.rtt(peer)
    }

    pub(crate) fn measure_interval(&self) -> Duration {
        self.0.config.rtt_probe_interval
    }
}

// The methods for the other crates of the library.
#[doc(hidden)]
impl Discovery {
    /// Publishes the local entry, serves the discovery protocols and starts looking for peers in
    /// the background. If the node restarts from stored state (`resumes`), it first checks that no
    /// earlier process is still running with the same key, and only then publishes its entry.
    #[expect(clippy::unused_async, reason = "must run inside the runtime")]
    pub async fn start(
        links: &Links,
        (mut config, seeds): (Config, &[Seed]),
        (validators, tickets): (&[Arc<dyn TicketValidator>], &[Ticket]),
        reach: Reach,
        resumes: bool,
        dht_access: DhtAccess,
        outbound: Outbound,
    ) -> Result<Self, Error> {
        let preset = reach.preset;
        let endpoint = links.endpoint().ok_or(Error::Cancelled)?;
        let entry = PeerEntry::starting_now(*links.network_id(), endpoint.addr())
            .add_tags(config.tags.clone());
        let entry = tickets.iter().cloned().fold(entry, PeerEntry::add_ticket);
        let secret = endpoint.secret_key().clone();
        let (gate, waiting) = Gate::new(links, validators);
        let state = State::new(
            &config,
            links.limits(),
            secret,
            entry,
            resumes,
            gate.clone(),
        )?;
        let state = Arc::new(state);
        config
            .bootstrap_peers
            .extend(seeds.iter().filter_map(Seed::fixed));
        let hints = Hints::default();
        let lookup = CatalogLookup::new(state.watch(), hints.clone());
        endpoint
            .address_lookup()
            .map_err(|_| Error::Cancelled)?
            .add(lookup);

        let (transport, arrivals) = Transport::start(links, Arc::clone(&state));
        let bootstrap = config.bootstrap_peers_ids();
        let (gossip, neighbor_events) =
            Gossip::start(links, &endpoint, &transport, Arc::clone(&state));
        let (calls, wanted) = mpsc::channel(SUSPECT_QUEUE_CAPACITY);
        let driver = Driver {
            state: Arc::clone(&state),
            transport: transport.clone(),
            gossip: gossip.clone(),
            arrivals,
            neighbor_events,
            bootstrap,
            rtt_probe_interval: config.rtt_probe_interval,
            neighbors: BTreeSet::new(),
            linked: HashSet::new(),
            lost: VecDeque::new(),
            joins: Joins::default(),
            calls,
        };
        let tasks = links.tasks().clone();
        tasks.spawn(driver.run());
        tasks.spawn(gate.keep(waiting, Arc::clone(&state), gossip.clone()));
        let caller = Caller {
            links: links.clone(),
            state: Arc::clone(&state),
            wanted,
            outbound,
        };
        tasks.spawn(caller.run());
        let introducer = Introducer {
            state: Arc::clone(&state),
            transport,
            gossip,
            hints,
            tasks,
            settling: Settling::start(),
            pending: Arc::default(),
        };
        for address in &config.bootstrap_peers {
            introducer.keep(address.clone());
        }
        let named = seeds.iter().filter(|seed| seed.fixed().is_none()).cloned();
        let seeds = named
            .map(|seed| seeds::follow(seed, endpoint.bound_sockets(), &introducer))
            .collect();
        let rendezvous = preset
            .has_rendezvous()
            .then(|| rendezvous::start(links, &introducer))
            .flatten();
        if cfg!(not(unix)) && matches!(preset, Preset::Local) {
            warn!(
                "`Preset::Local` cannot find other processes, because this system has no runtime \
                 directory; add a bootstrap peer or use `Preset::Lan`"
            );
        }
        if preset.has_mdns() {
            mdns::start(links, &introducer);
        }
        let dht = Arc::default();
        if !config.no_dht_bootstrap && dht_access.is_used(preset) {
            dht::start(links, &introducer, dht_access, &dht);
        }
        let mut addresses = endpoint.bound_sockets().into_iter();
        let reaches_other_machines =
            !preset.is_loopback() || addresses.any(|address| !address.ip().is_loopback());
        Ok(Self(Arc::new(Inner {
            reaches_other_machines,
            reach,
            config,
            state,
            introducer,
            seeds,
            rendezvous,
            dht,
            own_ticket: OnceLock::new(),
            access: OnceLock::new(),
            inherited: OnceLock::new(),
            holders: OnceLock::new(),
            held: HeldCounts::default(),
            ticket_version: TicketVersion::default(),
        })))
    }

    /// Restricts all other protocols to peers that satisfy `validators`. Call this before they
    /// start, with validators that were also passed to [`Discovery::start`].
    pub fn restrict_links(&self, validators: &[Arc<dyn TicketValidator>]) {
        if validators.is_empty() {
            return;
        }
        let (transport, state) = (&self.0.introducer.transport, &self.0.state);
        let start = || Holders::start(transport, state, validators);
        self.0.holders.get_or_init(start);
        let start = || OwnTicket::start(transport.links(), state, validators);
        self.0.own_ticket.get_or_init(start);
    }

    /// Returns the peers that can have open sub-streams on [restricted](Self::restrict_links) links.
    pub fn admitted_peers(&self) -> Vec<PeerInfo> {
        let holders = self.0.holders.get().and_then(Weak::upgrade);
        holders.map_or_default(|holders| holders.entries())
    }

    /// Returns whether peers could be on other machines, directly or through a relay.
    pub fn reaches_other_machines(&self) -> bool {
        self.0.reaches_other_machines || self.me().address().relay_urls().next().is_some()
    }

    pub fn audience(&self) -> Audience {
        self.0.reach.audience
    }

    /// Says where this node looks for peers and whom it admits, for messages about peers that were not found.
    pub fn reach(&self) -> String {
        self.0.reach.to_string()
    }

    /// Names the seeds that do not answer, unless a majority does.
    pub fn silent_seeds(&self) -> Option<String> {
        let (fixed, named) = (&self.0.config.bootstrap_peers, &self.0.seeds);
        if fixed.is_empty() && named.is_empty() {
            return None;
        }
        seeds::silent(fixed, &self.seeds(), &self.0.state.snapshot())
    }

    /// Returns whether this node fails its own network-wide ticket requirement. That can be
    /// intended, if its peers require no ticket.
    pub fn lacks_ticket(&self) -> bool {
        self.own_denial().is_some()
    }

    /// Returns whether this node's ticket for the whole network has expired or was revoked.
    pub fn has_lapsed_ticket(&self) -> bool {
        self.own_denial()
            .is_some_and(|denial| matches!(denial.label(), "expired" | "revoked"))
    }

    /// Returns the verdict of this node's network-wide ticket requirement on the node itself.
    pub fn own_admission(&self) -> Option<crate::tickets::Verdict> {
        self.0.own_ticket.get()?.verdict()
    }

    pub fn set_access(&self, access: &Arc<Access>) {
        access.record_refusals_in(self.links().probes(), self.links().network_id());
        self.0.access.get_or_init(|| Arc::clone(access));
    }

    /// Returns the node's credentials, if it has any.
    pub fn access(&self) -> Option<&Arc<Access>> {
        self.0.access.get()
    }

    /// Makes streams, functions and channels validate peers with the credentials of this derived
    /// network's parent.
    pub fn inherit(&self, access: &Arc<Access>) {
        self.0.inherited.get_or_init(|| Arc::clone(access));
    }

    /// Returns this node as the owner of a stream's, function's or channel's gate.
    pub fn owner(&self) -> Owner<'_> {
        Owner {
            node: self.links().local_id(),
            access: self.access().or(self.0.inherited.get()),
            guest: None,
        }
    }

    /// Like [`entry`](Self::entry), but `peer` may be this node.
    pub fn any_entry(&self, peer: &PeerId) -> Option<PeerInfo> {
        if *peer == self.links().local_id() {
            Some(self.my_info())
        } else {
            self.entry(peer)
        }
    }

    /// Freezes the local entry and sends the leave message, waiting for at most
    /// [`Config::graceful_departure_window`].
    pub async fn leave(&self) {
        let Introducer {
            state, transport, ..
        } = &self.0.introducer;
        if let Some(rendezvous) = &self.0.rendezvous {
            rendezvous.leave().await;
        }
        let alone = state.snapshot().signed_peers_count() == 0;
        state.leave();
        let dispatched = state.dispatched();
        let window = self.0.config.graceful_departure_window;
        let announce_leave = async {
            if !alone {
                // Fails only if the driver has stopped, which leaves nothing to wait for.
                let _ = dispatched.await;
                // Also wait for the leave messages sent directly, which peers acknowledge.
                transport.flushed().await;
            }
        };
        if tokio::time::timeout(window, announce_leave).await.is_err() {
            debug!("some neighbours may not know of the departure");
        }
    }

    /// Releases the transport, whether or not the leave message was delivered.
    pub async fn close(&self) {
        let Introducer {
            transport, gossip, ..
        } = &self.0.introducer;
        gossip.shutdown().await;
        transport.close();
    }

    pub fn my_info(&self) -> PeerInfo {
        PeerInfo::signed(self.0.state.me(), None)
    }

    /// Watches whether this node started before any other process with its key.
    pub fn start_order(&self) -> watch::Receiver<StartOrder> {
        self.0.state.start_order()
    }

    /// Returns whether this node finds peers on this machine through the runtime directory.
    pub fn uses_runtime_directory(&self) -> bool {
        self.0.rendezvous.is_some()
    }

    /// Returns the process id of a peer that shares this node's runtime directory.
    pub async fn pid_of(&self, peer: PeerId) -> Option<i32> {
        self.0.rendezvous.as_ref()?.pid_of(peer).await
    }

    pub fn ticket_version(&self) -> TicketVersion {
        self.0.ticket_version.latest()
    }

    /// Changes the local entry. It is signed and published within milliseconds, together with
    /// other changes made meanwhile.
    pub fn update_local(&self, change: impl FnOnce(PeerEntry) -> PeerEntry) {
        self.0.state.update_local(change);
    }

    pub fn add_stream(&self, stream: StreamId) {
        self.update_local(|entry| entry.add_streams(stream));
    }

    pub fn remove_stream(&self, stream: StreamId) {
        self.update_local(|entry| entry.remove_streams(stream));
    }

    /// Advertises one more local consumer of a stream, so that new producers wait for it to
    /// subscribe. Pair each call with [`Discovery::unwant_stream`].
    ///
    /// An increase of the consumer count is published within milliseconds. A decrease is
    /// published after a delay, so that several updates are batched.
    pub fn want_stream(&self, stream: StreamId) {
        self.0.state.consumer_opened(stream);
    }

    /// Reverts one call of [`Discovery::want_stream`].
    pub fn unwant_stream(&self, stream: StreamId) {
        self.0.state.consumer_closed(&stream);
    }

    /// Makes discovery look for handlers of `function` until the guard is dropped. This matters in
    /// large networks, where a node knows only some of the peers.
    pub fn seek(&self, function: UniqueId) -> SeekGuard {
        self.0.state.seek(function);
        SeekGuard {
            state: Arc::downgrade(&self.0.state),
            function,
        }
    }

    /// Waits until this node has synced with its initial peers or failed to reach them, but no
    /// longer than until 3 s after startup. [`Catalog::wanting`] then lists the consumers that a
    /// new producer should expect.
    #[mosaik_macros::precompiled]
    pub async fn settled(&self) {
        let Introducer {
            settling, state, ..
        } = &self.0.introducer;
        settling.settled().await;
        if settling.needs_first_sync() {
            // No catalog has arrived yet, so request one from each of a few connected peers.
            let linked = self.0.introducer.transport.links().connected();
            let asked = linked.iter().take(INITIAL_SYNC_PEERS);
            let synced = asked.map(|peer| state.sync_with(peer));
            settling.at_most(futures::future::join_all(synced)).await;
        }
    }

    /// Publishes a group's description, so that peers can diagnose configuration mismatches.
    pub fn describe_group(&self, membership: Membership) {
        self.update_local(|entry| entry.describing_group(membership));
    }

    pub fn tasks(&self) -> &Tasks {
        &self.0.introducer.tasks
    }

    pub fn links(&self) -> &Links {
        self.0.introducer.transport.links()
    }

    pub fn entry(&self, peer: &PeerId) -> Option<PeerInfo> {
        self.0.state.info(peer)
    }

    /// Looks up a peer that just contacted this node, and requests its entry if it is unknown.
    #[mosaik_macros::precompiled]
    pub async fn resolve(&self, peer: PeerId) -> Option<PeerInfo> {
        if let Some(info) = self.entry(&peer) {
            return Some(info);
        }
        self.refresh(peer).await
    }

    /// Requests a peer's current entry, and returns the newest one that is known afterwards.
    #[mosaik_macros::precompiled]
    pub async fn refresh(&self, peer: PeerId) -> Option<PeerInfo> {
        let asking = self.0.introducer.resolve(peer);
        match tokio::time::timeout(RESOLVE_TIMEOUT, asking).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => {
                debug!(peer = %peer.fmt_short(), %error, "cannot fetch the peer's entry");
            }
            Err(_) => {
                debug!(peer = %peer.fmt_short(), "fetching the peer's entry timed out");
            }
        }
        self.entry(&peer)
    }

    pub fn infos(&self) -> Vec<PeerInfo> {
        self.0.state.infos()
    }

    /// Returns a receiver that is notified when a peer's round-trip time is first measured,
    /// changes by 12.5%, or is forgotten.
    pub fn rtts_watch(&self) -> watch::Receiver<()> {
        self.0.state.rtts_watch()
    }

    /// Measures the round-trip time to a peer, connecting first if necessary.
    #[mosaik_macros::precompiled]
    pub async fn measure(&self, peer: PeerId) {
        let links = self.0.introducer.transport.links();
        let exchange = || {
            let probe = Greeting::Probe.encode();
            links.open(peer, Protocol::Discovery, Digest::zero(), probe)
        };
        let measured = async {
            let _link = exchange().await?;
            if let Some(rtt) = links.rtt(&peer) {
                return Ok(rtt);
            }
            // Time a second exchange, because the first may have included connection setup.
            let sent = Instant::now();
            exchange().await?;
            Ok::<_, LinkError>(sent.elapsed())
        };
        match measured.await {
            Ok(rtt) => self.0.state.handle(Input::RttSample {
                peer: node_key(&peer),
                rtt,
            }),
            Err(error) => {
                debug!(peer = %peer.fmt_short(), %error, "RTT measurement failed");
            }
        }
    }

    /// Returns whether a peer's round-trip time is low enough for it to be used. See
    /// [`Config::max_rtt`].
    pub fn is_eligible(&self, peer: &PeerInfo) -> bool {
        match (self.0.config.max_rtt, peer.rtt()) {
            (Some(max), Some(rtt)) => rtt <= max,
            _ => true,
        }
    }
}

#[cfg(test)]
impl Discovery {
    pub(super) fn state(&self) -> &State {
        &self.0.state
    }

    pub(super) fn gossip(&self) -> &Gossip {
        &self.0.introducer.gossip
    }
}

#[cfg(any(test, feature = "testing"))]
impl Discovery {
    #[doc(hidden)]
    pub fn pretend_rtt(&self, peer: &PeerId, rtt: Duration) {
        let peer = node_key(peer);
        self.0.state.handle(Input::RttSample { peer, rtt });
    }
}

impl fmt::Debug for Discovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let catalog = self.catalog();
        f.debug_struct("Discovery")
            .field("local_id", &catalog.local_id().fmt_short().to_string())
            .field("peers", &catalog.peers_count())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::discovery::{duplicate::check::ProcessInfo, state::Action},
        iroh::SecretKey,
        mosaik_primitives::{Digest, Limits},
        mosaik_protocol::catalog::LinkLoss,
    };

    fn state(mine: &SecretKey) -> State {
        state_of(mine, false)
    }

    fn state_of(mine: &SecretKey, resumes: bool) -> State {
        let config = Config::builder().build().unwrap();
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let _runtime = runtime.unwrap().enter();
        let entry = entry(mine);
        State::new(
            &config,
            &Limits::default(),
            mine.clone(),
            entry,
            resumes,
            Gate::open(),
        )
        .unwrap()
    }

    fn entry(of: &SecretKey) -> PeerEntry {
        PeerEntry::starting_now(Digest::from_u8(1), EndpointAddr::new(of.public()))
    }

    #[test]
    fn rtt_watch_fires_on_new_changed_and_lost_samples() {
        let (mine, theirs) = (SecretKey::generate(), SecretKey::generate());
        let state = state(&mine);
        let mut rtts = state.rtts_watch();
        let mut is_notified = || {
            let changed = rtts.has_changed().unwrap();
            rtts.mark_unchanged();
            changed
        };
        let peer = node_key(&theirs.public());
        let sample = |ms| {
            let rtt = Duration::from_millis(ms);
            state.handle(Input::RttSample { peer, rtt });
        };
        sample(100);
        assert!(!is_notified(), "the peer is not in the catalog");
        assert!(state.insert(entry(&theirs)));
        sample(100);
        assert!(is_notified(), "first sample");
        sample(110);
        assert!(!is_notified(), "small change");
        sample(400);
        assert!(is_notified(), "large change");
        let loss = LinkLoss::Closed;
        state.handle(Input::LinkDown { peer, loss });
        assert!(is_notified(), "the link was lost");
        assert!(state.remove(&theirs.public()));
        sample(400);
        assert!(state.insert(entry(&theirs)));
        sample(400);
        assert!(is_notified(), "first sample after the peer returned");
    }

    #[test]
    fn node_with_stored_data_broadcasts_only_without_an_older_duplicate() {
        let mine = SecretKey::generate();
        let state = state_of(&mine, true);
        let actions = || {
            state.publish();
            state.take_actions()
        };
        let is_broadcast = |action: &Action| matches!(action, Action::Broadcast(_));
        assert!(
            !actions().iter().any(is_broadcast),
            "no broadcast before the start order is known"
        );

        // A peer reports a possibly stale entry with this node's key and another address.
        let elsewhere = EndpointAddr::new(mine.public()).with_ip_addr(([10, 9, 8, 7], 6).into());
        let other = entry(&mine).update_address(elsewhere.clone()).unwrap();
        state.on_own_entry_reply(Some(&other.clone().sign(&mine).unwrap()));
        let calls = |action: &Action| matches!(action, Action::Call(to) if *to == elsewhere);
        let wanted = actions();
        assert!(wanted.iter().any(calls) && !wanted.iter().any(is_broadcast));
        state.mark_started_first();
        assert!(actions().iter().any(is_broadcast), "no duplicate responded");

        let me = state.me();
        let me = ProcessInfo::new(me.life(), me.address().clone(), Duration::from_secs(5));
        let later = ProcessInfo::new(other.life(), elsewhere.clone(), Duration::ZERO);
        let first = ProcessInfo::new(other.life(), elsewhere, Duration::MAX);
        assert!(
            !state.met_duplicate(&me, &later) && *state.start_order().borrow() == StartOrder::First
        );
        assert!(state.met_duplicate(&me, &first));
        assert!(
            matches!(&*state.start_order().borrow(), StartOrder::After(first) if first.was_first)
        );
        state.update_local(|entry| entry.add_tags("late"));
        state.leave();
        assert!(
            !actions().iter().any(is_broadcast),
            "peers would attribute the leave message to the duplicate"
        );
    }

    #[test]
    fn local_entry_is_frozen_after_leaving() {
        let state = state(&SecretKey::generate());
        let before = state.me().update_version();
        state.leave();
        state.take_actions();
        state.update_local(|entry| entry.add_tags("late"));
        state.publish();
        assert!(state.take_actions().is_empty());
        assert_eq!(state.me().update_version(), before);
    }
}
