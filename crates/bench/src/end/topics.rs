//! The loads of a client process on a topic.

use {
    super::{
        job::{Job, Measured, Result, TopicTask},
        method,
    },
    mosaik::{
        Bytes, Network,
        futures::{StreamExt, TryStreamExt, future::try_join_all, stream},
        topics::{Config, MAX_ITEM_BYTES, Start, Topic},
    },
    std::{sync::Arc, time::Instant},
};

const CREATED_AT_ONCE: usize = 64;
/// The largest item, less the prefix of its length.
const FLOOD_BYTES: usize = MAX_ITEM_BYTES - 8;
const FLOOD_AT_ONCE: usize = 4;

/// Creates the job's objects, numbered from 0.
pub(super) async fn populate(job: &Job, create: impl AsyncFn(usize) -> Result<()>) -> Result<()> {
    let created = stream::iter(0..job.objects).map(|number| create(number));
    created
        .buffer_unordered(CREATED_AT_ONCE)
        .try_collect()
        .await
}

fn large() -> Config {
    Config::default().with_max_bytes(1 << 40)
}

pub(super) fn open(network: &Network) -> Topic<Bytes> {
    Topic::with_config(network, "compare", large())
}

/// Creates a topic by publishing one item.
pub(super) async fn create(network: &Network, number: usize) -> Result<()> {
    let topic = Topic::<Bytes>::new(network, &format!("topic-{number}"));
    topic.publisher().publish(method::payload(8)).await?;
    Ok(())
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

async fn publish(network: &Network, job: &Job, topic: Topic<Bytes>) -> Result<Measured> {
    let others = (1..job.objects).map(|it| Topic::new(network, &format!("topic-{it}")));
    let publishers: Arc<[_]> = others.chain([topic]).map(|it| it.publisher()).collect();
    try_join_all(publishers.iter().map(|it| it.publish(Bytes::new()).send())).await?;
    method::writes(job, move |topic, _, value| {
        let sent = publishers[topic].publish(value).send();
        async move { Ok(sent.await.map(drop)?) }
    })
    .await
}

pub(super) async fn run(network: &Network, job: &Job, task: TopicTask) -> Result<Measured> {
    let topic = open(network);
    fill(&topic, task.items(), job.bytes).await?;
    match task {
        TopicTask::Publish => publish(network, job, topic).await,
        TopicTask::BesideFlood => {
            let other = super::node_beside(network).await?;
            let flooded = Topic::<Bytes>::with_config(&other, "flood", large()).publisher();
            let value = method::payload(FLOOD_BYTES);
            flooded.publish(&value).await?;
            let items = stream::repeat_with(|| flooded.publish(&value).send());
            let flood = items.buffered(FLOOD_AT_ONCE).try_for_each(async |_| Ok(()));
            tokio::select! {
                measured = publish(network, job, topic) => measured,
                ended = flood => Err(format!("the flood has ended: {ended:?}").into()),
            }
        }
        TopicTask::Create => {
            let create = async |number| create(network, number).await;
            populate(job, create).await?;
            method::creations(job, create).await
        }
        TopicTask::Replay => Ok(Measured::new(replay(&topic, task.items()).await?)),
        TopicTask::Work { at_once } => {
            let worker = || {
                let worker = topic.worker("workers").with_prefetch(at_once as u32);
                stream::try_unfold(worker, |mut worker| async move {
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
