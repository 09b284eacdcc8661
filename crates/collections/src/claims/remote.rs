//! Claims jobs through a server, which chooses them.

use {
    super::{
        Claim, Ending, Grant, RetryPolicy, Source,
        next::RETRY_DELAY,
        search::{Outcome, Search},
    },
    crate::{
        Error, Key, OrderedKey, Value,
        reading::cancelled::Terms,
        remote::Remote,
        state::{QueueOperation, timers::millis},
        wire::{MAX_SKIPPED, Request, Take},
    },
    bytes::Bytes,
    core::{sync::atomic::Ordering, time::Duration},
    mosaik_peers::util::leases::LeaseId,
    mosaik_primitives::Digest,
    tokio::{sync::oneshot, time::Instant},
};

/// Receives the version at which no job was free. Receives nothing during the wait after a
/// recovery, when jobs can become free without a new version.
type Idle = Option<oneshot::Sender<u64>>;

impl Remote {
    pub(crate) async fn claim<P: OrderedKey, K: Key, V: Value>(
        &self,
        lease: Duration,
        policy: RetryPolicy,
        idle: Idle,
    ) -> Result<Option<Claim<P, K, V>>, Error<()>> {
        let claimed = self.search(lease, policy, idle).await;
        // A search outlives a cancelled call, so only here is the error sure to reach the program.
        if matches!(claimed, Err(Error::Displaced(()))) {
            self.forget_writes();
        }
        claimed
    }

    async fn search<P: OrderedKey, K: Key, V: Value>(
        &self,
        lease: Duration,
        policy: RetryPolicy,
        mut idle: Idle,
    ) -> Result<Option<Claim<P, K, V>>, Error<()>> {
        let terms = Terms {
            lease,
            policy: policy.0,
            token: self.token,
        };
        // A claim with an id bypasses `Search`, which would release the job of a cancelled call
        // although a repeat of the call may have it.
        if self.lease_id.is_some() {
            self.connected().await?;
            return Ok(Box::pin(self.take(terms, idle))
                .await?
                .map(|(claim, _)| claim));
        }
        Search::run(
            (&self.reader.cancelled, self.tasks()),
            terms,
            |has_submitted| {
                let (remote, idle) = (self.clone(), idle.take());
                Box::pin(async move {
                    remote.connected().await?;
                    has_submitted.store(true, Ordering::Relaxed);
                    remote.take(terms, idle).await
                })
            },
        )
        .await
    }

    async fn take<P: OrderedKey, K: Key, V: Value>(
        &self,
        terms: Terms,
        idle: Idle,
    ) -> Outcome<P, K, V> {
        loop {
            let take = Take {
                author: self.author(),
                lease: millis(terms.lease),
                policy: terms.policy,
                skipped: self.skipped().lock().clone(),
                worker: self.worker(),
                id: self.lease_id.map(LeaseId::bytes),
                tag: None,
            };
            let mut asked = Instant::now();
            let answer = self.call(Request::Take(Box::new(take))).await?;
            let Some((item, token)) = answer.item()?.zip(answer.token) else {
                if answer.applied {
                    return Err(Error::LeaseEnded);
                }
                let notice = &self.reader.recovery;
                notice.note(answer.is_waiting_out, self.id(), terms.lease);
                if let Some(idle) = idle.filter(|_| !answer.is_waiting_out) {
                    // The call may have been cancelled.
                    let _ = idle.send(answer.version);
                }
                return Ok(None);
            };
            let grant = Grant {
                queue: Source::Remote(self.with_lease_id(None), self.history()),
                command: answer.version,
                key: Bytes::copy_from_slice(item.key()),
                token,
                attempt: answer.attempts,
                error: None,
            };
            // Renew the lease if this call may be a repeat, because its age is then unknown.
            if answer.applied || self.lease_id.is_some() && asked.elapsed() > terms.lease / 2 {
                asked = Instant::now();
                let renewal = QueueOperation::Renew {
                    claim: grant.command,
                    lease: millis(terms.lease),
                };
                if !grant.submit(renewal, None).await?.applied() {
                    return Err(Error::LeaseEnded);
                }
            }
            let why = match self.job(&item) {
                Ok(entry) => {
                    let mut claim = Claim::new(grant, entry, asked);
                    claim.on_drop.take_if(|_| self.lease_id.is_some());
                    return Ok(Some((claim, item)));
                }
                Err(why) => why,
            };
            grant.end_in_background(Ending::Released);
            let mut skipped = self.skipped().lock();
            if skipped.len() >= MAX_SKIPPED {
                skipped.clear();
                return Err(Error::Unreadable((), why));
            }
            skipped.push(Digest::hash(item.bytes()));
            self.reader.hidden.log(&why);
        }
    }

    pub(crate) async fn claim_next<P: OrderedKey, K: Key, V: Value>(
        &self,
        lease: Duration,
        policy: RetryPolicy,
    ) -> Result<Claim<P, K, V>, Error<()>> {
        loop {
            let (idle, mut version) = oneshot::channel();
            let waited = match (
                self.claim(lease, policy, Some(idle)).await,
                version.try_recv(),
            ) {
                (Ok(Some(claim)), _) => return Ok(claim),
                (Ok(None), Ok(version)) => self.call(Request::Wait(version)).await.map(drop),
                (Ok(None), Err(_)) => Err(Error::Offline(())),
                (Err(error), _) => Err(error),
            };
            match waited {
                Err(error) if error.is_transient() => tokio::time::sleep(RETRY_DELAY).await,
                waited => waited?,
            }
        }
    }
}
