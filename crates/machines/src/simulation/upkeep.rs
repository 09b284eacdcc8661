//! Runs the jobs of the members' tables, removes and checks their files, and injects the faults of
//! their drives. `losses` handles a member whose files are beyond repair.

use {
    super::{
        Random,
        drives::{Condition, Drives, Folder},
        faults::Remedy,
        member::{Happening, Process},
        world::{Event, World},
    },
    crate::{Entry, Store, planted},
    core::time::Duration,
    std::collections::BTreeSet,
};

/// So small that a short run has many files and merges.
const GENERATION_BYTES: [usize; 5] = [128, 256, 512, 2_048, 8_192];

pub(super) struct Upkeep {
    pub(super) drives: Drives,
    /// Apart from the world's, so that files change a run only where they matter.
    pub(super) random: Random,
    /// For each member.
    generation_bytes: Vec<usize>,
    max_job_ms: u64,
    /// The only member that may have damage, so that another always has an intact state.
    pub(super) fragile: Option<usize>,
}

impl Upkeep {
    pub(super) fn new(members: usize, has_tables: bool, seed: u64) -> Self {
        let mut random = Random::new(!seed);
        // Timers and ids alone do not justify the time that the smallest files take.
        let sizes = &GENERATION_BYTES[if has_tables { 0 } else { 2 }..];
        let mut generation_bytes = vec![*random.pick(sizes); members];
        if random.chance(0.3) {
            generation_bytes.fill_with(|| *random.pick(sizes));
        }
        Self {
            drives: Drives::new(members),
            max_job_ms: *random.pick(&[2, 50, 50, 1_000]),
            random,
            generation_bytes,
            fragile: None,
        }
    }

    pub(super) fn folder(&self, node: usize) -> Folder {
        Folder {
            drives: self.drives.clone(),
            node,
            generation_bytes: self.generation_bytes[node],
        }
    }

    /// Damages one file, or all. Prefers those that are in use.
    fn damage(&mut self, node: usize) {
        let (mut drive, random) = (self.drives.of(node), &mut self.random);
        let mut slots: Vec<_> = drive.files.values_mut().collect();
        if random.chance(0.7) {
            slots.retain(|slot| slot.is_open());
        }
        if !slots.is_empty() && random.chance(0.7) {
            slots = vec![slots.swap_remove(random.index(slots.len()))];
        }
        for slot in slots {
            slot.condition = *random.pick(&[Condition::Damaged, Condition::Missing]);
        }
    }
}

impl World<'_> {
    /// Schedules the jobs that a replica has started, and the crash that one may have met.
    pub(super) fn start_jobs(&mut self, process: &Process) {
        let mut drive = self.upkeep.drives.of(process.node);
        let (jobs, has_crashed) = (core::mem::take(&mut drive.jobs), drive.has_crashed);
        drop(drive);
        if has_crashed {
            self.queue.after(Duration::ZERO, Event::Crash(process.node));
        }
        for (failures, job) in jobs {
            self.report.merges += u64::from(failures == 0);
            let wait = Duration::from_millis(100) * failures.min(5);
            let takes = self.upkeep.random.millis(0..self.upkeep.max_job_ms);
            self.later(process, wait + takes, Happening::Job(job));
        }
    }

    /// Injects a fault of a drive, or purges the tables, and schedules the next.
    pub(super) fn inject_file_fault(&mut self) {
        if !self.phase.has_faults() {
            return;
        }
        let pause = self.upkeep.random.millis(200..2_500);
        self.queue.after(pause, Event::FileFault);
        let any = self.upkeep.random.index(self.members.len());
        let (node, kind) = (
            self.upkeep.fragile.unwrap_or(any),
            self.upkeep.random.below(10),
        );
        if self.upkeep.drives.of(node).files.is_empty() {
            return;
        }
        if kind == 0 {
            return self.tell(
                any,
                Duration::ZERO,
                Happening::Propose(Entry::Purge.encode()),
            );
        }
        // A failed write costs a state only if another member's snapshot has rows that need a file here.
        let sizes = &self.upkeep.generation_bytes;
        let is_harmless = kind <= 3 && sizes.iter().all(|bytes| *bytes == sizes[0]);
        let node = if is_harmless {
            any
        } else if self.upkeep.fragile.is_some() || self.survives_a_wipe() {
            *self.upkeep.fragile.insert(node)
        } else {
            return;
        };
        self.report.faults += 1;
        let (drives, random) = (&self.upkeep.drives, &mut self.upkeep.random);
        match kind {
            1 | 2 => {
                drives.of(node).is_full = true;
                let remedy = Event::Remedy(Remedy::MakeRoom(node));
                self.queue.after(random.millis(50..3_000), remedy);
            }
            3 => drives.of(node).writes_left = Some(random.below(6)),
            4 | 5 => drives.of(node).failing_reads = 1 + random.below(3),
            _ => self.upkeep.damage(node),
        }
    }

    pub(super) fn keep_files(&mut self) {
        let node = self.upkeep.random.index(self.members.len());
        self.sweep(node);
        let Some(node) = self.upkeep.fragile else {
            return;
        };
        let drive = self.upkeep.drives.of(node);
        let has_faults = drive.failing_reads > 0 || drive.is_full || drive.writes_left.is_some();
        let damaged = drive.damaged();
        drop(drive);
        match damaged {
            Some(id) if self.upkeep.random.chance(0.1) => {
                self.tell(node, Duration::ZERO, Happening::Check(id));
            }
            None if !has_faults && self.process(node).is_some_and(Process::is_sound) => {
                self.upkeep.fragile = None;
            }
            _ => {}
        }
    }

    /// Removes the files that no handle, snapshot or loan needs, as the library does.
    fn sweep(&self, node: usize) {
        let Some(process) = self.process(node).filter(|found| found.online().is_some()) else {
            return;
        };
        let mut drive = self.upkeep.drives.of(node);
        if drive.files.values().all(super::drives::Slot::is_open) {
            return;
        }
        let stored = self.members[node].disk.snapshots();
        let stored = stored.filter(|_| !planted("sweeps-stored-files"));
        let mut needed: BTreeSet<_> = stored.flat_map(|snapshot| &snapshot.files).collect();
        if self.now() < process.loan.0 {
            needed.extend(&process.loan.1);
        }
        (drive.files).retain(|id, slot| slot.is_open() || needed.contains(id));
    }

    /// Replaces a damaged file while the replica goes on, or else tells the replica.
    pub(super) fn check_file(&self, process: &mut Process, id: u128) {
        let folder = self.upkeep.folder(process.node);
        if folder.drives.of(process.node).damaged() == Some(id)
            && (folder.fetch(id)).is_none_or(|page| folder.write(id, &page).is_err())
        {
            let why = "a check has found a damaged file".to_owned();
            process.replica.note_unreadable(id, why);
        }
        process.has_changed = true;
    }
}
