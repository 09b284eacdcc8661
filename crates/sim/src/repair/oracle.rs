//! Checks the groups and the servers' readiness against what has really happened. It reads no report, and calls no rule of the planner.

use {
    super::{
        Checked, GROUPS, MACHINES, PROGRAM, REGISTRY, Run, TOPIC,
        server::{Kind, index},
        steps::Steps,
        survey::HANG_NOTICED,
    },
    crate::{
        chronicle::membership_of,
        node::Node,
        queue::{Nanos, SECOND},
    },
    mosaik_protocol::consensus::{Event, Lineage, LogIndex, Member, Membership},
    mosaik_state::cluster::planner::Decision,
    std::collections::BTreeMap,
};

/// How long the servers may take to notice that something has begun or ended.
pub(super) const NOTICED: Nanos = 6 * SECOND;
/// How long after a disk hangs its server can still gain a vote: until the server notices, a round of
/// questions has timed out, the step that was planned on its earlier answer has committed, and the
/// group's leader has been told of that step.
const HANG_KNOWN: Nanos = HANG_NOTICED + 3 * SECOND;

#[derive(Default)]
pub(super) struct Oracle {
    pub(super) logs: Vec<Log>,
    pub(super) steps: Steps,
    /// Whether an operator is recovering the cluster.
    pub(super) is_recovering: bool,
    /// Whether the operator has recovered beside a majority that still has its disks.
    pub(super) may_fork: bool,
    /// When each server last ran with a working disk.
    worked_at: [Nanos; MACHINES],
}

impl Oracle {
    pub(super) fn new() -> Self {
        Self {
            logs: GROUPS.map(|_| Log::default()).into(),
            ..Self::default()
        }
    }
}

/// What a group has committed.
#[derive(Default)]
pub(super) struct Log {
    pub(super) lineage: Lineage,
    entries: usize,
    /// When each change of members first appeared in a log.
    appended_at: BTreeMap<LogIndex, Nanos>,
    pub(super) membership: Membership,
    /// The membership before the latest step. A leader whose list is outdated may return to it.
    pub(super) before_step: Membership,
    /// When the group last had all its copies and votes.
    pub(super) whole_at: Nanos,
    /// When each member whose disk is lost last worked. Its server may run again, as another member.
    lost_at: BTreeMap<Member, Nanos>,
    /// When each voter last ran with all items.
    complete_at: BTreeMap<Member, Nanos>,
}

/// Returns how many more voters may fail, plus one. It is zero without a majority.
fn margin(membership: &Membership, lives: impl Fn(&Member) -> bool) -> usize {
    let voters = membership.voters();
    voters
        .iter()
        .filter(|voter| lives(voter))
        .count()
        .saturating_sub(voters.len() / 2)
}

impl Run {
    pub(super) fn listed(&self) -> Vec<usize> {
        self.registry().keepers.iter().map(index).collect()
    }

    pub(super) fn voters(&self, group: usize) -> impl Iterator<Item = usize> {
        self.oracle.logs[group]
            .membership
            .counted()
            .map(|voter| Node::of_key(voter.peer))
    }

    pub(super) fn votes(&self, id: usize) -> bool {
        (0..self.groups.len()).any(|group| self.voters(group).any(|voter| voter == id))
    }

    /// Returns whether exactly the listed servers vote in `group`.
    pub(super) fn has_moved(&self, group: usize) -> bool {
        let listed = &self.registry().keepers;
        self.voters(group).count() == self.copies
            && self
                .voters(group)
                .all(|voter| listed.iter().any(|id| index(id) == voter))
    }

    pub(super) fn judge(&mut self, time: Nanos) -> Checked {
        for (world, log) in self.groups.iter().zip(&mut self.oracle.logs) {
            for member in &world.wiped {
                log.lost_at
                    .entry(*member)
                    .or_insert(self.oracle.worked_at[Node::of_key(member.peer)]);
            }
        }
        for (id, server) in self.servers.iter().enumerate() {
            if server.process.is_some() && server.hung_at.is_none() {
                self.oracle.worked_at[id] = self.now();
            }
        }
        for group in 0..self.groups.len() {
            self.judge_lineage(group)?;
            self.judge_voters(group)?;
            if !self.oracle.may_fork {
                self.promises[group].check(&self.groups[group])?;
            }
        }
        let has_items = (0..self.servers.len()).any(|id| self.has_items(id));
        self.require(has_items, "R8: no item of a topic is lost")?;
        self.judge_commits()?;
        self.judge_objects()?;
        self.note_troubles(time);
        Ok(())
    }

    fn judge_lineage(&mut self, group: usize) -> Checked {
        for (_, event) in core::mem::take(&mut self.groups[group].told) {
            if let Event::Continued { into, .. } = event {
                self.require(
                    self.oracle.is_recovering,
                    "R8: only an operator recovers a lost majority",
                )?;
                self.oracle.logs[group] = Log {
                    lineage: into,
                    lost_at: core::mem::take(&mut self.oracle.logs[group].lost_at),
                    ..Log::default()
                };
            }
        }
        let (chronicle, log) = (&self.groups[group].chronicle, &mut self.oracle.logs[group]);
        if log.lineage.is_none() {
            log.lineage = chronicle
                .lineages
                .keys()
                .next()
                .copied()
                .unwrap_or_default();
        }
        self.require(
            chronicle.lineages.len() <= chronicle.parents.len() + 1,
            "a group is founded once",
        )
    }

