//! Checks that a group is bootstrapped only once if `min_voters` is a majority of all
//! nodes: of the lineages that start with an empty log, only one ever has a leader.
//! Lineages that continue an earlier lineage are not counted.
//!
//! This holds only while no node loses its disk and the group keeps `min_voters` voters,
//! because removed nodes may bootstrap again.

use {
    super::{Fact, Invariant, Scene, Subject},
    crate::chronicle::memberships,
    mosaik_protocol::consensus::{Lineage, LogIndex},
    std::collections::BTreeSet,
};

#[derive(Default)]
pub(super) struct FormedOnce {
    led: BTreeSet<Lineage>,
    continued: BTreeSet<Lineage>,
}

/// Returns whether `min_voters` is a majority of the non-observers and no disk has been lost.
fn is_promised(subject: &Subject<'_>, scene: &Scene<'_>) -> bool {
    let founders = scene.nodes.iter().filter(|node| !node.is_observer());
    let needed = scene.nodes[subject.node].config.min_voters as usize;
    2 * needed > founders.count() && scene.chronicle.graves.is_empty()
}

/// Returns the smallest number of voters in any logged membership of `lineage`.
fn members(lineage: Lineage, scene: &Scene<'_>) -> usize {
    let images = scene.nodes.iter().map(|node| node.disk.written());
    let images = images.filter(|image| image.hard.lineage == lineage);
    let counts = images.flat_map(|image| memberships(image, LogIndex::ZERO));
    counts
        .map(|members| members.voters().len())
        .min()
        .unwrap_or(0)
}

impl Invariant for FormedOnce {
    fn name(&self) -> &'static str {
        "a group bootstraps once if min_voters is a majority of all nodes"
    }

    fn see(
        &mut self,
        subject: &Subject<'_>,
        fact: &Fact<'_>,
        scene: &Scene<'_>,
    ) -> Result<(), String> {
        match fact {
            Fact::Continues { .. } => {
                self.continued.insert(subject.lineage);
            }
            Fact::Leads if !self.continued.contains(&subject.lineage) => {
                if !self.led.insert(subject.lineage) || !is_promised(subject, scene) {
                    return Ok(());
                }
                let needed = scene.nodes[subject.node].config.min_voters as usize;
                let others = self
                    .led
                    .iter()
                    .filter(|lineage| **lineage != subject.lineage);
                let mut whole = others.filter(|lineage| members(**lineage, scene) >= needed);
                if let Some(other) = whole.next() {
                    return Err(format!(
                        "leads {}, but lineage {other} already had a leader",
                        subject.lineage
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
