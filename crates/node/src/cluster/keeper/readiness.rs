//! Whether a keeper is ready, and whether it needs a restart.

#[cfg(test)]
mod tests;

use {
    super::Keeper,
    core::{convert::Infallible, sync::atomic::Ordering::Relaxed, time::Duration},
    mosaik_groups::{Halted, Overview, sweep::Sweep},
    mosaik_peers::util::{
        GroupId,
        inspection::{node, problem_kind, unix_millis},
    },
    mosaik_primitives::ShortFmtExt,
    mosaik_state::cluster::planner::Record,
    parking_lot::Mutex,
    std::collections::BTreeMap,
    tokio::time::Instant,
};

/// The time between two checks. A cause is logged only if two checks in a row find it, which leaves
/// out most elections.
const LOG_INTERVAL: Duration = Duration::from_secs(1);
/// The approximate limit on the groups' causes that are logged at one time.
const MAX_LOGGED: usize = 64;
const ELECTION_GRACE: Duration = Duration::from_secs(10);
const START_CHECKS: u32 = 10;
/// The errors that leave a server ready. A client or any other node can cause them on all servers
/// at once, and a restart does not help.
const IGNORED_FOR_READINESS: [&str; 17] = [
    problem_kind::MISPLACED_DATA,
    problem_kind::LOST_COMMANDS,
    problem_kind::INCOMPATIBLE_COMMANDS,
    problem_kind::UNFINISHED_MIGRATION,
    problem_kind::SPLIT_NAME,
    problem_kind::STRAY_PREDECESSOR,
    problem_kind::FULL_SERVER,
    problem_kind::DIFFERENT_SECRET,
    problem_kind::STRANDED_DATA,
    problem_kind::INCOMPATIBLE_VALUES,
    problem_kind::MIGRATED_COLLECTION,
    problem_kind::FAILED_MIGRATION,
    problem_kind::FORKED_GROUP,
    problem_kind::MERGED_FORK,
    problem_kind::SECOND_CLUSTER,
    problem_kind::RESTORED_GRANTS,
    problem_kind::RESTORED_MACHINE,
];

impl Keeper {
    /// Succeeds if this node is an up-to-date voter of all its groups, and has no fault of its own.
    pub fn check_ready(&self) -> Result<(), String> {
        let Some((place, why)) = self.causes(1).next() else {
            *self.ready_at.lock() = Some(Instant::now());
            return Ok(());
        };
        self.is_in_election_grace().ok_or_else(|| place + &why)
    }

    /// Returns whether the server stays ready for now, because it may only be waiting for the
    /// elections after another one's failure.
    fn is_in_election_grace(&self) -> bool {
        let ready_at = *self.ready_at.lock();
        self.is_automatic()
            && ready_at.is_some_and(|at| at.elapsed() < ELECTION_GRACE)
            && !self.is_stopping()
            && self
                .check_rule()
                .and_then(|()| self.check_undisputed())
                .and_then(|()| self.check_oldest())
                .is_ok()
            && self.check_alive().is_ok()
            && !self.has_own_fault()
    }

    pub(super) fn is_newcomer(&self) -> bool {
        self.started_blank && self.ready_at.lock().is_none()
    }

    /// Returns why the server is unready, apart from its own groups. The whole cluster must have
    /// been complete once since this process started, because platforms stop the next machine when
    /// this one is ready.
    fn cause_in_cluster(&self) -> Option<String> {
        if self.is_stopping() {
            return Some("the server is stopping".to_owned());
        }
        if self.ready_at.lock().is_some() {
            return None;
        }
        self.is_automatic()
            .then(|| self.planning.outlook.borrow().first_readiness.clone())?
            .err()
    }