    fn judge_voters(&mut self, group: usize) -> Checked {
        let (world, now) = (&self.groups[group], self.now());
        for (index, _) in world
            .nodes
            .iter()
            .filter(|node| node.is_up())
            .filter_map(|node| node.disk.written().memberships.last())
        {
            self.oracle.logs[group]
                .appended_at
                .entry(*index)
                .or_insert(now);
        }
        let log = &self.oracle.logs[group];
        let entries = world.chronicle.entries(log.lineage);
        let mut latest = None;
        for committed in &entries[log.entries..] {
            let Some(next) = membership_of(&committed.entry) else {
                continue;
            };
            let appended_at = *log.appended_at.get(&committed.entry.index).unwrap_or(&now);
            let before = latest.as_ref().unwrap_or(&log.membership);
            let worked_at = |voter: &Member| {
                let lost_at = log.lost_at.get(voter);
                *lost_at.unwrap_or(&self.oracle.worked_at[Node::of_key(voter.peer)])
            };
            // A failure that nobody could know of counts as one that follows the change.
            let is_known = before.counted().chain(next.counted()).all(|voter| {
                let hangs = self.servers[Node::of_key(voter.peer)].hung_at.is_some();
                let delay = if hangs { HANG_KNOWN } else { NOTICED };
                worked_at(voter) == now || worked_at(voter) + delay < appended_at
            });
            let keeps = |lives: &dyn Fn(&Member) -> bool| {
                margin(&next, lives)
                    >= margin(before, lives)
                        .min(margin(&log.before_step, lives))
                        .min(self.copies.div_ceil(2))
            };
            let lives = |voter: &Member| worked_at(voter) == now;
            // To a majority, a voter behind a partition has failed like any other.
            let is_with_majority = |voter: &Member| {
                let id = Node::of_key(voter.peer);
                lives(voter) && before.is_quorum(|other| self.reaches(id, Node::of_key(other.peer)))
            };
            let is_kept = keeps(&lives) || keeps(&is_with_majority);
            self.require(
                is_kept || !is_known || self.oracle.is_recovering,
                "R8: a change of voters does not lower the failures that a group survives",
            )?;
            latest = Some(next);
        }
        let is_complete = |voter: &&Member| {
            let id = Node::of_key(voter.peer);
            self.runs(id)
                && world.nodes[id].member == **voter
                && if GROUPS.contains(&group) {
                    self.has_items(id)
                } else {
                    self.has_objects(id, group)
                }
        };
        let complete: Vec<_> = latest
            .as_ref()
            .unwrap_or(&log.membership)
            .voters()
            .iter()
            .filter(is_complete)
            .map(|voter| (*voter, now))
            .collect();
        let log = &mut self.oracle.logs[group];
        log.entries = entries.len();
        if let Some(latest) = latest {
            log.membership = latest;
        }
        if complete.len() >= self.copies {
            log.whole_at = now;
        }
        log.complete_at.extend(complete);
        Ok(())
    }

    /// A voter that fails after it has answered the questions of `asked_at` counts as failing after the server is ready.
    pub(super) fn judge_readiness(&self, id: usize, asked_at: Nanos) -> Checked {
        // Nothing is promised for a group that is new, or has yet to get its first copies.
        let objects = self
            .object_groups()
            .filter(|group| self.oracle.logs[*group].whole_at > 0 && !self.is_new(*group));
        let mut logs = GROUPS
            .into_iter()
            .chain(objects)
            .map(|group| &self.oracle.logs[group]);
        let was_whole = logs.all(|log| {
            let voters = log.membership.voters().iter();
            let answered = voters.filter(|voter| log.complete_at.get(*voter) >= Some(&asked_at));
            log.whole_at > self.process(id).started_at || answered.count() >= self.copies
        });
        self.require(
            was_whole,
            "a server is first ready when every group has all its copies",
        )?;
        self.require(
            self.has_items(id) && self.servers[id].kind == Kind::Sound,
            "a ready server can replace another",
        )
    }

    /// Requires that every group comes to have all its copies, that the servers say so, and that no write is lost.
    pub(super) fn expect_repair(&mut self) -> Checked {
        let since = self.now();
        self.expect(
            "R7: every group returns to its full number of copies",
            |run| {
                let stays = |id: usize| run.stays(id) && run.process(id).is_ready;
                run.now() > since
                    && GROUPS.into_iter().all(|group| {
                        run.oracle.logs[group].whole_at == run.now() && run.has_moved(group)
                    })
                    && run.voters(REGISTRY).all(stays)
                    && run
                        .running()
                        .any(|id| run.process(id).planning.decision == Some(Decision::Steady))
            },
        )?;
        [TOPIC, PROGRAM]
            .into_iter()
            .try_for_each(|group| self.expect_write(group, |run, id| run.write(group, id)))
    }

    /// Requires that a write succeeds. Like a client, it repeats one that an election has interrupted.
    pub(super) fn expect_write(
        &mut self,
        group: usize,
        write: impl Fn(&mut Self, usize) -> Checked<u64>,
    ) -> Checked {
        for _ in 0..5 {
            let leader = self.leader(group)?;
            let (tag, until) = (write(self, leader)?, self.now() + NOTICED);
            while self.now() < until {
                self.step()?;
                if self.groups[group].acknowledged.contains_key(&tag) {
                    return Ok(());
                }
            }
        }
        self.require(false, "R7: a write succeeds")
    }

    pub(super) fn leader(&mut self, group: usize) -> Checked<usize> {
        let find = |run: &Self| {
            run.running()
                .find(|id| run.groups[group].nodes[*id].leads())
        };
        self.expect("R7: a group has a leader", |run| find(run).is_some())?;
        Ok(find(self).expect("a server leads"))
    }
}
