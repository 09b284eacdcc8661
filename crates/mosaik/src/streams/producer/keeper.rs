//! A producer's background task that disconnects slow consumers and those no longer admitted.
//!
//! A consumer is too slow if it blocks senders and either makes no progress for [`STUCK`] checks,
//! or lags a whole buffer behind others for [`BEHIND`] checks. If all are equally slow, they set
//! the pace instead. Progress includes bytes written, since one item may be huge, and items taken
//! by the consuming application, since thousands may be buffered there.

use {
    super::{
        fanout::{Standing, SubscriptionId},
        opening,
        shared::Shared,
    },
    crate::{
        discovery::Event,
        peer::PeerInfo,
        streams::Streams,
        tickets::LOOK_AGAIN,
        transport::close::{NotAllowed, TooSlow},
    },
    core::time::Duration,
    std::{collections::HashMap, sync::Arc},
    tokio::{sync::broadcast::error::RecvError, time::MissedTickBehavior},
};

/// Interval between checks while the queue is full.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// Checks without progress before a blocking consumer is disconnected. The resulting 5 s allow for
/// slow processing of a single item.
const STUCK: u32 = 100;
/// Checks for which a consumer may lag a whole buffer behind: 250 ms, to tolerate scheduling
/// delays.
const BEHIND: u32 = 5;

/// Spawns the keeper, which enforces admission until the producer has closed and drained.
pub(super) fn spawn(streams: &Streams, shared: &Arc<Shared>) {
    let tasks = streams.0.links.tasks().clone();
    // Network shutdown waits for this token.
    let served = streams.0.served.token();
    let (streams, shared) = (streams.clone(), Arc::clone(shared));
    tasks.spawn(async move {
        let open = async {
            opening::run(&streams, &shared).await;
            streams.update_advertised(&shared.config.stream_id);
            drop(served);
        };
        let cut_slow = async {
            if shared.config.disconnect_lagging {
                cut_slow(&shared).await;
            }
        };
        tokio::join!(open, cut_slow, readmit(&streams, &shared));
        streams.retire(&shared);
    });
}

/// A subscription's progress as of the previous check.
#[derive(Clone, Copy, Default)]
struct Record {
    moves: u64,
    stuck: u32,
    behind: u32,
}

/// Detects slow consumers.
#[derive(Default)]
struct Referee(HashMap<SubscriptionId, Record>);

impl Referee {
    /// Checks a full queue and returns the subscriptions to disconnect.
    fn look(&mut self, standings: &[Standing]) -> Vec<SubscriptionId> {
        // The queue is as full as its bounds in items and bytes allow, so the largest lag is a
        // whole buffer.
        let buffer = standings.iter().map(|one| one.lag).max().unwrap_or(0);
        let someone_keeps_up = standings.iter().any(|one| one.lag <= buffer / 2);
        let mut records = HashMap::with_capacity(standings.len());
        let mut slow = Vec::new();
        for one in standings {
            let holds_up = one.lag > 0 && one.lag >= buffer - buffer / 4;
            let known = self.0.get(&one.id);
            let mut record = known.copied().unwrap_or_default();
            let moved = known.is_none_or(|known| known.moves != one.moves);
            record.stuck = if holds_up && !moved {
                record.stuck + 1
            } else {
                0
            };
            // Partly written items count: with over half the bytes, the lag is not a whole buffer.
            let has_half = one.part_bytes > one.lag_bytes / 2;
            record.behind = if holds_up && someone_keeps_up && !has_half {
                record.behind + 1
            } else {
                0
            };
            record.moves = one.moves;
            if record.stuck >= STUCK || record.behind >= BEHIND {
                slow.push(one.id);
            } else {
                records.insert(one.id, record);
            }
        }
        self.0 = records;
        slow
    }
}

