//! The problems of a running group. Each one appears in the status, the log and the metrics.

use {
    super::setup::Shared,
    crate::error::Halted,
    core::sync::atomic::Ordering,
    mosaik_peers::util::inspection::{problem_kind, report::Problem},
};

pub fn log_problem(problem: &Problem) {
    log(problem, None);
}

fn log(problem: &Problem, machine: Option<&str>) {
    let panic = Some(&*problem.panic_message).filter(|message| !message.is_empty());
    let (group, kind) = (problem.subject.id, &problem.kind);
    let (detail, remedy) = (&problem.detail, &problem.remedy);
    if problem.is_error {
        error!(?group, machine, panic, "{kind}: {detail}. {remedy}");
    } else {
        warn!(?group, machine, panic, "{kind}: {detail}. {remedy}");
    }
}

impl Shared {
    /// Reports a problem, in place of any earlier one of its kind.
    pub fn raise(&self, problem: Problem) {
        if self.status.lock().problems.contains(&problem) {
            return;
        }
        if self.should_log(&problem.kind, &problem.panic_message) {
            log(&problem, self.machine_name());
        }
        self.raise_silently(problem);
    }

    /// Returns the name of the machine whose shard the group is.
    pub(super) fn machine_name(&self) -> Option<&str> {
        self.shard.as_ref().map(|(shard, _)| &*shard.name)
    }

    /// Returns whether to log a problem. One line stands for all shards of a machine.
    pub(super) fn should_log(&self, kind: &str, panic_message: &str) -> bool {
        let shard = self.shard.as_ref();
        shard.is_none_or(|(shard, logged)| logged.note(shard, kind, panic_message))
    }

    pub(super) fn should_log_halt(&self, why: &Halted) -> bool {
        let message = why.panic_message().unwrap_or_default();
        self.should_log(problem_kind::HALTED_GROUP, message)
    }

    /// Returns whether a call of the state machine has run for too long, and has not returned.
    pub fn is_stuck(&self) -> bool {
        self.is_stuck.load(Ordering::Relaxed)
    }

    /// Like [`Self::raise`], for a problem that has been logged.
    pub fn raise_silently(&self, problem: Problem) {
        self.change_problems(|problems| {
            problems.retain(|known| known.kind != problem.kind);
            problems.push(problem);
        });
        self.note_change();
    }

    /// Returns whether this member's state is known to be wrong, so that it must not be served.
    pub fn has_diverged(&self) -> bool {
        self.is_outvoted.load(Ordering::Relaxed)
    }

    /// Returns whether other nodes may have writes that this member lacks, even while it leads.
    pub fn is_disputed(&self) -> bool {
        let status = self.status.lock();
        let is_split = status
            .stall
            .as_ref()
            .is_some_and(|stall| stall.restore_conflict.is_some());
        is_split || self.has_diverged() || status.problem(problem_kind::FORKED_GROUP).is_some()
    }

    /// Withdraws the problem of this kind, if there is one.
    pub fn withdraw(&self, kind: &str) {
        self.change_problems(|problems| problems.retain(|known| known.kind != kind));
    }

    fn change_problems(&self, change: impl FnOnce(&mut Vec<Problem>)) {
        let problems = &mut self.status.lock().problems;
        change(problems);
        let errors = problems.iter().filter(|problem| problem.is_error).count();
        self.metrics.errors.set(errors as f64);
    }
}
