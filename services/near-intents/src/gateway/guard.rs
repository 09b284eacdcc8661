//! [`Guard`]: API keys, rate limits and allowed origins.

use {
    crate::{Failure, file},
    std::{
        collections::HashMap,
        net::IpAddr,
        path::Path,
        sync::{Mutex, PoisonError},
        time::Instant,
    },
};

/// Authenticates and rate-limits requests. Without API keys, all clients share one rate limit.
pub(super) struct Guard {
    /// Each client's rate limiter, keyed by the hash of its API key to prevent timing attacks.
    keys: Option<HashMap<[u8; 32], TokenBucket>>,
    anybody: TokenBucket,
    origins: Vec<String>,
    rate: f64,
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
    let describe = |why: &str| format!("the API keys in {}: {why}", path.display());
    let text = file::read("the API keys", path)?;
    let keys = text.lines().map(str::trim);
    let keys: Vec<_> = keys
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .map(str::to_owned)
        .collect();
    if keys.is_empty() {
        return Err(describe("the file contains no keys").into());
    }
    if keys.iter().any(|key| key.len() < MIN_KEY_BYTES) {
        let why = format!("a key is shorter than {MIN_KEY_BYTES} characters");
        return Err(describe(&why).into());
    }
    Ok(keys)
}

/// A rate limiter that stores the time of its last refill and the tokens left. It starts full.
#[derive(Default)]
struct TokenBucket(Mutex<Option<(Instant, f64)>>);

impl TokenBucket {
    fn take(&self, now: Instant, rate: f64) -> bool {
        // Ignore poisoning, because nothing can panic while the lock is held.
        let mut bucket = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let most = (rate * BURST_SECONDS).max(1.0);
        let left = bucket.map_or(most, |(then, left)| {
            let grown = now.saturating_duration_since(then).as_secs_f64() * rate;
            (left + grown).min(most)
        });
        let may = left >= 1.0;
        *bucket = Some((now, if may { left - 1.0 } else { left }));
        may
    }
}

impl Guard {
    /// Creates a guard that allows `rate` requests per second for each key, or in total if there
    /// are no keys.
    pub(super) fn new(keys: Option<Vec<String>>, origins: Vec<String>, rate: u32) -> Self {
        let keys = keys.map(|keys| {
            let hashes = keys
                .iter()
                .map(|key| *blake3::hash(key.as_bytes()).as_bytes());
            hashes.map(|hash| (hash, TokenBucket::default())).collect()
        });
        Self {
            keys,
            anybody: TokenBucket::default(),
            origins,
            rate: f64::from(rate),
        }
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
        if bucket.take(now, self.rate) {
            Ok(())
        } else {
            Err(Denied::Rate)
        }
    }

    /// Returns whether `origin` is a loopback origin or an explicitly allowed one.
    ///
    /// Without this check of the `Origin` header, any website could use a gateway on its visitor's
    /// machine.
    pub(super) fn trusts(&self, origin: &str) -> bool {
        if self.origins.iter().any(|allowed| allowed == origin) {
            return true;
        }
        let host = origin.split_once("://").map_or("", |(_, rest)| rest);
        let host = match host.strip_prefix('[') {
            Some(address) => address.split(']').next(),
            None => host.split(':').next(),
        };
        host.is_some_and(|host| {
            host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        })
    }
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
