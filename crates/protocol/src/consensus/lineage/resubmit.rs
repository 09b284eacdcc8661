//! Resubmits a lineage's commands to the winner of a merge.
//!
//! Each batch is sent after the winner has committed the previous one, and commands keep their
//! operation ids. Members first ask whether the winner has a batch, so usually only one member
//! sends it. The old log is kept until the end, so a crash loses nothing.

use {
    crate::consensus::{
        ancestry::Prefix,
        client::proposals::command_bytes,
        config::limits,
        core::{Core, Role},
        entry::{Commands, Entry, EntryBody},
        ids::{Index, Lineage, LogIndex, Member, OpRun, Origin},
        input::Outputs,
        message::{Body, Resubmit},
        mutants::mutant,
        replication::fetches::Purpose,
    },
    bytes::Bytes,
    core::time::Duration,
    mosaik_primitives::time::Instant,
};

/// The state of a member whose side lost a merge and that resends its commands to the winning side.
#[derive(Debug)]
pub(crate) struct Retired {
    pub(crate) winner: Lineage,
    pub(crate) contact: Option<Member>,
    /// When this member last heard from the lineage that won the merge.
    pub(crate) heard: Instant,
    /// How long to wait for the winning side of the merge before continuing without it.
    pub(crate) grace: Duration,
    /// The index of the last log entry to send to the lineage that won the merge.
    pub(crate) upto: LogIndex,
    /// The index of the last command to resubmit.
    pub(crate) limit: Index,

    /// The commands being resubmitted. More are read once the winning lineage has committed these.
    pub(crate) batch: Option<Resubmit>,
    pub(crate) next: LogIndex,
    pub(crate) next_command: Index,
    pub(crate) resubmitted: u64,
    /// The index of the last command already counted in `resubmitted`. Keeps a batch that is
    /// resent from being counted twice.
    pub(crate) counted: Index,
    pub(crate) dropped: u64,
    pub(crate) retry_at: Instant,
}

impl Retired {
    /// Restarts the resubmission at the first log entry that follows `after`.
    pub(crate) fn start_over(&mut self, after: Prefix, lacking: Option<Resubmit>) {
        self.next = after.index.next();
        self.next_command = after.commands.next();
        self.batch = lacking;
    }

    /// Returns whether the next commands to resubmit have been compacted out of this member's
    /// log, so that it has to wait for other members to resubmit them.
    pub(crate) fn lacks_commands(&self) -> bool {
        self.batch
            .as_ref()
            .is_some_and(|batch| batch.commands.is_empty())
    }
}

/// Soft limit on the command bytes in one batch.
const BATCH_BYTES: usize = 1 << 20;
/// Soft limit on the number of runs (ranges of consecutive operation ids) in one batch. The
/// last log entry added to a batch may take it over this limit.
const BATCH_RUNS: usize = 256;

impl Resubmit {
    /// Returns whether `commands` fit into this batch, which holds `bytes` so far. An empty batch
    /// accepts any entry.
    fn takes(&self, commands: &Commands, bytes: usize) -> bool {
        let fits = bytes <= BATCH_BYTES
            && self.runs.len() <= BATCH_RUNS
            && self.runs.len() + commands.runs.len() <= limits::ENTRY_RUNS
            && self.commands.len() + commands.count as usize <= limits::ENTRY_COMMANDS;
        self.commands.is_empty() || fits
    }
}

fn add_to_runs(runs: &mut Vec<OpRun>, origin: Origin, seq: u64) {
    match runs.last_mut() {
        Some(run) if run.origin == origin && run.first + u64::from(run.count) == seq => {
            run.count += 1;
        }
        _ => runs.push(OpRun {
            origin,
            first: seq,
            count: 1,
        }),
    }
}