    /// Fails if the disk or a group has failed in a way that only a restart ends.
    pub fn check_alive(&self) -> Result<(), String> {
        let found = self.find(&self.liveness, 1, |group| {
            let status = group.shared.status.lock();
            let halted = status
                .halted
                .as_ref()
                .filter(|halted| halted.needs_restart());
            let failed = status.problem(problem_kind::FAILED_DISK);
            let why = halted
                .map(Halted::summary)
                .or_else(|| Some(failed?.detail.clone()));
            Some(vec![why?])
        });
        found.into_iter().next().map_or(Ok(()), Err)
    }

    /// Logs each cause of unreadiness and its end, once for all groups that share it.
    pub async fn log_readiness(&self) -> Infallible {
        // An ordinary start is no problem.
        for _ in 0..START_CHECKS {
            if self.check_ready().is_ok() {
                break;
            }
            tokio::time::sleep(LOG_INTERVAL).await;
        }
        let mut is_logged = BTreeMap::<String, bool>::new();
        loop {
            tokio::time::sleep(LOG_INTERVAL).await;
            if self.is_stopping() || is_logged.is_empty() && self.is_in_election_grace() {
                continue;
            }
            let causes: BTreeMap<_, _> = self
                .causes(MAX_LOGGED)
                .map(|(place, why)| (why, place))
                .collect();
            let state = if causes.is_empty() {
                "ready again"
            } else {
                "still not ready"
            };
            is_logged.retain(|why, is_logged| {
                if *is_logged && !causes.contains_key(why) {
                    warn!("{state}; this has ended: {why}");
                }
                causes.contains_key(why)
            });
            for (why, place) in causes {
                let before = is_logged.get(&why).copied();
                if before == Some(false) {
                    warn!("the server is not ready: {place}{why}");
                }
                is_logged.insert(why, before.is_some());
            }
        }
    }

    /// Applies `look` to the groups that have changed or had findings, until there are about
    /// `limit` findings.
    fn find<T>(
        &self,
        sweep: &Mutex<Sweep>,
        limit: usize,
        look: impl Fn(&Overview) -> Option<Vec<T>>,
    ) -> Vec<T> {
        let groups = &self.node.groups;
        let all = || groups.overview().iter().map(|group| *group.id()).collect();
        sweep
            .lock()
            .find(groups, all, limit, |id| look(&self.open_group(id)?))
    }

    /// Returns why the server is not ready: the node's own causes, and about `limit` from its
    /// groups. Each cause follows a prefix that names its group, if it has one.
    pub(super) fn causes(&self, limit: usize) -> impl Iterator<Item = (String, String)> {
        let listed = self
            .check_rule()
            .and_then(|()| self.check_registry())
            .and_then(|()| self.serving().and(self.check_oldest()))
            .and_then(|()| self.check_listed(&self.keepers()));
        let own = listed.err().into_iter().chain(self.host_failure());
        let of_groups = core::iter::once_with(move || {
            self.find(&self.readiness, limit, |group| {
                let is_founding = self.record(&self.state.borrow(), group.id()).is_founding;
                Some(self.causes_in(group)).filter(|causes| !causes.is_empty() || is_founding)
            })
        });
        own.map(|refusal| (String::new(), refusal.to_string()))
            .chain(of_groups.flatten())
            .chain(self.cause_in_cluster().map(|why| (String::new(), why)))
    }

    pub fn record(&self, state: &super::registry::State, group: &GroupId) -> Record {
        Record::of(state, group, self.started_at, unix_millis())
    }

    /// Returns whether an adopted group still waits for the client that has its data.
    pub(super) fn waits_for_client(
        &self,
        id: &GroupId,
        status: &mosaik_groups::GroupStatus,
    ) -> bool {
        let state = self.state.borrow();
        let is_brought = status.voters().next().is_none() && status.leader.is_none()
            || status
                .voters()
                .any(|voter| !state.is_enrolled(&node(&voter.peer)));
        is_brought && state.origins.get(id) == Some(&None) && !self.adopts(id)
    }

