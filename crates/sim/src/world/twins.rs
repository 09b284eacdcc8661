//! Simulates a duplicate identity: a second process that runs from a copy of a node's disk.
//!
//! Both processes use the same key. A peer has one link per key, so it reaches only one of
//! them at a time and may switch at any moment. Both can send to every peer. The real
//! driver's duplicate detection is not simulated: this models the time before it triggers.

use {
    super::World,
    crate::{
        chronicle::written_membership,
        disk::{Disk, Image},
        failure::Failure,
        invariants::node_name,
        nemesis::Unsynced,
        node::{Node, Process},
        queue::MILLI,
    },
    mosaik_protocol::consensus::{Lineage, Member},
};

/// A duplicate process, which uses another node's key.
#[derive(Clone, Debug)]
pub(crate) struct Duplicate {
    /// The duplicate's index in `World::nodes`.
    process: usize,
    /// The index of the original node.
    of: usize,
    /// Indexed by node: `true` if its messages to the shared key go to the duplicate process.
    reached_by: Vec<bool>,
}

impl World {
    /// Returns the original node's index if `process` is a duplicate, and otherwise `process`.
    pub(crate) fn key_of(&self, process: usize) -> usize {
        Node::of_key(self.nodes[process].config.peer)
    }

    /// Returns the process that `node` reaches when it sends to `key`: the original or a duplicate.
    pub(crate) fn end_of(&self, node: usize, key: usize) -> usize {
        match &self.duplicate {
            Some(copy) if copy.of == key && copy.reached_by[node] => copy.process,
            _ => key,
        }
    }

    /// Returns whether `peer` has a different key than `node` and is not a duplicate of any node.
    pub(crate) fn is_peer(&self, node: usize, peer: usize) -> bool {
        peer != self.key_of(node) && !self.nodes[peer].is_duplicate()
    }

    pub(crate) fn is_duplicate(&self, process: usize) -> bool {
        self.duplicate
            .as_ref()
            .is_some_and(|duplicate| duplicate.process == process)
    }

    /// Returns whether `process` is one of the two processes that currently share a node's key.
    pub(crate) fn runs_twice(&self, process: usize) -> bool {
        let duplicate = self.duplicate.as_ref();
        duplicate.is_some_and(|duplicate| [duplicate.process, duplicate.of].contains(&process))
    }

    /// Returns whether a duplicate currently exists.
    pub fn has_duplicate(&self) -> bool {
        self.duplicate.is_some()
    }

    pub(crate) fn had_duplicate(&self) -> bool {
        self.nodes.iter().any(Node::is_duplicate)
    }

    /// Starts a duplicate of `node` from its current disk or an earlier copy.
    ///
    /// The nodes in `reached_by`, or a random subset if `None`, connect to the duplicate. Returns
    /// `false` if the node cannot be duplicated now.
    pub fn duplicate(
        &mut self,
        node: usize,
        which: usize,
        reached_by: Option<&[usize]>,
    ) -> Result<bool, Failure> {
        let original = &self.nodes[node];
        let mut copies = vec![original.disk.durable()];
        copies.extend(&original.copies);
        let copy = copies[which % copies.len()].clone();
        let is_possible = original.is_up() && original.durable && !original.is_duplicate();
        if self.duplicate.is_some() || !is_possible || copy.hard.member == Member::default() {
            return Ok(false);
        }
        let config = original.config.clone();
        let known = self.nodes.iter().position(Node::is_duplicate);
        let process = known.unwrap_or(self.nodes.len());
        let mut duplicate = Node::new(process, config, self.rng.below(1 << 40));
        duplicate.disk = Disk::put_back(copy);
        duplicate.sync_time = Some(MILLI);
        // Give the disk a location id that was never used, so the node detects that it is a copy.
        duplicate.place = (1 << 32) + (self.starts << 16);
        if known.is_some() {
            duplicate.life = self.nodes[process].life;
            self.nodes[process] = duplicate;
        } else {
            self.nodes.push(duplicate);
            self.network.grow();
            self.links.grow();
        }
        let reached_by = (0..self.nodes.len()).map(|peer| match reached_by {
            Some(nodes) => nodes.contains(&peer),
            None => self.rng.chance(500),
        });
        let reached_by = reached_by.collect();
        self.duplicate = Some(Duplicate {
            process,
            of: node,
            reached_by,
        });
        self.tell(process as u64, || {
            let (duplicate, node) = (node_name(process), node_name(node));
            format!("{duplicate} IS A DUPLICATE of {node}")
        });
        for peer in 0..self.nodes.len() {
            if self.end_of(peer, node) == process {
                self.cut_link(peer, node)?;
            }
        }
        self.start(process)?;
        Ok(true)
    }

