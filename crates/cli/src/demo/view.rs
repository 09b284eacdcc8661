//! Lays out the board for the terminal. Columns and panels that do not fit are omitted, so that
//! numbers are never truncated.

use {
    super::board::{Board, Part, Row},
    crate::{io::units, terminal::text::labelled},
    ratatui::{
        buffer::Buffer,
        layout::Rect,
        style::{Style, Stylize},
        text::{Line, Span, Text},
        widgets::{Block, BorderType, Sparkline, Widget},
    },
};

/// Column widths in the discovery matrix: the name column, and each peer column.
const MATRIX_NAME: usize = 9;
const MATRIX_CELL: usize = 3;
/// The minimum terminal width and height for drawing frames.
const FRAMED: (usize, usize) = (60, 15);
const CURVE_MIN: usize = 2;

/// A column of the table of nodes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Column {
    Node,
    Role,
    Rate,
    Bytes,
    Items,
    Rtt,
    Knows,
}

impl Column {
    /// All columns, from left to right.
    const ALL: [Self; 7] = [
        Self::Node,
        Self::Role,
        Self::Rate,
        Self::Bytes,
        Self::Items,
        Self::Rtt,
        Self::Knows,
    ];
    /// The order in which columns are dropped on a narrow terminal.
    const DROP_ORDER: [Self; 6] = [
        Self::Knows,
        Self::Bytes,
        Self::Rtt,
        Self::Rate,
        Self::Items,
        Self::Role,
    ];

    const fn head(self) -> (&'static str, usize) {
        match self {
            Self::Node => ("node", 7),
            Self::Role => ("role", 9),
            Self::Rate => ("items/s", 9),
            Self::Bytes => ("bytes/s", 9),
            Self::Items => ("items", 13),
            Self::Rtt => ("rtt", 9),
            Self::Knows => ("knows", 7),
        }
    }

    fn fitting(width: usize) -> Vec<Self> {
        let mut columns = Self::ALL.to_vec();
        for spare in Self::DROP_ORDER {
            let used: usize = columns.iter().map(|column| column.head().1).sum();
            if used <= width {
                break;
            }
            columns.retain(|column| *column != spare);
        }
        columns
    }

    fn cell(self, index: usize, row: &Row, others: usize) -> Span<'static> {
        let sample = &row.sample;
        let text = match self {
            Self::Node => format!("{:.6}", row.name),
            Self::Role => return role(index, row),
            Self::Rate => units::scaled(row.items_per_second),
            Self::Bytes => units::bytes(row.bytes_per_second),
            Self::Items => units::count(sample.items),
            Self::Rtt => sample.rtt.map_or_else(|| "-".into(), units::duration),
            Self::Knows => format!("{}/{others}", row.known(index)),
        };
        text.into()
    }

    /// Pads a cell to the column's width. Text is left-aligned and numbers are right-aligned.
    fn place(self, cell: &Span<'_>) -> Span<'static> {
        let (text, width) = (&cell.content, self.head().1);
        let text = if matches!(self, Self::Node | Self::Role) {
            format!("{text:<width$}")
        } else {
            format!("{text:>width$}")
        };
        Span::styled(text, cell.style)
    }
}

fn role(index: usize, row: &Row) -> Span<'static> {
    match (row.sample.part, row.sample.clean) {
        _ if index == 0 => "producer".cyan(),
        (_, false) => "FAULTY".red(),
        (Part::Killed, _) => "killed".red(),
        (Part::Leader, _) => "leads".magenta(),
        (Part::Member, _) => "counts".green(),
        (Part::None, _) => "in order".green(),
    }
}

