//! [`Table`]: rows of text, and their alignment within a width.

use {
    crate::terminal::text::{clip, labelled, safe, trim_end, width},
    ratatui_core::{
        style::Stylize,
        text::{Line, Span},
    },
};

const GAP: usize = 2;
/// The widths down to which the first column and the other text columns are clipped. If the table
/// is still too wide, columns are omitted from the right.
const NAME_MIN: usize = 20;
const TEXT_MIN: usize = 14;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Text,
    /// A sentence, which gets spare room before names do.
    Prose,
    /// Aligned to the right, and never clipped.
    Number,
    /// Too long for a table, and shown only on request.
    Detail,
}

#[derive(Debug)]
struct Column {
    title: String,
    kind: Kind,
    /// The width of the widest cell. A column with only empty cells is omitted.
    width: usize,
}

#[derive(Debug)]
pub(crate) struct Row {
    /// Identifies the row from one overview to the next.
    pub(crate) key: String,
    /// The position of the row's item in the list that the table was built from.
    pub(crate) item: usize,
    cells: Vec<Span<'static>>,
}

impl Row {
    /// Returns whether a cell is coloured, which marks something that needs attention.
    pub(crate) fn is_marked(&self) -> bool {
        self.cells.iter().any(|cell| cell.style.fg.is_some())
    }
}

/// A table whose columns are in order of importance.
#[derive(Debug, Default)]
pub(crate) struct Table {
    columns: Vec<Column>,
    pub(crate) rows: Vec<Row>,
}

/// Builds a [`Table`] column by column, with one row for each item.
pub(super) struct Builder<T> {
    items: Vec<T>,
    table: Table,
}

impl<'a, T: Copy> Builder<T> {
    pub(super) fn new(items: impl IntoIterator<Item = T>, key: impl Fn(T) -> String) -> Self {
        let items: Vec<T> = items.into_iter().collect();
        let row = |(at, item): (usize, &T)| Row {
            key: key(*item),
            item: at,
            cells: Vec::new(),
        };
        let table = Table {
            columns: Vec::new(),
            rows: items.iter().enumerate().map(row).collect(),
        };
        Self { items, table }
    }

    pub(super) fn text<S: Into<Span<'a>>>(self, title: &str, cell: impl Fn(T) -> S) -> Self {
        self.column(title, Kind::Text, &|item| cell(item).into())
    }

    pub(super) fn prose<S: Into<Span<'a>>>(self, title: &str, cell: impl Fn(T) -> S) -> Self {
        self.column(title, Kind::Prose, &|item| cell(item).into())
    }

    pub(super) fn number<S: Into<Span<'a>>>(self, title: &str, cell: impl Fn(T) -> S) -> Self {
        self.column(title, Kind::Number, &|item| cell(item).into())
    }

    pub(super) fn detail<S: Into<Span<'a>>>(self, title: &str, cell: impl Fn(T) -> S) -> Self {
        self.column(title, Kind::Detail, &|item| cell(item).into())
    }

    fn column(mut self, title: &str, kind: Kind, cell: &dyn Fn(T) -> Span<'a>) -> Self {
        let mut widest = 0;
        for (item, row) in self.items.iter().zip(&mut self.table.rows) {
            let cell = cell(*item);
            let text = safe(&cell.content).into_owned();
            widest = widest.max(width(&text));
            row.cells.push(Span::styled(text, cell.style));
        }
        self.table.columns.push(Column {
            title: title.to_owned(),
            kind,
            width: widest,
        });
        self
    }

    pub(super) fn build(self) -> Table {
        self.table
    }
}

impl Table {
    /// Keeps the rows that contain every word of `filter`, ignoring case.
    pub(crate) fn filtered(mut self, filter: &str) -> Self {
        for word in filter.to_lowercase().split_whitespace() {
            let matches = |cell: &Span<'_>| cell.content.to_lowercase().contains(word);
            self.rows.retain(|row| row.cells.iter().any(matches));
        }
        self
    }

    /// Turns the details into ordinary columns.
    pub(crate) fn with_details(mut self) -> Self {
        for column in &mut self.columns {
            if column.kind == Kind::Detail {
                column.kind = Kind::Text;
            }
        }
        self
    }

    /// Keeps the first `count` rows, and says so in the heading.
    pub(crate) fn truncate(&mut self, count: usize) {
        if count < self.rows.len() {
            let first = &mut self.columns[0];
            first.title = format!("{} ({count} of {})", first.title, self.rows.len());
            self.rows.truncate(count);
        }
    }

