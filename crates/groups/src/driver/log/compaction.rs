//! Log compaction, and installation of snapshots from other members.
//!
//! Once enough entries are applied, the driver asks the applier how far the log can be compacted
//! without stranding lagging members. An in-memory log is compacted immediately, with the live
//! state as its snapshot. On disk, the applier first saves the state to the store's staging area,
//! and the core is notified only after the snapshot and its metadata are installed. Received
//! snapshots are stored the same way.
//!
//! [`Stage`] ensures that only one operation uses the staging area at a time.

use {
    super::marks::Marks,
    crate::{
        driver::{
            io::Io,
            member::Member,
            setup::{SaveError, SaveRequest},
        },
        error::Halted,
        index::Index,
        store::{Saved, Store},
    },
    core::time::Duration,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{self, Input, LogIndex, Position, SnapshotMeta},
    mosaik_storage::StoreError,
    std::{collections::VecDeque, sync::Arc},
};

/// How many entries the log may grow to while compaction waits for another member to fetch
/// a snapshot. Beyond this, the log is compacted even if that member must start over.
const MAX_RETAINED_ENTRIES: u64 = 262_144;
/// Like `MAX_RETAINED_ENTRIES`, but limits the size of the log in bytes.
const MAX_RETAINED_BYTES: u64 = 64 << 20;
/// A durable member lets its log grow to this multiple of its state's size before it saves the
/// state again. Saving then adds only a fraction to the bytes that the log itself writes.
const LOG_PER_STATE: u64 = 4;
/// Limits [`LOG_PER_STATE`], and with it the log that a restart must replay for a small state.
const MAX_DEFERRED_LOG_BYTES: u64 = 64 << 20;
/// A warning is logged when a log that cannot be compacted reaches this size.
const GROWTH_WARNING_BYTES: u64 = 64 << 20;
/// Maximum number of messages deferred during a snapshot installation. Further ones are dropped.
const DEFERRED_MESSAGES: usize = 1_024;
/// Maximum total size of the messages that are deferred while a snapshot is being installed.
const DEFERRED_BYTES: usize = 64 << 20;

#[derive(Debug)]
enum Stored {
    /// This member's own state, saved for compaction.
    Own {
        meta: Box<SnapshotMeta>,
        safe: Index,
    },
    /// A snapshot received from other members.
    Received { meta: Box<SnapshotMeta> },
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    /// Waiting for the state machine to report how far the log can safely be compacted.
    Asked,
    /// The state machine allows compaction up to this command, or not at all if `None`.
    Answered(Option<Index>),
    /// The snapshot is being written to the store's staging area.
    Saving(Stored),
    /// The store is replacing its current snapshot with the newly written one.
    Installing { snapshot: Stored, bytes: u64 },
}

#[derive(Debug, Default)]
pub(crate) struct Compaction {
    pub(super) marks: Marks,
    stage: Stage,
    /// Identifies the current attempt to store a snapshot. Results of earlier attempts are ignored.
    attempt: u64,
    /// The last entry removed by compaction.
    base: LogIndex,
    /// The number of commands that the latest snapshot includes.
    snapshot: consensus::Index,
    /// Size of the last stored snapshot.
    stored_bytes: u64,
    /// Set once the state machine turns out not to support `save`.
    cannot_save: bool,
    growth_reported: bool,
    /// The log must be compacted up to here without keeping the usual tail, because these entries
    /// may contain deleted values or a machine's earlier version.
    purge_upto: LogIndex,
    offered: Option<Instant>,
    /// The snapshot that the consensus core has asked the driver to fetch from another member.
    wanted: Option<Box<SnapshotMeta>>,
    /// A received snapshot that must wait, because another snapshot is still being stored.
    reached: Option<Box<SnapshotMeta>>,
    /// The core's inputs, deferred while a received snapshot is installed. `None` at other times.
    deferred: Option<VecDeque<Input>>,
    deferred_bytes: usize,
}

