//! Divides items among the consumers that share a name, called workers here.
//!
//! The workers with one name and equal criteria form a [`Pool`], which has one queue. Each worker
//! is a filtered subscription that gets the next item whenever its program has taken an earlier
//! one.

use {
    super::{Shared, State, Subscription, SubscriptionInfo},
    crate::streams::{
        greeting::{Resume, Since},
        producer::{
            absence::Missed,
            fanout::{Fanout, Progress, SubscriptionId, WriterState},
            tally::Loss,
            writer::Ended,
        },
    },
    bytes::Bytes,
    core::task::Waker,
    mosaik_peers::{
        transport::close::{NoCapacity, Reason},
        util::PeerId,
    },
    mosaik_primitives::Digest,
    mosaik_protocol::subscription::{Criteria, Selector},
    std::{collections::VecDeque, sync::Arc},
};

/// How many items a worker may have that its program has not taken.
const MAX_UNTAKEN_ITEMS: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Connecting,
    Present,
    /// The pool's last worker has disconnected. It stays, to keep the pool for a successor.
    Away,
}

struct Worker {
    id: SubscriptionId,
    presence: Presence,
    untaken: VecDeque<Bytes>,
    writer_state: Arc<WriterState>,
}

struct Pool {
    name: Digest,
    selector: Selector,
    /// The worker that has waited longest for an item comes first.
    workers: Vec<Worker>,
    queue: VecDeque<Bytes>,
    bytes: usize,
    /// The stream's length when the pool was created, and the history to replay. Cleared once a
    /// worker has chosen where to start.
    past: Option<(u64, VecDeque<Bytes>)>,
}

impl Pool {
    fn len(&self) -> usize {
        self.queue.len()
            + self
                .workers
                .iter()
                .map(|worker| worker.untaken.len())
                .sum::<usize>()
    }

    fn present(&self) -> usize {
        self.workers
            .iter()
            .filter(|worker| worker.presence == Presence::Present)
            .count()
    }

    fn prepend(&mut self, frames: VecDeque<Bytes>) {
        for frame in frames.into_iter().rev() {
            self.bytes += frame.len();
            self.queue.push_front(frame);
        }
    }

    /// Takes back the items that a worker's program has not taken.
    fn recall(&mut self, worker: usize) {
        let untaken = core::mem::take(&mut self.workers[worker].untaken);
        self.prepend(untaken);
    }
}

/// A producer's pools, sorted by name and then by age.
#[derive(Default)]
pub(super) struct Pools(Vec<Pool>);

/// Queues an item in the least busy pool that wants it, and returns whether any pool does. All of
/// `pools` have the same name.
fn offer(
    pools: &mut [Pool],
    mut wants: impl FnMut(&mut Selector) -> bool,
    frame: impl FnOnce() -> Bytes,
) -> bool {
    let wanting = pools
        .iter_mut()
        .filter_map(|pool| wants(&mut pool.selector).then_some(pool));
    let Some(pool) =
        wanting.min_by_key(|pool| pool.len().checked_div(pool.present()).unwrap_or(usize::MAX))
    else {
        return false;
    };
    let frame = frame();
    pool.bytes += frame.len();
    pool.queue.push_back(frame);
    true
}

