//! The problems of an overview as text.

use {
    crate::{
        inspection::overview::{Overview, Problem, Severity},
        terminal::text::{labelled, safe},
    },
    ratatui_core::{
        style::{Style, Stylize},
        text::{Line, Span},
    },
    std::collections::{HashMap, HashSet},
};

/// The width of the severity before each problem.
pub(crate) const MARGIN: usize = 8;
/// How many problems of one kind are listed before those of other kinds.
const LEADING_PER_KIND: usize = 2;

/// Returns the problems in the order in which they are shown. Errors come first, and many problems
/// of one kind, such as fifty dead nodes, do not push the other kinds off the screen.
pub(crate) fn ordered(overview: &Overview) -> Vec<&Problem> {
    let mut counts = HashMap::new();
    let mut ranked = Vec::new();
    for problem in &overview.problems {
        let count = counts.entry((problem.severity as u8, &problem.kind));
        let count = count.or_insert(0);
        *count += 1;
        ranked.push(((problem.severity, *count > LEADING_PER_KIND), problem));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, problem)| problem).collect()
}

pub(super) const fn style(severity: Severity) -> Style {
    match severity {
        Severity::Error => Style::new().red(),
        Severity::Warning => Style::new().yellow(),
    }
}

pub(super) const fn word(severity: Severity) -> &'static str {
    match severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
    }
}

/// Returns the severity, kind, subject, detail and first node of `problem`, wrapped to `limit`.
pub(crate) fn lines(problem: &Problem, limit: usize) -> Vec<Line<'static>> {
    let style = style(problem.severity).bold();
    let label = Span::styled(format!("{:MARGIN$}", word(problem.severity)), style);
    let node = problem
        .nodes
        .first()
        .filter(|node| **node != problem.subject);
    let node = node.map(|node| format!(" (on {})", safe(node)));
    let body = Line::from(vec![
        Span::styled(format!("{}: ", safe(&problem.kind)), style),
        Span::raw(safe(&problem.subject)).bold(),
        format!(" - {}{}", safe(&problem.detail), node.unwrap_or_default()).into(),
    ]);
    labelled(&label, &body, limit)
}

/// Returns the distinct remedies, each after the kind of problem that it is for.
pub(crate) fn remedies(problems: &[&Problem], limit: usize) -> Vec<Line<'static>> {
    let mut seen = HashSet::new();
    let distinct = problems.iter().filter(|problem| {
        !problem.remedy.is_empty() && seen.insert((&problem.kind, &problem.remedy))
    });
    let lines = distinct.flat_map(|problem| {
        let body = Line::from(vec![
            format!("{}: ", safe(&problem.kind)).bold(),
            safe(&problem.remedy).into(),
        ]);
        labelled(&"remedy  ".cyan(), &body, limit)
    });
    lines.collect()
}
