//! Checks the promises of keepers: a group exists once, and only an operator changes its voters.

use {
    crate::{failure::Failure, node::Node, world::World},
    mosaik_protocol::consensus::{Event, Lineage, LogIndex, Member, Membership},
    std::collections::{BTreeMap, BTreeSet},
};

#[derive(Default)]
pub(super) struct Oracle {
    /// The nodes that have always been keepers.
    pub(super) constant: Vec<usize>,
    /// The nodes that have been keepers, or voters before the adoption.
    pub(super) entitled: Vec<usize>,
    /// The voters that must keep their votes until all keepers vote.
    pub(super) earlier: Vec<Member>,
    /// Whether a node runs without a role, so that the rules for voters do not apply yet.
    pub(super) is_lenient: bool,
    /// The latest committed membership of each lineage that has had a leader.
    latest: BTreeMap<Lineage, (LogIndex, Membership)>,
    continued: BTreeSet<Lineage>,
}

impl Oracle {
    pub(super) fn new(keepers: &[usize]) -> Self {
        Self {
            constant: keepers.to_vec(),
            entitled: keepers.to_vec(),
            ..Self::default()
        }
    }

    pub(super) fn check(&mut self, world: &mut World) -> Result<(), Failure> {
        for (_, event) in world.told.drain(..) {
            if let Event::Continued { into, .. } = event {
                self.continued.insert(into);
            }
        }
        for node in world.nodes.iter().filter(|node| node.leads()) {
            let status = node.core.as_ref().expect("a leader runs").status();
            let (index, now) = (status.membership_index, status.membership);
            let before = self.latest.get(&status.lineage);
            if index > status.commit || before.is_some_and(|before| before.0 >= index) {
                continue;
            }
            let before = self.latest.insert(status.lineage, (index, now.clone()));
            let before = before.map(|(_, membership)| membership);
            if let Some(promise) = self.broken(status.lineage, before.as_ref(), &now, world) {
                return Err(world.failure(promise, format!("{before:?} became {now:?}")));
            }
        }
        Ok(())
    }

    fn broken(
        &mut self,
        lineage: Lineage,
        before: Option<&Membership>,
        now: &Membership,
        world: &World,
    ) -> Option<&'static str> {
        if self
            .latest
            .keys()
            .filter(|it| !self.continued.contains(it))
            .count()
            > 1
        {
            return Some("a group is founded once");
        }
        if self.is_lenient {
            return None;
        }
        let mut keepers = self.constant.iter().map(|id| &world.nodes[*id].member);
        let voting = keepers.clone().filter(|it| now.is_voter(it)).count();
        if voting == self.constant.len() {
            self.earlier.clear();
        }
        let is_entitled =
            |voter: &Member| self.entitled.iter().any(|id| Node::key(*id) == voter.peer);
        let is_new = before.is_none() && !self.continued.contains(&lineage);
        if !now.voters().iter().all(is_entitled) {
            Some("only keepers gain votes")
        } else if keepers
            .any(|it| before.is_some_and(|before| before.is_voter(it)) && !now.is_voter(it))
        {
            Some("a keeper keeps its vote")
        } else if !self.earlier.iter().all(|voter| now.is_voter(voter)) {
            Some("earlier voters stay until all keepers vote")
        } else if is_new && world.wiped.is_empty() && 2 * now.voters().len() <= self.constant.len()
        {
            Some("a majority of the keepers founds a group")
        } else {
            None
        }
    }
}
