//! [`Worker`]: claims the items of a consumer group.

use {
    super::{
        batches,
        connection::{Connection, Session, unexpected},
        detached::TopicLease,
        held::Held,
        item::Item,
        job::{self, Job, Lease, Verdicts},
        types::Decoder,
    },
    crate::{
        Error, Start,
        state::{Claim, Filter, MAX_CLAIMED, Operation, Outcome, Verdict, check_name},
        wire::{Answer, Applicant, Attached, Request},
    },
    core::time::Duration,
    mosaik_node::cluster::client::queue::CAPACITY,
    mosaik_peers::{
        dynamic::Shape,
        util::{
            Backoff, impl_debug,
            inspection::millis,
            leases::{Action, LeaseId},
        },
    },
    mosaik_primitives::Datum,
    mosaik_storage::segments::Record,
    std::{collections::VecDeque, sync::Arc},
    tokio::{
        sync::{Mutex, mpsc, oneshot},
        time::Instant,
    },
};

/// The jobs of one claim, or `None` if the group is drained.
type Claimed<T> = Result<Option<Held<T>>, Error>;

/// A member of a consumer group. The group gets every item at least once, and its workers share
/// them.
///
/// The first worker creates the group, which keeps its position until it is deleted. An item that a
/// worker cannot decode becomes a dead letter.
///
/// ```
#[doc = mosaik_peers::util::example!(server)]
/// use {mosaik::topics::Topic, std::time::Duration};
///
/// let orders = Topic::<String>::new(network, "orders");
/// orders.publisher().publish("tea".to_owned()).await?;
///
/// let mut billing = orders.worker("billing").with_max_attempts(3).until_empty();
/// let job = billing.next().await?.unwrap();
/// job.retry_after(Duration::from_millis(10)).await?;
///
/// let job = billing.next().await?.unwrap();
/// assert_eq!(job.attempt(), 2);
/// job.done().await?;
/// assert!(billing.next().await?.is_none());
/// # Ok(()) }
/// ```
///
/// # Cancel safety
/// `next` and `online` are cancel safe. A job that a cancelled call was claiming goes to the next
/// call. If none comes within a tenth of the lease, or 1 s if that is less, the job is handed back
/// and no attempt is counted.
#[must_use = "a worker does nothing until `next` is called"]
pub struct Worker<T> {
    connection: Arc<Connection>,
    claim: Claim,
    backoff: Backoff,
    filter: Option<Filter>,
    /// Where a new group starts. `None` once the group has been joined.
    start: Option<Start>,
    claimer: Arc<Mutex<(Session, Decoder)>>,
    verdicts: Verdicts,
    claiming: Option<oneshot::Receiver<Claimed<T>>>,
    jobs: Option<Held<T>>,
}

impl_debug! { [T] Worker<T> { topic: .connection.target.name, claim, .. } }

impl<T: Datum> Worker<T> {
    pub(super) fn new(connection: Arc<Connection>, group: &str) -> Self {
        let (verdicts, queue) = mpsc::channel(CAPACITY);
        connection.target.discovery.tasks().spawn(job::report(
            connection.session(),
            group.to_owned(),
            queue,
        ));
        Self {
            claimer: Arc::new(Mutex::new((
                connection.session(),
                Decoder::new::<T>(&connection.target),
            ))),
            connection,
            claim: Claim {
                group: group.to_owned(),
                count: 1,
                lease_ms: 30_000,
                max_deliveries: 10,
                until_drained: false,
            },
            backoff: Backoff::new(Duration::from_secs(1), Duration::from_mins(10)),
            filter: None,
            start: Some(Start::First),
            verdicts,
            claiming: None,
            jobs: None,
        }
    }

    /// Sets where the group starts if it does not exist yet. Default: [`Start::First`].
    pub fn start(mut self, start: Start) -> Self {
        self.start = self.start.and(Some(start));
        self
    }