impl Compaction {
    /// Creates the compaction state for a member that resumes from a snapshot.
    pub(crate) fn start(last: LogIndex, commands: consensus::Index, base: LogIndex) -> Self {
        Self {
            marks: Marks::start(last, commands),
            snapshot: commands,
            base,
            ..Self::default()
        }
    }

    /// Resets the state and invalidates any attempt in progress.
    pub(crate) fn start_over(&mut self) {
        *self = Self {
            attempt: self.attempt + 1,
            stored_bytes: self.stored_bytes,
            cannot_save: self.cannot_save,
            growth_reported: self.growth_reported,
            ..Self::default()
        };
    }

    pub(crate) const fn snapshot(&self) -> consensus::Index {
        self.snapshot
    }

    fn is_due(&self) -> bool {
        self.marks.is_due(growth_to_save(self.stored_bytes))
    }

    /// Returns whether the core's inputs must wait, because a received snapshot is being installed.
    pub(crate) const fn is_frozen(&self) -> bool {
        self.deferred.is_some()
    }

    /// Reserves `bytes` for a message that has to wait for a snapshot installation. Returns
    /// `false` if the message does not fit, and always `true` if no messages are deferred.
    pub(crate) fn try_reserve(&mut self, bytes: usize) -> bool {
        let fits = self.deferred_bytes + bytes <= DEFERRED_BYTES;
        if self.is_frozen() && fits {
            self.deferred_bytes += bytes;
        }
        !self.is_frozen() || fits
    }

    /// Queues `input` while a received snapshot is being installed. Otherwise returns it unchanged.
    pub(crate) fn defer(&mut self, input: Input) -> Option<Input> {
        let Some(deferred) = &mut self.deferred else {
            return Some(input);
        };
        let is_message = matches!(input, Input::Receive(_));
        if !is_message || deferred.len() < DEFERRED_MESSAGES {
            deferred.push_back(input);
        }
        None
    }

    /// Stops deferring inputs to the consensus core, and returns the inputs deferred so far.
    pub(crate) fn thaw(&mut self) -> VecDeque<Input> {
        self.deferred_bytes = 0;
        self.deferred.take().unwrap_or_default()
    }

    pub(crate) const fn note_offer(&mut self, now: Instant) {
        self.offered = Some(now);
    }

    pub(crate) fn want(&mut self, meta: Box<SnapshotMeta>) {
        self.wanted = Some(meta);
    }

    /// Gives up on the snapshot being fetched, and returns the position of its last log entry.
    pub(crate) fn cancel_request(&mut self) -> Option<Position> {
        self.reached = None;
        self.wanted.take().map(|meta| meta.last)
    }

    /// Returns whether compaction should wait, because a member may still be fetching the
    /// current snapshot and the log has not yet outgrown its retention limits.
    fn is_being_fetched(&self, now: Instant, timeout: Duration, last: LogIndex) -> bool {
        let recent = self.offered.is_some_and(|at| now.since(at) < timeout);
        recent
            && last.distance(self.base) < MAX_RETAINED_ENTRIES
            && self.marks.bytes_since(self.base) < MAX_RETAINED_BYTES
    }
}

/// Returns by how many bytes the log must grow before a state of `bytes` is worth saving again.
fn growth_to_save(bytes: u64) -> u64 {
    let wanted = bytes.saturating_mul(LOG_PER_STATE);
    wanted.min(MAX_DEFERRED_LOG_BYTES).max(bytes)
}

