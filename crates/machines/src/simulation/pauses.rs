//! Judges the members' panics, and plays the operator who ends a pause.

use {
    super::{
        Promise,
        member::Process,
        report::{Broken, Checked},
        world::World,
    },
    core::time::Duration,
};

/// How long the operator waits for the members to skip a command by themselves.
const PATIENCE: Duration = Duration::from_secs(3);

impl World<'_> {
    /// Fails if a process has paused at a command that must not panic.
    pub(super) fn check_pause(&self, process: &mut Process) -> Checked {
        let Some(pause) = &process.status.pause else {
            process.paused_at = None;
            return Ok(());
        };
        process.paused_at.get_or_insert(self.now());
        if self.settings.allows_panics && pause.has_caller {
            return Ok(());
        }
        let what = if pause.has_caller {
            "a command"
        } else {
            "a timer, a reply, a sent command or an upgrade"
        };
        let facts = format!(
            "{what} has panicked at {}: {}",
            pause.location, pause.message
        );
        Err(Broken(Promise::NoPanic, facts))
    }

    /// Restarts a member that has been paused for long, with the order to skip its command.
    pub(super) fn end_long_pause(&mut self) -> Checked {
        let overdue = (0..self.members.len()).find_map(|node| {
            let process = self.process(node)?;
            let position = process.status.pause.as_ref()?.position;
            let is_overdue = process.paused_at? + PATIENCE <= self.now();
            (is_overdue && !process.unwanted.contains(&position)).then_some((node, position))
        });
        let Some((node, position)) = overdue else {
            return Ok(());
        };
        if !self.settings.has_faults && self.releases.len() == 1 {
            let facts = "the members do not skip a command, although none has restarted";
            return Err(Broken(Promise::Progress, facts.to_owned()));
        }
        self.unwanted.push(position);
        self.crash(node);
        self.start(node)
    }
}
