//! Keeps the search for a job alive when the call that began it is cancelled.
//!
//! A submitted claim cannot be withdrawn. If it were always released, a loop that cancels sooner
//! than a commit takes would never get a job. So the next call with the same [`Terms`] resumes the
//! search, and the job is released only if there is no such call.

use {
    super::{Claim, Ending},
    crate::{
        Error, Key, OrderedKey, Value,
        reading::cancelled::{ParkedSearches, Terms},
        replicated::release::release_with_retry,
        state::Item,
    },
    core::{
        future::poll_fn,
        pin::Pin,
        sync::atomic::{AtomicBool, Ordering},
        task::{Context, Poll},
        time::Duration,
    },
    futures::{
        FutureExt,
        future::{BoxFuture, MaybeDone, maybe_done},
    },
    mosaik_peers::{
        transport::tasks::Tasks,
        util::leases::{MAX_PARKED, parking_time},
    },
    parking_lot::Mutex,
    std::sync::Arc,
    sync_wrapper::SyncWrapper,
    tokio::sync::Notify,
};

/// A call fails after this many claims whose leases ended before they reached it.
const MAX_LATE_CLAIMS: usize = 3;

/// A claim, with its entry as it was stored.
pub(super) type Outcome<P, K, V> = Result<Option<(Claim<P, K, V>, Item)>, Error<()>>;

type Work<P, K, V> = MaybeDone<BoxFuture<'static, Outcome<P, K, V>>>;

/// A handle's parked searches, and the task set that runs them.
type Owner<'q> = (&'q ParkedSearches, &'q Tasks);

/// A search on behalf of a call. Dropping it before it has resolved parks it.
pub(super) struct Search<'q, P: OrderedKey, K: Key, V: Value> {
    owner: Owner<'q>,
    terms: Terms,
    work: Option<SyncWrapper<Box<Work<P, K, V>>>>,
    has_submitted: Arc<AtomicBool>,
}

impl<'q, P: OrderedKey, K: Key, V: Value> Search<'q, P, K, V> {
    /// Resumes a parked search, or begins one. `work` must set the flag that it is given before it
    /// submits a claim.
    pub(super) async fn run(
        owner: Owner<'q>,
        terms: Terms,
        mut work: impl FnMut(Arc<AtomicBool>) -> BoxFuture<'static, Outcome<P, K, V>>,
    ) -> Result<Option<Claim<P, K, V>>, Error<()>> {
        for _ in 0..MAX_LATE_CLAIMS {
            let Some(claim) = Self::once(owner, terms, &mut work).await? else {
                return Ok(None);
            };
            if let Some(claim) = claim.renew_if_late(terms.lease).await {
                return Ok(Some(claim));
            }
            warn!(lease = ?terms.lease, "a lease ended before its job arrived; if this recurs, lengthen the lease");
        }
        Err(Error::Unknown(()))
    }

    async fn once(
        owner: Owner<'q>,
        terms: Terms,
        work: impl FnOnce(Arc<AtomicBool>) -> BoxFuture<'static, Outcome<P, K, V>>,
    ) -> Result<Option<Claim<P, K, V>>, Error<()>> {
        while let Some(search) = Self::resume(owner, terms) {
            match search.await {
                Ok(Some((claim, item))) if claim.grant.holds(&item) => return Ok(Some(claim)),
                Ok(Some((mut claim, _))) => claim.on_drop = Some(Ending::Released),
                // These answers may describe the time before this call.
                Ok(None) | Err(Error::Offline(()) | Error::Overloaded(())) => {}
                Err(error) => return Err(error),
            }
        }
        let has_submitted = Arc::default();
        let work = Box::new(maybe_done(work(Arc::clone(&has_submitted))));
        let search = Self {
            owner,
            terms,
            work: Some(SyncWrapper::new(work)),
            has_submitted,
        };
        Ok(search.await?.map(|(claim, _)| claim))
    }

