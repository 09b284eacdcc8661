//! Checks the relative links of all Markdown files, and that the book contains every page.

use {
    super::{Violation, source::line_of},
    crate::manual::{DIRECTORY, is_internal, markdown},
    std::collections::BTreeSet,
};

const SUMMARY: &str = "docs/SUMMARY.md";

/// Checks `pages`, the name and text of every Markdown file. `is_file` looks up other targets.
pub(crate) fn check(pages: &[(String, String)], is_file: impl Fn(&str) -> bool) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut listed = BTreeSet::new();
    for (name, text) in pages {
        for (at, target) in markdown::links(text) {
            let place = format!("{name}:{}", line_of(text, at.start));
            let resolved = markdown::resolve(name, &target).filter(|(file, _)| is_file(file));
            let Some((file, anchor)) = resolved else {
                found.push(Violation::new(place, format!("{target} is not a file")));
                continue;
            };
            let page = pages.iter().find(|(name, _)| *name == file);
            let anchors = page.map(|(_, text)| markdown::anchors(text));
            if let Some(anchor) = anchor
                && !anchors.iter().flatten().any(|known| known == anchor)
            {
                let what = format!("{file} has no heading #{anchor}");
                found.push(Violation::new(place, what));
            }
            if name == SUMMARY && file != SUMMARY && !listed.insert(file) {
                found.push(Violation::new(SUMMARY, format!("{target} is listed twice")));
            }
        }
    }
    for (name, _) in pages {
        if name.starts_with(DIRECTORY)
            && name != SUMMARY
            && !is_internal(name)
            && !listed.contains(name)
        {
            found.push(Violation::new(name, format!("not listed in {SUMMARY}")));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn broken_links_and_unlisted_pages_are_found() {
        let pages = [
            (SUMMARY, "[Draft]() [A](a.md) [A](a.md)"),
            ("docs/a.md", "# A\n[](#a) [](../x.rs)\n[](b.md#c) [](c.md)"),
            ("docs/b.md", "# B"),
        ]
        .map(|(name, text)| (name.to_owned(), text.to_owned()));
        let found = check(&pages, |file| file != "docs/c.md");
        assert_eq!(
            found.iter().map(ToString::to_string).collect::<Vec<_>>(),
            [
                "docs/SUMMARY.md: a.md is listed twice",
                "docs/a.md:3: docs/b.md has no heading #c",
                "docs/a.md:3: c.md is not a file",
                "docs/b.md: not listed in docs/SUMMARY.md",
            ]
        );
    }
}
