//! Checks that a group never loses writes or stalls silently (H1, H2 and H4 in
//! `docs/guarantees.md`), using only what users can observe: node state, acknowledgements and
//! events. The `observers` invariant checks that readers never write (H3).

use {
    crate::{
        failure::Failure,
        invariants::node_name,
        node::{Node, Process},
        queue::{Nanos, SECOND},
        world::World,
    },
    mosaik_protocol::consensus::{Event, Lineage},
    std::collections::{BTreeMap, BTreeSet},
};

/// A set of writes, identified by their command tags.
type Writes = BTreeSet<u64>;

#[derive(Clone, Default)]
struct User {
    /// The node's `Node::life` counter when it was last observed. A change indicates a restart.
    life: u32,
    /// The acknowledged writes that the node held at the end of the last quiet period.
    held: Writes,
    /// Whether the node has reported a merge, which replaces its state, since `held` was recorded.
    was_reset: bool,
    /// The acknowledged writes that are missing from the backup that the node was restored
    /// from. Cleared once the node continues the group, learns of a leader or merges.
    taken_back: Option<Writes>,
    /// Since when the node has had no leader without reporting a stall.
    silent_since: Option<Nanos>,
}

#[derive(Default)]
pub(super) struct Oracle {
    users: Vec<User>,
    /// For each pair of running, connected nodes, the time at which they became connected.
    together: BTreeMap<(usize, usize), Nanos>,
    /// For each acknowledged write, the acknowledged writes that were applied before it.
    pasts: BTreeMap<u64, Writes>,
    /// For each lineage, the writes that it must contain. These are the writes that the
    /// connected peers of the lineage's first member held when that member started it.
    owed: BTreeMap<Lineage, Writes>,
    /// The lineages whose `Continued` event reported that no writes were lost.
    complete: BTreeSet<Lineage>,
    restores: BTreeMap<Lineage, Writes>,
    apart_at: Option<Nanos>,
}

/// The acknowledged writes among the first `count` commands of a lineage, in order.
fn content(world: &World, lineage: Lineage, count: u64) -> Vec<u64> {
    let tags = world.chronicle.tags(lineage).iter().take(count as usize);
    let acknowledged = tags.filter(|tag| world.acknowledged.contains_key(tag));
    acknowledged.copied().collect()
}

fn state(world: &World, node: &Node) -> Vec<u64> {
    content(world, node.lineage, node.machine.commands)
}

/// Checks that a node that cannot write has reported a valid reason (H4 in `docs/guarantees.md`).
pub(super) fn explain_refusal(world: &World, node: usize) -> Result<(), Failure> {
    let name = node_name(node);
    if !world.nodes[node].is_stalled() {
        return Err(world.failure(
            "H4: a refused writer is told why",
            format!("{name} reports no stall"),
        ));
    }
    let is_accounted_for = |other: &Node| {
        !other.durable
            && other.host == 0
            && other.process != Process::Paused
            && (other.id == node || world.network.connected(node, other.id))
    };
    if world.nodes.iter().all(is_accounted_for) {
        return Err(world.failure(
            "in-memory groups on one machine continue",
            format!("{name} is stalled"),
        ));
    }
    Ok(())
}

impl Oracle {
    pub(super) fn new(nodes: usize) -> Self {
        Self {
            users: vec![User::default(); nodes],
            ..Self::default()
        }
    }

    pub(super) fn restored(&mut self, world: &World, node: usize) {
        let kept = world.nodes[node]
            .core
            .as_ref()
            .map(mosaik_protocol::consensus::Core::status);
        // Ignore a backup from before the node joined the group, because it holds no group state.
        let kept = kept
            .filter(|status| !status.lineage.is_none())
            .map(|status| content(world, status.lineage, status.last_command.0));
        let lost = world
            .acknowledged
            .keys()
            .filter(|tag| !kept.iter().flatten().any(|kept| kept == *tag));
        self.users[node] = User {
            taken_back: kept.is_some().then(|| lost.copied().collect()),
            ..User::default()
        };
    }