/// Draws the whole screen.
pub(super) fn draw(board: &Board, buffer: &mut Buffer) {
    let mut free = buffer.area;
    let (width, height) = (usize::from(free.width), usize::from(free.height));
    let is_framed = width >= FRAMED.0 && height >= FRAMED.1;
    let mut notes = board
        .group_line()
        .map_or_default(|text| note(" group  ", &text, width));
    notes.truncate(height / 4);
    notes.extend(
        note(" map    ", &board.map_line(), width)
            .into_iter()
            .take(height / 8),
    );
    if let Some(latest) = board.repair.last() {
        notes.extend(note(" repair ", latest, width).into_iter().take(height / 8));
    }
    // The height that remains for the panels.
    let room = height.saturating_sub(2 + notes.len());
    heading(board, width).render(take(&mut free, 1), buffer);
    let frame = if is_framed { 2 } else { 0 };
    let rows = board.rows.len().min(room.saturating_sub(frame + 1));
    if rows > 0 {
        let matrix_width = MATRIX_NAME + board.rows.len() * MATRIX_CELL + 2;
        let columns: usize = Column::ALL.iter().map(|column| column.head().1).sum();
        let mut panel = take(&mut free, rows + 1 + frame);
        let is_whole = rows == board.rows.len() && matrix_width <= width;
        let matrix_panel = if is_framed && matrix_width + columns + 2 <= width {
            let beside = Rect {
                width: matrix_width as u16,
                ..panel
            };
            panel.x += beside.width;
            panel.width -= beside.width;
            Some(beside)
        } else if is_framed && is_whole && room >= 2 * (rows + 3) + CURVE_MIN + 2 {
            // The matrix goes below the node table only if the chart still fits.
            Some(take(&mut free, rows + 3))
        } else {
            None
        };
        if let Some(panel) = matrix_panel {
            matrix(board, rows).render(framed(" who knows whom ", panel, buffer), buffer);
        }
        if is_framed {
            panel = framed(" nodes ", panel, buffer);
        }
        nodes(board, panel.width.into(), rows).render(panel, buffer);
    }
    let area = take(&mut free, notes.len());
    Text::from(notes).render(area, buffer);
    let left = usize::from(free.height).saturating_sub(1);
    let area = take(&mut free, left);
    if is_framed && left >= CURVE_MIN + 2 {
        chart(board, area, buffer);
    }
    " q  stop and check".dim().render(free, buffer);
}

/// Splits up to `rows` rows off the top of `free`.
fn take(free: &mut Rect, rows: usize) -> Rect {
    let height = rows.min(free.height.into()) as u16;
    let taken = Rect { height, ..*free };
    free.y += height;
    free.height -= height;
    taken
}

/// Draws a frame along the edges of `area`, and returns the area inside it.
fn framed(title: &str, area: Rect, buffer: &mut Buffer) -> Rect {
    let block = Block::bordered()
        .border_type(BorderType::Rounded)
        .border_style(Style::new().dim())
        .title(title.bold().not_dim());
    let inner = block.inner(area);
    block.render(area, buffer);
    inner
}

fn chart(board: &Board, area: Rect, buffer: &mut Buffer) {
    let (items, bytes) = board.arriving();
    let (items, bytes) = (units::scaled(items), units::bytes(bytes));
    let area = framed(
        &format!(" delivered: {items} items/s, {bytes}/s "),
        area,
        buffer,
    );
    let older = board.curve.len().saturating_sub(area.width.into());
    let newest = board.curve.iter().skip(older).copied();
    Sparkline::default()
        .data(newest)
        .cyan()
        .render(area, buffer);
}

fn heading(board: &Board, width: usize) -> Line<'static> {
    let (known, pairs) = board.acquaintance();
    let state = if known == pairs {
        " all know each other".green()
    } else {
        format!(" {known} of {pairs} acquaintances").yellow()
    };
    let time = format!(
        "{:.1} s of {} s ",
        board.elapsed.min(board.length).as_secs_f64(),
        board.length.as_secs()
    );
    let nodes = format!(" {} nodes on loopback ", board.rows.len());
    let mut line = Line::from(vec![" mosaik ".bold().reversed(), nodes.into(), state]);
    // Use the longest heading that leaves room for the time.
    let room = width.saturating_sub(time.len());
    while line.width() >= room && line.spans.pop().is_some() {}
    line.push_span(" ".repeat(room - line.width()));
    line.push_span(time);
    line
}

