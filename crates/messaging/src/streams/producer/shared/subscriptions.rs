//! Starts, resumes, feeds and ends a producer's subscriptions.

use {
    super::{Shared, State, SubscriptionInfo},
    crate::streams::{
        greeting::{Resume, Since},
        producer::{
            absence::{FilteredSubscription, Missed},
            fanout::{Batch, SubscriptionId, WriterState},
            tally::Loss,
            writer::Ended,
        },
    },
    bytes::Bytes,
    core::task::{Context, Poll},
    mosaik_peers::{
        transport::close::{NoCapacity, Reason},
        util::PeerId,
    },
    mosaik_protocol::subscription::{Criteria, Selector},
    std::{sync::Arc, time::Instant},
};

/// A guard that unsubscribes from the queue on drop.
pub(in crate::streams::producer) struct Subscription {
    pub(in crate::streams::producer) shared: Arc<Shared>,
    pub(in crate::streams::producer) id: SubscriptionId,
    pub(in crate::streams::producer) peer: PeerId,
    pub(in crate::streams::producer) writer_state: Arc<WriterState>,
    /// The stream offset at which this subscription begins. Items that are reported as missed
    /// count as part of the subscription, so this may precede the first item that is sent.
    pub(in crate::streams::producer) start: u64,
    /// Items that the consumer missed since its previous subscription.
    pub(in crate::streams::producer) missed: Missed,
    /// How many items the stream had before this subscription's first item. `None` if it had none,
    /// or if the consumer is resuming an earlier subscription.
    pub(in crate::streams::producer) before: Option<u64>,
    /// Whether this continues an earlier subscription whose items were kept after a disconnect.
    pub(in crate::streams::producer) continues: bool,
    /// Starts as `Lost`, in case shutdown cancels the task that serves the subscription.
    pub(in crate::streams::producer) ended: Ended,
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.shared.unsubscribe(self.id, self.ended);
    }
}

/// The next action for the task that sends a subscription's items to its consumer.
pub(in crate::streams::producer) enum Next {
    Batch(Batch),
    Disconnect(Reason),
    /// The producer has closed and every item is written.
    Drained,
    /// Stop, because the consumer has resubscribed.
    Replaced,
}

impl Shared {
    /// Adds a subscription. Fails if the producer is at capacity, or is closed and has no items for
    /// this consumer.
    pub(in crate::streams::producer) fn subscribe(
        self: &Arc<Self>,
        peer: PeerId,
        criteria: &Criteria,
        resume: Option<Resume>,
    ) -> Result<Subscription, Reason> {
        let resume = resume.filter(|resume| resume.subscribed.session == self.session);
        if let Some(resume) = resume
            && let Some(continued) = self.resume(peer, resume)
        {
            return Ok(continued);
        }
        let mut state = self.state.lock();
        state.check_open(resume.as_ref())?;
        if state.fanout.served() >= self.config.max_consumers {
            return Err(NoCapacity::REASON);
        }
        let is_filtered = !criteria.wants_everything();
        let missed = match resume {
            None => Missed::Counted(0),
            Some(resume) if is_filtered => state.missed(peer, resume),
            Some(resume) => Missed::Counted(state.fanout.head().saturating_sub(resume.position())),
        };
        let mut selector = Selector::new(criteria.clone());
        // A resuming consumer has already received the history.
        let wanted = if resume.is_some() {
            0
        } else {
            criteria.history()
        };
        let history = state.history.last(wanted, &mut selector, &self.matches);
        let head = state.fanout.head();
        let known = history.len() as u64 + missed.at_least();
        let start = head.saturating_sub(known);
        let (id, writer_state) = state.fanout.subscribe(is_filtered, history);
        let announced = resume.and_then(|resume| {
            let old = resume.subscribed.subscription;
            // Carry over the old subscription's count of missed items. That subscription is still
            // in `infos` if its broken connection has not been noticed yet.
            let open = state.infos.remove(&old).map(|info| info.loss);
            open.or_else(|| state.tally.returned(old))
        });
        let info = SubscriptionInfo::new(peer, missed, announced.unwrap_or_default());
        state.infos.insert(id, info);
        if is_filtered {
            state.filtered.push(FilteredSubscription {
                id,
                peer,
                selector,
                missed,
            });
        }
        let shared = Arc::clone(self);
        Ok(Subscription {
            shared,
            id,
            peer,
            writer_state,
            start,
            missed,
            before: (resume.is_none() && start > 0).then_some(start),
            continues: false,
            ended: Ended::Lost,
        })
    }