    pub(super) fn wiped(&mut self, node: usize) {
        self.users[node] = User::default();
    }

    /// Processes the events that nodes have reported since the last call.
    pub(super) fn watch(&mut self, world: &mut World) -> Result<(), Failure> {
        let told = core::mem::take(&mut world.told);
        for node in &world.nodes {
            self.watch_node(world, node)?;
        }
        for (node, event) in told {
            self.hear(world, node, &event);
        }
        if self.pasts.len() < world.acknowledged.len() {
            for (tag, lineage) in &world.acknowledged {
                if !self.pasts.contains_key(tag) {
                    self.acknowledged(world, *tag, *lineage)?;
                }
            }
        }
        Ok(())
    }

    fn watch_node(&mut self, world: &World, node: &Node) -> Result<(), Failure> {
        let (now, runs) = (world.now(), node.process == Process::Running);
        let user = &mut self.users[node.id];
        if core::mem::replace(&mut user.life, node.life) != node.life {
            self.together
                .retain(|pair, _| pair.0 != node.id && pair.1 != node.id);
            user.silent_since = None;
            if !node.durable {
                user.held.clear();
            }
        }
        for other in world.nodes.iter().filter(|other| other.id != node.id) {
            if runs
                && other.process == Process::Running
                && world.network.connected(node.id, other.id)
            {
                self.together.entry((node.id, other.id)).or_insert(now);
            } else {
                self.together.remove(&(node.id, other.id));
            }
        }
        let is_led = node.view.leader.is_some_and(|leader| {
            let leader = Node::of_key(leader.peer);
            leader == node.id || self.together.contains_key(&(node.id, leader))
        });
        if !runs || is_led || node.is_stalled() || node.view.lineage.is_none() {
            user.silent_since = None;
        } else if now - *user.silent_since.get_or_insert(now) > 10 * SECOND {
            let facts = format!("{} has no leader and reports no stall", node_name(node.id));
            return Err(world.failure("H4: a stall is reported within 10 s", facts));
        }
        Ok(())
    }

    /// Returns the writes held by the peers that have been connected to `node` for over 500 ms. If
    /// `lineage` is given, only peers in that lineage count.
    fn beside(&self, world: &World, node: usize, lineage: Option<Lineage>) -> Writes {
        let others = world.nodes.iter().filter(|other| {
            let since = self.together.get(&(node, other.id));
            since.is_some_and(|since| world.now() - since > SECOND / 2)
                && lineage.is_none_or(|lineage| other.lineage == lineage)
        });
        others.flat_map(|other| state(world, other)).collect()
    }

    fn hear(&mut self, world: &World, node: usize, event: &Event) {
        match *event {
            Event::Continued {
                from,
                into,
                complete,
            } => {
                if complete {
                    self.complete.insert(into);
                }
                let mut owed = self.beside(world, node, Some(from));
                if let Some(taken_back) = self.users[node].taken_back.take() {
                    owed.clear();
                    self.restores.insert(into, taken_back);
                }
                self.owed.insert(into, owed);
            }
            Event::Lineage(lineage) if !self.owed.contains_key(&lineage) => {
                self.owed.insert(lineage, self.beside(world, node, None));
            }
            Event::Leader {
                leader: Some(_), ..
            } => self.users[node].taken_back = None,
            Event::Merged { .. } => {
                self.users[node].was_reset = true;
                self.users[node].taken_back = None;
            }
            Event::Apart(_) => self.apart_at = Some(world.now()),
            _ => {}
        }
    }

    /// Returns the oldest ancestor from which `lineage` descends without any reported data loss.
    fn unbroken_since(&self, world: &World, mut lineage: Lineage) -> Lineage {
        while self.complete.contains(&lineage) {
            lineage = world.chronicle.parents[&lineage];
        }
        lineage
    }

