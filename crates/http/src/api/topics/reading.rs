//! Reads a topic from a position, as pages or as events.

use {
    super::{check_name, item_key, members, topic, unix_ms},
    crate::{
        api::DEFAULT_PAGE,
        caller::Context,
        events::{self, Event, Opening, Position, Source, Starting},
        json::{self, number, object, text},
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::{FROM, LAST_EVENT_ID, LIMIT},
    },
    core::time::Duration,
    futures::{
        StreamExt, TryStreamExt,
        stream::{self, BoxStream},
    },
    mosaik::{
        dynamic::Value,
        topics::{Error, Reader, Start},
    },
    parking_lot::Mutex,
    std::{sync::Arc, time::SystemTime},
};

const PAGE_BYTES: usize = 1 << 20;
/// The history in the id of a reader that has not reached its topic yet. Its offset is 0 if the topic did not exist,
/// because every item is then new.
const UNSEEN: u64 = 0;
/// The offset in such an id if no server has answered. The reader starts at the time of its first request.
const BY_TIME: u64 = u64::MAX;

#[derive(Clone, Copy)]
enum Beginning {
    Start(Start),
    After(Position),
}

/// What a reader finds next.
struct Step {
    /// The name of the event.
    name: &'static str,
    data: Value,
    /// The position after the step.
    next: Position,
}

/// Describes a gap. `missed` counts its items, unless the topic has been restored or replaced.
fn gap(missed: Option<u64>, next: Position) -> (&'static str, Value) {
    let missed = ("missed", missed.map_or(Value::Unit, number));
    ("gap", object([missed, ("next_offset", number(next.at))]))
}

type Steps = BoxStream<'static, Result<Step, Problem>>;

struct Reading {
    name: String,
    key: String,
    from: Mutex<Beginning>,
    asked_ms: u64,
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
                .map_or(from, Beginning::After)
                .into(),
            asked_ms: unix_ms(SystemTime::now()),
        })
    }

    /// Returns a reader that is never started, and only finds offsets.
    async fn finder(&self, context: &Context) -> Result<Arc<Reader<Value>>, Problem> {
        let opening = async { Ok((topic(context, &self.name)?.reader(Start::First), false)) };
        context.handle("finder", &[&self.name], opening).await
    }

    async fn position(&self, context: &Context) -> Result<Position, Problem> {
        let from = *self.from.lock();
        let (start, time) = match from {
            Beginning::Start(Start::Now) => (Start::Now, self.asked_ms),
            Beginning::Start(start) => (start, 0),
            Beginning::After(Position {
                history: UNSEEN,
                at: BY_TIME,
                time,
            }) => (
                Start::Time(SystemTime::UNIX_EPOCH + Duration::from_millis(time)),
                time,
            ),
            Beginning::After(position) => (Start::Now, position.time),
        };
        let found = self.finder(context).await?.locate(start).await?;
        let at = match from {
            Beginning::After(position) if position.history != UNSEEN => return Ok(position),
            Beginning::After(position) => position.at.min(found.offset),
            Beginning::Start(_) => found.offset,
        };
        Ok(Position {
            history: found.history,
            at,
            time,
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
        let (mut found, mut restored) = (finder.locate(Start::Now).await?, None);
        if found.history != next.history {
            // The topic has gone back, and may have used the offsets again for later items.
            let later = SystemTime::UNIX_EPOCH + Duration::from_millis(next.time + 1);
            found = finder.locate(Start::Time(later)).await?;
            (next.history, next.at) = (found.history, next.at.min(found.offset));
            let (name, data) = gap(None, next);
            restored = Some(Ok(Step { name, data, next }));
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
            let (name, data) = match reader.next().await {
                Ok(None) => return Ok(None),
                Ok(Some(item)) => {
                    (next.at, next.time) = (item.offset() + 1, unix_ms(item.time()));
                    ("item", object(members(item, &reader.shapes())))
                }
                Err(Error::Gap { missed, first, .. }) => {
                    next.at = first;
                    if missed == 0 {
                        next.history = reader.history();
                    }
                    gap((missed > 0).then_some(missed), next)
                }
                Err(Error::Unreadable { offset, reason, .. }) => {
                    next.at = offset + 1;
                    let data = object([("offset", number(offset)), ("reason", text(reason))]);
                    ("unreadable", data)
                }
                Err(error) => return Err(error.into()),
            };
            Ok(Some((Step { name, data, next }, (reader, next))))
        });
        Ok((stream::iter(restored).chain(steps).boxed(), found.end))
    }
}

impl Source for Reading {
    fn key(&self) -> [&str; 3] {
        ["topic", &self.name, &self.key]
    }

    fn start<'a>(&'a self, context: &'a Context) -> Starting<'a> {
        Box::pin(async { self.position(context).await.map(Some) })
    }

    fn postpone(&self, problem: &Problem) -> Option<Position> {
        let mut from = self.from.lock();
        let mut position = match *from {
            Beginning::Start(Start::Now) => Position {
                history: UNSEEN,
                at: BY_TIME,
                time: self.asked_ms,
            },
            Beginning::After(position) if position.history == UNSEEN => position,
            _ => return None,
        };
        if problem.kind == Kind::NotFound {
            position.at = 0;
        }
        *from = Beginning::After(position);
        Some(position)
    }

    fn open<'a>(&'a self, context: &'a Context, from: Option<Position>) -> Opening<'a> {
        Box::pin(async move {
            let from = from.expect("a topic's readers always have a position");
            let (steps, _) = self.steps(context, from, false).await?;
            let events = steps.map_ok(|step| Event::at(step.next, step.name, step.data));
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
    let (mut items, mut bytes, mut notice) = (Vec::new(), 0, None);
    while items.len() < limit && bytes < PAGE_BYTES {
        let Some(step) = steps.try_next().await? else {
            next.at = next.at.max(end);
            break;
        };
        match step.name {
            "item" => {
                items.push(json::write(step.data));
                bytes += items[items.len() - 1].len();
            }
            // Anything else begins a page, so that its place among the items is clear.
            _ if !items.is_empty() || notice.is_some() => break,
            name => notice = Some(format!(r#""{name}":{},"#, json::write(step.data))),
        }
        next = step.next;
    }
    let (notice, items, is_last) = (notice.unwrap_or_default(), items.join(","), next.at >= end);
    Ok(Reply::Json(format!(
        r#"{{{notice}"items":[{items}],"next":"{next}","is_last":{is_last}}}"#
    )))
}
