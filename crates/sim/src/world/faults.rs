//! Starts and stops nodes, and injects and heals faults.

use {
    super::{ProcessEvent, World},
    crate::{
        chronicle::{memberships, written_membership},
        disk::{Disk, Image},
        failure::Failure,
        invariants::{Fact, node_name},
        nemesis::{COPIES, Fault, Unsynced, divide},
        node::{Node, Process},
        queue::{MILLI, Nanos},
        rng::{hash_text, splitmix64},
    },
    mosaik_primitives::time::UnixMillis,
    mosaik_protocol::consensus::{
        Core, HardState, Input, LogIndex, Member, MergePolicy, ProcessId, Restored,
    },
};

/// The offset that simulates a wall clock far in the future. Incarnation numbers come from
/// the clock, so adding this offset makes one larger than any from a correct clock.
const AHEAD: u64 = 1 << 32;

impl World {
    /// Starts a node's process from the state on its disk.
    pub fn start(&mut self, node: usize) -> Result<(), Failure> {
        if self.nodes[node].is_up() {
            return Ok(());
        }
        self.starts += 1;
        let starts = self.starts * 100;
        // Real incarnation numbers are timestamps, so leave wide gaps between them. The consensus
        // core relies on the gaps: it adds 1 to the number when a member leaves its lineage, and
        // up to 1000 when the member starts from a backup.
        let begun = self.starts * 10_000;
        // Simulate a wall clock that is unset or far ahead.
        let slow = self.rng.chance(self.habits.slow_clocks);
        let fast = self.rng.chance(self.habits.fast_clocks);
        let time = match (slow, fast) {
            (true, _) => self.starts,
            (_, true) => AHEAD + begun,
            _ => begun,
        };
        let now = self.queue.now();
        let state = &mut self.nodes[node];
        state.process = Process::Running;
        state.life += 1;
        state.config.incarnation = time;
        state.config.process = ProcessId::new(starts).filter(|_| !state.durable);
        state.config.seed = splitmix64(self.seed ^ splitmix64(starts));
        state.wake_at = None;
        state.led = None;
        state.leaving = false;
        state.disk_failed = false;
        state.snapshotting = false;
        state.sync_time.get_or_insert(MILLI);
        state.haste = (0, 0);
        state.sync_ends = (now, now);
        // Discard the old process's pending syncs, so they are not reported to the new process.
        state.syncing.clear();
        state.overdue = 0;
        let image = state.disk.durable();
        let hard = image
            .hard_state
            .clone()
            .map(|bytes| HardState::decode(bytes).expect("stored hard state decodes"));
        let snapshot = image.valid_snapshot();
        state.lineage = image.hard.lineage;
        state.machine = snapshot.map_or_default(|snapshot| snapshot.machine.clone());
        state.applied = image.snapshot_index();
        let restored = Restored {
            hard_state: hard,
            snapshot: snapshot.map(|snapshot| snapshot.meta.clone()),
            entries: image.entries.iter().cloned().collect(),
            place: state.place,
            backup: state.backup,
        };
        state.member = restored
            .hard_state
            .as_ref()
            .map_or(Member::new(state.config.peer, time), |hard| hard.member);
        self.tell(starts, || format!("{} STARTS", node_name(node)));
        self.nodes[node].look();
        self.fact(node, &Fact::Starts)?;
        let mut outputs = core::mem::take(&mut self.outputs);
        let state = &mut self.nodes[node];
        let shown = state.clock.shown(now);
        let new_core = if state.disk.is_suspect {
            Core::after_damage
        } else {
            Core::new
        };
        let core = new_core(state.config.clone(), restored, shown, &mut outputs);
        let core = core.map_err(|error| self.failure("members start", error.to_string()))?;
        self.nodes[node].core = Some(core);
        self.nodes[node].look();
        self.execute(node, &mut outputs)?;
        self.outputs = outputs;
        self.after_step(node)?;
        if let Some(keeping) = self.roles.get(&node) {
            self.input(node, Input::Keeping(keeping.clone()))?;
        }
        let epoch = match (slow, fast) {
            (true, _) => 0,
            (_, true) => 1_900_000_000_000,
            _ => 1_700_000_000_000,
        };
        let wall = UnixMillis(epoch + now / MILLI + self.rng.below(5_000));
        self.input(node, Input::Clock(wall))?;
        self.reconnect(node)
    }

