//! The demo's group: three nodes count the readings that they receive. The leader is killed during
//! the run, and no committed count may be lost.

use {
    super::{
        board::GroupSample,
        nodes::{STEP_TIMEOUT, Tally},
        runtime::NodeRuntime,
    },
    crate::failure::Failure,
    core::time::Duration,
    mosaik::{
        Group, GroupKey, Network, Strong, UniqueId, Weak,
        groups::{ApplyContext, ConsensusConfig, LogReplaySync, StateMachine},
    },
    serde::{Deserialize, Serialize},
    std::{
        collections::BTreeMap,
        io::{self, Read, Write},
        ops::Range,
        sync::{
            Arc, OnceLock,
            atomic::{AtomicU64, Ordering},
        },
        time::Instant,
    },
    tokio::time::{sleep, timeout},
};

/// The node indices of the members: the first three consumers. Smaller demos have no group.
pub(crate) const MEMBERS: Range<usize> = 1..4;
const COUNT_INTERVAL: Duration = Duration::from_millis(20);

/// The command that reports a member's total number of readings.
#[derive(Clone, Serialize, Deserialize)]
struct Received {
    member: usize,
    readings: u64,
}

/// The group's state machine: the number of readings that each member has received. A
/// command carries a total rather than an increment, so repeating it is harmless.
#[derive(Default)]
struct Counts(BTreeMap<usize, u64>);

impl StateMachine for Counts {
    type Command = Received;
    type Query = ();
    type QueryResult = BTreeMap<usize, u64>;
    type StateSync = LogReplaySync<Self>;

    fn signature(&self) -> UniqueId {
        UniqueId::from("mosaik.demo.counts")
    }

    fn apply(&mut self, received: Received, _: &dyn ApplyContext) {
        let count = self.0.entry(received.member).or_default();
        *count = received.readings.max(*count);
    }

    fn query(&self, (): ()) -> BTreeMap<usize, u64> {
        self.0.clone()
    }

    // Without snapshots, the log of a demo that is left running would grow without limit.
    fn save(&self, out: &mut dyn Write) -> io::Result<bool> {
        serde_json::to_writer(out, &self.0)?;
        Ok(true)
    }

    fn restore(&mut self, from: &mut dyn Read) -> io::Result<bool> {
        self.0 = serde_json::from_reader(from)?;
        Ok(true)
    }

    fn state_sync(&self) -> LogReplaySync<Self> {
        LogReplaySync::default()
    }
}

struct Member {
    node: usize,
    runtime: Arc<NodeRuntime>,
    group: Group<Counts>,
    tally: Arc<Tally>,
    /// This member's latest count that the group has acknowledged.
    acknowledged: Arc<AtomicU64>,
}

pub(crate) struct Counting {
    members: Vec<Member>,
    /// The highest total that any member has read from the group.
    counted: Arc<AtomicU64>,
    /// The node index of the leader that was killed.
    killed: OnceLock<usize>,
    /// The new leader's node index, and the time from the kill to the first commit after it.
    takeover: OnceLock<(usize, Duration)>,
}

pub(crate) struct GroupReport {
    /// The number of sensor readings that the group has counted, summed over all members.
    pub(crate) counted: u64,
    pub(crate) killed: Option<usize>,
    /// The new leader and the failover time.
    pub(crate) takeover: Option<(usize, Duration)>,
    pub(crate) fault: Option<String>,
}

impl Counting {
    /// Forms a group of `nodes`, each on its own runtime.
    pub(crate) async fn start(
        nodes: impl Iterator<Item = (usize, &Network, &Arc<NodeRuntime>, &Arc<Tally>)>,
    ) -> Result<Self, Failure> {
        let key = GroupKey::random();
        let nodes: Vec<_> = nodes.collect();
        // Form the group only once all members are present. On a slow host, they could otherwise
        // form separate groups. Merging those would require resetting the state machine, which
        // `Counts` does not support.
        let consensus = ConsensusConfig::builder()
            .with_min_voters(nodes.len().max(1) as u32)
            .build()
            .map_err(Failure::new)?;
        let mut members = Vec::new();
        for (node, network, runtime, tally) in nodes {
            let groups = network.groups().clone();
            let consensus = consensus.clone();
            let join = async move {
                let builder = groups
                    .with_key(key)
                    .with_name("demo.counts")
                    .with_consensus_config(consensus);
                builder.with_state_machine(Counts::default()).join()
            };
            members.push(Member {
                node,
                runtime: Arc::clone(runtime),
                group: runtime.run(join).await?,
                tally: Arc::clone(tally),
                acknowledged: Arc::default(),
            });
        }
        Ok(Self {
            members,
            counted: Arc::default(),
            killed: OnceLock::new(),
            takeover: OnceLock::new(),
        })
    }

    /// Waits until all members are online, then starts their counting tasks.
    pub(crate) async fn online(&self) {
        for member in &self.members {
            member.group.when().online().await;
        }
        for member in &self.members {
            let counting = count(
                member.group.clone(),
                member.node,
                Arc::clone(&member.tally),
                Arc::clone(&member.acknowledged),
                Arc::clone(&self.counted),
            );
            // The task ends when the member's runtime shuts down.
            drop(member.runtime.spawn(counting));
        }
    }

