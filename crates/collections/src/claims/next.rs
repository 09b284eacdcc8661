//! Chooses and claims the next job.

use {
    super::{
        Claim, Ending, Grant, RetryPolicy,
        search::{Outcome, Search},
    },
    crate::{
        Error, Key, OrderedKey, PriorityQueue, Value,
        config::warn_if_split_brain_possible,
        machine::candidates::{CANDIDATE_COUNTS, first_candidates},
        reading::cancelled::Terms,
        replicated::Replicated,
        state::{Item, Policy, Queue, QueueOperation, Raw, Remark, timers::millis},
    },
    core::{
        sync::atomic::{AtomicBool, Ordering},
        time::Duration,
    },
    mosaik_state::cluster::grants::Need,
    tokio::time::Instant,
};

pub(super) const RETRY_DELAY: Duration = Duration::from_millis(100);

impl<P: OrderedKey, K: Key, V: Value, const CAP: u64> PriorityQueue<P, K, V, CAP, true> {
    /// Claims the free entry with the lowest priority for `lease`, if there is one.
    ///
    /// The entry stays visible, but cannot be claimed again until the lease expires. Remove it with
    /// [`Claim::done`]. If the worker dies first, another worker gets the entry, so a job may run
    /// more than once, but only the latest worker can complete it. A job that fails is delayed,
    /// see [`RetryPolicy`].
    ///
    /// ```no_run
    /// use mosaik::collections::{Error, PriorityQueue};
    /// use std::time::Duration;
    ///
    /// # async fn send(_: &str) {}
    /// # async fn example(jobs: PriorityQueue<u8, u64, String>) -> Result<(), Error<()>> {
    /// loop {
    ///     let job = jobs.claim_next(Duration::from_secs(30)).await?;
    ///     send(job.value()).await;
    ///     if !job.done().await.is_ok_and(|version| version.applied()) {
    ///         eprintln!("the lease expired, so another worker will repeat the job");
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// After a recovery that may have lost commands, existing entries cannot be claimed for the
    /// duration of `lease`, because a worker could still hold a claim whose record was lost.
    ///
    /// Entries that this program cannot decode are logged and left for other workers, see
    /// [`unreadable_jobs`](Self::unreadable_jobs).
    ///
    /// The lease counts from before the request. No job is returned after its lease has ended, so
    /// `lease` must be longer than a commit takes.
    ///
    /// A call that fails with [`Error::Unknown`] may still have claimed an entry. That attempt
    /// fails when the lease expires.
    ///
    /// **With the default settings, two partitioned workers can claim the same entry**, see
    /// [`CollectionConfig::with_consensus`](crate::CollectionConfig::with_consensus).
    ///
    /// # Cancel safety
    /// This method is cancel safe. The next call with the same lease and policy, on this handle or
    /// a clone, continues a cancelled one. It may thus return a job whose lease began before the
    /// call. If no call takes the job within a tenth of the lease, or 1 s if that is less, the job
    /// is [released](Claim::release) and no attempt is counted. Closing the network releases it
    /// too.
    pub async fn claim(&self, lease: Duration) -> Result<Option<Claim<P, K, V>>, Error<()>> {
        self.claim_with(lease, RetryPolicy::default()).await
    }

    /// Like [`PriorityQueue::claim`], but `policy` decides what happens if the attempt fails.
    ///
    /// # Cancel safety
    /// This method is cancel safe, see [`PriorityQueue::claim`].
    pub async fn claim_with(
        &self,
        lease: Duration,
        policy: RetryPolicy,
    ) -> Result<Option<Claim<P, K, V>>, Error<()>> {
        // Take the notice here. A search outlives a cancelled call, so its error could be lost.
        if self.shared.take_notice() {
            return Err(Error::Displaced(()));
        }
        let token = self.shared.token;
        let terms = Terms {
            lease,
            policy: policy.0,
            token,
        };
        Search::run(
            (&self.shared.reader.cancelled, &self.shared.tasks),
            terms,
            |has_submitted| {
                let queue = Self::of(self.shared.in_background());
                Box::pin(async move { queue.search(lease, policy, &has_submitted).await })
            },
        )
        .await
    }

