//! [`Roster`]: the part of the registry from which servers repair themselves (ADR 59).

use {
    super::{
        placement::Change,
        registry::{MAX_NODES, State},
    },
    crate::collections::planted::planted,
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
    std::collections::{BTreeMap, VecDeque},
};

const MAX_RETIRED: usize = 1_024;
const MAX_STEPS: usize = 16;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Roster {
    /// The N of each node whose role is `server:N`.
    pub copies: BTreeMap<Digest, u32>,
    /// The retired servers, oldest first.
    pub retired: VecDeque<Digest>,
    pub paused_until: u64,
    /// The time and reason of the latest steps. The times ascend strictly.
    pub steps: VecDeque<(u64, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    Replace {
        old: Digest,
        new: Digest,
    },
    /// Removes the entry of a server that is neither listed nor running.
    Forget(Digest),
    Place(Change),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Amendment {
    /// Records a node's N, or that it has another role than `server:N`.
    Declare(Digest, Option<u32>),
    Retire(Digest),
    /// An operator replaces the list, if it is still `from`. The servers that leave it are retired.
    List {
        from: Vec<Digest>,
        to: Vec<Digest>,
    },
    /// Suspends the planner for this many milliseconds.
    Pause(u64),
    /// Takes a step of the planner, if the registry still has this [basis](State::basis).
    Planned {
        basis: Digest,
        step: Step,
        reason: String,
    },
    /// Makes a name or prefix require a tag of its holders, or none.
    RequireTag(String, Option<String>),
}

impl Roster {
    /// Returns the time of the latest step, or zero.
    pub(super) fn stepped_at(&self) -> u64 {
        self.steps.back().map_or(0, |(at, _)| *at)
    }

    fn retire(&mut self, node: Digest) {
        self.retired.retain(|id| *id != node);
        self.retired.push_back(node);
        if self.retired.len() > MAX_RETIRED {
            self.retired.pop_front();
        }
    }

    fn log(&mut self, reason: String, now: u64) {
        let earliest = self.stepped_at().saturating_add(1);
        self.steps.push_back((now.max(earliest), reason));
        if self.steps.len() > MAX_STEPS {
            self.steps.pop_front();
        }
    }
}

impl State {
    /// Returns whether all listed servers have the role `server:N`.
    pub fn is_automatic(&self) -> bool {
        !self.keepers.is_empty()
            && self
                .keepers
                .iter()
                .all(|id| self.roster.copies.contains_key(id))
    }

    /// Returns a hash of everything in the registry on which a step depends. Replicas of all
    /// releases must compute the same.
    pub fn basis(&self) -> Digest {
        let (directory, roster) = (&self.directory, &self.roster);
        let servers = (
            &self.keepers,
            &roster.copies,
            &roster.retired,
            roster.paused_until,
            roster.steps.back(),
        );
        let history = (
            directory.epoch,
            directory.superseded_by,
            &directory.recoveries,
        );
        Digest::hash(
            postcard::to_allocvec(&(servers, history))
                .expect("lists can be encoded")
                .as_slice(),
        )
    }

    pub(super) fn amend(&mut self, amendment: Amendment, now: u64) -> Option<()> {
        match amendment {
            Amendment::Declare(node, copies) => self.declare(node, copies),
            Amendment::Retire(node) => self.roster.retire(node),
            Amendment::List { from, to } => {
                self.change(&from, to)?;
                self.roster
                    .log("an operator has changed the servers".to_owned(), now);
                self.roster
                    .retired
                    .retain(|id| from.contains(id) || !self.keepers.contains(id));
                for id in from.into_iter().filter(|id| !self.keepers.contains(id)) {
                    self.roster.retire(id);
                }
            }
            Amendment::RequireTag(pattern, tag) => self.require_tag(pattern, tag)?,
            Amendment::Pause(0) => self.roster.paused_until = 0,
            Amendment::Pause(millis) => self.roster.paused_until = now.saturating_add(millis),
            Amendment::Planned {
                basis,
                step,
                reason,
            } => {
                if basis != self.basis() && !planted("any-basis") {
                    return None;
                }
                self.take(&step, now)?;
                if !planted("logs-nothing") {
                    self.roster.log(reason, now);
                }
            }
        }
        Some(())
    }

    fn declare(&mut self, node: Digest, copies: Option<u32>) {
        let known = &mut self.roster.copies;
        // Prune the nodes that have declared a role, but died before enrolling.
        if known.len() >= 2 * MAX_NODES {
            known.retain(|id, _| self.nodes.iter().any(|(enrolled, _)| enrolled == id));
        }
        known.remove(&node);
        known.extend(copies.map(|copies| (node, copies)));
    }

    fn take(&mut self, step: &Step, now: u64) -> Option<()> {
        let spare = match step {
            Step::Place(change) => return self.change_placement(change, now),
            Step::Forget(server) if self.is_in_service(server) => return None,
            Step::Replace { new: spare, .. } | Step::Forget(spare) => spare,
        };
        if self.keepers.contains(spare) || !self.is_enrolled(spare) {
            return None;
        }
        if let Step::Replace { old, new } = step {
            *self.keepers.iter_mut().find(|id| *id == old)? = *new;
        } else {
            self.nodes.retain(|(id, _)| id != spare);
            self.roster.copies.remove(spare);
            self.directory.erased.remove(spare);
        }
        Some(())
    }
}
