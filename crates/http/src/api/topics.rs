//! Publishes to topics, reads them, and works on their items.

use {
    super::{
        DEFAULT_PAGE,
        leases::{self, Lease},
    },
    crate::{
        caller::Context,
        dispatch::Reply,
        events::{self, Event, Position, Source},
        json::{self, number, object, text},
        limits::SERVER_TIMEOUT,
        objects::is_plain,
        problem::{Kind, Problem},
        request::{Request, header_text},
        routes::{DELAY, FROM, GROUP_START, ITEM_KEY, LAST_EVENT_ID, LIMIT, MAX_ATTEMPTS, WAIT},
    },
    core::{
        sync::atomic::{AtomicBool, Ordering::Relaxed},
        time::Duration,
    },
    futures::{
        StreamExt, TryStreamExt,
        future::BoxFuture,
        stream::{self, BoxStream},
    },
    mosaik::{
        dynamic::{Shape, Value},
        topics::{Error, Item, Reader, Start, Topic, Worker},
    },
    parking_lot::Mutex,
    std::{sync::Arc, time::SystemTime},
    tokio::time::Instant,
};

const HEADER_PREFIX: &str = "mosaik-header-";
const PAGE_BYTES: usize = 1 << 20;
const MAX_NAME_BYTES: usize = 128;
const MAX_KEY_BYTES: usize = 255;
const MAX_IDLE_WORKERS: usize = 64;
const DEFAULT_ATTEMPTS: u64 = 10;

fn check_name(what: &str, name: &str) -> Result<(), Problem> {
    let length = name.trim_end_matches(".dead").len();
    if (1..=MAX_NAME_BYTES).contains(&length) && is_plain(name) {
        return Ok(());
    }
    Err(Kind::NotFound.because(format_args!(
        "the name of a {what} has 1 to {MAX_NAME_BYTES} bytes, without control characters or spaces at its ends"
    )))
}

fn item_key(request: &Request) -> Result<&str, Problem> {
    match request.params.get(&ITEM_KEY).unwrap_or_default() {
        key if key.len() > MAX_KEY_BYTES => {
            Err(Kind::TooLarge.because(format_args!("a key can have {MAX_KEY_BYTES} bytes")))
        }
        key => Ok(key),
    }
}

pub(crate) fn topic(context: &Context, name: &str) -> Result<Topic<Value>, Problem> {
    check_name("topic", name)?;
    Ok(Topic::new(&context.caller.network, name).with_timeout(SERVER_TIMEOUT))
}

fn unix_ms(time: SystemTime) -> u64 {
    let since = time.duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_millis() as u64
}

fn members(item: Item<Value>, shapes: &[Arc<Shape>]) -> Vec<(&'static str, Value)> {
    let mut members = vec![
        ("offset", number(item.offset())),
        ("time_ms", number(unix_ms(item.time()))),
        ("key", text(String::from_utf8_lossy(item.key()))),
        (
            "headers",
            object(Item::headers(&item).map(|(name, value)| (name, text(value)))),
        ),
    ];
    members.extend(Item::due(&item).map(|it| ("due_ms", number(unix_ms(it)))));
    members.extend(item.dead_letter().map(|it| {
        let origin = [
            ("group", text(&it.group)),
            ("offset", number(it.offset)),
            ("attempts", number(it.deliveries)),
            ("reason", text(&it.reason)),
        ];
        ("dead_letter", object(origin))
    }));
    members.push(("value", json::shown(item.into_value(), shapes)));
    members
}

pub(crate) async fn publish(request: &Request) -> Result<Reply, Problem> {
    let (context, name, key) = (&request.context, &request.names[0], item_key(request)?);
    let id = request.params.idempotency_key()?;
    let opening = async {
        let publisher = topic(context, name)?.publisher();
        publisher.online().await?;
        Ok((publisher, false))
    };
    let publisher = context.handle("publisher", &[name], opening).await?;
    let mut item = publisher
        .publish(json::fitted(&request.body, &publisher.shapes())?)
        .key(key);
    for (name, value) in &request.headers {
        let name = name.as_str();
        if let Some(name) = name
            .strip_prefix(HEADER_PREFIX)
            .or((name == "traceparent").then_some(name))
        {
            item = item.header(name, header_text(name, value.as_bytes())?);
        }
    }
    if let Some(id) = id {
        item = item.id(id);
    }
    if let Some(delay) = request.params.millis(&DELAY).filter(|it| !it.is_zero()) {
        item = item.after(delay);
    }
    Ok(object([("offset", number(item.await?))]).into())
}

#[derive(Clone, Copy)]
enum Beginning {
    Start(Start),
    After(Position),
}

/// What a reader finds next.
enum Step {
    Item(Item<Value>, Vec<Arc<Shape>>),
    /// How many items were missed, unless the topic has been restored or replaced.
    Gap(Option<u64>),
    Unreadable(u64, String),
}

