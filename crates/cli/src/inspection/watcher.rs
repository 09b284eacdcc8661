//! [`Watcher`]: asks every node for its report once a second.
//!
//! Each node has at most one request in flight, and a round waits at most half a second for the
//! answers. Once a node counts as silent, rounds no longer wait for it.

use {
    super::{
        Overview,
        activity::Latencies,
        combine::{Seen, combine},
        overview::{NodeState, Silence},
    },
    core::time::Duration,
    mosaik::{
        Network, NetworkId, PeerId,
        gateway::is_unanswered,
        inspect::{
            InspectError, LocalNode, Remote, Report, StoppedDirectory, local_nodes,
            stopped_directories,
        },
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::Arc,
    },
    tokio::{
        sync::watch,
        task::JoinSet,
        time::{Instant, MissedTickBehavior, interval, sleep, timeout_at},
    },
    tokio_util::task::AbortOnDropHandle,
};

const INTERVAL: Duration = Duration::from_secs(1);
/// How long a round waits for answers. Later ones count for the next round.
const ROUND_TIMEOUT: Duration = Duration::from_millis(500);
/// When a node on this machine counts as silent. The second overview must be able to tell.
const LOCAL_SILENCE: Duration = Duration::from_millis(1_400);
const REMOTE_SILENCE: Duration = Duration::from_secs(3);
/// How long a node that has died is shown.
const KEEP_DEAD: Duration = Duration::from_mins(1);
const KEEP_MEMBERS: Duration = Duration::from_mins(30);
/// The search for peers ends when it has found no new one for this long.
const SEARCH_QUIET: Duration = Duration::from_secs(1);
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) struct Watcher {
    overviews: watch::Receiver<Overview>,
    task: AbortOnDropHandle<()>,
    network: Option<Arc<Network>>,
}

impl Watcher {
    /// Watches this user's nodes on this machine, in one network or in all.
    pub(crate) fn local(network: Option<&str>) -> Self {
        Self::start(Nodes::new(network.map(NetworkId::from)), None)
    }

    /// Watches the local nodes of `network`, and its peers that allow inspection. Resolves when the
    /// peers have been found.
    pub(super) async fn remote(network: Network) -> Self {
        let mut nodes = Nodes::new(Some(*network.network_id()));
        nodes.remote = Some((Remote::new(&network), network.discovery().clone()));
        nodes.search().await;
        Self::start(nodes, Some(network))
    }

    fn start(mut nodes: Nodes, network: Option<Network>) -> Self {
        let (sender, overviews) = watch::channel(Overview::default());
        let network = network.map(Arc::new);
        let own = network.clone();
        let task = tokio::spawn(async move {
            let mut latencies = Latencies::new();
            let mut ticks = interval(INTERVAL);
            ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
            loop {
                ticks.tick().await;
                // Read first, so that a node which starts meanwhile answers for its data.
                let directories = nodes.directories();
                nodes.round(ROUND_TIMEOUT).await;
                let own = own.as_deref().map(Network::inspect);
                let overview = combine(&nodes.seen(), own.as_ref(), &directories, &mut latencies);
                sender.send_replace(overview);
            }
        });
        Self {
            overviews,
            task: AbortOnDropHandle::new(task),
            network,
        }
    }

    /// Returns the next overview: the first within a second, then one every second. Cancel safe.
    pub(crate) async fn next(&mut self) -> Overview {
        let changed = self.overviews.changed().await;
        changed.expect("the task that collects reports has panicked");
        self.overviews.borrow_and_update().clone()
    }

