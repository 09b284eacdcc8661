//! One-line summaries of an overview.

use {
    super::{problems, sections},
    crate::{
        inspection::overview::{NodeState, Overview, Severity},
        io::units,
        terminal::text::safe,
    },
    ratatui_core::{
        style::Stylize,
        text::{Line, Span},
    },
};

/// Why an overview may have no nodes.
pub(crate) const NO_NODES: &str = "Nodes on this machine are found if they run as the same user \
    and with the same MOSAIK_RUNTIME_DIR as this command. Check the name after --network, and use \
    --remote for nodes on other machines.";

/// Returns the numbers of problems and nodes, and the networks' names.
pub(crate) fn headline(overview: &Overview) -> Line<'static> {
    if overview.nodes.is_empty() && overview.problems.is_empty() {
        return "no nodes found".yellow().into();
    }
    let mut line = problem_counts(overview);
    let nodes = units::counted(overview.nodes.len(), "node");
    line.push_span(format!("; {nodes}"));
    let states = [
        NodeState::Dead,
        NodeState::Silent,
        NodeState::Stopped,
        NodeState::Uninspected,
    ];
    let states = states.into_iter().filter_map(|state| {
        let count = overview.nodes.iter().filter(|n| n.state == state).count();
        (count > 0).then(|| format!("{count} {}", sections::state(state)))
    });
    let states: Vec<String> = states.collect();
    if !states.is_empty() {
        line.push_span(format!(" ({})", states.join(", ")));
    }
    match overview.networks.as_slice() {
        [] => {}
        [network] => line.push_span(format!(" in network {}", safe(network))),
        networks => line.push_span(format!(" in networks {}", safe(&networks.join(", ")))),
    }
    line
}

/// Returns `2 errors, 1 warning` or `no problems`.
pub(crate) fn problem_counts(overview: &Overview) -> Line<'static> {
    let mut line = Line::default();
    for severity in [Severity::Error, Severity::Warning] {
        let all = overview.problems.iter();
        let count = all.filter(|problem| problem.severity == severity).count();
        if count > 0 {
            if !line.spans.is_empty() {
                line.push_span(", ");
            }
            let text = units::counted(count, problems::word(severity));
            line.push_span(Span::styled(text, problems::style(severity).bold()));
        }
    }
    if line.spans.is_empty() {
        let has_answer = overview
            .nodes
            .iter()
            .any(|node| node.state == NodeState::Up);
        line.push_span(if has_answer {
            "no problems".green()
        } else {
            "no node answered".yellow()
        });
    }
    line
}

/// Returns the number of links and their round-trip times, or `None` if there are no links.
pub(crate) fn links(overview: &Overview) -> Option<String> {
    let mut rtts: Vec<f64> = overview.links.iter().map(|link| link.rtt_ms).collect();
    rtts.sort_by(f64::total_cmp);
    let highest = units::millis(*rtts.last()?);
    let median = units::millis(rtts[rtts.len() / 2]);
    let relayed = overview.links.iter().filter(|link| link.is_relayed).count();
    Some(format!(
        "{}, {relayed} relayed; median RTT {median}, highest {highest}",
        units::counted(rtts.len(), "link")
    ))
}

/// Returns the time of day at which the overview was made.
pub(crate) fn clock(overview: &Overview) -> String {
    let seconds = overview.time_ms / 1000;
    let (hours, minutes) = (seconds / 3600 % 24, seconds / 60 % 60);
    format!("{hours:02}:{minutes:02}:{:02} UTC", seconds % 60)
}
