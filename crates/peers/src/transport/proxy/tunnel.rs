//! Opens a tunnel through a proxy with `CONNECT` (RFC 9110, section 9.3.6).
//!
//! hyper-util's `Tunnel` does not fit, because its errors omit the proxy's status, which the log
//! and `mosaik doctor` show.

use {
    super::{Credentials, Proxy, ProxyError, authority},
    core::time::Duration,
    data_encoding::BASE64,
    iroh::RelayUrl,
    std::io,
    tokio::{
        io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
        time::timeout,
    },
};

/// Waiting longer is useless, because iroh never selects a relay whose probe takes more than 3 s.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum size of the headers of a proxy's answer, including any interim answers.
const HEAD_BYTES: u64 = 32 << 10;
const MAX_HEADERS: usize = 100;
const MAX_REASON_CHARS: usize = 100;

impl Proxy {
    /// Turns `stream`, a connection to this proxy, into a connection to `relay`. The proxy resolves
    /// the relay's name.
    pub(crate) async fn tunnel(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        relay: &RelayUrl,
    ) -> Result<(), ProxyError> {
        let target = authority(relay);
        let basic = self.credentials.as_ref().map(Credentials::basic);
        let authorization = basic.map(|basic| format!("Proxy-Authorization: Basic {basic}\r\n"));
        let request = format!(
            "CONNECT {target} HTTP/1.1\r\nHost: {target}\r\nUser-Agent: mosaik\r\n{}\r\n",
            authorization.unwrap_or_default()
        );
        let ask = async {
            stream.write_all(request.as_bytes()).await?;
            read_status(&mut stream.take(HEAD_BYTES)).await
        };
        let (code, reason) = match timeout(ANSWER_TIMEOUT, ask).await {
            Ok(Ok((200..300, _))) => return Ok(()),
            Ok(Ok(status)) => status,
            Ok(Err(error)) => {
                return Err(self.error(format!("gives no answer to CONNECT {target}: {error}")));
            }
            Err(_) => {
                let what = format!("does not answer CONNECT {target} within {ANSWER_TIMEOUT:?}");
                return Err(self.error(what));
            }
        };
        let remedy = match (code, &self.credentials) {
            (407, None) => "; give it credentials, as in http://USER:PASSWORD@HOST:PORT",
            (407, Some(_)) => {
                "; check the user and password, and that it accepts Basic authentication"
            }
            (403, _) => "; have it allow this host and port, or list the host in NO_PROXY",
            _ => "",
        };
        let status = format!("{code} {}", self.printable(&reason));
        let status = status.trim_end();
        Err(self.error(format!("answers CONNECT {target} with {status}{remedy}")))
    }

    /// Makes a proxy's reason phrase safe to log. Omits one that repeats the credentials.
    fn printable(&self, reason: &str) -> String {
        let repeats = |credentials: &Credentials| {
            let password = String::from_utf8_lossy(&credentials.password);
            reason.contains(&credentials.basic())
                || !password.is_empty() && reason.contains(&*password)
        };
        if self.credentials.as_ref().is_some_and(repeats) {
            return String::new();
        }
        let letters = reason.chars().filter(|letter| !letter.is_control());
        letters.take(MAX_REASON_CHARS).collect()
    }
}

impl Credentials {
    fn basic(&self) -> String {
        BASE64.encode(&[&self.user[..], b":", &self.password].concat())
    }
}

/// Reads the final status code and its reason phrase. After a success, reads exactly to the end of
/// the headers.
async fn read_status(from: &mut (impl AsyncRead + Unpin)) -> io::Result<(u16, String)> {
    let mut head = Vec::new();
    loop {
        // Read byte by byte, because whatever follows the headers belongs to the tunnel.
        head.push(from.read_u8().await?);
        if !head.ends_with(b"\n") {
            continue;
        }
        let mut headers = [httparse::EMPTY_HEADER; MAX_HEADERS];
        let mut answer = httparse::Response::new(&mut headers);
        let parsed = answer.parse(&head);
        let parsed =
            parsed.map_err(|why| io::Error::other(format!("it does not speak HTTP: {why}")))?;
        match answer.code {
            Some(..200) if parsed.is_complete() => head.clear(),
            Some(code) if parsed.is_complete() || code >= 300 => {
                return Ok((code, answer.reason.unwrap_or_default().to_owned()));
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, tokio::io::duplex};

    /// Returns what follows the headers in the tunnel, or the error. The answer arrives one byte at
    /// a time, and `None` is a proxy that stays silent.
    async fn tunnel(answer: Option<&str>) -> Result<String, String> {
        let proxy = Proxy::parse("HTTPS_PROXY", "me:secret@p:1").unwrap();
        let (mut ours, mut theirs) = duplex(1);
        let answer = answer.map(str::to_owned);
        tokio::spawn(async move {
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(theirs.read_u8().await.unwrap());
            }
            assert!(request.starts_with(b"CONNECT r.test:443 HTTP/1.1\r\n"));
            match answer {
                // The client stops reading an answer that it rejects.
                Some(answer) => drop(theirs.write_all(answer.as_bytes()).await),
                None => std::future::pending().await,
            }
        });
        let relay = "https://r.test.".parse().unwrap();
        let opened = proxy.tunnel(&mut ours, &relay).await;
        opened.map_err(|error| error.to_string())?;
        let mut rest = String::new();
        ours.read_to_string(&mut rest).await.unwrap();
        Ok(rest)
    }

    #[tokio::test(start_paused = true)]
    async fn a_tunnel_begins_right_after_the_headers() {
        for answer in [
            "HTTP/1.1 200 Connection established\r\nVia: x\r\n\r\ndata",
            "HTTP/1.0 200\n\ndata",
            "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 \r\nContent-Length: 2\r\n\r\ndata",
        ] {
            assert_eq!(
                tunnel(Some(answer)).await.as_deref(),
                Ok("data"),
                "{answer}"
            );
        }
    }

    #[tokio::test(start_paused = true)]
    async fn errors_name_the_proxy_and_its_answer_but_not_the_password() {
        let endless = format!("HTTP/1.1 200 OK\r\n{}\r\n", "Via: x\r\n".repeat(5_000));
        for (answer, expected) in [
            (Some("HTTP/1.1 403 For\tbidden\r\n"), "403 Forbidden; "),
            (
                Some("HTTP/1.1 403 For\x1bbidden\r\n"),
                "does not speak HTTP",
            ),
            (Some("HTTP/1.1 407 me:secret is wrong\r\n"), "407; check"),
            (Some("HTTP/1.1 407 Basic bWU6c2VjcmV0\r\n"), "407; check"),
            (Some("HTTP/1.1 502 Bad Gateway\r\n"), "502 Bad Gateway"),
            (Some("SSH-2.0-secret\r\n"), "does not speak HTTP"),
            (Some("HTTP/1.1 200 OK\r\n"), "gives no answer"),
            (Some(endless.as_str()), "gives no answer"),
            (None, "within 3s"),
        ] {
            let error = tunnel(answer).await.unwrap_err();
            assert!(error.starts_with("the proxy p:1 (HTTPS_PROXY) "), "{error}");
            assert!(error.contains(expected), "{error}");
            assert!(!error.contains("secret"), "{error}");
            assert!(!error.contains(char::is_control), "{error:?}");
        }
    }
}