    /// Resumes a subscription that is still held, even if its old connection has not yet failed.
    fn resume(self: &Arc<Self>, peer: PeerId, resume: Resume) -> Option<Subscription> {
        let name = resume.subscribed.subscription;
        // This wakes the task that was sending the replaced subscription, if any, so that it exits.
        let (id, writer_state, missed) = self.with_state(|state, wake| {
            let of_peer = state
                .infos
                .iter()
                .filter(|(id, info)| info.peer == peer && !state.pools.contains(**id));
            let mut known = of_peer.map(|(id, info)| (*id, *info));
            let (old, info) =
                known.find(|(id, info)| *id == name || info.continues == Some(name))?;
            // If the consumer asks to resume an id from before `old`, then the reply that assigned
            // the id `old` never reached it, so it has received none of that subscription's items.
            let received = if old == name { resume.received } else { 0 };
            let announced = info.missed.at_least();
            let items = received.saturating_sub(announced);
            let (id, writer_state) = state.fanout.resume(old, items, wake)?;
            // `received` includes the items that the consumer was told it had missed. If it is at
            // least `announced`, that notice has arrived, so do not send it again.
            let missed = if received > 0 && received >= announced {
                Missed::Counted(0)
            } else {
                info.missed
            };
            state.infos.remove(&old);
            let continued = SubscriptionInfo {
                missed,
                continues: Some(name),
                ..info
            };
            state.infos.insert(id, continued);
            if let Some(one) = state.filtered.iter_mut().find(|one| one.id == old) {
                one.id = id;
                one.missed = missed;
            }
            Some((id, writer_state, missed))
        })?;
        self.ended.notify_waiters();
        Some(Subscription {
            shared: Arc::clone(self),
            id,
            peer,
            writer_state,
            start: match missed.at_least() {
                0 => resume.position(),
                _ => resume.subscribed.start,
            },
            missed,
            before: None,
            continues: true,
            ended: Ended::Lost,
        })
    }

    /// Rewinds a new subscription to the start of the stream if `since` is `Since::First`.
    pub(in crate::streams::producer) fn rewind_if_first(
        &self,
        subscription: &mut Subscription,
        since: Since,
    ) {
        let (Some(before), Since::First) = (subscription.before, since) else {
            return;
        };
        let mut state = self.state.lock();
        let State {
            fanout,
            filtered,
            infos,
            ..
        } = &mut *state;
        let id = subscription.id;
        let one = filtered.iter_mut().find(|one| one.id == id);
        let is_filtered = one.is_some();
        let mut none = Selector::new(Criteria::default());
        let selector = match one {
            Some(one) => {
                // Use a fresh selector, so that sampling starts again from the stream's first item.
                one.selector = Selector::new(one.selector.criteria().clone());
                &mut one.selector
            }
            None => &mut none,
        };
        subscription.start = 0;
        if fanout.begin_at_first(id, |framed| (self.matches)(selector, framed)) {
            return;
        }
        subscription.missed = if is_filtered {
            Missed::Uncounted
        } else {
            Missed::Counted(before)
        };
        if let Some(one) = filtered.iter_mut().find(|one| one.id == id) {
            one.missed = subscription.missed;
        }
        let info = SubscriptionInfo::new(subscription.peer, subscription.missed, Loss::default());
        infos.insert(id, info);
    }

    /// Marks a subscription as disconnected. Returns whether it is kept for its consumer to resume.
    pub(in crate::streams::producer) fn detach(&self, id: SubscriptionId) -> bool {
        self.state.lock().fanout.detach(id)
    }

    /// Resolves when the disconnected consumer of subscription `id` has reconnected and resumed it.
    pub(in crate::streams::producer) async fn resumed(&self, id: SubscriptionId) {
        self.until(&self.ended, |state| !state.fanout.contains(id))
            .await;
    }

