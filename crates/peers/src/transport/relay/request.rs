//! [`Request`]: parses iroh's HTTP proxy requests.

use {
    data_encoding::BASE64,
    iroh::RelayUrl,
    std::io,
    tokio::io::{AsyncRead, AsyncReadExt},
};

/// Maximum size of a request's headers.
const MAX_HEAD_BYTES: usize = 8 << 10;
const MAX_HEADERS: usize = 64;
pub(super) const USER: &str = "mosaik";

/// A request to a proxy (RFC 9110, section 9.3.6, and RFC 9112, section 3.2.2).
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// A tunnel to a relay: either a lasting connection or a latency probe.
    Connect { to: RelayUrl, is_lasting: bool },
    /// A plain HTTP request. `head` is the request line and headers to forward to the server.
    Other { to: RelayUrl, head: Vec<u8> },
}

impl Request {
    /// Reads a request and checks its password.
    pub(super) async fn read(
        from: &mut (impl AsyncRead + Unpin),
        password: &str,
    ) -> io::Result<Self> {
        let mut head = Vec::new();
        // This never reads past the headers, because iroh sends nothing more until we respond.
        while !head.ends_with(b"\r\n\r\n") {
            let left = MAX_HEAD_BYTES.saturating_sub(head.len()) as u64;
            if from.take(left).read_buf(&mut head).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Self::parse(&head, password).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }

    fn parse(head: &[u8], password: &str) -> Option<Self> {
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut request = httparse::Request::new(&mut headers);
        if request.parse(head).ok()?.is_partial() {
            return None;
        }
        let (method, target, headers) = (request.method?, request.path?, &*request.headers);
        let find = |name| headers.iter().find(|h| h.name.eq_ignore_ascii_case(name));
        let credentials = find("proxy-authorization")?.value.strip_prefix(b"Basic ")?;
        let expected = BASE64.encode(format!("{USER}:{password}").as_bytes());
        // Compare hashes, because `blake3::Hash` equality takes constant time.
        if blake3::hash(credentials) != blake3::hash(expected.as_bytes()) {
            return None;
        }
        if method == "CONNECT" {
            // iroh sends this header for long-lived relay connections, but not for latency probes.
            let is_lasting = find("proxy-connection").is_some();
            let to = format!("https://{target}").parse().ok()?;
            return Some(Self::Connect { to, is_lasting });
        }
        let target = target.strip_prefix("http://")?;
        let (server, path) = target.split_at(target.find('/').unwrap_or(target.len()));
        let to = format!("http://{server}").parse().ok()?;
        let path = if path.is_empty() { "/" } else { path };
        let mut head = format!("{method} {path} HTTP/1.1\r\n").into_bytes();
        for header in headers {
            let name = header.name.to_ascii_lowercase();
            if !name.starts_with("proxy-") && name != "connection" {
                head.extend([header.name.as_bytes(), b": ", header.value, b"\r\n"].concat());
            }
        }
        head.extend(b"Connection: close\r\n\r\n");
        Some(Self::Other { to, head })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREDENTIALS: &str = "proxy-authorization: Basic bW9zYWlrOnNlY3JldA==\r\n";

    fn parse(line: &str, headers: &str) -> Option<Request> {
        let head = format!("{line} HTTP/1.1\r\n{headers}\r\n");
        Request::parse(head.as_bytes(), "secret")
    }

    #[test]
    fn connect_requires_the_proxy_password() {
        let connect = "CONNECT relay.example:8443";
        for (headers, is_lasting) in [("", false), ("Proxy-Connection: Keep-Alive\r\n", true)] {
            let to = "https://relay.example:8443/".parse().unwrap();
            let expected = Request::Connect { to, is_lasting };
            let headers = format!("{headers}{CREDENTIALS}");
            assert_eq!(parse(connect, &headers), Some(expected));
        }
        for headers in [
            "",
            "Host: relay.example\r\n",
            "Proxy-Authorization: Basic bW9zYWlrOnRyeQ==\r\n",
        ] {
            assert_eq!(parse(connect, headers), None, "{headers}");
        }
    }

    #[test]
    fn plain_request_is_forwarded_without_proxy_headers() {
        let headers = format!("Host: relay.example\r\n{CREDENTIALS}Accept: */*\r\n");
        let Some(Request::Other { to, head }) =
            parse("GET http://relay.example:81/ping?a", &headers)
        else {
            panic!("a request");
        };
        assert_eq!(to.port(), Some(81));
        let expected = "GET /ping?a HTTP/1.1\r\nHost: relay.example\r\nAccept: */*\r\n\
                        Connection: close\r\n\r\n";
        assert_eq!(String::from_utf8(head).unwrap(), expected);
        assert_eq!(parse("GET https://relay.example/", CREDENTIALS), None);
        assert_eq!(parse("GET /", CREDENTIALS), None);
    }
}
