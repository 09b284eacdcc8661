//! Decides which requests the dashboard answers.
//!
//! Listening on loopback is not enough. Any web site that the user visits can send requests there,
//! and so can the machine's other users, who may not inspect this user's nodes.

use {
    hyper::{
        Request, Uri,
        header::{HOST, HeaderName, ORIGIN},
    },
    mosaik::Digest,
    mosaik_http::is_loopback,
};

/// 128 bits.
const TOKEN_DIGITS: usize = 32;

/// The secret in the dashboard's URL.
///
/// It is not kept in a cookie, because browsers send a host's cookies to all its ports.
#[derive(Clone)]
pub(super) struct Token(String);

impl Token {
    pub(super) fn random() -> Self {
        Self(Digest::random().to_string()[..TOKEN_DIGITS].to_owned())
    }

    pub(super) fn query(&self) -> String {
        format!("token={}", self.0)
    }

    pub(super) fn is_in(&self, uri: &Uri) -> bool {
        let mut parameters = uri.query().unwrap_or_default().split('&');
        let given = parameters.find_map(|parameter| parameter.strip_prefix("token="));
        // Compare hashes, so that the time taken does not reveal how many digits were right.
        given.is_some_and(|given| Digest::hash(given.as_bytes()) == Digest::hash(self.0.as_bytes()))
    }
}

/// Refuses requests that another web site has made, whether directly or by pointing its own name at
/// loopback (DNS rebinding).
pub(super) fn check_origin<B>(request: &Request<B>) -> Result<(), &'static str> {
    // A request target that names a host would take precedence over the header.
    let host = single(request, HOST)
        .filter(|host| is_loopback(host) && request.uri().authority().is_none())
        .ok_or("the Host header must be localhost or a loopback address")?;
    // Browsers omit `Origin` when they navigate, and when a page fetches from its own origin.
    if !request.headers().contains_key(ORIGIN) {
        return Ok(());
    }
    match single(request, ORIGIN).and_then(|origin| origin.strip_prefix("http://")) {
        Some(origin) if origin.eq_ignore_ascii_case(host) => Ok(()),
        _ => Err("the Origin header must match the Host header"),
    }
}

/// Returns the value of a header that occurs exactly once.
fn single<B>(request: &Request<B>, name: HeaderName) -> Option<&str> {
    let mut values = request.headers().get_all(name).iter();
    match (values.next(), values.next()) {
        (Some(value), None) => value.to_str().ok(),
        _ => None,
    }
}
