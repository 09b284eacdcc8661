//! [`Agenda`]: runs the background tasks of all of a server's topics, so that an idle topic needs
//! no Tokio task and no timer (ADR 66).
//!
//! Each [`Task`] has one queue of deadlines, which one Tokio task serves. A change puts a topic
//! into every queue, and each step says when it must run again even without a change. Only damaged
//! files and a lack of space occur without a change. The server finds them by reviewing its topics
//! in turn.

use {
    super::{TopicServer, replica::Replica, store::Store},
    core::{convert::Infallible, sync::atomic::Ordering::SeqCst, time::Duration},
    futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered},
    parking_lot::Mutex,
    std::{
        collections::{BTreeSet, HashMap},
        sync::Arc,
    },
    tokio::{
        sync::Notify,
        time::{Instant, sleep, sleep_until},
    },
};

/// The longest delay between a change and most tasks. One step then serves many commands.
pub(super) const INTERVAL: Duration = Duration::from_millis(250);
/// How long a few records stay in memory, so that one write takes many. The log has them meanwhile.
const WRITE_DELAY: Duration = Duration::from_secs(1);
/// The time between reviews of a topic's leadership. It is longer than an attempt to hand over
/// takes.
pub(super) const LEADING_INTERVAL: Duration = Duration::from_secs(3);
/// How often a topic's directory is listed, and the free space is measured.
const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
/// The shortest time between the reviews of two topics. Many topics stretch `REVIEW_INTERVAL`.
const REVIEW_GAP: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Task {
    Write,
    Tidy,
    Repair,
    Announce,
    Tick,
    Free,
    MoveLetters,
    Lead,
}

impl Task {
    pub(super) const ALL: [Self; 8] = [
        Self::Write,
        Self::Tidy,
        Self::Repair,
        Self::Announce,
        Self::Tick,
        Self::Free,
        Self::MoveLetters,
        Self::Lead,
    ];
    pub(super) const ALL_BITS: u8 = u8::MAX;

    const fn bit(self) -> u8 {
        1 << self as u8
    }

    /// Returns the time between the rounds in which the task visits the topics that have changed.
    const fn period(self) -> Duration {
        match self {
            Self::Write => WRITE_DELAY,
            Self::Lead => LEADING_INTERVAL,
            _ => INTERVAL,
        }
    }

    /// Returns for how many topics the task may run at a time.
    const fn concurrency(self) -> usize {
        match self {
            // Each takes a thread.
            Self::Write | Self::Tidy => 8,
            // The throttle must see all topics that wait, to let the endangered ones go first.
            Self::Repair => usize::MAX,
            _ => 256,
        }
    }
}

/// The state that a topic's background tasks keep between their steps.
#[derive(Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each belongs to another task"
)]
pub(super) struct Progress {
    /// Whether the free space has been measured since the latest review began.
    pub(super) is_measured: bool,
    /// Whether the directory has been listed since then.
    pub(super) is_listed: bool,
    /// The state's removals at the latest sweep.
    pub(super) swept: [u64; 3],
    /// The segments before this position are sealed.
    pub(super) sealed: u64,
    /// Where the next scrub begins.
    pub(super) scrubbed: u64,
    pub(super) was_complete: bool,
    pub(super) has_failed_repair: bool,
    pub(super) has_failed_move: bool,
    pub(super) ticked_at: Option<Instant>,
    pub(super) letters_failing_since: Option<Instant>,
}

struct Slot {
    store: Arc<Store>,
    due: Option<Instant>,
    is_running: bool,
}

/// Identifies a store for as long as a slot holds it.
fn address(store: &Arc<Store>) -> usize {
    Arc::as_ptr(store).addr()
}

/// The topics for which one task is running or scheduled.
#[derive(Default)]
struct Deadlines {
    slots: HashMap<usize, Slot>,
    /// The slots that are due at some time, and are not running.
    waiting: BTreeSet<(Instant, usize)>,
}

impl Deadlines {
    /// Schedules the topic for `at`, unless it is due earlier. Returns whether `at` is now the
    /// first deadline of all.
    fn add(&mut self, store: &Arc<Store>, at: Instant) -> bool {
        let key = address(store);
        let slot = self.slots.entry(key).or_insert_with(|| Slot {
            store: Arc::clone(store),
            due: None,
            is_running: false,
        });
        if slot.due.is_some_and(|due| due <= at) {
            return false;
        }
        if let Some(later) = slot.due.replace(at) {
            self.waiting.remove(&(later, key));
        }
        let is_first = self.waiting.first().is_none_or(|(first, _)| at < *first);
        !slot.is_running && self.waiting.insert((at, key)) && is_first
    }

