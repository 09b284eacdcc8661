//! [`Store`]: a collection's content on this node, shared by its group's task and its handles.

use {
    super::{notice::Notice, passed_over::PassedOver, ticking::TickSchedule},
    crate::{
        metrics::Metrics,
        state::{
            Census, Cx, History, Item, Notes, State, Step,
            merge::{Findings, Journal, Rewriter},
            snapshot::{Command, Content},
        },
    },
    bytes::Bytes,
    mosaik_groups::{Carrier, Handover},
    mosaik_peers::util::{
        inspection::{
            Timeline,
            report::{GroupReport, LocksReport, QueueReport},
        },
        report,
    },
    mosaik_primitives::UniqueId,
    mosaik_protocol::consensus::EntryBody,
    mosaik_state::cluster::{Level, grants::Need},
    parking_lot::{Mutex, RwLock, RwLockReadGuard},
    std::{
        io::{self, Read, Write},
        sync::{
            Arc, OnceLock,
            atomic::{AtomicBool, AtomicU64, Ordering},
        },
    },
    tokio::sync::watch,
};

/// Commands above this size are applied to a copy of the content, to avoid blocking readers.
const LARGE_COMMAND_BYTES: usize = 256 << 10;

/// The content of a collection on this node. The group's task changes it, and programs read it.
#[derive(Debug)]
pub struct Store<S> {
    pub(super) content: RwLock<Content<S>>,
    /// Recent changes, for watchers. Modified only while `content` is locked.
    history: Mutex<History>,
    /// The items that commands replaced, kept to detect conflicts when two forks of the group
    /// merge. Lock this before `content`, and hold it while `content` changes.
    journal: Mutex<Journal>,
    /// How many writes discarded by merges have already been reported in log messages.
    reported: AtomicU64,
    pub(crate) notice: Notice,
    /// Whether anyone has ever subscribed to changes. Set while `content` is locked.
    is_watched: AtomicBool,
    applied: watch::Sender<()>,
    /// Notified when the types, the succession, `failure`, `is_superseded` or `passed_over` change.
    pub standing: watch::Sender<()>,
    /// Why this node's migration into the collection has failed.
    pub(crate) failure: Mutex<Option<String>>,
    /// Whether the collection is empty, and this server has one of the same name that is in use.
    pub is_superseded: AtomicBool,
    /// Lock this after `content`.
    pub(crate) passed_over: Mutex<Option<PassedOver>>,
    metrics: OnceLock<Metrics>,
    /// Schedules ticks: empty commands that let entries expire while nobody writes. Updated
    /// while `content` is locked.
    pub(crate) time: TickSchedule,
    /// The times of commands, from which reports derive the age of jobs.
    timeline: Mutex<Timeline>,
}

/// A copy of the whole collection for a watcher: `(state, version, History::epoch)`.
type FullContent<S> = (S, u64, u64);

impl<S: State> Store<S> {
    pub(crate) fn new(empty: S) -> Self {
        Self::of(Content::new(empty))
    }

    fn of(content: Content<S>) -> Self {
        Self {
            journal: Mutex::new(Journal::after(content.version)),
            reported: AtomicU64::new(0),
            notice: Notice::default(),
            content: RwLock::new(content),
            history: Mutex::default(),
            is_watched: AtomicBool::new(false),
            applied: watch::Sender::default(),
            standing: watch::Sender::default(),
            failure: Mutex::default(),
            is_superseded: AtomicBool::new(false),
            passed_over: Mutex::default(),
            metrics: OnceLock::new(),
            time: TickSchedule::default(),
            timeline: Mutex::default(),
        }
    }

    pub(crate) fn measure(&self, network: &UniqueId, group: &UniqueId) {
        let metrics = Metrics::new(S::SIZE, network, group);
        metrics.size.set(self.read().state.len() as f64);
        // Another handle may already have set the same metrics.
        drop(self.metrics.set(metrics));
    }

    fn measure_size(&self, len: usize) {
        if let Some(metrics) = self.metrics.get() {
            metrics.size.set(len as f64);
        }
    }