    /// Redirects the link of `node` from the original process to its duplicate, or back.
    /// Returns `false` if there is no duplicate, or if `node` is the original or the duplicate.
    pub fn mislead(&mut self, node: usize) -> Result<bool, Failure> {
        if self.runs_twice(node) {
            return Ok(false);
        }
        let Some(duplicate) = &mut self.duplicate else {
            return Ok(false);
        };
        duplicate.reached_by[node] ^= true;
        let of = duplicate.of;
        self.cut_link(node, of)?;
        self.refresh_links();
        Ok(true)
    }

    /// Returns whether the voters listed on the disk `image` can no longer form a quorum, because
    /// too many of them have lost their disks or moved to another lineage.
    fn has_lost_majority_of(&self, image: &Image) -> bool {
        let stays = |voter: &Member| {
            let mut held = self.nodes.iter().map(|node| &node.disk.written().hard);
            held.any(|hard| hard.member == *voter && hard.lineage == image.hard.lineage)
        };
        written_membership(image).is_some_and(|members| !members.is_quorum(stays))
    }

    /// Removes the duplicate, and returns whether there was one. If the group needs the duplicate's
    /// data but not the original's, the duplicate replaces the original instead.
    pub fn end_duplicate(&mut self) -> Result<bool, Failure> {
        let Some(duplicate) = self.duplicate.clone() else {
            return Ok(false);
        };
        let Duplicate {
            process,
            of,
            reached_by,
        } = duplicate;
        self.crash(process, Unsynced::Kept);
        self.duplicate = None;
        let is_needed = !self.may_lose(process);
        let ends = if is_needed && self.may_lose(of) {
            self.crash(of, Unsynced::Kept);
            of
        } else {
            process
        };
        self.tell(ends as u64, || {
            let (of, ends) = (node_name(of), node_name(ends));
            format!("{of} IS NO LONGER DUPLICATED, {ends} has stopped")
        });
        let image = self.nodes[ends].disk.written().clone();
        self.lose_disk(ends);
        if ends == process && is_needed && self.has_lost_majority_of(&image) {
            // The duplicate's lineage (usually one that it bootstrapped) loses its majority with
            // this disk. Exempt the writes acknowledged in that lineage from the durability check.
            let (chronicle, nodes) = (&self.chronicle, &self.nodes);
            let goes_on = |by: &Lineage| {
                let mut left = nodes.iter().map(|node| node.disk.written().hard.lineage);
                left.any(|lineage| chronicle.goes_on_from(lineage, *by))
            };
            let was = image.hard.lineage;
            let is_lost =
                |by: &Lineage| *by == was || chronicle.goes_on_from(was, *by) && !goes_on(by);
            self.acknowledged.retain(|_, by| !is_lost(by));
            self.destroyed
                .extend(chronicle.tags(was).iter().map(|tag| (was, *tag)));
        }
        if ends == of {
            let duplicate = &mut self.nodes[process];
            let (disk, member) = (core::mem::take(&mut duplicate.disk), duplicate.member);
            let place = duplicate.place;
            duplicate.member = Member::default();
            let original = &mut self.nodes[of];
            (original.disk, original.place, original.member) = (disk, place, member);
            original.process = Process::Down;
        }
        self.nodes[process].process = Process::Absent;
        for (peer, _) in reached_by
            .iter()
            .enumerate()
            .filter(|(_, reached)| **reached)
        {
            self.cut_link(peer, of)?;
        }
        self.refresh_links();
        Ok(true)
    }
}
