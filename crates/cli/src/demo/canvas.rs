//! Styled lines, frames and charts for the terminal.
//!
//! Every character is assumed to be one cell wide, which holds for all text in the demo.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Style {
    #[default]
    Plain,
    Bold,
    Dim,
    Reversed,
    Red,
    Green,
    Yellow,
    Magenta,
    Cyan,
}

impl Style {
    const fn parameters(self) -> &'static str {
        match self {
            Self::Plain => "0",
            Self::Bold => "1",
            Self::Dim => "2",
            Self::Reversed => "1;7",
            Self::Red => "31",
            Self::Green => "32",
            Self::Yellow => "33",
            Self::Magenta => "35",
            Self::Cyan => "36",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Line(Vec<(Style, String)>);

impl Line {
    pub(super) fn with(mut self, style: Style, text: impl Into<String>) -> Self {
        self.0.push((style, text.into()));
        self
    }

    pub(super) fn then(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    pub(super) fn width(&self) -> usize {
        self.0.iter().map(|(_, text)| text.chars().count()).sum()
    }

    /// Truncates or pads the line to `width`.
    pub(super) fn fit(mut self, width: usize) -> Self {
        let mut left = width;
        for (_, text) in &mut self.0 {
            let end = text.char_indices().nth(left).map(|(end, _)| end);
            text.truncate(end.unwrap_or(text.len()));
            left -= text.chars().count();
        }
        self.with(Style::Plain, " ".repeat(left))
    }

    /// Appends the line to `out`, with escape sequences if `has_colour` is set.
    pub(super) fn render(&self, out: &mut String, has_colour: bool) {
        for (style, text) in &self.0 {
            if *style == Style::Plain || !has_colour {
                out.push_str(text);
            } else {
                for part in ["\x1b[", style.parameters(), "m", text, "\x1b[0m"] {
                    out.push_str(part);
                }
            }
        }
    }
}

impl From<(Style, String)> for Line {
    fn from(text: (Style, String)) -> Self {
        Self(vec![text])
    }
}

/// Draws a frame around `lines`. `width` includes the frame.
pub(super) fn framed(title: &str, width: usize, lines: Vec<Line>) -> Vec<Line> {
    let inner = width.saturating_sub(2);
    let rule = "─".repeat(inner.saturating_sub(title.chars().count()));
    let edge = |text: &str| Line::default().with(Style::Dim, text);
    let top = edge("╭")
        .with(Style::Bold, title)
        .then(edge(&rule))
        .fit(width - 1);
    let mut panel = vec![top.then(edge("╮"))];
    let sides = |line: Line| edge("│").then(line.fit(inner)).then(edge("│"));
    panel.extend(lines.into_iter().map(sides));
    panel.push(edge("╰").then(edge(&"─".repeat(inner))).then(edge("╯")));
    panel
}

pub(super) fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.chars().count() + 1 + word.chars().count() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Draws a bar chart of the last `width` values, scaled so that the largest fills `height` lines.
pub(super) fn curve(values: &[u64], width: usize, height: usize) -> Vec<Line> {
    const STEPS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
    let newest = &values[values.len().saturating_sub(width)..];
    let highest = newest.iter().copied().max().unwrap_or(0).max(1);
    let steps = |value: u64| (value as f64 / highest as f64 * (height * 8) as f64) as usize;
    let row = |row: usize| -> String {
        let below = (height - 1 - row) * 8;
        let letter = |value: &u64| STEPS[steps(*value).saturating_sub(below).min(8)];
        newest.iter().map(letter).collect()
    };
    (0..height)
        .map(|at| (Style::Cyan, row(at)).into())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn plain(line: &Line) -> String {
        let mut text = String::new();
        line.render(&mut text, false);
        text
    }

    #[test]
    fn lines_are_truncated_and_padded_to_their_width() {
        let line = Line::default()
            .with(Style::Bold, "größe")
            .with(Style::Plain, "12");
        for (width, expected) in [(0, ""), (3, "grö"), (6, "größe1"), (9, "größe12  ")] {
            assert_eq!(plain(&line.clone().fit(width)), expected);
        }
        let panel = framed(" a ", 7, vec![line]);
        let panel: Vec<String> = panel.iter().map(plain).collect();
        assert_eq!(panel, ["╭ a ──╮", "│größe│", "╰─────╯"]);
    }

    #[test]
    fn text_wraps_between_words() {
        assert_eq!(wrapped("one two three", 7), ["one two", "three"]);
        assert_eq!(wrapped("one two three", 1), ["one", "two", "three"]);
    }

    #[test]
    fn the_highest_value_reaches_the_top() {
        let rows = curve(&[9, 0, 4, 8], 3, 2);
        assert_eq!(rows.iter().map(plain).collect::<Vec<_>>(), ["  █", " ██"]);
        assert_eq!(plain(&curve(&[0, 0], 3, 1)[0]), "  ");
    }
}
