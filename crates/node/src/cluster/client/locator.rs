//! [`Locator`]: the one way in which a node's handles reach servers. It keeps them all in one
//! cluster.

use {
    super::{
        ClusterId, Named, Refusal, Role, Settings, advertised_by,
        positional::{self, Caller, Message},
        refusals,
        wire::{Reply, Request, function},
    },
    crate::subsystems::Subsystems,
    core::{
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    futures::{FutureExt, StreamExt, stream::FuturesUnordered},
    mosaik_groups::{GroupConfig, founding::servers, keeping::HostingMode},
    mosaik_messaging::functions::{CallError, Functions},
    mosaik_peers::{
        discovery::Discovery,
        tickets::{Jwt, Policy},
        util::{PeerId, blocking, impl_debug},
    },
    mosaik_primitives::{Digest, time::Instant as Time},
    mosaik_state::{
        cluster::{
            Distrust, Generation, History, Identity, Input, Output, Rank, Search, Stamp, Timing,
            Trust,
            registry::{MAX_GROUPS, name_of},
        },
        request::Kind,
    },
    parking_lot::Mutex,
    std::{
        collections::BTreeSet,
        sync::{Arc, OnceLock},
    },
    tokio::{
        sync::watch,
        time::{Instant, sleep_until, timeout},
    },
};

const TIMEOUT: Duration = Duration::from_secs(3);
const TIMING: Timing = Timing {
    stagger: Duration::from_millis(150),
    head_start: Duration::from_millis(200),
};
const MAX_ASKED: usize = 64;
/// How long the node may reach only foreign servers before its refusal becomes final.
const FOREIGN_SERVER_GRACE: Duration = Duration::from_secs(4);

pub struct Locator {
    discovery: Discovery,
    functions: Functions,
    caller: OnceLock<Caller<Request, Reply>>,
    /// The rule for keepers. It is checked here because `require_handler_ticket` would make the
    /// functions' ids depend on it.
    pub(crate) rule: Policy,
    /// Whether a node that meets the rule for keepers has answered, or there is no rule.
    pub is_verified: watch::Sender<bool>,
    trust: Arc<Mutex<Trust>>,
    /// Whether this node is a keeper that has not confirmed its own cluster yet.
    is_joining: Arc<AtomicBool>,
    /// The groups whose use has been noted in the runtime directory.
    noted: Arc<Mutex<BTreeSet<Digest>>>,
    settings: Settings,
    foreign_since: Mutex<Option<Instant>>,
}

impl_debug! { Locator { .. } }

pub struct Located<T> {
    /// The best one first.
    pub answers: Vec<(PeerId, T)>,
    /// Why servers were not asked or cannot answer, if all others were silent.
    pub foreign: Option<Refusal>,
}

impl Locator {
    pub(crate) fn new(settings: &Settings, node: &Subsystems) -> Self {
        let rules = settings.rules();
        let is_keeper = settings.role.is_some_and(|role| role != Role::Client);
        Self {
            discovery: node.discovery.clone(),
            functions: node.functions.clone(),
            caller: OnceLock::new(),
            settings: settings.clone(),
            rule: Policy::new(&node.network.id, "the rule for keepers", |_| true, &rules),
            is_verified: watch::Sender::new(rules.is_empty()),
            trust: Arc::new(Mutex::new(Trust::new(
                settings.cluster.map(|cluster| cluster.0),
            ))),
            noted: Arc::default(),
            is_joining: Arc::new(is_keeper.into()),
            foreign_since: Mutex::default(),
        }
    }

    /// Returns a locator of the same cluster, for a guest's `functions`.
    pub(crate) fn calling_with(&self, functions: &Functions) -> Self {
        Self {
            discovery: self.discovery.clone(),
            functions: functions.clone(),
            caller: OnceLock::new(),
            rule: self.rule.clone(),
            is_verified: self.is_verified.clone(),
            trust: Arc::clone(&self.trust),
            noted: Arc::clone(&self.noted),
            is_joining: Arc::clone(&self.is_joining),
            settings: self.settings.clone(),
            foreign_since: Mutex::default(),
        }
    }

    pub(super) fn caller(&self) -> &Caller<Request, Reply> {
        self.caller.get_or_init(|| {
            positional::caller(&self.functions, function())
                .include_local(self.functions.guest().is_some())
                .with_call_timeout(TIMEOUT)
                .build()
        })
    }

    pub fn advert(&self, peer: &PeerId) -> Option<Identity> {
        advertised_by(&*self.discovery.any_entry(peer)?)
    }

    pub fn sees_servers(&self) -> bool {
        let function = function();
        self.discovery
            .catalog()
            .peers()
            .any(|peer| peer.functions().contains(&function))
    }

    pub fn is_pinned(&self) -> bool {
        self.trust.lock().is_pinned()
    }

    /// Returns whether only certain nodes count as keepers, so that they may learn the keys of
    /// protected objects.
    pub fn has_rule(&self) -> bool {
        self.settings.has_rule()
    }

    /// Returns the stamp for a handshake from a handle that has used this generation.
    pub fn handshake_stamp(&self, generation: Option<Generation>) -> Option<Stamp> {
        self.trust
            .lock()
            .seen()
            .map(|seen| Stamp { generation, ..seen })
    }

    /// Makes a keeper's own handles and its guests use its cluster.
    pub(crate) fn join(&self, own: Stamp) {
        let mut trust = self.trust.lock();
        if trust.seen().is_none() {
            trust
                .accept(Some(own))
                .expect("the first cluster is accepted");
        }
        self.is_joining.store(false, Ordering::Release);
        self.discovery.note_cluster();
    }

    /// Returns whether a keeper that is still joining must avoid `cluster`, which matches neither
    /// its pin nor its data. Otherwise, the first cluster to answer would get the writes of the
    /// keeper's own handles.
    fn is_foreign_cluster(&self, cluster: u64) -> bool {
        self.is_joining.load(Ordering::Acquire)
            && !self.is_pinned()
            && advertised_by(&self.discovery.my_info()).is_none_or(|own| own.cluster != cluster)
    }

    /// Checks the stamp of a server's reply.
    pub fn accept(&self, stamp: Option<Stamp>) -> Result<(), Distrust> {
        if stamp.is_some_and(|stamp| self.is_foreign_cluster(stamp.cluster)) {
            return Err(Distrust::Unidentified);
        }
        let before = {
            let mut trust = self.trust.lock();
            let before = trust.seen();
            trust.accept(stamp)?;
            before
        };
        let Some(now) = stamp else { return Ok(()) };
        let cluster = ClusterId(now.cluster);
        if before.is_none() {
            self.discovery.note_cluster();
        }
        match before {
            Some(before) if ![0, now.epoch.id].contains(&before.epoch.id) => {
                warn!(%cluster, "the cluster has been recovered or restored, so its data may have gone back");
            }
            None if !self.rule.needs_tickets()
                && self
                    .discovery
                    .my_info()
                    .tickets_of(Jwt::CLASS)
                    .next()
                    .is_some() =>
            {
                warn!(
                    "this node has a ticket, but would use any server; if these are its servers, give it --cluster {cluster} (MOSAIK_CLUSTER)"
                );
            }
            _ => {}
        }
        Ok(())
    }

    /// Returns the stamp of a handle's request. Fails if the handle needs a handshake first.
    pub fn expectation(
        &self,
        history: &History,
        is_handshake: bool,
    ) -> Result<Option<Stamp>, Distrust> {
        self.trust.lock().expectation(history, is_handshake)
    }

    /// Checks a server against the rule for keepers.
    pub async fn check(&self, peer: PeerId) -> Result<(), Refusal> {
        if !self.rule.needs_tickets() || peer == self.discovery.links().local_id() {
            return Ok(());
        }
        let info = self.discovery.entry(&peer).ok_or_else(unanswered)?;
        self.rule.admit_when_decided(&info, self.discovery.links().limits()).await.map(drop).map_err(|why| Refusal::unavailable(
            format!("node {} claims to be a keeper, but does not meet this node's rule for keepers ({why})", peer.fmt_short()),
            "Start the real keepers, or check their tickets and ids against the rule.",
        ))
    }

    /// Removes the servers of other clusters, and moves those of younger clusters to the end.
    /// Returns the index at which the younger ones start, and why any servers were removed.
    fn order_by_cluster(&self, servers: &mut Vec<PeerId>) -> (usize, Option<Distrust>) {
        let (seen, mut foreign) = (self.handshake_stamp(None), None);
        servers.retain(|peer| {
            let clusters = seen
                .zip(self.advert(peer))
                .map(|(ours, theirs)| (ours.cluster, theirs.cluster));
            let other = clusters.filter(|(ours, theirs)| ours != theirs);
            foreign = other
                .map(|(ours, theirs)| Distrust::OtherCluster { ours, theirs })
                .or(foreign);
            other.is_none()
        });
        let oldest = servers
            .iter()
            .filter_map(|peer| self.advert(peer))
            .min_by_key(Identity::seniority);
        let is_younger = |peer: &PeerId| {
            self.advert(peer)
                .zip(oldest)
                .is_some_and(|(theirs, oldest)| theirs.cluster != oldest.cluster)
        };
        servers.sort_by_cached_key(is_younger);
        servers.truncate(MAX_ASKED);
        (servers.partition_point(|peer| !is_younger(peer)), foreign)
    }

    /// Makes handshakes with `servers`, in order, until the best one is known. `handshake` gets the
    /// list that [`Rank::Usable`] indexes. For a group that `is_exempt` from keepers, the servers'
    /// clusters are ignored.
    pub async fn find<T, F: Future<Output = (Rank, T)>>(
        &self,
        timing: Timing,
        mut servers: Vec<PeerId>,
        is_exempt: bool,
        handshake: impl Fn(PeerId, Arc<[PeerId]>) -> F,
    ) -> Located<T> {
        let is_joining = self.is_joining.load(Ordering::Acquire);
        let offered = servers.len();
        if is_joining && !is_exempt {
            servers.retain(|peer| {
                self.advert(peer)
                    .is_none_or(|theirs| !self.is_foreign_cluster(theirs.cluster))
            });
        }
        let has_only_foreign_servers = servers.is_empty() && offered > 0;
        // Until this server has joined its cluster, its gateway's callers reach no server, not even
        // one that states no cluster.
        if has_only_foreign_servers || is_joining && self.functions.guest().is_some() {
            return Located {
                answers: Vec::new(),
                foreign: Some(Refusal::temporary(
                    "this server has not joined its cluster yet",
                )),
            };
        }
        let access = self.discovery.access().filter(|_| !is_exempt);
        if let Some(access) = access {
            if let Err(why) = access.check_own() {
                return Located {
                    answers: Vec::new(),
                    foreign: Some(why.into()),
                };
            }
            servers.retain(|peer| {
                self.discovery
                    .any_entry(peer)
                    .is_some_and(|entry| access.trusts(&entry))
            });
        }
        let (first_reserve, foreign) = if is_exempt {
            (MAX_ASKED, None)
        } else {
            self.order_by_cluster(&mut servers)
        };
        let servers = Arc::<[PeerId]>::from(servers);
        let mut search = Search::new(timing, servers.len().min(MAX_ASKED), first_reserve);
        let (started, mut handshakes, mut answers) =
            (Instant::now(), FuturesUnordered::new(), Vec::new());
        let (mut input, mut outputs, mut best) = (Input::Tick, Vec::new(), Rank::Silent);
        let chosen = 'search: loop {
            search.handle(Time::ZERO + started.elapsed(), input, &mut outputs);
            for output in outputs.drain(..) {
                match output {
                    Output::Ask(at) => handshakes.push(
                        handshake(servers[at], Arc::clone(&servers))
                            .map(move |answer| (at, answer)),
                    ),
                    Output::Chosen(at) => break 'search at.map(|at| servers[at]),
                }
            }
            let due = search.deadline().map(|at| started + at.since(Time::ZERO));
            input = tokio::select! {
                biased;
                Some((at, (rank, answer))) = handshakes.next() => {
                    answers.push((servers[at], answer));
                    best = best.max(rank);
                    Input::Answered(at, rank)
                }
                () = sleep_until(due.unwrap_or(started)), if due.is_some() => Input::Tick,
            };
        };
        answers.sort_by_key(|(peer, _)| (Some(*peer) != chosen, *peer));
        let mut since = self.foreign_since.lock();
        *since = since.filter(|_| best == Rank::Silent || is_exempt);
        // A node that the servers have served before waits for them to renew invalid credentials,
        // so its refusal is not final.
        let is_final =
            foreign.is_some() || access.is_none_or(|access| !access.has_admitted_server());
        let refused = || {
            Some(Refusal {
                kind: Kind::Untrusted,
                ..access?.foreign_servers()?.into()
            })
        };
        let foreign = foreign
            .map(Refusal::from)
            .or_else(refused)
            .filter(|_| best == Rank::Silent);
        let foreign = foreign.map(|why| {
            why.final_if(is_final && since.get_or_insert(started).elapsed() >= FOREIGN_SERVER_GRACE)
        });
        // The servers may be restarting with this release or key, so that refusal is not final.
        let incompatible_peer = || {
            let other = (best == Rank::Silent).then(|| self.discovery.incompatible_peer())??;
            Some(Refusal::unreachable(other.to_string()))
        };
        Located {
            answers,
            foreign: foreign.or_else(incompatible_peer),
        }
    }

    /// If the node has no peer at all, appends where it looks for peers to `text`, which says that
    /// nobody was found.
    pub fn with_reach(&self, text: &str) -> String {
        if self.discovery.catalog().peers_count() > 0 {
            return text.to_owned();
        }
        format!("{text}; {}", self.discovery.reach())
    }

    async fn ask_one(
        &self,
        peer: PeerId,
        request: Request,
    ) -> (Rank, Result<Reply, Option<Refusal>>) {
        if let Err(refusal) = self.check(peer).await {
            return (Rank::Silent, Err(Some(refusal)));
        }
        let reply = match self.caller().call_peer(&peer, Message(request)).await {
            Ok(Message(reply)) => reply,
            Err(CallError::Application(Message(refusal))) if refusal.is_final() => {
                return (Rank::Unavailable, Err(Some(refusal)));
            }
            Err(error) => {
                debug!(%error, "a keeper did not answer");
                // Fetch the server's entry, which lists the revocations. A rejected node no longer
                // gets it by gossip.
                if matches!(error, CallError::Rejected(_)) && self.discovery.access().is_some() {
                    Box::pin(self.discovery.refresh(peer)).await;
                }
                return (Rank::Silent, Err(refusals::not_admitted(&error)));
            }
        };
        self.is_verified.send_replace(true);
        if let Err(why) = self.accept(reply.stamp) {
            let servers_refusal = reply
                .refusal
                .filter(|refusal| !refusal.is_final() && reply.keepers.is_empty());
            return (Rank::Unavailable, Err(servers_refusal.or(Some(why.into()))));
        }
        let rank = match &reply.refusal {
            None => Rank::Preferred,
            Some(_) if reply.keepers.is_empty() => Rank::Unavailable,
            Some(refusal) if refusal.is_final() => Rank::Refused,
            Some(_) => Rank::Pending,
        };
        (rank, Ok(reply))
    }

    /// Asks the nodes that may be keepers. Returns the first success, or else the most informative
    /// reply.
    pub(super) async fn ask(&self, request: &Request) -> Reply {
        let peers = self
            .caller()
            .candidates()
            .borrow()
            .keys()
            .copied()
            .collect();
        let Located { answers, foreign } = self
            .find(TIMING, peers, false, |peer, _| {
                self.ask_one(peer, request.clone())
            })
            .await;
        let best = answers
            .into_iter()
            .next()
            .map_or(Err(None), |(_, answer)| answer);
        best.unwrap_or_else(|refusal| foreign.or(refusal).unwrap_or_else(unanswered).into())
    }

    /// Asks the keepers to keep a group, whose description is added to `request`.
    pub(super) async fn ask_to_keep(
        &self,
        config: &GroupConfig,
        used: Option<Stamp>,
        request: Request,
    ) -> Reply {
        let (description, is_withheld) = match &config.hosting_mode {
            HostingMode::Described(_) if config.is_protected() && !self.has_rule() => {
                (Vec::new(), true)
            }
            HostingMode::Described(description) => (description.to_vec(), false),
            _ => (Vec::new(), false),
        };
        let request = Request {
            group: Some(*config.group_id()),
            description,
            stamp: self
                .handshake_stamp(used.and_then(|stamp| stamp.generation))
                .or(used),
            ..request
        };
        let mut reply = self.ask(&request).await;
        if let Some(refusal) = reply
            .refusal
            .as_mut()
            .filter(|refusal| refusal.is_final() && is_withheld && !reply.keepers.is_empty())
        {
            *refusal = refusals::unguarded("this client");
        }
        // Note the use even while the group is bootstrapping, because a short command may never ask
        // again.
        let is_accepted =
            !reply.keepers.is_empty() && reply.refusal.as_ref().is_none_or(|why| !why.is_final());
        if let Some(stamp) = reply.stamp.filter(|_| reply.exists || is_accepted) {
            self.note_use(config, stamp.cluster).await;
        }
        reply
    }

    /// Tells this machine's nodes without a role that servers keep the group.
    async fn note_use(&self, config: &GroupConfig, cluster: u64) {
        let group = *config.group_id();
        let is_new = self.discovery.uses_runtime_directory() && {
            let mut noted = self.noted.lock();
            if noted.len() >= MAX_GROUPS {
                noted.clear();
            }
            noted.insert(group)
        };
        if is_new {
            let name = match &config.hosting_mode {
                HostingMode::Described(description) => Some(name_of(description)),
                _ => None,
            };
            let discovery = self.discovery.clone();
            blocking(move || servers::note_use(&discovery, cluster, group, name)).await;
        }
    }

    /// Like `ask_to_keep`, for a guest, which has no copy and no replica.
    pub async fn ask_for_guest(&self, config: &GroupConfig, used: Option<Stamp>) -> Reply {
        self.ask_to_keep(config, used, Request::default()).await
    }

    /// Returns the servers' collections with this name, or none if no server answers.
    pub async fn look_up(&self, store: Digest) -> Vec<Named> {
        // A new caller takes a moment to read the catalog.
        let mut candidates = self.caller().candidates();
        drop(timeout(TIMING.stagger, candidates.wait_for(|all| !all.is_empty())).await);
        self.ask(&Request {
            lookup: Some(store),
            stamp: self.handshake_stamp(None),
            ..Request::default()
        })
        .await
        .named
    }
}

fn unanswered() -> Refusal {
    Refusal::unavailable(
        "this node is a client, and no keeper answers",
        "Start the keepers with `mosaik server`, or check the connection with `mosaik doctor`.",
    )
}
