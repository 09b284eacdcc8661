//! Escapes, clips, wraps and prints styled text. Widths are in terminal cells, of which a character
//! may take none, one or two.

use {
    mosaik_toolkit::text::{escape, is_unsafe},
    ratatui_core::{
        style::Style,
        text::{Line, Span},
    },
    ratatui_crossterm::{IntoCrossterm, crossterm::style::ContentStyle},
    std::borrow::Cow,
};

/// Escapes the characters with which text could control the terminal or reorder the rest of a line.
pub(crate) fn safe(text: &str) -> Cow<'_, str> {
    escape(text, is_unsafe)
}

pub(crate) fn width(text: &str) -> usize {
    if text.is_ascii() {
        text.len()
    } else {
        Span::raw(text).width()
    }
}

/// Shortens `line` to `limit` cells, ending with an ellipsis if anything is cut off.
pub(crate) fn clip(line: Line<'static>, limit: usize) -> Line<'static> {
    if line.width() <= limit {
        return line;
    }
    let mut clipped = Line::default();
    let Some(mut left) = limit.checked_sub(1) else {
        return clipped;
    };
    for grapheme in line.styled_graphemes(Style::new()) {
        let Some(rest) = left.checked_sub(width(grapheme.symbol)) else {
            append(&mut clipped, "…", grapheme.style);
            break;
        };
        left = rest;
        append(&mut clipped, grapheme.symbol, grapheme.style);
    }
    clipped
}

/// Breaks `line` into lines of at most `limit` cells, between words where possible.
pub(crate) fn wrap(line: &Line<'_>, limit: usize) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    let (mut current, mut used) = (Line::default(), 0);
    let mut place = |text: &str, style: Style| {
        let needed = width(text.trim_end());
        if used > 0 && needed > 0 && used + needed > limit {
            lines.push(trim_end(core::mem::take(&mut current)));
            used = 0;
        }
        append(&mut current, text, style);
        used += width(text);
    };
    for span in &line.spans {
        let style = line.style.patch(span.style);
        for word in span.content.split_inclusive(' ') {
            if width(word.trim_end()) <= limit {
                place(word, style);
            } else {
                for grapheme in Span::raw(word).styled_graphemes(style) {
                    place(grapheme.symbol, style);
                }
            }
        }
    }
    lines.push(trim_end(current));
    lines
}

/// Wraps `body` to the right of `label`, so that both together take at most `limit` cells.
pub(crate) fn labelled(label: &Span<'static>, body: &Line<'_>, limit: usize) -> Vec<Line<'static>> {
    let indent = Span::raw(" ".repeat(label.width()));
    let mut lines = wrap(body, limit.saturating_sub(label.width()));
    for (at, line) in lines.iter_mut().enumerate() {
        let margin = if at == 0 { label } else { &indent };
        line.spans.insert(0, margin.clone());
    }
    lines
}

pub(crate) fn trim_end(mut line: Line<'static>) -> Line<'static> {
    while let Some(mut last) = line.spans.pop() {
        let len = last.content.trim_end().len();
        if len > 0 {
            last.content.to_mut().truncate(len);
            line.spans.push(last);
            break;
        }
    }
    line
}

/// Returns `lines` as they are written to standard output.
pub(crate) fn printable(lines: &[Line<'_>], has_colour: bool) -> String {
    let mut out = String::new();
    for line in lines {
        for span in &line.spans {
            let text = safe(&span.content);
            if has_colour {
                let style: ContentStyle = line.style.patch(span.style).into_crossterm();
                out.push_str(&style.apply(text).to_string());
            } else {
                out.push_str(&text);
            }
        }
        out.push('\n');
    }
    out
}

fn append(line: &mut Line<'static>, text: &str, style: Style) {
    match line.spans.last_mut() {
        Some(last) if last.style == style => last.content.to_mut().push_str(text),
        _ => line.push_span(Span::styled(text.to_owned(), style)),
    }
}

/// Returns the text that `render` draws on a screen of the given size.
#[cfg(all(test, feature = "tui"))]
pub(crate) fn rendered(
    columns: u16,
    rows: u16,
    render: impl FnOnce(&mut ratatui::buffer::Buffer),
) -> String {
    let mut buffer =
        ratatui::buffer::Buffer::empty(ratatui::layout::Rect::new(0, 0, columns, rows));
    render(&mut buffer);
    let row = |y| (0..columns).map(|x| buffer[(x, y)].symbol()).collect();
    (0..rows).map(row).collect::<Vec<String>>().join("\n")
}

#[cfg(test)]
mod tests {
    use {super::*, ratatui_core::style::Stylize};

    #[test]
    fn clipping_counts_cells() {
        let line = Line::from(vec!["größe".bold(), "日本".into()]);
        for (limit, expected) in [
            (0, ""),
            (1, "…"),
            (4, "grö…"),
            (7, "größe…"),
            (8, "größe日…"),
            (9, "größe日本"),
        ] {
            assert_eq!(clip(line.clone(), limit).to_string(), expected);
        }
    }

    #[test]
    fn text_wraps_between_words_and_within_long_ones() {
        let wrapped = |text: &str, limit| printable(&wrap(&text.into(), limit), false);
        assert_eq!(wrapped("one two three", 7), "one two\nthree\n");
        assert_eq!(wrapped("a 日本語の文 b", 5), "a 日\n本語\nの文\nb\n");
        assert_eq!(wrapped("ab", 0), "a\nb\n");
    }

    #[test]
    fn control_characters_are_printed_as_text() {
        let line = Line::from(Span::raw("a\u{1b}[2J\u{9b}\r\u{202e}é"));
        let expected = "a\\u{1b}[2J\\u{9b}\\r\\u{202e}é\n";
        for has_colour in [false, true] {
            assert_eq!(
                printable(core::slice::from_ref(&line), has_colour),
                expected
            );
        }
    }
}