    fn acknowledged(&mut self, world: &World, tag: u64, lineage: Lineage) -> Result<(), Failure> {
        let past: Writes = content(world, lineage, u64::MAX)
            .into_iter()
            .take_while(|other| *other != tag)
            .collect();
        if let Some(lost) = self.owed[&lineage]
            .iter()
            .find(|owed| **owed < tag && !past.contains(owed))
        {
            let facts = format!("#{tag} was written without #{lost}, which a peer held");
            return Err(world.failure("H1: no member ignores a peer's existing state", facts));
        }
        let is_in_line = |other: Lineage| {
            let chronicle = &world.chronicle;
            self.unbroken_since(world, other) == self.unbroken_since(world, lineage)
                && (chronicle.goes_on_from(lineage, other)
                    || chronicle.goes_on_from(other, lineage))
        };
        let mut earlier = self.pasts.keys();
        if let Some(lost) =
            earlier.find(|other| !past.contains(other) && is_in_line(world.acknowledged[other]))
        {
            let facts = format!("#{tag} was written without #{lost}");
            return Err(world.failure("H2: no write is lost without a warning", facts));
        }
        self.pasts.insert(tag, past);
        Ok(())
    }

    /// After a quiet period, checks that no acknowledged write was reordered or silently lost (H2).
    pub(super) fn settled(&mut self, world: &World) -> Result<(), Failure> {
        let chronicle = &world.chronicle;
        // Generation numbers, which order restores from backups, are comparable only between
        // lineages with a common root. So check whether the group was bootstrapped only once.
        let founded_once = chronicle
            .lineages
            .keys()
            .filter(|lineage| !chronicle.parents.contains_key(lineage))
            .count()
            == 1;
        for node in world
            .nodes
            .iter()
            .filter(|node| node.process == Process::Running)
        {
            let (name, state) = (node_name(node.id), state(world, node));
            for (at, tag) in state.iter().enumerate() {
                // Writes on different sides of a fork have no order, so `other` counts as earlier
                // only if it was acknowledged in the same lineage as `tag` or in an ancestor.
                let is_earlier = |other: &&u64| {
                    self.pasts[tag].contains(other)
                        && chronicle
                            .goes_on_from(world.acknowledged[tag], world.acknowledged[other])
                };
                if let Some(old) = state[at..].iter().find(is_earlier) {
                    return Err(world.failure(
                        "H2: an older write never replaces a newer one",
                        format!("{name} applied #{old} after #{tag}"),
                    ));
                }
            }
            let holds: Writes = state.into_iter().collect();
            for (lineage, taken_back) in &self.restores {
                if founded_once
                    && chronicle.goes_on_from(node.lineage, *lineage)
                    && !holds.is_disjoint(taken_back)
                {
                    return Err(world.failure(
                        "H2: writes undone by a restore stay undone",
                        format!("{name} holds some of {taken_back:?}"),
                    ));
                }
            }
            let user = &mut self.users[node.id];
            // Skip a stalled node. It may appear to have lost writes, because it cannot reapply its
            // log until it has a leader.
            if node.is_stalled() {
                continue;
            }
            if let Some(lost) = user
                .held
                .difference(&holds)
                .next()
                .filter(|_| !user.was_reset)
            {
                return Err(world.failure(
                    "H2: no write is undone silently",
                    format!("{name} has lost #{lost}"),
                ));
            }
            (user.held, user.was_reset) = (holds, false);
        }
        Ok(())
    }

    /// Checks that all nodes have the same state, unless a split was reported recently.
    pub(super) fn converged(&self, world: &World) -> Result<(), Failure> {
        if self
            .apart_at
            .is_some_and(|at| world.now() - at < 40 * SECOND)
        {
            return Ok(());
        }
        let agreement = world.agreement(&crate::finale::members(world), false);
        agreement.map_err(|facts| world.failure("members converge on one history", facts))
    }
}
