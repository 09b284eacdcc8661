//! One client's reads, alone and beside a process that holds its shares of the servers.

use {
    super::Options,
    crate::{
        child::own_command,
        end::job::Result,
        fleet::{Fleet, READY_TIMEOUT},
        load::{repeat, timed},
        measure::{Counter, percentile},
        nodes,
    },
    futures::{
        StreamExt,
        future::{LocalBoxFuture, try_join_all},
        stream::FuturesUnordered,
    },
    iroh::EndpointAddr,
    mosaik::{
        Bytes, Network,
        collections::{Lock, Map},
        keepers::Role,
        topics::{Start, Topic},
    },
    std::time::{Duration, Instant},
    testkit::{Process, piped},
    tokio::time::sleep,
};

const MAP: &str = "shared";
/// The map must exceed the transport's windows, or a slow listing would hold nothing on the server.
const ENTRIES: usize = 2_048;
const VALUE_BYTES: usize = 16 << 10;
/// Twice what a server sends at once. With the next three, nearly all of a peer's 2,048 calls.
const LISTINGS: usize = 128;
const WATCHES: usize = 900;
const READERS: usize = 900;
const LOCK_WAITERS: usize = 64;
/// A peer's share of a topic's new sessions, and the pace at which that share is renewed.
const SESSIONS: usize = 1_024;
const SESSION_INTERVAL: Duration = Duration::from_millis(30);
const BATCH: usize = 32;
const SETTLE: Duration = Duration::from_secs(4);

pub(super) async fn run(network: &Network, options: &Options, _: &Fleet) -> Result<()> {
    let map = Map::<String, Bytes>::client(network, MAP);
    map.online().await?;
    let value = Bytes::from(vec![7; VALUE_BYTES]);
    for first in (0..ENTRIES).step_by(BATCH) {
        map.extend((first..first + BATCH).map(|key| (key.to_string(), value.clone())))
            .await?;
    }
    map.insert("small".to_owned(), value.slice(..256)).await?;
    sleep(SETTLE).await;

    let window = options.window();
    let alone = Box::pin(reads(network, "alone", window)).await?;
    let words = ["servers", "greedy", &nodes::seed(network)];
    let greedy = Process::start(piped(own_command().args(words)));
    let holdings = greedy.written_within(READY_TIMEOUT, |lines| lines.first().cloned());
    let holdings =
        holdings.ok_or_else(|| format!("the greedy client has failed: {:?}", greedy.said()))?;
    println!("{holdings}");
    let beside = Box::pin(reads(network, "beside it", window)).await?;
    println!(
        "ratio of the p99: {:.2} (goal: at most 3)",
        beside.div_duration_f64(alone)
    );
    let failures = greedy.said();
    if let Some(first) = failures.first() {
        println!(
            "{} of the greedy client's calls have failed, the first with: {first}",
            failures.len()
        );
    }
    Ok(())
}

/// Returns the 99th percentile of consecutive reads.
async fn reads(network: &Network, state: &str, window: Duration) -> Result<Duration> {
    let map = Map::<String, Bytes>::client(network, MAP);
    map.online().await?;
    let get = async || -> Result<Bytes> { Ok(map.get("small").await?.ok_or("no value")?) };
    let mut times = repeat(|elapsed| elapsed >= window, async || timed(get()).await).await?;
    let [median, p99] = [50, 99].map(|percent| percentile(&mut times, percent));
    let before = Instant::now();
    map.with_prefix("small").next().await.ok_or("no entry")??;
    println!(
        "{state}: {} reads, median {median:.2?}, p99 {p99:.2?}; one listing {:.2?}",
        times.len(),
        before.elapsed()
    );
    Ok(p99)
}

async fn open_session(topic: &Topic<u64>) -> Result<()> {
    let publisher = topic.publisher();
    publisher.publish(0_u64).await?;
    Ok(())
}

/// Runs the greedy client, which prints a line once it holds its shares.
pub(super) async fn take_all(seed: EndpointAddr) -> Result<()> {
    let network = nodes::seeded(Some(seed))
        .with_role(Role::Client)
        .build()
        .await?;
    let map = Map::<String, Bytes>::client(&network, MAP);
    map.online().await?;
    let [quiet, busy] = ["quiet", "busy"].map(|name| Topic::<u64>::new(&network, name));
    open_session(&quiet).await?;
    for _ in 0..SESSIONS / BATCH {
        try_join_all((0..BATCH).map(|_| open_session(&busy))).await?;
    }
    let (lock, listings) = (Lock::client(&network, "held"), Counter::default());
    lock.online().await?;
    let _guard = lock.acquire().await?;

    let mut calls = FuturesUnordered::<LocalBoxFuture<'_, Result<()>>>::new();
    for _ in 0..WATCHES {
        let mut watch = map.changes_with_prefix("quiet/");
        watch.next().await.ok_or("a watch has ended")??;
        calls.push(Box::pin(async move {
            while let Some(update) = watch.next().await {
                update?;
            }
            Ok(())
        }));
    }
    for _ in 0..READERS {
        let mut reader = quiet.reader(Start::First);
        reader.next().await?.ok_or("no item")?;
        calls.push(Box::pin(async move { Ok(reader.next().await.map(drop)?) }));
    }
    for _ in 0..LOCK_WAITERS {
        calls.push(Box::pin(async { Ok(lock.acquire().await.map(drop)?) }));
    }
    for _ in 0..LISTINGS {
        calls.push(Box::pin(async {
            let mut listing = map.entries();
            listing.next().await.ok_or("no entry")??;
            listings.add(1);
            while let Some(entry) = listing.next().await {
                entry?;
                sleep(Duration::from_millis(500)).await;
            }
            Ok(())
        }));
    }
    calls.push(Box::pin(async {
        loop {
            open_session(&busy).await?;
            sleep(SESSION_INTERVAL).await;
        }
    }));
    calls.push(Box::pin(async {
        sleep(2 * SETTLE).await;
        println!(
            "a greedy client has {} of {LISTINGS} slow listings, {WATCHES} watches, {READERS} waiting readers, \
             {LOCK_WAITERS} waiters for a lock and {SESSIONS} sessions",
            listings.get()
        );
        Ok(())
    }));
    while let Some(outcome) = calls.next().await {
        if let Err(error) = outcome {
            eprintln!("{error}");
        }
    }
    Ok(())
}
