//! What happens to a group under keepers.

use {
    super::{CLIENTS, Run, SERVERS},
    crate::{failure::Failure, nemesis::Unsynced, network::Weather, queue::SECOND},
    mosaik_protocol::consensus::{Founding, Input, Keeping},
};

type Plot = fn(&mut Run) -> Result<(), Failure>;

pub(super) const ALL: [Plot; 6] = [
    Run::outages,
    Run::lost_disks,
    Run::replacements,
    Run::adoption,
    Run::second_founding,
    Run::registry,
];

impl Run {
    /// Anything but a disk fails, from the first moment on. No operator is needed.
    fn outages(&mut self) -> Result<(), Failure> {
        let nodes = self.start_all()?;
        self.trouble(&nodes, &[])?;
        self.settle()?;
        self.restart_the_leader_apart()?;
        self.settle()
    }

    /// The last leader of two voters must not go on alone, and nor may any other minority.
    fn restart_the_leader_apart(&mut self) -> Result<(), Failure> {
        let leader = self.world.nodes.iter().position(crate::node::Node::leads);
        let leader = leader.expect("the group has settled");
        let lineage = self.world.nodes[leader].view.lineage;
        self.world.crash(leader, Unsynced::Torn);
        self.isolate(leader);
        self.start(leader)?;
        self.pass(20 * SECOND)?;
        if self.world.nodes[leader].view.lineage != lineage {
            return Err(self
                .world
                .failure("a minority waits", "the leader continued alone"));
        }
        self.world.mend()
    }

    /// All keepers but one may lose their disks. The group may then stall, but must not fork.
    fn lost_disks(&mut self) -> Result<(), Failure> {
        let nodes = self.start_all()?;
        let keepers = self.registry.keepers.clone();
        if self.rng.chance(500) && keepers.len() > 2 {
            // One loss at a time needs no operator.
            for &keeper in &keepers {
                self.settle()?;
                self.world.wipe(keeper);
                self.pass(8 * SECOND)?;
            }
            self.settle()?;
        }
        self.trouble(&nodes, &keepers[1..])?;
        self.world.mend()?;
        self.pass(40 * SECOND)
    }

    /// An operator adds, replaces and retires keepers during failures.
    fn replacements(&mut self) -> Result<(), Failure> {
        let nodes = self.start_all()?;
        for _ in 0..2 {
            self.settle()?;
            let keepers = &mut self.registry.keepers;
            let mut spare = SERVERS.filter(|id| !keepers.contains(id));
            let added = spare.next().filter(|_| self.rng.chance(700));
            keepers.extend(added);
            if keepers.len() > 1 && self.rng.chance(700) {
                keepers.remove(0);
            }
            self.oracle.entitled.extend(added);
            self.oracle.constant.retain(|id| keepers.contains(id));
            self.trouble(&nodes, &[])?;
        }
        self.settle()
    }

    /// Voters without a role become clients one at a time, and may be down when the keepers start.
    fn adoption(&mut self) -> Result<(), Failure> {
        let old = CLIENTS
            .take(self.rng.between(1, 3) as usize)
            .collect::<Vec<_>>();
        (self.oracle.is_lenient, self.registry.is_adopting) = (true, true);
        self.oracle.entitled.extend(&old);
        for (started, &node) in old.iter().enumerate() {
            self.world.nodes[node].durable = true;
            self.world.start(node)?;
            self.expect_voters(&old[..=started])?;
        }
        let keepers = self.registry.keepers.clone();
        let keepers_first = self.rng.chance(600);
        for &node in &old {
            self.world.crash(node, Unsynced::Torn);
            if keepers_first {
                keepers.iter().try_for_each(|keeper| self.start(*keeper))?;
                self.pass(8 * SECOND)?;
            }
            self.start(node)?;
            self.pass(4 * SECOND)?;
        }
        if !keepers_first {
            self.expect_voters(&old)?;
            self.oracle.earlier = old.iter().map(|id| self.world.nodes[*id].member).collect();
            self.oracle.is_lenient = false;
            for &keeper in &keepers {
                self.start(keeper)?;
                self.pass(4 * SECOND)?;
            }
        }
        self.settle()?;
        self.oracle.is_lenient = false;
        for node in old {
            self.world.wipe(node);
        }
        self.expect_voters(&keepers)
    }

