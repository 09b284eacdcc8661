//! Each server's replica of the registry, what the server writes to it, and how it steers the server's groups.

use {
    super::{
        Checked, GROUPS, PROGRAM, REGISTRY, Run, TOPIC,
        server::{Kind, Process, digest, group_id, index, lineage_id},
    },
    crate::{
        invariants::node_name,
        node::Node,
        queue::{Nanos, SECOND},
    },
    mosaik_primitives::Digest,
    mosaik_protocol::consensus::{Founding, Input, Keeping, Lineage, Seating},
    mosaik_state::{
        cluster::{
            Level,
            registry::{Command, State},
            roster::Amendment,
        },
        collections::planted::planted,
    },
};

#[derive(Clone)]
pub(super) struct Proposal {
    pub(super) command: Command,
    pub(super) wall_clock: u64,
}

#[derive(Default)]
pub(super) struct Replica {
    pub(super) state: State,
    lineage: Lineage,
    pub(super) applied: usize,
    lags_until: Nanos,
    /// Whether this process has enrolled. Until then, `state` may be arbitrarily old.
    is_current: bool,
    /// The tag of the server's write, and when it gives up waiting for that.
    pending: Option<(u64, Nanos)>,
    /// The time of a later epoch that was in contact.
    superseded_by: u64,
    has_rival: bool,
    /// The groups that have not been told of the latest `state`.
    is_untold: [bool; 3],
    told: [Keeping; 3],
    /// The latest list that all groups have been told.
    pub(super) steered: Vec<Digest>,
}

impl Replica {
    pub(super) fn keepers(&self) -> &[Digest] {
        if self.is_current {
            &self.state.keepers
        } else {
            &[]
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.state.has_begun() && self.state.directory.epoch.id == lineage_id(self.lineage)
    }

    pub(super) fn is_disputed(&self) -> bool {
        let directory = &self.state.directory;
        self.has_rival || self.superseded_by.max(directory.superseded_by) > directory.epoch.time
    }
}

impl Run {
    pub(super) fn propose(&mut self, id: usize, command: Command) -> Checked<u64> {
        if self.servers[id].is_full() && !command.is_vital() {
            // No command has this tag, so it is never acknowledged.
            return Ok(self.groups[REGISTRY].number());
        }
        self.tell(|| format!("{} PROPOSES {command:?}", node_name(id)));
        let (tag, wall_clock) = (self.write(REGISTRY, id)?, self.wall_clock());
        self.proposals.insert(
            tag,
            Proposal {
                command,
                wall_clock,
            },
        );
        Ok(tag)
    }

    pub(super) fn follow_registry(&mut self, id: usize) -> Checked {
        self.apply(id);
        self.watch_rivals(id);
        for group in GROUPS {
            // A server with many groups takes a while to pass a change to all of them.
            if self.process(id).replica.is_untold[group] && self.rng.chance(500) {
                let keeping = self.keeping(id, group);
                let replica = &mut self.process_mut(id).replica;
                replica.is_untold[group] = false;
                if replica.told[group] != keeping {
                    replica.told[group] = keeping.clone();
                    self.groups[group].input(id, Input::Keeping(keeping))?;
                }
            }
        }
        let Process {
            replica, members, ..
        } = self.process_mut(id);
        let listed: Vec<_> = replica.keepers().iter().map(index).map(Node::key).collect();
        if replica.told.iter().all(|told| told.keepers == listed) && members.have(replica.keepers())
            || planted("reports-untold-lists")
        {
            replica.steered = replica.keepers().to_vec();
        }
        let (now, process) = (self.now(), self.process(id));
        if process.surveyed[REGISTRY].is_online
            && process.replica.pending.is_none_or(|(_, until)| until < now)
            && let Some(command) = self
                .founding(id)
                .or_else(|| self.claim(id))
                .or_else(|| self.unrecorded(id))
                .or_else(|| self.transfer(id))
        {
            self.process_mut(id).replica.pending =
                Some((self.propose(id, command)?, now + 4 * SECOND));
        }
        Ok(())
    }

    /// Applies what the server's core has committed, at the server's own pace.
    fn apply(&mut self, id: usize) {
        let (now, group) = (self.now(), &self.groups[REGISTRY]);
        let (node, process) = (&group.nodes[id], self.servers[id].process.as_mut());
        let (replica, committed) = (
            &mut process.expect("the server runs").replica,
            node.machine.commands as usize,
        );
        if replica.lineage != node.lineage || replica.applied > committed {
            (replica.lineage, replica.applied, replica.state) = (node.lineage, 0, State::default());
        } else if replica.applied == committed || now < replica.lags_until {
            return;
        } else if self.rng.chance(100) {
            replica.lags_until = now + self.rng.below(SECOND);
            return;
        }
        for tag in &group.chronicle.tags(node.lineage)[replica.applied..committed] {
            let Proposal {
                command,
                wall_clock,
            } = &self.proposals[tag];
            replica.state.apply(command.clone(), *wall_clock);
            if replica.pending.take_if(|(own, _)| own == tag).is_some() {
                replica.is_current |= matches!(command, Command::Enrol { .. });
            }
        }
        (replica.applied, replica.is_untold) = (committed, [true; 3]);
    }

