//! Lays out the board for the terminal. Columns and panels that do not fit are omitted, so that
//! numbers are never truncated.

use {
    super::{
        board::{Board, Part, Row},
        canvas::{Line, Style, curve, framed, wrapped},
    },
    crate::io::units,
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

    fn cell(self, index: usize, row: &Row, others: usize) -> (Style, String) {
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
        (Style::Plain, text)
    }

    /// Pads a cell to the column's width. Text is left-aligned and numbers are right-aligned.
    fn place(self, (style, text): (Style, String)) -> Line {
        let width = self.head().1;
        let text = if matches!(self, Self::Node | Self::Role) {
            format!("{text:<width$}")
        } else {
            format!("{text:>width$}")
        };
        (style, text).into()
    }
}

fn role(index: usize, row: &Row) -> (Style, String) {
    let (style, text) = match (row.sample.part, row.sample.clean) {
        _ if index == 0 => (Style::Cyan, "producer"),
        (_, false) => (Style::Red, "FAULTY"),
        (Part::Killed, _) => (Style::Red, "killed"),
        (Part::Leader, _) => (Style::Magenta, "leads"),
        (Part::Member, _) => (Style::Green, "counts"),
        (Part::None, _) => (Style::Green, "in order"),
    };
    (style, text.to_owned())
}

/// Draws the whole screen as at most `height` lines of `width` characters.
pub(super) fn draw(board: &Board, width: usize, height: usize) -> Vec<Line> {
    let is_framed = width >= FRAMED.0 && height >= FRAMED.1;
    let mut group = group(board, width);
    group.truncate(height / 4);
    let mut map = labelled(" map    ", &board.map_line(), width);
    map.truncate(height / 8);
    group.append(&mut map);
    // The height that remains for the panels.
    let room = height.saturating_sub(2 + group.len());
    let mut screen = vec![heading(board, width)];
    let frame = if is_framed { 2 } else { 0 };
    let rows = board.rows.len().min(room.saturating_sub(frame + 1));
    if rows > 0 {
        let matrix_width = MATRIX_NAME + board.rows.len() * MATRIX_CELL + 2;
        let columns: usize = Column::ALL.iter().map(|column| column.head().1).sum();
        let is_beside = is_framed && matrix_width + columns + 2 <= width;
        let nodes_width = if is_beside {
            width - matrix_width
        } else {
            width
        };
        let nodes = nodes(board, nodes_width - frame, rows);
        let mut panel = if is_framed {
            framed(" nodes ", nodes_width, nodes)
        } else {
            nodes
        };
        if is_beside {
            let matrix = framed(" who knows whom ", matrix_width, matrix(board, rows));
            let beside = matrix.into_iter().zip(panel);
            panel = beside.map(|(left, right)| left.then(right)).collect();
        }
        screen.append(&mut panel);
        // Put the matrix below the node table only if the chart still fits.
        let below = rows + 3 + CURVE_MIN + 2;
        let is_whole = rows == board.rows.len() && matrix_width <= width;
        if is_framed && !is_beside && is_whole && room >= rows + 3 + below {
            screen.append(&mut framed(" who knows whom ", width, matrix(board, rows)));
        }
    }
    screen.extend(group);
    let left = height.saturating_sub(screen.len() + 1);
    if is_framed && left >= CURVE_MIN + 2 {
        let (items, bytes) = board.arriving();
        let title = format!(
            " delivered: {} items/s, {}/s ",
            units::scaled(items),
            units::bytes(bytes)
        );
        let values: Vec<u64> = board.curve.iter().copied().collect();
        let curve = curve(&values, width - 2, left - 2);
        screen.append(&mut framed(&title, width, curve));
    }
    screen.resize(height.saturating_sub(1), Line::default());
    screen.push((Style::Dim, " q  stop and check".to_owned()).into());
    screen.truncate(height);
    screen.into_iter().map(|line| line.fit(width)).collect()
}

