//! A producer's background task that disconnects consumers that are slow or no longer
//! admitted.
//!
//! A consumer is too slow if it blocks senders and either makes no progress for
//! [`MAX_STALLED_CHECKS`] checks, or stays a whole buffer behind the other consumers for
//! [`MAX_LAGGING_CHECKS`] checks. If all consumers are equally slow, senders wait for them.
//!
//! Writing part of an item counts as progress, because one item may be huge. So does the
//! consuming application taking an item, because the consumer may have thousands buffered.

use {
    super::{
        fanout::{Progress, SubscriptionId},
        opening,
        shared::Shared,
        stall,
    },
    crate::streams::Streams,
    core::time::Duration,
    mosaik_peers::{
        discovery::Event,
        peer::PeerInfo,
        transport::close::{NotAllowed, TooSlow},
    },
    std::{collections::HashMap, sync::Arc},
    tokio::sync::broadcast::error::RecvError,
};

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Consecutive checks (5 s in total) after which a consumer that blocks the producer and makes no
/// progress is disconnected. This leaves time to process one slow item.
const MAX_STALLED_CHECKS: u32 = 100;
/// Consecutive checks (250 ms in total) for which a consumer may lag a whole buffer behind the
/// others before it is disconnected. This tolerates brief scheduling delays.
const MAX_LAGGING_CHECKS: u32 = 5;

/// Spawns the task that disconnects slow or unauthorized consumers until the producer has drained.
pub(super) fn spawn(streams: &Streams, shared: &Arc<Shared>) {
    let tasks = streams.0.links.tasks().clone();
    // While this token is held, network shutdown waits.
    let served = streams.0.served.token();
    let (streams, shared) = (streams.clone(), Arc::clone(shared));
    tasks.spawn(async move {
        let open = async {
            opening::run(&streams, &shared).await;
            streams.update_advertised(&shared.config.stream_id);
            drop(served);
        };
        let disconnect_slow = async {
            if shared.config.disconnect_lagging {
                return disconnect_slow(&shared).await;
            }
            tokio::select! {
                () = shared.drained() => {}
                never = stall::log(&shared) => match never {},
            }
        };
        tokio::join!(open, disconnect_slow, revalidate(&streams, &shared));
        streams.retire(&shared);
        streams.update_advertised(&shared.config.stream_id);
    });
}

#[derive(Clone, Copy, Default)]
struct LagRecord {
    activity: u64,
    stalled_checks: u32,
    lagging_checks: u32,
}

#[derive(Default)]
struct LagDetector(HashMap<SubscriptionId, LagRecord>);

impl LagDetector {
    /// Checks a full queue and returns the subscriptions to disconnect.
    fn check(&mut self, progress_snapshots: &[Progress]) -> Vec<SubscriptionId> {
        // This runs only when the queue is full, so the slowest consumer's lag is the queue's size.
        let buffer = progress_snapshots
            .iter()
            .map(|one| one.lag)
            .max()
            .unwrap_or(0);
        let someone_keeps_up = progress_snapshots.iter().any(|one| one.lag <= buffer / 2);
        let mut records = HashMap::with_capacity(progress_snapshots.len());
        let mut slow = Vec::new();
        for one in progress_snapshots {
            let holds_up = one.lag > 0 && one.lag >= buffer - buffer / 4;
            let known = self.0.get(&one.id);
            let mut record = known.copied().unwrap_or_default();
            let moved = known.is_none_or(|known| known.activity != one.activity);
            record.stalled_checks = if holds_up && !moved {
                record.stalled_checks + 1
            } else {
                0
            };
            // A large item takes a long time to send. So do not count a consumer as lagging if more
            // than half of its backlog, measured in bytes, has already been written.
            let is_half_written = one.part_bytes > one.lag_bytes / 2;
            record.lagging_checks = if holds_up && someone_keeps_up && !is_half_written {
                record.lagging_checks + 1
            } else {
                0
            };
            record.activity = one.activity;
            if record.stalled_checks >= MAX_STALLED_CHECKS
                || record.lagging_checks >= MAX_LAGGING_CHECKS
            {
                slow.push(one.id);
            } else {
                records.insert(one.id, record);
            }
        }
        self.0 = records;
        slow
    }
}

