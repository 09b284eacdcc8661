//! Shares the idempotency keys of a function among its handlers, in a [`Map`].
//!
//! A handler claims a request with a key in a map before it begins, and writes there what it came to
//! before it answers. So another one that gets the same request repeats the answer. If the first has
//! died meanwhile, nobody knows how far it came, and the request is not begun again.

use {
    crate::{
        collections::{Error, Map},
        discovery::Discovery,
        functions::handler::{
            Builder, Outcome,
            keys::{ClaimedCall, Claiming, Kept, SharedClaim, SharedKeys},
        },
        primitives::{Datum, Digest, UniqueId},
        transport::close::{Cancelled, functions::AnswerTooLarge},
        util::PeerId,
    },
    core::time::Duration,
    futures::future::BoxFuture,
};

/// How often a handler that waits for another one looks whether that is still there.
const LOOK: Duration = Duration::from_secs(1);
/// How long a handler that ends may take to say what it leaves undone.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// Requests with keys that handlers share, see
/// [`Builder::share_keys`].
pub type ClaimedCalls = Map<UniqueId, ClaimedCall>;

impl<Req: Datum, Res: Datum, E: Datum> Builder<'_, Req, Res, E> {
    /// Has requests with an [idempotency key](crate::functions::caller::Call::key) carried out once by all
    /// handlers together that share the map `calls`, which remembers them for as long as `keep`.
    ///
    /// Each such call then takes two writes to the map. If the handler that has begun dies, others do not
    /// begin again, and the caller gets [`CallError::Unknown`](crate::functions::CallError::Unknown).
    /// Without this, a key is the promise of each handler for itself.
    pub fn share_keys(mut self, calls: ClaimedCalls, keep: Duration) -> Self {
        self.keys = Some(Box::new(MapKeys { map: calls, keep }));
        self
    }
}

/// The map in which a handler claims requests.
struct MapKeys {
    map: ClaimedCalls,
    /// How long requests are remembered.
    keep: Duration,
}

struct MapClaim<'k> {
    keys: &'k MapKeys,
    key: UniqueId,
    claim: ClaimedCall,
}

impl MapKeys {
    async fn claim_in_map(
        &self,
        discovery: &Discovery,
        caller: &PeerId,
        key: &UniqueId,
        request: &[u8],
    ) -> Claiming<'_> {
        // Keys of one caller are nothing to another.
        let key = key.derive(caller.as_bytes());
        let me = discovery.catalog().local_id();
        let claim = ClaimedCall {
            id: Digest::random(),
            handler: me,
            request: Digest::hash(request),
            outcome: None,
        };
        loop {
            // Looked out for before it is looked at.
            let updated = self.map.when().updated();
            match self.map.get(&key) {
                // It was not known whether it was written.
                Some(there) if there.id == claim.id => break,
                Some(there) if there.request != claim.request => return Claiming::Reused,
                Some(ClaimedCall {
                    outcome: Some(outcome),
                    ..
                }) => return Claiming::Known(outcome.into()),
                Some(there) => {
                    let is_there = there.handler == me || discovery.entry(&there.handler).is_some();
                    if !is_there {
                        return Claiming::Known(Outcome::Failure(Cancelled::REASON));
                    }
                    tokio::select! {
                        () = updated => {}
                        () = tokio::time::sleep(LOOK) => {}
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
                    tracing::warn!(%error, "a request cannot be claimed, and is refused");
                    return Claiming::Unavailable;
                }
                Err(Error::NetworkDown) => return Claiming::Unavailable,
                // Another one was faster, or it is not known whether this one was.
                Ok(_) | Err(_) => {}
            }
        }
        Claiming::Mine(Box::new(MapClaim {
            keys: self,
            key,
            claim,
        }))
    }
}

impl MapClaim<'_> {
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
            // Others find out by themselves if this node is gone.
            tokio::time::timeout(LAST_WORDS, write).await.ok()
        } else {
            Some(write.await)
        };
        if let Some(Err(error)) = written {
            tracing::warn!(%error, "others do not know that a request was carried out");
        }
    }
}

impl SharedKeys for MapKeys {
    fn claim<'k: 'a, 'a>(
        &'k self,
        discovery: &'a Discovery,
        caller: &'a PeerId,
        key: &'a UniqueId,
        request: &'a [u8],
    ) -> BoxFuture<'a, Claiming<'k>> {
        Box::pin(self.claim_in_map(discovery, caller, key, request))
    }
}

impl SharedClaim for MapClaim<'_> {
    fn settle<'a>(self: Box<Self>, outcome: &'a Outcome) -> BoxFuture<'a, ()>
    where
        Self: 'a,
    {
        Box::pin(self.write_outcome(outcome))
    }
}