    /// Takes over the oldest parked search with these terms.
    fn resume(owner: Owner<'q>, terms: Terms) -> Option<Self> {
        let mut all = owner.0.parked.lock();
        let mut matching = all.extract_if(.., |(theirs, _)| *theirs == terms);
        matching.find_map(|(_, parked)| {
            let parked = parked.upgrade()?.downcast::<Parked<P, K, V>>().ok()?;
            let work = parked.work.lock().take()?;
            parked.resumed.notify_one();
            Some(Self {
                owner,
                terms,
                work: Some(SyncWrapper::new(work)),
                has_submitted: Arc::clone(&parked.has_submitted),
            })
        })
    }
}

impl<P: OrderedKey, K: Key, V: Value> Future for Search<'_, P, K, V> {
    type Output = Outcome<P, K, V>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        // Taken out, so that it is not parked if the program's decoder panics.
        let mut work = self.work.take().expect("not yet resolved").into_inner();
        if work.poll_unpin(cx).is_pending() {
            self.work = Some(SyncWrapper::new(work));
            return Poll::Pending;
        }
        Poll::Ready(Pin::new(&mut *work).take_output().expect("it is ready"))
    }
}

impl<P: OrderedKey, K: Key, V: Value> Drop for Search<'_, P, K, V> {
    fn drop(&mut self) {
        let Some(work) = self.work.take() else {
            return;
        };
        let parked = Arc::new(Parked {
            work: Mutex::new(Some(work.into_inner())),
            has_submitted: Arc::clone(&self.has_submitted),
            resumed: Notify::new(),
        });
        let (cancelled, listed) = (self.owner.0, Arc::downgrade(&parked));
        let mut all = cancelled.parked.lock();
        all.retain(|(_, parked)| parked.strong_count() > 0);
        all.push((self.terms, listed));
        drop(all);
        let (tasks, lease) = (self.owner.1.clone(), self.terms.lease);
        let running = cancelled.tasks.subscribe();
        self.owner.1.spawn_cleanup(async move {
            tokio::select! {
                () = parked.resumed.notified() => {}
                () = parked.expired(&tasks, lease) => {}
            }
            parked.release().await;
            drop(running);
        });
    }
}

/// A search that no call waits for.
struct Parked<P: OrderedKey, K: Key, V: Value> {
    /// `None` once it has been resumed or released.
    work: Mutex<Option<Box<Work<P, K, V>>>>,
    has_submitted: Arc<AtomicBool>,
    resumed: Notify,
}

impl<P: OrderedKey, K: Key, V: Value> Parked<P, K, V> {
    /// Resolves when no claim is in flight, and the search has waited long enough to be resumed.
    async fn expired(&self, tasks: &Tasks, lease: Duration) {
        let mut timeout = MAX_PARKED;
        // Drive only a search that has submitted a claim. Any other stays suspended, so that it
        // claims nothing without a caller.
        if self.has_submitted.load(Ordering::Relaxed) {
            poll_fn(|cx| match &mut *self.work.lock() {
                Some(work) => work.poll_unpin(cx),
                None => Poll::Ready(()),
            })
            .await;
            timeout = parking_time(lease);
        }
        tokio::select! {
            () = tokio::time::sleep(timeout) => {}
            () = tasks.closing() => {}
        }
    }

    async fn release(&self) {
        let work = self.work.lock().take();
        let outcome = work.and_then(|mut work| Pin::new(&mut *work).take_output());
        let released = match outcome {
            Some(Ok(Some((mut claim, _)))) => {
                claim.on_drop = None;
                let grant = claim.grant.clone();
                release_with_retry(move || grant.end(Ending::Released)).await
            }
            Some(Err(error @ Error::Unknown(()))) => Err(error),
            _ => return,
        };
        if let Err(error) = released {
            warn!(%error, "cannot release a cancelled claim, so a job may lose an attempt");
        }
    }
}
