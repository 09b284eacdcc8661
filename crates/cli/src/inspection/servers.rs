//! Finds the networks whose servers have not answered. Nothing is known about their data.

use {
    super::{
        combine::Seen,
        overview::{NodeState, Problem, Severity},
        roster::{clean_name, short},
    },
    mosaik::inspect::{Report, problem_kind},
    std::collections::{BTreeMap, BTreeSet},
};

const MAX_LISTED: usize = 15;

/// Returns whether `report` is a server's. One server's answer is enough, because it reports on its whole cluster.
pub(super) fn is_server(report: &Report) -> bool {
    let mut groups = report.groups.iter();
    groups.any(|group| group.group.name == "mosaik.keepers")
}

/// Returns the short ids of the servers that `report` lists, and that may be running without having answered.
pub(super) fn elsewhere(report: &Report, seen: &[Seen<'_>]) -> impl Iterator<Item = String> {
    // Discovery lists a server for a while after it has died.
    report.servers.iter().map(short).filter(move |id| {
        let mut sightings = seen.iter().filter(|node| node.short_id == *id);
        !sightings.any(|node| node.local.is_some() || node.state == NodeState::Up)
    })
}

/// Returns a warning for each network that has servers or clients, but no server among `reports`.
pub(super) fn uninspected(seen: &[Seen<'_>], reports: &[&Report]) -> Vec<Problem> {
    let mut networks = BTreeMap::new();
    for report in reports {
        let servers: Vec<_> = elsewhere(report, seen).collect();
        if report.is_client || !servers.is_empty() {
            let network = networks.entry(report.network.id);
            let (_, all) = network.or_insert_with(|| (&report.network, BTreeSet::new()));
            all.extend(servers);
        }
    }
    for report in reports.iter().filter(|report| is_server(report)) {
        networks.remove(&report.network.id);
    }
    let warnings = networks.into_values().map(|(network, servers)| {
        let (detail, remedy) = if servers.is_empty() {
            (
                "the network has clients, but no server has been seen",
                "Start the servers. If they run, `mosaik doctor` shows why they are not found.",
            )
        } else {
            (
                "the servers were not inspected, so their state is unknown",
                "Run the command on a server's machine, or with --remote and the right to inspect them, such as an admin's credentials.",
            )
        };
        Problem {
            severity: Severity::Warning,
            kind: problem_kind::UNINSPECTED_SERVERS.to_owned(),
            subject: clean_name(&network.label()),
            nodes: servers.into_iter().take(MAX_LISTED).collect(),
            detail: detail.to_owned(),
            remedy: remedy.to_owned(),
        }
    });
    warnings.collect()
}
