//! [`Queue`], and the claims on its jobs.

use {
    super::finding::{Settings, Wanted, in_any_form, migration::Migration, queue_type},
    crate::{
        codec::{Codec, Data},
        exclusive::Exclusive,
        failure::{Failure, Kind, Result},
        job::{Claim, Job, RETRY_DELAY, Terms, Token, Verdict},
        node::Node,
        operation::{Operation, Seconds},
        runtime::{Owned, in_background, started},
        work::{self, Delay},
    },
    core::time::Duration,
    futures::TryStreamExt,
    mosaik::{
        collections::{
            Error, Progress, RetryPolicy,
            client::Listing,
            dynamic::{DynamicClaim, DynamicQueueClient},
        },
        dynamic::Value,
    },
    pyo3::prelude::*,
    std::sync::Arc,
};

/// How often a verdict is sent if its outcome stays unknown.
const VERDICT_ATTEMPTS: u32 = 3;

fn lost() -> Failure {
    Kind::LeaseLost.of("the job's lease has ended, so another worker may repeat the job")
}

struct Claimed {
    claim: DynamicClaim,
    queue: DynamicQueueClient,
}

impl Claim for Claimed {
    fn leased_at(&self) -> tokio::time::Instant {
        self.claim.leased_at()
    }

    async fn renew(&self, lease: Duration) -> Result<()> {
        self.claim.renew(lease).await?.applied().ok_or_else(lost)
    }

    /// Repeats the verdict after a server has failed, because a claim ends only once.
    async fn settle(self, verdict: Verdict) -> Result<()> {
        let key = self.claim.key().clone();
        let mut claim = match &verdict {
            Verdict::Retry(_, Some(error)) | Verdict::Reject(error) => self.claim.with_error(error),
            _ => self.claim,
        };
        for attempt in 0..VERDICT_ATTEMPTS {
            let outcome = match verdict {
                Verdict::Done => claim.done().await,
                Verdict::Release => claim.release().await,
                Verdict::Retry(None, _) => claim.retry().await,
                Verdict::Retry(Some(delay), _) => claim.retry_after(delay).await,
                Verdict::Reject(_) => claim.reject().await,
            };
            claim = match (outcome, &verdict) {
                (Ok(version), _) if version.applied() => return Ok(()),
                (Err(Error::Unknown(claim)), _) => claim,
                (outcome, _) if attempt == 0 => {
                    return Err(outcome.map_or_else(Failure::from, |_| lost()));
                }
                // Either the earlier attempt or the end of the lease has ended the claim.
                (Ok(_), Verdict::Release | Verdict::Retry(..)) => return Ok(()),
                (Ok(_), Verdict::Done) => match self.queue.contains_key(&key).await {
                    Ok(false) => return Ok(()),
                    Ok(true) => return Err(lost().having_run(None)),
                    Err(_) => break,
                },
                _ => break,
            };
            tokio::time::sleep(RETRY_DELAY).await;
        }
        Err(Failure::unknown(
            "the end of the job was not confirmed, so another worker may repeat the job",
        ))
    }
}

#[pyclass(frozen)]
pub(crate) struct Queue {
    node: Node,
    client: Arc<Owned<DynamicQueueClient>>,
    #[pyo3(get)]
    key_outline: String,
    is_bounded: bool,
}

impl Queue {
    fn with_client(
        &self,
        derive: impl FnOnce(&DynamicQueueClient) -> DynamicQueueClient,
    ) -> Result<Self> {
        self.node.with(|_| {
            Ok(Self {
                node: self.node.clone(),
                client: Arc::new(Owned::new(derive(&self.client))),
                key_outline: self.key_outline.clone(),
                is_bounded: self.is_bounded,
            })
        })
    }
}

#[pymethods]
impl Queue {
    #[staticmethod]
    fn open(
        node: &Node,
        key: &Codec,
        value: &Codec,
        settings: Settings,
        migration: Option<PyRef<'_, Migration>>,
    ) -> Result<Operation> {
        let source = migration.as_deref().map(Migration::source);
        let wanted = Wanted::keyed(key, value, queue_type)?;
        let owner = node.clone();
        Ok(node.ask(started(async move {
            let (node, client, (of, key_form)) = wanted.connect(&owner, &settings, source).await?;
            Ok((
                Self {
                    node,
                    client: Arc::new(Owned::new(client)),
                    key_outline: of.key_outline().to_owned(),
                    is_bounded: of.is_bounded(),
                },
                key_form,
            ))
        })?))
    }

    fn lossy(&self) -> Result<Self> {
        self.with_client(DynamicQueueClient::lossy)
    }

    fn with_write_id(&self, id: &[u8]) -> Result<Self> {
        self.with_client(|client| client.with_write_id(id))
    }

    /// The result is `false` if the queue has the key.
    fn push(
        &self,
        priority: i128,
        key: Data,
        value: Data,
        after: Option<Seconds>,
        at: Option<f64>,
    ) -> Result<Operation> {
        let (queue, is_bounded) = (Arc::clone(&self.client), self.is_bounded);
        let delay = Delay::of(after, at)?;
        Ok(self.node.write(async move {
            let insert = || async {
                let (key, value) = (&key.0, &value.0);
                match delay {
                    Some(Delay::After(delay)) => {
                        queue.insert_after(delay, priority, key, value).await
                    }
                    Some(Delay::At(time)) => queue.insert_at(time, priority, key, value).await,
                    None => queue.insert_if_absent(priority, key, value).await,
                }
            };
            let is_added = in_any_form(insert).await?.applied();
            if !is_added && is_bounded && !queue.contains_key(&key.0).await? {
                return Err(Kind::Full.of("the queue is full"));
            }
            Ok(is_added)
        }))
    }