    /// Starts the first topic if it is due, and otherwise returns its deadline.
    fn start(&mut self, now: Instant) -> Result<Arc<Store>, Option<Instant>> {
        let &(at, key) = self.waiting.first().ok_or(None)?;
        if at > now {
            return Err(Some(at));
        }
        self.waiting.pop_first();
        let slot = self.slots.get_mut(&key).expect("a deadline has a slot");
        (slot.due, slot.is_running) = (None, true);
        Ok(Arc::clone(&slot.store))
    }

    fn finish(&mut self, store: &Arc<Store>, again: Option<Instant>) {
        let due = self.slots.remove(&address(store)).and_then(|slot| slot.due);
        if let Some(at) = due.into_iter().chain(again).min() {
            self.add(store, at);
        } else if self.slots.capacity() > 4 * self.slots.len() + 256 {
            self.slots.shrink_to_fit();
        }
    }
}

#[derive(Default)]
struct Queue {
    deadlines: Mutex<Deadlines>,
    has_earlier: Notify,
}

pub(super) struct Agenda {
    started: Instant,
    queues: [Queue; Task::ALL.len()],
}

/// One step of a task. It returns the delay after which the task must run again even without a
/// change.
pub(super) type Step<'a> = BoxFuture<'a, Option<Duration>>;

impl Agenda {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self {
            started: Instant::now(),
            queues: Default::default(),
        })
    }

    fn add(&self, store: &Arc<Store>, task: Task, at: Instant) {
        let queue = &self.queues[task as usize];
        if queue.deadlines.lock().add(store, at) {
            queue.has_earlier.notify_one();
        }
    }

    pub(super) fn schedule(&self, store: &Arc<Store>, task: Task, delay: Duration) {
        self.add(store, task, Instant::now() + delay);
    }

    /// Schedules each task for its next round. All topics share the rounds, and so their wake-ups.
    pub(super) fn note_change(&self, store: &Arc<Store>) {
        let scheduled = store.scheduled.swap(Task::ALL_BITS, SeqCst);
        let elapsed = self.started.elapsed().as_millis() as u64;
        for task in Task::ALL
            .into_iter()
            .filter(|task| scheduled & task.bit() == 0)
        {
            let round = (elapsed + 1).next_multiple_of(task.period().as_millis() as u64);
            self.add(store, task, self.started + Duration::from_millis(round));
        }
    }

    /// Runs a task's `step` for each topic when it is due, and never twice at a time for one topic.
    pub(super) async fn serve<'a>(
        &self,
        task: Task,
        step: &(dyn Fn(Arc<Store>) -> Step<'a> + Sync),
    ) -> Infallible {
        let (queue, mut running) = (&self.queues[task as usize], FuturesUnordered::new());
        loop {
            let next = if running.len() < task.concurrency() {
                queue.deadlines.lock().start(Instant::now())
            } else {
                Err(None)
            };
            let finished = match next {
                Ok(store) => {
                    store.scheduled.fetch_and(!task.bit(), SeqCst);
                    running.push(step(Arc::clone(&store)).map(|again| (store, again)));
                    tokio::task::coop::consume_budget().await;
                    // Poll at once, because most steps have nothing to wait for, and must not pile
                    // up.
                    running.next().now_or_never().flatten()
                }
                Err(at) => tokio::select! {
                    biased;
                    Some(finished) = running.next() => Some(finished),
                    () = queue.has_earlier.notified() => None,
                    () = sleep_until(at.unwrap_or(self.started)), if at.is_some() => None,
                },
            };
            if let Some((store, again)) = finished {
                let again = again.and_then(|delay| Instant::now().checked_add(delay));
                queue.deadlines.lock().finish(&store, again);
            }
        }
    }
}