    /// Kills the leader and waits until the other members commit again.
    pub(crate) async fn strike(&self) {
        let Some(first) = self.members.first() else {
            return;
        };
        let elected = timeout(STEP_TIMEOUT, first.group.when().leader_elected()).await;
        let leads = |member: &&Member| member.group.is_leader();
        let Some(leader) = self.members.iter().find(leads).filter(|_| elected.is_ok()) else {
            return;
        };
        leader.runtime.kill();
        let at = Instant::now();
        self.killed.get_or_init(|| leader.node);
        let Some(member) = self.alive().next() else {
            return;
        };
        while at.elapsed() < STEP_TIMEOUT {
            let again = Received {
                member: member.node,
                readings: member.acknowledged.load(Ordering::Relaxed),
            };
            // A successful command does not prove a failover, because the old leader may have
            // replied just before it died. Also check that a new leader exists.
            if member.group.execute(again).await.is_ok()
                && let Some(next) = self.leader()
            {
                self.takeover.get_or_init(|| (next, at.elapsed()));
                return;
            }
            sleep(COUNT_INTERVAL).await;
        }
    }

    pub(crate) fn killed(&self) -> Option<usize> {
        self.killed.get().copied()
    }

    /// Returns the group's state for the demo's display, or `None` if the demo has no group.
    pub(crate) fn sample(&self) -> Option<GroupSample> {
        self.members.first()?;
        Some(GroupSample {
            counted: self.counted.load(Ordering::Relaxed),
            leader: self.leader(),
            killed: self.killed(),
            takeover: self.takeover.get().map(|(_, took)| *took),
        })
    }

    /// Waits until the group has counted all received readings, and checks the counts.
    pub(crate) async fn report(&self) -> Option<GroupReport> {
        let member = self.alive().next()?;
        let all_counted = async {
            let is_done = |member: &Member| {
                member.acknowledged.load(Ordering::Relaxed)
                    >= member.tally.items.load(Ordering::Relaxed)
            };
            while !self.alive().all(is_done) {
                sleep(COUNT_INTERVAL).await;
            }
        };
        let in_time = timeout(STEP_TIMEOUT, all_counted).await.is_ok();
        let counts = member.group.query((), Strong).await;
        let fault = match &counts {
            _ if !in_time => Some("timed out waiting for the final count".to_owned()),
            Ok(counts) => self.fault(counts),
            Err(error) => Some(error.to_string()),
        };
        Some(GroupReport {
            counted: counts.map_or(0, |counts| counts.values().sum()),
            killed: self.killed(),
            takeover: self.takeover.get().copied(),
            fault,
        })
    }

    /// Describes the first incorrect count, if there is one.
    fn fault(&self, counts: &BTreeMap<usize, u64>) -> Option<String> {
        self.members.iter().find_map(|member| {
            let counted = counts.get(&member.node).copied().unwrap_or(0);
            let acknowledged = member.acknowledged.load(Ordering::Relaxed);
            let received = member.tally.items.load(Ordering::Relaxed);
            let least = if self.killed() == Some(member.node) {
                acknowledged
            } else {
                received
            };
            let fits = (least..=received.max(least)).contains(&counted);
            (!fits).then(|| format!("{counted} readings counted, expected {least} to {received}"))
        })
    }

    fn alive(&self) -> impl Iterator<Item = &Member> {
        let killed = self.killed();
        let members = self.members.iter();
        members.filter(move |member| Some(member.node) != killed)
    }

    /// Returns the surviving member that considers itself leader.
    fn leader(&self) -> Option<usize> {
        let mut alive = self.alive();
        alive
            .find(|member| member.group.is_leader())
            .map(|member| member.node)
    }
}

/// Periodically submits the node's count to the group.
async fn count(
    group: Group<Counts>,
    member: usize,
    tally: Arc<Tally>,
    acknowledged: Arc<AtomicU64>,
    counted: Arc<AtomicU64>,
) {
    loop {
        sleep(COUNT_INTERVAL).await;
        let readings = tally.items.load(Ordering::Relaxed);
        if readings == acknowledged.load(Ordering::Relaxed) {
            continue;
        }
        // Retry in the next round, which is safe because the command is idempotent.
        if group.execute(Received { member, readings }).await.is_err() {
            continue;
        }
        acknowledged.store(readings, Ordering::Relaxed);
        if let Ok(counts) = group.query((), Weak).await {
            counted.fetch_max(counts.values().sum(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_never_decrease_and_survive_a_snapshot() {
        struct Nowhere(UniqueId);

        impl ApplyContext for Nowhere {
            fn committed(&self) -> mosaik::groups::Cursor {
                mosaik::groups::Cursor::zero()
            }

            fn log_position(&self) -> mosaik::groups::Cursor {
                mosaik::groups::Cursor::zero()
            }

            fn current_term(&self) -> mosaik::groups::Term {
                mosaik::groups::Term::zero()
            }

            fn group_id(&self) -> &UniqueId {
                &self.0
            }

            fn network_id(&self) -> &UniqueId {
                &self.0
            }
        }

        let mut counts = Counts::default();
        for (member, readings) in [(1, 5), (2, 1), (1, 9), (1, 5)] {
            counts.apply(Received { member, readings }, &Nowhere(UniqueId::zero()));
        }
        assert_eq!(counts.query(()), BTreeMap::from([(1, 9), (2, 1)]));
        let (mut snapshot, mut restored) = (Vec::new(), Counts::default());
        assert!(counts.save(&mut snapshot).expect("saved"));
        assert!(restored.restore(&mut &snapshot[..]).expect("restored"));
        assert_eq!(restored.0, counts.0);
    }
}
