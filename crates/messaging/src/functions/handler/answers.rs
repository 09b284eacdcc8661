//! [`OutcomeCache`]: caches outcomes by idempotency key.

use {
    super::run::Outcome,
    crate::functions::wire::{KEY_RETENTION, Repeat},
    core::time::Duration,
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{
        collections::{HashMap, VecDeque},
        sync::Arc,
    },
    tokio::{sync::watch, time::Instant},
};

/// How many requests are kept for longer than [`KEY_RETENTION`].
const KEPT_REQUESTS: usize = 4_096;
/// The total size of the responses that are kept for longer than [`KEY_RETENTION`]. The newest is
/// kept even if it is larger.
const KEPT_BYTES: usize = 8 << 20;
/// The size of the cache at which it refuses new keys.
const MAX_BYTES: usize = 256 << 20;
/// The approximate memory of a request, without its response.
const REQUEST_BYTES: usize = 320;

/// The hash of a caller and its idempotency key, so that the keys of different callers cannot
/// collide.
type Key = Digest;

/// One handler's cached outcomes. The oldest is evicted first.
pub(super) struct OutcomeCache {
    entries: Mutex<Entries>,
    created: Instant,
}

#[derive(Default)]
struct Entries {
    requests: HashMap<Key, Request>,
    /// Completed requests and when they ended, oldest first.
    answered: VecDeque<(Key, Instant)>,
    /// The total size of the responses.
    bytes: usize,
}

struct Request {
    /// Hash of the request.
    digest: Digest,
    state: State,
}

enum State {
    Running(watch::Receiver<Option<Outcome>>),
    Answered(Outcome),
}

pub(super) enum KeyLookup {
    /// The request is new and should be executed.
    New(Claim),
    /// The request is a duplicate. The receiver yields the original's outcome, if it produces one.
    Running(watch::Receiver<Option<Outcome>>),
    /// The request is a duplicate of one with this outcome.
    Answered(Outcome),
    /// The idempotency key was already used for a different request.
    Reused,
    /// The cache is too full to take a new key.
    Full,
}

/// The right to execute a request. Dropping it without an outcome frees the key.
pub(super) struct Claim {
    answers: Arc<OutcomeCache>,
    key: Key,
    outcome: watch::Sender<Option<Outcome>>,
}

impl Default for OutcomeCache {
    fn default() -> Self {
        Self {
            entries: Mutex::default(),
            created: Instant::now(),
        }
    }
}

impl OutcomeCache {
    /// Looks up a request by its key, and claims the key if it is new.
    pub(super) fn claim(self: &Arc<Self>, peer: Digest, key: Digest, request: &[u8]) -> KeyLookup {
        let key = key.derive(peer.as_bytes());
        let digest = Digest::hash(request);
        let mut entries = self.entries.lock();
        if let Some(known) = entries.requests.get(&key) {
            return match &known.state {
                _ if known.digest != digest => KeyLookup::Reused,
                State::Running(outcome) => KeyLookup::Running(outcome.clone()),
                State::Answered(outcome) => KeyLookup::Answered(outcome.clone()),
            };
        }
        entries.evict();
        if entries.bytes + entries.requests.len() * REQUEST_BYTES >= MAX_BYTES {
            return KeyLookup::Full;
        }
        let (outcome, receiver) = watch::channel(None);
        let state = State::Running(receiver);
        entries.requests.insert(key, Request { digest, state });
        drop(entries);
        KeyLookup::New(Claim {
            answers: Arc::clone(self),
            key,
            outcome,
        })
    }

    /// Returns whether the cache would still have the original request of `repeat`, if that had
    /// been executed.
    pub(super) fn covers(&self, repeat: Repeat) -> bool {
        let Repeat::SameNode { ago_us } = repeat else {
            return false;
        };
        Duration::from_micros(ago_us) < self.created.elapsed().min(KEY_RETENTION)
    }
}