fn note(label: &'static str, text: &str, width: usize) -> Vec<Line<'static>> {
    labelled(&label.bold(), &text.into(), width.saturating_sub(1))
}

/// Draws the node table: a header and the first `rows` nodes.
fn nodes(board: &Board, width: usize, rows: usize) -> Text<'static> {
    let columns = Column::fitting(width);
    let head = columns
        .iter()
        .map(|column| column.place(&column.head().0.dim()));
    let others = board.rows.len() - 1;
    let row = |(index, row)| {
        let cell = |column: &Column| column.place(&column.cell(index, row, others));
        columns.iter().map(cell).collect::<Line<'_>>()
    };
    let mut lines = vec![head.collect::<Line<'_>>()];
    lines.extend(board.rows.iter().enumerate().take(rows).map(row));
    if rows < board.rows.len() {
        lines[rows] = format!("and {} more", board.rows.len() - rows + 1)
            .dim()
            .into();
    }
    lines.into()
}

/// Draws the discovery matrix for the first `rows` nodes.
fn matrix(board: &Board, rows: usize) -> Text<'static> {
    let heads = board.rows.iter().map(|row| format!("{:.2} ", row.name));
    let head = " ".repeat(MATRIX_NAME) + &heads.collect::<String>();
    let mut text = Text::from(head.dim());
    for (index, row) in board.rows.iter().enumerate().take(rows) {
        text.push_line(format!("{:<MATRIX_NAME$.7}", row.name));
        for (other, knows) in row.sample.knows.iter().enumerate() {
            text.push_span(match (index == other, knows) {
                (true, _) => " · ".dim(),
                (false, true) => " ● ".green(),
                (false, false) => " ○ ".yellow(),
            });
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use {
        super::{super::board::tests::board, *},
        crate::terminal::text::rendered,
    };

    fn screen(nodes: usize, width: u16, height: u16) -> String {
        rendered(width, height, |buffer| draw(&board(nodes, 20), buffer))
    }

    #[track_caller]
    fn has(screen: &str, parts: &[&str]) {
        for part in parts {
            assert!(screen.contains(part), "{part} is missing:\n{screen}");
        }
    }

    #[test]
    fn a_wide_terminal_shows_the_peer_matrix_beside_the_nodes() {
        let screen = screen(5, 110, 24);
        has(
            &screen,
            &[
                "who knows whom",
                "16 of 20 acquaintances",
                "○",
                "4.00 K items/s",
                "85 µs",
                "producer",
                "3/4",
                "counted 14,250, node2 leads, node1 was killed, 850 ms to the next count",
                "killed",
                "leads",
                "counts",
            ],
        );
        assert!(
            screen
                .lines()
                .nth(1)
                .is_some_and(|line| line.contains(" nodes "))
        );
    }

    #[test]
    fn a_standard_terminal_also_shows_the_peer_matrix() {
        has(
            &screen(5, 80, 24),
            &[
                "1.00 K",
                "40.0 kB",
                "85 µs",
                "3/4",
                "delivered",
                "who knows whom",
                "10 s",
                "count",
            ],
        );
    }

    #[test]
    fn a_small_terminal_shows_less_without_truncating_numbers() {
        for (width, height) in [(60, 15), (50, 12), (40, 10), (30, 8), (20, 12)] {
            let screen = screen(5, width, height);
            has(&screen, &["node0", "of 10 s", "q  stop"]);
            let rows = screen
                .lines()
                .filter(|line| line.contains("node") && line.contains(" K"));
            for row in rows {
                assert!(row.contains(" 1.00 K"), "{row}\n{screen}");
            }
        }
        has(&screen(5, 40, 12), &["4,750", "killed", "next count"]);
        has(&screen(64, 80, 24), &["and 4"]);
    }

    #[test]
    fn no_size_of_terminal_or_network_panics() {
        for nodes in [2, 5, 64] {
            for width in [1, 2, 9, 10, 59, 60, 61, 300] {
                for height in [1, 2, 3, 5, 14, 15, 16, 100] {
                    screen(nodes, width, height);
                }
            }
        }
    }
}
