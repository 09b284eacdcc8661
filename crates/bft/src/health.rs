//! Shows a replica's [`Status`] to the program, in `mosaik inspect` and as metrics.

use {
    crate::{
        charter::Charter,
        limits::{MAX_STALENESS, millis},
        roster::max_faulty,
        status::{Halt, Problem, Status},
    },
    core::{any::Any, time::Duration},
    mosaik::{
        Digest, Network,
        inspect::{self, problem_kind},
    },
    std::{sync::Arc, time::SystemTime},
    tokio::sync::watch,
};

const EXPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Adds the staleness to the replica's last status, so that it shows if the replica's thread hangs.
pub(crate) fn current(status: &watch::Receiver<Status>) -> Status {
    let mut status = status.borrow().clone();
    let (now, time) = (millis(SystemTime::now()), millis(status.time));
    if status.height > 0 && now.abs_diff(time) > MAX_STALENESS {
        let gap = Duration::from_millis(now.abs_diff(time));
        status.problems.push(if time > now {
            Problem::ClockAhead(gap)
        } else {
            Problem::Stale(gap)
        });
    }
    status
}

/// Returns whether the problem is this node's own, and not only a peer's.
const fn is_error(problem: &Problem) -> bool {
    !matches!(
        problem,
        Problem::Unreachable(..)
            | Problem::Misbehaved(_)
            | Problem::Changing(_)
            | Problem::FastClock(..)
            | Problem::QueryDiverged(_)
            | Problem::Upgrading(_)
    )
}

/// Includes the replica and its problems in the node's reports, until the returned value is dropped.
pub(crate) fn add_to_reports(
    network: &Network,
    charter: &Charter,
    status: watch::Receiver<Status>,
) -> Arc<dyn Any + Send + Sync> {
    let (charter, is_durable) = (charter.clone(), network.data_dir().is_some());
    network.extend_reports(move |report| {
        let status = current(&status);
        report.groups.push(summarize(&status, &charter, is_durable));
        // The tool shows one problem of a kind for each group.
        let mut merged = Vec::<inspect::Problem>::new();
        for problem in &status.problems {
            let problem = describe(problem, &charter);
            match merged.iter_mut().find(|other| other.kind == problem.kind) {
                Some(other) => {
                    other.detail = format!("{}; {}", other.detail, problem.detail);
                    other.peers.extend(problem.peers);
                    other.is_error |= problem.is_error;
                }
                None => merged.push(problem),
            }
        }
        report.problems.extend(merged);
    })
}

fn summarize(status: &Status, charter: &Charter, is_durable: bool) -> inspect::GroupReport {
    let mut group = inspect::GroupReport::default();
    (group.group.id, group.group.name) = (charter.id(), charter.name().to_owned());
    "byzantine group".clone_into(&mut group.kind);
    let role = if status.is_validator {
        "validator"
    } else {
        "observer"
    };
    role.clone_into(&mut group.role);
    (group.committed, group.applied) = (status.height, status.height);
    group.is_durable = is_durable;
    let mut failed = 0;
    for validator in &status.validators {
        let has = |is_it: &dyn Fn(&Problem) -> bool| status.problems.iter().any(is_it);
        let mut member = inspect::MemberReport::default();
        member.node = Digest::from_bytes(*validator.as_bytes());
        "voter".clone_into(&mut member.standing);
        member.is_missing = has(&|it| matches!(it, Problem::Unreachable(id, _) if id == validator));
        failed +=
            usize::from(member.is_missing || has(&|it| *it == Problem::Misbehaved(*validator)));
        group.members.push(member);
    }
    failed += usize::from(status.problems.contains(&Problem::NoShare));
    let spare = max_faulty(status.validators.len()).checked_sub(failed);
    if !status.problems.iter().any(is_lag) {
        group.can_lose = spare.map(|it| it as u32);
        group.leader = status.leader.map(|it| Digest::from_bytes(*it.as_bytes()));
    }
    group
}

/// Returns whether the problem keeps the replica from being current.
pub(crate) const fn is_lag(problem: &Problem) -> bool {
    matches!(
        problem,
        Problem::Halted(_)
            | Problem::Stale(_)
            | Problem::ClockAhead(_)
            | Problem::Diverged(..)
            | Problem::Starting { .. }
    )
}

