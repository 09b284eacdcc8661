//! The leader's task that moves one name's outputs from their outbox into the topic of all shards.
//!
//! The topic remembers the last link of each shard, and stores only a batch that follows it. So
//! the task keeps nothing: it asks for that link, and sends what comes after it.

use {
    super::{
        adapter::{ReplicaAnswer, ReplicaQuery},
        export::{self, Publishers},
        host::Host,
        leading::Task,
        unstored::Unstored,
    },
    crate::machines::{Error, raw::Raw},
    core::time::Duration,
    mosaik_groups::Consistency,
    mosaik_machines::{Backlog, Entry, Keyed, Link, NamedPage, Output, Status},
    mosaik_topics::{Error as TopicError, Publisher, Topic, state::Span},
    std::sync::Arc,
    tokio::{sync::watch, time::sleep},
};

/// The pause after the topic has refused a batch. A full topic can do so for a long time.
const RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Feed {
    pub(super) host: Host,
    pub(super) name: &'static str,
    pub(super) topic: Topic<Raw>,
    /// The machine's ticket rules, if it has any.
    pub(super) rules: Option<mosaik_topics::Config>,
    pub(super) unstored: Arc<Unstored>,
}

#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Machine(#[from] Error),
    #[error(transparent)]
    Topic(#[from] TopicError),
}

const fn numbers(link: Link) -> [u64; 4] {
    [link.count, link.previous, link.hash, link.time_ms]
}

impl Feed {
    pub(super) fn into_task(mut self) -> Task {
        self.topic = self.topic.with_timeout(export::TIMEOUT);
        let feed = Arc::new(self);
        Box::new(move |era| Box::pin(Arc::clone(&feed).run(era)))
    }

    #[mosaik_macros::precompiled]
    async fn run(self: Arc<Self>, era: u64) -> Result<(), String> {
        let stored = watch::Sender::new(Link::default());
        let entry = |link| Entry::Published {
            era,
            name: self.name.to_owned(),
            link,
        };
        let publishing = async {
            loop {
                match self.publish(&stored).await {
                    Ok(()) => return Ok(()),
                    Err(Failure::Machine(why)) => return Err(why.to_string()),
                    // The servers may still be starting, which matters only once outputs wait.
                    Err(Failure::Topic(TopicError::Unavailable(_) | TopicError::Unknown(_)))
                        if !self.has_backlog() => {}
                    Err(Failure::Topic(why)) => self.unstored.fail(self.topic.name(), &why),
                }
                sleep(RETRY_DELAY).await;
            }
        };
        tokio::select! {
            failed = publishing => failed,
            failed = export::record_stored(&self.host, stored.subscribe(), entry) => failed,
        }
    }

    fn backlog(&self, status: &Status) -> Backlog {
        status.named.get(self.name).copied().unwrap_or_default()
    }

    fn has_backlog(&self) -> bool {
        self.backlog(&self.host.status.borrow()).waiting > 0
    }

    async fn read(&self, after: Link, consistency: Consistency) -> Result<NamedPage, Error> {
        let question = ReplicaQuery::NamedOutputs(self.name, after);
        match self.host.ask(question, consistency).await? {
            ReplicaAnswer::NamedPage(page) => Ok(page),
            _ => unreachable!("named outputs come in a page"),
        }
    }

    /// Stores `outputs` if the topic's last link is `after`, and otherwise returns that link. Waits
    /// while the topic is full.
    async fn send(
        &self,
        publisher: &Publisher<Raw>,
        after: Link,
        outputs: &[Output<Keyed>],
    ) -> Result<Option<Link>, TopicError> {
        let span = Span {
            writer: self.host.shard.index,
            after: numbers(after),
            last: numbers(outputs.last().map_or(after, |last| last.link)),
        };
        let item = |Output { value, .. }: &Output<Keyed>| {
            let item = publisher.publish(Raw(value.output.bytes.clone()));
            item.key(&value.key)
        };
        loop {
            let sent = publisher.batch(outputs.iter().map(item)).feed(span);
            match sent.await {
                Err(why @ TopicError::Full { .. }) => self.unstored.fail(self.topic.name(), &why),
                other => {
                    return Ok(other?.map(|[count, previous, hash, time_ms]| Link {
                        count,
                        previous,
                        hash,
                        time_ms,
                    }));
                }
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Makes the topic the machine's, and returns its last link from this shard.
    async fn open(&self, publishers: &mut Publishers) -> Result<Link, Failure> {
        if let Some(rules) = &self.rules {
            export::protect(&self.topic, rules.clone()).await?;
        }
        // Declare the type of every version, oldest first. Some shard may still have outputs of an
        // earlier one, which the topic would refuse after a type that it cannot read.
        let mut versions = self.host.status.borrow().versions.clone();
        versions.dedup_by(|later, earlier| later.output() == earlier.output());
        let mut last = Link::default();
        for types in &versions {
            let other = self.send(publishers.of(types), last, &[]).await?;
            last = other.unwrap_or(last);
        }
        Ok(last)
    }

    /// Publishes outputs until the member stops, and sends the last one that needs no further
    /// attempt to `stored`.
    async fn publish(&self, stored: &watch::Sender<Link>) -> Result<(), Failure> {
        if !self.host.wait_for(|status| status.serving().is_ok()).await {
            return Ok(());
        }
        let mut publishers = Publishers::new(&self.topic);
        let mut last = self.open(&mut publishers).await?;
        let mut max_count = usize::MAX;
        loop {
            let mut page = self.read(last, Consistency::Weak).await?;
            if page.is_mismatch {
                page = self.read(last, Consistency::Strong).await?;
            }
            // A page is sorted by version. Publish only the outputs of its first, earliest version.
            let types = page.types.first().cloned();
            let types = types.map_or_else(|| self.host.types(), Ok)?;
            let count = page
                .outputs
                .partition_point(|output| output.value.output.types == types.id());
            let outputs = &page.outputs[..count.min(max_count)];
            // Even an empty batch confirms a mismatch, because a later leader may have moved on.
            if page.is_mismatch || !outputs.is_empty() {
                match self.send(publishers.of(&types), last, outputs).await {
                    Ok(None) => {}
                    Ok(Some(other)) => {
                        last = other;
                        continue;
                    }
                    // The topic has been configured to hold less than a page.
                    Err(TopicError::TooLarge { .. }) if outputs.len() > 1 => {
                        max_count = outputs.len() / 2;
                        continue;
                    }
                    Err(why) => return Err(why.into()),
                }
            }
            self.unstored.succeed(self.topic.name());
            if page.is_mismatch {
                self.unstored.report_rewound(self.topic.name());
            }
            let sent = outputs.last().map(|output| output.link);
            let done = sent.unwrap_or(page.after);
            last = sent.unwrap_or(last);
            if self.has_backlog() {
                stored.send_replace(done);
            }
            let has_more = |status: &Status| self.backlog(status).last != done;
            if !self.host.wait_for(has_more).await {
                return Ok(());
            }
        }
    }
}