    /// Makes a new group select only the items with this key. It passes other items without a
    /// commit for each, and keeps them from retention only while it has an earlier unfinished item.
    ///
    /// A group keeps its filter. A worker without one gets its group's, and a worker with another
    /// gets [`Error::OtherFilter`].
    pub fn with_key(mut self, key: impl AsRef<[u8]>) -> Self {
        self.filter = Some(Filter::Key(key.as_ref().to_vec()));
        self
    }

    /// Like [`with_key`](Self::with_key), for the items whose keys begin with `prefix`.
    pub fn with_key_prefix(mut self, prefix: impl AsRef<[u8]>) -> Self {
        self.filter = Some(Filter::Prefix(prefix.as_ref().to_vec()));
        self
    }

    /// Sets how long a job stays with this worker unless it is [renewed](Job::renew), at least
    /// 100 ms. Default: 30 s.
    pub fn with_lease(mut self, lease: Duration) -> Self {
        self.claim.lease_ms = millis(lease);
        self
    }

    /// Sets after how many failed attempts an item becomes a dead letter. Default: 10.
    pub const fn with_max_attempts(mut self, max: u32) -> Self {
        self.claim.max_deliveries = max;
        self
    }

    /// Sets the delay after an item's first failure, which doubles up to `max`. Default: 1 s and 10
    /// minutes.
    pub fn backoff(mut self, first: Duration, max: Duration) -> Self {
        self.backoff = Backoff::new(first, max.max(first));
        self
    }

    /// Sets how many items the worker claims at a time, up to 1,024. Their leases start together,
    /// and a job that has waited for half of its lease is handed back. An item's last attempt is
    /// never prefetched. Default: 1.
    pub const fn with_prefetch(mut self, count: u32) -> Self {
        self.claim.count = count;
        self
    }

    /// Makes `next` return `None` when the group has no unacknowledged item. Items that are not due
    /// yet do not count.
    pub const fn until_empty(mut self) -> Self {
        self.claim.until_drained = true;
        self
    }

    /// Creates the topic and the group if necessary, and checks the item type. From then on,
    /// retention spares the group's items. `next` does this too.
    pub async fn online(&mut self) -> Result<(), Error> {
        let Claim {
            group,
            count,
            lease_ms,
            max_deliveries,
            ..
        } = &self.claim;
        check_name(group)?;
        self.filter.iter().try_for_each(Filter::check)?;
        if !(1..=MAX_CLAIMED).contains(count) || *lease_ms < 100 || *max_deliveries == 0 {
            return Err(Error::Invalid(format!(
                "a worker needs a prefetch of 1 to {MAX_CLAIMED}, a lease of at least 100 ms, and at least one delivery"
            )));
        }
        if let Some(start) = self.start {
            let (session, decoder) = &mut *self.claimer.lock().await;
            // Check the type before joining, so that a wrong program leaves no group behind that
            // holds items back.
            self.connection.request(Request::Status).await?;
            decoder.update(self.connection.types())?;
            let filter = &self.filter;
            let join = |offset| match filter.clone() {
                Some(filter) => Operation::Select(group.clone(), offset, filter),
                None => Operation::Join(group.clone(), offset),
            };
            session.position_group(start, join).await?;
            self.start = None;
        }
        Ok(())
    }

    /// Waits for the next job. Returns `None` only with [`until_empty`](Self::until_empty).
    ///
    /// To finish a job and claim the next in one commit, call this right after the verdict, and
    /// await both: `tokio::join!(job.done(), worker.next())`.
    ///
    /// If retention has removed unacknowledged items, one worker of the group gets [`Error::Gap`].
    pub async fn next(&mut self) -> Result<Option<Job<T>>, Error> {
        self.claim_job(true).await
    }

    fn with_backoff(&self, mut job: Job<T>) -> Job<T> {
        let delay_ms = millis(self.backoff.after(job.attempt().saturating_sub(1)));
        job.lease.fallback = Some(Verdict::Retry { delay_ms });
        job
    }

    fn applicant(&self) -> Applicant {
        let probes = self.connection.target.discovery.links().probes();
        Applicant {
            name: probes.name().to_owned(),
            filter: self.filter.clone(),
        }
    }

