//! [`KeyRoutes`]: remembers which handler got the request with an idempotency key.
//!
//! Routing by the key's hash alone would move keys whenever a handler joins, leaves or is full. If
//! a repeat reaches another handler, that handler decides whether to answer, because only it knows
//! whether it shares its keys.

use {
    crate::functions::wire::{KEY_RETENTION, Repeat},
    core::sync::atomic::{AtomicBool, Ordering},
    mosaik_peers::util::PeerId,
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::collections::HashMap,
    tokio::time::Instant,
};

/// The most keys that one node's callers remember. A hash table of 2^20 slots holds this many.
const MAX_KEYS: usize = 900_000;
/// How many times expired keys are removed within [`KEY_RETENTION`].
const SWEEPS_PER_RETENTION: u32 = 12;

/// The handler of each key. All callers of a node share this, because handlers scope keys by node.
#[derive(Default)]
pub(in crate::functions) struct KeyRoutes(Mutex<State>);

#[derive(Default)]
struct State {
    routes: HashMap<Digest, Route>,
    swept: Option<Instant>,
}

struct Route {
    handler: PeerId,
    first_sent: Instant,
    running_attempts: u32,
    /// When the latest attempt that may have been executed ended.
    last_used: Option<Instant>,
}

impl Route {
    fn is_current(&self, now: Instant) -> bool {
        self.running_attempts > 0 || self.last_used.is_some_and(|at| now < at + KEY_RETENTION)
    }
}

/// An attempt with a key. Dropping it keeps the route only if a request may have been executed, or
/// another attempt is running.
pub(super) struct KeyedAttempt<'r> {
    routes: &'r KeyRoutes,
    key: Digest,
    is_sent: &'r AtomicBool,
    pub(super) repeat: Option<Repeat>,
}

impl KeyRoutes {
    /// Returns the handler that may have executed a request with this key.
    pub(super) fn handler(&self, key: &Digest) -> Option<PeerId> {
        let state = self.0.lock();
        let route = state.routes.get(key)?;
        route.is_current(Instant::now()).then_some(route.handler)
    }

    /// Begins an attempt at `handler`. A new key is routed to that handler from now on. The attempt
    /// counts as executed if `is_sent` is set when it is dropped. Returns `None` if the key is new
    /// and the table is full.
    pub(super) fn begin<'r>(
        &'r self,
        key: Digest,
        handler: PeerId,
        is_sent: &'r AtomicBool,
    ) -> Option<KeyedAttempt<'r>> {
        let now = Instant::now();
        let mut state = self.0.lock();
        state.sweep(now);
        let known = state.routes.get_mut(&key);
        let repeat = if let Some(route) = known.filter(|route| route.is_current(now)) {
            route.running_attempts += 1;
            let ago_us = now.saturating_duration_since(route.first_sent).as_micros() as u64;
            Some(if route.handler == handler {
                Repeat::SameNode { ago_us }
            } else {
                Repeat::OtherNode
            })
        } else if state.routes.len() < MAX_KEYS {
            let route = Route {
                handler,
                first_sent: now,
                running_attempts: 1,
                last_used: None,
            };
            state.routes.insert(key, route);
            None
        } else {
            return None;
        };
        Some(KeyedAttempt {
            routes: self,
            key,
            is_sent,
            repeat,
        })
    }
}

impl State {
    fn sweep(&mut self, now: Instant) {
        if self
            .swept
            .is_none_or(|at| now >= at + KEY_RETENTION / SWEEPS_PER_RETENTION)
        {
            self.swept = Some(now);
            self.routes.retain(|_, route| route.is_current(now));
            self.routes.shrink_to(2 * self.routes.len());
        }
    }
}

impl Drop for KeyedAttempt<'_> {
    fn drop(&mut self) {
        let mut state = self.routes.0.lock();
        let route = state.routes.get_mut(&self.key);
        let route = route.expect("a route stays while it has attempts");
        route.running_attempts -= 1;
        let now = Instant::now();
        if self.is_sent.load(Ordering::Relaxed) {
            route.last_used = Some(now);
        } else if !route.is_current(now) {
            state.routes.remove(&self.key);
        }
    }
}

#[cfg(test)]
mod tests {
    use {super::*, iroh::SecretKey};

    #[tokio::test(start_paused = true)]
    async fn a_route_stays_for_two_minutes_after_an_attempt_that_may_have_run() {
        let (routes, key) = (KeyRoutes::default(), Digest::from_u64(1));
        let [first, second] = [1, 2].map(|byte| SecretKey::from_bytes(&[byte; 32]).public());
        let (sent, refused) = (AtomicBool::new(true), AtomicBool::new(false));
        drop(routes.begin(key, second, &refused));
        let attempt = routes.begin(key, first, &sent).unwrap();
        assert_eq!(attempt.repeat, None);
        tokio::time::advance(2 * KEY_RETENTION).await;
        drop(attempt);
        tokio::time::advance(KEY_RETENTION / 2).await;
        let repeat = routes.begin(key, second, &refused).unwrap().repeat;
        assert_eq!(repeat, Some(Repeat::OtherNode));
        assert_eq!(routes.handler(&key), Some(first));
        tokio::time::advance(KEY_RETENTION / 2).await;
        assert_eq!(routes.handler(&key), None);
    }
}
