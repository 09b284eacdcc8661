//! Emits committed entries to the driver: in order, exactly once, and with backpressure.

use {
    crate::consensus::{
        core::{Core, Role},
        entry::{Entry, EntryBody},
        ids::{Index, LogIndex},
        input::{CommittedEntry, Output, Outputs},
        mutants::mutant,
        replication::{fetches::Purpose, log::ENTRY_OVERHEAD},
        state::SnapshotMeta,
    },
    std::collections::VecDeque,
};

/// Maximum number of cached entries in one `Output::Apply`.
const APPLY_ENTRIES: usize = 1_024;

/// How far the committed entries have been handed to the driver, and applied.
#[derive(Debug, Default)]
pub(crate) struct Applying {
    /// The last committed entry that was handed to the driver to be applied.
    emitted: LogIndex,
    /// The number of commands emitted to the driver.
    emitted_commands: Index,
    applied: LogIndex,
    /// Entries handed to the driver but not yet applied. Each tuple holds the entry's index, the
    /// number of commands in the log up to that entry, and the entry's size in bytes.
    unapplied: VecDeque<(LogIndex, Index, usize)>,
    unapplied_bytes: usize,
}

impl Applying {
    pub(crate) fn after(snapshot: &SnapshotMeta) -> Self {
        Self {
            emitted: snapshot.last.index,
            emitted_commands: snapshot.commands,
            applied: snapshot.last.index,
            ..Self::default()
        }
    }

    pub(crate) const fn emitted(&self) -> LogIndex {
        self.emitted
    }

    pub(crate) const fn applied(&self) -> LogIndex {
        self.applied
    }

    fn emit(&mut self, entry: Entry, before: Index, count: u32) -> CommittedEntry {
        let commands = before.plus(u64::from(count));
        let bytes = entry.body.len() + ENTRY_OVERHEAD;
        (self.emitted, self.emitted_commands) = (entry.index, commands);
        self.unapplied.push_back((entry.index, commands, bytes));
        self.unapplied_bytes += bytes;
        CommittedEntry {
            entry,
            before,
            count,
        }
    }

    /// Frees the capacity of the entries up to `index`, and returns the last one's command count.
    fn release(&mut self, index: LogIndex) -> Option<Index> {
        let mut applied = None;
        while let Some((_, commands, bytes)) = self.unapplied.pop_front_if(|(at, ..)| *at <= index)
        {
            applied = Some(commands);
            self.unapplied_bytes -= bytes;
        }
        if self.unapplied.is_empty() {
            self.unapplied.shrink_to(16);
        }
        applied
    }
}

impl Core {
    pub(crate) fn committed_commands(&self) -> Index {
        self.log
            .mark(self.commit)
            .map_or(Index::ZERO, |mark| mark.commands)
    }

    /// Raises the commit index; it never goes back.
    pub(crate) fn commit_to(&mut self, commit: LogIndex, out: &mut Outputs) {
        if commit <= self.commit {
            return;
        }
        assert!(
            commit <= self.log.last_index(),
            "the commit index must be within the log"
        );
        self.commit = commit;
        self.storing.note_commit(commit);
        self.step_down_without_vote(out);
    }

    /// Emits committed entries, then completes the proposals and reads that waited for them.
    pub(crate) fn emit_committed(&mut self, out: &mut Outputs) {
        if matches!(self.role, Role::Fresh(_) | Role::Stopped) {
            return;
        }
        let commit = if mutant!("apply-uncommitted") {
            self.storing.durable().max(self.commit)
        } else {
            self.commit
        };
        while self.applying.emitted < commit
            && self.applying.unapplied_bytes < self.config.apply_bytes
        {
            if self.applying.emitted < self.log.first_cached().prev() {
                self.fetch_to_apply(out);
                break;
            }
            let mut batch = Vec::new();
            while self.applying.emitted < commit
                && batch.len() < APPLY_ENTRIES
                && self.applying.unapplied_bytes < self.config.apply_bytes
            {
                let index = self.applying.emitted.next();
                let numbered = self.log.numbered(index);
                let (entry, before, count) = numbered.expect("the entry is cached");
                batch.push(self.applying.emit(entry, before, count));
            }
            out.push(Output::Apply(batch));
        }
        let (me, window) = (self.me(), self.log.window());
        self.proposals
            .settle(me, window, self.applying.emitted_commands, out);
        self.reads.release(self.applying.emitted, out);
        self.log.evict(
            self.applying.emitted.min(self.storing.durable()),
            self.config.cache_bytes,
        );
        self.retire_when_sealed(out);
    }

    fn fetch_to_apply(&mut self, out: &mut Outputs) {
        let from = self.applying.emitted.next();
        if self.fetches.is_asked(from, Purpose::Apply) || self.fetches.again_at.is_some() {
            return;
        }
        let (log, config) = (&self.log, &self.config);
        if !self.fetches.ask(from, Purpose::Apply, log, config, out) {
            self.fetches.again_at = Some(self.now + self.retry_interval());
        }
    }

    pub(crate) fn on_applied(&mut self, index: LogIndex) {
        let index = index.min(self.applying.emitted);
        if let Some(commands) = self.applying.release(index) {
            self.log.forget_operations(commands);
        }
        if index > self.applying.applied {
            self.applying.applied = index;
            self.log.forget_memberships(index);
        }
    }

    pub(crate) fn on_fetched(&mut self, from: LogIndex, entries: &[Entry], out: &mut Outputs) {
        let (wanted, current) = self.fetches.answered(from);
        let gapless = entries
            .iter()
            .zip(from.0..)
            .all(|(entry, index)| entry.index.0 == index && entry.index <= self.log.last_index());
        // Discard entries that have gaps or may be outdated. Whatever needed them fetches again.
        let entries = if gapless && current { entries } else { &[] };
        for purpose in wanted {
            match purpose {
                Purpose::Apply => self.apply_fetched(entries, out),
                Purpose::Peer(member) => self.on_fetched_for_peer(member, from, entries, out),
                Purpose::Resubmit => self.on_fetched_to_resubmit(entries, out),
                Purpose::Copy(member, prev) => self.on_fetched_to_copy(member, prev, entries, out),
                Purpose::Nothing | Purpose::Left => {}
            }
        }
    }

    /// Passes committed entries that were read from the store to the driver, to be applied. Their
    /// commands are numbered consecutively after those of the previous entry.
    fn apply_fetched(&mut self, entries: &[Entry], out: &mut Outputs) {
        let Some(first) = entries.first() else {
            self.fetches.again_at = Some(self.now + self.retry_interval());
            return;
        };
        if first.index != self.applying.emitted.next() {
            return;
        }
        let commit = self.commit;
        let mut batch = Vec::new();
        for entry in entries.iter().take_while(|entry| entry.index <= commit) {
            let count = match entry.decode() {
                Ok(EntryBody::Commands(commands)) => commands.count,
                Ok(_) => 0,
                Err(_) => {
                    self.stop("a stored entry cannot be read", out);
                    return;
                }
            };
            let before = self.applying.emitted_commands;
            batch.push(self.applying.emit(entry.clone(), before, count));
        }
        if !batch.is_empty() {
            out.push(Output::Apply(batch));
        }
    }
}
