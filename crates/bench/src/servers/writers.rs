//! The loads on a [fleet](crate::fleet): steady writes that are timed and read back, and bulk data.

use {
    crate::{end::job::Result, fleet::READY_TIMEOUT, measure::percentile},
    futures::{TryStreamExt, future::try_join_all},
    mosaik::{
        Bytes, Network,
        collections::Map,
        topics::{Config, Start, Topic},
    },
    std::{
        collections::BTreeMap,
        fs::File,
        io::Read,
        ops::Range,
        time::{Duration, Instant},
    },
    tokio::{sync::watch, task::JoinHandle, time::sleep},
};

const TOPIC: &str = "steady-topic";
const MAP: &str = "steady-map";
const WRITE_INTERVAL: Duration = Duration::from_millis(5);
const VALUE_BYTES: usize = 256;
pub(super) const ITEM_BYTES: usize = 4 << 10;

/// When each write began and was acknowledged, including its repetitions.
pub(super) struct Writes(Vec<Range<Instant>>);

impl Writes {
    pub(super) fn merged(all: Vec<Self>) -> Self {
        Self(all.into_iter().flat_map(|writes| writes.0).collect())
    }

    /// Returns a percentile of the writes that overlap `window`.
    pub(super) fn percentile(&self, percent: usize, window: &Range<Instant>) -> Result<Duration> {
        let inside = self
            .0
            .iter()
            .filter(|write| write.end > window.start && write.start < window.end);
        let mut times: Vec<_> = inside.map(|write| write.end - write.start).collect();
        if times.is_empty() {
            return Err("nothing was written".into());
        }
        Ok(percentile(&mut times, percent))
    }
}

/// One writer of a topic and one of a map.
pub(super) struct Writers {
    running: watch::Receiver<()>,
    topic: JoinHandle<Result<Writes>>,
    map: JoinHandle<Result<Writes>>,
}

fn value(number: u64) -> Bytes {
    number.to_le_bytes().repeat(VALUE_BYTES / 8).into()
}

/// Writes consecutive numbers until `running` is closed. `write` must be safe to repeat.
pub(super) async fn keep_writing<F: Future<Output = Result<()>>>(
    running: watch::Sender<()>,
    interval: Duration,
    write: impl Fn(u64) -> F,
) -> Result<Writes> {
    let mut writes = Vec::new();
    while !running.is_closed() {
        let began = Instant::now();
        while let Err(error) = write(writes.len() as u64).await {
            if began.elapsed() > READY_TIMEOUT {
                return Err(error);
            }
            sleep(WRITE_INTERVAL).await;
        }
        writes.push(began..Instant::now());
        sleep(interval).await;
    }
    Ok(Writes(writes))
}

impl Writers {
    pub(super) async fn start(network: &Network) -> Result<Self> {
        let publisher = Topic::<Bytes>::new(network, TOPIC).publisher();
        let map = Map::<u64, Bytes>::client(network, MAP);
        publisher.online().await?;
        map.online().await?;
        let (sender, running) = watch::channel(());
        let publish = move |number: u64| {
            let sent = publisher
                .publish(value(number))
                .id(number.to_string())
                .send();
            async move { Ok(sent.await.map(drop)?) }
        };
        let insert = move |number| {
            let map = map.clone();
            async move { Ok(map.insert(number, value(number)).await.map(drop)?) }
        };
        Ok(Self {
            running,
            topic: tokio::spawn(keep_writing(sender.clone(), WRITE_INTERVAL, publish)),
            map: tokio::spawn(keep_writing(sender, WRITE_INTERVAL, insert)),
        })
    }

    /// Fails unless the servers have exactly the acknowledged writes.
    pub(super) async fn finish(self, network: &Network) -> Result<[(&'static str, Writes); 2]> {
        drop(self.running);
        let (published, inserted) = (self.topic.await??, self.map.await??);
        let expected = |writes: &Writes| (0..writes.0.len() as u64).map(value);
        let mut reader = Topic::<Bytes>::new(network, TOPIC)
            .reader(Start::First)
            .until_end();
        let mut items = Vec::new();
        while let Some(item) = reader.next().await? {
            items.push(item.into_value());
        }
        let map = Map::<u64, Bytes>::client(network, MAP);
        let entries: BTreeMap<_, _> = map.entries().try_collect().await?;
        println!(
            "read back {} of {} items and {} of {} entries",
            items.len(),
            published.0.len(),
            entries.len(),
            inserted.0.len()
        );
        if !expected(&published).eq(items) || !expected(&inserted).eq(entries.into_values()) {
            return Err("the servers' data differs from the acknowledged writes".into());
        }
        Ok([("topic", published), ("map", inserted)])
    }
}

/// Returns bytes that cannot be compressed or deduplicated.
pub(super) fn random_bytes(len: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

fn random_items(count: usize) -> Result<Vec<Bytes>> {
    Ok(random_bytes(count * ITEM_BYTES)?
        .chunks(ITEM_BYTES)
        .map(Bytes::copy_from_slice)
        .collect())
}

pub(super) async fn fill_topic(network: &Network, name: &str, items: usize) -> Result<()> {
    const AT_ONCE: usize = 512;
    let config = Config::default().with_max_bytes(1 << 40);
    let publisher = Topic::<Bytes>::with_config(network, name, config).publisher();
    for first in (0..items).step_by(AT_ONCE) {
        let batch = random_items(AT_ONCE.min(items - first))?;
        try_join_all(batch.iter().map(|item| publisher.publish(item).send())).await?;
    }
    Ok(())
}

pub(super) async fn fill_map(network: &Network, name: &str, entries: usize) -> Result<()> {
    const AT_ONCE: usize = 64;
    let map = Map::<u64, Bytes>::client(network, name);
    map.online().await?;
    for first in (0..entries).step_by(AT_ONCE) {
        let batch = random_items(AT_ONCE.min(entries - first))?;
        map.extend((first as u64..).zip(batch)).await?;
    }
    Ok(())
}