impl Member {
    /// Starts or advances compaction. Called at the end of each iteration of the driver's loop.
    pub(crate) fn maybe_compact(&mut self, io: &mut Io) {
        match self.log.compaction.stage {
            Stage::Idle if self.log.compaction.is_due() => {
                // A leader repeats its snapshot offer after four election timeouts. After six
                // without an offer, assume that no member is fetching the snapshot any more.
                let timeout = self.config.consensus().election_timeout * 6;
                let waited_for =
                    self.log
                        .compaction
                        .is_being_fetched(io.now, timeout, self.log.dispatched);
                if !waited_for {
                    self.log.compaction.marks.asked();
                    self.log.compaction.stage = Stage::Asked;
                    self.machine.check_compaction(self.log.epoch);
                }
            }
            Stage::Answered(safe) => {
                self.log.compaction.stage = Stage::Idle;
                if let Some(safe) = safe {
                    self.take_snapshot(safe, io);
                }
            }
            _ => {}
        }
    }

    pub(crate) fn compact_whole_log(&mut self, upto: LogIndex) {
        let compaction = &mut self.log.compaction;
        if compaction.base < upto
            && upto <= self.log.applied
            && matches!(compaction.stage, Stage::Idle)
        {
            (compaction.purge_upto, compaction.stage) = (upto, Stage::Asked);
            self.machine.check_compaction(self.log.epoch);
        }
    }

    /// Handles the state machine's reply that the log may be compacted up to command `safe`.
    pub(crate) fn on_may_compact(&mut self, epoch: u64, safe: Option<Index>) {
        if epoch == self.log.epoch && matches!(self.log.compaction.stage, Stage::Asked) {
            self.log.compaction.stage = Stage::Answered(safe);
            if safe.is_none() {
                self.note_growth();
            }
        }
    }

    /// Logs a warning, at most once, if a log that cannot be compacted has grown large.
    fn note_growth(&mut self) {
        let compaction = &mut self.log.compaction;
        let bytes = compaction.marks.bytes_since(compaction.base);
        if bytes < GROWTH_WARNING_BYTES || compaction.growth_reported {
            return;
        }
        compaction.growth_reported = true;
        warn!(
            group = ?self.config.group_id(), mebibytes = bytes >> 20,
            "the group's log keeps growing because it cannot be compacted: implement \
             `StateMachine::save` and `StateMachine::restore`, and use a state synchronisation \
             that allows compaction, such as `LogReplaySync`",
        );
    }

    fn take_snapshot(&mut self, safe: Index, io: &mut Io) {
        if self.log.compaction.wanted.is_some() {
            // Do not take a snapshot now. This member is fetching one from another member, which
            // may have partly replaced the state already.
            return;
        }
        let Some(meta) = self.core.snapshot_meta(self.log.applied) else {
            // The last applied entry is so old that the core no longer caches its metadata. Retry
            // by asking the state machine again: it applies all queued entries before it replies.
            if self.log.applied < self.log.dispatched {
                self.log.compaction.stage = Stage::Asked;
                self.machine.check_compaction(self.log.epoch);
            }
            return;
        };
        let meta = Box::new(meta);
        if self.log.compaction.base < self.log.compaction.purge_upto {
            let upto = meta.last.index;
            return if self.log.is_durable() {
                self.save(Stored::Own { meta, safe }, io);
            } else {
                self.snapshot_taken(*meta, upto, io);
            };
        }
        let point = self
            .log
            .compaction
            .marks
            .compact_point((meta.last.index, meta.commands), safe.into());
        let Some(point) = point else {
            return;
        };
        if !self.log.is_durable() {
            self.snapshot_taken(*meta, point.index, io);
        } else if self.log.compaction.cannot_save {
            // The state cannot be saved, so keep the whole log on disk to replay after a restart.
            // Only prune the application's command store and other data kept per command.
            self.machine.compact(point.commands.into());
            self.note_growth();
        } else {
            self.save(Stored::Own { meta, safe }, io);
        }
    }

    /// Compacts the log up to `upto`, now that a snapshot covers those entries.
    fn snapshot_taken(&mut self, meta: SnapshotMeta, upto: LogIndex, io: &mut Io) {
        let (base, commands) = (self.log.compaction.base, meta.commands);
        self.handle(Input::SnapshotTaken { meta, upto }, io);
        self.log.compaction.snapshot = self.log.compaction.snapshot.max(commands);
        self.shared.metrics.snapshots_taken.increment(1);
        let point = self.core.status().base;
        if point > base {
            self.log.compaction.base = point;
            let commands = self.log.compaction.marks.commands_at(point);
            self.machine.compact(commands.into());
            self.log.compaction.marks.forget(point);
        } else {
            self.log.compaction.marks.ask_soon();
        }
    }

