//! Topics, with their readers and workers.

use {
    crate::{
        codec::{Codec, Data},
        exclusive::Exclusive,
        failure::{Failure, Result},
        job::{Claim, Job, Terms, Verdict},
        node::{Node, json, parse},
        operation::{Operation, Seconds},
        runtime::{Owned, in_background},
        settings::settings,
        tickets::{Validator, require},
    },
    core::time::Duration,
    futures::{FutureExt, TryFutureExt},
    mosaik::{
        Criteria,
        dynamic::Value,
        topics::{self, Config, Publisher, Start, WhenFull},
    },
    pyo3::prelude::*,
    std::{sync::OnceLock, time::SystemTime},
};

settings! {
    struct Settings {
        name: String,
        timeout: Seconds,
        max_bytes: Option<u64>,
        max_age: Option<Seconds>,
        drop_oldest: Option<bool>,
        publisher_tickets: Vec<Validator>,
        reader_tickets: Vec<Validator>,
        worker_tickets: Vec<Validator>,
    }
}

impl Settings {
    fn config(&self) -> Config {
        let config = self
            .max_bytes
            .into_iter()
            .fold(Config::default(), Config::with_max_bytes);
        let config = self
            .max_age
            .iter()
            .map(|it| it.0)
            .fold(config, Config::with_max_age);
        let config = self
            .drop_oldest
            .iter()
            .map(|it| {
                if *it {
                    WhenFull::DropOldest
                } else {
                    WhenFull::Refuse
                }
            })
            .fold(config, Config::when_full);
        let config = require(
            config,
            &self.publisher_tickets,
            Config::require_publisher_ticket,
        );
        let config = require(config, &self.worker_tickets, Config::require_worker_ticket);
        require(config, &self.reader_tickets, Config::require_reader_ticket)
    }
}

struct Position(Start);

impl FromPyObject<'_, '_> for Position {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, '_, PyAny>) -> PyResult<Self> {
        let start = match object.extract::<String>().as_deref() {
            Ok("first") => Ok(Start::First),
            Ok("now") => Ok(Start::Now),
            _ => object
                .extract()
                .map(Start::Offset)
                .or_else(|_| object.extract().map(Start::Time)),
        };
        Ok(Self(start.map_err(|_| {
            Failure::invalid(format_args!(
                "expected \"first\", \"now\", an offset or a datetime with a time zone, found {:?}",
                &*object
            ))
        })?))
    }
}

/// An item's value, offset, Unix time and key, and the origin of a dead letter.
type Item = (Data, u64, f64, Vec<u8>, Option<(String, u64, u32, String)>);

fn item(item: &topics::Item<Value>) -> Item {
    let time = item
        .time()
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    let origin = item.dead_letter().map(|it| {
        (
            it.group.clone(),
            it.offset,
            it.deliveries,
            it.reason.clone(),
        )
    });
    (
        Data(item.value().clone()),
        item.offset(),
        time.as_secs_f64(),
        item.key().to_vec(),
        origin,
    )
}

#[pyclass(frozen)]
pub(crate) struct Topic {
    node: Node,
    handle: Owned<topics::Topic<Value>>,
    publisher: Owned<OnceLock<Publisher<Value>>>,
}

impl Topic {
    fn of(node: &Node, topic: topics::Topic<Value>) -> Self {
        Self {
            node: node.clone(),
            handle: Owned::new(topic),
            publisher: Owned::new(OnceLock::new()),
        }
    }

    fn topic(&self) -> Result<topics::Topic<Value>> {
        self.node.with(|_| Ok(self.handle.clone()))
    }
}

#[pymethods]
impl Topic {
    #[new]
    fn new(node: &Node, codec: &Codec, settings: Settings) -> Result<Self> {
        node.with(|network| {
            let topic = topics::Topic::with_config(network, &settings.name, settings.config())
                .with_timeout(settings.timeout.0);
            Ok(Self::of(
                node,
                codec
                    .stored_shape()?
                    .into_iter()
                    .fold(topic, topics::Topic::with_shape),
            ))
        })
    }

    fn dead_letters(&self) -> Result<Self> {
        Ok(Self::of(&self.node, self.topic()?.dead_letters()))
    }

    /// Fails if one of `items` is too large, or if it has no hint and does not fit the topic's types.
    fn check(&self, codec: &Codec, items: Vec<Py<Data>>) -> Result<Operation> {
        let (_runtime, needs_types) = (
            self.node.enter()?,
            codec.shape().is_none() && !items.is_empty(),
        );
        let publisher = self
            .publisher
            .get_or_init(|| self.handle.publisher())
            .clone();
        Ok(self.node.read("a server", async move {
            if needs_types {
                publisher.online().await?;
            }
            items.iter().enumerate().try_for_each(|(at, item)| {
                let checked = publisher.check(&item.get().0);
                checked.map_err(|why| Failure::from(why).within(format_args!("[{at}]")))
            })
        }))
    }

