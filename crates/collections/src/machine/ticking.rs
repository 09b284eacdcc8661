//! [`Ticker`]: advances the clock of an idle collection.
//!
//! A collection's clock advances only on commits, so an idle leader commits empty commands (ticks)
//! while timers are pending. A new leader ticks at once to restart the clock, which stops while
//! there is no leader.
//!
//! The time between a leader's last command and the end of its term is never counted. Ticks for a
//! distant deadline are far apart, so leaders with shorter terms than that would count nothing.
//! A leader that inherits timers therefore ticks often at first, and less often the longer it
//! leads.

use {
    super::{Machine, Packed, Store},
    crate::state::{
        State, Timers,
        snapshot::{Command, encode},
    },
    core::time::Duration,
    mosaik_groups::{CommandError, Group, Term},
    mosaik_peers::transport::tasks::Tasks,
    parking_lot::Mutex,
    std::sync::{Arc, Weak},
    tokio::{sync::watch, time::Instant},
    tokio_util::task::AbortOnDropHandle,
};

const RETRY_DELAY: Duration = Duration::from_millis(250);
/// A leader that inherited timers waits at most `1 / LEAD_TIME_DIVISOR` of the time that it has led
/// before it ticks again. This bounds the share of its term that can go uncounted.
const LEAD_TIME_DIVISOR: u32 = 8;
/// Lower bound on the wait that `LEAD_TIME_DIVISOR` allows.
const MIN_INHERITED_WAIT: Duration = Duration::from_millis(100);

/// The local time at which the next tick must be committed to advance the collection's
/// clock.
#[derive(Clone, Copy, Debug)]
struct Due {
    at: Instant,
    /// The consensus term of the last command that advanced the collection's clock.
    term: u64,
    /// When this node applied the term's first command, if timers have been pending ever since an
    /// earlier term.
    inherited_at: Option<Instant>,
}

impl Due {
    /// Returns the next tick after a command was applied at `now`. `before` is the previous result.
    fn after(before: Option<Self>, timers: &Timers, now: Instant) -> Option<Self> {
        let (mut wait, term) = (timers.until_tick()?, timers.term());
        let inherited_at = before.and_then(|before| {
            if before.term == term {
                before.inherited_at
            } else {
                Some(now)
            }
        });
        if let Some(since) = inherited_at {
            wait = wait.min(((now - since) / LEAD_TIME_DIVISOR).max(MIN_INHERITED_WAIT));
        }
        Some(Self {
            at: now + wait,
            term,
            inherited_at,
        })
    }

    /// Returns `true` if the tick is not due yet. A tick is always due in a new term.
    fn is_later(&self, now: Term) -> bool {
        self.term == now.as_u64() && self.at > Instant::now()
    }
}

#[derive(Debug, Default)]
pub(crate) struct TickSchedule {
    /// The next tick's deadline. Receivers are woken only when it moves earlier.
    due: watch::Sender<Option<Due>>,
    /// The tick task, which all handles share.
    ticker: Mutex<Weak<Ticker>>,
}

impl TickSchedule {
    pub(crate) fn reschedule(&self, timers: Option<&Timers>) {
        let timers = timers.filter(|timers| timers.is_running());
        // Fast path: most collections have no timers.
        if timers.is_none() && self.due.borrow().is_none() {
            return;
        }
        self.due.send_if_modified(|due| {
            let next = timers.and_then(|timers| Due::after(*due, timers, Instant::now()));
            let before = core::mem::replace(due, next);
            next.is_some_and(|next| before.is_none_or(|before| next.at < before.at))
        });
    }
}

/// Returns whether `term` follows a recovery of the group, and no command has been applied
/// since that recovery. The leader must then commit a tick, because the wait for leases
/// granted before the recovery to expire starts only with the next command.
fn begins_epoch<S: State>(store: &Store<S>, term: Term) -> bool {
    let is_new = |timers: &Timers| timers.is_new_epoch(term.as_u64());
    S::HAS_LEASES && store.read().running_timers().is_some_and(is_new)
}

