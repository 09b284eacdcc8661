//! Reads, writes, lists and watches maps.

use {
    super::{DEFAULT_PAGE, leases::Lease},
    crate::{
        caller::Context,
        events::{self, Event, Opening, Position, Source, Starting},
        json::{self, object, text},
        objects::{self, Choice, Shapes},
        problem::{Kind, Problem},
        request::Request,
        response::Reply,
        routes::{AFTER, FENCE, IF_MATCH, IF_NONE_MATCH, LAST_EVENT_ID, LIMIT, PREFIX, SINCE, TTL},
    },
    futures::{StreamExt, TryStreamExt, stream},
    mosaik::{
        Digest,
        collections::{Change, dynamic::DynamicMapClient},
        dynamic::Value,
        gateway::Piece,
    },
    std::sync::Arc,
};

const OTHER_TAG: &str = "the value has another ETag";
const ABSENT: &str = "the key is absent";

pub(crate) fn client(
    context: &Context,
    name: &str,
    choice: Choice,
) -> Result<DynamicMapClient, Problem> {
    Ok(DynamicMapClient::open(
        &context.caller.network,
        name,
        &choice.of,
        choice.config,
    )?)
}

async fn open(
    context: &Context,
    name: &str,
    creates: bool,
) -> Result<(Arc<DynamicMapClient>, Shapes), Problem> {
    let opening = async {
        let choice = Box::pin(objects::choose(context, "map", name, creates)).await?;
        let is_provisional = choice.is_provisional;
        Ok((client(context, name, choice)?, is_provisional))
    };
    let map = context.handle("map", &[name], opening).await?;
    let shapes = map.shapes().await?.into();
    Ok((map, shapes))
}

/// An open handle finds a map empty that a restore has lost, so an empty result takes a lookup.
async fn confirm_empty(context: &Context, name: &str) -> Result<(), Problem> {
    context.caller.count_lookup()?;
    Box::pin(objects::choose(context, "map", name, false))
        .await
        .map(drop)
}

fn entry((key, value): (Value, Value), shapes: &Shapes) -> Value {
    object([
        ("key", json::shown(key, &shapes.key)),
        ("value", json::shown(value, &shapes.values)),
    ])
}

/// Hashes the value, because the servers keep no version for each key.
fn tag(value: &Value) -> String {
    format!(
        "\"{}\"",
        &Digest::hash(value.to_json().as_bytes()).to_string()[..32]
    )
}

/// Returns whether the list in `If-Match` or `If-None-Match` covers `own`.
fn is_listed(tags: &str, own: &str) -> bool {
    tags.split(',').any(|tag| {
        // A proxy that compresses a response marks its tag as weak, or appends the coding. Users leave the quotes out.
        let tag = tag.trim().trim_start_matches("W/").trim_matches('"');
        tag == "*" || tag.split('-').next() == Some(own.trim_matches('"'))
    })
}

fn no_key(request: &Request) -> Problem {
    request.context.confirm();
    let [name, key] = [&request.names[0], &request.names[1]];
    Kind::NotFound.because(format_args!("map {name:?} has no key {key:?}"))
}

pub(crate) async fn get(request: &Request) -> Result<Reply, Problem> {
    let (map, shapes) = open(&request.context, &request.names[0], false).await?;
    let value = map.get(&json::key(&request.names[1], &shapes.key)?).await?;
    let value = value.ok_or_else(|| no_key(request))?;
    let tag = tag(&value);
    let lists = |param| request.params.get(param).map(|tags| is_listed(tags, &tag));
    if lists(&IF_MATCH) == Some(false) {
        return Err(Kind::Unmet.because(OTHER_TAG));
    }
    let is_known = lists(&IF_NONE_MATCH) == Some(true);
    let tag = tag.try_into().expect("hex digits are ASCII");
    if is_known {
        return Ok(Reply::Unchanged(tag));
    }
    Ok(Reply::Tagged(
        json::write(json::shown(value, &shapes.values)),
        tag,
    ))
}

pub(crate) async fn put(request: &Request) -> Result<Reply, Problem> {
    write(request, Some(&request.body)).await
}

pub(crate) async fn delete(request: &Request) -> Result<Reply, Problem> {
    write(request, None).await
}

async fn write(request: &Request, new: Option<&json::Parsed>) -> Result<Reply, Problem> {
    let params = &request.params;
    let (ttl, tags) = (params.millis(&TTL), params.get(&IF_MATCH));
    let must_be_absent = params.get(&IF_NONE_MATCH).is_some();
    let id = params.idempotency_key()?;
    let fence = params
        .get(&FENCE)
        .map(|it| Lease::parse(it)?.fence())
        .transpose()?;
    // `If-Match` cannot hold in a new map, and asking for the id would give that map its types.
    let creates = new.is_some() && !(tags.is_some() && id.is_some());
    let (map, shapes) = match open(&request.context, &request.names[0], creates).await {
        Err(problem) if problem.kind == Kind::NotFound && new.is_some() && !creates => {
            return Err(Kind::Unmet.because(ABSENT));
        }
        opened => opened?,
    };
    let map = fence.map_or_else(|| Arc::clone(&map), |token| Arc::new(map.fenced(token)));
    let map = id.map_or_else(|| Arc::clone(&map), |id| Arc::new(map.with_write_id(id)));
    let problem = |error| Problem::of_write(error, id);
    let key = json::key(&request.names[1], &shapes.key)?;
    let new = new.map(|it| json::fitted(it, &shapes.values)).transpose()?;
    if tags.is_none() && !must_be_absent {
        match new {
            Some(value) => drop(map.insert(&key, &value, ttl).await.map_err(problem)?),
            None if map.remove(&[key]).await.map_err(problem)?.applied() => {}
            None => return Err(no_key(request)),
        }
        return Ok(Reply::Nothing);
    }
    let mut current = if must_be_absent {
        None
    } else {
        map.get(&key).await?
    };
    let why = loop {
        match (&current, tags) {
            (None, Some(_)) => break ABSENT,
            (Some(_), _) if must_be_absent => break "the key exists",
            (Some(value), Some(tags)) if !is_listed(tags, &tag(value)) => break OTHER_TAG,
            _ => {}
        }
        let exchange = Box::pin(map.compare_exchange(&key, current.as_ref(), new.as_ref(), ttl));
        match exchange.await.map_err(problem)? {
            Ok(_) => return Ok(Reply::Nothing),
            Err(now) => current = now,
        }
    };
    // The condition may have failed because an earlier attempt has succeeded.
    if id.is_some()
        && map
            .has_exchanged(&key, new.as_ref(), ttl)
            .await
            .map_err(problem)?
    {
        return Ok(Reply::Nothing);
    }
    Err(Kind::Unmet.because(why))
}

