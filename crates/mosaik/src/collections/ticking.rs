//! [`Ticker`]: lets time go on in a collection that nobody writes to.
//!
//! Time goes on with what is committed. While something is to end by itself, the leader's node commits
//! a tick now and then, unless others write. It begins with one as soon as it leads: what passes between
//! two leaders does not count.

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

/// After a tick that was not committed.
const TRY_AGAIN: Duration = Duration::from_millis(250);

/// When a collection needs a tick, by this node's clock.
#[derive(Clone, Copy, Debug)]
struct Due {
    at: Instant,
    /// The term in which the time has gone on last.
    term: u64,
}

impl Due {
    /// Whether there is time left. A new leader has to begin to count.
    fn is_later(&self, now: Term) -> bool {
        self.term == now.as_u64() && self.at > Instant::now()
    }
}

/// Whether anything in a collection is to end by itself, and what lets the time go on then.
#[derive(Debug, Default)]
pub(crate) struct Time {
    /// Receivers are woken only where it is due earlier than they know.
    due: watch::Sender<Option<Due>>,
    /// One is enough for all handles.
    ticker: Mutex<Weak<Ticker>>,
}

impl Time {
    /// Takes a look at what was changed.
    pub(crate) fn see(&self, timers: Option<&Timers>) {
        let next = timers.and_then(|timers| {
            let at = Instant::now() + timers.until_tick()?;
            let term = timers.term();
            Some(Due { at, term })
        });
        // Most collections never have any.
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
    /// Whether a lease of this length is refused, because one from an earlier epoch could still run.
    pub(super) fn is_waiting_out(&self, lease: Duration) -> bool {
        let content = self.store.read();
        content
            .state
            .timers()
            .is_some_and(|timers| timers.waiting_since(millis(lease)).is_some())
    }
}

/// Whether the leader has yet to start the wait for the leases of an earlier epoch.
fn begins_epoch<S: State>(store: &Store<S>, term: Term) -> bool {
    let is_new = |timers: &Timers| timers.is_new_epoch(term.as_u64());
    S::HAS_LEASES && store.read().state.timers().is_some_and(is_new)
}

/// Ticks while there are handles that hold it.
#[derive(Debug)]
pub(crate) struct Ticker {
    _task: AbortOnDropHandle<()>,
}

impl Ticker {
    /// The one of this collection; `None` if nothing in it ever ends by itself.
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
    let tick = encode::<()>(&Command::Tick).expect("a name can be encoded");
    let tick = Packed(tick.into());
    let mut due = store.time.due.subscribe();
    loop {
        group.when().is_leader().await;
        let next = *due.borrow_and_update();
        // Fails only where nothing changes any more, and the store is held here.
        let earlier = due.changed();
        match next {
            None if !begins_epoch(&store, group.status().term) => tokio::select! {
                _ = earlier => {}
                // It may lead again in another epoch.
                () = group.when().offline(), if S::HAS_LEASES => group.when().online().await,
            },
            Some(next) if next.is_later(group.status().term) => {
                drop(tokio::time::timeout_at(next.at, earlier).await);
            }
            _ => match group.execute(tick.clone()).await {
                Ok(_) => {}
                Err(CommandError::GroupTerminated | CommandError::Halted(..)) => return,
                Err(error) => {
                    tracing::debug!(collection = %group, %error, "time does not go on");
                    tokio::time::sleep(TRY_AGAIN).await;
                }
            },
        }
    }
}
