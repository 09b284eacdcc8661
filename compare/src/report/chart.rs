//! The report as an SVG image: a panel of bars for each case, each with its own scale.

use {
    super::{Row, results::LOST_ITEMS},
    crate::cases::System,
};

const COLUMNS: usize = 3;
const MARGIN: usize = 16;
const PANEL_WIDTH: usize = 300;
const PANEL_HEIGHT: usize = 148;
const LINE_HEIGHT: usize = 20;
const LABEL_WIDTH: usize = 84;
const LONGEST_BAR: f64 = 120.0;

pub(crate) fn chart(rows: &[Row]) -> String {
    let width = 2 * MARGIN + COLUMNS * PANEL_WIDTH;
    let footer = 2 * MARGIN + rows.len().div_ceil(COLUMNS) * PANEL_HEIGHT - 8;
    let height = footer + MARGIN;
    // An image cannot know the colour of the page around it, so it brings its own background.
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{width}" height="{height}" viewBox="0 0 {width} {height}" font-family="Helvetica, Arial, sans-serif" font-size="12" fill="#1f2328">
<title>mosaik beside other systems</title>
<rect width="{width}" height="{height}" rx="8" fill="#f6f8fa"/>
"##
    );
    for (index, row) in rows.iter().enumerate() {
        let x = MARGIN + index % COLUMNS * PANEL_WIDTH;
        let y = 2 * MARGIN + index / COLUMNS * PANEL_HEIGHT;
        svg += &panel(row, x, y);
    }
    let mut note = "Longer is better, except for times. Each panel has its own scale.".to_owned();
    if svg.contains('†') {
        note += &format!(" {LOST_ITEMS}.");
    }
    svg + &format!("<text x=\"{MARGIN}\" y=\"{footer}\" fill=\"#59636e\">{note}</text>\n</svg>\n")
}

fn panel(row: &Row, x: usize, mut y: usize) -> String {
    let medians = row.cells.iter().filter_map(|cell| cell.median().ok());
    let largest = medians.fold(f64::MIN_POSITIVE, |most, median| most.max(median.value));
    let title = if row.case.is_time() {
        format!("{} (less is better)", row.case.what)
    } else {
        row.case.what.to_owned()
    };
    let mut svg = format!("<text x=\"{x}\" y=\"{y}\" font-weight=\"bold\">{title}</text>\n");
    for cell in &row.cells {
        y += LINE_HEIGHT;
        let length = (cell.median()).map_or(0.0, |median| median.value / largest * LONGEST_BAR);
        let colour = match cell.system {
            System::Mosaik => "#0969da",
            _ => "#9ba5b0",
        };
        let (left, top) = (x + LABEL_WIDTH, y - 11);
        let right = left as f64 + length + 6.0;
        svg += &format!(
            r#"<text x="{x}" y="{y}">{}</text><rect x="{left}" y="{top}" width="{length:.1}" height="14" fill="{colour}"/><text x="{right:.1}" y="{y}">{}</text>
"#,
            cell.system.label(),
            cell.text(&row.case),
        );
    }
    svg
}