fn heading(board: &Board, width: usize) -> Line {
    let (known, pairs) = board.acquaintance();
    let state = if known == pairs {
        (Style::Green, "all know each other".to_owned())
    } else {
        (Style::Yellow, format!("{known} of {pairs} acquaintances"))
    };
    let time = format!(
        "{:.1} s of {} s ",
        board.elapsed.min(board.length).as_secs_f64(),
        board.length.as_secs()
    );
    let name = Line::default().with(Style::Reversed, " mosaik ");
    let nodes = format!(" {} nodes on loopback ", board.rows.len());
    let nodes = name.clone().with(Style::Plain, nodes);
    let whole = nodes.clone().with(Style::Plain, " ").then(state.into());
    // Use the longest heading that leaves room for the time.
    let room = width.saturating_sub(time.len() + 1);
    let fitting = [whole, nodes, name]
        .into_iter()
        .find(|line| line.width() <= room);
    match fitting {
        Some(line) => line.fit(room + 1).with(Style::Plain, time),
        None => Line::default().with(Style::Plain, time),
    }
}

fn group(board: &Board, width: usize) -> Vec<Line> {
    let text = board.group_line();
    text.map_or_else(Vec::new, |text| labelled(" group  ", &text, width))
}

/// Wraps `text` to fit `width`, with `label` before the first line.
fn labelled(label: &str, text: &str, width: usize) -> Vec<Line> {
    let lines = wrapped(text, width.saturating_sub(label.len() + 1));
    let labelled = lines.into_iter().enumerate().map(|(at, text)| {
        let label = if at == 0 { label } else { "        " };
        Line::default()
            .with(Style::Bold, label)
            .with(Style::Plain, text)
    });
    labelled.collect()
}

/// Draws the node table: a header and the first `rows` nodes.
fn nodes(board: &Board, width: usize, rows: usize) -> Vec<Line> {
    let columns = Column::fitting(width);
    let head = columns.iter().fold(Line::default(), |line, column| {
        line.then(column.place((Style::Dim, column.head().0.to_owned())))
    });
    let others = board.rows.len() - 1;
    let row = |(index, row)| {
        columns.iter().fold(Line::default(), |line, column| {
            line.then(column.place(column.cell(index, row, others)))
        })
    };
    let mut lines = vec![head];
    lines.extend(board.rows.iter().enumerate().take(rows).map(row));
    if rows < board.rows.len() {
        let more = format!("and {} more", board.rows.len() - rows + 1);
        lines[rows] = (Style::Dim, more).into();
    }
    lines
}

/// Draws the discovery matrix for the first `rows` nodes.
fn matrix(board: &Board, rows: usize) -> Vec<Line> {
    let heads = board.rows.iter().map(|row| format!("{:.2} ", row.name));
    let blank = " ".repeat(MATRIX_NAME);
    let head = Line::default().with(Style::Dim, blank + &heads.collect::<String>());
    let row = |(index, row): (usize, &Row)| {
        let name = format!("{:<MATRIX_NAME$.7}", row.name);
        let others = row.sample.knows.iter().enumerate();
        others.fold(
            Line::default().with(Style::Plain, name),
            |line, (other, knows)| match (index == other, knows) {
                (true, _) => line.with(Style::Dim, " · "),
                (false, true) => line.with(Style::Green, " ● "),
                (false, false) => line.with(Style::Yellow, " ○ "),
            },
        )
    };
    let mut lines = vec![head];
    lines.extend(board.rows.iter().enumerate().take(rows).map(row));
    lines
}

#[cfg(test)]
mod tests {
    use super::{super::board::tests::board, *};

    fn screen(nodes: usize, width: usize, height: usize) -> String {
        let lines = draw(&board(nodes, 20), width, height);
        assert_eq!(lines.len(), height);
        let mut screen = String::new();
        for line in lines {
            assert_eq!(line.width(), width, "{nodes} nodes on {width} by {height}");
            line.render(&mut screen, false);
            screen.push('\n');
        }
        screen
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
                "40.0 KB",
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