pub(crate) async fn list(request: &Request) -> Result<Reply, Problem> {
    let params = &request.params;
    let (map, shapes) = open(&request.context, &request.names[0], false).await?;
    let after = params
        .get(&AFTER)
        .map(|it| json::key(it, &shapes.key))
        .transpose()?;
    let (prefix, limit) = (
        params.get(&PREFIX).unwrap_or_default(),
        params.integer(&LIMIT).unwrap_or(DEFAULT_PAGE),
    );
    let page = map.page(prefix, after.as_ref(), limit as u32).await?;
    if page.entries.is_empty() {
        confirm_empty(&request.context, &request.names[0]).await?;
    }
    let last = page.entries.last().filter(|_| !page.is_last);
    let next = last.map(|(key, _)| json::key_text(json::shown(key.clone(), &shapes.key)));
    let entries = page.entries.into_iter().map(|it| entry(it, &shapes));
    Ok(object([
        ("entries", Value::Seq(entries.collect())),
        ("next", next.map_or(Value::Unit, Value::Text)),
    ])
    .into())
}

struct Watch {
    name: String,
    prefix: String,
    since: Option<Position>,
}

fn change(change: Change<(Value, Value)>, shapes: &Shapes) -> Value {
    let removal = |key, op| object([("op", text(op)), ("key", json::shown(key, &shapes.key))]);
    match change {
        Change::Added((key, value))
        | Change::Replaced {
            after: (key, value),
            ..
        } => object([
            ("op", text("put")),
            ("key", json::shown(key, &shapes.key)),
            ("value", json::shown(value, &shapes.values)),
        ]),
        Change::Removed((key, _)) => removal(key, "delete"),
        Change::Expired((key, _)) => removal(key, "expire"),
        _ => object([("op", text("clear"))]),
    }
}

impl Source for Watch {
    fn key(&self) -> [&str; 3] {
        ["map", &self.name, &self.prefix]
    }

    fn start<'a>(&'a self, context: &'a Context) -> Starting<'a> {
        Box::pin(async {
            // A feed may have events already, so each reader's right is checked here.
            if open(context, &self.name, false).await?.0.is_empty().await? {
                confirm_empty(context, &self.name).await?;
            }
            Ok(self.since)
        })
    }

    fn open<'a>(&'a self, context: &'a Context, from: Option<Position>) -> Opening<'a> {
        Box::pin(async move {
            let (map, shapes) = open(context, &self.name, false).await?;
            let pieces = map.follow(&self.prefix, from.map(|it| (it.history, it.at)));
            // A reader of this feed may have had events, even if the feed has not.
            let (mut has_missed, mut is_loading) = (from.is_some(), false);
            let events = pieces.map_ok(move |(history, at, piece)| {
                let (id, mut events) = (
                    Position {
                        history,
                        at,
                        time: 0,
                    },
                    Vec::new(),
                );
                match piece {
                    Piece::Quiet => events.push(Event::quiet()),
                    Piece::Changed(changes) => {
                        let changes = changes.into_iter().map(|it| change(it, &shapes));
                        events.push(Event::at(
                            id,
                            "change",
                            object([("changes", Value::Seq(changes.collect()))]),
                        ));
                    }
                    Piece::Content(page) => {
                        if !core::mem::replace(&mut is_loading, !page.is_last) {
                            let missed = Value::Bool(core::mem::replace(&mut has_missed, true));
                            events.push(Event::restart("reset", object([("missed", missed)])));
                        }
                        if !page.entries.is_empty() {
                            let entries = page.entries.into_iter().map(|it| entry(it, &shapes));
                            events.push(Event::note(
                                "entries",
                                object([("entries", Value::Seq(entries.collect()))]),
                            ));
                        }
                        events.extend(page.is_last.then(|| Event::at(id, "synced", object([]))));
                    }
                }
                stream::iter(events).map(Ok::<_, Problem>)
            });
            Ok(events.err_into::<Problem>().try_flatten().boxed())
        })
    }
}

pub(crate) async fn events(request: &Request) -> Result<Reply, Problem> {
    let params = &request.params;
    let (resumed, given) = (params.position(&LAST_EVENT_ID)?, params.position(&SINCE)?);
    let watch = Watch {
        name: request.names[0].clone(),
        prefix: params.get(&PREFIX).unwrap_or_default().to_owned(),
        since: resumed.or(given),
    };
    events::follow(request, Arc::new(watch)).await
}
