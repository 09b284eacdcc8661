//! Keeps other web sites out. Any page that the user visits can send requests to loopback, directly or by pointing its
//! own name there (DNS rebinding).

use {
    crate::{
        caller::Shared,
        problem::{Kind, Problem},
    },
    core::str::FromStr,
    hyper::{
        Uri, Version,
        header::{HOST, HeaderValue, ORIGIN},
        http::request::Parts,
    },
    std::net::{Ipv4Addr, Ipv6Addr},
};

/// The origin of web pages that may use the API, such as `https://shop.example`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin(String);

impl FromStr for Origin {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let uri = text.trim().to_ascii_lowercase().parse::<Uri>().ok();
        let origin = uri.and_then(|uri| {
            let (scheme, authority) = (uri.scheme_str()?, uri.authority()?.as_str());
            let default_port = if scheme == "https" { ":443" } else { ":80" };
            let is_bare =
                uri.path_and_query().is_none_or(|it| it == "/") && !authority.contains(['*', '@']);
            // Browsers leave the default port out.
            let authority = authority.strip_suffix(default_port).unwrap_or(authority);
            is_bare.then(|| format!("{scheme}://{authority}"))
        });
        origin
            .map(Self)
            .ok_or("expected one origin such as https://shop.example, without a path or `*`")
    }
}

/// Returns whether a `Host` header names this machine. Any port counts, because a tunnel may listen on another.
pub fn is_loopback(host: &str) -> bool {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.parse::<u16>().is_ok() => name,
        _ => host,
    };
    let bracketed = name
        .strip_prefix('[')
        .and_then(|name| name.strip_suffix(']'));
    name.eq_ignore_ascii_case("localhost")
        || name.parse().is_ok_and(|ip: Ipv4Addr| ip.is_loopback())
        || bracketed.is_some_and(|ip| ip.parse() == Ok(Ipv6Addr::LOCALHOST))
}

pub(crate) fn has_local_host(head: &Parts) -> bool {
    let headers = head.headers.get_all(HOST).iter();
    let mut hosts: Vec<_> = headers.map(|it| it.to_str().unwrap_or_default()).collect();
    if let Some(authority) = head.uri.authority() {
        // In HTTP/1, a request target that names a host would take precedence over the header.
        if head.version != Version::HTTP_2 {
            return false;
        }
        hosts.push(authority.as_str());
        hosts.dedup();
    }
    matches!(hosts[..], [host] if is_loopback(host))
}

/// Returns the request's origin, if it has one. The API serves no page, so only listed origins pass.
pub(crate) fn check(shared: &Shared, head: &Parts) -> Result<Option<HeaderValue>, Problem> {
    if shared.is_local_only() && !has_local_host(head) {
        return Err(Kind::Denied.because(
            "without --credentials or --http-open, the Host header must be localhost or a loopback address",
        ));
    }
    let is_listed = |origin: &HeaderValue| shared.config.origins.iter().any(|it| *origin == it.0);
    match head
        .headers
        .get_all(ORIGIN)
        .iter()
        .find(|it| !is_listed(it))
    {
        Some(other) => Err(Kind::Denied.because(format_args!(
            "pages from {other:?} may not use this API; list their origin with --http-origin"
        ))),
        None => Ok(head.headers.get(ORIGIN).cloned()),
    }
}