    async fn claim_job(&mut self, repeats: bool) -> Result<Option<Job<T>>, Error> {
        let mut has_claimed = false;
        loop {
            if let Some(job) = self.jobs.as_ref().and_then(Held::pop) {
                return Ok(Some(self.with_backoff(job)));
            }
            if has_claimed && !repeats {
                return Ok(None);
            }
            let Some(claiming) = &mut self.claiming else {
                Box::pin(self.online()).await?;
                self.claiming = Some(self.spawn_claim());
                continue;
            };
            let claimed = claiming.await;
            (self.claiming, has_claimed) = (None, true);
            match claimed.unwrap_or(Err(Error::Closed))? {
                Some(jobs) => self.jobs = Some(jobs),
                None => return Ok(None),
            }
        }
    }

    /// Hands back the jobs that `next` has not returned, and waits for all verdicts so far.
    /// Dropping the worker does this in the background. If the process ends first, those jobs wait
    /// for their leases to end.
    pub async fn close(mut self) -> Result<(), Error> {
        self.jobs = None;
        if let Some(claiming) = self.claiming.take() {
            drop(claiming.await);
        }
        batches::submit(&self.verdicts, Ok(None)).await
    }

    fn spawn_claim(&self) -> oneshot::Receiver<Claimed<T>> {
        let (claimer, mut request, verdicts) = (
            Arc::clone(&self.claimer),
            self.claim.clone(),
            self.verdicts.clone(),
        );
        // Never prefetch an item's last attempt. The servers ensure that for redeliveries, but with
        // this limit the first attempt is already the last.
        if request.max_deliveries == 1 {
            request.count = 1;
        }
        let applicant = self.applicant();
        let has_unsent_verdict = verdicts.capacity() < verdicts.max_capacity();
        if has_unsent_verdict {
            self.connection.expect_pair();
        }
        let (sender, claimed) = oneshot::channel();
        self.connection.target.discovery.tasks().spawn(async move {
            let (session, decoder) = &mut *claimer.lock().await;
            let claimed = claim(session, decoder, &request, &applicant, None, &verdicts).await;
            let tasks = session.connection.target.discovery.tasks();
            // If the worker is gone, dropping the jobs hands them back.
            drop(sender.send(claimed.map(|jobs| Some(Held::new(jobs?, verdicts, tasks)))));
        });
        claimed
    }
}

// The methods for the project's other crates.
#[doc(hidden)]
impl<T: Datum> Worker<T> {
    /// Like [`next`](Self::next), but returns `None` if one claim has found no job. A claim waits
    /// for up to 2 s.
    pub async fn try_next(&mut self) -> Result<Option<Job<T>>, Error> {
        self.claim_job(false).await
    }

    /// Like `try_next`. A repeat of the `id` returns the same job, or [`Error::Stale`] once its
    /// lease has ended. Cancelling such a call hands no job back, because a repeat may have it.
    pub async fn try_next_with_id(&mut self, id: Option<LeaseId>) -> Result<Option<Job<T>>, Error> {
        let Some(id) = id else {
            return self.try_next().await;
        };
        Box::pin(self.online()).await?;
        let (session, decoder) = &mut *self.claimer.lock().await;
        let (applicant, id) = (self.applicant(), Some(id.number()));
        let jobs = claim(
            session,
            decoder,
            &self.claim,
            &applicant,
            id,
            &self.verdicts,
        )
        .await?;
        let job = jobs.and_then(|mut jobs| jobs.pop_front());
        Ok(job.map(|job| self.with_backoff(job)))
    }

    /// Asks whether the worker's group exists, and creates nothing once the worker has been online.
    pub fn has_group(&self) -> impl Future<Output = Result<bool, Error>> + Send + use<T> {
        let (connection, name) = (Arc::clone(&self.connection), self.claim.group.clone());
        async move {
            let Answer::Reports(topics) = connection.request(Request::Status).await? else {
                return Err(unexpected());
            };
            let mut groups = topics.iter().flat_map(|topic| &topic.groups);
            Ok(groups.any(|group| group.name == name))
        }
    }