impl Pools {
    pub(super) const fn is_unused(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the number of items that no worker has been given.
    pub(super) fn queued(&self) -> u64 {
        self.0.iter().map(|pool| pool.queue.len() as u64).sum()
    }

    fn find(&self, id: SubscriptionId) -> Option<(usize, usize)> {
        self.0.iter().enumerate().find_map(|(at, pool)| {
            Some((at, pool.workers.iter().position(|worker| worker.id == id)?))
        })
    }

    fn named(&self, name: Digest) -> core::ops::Range<usize> {
        self.0.partition_point(|pool| pool.name < name)
            ..self.0.partition_point(|pool| pool.name <= name)
    }

    pub(super) fn contains(&self, id: SubscriptionId) -> bool {
        self.find(id).is_some()
    }

    /// Returns whether any pool of this worker's name has items, which it may have to take over.
    pub(super) fn is_needed(&self, id: SubscriptionId) -> bool {
        self.find(id).is_some_and(|(at, _)| {
            self.0[self.named(self.0[at].name)]
                .iter()
                .any(|pool| pool.len() > 0)
        })
    }

    /// Queues an item once for each name that wants it, and returns whether any does.
    pub(super) fn push(
        &mut self,
        mut wants: impl FnMut(&mut Selector) -> bool,
        mut frame: impl FnMut() -> Bytes,
    ) -> bool {
        self.0
            .chunk_by_mut(|a, b| a.name == b.name)
            .fold(false, |any, pools| {
                offer(pools, &mut wants, &mut frame) | any
            })
    }

    pub(super) fn dispatch(&mut self, fanout: &mut Fanout, wake: &mut Vec<Waker>) {
        for Pool {
            workers,
            queue,
            bytes,
            ..
        } in &mut self.0
        {
            let accepts_item = |worker: &Worker| {
                worker.presence == Presence::Present && worker.untaken.len() < MAX_UNTAKEN_ITEMS
            };
            while let Some(at) = (0..workers.len())
                .filter(|at| accepts_item(&workers[*at]))
                .min_by_key(|at| workers[*at].untaken.len())
                && let Some(frame) = queue.pop_front()
            {
                *bytes -= frame.len();
                workers[at].untaken.push_back(frame.clone());
                fanout.push_selected(workers[at].id, frame, wake);
                workers[at..].rotate_left(1);
            }
        }
        fanout.set_pools(self.0.iter().map(|pool| (pool.queue.len(), pool.bytes)));
        if fanout.is_closed() {
            // Idle workers wait for the others before they end.
            fanout.close(wake);
        }
    }
}

impl State {
    fn dispatch(&mut self, wake: &mut Vec<Waker>) {
        self.pools.dispatch(&mut self.fanout, wake);
        self.release(wake);
    }

    /// Forgets the items that a worker has confirmed, and dispatches more. Does nothing if `id` is
    /// not a worker.
    pub(super) fn on_taken(&mut self, id: SubscriptionId, wake: &mut Vec<Waker>) {
        let Some((pool, worker)) = self.pools.find(id) else {
            return;
        };
        let untaken = &mut self.pools.0[pool].workers[worker].untaken;
        untaken.drain(
            ..untaken
                .len()
                .saturating_sub(self.fanout.outstanding(id) as usize),
        );
        // A name counts as one consumer, which has not stalled while any of its workers takes
        // items.
        for worker in self.pools.0[self.pools.named(self.pools.0[pool].name)]
            .iter()
            .flat_map(|pool| &pool.workers)
        {
            worker.writer_state.on_report();
        }
        self.dispatch(wake);
    }

    /// Returns each subscription's progress. A worker lags as far as its pool does.
    pub(in crate::streams::producer) fn progress(&self) -> Vec<Progress> {
        let mut all = self.fanout.progress_snapshots();
        for one in &mut all {
            if let Some(pool) = self.pools.find(one.id).map(|(at, _)| &self.pools.0[at]) {
                (one.lag, one.lag_bytes) = (pool.queue.len(), pool.bytes);
            }
        }
        all
    }
}

impl Shared {
    fn change<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = self.with_state(|state, wake| {
            let result = change(state);
            state.dispatch(wake);
            result
        });
        self.ended.notify_waiters();
        self.confirmed.notify_waiters();
        result
    }

    /// Returns whether any name that `is_meant` selects has items left. The producer accepts
    /// workers of such a name even after it has closed.
    pub(in crate::streams) fn has_work(&self, is_meant: impl Fn(Digest) -> bool) -> bool {
        self.state
            .lock()
            .pools
            .0
            .iter()
            .any(|pool| is_meant(pool.name) && pool.len() > 0)
    }

    /// Like `subscribe`, for a worker.
    pub(in crate::streams::producer) fn add_worker(
        self: &Arc<Self>,
        peer: PeerId,
        name: Digest,
        criteria: &Criteria,
        resume: Option<Resume>,
    ) -> Result<Subscription, Reason> {
        let resume = resume.filter(|resume| resume.subscribed.session == self.session);
        let mut state = self.state.lock();
        let known = state
            .pools
            .named(name)
            .find(|at| state.pools.0[*at].selector.criteria() == criteria);
        if known.is_none() {
            state.check_open(resume.as_ref())?;
        }
        let State {
            fanout,
            pools,
            history,
            infos,
            ..
        } = &mut *state;
        if fanout.served() >= self.config.max_consumers {
            return Err(NoCapacity::REASON);
        }
        let returns = resume.is_some();
        let missed = if returns && known.is_none() {
            Missed::Uncounted
        } else {
            Missed::Counted(0)
        };
        let at = known.unwrap_or_else(|| {
            let (at, mut selector) = (pools.named(name).end, Selector::new(criteria.clone()));
            let past = (!returns).then(|| {
                (
                    fanout.head(),
                    history.last(criteria.history(), &mut selector, &self.matches),
                )
            });
            pools.0.insert(
                at,
                Pool {
                    name,
                    selector,
                    workers: Vec::new(),
                    queue: VecDeque::new(),
                    bytes: 0,
                    past,
                },
            );
            at
        });
        let (pool, (id, writer_state)) = (&mut pools.0[at], fanout.subscribe_worker());
        pool.workers.insert(
            0,
            Worker {
                id,
                presence: Presence::Connecting,
                untaken: VecDeque::new(),
                writer_state: Arc::clone(&writer_state),
            },
        );
        infos.insert(id, SubscriptionInfo::new(peer, missed, Loss::default()));
        let before = pool
            .past
            .as_ref()
            .map(|(len, _)| *len)
            .filter(|len| *len > 0);
        Ok(Subscription {
            shared: Arc::clone(self),
            id,
            peer,
            writer_state,
            start: 0,
            missed,
            before,
            continues: false,
            ended: Ended::Lost,
        })
    }

