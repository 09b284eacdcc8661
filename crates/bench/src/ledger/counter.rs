//! The memory of servers whose machine has many timers, or has had many commands with ids.

use {
    super::cluster::Cluster,
    crate::end::job::Result,
    core::{ops::Range, time::Duration},
    futures::{StreamExt, TryStreamExt, stream},
    mosaik::machines::{Context, Machine},
    serde::{Deserialize, Serialize},
    std::time::Instant,
};

/// The number of timers that one command sets.
const BATCH: u64 = 10_000;
/// No timer runs during the benchmark.
const DELAY: Duration = Duration::from_hours(24);
/// The number of commands with ids that are under way.
const CALLERS: usize = 512;
const TIMEOUT: Duration = Duration::from_mins(2);

mosaik::machine!(pub(super) Counter = Count, "counter");

/// The number of timers that were set, and of other commands.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Count(u64);

#[derive(Serialize, Deserialize)]
pub(super) enum Command {
    Schedule(Range<u64>),
    Add,
}

impl Machine for Count {
    type Command = Command;
    type Outcome = ();
    type Query = ();
    type Answer = u64;
    type Output = ();

    fn apply(&mut self, command: Command, cx: &mut Context<'_, Self>) {
        match command {
            Command::Schedule(numbers) => {
                let time = cx.time() + DELAY;
                for number in numbers {
                    cx.at(time, number.to_le_bytes(), &Command::Add);
                    self.0 += 1;
                }
            }
            Command::Add => self.0 += 1,
        }
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

pub(super) async fn timers(count: u64) -> Result<()> {
    let cluster = Cluster::start("counter").await?;
    let counter = Counter::client(&cluster.client).with_timeout(TIMEOUT);
    let began = Instant::now();
    for first in (0..count).step_by(BATCH as usize) {
        let numbers = first..count.min(first + BATCH);
        counter.execute(Command::Schedule(numbers)).await?;
    }
    report("timers", cluster, count, began).await
}

pub(super) async fn ids(count: u64) -> Result<()> {
    let cluster = Cluster::start("counter").await?;
    let counter = Counter::client(&cluster.client).with_timeout(TIMEOUT);
    let began = Instant::now();
    let add = |number: u64| counter.execute(Command::Add).id(number.to_le_bytes());
    stream::iter(0..count)
        .map(|number| add(number).into_future())
        .buffer_unordered(CALLERS)
        .try_collect::<()>()
        .await?;
    report("ids", cluster, count, began).await
}

async fn report(name: &str, cluster: Cluster, count: u64, began: Instant) -> Result<()> {
    let rate = count as f64 / began.elapsed().as_secs_f64();
    let counter = Counter::client(&cluster.client).with_timeout(TIMEOUT);
    let counted = counter.query(()).await?;
    if counted != count {
        return Err(format!("the machine has counted {counted} of {count} {name}").into());
    }
    println!("{name}: {count} at {rate:.0} a second");
    println!("  {}", cluster.usage()?);
    cluster.close().await;
    Ok(())
}
