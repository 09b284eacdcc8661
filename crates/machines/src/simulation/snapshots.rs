//! Saves, transfers and loads the members' snapshots, and compacts their logs.

use {
    super::{
        Promise,
        disk::{Record, Snapshot},
        member::{Process, Synced},
        report::{Broken, Checked},
        world::World,
    },
    mosaik_protocol::consensus::{Input, LogIndex, Position},
    std::rc::Rc,
};

#[derive(Default)]
pub(super) struct Snapshots {
    /// The last entry of the latest snapshot that this process has saved or loaded.
    last: LogIndex,
    is_saving: bool,
    /// The value of `Status::compactions` for which the log has been replaced.
    compactions: u64,
}

impl Process {
    pub(super) const fn has_compacted(&self) -> bool {
        self.snapshots.compactions == self.status.compactions && !self.snapshots.is_saving
    }

    pub(super) fn saved(&mut self, snapshot: &Snapshot, upto: LogIndex) {
        self.snapshots.is_saving = false;
        let meta = snapshot.meta.clone();
        self.inbox.push_back(Input::SnapshotTaken { meta, upto });
    }
}

impl World<'_> {
    pub(super) fn review_snapshots(&mut self, process: &mut Process) -> Checked {
        let Snapshots {
            last, compactions, ..
        } = process.snapshots;
        if process.snapshots.is_saving || process.status.pause.is_some() {
            return Ok(());
        }
        if compactions != process.status.compactions && process.status.serving().is_ok() {
            self.take_snapshot(process, 0)?;
            if process.snapshots.is_saving {
                process.snapshots.compactions = process.status.compactions;
            }
        } else if process.applied.0 >= last.0 + self.habits.snapshot_entries {
            self.take_snapshot(process, self.habits.kept_entries)?;
        }
        Ok(())
    }

    /// Saves a snapshot if that is possible now, and then leaves `kept` entries in the log.
    pub(super) fn take_snapshot(&mut self, process: &mut Process, kept: u64) -> Checked {
        let disk = &mut self.members[process.node].disk;
        let stored = disk.snapshot().map(|snapshot| snapshot.meta.last.index);
        if process.snapshots.is_saving
            || process.status.disputed.is_some()
            || process.replica.status().pause.is_some()
            || process.replica.loss().is_some()
            || stored >= Some(process.applied)
        {
            return Ok(());
        }
        // Another member's state may be ahead of this one's log.
        let meta = process.core.snapshot_meta(process.applied);
        let Some(meta) = meta.filter(|meta| meta.commands.0 == process.position) else {
            return Ok(());
        };
        let (copy, mut bytes) = (process.replica.freeze(), Vec::new());
        if let Err(why) = copy.as_ref().unwrap_or(&process.replica).save(&mut bytes) {
            process.check_running()?;
            let facts = format!("{} cannot save its state: {why}", process.name());
            return Err(Broken(Promise::Versions, facts));
        }
        let files = process.replica.files();
        let snapshot = Rc::new(Snapshot { meta, bytes, files });
        disk.write(Record::Snapshot(Rc::clone(&snapshot)));
        (process.snapshots.last, process.snapshots.is_saving) = (process.applied, true);
        let upto = LogIndex(process.applied.0.saturating_sub(kept));
        self.sync(process, Synced::Saved(snapshot, upto));
        Ok(())
    }

    /// Copies the snapshot that ends at `last` from any member in reach, after its files.
    pub(super) fn fetch_snapshot(&mut self, process: &mut Process, last: Position) {
        let found = (0..self.members.len())
            .filter(|peer| self.has_link(process.node, *peer))
            .filter_map(|peer| self.members[peer].disk.snapshot())
            .find(|snapshot| snapshot.meta.last == last && process.core.wants_snapshot(last));
        let folder = self.upkeep.folder(process.node);
        let found = found.filter(|snapshot| snapshot.files.iter().all(|id| folder.obtain(*id)));
        let Some(snapshot) = found.cloned() else {
            // Writing one of the files may have met a crash.
            self.start_jobs(process);
            return process.inbox.push_back(Input::SnapshotFailed(last));
        };
        let record = Record::Snapshot(Rc::clone(&snapshot));
        self.members[process.node].disk.write(record);
        self.sync(process, Synced::Fetched(snapshot));
    }

    pub(super) fn install(&mut self, process: &mut Process, snapshot: &Snapshot) -> Checked {
        let last = snapshot.meta.last;
        if process.core.wants_snapshot(last) {
            self.load(process, snapshot)?;
            process.inbox.push_back(Input::SnapshotInstalled(last));
        } else {
            process.inbox.push_back(Input::SnapshotFailed(last));
        }
        Ok(())
    }

    pub(super) fn load(&mut self, process: &mut Process, snapshot: &Snapshot) -> Checked {
        if process.position <= snapshot.meta.commands.0 {
            process.replica.restore(&snapshot.bytes);
            process.position = snapshot.meta.commands.0;
        }
        process.committed.clear();
        process.applied = snapshot.meta.last.index;
        (process.snapshots.last, process.has_changed) = (process.applied, true);
        self.report.loaded_snapshots += 1;
        process.check_running()?;
        self.oracle.check_invariants(process)
    }
}