    /// Read-locks the content, which blocks applying commands. Not reentrant: the lock prefers
    /// writers so that readers cannot starve replication.
    pub fn read(&self) -> RwLockReadGuard<'_, Content<S>> {
        self.content.read()
    }

    /// Changes a store that belongs to no group, in which a client keeps a collection's types.
    pub(crate) fn edit(&self, change: impl FnOnce(&mut Content<S>)) {
        change(&mut self.content.write());
    }

    /// Returns `true` once after this node has lost a merge that discarded writes.
    pub(crate) fn take_notice(&self) -> bool {
        self.notice.take(|| self.read().reports.total > 0)
    }

    pub fn frozen(&self) -> S {
        self.read().state.clone()
    }

    pub(crate) fn describe(&self, report: &mut GroupReport) {
        // Return before cloning, because commands on a cloned state must copy what they change.
        if !S::HAS_LEASES {
            return;
        }
        let state = self.frozen();
        match state.census() {
            Some(Census::Queue {
                depth,
                claimed,
                dead_letters,
                oldest,
            }) => {
                let oldest_ms = oldest.map(|index| self.timeline.lock().age_ms(index));
                report.queue = Some(report!(QueueReport {
                    depth,
                    claimed,
                    dead_letters,
                    oldest_ms,
                }));
            }
            Some(Census::Locks(holders)) => {
                report.locks = Some(LocksReport::of(state.len(), holders));
            }
            None => {}
        }
    }

    /// Applies `change` and resets the history, so that watchers receive the full content again.
    fn restart(&self, change: impl FnOnce(&mut Content<S>) -> Option<Content<S>>) {
        let mut journal = self.journal.lock();
        let mut content = self.content.write();
        let before = change(&mut content);
        *self.timeline.lock() = Timeline::default();
        let version = content.version;
        self.history.lock().restart(content.version);
        self.measure_size(content.state.len());
        self.time.reschedule(content.running_timers());
        drop(content);
        // Drop the old content outside the lock.
        drop(before);
        *journal = Journal::after(version);
        drop(journal);
        self.standing.send_replace(());
        self.applied.send_replace(());
    }

    /// Applies a command, and adds the items that it replaced or depended on to `findings`.
    fn apply(&self, command: &[u8], cx: Cx, findings: &mut Findings) {
        let mut content = self.content.write();
        let is_watched = self.is_watched.load(Ordering::Relaxed);
        let mut notes = Notes::new(is_watched);
        core::mem::swap(&mut notes.findings, findings);
        let mut before = None;
        let standing =
            |content: &Content<S>| (content.succession.transitions, content.schemas.iter().len());
        let standing_before = standing(&content);
        // Change a migration's successor in place. Nobody reads it yet, and every batch would
        // otherwise copy all of its content.
        if command.len() <= LARGE_COMMAND_BYTES || content.succession.is_arriving() {
            content.apply(command, cx, &mut notes);
        } else {
            let mut next = content.clone();
            drop(content);
            next.apply(command, cx, &mut notes);
            content = self.content.write();
            before = Some(core::mem::replace(&mut *content, next));
        }
        core::mem::swap(&mut notes.findings, findings);
        // Check again, because a watcher may have subscribed while the content was unlocked.
        let is_watched = self.is_watched.load(Ordering::Relaxed);
        if is_watched {
            self.history.lock().add(cx.index, notes);
        }
        self.measure_size(content.state.len());
        self.time.reschedule(content.running_timers());
        let has_standing_changed = standing(&content) != standing_before;
        drop(content);
        drop(before);
        if has_standing_changed {
            self.standing.send_replace(());
        }
    }

    /// Starts recording changes. Returns a receiver that is notified of new changes, and the
    /// current `History::epoch`, a counter that increases whenever the history is reset.
    pub(crate) fn watch(&self) -> (watch::Receiver<()>, u64) {
        let content = self.content.write();
        let mut history = self.history.lock();
        if !self.is_watched.swap(true, Ordering::Relaxed) {
            history.restart(content.version);
        }
        (self.applied.subscribe(), history.epoch)
    }

    /// Returns the last item that the command at `index` wrote, if the history still has it.
    pub(crate) fn written_at(&self, index: u64, epoch: u64) -> Option<Item> {
        let steps = self.after(Some((index - 1, epoch))).ok()?;
        let (_, changes) = steps.first().filter(|(at, _)| *at == index)?;
        changes.last()?.items()[1].cloned()
    }

    pub(crate) fn full_content(&self) -> FullContent<S> {
        self.after(None).expect_err("nothing has been seen")
    }

    /// Returns the changes after the `(version, epoch)` that a watcher has seen. If they are not
    /// available, returns a copy of the whole collection as the error.
    pub(crate) fn after(&self, seen: Option<(u64, u64)>) -> Result<Vec<Step>, FullContent<S>> {
        let content = self.read();
        let history = self.history.lock();
        let known =
            seen.filter(|(version, epoch)| *epoch == history.epoch && *version <= content.version);
        let after = known.and_then(|(version, _)| history.after(version).ok());
        after.ok_or_else(|| (content.state.clone(), content.version, history.epoch))
    }
}

impl<S: State> Carrier for Store<S> {
    fn rewrite(&self, handover: &Handover) -> Option<Vec<Bytes>> {
        let mut copy = {
            let journal = self.journal.lock();
            Rewriter {
                content: self.read().clone(),
                journal: journal.clone(),
            }
        };
        let end = handover.first + handover.commands.len() as u64;
        let mut indices = handover.committed + 1..end;
        for entry in &handover.uncommitted {
            let Ok(EntryBody::Commands(commands)) = entry.decode() else {
                continue;
            };
            for (command, index) in commands.iter().zip(&mut indices) {
                if index == copy.content.version + 1 {
                    let cx = Cx {
                        index,
                        term: entry.term.0,
                        at: commands.time.0,
                        ..Cx::default()
                    };
                    copy.apply(&command, cx);
                }
            }
        }
        let (first, spare) = (handover.first, handover.spare);
        (copy.content.version + 1 >= end).then(|| copy.rewrite(first, &handover.commands, spare))
    }