    /// Terminates a process. Its pending requests end with an unknown outcome.
    pub(crate) fn end_process(&mut self, node: usize, process: Process) {
        let state = &mut self.nodes[node];
        state.process = process;
        state.core = None;
        state.look();
        state.wake_at = None;
        state.backlog.clear();
        state.syncing.clear();
        state.overdue = 0;
        self.links.forget(node);
        self.abandon_clients(node);
        self.refresh_links();
    }

    /// Crashes a process. `unsynced` determines which unsynced writes survive.
    pub fn crash(&mut self, node: usize, unsynced: Unsynced) {
        if !self.nodes[node].is_up() {
            return;
        }
        self.tell(node as u64, || {
            format!("{} CRASHES ({unsynced:?})", node_name(node))
        });
        self.end_process(node, Process::Down);
        if self.nodes[node].durable {
            self.crash_disk(node, unsynced);
        } else {
            self.lose_disk(node);
        }
    }

    /// Applies a crash to the node's disk. If an unsynced write changes the member id, the disk's
    /// content under the old id is archived for the invariant checks.
    pub(crate) fn crash_disk(&mut self, node: usize, unsynced: Unsynced) {
        let disk = &mut self.nodes[node].disk;
        let (old, new) = (disk.durable().hard.member, disk.written().hard.member);
        let before = (old != new).then(|| disk.durable().clone());
        disk.crash(unsynced, &mut self.disk_rng);
        if let Some(before) = before {
            self.archive_disk(before);
        }
        self.note_vote(node);
    }

    /// Keeps the disk content of a member that no longer exists, for the invariant checks to read.
    pub(crate) fn archive_disk(&mut self, image: Image) {
        let member = image.hard.member;
        if member != Member::default() {
            self.chronicle.graves.insert(member, image);
        }
    }

    /// Crashes a process and erases its disk, so that the node restarts as a new member.
    pub fn wipe(&mut self, node: usize) {
        self.crash(node, Unsynced::Kept);
        self.tell(node as u64, || {
            format!("{} LOSES ITS DISK", node_name(node))
        });
        self.lose_disk(node);
    }

    pub(crate) fn lose_disk(&mut self, node: usize) {
        let state = &mut self.nodes[node];
        let disk = core::mem::take(&mut state.disk);
        // Mark two member ids as wiped: the one in memory and the one on disk. They differ if
        // the node has taken a new id that is not synced yet.
        let members = [state.member, disk.durable().hard.member];
        state.member = Member::default();
        self.wiped.extend(
            members
                .iter()
                .filter(|member| **member != Member::default()),
        );
        self.archive_disk(disk.durable().clone());
    }

    /// Backs up the durable content of a node's disk.
    pub fn copy(&mut self, node: usize) {
        let image = self.nodes[node].disk.durable().clone();
        if image.hard.member == Member::default() {
            return;
        }
        let state = &mut self.nodes[node];
        if state.copies.len() >= COPIES {
            // Evict at random, so that some very old copies survive.
            let replaced = self.disk_rng.below(COPIES as u64) as usize;
            state.copies.swap_remove(replaced);
        }
        state.copies.push(image);
    }

    /// Crashes a process and replaces its disk with an earlier copy.
    pub fn put_back(&mut self, node: usize, which: usize) {
        let copies = &self.nodes[node].copies;
        let Some(copy) = copies.get(which % copies.len().max(1)).cloned() else {
            return;
        };
        self.crash(node, Unsynced::Kept);
        self.tell(node as u64, || {
            format!("{} IS RESTORED to {}", node_name(node), copy.last())
        });
        self.lose_disk(node);
        let state = &mut self.nodes[node];
        state.disk = Disk::put_back(copy);
        state.place += 1;
    }

    /// Restores the node's first backup, as an operator would with `mosaik group restore`.
    pub fn restore(&mut self, node: usize) {
        self.put_back(node, 0);
        self.nodes[node].backup += 1;
    }

