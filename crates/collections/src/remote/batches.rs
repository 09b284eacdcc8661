//! [`Batcher`]: sends the operations of a handle and its clones in batches.
//!
//! At most one batch of writes and one of reads are in flight. This keeps the writes in order.

use {
    super::{
        Replacing,
        connection::{Connection, DEFAULT_TIMEOUT},
    },
    crate::{
        Error,
        wire::{Answer, BATCH_BYTES, Fault, MAX_BATCH, Read, Request, Write},
    },
    core::time::Duration,
    futures::future::{OptionFuture, join_all},
    mosaik_primitives::Digest,
    parking_lot::Mutex,
    std::{collections::VecDeque, sync::Arc},
    tokio::{sync::oneshot, time::Instant},
    tokio_util::task::AbortOnDropHandle,
};

/// The longest timeout. The limit keeps deadlines from overflowing.
const MAX_TIMEOUT: Duration = Duration::from_hours(24 * 365);
const MAX_YIELDS: usize = 8;
const MAX_WAITING: usize = 65_536;
const MAX_WAITING_BYTES: usize = 64 << 20;

pub(super) struct Batcher {
    pub(super) connection: Arc<Connection>,
    /// The hashes of the jobs that this program cannot decode.
    pub(super) skipped: Mutex<Vec<Digest>>,
    reads: Mutex<Lane<Read>>,
    writes: Mutex<Lane<Write>>,
    /// Queues the writes that wait for a check, and those that follow them, in the order of their
    /// first poll. Each of them holds a clone.
    pub(super) write_order: Arc<tokio::sync::Mutex<()>>,
    handshakes: Arc<AbortOnDropHandle<()>>,
    /// The timeout that the program has set.
    pub(super) timeout: Option<Duration>,
}

struct Waiting<T> {
    operation: T,
    /// Checks a write again if the server finds its [`Write::known_types`] out of date.
    replacing: Option<Arc<Replacing>>,
    deadline: Instant,
    answer: oneshot::Sender<Result<Answer, Fault>>,
}

pub(super) struct Lane<T> {
    waiting: VecDeque<Waiting<T>>,
    bytes: usize,
    is_sending: bool,
}

impl<T> Default for Lane<T> {
    fn default() -> Self {
        Self {
            waiting: VecDeque::new(),
            bytes: 0,
            is_sending: false,
        }
    }
}

pub(super) trait Operation: Clone + Send + Sync + 'static {
    const REQUEST: fn(Vec<Self>) -> Request;

    fn lane(batcher: &Batcher) -> &Mutex<Lane<Self>>;

    fn bytes(&self) -> usize;

    /// Returns whether this is a write with an id. Those get batches of their own, because a server
    /// without sessions fails any batch that has an id.
    fn has_id(&self) -> bool {
        false
    }

    /// Returns whether this renews or ends a claim, see [`Request::takes_notice`].
    fn is_about_claim(&self) -> bool {
        false
    }

    /// Clears [`Write::known_types`], so that no server refuses it with [`Fault::OutdatedTypes`].
    fn forget_known_types(&mut self) {}
}

impl Operation for Read {
    const REQUEST: fn(Vec<Self>) -> Request = Request::Read;

    fn lane(batcher: &Batcher) -> &Mutex<Lane<Self>> {
        &batcher.reads
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Len => 0,
            Self::Get(key) | Self::Has(key) | Self::Lock { name: key, .. } => key.len(),
        }
    }
}

impl Operation for Write {
    const REQUEST: fn(Vec<Self>) -> Request = Request::Write;

    fn lane(batcher: &Batcher) -> &Mutex<Lane<Self>> {
        &batcher.writes
    }

    fn has_id(&self) -> bool {
        self.id.is_some()
    }

    fn is_about_claim(&self) -> bool {
        self.claim.is_some()
    }

    fn forget_known_types(&mut self) {
        self.known_types = None;
    }

    fn bytes(&self) -> usize {
        self.operation.len()
            + self
                .author
                .declared
                .as_ref()
                .map_or(0, |declared| declared.declared().shape.0.len())
    }
}

impl<T: Operation> Lane<T> {
    /// Takes the next batch. If that is empty, the sending task must end.
    fn take(&mut self) -> Vec<Waiting<T>> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let has_id = self.waiting.front().map(|first| first.operation.has_id());
        let fits = |next: &mut Waiting<T>| Some(next.operation.has_id()) == has_id;
        while batch.len() < MAX_BATCH
            && bytes < BATCH_BYTES
            && let Some(next) = self.waiting.pop_front_if(fits)
        {
            bytes += next.operation.bytes();
            batch.push(next);
        }
        self.bytes -= bytes;
        self.is_sending = !batch.is_empty();
        batch
    }
}

impl Batcher {
    pub(super) fn new(connection: Arc<Connection>, handshakes: Arc<AbortOnDropHandle<()>>) -> Self {
        Self {
            connection,
            skipped: Mutex::default(),
            reads: Mutex::default(),
            writes: Mutex::default(),
            write_order: Arc::default(),
            handshakes,
            timeout: None,
        }
    }

