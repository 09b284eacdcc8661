//! The table of latencies, and of what the servers used.

use {
    super::{Round, Row, results::rounded},
    crate::{
        cases::{Case, Load},
        job::{Task, TopicTask},
    },
};

type Figure = fn(&Case, &Round) -> Option<f64>;

const COLUMNS: [(&str, Figure); 6] = [
    ("median, ms", |_, it| Some(it.measured.latencies?[0] / 1e3)),
    ("p99, ms", |_, it| Some(it.measured.latencies?[1] / 1e3)),
    ("processor time per operation, µs", |case, it| {
        let time = it.usage?.processor_us / it.measured.operations as f64;
        (case.load != Load::Client(Task::Idle)).then_some(time)
    }),
    ("bytes written per byte", |case, it| {
        let bytes = it.measured.operations as f64 * case.bytes as f64;
        let writes = matches!(
            case.load,
            Load::Writes { .. } | Load::Client(Task::Write) | Load::Topic(TopicTask::Publish)
        );
        writes.then_some(it.usage?.written_bytes / bytes)
    }),
    ("memory, MiB", |_, it| {
        Some(it.usage?.resident_bytes / f64::from(1 << 20))
    }),
    ("ready after a kill, s", |_, it| {
        Some(it.restart?.as_secs_f64())
    }),
];

/// Returns the table's lines, or none if no case has servers.
pub(super) fn costs(rows: &[Row]) -> Vec<String> {
    let mut lines = Vec::new();
    for Row { case, cells } in rows {
        for cell in cells {
            let figures = COLUMNS.map(|(_, figure)| cell.median_of(|round| figure(case, round)));
            if figures.iter().any(Option::is_some) {
                let texts = figures.map(|it| it.map_or("–".to_owned(), rounded));
                let system = cell.system.label();
                lines.push(format!(
                    "| {} | {system} | {} |",
                    case.what,
                    texts.join(" | ")
                ));
            }
        }
    }
    if lines.is_empty() {
        return lines;
    }
    let titles = COLUMNS.map(|(title, _)| title).join(" | ");
    let head = [
        format!("| case | system | {titles} |"),
        format!("|---|---|{}", "--:|".repeat(COLUMNS.len())),
    ];
    let note = "Processor time and bytes are the mean of the three servers, and memory is that of the largest.";
    [&head[..], &lines, &["", note, ""].map(String::from)].concat()
}
