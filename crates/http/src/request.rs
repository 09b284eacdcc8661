//! [`Request`]: a request whose names, parameters and body have been checked against its route.

use {
    crate::{
        caller::Context,
        events::Position,
        json::Parsed,
        problem::{Kind, Problem},
        routes::{self, Form, Param, ROUTES, Route},
    },
    core::time::Duration,
    hyper::{HeaderMap, Method, http::request::Parts},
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

/// A route, and the form of its path that a request has.
#[derive(Clone, Copy)]
pub(crate) struct Target {
    pub(crate) route: &'static Route,
    has_names_in_query: bool,
}

impl Target {
    /// Returns the routes that have this path.
    pub(crate) fn all(path: &str) -> impl Iterator<Item = Self> {
        ROUTES.iter().filter_map(move |route| {
            let has_names_in_query = route.query_path == Some(path);
            let mut given = path.split('/');
            let fits = |expected: &str| {
                given
                    .next()
                    .is_some_and(|it| it == expected || expected.starts_with('{') && !it.is_empty())
            };
            let is_match =
                has_names_in_query || route.path.split('/').all(fits) && given.next().is_none();
            is_match.then_some(Self {
                route,
                has_names_in_query,
            })
        })
    }

    pub(crate) fn names(self, path: &str, params: &Params) -> Result<Vec<String>, Problem> {
        if self.has_names_in_query {
            let given = |param: &Param| {
                let missing = || {
                    Kind::Malformed.because(format_args!(
                        "this route needs the parameter {}",
                        param.name
                    ))
                };
                params.get(param).map(str::to_owned).ok_or_else(missing)
            };
            return self.route.segments().map(given).collect();
        }
        let segments = self.route.path.split('/').zip(path.split('/'));
        segments
            .filter(|(expected, _)| expected.starts_with('{'))
            .map(|(_, it)| decode(it.strip_prefix(ESCAPE).unwrap_or(it)))
            .collect()
    }
}

pub(crate) struct Params(Vec<(&'static str, String)>);

impl Params {
    /// Refuses what the route does not know, because a misspelled or ignored condition would let a write through.
    pub(crate) fn parse(target: Target, head: &Parts) -> Result<Self, Problem> {
        let (mut params, route) = (Self(Vec::new()), target.route);
        let in_query = || {
            let names = route.segments().filter(|_| target.has_names_in_query);
            names.chain(route.params.iter().filter(|it| !it.is_header))
        };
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
                if let Some(param) = route.params.iter().find(|it| it.name == param.name) {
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
            Form::List(_) => None,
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

    pub(crate) fn all(&self, param: &Param) -> impl Iterator<Item = &str> + use<'_> {
        let name = param.name;
        self.0
            .iter()
            .filter(move |it| it.0 == name)
            .map(|it| &*it.1)
    }

    pub(crate) fn get(&self, param: &Param) -> Option<&str> {
        self.all(param).next()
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

impl Request {
    /// Returns the lines of a header that is a list, without those that are not ASCII.
    pub(crate) fn joined_header(&self, param: &Param) -> String {
        let lines = self.headers.get_all(param.name).iter();
        let lines: Vec<_> = lines.filter_map(|line| line.to_str().ok()).collect();
        lines.join(",")
    }
}

pub(crate) fn header_text<'v>(name: &str, value: &'v [u8]) -> Result<&'v str, Problem> {
    str::from_utf8(value)
        .map_err(|_| Kind::Malformed.because(format_args!("the header {name} is not UTF-8")))
}