    /// Removes a subscription. If the consumer may reconnect, remembers how many items it missed.
    fn unsubscribe(&self, id: SubscriptionId, ended: Ended) {
        if self.state.lock().pools.contains(id) {
            return self.remove_worker(id, ended);
        }
        let given_up = self.with_state(|state, wake| {
            let outstanding = state.fanout.outstanding(id);
            let offered = state.fanout.unsubscribe(id);
            let at = state.filtered.iter().position(|one| one.id == id);
            let filtered = at.map(|at| state.filtered.swap_remove(at));
            let may_return = ended.may_return() && !state.fanout.is_closed();
            if let (Some(offered), Some(one), true) = (offered, filtered, may_return) {
                state.absences.remember(one, offered, Instant::now());
            }
            let info = state.infos.remove(&id);
            let mut given_up = None;
            if let Some(SubscriptionInfo { peer, loss, .. }) = info {
                let all = loss.and(outstanding);
                match ended {
                    Ended::Replaced => {}
                    Ended::Left if !state.fanout.is_closed() || !all.is_nothing() => {
                        state.tally.left();
                    }
                    _ if may_return => state.tally.absent(id, loss, outstanding),
                    _ => {
                        state.tally.ended(all);
                        given_up = (outstanding > 0).then_some(peer);
                    }
                }
            }
            state.release(wake);
            given_up.map(|peer| (peer, outstanding))
        });
        self.ended.notify_waiters();
        self.confirmed.notify_waiters();
        if let Some((consumer, items)) = given_up {
            // The producer has given up on this consumer, so add its items to the `dropped` metric
            // now. For a consumer that resumes, the missed items are added when it resumes.
            self.meter.dropped.increment(items);
            let (stream, consumer) = (self.subject.label(), consumer.fmt_short());
            warn!(%stream, %consumer, items, ?ended, "a consumer missed items");
        }
    }

    pub(in crate::streams::producer) fn confirm(&self, id: SubscriptionId, items: u64) {
        let all = self.with_state(|state, wake| {
            let all = state.fanout.confirm(id, items, wake);
            state.on_taken(id, wake);
            all
        });
        if all {
            self.confirmed.notify_waiters();
        }
    }

    /// Returns the number of items that a subscription's consumer has not confirmed.
    pub(in crate::streams::producer) fn outstanding(&self, id: SubscriptionId) -> u64 {
        self.state.lock().fanout.outstanding(id)
    }

    /// Returns a subscription's final item count, or `None` while the producer is open.
    pub(in crate::streams::producer) fn end(&self, id: SubscriptionId) -> Option<u64> {
        let state = self.state.lock();
        let is_closed = state.fanout.is_closed() && !state.pools.contains(id);
        is_closed.then(|| state.fanout.offered(id)).flatten()
    }

    /// Polls for what the task that sends subscription `id`'s items should do next. A batch of
    /// items is placed in `out`, and holds from `min_bytes` to about `max_bytes`.
    pub(in crate::streams::producer) fn poll_next(
        &self,
        id: SubscriptionId,
        min_bytes: usize,
        max_bytes: usize,
        out: &mut Vec<Bytes>,
        cx: &Context<'_>,
    ) -> Poll<Next> {
        let mut state = self.state.lock();
        if let Some(reason) = state.fanout.disconnect_reason(id) {
            return Poll::Ready(Next::Disconnect(reason));
        }
        if !state.fanout.contains(id) {
            return Poll::Ready(Next::Replaced);
        }
        if state.fanout.awaits_confirmation(id) {
            state.fanout.park(id, cx.waker());
            return Poll::Pending;
        }
        // Once the producer has closed, no more items come, so do not wait to reach `min_bytes`.
        let more_may_come = !state.fanout.is_closed();
        if more_may_come && min_bytes > 1 && state.fanout.waiting_bytes(id) < min_bytes {
            state.fanout.park(id, cx.waker());
            return Poll::Pending;
        }
        // Send a worker one item per batch. It confirms each item separately, and a confirmation
        // counts only once the item's whole batch is written.
        let max_bytes = if state.pools.contains(id) {
            1
        } else {
            max_bytes
        };
        let batch = state.fanout.collect(id, max_bytes, out);
        if batch.items() > 0 {
            return Poll::Ready(Next::Batch(batch));
        }
        if state.fanout.is_closed() && !state.pools.is_needed(id) {
            return Poll::Ready(Next::Drained);
        }
        state.fanout.park(id, cx.waker());
        Poll::Pending
    }

    /// Returns how the producer ended a subscription, or `None` if it has not done so.
    pub(in crate::streams::producer) fn ended_by_producer(
        &self,
        id: SubscriptionId,
    ) -> Option<Ended> {
        let state = self.state.lock();
        let disconnect = state.fanout.disconnect_reason(id).map(Ended::Disconnect);
        disconnect.or_else(|| (!state.fanout.contains(id)).then_some(Ended::Replaced))
    }

    /// Records that a batch was written, and wakes blocked senders.
    pub(in crate::streams::producer) fn taken(&self, id: SubscriptionId, batch: &Batch) {
        self.with_state(|state, wake| {
            state.fanout.taken(id, batch);
            state.release(wake);
        });
    }

    pub(in crate::streams::producer) fn disconnect(&self, id: SubscriptionId, reason: Reason) {
        self.with_state(|state, wake| state.fanout.disconnect(id, reason, wake));
    }
}
