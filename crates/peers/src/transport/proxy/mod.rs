//! [`Proxies`]: the HTTP proxies that the environment names, and the relays that they apply to.
//!
//! `bypass` parses `NO_PROXY`, and `tunnel` asks a proxy for a connection. Only TCP goes through a
//! proxy; QUIC and the DHT use UDP and never do.

mod bypass;
mod tunnel;

use {
    bypass::Bypass,
    core::fmt,
    iroh::RelayUrl,
    percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode},
};

/// The proxy settings of a node.
#[derive(Debug)]
pub(crate) struct Proxies {
    https: Option<Result<Proxy, ProxyError>>,
    http: Option<Result<Proxy, ProxyError>>,
    bypass: Bypass,
}

/// An HTTP proxy. Neither `Display` nor `Debug` shows its credentials.
pub(crate) struct Proxy {
    /// The environment variable that names the proxy.
    variable: &'static str,
    /// The proxy's host and port, without credentials.
    address: RelayUrl,
    credentials: Option<Credentials>,
}

struct Credentials {
    user: Vec<u8>,
    password: Vec<u8>,
}

/// Why a proxy gave no connection. The text never contains the password.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct ProxyError(String);

impl Proxies {
    pub(crate) fn from_env() -> Self {
        Self::read(crate::util::variables::text)
    }

    fn read(variable: impl Fn(&str) -> Option<String>) -> Self {
        let first = |names: &[&'static str]| {
            names.iter().find_map(|name| {
                let value = variable(name)?;
                // Docker's `--env-file` and Windows' `set` keep quotes as part of the value.
                let value = value.trim().trim_matches(['"', '\'']);
                (!value.is_empty()).then(|| (*name, value.to_owned()))
            })
        };
        let proxy = |names| first(names).map(|(name, value)| Proxy::parse(name, &value));
        let bypass = first(&["no_proxy", "NO_PROXY"]).unwrap_or_default();
        Self {
            https: proxy(&["https_proxy", "HTTPS_PROXY"]),
            // `HTTP_PROXY` is ignored, as curl does, because a CGI program's client can set it. A
            // plain WebSocket needs a tunnel too, so it can use the proxy for HTTPS (RFC 6455, 4.1).
            http: proxy(&["http_proxy", "https_proxy", "HTTPS_PROXY"]),
            bypass: Bypass::parse(&bypass.1),
        }
    }

    /// Returns the proxy for a relay, or `None` if the relay is dialled directly.
    ///
    /// Fails if the variable that applies is invalid, so that a typo does not bypass the proxy.
    pub(crate) fn route(&self, relay: &RelayUrl) -> Result<Option<&Proxy>, ProxyError> {
        let proxy = match relay.scheme() {
            "http" => &self.http,
            _ => &self.https,
        };
        let proxy = proxy.as_ref().filter(|_| !self.bypass.covers(relay));
        let proxy = proxy.map(|proxy| proxy.as_ref().map_err(Clone::clone));
        proxy.transpose()
    }
}

