//! The leader's task that moves outputs from the replicated outbox into the machine's topic.
//!
//! Each item's id is its link in the chain of outputs, so the topic drops the items that an earlier
//! leader has stored. A topic forgets old ids, so each batch also states the topic's expected end.
//! A leader that was paused then fails, instead of appending old outputs.
//!
//! `feed` does the same for named outputs, and shares the rest of this module.

use {
    super::{host::Host, leading::Task, unstored::Unstored},
    crate::machines::{Types, raw::Raw, wire::LINK_HEADER},
    core::time::Duration,
    mosaik_groups::Consistency,
    mosaik_machines::{Entry, Output},
    mosaik_topics::{Publisher, Topic},
    std::sync::Arc,
    tokio::{sync::watch, time::sleep},
};

/// The shortest time between two entries that remove stored outputs from the outbox.
const RECORD_STORED_INTERVAL: Duration = Duration::from_millis(250);
/// How long the topic may be unavailable before that is a problem.
pub(super) const TIMEOUT: Duration = Duration::from_secs(10);

/// A topic, and its publisher for the outputs of the version that was last published.
pub(super) struct Publishers {
    topic: Topic<Raw>,
    current: Option<(Types, Publisher<Raw>)>,
}

impl Publishers {
    pub(super) fn new(topic: &Topic<Raw>) -> Self {
        Self {
            topic: topic.clone(),
            current: None,
        }
    }

    pub(super) fn of(&mut self, types: &Types) -> &Publisher<Raw> {
        self.current.take_if(|(known, _)| known != types);
        let (_, publisher) = self.current.get_or_insert_with(|| {
            let shape = Arc::clone(types.output());
            let shaped = self.topic.clone().with_encoded_shape(shape);
            (types.clone(), shaped.publisher())
        });
        publisher
    }
}

pub(super) fn task(host: Host, topic: Topic<Raw>, unstored: Arc<Unstored>) -> Task {
    let topic = topic.with_timeout(TIMEOUT);
    Box::new(move |era| {
        let unstored = Arc::clone(&unstored);
        Box::pin(export(host.clone(), topic.clone(), unstored, era))
    })
}

/// Gives the machine's ticket rules to a topic that predates them.
pub(super) async fn protect(
    topic: &Topic<Raw>,
    rules: mosaik_topics::Config,
) -> Result<(), mosaik_topics::Error> {
    match topic.status().await {
        // A server is refused only if it declares other rules than the topic has.
        Err(mosaik_topics::Error::NotAllowed(_)) => topic.configure(rules).await,
        Err(mosaik_topics::Error::NotFound) => Ok(()),
        status => status.map(drop),
    }
}

/// Returns the task that calls [`protect`].
pub(super) fn apply_ticket_rules(topic: Topic<Raw>, rules: mosaik_topics::Config) -> Task {
    Box::new(move |_| {
        let (topic, rules) = (topic.clone(), rules.clone());
        Box::pin(async move {
            protect(&topic, rules).await.map_err(|why| {
                format!(
                    "the topic {:?} may lack the machine's ticket rules: {why}",
                    topic.name()
                )
            })
        })
    })
}

#[mosaik_macros::precompiled]
async fn export(
    host: Host,
    topic: Topic<Raw>,
    unstored: Arc<Unstored>,
    era: u64,
) -> Result<(), String> {
    let stored = watch::Sender::new(0);
    let entry = |count| Entry::Stored { era, count };
    tokio::select! {
        failed = publish(&host, &topic, &unstored, &stored) => failed,
        failed = record_stored(&host, stored.subscribe(), entry) => failed,
    }
}

/// Proposes the `entry` that removes outputs from their outbox, whenever `stored` has advanced.
pub(super) async fn record_stored<T: Copy + Send + Sync>(
    host: &Host,
    mut stored: watch::Receiver<T>,
    entry: impl Fn(T) -> Entry + Send,
) -> Result<(), String> {
    while stored.changed().await.is_ok() {
        let entry = entry(*stored.borrow_and_update());
        let noted = host.propose(&entry).await;
        noted.map_err(|why| why.to_string())?;
        sleep(RECORD_STORED_INTERVAL).await;
    }
    Ok(())
}

/// Publishes outputs, and sends the number of those that the topic has to `stored`.
async fn publish(
    host: &Host,
    topic: &Topic<Raw>,
    unstored: &Unstored,
    stored: &watch::Sender<u64>,
) -> Result<(), String> {
    let (mut status, mut sent, mut end) = (host.status.clone(), 0, 0);
    let mut consistency = Consistency::Strong;
    let mut publishers = Publishers::new(topic);
    loop {
        let waiting = status.wait_for(|status| {
            status.has_topic && status.held_outputs > 0 && status.outputs > sent
        });
        if waiting.await.is_err() {
            return Ok(());
        }
        let found = host.page(sent, consistency).await;
        let page = found.map_err(|why| why.to_string())?;
        consistency = Consistency::Weak;
        let Some(types) = page.types.first() else {
            continue;
        };
        let publisher = publishers.of(types);
        // A page is sorted by version. Publish only the outputs of its first, earliest version.
        let count = page
            .outputs
            .partition_point(|output| output.value.types == types.id());
        let outputs = &page.outputs[..count];
        let item = |Output { link, value }: &Output| {
            let link = link.to_string();
            let item = publisher.publish(Raw(value.bytes.clone()));
            item.id(&link).header(LINK_HEADER, &link)
        };
        match publisher
            .batch(outputs.iter().map(item))
            .expect_end(end)
            .of_machine()
            .await
        {
            Ok(offsets) => {
                end = offsets.iter().fold(end, |end, offset| end.max(offset + 1));
                sent = outputs.last().map_or(sent, |last| last.link.count);
                stored.send_replace(sent);
                unstored.succeed(topic.name());
            }
            Err(mosaik_topics::Error::Conflict { next, .. }) => {
                (end, consistency) = (next, Consistency::Strong);
            }
            Err(why) => {
                unstored.fail(topic.name(), &why);
                return Err(why.to_string());
            }
        }
    }
}