    /// Asks the applier to save the state to the staging area.
    fn save(&mut self, snapshot: Stored, io: &mut Io) {
        let (Store::Disk(log), Some(disk)) = (&self.log.store, &mut io.disk) else {
            unreachable!("only durable members store snapshots");
        };
        self.log.compaction.attempt += 1;
        self.log.compaction.stage = Stage::Saving(snapshot);
        let (slot, attempt) = (self.slot, self.log.compaction.attempt);
        let group = disk.start_saving(log);
        let inbox = Arc::clone(&io.inbox);
        let request = SaveRequest::new((slot, attempt), group, disk.reader(), inbox);
        self.machine.save(request);
    }

    pub(crate) fn on_saved(&mut self, attempt: u64, saved: Result<Saved, SaveError>, io: &mut Io) {
        if attempt != self.log.compaction.attempt {
            return;
        }
        let Stage::Saving(snapshot) = std::mem::take(&mut self.log.compaction.stage) else {
            return;
        };
        match saved {
            Ok(saved) => self.install(snapshot, saved, io),
            Err(error) => {
                self.not_saved(snapshot, error, io);
                self.store_next(io);
            }
        }
    }

    fn not_saved(&mut self, snapshot: Stored, error: SaveError, io: &mut Io) {
        if matches!(error, SaveError::Failed(_) | SaveError::NoSpace) {
            self.shared.metrics.snapshots_failed.increment(1);
        }
        match (snapshot, error) {
            // A full disk is reported for the whole node.
            (Stored::Own { .. }, SaveError::Ended | SaveError::NoSpace) => {}
            (Stored::Received { meta }, SaveError::Ended | SaveError::NoSpace) => {
                self.handle(Input::SnapshotFailed(meta.last), io);
            }
            (Stored::Own { .. }, SaveError::Cannot) => self.log.compaction.cannot_save = true,
            (Stored::Received { .. }, SaveError::Cannot) => self.halt(Halted::CannotSave),
            (Stored::Own { .. }, SaveError::Failed(why)) => {
                warn!(
                    group = ?self.config.group_id(), %why,
                    "the state could not be saved, so the log is not compacted",
                );
            }
            (Stored::Received { meta }, SaveError::Failed(why)) => {
                error!(group = ?self.config.group_id(), %why, "the state could not be saved");
                if self.core.wants_snapshot(meta.last) {
                    let why = format!("the state could not be saved: {why}");
                    self.halt(Halted::Storage(why.into()));
                } else {
                    self.handle(Input::SnapshotFailed(meta.last), io);
                }
            }
        }
    }

    /// Installs the staged snapshot. For a received snapshot, the core's inputs are deferred
    /// meanwhile, so that the core does not append to the log that is being replaced.
    fn install(&mut self, snapshot: Stored, saved: Saved, io: &mut Io) {
        let meta = match &snapshot {
            Stored::Received { meta } if !self.core.wants_snapshot(meta.last) => {
                let position = meta.last;
                self.handle(Input::SnapshotFailed(position), io);
                self.store_next(io);
                return;
            }
            Stored::Received { meta } => {
                self.log.compaction.deferred = Some(VecDeque::new());
                meta
            }
            Stored::Own { meta, .. } => meta,
        };
        let (Store::Disk(log), Some(disk)) = (&self.log.store, &mut io.disk) else {
            unreachable!("only durable members store snapshots");
        };
        disk.install(
            log,
            meta,
            (saved.chunks, self.log.compaction.attempt),
            io.now,
        );
        let bytes = saved.bytes;
        self.log.compaction.stage = Stage::Installing { snapshot, bytes };
    }