    /// Turns the lease of one of this worker's jobs into data, and lets it run on.
    pub fn detach(&self, job: Job<T>) -> Result<(Item<T>, TopicLease), Error> {
        TopicLease::of(job, &self.connection)
    }

    /// Renews or ends a lease that any worker of the group has detached.
    pub async fn settle(&self, lease: &TopicLease, action: Action) -> Result<(), Error> {
        lease.settle(action, &self.connection, &self.verdicts).await
    }

    /// Returns the shapes of the topic's types as of the latest reply, the newest first.
    pub fn shapes(&self) -> Vec<Arc<Shape>> {
        self.connection.types().shapes()
    }
}

async fn claim<T: Datum>(
    session: &mut Session,
    decoder: &mut Decoder,
    claim: &Claim,
    applicant: &Applicant,
    id: Option<u128>,
    verdicts: &Verdicts,
) -> Result<Option<VecDeque<Job<T>>>, Error> {
    let asked = Instant::now();
    let (token, grants, records) = match session
        .request(|turn| match id {
            Some(id) => Request::LeaseOnce(turn, claim.clone(), applicant.clone(), id),
            None => Request::Lease(turn, claim.clone(), applicant.clone()),
        })
        .await?
    {
        Answer::Done(Outcome::Claimed { token, grants }, Attached::Records(records)) => {
            (token, grants, records)
        }
        Answer::Done(Outcome::Settled(_), _) => return Err(Error::Stale),
        Answer::Nothing => return Ok(Some(VecDeque::new())),
        Answer::Drained => return Ok(None),
        _ => return Err(unexpected()),
    };
    let length = Duration::from_millis(claim.lease_ms);
    let leases = grants.iter().map(|grant| Lease {
        verdicts: verdicts.clone(),
        offset: grant.at.offset,
        token,
        resets: session.connection.resets(),
        deliveries: grant.deliveries,
        length,
        asked,
        fallback: id.is_none().then_some(Verdict::Release),
        error: None,
    });
    let leases: Vec<_> = leases.collect();
    let types = session.connection.types();
    decoder.update(Arc::clone(&types))?;
    let (mut jobs, mut records) = (VecDeque::new(), Record::all(&records).peekable());
    for mut lease in leases {
        match records
            .next_if(|record| record.offset == lease.offset)
            // Skip a record of an unknown type. A delayed reply may have brought an older list of
            // types.
            .filter(|record| types.schemas.knows(record.schema))
            .map(|record| decoder.decode(&record))
        {
            Some(Ok(item)) => jobs.push_back(Job { item, lease }),
            Some(Err(why)) => {
                warn!(topic = session.connection.target.name, offset = lease.offset, %why, "an item cannot be decoded, and becomes a dead letter");
                session
                    .connection
                    .note_unreadable(&claim.group, lease.offset);
                lease.fallback = Some(job::rejection(format!("the item cannot be decoded: {why}")));
            }
            None => {}
        }
    }
    // Renew the leases after a slow claim. Only the servers know whether the claim waited for an
    // item, or its reply was delayed.
    if asked.elapsed() > length / 4 {
        jobs = renewed(jobs, &session.connection.target.name).await;
    }
    Ok(Some(jobs))
}

/// Starts the leases anew, and returns the jobs that are still this worker's.
async fn renewed<T>(jobs: VecDeque<Job<T>>, topic: &str) -> VecDeque<Job<T>> {
    let asked = Instant::now();
    let mut kept = VecDeque::new();
    let renewals: Vec<_> = jobs.iter().map(Job::renew).collect();
    let count = jobs.len();
    for (mut job, renewal) in jobs.into_iter().zip(renewals) {
        if renewal.await.is_ok() && asked.elapsed() < job.lease.length {
            job.lease.asked = asked;
            kept.push_back(job);
        }
    }
    if kept.len() < count {
        warn!(
            topic,
            "a lease ended before its job arrived; if this recurs, lengthen the lease"
        );
    }
    kept
}
