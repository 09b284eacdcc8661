//! The loads of a client process on a topic.

use {
    super::{
        job::{Job, Measured, Result, TopicTask},
        method,
    },
    mosaik::{
        Bytes, Network,
        futures::future::try_join_all,
        topics::{Config, Start, Topic},
    },
    std::time::Instant,
};

pub(super) fn open(network: &Network) -> Topic<Bytes> {
    Topic::with_config(
        network,
        "compare",
        Config::default().with_max_bytes(1 << 40),
    )
}

pub(super) async fn fill(topic: &Topic<Bytes>, items: usize, bytes: usize) -> Result<()> {
    let (publisher, value) = (topic.publisher(), method::payload(bytes));
    for _ in 0..items / method::FILL_BATCH {
        try_join_all((0..method::FILL_BATCH).map(|_| publisher.publish(&value).send())).await?;
    }
    Ok(())
}

/// Returns the items read per second.
pub(super) async fn replay(topic: &Topic<Bytes>, items: usize) -> Result<f64> {
    let (started, mut reader) = (Instant::now(), topic.reader(Start::First).until_end());
    for offset in 0..items as u64 {
        reader
            .next()
            .await?
            .filter(|item| item.offset() == offset)
            .ok_or("an item is missing")?;
    }
    Ok(items as f64 / started.elapsed().as_secs_f64())
}

pub(super) async fn run(network: &Network, job: &Job, task: TopicTask) -> Result<Measured> {
    let topic = open(network);
    fill(&topic, task.items(), job.bytes).await?;
    match task {
        TopicTask::Publish => {
            let publisher = topic.publisher();
            method::writes(job, move |_, value| {
                let sent = publisher.publish(value).send();
                async move { Ok(sent.await.map(drop)?) }
            })
            .await
        }
        TopicTask::Replay => Ok(Measured::new(replay(&topic, task.items()).await?)),
        TopicTask::Work { at_once } => {
            let worker = || {
                let worker = topic.worker("workers").with_prefetch(at_once as u32);
                futures::stream::try_unfold(worker, |mut worker| async move {
                    Ok(worker
                        .next()
                        .await?
                        .map(|job| (async move { Ok(job.done().await?) }, worker)))
                })
            };
            method::work(
                [(); method::WORKERS].map(|()| worker()),
                task.items(),
                at_once,
            )
            .await
        }
    }
}
