//! Finds the networks whose servers have not answered. Nothing is known about their data.

use {
    super::{
        combine::Seen,
        overview::{NodeState, Problem, Severity},
        roster::{clean_name, short},
    },
    mosaik::inspect::{GroupReport, Report, problem_kind},
    std::collections::{BTreeMap, BTreeSet},
};

const MAX_LISTED: usize = 15;
/// A client that has just started may still be looking for its servers.
const SEARCH_GRACE_MS: u64 = 4_000;

pub(super) fn registry(report: &Report) -> Option<&GroupReport> {
    let mut groups = report.groups.iter();
    groups.find(|group| group.group.name == "mosaik.keepers")
}

/// Returns whether `report` is a server's. One server's answer is enough, because it reports on its whole cluster.
pub(super) fn is_server(report: &Report) -> bool {
    registry(report).is_some()
}

/// Returns the short ids of the servers that `report` lists, and that may be running without having answered.
pub(super) fn elsewhere(report: &Report, seen: &[Seen<'_>]) -> impl Iterator<Item = String> {
    // Discovery lists a server for a while after it has died.
    report.servers.iter().map(short).filter(move |id| {
        let mut sightings = seen.iter().filter(|node| node.short_id == *id);
        !sightings.any(|node| node.local.is_some() || node.state == NodeState::Up)
    })
}

/// Returns a problem for each network that has servers or clients, but no server among `reports`. It is
/// an error if the clients know of no server at all.
pub(super) fn uninspected(seen: &[Seen<'_>], reports: &[&Report]) -> Vec<Problem> {
    let mut networks: BTreeMap<_, Vec<&Report>> = BTreeMap::new();
    for report in reports {
        networks.entry(report.network.id).or_default().push(report);
    }
    networks
        .values()
        .filter_map(|reports| problem(seen, reports))
        .collect()
}

/// `reports` are those of one network.
fn problem(seen: &[Seen<'_>], reports: &[&Report]) -> Option<Problem> {
    let is_listed = |node: &Report| {
        let mut listed = reports.iter().flat_map(|report| &report.servers);
        listed.any(|id| *id == node.node.id)
    };
    if reports
        .iter()
        .any(|report| is_server(report) || is_listed(report))
    {
        return None;
    }
    let mut servers = BTreeSet::new();
    for report in reports {
        servers.extend(elsewhere(report, seen));
    }
    let (severity, kind, detail, remedy) = if servers.is_empty() {
        let clients = reports.iter().filter(|report| report.is_client);
        let longest_search_ms = clients.map(|report| report.uptime_ms).max()?;
        (
            if longest_search_ms < SEARCH_GRACE_MS {
                Severity::Warning
            } else {
                Severity::Error
            },
            problem_kind::NO_SERVER,
            "the network has clients, but no server has been seen",
            "Start the servers. If they run, check that the clients have their network's name, their key or credentials, and an address that reaches them (--peer).",
        )
    } else {
        (
            Severity::Warning,
            problem_kind::UNINSPECTED_SERVERS,
            "the servers were not inspected, so their state is unknown",
            "Run the command on a server's machine, or with --remote and the right to inspect them, such as an admin's credentials.",
        )
    };
    Some(Problem {
        severity,
        kind: kind.to_owned(),
        subject: clean_name(&reports.first()?.network.label()),
        nodes: servers.into_iter().take(MAX_LISTED).collect(),
        detail: detail.to_owned(),
        remedy: remedy.to_owned(),
    })
}
