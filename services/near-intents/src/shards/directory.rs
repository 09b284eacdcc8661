//! [`Directory`]: the group of all auctioneers that stores the [`Placement`].
//!
//! Trades never pass through this group. While it has no majority, the shards only stop moving.

use {
    super::placement::{Change, Placement},
    crate::{Failure, failures::FailureLog, machine::Seat, market::Market, node},
    mosaik::{
        Consistency, Group, GroupKey, Network, PeerId, UniqueId, Weak,
        groups::{ApplyContext, LeadershipPreference, LogReplaySync, Standing, StateMachine},
        primitives::encoding::{deserialize, try_serialize_to_writer},
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        convert::Infallible,
        io,
        time::{Duration, Instant},
    },
    tokio::time::sleep,
};

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long an auctioneer may be disconnected before its shards are copied to others. A restart is quicker.
const ABSENCE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct Directory {
    pub(super) group: Group<Machine>,
}

pub(super) struct Machine {
    signature: UniqueId,
    seat: Seat,
    placement: Placement,
}

impl Directory {
    pub(crate) fn join(network: &Network, market: &Market, key: GroupKey, seat: Seat) -> Self {
        let machine = Machine {
            signature: market.signature().derive("directory"),
            seat,
            placement: Placement::new(market.shards.count()),
        };
        let builder = network
            .groups()
            .with_key(key)
            .with_name(&market.group_name("directory of shards"));
        let builder = builder.with_consensus_config(node::consensus());
        let group = builder.with_state_machine(machine).join();
        tokio::spawn(node::explain_waiting(group.when().online()));
        Self { group }
    }

    pub(crate) async fn placement(&self, how: Consistency) -> Result<Placement, Failure> {
        let answer = self.group.query((), how).await;
        Ok(answer
            .map_err(|why| format!("the directory of shards: {why}"))?
            .result)
    }

    pub(super) async fn change(&self, change: Change) -> Result<(), Failure> {
        let done = self.group.execute(change).await;
        done.map(drop)
            .map_err(|why| format!("the directory of shards: {why}").into())
    }

    /// Waits until every shard is founded. That is never undone, so any replica can tell.
    pub(super) async fn founded(&self) -> Result<Placement, Failure> {
        loop {
            let placement = self.placement(Weak).await?;
            if placement.is_founded() {
                return Ok(placement);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Assigns the shards to the running auctioneers whenever this node leads.
    pub(super) async fn plan(&self, own: PeerId) -> Result<Infallible, Failure> {
        let failures = FailureLog::new("assignments of shards");
        let mut missed = BTreeMap::new();
        loop {
            if !self.group.is_leader() {
                missed.clear();
                self.group.when().is_leader().await;
            }
            let (placement, running) = (self.placement(Weak).await?, self.running(own));
            let absent = placement.holders().filter(|peer| !running.contains(peer));
            let since = |peer| (peer, *missed.get(&peer).unwrap_or(&Instant::now()));
            missed = absent.map(since).collect();
            let gone = (missed.iter()).filter(|(_, since)| since.elapsed() >= ABSENCE_TIMEOUT);
            match placement.plan(&running, &gone.map(|(peer, _)| *peer).collect()) {
                Some(change) => {
                    if let Err(why) = self.change(change).await {
                        failures.add(&why);
                        sleep(POLL_INTERVAL).await;
                    }
                }
                None => sleep(POLL_INTERVAL).await,
            }
        }
    }

    /// Only holders of the group secret are members, whereas any node can claim a tag.
    fn running(&self, own: PeerId) -> BTreeSet<PeerId> {
        let (members, bonds) = (self.group.status().members, self.group.bonds());
        let auctioneers = (members.iter()).filter(|member| member.standing != Standing::Observer);
        auctioneers
            .map(|member| member.peer)
            .filter(|peer| *peer == own || bonds.contains_peer(peer))
            .collect()
    }
}

impl StateMachine for Machine {
    type Command = Change;
    type Query = ();
    type QueryResult = Placement;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        self.signature
    }

    fn apply(&mut self, change: Change, _: &dyn ApplyContext) {
        self.placement.apply(&change);
    }

    fn query(&self, (): ()) -> Placement {
        self.placement.clone()
    }

    fn start_over(&mut self) -> bool {
        self.placement = Placement::new(self.placement.0.len());
        true
    }

    fn save(&self, mut out: &mut dyn io::Write) -> io::Result<bool> {
        try_serialize_to_writer(&self.placement, &mut out).map_err(io::Error::other)?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn io::Read) -> io::Result<bool> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        let placement: Placement = deserialize(bytes).map_err(io::Error::other)?;
        if placement.0.len() != self.placement.0.len() {
            return Err(io::Error::other(
                "the snapshot has another number of shards",
            ));
        }
        self.placement = placement;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }

    fn leadership_preference(&self) -> LeadershipPreference {
        self.seat.preference()
    }
}
