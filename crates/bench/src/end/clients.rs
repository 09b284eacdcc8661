//! The loads of a client process on three servers.

use {
    super::{
        job::{BEGUN, ENDED, Job, Measured, Result, Task},
        method,
    },
    mosaik::{
        Bytes, CollectionConfig, Network,
        collections::{Error, Map, Update},
        futures::{StreamExt, future::try_join_all},
    },
    std::time::{Duration, Instant},
};

const NODES: usize = 20;
const WATCHERS_PER_NODE: usize = 100;
const CHANGES: usize = 20;
const ENTRIES: u32 = 1_000_000;
const BATCH: u32 = 50_000;
const IDLE_TIME: Duration = Duration::from_secs(20);

pub(super) async fn run(network: &Network, job: &Job, task: Task) -> Result<Measured> {
    if task == Task::Idle {
        return idle(network, job).await;
    }
    let map = Map::<String, Bytes>::client(network, "compare");
    map.online().await?;
    map.extend(method::read_keys(job).map(|key| (key, method::payload(job.bytes))))
        .await?;
    let time = match task {
        Task::Watch => watch(network, job).await?,
        Task::Migrate => migrate(network).await?,
        _ => {
            return method::writes(job, move |_, key, value| {
                let map = map.clone();
                async move {
                    if task == Task::Write {
                        map.insert(key, value).await?;
                    } else {
                        map.get(method::read_key(&key)).await?.ok_or("no value")?;
                    }
                    Ok(())
                }
            })
            .await;
        }
    };
    Ok(Measured::new(time.as_secs_f64() * 1e6))
}

/// Gives the servers as many topics as maps, with one value each. The runner measures the servers.
async fn idle(network: &Network, job: &Job) -> Result<Measured> {
    super::topics::populate(job, async |number| {
        if number % 2 == 0 {
            return super::topics::create(network, number).await;
        }
        let map = Map::<String, u64>::client(network, format!("map-{number}").as_str());
        map.online().await?;
        map.insert("key".to_owned(), 1).await?;
        Ok(())
    })
    .await?;
    tokio::time::sleep(job.warm_up).await;
    println!("{BEGUN}");
    tokio::time::sleep(IDLE_TIME).await;
    println!("{ENDED}");
    // One operation is one second, so that its processor time is a share.
    Ok(Measured {
        operations: IDLE_TIME.as_secs(),
        ..Measured::new(0.0)
    })
}

async fn watch(network: &Network, job: &Job) -> Result<Duration> {
    let open = |node: &Network| Map::<String, Bytes>::client(node, "compare");
    let (mut nodes, mut watches) = (Vec::new(), Vec::new());
    for _ in 0..NODES {
        let node = super::node_beside(network).await?;
        for _ in 0..WATCHERS_PER_NODE {
            let mut watch = open(&node).changes_with_prefix("watched/");
            watch.next().await.ok_or("a watch has ended")??;
            watches.push(watch);
        }
        nodes.push(node);
    }
    let (map, mut longest) = (open(network), Duration::ZERO);
    for change in 0..CHANGES {
        let started = Instant::now();
        map.insert(format!("watched/{change}"), method::payload(job.bytes))
            .await?;
        try_join_all(
            watches
                .iter_mut()
                .map(async |watch| match watch.next().await {
                    Some(Ok(Update::Changed { .. })) => Ok(()),
                    _ => Err("a watcher has missed a change"),
                }),
        )
        .await?;
        longest = longest.max(started.elapsed());
    }
    Ok(longest)
}

async fn migrate(network: &Network) -> Result<Duration> {
    type Old = Map<String, u32>;
    type New = Map<String, u64>;
    let (old, config) = (Old::client(network, "large"), CollectionConfig::default);
    old.online().await?;
    for first in (0..ENTRIES).step_by(BATCH as usize) {
        old.extend((first..first + BATCH).map(|number| (format!("key-{number}"), number)))
            .await?;
    }
    let widening =
        config().migrating_from::<Old, New>(config(), |(key, value)| Ok((key, value.into())));
    let new = New::client_with_config(network, "large", widening);
    let (mut added, mut written_at) = (0, Instant::now());
    loop {
        match old.add("key-0".to_owned(), 1).await {
            Ok(_) => (added, written_at) = (added + 1, Instant::now()),
            Err(Error::Migrated(..)) => break,
            Err(error) => return Err(error.into()),
        }
    }
    new.online().await?;
    new.add("key-0".to_owned(), 1).await?;
    let pause = written_at.elapsed();
    if (new.len().await?, new.get("key-0").await?) != (ENTRIES as usize, Some(added + 1)) {
        return Err("the migration has lost a write".into());
    }
    Ok(pause)
}
