//! [`Guard`]: API keys, rate limits, and allowed origins and hosts.

use {
    crate::{Failure, bucket::Bucket, file},
    hyper::Uri,
    std::{collections::HashMap, net::IpAddr, path::Path, time::Instant},
};

/// Authenticates and rate-limits requests. Without API keys, all clients share one rate limit.
pub(super) struct Guard {
    /// Each client's rate limiter, keyed by the hash of its API key to prevent timing attacks.
    keys: Option<HashMap<[u8; 32], Bucket>>,
    anybody: Bucket,
    origins: Vec<String>,
    hosts: Vec<String>,
}

/// A client's identity: the hash of its API key, or all zeros if no keys are configured.
pub(super) type Client = [u8; 32];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denied {
    Key,
    Rate,
}

/// The minimum length of an API key, to prevent guessing.
const MIN_KEY_BYTES: usize = 16;
/// How many seconds' worth of requests a client may make at once.
const BURST_SECONDS: f64 = 2.0;

/// Reads API keys from a file, one per line, skipping blank lines and `#` comments.
pub(super) fn read_keys(path: &Path) -> Result<Vec<String>, Failure> {
    let describe = |why: &str| file::problem("the API keys", path, why);
    let text = file::read_secret("the API keys", path)?;
    let keys = text.lines().map(str::trim);
    let keys: Vec<_> = keys
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect();
    if keys.is_empty() {
        return Err(describe("the file contains no keys"));
    }
    if keys.iter().any(|key| key.len() < MIN_KEY_BYTES) {
        let why = format!("a key is shorter than {MIN_KEY_BYTES} characters");
        return Err(describe(&why));
    }
    Ok(keys)
}

impl Guard {
    /// Creates a guard that allows `rate` requests per second for each key, or in total if there
    /// are no keys.
    pub(super) fn new(keys: Option<Vec<String>>, origins: Vec<String>, rate: u32) -> Self {
        let bucket = || Bucket::new(rate.into(), f64::from(rate) * BURST_SECONDS);
        let keys = keys.map(|keys| {
            let hashes = keys
                .iter()
                .map(|key| *blake3::hash(key.as_bytes()).as_bytes());
            hashes.map(|hash| (hash, bucket())).collect()
        });
        Self {
            keys,
            anybody: bucket(),
            origins,
            hosts: Vec::new(),
        }
    }

    /// Allows further host names, as [`host_name`] returns them.
    pub(super) fn with_hosts(self, hosts: Vec<String>) -> Self {
        Self { hosts, ..self }
    }

    /// Returns every client that can be admitted.
    pub(super) fn clients(&self) -> Vec<Client> {
        match &self.keys {
            Some(keys) => keys.keys().copied().collect(),
            None => vec![Client::default()],
        }
    }

    /// Returns whether the gateway answers to this `Host` header.
    ///
    /// A website that rebinds its own name to a loopback address sends no `Origin` with `GET`, but
    /// it cannot change `Host`. It has no API key either, so a gateway with keys needs no check.
    pub(super) fn serves(&self, host: &str) -> bool {
        let is_allowed = |name: String| is_loopback(&name) || self.hosts.contains(&name);
        self.has_keys() || host_name(host).is_ok_and(is_allowed)
    }

    pub(super) fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    /// Authenticates a request by its API key and charges it to the client's rate limit.
    pub(super) fn admit(&self, key: Option<&str>, now: Instant) -> Result<Client, Denied> {
        let client = match &self.keys {
            None => Client::default(),
            Some(_) => *blake3::hash(key.ok_or(Denied::Key)?.as_bytes()).as_bytes(),
        };
        self.admit_again(&client, now).map(|()| client)
    }

    /// Charges one request to the rate limit of an authenticated client.
    pub(super) fn admit_again(&self, client: &Client, now: Instant) -> Result<(), Denied> {
        let bucket = match &self.keys {
            None => &self.anybody,
            Some(keys) => keys.get(client).ok_or(Denied::Key)?,
        };
        bucket.take(1.0, now).ok_or(Denied::Rate)
    }

    /// Returns whether `origin` is a loopback origin or an explicitly allowed one.
    ///
    /// Without this check of the `Origin` header, any website could use a gateway on its visitor's
    /// machine.
    pub(super) fn trusts(&self, origin: &str) -> bool {
        if self.origins.iter().any(|allowed| allowed == origin) {
            return true;
        }
        origin.contains("://") && host_name(origin).is_ok_and(|name| is_loopback(&name))
    }
}

/// Returns the name or address in a `Host` header or a URL, in lower case and without the port.
pub(super) fn host_name(text: &str) -> Result<String, &'static str> {
    let uri = text.trim().parse::<Uri>().ok();
    let host = uri.as_ref().and_then(Uri::host);
    let host = host.filter(|_| !text.contains(['@', '*', ',']));
    let host = host.ok_or("expected one host name, such as `gateway.example`")?;
    Ok(host
        .trim_matches(['[', ']'])
        .trim_end_matches('.')
        .to_ascii_lowercase())
}

fn is_loopback(name: &str) -> bool {
    name == "localhost" || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

#[cfg(test)]
mod tests {
    use {super::*, std::time::Duration};

    #[test]
    fn rate_limits_apply_per_client() {
        let keys = ["first client's key", "other client's key"].map(str::to_owned);
        let guard = Guard::new(Some(keys.to_vec()), Vec::new(), 10);
        let start = Instant::now();
        let admitted = |key, now| {
            (0..1000)
                .filter(|_| guard.admit(Some(key), now).is_ok())
                .count()
        };
        assert_eq!(admitted(&keys[0], start), 20);
        assert_eq!(guard.admit(Some(&keys[0]), start), Err(Denied::Rate));
        assert_eq!(admitted(&keys[1], start), 20);
        assert_eq!(admitted(&keys[0], start + Duration::from_secs(1)), 10);
        assert_eq!(admitted(&keys[0], start + Duration::from_hours(1)), 20);
        for key in [None, Some(""), Some("first client's kez")] {
            assert_eq!(guard.admit(key, start), Err(Denied::Key));
        }
        assert!(Guard::new(None, Vec::new(), 10).admit(None, start).is_ok());
    }

    #[test]
    fn only_a_gateway_without_keys_checks_the_host() {
        let hosts = vec![host_name(" https://Relay.example:8443/ ").unwrap()];
        let open = Guard::new(None, Vec::new(), 10).with_hosts(hosts);
        let keyed = Guard::new(Some(vec!["key".to_owned()]), Vec::new(), 10);
        for host in ["LOCALHOST", "127.0.0.1:1", "[::1]:1", "relay.example.:80"] {
            assert!(open.serves(host), "{host}");
        }
        for host in [
            "",
            "a.example",
            "localhost.a.example",
            "127.0.0.1.a.example",
            "a.relay.example",
            "a@localhost",
        ] {
            assert!(!open.serves(host) && keyed.serves(host), "{host}");
        }
    }

    #[test]
    fn only_local_and_configured_origins_are_trusted() {
        let guard = Guard::new(None, vec!["https://wallet.example".to_owned()], 10);
        for origin in [
            "http://localhost:3000",
            "http://127.0.0.1:8645",
            "http://[::1]:8645",
            "https://wallet.example",
        ] {
            assert!(guard.trusts(origin), "{origin}");
        }
        for origin in [
            "null",
            "",
            "https://wallet.example.evil.example",
            "http://wallet.example",
            "http://localhost.evil.example",
            "http://127.0.0.1.evil.example",
            "http://evil.example:80/localhost",
        ] {
            assert!(!guard.trusts(origin), "{origin}");
        }
    }
}