    fn extend(&self, priority: i128, jobs: Vec<(Data, Data)>) -> Operation {
        let queue = Arc::clone(&self.client);
        let jobs: Vec<_> = jobs
            .into_iter()
            .map(|(key, value)| (key.0, value.0))
            .collect();
        self.node.write(async move {
            let fits = jobs.is_empty()
                || in_any_form(|| queue.extend(priority, &jobs))
                    .await?
                    .applied();
            fits.ok_or_else(|| Kind::Full.of("the queue is full"))
        })
    }

    fn get(&self, key: Data) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node
            .ask(async move { Ok(queue.get(&key.0).await?.map(Data)) })
    }

    fn pending(&self) -> Result<PendingJobs> {
        let _runtime = self.node.enter()?;
        Exclusive::new(&self.node, "listing", self.client.pending()).map(PendingJobs)
    }

    fn retry(&self, key: Data) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(in_any_form(|| queue.retry(&key.0)).await?.applied()) })
    }

    fn discard(&self, key: Data) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(in_any_form(|| queue.discard(&key.0)).await?.applied()) })
    }

    fn cancel(&self, key: Data) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(in_any_form(|| queue.cancel(&key.0)).await?.applied()) })
    }

    fn retry_dead_letters(&self) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(queue.retry_dead_letters().await?) })
    }

    fn discard_dead_letters(&self) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(queue.discard_dead_letters().await?) })
    }

    fn clear(&self) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(in_any_form(|| queue.clear()).await.map(drop)?) })
    }

    fn contains_each(&self, keys: Vec<Data>) -> Operation {
        let queue = Arc::clone(&self.client);
        let found = super::keys::contains_each(keys, move |key| {
            let queue = Arc::clone(&queue);
            async move { queue.contains_key(&key).await }
        });
        self.node.ask(found)
    }

    fn size(&self) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node.ask(async move { Ok(queue.len().await?) })
    }

    fn remove(&self, key: Data) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(in_any_form(|| queue.remove(&key.0)).await?.applied()) })
    }

    fn requeue(&self, key: Data) -> Operation {
        let queue = Arc::clone(&self.client);
        self.node
            .write(async move { Ok(in_any_form(|| queue.requeue(&key.0)).await?.applied()) })
    }

    fn worker(&self, terms: Terms, until_idle: bool) -> Result<Claims> {
        Ok(Claims {
            queue: Exclusive::new(&self.node, "worker", Arc::clone(&self.client))?,
            terms,
            until_idle,
        })
    }
}

#[pyclass(frozen)]
pub(crate) struct PendingJobs(Exclusive<Listing<(Value, Progress)>>);

#[pymethods]
impl PendingJobs {
    fn next(&self) -> Operation {
        let next = self.0.turn(|jobs| {
            Box::pin(async {
                let job = jobs.try_next().await?;
                Ok(job.map(|(key, progress)| (Data(key), work::fields(progress))))
            })
        });
        self.0.node.ask(next)
    }
}

/// Claims a job, or returns `None` if no job is ready. Waits for the jobs that are withheld after a
/// recovery, because a restored queue would otherwise look drained.
async fn claim_unless_idle(
    queue: &DynamicQueueClient,
    lease: Duration,
    policy: RetryPolicy,
) -> Result<Option<DynamicClaim>> {
    loop {
        let claim = in_any_form(|| queue.claim(lease, policy)).await?;
        if claim.is_some() || !queue.is_waiting_out() || queue.len().await? == 0 {
            return Ok(claim);
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

#[pyclass(frozen)]
pub(crate) struct Claims {
    queue: Exclusive<Arc<Owned<DynamicQueueClient>>>,
    terms: Terms,
    until_idle: bool,
}

#[pymethods]
impl Claims {
    fn next(&self) -> Operation {
        let (node, lease, until_idle) =
            (self.queue.node.clone(), self.terms.lease.0, self.until_idle);
        let policy =
            RetryPolicy::default().with_backoff(self.terms.backoff.0.0, self.terms.backoff.1.0);
        let policy = self
            .terms
            .max_attempts
            .into_iter()
            .fold(policy, RetryPolicy::with_max_attempts);
        let next = self.queue.turn(move |queue| {
            Box::pin(async move {
                let claim = if until_idle {
                    claim_unless_idle(queue, lease, policy).await?
                } else {
                    Some(in_any_form(|| queue.claim_next(lease, policy)).await?)
                };
                Ok(claim.map(|claim| {
                    (
                        Data(claim.key().clone()),
                        Data(claim.value().clone()),
                        Token(claim.token()),
                        claim.attempt(),
                        Job::new(
                            &node,
                            Claimed {
                                claim,
                                queue: DynamicQueueClient::clone(queue),
                            },
                            lease,
                        ),
                    )
                }))
            })
        });
        self.queue.node.read("a job", in_background(next))
    }

    fn close(&self) -> Result<()> {
        self.queue.close()
    }
}
