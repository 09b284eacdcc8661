//! What ids and delayed items cost a server and other work, what a filter saves, and how soon a test's network is ready.

use {
    super::Options,
    crate::{
        end::job::Result,
        fleet::Fleet,
        load,
        measure::{median_of, percentile},
    },
    futures::{StreamExt, TryStreamExt, stream},
    mosaik::{
        Bytes, Network,
        testing::TestNetwork,
        topics::{Config, Item, Publish, Publisher, Reader, Start, Topic, WhenFull},
    },
    std::{
        fs,
        time::{Duration, Instant, SystemTime},
    },
    tokio::time::sleep,
};

const VALUE: Bytes = Bytes::from_static(&[7; 256]);
const IN_FLIGHT: usize = 1_024;
const ROUNDS: usize = 7;
const ROUND_ITEMS: usize = 100_000;
const DUE_PER_SECOND: u32 = 1_000;
const IDS_PER_SECOND: u32 = 70_000;
/// Longer than a topic keeps its ids.
const ID_ROUND: Duration = Duration::from_secs(150);
const SETTLE: Duration = Duration::from_secs(5);

async fn publish(
    publisher: &Publisher<Bytes>,
    count: usize,
    options: impl Fn(Publish, usize) -> Publish,
) -> Result<()> {
    let sent = stream::iter(0..count).map(|nth| options(publisher.publish(VALUE), nth).send());
    Ok(sent
        .buffered(IN_FLIGHT)
        .try_for_each(async |_| Ok(()))
        .await?)
}

/// Acknowledges `count` jobs, and returns how late each delayed one was.
async fn work(topic: &Topic<Bytes>, count: usize) -> Result<Vec<Duration>> {
    let mut worker = topic.worker("work").with_prefetch(256);
    let (mut late, mut acks) = (Vec::new(), tokio::task::JoinSet::new());
    for _ in 0..count {
        let job = worker.next().await?.ok_or("no job")?;
        late.extend(Item::due(&job).map(|due| due.elapsed()).transpose()?);
        acks.spawn(job.done());
        while let Some(ack) = acks.try_join_next() {
            ack??;
        }
    }
    while let Some(ack) = acks.join_next().await {
        ack??;
    }
    worker.close().await?;
    Ok(late)
}

/// Returns how many items a second are published and worked off.
async fn rate(topic: &Topic<Bytes>) -> Result<f64> {
    let (publisher, started) = (topic.publisher(), Instant::now());
    tokio::try_join!(
        publish(&publisher, ROUND_ITEMS, |item, _| item),
        work(topic, ROUND_ITEMS)
    )?;
    Ok(ROUND_ITEMS as f64 / started.elapsed().as_secs_f64())
}

/// What the servers take for a stream of items.
struct Cost {
    items_per_second: f64,
    /// The most resident memory that any server had, in MiB.
    peak_mib: f64,
    /// The processor time of all servers for one item, in microseconds.
    processor_us: f64,
}

/// Publishes at most [`IDS_PER_SECOND`] items a second for the time of a `round`.
async fn paced(
    topic: &Topic<Bytes>,
    fleet: &Fleet,
    round: Duration,
    options: impl Fn(Publish, usize) -> Publish,
) -> Result<Cost> {
    let processor_time = || {
        fleet
            .processor_times()
            .map(|times| times.iter().sum::<Duration>())
    };
    let (before, started) = (processor_time()?, Instant::now());
    let publisher = topic.publisher();
    let mut count = 0;
    let mut peak_mib = 0.0;
    while started.elapsed() < round {
        let step = IDS_PER_SECOND as usize / 4;
        publish(&publisher, step, |item, nth| options(item, count + nth)).await?;
        count += step;
        peak_mib = fleet.resident_mib()?.into_iter().fold(peak_mib, f64::max);
        let due = Duration::from_secs(count as u64) / IDS_PER_SECOND;
        sleep(due.saturating_sub(started.elapsed())).await;
    }
    let used = processor_time()?.saturating_sub(before);
    Ok(Cost {
        items_per_second: count as f64 / started.elapsed().as_secs_f64(),
        peak_mib,
        processor_us: used.as_secs_f64() * 1e6 / count as f64,
    })
}

/// Returns how many items a second the servers take at most, while the paced ones continue. The
/// further items have no ids, because a topic has no room for more.
async fn top_rate(
    topic: &Topic<Bytes>,
    fleet: &Fleet,
    round: Duration,
    options: impl Fn(Publish, usize) -> Publish,
) -> Result<f64> {
    let publisher = topic.publisher();
    let batch = async || publish(&publisher, ROUND_ITEMS, |item, _| item).await;
    let flood = load::rate(round, [batch]);
    let (paced, batches_per_second) = tokio::try_join!(paced(topic, fleet, round, options), flood)?;
    Ok(paced.items_per_second + batches_per_second * ROUND_ITEMS as f64)
}

