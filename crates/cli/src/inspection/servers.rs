//! Finds the networks whose servers run, but were not inspected. A check knows nothing about their data.

use {
    super::{
        combine::Seen,
        overview::{NodeState, Problem, Severity},
        roster::{clean_name, short},
    },
    mosaik::inspect::{Report, problem_kind},
    std::collections::BTreeMap,
};

const MAX_LISTED: usize = 15;

/// Returns a warning for each such network. One server's answer is enough, because it reports on its whole cluster.
/// `own` is the report of the tool's own node.
pub(super) fn uninspected(seen: &[Seen<'_>], own: Option<&Report>) -> Vec<Problem> {
    let up = seen.iter().filter(|node| node.state == NodeState::Up);
    let reports: Vec<_> = up.filter_map(|node| node.latest).collect();
    let mut networks = BTreeMap::new();
    for report in reports.iter().copied().chain(own) {
        if !report.servers.is_empty() {
            networks.insert(report.network.id, report);
        }
    }
    for report in &reports {
        if report
            .groups
            .iter()
            .any(|group| group.group.name == "mosaik.keepers")
        {
            networks.remove(&report.network.id);
        }
    }
    let warning = |report: &Report| {
        Problem {
        severity: Severity::Warning,
        kind: problem_kind::UNINSPECTED_SERVERS.to_owned(),
        subject: clean_name(&report.network.label()),
        nodes: report.servers.iter().take(MAX_LISTED).map(short).collect(),
        detail: "the servers were not inspected, so their state is unknown".to_owned(),
        remedy: "Run the check on a server's machine, or with --remote and the right to inspect them, such as an admin's credentials.".to_owned(),
    }
    };
    networks.into_values().map(warning).collect()
}
