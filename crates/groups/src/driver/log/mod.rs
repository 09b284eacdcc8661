//! [`Log`]: stores a member's entries, applies them, and compacts them.

pub(super) mod carrying;
pub(super) mod compaction;
mod continuity;
mod copying;
mod damage;
mod fitness;
mod marks;
mod pacing;
pub(super) mod space;
pub(super) mod throttle;

use {
    super::{
        inbox::Command, io::Io, member::Member, proposing::results::Awaited, setup::StoredState,
        timers::Timer,
    },
    crate::{
        error::Halted,
        stall::Stall,
        store::{self, Done, Purpose, Store},
    },
    carrying::Carrying,
    compaction::Compaction,
    continuity::StallWarning,
    copying::Copying,
    fitness::Fitness,
    mosaik_primitives::time::Instant,
    mosaik_protocol::consensus::{
        self, Body, CommittedEntry, Entry, Input, Lineage, LogIndex, Message, PeerKey, Standing,
        Status, Token, Write,
    },
    mosaik_storage::StoreError,
    pacing::Pacing,
    std::sync::Arc,
};

pub(super) struct Log {
    store: Store,
    /// A finished store write, to be reported to the consensus core at the end of the round.
    confirm: Option<Token>,
    /// The index of the last entry handed over to be applied to the state machine.
    dispatched: LogIndex,
    applied: LogIndex,
    /// How many times the state machine has been reset.
    epoch: u64,
    /// Has private fields. The other parts ask it whether the core takes input.
    pub(super) compaction: Compaction,
    carrying: Carrying,
    pub(super) copying: Copying,
    /// The state machine has stopped, but the member still votes and stores the log.
    stateless: bool,
    pacing: Pacing,
    /// Identifies, by lineage and log index, the membership that `pacing` was last updated for.
    paced_as: Option<(Lineage, LogIndex)>,
    /// The stall that the consensus core has reported.
    stall: Option<Stall>,
    pub(super) stall_warning: StallWarning,
    low_space: Option<mosaik_storage::Shortage>,
    /// Whether the member has dropped a snapshot during this shortage, and so cannot catch up.
    lacks_snapshot: bool,
    fitness: Fitness,
}

impl Log {
    /// `commands` is the number of commands in the stored snapshot.
    pub(super) fn new(
        store: Store,
        status: &Status,
        commands: consensus::Index,
        now: Instant,
    ) -> Self {
        Self {
            store,
            confirm: None,
            dispatched: status.applied,
            applied: status.applied,
            epoch: 0,
            compaction: Compaction::start(status.applied, commands, status.base),
            carrying: Carrying::default(),
            copying: Copying::default(),
            stateless: false,
            pacing: Pacing::new(now),
            paced_as: None,
            stall: None,
            stall_warning: StallWarning::default(),
            low_space: None,
            lacks_snapshot: false,
            fitness: Fitness::default(),
        }
    }

    pub(super) const fn is_durable(&self) -> bool {
        matches!(self.store, Store::Disk(_))
    }

    pub(super) const fn is_stateless(&self) -> bool {
        self.stateless
    }

    pub(super) const fn lacks_space(&self) -> bool {
        self.low_space.is_some()
    }

    pub(super) const fn take_stored(&mut self) -> Option<Token> {
        self.confirm.take()
    }

    pub(super) fn note_sent(&mut self, message: &Message, now: Instant) {
        if matches!(message.body, Body::Snapshot(_) | Body::CopySnapshot(_)) {
            self.compaction.note_offer(now);
        }
        self.pacing.note_sent(message);
    }

    pub(super) fn pace_non_voters(&mut self, status: &Status) {
        let membership = Some((status.lineage, status.membership_index));
        if std::mem::replace(&mut self.paced_as, membership) != membership {
            let others = status.membership.members();
            let others = others.filter(|(_, standing)| *standing != Standing::Voter);
            self.pacing.pace(others.map(|(member, _)| member.peer));
        }
    }

    pub(super) fn forget_peer(&mut self, peer: &PeerKey) {
        self.pacing.forget(peer);
        self.copying.forget(peer);
    }

    pub(super) fn erase(&self, io: &mut Io) {
        if let (Store::Disk(log), Some(disk)) = (&self.store, &mut io.disk) {
            disk.remove(log.group(), io.now);
        }
    }
}

impl Member {
    /// Restores the stored state, before any command is applied.
    pub(super) fn restore_state(&self, chunks: u32, io: &Io) {
        if let (Store::Disk(log), Some(disk)) = (&self.log.store, &io.disk)
            && !self.log.applied.is_zero()
        {
            self.machine.restore(StoredState {
                store: disk.reader(),
                group: log.group(),
                chunks,
                last: self.log.applied,
            });
        }
    }

    pub(super) fn persist(&mut self, token: Token, writes: Vec<Write>, io: &mut Io) {
        match (&mut self.log.store, &mut io.disk) {
            (Store::Memory(log), _) => {
                for write in writes {
                    log.write(write);
                }
                self.log.confirm = self.log.confirm.max(Some(token));
            }
            (Store::Disk(log), Some(disk)) => disk.persist(log, token, writes, io.now),
            (Store::Disk(_), None) => unreachable!("a durable member requires a disk store"),
        }
    }