    /// Leaves the network, if the watcher has joined it.
    pub(crate) async fn close(self) {
        self.task.abort();
        // The task only ends by being cancelled, or with a panic that `next` has reported.
        let _ = self.task.await;
        if let Some(network) = self.network.and_then(Arc::into_inner) {
            network.close().await;
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Source {
    Local(LocalNode),
    Peer(PeerId),
}

impl Source {
    const fn silence(&self) -> Duration {
        match self {
            Self::Local(_) => LOCAL_SILENCE,
            Self::Peer(_) => REMOTE_SILENCE,
        }
    }
}

#[derive(Default)]
struct Tracked {
    latest: Option<Report>,
    previous: Option<Report>,
    /// When the request in flight was sent.
    asked: Option<Instant>,
    /// Why the last request failed, and since when requests have failed in that way.
    failure: Option<(InspectError, Instant)>,
    /// Whether discovery has dropped the node while it was silent.
    has_vanished: bool,
}

struct Nodes {
    only: Option<NetworkId>,
    remote: Option<(Remote, mosaik::discovery::Discovery)>,
    tracked: BTreeMap<Source, Tracked>,
    requests: JoinSet<(Source, Result<Report, InspectError>)>,
}

impl Tracked {
    fn fail(&mut self, error: InspectError) {
        if self
            .failure
            .as_ref()
            .is_none_or(|(known, _)| *known != error)
        {
            self.failure = Some((error, Instant::now()));
        }
    }

    /// Returns how long ago the current failure began.
    fn failing(&self) -> Option<Duration> {
        self.failure.as_ref().map(|(_, at)| at.elapsed())
    }

    /// Returns how a silent node was noticed, or `None` if a request has failed for another reason.
    fn silence(&self, limit: Duration) -> Option<Silence> {
        if self.asked.is_some_and(|asked| asked.elapsed() >= limit)
            || matches!(&self.failure, Some((InspectError::Failed(why), _)) if is_unanswered(why))
        {
            Some(Silence::Unanswered)
        } else {
            self.has_vanished.then_some(Silence::Vanished)
        }
    }

    fn state(&self, silence: Duration) -> (NodeState, Option<String>) {
        let waited = self.asked.map(|asked| asked.elapsed());
        match &self.failure {
            Some((InspectError::Dead, _)) => {
                let why = "it ended without closing its network";
                (NodeState::Dead, Some(why.to_owned()))
            }
            Some((error @ InspectError::Stopped, _)) => {
                (NodeState::Stopped, Some(error.to_string()))
            }
            Some((error @ InspectError::NotAllowed, _)) => {
                (NodeState::Uninspected, Some(error.to_string()))
            }
            _ if waited.is_some_and(|waited| waited >= silence) => {
                (NodeState::Silent, Some("it does not answer".to_owned()))
            }
            Some((error, _)) => (NodeState::Silent, Some(error.to_string())),
            None if self.latest.is_some() => (NodeState::Up, None),
            None => (
                NodeState::Uninspected,
                Some("it has not answered yet".to_owned()),
            ),
        }
    }
}

impl Nodes {
    fn new(only: Option<NetworkId>) -> Self {
        Self {
            only,
            remote: None,
            tracked: BTreeMap::new(),
            requests: JoinSet::new(),
        }
    }

    fn own_id(&self) -> Option<PeerId> {
        let (_, discovery) = self.remote.as_ref()?;
        Some(*discovery.me().id())
    }

    /// Waits until discovery has found the peers, and connects to them.
    async fn search(&mut self) {
        let Some((_, discovery)) = &self.remote else {
            return;
        };
        let mut catalog = discovery.catalog_watch();
        let (started, mut known) = (Instant::now(), 0);
        let mut until = started + SEARCH_TIMEOUT;
        while let Ok(Ok(())) = timeout_at(until, catalog.changed()).await {
            let peers = catalog.borrow_and_update().peers_count();
            if peers > known {
                known = peers;
                until = (Instant::now() + SEARCH_QUIET).min(started + SEARCH_TIMEOUT);
            }
        }
        self.round(REMOTE_SILENCE).await;
        // Rates need some time between two reports.
        sleep(Duration::from_millis(100)).await;
    }

    fn directories(&self) -> Vec<StoppedDirectory> {
        let mut directories = stopped_directories();
        directories.retain(|directory| self.only.is_none_or(|only| only == directory.network));
        directories
    }

    fn sources(&self) -> BTreeSet<Source> {
        let own = self.own_id().map(|id| id.fmt_short().to_string());
        let mut local = local_nodes();
        local.retain(|node| {
            let is_wanted = self.only.and_then(|only| node.is_in(&only)) != Some(false);
            is_wanted && Some(node.short_id()) != own.as_deref()
        });
        let is_dead = |node: &LocalNode| {
            let tracked = self.tracked.get(&Source::Local(node.clone()));
            tracked.is_some_and(|it| matches!(it.failure, Some((InspectError::Dead, _))))
        };
        let alive = local.iter().filter(|node| !is_dead(node));
        let here: BTreeSet<_> = alive.map(|node| node.short_id().to_owned()).collect();
        let peers = self.remote.iter().flat_map(|(remote, _)| remote.peers());
        let peers = peers.filter(|peer| !here.contains(&peer.fmt_short().to_string()));
        let local = local.iter().cloned().map(Source::Local);
        local.chain(peers.map(Source::Peer)).collect()
    }

    /// Asks all nodes that have no request in flight, and waits for them for at most `wait`.
    async fn round(&mut self, wait: Duration) {
        let (sources, now) = (self.sources(), Instant::now());
        self.tracked.retain(|source, node| {
            if sources.contains(source) {
                return true;
            }
            // Discovery drops a peer that is silent, whereas one that leaves says so first.
            let is_peer = matches!(source, Source::Peer(_));
            let (state, _) = node.state(source.silence());
            node.has_vanished = is_peer && state == NodeState::Silent;
            node.fail(match state {
                NodeState::Dead => InspectError::Dead,
                NodeState::Silent if is_peer => {
                    InspectError::Failed("it fell silent, and discovery has dropped it".to_owned())
                }
                _ => InspectError::Stopped,
            });
            node.asked = None;
            // A group may miss a member for long, and the member should keep its name.
            let keep = match &node.latest {
                Some(report) if !report.groups.is_empty() => KEEP_MEMBERS,
                _ => KEEP_DEAD,
            };
            node.failing().is_some_and(|time| time < keep)
        });
        let mut awaited = BTreeSet::new();
        for source in sources {
            let node = self.tracked.entry(source.clone()).or_default();
            if node.failure.is_none() && node.state(source.silence()).0 != NodeState::Silent {
                awaited.insert(source.clone());
            }
            if node.asked.is_some() {
                continue;
            }
            node.asked = Some(now);
            let remote = self.remote.as_ref().map(|(remote, _)| remote.clone());
            self.requests.spawn(async move {
                let report = match (&source, remote) {
                    (Source::Local(node), _) => node.report().await,
                    (Source::Peer(peer), Some(remote)) => remote.report(*peer).await,
                    (Source::Peer(_), None) => unreachable!("only `remote` lists peers"),
                };
                (source, report)
            });
        }
        loop {
            let next = if awaited.is_empty() {
                self.requests.try_join_next()
            } else {
                let next = timeout_at(now + wait, self.requests.join_next()).await;
                next.ok().flatten()
            };
            let Some(answer) = next else { return };
            let (source, report) = answer.expect("a request does not panic");
            awaited.remove(&source);
            self.record(&source, report);
        }
    }

    fn record(&mut self, source: &Source, report: Result<Report, InspectError>) {
        let Some(node) = self.tracked.get_mut(source) else {
            return;
        };
        node.asked = None;
        node.has_vanished = false;
        match report {
            Ok(report) => {
                node.failure = None;
                let ids = |report: &Report| (report.network.id, report.node.id);
                let (running, is_new) = (Some(ids(&report)), node.latest.is_none());
                node.previous = node.latest.replace(report);
                // How an earlier run of the node ended no longer matters.
                if is_new {
                    self.tracked.retain(|_, it| {
                        let is_dead = matches!(it.failure, Some((InspectError::Dead, _)));
                        !is_dead || it.latest.as_ref().map(ids) != running
                    });
                }
            }
            Err(error) => node.fail(error),
        }
    }

    fn seen(&self) -> Vec<Seen<'_>> {
        let seen = self.tracked.iter().filter_map(|(source, node)| {
            let network = node.latest.as_ref().map(|report| report.network.id);
            if self
                .only
                .zip(network)
                .is_some_and(|(only, its)| only != its)
            {
                return None;
            }
            let (local, short_id) = match source {
                Source::Local(local) => (Some(local), local.short_id().to_owned()),
                Source::Peer(peer) => (None, peer.fmt_short().to_string()),
            };
            let (state, note) = node.state(source.silence());
            let has_just_died =
                node.latest.is_some() && node.failing().is_some_and(|time| time < KEEP_DEAD);
            let silence = node
                .silence(source.silence())
                .filter(|_| state == NodeState::Silent);
            let is_gone = state == NodeState::Dead || silence == Some(Silence::Vanished);
            Some(Seen {
                short_id,
                local,
                state,
                note,
                silence,
                is_history: state == NodeState::Stopped || is_gone && !has_just_died,
                failing: node.failing().unwrap_or_default(),
                latest: node.latest.as_ref(),
                previous: node.previous.as_ref(),
            })
        });
        let mut seen: Vec<_> = seen.collect();
        let peers = self.remote.iter().flat_map(|(_, discovery)| {
            let catalog = discovery.catalog();
            catalog.peers().map(|peer| *peer.id()).collect::<Vec<_>>()
        });
        seen.extend(peers.map(|peer| Seen {
            note: Some("it does not allow remote inspection".to_owned()),
            ..Seen::unknown(peer.fmt_short().to_string())
        }));
        seen
    }
}
