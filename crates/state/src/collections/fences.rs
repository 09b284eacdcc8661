//! [`Fences`]: rejects writes with stale fencing tokens.
//!
//! A paused process may lose its lock without noticing. Its writes are rejected once the next
//! holder has written with a newer token.

use {
    imbl::{OrdMap, OrdSet},
    mosaik_primitives::Digest,
    serde::{Deserialize, Serialize},
};

/// Maximum number of locks tracked. The least recently used is evicted first.
const MAX_LOCKS: usize = 16_384;

/// The stored form of `mosaik::collections::Token`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub lock: Digest,
    pub number: u64,
}

/// The highest token seen for each lock.
#[derive(Clone, Debug, Default)]
pub struct Fences {
    latest: OrdMap<Digest, Latest>,
    /// Lock ids ordered by last use.
    used: OrdSet<(u64, Digest)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Latest {
    token: u64,
    /// The log index of the last command that carried this token. Decides the eviction order.
    used: u64,
}

/// A lock's entry in a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fence(Digest, Latest);

impl Fences {
    /// Returns whether a newer token of the same lock has been seen.
    pub fn is_stale(&self, token: Token) -> bool {
        let known = self.latest.get(&token.lock);
        known.is_some_and(|latest| latest.token > token.number)
    }

    /// Accepts `token` unless a newer token of the same lock has been seen. `command` is the log index.
    pub fn admit(&mut self, token: Token, command: u64) -> bool {
        if self.is_stale(token) {
            return false;
        }
        self.insert(Fence(
            token.lock,
            Latest {
                token: token.number,
                used: command,
            },
        ));
        if self.latest.len() > MAX_LOCKS
            && let Some((_, forgotten)) = self.used.get_min().copied()
        {
            self.remove(&forgotten);
        }
        true
    }

    /// Adds the fences of another collection, whose log indices mean nothing here.
    pub(super) fn inherit(&mut self, fences: Vec<Fence>) {
        for Fence(lock, Latest { token: number, .. }) in fences {
            self.admit(Token { lock, number }, 0);
        }
    }

    fn remove(&mut self, lock: &Digest) {
        if let Some(before) = self.latest.remove(lock) {
            self.used.remove(&(before.used, *lock));
        }
    }

    fn insert(&mut self, Fence(lock, latest): Fence) {
        self.remove(&lock);
        self.latest.insert(lock, latest);
        self.used.insert((latest.used, lock));
    }

    pub fn saved(&self) -> Vec<Fence> {
        let all = self.latest.iter();
        all.map(|(lock, latest)| Fence(*lock, *latest)).collect()
    }

    pub fn restore(saved: Vec<Fence>) -> Self {
        let mut fences = Self::default();
        for fence in saved {
            fences.insert(fence);
        }
        fences
    }
}

#[cfg(test)]
mod tests {
    use {super::*, proptest::prelude::*, std::collections::HashMap};

    proptest! {
        // Guarantees: G8
        #[test]
        fn token_is_valid_until_a_higher_one_is_seen_for_its_lock(
            tokens in proptest::collection::vec((0..4u64, 0..20u64), 0..60),
        ) {
            let (mut fences, mut highest) = (Fences::default(), HashMap::new());
            for ((lock, number), command) in tokens.into_iter().zip(1..) {
                let seen = highest.entry(lock).or_insert(0);
                let token = Token { lock: Digest::hash(&lock.to_le_bytes()), number };
                prop_assert_eq!(fences.admit(token, command), number >= *seen);
                *seen = number.max(*seen);
                fences = Fences::restore(fences.saved());
            }
        }
    }

    #[test]
    fn least_recently_used_lock_is_evicted_first() {
        let token = |lock: usize, number| Token {
            lock: Digest::hash(&lock.to_le_bytes()),
            number,
        };
        let mut fences = Fences::default();
        for lock in 0..MAX_LOCKS {
            assert!(fences.admit(token(lock, 7), lock as u64 + 1));
        }
        assert!(fences.admit(token(0, 8), MAX_LOCKS as u64 + 1));
        assert!(fences.admit(token(MAX_LOCKS, 7), MAX_LOCKS as u64 + 2));
        assert_eq!(
            (fences.latest.len(), fences.used.len()),
            (MAX_LOCKS, MAX_LOCKS)
        );
        assert!(!fences.admit(token(0, 7), MAX_LOCKS as u64 + 3));
        assert!(!fences.admit(token(2, 6), MAX_LOCKS as u64 + 4));
        assert!(fences.admit(token(1, 6), MAX_LOCKS as u64 + 5), "forgotten");
    }
}