    async fn search(
        &self,
        lease: Duration,
        policy: RetryPolicy,
        has_submitted: &AtomicBool,
    ) -> Outcome<P, K, V> {
        let consensus = self.shared.group.config().consensus();
        let is_founded_once = self.shared.group.is_founded_once();
        warn_if_split_brain_possible(
            consensus,
            is_founded_once,
            "two workers can have the same job",
        );
        // The job is chosen from the local replica, which may lag.
        self.shared.refreshed().await?;
        // Check the grant now. A worker that lacks it would otherwise seem idle until a job
        // arrives.
        self.shared.gate.check_grant(Need::Work)?;
        if self.is_fenced_out() {
            return Err(Error::Fenced(()));
        }
        // Submitting a claim that cannot succeed would wake all idle workers. After a recovery it
        // is needed, because only commands advance the wait for lost claims.
        if !self.has_candidate(lease) {
            let is_waiting_out = self.is_waiting_out(lease);
            let notice = &self.shared.reader.recovery;
            notice.note(is_waiting_out, self.shared.id(), lease);
            if !is_waiting_out {
                return Ok(None);
            }
        }
        has_submitted.store(true, Ordering::Relaxed);
        self.take(lease, policy.0).await
    }

    fn has_candidate(&self, lease: Duration) -> bool {
        !self.candidates(lease, 1).is_empty()
    }

    /// Returns the first `count` free jobs that this program can presumably decode.
    fn candidates(&self, lease: Duration, count: usize) -> Vec<Item> {
        let state = self.searchable();
        let readable = state.claimable(millis(lease)).filter(|item| {
            let is_readable = self.seems_readable(item);
            if !is_readable {
                self.shared.store.pass_over(item, &state);
            }
            is_readable
        });
        first_candidates(readable, count)
    }

    /// Returns a handle whose claims name this node.
    fn worker(&self) -> Replicated<Queue<P>> {
        self.shared.remarking(Remark::Worker(&self.shared.worker))
    }

    async fn take(&self, lease: Duration, policy: Policy) -> Outcome<P, K, V> {
        let mut counts = CANDIDATE_COUNTS.into_iter().peekable();
        while let Some(&count) = counts.peek() {
            let candidates = self.candidates(lease, count);
            let operation = QueueOperation::Take {
                candidates: candidates.iter().map(|item| Raw(item.key())).collect(),
                lease: millis(lease),
                policy,
            };
            let asked = Instant::now();
            let claimed = self.worker().submit((), Ok(operation)).await?;
            match Grant::of(&self.shared, claimed) {
                Some((grant, item)) => match self.job(&item) {
                    Ok(entry) => return Ok(Some((Claim::new(grant, entry, asked), item))),
                    // This does not use up a try, as the job is no candidate from now on.
                    Err(why) => {
                        self.pass_over(&item, &why);
                        grant.end_in_background(Ending::Released);
                    }
                },
                None => drop(counts.next()),
            }
            if !self.has_candidate(lease) {
                break;
            }
        }
        Ok(None)
    }

    /// Returns whether entries look unclaimed but cannot be claimed yet, because a recent recovery
    /// may have lost the record of a claim whose lease is still running.
    fn is_waiting_out(&self, lease: Duration) -> bool {
        self.shared.is_waiting_out(lease) && self.shared.store.read().state.has_free()
    }

    /// Like [`PriorityQueue::claim`], but waits for a free entry.
    ///
    /// Keeps waiting while there is no quorum, and logs why. To give up instead, select on
    /// [`When::stalled`](crate::When::stalled). Fails if the network closes, the queue
    /// has stopped on this node, or this node has no ticket.
    ///
    /// # Cancel safety
    /// This method is cancel safe, see [`PriorityQueue::claim`].
    pub async fn claim_next(&self, lease: Duration) -> Result<Claim<P, K, V>, Error<()>> {
        self.claim_next_with(lease, RetryPolicy::default()).await
    }

    /// Like [`PriorityQueue::claim_next`], but `policy` decides what happens if the attempt fails.
    ///
    /// # Cancel safety
    /// This method is cancel safe, see [`PriorityQueue::claim`].
    pub async fn claim_next_with(
        &self,
        lease: Duration,
        policy: RetryPolicy,
    ) -> Result<Claim<P, K, V>, Error<()>> {
        let claiming = async {
            loop {
                let (updated, grants_changed) =
                    (self.when().updated(), self.shared.gate.grants_changed());
                match self.claim_with(lease, policy).await {
                    Ok(Some(claim)) => return Ok(claim),
                    Ok(None) if !self.is_waiting_out(lease) && !self.has_candidate(lease) => {
                        tokio::select! {
                            () = updated => {}
                            () = grants_changed => {}
                        }
                    }
                    // A refused claim is itself an update, so waiting for one would not pause.
                    Ok(None)
                    | Err(Error::Offline(()) | Error::Unknown(()) | Error::Overloaded(())) => {
                        tokio::time::sleep(RETRY_DELAY).await;
                    }
                    Err(error) => return Err(error),
                }
            }
        };
        self.shared.wait_for("a job", claiming).await
    }
}