impl Step {
    /// Returns the name and data of the event. `next` is the position after the step.
    fn describe(self, next: Position) -> (&'static str, Value) {
        match self {
            Self::Item(item, shapes) => ("item", object(members(item, &shapes))),
            Self::Gap(missed) => (
                "gap",
                object([
                    ("missed", missed.map_or(Value::Unit, number)),
                    ("next_offset", number(next.at)),
                ]),
            ),
            Self::Unreadable(offset, reason) => (
                "unreadable",
                object([("offset", number(offset)), ("reason", text(reason))]),
            ),
        }
    }
}

type Steps = BoxStream<'static, Result<(Step, Position), Problem>>;

struct Reading {
    name: String,
    key: String,
    from: Beginning,
    /// Every item of a topic that did not exist is new.
    was_absent: AtomicBool,
}

impl Reading {
    fn new(request: &Request, default: Start) -> Result<Self, Problem> {
        let params = &request.params;
        let from = match params.get(&FROM) {
            None => Beginning::Start(default),
            Some("first") => Beginning::Start(Start::First),
            Some("now") => Beginning::Start(Start::Now),
            Some(other) => match other.parse() {
                Ok(offset) => Beginning::Start(Start::Offset(offset)),
                Err(_) => Beginning::After(other.parse().map_err(|_| {
                    Kind::Malformed.because(format_args!(
                        "from takes first, now, an offset or an event's id, but got {other:?}"
                    ))
                })?),
            },
        };
        Ok(Self {
            name: request.names[0].clone(),
            key: item_key(request)?.to_owned(),
            from: request
                .params
                .position(&LAST_EVENT_ID)?
                .map_or(from, Beginning::After),
            was_absent: false.into(),
        })
    }

    /// Returns a reader that is never started, and only finds offsets.
    async fn finder(&self, context: &Context) -> Result<Arc<Reader<Value>>, Problem> {
        let opening = async { Ok((topic(context, &self.name)?.reader(Start::First), false)) };
        context.handle("finder", &[&self.name], opening).await
    }

    async fn position(&self, context: &Context) -> Result<Position, Problem> {
        let start = match self.from {
            Beginning::Start(Start::Now) if self.was_absent.load(Relaxed) => Start::First,
            Beginning::Start(start) => start,
            Beginning::After(_) => Start::Now,
        };
        let asked = unix_ms(SystemTime::now());
        let found = self.finder(context).await?.locate(start).await;
        self.was_absent
            .fetch_or(matches!(found, Err(Error::NotFound)), Relaxed);
        let found = found?;
        Ok(match self.from {
            Beginning::After(position) => position,
            Beginning::Start(_) => Position {
                history: found.history,
                at: found.offset,
                time: if start == Start::Now { asked } else { 0 },
            },
        })
    }

    /// Also returns the topic's end.
    async fn steps(
        &self,
        context: &Context,
        mut next: Position,
        until_end: bool,
    ) -> Result<(Steps, u64), Problem> {
        let finder = self.finder(context).await?;
        let (mut found, mut gap) = (finder.locate(Start::Now).await?, None);
        if found.history != next.history {
            // The topic has gone back, and may have used the offsets again for later items.
            let later = SystemTime::UNIX_EPOCH + Duration::from_millis(next.time + 1);
            found = finder.locate(Start::Time(later)).await?;
            (next.history, next.at) = (found.history, next.at.min(found.offset));
            gap = Some(Ok((Step::Gap(None), next)));
        }
        let mut reader = topic(context, &self.name)?.reader(Start::Offset(next.at));
        if !self.key.is_empty() {
            reader = reader.with_key(&self.key);
        }
        if until_end {
            reader = reader.until_end();
        }
        reader.online().await?;
        if reader.history() != next.history {
            return Err(Kind::Unavailable.because("the topic is being restored or replaced"));
        }
        let steps = stream::try_unfold((reader, next), |(mut reader, mut next)| async move {
            let step = match reader.next().await {
                Ok(None) => return Ok(None),
                Ok(Some(item)) => {
                    (next.at, next.time) = (item.offset() + 1, unix_ms(item.time()));
                    Step::Item(item, reader.shapes())
                }
                Err(Error::Gap { missed, first, .. }) => {
                    next.at = first;
                    if missed == 0 {
                        next.history = reader.history();
                    }
                    Step::Gap((missed > 0).then_some(missed))
                }
                Err(Error::Unreadable { offset, reason, .. }) => {
                    next.at = offset + 1;
                    Step::Unreadable(offset, reason)
                }
                Err(error) => return Err(error.into()),
            };
            Ok(Some(((step, next), (reader, next))))
        });
        Ok((stream::iter(gap).chain(steps).boxed(), found.end))
    }
}

impl Source for Reading {
    fn key(&self) -> [&str; 3] {
        ["topic", &self.name, &self.key]
    }

