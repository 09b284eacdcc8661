//! Notices servers of another cluster or epoch. Each keeper advertises its own, and calls those whose adverts differ.

use {
    super::{ClusterId, INTERVAL, Keeper, Refusal, registry::Command},
    crate::{
        discovery::PeerEntry, functions::Caller, groups::naming::CLUSTER, tickets::Ticket,
        util::PeerId,
    },
    core::time::Duration,
    futures::future::join_all,
    mosaik_primitives::Digest,
    mosaik_state::cluster::{Identity, Relation},
    std::sync::Arc,
    tokio::time::{Instant, sleep, timeout},
};

const TIMEOUT: Duration = Duration::from_secs(2);
/// How long a starting keeper looks for other servers before it serves.
const FIRST_LOOK: Duration = Duration::from_secs(1);
const MAX_ASKED: usize = 64;

#[derive(Default)]
pub(super) struct Rivals {
    pub(super) has_looked: bool,
    /// The server that matters most, among those that have a majority.
    found: Option<(Relation, PeerId, Identity)>,
    /// The time of a later epoch. The registry may be unable to record it while that epoch is in contact.
    pub(super) superseded_by: u64,
}

fn advert_class() -> Digest {
    Digest::hash(b"mosaik.cluster")
}

pub(crate) fn advertised_by(peer: &PeerEntry) -> Option<Identity> {
    postcard::from_bytes(peer.tickets_of(advert_class()).next()?.data()).ok()
}

impl Keeper {
    /// Returns this node's identity if its registry has a majority. An election does not count against that.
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

    pub(super) async fn watch_rivals(self: &Arc<Self>) {
        let (weak, functions) = (Arc::downgrade(self), &self.node.functions);
        let _handler = functions
            .handler()
            .with_function_id(CLUSTER)
            .serve(move |(): (), _| {
                core::future::ready(
                    weak.upgrade()
                        .and_then(|keeper| keeper.identity_with_majority())
                        .ok_or(()),
                )
            });
        let caller = functions
            .caller()
            .with_function_id(CLUSTER)
            .with_call_timeout(TIMEOUT);
        let caller: Caller<(), Identity, ()> =
            caller.online_when(|when| when.minimum_of(0)).build();
        let mut changed = self.changed.subscribe();
        // Servers that are found later count from then on.
        let _ = timeout(FIRST_LOOK, self.node.discovery.settled()).await;
        loop {
            if let Some(own) = self.identity() {
                self.look(own, &caller).await;
            }
            drop(timeout(INTERVAL, changed.changed()).await);
        }
    }

    async fn look(&self, own: Identity, caller: &Caller<(), Identity, ()>) {
        let peers: Vec<_> = caller.candidates().borrow().keys().copied().collect();
        let others = peers.into_iter().filter(|peer| {
            self.locator
                .advert(peer)
                .is_some_and(|theirs| own.relation(&theirs) != Relation::Same)
        });
        let answers = others.take(MAX_ASKED).map(|peer| async move {
            self.locator.check(peer).await.ok()?;
            let theirs = caller.call_peer(&peer, ()).await.ok()?;
            Some((self.identity()?.relation(&theirs), peer, theirs))
        });
        let answers = join_all(answers.collect::<Vec<_>>())
            .await
            .into_iter()
            .flatten();
        let found = answers
            .filter(|it| it.0 != Relation::Same)
            .max_by_key(|it| (it.0, it.1));
        let mut rivals = self.rivals.lock();
        // A keeper without a majority may be about to follow the others.
        if let Some((Relation::LaterEpoch, _, theirs)) = found
            && own.epoch.time > 0
            && self.identity_with_majority() == Some(own)
        {
            rivals.superseded_by = rivals.superseded_by.max(theirs.epoch.time);
        }
        if !rivals.has_looked || rivals.found != found {
            (rivals.has_looked, rivals.found) = (true, found);
            self.changed.send_replace(());
        }
    }

    /// Returns the time of the epoch that has superseded this one, if one has.
    pub(super) fn superseded_by(&self) -> Option<u64> {
        let seen = self.rivals.lock().superseded_by;
        let directory = &self.state.borrow().directory;
        Some(seen.max(directory.superseded_by)).filter(|time| *time > directory.epoch.time)
    }

    /// Describes the other servers that are in contact.
    pub(super) fn rivalry(&self) -> Option<(Relation, Refusal)> {
        let (_, peer, theirs) = self.rivals.lock().found?;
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

    pub(super) fn check_undisputed(&self) -> Result<(), Refusal> {
        match self.rivalry() {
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

    /// Fails if clients that have no cluster yet belong to another one. A pinned server is where its operator wants it.
    pub(super) fn check_oldest(&self) -> Result<(), Refusal> {
        self.rivalry()
            .filter(|(relation, _)| {
                relation.suspends() && self.pinned.is_none() && !self.is_pinned_by_location()
            })
            .map_or(Ok(()), |(_, refusal)| Err(refusal))
    }

    /// Begins an epoch after the one that has superseded this one.
    pub(crate) async fn resume(&self) -> Result<(), Refusal> {
        if let Some((Relation::EarlierEpoch | Relation::LaterEpoch, refusal)) = self.rivalry() {
            return Err(refusal);
        }
        let Some((own, after)) = self.identity().zip(self.superseded_by()) else {
            return Ok(());
        };
        // After a restore, the registry refuses writes until it has stopped hearing from the other side.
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

crate::util::pinned::shapes!("adverts of clusters": Identity);
