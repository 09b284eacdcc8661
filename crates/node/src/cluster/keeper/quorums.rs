//! Keeps a group from serving on one side of a partition while the registry drops its object on the
//! other (ADR 68). That can happen only if the group's voters differ from the registry's.

use {
    super::{INTERVAL, Keeper, Refusal, registry},
    core::time::Duration,
    mosaik_groups::{GroupStatus, Overview},
    mosaik_peers::util::{GroupId, inspection::node},
    mosaik_primitives::Digest,
    std::collections::BTreeSet,
    tokio::time::{Instant, timeout},
};

/// How long groups keep serving while the registry has no leader, so that its elections do not
/// pause them.
const LEADERLESS_GRACE: Duration = Duration::from_secs(3);

/// Returns the time within which a server that is cut off from the registry's majority suspends its
/// groups. The registry's leader steps down, its followers time out, the grace ends, and `steer`
/// runs. One more round of that is the margin.
fn suspension_time() -> Duration {
    let consensus = registry::consensus();
    2 * consensus.election_timeout
        + consensus.election_timeout_jitter
        + LEADERLESS_GRACE
        + 3 * INTERVAL
}

fn voters(status: &GroupStatus) -> BTreeSet<Digest> {
    status.voters().map(|voter| node(&voter.peer)).collect()
}

impl Keeper {
    fn has_same_voters_as_registry(&self, group: &Overview) -> bool {
        let own = voters(&group.shared.status.lock());
        own == voters(&self.registry.shared().status.lock())
    }

    /// Returns whether the registry has a leader, or has had one within the grace.
    pub(super) fn has_had_leader(&self) -> bool {
        let (has_leader, now) = (
            self.registry.shared().status.lock().leader.is_some(),
            Instant::now(),
        );
        let mut led_at = self.led_at.lock();
        *led_at = has_leader.then_some(now).or(*led_at);
        led_at.is_some_and(|at| now < at + LEADERLESS_GRACE)
    }

    /// Fails if the group could have a majority that knows nothing of a drop.
    pub(super) fn check_quorum(&self, group: &Overview) -> Result<(), Refusal> {
        let has_objects = || {
            let (id, state) = (group.id(), self.state.borrow());
            state.directory.objects.contains_key(id) || state.logs.all.contains_key(id)
        };
        if self.has_had_leader() || !has_objects() || self.has_same_voters_as_registry(group) {
            return Ok(());
        }
        Err(Refusal::unavailable(
            "the group does not serve while the keepers' registry has no leader, because the two have different voters",
            "Start or reconnect a majority of the keepers.",
        ))
    }

    /// Returns the voters of the object's group, unless they are the registry's. The set is empty
    /// for an object that this server lacks. In a spread cluster, any server may still have a vote.
    pub fn other_voters(&self, object: &GroupId) -> Option<BTreeSet<Digest>> {
        let (group, servers) = {
            let state = self.state.borrow();
            let servers: BTreeSet<_> = state.placement.servers.keys().copied().collect();
            (state.group_of(object), servers)
        };
        if !servers.is_empty() {
            return Some(servers);
        }
        match self.kept_group(&group) {
            Some(group) if self.has_same_voters_as_registry(&group) => None,
            Some(group) => Some(voters(&group.shared.status.lock())),
            None => Some(BTreeSet::new()),
        }
    }

    /// Waits until each keeper, and each of these `voters`, has either erased the objects that were
    /// dropped so far, or has had time to suspend their groups.
    pub async fn outlast_absent_servers(&self, voters: &BTreeSet<Digest>) {
        let mut state = self.state.clone();
        let upto = state.borrow().directory.erase_upto;
        let erased = state.wait_for(|state| {
            let mut servers = state.keepers.iter().chain(voters);
            servers.all(|server| state.directory.has_erased(server, upto))
        });
        drop(timeout(suspension_time(), erased).await);
    }
}