/// Compares the same stream of items without ids, for `--seconds`, and with ids.
pub(super) async fn ids(network: &Network, options: &Options, fleet: &Fleet) -> Result<()> {
    let config = Config::default()
        .with_max_bytes(256 << 20)
        .when_full(WhenFull::DropOldest);
    let topic = Topic::<Bytes>::with_config(network, "ids", config);
    let round = options.window();
    let without = paced(&topic, fleet, round, |item, _| item).await?;
    let with_id = |item: Publish, nth: usize| item.id(nth.to_le_bytes());
    let with = paced(&topic, fleet, ID_ROUND, with_id).await?;
    let with_further_id = |item, nth| with_id(item, usize::MAX - nth);
    let top_with = top_rate(&topic, fleet, round, with_further_id).await?;
    // This comes last, because a server keeps the memory that a flood has taken.
    paced(&topic, fleet, ID_ROUND, |item, _| item).await?;
    let top_without = top_rate(&topic, fleet, round, |item, _| item).await?;
    for (name, cost, top) in [
        ("without", &without, top_without),
        ("with", &with, top_with),
    ] {
        println!(
            "{name} ids: {:.0} items a second, {:.2} µs of the servers' processors each, at most {:.0} MiB; top rate {top:.0}",
            cost.items_per_second, cost.processor_us, cost.peak_mib
        );
    }
    println!(
        "ids cost a server {:.0} MiB (goal: 300), and leave {:.2} of its top rate (goal: 0.9)",
        with.peak_mib - without.peak_mib,
        top_with / top_without
    );
    Ok(())
}

pub(super) async fn delays(network: &Network, options: &Options, fleet: &Fleet) -> Result<()> {
    let [plain, delayed] = ["plain", "delayed"].map(|name| Topic::<Bytes>::new(network, name));
    let memory = async || -> Result<f64> {
        sleep(SETTLE).await;
        fleet.mean_resident_mib()
    };
    let with_id = |item: Publish, nth: usize| item.id(nth.to_le_bytes());
    publish(&plain.publisher(), options.items, with_id).await?;
    plain.reset_group("work", Start::Now).await?;
    delayed.worker("work").online().await?;
    let (before, publisher) = (memory().await?, delayed.publisher());
    let tomorrow = |item, nth| with_id(item, nth).after(Duration::from_hours(24));
    publish(&publisher, options.items, tomorrow).await?;
    let after = memory().await?;
    println!(
        "{} delayed items with ids: {:.0} MiB more than the {before:.0} after as many plain ones (goal: 100 for a million)",
        options.items,
        after - before
    );

    let mut ratios = Vec::new();
    for _ in 0..ROUNDS {
        let (without, with) = (rate(&plain).await?, rate(&delayed).await?);
        println!("  items a second: {without:.0} in another topic, {with:.0} in theirs");
        ratios.push(with / without);
    }
    println!(
        "other work keeps {:.2} of its rate (goal: 0.9)",
        median_of(&mut ratios)
    );
    println!("after that work: {:.0} MiB more", memory().await? - before);

    let (first, count) = (
        SystemTime::now() + SETTLE,
        options.seconds * DUE_PER_SECOND as usize,
    );
    let due =
        |item: Publish, nth| item.at(first + Duration::from_secs(nth as u64) / DUE_PER_SECOND);
    let ((), mut late) = tokio::try_join!(publish(&publisher, count, due), work(&delayed, count))?;
    let [median, p99] = [50, 99].map(|percent| percentile(&mut late, percent));
    println!(
        "{DUE_PER_SECOND} due items a second start after {median:.1?}, p99 {p99:.1?} (goal: 100 ms)"
    );
    Ok(())
}

fn loopback_bytes() -> Result<u64> {
    Ok(fs::read_to_string("/sys/class/net/lo/statistics/rx_bytes")?
        .trim()
        .parse()?)
}

/// Returns the number of items, and the bytes that loopback has carried meanwhile in both directions.
async fn read(mut reader: Reader<Bytes>) -> Result<(u64, u64)> {
    let (before, mut count) = (loopback_bytes()?, 0);
    while reader.next().await?.is_some() {
        count += 1;
    }
    Ok((count, loopback_bytes()? - before))
}

pub(super) async fn filters(network: &Network, options: &Options, _: &Fleet) -> Result<()> {
    let topic = Topic::<Bytes>::new(network, "tenants");
    publish(&topic.publisher(), options.items, |item, nth| {
        item.key(format!("{:03}", nth % 1_000))
    })
    .await?;
    sleep(SETTLE).await;
    let reader = || topic.reader(Start::First).until_end();
    let (all, few) = (read(reader()).await?, read(reader().with_key("007")).await?);
    println!(
        "a reader of {} of {} items receives {:.2} % of the bytes (goal: at most 2)",
        few.0,
        all.0,
        100.0 * few.1 as f64 / all.1 as f64
    );
    Ok(())
}

pub(super) async fn fixture() -> Result<()> {
    let mut times = Vec::new();
    for _ in 0..21 {
        let started = Instant::now();
        let network = TestNetwork::start().await?;
        let ready = started.elapsed();
        Topic::<Bytes>::new(&network, "first")
            .publisher()
            .publish(VALUE)
            .await?;
        times.push((ready, started.elapsed()));
        network.close().await?;
    }
    let (mut ready, mut stored): (Vec<_>, Vec<_>) = times.into_iter().unzip();
    println!(
        "a test's network is ready after {:.0?}, at most {:.0?} (goal: 300 ms), and has stored an item after {:.0?}",
        percentile(&mut ready, 50),
        percentile(&mut ready, 100),
        percentile(&mut stored, 50),
    );
    Ok(())
}
