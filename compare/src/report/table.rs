//! The report in Markdown.

use {
    super::{Machine, Row, costs::costs, results::LOST_ITEMS},
    crate::{cases::System, options::Options},
};

pub(crate) fn table(rows: &[Row], machine: &Machine, options: &Options) -> String {
    let mut lines = Vec::new();
    for rows in rows.chunk_by(|a, b| a.case.systems() == b.case.systems()) {
        let Some(&closest) = rows[0].case.systems().get(1) else {
            lines.extend(["| case | mosaik |", "|---|--:|"].map(String::from));
            lines
                .extend(rows.iter().map(|row| {
                    format!("| {} | {} |", row.case.what, row.cells[0].text(&row.case))
                }));
            lines.push(String::new());
            continue;
        };
        let systems = rows[0].cells.iter().map(|cell| cell.system.label());
        let systems: Vec<_> = systems.collect();
        lines.push(format!(
            "| case | {} | against {} | against the best other |",
            systems.join(" | "),
            closest.label()
        ));
        lines.push(format!("|---|{}---|", "--:|".repeat(systems.len() + 1)));
        lines.extend(rows.iter().map(|row| line(row, closest)));
        lines.push(String::new());
    }

    lines.extend(costs(rows));
    lines.push("- A ratio above 1 means that mosaik is faster, for times as well as rates.".into());
    let mut cells = rows.iter().flat_map(|row| &row.cells);
    if cells.any(|cell| cell.median().is_ok_and(|median| median.lost_items)) {
        lines.push(format!("- {LOST_ITEMS}. No ratio uses such a rate."));
    }
    for Row { case, cells } in rows {
        for cell in cells {
            if let Err(cause) = cell.median() {
                lines.push(format!(
                    "- {} failed in `{}`: {cause}",
                    cell.system.label(),
                    case.name
                ));
            }
        }
    }
    lines.push(format!(
        "- Medians of {} × {} s (twice as long on the 80 ms link).",
        options.rounds,
        options.window.as_secs_f64()
    ));
    lines.push(format!("- Versions: {}.", machine.versions.join(", ")));
    lines.push(format!("- Machine: {}.\n", machine.description));
    lines.join("\n")
}

fn line(row: &Row, closest: System) -> String {
    let cells: Vec<_> = row.cells.iter().map(|cell| cell.text(&row.case)).collect();
    let closest = row.against_best(&[closest]);
    let best = row.against_best(&System::ALL);
    format!(
        "| {} | {} | {} | {} |",
        row.case.what,
        cells.join(" | "),
        closest.map_or("–".into(), |(_, ratio)| format!("{ratio:.2} ×")),
        best.map_or("–".into(), |(system, ratio)| format!(
            "{ratio:.2} × {}",
            system.label()
        )),
    )
}
