//! [`Request`]: a request whose names, parameters and body have been checked against its route.

use {
    crate::{
        caller::Context,
        events::Position,
        json::Parsed,
        limits::{
            CLIENT_TIMEOUT, ELEMENT_BYTES, MAX_BODY_BYTES, MAX_ELEMENTS, Permit, Resource, Share,
        },
        problem::{Kind, Problem},
        routes::{self, Form, Param, Route},
    },
    core::time::Duration,
    http_body_util::BodyExt,
    hyper::{
        HeaderMap, Method,
        body::{Body, Incoming},
        header::CONTENT_ENCODING,
        http::request::Parts,
    },
    mosaik::primitives::text,
    percent_encoding::percent_decode_str,
};

/// Begins a segment of a path, and is no part of the name. Clients would remove a segment that is empty, `.` or `..`.
pub(crate) const ESCAPE: char = ';';

pub(crate) struct Request {
    pub(crate) context: Context,
    /// The object's name, and then a key or a consumer group.
    pub(crate) names: Vec<String>,
    pub(crate) params: Params,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Parsed,
}

fn decode(encoded: &str) -> Result<String, Problem> {
    let is_escape = |rest: &str| {
        rest.get(..2)
            .is_some_and(|it| it.bytes().all(|it| it.is_ascii_hexdigit()))
    };
    let decoded = percent_decode_str(encoded).decode_utf8().ok();
    let decoded = decoded.filter(|_| encoded.split('%').skip(1).all(is_escape));
    decoded.map(String::from).ok_or_else(|| {
        Kind::Malformed.because(format_args!(
            "{encoded:?} is not percent-encoded UTF-8; write `%` as `%25`"
        ))
    })
}

/// Returns the names in `path`, if it belongs to the route.
pub(crate) fn names(route: &Route, path: &str) -> Option<Result<Vec<String>, Problem>> {
    let (mut given, mut names) = (path.split('/'), Vec::new());
    for expected in route.path.split('/') {
        match given.next()? {
            name if expected.starts_with('{') && !name.is_empty() => names.push(name),
            word if word == expected => {}
            _ => return None,
        }
    }
    let names = names
        .into_iter()
        .map(|it| decode(it.strip_prefix(ESCAPE).unwrap_or(it)));
    given.next().is_none().then(|| names.collect())
}

pub(crate) struct Params(Vec<(&'static str, String)>);

impl Params {
    /// Refuses what the route does not know, because a misspelled or ignored condition would let a write through.
    pub(crate) fn parse(route: &Route, head: &Parts) -> Result<Self, Problem> {
        let mut params = Self(Vec::new());
        let in_query = || route.params.iter().filter(|it| !it.is_header);
        let query = head.uri.query().unwrap_or_default();
        for pair in query.split('&').filter(|it| !it.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name)?;
            let Some(param) = in_query().find(|it| it.name == name) else {
                let known: Vec<_> = in_query().map(|it| it.name).collect();
                return Err(Kind::Malformed.because(format_args!(
                    "unknown parameter {name:?}; this route has [{}]",
                    known.join(", ")
                )));
            };
            params.add(param, decode(&value.replace('+', " "))?)?;
        }
        for param in routes::HEADERS {
            for value in head.headers.get_all(param.name) {
                if route.params.iter().any(|it| it.name == param.name) {
                    params.add(param, header_text(param.name, value.as_bytes())?.to_owned())?;
                } else if route.method != Method::GET {
                    return Err(Kind::Malformed.because(format_args!(
                        "this route does not honour {}; leave the header out",
                        param.name
                    )));
                }
            }
        }
        Ok(params)
    }

    fn add(&mut self, param: &Param, value: String) -> Result<(), Problem> {
        let expected = match param.form {
            _ if self.get(param).is_some() => Some("one value".to_owned()),
            Form::Integer(min, max) if !value.parse().is_ok_and(|it| (min..=max).contains(&it)) => {
                Some(format!("an integer from {min} to {max}"))
            }
            Form::OneOf(words) if !words.contains(&&*value) => Some(words.join(" or ")),
            _ => None,
        };
        if let Some(expected) = expected {
            return Err(Kind::Malformed.because(format_args!(
                "{} takes {expected}, but got {value:?}",
                param.name
            )));
        }
        self.0.push((param.name, value));
        Ok(())
    }

    pub(crate) fn get(&self, param: &Param) -> Option<&str> {
        let found = self.0.iter().find(|it| it.0 == param.name);
        found.map(|it| &*it.1)
    }

    pub(crate) fn integer(&self, param: &Param) -> Option<u64> {
        self.get(param)?.parse().ok()
    }

    pub(crate) fn millis(&self, param: &Param) -> Option<Duration> {
        self.integer(param).map(Duration::from_millis)
    }

    /// A client that has had no id yet may send an empty one.
    pub(crate) fn position(&self, param: &Param) -> Result<Option<Position>, Problem> {
        self.get(param)
            .filter(|it| !it.is_empty())
            .map(str::parse)
            .transpose()
    }

    /// Returns the idempotency key, without the quotes that the IETF's draft asks for.
    pub(crate) fn idempotency_key(&self) -> Result<Option<&str>, Problem> {
        let given = self.get(&routes::IDEMPOTENCY_KEY);
        match given.map(|it| {
            it.strip_prefix('"')
                .and_then(|it| it.strip_suffix('"'))
                .unwrap_or(it)
        }) {
            // An unset variable would make all requests repetitions of the first.
            Some("") => Err(Kind::Malformed.because("the Idempotency-Key is empty")),
            Some(key) if key.contains(|it| !matches!(it, ' ' | '!' | '#'..='~')) => {
                Err(Kind::Malformed
                    .because("an Idempotency-Key is printable ASCII, with no quote inside"))
            }
            key => Ok(key),
        }
    }
}

pub(crate) fn header_text<'v>(name: &str, value: &'v [u8]) -> Result<&'v str, Problem> {
    str::from_utf8(value)
        .map_err(|_| Kind::Malformed.because(format_args!("the header {name} is not UTF-8")))
}

