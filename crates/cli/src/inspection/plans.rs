//! Chooses one [`Plan`] for each network from those that its servers report.

use {
    super::{
        overview::{Plan, Server, Step},
        roster::{Roster, clean_name, clean_text, short},
        servers::registry,
    },
    mosaik::{
        inspect::Report,
        keepers::{self, PlannedServer},
    },
    std::collections::BTreeMap,
};

/// Prefers the registry's leader, which takes the steps, and then the servers that follow one.
fn authority(report: &Report) -> (bool, bool) {
    let leader = registry(report).and_then(|registry| registry.leader);
    (leader == Some(report.node.id), leader.is_some())
}

pub(super) fn combine(reports: &[&Report], roster: &Roster) -> Vec<Plan> {
    let mut planning: Vec<_> = reports
        .iter()
        .filter_map(|report| Some((*report, report.plan.as_ref()?)))
        .collect();
    planning.sort_by_cached_key(|(report, _)| authority(report));
    let mut best = BTreeMap::new();
    for (report, plan) in planning {
        best.insert(report.network.id, (report, plan));
    }
    let shown = best.into_values().map(|(report, plan)| {
        let mut shown = describe(plan, roster.subject(&report.network));
        for (row, server) in shown.servers.iter_mut().zip(&plan.servers) {
            // The registry knows the names of servers that were not inspected.
            if let Some(name) = roster
                .listed(&server.id)
                .filter(|name| *name != short(&server.id))
            {
                name.clone_into(&mut row.node);
            }
        }
        shown
    });
    shown.collect()
}

pub(crate) fn describe(plan: &keepers::Plan, network: String) -> Plan {
    let steps = plan.steps.iter().map(|step| Step {
        at_ms: step.at_ms,
        text: clean_text(&step.text),
    });
    let mut steps: Vec<_> = steps.collect();
    steps.sort_by_key(|step| core::cmp::Reverse(step.at_ms));
    Plan {
        network,
        state: plan.state.to_string(),
        summary: clean_text(&plan.summary),
        servers: plan.servers.iter().map(server).collect(),
        steps,
        tags: plan
            .tags
            .iter()
            .map(|(objects, tag)| (clean_text(objects), clean_text(tag)))
            .collect(),
    }
}

fn server(server: &PlannedServer) -> Server {
    Server {
        node: clean_name(&server.name),
        id: server.id.to_string(),
        standing: match (server.is_listed || server.is_holder, server.is_retired) {
            (true, false) if server.is_listed => "keeper",
            (true, false) => "holder",
            (true, true) => "retiring",
            (false, true) => "retired",
            (false, false) => "spare",
        },
        is_running: server.is_running,
        may_stop: server.may_stop,
        groups: server.groups,
        copied: server.copied,
        location: server.location.as_deref().map(clean_text),
        bytes: server.bytes,
        leaving: server.leaving,
        note: server.note.as_deref().map(clean_text),
    }
}