impl Core {
    pub(crate) fn retired_tick(&mut self, out: &mut Outputs) {
        let (now, retry) = (self.now, self.config.heartbeat_interval);
        let Role::Retired(retired) = &mut self.role else {
            return;
        };
        if now < retired.retry_at {
            return;
        }
        retired.retry_at = now + retry;
        if self.give_up_waiting(out) {
            return;
        }
        let Role::Retired(retired) = &self.role else {
            return;
        };
        if retired.batch.is_none() {
            self.read_to_resubmit(out);
        } else {
            self.ask_about_batch(out);
        }
        self.seek(out);
    }

    /// Reads the next batch of commands to resubmit. If none are left, joins the winning lineage.
    fn read_to_resubmit(&mut self, out: &mut Outputs) {
        loop {
            let Role::Retired(retired) = &self.role else {
                return;
            };
            let (from, upto) = (retired.next, retired.upto);
            if from > upto {
                self.rejoin(out);
                return;
            }
            let cached = self
                .log
                .slice(from, self.config.append_bytes, limits::APPEND_ENTRIES);
            if cached.first().is_none_or(|first| first.index != from) {
                let (log, config) = (&self.log, &self.config);
                let purpose = Purpose::Resubmit;
                // The entries are not in memory, so read them from the store. If too many reads are
                // already pending, the next tick tries again.
                self.fetches.ask(from, purpose, log, config, out);
                return;
            }
            self.make_batch(&cached);
            if self.ask_about_batch(out) {
                return;
            }
        }
    }

    pub(crate) fn on_fetched_to_resubmit(&mut self, entries: &[Entry], out: &mut Outputs) {
        if matches!(&self.role, Role::Retired(retired) if retired.batch.is_some()) {
            return;
        }
        self.make_batch(entries);
        if !self.ask_about_batch(out) && !entries.is_empty() {
            self.read_to_resubmit(out);
        }
    }

    fn make_batch(&mut self, entries: &[Entry]) {
        let Role::Retired(retired) = &mut self.role else {
            return;
        };
        let mut batch = Resubmit {
            upto: Index::ZERO,
            runs: Vec::new(),
            commands: Vec::new(),
        };
        let mut bytes = 0;
        for entry in entries {
            if entry.index != retired.next || entry.index > retired.upto {
                break;
            }
            let Ok(EntryBody::Commands(commands)) = entry.decode() else {
                retired.next = entry.index.next();
                continue;
            };
            if !batch.takes(&commands, bytes) {
                break;
            }
            retired.next = entry.index.next();
            for ((origin, seq), command) in commands.ops().zip(commands.iter()) {
                let index = retired.next_command;
                if index > retired.limit {
                    break;
                }
                retired.next_command = index.next();
                bytes += command.len() + 8;
                batch.upto = index;
                add_to_runs(&mut batch.runs, origin, seq);
                batch.commands.push(command);
            }
        }
        if !batch.commands.is_empty() {
            retired.batch = Some(batch);
        }
    }

    /// Asks the winner of the merge whether it already has the current batch. Returns `false`
    /// if there is no current batch.
    fn ask_about_batch(&mut self, out: &mut Outputs) -> bool {
        let Role::Retired(retired) = &self.role else {
            return false;
        };
        let Some(batch) = &retired.batch else {
            return false;
        };
        let (upto, runs) = (batch.upto, batch.runs.clone());
        if let Some(contact) = retired.contact {
            self.send(
                contact,
                Body::Resubmit(Resubmit {
                    upto,
                    runs,
                    commands: vec![],
                }),
                out,
            );
        }
        true
    }