    /// Returns the heading and all rows, each at most `limit` cells wide.
    pub(crate) fn lines(&self, limit: usize) -> Vec<Line<'static>> {
        self.lines_of(&self.rows, limit)
    }

    /// Returns the heading and `rows`, aligned as they are in the whole table.
    pub(crate) fn lines_of(&self, rows: &[Row], limit: usize) -> Vec<Line<'static>> {
        let layout = self.layout(limit);
        let line = |cells: &[Span<'static>]| {
            let mut line = Line::default();
            for &(at, room) in &layout {
                let cell = clip(cells[at].clone().into(), room);
                let spare = room.saturating_sub(cell.width());
                let is_number = self.columns[at].kind == Kind::Number;
                let before = if is_number { spare } else { 0 };
                line.push_span(" ".repeat(before));
                line.spans.extend(cell.spans);
                line.push_span(" ".repeat(spare - before + GAP));
            }
            trim_end(line)
        };
        let title = |column: &Column| column.title.clone().bold();
        let titles: Vec<_> = self.columns.iter().map(title).collect();
        let mut lines = vec![line(&titles)];
        lines.extend(rows.iter().map(|row| line(&row.cells)));
        lines
    }

    /// Returns every cell of `row` in full, each beside its column's title.
    pub(crate) fn fields(&self, row: &Row, limit: usize) -> Vec<Line<'static>> {
        let titles = self.columns.iter().map(|column| column.title.len());
        let margin = (titles.max().unwrap_or(0) + GAP).min(limit / 2);
        let cells = self.columns.iter().zip(&row.cells);
        cells
            .filter(|(_, cell)| !cell.content.is_empty())
            .flat_map(|(column, cell)| {
                let label = format!("{:margin$.margin$}", column.title).bold();
                labelled(&label, &cell.clone().into(), limit)
            })
            .collect()
    }

    /// Returns the index and the width of each column that fits into `limit`.
    fn layout(&self, limit: usize) -> Vec<(usize, usize)> {
        let mut layout = Vec::new();
        let mut wanted = Vec::new();
        let mut left = limit;
        for (at, column) in self.columns.iter().enumerate() {
            if at > 0 && (column.kind == Kind::Detail || column.width == 0) {
                continue;
            }
            let full = column.width.max(column.title.len());
            let (gap, least) = match column.kind {
                _ if at == 0 => (0, full.min(NAME_MIN).min(limit)),
                Kind::Number => (GAP, full),
                _ => (GAP, full.min(TEXT_MIN)),
            };
            let Some(rest) = left.checked_sub(gap + least) else {
                break;
            };
            left = rest;
            layout.push((at, least));
            wanted.push(full - least);
        }
        // Prose takes what it wants of the remaining cells, and the other columns share the rest.
        // Those that want little go first, and leave the rest of their share to the others.
        let is_prose = |column: usize| self.columns[column].kind == Kind::Prose;
        let mut order: Vec<usize> = (0..layout.len()).collect();
        order.sort_by_key(|&at| (!is_prose(layout[at].0), wanted[at]));
        for (served, &at) in order.iter().enumerate() {
            let sharers = if is_prose(layout[at].0) {
                1
            } else {
                order.len() - served
            };
            let extra = wanted[at].min(left / sharers);
            layout[at].1 += extra;
            left -= extra;
        }
        layout
    }
}

#[cfg(test)]
mod tests {
    use {super::*, crate::terminal::text::printable};

    #[test]
    fn narrow_tables_clip_text_and_omit_columns_but_never_clip_numbers() {
        let items = [
            ("東京", "1,234,567", "a rather long remark"),
            ("b", "2", ""),
        ];
        let table = Builder::new(items, |item| item.0.to_owned())
            .text("NAME", |item| item.0)
            .text("EMPTY", |_| "")
            .number("N", |item| item.1)
            .text("NOTE", |item| item.2)
            .build();
        let text = |limit| printable(&table.lines(limit), false);
        assert_eq!(
            text(usize::MAX),
            "NAME          N  NOTE\n東京  1,234,567  a rather long remark\nb             2\n"
        );
        assert!(text(32).contains("1,234,567  a rather long …\n"));
        assert!(text(30).contains("東京  1,234,567\n"));
        assert_eq!(text(14), "NAME\n東京\nb\n");
    }
}
