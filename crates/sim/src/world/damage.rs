//! Damages a node's files, with the outcomes that the real store has.
//!
//! The storage crate's tests show that damage at any position leads to one of these outcomes.

use {
    super::World,
    crate::{
        disk::JOURNAL_RECORDS,
        failure::Failure,
        invariants::{Fact, Invariants, node_name},
        nemesis::Unsynced,
        node::{Node, Process},
        rng::Rng,
    },
    mosaik_protocol::consensus::Member,
};

/// What a store notices when the end of its journal is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// The remains of a commit.
    Remains,
    /// Nothing.
    None,
}

impl World {
    /// Crashes a node and takes the last `records` from its journal.
    pub fn lose_tail(
        &mut self,
        node: usize,
        records: usize,
        evidence: Evidence,
    ) -> Result<(), Failure> {
        self.crash(node, Unsynced::Torn);
        self.tell(records as u64, || {
            format!(
                "{} LOSES {records} RECORDS, evidence: {evidence:?}",
                node_name(node)
            )
        });
        self.fact(node, &Fact::Reverts)?;
        let state = &mut self.nodes[node];
        self.chronicle.undamaged.push(state.disk.durable().clone());
        state.disk.lose_tail(records);
        state.disk.is_suspect |= evidence == Evidence::Remains;
        let (member, hard) = (state.member, &state.disk.durable().hard);
        if member != hard.member {
            self.wiped.insert(member);
        }
        // Nobody else relies on a candidate's vote for itself.
        let votes = &mut self.chronicle.votes;
        votes.retain(|(voter, _, term), vote| {
            (*voter, *vote) != (member, member) || *term < hard.term
        });
        if evidence == Evidence::None {
            self.invariants = Invariants::none();
            self.has_silent_loss = true;
        }
        Ok(())
    }

    /// Damages a random position on a random node, unless another node has yet to recover.
    pub fn damage(&mut self, evidence: Evidence, rng: &mut Rng) -> Result<(), Failure> {
        if rng.chance(100) {
            return self.fail_power(rng);
        }
        let node = rng.below(self.nodes.len() as u64) as usize;
        let state = &self.nodes[node];
        if state.process == Process::Absent
            || self.has_duplicate()
            || self.has_silent_loss
            || !self.may_lose(node)
        {
            return Ok(());
        }
        match rng.below(10) {
            // The tables, or a commit before an intact one: the store is refused and set aside.
            0 => self.wipe(node),
            // The file that identifies the store's place: the store counts as a copy.
            1 => {
                self.crash(node, Unsynced::Torn);
                self.wiped.insert(self.nodes[node].member);
                self.nodes[node].member = Member::default();
                self.nodes[node].place += 1;
            }
            2..5 => self.lose_tail(node, 1, evidence)?,
            _ => self.lose_tail(
                node,
                rng.between(2, JOURNAL_RECORDS as u64) as usize,
                evidence,
            )?,
        }
        if rng.chance(600) {
            self.side_with_laggards(node);
        }
        self.start(node)
    }

    /// Returns whether a damaged member reports that it waits for a node that is gone for good.
    /// Only an operator can decide to continue without that node.
    pub fn abstains_for_good(&self) -> bool {
        let is_gone = |it: &Member| self.nodes[Node::of_key(it.peer)].process == Process::Absent;
        let cores = self.nodes.iter().filter_map(|node| node.core.as_ref());
        let mut abstaining = cores.filter(|core| core.abstains_for().is_some());
        abstaining.any(|core| {
            core.stall()
                .is_some_and(|stall| stall.missing.iter().any(is_gone))
        })
    }

    /// Restarts all running nodes at once. Some of them find a torn, unacknowledged commit.
    fn fail_power(&mut self, rng: &mut Rng) -> Result<(), Failure> {
        let up = self.select(Node::is_up);
        for node in &up {
            self.crash(*node, Unsynced::Torn);
            self.nodes[*node].disk.is_suspect |= rng.chance(500);
        }
        up.into_iter().try_for_each(|node| self.start(node))
    }

    /// Lets `node` form a majority with the voters that have the least, which is the worst case.
    fn side_with_laggards(&mut self, node: usize) {
        let voters = self
            .nodes
            .iter()
            .filter(|it| it.view.membership.is_voter(&it.member));
        let mut others: Vec<_> = voters.map(|it| (it.disk.written().last(), it.id)).collect();
        others.sort_unstable();
        others.truncate(others.len().div_ceil(2));
        let side = others.into_iter().map(|(_, id)| id).chain([node]);
        self.network.isolate(&side.collect::<Vec<_>>());
        self.refresh_links();
    }
}