    /// On the leader that won a merge: appends the loser's commands in order, skipping duplicates.
    pub(crate) fn on_resubmit(
        &mut self,
        from: Member,
        lineage: Lineage,
        resubmit: &Resubmit,
        out: &mut Outputs,
    ) {
        if lineage.is_none() || lineage == self.lineage() || self.lineage().is_none() {
            return;
        }
        self.wake();
        let open = match &self.role {
            Role::Leader(leader) => leader.is_ready(self.commit) && leader.transfer.is_none(),
            _ => false,
        };
        let leading = open && self.seal_in_log().is_none();
        let counted: u64 = resubmit.runs.iter().map(|run| u64::from(run.count)).sum();
        let fits = counted == resubmit.commands.len() as u64
            && counted <= limits::ENTRY_COMMANDS as u64
            && command_bytes(&resubmit.commands) <= limits::ENTRY_BYTES / 2;
        if leading && fits && !resubmit.commands.is_empty() {
            if !self.takes_resubmitted() {
                // The backlog is full, so drop the batch. Its sender will retry.
                return;
            }
            self.append_resubmitted(resubmit);
        }
        let committed_commands = self.committed_commands();
        let window = self.log.window();
        let in_log = |run: &OpRun| window.last(&run.origin) >= run.last();
        let in_commit =
            |run: &OpRun| window.last_committed(&run.origin, committed_commands) >= run.last();
        let body = Body::ResubmitAnswer {
            lineage,
            leading,
            leader: self.following.leader,
            upto: resubmit.upto,
            taken: resubmit.runs.iter().all(in_log),
            committed: resubmit.runs.iter().all(in_commit),
        };
        self.send(from, body, out);
    }

    /// A continuation that still lacks `min_voters` takes these commands, although it takes no new
    /// ones: their senders may be the voters that it waits for, and they join only afterwards.
    fn takes_resubmitted(&self) -> bool {
        let gathering = self.lineages.gathering.as_ref();
        let lacks_voters = gathering.is_some_and(|gathering| self.now >= gathering.until)
            && self.lineages.rival.is_none();
        self.has_capacity(self.backlog_entries())
            || lacks_voters && self.has_short_backlog(self.backlog_entries())
    }

    /// Appends the commands that are not in the log yet.
    fn append_resubmitted(&mut self, resubmit: &Resubmit) {
        let mut runs: Vec<OpRun> = Vec::new();
        let mut commands: Vec<Bytes> = Vec::new();
        let mut at = 0;
        for run in &resubmit.runs {
            let count = run.count as usize;
            let known = self
                .log
                .window()
                .last(&run.origin)
                .saturating_sub(run.first - 1);
            let skip = known.min(u64::from(run.count)) as usize;
            let skip = if mutant!("merge-applied-twice") {
                0
            } else {
                skip
            };
            if skip < count {
                let first = run.first + skip as u64;
                runs.push(OpRun {
                    origin: run.origin,
                    first,
                    count: (count - skip) as u32,
                });
                commands.extend(resubmit.commands[at + skip..at + count].iter().cloned());
            }
            at += count;
        }
        if !commands.is_empty() {
            self.append_commands(&runs, &commands);
        }
    }

    pub(crate) fn on_resubmit_answer(
        &mut self,
        from: Member,
        winner: Lineage,
        answer: &Body,
        out: &mut Outputs,
    ) {
        let &Body::ResubmitAnswer {
            leading,
            leader,
            upto,
            taken,
            committed,
            ..
        } = answer
        else {
            return;
        };
        let (now, poll) = (self.now, self.config.heartbeat_interval / 8);
        let me = self.config.peer;
        let Role::Retired(retired) = &mut self.role else {
            return;
        };
        if winner != retired.winner {
            return;
        }
        if !leading {
            // This node is not the leader, so a redirect to it refers to one of its earlier
            // incarnations. Ignore such a redirect.
            let leader = leader.filter(|leader| leader.peer != me);
            retired.contact = leader.or(retired.contact);
            return;
        }
        retired.contact = Some(from);
        if committed || !retired.lacks_commands() {
            retired.heard = now;
        }
        let Some(batch) = retired.batch.as_ref().filter(|batch| batch.upto == upto) else {
            return;
        };
        retired.retry_at = now + poll;
        if committed {
            retired.batch = None;
            self.read_to_resubmit(out);
        } else if !taken && !batch.commands.is_empty() {
            if retired.counted < batch.upto {
                // Count a batch only once, even if it is resent.
                retired.counted = batch.upto;
                retired.resubmitted += batch.commands.len() as u64;
            }
            let batch = batch.clone();
            self.send(from, Body::Resubmit(batch), out);
        }
    }
}
