//! Shares the idempotency keys of a function among its handlers, in a [`Map`].
//!
//! A handler claims a request's key in the map before executing it, and stores the result before
//! replying. Other handlers return the stored result. If the claiming handler dies, the outcome is
//! unknown and the request is not executed again.

use {
    crate::{Error, Map},
    core::time::Duration,
    futures::future::BoxFuture,
    mosaik_messaging::functions::{
        CallContext,
        handler::{
            Outcome,
            keys::{ClaimedCall, Claiming, Kept, KeyStore, SharedClaim, SharedKeys},
        },
    },
    mosaik_peers::{
        discovery::Discovery,
        primitives::{Digest, UniqueId},
        transport::close::{Cancelled, functions::AnswerTooLarge},
    },
    mosaik_primitives::backoff::Backoff,
    std::sync::Arc,
};

/// How often a handler that waits for another handler to execute the same request checks
/// that the other handler is still alive.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Time limit for a stopping handler to record its unfinished calls.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// The map in which handlers share idempotency keys. See
/// [`Builder::share_keys`](mosaik_messaging::functions::handler::Builder::share_keys).
pub type ClaimedCalls = Map<UniqueId, ClaimedCall>;

impl KeyStore for ClaimedCalls {
    fn into_shared_keys(self, keep: Duration) -> Box<dyn SharedKeys> {
        let map = Arc::new(self.into_background());
        Box::new(MapKeys { map, keep })
    }
}

#[derive(Clone)]
struct MapKeys {
    map: Arc<ClaimedCalls>,
    /// How long requests are remembered.
    keep: Duration,
}

/// A handler's claim on a key. It owns its map: with a lifetime here, the compiler takes seconds to
/// prove that the futures are `Send`.
struct MapClaim {
    keys: MapKeys,
    key: UniqueId,
    claim: ClaimedCall,
}

impl MapKeys {
    async fn claim_in_map(
        &self,
        discovery: &Discovery,
        context: &CallContext,
        key: &UniqueId,
        request: &[u8],
    ) -> Claiming {
        // Mix in the caller's id, so that different callers can use the same idempotency key.
        let key = key.derive(context.key_scope(discovery).as_bytes());
        let me = discovery.catalog().local_id();
        let claim = ClaimedCall {
            id: Digest::random(),
            handler: me,
            request: Digest::hash(request),
            outcome: None,
        };
        let mut backoff = Backoff::new(Duration::from_millis(10), POLL_INTERVAL);
        loop {
            // Subscribe before reading, so that no update is missed.
            let updated = self.map.when().updated();
            let existing = match self.map.try_get(&key) {
                Ok(existing) => existing,
                Err(error) => {
                    warn!(%error, "failed to claim a request; refusing the call");
                    return Claiming::Unavailable;
                }
            };
            match existing {
                // The claim is our own, so an earlier insert whose outcome was unknown did succeed.
                Some(existing) if existing.id == claim.id => break,
                Some(existing) if existing.request != claim.request => return Claiming::Reused,
                Some(ClaimedCall {
                    outcome: Some(outcome),
                    ..
                }) => return Claiming::Known(outcome.into()),
                Some(existing) => {
                    let is_alive =
                        existing.handler == me || discovery.entry(&existing.handler).is_some();
                    // Without the deadline, each duplicate of a call that hangs would occupy one
                    // of this handler's permits for as long as the key is kept.
                    if !is_alive || context.remaining() == Some(Duration::ZERO) {
                        return Claiming::Known(Outcome::Failure(Cancelled::REASON));
                    }
                    tokio::select! {
                        () = updated => {}
                        () = tokio::time::sleep(POLL_INTERVAL) => {}
                    }
                    continue;
                }
                None => {}
            }
            let claiming = self.map.transaction().expect(key, None);
            let claiming = claiming.insert_with_ttl(key, claim.clone(), self.keep);
            match claiming.commit().await {
                Ok(version) if version.applied() => break,
                Err(error) if error.is_surely_not_done() => {
                    warn!(%error, "failed to claim a request; refusing the call");
                    return Claiming::Unavailable;
                }
                Err(Error::NetworkDown) => return Claiming::Unavailable,
                // Another handler claimed the key first. Read it again.
                Ok(_) => {}
                // The outcome is unknown, and shows in the map if the claim succeeded.
                Err(_) => tokio::time::sleep(backoff.next_jittered()).await,
            }
        }
        Claiming::Mine(Box::new(MapClaim {
            keys: self.clone(),
            key,
            claim,
        }))
    }
}

impl MapClaim {
    async fn write_outcome(self, outcome: &Outcome) {
        let was_cancelled = matches!(outcome, Outcome::Failure(Cancelled::REASON));
        let claim = ClaimedCall {
            outcome: Some(outcome.clone().into()),
            ..self.claim.clone()
        };
        let map = &self.keys.map;
        let write = async {
            let written = map.insert_with_ttl(self.key, claim, self.keys.keep).await;
            if let Err(Error::TooLarge { .. }) = written {
                let claim = ClaimedCall {
                    outcome: Some(Kept::Failure(AnswerTooLarge::REASON.code)),
                    ..self.claim
                };
                return map.insert_with_ttl(self.key, claim, self.keys.keep).await;
            }
            written
        };
        let written = if was_cancelled {
            // If the write times out, the claim keeps no outcome. Other handlers still report the
            // call as cancelled once this node has left their catalogs.
            tokio::time::timeout(SHUTDOWN_TIMEOUT, write).await.ok()
        } else {
            Some(write.await)
        };
        if let Some(Err(error)) = written {
            warn!(%error, "cannot share a call result with other handlers");
        }
    }
}

impl SharedKeys for MapKeys {
    fn claim<'a>(
        &'a self,
        discovery: &'a Discovery,
        context: &'a CallContext,
        key: &'a UniqueId,
        request: &'a [u8],
    ) -> BoxFuture<'a, Claiming> {
        Box::pin(self.claim_in_map(discovery, context, key, request))
    }
}

impl SharedClaim for MapClaim {
    fn settle(self: Box<Self>, outcome: &Outcome) -> BoxFuture<'_, ()> {
        Box::pin(self.write_outcome(outcome))
    }
}