fn describe(problem: &Problem, charter: &Charter) -> inspect::Problem {
    let start_others = "Start the missing validators, all with the same charter.";
    let (kind, remedy) = match problem {
        Problem::Starting { .. } => (
            problem_kind::EMPTY_REPLICA,
            "Start the missing validators. If none is missing, too many have lost their data.",
        ),
        Problem::Stale(_) | Problem::PastEpoch => (
            problem_kind::STALE_REPLICA,
            "Start any missing validators, and check this machine's clock.",
        ),
        Problem::ClockAhead(_) => (
            problem_kind::STALE_REPLICA,
            "Check this machine's clock. If that is right, correct the validators' clocks, and wait \
             or move the state to a new group, as the manual says under \"Byzantine groups\".",
        ),
        Problem::FastClock(..) => (
            problem_kind::FAST_CLOCK,
            "Correct that validator's clock, or this machine's.",
        ),
        Problem::Diverged(..) | Problem::QueryDiverged(_) => (
            problem_kind::DIFFERING_RESULTS,
            "Fix the state machine, for example by replacing `HashMap` with `BTreeMap`, and restart the validators.",
        ),
        Problem::Upgrading(_) => (
            problem_kind::PENDING_UPGRADE,
            "Run the same program on all validators, or vote the others out.",
        ),
        Problem::NoQuorum { .. } => (problem_kind::LOST_QUORUM, start_others),
        Problem::Unreachable(..) => (problem_kind::MISSING_VALIDATOR, start_others),
        Problem::Misbehaved(_) => (
            problem_kind::FAULTY_VALIDATOR,
            "Ask its operator whether it runs twice or has lost data.",
        ),
        Problem::NoShare => (
            problem_kind::LOST_SHARE,
            "Have the validators vote for their current list, which renews all shares.",
        ),
        Problem::NoDataDir => (
            problem_kind::NOT_DURABLE,
            "Restart the node with a data directory.",
        ),
        Problem::Changing(_) => (
            problem_kind::PENDING_CHANGE,
            "Start the new validators with data directories, or vote for another list.",
        ),
        Problem::Halted(halt) => (problem_kind::HALTED_GROUP, remedy_for(halt)),
    };
    let mut described = inspect::Problem::default();
    described.subject.id = charter.id();
    charter.name().clone_into(&mut described.subject.name);
    kind.clone_into(&mut described.kind);
    remedy.clone_into(&mut described.remedy);
    described.is_error = is_error(problem);
    described.detail = problem.to_string();
    if let Problem::FastClock(peer, _) | Problem::Unreachable(peer, _) | Problem::Misbehaved(peer) =
        problem
    {
        described.peers.push(Digest::from_bytes(*peer.as_bytes()));
    }
    described
}

const fn remedy_for(halt: &Halt) -> &'static str {
    match halt {
        Halt::Diverged(_) | Halt::Machine(_) | Halt::OtherTypes(_) => {
            "Fix the state machine, and restart the node."
        }
        Halt::Outdated(_) => "Restart the node with the validators' program.",
        Halt::KeyChanged => "Find out why the validators have lost their data.",
        _ => "Check the disk and the log, and restart the node.",
    }
}

/// Exports the status until it no longer changes.
pub(crate) async fn export_metrics(charter: Charter, status: watch::Receiver<Status>) {
    let label = ("charter", charter.name().to_owned());
    loop {
        let is_last = status.has_changed().is_err();
        let Status {
            height,
            epoch,
            problems,
            rejected,
            ..
        } = current(&status);
        let errors = problems.iter().filter(|it| is_error(it)).count();
        let gauges = [
            ("mosaik_bft_height", height),
            ("mosaik_bft_epoch", epoch),
            ("mosaik_bft_errors", errors as u64),
            ("mosaik_bft_warnings", (problems.len() - errors) as u64),
        ];
        for (name, value) in gauges {
            metrics::gauge!(name, core::slice::from_ref(&label)).set(value as f64);
        }
        for (reason, count) in rejected {
            let labels = [label.clone(), ("reason", reason.to_owned())];
            metrics::counter!("mosaik_bft_rejected_total", &labels).absolute(count);
        }
        if is_last {
            return;
        }
        tokio::time::sleep(EXPORT_INTERVAL).await;
    }
}
