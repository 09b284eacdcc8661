//! [`Upgrade`]: an operator who deploys each build in turn, rolls it back, and activates its version.

use {
    super::{
        Promise,
        consensus::Waiter,
        member::{Happening, Process},
        report::{Broken, Checked},
        world::World,
    },
    crate::{Entry, Error},
    core::time::Duration,
    std::collections::VecDeque,
};

/// How long a member waits for the voters' statements, and how often it looks.
const PATIENCE: Duration = Duration::from_secs(2);
const INTERVAL: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Restarts a member with a release.
    Deploy(usize, usize),
    /// Lets a member save a snapshot, once it has caught up.
    Save(usize),
    /// Activates the target's version, and waits until all members have replaced their logs.
    Activate,
}

#[derive(Debug, Default)]
pub(super) struct Upgrade {
    /// The latest release whose deployment has begun.
    pub(super) target: usize,
    steps: VecDeque<Step>,
    next_at: Duration,
    /// When a step was last completed.
    pub(super) advanced_at: Duration,
}

/// A member's part in an activation.
#[derive(Clone, Copy)]
pub(super) enum Activation {
    Begin,
    /// Waits for the answers to a roll call, which was made at this time.
    Await(u64, Duration),
}

impl World<'_> {
    pub(super) fn has_upgraded(&self) -> bool {
        self.upgrade.steps.is_empty() && self.upgrade.target + 1 == self.releases.len()
    }

    fn plan_upgrade(&mut self) {
        let (old, count) = (self.upgrade.target, self.members.len());
        let first = self.random.index(count);
        let nodes = || (0..count).map(|nth| (first + nth) % count);
        let tried = 1 + self.random.index(count);
        let steps = &mut self.upgrade.steps;
        steps.extend(nodes().take(tried).map(|node| Step::Deploy(node, old + 1)));
        let reverted = 1 + self.random.index(tried);
        for node in nodes().take(reverted) {
            steps.extend([Step::Save(node), Step::Deploy(node, old)]);
        }
        let left = nodes().take(reverted).chain(nodes().skip(tried));
        steps.extend(left.map(|node| Step::Deploy(node, old + 1)));
        steps.push_back(Step::Activate);
        self.upgrade.target += 1;
    }

    pub(super) fn advance_upgrade(&mut self) -> Checked {
        let now = self.now();
        if now < self.upgrade.next_at || self.has_upgraded() {
            return Ok(());
        }
        // On average, the steps of all upgrades take two thirds of the time of the faults.
        let steps = (3 * self.members.len() * (self.releases.len() - 1)) as u32;
        let pause = self.settings.duration / steps * self.random.below(130) as u32 / 100;
        self.upgrade.next_at = now + pause;
        match self.upgrade.steps.front().copied() {
            None => self.plan_upgrade(),
            Some(step) if self.attempt(step)? => drop(self.upgrade.steps.pop_front()),
            Some(_) => {
                self.upgrade.next_at = now + pause.min(PATIENCE / 4);
                return Ok(());
            }
        }
        self.upgrade.advanced_at = self.upgrade.next_at;
        Ok(())
    }

    /// Returns whether the step is complete.
    fn attempt(&mut self, step: Step) -> Checked<bool> {
        match step {
            Step::Deploy(node, release) => {
                self.members[node].release = release;
                self.crash(node);
                self.start(node)?;
            }
            Step::Save(node) if self.process(node).and_then(Process::online).is_some() => {
                self.tell(node, Duration::ZERO, Happening::TakeSnapshot);
            }
            Step::Save(_) => return Ok(false),
            Step::Activate => {
                let version = self.builds[self.upgrade.target].types.version();
                let is_active =
                    |it: &Process| it.online().is_some_and(|it| it.version() >= version);
                let node = self.random.index(self.members.len());
                if !self.process(node).is_some_and(is_active) {
                    self.tell(
                        node,
                        Duration::ZERO,
                        Happening::Activation(Activation::Begin),
                    );
                }
                let mut processes = (0..self.members.len()).map(|node| self.process(node));
                let is_done = |it: &Process| is_active(it) && it.has_compacted();
                return Ok(processes.all(|process| process.is_some_and(is_done)));
            }
        }
        Ok(true)
    }

    pub(super) fn activate(&mut self, process: &mut Process, activation: Activation) -> Checked {
        // An attempt can outlast its upgrade, and must not activate the next build early.
        if process.online().is_none() || !matches!(self.upgrade.steps.front(), Some(Step::Activate))
        {
            return Ok(());
        }
        let Activation::Await(roll, since) = activation else {
            process.propose(Entry::RollCall.encode(), Waiter::Activation);
            return Ok(());
        };
        let version = self.builds[self.upgrade.target].types.version();
        let voters = process.voters.clone();
        match process.replica.activation(version, roll, voters) {
            Ok(Some(entry)) => {
                process.propose(entry.encode(), Waiter::Activation);
                if matches!(entry, Entry::Try { .. }) {
                    self.later(process, 4 * INTERVAL, Happening::Activation(activation));
                }
            }
            Err(Error::Trying) => self.later(process, INTERVAL, Happening::Activation(activation)),
            Err(Error::VotersLackVersion { .. }) if self.now() < since + PATIENCE => {
                self.later(process, INTERVAL, Happening::Activation(activation));
            }
            Err(why @ Error::Invalid(_)) => {
                let facts = format!("version {version} cannot be activated: {why}");
                return Err(Broken(Promise::Versions, facts));
            }
            Ok(None) | Err(_) => {}
        }
        Ok(())
    }
}
