//! Checks that every promise in `docs/guarantees.md` has a test.
//!
//! A promise is a second-level heading that begins with its number. A test names the promises that
//! it checks in a comment directly above its test attribute, such as `// Guarantees: G1, G6`.

use {
    super::Violation,
    crate::manual::markdown,
    pulldown_cmark::{HeadingLevel::H2, Tag},
    std::collections::BTreeSet,
};

pub(crate) const FILE: &str = "docs/guarantees.md";

/// Checks the promises in `document` against `sources`, the name and text of every Rust file.
pub(crate) fn check(document: &str, sources: &[(String, String)]) -> Vec<Violation> {
    let promises: BTreeSet<_> = markdown::elements(document)
        .filter(|element| matches!(element.tag, Tag::Heading { level: H2, .. }))
        .filter_map(|heading| heading.text.split(':').next().map(str::to_owned))
        .collect();
    let mut untested = promises.clone();
    let mut found = Vec::new();
    for (file, text) in sources {
        for (at, (line, next)) in text.lines().zip(text.lines().skip(1)).enumerate() {
            let numbers = line.trim().strip_prefix("// Guarantees: ");
            for number in numbers.into_iter().flat_map(|list| list.split(", ")) {
                let place = format!("{file}:{}", at + 1);
                if !promises.contains(number) {
                    found.push(Violation::new(place, format!("unknown promise {number}")));
                } else if ["#[test]", "#[tokio::test"]
                    .iter()
                    .any(|test| next.trim().starts_with(test))
                {
                    untested.remove(number);
                } else {
                    found.push(Violation::new(place, "no test attribute follows"));
                }
            }
        }
    }
    found.extend(
        untested
            .iter()
            .map(|number| Violation::new(FILE, format!("{number} has no test"))),
    );
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(source: &str) -> Vec<String> {
        let sources = [("a.rs".to_owned(), source.to_owned())];
        let found = check("# T\n## G1: one\n## G2: two\n", &sources);
        found.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn every_promise_needs_a_test_and_every_label_a_promise() {
        assert!(found("  // Guarantees: G1, G2\n  #[tokio::test]\n").is_empty());
        assert_eq!(
            found("// Guarantees: G1, G3\n#[test]\n// Guarantees: G2\nfn helper() {}\n"),
            [
                "a.rs:1: unknown promise G3",
                "a.rs:3: no test attribute follows",
                "docs/guarantees.md: G2 has no test"
            ]
        );
    }
}
