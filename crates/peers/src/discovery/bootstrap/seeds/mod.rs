//! Follows seeds that have a name or lack an id, for as long as the node runs (ADR 36).

mod resolve;
mod seed;

pub use seed::{InvalidSeed, Seed};
use {
    super::{introduce::Introducer, settling::Step},
    crate::{
        discovery::{Catalog, FoundBy, Obstacle, joins::Candidate},
        transport::identify::identify,
        util::{Backoff, PeerId},
    },
    core::{
        net::{IpAddr, SocketAddr},
        time::Duration,
    },
    futures::{StreamExt, stream},
    iroh::EndpointAddr,
    mosaik_protocol::founding::are_seeds_silent,
    std::collections::{BTreeMap, BTreeSet},
    tokio::{
        sync::watch,
        time::{Instant, sleep},
    },
};

const RETRY_MIN: Duration = Duration::from_millis(250);
const RETRY_MAX: Duration = Duration::from_secs(4);
/// The time between lookups while all addresses answer. A new node dials by itself, so this only
/// matters after a partition.
const REFRESH_INTERVAL: Duration = Duration::from_secs(15);
const MAX_CONTACTS: usize = 16;
const WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// How many times an address is probed to see whether it also leads to another node.
const BALANCER_PROBES: usize = 8;
const BALANCED: &str = "several nodes answer there, as behind a load balancer, so connections reach the wrong one. \
                        Give each node's own address, or a name that lists them all, such as a headless Service";

/// What a node has found at a [`Seed`]. Both findings are empty until the first attempt has ended.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SeedStatus {
    /// The seed as it was given.
    pub seed: Seed,
    /// The nodes that were reached, which may include this one.
    pub peers: BTreeSet<PeerId>,
    /// Why the name did not resolve, or why one of its addresses was not reached.
    pub problem: Option<String>,
}

/// Names the seeds that do not answer, unless a majority does. A name counts once, however many nodes it lists.
pub(in crate::discovery) fn silent(
    fixed: &[EndpointAddr],
    named: &[SeedStatus],
    catalog: &Catalog,
) -> Option<String> {
    let own = catalog.local_id();
    let is_other = |peer: &PeerId| *peer != own && catalog.get_signed(peer).is_some();
    let ids = fixed.iter().map(|seed| seed.id);
    let ids: BTreeSet<_> = ids
        .chain(named.iter().filter_map(|status| status.seed.id()))
        .collect();
    let by_id = ids
        .iter()
        .map(|id| (id.fmt_short().to_string(), *id == own || is_other(id)));
    let by_name = named
        .iter()
        .filter(|status| status.seed.id().is_none())
        .map(|status| {
            let is_only_own = status.problem.is_none() && status.peers.iter().eq([&own]);
            (
                status.seed.to_string(),
                is_only_own || status.peers.iter().any(is_other),
            )
        });
    let seeds: BTreeMap<_, _> = by_id.chain(by_name).collect();
    let silent: Vec<_> = seeds
        .iter()
        .filter(|(_, answers)| !**answers)
        .map(|(seed, _)| seed.as_str())
        .collect();
    let (listed, answered) = (seeds.len(), seeds.len() - silent.len());
    are_seeds_silent(listed, answered).then(|| {
        format!(
            "only {answered} of {listed} seeds answer (not {})",
            silent.join(", ")
        )
    })
}

/// Starts following `seed` from a node that is `bound` to these addresses.
pub(in crate::discovery) fn follow(
    seed: Seed,
    bound: Vec<SocketAddr>,
    introducer: &Introducer,
) -> watch::Receiver<SeedStatus> {
    let (sender, status) = watch::channel(SeedStatus {
        seed: seed.clone(),
        peers: BTreeSet::new(),
        problem: None,
    });
    let follower = Follower {
        seed,
        bound,
        introducer: introducer.clone(),
        met: BTreeMap::new(),
    };
    introducer
        .tasks
        .spawn(follower.run(sender, introducer.settling.begin()));
    status
}

/// Returns whether a node other than `peer` also answers at `address`. A load balancer sees each
/// probe as a new flow.
async fn leads_to_others(from: IpAddr, address: SocketAddr, peer: PeerId) -> bool {
    for _ in 0..BALANCER_PROBES {
        match identify(from, address).await {
            Ok(same) if same == peer => {}
            other => return other.is_ok(),
        }
    }
    false
}

struct Follower {
    seed: Seed,
    bound: Vec<SocketAddr>,
    introducer: Introducer,
    /// The node that each address led to in the last round.
    met: BTreeMap<SocketAddr, PeerId>,
}

/// Why a seed did not lead to a node.
struct Failure {
    why: String,
    /// Whether the address seems to be a load balancer's.
    is_balanced: bool,
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self {
            why,
            is_balanced: false,
        }
    }
}

