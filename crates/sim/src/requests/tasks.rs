//! [`Sim`]: runs futures in virtual time, because admission is an `async` function.

use {
    super::World,
    core::{
        future::poll_fn,
        pin::Pin,
        task::{Context, Poll, Waker},
        time::Duration,
    },
    std::{
        collections::{BTreeMap, BTreeSet},
        sync::{Arc, Mutex},
    },
};

type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

#[derive(Default)]
pub(super) struct Clock {
    pub(super) now: Duration,
    /// The task that is being polled.
    pub(super) task: usize,
    spawned: usize,
    tasks: BTreeMap<usize, Task>,
    wakes: BTreeSet<(Duration, usize)>,
}

impl Clock {
    pub(super) fn wake(&mut self, task: usize) {
        self.wakes.insert((self.now, task));
    }
}

#[derive(Clone)]
pub(super) struct Sim(Arc<Mutex<World>>);

impl Sim {
    pub(super) fn new(world: World) -> Self {
        Self(Arc::new(Mutex::new(world)))
    }

    pub(super) fn with<T>(&self, work: impl FnOnce(&mut World) -> T) -> T {
        work(&mut self.0.lock().expect("a panic ends the run"))
    }

    pub(super) fn now(&self) -> Duration {
        self.with(|world| world.clock.now)
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.with(|World { clock, .. }| {
            clock.spawned += 1;
            clock.tasks.insert(clock.spawned, Box::pin(task));
            clock.wake(clock.spawned);
        });
    }

    /// Waits until `check` has a result, or the deadline has come. The task that brings the result must wake this one.
    pub(super) async fn wait<T>(
        &self,
        deadline: Duration,
        mut check: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        self.with(|World { clock, .. }| clock.wakes.insert((deadline.max(clock.now), clock.task)));
        poll_fn(|_| match check() {
            None if self.now() < deadline => Poll::Pending,
            result => Poll::Ready(result),
        })
        .await
    }

    pub(super) async fn sleep(&self, time: Duration) {
        self.wait(self.now() + time, || None::<()>).await;
    }

    pub(super) async fn delay(&self) {
        self.sleep(self.with(World::delay)).await;
    }

    /// Polls the tasks until all have ended, or a check has failed.
    pub(super) fn run(&self) {
        let next = |World { clock, failure, .. }: &mut World| {
            (clock.now, clock.task) = clock.wakes.pop_first().filter(|_| failure.is_none())?;
            Some(clock.tasks.remove(&clock.task))
        };
        while let Some(task) = self.with(next) {
            if let Some(mut task) = task
                && task
                    .as_mut()
                    .poll(&mut Context::from_waker(Waker::noop()))
                    .is_pending()
            {
                self.with(|World { clock, .. }| clock.tasks.insert(clock.task, task));
            }
        }
        // The remaining tasks refer to the world.
        self.with(|world| world.clock.tasks.clear());
    }
}
