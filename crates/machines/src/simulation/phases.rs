//! The [`Phase`]s of a run, and the checks of progress between them.

use {
    super::{
        Promise,
        clients::Client,
        member::Process,
        report::{Broken, Checked},
        world::{Event, World},
    },
    core::time::Duration,
};

const INTERVAL: Duration = Duration::from_millis(100);
/// How long a phase without faults may take.
const PATIENCE: Duration = Duration::from_mins(1);
/// How late a timer may be in a shard that has recovered.
const MAX_LATENESS_MS: u64 = 1_000;

/// Those that must end by themselves have the time at which they began.
#[derive(Clone, Copy, Default)]
pub(super) enum Phase {
    /// The members form their group, and start the machine.
    #[default]
    Founding,
    Faults(Duration),
    /// Commands, tasks and upgrades continue without faults.
    Recovering(Duration),
    /// Like `Recovering`, while other shards recover.
    Recovered,
    /// No new commands arrive, and the members and the reader catch up.
    Draining(Duration),
}

impl Phase {
    pub(super) const fn has_faults(self) -> bool {
        matches!(self, Self::Faults(_))
    }
}

impl World<'_> {
    pub(super) fn supervise(&mut self) -> Checked {
        self.queue.after(INTERVAL, Event::Supervise);
        self.poll_outputs();
        self.publish_named()?;
        self.end_long_pause()?;
        self.keep_files();
        let now = self.now();
        match self.phase {
            Phase::Founding => {
                if self.has_reached(self.offline(), Duration::ZERO)? {
                    self.phase = Phase::Faults(now);
                    self.queue.after(Duration::ZERO, Event::Commands);
                    if self.settings.has_faults {
                        let delay = self.random.millis(0..2_000);
                        self.queue.after(delay, Event::Fault);
                        self.queue.after(delay, Event::FileFault);
                    }
                }
            }
            Phase::Faults(since) if now.saturating_sub(since) < self.settings.duration => {
                self.advance_upgrade()?;
            }
            Phase::Faults(_) => {
                self.phase = Phase::Recovering(now);
                self.end_faults()?;
            }
            Phase::Recovering(since) => {
                self.advance_upgrade()?;
                let since = since.max(self.upgrade.advanced_at);
                if self.has_reached(self.unrecovered(since), since)? {
                    self.phase = Phase::Recovered;
                }
            }
            Phase::Recovered => {}
            Phase::Draining(since) => drop(self.has_reached(self.undrained(), since)?),
        }
        Ok(())
    }

    pub(super) const fn has_recovered(&self) -> bool {
        matches!(self.phase, Phase::Recovered)
    }

    pub(super) const fn drain(&mut self) {
        self.phase = Phase::Draining(self.now());
    }

    pub(super) fn is_drained(&self) -> bool {
        matches!(self.phase, Phase::Draining(_)) && self.undrained().is_none()
    }

    fn processes(&self) -> impl Iterator<Item = &Process> {
        (0..self.members.len()).filter_map(|node| self.process(node))
    }

    fn offline(&self) -> Option<&'static str> {
        let online = self.processes().filter_map(Process::online).count();
        (online < self.members.len()).then_some("a member does not serve")
    }

    fn unrecovered(&self, since: Duration) -> Option<&'static str> {
        // A shard that owns none of the keys gets no commands.
        let has_commands = match self.shard.count {
            1 => self.settings.rate > 0 && self.releases.iter().any(|it| !it.sources.is_empty()),
            _ => !self.clients.iter().all(Client::is_idle),
        };
        let is_served = self.clients.iter().any(|it| it.served_from >= since);
        let is_overdue = |due_ms| due_ms < self.true_time_ms() - MAX_LATENESS_MS;
        self.offline().or(if !self.has_upgraded() {
            Some("the upgrade is incomplete")
        } else if self.processes().all(|process| process.era.is_none()) {
            Some("no leader runs its tasks")
        } else if has_commands && !is_served {
            Some("no client gets an answer")
        } else if self.oracle.timers.next_ms().is_some_and(is_overdue) {
            Some("a timer is overdue")
        } else {
            None
        })
    }

    fn undrained(&self) -> Option<&'static str> {
        let any = |is: &dyn Fn(&Process) -> bool| self.processes().any(is);
        self.offline()
            .or(if !self.clients.iter().all(Client::is_idle) {
                Some("a client gets no answer")
            } else if any(&|it| it.replica.index() < self.oracle.entries()) {
                Some("a member does not catch up")
            } else if any(&|it| it.status.is_busy) {
                Some("the members do not record their digests")
            } else if any(&|it| it.status.pairs.values().any(|pair| pair.unconfirmed() > 0)) {
                Some("commands for other shards are not applied, or keep causing further ones")
            } else if !self.has_read_all() {
                Some("the reader lacks outputs")
            } else if !self.has_published_all() {
                Some("a topic lacks named outputs")
            } else if self.habits.has_topic && any(&|it| it.status.held_outputs > 0) {
                Some("stored outputs remain in the outbox")
            } else {
                None
            })
    }

    /// Returns whether there is no `obstacle`. Fails if one has lasted too long.
    fn has_reached(&self, obstacle: Option<&str>, since: Duration) -> Checked<bool> {
        let Some(obstacle) = obstacle.filter(|_| self.now() > since + PATIENCE) else {
            return Ok(obstacle.is_none());
        };
        let mut disputes = self.processes().filter_map(|it| it.status.disputed);
        if let Some(index) = disputes.next() {
            let facts = format!(
                "the members' digests differ at entry {index}, and no majority agrees. The state \
                 may depend on the clock, on the order of a `HashMap` or on a field that serde skips"
            );
            return Err(Broken(Promise::Determinism, facts));
        }
        let members = self.processes().map(|it| {
            let (name, index, role) = (it.name(), it.replica.index(), it.core.role());
            format!("{name} is a {role:?} at entry {index}")
        });
        let members = members.collect::<Vec<_>>().join(", ");
        let facts = format!("{obstacle} for {PATIENCE:?}; {members}");
        Err(Broken(Promise::Progress, facts))
    }

    pub(super) fn compare_states(&self) -> Checked {
        let mut first = None;
        for process in self.processes() {
            self.oracle.check_invariants(process)?;
            let name = process.name();
            let hash = process.replica.fingerprint();
            let hash = hash.map_err(|why| Broken::stopped(&name, &why))?;
            let (expected, other) = *first.get_or_insert((hash, name));
            if hash != expected {
                let facts = format!("{name} ends with another state than {other}");
                return Err(Broken(Promise::Determinism, facts));
            }
        }
        Ok(())
    }
}
