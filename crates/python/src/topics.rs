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
        work::{self, Delay, unix_time},
    },
    core::time::Duration,
    futures::{FutureExt, TryFutureExt, TryStreamExt, stream::BoxStream},
    mosaik::{
        Criteria,
        dynamic::Value,
        topics::{self, Config, Pending, Publish, Publisher, Start, WhenFull},
    },
    pyo3::prelude::*,
    std::sync::OnceLock,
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
        let mut config = Config::default();
        if let Some(max) = self.max_bytes {
            config = config.with_max_bytes(max);
        }
        if let Some(Seconds(age)) = self.max_age {
            config = config.with_max_age(age);
        }
        config = match self.drop_oldest {
            Some(true) => config.when_full(WhenFull::DropOldest),
            Some(false) => config.when_full(WhenFull::Refuse),
            None => config,
        };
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
                *object
            ))
        })?))
    }
}

/// An item's value, offset, Unix time and key, the origin of a dead letter, and its due time and headers.
type Item = (
    Data,
    u64,
    f64,
    Vec<u8>,
    Option<Origin>,
    Option<f64>,
    Vec<(String, String)>,
);
type Origin = (String, u64, u32, String);

settings! {
    /// What an item has besides its value.
    struct Options {
        id: Option<Vec<u8>>,
        key: Vec<u8>,
        headers: Vec<(String, String)>,
        after: Option<Seconds>,
        at: Option<f64>,
    }
}

impl Options {
    fn apply(self, publish: Publish) -> Result<Publish> {
        let publish = self.id.iter().fold(publish.key(&self.key), Publish::id);
        let headers = self.headers.iter();
        let publish = headers.fold(publish, |it, (name, value)| it.header(name, value));
        let publish = match Delay::of(self.after, self.at)? {
            Some(Delay::After(delay)) => publish.after(delay),
            Some(Delay::At(time)) => publish.at(time),
            None => publish,
        };
        Ok(publish.checked()?)
    }
}

/// A key, and a key prefix.
type Filter = (Option<Vec<u8>>, Option<Vec<u8>>);

#[pyfunction]
pub(crate) fn list_topics(node: &Node) -> Result<Operation> {
    let any = node.with(|network| Ok(topics::Topic::<Value>::new(network, "")))?;
    Ok(node.ask(async move { json(&any.list_all().await?) }))
}

const fn receipt(receipt: topics::Receipt) -> (u64, Option<bool>) {
    (receipt.offset, receipt.is_repeat)
}

