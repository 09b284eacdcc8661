//! Finds the code blocks, links and headings of a Markdown page.
//!
//! Only the syntax that this project uses is recognised: fenced blocks, inline links and `#`
//! headings.

use std::ops::Range;

/// What a line of a page belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Line<'p> {
    Prose,
    /// The start of a code block, with its language.
    Open(&'p str),
    Code,
    Close,
}

/// Classifies each line. The lines keep their line ends.
pub(crate) fn lines(page: &str) -> impl Iterator<Item = (Line<'_>, &str)> {
    let mut open: Option<usize> = None;
    page.split_inclusive('\n').map(move |line| {
        let info = line.trim().trim_start_matches('`');
        let ticks = line.trim().len() - info.len();
        let kind = match open {
            Some(fence) if ticks >= fence && info.is_empty() => {
                open = None;
                Line::Close
            }
            Some(_) => Line::Code,
            None if ticks >= 3 => {
                open = Some(ticks);
                Line::Open(info.trim().split([',', ' ']).next().unwrap_or_default())
            }
            None => Line::Prose,
        };
        (kind, line)
    })
}

/// Returns where the targets of the page's relative links and images are.
pub(crate) fn links(page: &str) -> Vec<Range<usize>> {
    let (mut found, mut offset, mut in_code) = (Vec::new(), 0, false);
    for (kind, line) in lines(page) {
        if kind != Line::Prose || line.trim().is_empty() {
            in_code = false;
        } else {
            for (at, character) in line.char_indices() {
                in_code ^= character == '`';
                if !in_code && let Some(rest) = line[at..].strip_prefix("](") {
                    let target = rest.split([')', ' ', '\n']).next().unwrap_or_default();
                    if !target.contains(':') {
                        found.push(offset + at + 2..offset + at + 2 + target.len());
                    }
                }
            }
        }
        offset += line.len();
    }
    found
}

/// Returns the anchors of the page's headings, as mdBook and repository browsers make them.
pub(crate) fn anchors(page: &str) -> Vec<String> {
    let mut anchors: Vec<String> = Vec::new();
    for (kind, line) in lines(page) {
        let title = line.trim_start_matches('#');
        if kind == Line::Prose && line.starts_with('#') && title.starts_with(' ') {
            let mut plain = title.trim().to_lowercase().replace(' ', "-");
            plain.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
            let (mut anchor, mut repeats) = (plain.clone(), 0);
            while anchors.contains(&anchor) {
                repeats += 1;
                anchor = format!("{plain}-{repeats}");
            }
            anchors.push(anchor);
        }
    }
    anchors
}

/// Returns the file and the anchor that a link in `page` leads to, or `None` if it leaves the
/// repository. Both paths are relative to the repository's root.
pub(crate) fn resolve<'t>(page: &str, target: &'t str) -> Option<(String, Option<&'t str>)> {
    let (path, anchor) = match target.split_once('#') {
        Some((path, anchor)) => (path, Some(anchor)),
        None => (target, None),
    };
    let mut parts: Vec<&str> = page.split('/').collect();
    if !path.is_empty() {
        parts.pop();
    }
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => _ = parts.pop()?,
            name => parts.push(name),
        }
    }
    Some((parts.join("/"), anchor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_has_no_links_and_no_headings() {
        let page = "# A `b`: c\n[é](a.md#b) `x[0](y)` [web](https://example.com)\n\
            ````sh\n# no\n```\n[no](no.md)\n````\n## A b c\n![`two`\nlines](i.png \"title\")";
        let targets: Vec<_> = links(page).into_iter().map(|at| &page[at]).collect();
        assert_eq!(targets, ["a.md#b", "i.png"]);
        assert_eq!(anchors(page), ["a-b-c", "a-b-c-1"]);
    }

    #[test]
    fn links_are_relative_to_their_page() {
        let from = |target| resolve("docs/adr/1.md", target);
        assert_eq!(from("../a.md#b"), Some(("docs/a.md".into(), Some("b"))));
        assert_eq!(from("#b"), Some(("docs/adr/1.md".into(), Some("b"))));
        assert_eq!(from("../../../a.md"), None);
    }
}