impl Follower {
    async fn run(mut self, status: watch::Sender<SeedStatus>, first: Step) {
        let links = self.introducer.transport.links().clone();
        let (mut catalog, mut connectivity) = (self.introducer.state.watch(), links.connectivity());
        let (mut first, mut warned) = (Some(first), None::<(Instant, bool)>);
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            let failure = self.round(&mut first).await.err();
            let is_balanced = failure.as_ref().is_some_and(|failure| failure.is_balanced);
            let problem = failure.map(|failure| failure.why);
            let peers: BTreeSet<_> = self.met.values().copied().collect();
            let is_alone = peers.iter().all(|peer| *peer == links.local_id());
            if let Some(problem) = &problem
                && is_alone
                && warned.is_none_or(|(at, was_balanced)| {
                    at.elapsed() >= WARNING_INTERVAL || is_balanced && !was_balanced
                })
            {
                warned = Some((Instant::now(), is_balanced));
                warn!(seed = %self.seed, "{problem}; trying again in the background");
            }
            let delay = if problem.is_some() || is_alone {
                backoff.next_jittered()
            } else {
                backoff.reset();
                REFRESH_INTERVAL
            };
            status.send_modify(|status| (status.peers, status.problem) = (peers.clone(), problem));
            drop(first.take());
            sleep(RETRY_MIN).await;
            let lacks_one =
                |catalog: &Catalog| peers.iter().any(|peer| catalog.get_signed(peer).is_none());
            tokio::select! {
                () = sleep(delay) => {}
                _ = catalog.wait_for(lacks_one) => {}
                _ = connectivity.changed() => {}
            }
        }
    }

    /// Resolves the name and contacts its addresses. Drops `first` once a peer has sent its catalog.
    async fn round(&mut self, first: &mut Option<Step>) -> Result<(), Failure> {
        let before = core::mem::take(&mut self.met);
        let routes = resolve::routes(self.seed.host().unwrap_or_default(), &self.bound).await;
        if let (Err(_), Some(id)) = (&routes, self.seed.id())
            && !self.introducer.state.knows(&id)
        {
            // A relay or multicast DNS may find the node by its id alone.
            self.introducer.found(id.into(), FoundBy::Address);
        }
        let routes = routes?;
        if let Some(id) = self.seed.id() {
            let peer = routes
                .keys()
                .copied()
                .fold(EndpointAddr::new(id), EndpointAddr::with_ip_addr);
            if !self.introducer.state.knows(&id) || !before.keys().eq(routes.keys()) {
                self.meet(peer).await?;
            }
            self.met = routes.into_keys().map(|address| (address, id)).collect();
            return Ok(());
        }
        let (this, before, local) = (
            &*self,
            &before,
            self.introducer.transport.links().local_id(),
        );
        let mut contacts = stream::iter(routes)
            .map(|(to, from)| async move {
                (to, this.contact(from, to, before.get(&to).copied()).await)
            })
            .buffer_unordered(MAX_CONTACTS);
        let (mut met, mut failed) = (BTreeMap::new(), BTreeMap::new());
        while let Some((address, outcome)) = contacts.next().await {
            match outcome {
                Ok(peer) => {
                    first.take_if(|_| peer != local);
                    met.insert(address, peer);
                }
                Err(mut failure) => {
                    failure.why = format!("{address}: {}", failure.why);
                    failed.insert(address.is_ipv6(), failure);
                }
            }
        }
        drop(contacts);
        self.met = met;
        // A name with both families lists each node twice, so one complete family is enough.
        let is_complete = self
            .met
            .keys()
            .any(|address| !failed.contains_key(&address.is_ipv6()));
        failed
            .into_values()
            .next()
            .filter(|_| !is_complete)
            .map_or(Ok(()), Err)
    }

    /// Returns the node at `address`, after meeting it if necessary.
    async fn contact(
        &self,
        from: IpAddr,
        address: SocketAddr,
        before: Option<PeerId>,
    ) -> Result<PeerId, Failure> {
        let catalog = self.introducer.state.snapshot();
        let announces_it = |peer: &PeerId| {
            catalog.get_signed(peer).is_some_and(|entry| {
                entry
                    .address()
                    .ip_addrs()
                    .any(|announced| *announced == address)
            })
        };
        // Skip the probe only if the node announces this address. Any other address may be a load
        // balancer's, and lead to other nodes too.
        if let Some(peer) = [catalog.local_id()]
            .into_iter()
            .chain(before)
            .find(announces_it)
        {
            return Ok(peer);
        }
        let peer = identify(from, address)
            .await
            .map_err(|error| error.to_string())?;
        if peer == catalog.local_id() {
            if before != Some(peer)
                && !address.ip().is_loopback()
                && !leads_to_others(from, address, peer).await
            {
                warn!(%address, "a seed answers with this node's id: unless that address leads to this node, two processes use one identity");
            }
        } else if (before != Some(peer) || !self.introducer.state.knows(&peer))
            && let Err(why) = self
                .meet(EndpointAddr::new(peer).with_ip_addr(address))
                .await
        {
            return Err(if leads_to_others(from, address, peer).await {
                Failure {
                    why: BALANCED.to_owned(),
                    is_balanced: true,
                }
            } else {
                why.into()
            });
        }
        Ok(peer)
    }

    async fn meet(&self, address: EndpointAddr) -> Result<(), String> {
        let (peer, introducer) = (address.id, &self.introducer);
        if peer == introducer.transport.links().local_id() {
            introducer.check_own_id(&address);
            return Ok(());
        }
        introducer.state.attempts.begin(&address, FoundBy::Address);
        let met = introducer.meet(address, Candidate::Found).await;
        met.map_err(|error| {
            Obstacle::of(&error).map_or_else(|| error.to_string(), |obstacle| obstacle.to_string())
        })?;
        let is_known = introducer.state.knows(&peer);
        is_known.ok_or_else(|| "the peer's entry was refused; run `mosaik doctor`".to_owned())
    }
}