fn item(item: &topics::Item<Value>) -> Item {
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
        unix_time(item.time()),
        item.key().to_vec(),
        origin,
        topics::Item::due(item).map(unix_time),
        topics::Item::headers(item)
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect(),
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

    fn publisher(&self) -> &Publisher<Value> {
        self.publisher.get_or_init(|| self.handle.publisher())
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
            let mut topic = topics::Topic::with_config(network, &settings.name, settings.config())
                .with_timeout(settings.timeout.0);
            if let Some(shape) = codec.stored_shape()? {
                topic = topic.with_shape(shape);
            }
            Ok(Self::of(node, topic))
        })
    }

    /// Returns a handle without a publisher. A publisher creates its topic only once.
    fn reopened(&self) -> Result<Self> {
        Ok(Self::of(&self.node, self.topic()?))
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
        let publisher = self.publisher().clone();
        Ok(self.node.ask(async move {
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
    fn publish(&self, data: &Data, options: Option<Options>) -> Result<Operation> {
        let _runtime = self.node.enter()?;
        let publish = self.publisher().publish(&data.0);
        let publish = match options {
            Some(options) => options.apply(publish)?,
            None => publish.checked()?,
        };
        Ok(self
            .node
            .write(publish.send_with_receipt().map_ok(receipt).err_into()))
    }

    fn batch(
        &self,
        items: Vec<(Py<Data>, Options)>,
        expected_end: Option<u64>,
    ) -> Result<Operation> {
        let (_runtime, publisher) = (self.node.enter()?, self.publisher());
        // The batch stops taking items at its limit, which must not be mistaken for an overloaded publisher.
        let mut failure = None;
        let items = items
            .into_iter()
            .zip(0..)
            .map_while(|((data, options), at)| {
                let item = options.apply(publisher.publish(&data.get().0));
                item.map_err(|why| failure = Some(why.within(format_args!("[{at}]"))))
                    .ok()
            });
        let batch = expected_end
            .into_iter()
            .fold(publisher.batch(items), topics::Batch::expect_end);
        failure.map_or(Ok(()), Err)?;
        let sent = batch
            .send_with_receipts()
            .map_ok(|all| all.into_iter().map(receipt).collect::<Vec<_>>());
        Ok(self.node.write(sent.err_into()))
    }

    fn cancel(&self, id: &[u8]) -> Result<Operation> {
        let _runtime = self.node.enter()?;
        Ok(self.node.write(self.publisher().cancel(id).err_into()))
    }

    fn reader(
        &self,
        codec: &Codec,
        start: Position,
        r#where: Option<&str>,
        until_end: bool,
        filter: Filter,
    ) -> Result<Reader> {
        let (_runtime, mut reader) = (self.node.enter()?, self.handle.reader(start.0));
        reader = filter.0.iter().fold(reader, topics::Reader::with_key);
        reader = filter
            .1
            .iter()
            .fold(reader, topics::Reader::with_key_prefix);
        if let Some(text) = r#where {
            let criteria: Criteria = parse("criteria", text)?;
            if let Some(field) = codec.shape().and_then(|it| criteria.unknown_field(&it)) {
                return Err(Failure::invalid(format_args!(
                    "the items have no field {field:?}"
                )));
            }
            reader = reader.with_criteria(criteria);
        }
        if until_end {
            reader = reader.until_end();
        }
        Exclusive::new(&self.node, "reader", reader).map(Reader)
    }

    fn worker(
        &self,
        group: &str,
        start: Position,
        terms: Terms,
        prefetch: u32,
        until_empty: bool,
        filter: Filter,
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
        let worker = filter.0.iter().fold(worker, topics::Worker::with_key);
        let worker = filter
            .1
            .iter()
            .fold(worker, topics::Worker::with_key_prefix);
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
        Ok(self.node.ask(async move { json(&topic.status().await?) }))
    }

    /// Returns how many items the limits remove.
    fn configure(
        &self,
        settings: Settings,
        without_tickets: bool,
        dry_run: bool,
    ) -> Result<Operation> {
        let (topic, mut config) = (self.topic()?, settings.config());
        if settings.max_age.is_some_and(|it| it.is_endless()) {
            config = config.with_max_age(None);
        }
        if without_tickets {
            config = config.without_tickets();
        }
        Ok(self.node.write(async move {
            if dry_run {
                // A mistyped name must not look like a topic that would lose nothing.
                topic.status().await?;
            }
            let removed = topic.would_remove(&config).await?;
            if !dry_run {
                topic.configure(config).await?;
            }
            Ok(removed)
        }))
    }

    fn delete(&self) -> Result<Operation> {
        let topic = self.topic()?;
        Ok(self.node.write(async move { Ok(topic.delete().await?) }))
    }

    fn pending(&self, group: &str) -> Result<PendingItems> {
        let _runtime = self.node.enter()?;
        Exclusive::new(&self.node, "listing", self.handle.pending(group)).map(PendingItems)
    }

    /// Without an offset, retries all dead letters. The result is the number of items.
    fn retry(&self, group: String, offset: Option<u64>) -> Result<Operation> {
        let topic = self.topic()?;
        Ok(self.node.write(async move {
            Ok(match offset {
                Some(offset) => topic.retry(&group, offset).await?.into(),
                None => topic.retry_dead_letters(&group).await?,
            })
        }))
    }

    /// Without an offset, discards all dead letters. The result is the number of items.
    fn discard(&self, group: String, offset: Option<u64>) -> Result<Operation> {
        let topic = self.topic()?;
        Ok(self.node.write(async move {
            Ok(match offset {
                Some(offset) => topic.discard(&group, offset).await?.into(),
                None => topic.discard_dead_letters(&group).await?,
            })
        }))
    }

    fn skip(&self, group: String, offset: u64) -> Result<Operation> {
        let topic = self.topic()?;
        Ok(self
            .node
            .write(async move { Ok(topic.skip(&group, offset).await?) }))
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
pub(crate) struct PendingItems(
    Exclusive<BoxStream<'static, core::result::Result<Pending, topics::Error>>>,
);

#[pymethods]
impl PendingItems {
    fn next(&self) -> Operation {
        let next = self.0.turn(|items| {
            Box::pin(async {
                let item = items.try_next().await?;
                Ok(item.map(|it| (it.offset, it.key, work::fields(it.progress))))
            })
        });
        self.0.node.ask(next)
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
            Verdict::Retry(delay, error) => {
                let job = error.into_iter().fold(self, Self::with_error);
                match delay {
                    Some(delay) => job.retry_after(delay).await,
                    None => job.retry().await,
                }
            }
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