impl TopicServer {
    pub(super) fn step(&self, task: Task, store: Arc<Store>) -> Step<'_> {
        let idle = |again| -> Step<'_> { Box::pin(core::future::ready(again)) };
        let log = self.log_of(&store);
        if store.is_retired() {
            if task == Task::Write {
                self.forget(&store, log.as_ref());
            }
            return idle(None);
        }
        // A store can exist for a moment before its log's handle does.
        let Some(log) = log else {
            return idle(Some(INTERVAL));
        };
        let (leads, replica) = (log.group.is_leader(), Replica::new(&self.node, log, store));
        match task {
            Task::Write => Box::pin(replica.write()),
            // With an old state, these would report expired files as missing, and remove new ones.
            Task::Tidy | Task::Repair | Task::Announce if !replica.store.is_current() => idle(None),
            Task::Tidy => Box::pin(replica.tidy()),
            Task::Repair => Box::pin(replica.repair()),
            _ if replica.store.has_ended() => idle(None),
            // A dropped topic must not create its topic of dead letters again. For a new one, this
            // server's registry may lag behind its log.
            Task::MoveLetters if leads && !replica.is_listed() => idle(Some(WRITE_DELAY)),
            Task::Announce => Box::pin(replica.announce()),
            Task::Tick | Task::Free if !leads => idle(None),
            Task::Tick => Box::pin(replica.tick()),
            Task::Free => Box::pin(replica.free_log_space()),
            Task::MoveLetters => Box::pin(replica.move_dead_letters(self)),
            Task::Lead => idle(replica.review_leading()),
        }
    }

    pub(super) async fn review_in_turn(&self) -> Infallible {
        let mut last = String::new();
        loop {
            sleep((REVIEW_INTERVAL / self.count().max(1) as u32).max(REVIEW_GAP)).await;
            if let Some(Replica { store, .. }) = self.next_in_turn(&mut last, |_| true) {
                let mut progress = store.progress.lock();
                (progress.is_measured, progress.is_listed) = (false, false);
                drop(progress);
                store.wake();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::{
            super::log::{Site, Table},
            *,
        },
        mosaik_primitives::prng::Prng,
        mosaik_state::cluster::Generation,
        std::path::PathBuf,
    };

    #[tokio::test(start_paused = true)]
    async fn each_change_and_deadline_gets_a_step_in_time_and_idle_topics_leave_the_queue() {
        const STEP: Duration = Duration::from_millis(40);
        const DEADLINE: Duration = Duration::from_secs(5);
        let agenda = Agenda::new();
        let site = Site::new(PathBuf::new(), Some(&agenda));
        let stores = ["a", "b", "c"].map(|name| {
            Table::own(&site, name, Generation::ADOPTED)
                .stores()
                .remove(0)
        });
        let steps = Mutex::new(Vec::new());
        let step = |store: Arc<Store>| -> Step<'_> {
            let mut steps = steps.lock();
            steps.push((store.name.clone(), Instant::now()));
            let again = (steps.len() % 3 == 0 && steps.len() < 200).then_some(DEADLINE);
            Box::pin(sleep(STEP).map(move |()| again))
        };
        let (mut random, mut changes) = (Prng::new(1), Vec::new());
        let load = async {
            for _ in 0..2_000 {
                sleep(Duration::from_millis(random.next() % 100)).await;
                let store = &stores[random.next() as usize % stores.len()];
                changes.push((store.name.clone(), Instant::now(), steps.lock().len()));
                store.wake();
            }
            sleep(3 * DEADLINE).await;
        };
        tokio::select! {
            never = agenda.serve(Task::Tick, &step) => match never {},
            () = load => {}
        }
        let steps = steps.into_inner();
        // A step may have the same time as the change before it, so `earlier` counts the steps.
        let is_served = |name: &str, at: Instant, earlier: usize, within: Duration| {
            let next = steps[earlier..].iter().find(|step| step.0 == name);
            next.is_some_and(|step| step.1 <= at + within + STEP)
        };
        for (name, at, earlier) in &changes {
            assert!(is_served(name, *at, *earlier, INTERVAL));
        }
        assert!(steps.len() < changes.len() * 3 / 4, "{}", steps.len());
        for (index, (name, at)) in steps[..199].iter().enumerate().skip(2).step_by(3) {
            assert!(is_served(name, *at, index + 1, DEADLINE));
        }
        assert!(
            agenda.queues[Task::Tick as usize]
                .deadlines
                .lock()
                .slots
                .is_empty()
        );
    }
}
