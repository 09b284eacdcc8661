//! Finds the data directories on this machine whose data no node serves.
//!
//! No running node misses the last keeper of a group, so only the notes on data directories show the loss.

use {
    super::{
        combine::Seen,
        overview::{NodeState, Problem, Severity},
        roster::{clean_text, short},
        servers,
    },
    crate::io::units,
    mosaik::{
        GroupId,
        inspect::{Report, StoppedDirectory, problem_kind},
    },
};

/// Returns a problem for each such directory. `reports` are those of the nodes that are up.
pub(super) fn problems(
    directories: &[StoppedDirectory],
    seen: &[Seen<'_>],
    reports: &[&Report],
) -> Vec<Problem> {
    // A node that is about to answer may have the data. It soon counts as silent otherwise.
    if seen
        .iter()
        .any(|node| node.local.is_some() && node.state == NodeState::Uninspected)
    {
        return Vec::new();
    }
    let stopped = directories.iter();
    stopped
        .filter_map(|directory| problem(directory, seen, reports))
        .collect()
}

pub(super) fn is_durable_voter(report: &Report, id: &GroupId) -> bool {
    let mut groups = report
        .groups
        .iter()
        .filter(|group| group.group.id == *id && group.is_durable);
    groups.any(|group| {
        let mut members = group.members.iter();
        members.any(|member| member.node == report.node.id && member.standing == "voter")
    })
}

fn problem(
    directory: &StoppedDirectory,
    seen: &[Seen<'_>],
    reports: &[&Report],
) -> Option<Problem> {
    let reports = || {
        reports
            .iter()
            .filter(|report| report.network.id == directory.network)
    };
    let what = if directory.is_servers {
        // A server that answers reports whatever its cluster misses.
        if reports().any(|report| servers::is_server(report)) {
            return None;
        }
        "no other server answers for its cluster".to_owned()
    } else {
        let unserved = directory
            .groups
            .iter()
            .filter(|id| !reports().any(|report| is_durable_voter(report, id)));
        let groups = match unserved.collect::<Vec<_>>().as_slice() {
            [] => return None,
            [group] => format!("group {}", short(group)),
            groups => units::counted(groups.len(), "group"),
        };
        format!("no other durable voter answers for {groups}")
    };
    let may_be_served = directory.is_servers
        && reports().any(|report| servers::elsewhere(report, seen).next().is_some());
    let (severity, doubt) = if may_be_served {
        (Severity::Warning, "; some servers were not inspected")
    } else {
        (Severity::Error, "")
    };
    Some(Problem {
        severity,
        kind: problem_kind::UNSERVED_DATA.to_owned(),
        subject: clean_text(&directory.path.to_string_lossy()),
        nodes: Vec::new(),
        detail: format!("no node uses this directory, and {what}{doubt}"),
        remedy: format!(
            "Start a node with that directory. If the data is gone for good, run `mosaik keeper forget -n {}`.",
            short(&directory.network)
        ),
    })
}
