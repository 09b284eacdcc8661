//! [`Sources`]: the state and item counts of each producer that a consumer has seen.

use {
    crate::streams::status::Stats,
    core::time::Duration,
    mosaik_peers::util::PeerId,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc, time::Instant},
    tokio::{sync::watch, time},
};

/// Maximum number of producers tracked. The oldest finished one is evicted first.
const MAX_SOURCES: usize = 4_096;
/// How long to wait after all known producers have finished before reporting the end of the
/// stream, in case another producer is about to be discovered.
const END_GRACE: Duration = Duration::from_millis(500);

/// The state of a producer, as one consumer sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SourceState {
    /// The producer offers the stream but is not connected yet, or is reconnecting.
    Expected,
    /// The subscription is active.
    Connected,
    /// The producer has ended, and all its items for this consumer have arrived.
    Ended,
    /// The producer died, lost its connection or dropped this consumer without ending the stream.
    Lost,
    /// The producer refused the subscription. The consumer retries periodically.
    Refused,
}

/// A producer as a consumer has seen it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Source {
    /// The producer's node.
    pub producer: PeerId,
    /// The producer's state.
    pub state: SourceState,
    /// How many items arrived.
    pub received: u64,
    /// How many of the producer's items this consumer is known to have missed.
    pub missed: u64,
    /// Whether a subscription ended abruptly, so more items may be lost than `missed` says.
    pub torn: bool,
}

impl Source {
    /// Whether the producer has ended and this consumer has received everything from it.
    pub const fn is_whole(&self) -> bool {
        matches!(self.state, SourceState::Ended) && self.missed == 0 && !self.torn
    }
}

struct Tracked {
    /// Totals that exclude the current subscription.
    source: Source,
    since: Instant,
    /// The counts of the present subscription, if there is one.
    current: Option<Arc<Stats>>,
}

impl Tracked {
    /// Returns the totals, including the current subscription.
    fn totals(&self) -> Source {
        let mut source = self.source;
        if let Some(stats) = &self.current {
            source.received += stats.datums() as u64;
            source.missed += stats.missed() as u64;
        }
        source
    }

    /// Adds the counts of the subscription that just ended to the totals.
    fn settle(&mut self) {
        self.source = self.totals();
        self.current = None;
    }
}

pub(super) struct Sources {
    known: Mutex<HashMap<PeerId, Tracked>>,
    /// When a producer's state was last recorded.
    updates: watch::Sender<time::Instant>,
}

impl Sources {
    pub(super) fn new() -> Self {
        Self {
            known: Mutex::default(),
            updates: watch::Sender::new(time::Instant::now()),
        }
    }

    pub(super) fn expect(&self, producer: PeerId) {
        self.change(producer, |_| {});
    }

    pub(super) fn connect(&self, producer: PeerId, stats: &Arc<Stats>, is_new: bool) {
        self.change(producer, |known| {
            if !is_new {
                known.source.torn = false;
            }
            known.source.state = SourceState::Connected;
            known.current = Some(Arc::clone(stats));
        });
    }

    /// Records a producer's state after a subscription to it, or an attempt to subscribe, ends.
    pub(super) fn leave(&self, producer: PeerId, state: SourceState, torn: bool) {
        self.change(producer, |known| {
            known.settle();
            known.source.state = state;
            known.source.torn |= torn;
        });
    }

    fn change(&self, producer: PeerId, change: impl FnOnce(&mut Tracked)) {
        let mut known = self.known.lock();
        if known.len() >= MAX_SOURCES && !known.contains_key(&producer) {
            evict_one(&mut known);
        }
        let one = known.entry(producer).or_insert_with(|| Tracked {
            source: Source {
                producer,
                state: SourceState::Expected,
                received: 0,
                missed: 0,
                torn: false,
            },
            since: Instant::now(),
            current: None,
        });
        let before = one.source.state;
        change(one);
        if one.source.state != before {
            one.since = Instant::now();
        }
        drop(known);
        self.updates.send_replace(time::Instant::now());
    }

    /// Records that a producer's worker has stopped. Forgets a producer that was never reached.
    pub(super) fn close(&self, producer: &PeerId) {
        let mut known = self.known.lock();
        if let Some(one) = known.get_mut(producer) {
            one.settle();
            match one.source.state {
                SourceState::Ended | SourceState::Lost => return,
                SourceState::Connected => one.source.state = SourceState::Lost,
                SourceState::Expected if one.source.torn => one.source.state = SourceState::Lost,
                SourceState::Expected | SourceState::Refused => drop(known.remove(producer)),
            }
        }
        drop(known);
        self.updates.send_replace(time::Instant::now());
    }

    pub(super) fn all_refuse(&self) -> bool {
        let known = self.known.lock();
        let refuses = |one: &Tracked| one.source.state == SourceState::Refused;
        !known.is_empty() && known.values().all(refuses)
    }

    pub(super) fn state(&self, producer: &PeerId) -> Option<SourceState> {
        let known = self.known.lock();
        known.get(producer).map(|one| one.source.state)
    }

    /// Returns a producer's state and the time of its last state change.
    pub(super) fn since(&self, producer: &PeerId) -> Option<(SourceState, Instant)> {
        let known = self.known.lock();
        let one = known.get(producer)?;
        Some((one.source.state, one.since))
    }

    pub(super) fn updates(&self) -> watch::Receiver<time::Instant> {
        self.updates.subscribe()
    }

    pub(super) fn all(&self) -> Vec<Source> {
        self.known.lock().values().map(Tracked::totals).collect()
    }

    /// Returns whether at least one producer is known and all have finished.
    fn have_all_finished(&self) -> bool {
        let known = self.known.lock();
        let mut states = known.values().map(|one| one.source.state);
        let waits = |state| matches!(state, SourceState::Expected | SourceState::Connected);
        !states.clone().any(waits) && states.any(|state| state != SourceState::Refused)
    }

    /// Resolves once [`Self::have_all_finished`] has held for [`END_GRACE`].
    pub(super) async fn over(&self) {
        let mut updates = self.updates.subscribe();
        loop {
            // Count the grace period from the last update. If it counted from now, a caller with a
            // shorter timeout would never see the end.
            let end = *updates.borrow_and_update() + END_GRACE;
            let finished = async {
                if !self.have_all_finished() {
                    core::future::pending::<()>().await;
                }
                time::sleep_until(end).await;
            };
            tokio::select! {
                () = finished => return,
                _ = updates.changed() => {}
            }
        }
    }
}

/// Evicts the producer whose state is oldest, preferring producers that are not connected.
fn evict_one(known: &mut HashMap<PeerId, Tracked>) {
    let is_alive = |one: &Tracked| one.source.state == SourceState::Connected;
    let oldest = known
        .iter()
        .min_by_key(|(_, one)| (is_alive(one), one.since));
    if let Some(id) = oldest.map(|(id, _)| *id) {
        known.remove(&id);
    }
}
