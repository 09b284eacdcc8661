//! The problems of a running group. Each one appears in the status, the log and the metrics.

use {
    super::setup::Shared,
    core::sync::atomic::Ordering,
    mosaik_peers::util::inspection::{problem_kind, report::Problem},
};

pub fn log_problem(problem: &Problem) {
    let (group, kind) = (problem.subject.id, &problem.kind);
    let (detail, remedy) = (&problem.detail, &problem.remedy);
    if problem.is_error {
        error!(?group, "{kind}: {detail}. {remedy}");
    } else {
        warn!(?group, "{kind}: {detail}. {remedy}");
    }
}

impl Shared {
    /// Reports a problem, in place of any earlier one of its kind.
    pub fn raise(&self, problem: Problem) {
        if self.status.lock().problems.contains(&problem) {
            return;
        }
        log_problem(&problem);
        self.raise_silently(problem);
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