    pub(super) fn on_stored(&mut self, done: Done, io: &mut Io) {
        if done.result.is_ok() {
            self.shared.metrics.store_time.record(done.took);
            self.requests.note_stored(done.took);
        }
        match (done.purpose, done.result) {
            (Purpose::Install(attempt), result) => self.on_installed(attempt, result, io),
            (Purpose::Step(token), Ok(())) => self.log.confirm = self.log.confirm.max(token),
            (Purpose::Step(_), Err(error)) => {
                self.halt(Halted::Storage(error.to_string().into()));
            }
        }
    }

    /// Reads log entries. Disk reads run on a blocking thread.
    pub(super) fn fetch(&mut self, range: (LogIndex, LogIndex), max_bytes: usize, io: &Io) {
        let from = range.0;
        match (&self.log.store, &io.disk) {
            (Store::Memory(log), _) => {
                let entries = log.read(from, range.1, max_bytes);
                self.inputs.push_back(Input::Fetched { from, entries });
            }
            (Store::Disk(log), Some(disk)) => {
                let (mut reader, group, slot) = (disk.reader(), log.group(), self.slot);
                let inbox = Arc::clone(&io.inbox);
                io.spawn_blocking(move || {
                    let entries = store::fetch(&mut reader, group, range, max_bytes);
                    // An open handle keeps the store from closing, so drop ours before replying.
                    drop(reader);
                    inbox.notify(Command::Fetched {
                        slot,
                        from,
                        entries,
                    });
                });
            }
            (Store::Disk(_), None) => unreachable!("a durable member requires a disk store"),
        }
    }

    pub(super) fn on_fetched(&mut self, from: LogIndex, entries: Result<Vec<Entry>, StoreError>) {
        match entries {
            Ok(entries) => self.inputs.push_back(Input::Fetched { from, entries }),
            // The core fetches again after an empty result.
            Err(StoreError::NoSpace { .. }) => self.on_fetched(from, Ok(Vec::new())),
            Err(error) => self.halt(Halted::Storage(error.to_string().into())),
        }
    }

    pub(super) fn apply(&mut self, entries: Vec<CommittedEntry>, awaited: Awaited, now: Instant) {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return;
        };
        if first.entry.index <= self.log.dispatched {
            self.start_over();
        }
        self.log.dispatched = last.entry.index;
        self.log.compaction.marks.note(&entries);
        let bytes = entries.iter().map(|committed| committed.entry.body.len());
        self.log.pacing.note_committed(bytes.sum(), now);
        let dispatched = last.before.0 + u64::from(last.count);
        let applied = u64::from(self.shared.progress.borrow().committed);
        let metrics = &self.shared.metrics;
        metrics.committed.set(dispatched as f64);
        metrics
            .apply_lag
            .record(dispatched.saturating_sub(applied) as f64);
        self.machine.apply(entries, awaited);
    }

    pub(super) fn report_applied(&mut self, io: &mut Io) {
        let applied = if self.log.stateless {
            self.log.dispatched
        } else {
            self.machine.applied(self.log.epoch)
        };
        if applied > self.log.applied && applied <= self.log.dispatched {
            self.log.applied = applied;
            self.handle(Input::Applied(applied), io);
        }
    }

    /// Marks the entries up to `upto` as sent to the applier and applied.
    pub(super) fn note_applied(&mut self, upto: LogIndex) {
        self.log.dispatched = self.log.dispatched.max(upto);
        self.log.applied = self.log.applied.max(upto);
    }

    /// Resets the state machine and the applied index, so that the log is applied from the start.
    pub(super) fn start_over(&mut self) {
        self.log.dispatched = LogIndex::ZERO;
        self.log.applied = LogIndex::ZERO;
        self.log.epoch += 1;
        self.log.compaction.start_over();
        self.machine.start_over();
    }

    /// Handles a halted state machine. Usually this stops the group on this node. If the
    /// machine only failed to reset after a merge, the member keeps voting and storing the log.
    pub(super) fn on_halted(&mut self, why: Halted) {
        if why != Halted::CannotStartOver {
            self.halt(why);
            return;
        }
        error!(
            group = ?self.config.group_id(), %why,
            "this node still votes and stores the group's log, but executes no commands and \
             answers no queries",
        );
        self.log.stateless = true;
        self.touched = true;
        self.shared.status.lock().halted = Some(why);
    }

    pub(super) fn receive_paced(&mut self, message: Message, bytes: usize, io: &mut Io) {
        let next = self.log.pacing.take(message, bytes, io.now);
        self.receive(next, io);
    }

    /// Passes `next` to the consensus core, then any acknowledgements that were delayed to slow
    /// down a non-voter's catch-up and are now due.
    fn receive(&mut self, mut next: Option<Message>, io: &mut Io) {
        while let Some(message) = next {
            self.handle(Input::Receive(message), io);
            next = self.log.pacing.next(io.now);
        }
        let at = self.log.pacing.wake_at(io.now);
        self.set_pacing_timer(at, io);
    }

    pub(super) fn on_pacing_timer(&mut self, io: &mut Io) {
        self.log.pacing.timer = None;
        let next = self.log.pacing.next(io.now);
        self.receive(next, io);
    }

    pub(super) fn set_pacing_timer(&mut self, at: Option<Instant>, io: &mut Io) {
        io.timers
            .set(Timer::Pacing(self.slot), &mut self.log.pacing.timer, at);
    }
}
