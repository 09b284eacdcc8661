//! Publishes to topics, and has the names and the JSON of items that readers and workers share.

mod reading;
mod working;

pub(super) use working::settler;
use {
    crate::{
        caller::Context,
        json::{self, number, object, text},
        limits::SERVER_TIMEOUT,
        objects::is_plain,
        problem::{Kind, Problem},
        request::{Request, header_text},
        response::Reply,
        routes::{BAGGAGE, DELAY, ITEM_HEADER, ITEM_KEY, TRACEPARENT, TRACESTATE},
    },
    mosaik::{
        dynamic::{Shape, Value},
        topics::{Item, MAX_HEADER_BYTES, Topic},
    },
    std::{sync::Arc, time::SystemTime},
};
pub(crate) use {
    reading::{events, list},
    working::claim,
};

const HEADER_PREFIX: &str = "mosaik-header-";
/// The most that storing a header adds to its name and value.
const HEADER_OVERHEAD: usize = 4;
const MAX_NAME_BYTES: usize = 128;
const MAX_KEY_BYTES: usize = 255;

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

/// Returns the headers for an item. A later one replaces an earlier one with its name.
fn item_headers(request: &Request) -> Result<Vec<(&str, String)>, Problem> {
    let mut headers = Vec::new();
    for (name, value) in &request.headers {
        let name = name.as_str();
        if let Some(name) = name
            .strip_prefix(HEADER_PREFIX)
            .or((name == TRACEPARENT.name).then_some(name))
        {
            headers.push((name, header_text(name, value.as_bytes())?.to_owned()));
        }
    }
    for header in request.params.all(&ITEM_HEADER) {
        let is_name = |name: &str| {
            !name.is_empty() && name.bytes().all(|it| it.is_ascii_graphic() && it != b'=')
        };
        let (name, value) = header.split_once(':').filter(|it| is_name(it.0)).ok_or_else(|| {
            Kind::Malformed.because(format_args!("header takes NAME:VALUE, with a name in ASCII without spaces or `=`, but got {header:?}"))
        })?;
        headers.push((name, value.to_owned()));
    }
    // Tracing libraries add these without the program's knowledge, so they must not make a publish fail.
    for param in [&TRACESTATE, &BAGGAGE] {
        let (name, value) = (param.name, request.joined_header(param));
        let size = |(name, value): &(&str, String)| name.len() + value.len() + HEADER_OVERHEAD;
        let (header, taken) = ((name, value), headers.iter().map(size).sum::<usize>());
        if !header.1.is_empty() && taken + size(&header) <= MAX_HEADER_BYTES {
            headers.insert(0, header);
        }
    }
    Ok(headers)
}

pub(crate) async fn publish(request: &Request) -> Result<Reply, Problem> {
    let (context, name, key) = (&request.context, &request.names[0], item_key(request)?);
    let (id, headers) = (request.params.idempotency_key()?, item_headers(request)?);
    let opening = async {
        let publisher = topic(context, name)?.publisher();
        publisher.online().await?;
        Ok((publisher, false))
    };
    let publisher = context.handle("publisher", &[name], opening).await?;
    let mut item = publisher
        .publish(json::fitted(&request.body, &publisher.shapes())?)
        .key(key);
    for (name, value) in &headers {
        item = item.header(name, value);
    }
    let has_id = id.is_some();
    if let Some(id) = id {
        item = item.id(id);
    }
    if let Some(delay) = request.params.millis(&DELAY).filter(|it| !it.is_zero()) {
        item = item.after(delay);
    }
    let receipt = item.send_with_receipt().await?;
    let mut members = vec![("offset", number(receipt.offset))];
    if let Some(is_repeat) = receipt.is_repeat.filter(|_| has_id) {
        members.push(("is_repeat", Value::Bool(is_repeat)));
    }
    Ok(object(members).into())
}