    pub(crate) fn on_installed(
        &mut self,
        attempt: u64,
        result: Result<(), StoreError>,
        io: &mut Io,
    ) {
        if attempt != self.log.compaction.attempt {
            return;
        }
        let Stage::Installing { snapshot, bytes } = std::mem::take(&mut self.log.compaction.stage)
        else {
            return;
        };
        let deferred = self.log.compaction.thaw();
        match result {
            Ok(()) => {
                self.log.compaction.stored_bytes = bytes;
                self.shared.metrics.snapshot_bytes.set(bytes as f64);
                self.note_installed(snapshot, io);
            }
            Err(error) if error.is_fatal() => {
                self.halt(Halted::Storage(error.to_string().into()));
            }
            Err(error) => {
                self.shared.metrics.snapshots_failed.increment(1);
                warn!(
                    group = ?self.config.group_id(), %error, "a snapshot could not be stored",
                );
                if let Stored::Received { meta } = snapshot {
                    self.handle(Input::SnapshotFailed(meta.last), io);
                }
            }
        }
        self.inputs.extend(deferred);
        self.store_next(io);
    }

    fn note_installed(&mut self, snapshot: Stored, io: &mut Io) {
        match snapshot {
            Stored::Received { meta } => self.resume_from(&meta, io),
            Stored::Own { meta, safe } => {
                let compaction = &self.log.compaction;
                let upto = if compaction.base < compaction.purge_upto {
                    meta.last.index
                } else {
                    let covered = (meta.last.index, meta.commands);
                    let point = compaction.marks.compact_point(covered, safe.into());
                    point.map_or(LogIndex::ZERO, |point| point.index)
                };
                self.snapshot_taken(*meta, upto, io);
            }
        }
    }

    /// Stores the received snapshot, if any, that had to wait for another snapshot to be stored.
    fn store_next(&mut self, io: &mut Io) {
        let Some(meta) = self.log.compaction.reached.take() else {
            return;
        };
        if self.core.wants_snapshot(meta.last) {
            self.save(Stored::Received { meta }, io);
        } else {
            self.handle(Input::SnapshotFailed(meta.last), io);
        }
    }

    /// Handles the end of a snapshot transfer from another member. `reached` is `true` on success.
    pub(crate) fn on_synced(&mut self, position: Position, reached: bool, io: &mut Io) {
        let Some(meta) = self
            .log
            .compaction
            .wanted
            .take_if(|meta| meta.last == position)
        else {
            // The core no longer wants this snapshot.
            return;
        };
        if !reached || !self.core.wants_snapshot(position) {
            self.handle(Input::SnapshotFailed(position), io);
        } else if !self.log.is_durable() {
            self.resume_from(&meta, io);
        } else {
            self.log.compaction.reached = Some(meta);
            if matches!(self.log.compaction.stage, Stage::Asked | Stage::Answered(_)) {
                self.log.compaction.stage = Stage::Idle;
            }
            if matches!(self.log.compaction.stage, Stage::Idle) {
                self.store_next(io);
            }
        }
    }

    /// Continues after a received snapshot has been loaded and, on a durable member, stored.
    fn resume_from(&mut self, meta: &SnapshotMeta, io: &mut Io) {
        let SnapshotMeta { last, commands, .. } = *meta;
        self.note_applied(last.index);
        self.log.compaction.marks = Marks::start(last.index, commands);
        self.log.compaction.snapshot = self.log.compaction.snapshot.max(commands);
        self.shared.metrics.snapshots_installed.increment(1);
        self.handle(Input::SnapshotInstalled(last), io);
        self.log.compaction.base = self.core.status().base;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_outgrows_only_a_small_state() {
        let growth = [0, 2, 32, 100].map(|mebibytes| growth_to_save(mebibytes << 20) >> 20);
        assert_eq!(growth, [0, 8, 64, 100]);
    }
}
