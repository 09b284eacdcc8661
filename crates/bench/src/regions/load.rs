//! Runs operations from concurrent tasks and times them.

use {
    super::{Result, incidents, orders::Times},
    crate::measure::percentile,
    std::time::{Duration, Instant},
    tokio::{task::JoinSet, time::sleep},
};

/// Operations that end within this time are not measured, but their failures count.
pub(super) const WARM_UP: Duration = Duration::from_secs(3);
/// The tasks start evenly over this time, like independent clients, and not in one batch.
const STAGGER: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(10);

/// Runs `tasks` tasks that each repeat `operation`, and measures those that end within `window`.
/// An operation gets the number of its task and the count of that task's earlier operations.
pub(super) async fn measure<O, F>(tasks: u64, window: Duration, operation: O) -> Times
where
    O: Fn(u64, u64) -> F + Clone + Send + 'static,
    F: Future<Output = Result<()>> + Send,
{
    let start = Instant::now() + WARM_UP;
    let measured = start..start + window;
    let mut running = JoinSet::new();
    for task in 0..tasks {
        let (operation, measured) = (operation.clone(), measured.clone());
        running.spawn(async move {
            sleep(STAGGER.mul_f64(task as f64 / tasks as f64)).await;
            let (mut times, mut count) = (Vec::new(), 0);
            while Instant::now() < measured.end {
                let before = Instant::now();
                if let Err(error) = operation(task, count).await {
                    incidents::failed(error);
                    sleep(PAUSE_AFTER_FAILURE).await;
                } else if measured.contains(&Instant::now()) {
                    times.push(before.elapsed());
                }
                count += 1;
            }
            times
        });
    }
    let mut times = running.join_all().await.concat();
    if times.is_empty() {
        if tasks > 0 {
            incidents::failed("no operation ended during the measurement");
        }
        return Times::default();
    }
    Times {
        per_second: times.len() as f64 / window.as_secs_f64(),
        median: percentile(&mut times, 50),
        p99: percentile(&mut times, 99),
        longest: percentile(&mut times, 100),
    }
}