/// Counts the elements of arrays and objects, before parsing allocates them.
fn elements(json: &str) -> usize {
    let (mut count, mut is_quoted, mut is_escaped) = (0, false, false);
    for byte in json.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            b',' | b':' | b'[' | b'{' if !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}

/// Reads a body as JSON, whatever its `Content-Type`, because `curl -d` sends another. Returns `None` if it is empty.
pub(crate) async fn body(
    head: &Parts,
    mut body: Incoming,
    share: &Share,
) -> Result<(Option<Parsed>, Permit), Problem> {
    if head
        .headers
        .get(CONTENT_ENCODING)
        .is_some_and(|it| it != "identity")
    {
        return Err(Kind::Encoded.because("send the body without a Content-Encoding"));
    }
    let too_large =
        || Kind::TooLarge.because(format_args!("a body can have {MAX_BODY_BYTES} bytes"));
    if body.size_hint().lower() > MAX_BODY_BYTES as u64 {
        return Err(too_large());
    }
    let (mut bytes, mut memory) = (Vec::new(), share.take(Resource::Memory, 0)?);
    let reading = async {
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|why| {
                Kind::Malformed.because(format_args!("the body is incomplete: {why}"))
            })?;
            let part = frame.into_data().unwrap_or_default();
            if bytes.len() + part.len() > MAX_BODY_BYTES {
                return Err(too_large());
            }
            // The parsed, the converted and the encoded value each hold the bytes again.
            memory.merge(share.take(Resource::Memory, 4 * part.len())?);
            bytes.extend_from_slice(&part);
        }
        Ok(())
    };
    let late = |_| {
        Kind::Slow.because(format_args!(
            "the body has taken more than {CLIENT_TIMEOUT:?}"
        ))
    };
    tokio::time::timeout(CLIENT_TIMEOUT, reading)
        .await
        .map_err(late)??;

    let json = text::decode(&bytes)
        .map_err(|why| Kind::Malformed.because(format_args!("the body is not UTF-8: {why}")))?;
    drop(bytes);
    let count = elements(&json);
    if count > MAX_ELEMENTS {
        return Err(Kind::TooLarge.because(format_args!("a body can have {MAX_ELEMENTS} elements")));
    }
    memory.merge(share.take(Resource::Memory, count * ELEMENT_BYTES)?);
    let parsed = (!json.trim().is_empty()).then(|| Parsed::new(json));
    Ok((
        parsed
            .transpose()
            .map_err(|why| Kind::Malformed.because(why))?,
        memory,
    ))
}
