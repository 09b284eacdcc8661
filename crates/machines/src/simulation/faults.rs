//! Injects faults, and ends them.

use {
    super::{
        disk::Disk,
        member::Happening,
        report::Checked,
        world::{Event, World},
    },
    core::time::Duration,
    mosaik_protocol::consensus::Input,
};

/// Ends a fault.
#[derive(Clone, Copy)]
pub(super) enum Remedy {
    Start(usize),
    Resume(usize),
    Reunite,
    StopLosing,
    SetClock,
    MakeRoom(usize),
}

impl World<'_> {
    /// Injects a fault, and schedules the next. Faults can overlap.
    pub(super) fn inject_fault(&mut self) {
        if !self.phase.has_faults() {
            return;
        }
        let pause = self.random.millis(300..3_000);
        self.queue.after(pause, Event::Fault);
        self.report.faults += 1;
        if self.oracle.timers.next_ms().is_some() && self.random.chance(0.25) {
            return self.break_clock();
        }
        let node = self.victim();
        match self.random.below(16) {
            0 => (0..self.members.len()).for_each(|node| self.crash_for_a_while(node)),
            1 | 2 if self.upkeep.fragile.is_none() && self.survives_a_wipe() => {
                self.crash_for_a_while(node);
                self.members[node].disk = Disk::default();
                self.upkeep.drives.of(node).files.clear();
            }
            1..=3 => self.crash_for_a_while(node),
            4 | 5 => {
                // The member restarts from a recent snapshot.
                self.tell(node, Duration::ZERO, Happening::TakeSnapshot);
                let delay = self.random.millis(0..50);
                self.queue.after(delay, Event::Crash(node));
            }
            6 | 7 => {
                if let Some(process) = &mut self.members[node].process {
                    process.backlog.get_or_insert_default();
                }
                self.remedy_later(Remedy::Resume(node));
            }
            8..=11 => {
                for (other, side) in self.network.sides.iter_mut().enumerate() {
                    *side = other == node || self.random.chance(0.15);
                }
                self.review_links();
                self.remedy_later(Remedy::Reunite);
            }
            12 => self.tell(
                node,
                Duration::ZERO,
                Happening::Input(Input::Transfer(None)),
            ),
            _ => {
                self.network.is_lossy = true;
                self.remedy_later(Remedy::StopLosing);
            }
        }
    }

    /// Chooses a leader half of the time.
    fn victim(&mut self) -> usize {
        let node = self.random.index(self.members.len());
        let leader = self.process(node).and_then(|process| process.leader);
        leader.filter(|_| self.random.chance(0.5)).unwrap_or(node)
    }

    /// Returns whether all members run, and know that all of them vote.
    pub(super) fn survives_a_wipe(&self) -> bool {
        let statuses = (0..self.members.len()).map(|node| Some(self.process(node)?.core.status()));
        statuses.collect::<Option<Vec<_>>>().is_some_and(|all| {
            all.iter().all(|status| {
                let voters = status.membership.voters();
                status.membership_index <= status.commit
                    && voters.len() == all.len()
                    && all.iter().all(|other| voters.contains(&other.me))
            })
        })
    }

    pub(super) fn crash_for_a_while(&mut self, node: usize) {
        self.crash(node);
        self.remedy_later(Remedy::Start(node));
    }

    pub(super) fn remedy_later(&mut self, remedy: Remedy) {
        let longest = *self.random.pick(&[300, 1_500, 1_500, 4_000]);
        let delay = self.random.millis(10..longest);
        self.queue.after(delay, Event::Remedy(remedy));
    }

    pub(super) fn remedy(&mut self, remedy: Remedy) -> Checked {
        match remedy {
            Remedy::Start(node) => self.start(node)?,
            Remedy::Resume(node) => self.resume(node),
            Remedy::Reunite => {
                self.network.sides.fill(false);
                self.review_links();
            }
            Remedy::StopLosing => self.network.is_lossy = false,
            Remedy::SetClock => self.set_clock_error(0),
            Remedy::MakeRoom(node) => self.upkeep.drives.of(node).is_full = false,
        }
        Ok(())
    }

    pub(super) fn end_faults(&mut self) -> Checked {
        (0..self.members.len()).for_each(|node| self.upkeep.drives.of(node).end_faults());
        let each = (0..self.members.len()).flat_map(|it| [Remedy::Start(it), Remedy::Resume(it)]);
        each.chain([Remedy::Reunite, Remedy::StopLosing, Remedy::SetClock])
            .try_for_each(|remedy| self.remedy(remedy))
    }
}