impl Proxy {
    /// Parses `[http://][user[:password]@]host[:port][/]`.
    ///
    /// hyper-util's `Matcher` does not fit: it ends a password at an unescaped `@`, `/` or `#`, and
    /// can take a part of it for the address, which is logged.
    fn parse(variable: &'static str, value: &str) -> Result<Self, ProxyError> {
        // Errors do not quote the value, because any part of a malformed one may be the password.
        let invalid = |why| {
            ProxyError(format!(
                "{variable} {why}; expected http://HOST:PORT or http://USER:PASSWORD@HOST:PORT"
            ))
        };
        let rest = match value.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest,
            Some(_) => return Err(invalid("names a kind of proxy that is not supported")),
            None => value,
        };
        // Split at the last `@`, because people rarely escape the `@`, `/` or `#` in a password.
        let (credentials, address) = match rest.rsplit_once('@') {
            Some((credentials, address)) => (Some(credentials), address),
            None => (None, rest),
        };
        let address = format!("http://{address}").parse();
        Ok(Self {
            variable,
            address: address.map_err(|_| invalid("has no valid host and port"))?,
            credentials: credentials.map(|text| {
                let (user, password) = text.split_once(':').unwrap_or((text, ""));
                Credentials {
                    user: percent_decode_str(user).collect(),
                    password: percent_decode_str(password).collect(),
                }
            }),
        })
    }

    pub(crate) const fn address(&self) -> &RelayUrl {
        &self.address
    }

    /// Returns the proxy's URL with its credentials, for an endpoint that has no gate.
    pub(crate) fn url(&self) -> RelayUrl {
        let Some(Credentials { user, password }) = &self.credentials else {
            return self.address.clone();
        };
        let [user, password] = [user, password].map(|part| percent_encode(part, NON_ALPHANUMERIC));
        let url = format!("http://{user}:{password}@{}", authority(&self.address));
        url.parse().expect("every part is valid in a URL")
    }

    /// Returns an error that names this proxy and continues with `what`.
    pub(crate) fn error(&self, what: impl fmt::Display) -> ProxyError {
        ProxyError(format!("{self} {what}"))
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let address = authority(&self.address);
        write!(f, "the proxy {address} ({})", self.variable)
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Returns `host:port`, without the host's final dot.
fn authority(url: &RelayUrl) -> String {
    let host = url.host_str().map(|host| host.trim_end_matches('.'));
    let host = host.filter(|host| !host.is_empty());
    format!("{}:{}", host.unwrap_or("."), super::relay::port(url))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn route(variables: &[(&str, &str)], relay: &str) -> Result<Option<String>, String> {
        let find = |name: &str| variables.iter().find(|(known, _)| *known == name);
        let proxies = Proxies::read(|name| Some(find(name)?.1.to_owned()));
        assert!(!format!("{proxies:?}").contains("secret"), "{proxies:?}");
        match proxies.route(&relay.parse().unwrap()) {
            Ok(proxy) => Ok(proxy.map(|proxy| authority(proxy.address()))),
            Err(error) => Err(error.to_string()),
        }
    }

    #[test]
    fn the_variable_depends_on_the_scheme_and_lower_case_comes_first() {
        let (upper, lower) = (("HTTPS_PROXY", "u:1"), ("https_proxy", "l:1"));
        let (plain, no_proxy) = (("http_proxy", "p:1"), ("NO_PROXY", "r.test"));
        for (variables, https, http) in [
            (&[][..], None, None),
            (&[upper], Some("u:1"), Some("u:1")),
            (&[upper, lower], Some("l:1"), Some("l:1")),
            (&[upper, ("https_proxy", " ")], Some("u:1"), Some("u:1")),
            (&[upper, plain], Some("u:1"), Some("p:1")),
            (&[plain], None, Some("p:1")),
            (&[("HTTP_PROXY", "p:1")], None, None),
            (&[upper, plain, no_proxy], None, None),
            (&[("HTTPS_PROXY", "socks5://s"), no_proxy], None, None),
            (&[plain, no_proxy, ("no_proxy", "x")], None, Some("p:1")),
        ] {
            for (relay, expected) in [("https://r.test", https), ("http://r.test", http)] {
                let expected = Ok(expected.map(str::to_owned));
                assert_eq!(route(variables, relay), expected, "{variables:?} {relay}");
            }
        }
    }

    #[test]
    fn proxies_are_read_as_people_write_them() {
        for (value, address, password) in [
            ("proxy:3128", "proxy:3128", None),
            ("\"HTTP://Proxy.Corp/\"\r\n", "proxy.corp:80", None),
            ("http://me@[fd00::1]:8", "[fd00::1]:8", Some("")),
            ("me:secret%40%3a%zz%@p:1", "p:1", Some("secret@:%zz%")),
            ("http://me:secret@/#?:@p:1/", "p:1", Some("secret@/#?:")),
        ] {
            let proxies = Proxies::read(|name| (name == "https_proxy").then(|| value.to_owned()));
            assert!(!format!("{proxies:?}").contains("secret"), "{proxies:?}");
            let read = proxies.https.unwrap().unwrap();
            let again = Proxy::parse("", read.url().as_str()).unwrap();
            for proxy in [read, again] {
                assert_eq!(authority(proxy.address()), address);
                let found = proxy.credentials.map(|it| (it.user, it.password));
                assert_eq!(found, password.map(|it| ("me".into(), it.into())));
            }
        }
    }

    #[test]
    fn an_invalid_proxy_is_an_error_that_does_not_quote_it() {
        for value in [
            "socks5://me:secret@p:1",
            "https://me:secret@p:1",
            "http://me:secret",
            "me:secret@",
            "me:secret@p:99999",
        ] {
            let error = route(&[("HTTPS_PROXY", value)], "https://r.test").unwrap_err();
            assert!(error.starts_with("HTTPS_PROXY "), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