    /// Starts giving items to a worker that has finished its handshake.
    pub(in crate::streams::producer) fn start_worker(
        &self,
        subscription: &mut Subscription,
        since: Since,
    ) {
        self.change(|state| {
            let pools = &mut state.pools;
            let Some((at, worker)) = pools.find(subscription.id) else {
                return;
            };
            let matches =
                |pool: &Pool, frame: &[u8]| (self.matches)(&mut pool.selector.clone(), frame);
            if let Some((len, mut past)) = pools.0[at].past.take() {
                if since == Since::First && state.fanout.holds_first() {
                    let mut selector = Selector::new(pools.0[at].selector.criteria().clone());
                    past = state
                        .fanout
                        .first_items()
                        .take(len as usize)
                        .filter(|frame| (self.matches)(&mut selector, frame))
                        .collect();
                } else if since == Since::First {
                    subscription.missed = Missed::Uncounted;
                    let info = SubscriptionInfo::new(
                        subscription.peer,
                        Missed::Uncounted,
                        Loss::default(),
                    );
                    state.infos.insert(subscription.id, info);
                }
                let older = &pools.0[pools.named(pools.0[at].name).start..at];
                past.retain(|frame| !older.iter().any(|pool| matches(pool, frame)));
                pools.0[at].prepend(past);
            }
            pools.0[at].workers[worker].presence = Presence::Present;
            for predecessor in pools.0[at]
                .workers
                .extract_if(.., |worker| worker.presence == Presence::Away)
            {
                state.fanout.unsubscribe(predecessor.id);
                state.infos.remove(&predecessor.id);
            }
        });
    }

    /// Takes back the items of a worker that has gone. Returns whether its subscription is kept
    /// until a successor arrives.
    pub(in crate::streams::producer) fn detach_worker(
        &self,
        id: SubscriptionId,
        ended: Ended,
    ) -> bool {
        self.change(|State { fanout, pools, .. }| {
            let Some((pool, worker)) = pools.find(id) else {
                return false;
            };
            let pool = &mut pools.0[pool];
            pool.recall(worker);
            pool.workers[worker].presence = Presence::Away;
            pool.present() == 0
                && (ended == Ended::Lost || ended == Ended::Left && pool.len() > 0)
                && fanout.detach(id)
        })
    }

    /// Like `unsubscribe`, for a worker. If it was its pool's last worker, the pool's items go to
    /// the name's other pools. Items that none of those wants are lost.
    pub(super) fn remove_worker(&self, id: SubscriptionId, ended: Ended) {
        let lost = self.change(|state| {
            let pools = &mut state.pools;
            let Some((at, worker)) = pools.find(id) else {
                return 0;
            };
            state.fanout.unsubscribe(id);
            pools.0[at].recall(worker);
            pools.0[at].workers.remove(worker);
            let mut lost = 0;
            if pools.0[at].workers.is_empty() {
                let pool = pools.0.remove(at);
                let others = pools.named(pool.name);
                for frame in pool.queue {
                    lost += u64::from(!offer(
                        &mut pools.0[others.clone()],
                        |selector| (self.matches)(selector, &frame),
                        || frame.clone(),
                    ));
                }
            }
            let info = state.infos.remove(&id);
            let loss = info.map_or_default(|info| info.loss).and(lost);
            if ended == Ended::Drained || !loss.is_nothing() {
                state.tally.ended(loss);
            }
            lost
        });
        if lost > 0 {
            self.meter.dropped.increment(lost);
            warn!(stream = %self.subject.label(), items = lost, ?ended, "consumers that share the stream missed items");
        }
    }
}