/// The tick task, which is aborted when the last handle is dropped.
#[derive(Debug)]
pub(crate) struct Ticker {
    _task: AbortOnDropHandle<()>,
}

impl Ticker {
    /// Returns the collection's ticker, or `None` if its entries never expire.
    pub(crate) fn of<S: State>(
        tasks: &Tasks,
        store: &Arc<Store<S>>,
        group: &Group<Machine>,
    ) -> Option<Arc<Self>> {
        store.read().state.timers()?;
        let mut shared = store.time.ticker.lock();
        if let Some(ticker) = shared.upgrade() {
            return Some(ticker);
        }
        let ticking = tick(Arc::clone(store), group.clone());
        let ticker = Arc::new(Self {
            _task: tasks.spawn_owned(ticking),
        });
        *shared = Arc::downgrade(&ticker);
        Some(ticker)
    }
}

async fn tick<S: State>(store: Arc<Store<S>>, group: Group<Machine>) {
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
            Some(next) if next.is_later(group.status().term) => tokio::select! {
                _ = tokio::time::timeout_at(next.at, earlier) => {}
                // This node may lead the next term too, with no command in between to wake it.
                () = group.when().term_exceeds(next.term.into()) => {}
            },
            _ => match group.execute(tick.clone()).await {
                Ok(_) => {}
                Err(CommandError::GroupTerminated) => return,
                Err(CommandError::Halted(_, why)) if why != mosaik_groups::Halted::Diverged => {
                    return;
                }
                Err(error) => {
                    debug!(collection = %group, %error, "failed to commit clock tick");
                    tokio::time::sleep(RETRY_DELAY).await;
                }
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use {
        super::*,
        crate::state::{Cx, Lease, LeaseOperation, Notes, Raw, snapshot::Content, timers::millis},
    };

    /// Lets leaders that each last for `tenure` tick until a timer of `ttl` expires. Returns for
    /// how long they led in total, and the number of ticks.
    fn expire(ttl: Duration, tenure: Duration) -> (Duration, u64) {
        let origin = Instant::now();
        let mut content = Content::new(Lease::default());
        let operation = LeaseOperation::Acquire {
            attempt: Raw(&[1; 16]),
            holder: Raw(&[2; 32]),
            lease: millis(ttl),
        };
        let mut command = Command::Operate(0, operation);
        let (mut led, mut term, mut due) = (Duration::ZERO, 1, None);
        loop {
            // An hour without a leader separates the terms.
            let time = led + Duration::from_hours(1) * term;
            let cx = Cx {
                index: content.version + 1,
                term: term.into(),
                at: millis(time),
                ..Cx::default()
            };
            let bytes = encode(&command).expect("it encodes");
            content.apply(&bytes, cx, &mut Notes::default());
            command = Command::Tick;
            let timers = content.state.timers().expect("a lock has timers");
            due = Due::after(due, timers, origin + time);
            let Some(next) = due else {
                return (led, content.version);
            };
            led += next.at - (origin + time);
            if led >= tenure * term {
                led = tenure * term;
                term += 1;
            }
            assert!(led < ttl * 2, "{ttl:?} never ends with terms of {tenure:?}");
        }
    }

    // Guarantees: G7
    #[test]
    fn timers_expire_however_short_the_terms_are_and_never_early() {
        let seconds = Duration::from_secs;
        let day = 86_400;
        for (ttl, tenure) in [(40, 1), (40, 6), (3_600, 2), (7 * day, day), (day, 9 * day)] {
            let (ttl, tenure) = (seconds(ttl), seconds(tenure));
            let (led, ticks) = expire(ttl, tenure);
            assert!((ttl..ttl * 4 / 3).contains(&led), "{led:?} for {ttl:?}");
            let terms = led.as_secs() / tenure.as_secs() + 1;
            assert!(ticks < terms * 150, "{ticks} ticks in {terms} terms");
        }
    }
}