    fn start<'a>(
        &'a self,
        context: &'a Context,
    ) -> BoxFuture<'a, Result<Option<Position>, Problem>> {
        Box::pin(async { self.position(context).await.map(Some) })
    }

    fn open<'a>(
        &'a self,
        context: &'a Context,
        from: Option<Position>,
    ) -> BoxFuture<'a, Result<BoxStream<'static, Result<Event, Problem>>, Problem>> {
        Box::pin(async move {
            let from = from.expect("a topic's readers always have a position");
            let events = self
                .steps(context, from, false)
                .await?
                .0
                .map_ok(|(step, next)| {
                    let (name, data) = step.describe(next);
                    Event::at(next, name, data)
                });
            Ok(stream::iter([Ok(Event::quiet())]).chain(events).boxed())
        })
    }
}

pub(crate) async fn events(request: &Request) -> Result<Reply, Problem> {
    check_name("topic", &request.names[0])?;
    events::follow(request, Arc::new(Reading::new(request, Start::Now)?)).await
}

pub(crate) async fn list(request: &Request) -> Result<Reply, Problem> {
    let (context, reading) = (&request.context, Reading::new(request, Start::First)?);
    let limit = request.params.integer(&LIMIT).unwrap_or(DEFAULT_PAGE) as usize;
    let mut next = reading.position(context).await?;
    let (mut steps, end) = Box::pin(reading.steps(context, next, true)).await?;
    let (mut items, mut bytes, mut notice, mut is_last) = (Vec::new(), 0, None, false);
    while items.len() < limit && bytes < PAGE_BYTES {
        let Some((step, after)) = steps.try_next().await? else {
            (next.at, is_last) = (next.at.max(end), true);
            break;
        };
        match step.describe(after) {
            ("item", item) => {
                items.push(json::write(item));
                bytes += items[items.len() - 1].len();
            }
            // Anything else begins a page, so that its place among the items is clear.
            _ if !items.is_empty() || notice.is_some() => break,
            (name, data) => notice = Some(format!(r#""{name}":{},"#, json::write(data))),
        }
        next = after;
    }
    let (notice, items, is_last) = (
        notice.unwrap_or_default(),
        items.join(","),
        is_last || next.at >= end,
    );
    Ok(Reply::Json(format!(
        r#"{{{notice}"items":[{items}],"next":"{next}","is_last":{is_last}}}"#
    )))
}

pub(crate) async fn claim(request: &Request) -> Result<Reply, Problem> {
    let (context, params) = (&request.context, &request.params);
    let (name, group) = (&request.names[0], &request.names[1]);
    check_name("consumer group", group)?;
    let (wait, length) = (
        params.millis(&WAIT).unwrap_or_default(),
        leases::length(request),
    );
    // A topic remembers a limited number of sessions, so requests reuse their workers.
    let kind = if wait.is_zero() {
        "polling workers"
    } else {
        "waiting workers"
    };
    let opening = async { Ok((Mutex::<Vec<Worker<Value>>>::default(), false)) };
    let idle = context.handle(kind, &[name, group], opening).await?;
    let reused = idle.lock().pop();
    let worker = if let Some(worker) = reused {
        worker
    } else {
        context.caller.count_lookup()?;
        let start = if params.get(&GROUP_START) == Some("now") {
            Start::Now
        } else {
            Start::First
        };
        let worker = topic(context, name)?.worker(group).start(start);
        if wait.is_zero() {
            worker.until_empty()
        } else {
            worker
        }
    };
    let attempts = params.integer(&MAX_ATTEMPTS).unwrap_or(DEFAULT_ATTEMPTS);
    let (mut worker, end) = (
        worker.with_lease(length).with_max_attempts(attempts as u32),
        Instant::now() + wait,
    );
    let mut job = worker.try_next().await?;
    while job.is_none() && Instant::now() < end && !context.shared.stopping.is_cancelled() {
        job = worker.try_next().await?;
    }
    let mut reply = Reply::Nothing;
    if let Some(job) = job {
        let (attempt, left) = (
            job.attempt(),
            length.saturating_sub(job.leased_at().elapsed()),
        );
        let (item, lease) = worker.detach(job)?;
        let mut members = members(item, &worker.shapes());
        members.push(("attempt", number(attempt)));
        reply = Lease::Topic(name.clone(), group.clone(), lease).granted(left, members);
    }
    let mut idle = idle.lock();
    if idle.len() < MAX_IDLE_WORKERS {
        idle.push(worker);
    }
    Ok(reply)
}

pub(super) async fn settler(
    context: &Context,
    name: &str,
    group: &str,
) -> Result<Arc<Worker<Value>>, Problem> {
    let opening = async { Ok((topic(context, name)?.settler(group), false)) };
    context.handle("settler", &[name, group], opening).await
}