    /// Returns a batcher with this timeout. It has its own batches, so that no operation waits
    /// behind one with a longer timeout.
    pub(super) fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            timeout: Some(timeout.min(MAX_TIMEOUT)),
            ..Self::new(Arc::clone(&self.connection), Arc::clone(&self.handshakes))
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.timeout.unwrap_or(DEFAULT_TIMEOUT)
    }

    /// Sends `operation`, even if the future is never polled.
    pub(super) fn send<T: Operation>(
        self: &Arc<Self>,
        operation: T,
    ) -> impl Future<Output = Result<Answer, Error<()>>> + Send + Sync + use<T> {
        self.send_replacing(operation, None)
    }

    /// Like [`Self::send`], with the check of a write that replaces values.
    pub(super) fn send_replacing<T: Operation>(
        self: &Arc<Self>,
        operation: T,
        replacing: Option<Arc<Replacing>>,
    ) -> impl Future<Output = Result<Answer, Error<()>>> + Send + Sync + use<T> {
        let (answer, answered) = oneshot::channel();
        let mut lane = T::lane(self).lock();
        let has_capacity = lane.waiting.len() < MAX_WAITING && lane.bytes < MAX_WAITING_BYTES;
        if has_capacity {
            lane.bytes += operation.bytes();
            lane.waiting.push_back(Waiting {
                operation,
                replacing,
                deadline: self.deadline(),
                answer,
            });
        }
        let is_sending = core::mem::replace(&mut lane.is_sending, true);
        drop(lane);
        if !is_sending {
            // A closing node waits briefly for this task, so that releases still arrive.
            let sender = Sender::<T> {
                batcher: Arc::clone(self),
                lane: Some(T::lane),
            };
            self.connection
                .site
                .discovery
                .tasks()
                .spawn_cleanup(sender.run());
        }
        async move {
            match answered.await {
                Ok(answer) => Ok(answer?),
                Err(_) if has_capacity => Err(Error::NetworkDown),
                Err(_) => Err(Error::Overloaded(())),
            }
        }
    }
}

type LaneOf<T> = fn(&Batcher) -> &Mutex<Lane<T>>;

/// The task that empties a lane. If the node's end cancels the task, the waiting operations fail.
struct Sender<T> {
    batcher: Arc<Batcher>,
    /// `None` once the lane was found empty, and may have another task.
    lane: Option<LaneOf<T>>,
}

impl<T> Drop for Sender<T> {
    fn drop(&mut self) {
        if let Some(lane) = self.lane {
            *lane(&self.batcher).lock() = Lane::default();
        }
    }
}

impl<T: Operation> Sender<T> {
    /// Gives [`Fault::Displaced`] to one operation of a batch that has not run. If its caller has
    /// been cancelled, the server refuses the next one too.
    fn fail_first(&self, batch: &mut Vec<Waiting<T>>) {
        let first = batch
            .iter()
            .position(|waiting| !waiting.operation.is_about_claim());
        let waiting = batch.remove(first.unwrap_or(0));
        // Hold the lock, so that the caller's next operation finds the witness gone.
        let mut witness = self.batcher.connection.witness.lock();
        if waiting.answer.send(Err(Fault::Displaced)).is_ok() {
            *witness = None;
        }
    }

    /// Checks the replacing writes of a batch that has not run, and fails those that would erase
    /// something. Returns whether there were any to check.
    async fn recheck(batch: &mut Vec<Waiting<T>>) -> bool {
        let mut checks = Vec::with_capacity(batch.len());
        for waiting in batch.iter_mut() {
            waiting.operation.forget_known_types();
            let check = waiting.replacing.take().map(Replacing::recheck);
            checks.push(OptionFuture::from(check));
        }
        let verdicts = join_all(checks).await;
        let has_checked = verdicts.iter().any(Option::is_some);
        for (waiting, verdict) in core::mem::take(batch).into_iter().zip(verdicts) {
            if verdict == Some(false) {
                // The caller finds the reason in its `Replacing`, unless it has been cancelled.
                let _ = waiting.answer.send(Err(Fault::OutdatedTypes));
            } else {
                batch.push(waiting);
            }
        }
        has_checked
    }

    async fn run(mut self) {
        let mut expected = 0;
        loop {
            // Yield, so that the callers that have just been answered can join this batch.
            for _ in 0..MAX_YIELDS {
                tokio::task::yield_now().await;
                if T::lane(&self.batcher).lock().waiting.len() >= expected {
                    break;
                }
            }
            let mut batch = T::lane(&self.batcher).lock().take();
            if batch.is_empty() {
                self.lane = None;
                return;
            }
            while let Some(last) = batch.last() {
                let request = T::REQUEST(
                    batch
                        .iter()
                        .map(|waiting| waiting.operation.clone())
                        .collect(),
                );
                let answers = self
                    .batcher
                    .connection
                    .exchange(&request, last.deadline, self.batcher.timeout.is_some())
                    .await;
                if matches!(answers, Err(Fault::Displaced)) {
                    self.fail_first(&mut batch);
                    continue;
                }
                if matches!(answers, Err(Fault::OutdatedTypes)) && Self::recheck(&mut batch).await {
                    continue;
                }
                let mut answers = answers.unwrap_or_else(|fault| vec![Err(fault); batch.len()]);
                if request.is_write() || answers.len() > batch.len() {
                    answers.resize(batch.len(), Err(Fault::Unknown));
                }
                // If the server declined the end of the batch, send that part again, in order.
                if let Some(last) = answers
                    .iter()
                    .rposition(|answer| !matches!(answer, Err(Fault::Offline)))
                {
                    answers.truncate(last + 1);
                }
                expected = T::lane(&self.batcher).lock().waiting.len() + answers.len();
                for (waiting, answer) in batch.drain(..answers.len()).zip(answers) {
                    // The caller may have been cancelled.
                    let _ = waiting.answer.send(answer);
                }
            }
        }
    }
}
