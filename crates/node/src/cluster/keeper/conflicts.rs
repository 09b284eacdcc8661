//! Detects servers of another cluster or epoch. Each keeper advertises its cluster and epoch, and
//! calls the servers that advertise different ones.

use {
    super::{ClusterId, INTERVAL, Keeper, Refusal, registry::Command},
    crate::cluster::positional::{self, Caller, Received, ask, pack},
    core::time::Duration,
    futures::future::join_all,
    mosaik_groups::naming::CLUSTER,
    mosaik_peers::{discovery::PeerEntry, tickets::Ticket, util::PeerId},
    mosaik_primitives::Digest,
    mosaik_state::cluster::{Identity, Relation},
    std::sync::Arc,
    tokio::time::{Instant, sleep, timeout},
};

const TIMEOUT: Duration = Duration::from_secs(2);
/// How long a starting keeper looks for other servers before it serves.
const FIRST_SEARCH_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_ASKED: usize = 64;

#[derive(Default)]
pub(super) struct ClusterConflicts {
    pub(super) has_searched: bool,
    /// The server with the most serious conflict, among those that have a majority.
    found: Option<(Relation, PeerId, Identity)>,
    /// When a later epoch that has superseded this one began. It is kept here because the registry
    /// may be unable to record it while that epoch's servers are in contact.
    pub(super) superseded_by: u64,
}

fn advert_class() -> Digest {
    Digest::hash(b"mosaik.cluster")
}

pub(crate) fn advertised_by(peer: &PeerEntry) -> Option<Identity> {
    postcard::from_bytes(peer.tickets_of(advert_class()).next()?.data()).ok()
}

impl Keeper {
    /// Returns this node's identity if its registry has a majority, even during an election.
    fn identity_with_majority(&self) -> Option<Identity> {
        let status = self.registry.status();
        self.identity().filter(|own| {
            status.leader.is_some() || status.stall.is_none() && self.is_confirmed(own)
        })
    }

    pub(super) fn advertise(&self) {
        let (discovery, own) = (&self.node.discovery, self.identity());
        if let Some(own) = own.filter(|_| own != advertised_by(&discovery.my_info())) {
            let data = postcard::to_allocvec(&own).expect("numbers can be encoded");
            discovery.replace_ticket(Ticket::new(advert_class(), data.into()));
        }
    }

    pub(super) async fn watch_conflicts(self: &Arc<Self>) {
        let (weak, functions) = (Arc::downgrade(self), &self.node.functions);
        let _handler =
            functions
                .handler()
                .with_function_id(CLUSTER)
                .serve(move |request: Received<()>, _| {
                    let identity = weak
                        .upgrade()
                        .and_then(|keeper| keeper.identity_with_majority());
                    let identity =
                        identity.ok_or_else(|| Refusal::offline("the server has no majority"));
                    core::future::ready(pack(request.known().and(identity)))
                });
        let caller = positional::caller(functions, CLUSTER).with_call_timeout(TIMEOUT);
        let caller: Caller<(), Identity> = caller.build();
        let mut changed = self.changed.subscribe();
        // A timeout is harmless, because later rounds find the remaining servers.
        let _ = timeout(FIRST_SEARCH_TIMEOUT, self.node.discovery.settled()).await;
        loop {
            if let Some(own) = self.identity() {
                self.find_conflicts(own, &caller).await;
            }
            drop(timeout(INTERVAL, changed.changed()).await);
        }
    }

    async fn find_conflicts(&self, own: Identity, caller: &Caller<(), Identity>) {
        let peers: Vec<_> = caller.candidates().borrow().keys().copied().collect();
        let others = peers.into_iter().filter(|peer| {
            self.locator
                .advert(peer)
                .is_some_and(|theirs| own.relation(&theirs) != Relation::Same)
        });
        let answers = others.take(MAX_ASKED).map(|peer| async move {
            self.locator.check(peer).await.ok()?;
            let theirs = ask(caller, &peer, ()).await.ok()?;
            Some((self.identity()?.relation(&theirs), peer, theirs))
        });
        let answers = join_all(answers.collect::<Vec<_>>())
            .await
            .into_iter()
            .flatten();
        let found = answers
            .filter(|answer| answer.0 != Relation::Same)
            .max_by_key(|answer| (answer.0, answer.1));
        let mut conflicts = self.conflicts.lock();
        // Only a keeper with a majority counts as superseded. Any other may be about to follow the
        // later epoch.
        if let Some((Relation::LaterEpoch, _, theirs)) = found
            && own.epoch.time > 0
            && self.identity_with_majority() == Some(own)
        {
            conflicts.superseded_by = conflicts.superseded_by.max(theirs.epoch.time);
        }
        if !conflicts.has_searched || conflicts.found != found {
            (conflicts.has_searched, conflicts.found) = (true, found);
            self.changed.send_replace(());
        }
    }

