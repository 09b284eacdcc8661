//! Finds the elements, links and anchors of a Markdown page.

use {
    pulldown_cmark::{Event, LinkType, Options, Parser, Tag},
    std::ops::Range,
};

/// A heading, code block, link or other part of a page.
pub(crate) struct Element<'p> {
    pub(crate) tag: Tag<'p>,
    pub(crate) span: Range<usize>,
    /// The content, without markup.
    pub(crate) text: String,
}

/// Returns the elements of a page, in the order in which they end.
pub(crate) fn elements(page: &str) -> impl Iterator<Item = Element<'_>> {
    let mut open = Vec::new();
    let events = Parser::new_ext(page, Options::ENABLE_TABLES).into_offset_iter();
    events.filter_map(move |(event, span)| {
        match event {
            Event::Start(tag) => {
                let text = String::new();
                open.push(Element { tag, span, text });
            }
            Event::Text(text) | Event::Code(text) | Event::Html(text) => {
                for element in &mut open {
                    element.text.push_str(&text);
                }
            }
            Event::End(_) => return open.pop(),
            _ => {}
        }
        None
    })
}

/// Returns the span and the target of each relative link and image.
pub(crate) fn links(page: &str) -> impl Iterator<Item = (Range<usize>, String)> {
    elements(page).filter_map(|element| {
        let (Tag::Link {
            link_type,
            dest_url,
            ..
        }
        | Tag::Image {
            link_type,
            dest_url,
            ..
        }) = element.tag
        else {
            return None;
        };
        let is_relative = link_type != LinkType::Email && !dest_url.contains(':');
        is_relative.then(|| (element.span, dest_url.into_string()))
    })
}

/// Returns the anchors of the page's headings, as mdBook and repository browsers make them.
pub(crate) fn anchors(page: &str) -> Vec<String> {
    let mut anchors: Vec<String> = Vec::new();
    for heading in elements(page).filter(|element| matches!(element.tag, Tag::Heading { .. })) {
        let mut plain = heading.text.to_lowercase().replace(' ', "-");
        plain.retain(|c| c.is_alphanumeric() || matches!(c, '-' | '_'));
        let (mut anchor, mut repeats) = (plain.clone(), 0);
        while anchors.contains(&anchor) {
            repeats += 1;
            anchor = format!("{plain}-{repeats}");
        }
        anchors.push(anchor);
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
        let targets: Vec<_> = links(page).map(|(_, target)| target).collect();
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
