//! Convergence and linearizability checks.

use {
    super::World,
    crate::{
        failure::Failure,
        history::Operation,
        invariants::node_name,
        linearizability::{Verdict, check_history},
        node::Node,
    },
    mosaik_protocol::consensus::Lineage,
    std::collections::{BTreeMap, BTreeSet},
};

impl World {
    /// Checks that `nodes` share one lineage, one leader and the same applied state.
    ///
    /// Several lineages are allowed if `apart` is set, or if they cannot merge because all have
    /// compacted their logs. Each lineage is then checked separately.
    pub fn agreement(&self, nodes: &[usize], apart: bool) -> Result<(), String> {
        let mut lineages: BTreeMap<Lineage, BTreeSet<(u64, u64)>> = BTreeMap::new();
        let mut leaders: BTreeMap<Lineage, Vec<char>> = BTreeMap::new();
        for node in nodes.iter().map(|node| &self.nodes[*node]) {
            let name = node_name(node.id);
            if !node.is_up() {
                return Err(format!("{name} is down"));
            }
            if node.view.lineage.is_none() || node.lineage != node.view.lineage {
                return Err(format!("{name} has no lineage"));
            }
            let state = (node.applied.0, node.machine.digest);
            lineages.entry(node.view.lineage).or_default().insert(state);
            if node.view.leading {
                leaders.entry(node.view.lineage).or_default().push(name);
            }
        }
        let stuck = lineages.keys().all(|lineage| self.is_compacted(*lineage));
        if lineages.len() > 1 && !apart && !stuck {
            return Err(format!("lineages {:?}", lineages.keys()));
        }
        for (lineage, states) in &lineages {
            if states.len() > 1 {
                return Err(format!("the members of {lineage} are at {states:?}"));
            }
            if leaders
                .get(lineage)
                .is_none_or(|leaders| leaders.len() != 1)
            {
                return Err(format!(
                    "the leaders of {lineage} are {:?}",
                    leaders.get(lineage)
                ));
            }
        }
        Ok(())
    }

    /// Returns whether the lineage's leader has compacted commands out of its log.
    fn is_compacted(&self, lineage: Lineage) -> bool {
        let leads = |node: &&Node| node.view.leading && node.view.lineage == lineage;
        let leader = self.nodes.iter().find(leads);
        leader.is_some_and(|node| self.has_compacted(node))
    }

    /// Returns whether the node has compacted away commands, so it cannot resubmit them in a merge.
    pub(crate) fn has_compacted(&self, node: &Node) -> bool {
        let line = self.chronicle.line(node.view.lineage);
        let base = node.core.as_ref().map(|core| core.status().base);
        base.and_then(|base| line?.entry(base))
            .is_some_and(|last| last.before.0 + u64::from(last.count) > 0)
    }

    /// The lineages that running nodes belong to.
    pub fn living_lineages(&self) -> BTreeSet<Lineage> {
        let up = self.nodes.iter().filter(|node| node.is_up());
        up.map(|node| node.view.lineage)
            .filter(|lineage| !lineage.is_none())
            .collect()
    }

    /// Checks that the client history of each lineage is linearizable.
    pub fn linearizable(&self) -> Result<(), Failure> {
        for (lineage, history) in self.histories() {
            check_history(&history).map_err(|(key, operations, verdict)| {
                self.failure("linearizability", tell(lineage, key, &operations, &verdict))
            })?;
        }
        Ok(())
    }
}

fn tell(lineage: Lineage, key: u8, operations: &[Operation], verdict: &Verdict) -> String {
    let Verdict::Violated { longest } = verdict else {
        return format!(
            "key {key} of {lineage}: search limit exceeded for {} operations",
            operations.len()
        );
    };
    let ordered: BTreeSet<usize> = longest.iter().copied().collect();
    let stuck = (0..operations.len())
        .filter(|at| !ordered.contains(at))
        .take(4);
    let stuck: Vec<_> = stuck.map(|at| &operations[at]).collect();
    let last = &longest[longest.len().saturating_sub(3)..];
    let last: Vec<_> = last.iter().map(|at| &operations[*at]).collect();
    format!("key {key} of {lineage}: cannot linearize {stuck:?} after {last:?}")
}