    /// A majority founds the group. All but one founder lose their disks, and that one is cut off.
    fn second_founding(&mut self) -> Result<(), Failure> {
        let keepers = self.registry.keepers.clone();
        let founders = &keepers[..=keepers.len() / 2];
        // The registry may have a majority while only one keeper has opened the group.
        self.registry.is_always_reached = true;
        for &founder in founders {
            self.start(founder)?;
            self.pass(4 * SECOND)?;
        }
        self.expect_voters(founders)?;
        self.registry.is_always_reached = false;
        self.restart_the_leader_apart()?;
        self.expect_voters(founders)?;
        self.registry.is_always_reached = true;
        self.lose_all_but_the_first()?;
        self.world.mend()?;
        self.pass(20 * SECOND)?;
        // A leader needs a few seconds to notice that it has lost its majority.
        (0..8).try_for_each(|_| self.step_for_a_second())?;
        let survivor = self.world.nodes[keepers[0]].core.as_ref().expect("it runs");
        // Of three keepers, two are founders, so the survivor has every commit and needs no operator.
        if survivor.status().leader.is_none() && keepers.len() != 3 {
            self.world.input(keepers[0], Input::Recover)?;
        }
        self.settle()
    }

    /// The simulated group is the registry, which has no record to rely on.
    fn registry(&mut self) -> Result<(), Failure> {
        let keepers = self.registry.keepers.clone();
        let mut role = Keeping::default();
        (role.registry_of, role.founding) = (Some(keepers.len() as u32), Founding::Open);
        self.world
            .roles
            .extend(keepers.iter().map(|id| (*id, role.clone())));
        self.trouble(&keepers, &[])?;
        self.settle()?;
        self.lose_all_but_the_first()
    }

    fn lose_all_but_the_first(&mut self) -> Result<(), Failure> {
        let keepers = self.registry.keepers.clone();
        // The survivor receives the last write meanwhile.
        self.step_for_a_second()?;
        self.isolate(keepers[0]);
        keepers[1..].iter().for_each(|node| self.world.wipe(*node));
        keepers.iter().try_for_each(|node| self.start(*node))?;
        self.pass(30 * SECOND)
    }

    fn step_for_a_second(&mut self) -> Result<(), Failure> {
        let until = self.world.now() + SECOND;
        self.expect("time passes", |run| run.world.now() > until)
    }

    fn start_all(&mut self) -> Result<Vec<usize>, Failure> {
        let nodes = SERVERS.chain(CLIENTS).collect::<Vec<_>>();
        nodes.iter().try_for_each(|node| self.start(*node))?;
        // Keepers are listed twice, so that they fail more often.
        Ok([nodes, self.registry.keepers.clone()].concat())
    }

    fn isolate(&mut self, node: usize) {
        self.world.network.isolate(&[node]);
        self.world.refresh_links();
    }

    /// Ends all faults, and requires that the group works with the keepers as its voters.
    fn settle(&mut self) -> Result<(), Failure> {
        self.world.mend()?;
        let keepers = self.registry.keepers.clone();
        keepers.iter().try_for_each(|node| self.start(*node))?;
        self.expect_voters(&keepers)
    }

    /// Injects random faults into `nodes`. Only the nodes in `wipeable` lose their disks.
    fn trouble(&mut self, nodes: &[usize], wipeable: &[usize]) -> Result<(), Failure> {
        for _ in 0..20 {
            let node = *self.rng.pick(nodes).expect("there are nodes");
            match self.rng.below(12) {
                0 | 1 => self.world.crash(node, Unsynced::Torn),
                2 if self.world.nodes[node].is_up() => {
                    self.world.stop(node)?;
                    self.pass(2 * SECOND)?;
                    self.world.crash(node, Unsynced::Kept);
                }
                3 | 4 if wipeable.contains(&node) => self.world.wipe(node),
                5 => {
                    let sides = SERVERS.chain(CLIENTS).map(|_| self.rng.below(2) as usize);
                    self.world.network.divide(&sides.collect::<Vec<_>>());
                    self.world.refresh_links();
                }
                6 => self.world.network.weather = Weather::bad(&mut self.rng),
                7 | 8 => self.world.mend()?,
                9 if self.world.nodes[node].is_up() => {
                    let member = self.world.nodes[node].member;
                    if let Some(&asker) = self.rng.pick(&self.running()) {
                        self.world.input(asker, Input::Remove(member))?;
                    }
                }
                _ => self.start(node)?,
            }
            let limit = if self.rng.chance(200) { 12 } else { 1 };
            self.pass(limit * SECOND)?;
        }
        Ok(())
    }
}