    fn watch_rivals(&mut self, id: usize) {
        let is_led = |id: usize| {
            self.groups[REGISTRY].nodes[id].view.leader.is_some()
                && self.process(id).replica.has_begun()
        };
        let own = self.process(id).replica.lineage;
        let rivals = self.running().filter(|other| {
            self.process(*other).replica.lineage != own
                && !own.is_none()
                && self.reaches(id, *other)
                && is_led(*other)
        });
        let latest = rivals
            .map(|other| self.process(other).replica.state.directory.epoch.time)
            .max();
        let later = latest.filter(|_| is_led(id));
        let replica = &mut self.process_mut(id).replica;
        replica.has_rival = latest.is_some();
        replica.superseded_by = replica.superseded_by.max(later.unwrap_or(0));
    }

    fn stated_copies(&self, id: usize) -> u32 {
        self.copies as u32 + 2 * u32::from(self.servers[id].kind == Kind::Miscounting)
    }

    pub(super) fn keeping(&self, id: usize, group: usize) -> Keeping {
        let (replica, mut keeping) = (&self.process(id).replica, Keeping::default());
        if !replica.keepers().is_empty() {
            let holders = replica.state.holders(&group_id(group));
            keeping.keepers = holders.iter().map(index).map(Node::key).collect();
        }
        keeping.registry_of = (group == REGISTRY).then(|| self.stated_copies(id));
        keeping.founding = match replica.state.origins.get(&group_id(group)) {
            _ if group == REGISTRY && !self.servers[id].is_pinned => Founding::Open,
            _ if group == REGISTRY || keeping.keepers.is_empty() => Founding::Forbidden,
            Some(Some(genesis)) => Founding::Recorded(genesis.clone().into()),
            Some(None) => Founding::Adopted,
            None => Founding::Open,
        };
        keeping.seating = (group != REGISTRY).then(|| Seating {
            epoch_time: replica.state.directory.epoch.time,
            claimant: replica.state.claimant(&group_id(group), &digest(id)),
        });
        keeping
    }

    fn founding(&mut self, id: usize) -> Option<Command> {
        (TOPIC..self.groups.len()).find_map(|group| {
            let (_, genesis) = self.groups[group]
                .geneses
                .extract_if(.., |(founder, _)| *founder == id)
                .last()?;
            Some(Command::Found(group_id(group), genesis.into()))
        })
    }

    fn claim(&mut self, id: usize) -> Option<Command> {
        (TOPIC..self.groups.len()).find_map(|group| {
            let claims = &mut self.groups[group].claims;
            let (_, incarnation) = claims.extract_if(.., |(node, _)| *node == id).last()?;
            Some(Command::Claim {
                group: group_id(group),
                keeper: digest(id),
                incarnation,
            })
        })
    }

    /// Returns the next thing that the server knows and its replica lacks.
    fn unrecorded(&self, id: usize) -> Option<Command> {
        let (process, node, of) = (self.process(id), digest(id), self.stated_copies(id));
        let (replica, state) = (&process.replica, &process.replica.state);
        let role = (self.servers[id].kind != Kind::Keeper).then_some(of);
        if !replica.has_begun() {
            Some(Command::Begin {
                id: lineage_id(replica.lineage),
                after: 0,
                founded_at: 1,
            })
        } else if state.level < Level::OLDEST {
            Some(Command::Raise(Level::OLDEST))
        } else if replica.superseded_by
            > state
                .directory
                .superseded_by
                .max(state.directory.epoch.time)
        {
            Some(Command::Superseded(replica.superseded_by))
        } else if state.roster.copies.get(&node).copied() != role {
            Some(Command::Roster(Amendment::Declare(node, role)))
        } else if !replica.is_current || !state.is_enrolled(&node) {
            Some(Command::Enrol {
                node,
                name: format!("server-{}", node_name(id)),
                of,
            })
        } else {
            let direct = [TOPIC, PROGRAM]
                .into_iter()
                .filter(|group| process.surveyed[*group].is_online);
            let objects = self
                .open_groups(id)
                .filter(|group| process.members.is_online(*group));
            direct.chain(objects).find_map(|group| {
                let count = self.groups[group].nodes[id].view.term.epoch();
                let is_news = count > 0
                    && count > state.recoveries(&group_id(group))
                    && state.holders(&group_id(group)).contains(&node);
                is_news.then(|| Command::Recovered {
                    group: group_id(group),
                    keeper: node,
                    count,
                })
            })
        }
    }
}