    /// Returns the time of the epoch that has superseded this one, if one has.
    pub(super) fn superseded_by(&self) -> Option<u64> {
        let seen = self.conflicts.lock().superseded_by;
        let directory = &self.state.borrow().directory;
        Some(seen.max(directory.superseded_by)).filter(|time| *time > directory.epoch.time)
    }

    /// Describes the conflict with a reachable server of another cluster or epoch, if there is one.
    pub(super) fn conflict(&self) -> Option<(Relation, Refusal)> {
        let (_, peer, theirs) = self.conflicts.lock().found?;
        let own = self.identity()?;
        let (relation, peer) = (own.relation(&theirs), peer.fmt_short());
        let (ours, other) = (ClusterId(own.cluster), ClusterId(theirs.cluster));
        let clusters = |younger| {
            Refusal::unavailable(
                format!(
                    "this server is in cluster {ours}, but server {peer} is in cluster {other}; {younger} was founded later, and gets only the clients that have chosen it"
                ),
                "Stop the servers that do not belong in this network. Give clients and servers --cluster.",
            )
        };
        let epochs = |when| {
            Refusal::unavailable(
                format!(
                    "the cluster runs twice: server {peer} has the data from {when} a recovery or restore, so both sides refuse clients"
                ),
                "Stop the servers of one side, and start them with empty data directories. To keep the earlier side, then run `mosaik keeper recover` there.",
            )
        };
        Some((
            relation,
            match relation {
                Relation::Same => return None,
                Relation::YoungerCluster => clusters(other),
                Relation::OlderCluster => clusters(ours),
                Relation::EarlierEpoch => epochs("before"),
                Relation::LaterEpoch => epochs("after"),
            },
        ))
    }

    /// Fails if another epoch of this cluster is in contact, or has superseded this one.
    pub(super) fn check_undisputed(&self) -> Result<(), Refusal> {
        match self.conflict() {
            Some((relation, refusal))
                if relation.suspends() && relation != Relation::OlderCluster =>
            {
                Err(refusal)
            }
            _ if self.superseded_by().is_some() => Err(Refusal::unavailable(
                "this server is superseded: other servers have continued the cluster after a recovery or restore",
                "Start those servers, and give this one an empty data directory. To give up their writes instead, run `mosaik keeper recover`.",
            )),
            _ => Ok(()),
        }
    }

    /// Describes a conflict with other servers, including one that does not suspend this server.
    pub(super) fn dispute(&self) -> Option<Refusal> {
        let suspension = self.check_undisputed().err();
        suspension.or_else(|| Some(self.conflict()?.1))
    }

    /// Fails if new clients should use an older cluster instead. A pinned server is exempt, because
    /// its operator has chosen its cluster.
    pub(super) fn check_oldest(&self) -> Result<(), Refusal> {
        self.conflict()
            .filter(|(relation, _)| {
                relation.suspends() && self.pinned.is_none() && !self.is_pinned_by_location()
            })
            .map_or(Ok(()), |(_, refusal)| Err(refusal))
    }

    /// Begins an epoch after the one that has superseded this one.
    pub(crate) async fn resume(&self) -> Result<(), Refusal> {
        if let Some((Relation::EarlierEpoch | Relation::LaterEpoch, refusal)) = self.conflict() {
            return Err(refusal);
        }
        let Some((own, after)) = self.identity().zip(self.superseded_by()) else {
            return Ok(());
        };
        // After a restore, the registry refuses writes until it has stopped hearing from the other
        // side.
        let deadline = Instant::now() + 5 * TIMEOUT;
        while self.registry.status().stall.is_some() && Instant::now() < deadline {
            sleep(INTERVAL).await;
        }
        self.execute(Command::Begin {
            id: own.epoch.id,
            after,
            founded_at: own.founded_at,
        })
        .await
    }
}

mosaik_peers::util::pinned::shapes!("adverts of clusters": Identity);