    /// Returns whether a group is moving to this server or away from it, so that this copy's state
    /// says nothing about the server. First readiness waits for the arriving ones.
    fn is_in_transit(&self, group: &Overview) -> bool {
        let (shared, id) = (&group.shared, group.id());
        let Some(kept) = shared
            .kept
            .as_ref()
            .filter(|_| self.state.borrow().placed(id).is_some())
        else {
            return false;
        };
        let is_assigned = self.state.borrow().assigns(&self.id, id);
        let is_complete = shared.is_online() && shared.incomplete_topic().is_none();
        if is_complete || !is_assigned {
            kept.has_arrived.store(is_assigned, Relaxed);
        }
        !kept.has_arrived.load(Relaxed) && shared.status.lock().halted.is_none()
    }

    fn causes_in(&self, group: &Overview) -> Vec<(String, String)> {
        let id = group.id();
        if group.config.is_programs()
            && group.shared.is_keeper()
            && !group.shared.has_history()
            && !group.shared.is_dropped()
        {
            let halted = group
                .shared
                .status
                .lock()
                .halted
                .as_ref()
                .map(Halted::summary);
            let why = halted
                .or_else(|| group.shared.blocked.borrow().namesake())
                .or_else(|| Some(self.check_machine_name(group).err()?.to_string()))
                .or_else(|| {
                    let is_awaited = !self.exists(id) && !group.shared.has_ended();
                    is_awaited.then(|| {
                        "the program has opened this group, which has not formed yet".to_owned()
                    })
                });
            if let Some(why) = why {
                return vec![(format!("group {}: ", id.short()), why)];
            }
        }
        // A client's request for a new collection must not make all servers unready.
        if !group.shared.is_keeper()
            || !group.shared.has_history() && !self.exists(id)
            || group.shared.is_dropped()
            || self.is_obsolete(id)
            || self.is_in_transit(group)
        {
            return Vec::new();
        }
        let status = group.shared.status.lock().clone();
        if self.waits_for_client(id, &status) {
            return Vec::new();
        }
        let is_due = !self.record(&self.state.borrow(), id).is_new();
        let is_online = group.shared.is_online();
        let is_online = is_online || group.shared.is_changing_leader();
        let errors = status
            .problems
            .into_iter()
            .filter(|problem| problem.is_error && !IGNORED_FOR_READINESS.contains(&&*problem.kind));
        let stopped = status
            .halted
            .map(|halted| halted.summary())
            .or(status.stall.map(|stall| stall.to_string()));
        let has_topics = group.shared.topics.get().is_some();
        let place = |name: &str| match group.shared.shared_log() {
            Some(_) if name == group.config.subject().name => {
                format!("group {} (a shared log of topics): ", id.short())
            }
            _ if has_topics => format!("group {} (topic {name:?}): ", id.short()),
            _ => format!("group {}: ", id.short()),
        };
        let of_group = |why: String| (place(&group.config.subject().name), why);
        let mut causes: Vec<_> = stopped
            .into_iter()
            .map(of_group)
            .chain(errors.map(|problem| (place(&problem.subject.name), problem.detail)))
            .collect();
        // The planner's reports show whether the right servers vote.
        let must_vote = !group.is_observer && !self.is_automatic();
        if is_due && !is_online && self.is_automatic() {
            causes.push(of_group("this node has no up-to-date copy yet".to_owned()));
        } else if is_due && (!is_online || must_vote && !self.live_voters(group).contains(&self.id))
        {
            causes.push(of_group(
                "this node is not an up-to-date voter yet".to_owned(),
            ));
        }
        if is_due && let Some(topic) = group.shared.incomplete_topic() {
            let why = "this node does not have all items of the topic yet";
            causes.push((place(&topic), why.to_owned()));
        }
        let recovered = self.check_recovered(group);
        causes.extend(recovered.err().map(|refusal| of_group(refusal.to_string())));
        causes
    }
}