/// Disconnects slow consumers until the producer closes.
async fn cut_slow(shared: &Shared) {
    loop {
        shared.refused.notified().await;
        let mut referee = Referee::default();
        loop {
            let standings = {
                let mut state = shared.state.lock();
                if state.fanout.is_closed() {
                    return;
                }
                // A queue that is still full may still be blocking senders.
                if !state.fanout.take_refused() && state.fanout.room() {
                    break;
                }
                state.fanout.standings()
            };
            for id in referee.look(&standings) {
                tracing::debug!(subscription = id, "consumer is too slow");
                shared.cut(id, TooSlow::REASON);
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

/// Revalidates subscribers when discovery entries, tickets or validators change.
async fn readmit(streams: &Streams, shared: &Shared) {
    let mut events = streams.0.discovery.events();
    let mut news = shared.policy.news();
    let mut look_again = tokio::time::interval(LOOK_AGAIN);
    look_again.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let changed = tokio::select! {
            event = events.recv() => match event {
                // A subscriber that left the catalog can be rediscovered.
                Ok(Event::PeerUpdated(entry) | Event::PeerDiscovered(entry)) => Some(*entry.id()),
                Ok(_) => continue,
                // Events were lost, so recheck all subscribers.
                Err(RecvError::Lagged(_)) => None,
                Err(RecvError::Closed) => return,
            },
            Ok(()) = news.changed() => None,
            _ = look_again.tick(), if shared.policy.needs_tickets() => None,
            () = shared.drained() => return,
        };
        for (key, channel) in shared.channels.snapshot().iter() {
            if changed.is_some_and(|changed| changed != channel.consumer_id) {
                continue;
            }
            let id = super::server::subscription_of(key);
            self::look_again(streams, shared, id, &channel.peer);
        }
    }
}

/// Revalidates one subscriber. Falls back to `consumer` if the peer has left the catalog.
pub(super) fn look_again(
    streams: &Streams,
    shared: &Shared,
    id: SubscriptionId,
    consumer: &PeerInfo,
) {
    let known = streams.0.discovery.entry(consumer.id());
    let peer = known.as_ref().unwrap_or(consumer);
    match shared.policy.known(peer) {
        // Validation is pending. Its result triggers another check.
        None => {}
        Some(Ok(until)) => shared.admissions.renew(id, peer.update_version(), until),
        Some(Err(why)) => {
            tracing::debug!(subscription = id, %why, "consumer is no longer admitted");
            shared.cut(id, NotAllowed::REASON);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a `Standing` with 100-byte items.
    fn one(id: u64, lag: usize, taken: u64) -> Standing {
        Standing {
            id,
            lag,
            lag_bytes: 100 * lag,
            part_bytes: 0,
            moves: 100 * taken,
        }
    }

    #[test]
    fn who_takes_nothing_goes_even_when_alone() {
        let mut referee = Referee::default();
        for _ in 0..STUCK {
            assert!(referee.look(&[one(1, 100, 7)]).is_empty());
        }
        assert_eq!(referee.look(&[one(1, 100, 7)]), [1]);
    }

    // Guarantees: S2
    #[test]
    fn who_is_behind_while_others_keep_up_goes() {
        let mut referee = Referee::default();
        for turn in 1..u64::from(BEHIND) {
            let standings = [one(1, 100, 20 * turn), one(2, 10, 90 + 20 * turn)];
            assert!(referee.look(&standings).is_empty());
        }
        assert_eq!(referee.look(&[one(1, 100, 500), one(2, 10, 590)]), [1]);
    }

    // Guarantees: S2
    #[test]
    fn who_is_in_the_middle_of_an_item_is_neither_stuck_nor_a_buffer_behind() {
        let mut referee = Referee::default();
        for turn in 0..100 {
            let large = Standing {
                id: 1,
                lag: 1,
                lag_bytes: 1_000_000,
                part_bytes: 500_001 + turn,
                moves: 500_001 + turn as u64,
            };
            assert!(referee.look(&[large, one(2, 0, 10_000)]).is_empty());
        }
    }

    #[test]
    fn who_is_as_fast_as_all_others_sets_the_pace() {
        let mut referee = Referee::default();
        for turn in 0..100 {
            assert!(
                referee
                    .look(&[one(1, 100, turn), one(2, 90, turn + 10)])
                    .is_empty()
            );
        }
    }
}