    /// Asks a process to stop cleanly.
    pub fn stop(&mut self, node: usize) -> Result<(), Failure> {
        self.tell(node as u64, || format!("{} STOPS", node_name(node)));
        self.input(node, Input::Stop)
    }

    /// Rolls the disk back to the latest copy without the node being able to detect it.
    pub fn turn_back(&mut self, node: usize) -> Result<(), Failure> {
        let Some(copy) = self.nodes[node].copies.last().cloned() else {
            return Ok(());
        };
        self.crash(node, Unsynced::Kept);
        self.fact(node, &Fact::Reverts)?;
        self.nodes[node].disk = Disk::put_back(copy);
        Ok(())
    }

    /// Returns whether all acknowledged commands would survive the loss of this node's disk.
    pub fn may_lose(&self, node: usize) -> bool {
        let member = self.nodes[node].member;
        // Do not count a duplicate (a second process with a node's key): it will be stopped.
        let stays = |other: &Node| {
            other.process != Process::Absent && !other.leaving && !self.is_duplicate(other.id)
        };
        let alive = |voter: &Member| {
            let mut nodes = self.nodes.iter();
            *voter != member && nodes.any(|other| other.member == *voter && stays(other))
        };
        // A node that recovers from damage relies on all the others.
        if self
            .nodes
            .iter()
            .any(|other| other.disk.is_suspect && other.id != node)
        {
            return false;
        }
        // With several lineages (Raft histories), commands may be unmerged, so a loss is unsafe.
        let mut lineages = self
            .nodes
            .iter()
            .map(|node| node.disk.written().hard.lineage);
        let first = lineages.find(|lineage| !lineage.is_none());
        if lineages.any(|lineage| !lineage.is_none() && Some(lineage) != first)
            || self.chronicle.lineages.len() > 1
        {
            return false;
        }
        self.nodes.iter().all(|other| {
            let images = [other.disk.written(), other.disk.durable()];
            images.into_iter().all(|image| {
                memberships(image, LogIndex::ZERO)
                    .into_iter()
                    .all(|members| members.is_quorum(alive))
            })
        })
    }

    /// Returns whether the voters in some node's latest membership can never form a quorum
    /// again.
    ///
    /// This happens if one voter loses its disk and a leader, unaware of that, removes another
    /// voter. It also happens if the voters merge into another lineage and leave behind a
    /// member that cannot follow, because it has compacted its log or refuses merges.
    pub fn lost_a_majority(&self) -> bool {
        self.nodes.iter().any(|node| {
            let written = node.disk.written();
            let lineage = written.hard.lineage;
            let stays = |voter: &Member| {
                let mut nodes = self.nodes.iter();
                nodes.any(|n| n.member == *voter && n.disk.written().hard.lineage == lineage)
            };
            let kept = |voter: &Member| !self.wiped.contains(voter);
            let insists = self.has_compacted(node) || node.config.merge == MergePolicy::Refuse;
            written_membership(written).is_some_and(|members| {
                !members.is_quorum(kept) || insists && !members.is_quorum(stays)
            })
        })
    }

    /// Returns whether enough potential voters would remain to form a group without `node`.
    fn may_spare(&self, node: usize) -> bool {
        let stays = |other: &&Node| {
            other.id != node
                && !self.is_duplicate(other.id)
                && other.process != Process::Absent
                && !other.leaving
                && !other.is_observer()
        };
        let needed = self.nodes[node].config.min_voters.max(2) as usize;
        self.nodes.iter().filter(stays).count() >= needed
    }

    /// Suspends a running node.
    pub fn pause(&mut self, node: usize, until: Option<Nanos>) {
        if self.nodes[node].process != Process::Running {
            return;
        }
        self.nodes[node].process = Process::Paused;
        self.tell(node as u64, || format!("{} PAUSES", node_name(node)));
        if let Some(at) = until {
            self.schedule(node, at, ProcessEvent::Resume);
        }
    }

    /// Sets the duration of the node's disk syncs. `None` stalls the disk.
    pub fn set_sync_time(&mut self, node: usize, sync_time: Option<Nanos>) {
        let now = self.queue.now();
        let state = &mut self.nodes[node];
        state.sync_time = sync_time;
        if sync_time.is_some() {
            for _ in 0..core::mem::take(&mut state.overdue) {
                self.schedule(node, now, ProcessEvent::Synced);
            }
        }
    }