impl Entries {
    fn evict(&mut self) {
        let now = Instant::now();
        while (self.requests.len() >= KEPT_REQUESTS
            || self.bytes > KEPT_BYTES && self.answered.len() > 1)
            && let Some((key, _)) = self
                .answered
                .pop_front_if(|(_, ended)| now >= *ended + KEY_RETENTION)
        {
            let request = self.requests.remove(&key);
            if let Some(State::Answered(outcome)) = request.map(|request| request.state) {
                self.bytes -= outcome.len();
            }
        }
        let needed = self.requests.len().max(KEPT_REQUESTS);
        if self.requests.capacity() > 8 * needed {
            self.requests.shrink_to(needed);
            self.answered.shrink_to(needed);
        }
    }
}

impl Claim {
    pub(super) fn settle(self, outcome: Outcome) {
        let mut entries = self.answers.entries.lock();
        entries.answered.push_back((self.key, Instant::now()));
        entries.bytes += outcome.len();
        let request = entries.requests.get_mut(&self.key);
        request.expect("a claimed key is never evicted").state = State::Answered(outcome.clone());
        drop(entries);
        self.outcome.send_replace(Some(outcome));
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        if self.outcome.borrow().is_none() {
            self.answers.entries.lock().requests.remove(&self.key);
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
            KeyLookup::New(claim) => claim,
            _ => panic!("{key} is new"),
        }
    }

    #[test]
    fn key_identifies_one_request_of_one_caller() {
        let answers = Arc::default();
        let key = Digest::from_u64(1);
        let first = claim(&answers, 1);
        let KeyLookup::Running(outcome) = answers.claim(peer(1), key, b"request") else {
            panic!("the request is in flight");
        };
        assert!(outcome.borrow().is_none());
        first.settle(Outcome::Answer(Bytes::from_static(b"done")));
        let done = outcome.borrow().clone();
        assert!(matches!(done, Some(Outcome::Answer(answer)) if answer == "done"));
        let other = answers.claim(peer(1), key, b"other");
        assert!(matches!(other, KeyLookup::Reused));
        let other = answers.claim(peer(2), key, b"request");
        assert!(matches!(other, KeyLookup::New(_)));
        drop(claim(&answers, 3));
        drop(claim(&answers, 3));
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_cache_refuses_new_keys_until_old_ones_expire() {
        let answers: Arc<OutcomeCache> = Arc::default();
        let known = |key| answers.claim(peer(1), Digest::from_u64(key), b"request");
        let running = claim(&answers, 0);
        let answer = Bytes::from(vec![0; KEPT_BYTES / 4]);
        let last = (MAX_BYTES / answer.len()) as u64;
        for key in 1..=last {
            claim(&answers, key).settle(Outcome::Answer(answer.clone()));
        }
        tokio::time::advance(KEY_RETENTION / 2).await;
        assert!(matches!(known(last + 1), KeyLookup::Full));
        assert!(matches!(known(1), KeyLookup::Answered(_)));
        tokio::time::advance(KEY_RETENTION / 2).await;
        assert!(matches!(known(last + 1), KeyLookup::New(_)));
        assert!(matches!(known(last - 4), KeyLookup::New(_)));
        assert!(matches!(known(last - 3), KeyLookup::Answered(_)));
        assert!(matches!(known(0), KeyLookup::Running(_)));
        drop(running);
        let entries = answers.entries.lock();
        assert_eq!((entries.answered.len(), entries.bytes), (4, KEPT_BYTES));
        assert_eq!(entries.requests.len(), 4, "a dropped claim leaves nothing");
    }

    #[tokio::test(start_paused = true)]
    async fn an_unknown_key_is_new_only_if_it_cannot_have_been_forgotten() {
        let answers = OutcomeCache::default();
        let covers = |seconds: u64| {
            let ago_us = seconds * 1_000_000;
            answers.covers(Repeat::SameNode { ago_us })
        };
        tokio::time::advance(Duration::from_secs(10)).await;
        assert!(covers(9) && !covers(11) && !answers.covers(Repeat::OtherNode));
        tokio::time::advance(2 * KEY_RETENTION).await;
        assert!(covers(119) && !covers(121));
    }
}
