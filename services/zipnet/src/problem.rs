//! [`Problem`]: a condition that a role logs and shows in `mosaik inspect` while it persists.

use {
    crate::Untyped,
    core::{any::Any, fmt::Display, time::Duration},
    mosaik::{Network, inspect},
    mosaik_toolkit::problems::{Kind, subject},
    parking_lot::Mutex,
    std::sync::{Arc, Weak},
    tokio::time::Instant,
};

/// How long a problem may last before it is logged. A change of leader takes less.
const WARNING_DELAY: Duration = Duration::from_secs(5);
pub(crate) const WARNING_INTERVAL: Duration = Duration::from_mins(1);
/// A problem that is no longer noted may have ended without a chance to clear it.
const LIFETIME: Duration = Duration::from_secs(80);

// The README lists these. None depends on whether a client has a message.
pub(crate) const NO_COMMITTEE: Kind = Kind::error(
    "no committee",
    "Start a majority of the servers, with the same file and committee secret.",
);
pub(crate) const PAUSED_ROUNDS: Kind = Kind::error(
    "paused rounds",
    "Start the missing servers or clients, or finish the succession.",
);
pub(crate) const UNSENT_ENVELOPES: Kind = Kind::error(
    "unsent envelopes",
    "Check that an aggregator runs, and that it reaches the servers.",
);
pub(crate) const FORKED_HISTORY: Kind = Kind::error(
    "forked history",
    "Restart this server only if the log was rolled back on purpose.",
);
pub(crate) const MISSED_ROUNDS: Kind = Kind::warning(
    "missed rounds",
    "If rounds are not paused, check this client's link, or raise `round_deadline_ms` in a successor.",
);
pub(crate) const FUTURE_ROUND: Kind =
    Kind::warning("future round", "Wait, or start at an earlier round.");

/// A problem, and when it was last noted.
type Shown = Mutex<Option<(inspect::Problem, Instant)>>;

/// Adds the problems of one role to its node's reports, until the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Board {
    subject: inspect::Subject,
    problems: Arc<Mutex<Vec<Weak<Shown>>>>,
    _source: Arc<dyn Any + Send + Sync>,
}

fn subject_of(deployment: &Untyped) -> inspect::Subject {
    subject(deployment.deployment_id(), deployment.config.name())
}

impl Board {
    pub(crate) fn new(network: &Network, deployment: &Untyped) -> Self {
        let problems = Arc::<Mutex<Vec<Weak<Shown>>>>::default();
        let listed = Arc::clone(&problems);
        let source = network.extend_reports(move |report| {
            let listed = listed.lock();
            let shown = listed.iter().filter_map(|it| it.upgrade()?.lock().clone());
            let current = shown.filter(|(_, noted)| noted.elapsed() < LIFETIME);
            report.problems.extend(current.map(|(problem, _)| problem));
        });
        Self {
            subject: subject_of(deployment),
            problems,
            _source: source,
        }
    }

    /// Returns a board whose new problems name another deployment, such as a successor.
    pub(crate) fn about(&self, deployment: &Untyped) -> Self {
        Self {
            subject: subject_of(deployment),
            ..self.clone()
        }
    }

    pub(crate) fn problem(&self, kind: Kind) -> Problem {
        let template = kind.problem(self.subject.clone(), String::new());
        let shown = Arc::default();
        let mut problems = self.problems.lock();
        problems.retain(|it| it.strong_count() > 0);
        problems.push(Arc::downgrade(&shown));
        Problem {
            template,
            shown,
            next_warning: None,
        }
    }
}

/// Reports a condition that persists, but not one that passes by itself.
pub(crate) struct Problem {
    template: inspect::Problem,
    shown: Arc<Shown>,
    next_warning: Option<Instant>,
}

impl Problem {
    pub(crate) fn note(&mut self, text: impl Display) {
        let now = Instant::now();
        if now >= *self.next_warning.get_or_insert(now + WARNING_DELAY) {
            tracing::warn!("{text}");
            self.next_warning = Some(now + WARNING_INTERVAL);
            *self.shown.lock() = Some((self.template.clone(), now));
        }
        if let Some((shown, noted)) = &mut *self.shown.lock() {
            (shown.detail, *noted) = (text.to_string(), now);
        }
    }

    pub(crate) fn clear(&mut self) {
        if self.next_warning.take().is_some() {
            *self.shown.lock() = None;
        }
    }
}
