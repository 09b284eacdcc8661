//! [`Watchdog`]: finds the calls of programs' state machines that do not return.
//!
//! The watchdog has a thread of its own, because such a call may block the runtime. The thread
//! exists only while calls are being made, so idle groups cost nothing. The watchdog counts its own
//! checks instead of reading a clock, so a suspended process does not count as stuck.

use {
    crate::{
        config::GroupConfig,
        driver::{Action, Inbox, Slot, setup::Shared},
    },
    core::{sync::atomic::Ordering, time::Duration},
    mosaik_peers::util::{
        inspection::{problem_kind, report::Problem},
        report,
    },
    parking_lot::Mutex,
    std::{sync::Arc, thread},
};

/// The number of checks in one timeout.
const CHECKS: u32 = 10;

/// Watches the groups of one node.
pub(crate) struct Watchdog {
    timeout: Duration,
    active: Mutex<Active>,
}

#[derive(Default)]
struct Active {
    groups: Vec<Arc<Calls>>,
    has_thread: bool,
}

impl Watchdog {
    pub(crate) fn new(timeout: Duration) -> Arc<Self> {
        let active = Mutex::default();
        Arc::new(Self { timeout, active })
    }

    fn watch(self: &Arc<Self>, calls: Arc<Calls>) {
        let mut active = self.active.lock();
        active.groups.push(calls);
        if active.has_thread {
            return;
        }
        let (watchdog, name) = (Arc::clone(self), "mosaik-watchdog".to_owned());
        match thread::Builder::new()
            .name(name)
            .spawn(move || watchdog.run())
        {
            Ok(_) => active.has_thread = true,
            Err(error) => warn!(%error, "cannot start the thread that finds stuck state machines"),
        }
    }

    fn run(&self) {
        loop {
            thread::sleep(self.timeout / CHECKS);
            let mut groups = core::mem::take(&mut self.active.lock().groups);
            groups.retain(|calls| calls.check());
            let mut active = self.active.lock();
            active.groups.append(&mut groups);
            if active.groups.is_empty() {
                active.has_thread = false;
                return;
            }
        }
    }
}

/// Calls of one group's state machine that run one after another.
pub(crate) struct Calls {
    watchdog: Arc<Watchdog>,
    slot: Slot,
    inbox: Arc<Inbox>,
    shared: Arc<Shared>,
    config: Arc<GroupConfig>,
    /// Whether the calls go to a frozen copy, which runs no commands.
    is_copy: bool,
    current: Mutex<Current>,
}

#[derive(Default)]
struct Current {
    /// The number of checks that have found the running call. `None` between calls.
    checks: Option<u32>,
    /// The position of the machine's command that the last check has found.
    position: u64,
    /// Whether the group is among the watchdog's active ones.
    is_watched: bool,
    is_stuck: bool,
}

/// A running call, which ends when this guard is dropped.
pub(super) struct Call(Arc<Calls>);

impl Calls {
    pub(crate) fn new(
        watchdog: &Arc<Watchdog>,
        (slot, inbox): (Slot, &Arc<Inbox>),
        shared: &Arc<Shared>,
        config: &Arc<GroupConfig>,
    ) -> Arc<Self> {
        Arc::new(Self {
            watchdog: Arc::clone(watchdog),
            slot,
            inbox: Arc::clone(inbox),
            shared: Arc::clone(shared),
            config: Arc::clone(config),
            is_copy: false,
            current: Mutex::default(),
        })
    }

    /// Begins a call of a frozen copy, which runs beside the group's own calls.
    pub(super) fn begin_on_copy(&self) -> Call {
        let calls = Arc::new(Self {
            watchdog: Arc::clone(&self.watchdog),
            slot: self.slot,
            inbox: Arc::clone(&self.inbox),
            shared: Arc::clone(&self.shared),
            config: Arc::clone(&self.config),
            is_copy: true,
            current: Mutex::default(),
        });
        calls.begin()
    }

    pub(super) fn begin(self: &Arc<Self>) -> Call {
        let mut current = self.current.lock();
        current.checks = Some(0);
        let is_watched = core::mem::replace(&mut current.is_watched, true);
        drop(current);
        if !is_watched {
            self.watchdog.watch(Arc::clone(self));
        }
        Call(Arc::clone(self))
    }

    /// Returns how long a closing node waits for the group's thread, or `None` if the state machine
    /// runs on the runtime's threads.
    pub(super) fn patience(&self) -> Option<Duration> {
        self.config.shard.as_ref()?;
        Some(if self.current.lock().is_stuck {
            Duration::ZERO
        } else {
            self.watchdog.timeout
        })
    }

    /// Checks the running call. Returns whether the group needs further checks.
    fn check(&self) -> bool {
        let mut current = self.current.lock();
        let Some(mut checks) = current.checks.filter(|_| !self.shared.has_ended()) else {
            current.is_watched = false;
            return false;
        };
        // A machine applies many commands in one call. Time each command separately, so that the
        // problem never advises skipping a command that has only just begun.
        let shard = self.config.shard.as_ref().filter(|_| !self.is_copy);
        let position = shard.map_or(0, |shard| shard.running.load(Ordering::Relaxed));
        if core::mem::replace(&mut current.position, position) != position {
            checks = 0;
        }
        current.checks = Some(checks.saturating_add(1));
        self.set_stuck(&mut current, checks >= CHECKS, position);
        true
    }

    /// Raises the problem, or withdraws it once no call of the group is stuck.
    fn set_stuck(&self, current: &mut Current, is_stuck: bool, position: u64) {
        if core::mem::replace(&mut current.is_stuck, is_stuck) == is_stuck {
            return;
        }
        let mut count = self.shared.stuck_calls.lock();
        *count = if is_stuck { *count + 1 } else { *count - 1 };
        if *count == 0 {
            self.shared.withdraw(problem_kind::STUCK_STATE_MACHINE);
            self.shared.note_change();
        } else if !self.is_copy || is_stuck && *count == 1 {
            // A copy's call never replaces the problem of a command, which has the position.
            self.shared.raise(self.problem(position));
        }
        self.shared.is_stuck.store(*count > 0, Ordering::Relaxed);
        self.inbox.act(self.slot, Action::ReviewFitness);
    }

    fn problem(&self, position: u64) -> Problem {
        let (call, remedy) = match self.config.shard.as_ref().filter(|_| position > 0) {
            Some(shard) => (
                format!("the command at {}", shard.position(position)),
                "Deploy a build in which the command returns sooner. To give the command up, \
                 restart the servers with `--skip` and that position.",
            ),
            None => (
                "one call of the state machine".to_owned(),
                "Look for an endless loop, a lock or I/O in the program's code, and deploy a build \
                 in which the call returns sooner.",
            ),
        };
        report!(Problem {
            is_error: true,
            kind: problem_kind::STUCK_STATE_MACHINE.to_owned(),
            subject: self.config.subject(),
            detail: format!("{call} has run for more than {:?}", self.watchdog.timeout),
            remedy: remedy.to_owned(),
        })
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let mut current = self.0.current.lock();
        current.checks = None;
        self.0.set_stuck(&mut current, false, 0);
    }
}
