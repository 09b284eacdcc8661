//! [`Tasks`]: an executor for a leader's tasks, whose [`Leader`] works in virtual time.

use {
    super::{
        consensus::Waiter,
        member::{Happening, Process},
        release::{Release, Starter, Task},
        world::World,
    },
    crate::{Boxed, Encoded, Entry, Error, Leader, Reply, Status, Types},
    bytes::Bytes,
    core::{
        future::poll_fn,
        sync::atomic::{AtomicBool, Ordering},
        task::{Context, Poll, Waker},
        time::Duration,
    },
    std::{
        sync::{Arc, Mutex, MutexGuard, PoisonError},
        task::Wake,
    },
};

/// How long after a failure a task starts again.
pub(super) const RESTART_DELAY: Duration = Duration::from_millis(100);
/// Every wait takes this long at least, so that a task's loop cannot stop the time.
const MIN_WAIT: Duration = Duration::from_micros(100);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Resolves one future of a task.
pub(super) struct Answer<T>(Arc<Mutex<(Option<T>, Waker)>>);

impl<T> Answer<T> {
    pub(super) fn give(self, value: T) {
        let (_, waker) =
            core::mem::replace(&mut *lock(&self.0), (Some(value), Waker::noop().clone()));
        waker.wake();
    }
}

enum Request {
    Propose(Bytes, Answer<Result<Reply, Error>>),
    Query(Encoded, Answer<Result<Option<Bytes>, Error>>),
    Sleep(Duration, Answer<()>),
}

/// What a process shares with its tasks.
#[derive(Default)]
struct Desk {
    active: Mutex<Option<Types>>,
    requests: Mutex<Vec<Request>>,
    is_woken: AtomicBool,
}

impl Desk {
    fn ask<T: Send + 'static>(&self, request: impl FnOnce(Answer<T>) -> Request) -> Boxed<T> {
        let slot = Arc::new(Mutex::new((None, Waker::noop().clone())));
        lock(&self.requests).push(request(Answer(Arc::clone(&slot))));
        Box::pin(poll_fn(move |cx| {
            let (value, waker) = &mut *lock(&slot);
            waker.clone_from(cx.waker());
            value.take().map_or(Poll::Pending, Poll::Ready)
        }))
    }
}

impl Wake for Desk {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Relaxed);
    }
}

impl Leader for Desk {
    fn types(&self) -> Result<Types, Error> {
        let active = lock(&self.active).clone();
        active.ok_or_else(|| Error::Unavailable("the member is starting".to_owned()))
    }

    fn propose(&self, entry: &Entry) -> Boxed<Result<Reply, Error>> {
        self.ask(|answer| Request::Propose(entry.encode(), answer))
    }

    fn query(&self, query: Encoded) -> Boxed<Result<Option<Bytes>, Error>> {
        self.ask(|answer| Request::Query(query, answer))
    }

    fn sleep(&self, duration: Duration) -> Boxed<()> {
        self.ask(|answer| Request::Sleep(duration, answer))
    }
}

pub(super) struct Tasks {
    desk: Arc<Desk>,
    slots: Vec<(Starter, Option<Task>)>,
    /// Changes whenever the tasks are cancelled.
    run: u64,
}

impl Tasks {
    pub(super) fn new(release: &Release) -> Self {
        Self {
            desk: Arc::default(),
            slots: release.tasks.iter().map(|task| (task(), None)).collect(),
            run: 0,
        }
    }

    pub(super) fn show(&self, status: &Status) {
        *lock(&self.desk.active) = status.versions.last().cloned();
    }

    pub(super) fn start(&mut self, era: u64) {
        for nth in 0..self.slots.len() {
            self.restart(self.run, nth, Some(era));
        }
    }

    pub(super) fn restart(&mut self, run: u64, nth: usize, era: Option<u64>) {
        if let Some(era) = era.filter(|_| run == self.run) {
            let (starter, task) = &mut self.slots[nth];
            *task = Some(starter(self.desk.clone(), era));
            self.desk.is_woken.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn cancel(&mut self) {
        self.run += 1;
        for (_, task) in &mut self.slots {
            *task = None;
        }
        lock(&self.desk.requests).clear();
    }

    /// Polls all tasks, and returns those that have failed.
    fn poll(&mut self) -> Vec<usize> {
        let (waker, mut failed) = (Waker::from(Arc::clone(&self.desk)), Vec::new());
        for (nth, (_, slot)) in self.slots.iter_mut().enumerate() {
            if let Some(task) = slot
                && let Poll::Ready(ended) = task.as_mut().poll(&mut Context::from_waker(&waker))
            {
                *slot = None;
                if let Err(why) = ended {
                    tracing::debug!("the leader's task starts again: {why}");
                    failed.push(nth);
                }
            }
        }
        failed
    }
}

impl World<'_> {
    pub(super) fn poll_tasks(&mut self, process: &mut Process) {
        if !process.tasks.desk.is_woken.swap(false, Ordering::Relaxed) {
            return;
        }
        for nth in process.tasks.poll() {
            self.report.task_errors += 1;
            let restart = Happening::RestartTask(process.tasks.run, nth);
            self.later(process, RESTART_DELAY, restart);
        }
        let requests = core::mem::take(&mut *lock(&process.tasks.desk.requests));
        for request in requests {
            match request {
                Request::Propose(entry, answer) => process.propose(entry, Waiter::Task(answer)),
                Request::Query(query, answer) => {
                    self.later(process, MIN_WAIT, Happening::Query(query, answer));
                }
                Request::Sleep(duration, answer) => {
                    self.later(process, duration.max(MIN_WAIT), Happening::Slept(answer));
                }
            }
        }
        // A task has yielded, or has woken another.
        if process.tasks.desk.is_woken.load(Ordering::Relaxed) {
            self.later(process, MIN_WAIT, Happening::Nothing);
        }
    }
}