    /// Submits an item at once, so that items keep the order of the calls.
    fn publish(&self, data: &Data, id: Option<&[u8]>, key: &[u8]) -> Result<Operation> {
        let _runtime = self.node.enter()?;
        let publish = self
            .publisher
            .get_or_init(|| self.handle.publisher())
            .publish(&data.0)
            .key(key);
        Ok(self.node.write(
            id.into_iter()
                .fold(publish, topics::Publish::id)
                .checked()?
                .send()
                .err_into(),
        ))
    }

    fn reader(
        &self,
        codec: &Codec,
        start: Position,
        r#where: Option<&str>,
        until_end: bool,
    ) -> Result<Reader> {
        let (_runtime, mut reader) = (self.node.enter()?, self.handle.reader(start.0));
        if let Some(text) = r#where {
            let criteria: Criteria = parse("criteria", text)?;
            if let Some(field) = codec.shape().and_then(|it| criteria.unknown_field(&it)) {
                return Err(Failure::invalid(format_args!(
                    "the items have no field {field:?}"
                )));
            }
            reader = reader.with_criteria(criteria);
        }
        Ok(Reader(Exclusive::new(
            &self.node,
            "reader",
            if until_end {
                reader.until_end()
            } else {
                reader
            },
        )?))
    }

    fn worker(
        &self,
        group: &str,
        start: Position,
        terms: Terms,
        prefetch: u32,
        until_empty: bool,
    ) -> Result<Worker> {
        let _runtime = self.node.enter()?;
        let (first, longest) = terms.backoff;
        let worker = self
            .handle
            .worker(group)
            .start(start.0)
            .with_lease(terms.lease.0)
            .backoff(first.0, longest.0)
            .with_max_attempts(terms.max_attempts.unwrap_or(u32::MAX))
            .with_prefetch(prefetch);
        let worker = if until_empty {
            worker.until_empty()
        } else {
            worker
        };
        let hand_back = |worker: topics::Worker<Value>| {
            worker
                .close()
                .unwrap_or_else(|why| tracing::warn!(%why, "failed to hand prefetched jobs back"))
        };
        Ok(Worker {
            handle: Exclusive::with_cleanup(&self.node, "worker", worker, hand_back)?,
            lease: terms.lease.0,
        })
    }

    fn status(&self) -> Result<Operation> {
        let topic = self.topic()?;
        Ok(self
            .node
            .read("a server", async move { json(&topic.status().await?) }))
    }

    fn reset_group(&self, group: String, to: Position) -> Result<Operation> {
        let topic = self.topic()?;
        Ok(self
            .node
            .write(async move { Ok(topic.reset_group(&group, to.0).await?) }))
    }

    fn accept_loss(&self) -> Result<Operation> {
        let topic = self.topic()?;
        Ok(self.node.write(async move {
            Ok(topic
                .accept_loss()
                .await?
                .iter()
                .map(|it| it.end - it.start)
                .sum::<u64>())
        }))
    }

    fn delete_group(&self, group: String) -> Result<Operation> {
        let topic = self.topic()?;
        Ok(self
            .node
            .write(async move { Ok(topic.delete_group(&group).await?) }))
    }
}

#[pyclass(frozen)]
pub(crate) struct Reader(Exclusive<topics::Reader<Value>>);

#[pymethods]
impl Reader {
    fn online(&self) -> Operation {
        self.0.node.read(
            "the topic",
            self.0.turn(|it| it.online().err_into().boxed()),
        )
    }

    fn next(&self) -> Operation {
        self.0.node.read(
            "an item",
            self.0
                .turn(|it| async { Ok(it.next().await?.as_ref().map(item)) }.boxed()),
        )
    }

    fn close(&self) -> Result<()> {
        self.0.close()
    }
}

impl Claim for topics::Job<Value> {
    fn leased_at(&self) -> tokio::time::Instant {
        Self::leased_at(self)
    }

    async fn renew(&self, _: Duration) -> Result<()> {
        Ok(Self::renew(self).await?)
    }

    async fn settle(self, verdict: Verdict) -> Result<()> {
        Ok(match verdict {
            Verdict::Done => self.done().await,
            Verdict::Release => self.release().await,
            Verdict::Retry(None) => self.retry().await,
            Verdict::Retry(Some(delay)) => self.retry_after(delay).await,
            Verdict::Reject(why) => self.reject(why).await,
        }?)
    }
}

#[pyclass(frozen)]
pub(crate) struct Worker {
    handle: Exclusive<topics::Worker<Value>>,
    lease: Duration,
}

#[pymethods]
impl Worker {
    fn online(&self) -> Operation {
        self.handle
            .node
            .write(self.handle.turn(|it| it.online().err_into().boxed()))
    }

    fn next(&self) -> Operation {
        let node = self.handle.node.clone();
        let lease = self.lease;
        let next = self.handle.turn(|worker| worker.next().err_into().boxed());
        self.handle.node.read(
            "a job",
            in_background(async move {
                Ok(next
                    .await?
                    .map(|job| (item(&job), job.attempt(), Job::new(&node, job, lease))))
            }),
        )
    }

    fn close(&self) -> Result<()> {
        self.handle.close()
    }
}