async fn disconnect_slow(shared: &Shared) {
    loop {
        shared.refused.notified().await;
        let mut detector = LagDetector::default();
        loop {
            let progress_snapshots = {
                let mut state = shared.state.lock();
                if state.fanout.is_closed() {
                    return;
                }
                // Stop checking once the queue has capacity and no sender has found it full.
                if !state.fanout.take_refused() && state.fanout.has_capacity() {
                    break;
                }
                state.progress()
            };
            for id in detector.check(&progress_snapshots) {
                debug!(subscription = id, "consumer is too slow");
                shared.disconnect(id, TooSlow::REASON);
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Revalidates subscribers when discovery entries, tickets or validators change.
async fn revalidate(streams: &Streams, shared: &Shared) {
    let mut events = streams.0.discovery.events();
    let mut rechecks = shared.policy.rechecks();
    loop {
        let changed = tokio::select! {
            event = events.recv() => match event {
                // Handle `PeerDiscovered` too, because a subscriber can leave the catalog and then
                // return with a changed entry.
                Ok(Event::PeerUpdated(entry) | Event::PeerDiscovered(entry)) => Some(*entry.id()),
                Ok(_) => continue,
                // Events were lost, so recheck all subscribers.
                Err(RecvError::Lagged(_)) => None,
                Err(RecvError::Closed) => return,
            },
            () = rechecks.due(), if shared.policy.needs_tickets() => None,
            () = shared.drained() => return,
        };
        for (key, channel) in shared.channels.snapshot().iter() {
            if changed.is_some_and(|changed| changed != channel.consumer_id) {
                continue;
            }
            let id = super::server::subscription_of(key);
            recheck(streams, shared, id, &channel.peer);
        }
    }
}

/// Checks that a subscriber is still admitted, and disconnects it if not. Uses the peer's latest
/// discovery entry, or `consumer` if discovery no longer knows the peer.
pub(super) fn recheck(streams: &Streams, shared: &Shared, id: SubscriptionId, consumer: &PeerInfo) {
    let known = streams.0.discovery.entry(consumer.id());
    let peer = known.as_ref().unwrap_or(consumer);
    match shared.policy.known(peer) {
        // Validation is pending. Its result triggers another check.
        None => {}
        Some(Ok(until)) => shared.admissions.renew(id, peer.update_version(), until),
        Some(Err(why)) => {
            debug!(subscription = id, %why, "consumer is no longer admitted");
            shared.disconnect(id, NotAllowed::REASON);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(id: u64, lag: usize, taken: u64) -> Progress {
        Progress {
            id,
            lag,
            lag_bytes: 100 * lag,
            part_bytes: 0,
            activity: 100 * taken,
        }
    }

    #[test]
    fn stalled_consumer_is_dropped_even_when_alone() {
        let mut detector = LagDetector::default();
        for _ in 0..MAX_STALLED_CHECKS {
            assert!(detector.check(&[one(1, 100, 7)]).is_empty());
        }
        assert_eq!(detector.check(&[one(1, 100, 7)]), [1]);
    }

    // Guarantees: S2
    #[test]
    fn lagging_consumer_is_dropped_when_others_keep_up() {
        let mut detector = LagDetector::default();
        for turn in 1..u64::from(MAX_LAGGING_CHECKS) {
            let progress_snapshots = [one(1, 100, 20 * turn), one(2, 10, 90 + 20 * turn)];
            assert!(detector.check(&progress_snapshots).is_empty());
        }
        assert_eq!(detector.check(&[one(1, 100, 500), one(2, 10, 590)]), [1]);
    }

    // Guarantees: S2
    #[test]
    fn progress_within_a_large_item_is_not_a_stall_or_lag() {
        let mut detector = LagDetector::default();
        for turn in 0..100 {
            let large = Progress {
                id: 1,
                lag: 1,
                lag_bytes: 1_000_000,
                part_bytes: 500_001 + turn,
                activity: 500_001 + turn as u64,
            };
            assert!(detector.check(&[large, one(2, 0, 10_000)]).is_empty());
        }
    }

    #[test]
    fn equally_slow_consumers_are_kept() {
        let mut detector = LagDetector::default();
        for turn in 0..100 {
            assert!(
                detector
                    .check(&[one(1, 100, turn), one(2, 90, turn + 10)])
                    .is_empty()
            );
        }
    }
}
