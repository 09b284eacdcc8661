//! [`Ticker`]: advances the clock of an idle collection.
//!
//! A collection's clock advances only on commits, so an idle leader commits empty commands (ticks)
//! while timers are pending. A new leader ticks at once to restart the clock, which stops while
//! there is no leader.

use {
    super::{
        machine::{Machine, Packed, Store},
        replicated::Replicated,
        state::{
            State, Timers,
            snapshot::{Command, encode},
            timers::millis,
        },
    },
    crate::{
        groups::{CommandError, Group, Term},
        network::Network,
    },
    core::time::Duration,
    parking_lot::Mutex,
    std::sync::{Arc, Weak},
    tokio::{sync::watch, time::Instant},
    tokio_util::task::AbortOnDropHandle,
};

const RETRY_DELAY: Duration = Duration::from_millis(250);

/// The local time at which the next tick must be committed to advance the collection's
/// clock.
#[derive(Clone, Copy, Debug)]
struct Due {
    at: Instant,
    /// The consensus term of the last command that advanced the collection's clock.
    term: u64,
}

impl Due {
    /// Returns `true` if the tick is not due yet. A tick is always due in a new term.
    fn is_later(&self, now: Term) -> bool {
        self.term == now.as_u64() && self.at > Instant::now()
    }
}

#[derive(Debug, Default)]
pub(crate) struct Time {
    /// The next tick's deadline. Receivers are woken only when it moves earlier.
    due: watch::Sender<Option<Due>>,
    /// The tick task, which all handles share.
    ticker: Mutex<Weak<Ticker>>,
}

impl Time {
    pub(crate) fn see(&self, timers: Option<&Timers>) {
        let next = timers.and_then(|timers| {
            let at = Instant::now() + timers.until_tick()?;
            let term = timers.term();
            Some(Due { at, term })
        });
        // Fast path: most collections have no timers.
        if next.is_none() && self.due.borrow().is_none() {
            return;
        }
        self.due.send_if_modified(|due| {
            let before = core::mem::replace(due, next);
            next.is_some_and(|next| before.is_none_or(|before| next.at < before.at))
        });
    }
}

impl<S: State> Replicated<S> {
    /// Returns whether a lease of length `lease` granted before a group recovery may still be held.
    pub(super) fn is_waiting_out(&self, lease: Duration) -> bool {
        let content = self.store.read();
        content
            .state
            .timers()
            .is_some_and(|timers| timers.waiting_since(millis(lease)).is_some())
    }
}

/// Returns whether `term` follows a recovery of the group, and no command has been applied
/// since that recovery. The leader must then commit a tick, because the wait for leases
/// granted before the recovery to expire starts only with the next command.
fn begins_epoch<S: State>(store: &Store<S>, term: Term) -> bool {
    let is_new = |timers: &Timers| timers.is_new_epoch(term.as_u64());
    S::HAS_LEASES && store.read().state.timers().is_some_and(is_new)
}

/// The tick task, which is aborted when the last handle is dropped.
#[derive(Debug)]
pub(crate) struct Ticker {
    _task: AbortOnDropHandle<()>,
}

impl Ticker {
    /// Returns the collection's ticker, or `None` if its entries never expire.
    pub(super) fn of<S: State>(
        network: &Network,
        store: &Arc<Store<S>>,
        group: &Group<Machine<S>>,
    ) -> Option<Arc<Self>> {
        store.read().state.timers()?;
        let mut there = store.time.ticker.lock();
        if let Some(ticker) = there.upgrade() {
            return Some(ticker);
        }
        let ticking = tick(Arc::clone(store), group.clone());
        let ticker = Arc::new(Self {
            _task: network.discovery().tasks().spawn_owned(ticking),
        });
        *there = Arc::downgrade(&ticker);
        Some(ticker)
    }
}

async fn tick<S: State>(store: Arc<Store<S>>, group: Group<Machine<S>>) {
    let tick = encode::<()>(&Command::Tick).expect("a tick always encodes");
    let tick = Packed(tick.into());
    let mut due = store.time.due.subscribe();
    loop {
        group.when().is_leader().await;
        let next = *due.borrow_and_update();
        // Waiting for a change cannot fail, because `store` keeps the channel's sender alive.
        let earlier = due.changed();
        match next {
            None if !begins_epoch(&store, group.status().term) => tokio::select! {
                _ = earlier => {}
                // If the group goes offline, it may come back through a recovery, which requires a
                // tick. Check again once it is online.
                () = group.when().offline(), if S::HAS_LEASES => group.when().online().await,
            },
            Some(next) if next.is_later(group.status().term) => {
                drop(tokio::time::timeout_at(next.at, earlier).await);
            }
            _ => match group.execute(tick.clone()).await {
                Ok(_) => {}
                Err(CommandError::GroupTerminated | CommandError::Halted(..)) => return,
                Err(error) => {
                    tracing::debug!(collection = %group, %error, "failed to commit clock tick");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            },
        }
    }
}
