//! The servers' plans: what they are doing, how far each server is, and the steps so far.

use {
    super::{
        sections::network,
        table::{Builder, Table},
    },
    crate::{
        inspection::overview::{Overview, Plan},
        io::units,
        terminal::text::{safe, wrap},
    },
    core::time::Duration,
    ratatui_core::{
        style::Stylize,
        text::{Line, Span},
    },
};

/// Returns each plan's state and its reason.
pub(crate) fn summaries(overview: &Overview, width: usize) -> Vec<Line<'static>> {
    let line = |plan: &Plan| {
        let title = match network(overview, &plan.network) {
            "" => "plan: ".to_owned(),
            name => format!("plan of {}: ", safe(name)),
        };
        let state = Span::raw(plan.state.clone());
        let state = if plan.state == "steady" {
            state.green()
        } else {
            state.yellow()
        };
        Line::from(vec![
            title.into(),
            state,
            format!(" - {}", safe(&plan.summary)).into(),
        ])
    };
    overview
        .plans
        .iter()
        .flat_map(|plan| wrap(&line(plan), width))
        .collect()
}

pub(super) fn servers(overview: &Overview) -> Table {
    let all = overview
        .plans
        .iter()
        .flat_map(|plan| plan.servers.iter().map(move |server| (plan, server)));
    Builder::new(all, |(plan, server)| {
        format!("{}\n{}", plan.network, server.id)
    })
    .text("SERVER", |(_, server)| &server.node)
    .text("NETWORK", |(plan, _)| network(overview, &plan.network))
    .text("STANDING", |(_, server)| server.standing)
    .text("STATE", |(_, server)| {
        match (server.is_running, server.may_stop) {
            (true, true) => "may stop".into(),
            (true, false) => "running".into(),
            (false, _) => "missing".red(),
        }
    })
    .number("COPIED", |(_, server)| {
        if server.is_running && server.groups > 0 {
            format!("{} of {}", server.copied, server.groups)
        } else {
            String::new()
        }
    })
    .number("LEAVING", |(_, server)| match server.leaving {
        0 => String::new(),
        groups => groups.to_string(),
    })
    .number("DATA", |(_, server)| {
        server
            .bytes
            .map_or_default(|bytes| units::bytes(bytes as f64))
    })
    .text("LOCATION", |(_, server)| {
        server.location.as_deref().unwrap_or_default()
    })
    .prose("NOTE", |(_, server)| {
        server.note.as_deref().unwrap_or_default()
    })
    .detail("ID", |(_, server)| &server.id)
    .build()
}

pub(crate) fn steps(overview: &Overview) -> Table {
    let all = overview
        .plans
        .iter()
        .flat_map(|plan| plan.steps.iter().map(move |step| (plan, step)));
    Builder::new(all, |_| String::new())
        .prose("STEP", |(_, step)| &step.text)
        .text("NETWORK", |(plan, _)| network(overview, &plan.network))
        .number("AGO", |(_, step)| {
            units::span(Duration::from_millis(
                overview.time_ms.saturating_sub(step.at_ms),
            ))
        })
        .build()
}