    fn report_displaced(&self) -> u64 {
        let total = self.read().reports.total;
        let displaced = total.saturating_sub(self.reported.swap(total, Ordering::Relaxed));
        if displaced == 0 {
            return 0;
        }
        let metrics = self.metrics.get();
        if let Some(metrics) = metrics {
            metrics.counters.displaced.increment(displaced);
        }
        tracing::warn!(
            target: "mosaik::collections::displaced",
            group = metrics.map(|metrics| metrics.group.as_str()),
            kind = S::KIND,
            displaced,
            total,
            "a merge displaced writes that conflict with the other side's: the collection's \
             `displaced()` returns them with their values",
        );
        displaced
    }

    fn note_lost_merge(&self, has_dropped: bool) {
        let content = self.read();
        match content.version {
            // This node has acknowledged nothing.
            0 => {}
            _ if has_dropped => self.notice.raise(),
            _ => self.notice.watch(content.reports.total > 0),
        }
    }

    fn forget(&self, upto: u64) {
        self.journal.lock().forget(upto);
    }

    fn has_leases(&self) -> bool {
        S::HAS_LEASES
    }

    fn is_idle(&self) -> bool {
        S::HAS_LEASES && self.read().state.len() == 0
    }

    fn is_transition(&self, command: &[u8]) -> bool {
        matches!(
            postcard::from_bytes(command),
            Ok(Command::<S::Operation<'_>>::Transition(_))
        )
    }

    fn need(&self, command: &[u8]) -> Need {
        Need::of_command::<S>(command)
    }

    fn parts(&self) -> u64 {
        let state = &self.read().state;
        // A timer is encoded before it is hashed, and a job with a timer has a record too.
        (state.len() + state.timers().map_or(0, |timers| 2 * timers.len())) as u64
    }

    fn digest_later(&self) -> Box<dyn FnOnce() -> (UniqueId, u64) + Send> {
        let content = self.read().clone();
        Box::new(move || {
            content
                .sized_digest()
                .expect("numbers and bytes can be encoded")
        })
    }
}

/// A [`Store`] of any kind, so that the code of groups is compiled once for all collections.
pub(crate) trait AnyStore: Send + Sync {
    /// Applies up to `PREFETCH_BATCH` commands. `findings` is a buffer.
    fn apply_all(&self, commands: &[(Bytes, Cx)], findings: &mut Findings);

    /// Wakes watchers after a batch of commands.
    fn notify_watchers(&self);

    fn start_over(&self);

    fn save(&self, out: &mut dyn Write) -> io::Result<()>;

    fn freeze(&self) -> Arc<dyn AnyStore>;

    fn restore(&self, supported: Level, from: &mut dyn Read) -> io::Result<()>;

    fn digest(&self) -> Option<UniqueId>;

    fn count_sync(&self);
}

impl<S: State> AnyStore for Store<S> {
    fn apply_all(&self, commands: &[(Bytes, Cx)], findings: &mut Findings) {
        if S::HAS_LEASES {
            let mut timeline = self.timeline.lock();
            for (_, cx) in commands {
                timeline.note(cx.index, cx.at);
            }
        }
        self.read()
            .touch(commands.iter().map(|(command, _)| &**command));
        let mut journal = self.journal.lock();
        for (command, cx) in commands {
            self.apply(command, *cx, findings);
            journal.add(cx.index, findings);
        }
    }

    fn notify_watchers(&self) {
        if self.is_watched.load(Ordering::Relaxed) {
            self.applied.send_replace(());
        }
    }

    fn start_over(&self) {
        self.reported.store(0, Ordering::Relaxed);
        self.restart(|content| {
            content.clear();
            None
        });
    }

    fn save(&self, out: &mut dyn Write) -> io::Result<()> {
        // Clone to release the lock early: a waiting writer would block all readers.
        let content = self.read().clone();
        content.save(out)
    }

    fn freeze(&self) -> Arc<dyn AnyStore> {
        Arc::new(Self::of(self.read().clone()))
    }

    fn restore(&self, supported: Level, from: &mut dyn Read) -> io::Result<()> {
        let mut empty = self.frozen();
        empty.clear();
        // Readers see the old content until the restore completes.
        let restored = Content::restore_within(supported, empty, from)?;
        self.restart(|content| Some(core::mem::replace(content, restored)));
        Ok(())
    }

    fn digest(&self) -> Option<UniqueId> {
        let content = self.read().clone();
        content.digest().ok()
    }

    fn count_sync(&self) {
        if let Some(metrics) = self.metrics.get() {
            metrics.counters.syncs.increment(1);
        }
    }
}
