//! Emits committed entries to the driver: in order, exactly once, and with backpressure.

use crate::consensus::{
    core::{Core, Role},
    entry::{Entry, EntryBody},
    ids::{Index, LogIndex},
    input::{CommittedEntry, Output, Outputs},
    mutants::mutant,
    replication::{fetches::Purpose, log::ENTRY_OVERHEAD},
};

/// Maximum number of cached entries in one `Output::Apply`.
const APPLY_ENTRIES: usize = 1_024;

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
        self.step_down_when_removed(out);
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
        while self.emitted < commit && self.unapplied_bytes < self.config.apply_bytes {
            if self.emitted < self.log.first_cached().prev() {
                self.fetch_to_apply(out);
                break;
            }
            let mut batch = Vec::new();
            while self.emitted < commit
                && batch.len() < APPLY_ENTRIES
                && self.unapplied_bytes < self.config.apply_bytes
            {
                let index = self.emitted.next();
                let numbered = self.log.numbered(index);
                let (entry, before, count) = numbered.expect("the entry is cached");
                self.emitted_commands = before.plus(u64::from(count));
                self.count_unapplied(index, entry.body.len());
                batch.push(CommittedEntry {
                    entry,
                    before,
                    count,
                });
            }
            out.push(Output::Apply(batch));
        }
        let (me, window) = (self.me(), self.log.window());
        self.proposals
            .settle(me, window, self.emitted_commands, out);
        self.reads.release(self.emitted, out);
        self.log.evict(
            self.emitted.min(self.storing.durable()),
            self.config.cache_bytes,
        );
        self.retire_when_sealed(out);
    }

    fn count_unapplied(&mut self, index: LogIndex, bytes: usize) {
        self.emitted = index;
        let bytes = bytes + ENTRY_OVERHEAD;
        self.unapplied
            .push_back((index, self.emitted_commands, bytes));
        self.unapplied_bytes += bytes;
    }

    fn fetch_to_apply(&mut self, out: &mut Outputs) {
        let from = self.emitted.next();
        if self.fetches.is_asked(from, Purpose::Apply) || self.fetches.again_at.is_some() {
            return;
        }
        let (log, config) = (&self.log, &self.config);
        if !self.fetches.ask(from, Purpose::Apply, log, config, out) {
            self.fetches.again_at = Some(self.now + self.retry_interval());
        }
    }

    pub(crate) fn on_applied(&mut self, index: LogIndex) {
        let index = index.min(self.emitted);
        let mut applied = None;
        while let Some((_, commands, bytes)) = self.unapplied.pop_front_if(|(at, ..)| *at <= index)
        {
            applied = Some(commands);
            self.unapplied_bytes -= bytes;
        }
        if let Some(commands) = applied {
            self.log.forget_operations(commands);
        }
        if self.unapplied.is_empty() {
            self.unapplied.shrink_to(16);
        }
        if index > self.applied {
            self.applied = index;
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
        if first.index != self.emitted.next() {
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
            let before = self.emitted_commands;
            self.emitted_commands = before.plus(u64::from(count));
            self.count_unapplied(entry.index, entry.body.len());
            batch.push(CommittedEntry {
                entry: entry.clone(),
                before,
                count,
            });
        }
        if !batch.is_empty() {
            out.push(Output::Apply(batch));
        }
    }
}
