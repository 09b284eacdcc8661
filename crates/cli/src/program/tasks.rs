//! [`Tasks`]: a program's own code, which its server runs on each of its nodes.
//!
//! Each task has a thread, so that its future need not be `Send`, and cannot stall the server.

use {
    crate::{session, terminal::text::safe},
    core::{fmt::Display, panic::AssertUnwindSafe, time::Duration},
    mosaik::{
        Network,
        futures::{FutureExt, future::LocalBoxFuture},
    },
    std::sync::Arc,
    tokio::{runtime::Handle, task::JoinSet, time::sleep},
    tokio_util::sync::CancellationToken,
};

/// How long after a failure a task starts again.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Starts one attempt. Its error is for the log.
type Start = dyn Fn(&Network) -> LocalBoxFuture<'_, Result<(), String>> + Send + Sync;

#[derive(Default)]
pub(crate) struct Tasks(Vec<(&'static str, Arc<Start>)>);

impl Tasks {
    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn add<T, E>(&mut self, task: T)
    where
        T: AsyncFn(&Network) -> Result<(), E> + Send + Sync + 'static,
        E: Display,
    {
        let task = Arc::new(task);
        let start: Arc<Start> = Arc::new(move |network| {
            let task = Arc::clone(&task);
            Box::pin(async move { (*task)(network).await.map_err(|why| why.to_string()) })
        });
        self.0.push((core::any::type_name::<T>(), start));
    }

    /// Runs the tasks while `work` runs. Afterwards, none of them has the `network` any more.
    pub(crate) async fn run_during<T>(
        &self,
        network: &Arc<Network>,
        work: impl Future<Output = T>,
    ) -> T {
        let (stop, mut threads) = (CancellationToken::new(), JoinSet::new());
        for (name, start) in self.0.iter().cloned() {
            let (network, stop) = (Arc::clone(network), stop.clone());
            threads.spawn_blocking(move || {
                let attempts = repeat(name, &*start, &network);
                Handle::current().block_on(stop.run_until_cancelled(attempts));
            });
        }
        let outcome = work.await;
        stop.cancel();
        // A task that panics while it is dropped has stopped too, and the panic has been printed.
        let stopped = async { while threads.join_next().await.is_some() {} };
        session::meanwhile(stopped, "waiting for a task that blocks its thread").await;
        outcome
    }
}

/// Runs a task until it succeeds.
async fn repeat(name: &str, start: &Start, network: &Network) {
    loop {
        // `AssertUnwindSafe` holds because a panic drops the attempt's own state.
        let why = match AssertUnwindSafe(start(network)).catch_unwind().await {
            Ok(Ok(())) => return,
            Ok(Err(why)) => why,
            Err(_) => "it has panicked".to_owned(),
        };
        session::warn(format_args!("the task {name} starts again: {}", safe(&why)));
        sleep(RESTART_DELAY).await;
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        core::future::pending,
        mosaik::{NetworkId, network::Preset},
        tokio::{sync::watch, time::timeout},
    };

    #[tokio::test(flavor = "multi_thread")]
    async fn a_task_starts_again_after_a_failure_and_on_each_node_and_ends_with_the_node() {
        let (attempts, mut counted) = watch::channel(0);
        let mut tasks = Tasks::default();
        tasks.add(async move |_: &Network| {
            attempts.send_modify(|count| *count += 1);
            let attempt = *attempts.borrow();
            match attempt {
                1 => Err("an error"),
                2 => panic!("a panic"),
                _ => pending().await,
            }
        });
        for expected in [3, 4] {
            let node = Network::builder(NetworkId::random()).with_preset(Preset::Isolated);
            let network = Arc::new(node.build().await.unwrap());
            let reached = async { drop(counted.wait_for(|count| *count == expected).await) };
            let run = timeout(testkit::seconds(30), tasks.run_during(&network, reached));
            run.await.unwrap();
            assert_eq!(*counted.borrow(), expected);
            Arc::into_inner(network).unwrap().close().await;
        }
    }
}
