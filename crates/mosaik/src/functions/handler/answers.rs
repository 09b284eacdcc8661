//! [`OutcomeCache`]: caches outcomes by idempotency key.

use {
    super::run::Outcome,
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::Arc,
    },
    tokio::sync::watch,
};

const MAX_REQUESTS: usize = 4_096;
/// Maximum total size of cached responses. The newest is kept even if it is larger.
const MAX_BYTES: usize = 8 << 20;

/// A caller and its idempotency key, so that the keys of different callers cannot collide.
type Key = (Digest, Digest);

/// One handler's cached outcomes. The oldest is evicted first.
#[derive(Default)]
pub(super) struct OutcomeCache(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    requests: HashMap<Key, Request>,
    /// Completed requests, oldest first.
    answered: VecDeque<Key>,
    bytes: usize,
}

struct Request {
    /// Hash of the request.
    digest: Digest,
    outcome: watch::Receiver<Option<Outcome>>,
}

pub(super) enum Known {
    /// The request is new and should be executed.
    New(Claim),
    /// The request is a duplicate. The receiver yields the original's outcome, if it produces one.
    Repeated(watch::Receiver<Option<Outcome>>),
    /// The idempotency key was already used for a different request.
    Reused,
    /// Too many keyed requests are in flight.
    Full,
}

/// The right to execute a request. Dropping it without an outcome frees the key.
pub(super) struct Claim {
    answers: Arc<OutcomeCache>,
    key: Key,
    outcome: watch::Sender<Option<Outcome>>,
}

impl OutcomeCache {
    /// Looks up a request by its key, and claims the key if it is new.
    pub(super) fn claim(self: &Arc<Self>, peer: Digest, key: Digest, request: &[u8]) -> Known {
        let digest = Digest::hash(request);
        let mut entries = self.0.lock();
        if let Some(known) = entries.requests.get(&(peer, key)) {
            if known.digest != digest {
                return Known::Reused;
            }
            return Known::Repeated(known.outcome.clone());
        }
        while entries.requests.len() >= MAX_REQUESTS {
            if !entries.evict_oldest() {
                return Known::Full;
            }
        }
        let (sender, outcome) = watch::channel(None);
        let request = Request { digest, outcome };
        entries.requests.insert((peer, key), request);
        drop(entries);
        Known::New(Claim {
            answers: Arc::clone(self),
            key: (peer, key),
            outcome: sender,
        })
    }
}

impl Entries {
    fn evict_oldest(&mut self) -> bool {
        let Some(key) = self.answered.pop_front() else {
            return false;
        };
        if let Some(request) = self.requests.remove(&key) {
            let outcome = request.outcome.borrow();
            self.bytes -= outcome.as_ref().map_or(0, Outcome::len);
        }
        true
    }
}

impl Claim {
    pub(super) fn settle(self, outcome: Outcome) {
        let mut entries = self.answers.0.lock();
        entries.answered.push_back(self.key);
        entries.bytes += outcome.len();
        self.outcome.send_replace(Some(outcome));
        while entries.bytes > MAX_BYTES && entries.answered.len() > 1 {
            entries.evict_oldest();
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.outcome.borrow().is_none() {
            self.answers.0.lock().requests.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, bytes::Bytes};

    fn peer(n: u8) -> Digest {
        Digest::from_bytes([n; 32])
    }

    fn claim(answers: &Arc<OutcomeCache>, key: u64) -> Claim {
        match answers.claim(peer(1), Digest::from_u64(key), b"request") {
            Known::New(claim) => claim,
            _ => panic!("{key} is new"),
        }
    }

    #[test]
    fn key_identifies_one_request_of_one_caller() {
        let answers = Arc::default();
        let key = Digest::from_u64(1);
        let first = claim(&answers, 1);
        let Known::Repeated(outcome) = answers.claim(peer(1), key, b"request") else {
            panic!("the request is in flight");
        };
        assert!(outcome.borrow().is_none());
        first.settle(Outcome::Answer(Bytes::from_static(b"done")));
        let done = outcome.borrow().clone();
        assert!(matches!(done, Some(Outcome::Answer(answer)) if answer == "done"));
        let other = answers.claim(peer(1), key, b"other");
        assert!(matches!(other, Known::Reused));
        let other = answers.claim(peer(2), key, b"request");
        assert!(matches!(other, Known::New(_)));
        drop(claim(&answers, 3));
        drop(claim(&answers, 3));
    }

    #[test]
    fn cache_is_bounded_and_never_evicts_running_requests() {
        let answers = Arc::default();
        let running = claim(&answers, 0);
        for key in 1..10 {
            claim(&answers, key).settle(Outcome::Answer(Bytes::from(vec![0; MAX_BYTES / 4])));
        }
        let entries = answers.0.lock();
        assert_eq!((entries.answered.len(), entries.bytes), (4, MAX_BYTES));
        assert_eq!(entries.requests.len(), 5);
        drop(entries);
        drop(running);
        let all: Vec<_> = (100..)
            .map(|key| claim(&answers, key))
            .take(MAX_REQUESTS)
            .collect();
        let more = answers.claim(peer(1), Digest::from_u64(7), b"");
        assert!(matches!(more, Known::Full));
        drop(all);
        assert!(answers.0.lock().requests.is_empty());
    }
}
