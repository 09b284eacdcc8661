//! [`Sources`]: the producers that a consumer has had to do with, and how far each has come.

use {
    crate::{streams::status::Stats, util::PeerId},
    core::time::Duration,
    parking_lot::Mutex,
    std::{collections::HashMap, sync::Arc, time::Instant},
    tokio::sync::watch,
};

/// Producers remembered; of those that are done the oldest is forgotten first.
const MAX: usize = 4_096;
/// When all producers are done, another may just have started: it is heard of by then.
const CALM: Duration = Duration::from_millis(500);

/// The state of a producer, as one consumer sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SourceState {
    /// It offers the stream, but is not connected yet or has not reconnected yet.
    Expected,
    /// Items flow.
    Connected,
    /// It has ended, and everything it had for this consumer has arrived.
    Ended,
    /// It is gone without having announced its end: its process died, the connection to it broke,
    /// or it has given this consumer up.
    Lost,
    /// It refuses to serve this consumer, which asks again from time to time.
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
    /// How many items were announced as missed.
    pub missed: u64,
    /// Whether further items may be missing whose number is not known.
    pub torn: bool,
}

impl Source {
    /// Whether the producer has ended and this consumer has received everything from it.
    pub const fn is_whole(&self) -> bool {
        matches!(self.state, SourceState::Ended) && self.missed == 0 && !self.torn
    }
}

/// A producer, and since when it is as it is.
struct Known {
    /// Without what came by the present subscription.
    source: Source,
    since: Instant,
    /// The counts of the present subscription, if there is one.
    present: Option<Arc<Stats>>,
}

impl Known {
    /// Adds what came by the present subscription, which is over.
    fn settle(&mut self) {
        if let Some(stats) = self.present.take() {
            self.source.received += stats.datums() as u64;
            self.source.missed += stats.missed() as u64;
        }
    }
}

/// The producers of one consumer.
pub(super) struct Sources {
    known: Mutex<HashMap<PeerId, Known>>,
    news: watch::Sender<()>,
}

impl Sources {
    pub(super) fn new() -> Self {
        Self {
            known: Mutex::default(),
            news: watch::Sender::new(()),
        }
    }

    /// A producer offers the stream.
    pub(super) fn expect(&self, producer: PeerId) {
        self.change(producer, |_| {});
    }

    /// A producer serves this consumer: `stats` counts what comes.
    pub(super) fn connect(&self, producer: PeerId, stats: &Arc<Stats>, is_new: bool) {
        self.change(producer, |known| {
            if !is_new {
                known.source.torn = false;
            }
            known.source.state = SourceState::Connected;
            known.present = Some(Arc::clone(stats));
        });
    }

    /// A subscription has ended, or there was none, and the producer is in another state now.
    pub(super) fn leave(&self, producer: PeerId, state: SourceState, torn: bool) {
        self.change(producer, |known| {
            known.settle();
            known.source.state = state;
            known.source.torn |= torn;
        });
    }

    fn change(&self, producer: PeerId, change: impl FnOnce(&mut Known)) {
        let mut known = self.known.lock();
        if known.len() >= MAX && !known.contains_key(&producer) {
            forget_one(&mut known);
        }
        let one = known.entry(producer).or_insert_with(|| Known {
            source: Source {
                producer,
                state: SourceState::Expected,
                received: 0,
                missed: 0,
                torn: false,
            },
            since: Instant::now(),
            present: None,
        });
        let before = one.source.state;
        change(one);
        if one.source.state != before {
            one.since = Instant::now();
        }
        drop(known);
        self.news.send_replace(());
    }

    /// Nobody asks a producer any more. One that was never reached is forgotten.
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
        self.news.send_replace(());
    }

    /// Whether there are producers and every one refuses this consumer.
    pub(super) fn all_refuse(&self) -> bool {
        let known = self.known.lock();
        let refuses = |one: &Known| one.source.state == SourceState::Refused;
        !known.is_empty() && known.values().all(refuses)
    }

    pub(super) fn state(&self, producer: &PeerId) -> Option<SourceState> {
        let known = self.known.lock();
        known.get(producer).map(|one| one.source.state)
    }

    /// The state of a producer, and since when it has been in it.
    pub(super) fn since(&self, producer: &PeerId) -> Option<(SourceState, Instant)> {
        let known = self.known.lock();
        let one = known.get(producer)?;
        Some((one.source.state, one.since))
    }

    /// Resolves when the state of a producer has changed.
    pub(super) fn news(&self) -> watch::Receiver<()> {
        self.news.subscribe()
    }

    pub(super) fn all(&self) -> Vec<Source> {
        let known = self.known.lock();
        let with_present = |one: &Known| {
            let mut source = one.source;
            if let Some(stats) = &one.present {
                source.received += stats.datums() as u64;
                source.missed += stats.missed() as u64;
            }
            source
        };
        known.values().map(with_present).collect()
    }

    /// Whether there was a producer and none is left to wait for.
    fn are_over(&self) -> bool {
        let known = self.known.lock();
        let mut states = known.values().map(|one| one.source.state);
        let waits = |state| matches!(state, SourceState::Expected | SourceState::Connected);
        !states.clone().any(waits) && states.any(|state| state != SourceState::Refused)
    }

    /// Resolves when there was a producer, and for a moment none has been left to wait for.
    pub(super) async fn over(&self) {
        let mut news = self.news.subscribe();
        loop {
            news.mark_unchanged();
            let calm = async {
                if !self.are_over() {
                    core::future::pending::<()>().await;
                }
                tokio::time::sleep(CALM).await;
            };
            tokio::select! {
                () = calm => return,
                // Its sender is here.
                _ = news.changed() => {}
            }
        }
    }
}

/// Forgets the producer that has been done for the longest time, or any where none is.
fn forget_one(known: &mut HashMap<PeerId, Known>) {
    let is_alive = |one: &Known| one.source.state == SourceState::Connected;
    let oldest = known
        .iter()
        .min_by_key(|(_, one)| (is_alive(one), one.since));
    if let Some(id) = oldest.map(|(id, _)| *id) {
        known.remove(&id);
    }
}
