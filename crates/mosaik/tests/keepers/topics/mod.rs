//! Topics, through the public API. The tool's tests run seeded histories of faults on real servers.

mod access;
mod features;
mod files;
mod handles;
mod logs;
mod many;

use {
    super::{Running, Site},
    crate::support::{succeeds, within},
    mosaik::{
        Datum, Network,
        futures::future::try_join_all,
        inspect::TopicReport,
        keepers::Server,
        topics::{Job, Start, Topic, Worker},
    },
};

pub(super) async fn one_server() -> (Site, Running, Network) {
    let site = Site::new().await;
    let (server, client) = (
        Running::start(site.keeper("a", 1), Server::new()).await,
        site.client().await,
    );
    (site, server, client)
}

async fn publish<T: Datum>(topic: &Topic<T>, items: impl IntoIterator<Item = T>) -> Vec<u64> {
    let publisher = topic.publisher();
    succeeds(
        "publishing",
        try_join_all(items.into_iter().map(|item| publisher.publish(item).send())),
    )
    .await
}

async fn read<T: Datum>(topic: &Topic<T>, start: Start) -> Vec<T> {
    let (mut reader, mut items) = (topic.reader(start).until_end(), Vec::new());
    while let Some(item) = succeeds("reading", reader.next()).await {
        items.push(item.into_value());
    }
    items
}

async fn job<T: Datum>(worker: &mut Worker<T>) -> Job<T> {
    succeeds("a job", worker.next()).await.unwrap()
}

async fn until_status<T>(topic: &Topic<T>, holds: impl Fn(&TopicReport) -> bool) {
    within("the status", async {
        while !holds(&topic.status().await.unwrap()) {
            tokio::time::sleep(core::time::Duration::from_millis(50)).await;
        }
    })
    .await;
}
