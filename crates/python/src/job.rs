//! [`Job`]: a claim on the job of a queue or topic, which a tokio task renews while Python works.

use {
    crate::{
        failure::{Failure, Kind, Result},
        node::Node,
        operation::{Operation, Seconds},
        runtime::{self, Owned},
        settings::settings,
    },
    core::time::Duration,
    parking_lot::Mutex,
    pyo3::prelude::*,
    std::sync::Arc,
    tokio::{
        sync::oneshot,
        time::{Instant, sleep},
    },
};

const RENEWALS_PER_LEASE: u32 = 4;
pub(crate) const RETRY_DELAY: Duration = Duration::from_millis(100);

/// A fencing token.
#[pyclass(frozen)]
pub(crate) struct Token(pub(crate) mosaik::collections::Token);

#[pymethods]
impl Token {
    fn number(&self) -> u64 {
        self.0.number()
    }
}

#[derive(Clone)]
pub(crate) enum Verdict {
    Done,
    Release,
    /// With a delay in place of the backoff, and an error.
    Retry(Option<Duration>, Option<String>),
    Reject(String),
}

/// `renew` and `settle` fail with [`Kind::LeaseLost`] if the job is no longer this worker's.
pub(crate) trait Claim: Send + Sync + 'static {
    fn leased_at(&self) -> Instant;
    fn renew(&self, lease: Duration) -> impl Future<Output = Result<()>> + Send;
    fn settle(self, verdict: Verdict) -> impl Future<Output = Result<()>> + Send;
}

struct State {
    /// Until when the lease lasts at least.
    until: Instant,
    /// The verdict if the job is dropped or the node closes.
    fallback: Verdict,
}

type Order = (Verdict, oneshot::Sender<Result<()>>);

#[pyclass(frozen)]
pub(crate) struct Job {
    node: Node,
    state: Arc<Mutex<State>>,
    order: Owned<Mutex<Option<oneshot::Sender<Order>>>>,
}

/// Renews a claim until it is lost. Never returns, because only the program ends a job.
async fn keep(claim: &impl Claim, lease: Duration, state: &Mutex<State>) -> Option<Order> {
    let mut delay = (lease / RENEWALS_PER_LEASE).saturating_sub(claim.leased_at().elapsed());
    loop {
        sleep(delay).await;
        let asked = Instant::now();
        match claim.renew(lease).await {
            Ok(()) => (state.lock().until, delay) = (asked + lease, lease / RENEWALS_PER_LEASE),
            Err(failure) if failure.kind == Kind::LeaseLost => break,
            Err(failure) => {
                tracing::debug!(why = failure.message, "failed to renew a job's lease");
                delay = RETRY_DELAY;
            }
        }
    }
    state.lock().until = Instant::now();
    tracing::warn!("a job's lease was lost, so another worker may repeat the job");
    core::future::pending().await
}

impl Job {
    pub(crate) fn new(node: &Node, claim: impl Claim, lease: Duration) -> Self {
        let state = Arc::new(Mutex::new(State {
            until: claim.leased_at() + lease,
            fallback: Verdict::Release,
        }));
        let ((order, ordered), shared) = (oneshot::channel::<Order>(), Arc::clone(&state));
        node.hold(|closing| async move {
            let order = tokio::select! {
                biased;
                order = ordered => order.ok(),
                () = closing.cancelled() => None,
                never = keep(&claim, lease, &shared) => never,
            };
            shared.lock().until = Instant::now();
            let outcome = if let Some((verdict, answer)) = order {
                // A failure that no caller waits for is logged.
                answer
                    .send(claim.settle(verdict).await)
                    .or_else(|unheard| unheard)
            } else {
                let verdict = shared.lock().fallback.clone();
                if matches!(verdict, Verdict::Retry(..)) {
                    tracing::warn!(
                        "a job was dropped unfinished, which counts as a failure; \
                         use `with job:` or call `done()`"
                    );
                }
                claim.settle(verdict).await
            };
            if let Err(failure) = outcome {
                tracing::warn!(why = failure.message, "failed to end a job");
            }
        });
        Self {
            node: node.unrestricted(),
            state,
            order: Owned::new(Mutex::new(Some(order))),
        }
    }

    /// Passes the verdict on at once. The operation only waits for its outcome.
    fn settle(&self, verdict: Verdict) -> Result<Operation> {
        let (_runtime, (answer, answered)) = (self.node.enter()?, oneshot::channel());
        let order = self
            .order
            .lock()
            .take()
            .ok_or_else(|| Kind::Other.of("the job has already ended"))?;
        order
            .send((verdict, answer))
            .map_err(|_| Failure::closed("network"))?;
        Ok(self
            .node
            .write(async { answered.await.map_err(Failure::unknown)? }))
    }
}

#[pymethods]
impl Job {
    /// Notes that the program has the job. Until then, dropping it costs no attempt.
    fn begin(&self) -> Result<()> {
        let _runtime = runtime::enter()?;
        self.state.lock().fallback = Verdict::Retry(None, None);
        Ok(())
    }

    fn is_open(&self) -> bool {
        runtime::enter().is_ok() && self.order.lock().is_some()
    }

    fn is_held(&self) -> bool {
        self.is_open() && Instant::now() < self.state.lock().until
    }

    fn done(&self) -> Result<Operation> {
        self.settle(Verdict::Done)
    }

    fn release(&self) -> Result<Operation> {
        self.settle(Verdict::Release)
    }

    fn retry(&self, delay: Option<Seconds>, error: Option<String>) -> Result<Operation> {
        self.settle(Verdict::Retry(delay.map(|it| it.0), error))
    }

    fn reject(&self, reason: String) -> Result<Operation> {
        self.settle(Verdict::Reject(reason))
    }
}

settings! {
    /// How a worker claims and retries its jobs.
    #[derive(Clone, Copy)]
    pub(crate) struct Terms {
        pub(crate) lease: Seconds,
        pub(crate) backoff: (Seconds, Seconds),
        pub(crate) max_attempts: Option<u32>,
    }
}
