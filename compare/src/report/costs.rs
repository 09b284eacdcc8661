//! The tables of latencies, and of what the servers used.

use {
    super::{Round, Row, results::rounded},
    crate::{
        cases::{Case, Load},
        counts,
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

/// Returns the lines of both tables, or none if no case has servers.
pub(super) fn costs(rows: &[Row]) -> Vec<String> {
    let costs = table(
        rows,
        &COLUMNS.map(|(title, _)| title),
        |column, case, round| COLUMNS[column].1(case, round),
        "Processor time and bytes are the mean of the three servers, and memory is that of the largest.",
    );
    let counts = table(
        rows,
        &counts::TITLES,
        |column, _, round| Some(round.counts[column]? / round.measured.operations as f64),
        "Counts are for one operation, on the three servers together. Packets include the client's, and the disk's bytes those of other programs.",
    );
    [costs, counts].concat()
}

fn table(
    rows: &[Row],
    titles: &[&str],
    figure: fn(usize, &Case, &Round) -> Option<f64>,
    note: &str,
) -> Vec<String> {
    let mut lines = Vec::new();
    for Row { case, cells } in rows {
        for cell in cells {
            let figures: Vec<_> = (0..titles.len())
                .map(|column| cell.median_of(|round| figure(column, case, round)))
                .collect();
            if figures.iter().any(Option::is_some) {
                let texts = figures
                    .iter()
                    .map(|figure| figure.map_or("–".to_owned(), rounded));
                let system = cell.system.label();
                lines.push(format!(
                    "| {} | {system} | {} |",
                    case.what,
                    texts.collect::<Vec<_>>().join(" | ")
                ));
            }
        }
    }
    if lines.is_empty() {
        return lines;
    }
    let head = [
        format!("| case | system | {} |", titles.join(" | ")),
        format!("|---|---|{}", "--:|".repeat(titles.len())),
    ];
    [&head[..], &lines, &["", note, ""].map(String::from)].concat()
}