    /// Returns whether `fault` would leave the group its data and enough voters.
    fn tolerates(&self, fault: Fault) -> bool {
        let is_expendable = |node: usize| self.nodes[node].is_up() && self.may_lose(node);
        match fault {
            Fault::Crash(node, _) | Fault::DiskError(node) => {
                let state = &self.nodes[node];
                state.is_up() && (state.durable || self.may_lose(node))
            }
            Fault::Wipe(node) => is_expendable(node),
            Fault::PutBack(node, _) => {
                let state = &self.nodes[node];
                state.durable && !state.copies.is_empty() && is_expendable(node)
            }
            Fault::Duplicate(node, _) => self.may_lose(node),
            Fault::Leave(node) => is_expendable(node) && self.may_spare(node),
            _ => true,
        }
    }

    /// Injects `fault` if the group can tolerate it. Returns whether the fault was injected.
    pub fn suffer(&mut self, fault: Fault) -> Result<bool, Failure> {
        if !self.tolerates(fault) {
            return Ok(false);
        }
        let now = self.queue.now();
        let mut has_happened = true;
        match fault {
            Fault::Divide(division) => {
                let members = self.select(Node::is_up);
                divide(&mut self.network, division, &members, &mut self.rng);
                self.refresh_links();
            }
            Fault::Heal => {
                self.network.heal();
                self.refresh_links();
            }
            Fault::Weather(weather) => self.network.weather = weather,
            Fault::Crash(node, unsynced) => self.crash(node, unsynced),
            Fault::Restart(node) | Fault::Join(node) => self.start(node)?,
            Fault::Pause(node, time) => self.pause(node, Some(now + time)),
            Fault::Wipe(node) => self.wipe(node),
            Fault::Copy(node) => self.copy(node),
            Fault::PutBack(node, which) => self.put_back(node, which),
            Fault::Duplicate(node, which) => has_happened = self.duplicate(node, which, None)?,
            Fault::Mislead(node) => has_happened = self.mislead(node)?,
            Fault::EndDuplicate => has_happened = self.end_duplicate()?,
            Fault::Rate(node, per_mille) => {
                self.nodes[node].clock.set_rate(now, per_mille);
                self.schedule_wake(node)?;
            }
            Fault::Jump(node, by) => {
                self.nodes[node].clock.jump(by);
                self.schedule_wake(node)?;
            }
            Fault::Compact(node) => self.take_snapshot(node),
            Fault::Leave(node) => {
                self.nodes[node].leaving = true;
                self.input(node, Input::Leave)?;
            }
            Fault::Transfer(node) => self.input(node, Input::Transfer(None))?,
            Fault::SlowDisk(node, time) => self.set_sync_time(node, Some(time)),
            Fault::DiskError(node) => {
                self.nodes[node].disk_failed = true;
                self.input(node, Input::StorageFailed)?;
                self.crash(node, Unsynced::Torn);
                // If the error has already stopped the process, `crash` does nothing, so apply the
                // crash to the disk here.
                if self.nodes[node].durable {
                    self.crash_disk(node, Unsynced::Torn);
                }
            }
        }
        if has_happened {
            let text = format!("{fault:?}");
            self.tell(hash_text(0, &text), || format!("FAULT {text}"));
        }
        Ok(has_happened)
    }

    /// Heals all faults: restarts nodes and restores paths, clock rates and disks.
    pub fn mend(&mut self) -> Result<(), Failure> {
        let now = self.queue.now();
        self.network.heal();
        self.network.weather = crate::network::Weather::CALM;
        self.filters.clear();
        self.habits.stalled_reads = 0;
        self.end_duplicate()?;
        for node in 0..self.nodes.len() {
            self.nodes[node].clock.set_rate(now, 1_000);
            if self.nodes[node].durable {
                self.set_sync_time(node, Some(MILLI));
            }
            self.schedule_wake(node)?;
            self.resume(node)?;
            if self.nodes[node].process == Process::Down {
                self.start(node)?;
            }
        }
        self.refresh_links();
        self.tell(0, || "ALL FAULTS END".to_owned());
        Ok(())
    }
}
