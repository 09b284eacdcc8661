//! Turns the Rust blocks of a page into source files that the compiler can check.
//!
//! A block with a `main` function is a complete program. The other blocks are fragments: statements
//! of one function, in which each sees the names of the earlier ones and those of `prelude.rs`. A
//! comment `<!-- given: CODE -->` declares what a page leaves out. The files keep the page's line
//! numbers, so that the compiler's messages point to the right place.

use {
    super::markdown,
    pulldown_cmark::{CodeBlockKind, Tag},
};

/// The names that every fragment can use.
pub(crate) const PRELUDE: &str = include_str!("prelude.rs");
/// The first line of the one block that is a library for other programs.
pub(crate) const LIBRARY: &str = "// src/lib.rs";
const GIVEN: &str = "<!-- given:";
/// Each fragment gets a new `network`, because an earlier one may have moved or shadowed it.
const SCOPE: &str = "{ let network: mosaik::Network = given(); ";

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Code {
    pub(crate) programs: Vec<String>,
    /// A module that needs [`PRELUDE`] as `crate::prelude`.
    pub(crate) fragments: Option<String>,
}

/// Returns the Rust blocks of a page, each with the number of lines above its code.
pub(crate) fn blocks(page: &str) -> Vec<(usize, String)> {
    let blocks = markdown::elements(page).filter_map(|block| {
        let Tag::CodeBlock(CodeBlockKind::Fenced(info)) = block.tag else {
            return None;
        };
        let is_rust = info.split([',', ' ']).next() == Some("rust");
        is_rust.then(|| (lines_above(page, block.span.start) + 1, block.text))
    });
    blocks.collect()
}

fn lines_above(page: &str, offset: usize) -> usize {
    page[..offset].matches('\n').count()
}

pub(crate) fn extract(page: &str) -> Code {
    let mut code = Code::default();
    let mut lines = given_lines(page);
    let mut scopes = 0;
    for (above, block) in blocks(page) {
        if block.contains("fn main(") || block.starts_with(LIBRARY) {
            code.programs.push("\n".repeat(above) + &block);
            continue;
        }
        // The scope opens before the comments that belong to the block.
        let previous = lines[..above].iter().rposition(|line| line == "//");
        lines[previous.map_or(0, |at| at + 1)].insert_str(0, SCOPE);
        scopes += 1;
        for (line, text) in lines[above..].iter_mut().zip(block.lines().chain(["//"])) {
            text.clone_into(line);
        }
    }
    if scopes > 0 {
        let (body, close) = (lines.join("\n"), "; }".repeat(scopes));
        code.fragments = Some(format!(
            "use crate::prelude::*; async fn page() -> Outcome {{ {body}\n{close} Ok(()) }}\n"
        ));
    }
    code
}

/// Returns one string per line of the page: the code of `given` comments, and nothing otherwise.
fn given_lines(page: &str) -> Vec<String> {
    let mut lines = vec![String::new(); page.lines().count()];
    for comment in markdown::elements(page).filter(|element| element.tag == Tag::HtmlBlock) {
        if let Some(code) = comment.text.trim().strip_prefix(GIVEN) {
            let below = &mut lines[lines_above(page, comment.span.start)..];
            for (line, text) in below.iter_mut().zip(code.trim_end_matches("-->").lines()) {
                text.trim().clone_into(line);
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_keeps_its_line_numbers() {
        let page = "Text\n```rust,ignore\na();\n```\n```sh\nls\n```\n\
            <!-- given: let b = 1;\nlet c = 2; -->\n```rust\nb + c\n```\n\
            ```rust\nfn main() {}\n```\n";
        let code = extract(page);
        assert_eq!(code.programs, ["\n".repeat(13) + "fn main() {}\n"]);
        let fragments = code.fragments.unwrap();
        let lines: Vec<_> = fragments.lines().collect();
        assert_eq!(
            lines[2..9],
            ["a();", "//", SCOPE, "", "", "let b = 1;", "let c = 2;"]
        );
        assert_eq!(lines[10], "b + c");
        assert_eq!(
            fragments.matches('{').count(),
            fragments.matches('}').count()
        );
        assert_eq!(extract("Text\n```sh\nls\n```\n"), Code::default());
    }
}
